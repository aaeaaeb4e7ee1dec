import { join } from 'node:path'
import type { CoprocessorSettings } from '../coprocessor/api.js'
import type { GrpcMemory } from '../gateway/grpc/memory-limits.js'
import type { V1Api } from '../gateway/keys/v1-keys.js'
import type { KeyView } from '../gateway/keys/key-view.js'
import type { StoreConfig } from '../store/api.js'
import { defaultStoreConfig } from '../store/config.js'
import type { ListenerLimits } from '../transport/incoming/admission.js'
import type { ServerBudgets } from '../transport/limits.js'
import { defaultLeaderLockLimits, type LeaderLockLimits } from '../txn/leader-locks.js'
import { advanceMsDefault } from '../txn/resolved-ts/safe-ts-rounds.js'
import { defaultSlowLogSettings, type SlowLogSettings } from '../metrics/slow-log.js'
import { allowedLocationsRule, backupFields, backupSettings, type BackupSettings } from './backup-fields.js'
import type { EngineCaches } from '../engine/engine-knobs.js'
import type { LastLevelCompression } from '../engine/table-layout.js'
import { cacheFields, engineCaches } from './cache-fields.js'
import { compressionFields, lastLevelCompression } from './compression-fields.js'
import { cdcFields, cdcSettings, type CdcSettings } from './cdc-fields.js'
import { hostListRule, logFields, securityFields, sizes } from './common-fields.js'
import { budgetSettings, connectionFields, connectionSettings } from './connection-fields.js'
import { encryptionSettings, type EncryptionSettings } from './encryption-fields.js'
import { tlsRules } from './security-fields.js'
import { coprocessorFields, coprocessorSettings } from './coprocessor-fields.js'
import type { Field, Schema } from './fields.js'
import type { ConfigValues } from './load.js'
import { storeDefaults } from './memory-budgets.js'
import { memoryFields } from './memory-fields.js'
import { raftFields } from './raft-fields.js'
import { raftConfig } from './raft-settings.js'
import { storeRules } from './store-rules.js'
import { tikvUpstream } from './tikv-upstream.js'
import { memoryLimitRule } from './tuning-fields.js'

const { kib, mib, gib } = sizes
const second = 1_000
const minute = 60 * second
const initial = defaultStoreConfig

const serverFields: readonly Field[] = [
  {
    key: 'server.addr',
    kind: 'address',
    default: '127.0.0.1:20160',
    flag: 'addr',
    doc: 'Address to listen on for clients and other stores. Port 0 picks a free port.',
  },
  {
    key: 'server.advertise-addr',
    kind: 'address',
    default: '',
    flag: 'advertise-addr',
    doc: 'Address that clients and other nodes use to reach this store. Empty: server.addr.',
  },
  {
    key: 'server.status-addr',
    kind: 'address',
    default: '127.0.0.1:20180',
    flag: 'status-addr',
    doc: 'HTTP address for /status, /ready, /metrics and /config. Port 0 picks a free port. Empty: disabled.',
  },
  {
    key: 'server.advertise-status-addr',
    kind: 'address',
    default: '',
    flag: 'advertise-status-addr',
    doc: 'Status address to advertise to others. Empty: server.status-addr.',
  },
  {
    key: 'server.grpc-addr',
    kind: 'address',
    default: '',
    flag: 'grpc-addr',
    doc:
      'Address of an extra gRPC server for TiKV clients, with the keys of storage.api-version. Port 0 picks ' +
      'a free port. Empty: disabled.',
  },
  {
    key: 'server.grpc-fail-on-overload',
    kind: 'boolean',
    default: false,
    doc:
      'Under overload, fail the excess reads and raw writes of TiKV clients, instead of making them retry. For programs with ' +
      'deadlines, and not for TiDB or bulk loads.',
  },
  {
    key: 'server.enable-standard-grpc',
    kind: 'boolean',
    default: true,
    doc: "Serve the TiKV clients that connect to PD's client port.",
  },
  {
    key: 'server.standard-grpc-addr',
    kind: 'address',
    default: '',
    flag: 'standard-grpc-addr',
    doc: 'Address to listen on for those clients. Empty: server.addr with its port plus 1000, or a free port if that one is taken.',
  },
  {
    key: 'server.advertise-standard-grpc-addr',
    kind: 'address',
    default: '',
    flag: 'advertise-standard-grpc-addr',
    doc:
      "Address that PD gives to those clients. Empty: the listener's port on the store's advertised host, or " +
      'server.standard-grpc-addr if that names a host.',
  },
  {
    key: 'server.labels',
    kind: 'labels',
    default: {},
    flag: 'labels',
    doc: 'Location labels, such as zone=a,host=b. PD spreads the replicas of a region over the labels in replication.location-labels.',
  },
  {
    key: 'server.node-id',
    kind: 'text',
    default: '',
    flag: 'node-id',
    doc: 'Id of the node that runs this store, which karst node sets. PD treats the stores of a node as one failure domain. Empty: none.',
  },
  {
    key: 'server.graceful-shutdown-timeout',
    kind: 'duration',
    default: 20 * second,
    min: 0,
    max: 10 * minute,
    doc: 'How long a stopping store waits for its leaders to move to other stores. 0: no wait.',
  },
  {
    key: 'server.graceful-shutdown-quiet-time',
    kind: 'duration',
    default: initial.stopQuietMs,
    min: 1,
    max: minute,
    doc:
      'How long a stopping store keeps redirecting clients after its leaders have moved. A client that is idle for longer may get an ' +
      'undetermined outcome for its next write.',
  },
  {
    key: 'pd.endpoints',
    kind: 'addresses',
    default: ['127.0.0.1:2379'],
    flag: 'pd',
    doc: 'Client addresses of PD members. One reachable member is enough; the store discovers the others.',
  },
  {
    key: 'pd.register-after',
    kind: 'integer',
    default: 0,
    min: 0,
    max: 1_000,
    doc:
      'A new store requests its id once PD knows this many stores, or after 30 s. Use it to number stores that start together in a ' +
      'fixed order. 0: no wait.',
  },
  {
    key: 'pd.serve-after',
    kind: 'integer',
    default: 0,
    min: 0,
    max: 1_000,
    doc:
      'A new store starts serving once PD knows this many stores, or after 30 s. Stores and replicas share one id sequence, so this ' +
      'gives stores that start together consecutive ids. 0: no wait.',
  },
]

