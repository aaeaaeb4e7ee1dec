import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'

/**
 * The requests and results of MVCC reads. The reference reader (reader.ts) and the native one must return identical results,
 * which tests compare in the text form of read-text.ts.
 */
export type Isolation =
  /** Snapshot isolation: locks that might commit at or below ts block the read. */
  | 'SI'
  /** Read committed: locks are ignored. */
  | 'RC'
  /** Read committed, but a newer version or lock causes WriteConflict, and the statement reads again. */
  | 'RcCheckTs'

export interface ReadAt {
  /** The read timestamp. tsMax reads the latest version. */
  readonly ts: Ts
  readonly isolation: Isolation
  /** Start timestamps of transactions that are rolled back or commit above ts. Their locks are ignored. */
  readonly resolvedLocks: readonly Ts[]
  /**
   * Start timestamps of transactions that are committed at or below ts. Their locks are read like commit records. A large
   * transaction, which reads at its start timestamp, lists itself to see its flushed writes.
   */
  readonly committedLocks: readonly Ts[]
  /** On a follower, a read of the latest version must not ignore a primary lock, because the replica may lag behind its commit. */
  readonly isReplicaRead: boolean
  /** Return commit timestamps. Locks have none, so those of committed transactions then block the read. */
  readonly needCommitTs: boolean
  /** `ts` is a client's estimate of PD's time. */
  readonly isEstimated?: boolean | undefined
  /** The client says that PD has issued `ts`, or a later timestamp. */
  readonly isIssued?: boolean | undefined
  /** The read fails where a range was destroyed after `ts`, or is sealed. Only karst's client sets it. */
  readonly checksDestructions?: boolean | undefined
  /** A scan adds nothing to the caches: TiKV's `not_fill_cache`. It stays in the store's process. */
  readonly isOnce?: boolean | undefined
}

export interface GetRead extends ReadAt {
  readonly kind: 'get'
  /** The keys to read: user keys, not engine keys. */
  readonly keys: readonly Uint8Array[]
  readonly bytesMax: number
}

/** Builds a GetRead field by field, because spreading `at` would cost a third of a get. */
export const getRead = (at: ReadAt, keys: readonly Uint8Array[], bytesMax: number): GetRead => ({
  ts: at.ts,
  isolation: at.isolation,
  resolvedLocks: at.resolvedLocks,
  committedLocks: at.committedLocks,
  isReplicaRead: at.isReplicaRead,
  needCommitTs: at.needCommitTs,
  kind: 'get',
  keys,
  bytesMax,
})

export interface ScanRead extends ReadAt {
  readonly kind: 'scan'
  /** [start, end) in engine keys, so that a region boundary can be used. An empty `end` is unbounded. A reverse scan starts at `end`. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
  readonly rowsMax: number
  readonly bytesMax: number
  /** Maximum keys examined, visible or not. A scan over many deleted keys may therefore return an empty page. */
  readonly keysMax: number
  readonly keysOnly: boolean
  /** Return every nth row, starting with the first; 0 and 1 return all. Locked keys are always returned and are not counted. */
  readonly sampleStep: number
}

/** A key with its value, or with the error that prevented reading it. */
export interface ReadRow {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly commitTs: Ts | undefined
  readonly error: KeyError | undefined
  /** The size that counts toward bytesMax: the key plus its value or blocking lock. The first row is returned whatever its size. */
  readonly bytes: number
}

/** TiKV's ScanDetailV2. */
export interface ReadStatistics {
  /** The number of rows returned without an error, and the bytes of their keys and values. */
  readonly processedVersions: number
  readonly processedVersionsSize: number
  /** The number of commit records examined. A seek skips those newer than ts, so they do not count. */
  readonly totalVersions: number
  /** The time that a get spent reading on the event loop, without any wait. It stays in the store's process, for the gateway. */
  readonly processMs?: number
}

export interface GetResult {
  /** The rows, in the order of the requested keys. Keys that do not exist are omitted. */
  readonly rows: readonly ReadRow[]
  /** How many of the requested keys were read before bytesMax was reached; at least one if any was requested. */
  readonly keysRead: number
  readonly statistics: ReadStatistics
}

export interface ScanResult {
  readonly rows: readonly ReadRow[]
  /** Set if a limit ended the page: the next page's `start`, or its `end` in reverse. undefined at the end of the range. */
  readonly resume: Uint8Array | undefined
  /** RcCheckTs only: the conflict that aborted the scan. No rows are returned with it. */
  readonly error: KeyError | undefined
  readonly statistics: ReadStatistics
}
