// Written by scripts/generate-protos.mjs.
import type * as errorpb from './errorpb.js'
import type * as metapb from './metapb.js'

export const IsolationLevel = { SI: 0, RC: 1, RCCheckTS: 2 } as const

export const APIVersion = { V1: 0, V1TTL: 1, V2: 2, V3: 3 } as const

export const Op = { Put: 0, Del: 1, Lock: 2, Rollback: 3, Insert: 4, PessimisticLock: 5, CheckNotExists: 6, SharedLock: 7, SharedPessimisticLock: 8 } as const

export const ChecksumAlgorithm = { Crc64_Xor: 0 } as const

export const Assertion = { None: 0, Exist: 1, NotExist: 2 } as const

export const AssertionLevel = { Off: 0, Fast: 1, Strict: 2 } as const

export const Action = { NoAction: 0, TTLExpireRollback: 1, LockNotExistRollback: 2, MinCommitTSPushed: 3, TTLExpirePessimisticRollback: 4, LockNotExistDoNothing: 5 } as const

export const PessimisticAction = { SKIP_PESSIMISTIC_CHECK: 0, DO_PESSIMISTIC_CHECK: 1, DO_CONSTRAINT_CHECK: 2 } as const

export const WakeUpMode = { WakeUpModeNormal: 0, WakeUpModeForceLock: 1 } as const

export const LockResult = { LockResultNormal: 0, LockResultLockedWithConflict: 1, LockResultFailed: 2 } as const

export const ConflictReason = { Unknown: 0, Optimistic: 1, PessimisticRetry: 2, SelfRolledBack: 3, RcCheckTs: 4, LazyUniquenessCheck: 5 } as const

export const CommandPri = { Normal: 0, Low: 1, High: 2 } as const

export interface Context {
  readonly regionId: bigint
  readonly regionEpoch: metapb.RegionEpoch | undefined
  readonly peer: metapb.Peer | undefined
  readonly priority: number
  readonly isolationLevel: number
  readonly replicaRead: boolean
  readonly resolvedLocks: readonly bigint[]
  readonly maxExecutionDurationMs: bigint
  readonly staleRead: boolean
  readonly isRetryRequest: boolean
  readonly apiVersion: number
  readonly committedLocks: readonly bigint[]
  readonly txnSource: bigint
  readonly clusterId: bigint
  readonly term: bigint
  readonly keyspaceIdentity: Uint8Array
  readonly notFillCache: boolean
  readonly syncLog: boolean
  readonly recordTimeStat: boolean
  readonly recordScanStat: boolean
  readonly appliedIndex: bigint
  readonly taskId: bigint
  readonly resourceGroupTag: Uint8Array
  readonly diskFullOpt: number
  readonly traceContext: Uint8Array
  readonly requestSource: Uint8Array
  readonly busyThresholdMs: number
  readonly resourceControlContext: Uint8Array
  readonly requestOrigin: number
  readonly keyspaceName: Uint8Array
  readonly keyspaceId: number
  readonly bucketsVersion: bigint
  readonly sourceStmt: Uint8Array
  readonly traceId: Uint8Array
  readonly traceControlFlags: bigint
}

export interface LockInfo {
  readonly primaryLock: Uint8Array
  readonly lockVersion: bigint
  readonly key: Uint8Array
  readonly lockTtl: bigint
  readonly txnSize: bigint
  readonly lockType: number
  readonly lockForUpdateTs: bigint
  readonly useAsyncCommit: boolean
  readonly minCommitTs: bigint
  readonly secondaries: readonly Uint8Array[]
}

export interface WriteConflict {
  readonly startTs: bigint
  readonly conflictTs: bigint
  readonly key: Uint8Array
  readonly primary: Uint8Array
  readonly conflictCommitTs: bigint
  readonly reason: number
}

export interface AlreadyExist {
  readonly key: Uint8Array
}

export interface WaitForEntry {
  readonly txn: bigint
  readonly waitForTxn: bigint
  readonly keyHash: bigint
  readonly key: Uint8Array
  readonly resourceGroupTag: Uint8Array
  readonly waitTime: bigint
}