const storageFields: readonly Field[] = [
  {
    key: 'storage.data-dir',
    kind: 'text',
    default: './karst-data/store',
    flag: 'data-dir',
    doc: 'Directory for the data, Raft log and store identity. Each store needs its own.',
  },
  {
    key: 'storage.api-version',
    kind: 'integer',
    default: 2,
    min: 1,
    max: 2,
    doc:
      "Key format of server.grpc-addr: 2 has keyspaces, 1 has none. PD's client port serves version 1 unless 2 is set explicitly when " +
      'the cluster is created. Neither can be changed later.',
  },
  {
    key: 'storage.enable-ttl',
    kind: 'boolean',
    default: false,
    doc:
      "Allow a TTL on raw keys of API version 1, whose clients then cannot use transactions. Only the value at the cluster's creation " +
      'counts. Version 2 always supports both.',
  },
  {
    key: 'storage.reserve-space',
    kind: 'size',
    default: initial.reserveDiskBytes,
    min: 0,
    doc:
      'When free disk space falls below this, writes that store a value get DiskFull. Reads, deletes, locks, commits and rollbacks ' +
      'continue. 0: no reserve.',
  },
  {
    key: 'raftstore.capacity',
    kind: 'size',
    default: 0,
    min: mib,
    mayBeZero: true,
    flag: 'capacity',
    doc:
      'Disk space that the store may use and reports to PD. storage.reserve-space counts toward it, with at most a quarter of it. ' +
      '0: the whole disk.',
  },
  {
    key: 'storage.ttl-check-poll-interval',
    kind: 'duration',
    default: initial.ttlCheckMs,
    min: 100,
    max: 24 * 60 * minute,
    doc: 'How often the store checks whether a region has enough expired rows to be worth sweeping.',
  },
  {
    key: 'gc.check-interval',
    kind: 'duration',
    default: initial.gcCheckMs,
    min: 100,
    max: 24 * 60 * minute,
    doc: 'How often the store collects MVCC versions below the GC safe point. A file is compacted for them after six such intervals.',
  },
  {
    key: 'resolved-ts.advance-ts-interval',
    kind: 'duration',
    default: advanceMsDefault,
    min: 100,
    max: 60 * minute,
    doc:
      'How often the store advances the resolved timestamp of its regions and sends it to followers. Followers can serve stale reads ' +
      'that are older than twice this interval.',
  },
  {
    key: 'storage.block-cache.capacity',
    kind: 'size',
    default: 0,
    min: mib,
    mayBeZero: true,
    max: 1024 * gib,
    memoryShareMax: 1 / 2,
    doc:
      "Size of the block cache, of which a quarter caches single rows. A larger cache saves disk reads, and is most of a busy store's " +
      'memory. 0: a tenth of the available memory, between 64 MiB and 1 GiB; with memory-usage-limit, half of its part above 4 GiB ' +
      'if that is more. "45%" is a share of the memory of the host or the cgroup.',
  },
  ...cacheFields,
  {
    key: 'rocksdb.write-buffer-size',
    kind: 'size',
    default: 128 * mib,
    min: mib,
    max: 4 * gib,
    memoryShareMax: 1 / 8,
    doc:
      'Total memtable size of all column families before a flush. It bounds what a restart replays. With a smaller one, compactions ' +
      'rewrite rows more often.',
  },
  ...compressionFields,
  {
    key: 'rocksdb.max-background-jobs',
    kind: 'integer',
    default: 0,
    min: 0,
    max: 64,
    doc:
      'Threads for flushes and compactions. 0: one more than the cores, up to 9. One of them flushes. ' +
      'RocksDB before 7.10 runs one automatic compaction at a time, and values above 2 add subcompactions.',
  },
  {
    key: 'raft-engine.target-file-size',
    kind: 'size',
    default: 16 * mib,
    min: mib,
    max: gib,
    doc: 'Size of a Raft log segment file.',
  },
  {
    key: 'raft-engine.cache-size',
    kind: 'size',
    default: 32 * mib,
    min: mib,
    max: 4 * gib,
    memoryShareMax: 1 / 8,
    doc: 'Memory for the newest Raft entries of all regions, cached for replication to followers.',
  },
]

