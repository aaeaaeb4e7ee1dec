// Generated from schemas/*.fbs by scripts/generate-schemas.mjs. Do not edit.

import type { Region } from '../../common/cluster/region.js'
import type { PackedKeys } from '../../common/encoding/packed-keys.js'
import type { PackedRows } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo, WaitForEntry } from '../../common/keys/key-error.js'
import type { Waterfall } from '../../common/metrics/request-trace.js'
import type { Mutation } from '../../mvcc/commands.js'
import type { ReadAt, ReadStatistics } from '../../mvcc/read.js'
import type { Empty, Member, ReceivedOperator, PeerInfo, RaftEnvelope, RegionBeat, RequestContext, Requests, Responses, SplitIds, StoreMeta, StoreStats, StoreHealth, HealthProblem, LedRegions, GcBarrier, RawPair, RegionRoute } from '../messages.js'
import type { DecisionRecord, HotRegion, OperatorRecord, Rejection, SchedulerStatus, StoreStatus } from '../schedule-messages.js'
import type { LockedKeyAnswer, LockQueue, ReplicaRead, SafeTsChange, TxnFate } from '../txn-messages.js'
import type * as layouts from './layouts.js'

/** The frame kind of each rpc. */
export interface SchemaKinds {
  KvIngest: 44
  KvReplay: 50
  RawIngest: 45
  RawExport: 46
  Export: 56
  StageBackup: 31
  PdExport: 54
  PdIngest: 55
  Ping: 96
  Configure: 99
  GetEvents: 51
  ReportEvents: 52
  ListSubscriptions: 124
  SetGrants: 280
  CheckGrants: 281
  StageRows: 26
  IngestFiles: 27
  PrepareIngest: 28
  ReadStagedFile: 29
  RequestSnapshot: 30
  ListKeyspaces: 263
  ChangeKeyspace: 264
  SurveyKeyspaces: 265
  RestoreKeyspace: 266
  MarkRestore: 267
  CheckRestore: 268
  DrainRestores: 269
  RawGet: 16
  RawPut: 17
  RawDelete: 18
  RawBatchGet: 19
  RawBatchPut: 20
  RawBatchDelete: 21
  RawScan: 22
  RawDeleteRange: 23
  RawCas: 24
  RawGetTtl: 25
  SplitRegion: 32
  TransferLeader: 33
  ListPeers: 34
  SyncLogBackup: 53
  ControlLogBackup: 125
  AcquireTokens: 270
  PollOperators: 57
  GetMembers: 64
  IsBootstrapped: 65
  Bootstrap: 66
  AllocId: 67
  PutStore: 68
  GetStores: 69
  StoreHeartbeat: 70
  RegionHeartbeat: 71
  AskSplit: 72
  ReportSplit: 73
  GetRegion: 74
  GetPreviousRegion: 75
  GetRegionById: 76
  ScanRegions: 77
  Tso: 78
  AddOperator: 79
  GetHealth: 80
  JoinMember: 81
  ReplaceMember: 82
  GetGcStatus: 88
  SetGcBarrier: 89
  RaiseSafePoint: 90
  GetPlacement: 92
  SetPlacement: 93
  CheckPlacement: 94
  SetStoreLabels: 95
  AddMember: 83
  RemoveMember: 84
  TransferPdLeader: 85
  SetLeaderPriority: 98
  ForwardHttp: 97
  GreetMember: 86
  SyncRegions: 87
  SyncHeat: 91
  Query: 126
  GetRegistry: 260
  RestoreRegistry: 261
  SyncRegistry: 262
  GetHistory: 290
  GetScheduling: 58
  ChangeScheduling: 59
  GetOperators: 60
  Explain: 61
  ScatterRegions: 62
  GetHotRegions: 63
  SnapshotBegin: 40
  SnapshotChunk: 41
  SnapshotEnd: 42
  WarmLog: 43
  GetLogNeeds: 315
  DelegateSnapshot: 47
  SurveyStore: 48
  ReportSynced: 331
  KvGet: 100
  KvScan: 101
  KvPrewrite: 102
  KvPessimisticLock: 103
  KvPessimisticRollback: 104
  KvTxnHeartBeat: 105
  KvCheckTxnStatus: 106
  KvCheckSecondaryLocks: 107
  KvCommit: 108
  KvCleanup: 109
  KvBatchRollback: 110
  KvScanLock: 111
  KvResolveLock: 112
  KvFlush: 113
  KvBufferGet: 114
  KvInspect: 115
  ReportWaits: 116
  ListLockWaits: 117
  KvDeleteRange: 118
  KvSealRange: 310
  SurveyLocks: 120
  KvReadIndex: 123
  TellSafeTs: 119
  GetSafeTs: 121
  KvWatch: 122
  KvCheckReads: 300
  KvCheckCarriedReads: 301
  CheckRegion: 35
  GetDigest: 36
  SurveyReplicas: 37
  Salvage: 38
  CompactRange: 39
  StoreVitals: 49
}

