import type { KeyError, LockInfo, WaitForEntry } from '../common/keys/key-error.js'
import type { Epoch } from '../common/cluster/region.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type {
  AcquirePessimisticLockRequest,
  BatchRollbackRequest,
  CheckSecondaryLocksRequest,
  CheckTxnStatusRequest,
  CleanupRequest,
  CommitRequest,
  FlushRequest,
  PessimisticRollbackRequest,
  PrewriteRequest,
  PrewriteResult,
  SecondaryLocks,
  TxnHeartBeatRequest,
  TxnStatus,
} from '../mvcc/commands.js'
import type { ReadAt, ReadStatistics } from '../mvcc/read.js'
import type { Explainable, RequestContext } from './context.js'

/**
 * Transactional requests: the commands of txn/actions, each with its region. A KeyError is part of a normal response, and a command
 * that returns one has changed nothing. Keys are wire keys unless a field says engine keys.
 */
interface InRegion {
  readonly context: RequestContext
}
interface WithKeyErrors {
  readonly errors: readonly KeyError[]
}
/** The store obtains a new timestamp from PD for this request (docs/design/resolved-ts.md). */
interface ObtainsTs {
  readonly obtainsTs?: boolean | undefined
}
/** The reads of a serializable transaction, for the leader to check and commit in one phase (docs/design/serializable.md). */
export interface CarriedReads {
  readonly readTs?: Ts | undefined
  readonly readKeys?: readonly Uint8Array[] | undefined
  /** The start and end of each range, in engine keys. */
  readonly readBounds?: readonly Uint8Array[] | undefined
  /** The regions of the reads, in key order. If there are none, they all lie in the region of the writes. */
  readonly readRegions?: readonly ReadRegion[] | undefined
}
/** A region with its leader, and how many of the next keys and ranges lie in it. */
export interface ReadRegion {
  readonly regionId: RegionId
  readonly epoch: Epoch
  readonly peerId: PeerId
  readonly storeId: StoreId
  readonly keys: number
  readonly ranges: number
}
interface CheckReadsRequest {
  readonly readTs: Ts
  readonly commitTs: Ts
  readonly keys: readonly Uint8Array[]
  /** The start and end of each range, in engine keys and in order. */
  readonly bounds: readonly Uint8Array[]
  /** The transactions whose locks are ignored. */
  readonly passedLocks: readonly Ts[]
}
type CheckedReads = WithKeyErrors & { readonly resume: Uint8Array | undefined }
/** The timestamp that `obtainsTs` requested. If it is absent, the rest of such a response must be ignored. */
interface WithReadTs {
  readonly readTs?: Ts | undefined
}

/** commitTs 0: the transaction was rolled back. */
export interface TxnFate {
  readonly startTs: Ts
  readonly commitTs: Ts
}

export interface LockedKeyAnswer {
  readonly exists: boolean
  readonly value: Uint8Array | undefined
  /** Fair locking: the commit timestamp of the newer version despite which the key was locked; 0 if there was none. */
  readonly lockedWithConflictTs: Ts
}

/** A read that a follower or learner serves, as reported to the leader. */
export interface ReplicaRead {
  readonly at: ReadAt
  /** The engine keys that are read. For a range: its start and its end, which may be empty. */
  readonly keys: readonly Uint8Array[]
  readonly isRange: boolean
}

/** All commits of the region at or below `ts` are in its log at or below `index`. */
export interface SafeTsChange {
  readonly regionId: RegionId
  /** The term in which the sender leads the region. */
  readonly term: number
  /** The region's epoch version. The change applies to the region's range at that version. */
  readonly version: number
  readonly index: number
  readonly ts: Ts
  /** `ts` is the `closedTs` of the same message, and advances with later ones. */
  readonly isOpen: boolean
}

/** The queue for one key. `waiting` is its length, and `waiters` are its first entries, next lock holder first. */
export interface LockQueue {
  readonly key: Uint8Array
  readonly waiting: number
  readonly waiters: readonly (Pick<WaitForEntry, 'txn' | 'tag'> & {
    readonly waitedMs: number
    readonly waitForTxn?: Ts | undefined
  })[]
}