const txnFields: readonly Field[] = [
  {
    key: 'pessimistic-txn.in-memory',
    kind: 'boolean',
    default: true,
    doc:
      "Keep new pessimistic locks in the leader's memory, which saves a Raft round for each. A leader crash loses them; a transaction " +
      'whose key was then locked or changed fails at commit. false: replicate each lock before granting it.',
  },
  {
    key: 'pessimistic-txn.replicate-after',
    kind: 'duration',
    default: second,
    min: 1,
    max: 60 * minute,
    doc:
      'The age at which an in-memory lock is replicated, so that it survives a leader crash. Keep it above the duration of most ' +
      'transactions. Locks are always replicated before a leader transfer, split or merge.',
  },
]

const splitFields: readonly Field[] = [
  {
    key: 'coprocessor.region-split-size',
    kind: 'size',
    default: initial.regionSplitBytes,
    min: 64 * kib,
    max: 64 * gib,
    doc: 'Target region size. An oversized region is split into parts of about this size.',
  },
  {
    key: 'coprocessor.region-max-size',
    kind: 'size',
    default: 0,
    min: 80 * kib,
    max: 80 * gib,
    mayBeZero: true,
    doc: 'Size above which a region is split. Use at least 1.25 times region-split-size. 0: 1.5 times region-split-size.',
  },
  {
    key: 'coprocessor.region-split-keys',
    kind: 'integer',
    default: initial.regionSplitKeys,
    min: 100,
    max: 1_000_000_000,
    doc: 'Target number of keys per region, counting MVCC versions.',
  },
  {
    key: 'coprocessor.region-max-keys',
    kind: 'integer',
    default: 0,
    min: 0,
    max: 1_500_000_000,
    doc: 'Number of keys above which a region is split. 0: 1.5 times region-split-keys.',
  },
  {
    key: 'split.qps-threshold',
    kind: 'integer',
    default: initial.splitRequestsMin,
    min: 1,
    max: 100_000_000,
    doc: 'Requests per second at which a region is halved by load. The maximum also stops the splits that relieve a busy store.',
  },
  {
    key: 'split.detect-times',
    kind: 'integer',
    default: initial.splitDetectSeconds,
    min: 1,
    max: 3_600,
    doc: 'Consecutive seconds that a region must reach split.qps-threshold before it is split.',
  },
  {
    key: 'raftstore.split-region-check-tick-interval',
    kind: 'duration',
    default: initial.splitCheckMs,
    min: 100,
    max: 10 * minute,
    doc: 'How often the store checks whether regions that have grown need a split.',
  },
]