/** The type of each request, unless ../messages.ts narrows it. */
export interface SchemaRequests {
  KvIngest: KvIngestRequest
  KvReplay: KvReplayRequest
  RawIngest: RawIngestRequest
  RawExport: RawExportRequest
  Export: ExportRequest
  StageBackup: StageBackupRequest
  PdExport: PdExportRequest
  PdIngest: PdIngestRequest
  Ping: PingRequest
  Configure: ConfigureRequest
  GetEvents: GetEventsRequest
  ReportEvents: ReportEventsRequest
  ListSubscriptions: ListSubscriptionsRequest
  SetGrants: SetGrantsRequest
  CheckGrants: CheckGrantsRequest
  StageRows: StageRowsRequest
  IngestFiles: IngestFilesRequest
  PrepareIngest: PrepareIngestRequest
  ReadStagedFile: ReadStagedFileRequest
  RequestSnapshot: RequestSnapshotRequest
  ListKeyspaces: ListKeyspacesRequest
  ChangeKeyspace: ChangeKeyspaceRequest
  SurveyKeyspaces: SurveyKeyspacesRequest
  RestoreKeyspace: RestoreKeyspaceRequest
  MarkRestore: MarkRestoreRequest
  CheckRestore: CheckRestoreRequest
  DrainRestores: DrainRestoresRequest
  RawGet: RawGetRequest
  RawPut: RawPutRequest
  RawDelete: RawDeleteRequest
  RawBatchGet: RawBatchGetRequest
  RawBatchPut: RawBatchPutRequest
  RawBatchDelete: RawBatchDeleteRequest
  RawScan: RawScanRequest
  RawDeleteRange: RawDeleteRangeRequest
  RawCas: RawCasRequest
  RawGetTtl: RawGetTtlRequest
  SplitRegion: SplitRegionRequest
  TransferLeader: TransferLeaderRequest
  ListPeers: ListPeersRequest
  SyncLogBackup: SyncLogBackupRequest
  ControlLogBackup: ControlLogBackupRequest
  AcquireTokens: AcquireTokensRequest
  PollOperators: Empty
  GetMembers: Empty
  IsBootstrapped: Empty
  Bootstrap: BootstrapRequest
  AllocId: AllocIdRequest
  PutStore: PutStoreRequest
  GetStores: GetStoresRequest
  StoreHeartbeat: StoreHeartbeatRequest
  RegionHeartbeat: RegionHeartbeatRequest
  AskSplit: AskSplitRequest
  ReportSplit: ReportSplitRequest
  GetRegion: KeyRequest
  GetPreviousRegion: KeyRequest
  GetRegionById: RegionIdRequest
  ScanRegions: ScanRegionsRequest
  Tso: TsoRequest
  AddOperator: AddOperatorRequest
  GetHealth: Empty
  JoinMember: JoinMemberRequest
  ReplaceMember: ReplaceMemberRequest
  GetGcStatus: GetGcStatusRequest
  SetGcBarrier: SetGcBarrierRequest
  RaiseSafePoint: RaiseSafePointRequest
  GetPlacement: Empty
  SetPlacement: SetPlacementRequest
  CheckPlacement: Empty
  SetStoreLabels: SetStoreLabelsRequest
  AddMember: AddMemberRequest
  RemoveMember: MemberRequest
  TransferPdLeader: MemberRequest
  SetLeaderPriority: SetLeaderPriorityRequest
  ForwardHttp: ForwardHttpRequest
  GreetMember: GreetMemberRequest
  SyncRegions: SyncRegionsRequest
  SyncHeat: SyncHeatRequest
  Query: QueryRequest
  GetRegistry: Empty
  RestoreRegistry: RestoreRegistryRequest
  SyncRegistry: SyncRegistryRequest
  GetHistory: GetHistoryRequest
  GetScheduling: Empty
  ChangeScheduling: ChangeSchedulingRequest
  GetOperators: GetOperatorsRequest
  Explain: ExplainRequest
  ScatterRegions: ScatterRegionsRequest
  GetHotRegions: Empty
  SnapshotBegin: SnapshotBeginRequest
  SnapshotChunk: SnapshotChunkRequest
  SnapshotEnd: SnapshotEndRequest
  WarmLog: WarmLogRequest
  GetLogNeeds: GetLogNeedsRequest
  DelegateSnapshot: DelegateSnapshotRequest
  SurveyStore: SurveyStoreRequest
  ReportSynced: ReportSyncedRequest
  KvGet: KvGetRequest
  KvScan: KvScanRequest
  KvPrewrite: KvPrewriteRequest
  KvPessimisticLock: KvPessimisticLockRequest
  KvPessimisticRollback: KvPessimisticRollbackRequest
  KvTxnHeartBeat: KvTxnHeartBeatRequest
  KvCheckTxnStatus: KvCheckTxnStatusRequest
  KvCheckSecondaryLocks: KvCheckSecondaryLocksRequest
  KvCommit: KvCommitRequest
  KvCleanup: KvCleanupRequest
  KvBatchRollback: KvBatchRollbackRequest
  KvScanLock: KvScanLockRequest
  KvResolveLock: KvResolveLockRequest
  KvFlush: KvFlushRequest
  KvBufferGet: KvBufferGetRequest
  KvInspect: KvInspectRequest
  ReportWaits: ReportWaitsRequest
  ListLockWaits: ListLockWaitsRequest
  KvDeleteRange: KvDeleteRangeRequest
  KvSealRange: KvSealRangeRequest
  SurveyLocks: SurveyLocksRequest
  KvReadIndex: KvReadIndexRequest
  TellSafeTs: TellSafeTsRequest
  GetSafeTs: GetSafeTsRequest
  KvWatch: KvWatchRequest
  KvCheckReads: KvCheckReadsRequest
  KvCheckCarriedReads: KvCheckReadsRequest
  CheckRegion: CheckRegionRequest
  GetDigest: GetDigestRequest
  SurveyReplicas: SurveyReplicasRequest
  Salvage: SalvageRequest
  CompactRange: CompactRangeRequest
  StoreVitals: StoreVitalsRequest
}