export interface TxnRequests {
  KvGet: InRegion & ObtainsTs & { readonly at: ReadAt; readonly keys: readonly Uint8Array[] }
  /** [start, end) in engine keys. An empty end means the end of the region. */
  KvScan: InRegion &
    ObtainsTs & {
      readonly at: ReadAt
      readonly start: Uint8Array
      readonly end: Uint8Array
      readonly isReverse: boolean
      readonly rowsMax: number
      readonly keysOnly: boolean
      readonly sampleStep: number
    }
  /** `waitMs`: how long it may wait in the queue of a locked key. */
  KvPrewrite: InRegion & ObtainsTs & PrewriteRequest & CarriedReads & { readonly waitMs?: number | undefined }
  /** Only the gateway sets `tag`, and it is not part of the frame. */
  KvPessimisticLock: InRegion &
    AcquirePessimisticLockRequest &
    Pick<WaitForEntry, 'tag'> & {
      readonly waitMs: number
      /** The transaction holds no lock, so its wait cannot be part of a deadlock. Only the gateway sets it: it is not in the schema. */
      readonly isFirstLock?: boolean
    }
  /** Releases pessimistic locks. Without keys: all that the transaction has in this region. */
  KvPessimisticRollback: InRegion & PessimisticRollbackRequest
  KvTxnHeartBeat: InRegion & TxnHeartBeatRequest
  KvCheckTxnStatus: InRegion & CheckTxnStatusRequest
  KvCheckSecondaryLocks: InRegion & CheckSecondaryLocksRequest
  KvCommit: InRegion & CommitRequest
  KvCleanup: InRegion & CleanupRequest
  KvBatchRollback: InRegion & BatchRollbackRequest
  /** Scans the locks in [start, end) of engine keys. */
  KvScanLock: InRegion & {
    readonly start: Uint8Array
    readonly end: Uint8Array
    readonly maxTs: Ts
    readonly locksMax: number
  }
  /** Checks that no key, and no key of the ranges, has a put or a delete in (readTs, commitTs]. */
  KvCheckReads: InRegion & CheckReadsRequest
  /** The same between stores, for a one-phase commit. PD has reached the timestamp before `commitTs`. */
  KvCheckCarriedReads: InRegion & CheckReadsRequest
  /** Commits or rolls back the locks of these transactions. Without keys: all of their locks in this region. */
  KvResolveLock: InRegion & { readonly fates: readonly TxnFate[]; readonly keys: readonly Uint8Array[] }
  KvFlush: InRegion & FlushRequest & { readonly waitMs?: number | undefined }
  /** Deletes [start, end) of engine keys with all versions, including raw keys. An empty end means the end of the region. */
  KvDeleteRange: InRegion & {
    readonly start: Uint8Array
    readonly end: Uint8Array
    readonly isUnsafe?: boolean | undefined
    readonly sealTs?: Ts | undefined
  }
  /** Keeps transactions out of [start, end) of engine keys until `holdMs` after `sealTs`. A `holdMs` of 0 lifts the seal. */
  KvSealRange: InRegion & {
    readonly start: Uint8Array
    readonly end: Uint8Array
    readonly sealTs: Ts
    readonly holdMs: number
    /** Seals nothing, and only reports that the caller is alive. */
    readonly isRenewal?: boolean | undefined
    /** How long ago the caller received `sealTs`. Absent: 0. */
    readonly elapsedMs?: number | undefined
  }
  KvBufferGet: InRegion & { readonly keys: readonly Uint8Array[]; readonly startTs: Ts }
  /**
   * Returns a key's MVCC records. Only the gateway in the store's process sets the optional fields: `latestTs` continues at older records,
   * and `span`, a range of engine keys, returns the commit records of all keys in that range instead.
   */
  KvInspect: InRegion & {
    readonly key: Uint8Array
    readonly versionsMax: number
    readonly latestTs?: Ts
    readonly span?: { readonly start: Uint8Array; readonly end: Uint8Array }
  }
  /** Finds the ranges, among the regions that a store leads, that have no lock with a start timestamp at or below `maxTs`. */
  SurveyLocks: {
    readonly maxTs: Ts
    /** Only the regions that touch these spans: the start and end of each, ascending and disjoint. Absent: all keys. */
    readonly spans?: readonly Uint8Array[] | undefined
    readonly wantsDigests?: boolean | undefined
  }
  /** Between stores: the log index that a replica must have applied to serve these reads. */
  KvReadIndex: InRegion & ObtainsTs & { readonly reads: readonly ReplicaRead[] }
  /**
   * Polls for the changes in [start, end) of engine keys after a cursor (mvcc/changes.ts). An empty end means the end of the region.
   * The store responds when there are changes, when the region is resolved up to `wanted`, or after `waitMs`.
   */
  KvWatch: InRegion & {
    readonly start: Uint8Array
    readonly end: Uint8Array
    readonly after: Ts
    readonly afterKey: Uint8Array
    readonly wanted: Ts
    readonly waitMs: number
    /** Pairs: the startTs of a live transaction, and the lowest timestamp at which it can commit. */
    readonly bounds?: readonly Ts[] | undefined
    readonly withOldValues?: boolean | undefined
  }
  /** [start, end) in engine keys. An empty end is unbounded. */
  GetSafeTs: { readonly start: Uint8Array; readonly end: Uint8Array }
  /** Between stores: changes to the safe timestamps of the regions that the sender leads. */
  TellSafeTs: {
    readonly sequence: number
    readonly isAll: boolean
    readonly closedTs: Ts
    readonly changes: readonly SafeTsChange[]
  }
  /** Between stores: lock waits, for the deadlock detector on the first region's leader. `isAll`: replaces all earlier reports. */
  ReportWaits: {
    readonly regionId: RegionId
    readonly isAll: boolean
    readonly began: readonly WaitForEntry[]
    readonly ended: readonly WaitForEntry[]
  }
  /** Lists the lock queues of all regions that the store leads, with at most `waitersMax` waiters each. */
  ListLockWaits: { readonly queuesMax: number; readonly waitersMax: number }
}