const heartbeatFields: readonly Field[] = [
  {
    key: 'raftstore.pd-heartbeat-tick-interval',
    kind: 'duration',
    default: initial.regionHeartbeatMs,
    min: 100,
    max: 10 * minute,
    doc: 'How often a leader reports an unchanged region to PD.',
  },
  {
    key: 'raftstore.pd-store-heartbeat-tick-interval',
    kind: 'duration',
    default: initial.storeHeartbeatMs,
    min: 100,
    max: minute,
    doc: 'How often the store sends a heartbeat to PD. A value above 10s counts as 10s, because PD expects one within 20s.',
  },
  {
    key: 'raftstore.peer-stale-state-check-interval',
    kind: 'duration',
    default: initial.peerStaleMs,
    min: second,
    max: 24 * 60 * minute,
    doc: 'A replica that has had no leader for this long checks with PD whether it is still a member of its region.',
  },
  {
    key: 'raftstore.hibernate-regions',
    kind: 'boolean',
    default: true,
    doc: 'Stop the ticks and heartbeats of idle regions, by means of `store-leases`. If either is false, every region ticks.',
  },
  {
    key: 'raftstore.store-leases',
    kind: 'boolean',
    default: initial.storeLeases,
    doc: 'Keep leases with one heartbeat per pair of stores, not per region. Needs `hibernate-regions`.',
  },
  {
    key: 'raftstore.consistency-check-interval',
    kind: 'duration',
    default: initial.consistencyCheckMs,
    min: second,
    max: 3_650 * 24 * 60 * minute,
    mayBeZero: true,
    doc: 'Period in which the replicas of each region are compared. A region is also checked after an ingest. 0: no automatic checks.',
  },
  {
    key: 'import.max-bytes-per-sec',
    kind: 'size',
    default: initial.ingestBytesPerSecond,
    min: 64 * kib,
    max: 64 * gib,
    doc: 'Rate limit for the rows that this store stages for imports and restores. An eighth of it applies while the store serves clients.',
  },
  {
    key: 'import.max-staged-size',
    kind: 'size',
    default: initial.stagedBytesMax,
    min: 64 * kib,
    max: 1_024 * gib,
    doc: 'Limit on the uncompressed size of the files that wait to be ingested, together with downloads in progress.',
  },
  {
    key: 'import.staged-file-timeout',
    kind: 'duration',
    default: initial.ingestIdleMs,
    min: 10 * second,
    max: 24 * 60 * minute,
    doc: 'Time after which a staged file that nobody writes or ingests is removed.',
  },
  {
    key: 'server.snap-io-max-bytes-per-sec',
    kind: 'size',
    default: initial.snapshotBytesPerSecond,
    min: 64 * kib,
    max: 64 * gib,
    doc:
      'Bandwidth limit for snapshots sent by this store, or by all stores of a node. While a store serves clients, snapshots for ' +
      'regions that are not missing a replica get a tenth of it, or 10 MiB/s if that is more. ' +
      'A separate limit of the same size applies to the catch-up of followers from the Raft log.',
  },
  {
    key: 'server.concurrent-send-snap-limit',
    kind: 'integer',
    default: initial.snapshotConcurrencyMax,
    min: 1,
    max: 64,
    doc: 'Maximum concurrent snapshots, for sending and for receiving each.',
  },
  {
    key: 'server.snap-chunk-size',
    kind: 'size',
    default: initial.snapshotChunkBytes,
    min: 4 * kib,
    max: 4 * mib,
    doc: 'Size of one snapshot message.',
  },
]

const timingFields: readonly Field[] = [
  {
    key: 'server.zone-compression',
    kind: 'boolean',
    default: true,
    doc: 'Compress Raft messages and snapshots with zstd between stores whose `zone` labels differ. Both stores must have it on.',
  },
  {
    key: 'server.time-requests',
    kind: 'boolean',
    default: true,
    doc: 'Time requests and disk writes. Latency histograms, slow request reports and --explain depend on it.',
  },
  {
    key: 'server.slow-log-threshold',
    kind: 'duration',
    default: defaultSlowLogSettings.thresholdMs,
    min: 1,
    max: 60 * minute,
    doc: 'A request that takes this long counts as slow. The store keeps the slowest for karst ctl slow, and logs at most one per second.',
  },
]

