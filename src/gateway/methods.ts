/**
 * The table of gRPC methods: one row for each method in the .proto files. method-row.ts explains the columns.
 *
 * Like the table of requests (wire/requests.ts), it is the one place that describes a method to the checks, the limits and the manual.
 * A method without a row does not compile, and neither does a service that is registered without all of its handlers.
 */
import type { CommandColumns, MethodRow, MethodRows } from './method-row.js'

// biome-ignore format: the formatter would spread each row over ten lines
const table = {
  'tikvpb.Tikv': {
    RawGet: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { key: 'data' },
      api: 'raw', batch: 'RawGet', isLarge: false, hasDetails: false },
    RawBatchGet: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { keys: 'data' },
      api: 'raw', batch: 'RawBatchGet', isLarge: false, hasDetails: false },
    RawPut: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { key: 'data' },
      api: 'raw', batch: 'RawPut', isLarge: false, hasDetails: false },
    RawBatchPut: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { pairs: 'data' },
      api: 'raw', batch: 'RawBatchPut', isLarge: false, hasDetails: false },
    RawDelete: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { key: 'data' },
      api: 'raw', batch: 'RawDelete', isLarge: false, hasDetails: false },
    RawBatchDelete: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { keys: 'data' },
      api: 'raw', batch: 'RawBatchDelete', isLarge: false, hasDetails: false },
    RawScan: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { startKey: 'start', endKey: 'end' },
      api: 'raw', batch: 'RawScan', isLarge: false, hasDetails: false },
    RawBatchScan: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { ranges: 'ranges' },
      api: 'raw', batch: 'RawBatchScan', isLarge: false, hasDetails: false },
    RawDeleteRange: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { startKey: 'start', endKey: 'end' },
      api: 'raw', batch: 'RawDeleteRange', isLarge: false, hasDetails: false },
    RawGetKeyTTL: { server: 'store', role: 'read-only', writes: false, response: 'small', keys: { key: 'data' },
      api: 'raw', batch: false, isLarge: false, hasDetails: false },
    RawChecksum: { server: 'store', role: 'read-only', writes: false, response: 'small', keys: { ranges: 'ranges' },
      api: 'raw', batch: false, isLarge: false, hasDetails: false },
    RawCompareAndSwap: { server: 'store', role: 'read-write', writes: true, response: 'large', keys: { key: 'data' },
      api: 'raw', batch: false, isLarge: false, hasDetails: false },
    KvGet: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { key: 'data' },
      api: 'txn', batch: 'Get', isLarge: false, hasDetails: false },
    KvBatchGet: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { keys: 'data' },
      api: 'txn', batch: 'BatchGet', isLarge: true, hasDetails: false },
    KvScan: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { startKey: 'start', endKey: 'end' },
      api: 'txn', batch: 'Scan', isLarge: false, hasDetails: false },
    KvBufferBatchGet: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { keys: 'data' },
      api: 'txn', batch: 'BufferBatchGet', isLarge: true, hasDetails: true },
    KvPrewrite: { server: 'store', role: 'read-write', writes: true, response: 'small',
      keys: { mutations: 'data', primaryLock: 'lock', secondaries: 'lock' },
      api: 'txn', batch: 'Prewrite', isLarge: false, hasDetails: true },
    KvFlush: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { mutations: 'data', primaryKey: 'lock' },
      api: 'txn', batch: 'Flush', isLarge: true, hasDetails: false },
    KvCommit: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { keys: 'lock', primaryKey: 'lock' },
      api: 'txn', batch: 'Commit', isLarge: false, hasDetails: true },
    KvBatchRollback: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { keys: 'lock' },
      api: 'txn', batch: 'BatchRollback', isLarge: false, hasDetails: true },
    KvCleanup: { server: 'store', role: 'read-only', writes: true, response: 'small', keys: { key: 'lock' },
      api: 'txn', batch: 'Cleanup', isLarge: false, hasDetails: false },
    KvPessimisticLock: { server: 'store', role: 'read-write', writes: true, response: 'large',
      keys: { mutations: 'data', primaryLock: 'lock' },
      api: 'txn', batch: 'PessimisticLock', isLarge: false, hasDetails: true },
    KVPessimisticRollback: { server: 'store', role: 'read-only', writes: true, response: 'small', keys: { keys: 'lock' },
      api: 'txn', batch: 'PessimisticRollback', isLarge: false, hasDetails: true },
    KvTxnHeartBeat: { server: 'store', role: 'read-write', writes: true, response: 'small', keys: { primaryLock: 'lock' },
      api: 'txn', batch: 'TxnHeartBeat', isLarge: false, hasDetails: true },
    KvCheckTxnStatus: { server: 'store', role: 'read-only', writes: true, response: 'small', keys: { primaryKey: 'lock' },
      api: 'txn', batch: 'CheckTxnStatus', isLarge: false, hasDetails: true },
    KvCheckSecondaryLocks: { server: 'store', role: 'read-only', writes: true, response: 'large', keys: { keys: 'lock' },
      api: 'txn', batch: 'CheckSecondaryLocks', isLarge: false, hasDetails: true },
    KvScanLock: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { startKey: 'start', endKey: 'end' },
      api: 'txn', batch: 'ScanLock', isLarge: false, hasDetails: false },
    KvResolveLock: { server: 'store', role: 'read-only', writes: true, response: 'small', keys: { keys: 'lock' },
      api: 'txn', batch: 'ResolveLock', isLarge: false, hasDetails: true },
    KvDeleteRange: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { startKey: 'start', endKey: 'end' },
      api: 'txn', batch: 'DeleteRange', isLarge: false, hasDetails: false },
    UnsafeDestroyRange: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { startKey: 'start', endKey: 'end' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    BroadcastTxnStatus: { server: 'store', role: 'read-write', writes: false, response: 'small', keys: { txnStatus: 'noKey' },
      api: 'other', batch: 'BroadcastTxnStatus', isLarge: false, hasDetails: false },
    MvccGetByKey: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: { key: 'data' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    MvccGetByStartTs: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: {},
      api: 'codec', batch: false, isLarge: false, hasDetails: false },
    GetLockWaitInfo: { server: 'store', role: 'read-only', writes: false, response: 'large', keys: {},
      api: 'codec', batch: false, isLarge: false, hasDetails: false },
    Coprocessor: { server: 'store', role: 'read-only', writes: false, response: 'large',
      keys: { ranges: 'ranges', tasks: 'nested', data: 'noKey' },
      api: 'codec', batch: 'Coprocessor', isLarge: true, hasDetails: false },
    SplitRegion: { server: 'store', role: 'read-write', writes: true, response: 'large',
      keys: { splitKey: 'boundary', splitKeys: 'boundary' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    ReadIndex: { server: 'store', role: 'read-only', writes: false, response: 'small', keys: { ranges: 'ranges' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    GetHealthFeedback: { server: 'store', role: 'read-only', writes: false, response: 'small', keys: {},
      api: 'other', batch: 'GetHealthFeedback', isLarge: false, hasDetails: false },
    GetStoreSafeTS: { server: 'store', role: 'read-only', writes: false, response: 'small', keys: { keyRange: 'ranges' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    BatchCommands: { server: 'store', role: 'read-only', writes: true, response: 'stream', keys: { requests: 'nested' },
      api: 'other', batch: false, isLarge: false, hasDetails: false },
    KvImport: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {},
      api: 'txn', batch: 'Import', isLarge: false, hasDetails: false },
    KvGC: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {},
      api: 'txn', batch: 'GC', isLarge: false, hasDetails: false },
    KvPrepareFlashbackToVersion: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {},
      api: 'txn', batch: 'PrepareFlashbackToVersion', isLarge: false, hasDetails: false },
    KvFlashbackToVersion: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {},
      api: 'txn', batch: 'FlashbackToVersion', isLarge: false, hasDetails: false },
    RawCoprocessor: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {},
      api: 'codec', batch: 'RawCoprocessor', isLarge: false, hasDetails: false },
  },
  'import_sstpb.ImportSST': {
    Write: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { meta: 'nested', batch: 'nested' } },
    RawWrite: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { meta: 'nested', batch: 'nested' } },
    Download: { server: 'store', role: 'admin', writes: true, response: 'small',
      keys: { sst: 'nested', rewriteRule: 'nested', cipherInfo: 'noKey' } },
    SetDownloadSpeedLimit: { server: 'store', role: 'admin', writes: true, response: 'small', keys: {} },
    Ingest: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { sst: 'nested' } },
    MultiIngest: { server: 'store', role: 'admin', writes: true, response: 'small', keys: { ssts: 'nested' } },
    DuplicateDetect: { server: 'store', role: 'admin', writes: false, response: 'stream', keys: { startKey: 'start', endKey: 'end' } },
    Apply: { server: 'store', role: 'admin', writes: true, response: 'small',
      keys: { meta: 'nested', metas: 'nested', rewriteRule: 'nested', rewriteRules: 'nested',
        cipherInfo: 'noKey', masterKeys: 'noKey' } },
    ClearFiles: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {} },
    SwitchMode: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {} },
    GetMode: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {} },
    Compact: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {} },
  },
  'backup.Backup': {
    backup: { server: 'store', role: 'admin', writes: true, response: 'stream',
      keys: { startKey: 'start', endKey: 'end', subRanges: 'ranges', cipherInfo: 'noKey' } },
  },
  'logbackup.LogBackup': {
    GetLastFlushTSOfRegion: { server: 'store', role: 'admin', writes: false, response: 'small', keys: {} },
    SubscribeFlushEvent: { server: 'store', role: 'admin', writes: false, response: 'stream', keys: {} },
    FlushNow: { server: 'store', role: 'admin', writes: true, response: 'small', keys: {} },
  },
  'cdcpb.ChangeData': {
    EventFeed: { server: 'store', role: 'read-only', writes: false, response: 'stream', keys: { startKey: 'start', endKey: 'end' } },
    EventFeedV2: { server: 'store', role: 'read-only', writes: false, response: 'stream', keys: { startKey: 'start', endKey: 'end' } },
  },
  'pdpb.PD': {
    GetMembers: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    GetClusterInfo: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    Tso: { server: 'pd', role: 'read-only', writes: true, response: 'stream', keys: {} },
    IsBootstrapped: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    GetClusterConfig: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    GetStore: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    GetAllStores: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: {} },
    GetRegion: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: { regionKey: 'boundary' } },
    GetPrevRegion: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: { regionKey: 'boundary' } },
    GetRegionByID: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    QueryRegion: { server: 'pd', role: 'read-only', writes: false, response: 'stream',
      keys: { keys: 'boundary', prevKeys: 'boundary' } },
    ScanRegions: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: { startKey: 'start', endKey: 'end' } },
    BatchScanRegions: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: { ranges: 'ranges' } },
    SplitRegions: { server: 'pd', role: 'read-write', writes: true, response: 'small', keys: { splitKeys: 'boundary' } },
    SplitAndScatterRegions: { server: 'pd', role: 'read-write', writes: true, response: 'small', keys: { splitKeys: 'boundary' } },
    ScatterRegion: { server: 'pd', role: 'read-write', writes: true, response: 'small', keys: { region: 'nested', leader: 'noKey' } },
    GetOperator: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    GetExternalTimestamp: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    SetExternalTimestamp: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
    GetGCSafePoint: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    UpdateGCSafePoint: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
    UpdateServiceGCSafePoint: { server: 'pd', role: 'read-only', writes: true, response: 'small', keys: { serviceId: 'noKey' } },
    AdvanceTxnSafePoint: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: { keyspaceScope: 'keyspace' } },
    AdvanceGCSafePoint: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: { keyspaceScope: 'keyspace' } },
    SetGCBarrier: { server: 'pd', role: 'read-only', writes: true, response: 'small', keys: { keyspaceScope: 'keyspace' } },
    DeleteGCBarrier: { server: 'pd', role: 'read-only', writes: true, response: 'small', keys: { keyspaceScope: 'keyspace' } },
    SetGlobalGCBarrier: { server: 'pd', role: 'read-only', writes: true, response: 'small', keys: {} },
    DeleteGlobalGCBarrier: { server: 'pd', role: 'read-only', writes: true, response: 'small', keys: {} },
    GetGCState: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: { keyspaceScope: 'keyspace' } },
    GetAllKeyspacesGCStates: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    StoreGlobalConfig: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: { changes: 'etcd', configPath: 'etcd' } },
    LoadGlobalConfig: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: { names: 'etcd', configPath: 'etcd' } },
    WatchGlobalConfig: { server: 'pd', role: 'read-only', writes: false, response: 'stream', keys: { configPath: 'etcd' } },
  },
  'keyspacepb.Keyspace': {
    LoadKeyspace: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: { name: 'keyspace', namespace: 'noKey' } },
    GetAllKeyspaces: { server: 'pd', role: 'read-only', writes: false, response: 'small',
      keys: { startId: 'keyspace', startKeyspaceIdentity: 'keyspace', namespace: 'noKey' } },
  },
  'etcdserverpb.KV': {
    Range: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: { key: 'etcd', rangeEnd: 'etcd' } },
    Put: { server: 'pd', role: 'admin', writes: true, response: 'large', keys: { key: 'etcd' } },
    DeleteRange: { server: 'pd', role: 'admin', writes: true, response: 'large', keys: { key: 'etcd', rangeEnd: 'etcd' } },
    Txn: { server: 'pd', role: 'admin', writes: true, response: 'large', keys: { compare: 'etcd', success: 'etcd', failure: 'etcd' } },
    Compact: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
  },
  'etcdserverpb.Watch': {
    Watch: { server: 'pd', role: 'read-only', writes: false, response: 'stream', keys: { createRequest: 'etcd' } },
  },
  'etcdserverpb.Lease': {
    LeaseGrant: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
    LeaseRevoke: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
    LeaseKeepAlive: { server: 'pd', role: 'admin', writes: true, response: 'stream', keys: {} },
    LeaseTimeToLive: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: {} },
    LeaseLeases: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: {} },
  },
  'etcdserverpb.Cluster': {
    MemberList: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
  },
  'etcdserverpb.Maintenance': {
    Status: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
  },
  'meta_storagepb.MetaStorage': {
    Watch: { server: 'pd', role: 'read-only', writes: false, response: 'stream', keys: { key: 'etcd', rangeEnd: 'etcd' } },
    Get: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: { key: 'etcd', rangeEnd: 'etcd' } },
    Put: { server: 'pd', role: 'admin', writes: true, response: 'large', keys: { key: 'etcd' } },
    Delete: { server: 'pd', role: 'admin', writes: true, response: 'large', keys: { key: 'etcd', rangeEnd: 'etcd' } },
  },
  'resource_manager.ResourceManager': {
    ListResourceGroups: { server: 'pd', role: 'read-only', writes: false, response: 'large', keys: {} },
    GetResourceGroup: { server: 'pd', role: 'read-only', writes: false, response: 'small', keys: {} },
    AddResourceGroup: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: { group: 'noKey' } },
    ModifyResourceGroup: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: { group: 'noKey' } },
    DeleteResourceGroup: { server: 'pd', role: 'admin', writes: true, response: 'small', keys: {} },
    AcquireTokenBuckets: { server: 'pd', role: 'read-only', writes: false, response: 'stream', keys: {} },
  },
  'diagnosticspb.Diagnostics': {
    search_log: { server: 'both', role: 'admin', writes: false, response: 'stream', keys: {} },
    server_info: { server: 'both', role: 'admin', writes: false, response: 'large', keys: {} },
  },
  'grpc.health.v1.Health': {
    Check: { server: 'both', role: 'read-only', writes: false, response: 'small', keys: {} },
  },
} as const satisfies MethodRows

export interface NamedMethod extends MethodRow, Partial<CommandColumns> {
  readonly service: string
  readonly name: string
  /** Such as `/tikvpb.Tikv/RawGet`. */
  readonly path: string
}
export type Command = NamedMethod & CommandColumns

export const methodRows: readonly NamedMethod[] = Object.entries(table).flatMap(([service, rows]) =>
  Object.entries<MethodRow>(rows).map(([name, row]) => ({ service, name, path: `/${service}/${name}`, ...row })),
)

const byPath = new Map(methodRows.map(row => [row.path, row]))

export const methodAt = (path: string): NamedMethod | undefined => byPath.get(path)

/** @param name  of a method of `tikvpb.Tikv` */
export const commandOf = (name: string): Command => byPath.get(`/tikvpb.Tikv/${name}`) as Command

type Commands = (typeof table)['tikvpb.Tikv']

/** The unary method of each command in BatchCommands. */
export const batchedCommands = Object.fromEntries(
  methodRows.flatMap(row => (typeof row.batch === 'string' ? [[row.batch, row]] : [])),
) as Readonly<Record<Exclude<Commands[keyof Commands]['batch'], false>, Command>>