export interface TxnResponses {
  /** The start and end of each range, in engine keys; or, if requested, a digest of them for each span (meta/cover-digest.ts). */
  SurveyLocks: { readonly clean: readonly Uint8Array[]; readonly digests?: Uint8Array | undefined }
  /** `commitTs`: one per row, if requested. `keysRead`: how many of the first keys the response covers; 0 if there are errors. */
  KvGet: WithKeyErrors &
    WithReadTs &
    Explainable & {
      readonly rows: PackedRows
      readonly commitTs: readonly Ts[]
      readonly keysRead: number
      readonly statistics: ReadStatistics
    }
  /** `resume`: the engine key to continue from, or undefined at the end of the range or region. */
  KvScan: WithKeyErrors &
    WithReadTs & {
      readonly rows: PackedRows
      readonly commitTs: readonly Ts[]
      readonly resume: Uint8Array | undefined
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
  /** `resume`: the engine key from which the ranges are still to be checked. */
  KvCheckReads: CheckedReads
  KvCheckCarriedReads: CheckedReads
  KvResolveLock: WithKeyErrors
  KvFlush: WithKeyErrors
  KvDeleteRange: { readonly kind?: undefined }
  KvSealRange: { readonly kind?: undefined }
  /** The transaction's flushed writes. A deleted key has an empty value. */
  KvBufferGet: { readonly rows: PackedRows /** Keys examined. */; readonly keysRead: number }
  /** `at`: an index into `began`. `chain`: the cycle, from the transaction that it waits for back to itself. */
  ReportWaits: { readonly deadlocks: readonly { readonly at: number; readonly chain: readonly WaitForEntry[] }[] }
  /** The lock queues, longest first. */
  ListLockWaits: { readonly queues: readonly LockQueue[] }
  /** `blocked`: the errors for the read at index `at`, caused by locks that only the leader has. */
  KvReadIndex: WithReadTs & {
    readonly index: number
    readonly blocked: readonly { readonly at: number; readonly errors: readonly KeyError[] }[]
  }
  /** `next`, `nextKey`: the cursor to continue from. */
  KvWatch: {
    readonly changes: PackedRows
    readonly next: Ts
    readonly nextKey: Uint8Array
    readonly heldBy: LockInfo | undefined
    readonly alsoHeldBy?: readonly LockInfo[] | undefined
    /** The time of the last ingest into the range, if that is after the request's cursor. */
    readonly ingestedTs?: Ts | undefined
    /** With `withOldValues`: a row for each change. Its key is empty if the change has no old value. */
    readonly oldValues?: PackedRows | undefined
  }
  /** All of the store's replicas in the range serve stale reads up to this timestamp. 0: some serve none. */
  GetSafeTs: { readonly safeTs: Ts }
  /** Regions that the sender no longer leads, or of which the receiver has no replica. */
  TellSafeTs: { readonly doubted: readonly number[] }
  /** Records as they are stored (mvcc/LAYOUT.md): keys end with the timestamp. */
  KvInspect: {
    readonly lock: Uint8Array | undefined
    readonly writes: PackedRows
    readonly values: PackedRows
    readonly more: boolean
  }
}