/** The settings that can change at run time. The store reads them on each use, from the objects that `updateStoreSettings` changes. */
const liveKeys = new Set([
  'server.graceful-shutdown-timeout',
  'server.graceful-shutdown-quiet-time',
  'storage.ttl-check-poll-interval',
  'gc.check-interval',
  'resolved-ts.advance-ts-interval',
  'pessimistic-txn.in-memory',
  'pessimistic-txn.replicate-after',
  'raftstore.lazy-append-interval',
  'raftstore.proposals-pending-max',
  'raftstore.apply-pending-size-limit',
  'storage.scheduler-pending-write-threshold',
  'storage.flow-control.memtables-size-limit',
  'storage.flow-control.soft-pending-compaction-bytes-limit',
  'raftstore.raft-log-gc-tick-interval',
  'raftstore.raft-log-gc-count-limit',
  'raftstore.raft-log-gc-size-limit',
  'raft-engine.purge-threshold',
  'raft-engine.memory-limit',
  'raftstore.idle-flush-interval',
  'coprocessor.region-split-size',
  'coprocessor.region-max-size',
  'coprocessor.region-split-keys',
  'coprocessor.region-max-keys',
  'split.qps-threshold',
  'split.detect-times',
  'raftstore.split-region-check-tick-interval',
  'raftstore.pd-heartbeat-tick-interval',
  'raftstore.pd-store-heartbeat-tick-interval',
  'raftstore.peer-stale-state-check-interval',
  'server.snap-io-max-bytes-per-sec',
  'raftstore.consistency-check-interval',
  'import.max-bytes-per-sec',
  'import.max-staged-size',
  'import.staged-file-timeout',
  'server.concurrent-send-snap-limit',
  'server.snap-chunk-size',
  'server.time-requests',
  'server.slow-log-threshold',
  'security.redact-info-log',
  'coprocessor.task-memory-limit',
])

export const storeSchema: Schema = {
  program: 'karst store',
  fields: [
    ...serverFields,
    ...connectionFields('server.'),
    ...storageFields,
    ...txnFields,
    ...raftFields,
    ...splitFields,
    ...heartbeatFields,
    ...coprocessorFields,
    ...backupFields,
    ...memoryFields,
    ...cdcFields,
    ...timingFields,
    ...securityFields,
    ...logFields,
  ].map(field => (liveKeys.has(field.key) ? { ...field, isLive: true } : field)),
  rules: [
    ...storeRules,
    memoryLimitRule,
    hostListRule('security.admin-hosts'),
    allowedLocationsRule,
    ...tlsRules('server.sockets'),
  ],
  upstream: tikvUpstream,
  memoryDefaults: storeDefaults,
  identityFile: values => join(values.text('storage.data-dir'), 'STORE.json'),
}

/** A store node's settings, in internal units. */
export interface StoreSettings {
  readonly address: string
  readonly advertiseAddress: string
  readonly statusAddress: string
  readonly advertiseStatusAddress: string
  /** The address of the extra gRPC listener; '' for none. */
  readonly grpcAddress: string
  readonly standardGrpc: {
    readonly isEnabled: boolean
    /** The listening address; '' for the default. */
    readonly address: string
    readonly advertiseAddress: string
    /** The key view that is used only if this store creates the cluster. undefined: the default view. */
    readonly initialView: KeyView | undefined
  }
  readonly labels: Readonly<Record<string, string>>
  /** The id of the `karst node` that the store belongs to; '' for none. */
  readonly nodeId: string
  /** The API V1 mode; undefined for API V2. */
  readonly v1Api: V1Api | undefined
  readonly pdAddresses: readonly string[]
  readonly registerAfter: number
  readonly serveAfter: number
  readonly dataDir: string
  /** The path of the cluster secret; '' for the default path. */
  readonly clusterSecretFile: string
  readonly adminHosts: readonly string[]
  readonly encryption: EncryptionSettings
  readonly shutdownMsMax: number
  readonly connections: ListenerLimits
  readonly budgets: ServerBudgets
  /** The disk space that the store may use; 0 for the whole disk. */
  readonly capacityBytes: number
  readonly blockCacheBytes: number
  readonly fillsCacheOnFlush: boolean
  readonly caches: EngineCaches
  readonly memtableBytes: number
  readonly compression: LastLevelCompression
  readonly backgroundJobs: number
  readonly logSegmentBytes: number
  readonly logCacheBytes: number
  readonly raftQueueBytes: number
  readonly grpcMemory: GrpcMemory
  readonly grpcFailsOnOverload: boolean
  readonly watchBytes: number
  readonly cdc: CdcSettings
  readonly raft: StoreConfig
  readonly coprocessor: CoprocessorSettings
  readonly backup: BackupSettings
  readonly leaderLocks: LeaderLockLimits
  /** The interval between rounds that advance the safe timestamps. */
  readonly advanceMs: number
  readonly isTimed: boolean
  readonly compressesZones: boolean
  readonly slowLog: SlowLogSettings
}

