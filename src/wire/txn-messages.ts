import type { KeyError, LockInfo, WaitForEntry } from '../common/key-error.js'
import type { RegionId, Ts } from '../common/ids.js'
import type { PackedRows } from '../common/rows.js'
import type {
  AcquirePessimisticLockRequest, BatchRollbackRequest, CheckSecondaryLocksRequest, CheckTxnStatusRequest, CleanupRequest,
  CommitRequest, FlushRequest, PessimisticRollbackRequest, PrewriteRequest, PrewriteResult, SecondaryLocks, TxnHeartBeatRequest,
  TxnStatus,
} from '../mvcc/commands.js'
import type { ReadAt, ReadStatistics } from '../mvcc/read.js'
import type { Explainable, RequestContext } from './context.js'

/**
 * Transactions as they travel: the commands of txn/actions with the region that they are for. A KeyError is an answer,
 * not a failure of the request: what it changed with one is nothing. Client's keys here, engine keys where it says so.
 */
interface InRegion { readonly context: RequestContext }
interface WithKeyErrors { readonly errors: readonly KeyError[] }

/** commitTs 0: it was rolled back. */
export interface TxnFate { readonly startTs: Ts; readonly commitTs: Ts }

export interface LockedKeyAnswer {
  readonly exists: boolean
  readonly value: Uint8Array | undefined
  /** 0: no newer version was in the way. */
  readonly lockedWithConflictTs: Ts
}

/** A read that another replica than the leader serves, as its leader has to know of it. */
export interface ReplicaRead {
  readonly at: ReadAt
  /** Engine keys; of a range: start and end, which may be empty. */
  readonly keys: readonly Uint8Array[]
  readonly isRange: boolean
}

/** Up to `ts` nothing is committed any more in a region but what its log has up to `index`. */
export interface SafeTsChange {
  readonly regionId: RegionId
  /** In which the sender leads it. */
  readonly term: number
  /** Of the region's epoch: it speaks of the keys that the region had then. */
  readonly version: number
  readonly index: number
  readonly ts: Ts
  /** `ts` is the closedTs that was told with it, and goes on with later ones. */
  readonly isOpen: boolean
}

/** `waiting` for one key; `waiters` are the first of them: who is to have the lock next comes first. */
export interface LockQueue {
  readonly key: Uint8Array
  readonly waiting: number
  readonly waiters: readonly { readonly txn: Ts; readonly waitedMs: number }[]
}

export interface TxnRequests {
  KvGet: InRegion & { readonly at: ReadAt; readonly keys: readonly Uint8Array[] }
  /** [start, end) in engine keys; empty end: to the end of the region. */
  KvScan: InRegion & {
    readonly at: ReadAt; readonly start: Uint8Array; readonly end: Uint8Array; readonly isReverse: boolean
    readonly rowsMax: number; readonly keysOnly: boolean; readonly sampleStep: number
  }
  KvPrewrite: InRegion & PrewriteRequest
  KvPessimisticLock: InRegion & AcquirePessimisticLockRequest & { readonly waitMs: number }
  /** No keys: all of the transaction in this region. */
  KvPessimisticRollback: InRegion & PessimisticRollbackRequest
  KvTxnHeartBeat: InRegion & TxnHeartBeatRequest
  KvCheckTxnStatus: InRegion & CheckTxnStatusRequest
  KvCheckSecondaryLocks: InRegion & CheckSecondaryLocksRequest
  KvCommit: InRegion & CommitRequest
  KvCleanup: InRegion & CleanupRequest
  KvBatchRollback: InRegion & BatchRollbackRequest
  /** In engine keys. */
  KvScanLock: InRegion & { readonly start: Uint8Array; readonly end: Uint8Array; readonly maxTs: Ts; readonly locksMax: number }
  /** No keys: all locks of these transactions in this region. */
  KvResolveLock: InRegion & { readonly fates: readonly TxnFate[]; readonly keys: readonly Uint8Array[] }
  KvFlush: InRegion & FlushRequest
  /** [start, end) in engine keys: all that stands there, raw keys too, with all versions. Empty end: to the end of the region. */
  KvDeleteRange: InRegion & { readonly start: Uint8Array; readonly end: Uint8Array }
  KvBufferGet: InRegion & { readonly keys: readonly Uint8Array[]; readonly startTs: Ts }
  KvInspect: InRegion & { readonly key: Uint8Array; readonly versionsMax: number }
  /** Of all regions that a store leads: where has no transaction a lock that began at `maxTs` or before? */
  SurveyLocks: { readonly maxTs: Ts }
  /** From store to store: what must be visible on a replica that answers these reads? */
  KvReadIndex: InRegion & { readonly reads: readonly ReplicaRead[] }
  /**
   * Changes of [start, end) of engine keys behind a cursor (mvcc/changes.ts); empty end: to the end of the region. Held until there are
   * any, until everything at `wanted` is known, or for `waitMs`.
   */
  KvWatch: InRegion & {
    readonly start: Uint8Array; readonly end: Uint8Array; readonly after: Ts; readonly afterKey: Uint8Array
    readonly wanted: Ts; readonly waitMs: number
    /** Pairs: the startTs of a live transaction, and the lowest timestamp at which it can commit. */
    readonly bounds?: readonly Ts[] | undefined
  }
  /** [start, end) in engine keys; empty end: no bound. */
  GetSafeTs: { readonly start: Uint8Array; readonly end: Uint8Array }
  /** From store to store: what has changed of the regions that the sender leads. */
  TellSafeTs: { readonly sequence: number; readonly isAll: boolean; readonly closedTs: Ts; readonly changes: readonly SafeTsChange[] }
  /** From store to store: the leader of the first region looks for deadlocks. `isAll`: what was told before is void. */
  ReportWaits: {
    readonly regionId: RegionId; readonly isAll: boolean; readonly began: readonly WaitForEntry[]; readonly ended: readonly WaitForEntry[]
  }
  /** Of all regions that the store leads; `waitersMax` of each queue. */
  ListLockWaits: { readonly queuesMax: number; readonly waitersMax: number }
}

