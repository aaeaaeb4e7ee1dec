import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import { timeoutMsMax, toTimeoutMs } from '../arguments.js'
import { ClosedError, TimeoutError, type KarstError } from '../errors.js'
import type { TransactionMessage } from '../tracing.js'
import type { Attempt } from './attempt.js'
import type { Deadline } from './calls.js'
import {
  ExpiredReadError,
  extendMessage,
  LockTimeoutError,
  RetryableTxnError,
  StaleReadError,
  TxnEndedError,
  TxnLostError,
  WriteConflictError,
} from './errors.js'
import type { Committed } from './get-options.js'
import { toTxnKey } from './keys.js'
import { Transaction, type TxnServices } from './transaction.js'
import type { TransactOptions } from './txn-options.js'

type Body<T> = (txn: Transaction) => Promise<T> | T

const transactMsDefault = 30_000
/** An operation that runs into the deadline gets this long to report its own, more specific error. */
const graceMs = 25
/**
 * After its first conflict, a transaction that writes more keys than this locks only the key that conflicted. It then takes the others
 * out of order, so rivals for all the same keys deadlock.
 */
const writtenMax = 256
/** A serializable transaction that has read more keys than this locks only those that have conflicted. */
const contendedMax = 16
/** The keys of its ranges that a serializable transaction locks after they have caused conflicts. */
const hotInRangesMax = 1_024

/** The retry loop of `client.transact`. It resolves only if the transaction committed or the body ended it itself. */
export async function transact<T>(
  services: TxnServices,
  body: Body<T>,
  options: TransactOptions,
  message?: TransactionMessage,
): Promise<Committed<T>> {
  const { calls } = services
  const { withinMs = transactMsDefault, onRetry } = options
  const whole = calls.deadline(toTimeoutMs(withinMs, 'withinMs'), options.signal)
  const backoff = calls.backoff()
  // The keys that the next attempt locks before it reads, so that faster transactions cannot starve it.
  let contended: readonly Uint8Array[] = []
  let hotReads: readonly Uint8Array[] = []
  let hasShortLocks = true
  let staleRead: StaleReadError | undefined
  for (let count = 1; ; count++) {
    if (services.isClosed()) throw new ClosedError()
    const attempt: Attempt = { count, whole, contended, hasShortLocks }
    const txn = new Transaction(services, options, attempt)
    try {
      const value = await runBody(services, async () => await body(txn), attempt, bodyDeadline(whole, options))
      // The transaction stays open for the calls that the body did not await, which may also end it.
      await Transaction.finishWork(txn)?.catch((error: unknown) => {
        if (attempt.mayBeCommitted !== true) throw error
      })
      if (txn.isOpen) await txn.commit()
      else if (attempt.interruption !== undefined) throw attempt.interruption
      // The body called commit() without awaiting it.
      else await attempt.pendingCommit
      if (message !== undefined) message.commitTs = attempt.commitTs
      return { value, commitTs: attempt.commitTs ?? 0n }
    } catch (thrown) {
      const error = causeOf(thrown, attempt.interruption)
      void txn.rollback()
      await attempt.pendingCommit?.catch(() => undefined)
      if (!(error instanceof RetryableTxnError) || attempt.mayBeCommitted === true)
        throw withStaleRead(error, staleRead)
      error.attempts = count
      if (error instanceof StaleReadError) staleRead = error
      if (error instanceof TxnLostError) hasShortLocks = false
      if (
        error instanceof WriteConflictError &&
        !(error instanceof ExpiredReadError) &&
        attempt.written !== undefined
      ) {
        const conflict = toTxnKey(services.keyspace, error.key)
        if (error instanceof StaleReadError) hotReads = hotReadsAfter(error, conflict, attempt.checked ?? [], hotReads)
        // A body that locks its keys would deadlock with its rivals if one of them were locked out of order.
        const isFirstOfMany = contended.length === 0 && attempt.hadLocks !== true && attempt.written.length > writtenMax
        contended = sortedKeys([...(isFirstOfMany ? [conflict] : attempt.written), ...hotReads])
      }
      // Locks keep no new key out of a range, so rivals for one spread their retries.
      const isQueued = contended.length > 0 && !(error instanceof WriteConflictError && error.range !== undefined)
      const pauseMs = isQueued ? backoff.atOnce('conflict') : backoff.nextMs('conflict')
      if (calls.nowMs + pauseMs >= whole.atMs) throw withStaleRead(error, staleRead)
      onRetry?.(error, count)
      await calls.pause(pauseMs, whole, error.message)
    } finally {
      if (message !== undefined) Object.assign(message, { attempts: count, startTs: txn.startTs })
    }
  }
}

/** The last attempt often just runs out of time, so its error also reports the conflict that has used the time up. */
function withStaleRead(error: unknown, staleRead: StaleReadError | undefined): unknown {
  if (staleRead === undefined || error === staleRead) return error
  const text = `. Attempt ${staleRead.attempts} had a conflict: ${staleRead.message}`
  if (error instanceof RetryableTxnError || error instanceof LockTimeoutError) extendMessage(error, text)
  // Other calls may have failed with the same TimeoutError.
  else if (error instanceof TimeoutError && error.name === 'TimeoutError')
    return Object.assign(new TimeoutError(error.timeoutMs, error.waitedFor + text), { cause: staleRead })
  return error
}

/** The default time limit applies to requests only. A limit or signal that the caller passed also ends a body that waits elsewhere. */
function bodyDeadline(whole: Deadline, { withinMs, signal }: TransactOptions): Deadline | undefined {
  if (withinMs === undefined && signal === undefined) return undefined
  return {
    ...whole,
    atMs: withinMs === undefined ? Infinity : whole.atMs + Math.min(graceMs, timeoutMsMax - whole.timeoutMs),
  }
}

function runBody<T>(
  { calls }: TxnServices,
  run: () => Promise<T>,
  attempt: Attempt,
  deadline: Deadline | undefined,
): Promise<T> {
  const running = run()
  if (deadline === undefined) return running
  return calls.within(running, deadline, 'the body of transact() has not returned').catch((error: unknown) => {
    // TimeoutError and AbortedError promise that nothing was written.
    if (attempt.mayBeCommitted === true) return running
    throw error
  })
}

/** A body that goes on after its transaction was interrupted only gets TxnEndedError. The interruption decides about a retry. */
const causeOf = (error: unknown, interruption: KarstError | undefined): unknown =>
  error instanceof TxnEndedError && interruption !== undefined ? interruption : error

/**
 * The keys that a serializable transaction has read, and that its next attempts lock first: all of a few, and otherwise each that has
 * changed. In a range those may be ever new keys, so only the latest are kept.
 */
function hotReadsAfter(
  { range }: StaleReadError,
  conflict: Uint8Array,
  checked: readonly Uint8Array[],
  earlier: readonly Uint8Array[],
): readonly Uint8Array[] {
  if (range !== undefined) return [...earlier, conflict].slice(-Math.max(hotInRangesMax, earlier.length))
  return [...earlier, ...(checked.length > contendedMax ? [conflict] : checked)]
}

const sortedKeys = (keys: readonly Uint8Array[]): readonly Uint8Array[] =>
  [...new Map(keys.map(key => [textKey(key), key])).values()].sort(compareBytes)