/** The type of each response, unless ../messages.ts narrows it. */
export interface SchemaResponses {
  KvIngest: KeyErrorsResponse
  KvReplay: Empty
  RawIngest: Empty
  RawExport: RawExportResponse
  Export: ExportResponse
  StageBackup: StageBackupResponse
  PdExport: PdExportResponse
  PdIngest: Empty
  Ping: PingResponse
  Configure: ConfigureResponse
  GetEvents: GetEventsResponse
  ReportEvents: Empty
  ListSubscriptions: ListSubscriptionsResponse
  SetGrants: SetGrantsResponse
  CheckGrants: Empty
  StageRows: Empty
  IngestFiles: Empty
  PrepareIngest: Empty
  ReadStagedFile: ReadStagedFileResponse
  RequestSnapshot: Empty
  ListKeyspaces: ListKeyspacesResponse
  ChangeKeyspace: ChangeKeyspaceResponse
  SurveyKeyspaces: SurveyKeyspacesResponse
  RestoreKeyspace: RestoreKeyspaceResponse
  MarkRestore: MarkRestoreResponse
  CheckRestore: Empty
  DrainRestores: Empty
  RawGet: RawGetResponse
  RawPut: RawPutResponse
  RawDelete: Empty
  RawBatchGet: RawBatchGetResponse
  RawBatchPut: Empty
  RawBatchDelete: Empty
  RawScan: RawScanResponse
  RawDeleteRange: Empty
  RawCas: RawCasResponse
  RawGetTtl: RawGetTtlResponse
  SplitRegion: SplitRegionResponse
  TransferLeader: Empty
  ListPeers: ListPeersResponse
  SyncLogBackup: SyncLogBackupResponse
  ControlLogBackup: ControlLogBackupResponse
  AcquireTokens: AcquireTokensResponse
  PollOperators: PollOperatorsResponse
  GetMembers: GetMembersResponse
  IsBootstrapped: BootstrappedResponse
  Bootstrap: BootstrappedResponse
  AllocId: AllocIdResponse
  PutStore: Empty
  GetStores: StoresResponse
  StoreHeartbeat: StoreHeartbeatResponse
  RegionHeartbeat: RegionHeartbeatResponse
  AskSplit: AskSplitResponse
  ReportSplit: Empty
  GetRegion: RouteResponse
  GetPreviousRegion: RouteResponse
  GetRegionById: RouteResponse
  ScanRegions: ScanRegionsResponse
  Tso: TsoResponse
  AddOperator: Empty
  GetHealth: HealthResponse
  JoinMember: JoinMemberResponse
  ReplaceMember: ReplaceMemberResponse
  GetGcStatus: GcStatusResponse
  SetGcBarrier: GcStatusResponse
  RaiseSafePoint: GcStatusResponse
  GetPlacement: PlacementResponse
  SetPlacement: Empty
  CheckPlacement: PlacementCheckResponse
  SetStoreLabels: Empty
  AddMember: ReplaceMemberResponse
  RemoveMember: Empty
  TransferPdLeader: Empty
  SetLeaderPriority: Empty
  ForwardHttp: ForwardHttpResponse
  GreetMember: GreetMemberResponse
  SyncRegions: SyncRegionsResponse
  SyncHeat: SyncHeatResponse
  Query: QueryResponse
  GetRegistry: GetRegistryResponse
  RestoreRegistry: RestoreRegistryResponse
  SyncRegistry: Empty
  GetHistory: GetHistoryResponse
  GetScheduling: SchedulingResponse
  ChangeScheduling: Empty
  GetOperators: OperatorsResponse
  Explain: ExplainResponse
  ScatterRegions: ScatterRegionsResponse
  GetHotRegions: HotRegionsResponse
  SnapshotBegin: Empty
  SnapshotChunk: Empty
  SnapshotEnd: Empty
  WarmLog: Empty
  GetLogNeeds: GetLogNeedsResponse
  DelegateSnapshot: DelegateSnapshotResponse
  SurveyStore: SurveyStoreResponse
  ReportSynced: ReportSyncedResponse
  KvGet: KvGetResponse
  KvScan: KvScanResponse
  KvPrewrite: KvPrewriteResponse
  KvPessimisticLock: KvPessimisticLockResponse
  KvPessimisticRollback: KeyErrorsResponse
  KvTxnHeartBeat: KvTxnHeartBeatResponse
  KvCheckTxnStatus: KvCheckTxnStatusResponse
  KvCheckSecondaryLocks: KvCheckSecondaryLocksResponse
  KvCommit: KeyErrorsResponse
  KvCleanup: KeyErrorsResponse
  KvBatchRollback: KeyErrorsResponse
  KvScanLock: KvScanLockResponse
  KvResolveLock: KeyErrorsResponse
  KvFlush: KeyErrorsResponse
  KvBufferGet: KvBufferGetResponse
  KvInspect: KvInspectResponse
  ReportWaits: ReportWaitsResponse
  ListLockWaits: ListLockWaitsResponse
  KvDeleteRange: Empty
  KvSealRange: Empty
  SurveyLocks: SurveyLocksResponse
  KvReadIndex: KvReadIndexResponse
  TellSafeTs: TellSafeTsResponse
  GetSafeTs: GetSafeTsResponse
  KvWatch: KvWatchResponse
  KvCheckReads: KvCheckReadsResponse
  KvCheckCarriedReads: KvCheckReadsResponse
  CheckRegion: CheckRegionResponse
  GetDigest: GetDigestResponse
  SurveyReplicas: SurveyReplicasResponse
  Salvage: SplitRegionResponse
  CompactRange: CompactRangeResponse
  StoreVitals: StoreVitalsResponse
}