export function storeSettings(values: ConfigValues): StoreSettings {
  return {
    address: values.text('server.addr'),
    advertiseAddress: values.text('server.advertise-addr'),
    statusAddress: values.text('server.status-addr'),
    advertiseStatusAddress: values.text('server.advertise-status-addr'),
    grpcAddress: values.text('server.grpc-addr'),
    labels: values.labels('server.labels'),
    nodeId: values.text('server.node-id'),
    v1Api: values.number('storage.api-version') === 2 ? undefined : values.boolean('storage.enable-ttl') ? '1ttl' : '1',
    standardGrpc: standardGrpcSettings(values),
    pdAddresses: values.list('pd.endpoints'),
    registerAfter: values.number('pd.register-after'),
    serveAfter: values.number('pd.serve-after'),
    dataDir: values.text('storage.data-dir'),
    clusterSecretFile: values.text('security.cluster-secret-file'),
    adminHosts: values.list('security.admin-hosts'),
    shutdownMsMax: values.number('server.graceful-shutdown-timeout'),
    connections: connectionSettings(values, 'server.'),
    budgets: budgetSettings(values, 'server.'),
    capacityBytes: values.number('raftstore.capacity'),
    blockCacheBytes: values.number('storage.block-cache.capacity'),
    fillsCacheOnFlush: values.boolean('storage.block-cache.fill-on-flush'),
    caches: engineCaches(values),
    memtableBytes: values.number('rocksdb.write-buffer-size'),
    compression: lastLevelCompression(values),
    backgroundJobs: values.number('rocksdb.max-background-jobs'),
    logSegmentBytes: values.number('raft-engine.target-file-size'),
    logCacheBytes: values.number('raft-engine.cache-size'),
    raftQueueBytes: values.number('server.raft-queue-memory'),
    grpcFailsOnOverload: values.boolean('server.grpc-fail-on-overload'),
    grpcMemory: {
      requestBytesMax: values.number('server.grpc-request-memory'),
      responseBytesMax: values.number('server.grpc-response-memory'),
    },
    watchBytes: values.number('server.watch-memory'),
    cdc: cdcSettings(values),
    raft: raftConfig(values),
    coprocessor: coprocessorSettings(values),
    advanceMs: values.number('resolved-ts.advance-ts-interval'),
    isTimed: values.boolean('server.time-requests'),
    compressesZones: values.boolean('server.zone-compression'),
    backup: backupSettings(values),
    encryption: encryptionSettings(values),
    slowLog: {
      thresholdMs: values.number('server.slow-log-threshold'),
      isRedacted: values.boolean('security.redact-info-log'),
    },
    leaderLocks: {
      ...(values.boolean('pessimistic-txn.in-memory')
        ? { ...defaultLeaderLockLimits, storeBytesMax: values.number('pessimistic-txn.in-memory-instance-size-limit') }
        : { regionBytesMax: 0, storeBytesMax: 0 }),
      savedAfterMs: values.number('pessimistic-txn.replicate-after'),
    },
  }
}

/** Changes the settings in place, because the parts of a running store hold these objects. */
export function updateStoreSettings(settings: StoreSettings, values: ConfigValues): void {
  const next = storeSettings(values)
  for (const part of ['raft', 'coprocessor', 'backup', 'cdc', 'leaderLocks', 'slowLog'] as const)
    Object.assign(settings[part], next[part])
  Object.assign(settings, { shutdownMsMax: next.shutdownMsMax, advanceMs: next.advanceMs, isTimed: next.isTimed })
}

function standardGrpcSettings(values: ConfigValues): StoreSettings['standardGrpc'] {
  const ifVersion2 = values.isGiven('storage.api-version')
    ? '2'
    : values.boolean('storage.enable-ttl')
      ? '1ttl'
      : undefined
  return {
    isEnabled: values.boolean('server.enable-standard-grpc'),
    address: values.text('server.standard-grpc-addr'),
    advertiseAddress: values.text('server.advertise-standard-grpc-addr'),
    initialView: values.number('storage.api-version') === 2 ? ifVersion2 : undefined,
  }
}
