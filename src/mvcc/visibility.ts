import { equalBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import { tsMax, tsZero } from '../common/keys/ts-codec.js'
import { lockInfo, LockType, type Lock } from './lock.js'
import type { Isolation, ReadAt } from './read.js'
import { TsSet } from './ts-set.js'

const none: readonly Ts[] = []

/** Decides which locks block a read, from its timestamp and the transactions whose outcome it knows. */
export class Reader {
  readonly ts: Ts
  readonly isolation: Isolation
  readonly #resolved: TsSet
  readonly #committed: TsSet
  readonly #isReplicaRead: boolean

  constructor(at: ReadAt) {
    this.ts = at.ts
    this.isolation = at.isolation
    this.#resolved = new TsSet(at.resolvedLocks)
    this.#committed = new TsSet(at.needCommitTs ? none : at.committedLocks)
    this.#isReplicaRead = at.isReplicaRead
  }

  /**
   * Checks a lock on `key` against this read.
   *
   * @returns `pass` to ignore the lock, `committed` to return the lock's value, or the error for a blocking lock
   */
  meets(key: Uint8Array, lock: Lock): 'pass' | 'committed' | KeyError {
    if (this.isolation === 'RC' || lock.type === LockType.Lock || lock.type === LockType.Pessimistic) return 'pass'
    if (lock.startTs === this.ts && this.#committed.has(lock.startTs)) return 'committed'
    if (this.isolation === 'SI' && !this.#mayCommitBelow(key, lock)) return 'pass'
    if (this.#resolved.has(lock.startTs)) return 'pass'
    if (this.#committed.has(lock.startTs)) return 'committed'
    if (this.isolation === 'SI') return { kind: 'Locked', lock: lockInfo(key, lock) }
    return newerThanRead({ ts: this.ts, key, primary: lock.primary, startTs: lock.startTs, commitTs: tsZero })
  }

  #mayCommitBelow(key: Uint8Array, lock: Lock): boolean {
    if (lock.startTs > this.ts || lock.minCommitTs > this.ts) return false
    // A read of the latest version may ignore a primary lock: while the lock exists, the transaction is not committed. This
    // does not hold for async commit and 1PC, or on a replica that may lag.
    const isUndecided = this.ts === tsMax && !lock.useAsyncCommit && !lock.useOnePc && !this.#isReplicaRead
    return !(isUndecided && equalBytes(lock.primary, key))
  }
}

interface Newer {
  readonly ts: Ts
  readonly key: Uint8Array
  readonly primary: Uint8Array
  readonly startTs: Ts
  readonly commitTs: Ts
}

export const newerThanRead = ({ ts, key, primary, startTs, commitTs }: Newer): KeyError => ({
  kind: 'WriteConflict',
  startTs: ts,
  conflictTs: startTs,
  conflictCommitTs: commitTs,
  key,
  primary,
  reason: 'RcCheckTs',
})
