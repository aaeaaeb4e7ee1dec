import type { Labels } from '../../common/labels.js'
import { checkOptions, checkPriority, checkSignal, toReadFrom, toTimeoutMs } from '../arguments.js'
import type { Priority, ReadFrom } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import type { RetryableTxnError } from './errors.js'

export interface TxnOptions {
  /** Locks are taken when they are asked for, and others wait. Default false: who changed what this one has read is found out at commit. */
  readonly pessimistic?: boolean
  /** `snapshot`, the default: all reads are of one moment. `committed`: each read is of its own. */
  readonly isolation?: 'snapshot' | 'committed'
  /** Who answers plain reads; what they see is the same. Default: as the client has it. */
  readonly readFrom?: ReadFrom
  /** Commit a round trip earlier where the stores allow it. Default true. */
  readonly asyncCommit?: boolean
  /** Commit in one step what lies in one region. Default true. */
  readonly onePc?: boolean
  /** Others may see it in another order than unrelated transactions that ended before; saves a round trip. Default false. */
  readonly causal?: boolean
  /** Default `normal`. What follows the decision of a commit is always that: others wait for it. */
  readonly priority?: Priority
  /** Of every operation that brings no time-out of its own. */
  readonly timeoutMs?: number
  /** For everything from `begin` to the end of `commit`. Default: no bound. */
  readonly withinMs?: number
  /** Aborts the running operation and all later ones. `rollback` ends the transaction itself. */
  readonly signal?: AbortSignal
  /** How long its locks outlive this process, should it die. Default 20 s; 3 s for those of an optimistic commit. At least 1 s. */
  readonly lockTtlMs?: number
  /** With locks and unused for so long it is taken for forgotten, rolled back and named in a warning. Default 60 s. */
  readonly idleMs?: number
}

export interface LockOptions extends ReadOptions {
  /** How long to wait for locks of others; 0: not at all. It adds to a default time-out. Default: as long as the operation may take. */
  readonly waitMs?: number
}

export interface TransactOptions extends TxnOptions {
  /**
   * For all attempts together. Default 30 s. When a `withinMs` that was passed expires, or `signal` aborts, `transact` rolls back
   * and rejects even if the body is still waiting for something else.
   */
  readonly withinMs?: number
  /** Before each repeat: why, and how often it was tried. */
  readonly onRetry?: (error: RetryableTxnError, attempts: number) => void
}

const lockTtlMsMin = 1_000

/** Validates the options that ordinary and large transactions share. */
export function checkLifetime(options: Pick<TxnOptions, 'idleMs' | 'lockTtlMs' | 'timeoutMs' | 'signal'>): void {
  checkOptions(options)
  const { idleMs, lockTtlMs, timeoutMs, signal } = options
  checkSignal(signal)
  if (timeoutMs !== undefined) toTimeoutMs(timeoutMs)
  if (idleMs !== undefined) toTimeoutMs(idleMs, 'idleMs')
  if (lockTtlMs !== undefined && toTimeoutMs(lockTtlMs, 'lockTtlMs') < lockTtlMsMin) {
    throw new InvalidArgumentError(`lockTtlMs is at least ${lockTtlMsMin}: locks are looked after twice a second`)
  }
}

/** @returns a validated copy, so that the caller may reuse its object. @throws InvalidArgumentError */
export function toTxnOptions<T extends TxnOptions>(options: T, clientLabels: Labels): T {
  checkLifetime(options)
  const { withinMs, isolation, readFrom, priority } = options
  checkPriority(priority)
  toReadFrom(readFrom, clientLabels)
  if (withinMs !== undefined) toTimeoutMs(withinMs, 'withinMs')
  if (isolation !== undefined && isolation !== 'snapshot' && (isolation as string) !== 'committed') {
    throw new InvalidArgumentError('isolation is snapshot or committed')
  }
  return { ...options }
}
