import { shareClasses } from '../copies.js'
import { KarstError } from '../errors.js'

/**
 * A lock is no longer held with this token. It is the reason of `lock.signal`, and the error of a transaction with that `fence`, which
 * has then written nothing. `transact` does not retry it.
 */
export class LockLostError extends KarstError {
  override readonly name = 'LockLostError'
  constructor(
    readonly lockName: string,
    readonly token: bigint,
    reason: string,
  ) {
    super('LockLost', `lock ${JSON.stringify(lockName)} is no longer held with token ${token}: ${reason}`)
  }
}

/** `lock`, `withLock` or `campaign` has waited for its `waitMs`, and others still hold the lock or are ahead in its queue. */
export class LockBusyError extends KarstError {
  override readonly name = 'LockBusyError'
  constructor(
    readonly lockName: string,
    readonly waitMs: number,
  ) {
    super('LockBusy', `lock ${JSON.stringify(lockName)} was not free within ${waitMs} ms: try again, or raise waitMs`)
  }
}

shareClasses({ LockLostError, LockBusyError })