export interface Deadlock {
  readonly lockTs: bigint
  readonly lockKey: Uint8Array
  readonly deadlockKeyHash: bigint
  readonly waitChain: readonly WaitForEntry[]
  readonly deadlockKey: Uint8Array
}

export interface CommitTsExpired {
  readonly startTs: bigint
  readonly attemptedCommitTs: bigint
  readonly key: Uint8Array
  readonly minCommitTs: bigint
}

export interface TxnNotFound {
  readonly startTs: bigint
  readonly primaryKey: Uint8Array
}

export interface AssertionFailed {
  readonly startTs: bigint
  readonly key: Uint8Array
  readonly assertion: number
  readonly existingStartTs: bigint
  readonly existingCommitTs: bigint
}

export interface PrimaryMismatch {
  readonly lockInfo: LockInfo | undefined
}

export interface TxnLockNotFound {
  readonly key: Uint8Array
}

export interface KeyError {
  readonly locked: LockInfo | undefined
  readonly retryable: string
  readonly abort: string
  readonly conflict: WriteConflict | undefined
  readonly alreadyExist: AlreadyExist | undefined
  readonly deadlock: Deadlock | undefined
  readonly commitTsExpired: CommitTsExpired | undefined
  readonly txnNotFound: TxnNotFound | undefined
  readonly assertionFailed: AssertionFailed | undefined
  readonly primaryMismatch: PrimaryMismatch | undefined
  readonly txnLockNotFound: TxnLockNotFound | undefined
}

export interface KvPair {
  readonly error: KeyError | undefined
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly commitTs: bigint
}

export interface Mutation {
  readonly op: number
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly assertion: number
}

export interface KeyRange {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

export interface GetRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly version: bigint
  readonly needCommitTs: boolean
}

export interface GetResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly value: Uint8Array
  readonly notFound: boolean
  readonly commitTs: bigint
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface BatchGetRequest {
  readonly context: Context | undefined
  readonly keys: readonly Uint8Array[]
  readonly version: bigint
  readonly needCommitTs: boolean
}

export interface BatchGetResponse {
  readonly regionError: errorpb.Error | undefined
  readonly pairs: readonly KvPair[]
  readonly error: KeyError | undefined
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface ScanRequest {
  readonly context: Context | undefined
  readonly startKey: Uint8Array
  readonly limit: number
  readonly version: bigint
  readonly keyOnly: boolean
  readonly reverse: boolean
  readonly endKey: Uint8Array
  readonly sampleStep: number
}

export interface ScanResponse {
  readonly regionError: errorpb.Error | undefined
  readonly pairs: readonly KvPair[]
  readonly error: KeyError | undefined
}

export interface BufferBatchGetRequest {
  readonly context: Context | undefined
  readonly keys: readonly Uint8Array[]
  readonly version: bigint
}

export interface BufferBatchGetResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly pairs: readonly KvPair[]
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface ForUpdateTSConstraint {
  readonly index: number
  readonly expectedForUpdateTs: bigint
}

export interface PrewriteRequest {
  readonly context: Context | undefined
  readonly mutations: readonly Mutation[]
  readonly primaryLock: Uint8Array
  readonly startVersion: bigint
  readonly lockTtl: bigint
  readonly skipConstraintCheck: boolean
  readonly pessimisticActions: readonly number[]
  readonly txnSize: bigint
  readonly forUpdateTs: bigint
  readonly minCommitTs: bigint
  readonly useAsyncCommit: boolean
  readonly secondaries: readonly Uint8Array[]
  readonly tryOnePc: boolean
  readonly maxCommitTs: bigint
  readonly assertionLevel: number
  readonly forUpdateTsConstraints: readonly ForUpdateTSConstraint[]
  readonly txnFileChunks: readonly bigint[]
}

export interface PrewriteResponse {
  readonly regionError: errorpb.Error | undefined
  readonly errors: readonly KeyError[]
  readonly minCommitTs: bigint
  readonly onePcCommitTs: bigint
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface FlushRequest {
  readonly context: Context | undefined
  readonly mutations: readonly Mutation[]
  readonly primaryKey: Uint8Array
  readonly startTs: bigint
  readonly minCommitTs: bigint
  readonly generation: bigint
  readonly lockTtl: bigint
  readonly assertionLevel: number
}

export interface FlushResponse {
  readonly regionError: errorpb.Error | undefined
  readonly errors: readonly KeyError[]
}

export interface CommitRequest {
  readonly context: Context | undefined
  readonly startVersion: bigint
  readonly keys: readonly Uint8Array[]
  readonly commitVersion: bigint
  readonly commitRole: number
  readonly primaryKey: Uint8Array
  readonly useAsyncCommit: boolean
  readonly isTxnFile: boolean
}

export interface CommitResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly commitVersion: bigint
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface BatchRollbackRequest {
  readonly context: Context | undefined
  readonly startVersion: bigint
  readonly keys: readonly Uint8Array[]
  readonly isTxnFile: boolean
}

export interface BatchRollbackResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface CleanupRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly startVersion: bigint
  readonly currentTs: bigint
}

export interface CleanupResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly commitVersion: bigint
}