export interface KvIngestRequest {
  readonly context: RequestContext
  readonly commitTs: bigint
  readonly rows: PackedRows
  readonly deletes: readonly Uint8Array[]
  readonly isRangeUnused: boolean
}
export interface KvReplayRequest {
  readonly context: RequestContext
  readonly rows: PackedRows
  readonly isRangeUnused: boolean
  readonly isResumable: boolean
}
export interface RawIngestRequest {
  readonly context: RequestContext
  readonly rows: PackedRows
}
export interface RawExportRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
}
export interface RawExportResponse {
  readonly rows: PackedRows
  readonly resume?: Uint8Array | undefined
}
export interface ExportRequest {
  readonly target?: NonNullable<Requests['Export']['target']> | undefined
  readonly range?: NonNullable<Requests['Export']['range']> | undefined
}
export interface ExportResponse {
  readonly errors: readonly (KeyError)[]
  readonly files: readonly (Responses['Export']['files'][number])[]
  readonly digests: readonly (Responses['Export']['digests'][number])[]
  readonly resume?: Uint8Array | undefined
  readonly failure: string
}
export interface StageBackupRequest {
  readonly target?: NonNullable<Requests['Export']['target']> | undefined
  readonly range?: NonNullable<Requests['StageBackup']['range']> | undefined
}
export interface StageBackupResponse {
  readonly isEmpty: boolean
  readonly resume?: Uint8Array | undefined
  readonly failure: string
}
export interface PdExportRequest {
  readonly after: Uint8Array
}
export interface PdExportResponse {
  readonly rows: PackedRows
}
export interface PdIngestRequest {
  readonly afterTs: bigint
  readonly rows: PackedRows
  readonly restoreRun?: number | undefined
}
export interface PingRequest {
  readonly sentAtMs: number
}
export interface PingResponse {
  readonly sentAtMs: number
  readonly wallMs?: number | undefined
  readonly pdTime?: bigint | undefined
  readonly pdRoundTripMs?: number | undefined
}
export interface ConfigureRequest {
  readonly changes: string
  readonly encryption?: string | undefined
}
export interface ConfigureResponse {
  readonly values: string
  readonly online: string
  readonly encryption?: string | undefined
}
export interface GetEventsRequest {
  readonly eventsMax: number
  readonly withinMs: number
  readonly kind: string
  readonly storeIds: readonly number[]
  readonly node: string
}
export interface GetEventsResponse {
  readonly count: number
  readonly events: readonly (Responses['GetEvents']['events'][number])[]
  readonly isDurable: boolean
}
export interface ReportEventsRequest {
  readonly events: readonly (Responses['GetEvents']['events'][number])[]
  readonly sentAtMs: number
  readonly isBySender: boolean
}
export interface ListSubscriptionsRequest {
  readonly subscriptionsMax: number
}
export interface ListSubscriptionsResponse {
  readonly count: number
  readonly subscriptions: readonly (Responses['ListSubscriptions']['subscriptions'][number])[]
}
export interface GrantChange {
  readonly name: string
  readonly keyspace: number
  readonly access: string
}
export interface SetGrantsRequest {
  readonly changes: readonly (GrantChange)[]
  readonly despiteRoles?: boolean | undefined
}
export interface SetGrantsResponse {
  readonly unconfirmed: readonly number[]
}
export interface CheckGrantsRequest {
  readonly names: readonly string[]
  readonly despiteRoles?: boolean | undefined
}
export interface StageRowsRequest {
  readonly context: RequestContext
  readonly fileId: Uint8Array
  readonly sequence: number
  readonly commitTs: bigint
  readonly rows: PackedRows
  readonly isDelete: Uint8Array
  readonly isLast: boolean
}
export interface IngestFilesRequest {
  readonly context: RequestContext
  readonly fileIds: readonly Uint8Array[]
}
export interface PrepareIngestRequest {
  readonly regionId: number
  readonly version: number
  readonly afterIndex: number
  readonly files: readonly Uint8Array[]
  readonly safePoint: bigint
}
export interface ReadStagedFileRequest {
  readonly file: Uint8Array
  readonly position: Uint8Array
}
export interface ReadStagedFileResponse {
  readonly records: Uint8Array
  readonly next?: Uint8Array | undefined
}
export interface RequestSnapshotRequest {
  readonly regionId: number
  readonly peerId: number
  readonly lastIndex: number
  readonly isPaused: boolean
}
export interface KeyspaceInfo {
  readonly id: number
  readonly name: string
  readonly state: string
  readonly createdAt: number
  readonly stateChangedAt: number
  readonly config: Readonly<Record<string, string>>
}
export interface ListKeyspacesRequest {
  readonly name?: string | undefined
  readonly startId: number
  readonly limit: number
}
export interface ListKeyspacesResponse {
  readonly keyspaces: readonly (KeyspaceInfo)[]
  readonly nextId?: number | undefined
}
export interface ChangeKeyspaceRequest {
  readonly action: string
  readonly name: string
  readonly id?: number | undefined
  readonly config: Readonly<Record<string, string>>
  readonly deletedSettings: readonly string[]
  readonly incarnation?: string | undefined
}
export interface ChangeKeyspaceResponse {
  readonly keyspace: KeyspaceInfo
  readonly unconfirmedStoreIds: readonly number[]
}
export interface SurveyKeyspacesRequest {
  readonly ids: readonly number[]
  readonly subject: string
}
export interface SurveyKeyspacesResponse {
  readonly sizes: readonly number[]
  readonly usedIds: readonly number[]
  readonly feeds: readonly string[]
  readonly nextId?: number | undefined
}
export interface RestoreKeyspaceRequest {
  readonly action: string
  readonly id: number
  readonly restore: string
  readonly config: Readonly<Record<string, string>>
}
export interface RestoreKeyspaceResponse {
  readonly id: number
  readonly ts: bigint
}
export interface MarkRestoreRequest {
  readonly record: string
  readonly revision: bigint
}
export interface MarkRestoreResponse {
  readonly isStored: boolean
  readonly revision: bigint
  readonly isFenced: boolean
}
export interface CheckRestoreRequest {
  readonly restoreRun: number
}
export interface DrainRestoresRequest {
  readonly context: RequestContext
}
export interface RawGetRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
}
export interface RawGetResponse {
  readonly value?: Uint8Array | undefined
  readonly waterfall?: Waterfall | undefined
}
export interface RawPutRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly ttlSeconds: number
}
export interface RawPutResponse {
  readonly waterfall?: Waterfall | undefined
}
export interface RawDeleteRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
}
export interface RawBatchGetRequest {
  readonly context: RequestContext
  readonly keys: PackedKeys
  readonly prefixWelcome: boolean
}
export interface RawBatchGetResponse {
  readonly values: readonly (Uint8Array | undefined)[]
  readonly more: boolean
}
export interface RawBatchPutRequest {
  readonly context: RequestContext
  readonly pairs: readonly RawPair[]
}
export interface RawBatchDeleteRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
}
export interface RawScanRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly rowsMax: number
  readonly keysOnly: boolean
  readonly reverse: boolean
}
export interface RawScanResponse {
  readonly rows: PackedRows
  readonly more: boolean
}
export interface RawDeleteRangeRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
}
export interface RawCasRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  readonly expected?: Uint8Array | undefined
  readonly value?: Uint8Array | undefined
  readonly ttlSeconds: number
}
export interface RawCasResponse {
  readonly swapped: boolean
  readonly previous?: Uint8Array | undefined
}
export interface RawGetTtlRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
}
export interface RawGetTtlResponse {
  readonly ttlSeconds?: number | undefined
}
export interface SplitRegionRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
}
export interface SplitRegionResponse {
  readonly regions: readonly Region[]
}
export interface TransferLeaderRequest {
  readonly context: RequestContext
  readonly toStoreId: number
}
export interface ListPeersRequest {
  readonly regionId: number
  readonly regionIds?: readonly number[] | undefined
  readonly suspectsMax?: number | undefined
}
export interface ListPeersResponse {
  readonly peers: readonly (PeerInfo)[]
  readonly isFiltered?: boolean | undefined
}
export interface SyncLogBackupRequest {
  readonly incarnation: number
  readonly revision: bigint
  readonly startTs: bigint
  readonly flush: number
  readonly spans: readonly (Requests['SyncLogBackup']['spans'][number])[]
  readonly head: string
  readonly storedTs: bigint
  readonly wantedTs: bigint
  readonly problem: string
  readonly failure: Uint8Array
  readonly endReason?: string | undefined
  readonly flushIntervalMs?: number | undefined
  readonly storedRegistryTs?: bigint | undefined
  readonly packedFlush?: number | undefined
  readonly packedSpans?: Uint8Array | undefined
  readonly isOnlyChecking?: boolean | undefined
}
export interface SyncLogBackupResponse {
  readonly task?: NonNullable<Responses['SyncLogBackup']['task']> | undefined
  readonly flush: number
  readonly head: string
  readonly wantedTs: bigint
  readonly writesCheckpoint: boolean
  readonly isBackingUp: boolean
  readonly defersSpans?: boolean | undefined
  readonly takesPackedSpans?: boolean | undefined
}
export interface ControlLogBackupRequest {
  readonly action: string
  readonly revision: bigint
  readonly info: Uint8Array
  readonly startTs: bigint
  readonly wantedTs: bigint
  readonly baseTs?: string | undefined
  readonly isBasePending?: boolean | undefined
  readonly isWriteOnce?: boolean | undefined
  readonly restoreRun?: number | undefined
}
export interface ControlLogBackupResponse {
  readonly task?: NonNullable<Responses['SyncLogBackup']['task']> | undefined
  readonly problems: readonly string[]
  readonly failures: readonly Uint8Array[]
  readonly recoveredMs?: number | undefined
  readonly tsoGapsMs?: readonly number[] | undefined
  readonly rewoundMs?: number | undefined
  readonly baseProblem?: string | undefined
  readonly homes?: readonly string[] | undefined
}
export interface BackgroundJobs {
  readonly group: string
  readonly jobTypes: readonly string[]
}
export interface ResourceControl {
  readonly isEnforced: boolean
  readonly background: readonly (BackgroundJobs)[]
}
export interface ReportedCondition {
  readonly kind: string
  readonly detail: string
}
export interface StoreBehind {
  readonly storeId: number
  readonly regions: number
  readonly entries: number
}
export interface KeptLog {
  readonly bytes: number
  readonly bytesMax: number
  readonly indexBytes: number
  readonly indexBytesMax: number
  readonly behind: readonly (StoreBehind)[]
}
export interface GetMembersResponse {
  readonly clusterId: bigint
  readonly members: readonly (Member)[]
  readonly generation: number
  readonly historyMark?: number | undefined
}
export interface BootstrappedResponse {
  readonly bootstrapped: boolean
}
export interface BootstrapRequest {
  readonly store: StoreMeta
  readonly region: Region
}
export interface AllocIdRequest {
  readonly count: number
}
export interface AllocIdResponse {
  readonly first: number
}
export interface PutStoreRequest {
  readonly store: StoreMeta
  readonly force: boolean
  readonly incarnation: number
  readonly previous: readonly number[]
  readonly position?: NonNullable<Requests['PutStore']['position']> | undefined
}
export interface GetStoresRequest {
  readonly allowsFollower?: boolean | undefined
  readonly storeId?: number | undefined
}
export interface StoresResponse {
  readonly stores: readonly (StoreMeta)[]
  readonly silentMs?: number | undefined
  readonly isPreparing?: boolean | undefined
}
export interface StoreHeartbeatResponse {
  readonly stores: readonly (StoreMeta)[]
  readonly fullStoreIds: readonly number[]
  readonly lowStoreIds: readonly number[]
  readonly features: bigint
  readonly tsoBoundMs: number
  readonly safePoint: bigint
  readonly pollMs: number
  readonly position?: NonNullable<Requests['PutStore']['position']> | undefined
  readonly hasV1Transactions: boolean
  readonly placementDigest?: number | undefined
  readonly barredStoreIds?: readonly number[] | undefined
  readonly hostParents?: readonly string[] | undefined
  readonly hasLogTask?: boolean | undefined
  readonly historySinceMs?: number | undefined
  readonly tsoGapsMs?: readonly number[] | undefined
  readonly hasEndedLogTask?: boolean | undefined
  readonly slowScore?: number | undefined
  readonly rewoundMs?: number | undefined
  readonly registry?: Uint8Array | undefined
  readonly resourceControl?: ResourceControl | undefined
  readonly recoveredMs?: number | undefined
  readonly storesDigest?: number | undefined
  readonly sampledRowsMax?: number | undefined
  readonly downStoreIds?: readonly number[] | undefined
  readonly keepsClosure?: boolean | undefined
}
export interface PollOperatorsResponse {
  readonly operators: readonly (ReceivedOperator)[]
  readonly pollMs: number
}
export interface StoreHeartbeatRequest {
  readonly stats: StoreStats
  readonly incarnation: number
  readonly tsoBoundMs: number
  readonly position?: NonNullable<Requests['PutStore']['position']> | undefined
  readonly registryRevision?: number | undefined
  readonly storesDigest?: number | undefined
}
export interface RegionHeartbeatRequest {
  readonly beats: readonly (RegionBeat)[]
  readonly led?: LedRegions | undefined
}
export interface RegionHeartbeatResponse {
  readonly operators: readonly (ReceivedOperator)[]
  readonly knowsAll: boolean
}
export interface AskSplitRequest {
  readonly region: Region
  readonly count: number
}
export interface AskSplitResponse {
  readonly ids: readonly (SplitIds)[]
}
export interface ReportSplitRequest {
  readonly regions: readonly Region[]
  readonly isAutomatic: boolean
}
export interface KeyRequest {
  readonly key: Uint8Array
}
export interface RegionIdRequest {
  readonly regionId: number
}
export interface RouteResponse {
  readonly route?: RegionRoute | undefined
  readonly heardStoreId: number
  readonly heardMsAgo: number
}
export interface ScanRegionsRequest {
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly limit: number
}
export interface ScanRegionsResponse {
  readonly routes: readonly RegionRoute[]
  readonly heardStoreIds: readonly number[]
  readonly heardMsAgo: readonly number[]
}
export interface TsoRequest {
  readonly count: number
}
export interface TsoResponse {
  readonly physicalMs: number
  readonly logical: number
  readonly count: number
  readonly historyMark?: number | undefined
  readonly wallMs?: number | undefined
}
export interface AddOperatorRequest {
  readonly operator: ReceivedOperator
}
export interface HealthResponse {
  readonly regions: number
  readonly withoutLeader: number
  readonly withMissingReplicas: number
  readonly withPendingReplicas: number
  readonly withDownReplicas: number
  readonly withExtraReplicas: number
  readonly learners: number
  readonly holes: number
  readonly countedMsAgo: number
  readonly stores: readonly (StoreHealth)[]
  readonly problems: readonly (HealthProblem)[]
  readonly problemCount: number
}
export interface JoinMemberRequest {
  readonly name: string
  readonly token: number
  readonly clientUrls: readonly string[]
  readonly peerUrls: readonly string[]
  readonly isJoining: boolean
}
export interface JoinMemberResponse {
  readonly verdict: string
  readonly reason: string
  readonly name: string
  readonly token: number
  readonly memberId: number
  readonly members: readonly (Member)[]
  readonly founders: readonly number[]
}
export interface ReplaceMemberRequest {
  readonly name: string
  readonly peerUrls: readonly string[]
}
export interface ReplaceMemberResponse {
  readonly memberId: number
}
export interface GetGcStatusRequest {
  readonly isPoll: boolean
}
export interface SetGcBarrierRequest {
  readonly owner: string
  readonly ts: bigint
  readonly reason: string
  readonly ttlMs: number
  readonly restoreRun?: number | undefined
}
export interface RaiseSafePointRequest {
  readonly safePoint: bigint
  readonly resetsAge: boolean
  readonly restoreRun?: number | undefined
}
export interface GcStatusResponse {
  readonly safePoint: bigint
  readonly lifeTimeMs: number
  readonly now: bigint
  readonly barriers: readonly (GcBarrier)[]
  readonly heldBy: string
  readonly requestedAgeMs?: number | undefined
  readonly retainedTs?: bigint | undefined
}
export interface PlacementResponse {
  readonly rules: string
}
export interface SetPlacementRequest {
  readonly rules: string
  readonly restoreRun?: number | undefined
}
export interface PlacementCheckResponse {
  readonly regions: number
  readonly holes: number
  readonly countedMsAgo: number
  readonly violations: readonly (HealthProblem)[]
  readonly violationCount: number
}
export interface SetStoreLabelsRequest {
  readonly storeId: number
  readonly labels: Readonly<Record<string, string>>
}
export interface TokenDemand {
  readonly group: string
  readonly wanted: number
  readonly consumed: number
}
export interface AcquireTokensRequest {
  readonly client: string
  readonly demands: readonly (TokenDemand)[]
}
export interface TokenGrant {
  readonly group: string
  readonly tokens: number
  readonly trickleMs: number
  readonly burst: number
}
export interface AcquireTokensResponse {
  readonly grants: readonly (TokenGrant)[]
}
export interface AddMemberRequest {
  readonly name: string
}
export interface MemberRequest {
  readonly memberId: number
}
export interface SetLeaderPriorityRequest {
  readonly memberId: number
  readonly priority: number
}
export interface GreetMemberRequest {
  readonly peerUrls: readonly string[]
  readonly searchingStoreIds: readonly number[]
}
export interface GreetMemberResponse {
  readonly memberId: number
  readonly members: readonly (Member)[]
  readonly isRemoved: boolean
  readonly majorityRttMs?: number | undefined
  readonly isUnfit?: boolean | undefined
  readonly degradation?: string | undefined
  readonly machineNames?: readonly string[] | undefined
  readonly conditions?: readonly (ReportedCondition)[] | undefined
  readonly syncMs?: number | undefined
  readonly loopDelayMs?: number | undefined
  readonly recentRttMs?: number | undefined
}
export interface SyncRegionsRequest {
  readonly term: number
  readonly sequence: number
  readonly copyFrom?: Uint8Array | undefined
}
export interface SyncRegionsResponse {
  readonly term: number
  readonly sequence: number
  readonly behind: number
  readonly copyFrom?: Uint8Array | undefined
  readonly beats: readonly (RegionBeat)[]
}
export interface SyncHeatRequest {
  readonly untilMs: number
}
export interface SyncHeatResponse {
  readonly column?: Uint8Array | undefined
}
export interface ForwardHttpRequest {
  readonly method: string
  readonly path: string
  readonly search: string
  readonly body: string
  readonly trust: string
  readonly cursor: string
  readonly sender?: string | undefined
}
export interface ForwardHttpResponse {
  readonly code: number
  readonly contentType: string
  readonly body: Uint8Array
  readonly cursor: string
}
export interface QueryRequest {
  readonly context: RequestContext
  readonly at: ReadAt
  readonly keyspace: number
  readonly bounds: readonly Uint8Array[]
  readonly plan: Uint8Array
  readonly rows: PackedRows
  readonly skipsCache: boolean
}
export interface QueryResponse {
  readonly errors: readonly (KeyError)[]
  readonly result: Uint8Array
  readonly resume?: Uint8Array | undefined
}
export interface GetRegistryResponse {
  readonly registry: Uint8Array
}
export interface RestoreRegistryRequest {
  readonly registry: Uint8Array
  readonly isCheck: boolean
  readonly renumbers?: boolean | undefined
  readonly unnamedIds?: readonly number[] | undefined
  readonly restoreRun?: number | undefined
}
export interface RestoreRegistryResponse {
  readonly warnings: readonly string[]
  readonly renumbered?: number | undefined
}
export interface GetHistoryRequest {
  readonly keyspace: number
}
export interface GetHistoryResponse {
  readonly beganTs: bigint
  readonly pointTs: bigint
  readonly tokensFromTs: bigint
}
export interface SyncRegistryRequest {
  readonly revision: number
  readonly recoveredMs?: number | undefined
}
export interface SchedulingResponse {
  readonly isPaused: boolean
  readonly unknown: string
  readonly schedulers: readonly (SchedulerStatus)[]
  readonly stores: readonly (StoreStatus)[]
  readonly hostParents?: readonly string[] | undefined
}
export interface ChangeSchedulingRequest {
  readonly action: string
  readonly scheduler: string
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly storeId: number
  readonly limit: number
}
export interface GetOperatorsRequest {
  readonly regionIds: readonly number[]
}
export interface OperatorsResponse {
  readonly operators: readonly (OperatorRecord)[]
}
export interface ExplainRequest {
  readonly subject: string
  readonly name: string
}
export interface ExplainResponse {
  readonly facts: readonly string[]
  readonly obstacles: readonly string[]
  readonly decisions: readonly (DecisionRecord)[]
  readonly obstacleKinds?: readonly string[] | undefined
  readonly stoppedMembers?: readonly string[] | undefined
}
export interface ScatterRegionsRequest {
  readonly regionIds: readonly number[]
  readonly group: string
  readonly holder?: string | undefined
}
export interface ScatterRegionsResponse {
  readonly refused: readonly (Rejection)[]
}
export interface HotRegionsResponse {
  readonly regions: readonly (HotRegion)[]
}
export interface SnapshotBeginRequest {
  readonly regionId: number
  readonly envelope: RaftEnvelope
  readonly snapshotId: string
  readonly totalBytes: number
  readonly isDelegated?: boolean | undefined
}
export interface SnapshotChunkRequest {
  readonly snapshotId: string
  readonly sequence: number
  readonly rows: Uint8Array
  readonly crc32c: number
}
export interface SnapshotEndRequest {
  readonly snapshotId: string
  readonly chunks: number
  readonly crc32c: number
}
export interface WarmLogRequest {
  readonly regionId: number
  readonly fromIndex: number
}
export interface GetLogNeedsRequest {
  readonly regionIds: readonly number[]
}
export interface GetLogNeedsResponse {
  readonly firstIndexes: readonly number[]
}
export interface DelegateSnapshotRequest {
  readonly envelope: RaftEnvelope
  readonly snapshotId: string
  readonly isFirst: boolean
  readonly hasLeisure: boolean
}
export interface DelegateSnapshotResponse {
  readonly isDone: boolean
  readonly sentBytes: number
}
export interface SurveyStoreRequest {
  readonly generation: number
  readonly afterRegionId: number
}
export interface SurveyStoreResponse {
  readonly clusterId: bigint
  readonly store: StoreMeta
  readonly incarnation: number
  readonly generation: number
  readonly pdAnswers: readonly string[]
  readonly knownStores: readonly (StoreMeta)[]
  readonly idMax: number
  readonly timestampMs: number
  readonly regions: readonly Region[]
  readonly more: boolean
  readonly features: bigint
  readonly safePoint: bigint
  readonly historySinceMs?: number | undefined
  readonly tsoGapsMs?: readonly number[] | undefined
  readonly hadLogTask?: boolean | undefined
  readonly tsoBoundMs?: number | undefined
  readonly rewoundMs?: number | undefined
  readonly registry?: Uint8Array | undefined
  readonly recoveredMs?: number | undefined
}
export interface ReportSyncedRequest {
  readonly incarnation: number
  readonly count: number
}
export interface WitnessStore {
  readonly storeId: number
  readonly address: string
}
export interface ReportSyncedResponse {
  readonly incarnation: number
  readonly count: number
  readonly stores: readonly (WitnessStore)[]
}
export interface KvGetRequest {
  readonly context: RequestContext
  readonly at: ReadAt
  readonly keys: readonly Uint8Array[]
  readonly obtainsTs?: boolean | undefined
}
export interface KvGetResponse {
  readonly rows: PackedRows
  readonly commitTs: readonly Ts[]
  readonly errors: readonly (KeyError)[]
  readonly keysRead: number
  readonly statistics: ReadStatistics
  readonly waterfall?: Waterfall | undefined
  readonly readTs?: bigint | undefined
}
export interface KvScanRequest {
  readonly context: RequestContext
  readonly at: ReadAt
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
  readonly rowsMax: number
  readonly keysOnly: boolean
  readonly sampleStep: number
  readonly obtainsTs?: boolean | undefined
}
export interface KvScanResponse {
  readonly rows: PackedRows
  readonly commitTs: readonly Ts[]
  readonly errors: readonly (KeyError)[]
  readonly resume?: Uint8Array | undefined
  readonly statistics: ReadStatistics
  readonly readTs?: bigint | undefined
}
export interface KvPrewriteRequest {
  readonly context: RequestContext
  readonly mutations: readonly Mutation[]
  readonly primary: Uint8Array
  readonly startTs: bigint
  readonly forUpdateTs: bigint
  readonly skipConstraintCheck: boolean
  readonly isRetryRequest: boolean
  readonly assertionLevel: layouts.AssertionLevelName
  readonly generation: bigint
  readonly lockTtl: bigint
  readonly txnSize: bigint
  readonly minCommitTs: bigint
  readonly maxCommitTs: bigint
  readonly secondaries?: readonly Uint8Array[] | undefined
  readonly tryOnePc: boolean
  readonly txnSource: bigint
  readonly waitMs?: number | undefined
  readonly obtainsTs?: boolean | undefined
  readonly readTs?: bigint | undefined
  readonly readKeys?: readonly Uint8Array[] | undefined
  readonly readBounds?: readonly Uint8Array[] | undefined
  readonly readRegions?: readonly (NonNullable<Requests['KvPrewrite']['readRegions']>[number])[] | undefined
}
export interface KvPrewriteResponse {
  readonly errors: readonly (KeyError)[]
  readonly minCommitTs: bigint
  readonly onePcCommitTs: bigint
}
export interface KvPessimisticLockRequest {
  readonly context: RequestContext
  readonly keys: readonly (Requests['KvPessimisticLock']['keys'][number])[]
  readonly primary: Uint8Array
  readonly startTs: bigint
  readonly forUpdateTs: bigint
  readonly lockTtl: bigint
  readonly minCommitTs: bigint
  readonly returnValues: boolean
  readonly checkExistence: boolean
  readonly lockOnlyIfExists: boolean
  readonly allowLockWithConflict: boolean
  readonly waitMs: number
}
export interface KvPessimisticLockResponse {
  readonly errors: readonly (KeyError)[]
  readonly locked: readonly (LockedKeyAnswer)[]
}
export interface KvPessimisticRollbackRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
  readonly startTs: bigint
  readonly forUpdateTs: bigint
}
export interface KvTxnHeartBeatRequest {
  readonly context: RequestContext
  readonly primary: Uint8Array
  readonly startTs: bigint
  readonly adviseLockTtl: bigint
  readonly minCommitTs: bigint
}
export interface KvTxnHeartBeatResponse {
  readonly errors: readonly (KeyError)[]
  readonly lockTtl: bigint
}
export interface KvCheckTxnStatusRequest {
  readonly context: RequestContext
  readonly primary: Uint8Array
  readonly lockTs: bigint
  readonly callerStartTs: bigint
  readonly currentTs: bigint
  readonly rollbackIfNotExist: boolean
  readonly forceSyncCommit: boolean
  readonly resolvingPessimisticLock: boolean
  readonly verifyIsPrimary: boolean
}
export interface KvCheckTxnStatusResponse {
  readonly errors: readonly (KeyError)[]
  readonly action: layouts.TxnActionName
  readonly lockTtl: bigint
  readonly commitTs: bigint
  readonly lock?: LockInfo | undefined
}
export interface KvCheckSecondaryLocksRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
  readonly startTs: bigint
}
export interface KvCheckSecondaryLocksResponse {
  readonly errors: readonly (KeyError)[]
  readonly locks: readonly (LockInfo)[]
  readonly commitTs: bigint
}
export interface KvCommitRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
  readonly startTs: bigint
  readonly commitTs: bigint
}
export interface KeyErrorsResponse {
  readonly errors: readonly (KeyError)[]
}
export interface KvCleanupRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  readonly startTs: bigint
  readonly currentTs: bigint
}
export interface KvBatchRollbackRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
  readonly startTs: bigint
}
export interface KvScanLockRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly maxTs: bigint
  readonly locksMax: number
}
export interface KvScanLockResponse {
  readonly errors: readonly (KeyError)[]
  readonly locks: readonly (LockInfo)[]
  readonly resume?: Uint8Array | undefined
}
export interface KvCheckReadsRequest {
  readonly context: RequestContext
  readonly readTs: bigint
  readonly commitTs: bigint
  readonly keys: readonly Uint8Array[]
  readonly bounds: readonly Uint8Array[]
  readonly passedLocks: readonly Ts[]
}
export interface KvCheckReadsResponse {
  readonly errors: readonly (KeyError)[]
  readonly resume?: Uint8Array | undefined
}
export interface KvResolveLockRequest {
  readonly context: RequestContext
  readonly fates: readonly (TxnFate)[]
  readonly keys: readonly Uint8Array[]
}
export interface KvFlushRequest {
  readonly context: RequestContext
  readonly mutations: readonly Mutation[]
  readonly primary: Uint8Array
  readonly startTs: bigint
  readonly generation: bigint
  readonly lockTtl: bigint
  readonly assertionLevel: layouts.AssertionLevelName
  readonly txnSource: bigint
  readonly waitMs?: number | undefined
}
export interface KvBufferGetRequest {
  readonly context: RequestContext
  readonly keys: readonly Uint8Array[]
  readonly startTs: bigint
}
export interface KvBufferGetResponse {
  readonly rows: PackedRows
  readonly keysRead: number
}
export interface KvInspectRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  readonly versionsMax: number
}
export interface KvInspectResponse {
  readonly lock?: Uint8Array | undefined
  readonly writes: PackedRows
  readonly values: PackedRows
  readonly more: boolean
}
export interface KvDeleteRangeRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isUnsafe?: boolean | undefined
  readonly sealTs?: bigint | undefined
}
export interface KvSealRangeRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly sealTs: bigint
  readonly holdMs: number
  readonly isRenewal?: boolean | undefined
  readonly elapsedMs?: number | undefined
}
export interface ReportWaitsRequest {
  readonly regionId: number
  readonly isAll: boolean
  readonly began: readonly (WaitForEntry)[]
  readonly ended: readonly (WaitForEntry)[]
}
export interface ReportWaitsResponse {
  readonly deadlocks: readonly (Responses['ReportWaits']['deadlocks'][number])[]
}
export interface ListLockWaitsRequest {
  readonly queuesMax: number
  readonly waitersMax: number
}
export interface ListLockWaitsResponse {
  readonly queues: readonly (LockQueue)[]
}
export interface SurveyLocksRequest {
  readonly maxTs: bigint
  readonly spans?: readonly Uint8Array[] | undefined
  readonly wantsDigests?: boolean | undefined
}
export interface SurveyLocksResponse {
  readonly clean: readonly Uint8Array[]
  readonly digests?: Uint8Array | undefined
}
export interface KvReadIndexRequest {
  readonly context: RequestContext
  readonly reads: readonly (ReplicaRead)[]
  readonly obtainsTs?: boolean | undefined
}
export interface KvReadIndexResponse {
  readonly index: number
  readonly blocked: readonly (Responses['KvReadIndex']['blocked'][number])[]
  readonly readTs?: bigint | undefined
}
export interface TellSafeTsRequest {
  readonly sequence: number
  readonly isAll: boolean
  readonly closedTs: bigint
  readonly changes: readonly (SafeTsChange)[]
}
export interface TellSafeTsResponse {
  readonly doubted: readonly number[]
}
export interface GetSafeTsRequest {
  readonly start: Uint8Array
  readonly end: Uint8Array
}
export interface GetSafeTsResponse {
  readonly safeTs: bigint
}
export interface KvWatchRequest {
  readonly context: RequestContext
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly after: bigint
  readonly afterKey: Uint8Array
  readonly wanted: bigint
  readonly waitMs: number
  readonly bounds?: readonly Ts[] | undefined
  readonly withOldValues?: boolean | undefined
}
export interface KvWatchResponse {
  readonly changes: PackedRows
  readonly next: bigint
  readonly nextKey: Uint8Array
  readonly heldBy?: LockInfo | undefined
  readonly alsoHeldBy?: readonly (LockInfo)[] | undefined
  readonly ingestedTs?: bigint | undefined
  readonly oldValues?: PackedRows | undefined
}
export interface CheckRegionRequest {
  readonly context: RequestContext
  readonly safePoint: bigint
}
export interface CheckRegionResponse {
  readonly region: Region
  readonly index: number
  readonly replicas: readonly (Responses['CheckRegion']['replicas'][number])[]
}
export interface GetDigestRequest {
  readonly regionId: number
  readonly index: number
  readonly outcome?: NonNullable<Requests['GetDigest']['outcome']> | undefined
}
export interface GetDigestResponse {
  readonly state: string
  readonly reason: string
  readonly parts: readonly string[]
}
export interface SurveyReplicasRequest {
  readonly afterRegionId: number
}
export interface SurveyReplicasResponse {
  readonly storeId: number
  readonly replicas: readonly (Responses['SurveyReplicas']['replicas'][number])[]
}
export interface SalvageRequest {
  readonly action: string
  readonly regionId: number
  readonly lastIndex: number
  readonly bounds: readonly Uint8Array[]
  readonly version: number
}
export interface CompactRangeRequest {
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isPoll: boolean
}
export interface CompactRangeResponse {
  readonly pending: number
  readonly failed: number
  readonly diskBytes: number
}
export interface StoreVitalsRequest {
  readonly slowMax: number
  readonly slowWithinMs: number
}
export interface StoreVitalsResponse {
  readonly storeId: number
  readonly uptimeMs: number
  readonly slowThresholdMs: number
  readonly requests: readonly (Responses['StoreVitals']['requests'][number])[]
  readonly slow: readonly (Responses['StoreVitals']['slow'][number])[]
  readonly process?: NonNullable<Responses['StoreVitals']['process']> | undefined
  readonly coprocessor?: NonNullable<Responses['StoreVitals']['coprocessor']> | undefined
  readonly feeds?: NonNullable<Responses['StoreVitals']['feeds']> | undefined
}