export interface TxnResponses {
  /** Start and end of each stretch, in engine keys. */
  SurveyLocks: { readonly clean: readonly Uint8Array[] }
  /** `commitTs`: one for each row, if asked for. `keysRead`: it is about the first so many keys; 0: errors came first. */
  KvGet: WithKeyErrors & Explainable & {
    readonly rows: PackedRows; readonly commitTs: readonly Ts[]; readonly keysRead: number; readonly statistics: ReadStatistics
  }
  /** `resume`: an engine key from where to go on; undefined: the range or the region is done. */
  KvScan: WithKeyErrors & {
    readonly rows: PackedRows; readonly commitTs: readonly Ts[]; readonly resume: Uint8Array | undefined
    readonly statistics: ReadStatistics
  }
  KvPrewrite: WithKeyErrors & PrewriteResult
  KvPessimisticLock: WithKeyErrors & { readonly locked: readonly LockedKeyAnswer[] }
  KvPessimisticRollback: WithKeyErrors
  KvTxnHeartBeat: WithKeyErrors & { readonly lockTtl: bigint }
  KvCheckTxnStatus: WithKeyErrors & TxnStatus
  KvCheckSecondaryLocks: WithKeyErrors & SecondaryLocks
  KvCommit: WithKeyErrors
  KvCleanup: WithKeyErrors
  KvBatchRollback: WithKeyErrors
  KvScanLock: WithKeyErrors & { readonly locks: readonly LockInfo[]; readonly resume: Uint8Array | undefined }
  KvResolveLock: WithKeyErrors
  KvFlush: WithKeyErrors
  KvDeleteRange: { readonly kind?: undefined }
  /** A deleted key has an empty value. */
  KvBufferGet: { readonly rows: PackedRows; /** So many keys were looked at. */ readonly keysRead: number }
  /** Records as they are stored (mvcc/LAYOUT.md): keys end with the timestamp. */
  /** `at`: of `began`. `chain`: from whom it waits for back to itself. */
  ReportWaits: { readonly deadlocks: readonly { readonly at: number; readonly chain: readonly WaitForEntry[] }[] }
  /** The longest first. */
  ListLockWaits: { readonly queues: readonly LockQueue[] }
  /** `blocked`: what the read at `at` hears instead, of locks that only the leader knows. */
  KvReadIndex: { readonly index: number; readonly blocked: readonly { readonly at: number; readonly errors: readonly KeyError[] }[] }
  /** `next`: the cursor to go on from. */
  KvWatch: {
    readonly changes: PackedRows; readonly next: Ts; readonly nextKey: Uint8Array
    readonly heldBy: LockInfo | undefined; readonly alsoHeldBy?: readonly LockInfo[] | undefined
  }
  /** Up to there all replicas of the store with a key in the range answer stale reads; 0: not all do. */
  GetSafeTs: { readonly safeTs: Ts }
  /** The sender does not lead these any more, or the receiver has no replica. */
  TellSafeTs: { readonly doubted: readonly number[] }
  KvInspect: { readonly lock: Uint8Array | undefined; readonly writes: PackedRows; readonly values: PackedRows; readonly more: boolean }
}