export interface PessimisticLockRequest {
  readonly context: Context | undefined
  readonly mutations: readonly Mutation[]
  readonly primaryLock: Uint8Array
  readonly startVersion: bigint
  readonly lockTtl: bigint
  readonly forUpdateTs: bigint
  readonly isFirstLock: boolean
  readonly waitTimeout: bigint
  readonly returnValues: boolean
  readonly minCommitTs: bigint
  readonly checkExistence: boolean
  readonly lockOnlyIfExists: boolean
  readonly wakeUpMode: number
  readonly force: boolean
}

export interface PessimisticLockKeyResult {
  readonly type: number
  readonly value: Uint8Array
  readonly existence: boolean
  readonly lockedWithConflictTs: bigint
}

export interface PessimisticLockResponse {
  readonly regionError: errorpb.Error | undefined
  readonly errors: readonly KeyError[]
  readonly values: readonly Uint8Array[]
  readonly notFounds: readonly boolean[]
  readonly results: readonly PessimisticLockKeyResult[]
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface PessimisticRollbackRequest {
  readonly context: Context | undefined
  readonly startVersion: bigint
  readonly forUpdateTs: bigint
  readonly keys: readonly Uint8Array[]
}

export interface PessimisticRollbackResponse {
  readonly regionError: errorpb.Error | undefined
  readonly errors: readonly KeyError[]
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface TxnHeartBeatRequest {
  readonly context: Context | undefined
  readonly primaryLock: Uint8Array
  readonly startVersion: bigint
  readonly adviseLockTtl: bigint
  readonly minCommitTs: bigint
  readonly isTxnFile: boolean
}

export interface TxnHeartBeatResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly lockTtl: bigint
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface CheckTxnStatusRequest {
  readonly context: Context | undefined
  readonly primaryKey: Uint8Array
  readonly lockTs: bigint
  readonly callerStartTs: bigint
  readonly currentTs: bigint
  readonly rollbackIfNotExist: boolean
  readonly forceSyncCommit: boolean
  readonly resolvingPessimisticLock: boolean
  readonly verifyIsPrimary: boolean
  readonly isTxnFile: boolean
}

export interface CheckTxnStatusResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly lockTtl: bigint
  readonly commitVersion: bigint
  readonly action: number
  readonly lockInfo: LockInfo | undefined
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface CheckSecondaryLocksRequest {
  readonly context: Context | undefined
  readonly keys: readonly Uint8Array[]
  readonly startVersion: bigint
}

export interface CheckSecondaryLocksResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly locks: readonly LockInfo[]
  readonly commitTs: bigint
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface ScanLockRequest {
  readonly context: Context | undefined
  readonly maxVersion: bigint
  readonly startKey: Uint8Array
  readonly limit: number
  readonly endKey: Uint8Array
}

export interface ScanLockResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly locks: readonly LockInfo[]
}

export interface TxnInfo {
  readonly txn: bigint
  readonly status: bigint
  readonly isTxnFile: boolean
}

export interface ResolveLockRequest {
  readonly context: Context | undefined
  readonly startVersion: bigint
  readonly commitVersion: bigint
  readonly txnInfos: readonly TxnInfo[]
  readonly keys: readonly Uint8Array[]
  readonly isAsync: boolean
  readonly isTxnFile: boolean
}

export interface ResolveLockResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: KeyError | undefined
  readonly execDetailsV2: ExecDetailsV2 | undefined
}

