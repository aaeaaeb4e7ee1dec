import type { KarstError } from '../errors.js'
import type { OnTxnEnd } from '../tracing.js'
import type { Deadline } from './calls.js'

/** The state that `transact` shares with the transaction of one attempt. The transaction sets the mutable fields. */
export interface Attempt {
  readonly count: number
  /** The deadline of all attempts. */
  readonly whole?: Deadline
  /** Set for a traced transaction of `begin`. */
  readonly onEnd?: OnTxnEnd | undefined
  /** Sorted wire keys to lock before the first read, because an earlier attempt lost a write conflict. */
  readonly contended: readonly Uint8Array[]
  /** Its pessimistic locks get a short default TTL, because it is retried with a long one if it loses them. */
  readonly hasShortLocks?: boolean
  /** Why the transaction ended, if neither `commit` nor `rollback` ended it. */
  interruption?: KarstError | undefined
  pendingCommit?: Promise<unknown> | undefined
  /** `commit` was called and has not definitely failed. */
  mayBeCommitted?: boolean
  /** What `commit` returned. */
  commitTs?: bigint
  /** The wire keys of a commit that failed. */
  written?: readonly Uint8Array[]
  /** A commit that failed held pessimistic locks. */
  hadLocks?: boolean
  /** The wire keys that a serializable commit has checked one by one, and that a retry may lock. */
  checked?: readonly Uint8Array[]
}