export interface BroadcastTxnStatusRequest {
  readonly context: Context | undefined
  readonly txnStatus: readonly Uint8Array[]
}

export interface BroadcastTxnStatusResponse {

}

export interface MvccWrite {
  readonly type: number
  readonly startTs: bigint
  readonly commitTs: bigint
  readonly shortValue: Uint8Array
  readonly hasOverlappedRollback: boolean
  readonly hasGcFence: boolean
  readonly gcFence: bigint
  readonly lastChangeTs: bigint
  readonly versionsToLastChange: bigint
}

export interface MvccValue {
  readonly startTs: bigint
  readonly value: Uint8Array
}

export interface MvccLock {
  readonly type: number
  readonly startTs: bigint
  readonly primary: Uint8Array
  readonly shortValue: Uint8Array
  readonly ttl: bigint
  readonly forUpdateTs: bigint
  readonly txnSize: bigint
  readonly useAsyncCommit: boolean
  readonly secondaries: readonly Uint8Array[]
  readonly rollbackTs: readonly bigint[]
  readonly lastChangeTs: bigint
  readonly versionsToLastChange: bigint
}

export interface MvccInfo {
  readonly lock: MvccLock | undefined
  readonly writes: readonly MvccWrite[]
  readonly values: readonly MvccValue[]
}

export interface MvccGetByKeyRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
}

export interface MvccGetByKeyResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly info: MvccInfo | undefined
}

export interface MvccGetByStartTsRequest {
  readonly context: Context | undefined
  readonly startTs: bigint
}

export interface MvccGetByStartTsResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly key: Uint8Array
  readonly info: MvccInfo | undefined
}

export interface RawGetRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly cf: string
}

export interface RawGetResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly value: Uint8Array
  readonly notFound: boolean
}

export interface RawBatchGetRequest {
  readonly context: Context | undefined
  readonly keys: readonly Uint8Array[]
  readonly cf: string
}

export interface RawBatchGetResponse {
  readonly regionError: errorpb.Error | undefined
  readonly pairs: readonly KvPair[]
}

export interface RawPutRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly cf: string
  readonly ttl: bigint
  readonly forCas: boolean
}

export interface RawPutResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface RawBatchPutRequest {
  readonly context: Context | undefined
  readonly pairs: readonly KvPair[]
  readonly cf: string
  readonly ttl: bigint
  readonly ttls: readonly bigint[]
  readonly forCas: boolean
}

export interface RawBatchPutResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface RawDeleteRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly cf: string
  readonly forCas: boolean
}

export interface RawDeleteResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface RawBatchDeleteRequest {
  readonly context: Context | undefined
  readonly keys: readonly Uint8Array[]
  readonly cf: string
  readonly forCas: boolean
}

export interface RawBatchDeleteResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface RawScanRequest {
  readonly context: Context | undefined
  readonly startKey: Uint8Array
  readonly limit: number
  readonly keyOnly: boolean
  readonly cf: string
  readonly reverse: boolean
  readonly endKey: Uint8Array
}

export interface RawScanResponse {
  readonly regionError: errorpb.Error | undefined
  readonly kvs: readonly KvPair[]
}

export interface RawBatchScanRequest {
  readonly context: Context | undefined
  readonly ranges: readonly KeyRange[]
  readonly eachLimit: number
  readonly keyOnly: boolean
  readonly cf: string
  readonly reverse: boolean
}

export interface RawBatchScanResponse {
  readonly regionError: errorpb.Error | undefined
  readonly kvs: readonly KvPair[]
}

export interface RawDeleteRangeRequest {
  readonly context: Context | undefined
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly cf: string
}

export interface RawDeleteRangeResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface RawGetKeyTTLRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly cf: string
}

export interface RawGetKeyTTLResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly ttl: bigint
  readonly notFound: boolean
}

export interface RawCASRequest {
  readonly context: Context | undefined
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly previousNotExist: boolean
  readonly previousValue: Uint8Array
  readonly cf: string
  readonly ttl: bigint
  readonly delete: boolean
}

export interface RawCASResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly succeed: boolean
  readonly previousNotExist: boolean
  readonly previousValue: Uint8Array
}

export interface RawChecksumRequest {
  readonly context: Context | undefined
  readonly ranges: readonly KeyRange[]
  readonly algorithm: number
}

export interface RawChecksumResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly checksum: bigint
  readonly totalKvs: bigint
  readonly totalBytes: bigint
}

export interface ReadIndexRequest {
  readonly context: Context | undefined
  readonly startTs: bigint
  readonly ranges: readonly KeyRange[]
}

export interface ReadIndexResponse {
  readonly regionError: errorpb.Error | undefined
  readonly readIndex: bigint
  readonly locked: LockInfo | undefined
}

export interface SplitRegionRequest {
  readonly context: Context | undefined
  readonly splitKey: Uint8Array
  readonly splitKeys: readonly Uint8Array[]
  readonly isRawKv: boolean
}

export interface SplitRegionResponse {
  readonly regionError: errorpb.Error | undefined
  readonly left: metapb.Region | undefined
  readonly right: metapb.Region | undefined
  readonly regions: readonly metapb.Region[]
}

export interface DeleteRangeRequest {
  readonly context: Context | undefined
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly notifyOnly: boolean
}

export interface DeleteRangeResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface UnsafeDestroyRangeRequest {
  readonly context: Context | undefined
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

export interface UnsafeDestroyRangeResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
}

export interface GetHealthFeedbackRequest {
  readonly context: Context | undefined
}

export interface GetHealthFeedbackResponse {
  readonly regionError: errorpb.Error | undefined
  readonly healthFeedback: HealthFeedback | undefined
}

export interface HealthFeedback {
  readonly storeId: bigint
  readonly feedbackSeqNo: bigint
  readonly slowScore: number
}

export interface StoreSafeTSRequest {
  readonly keyRange: KeyRange | undefined
}

export interface StoreSafeTSResponse {
  readonly safeTs: bigint
}

export interface ExecDetails {
  readonly timeDetail: TimeDetail | undefined
}

export interface ExecDetailsV2 {
  readonly timeDetail: TimeDetail | undefined
  readonly scanDetailV2: ScanDetailV2 | undefined
  readonly timeDetailV2: TimeDetailV2 | undefined
}

export interface TimeDetail {
  readonly waitWallTimeMs: bigint
  readonly processWallTimeMs: bigint
  readonly kvReadWallTimeMs: bigint
  readonly totalRpcWallTimeNs: bigint
}

export interface TimeDetailV2 {
  readonly waitWallTimeNs: bigint
  readonly processWallTimeNs: bigint
  readonly processSuspendWallTimeNs: bigint
  readonly kvReadWallTimeNs: bigint
  readonly totalRpcWallTimeNs: bigint
}

export interface ScanDetailV2 {
  readonly processedVersions: bigint
  readonly totalVersions: bigint
  readonly processedVersionsSize: bigint
}

export interface GetLockWaitInfoRequest {
  readonly context: Context | undefined
}

export interface GetLockWaitInfoResponse {
  readonly regionError: errorpb.Error | undefined
  readonly error: string
  readonly entries: readonly WaitForEntry[]
}
