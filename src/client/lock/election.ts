/** An election is a lock whose holder announces a value. Its observers follow the lock as waiters do, without a place in the queue. */
import { checkOptions, checkSignal, timeoutMsMax, toTimeoutMs } from '../arguments.js'
import { inCaller, withCallerStack } from '../caller-stack.js'
import { TimeoutError } from '../errors.js'
import { readFields, type ReadOptions } from '../raw-client.js'
import { limitArguments } from '../surplus-arguments.js'
import { optionNames } from '../warnings.js'
import type { Contender } from './contender.js'
import type { Fence } from '../fencing/fence.js'
import { Lock } from './lock.js'
import type { AcquireOptions, Locks } from './locks.js'
import { skipTransient, type LockQueue } from './queue.js'
import { checkName, checkValue } from '../fencing/records.js'

/** The leader of an election, as others see it. As a `fence`, it requires that this leader is still in office. */
export interface Leader extends Fence {
  readonly token: bigint
  /** What the leader has announced, such as its address. */
  readonly value: string
}

/** The lock that the winner of an election holds. */
export class Leadership extends Lock {
  readonly #contender: Contender

  /** @internal */
  constructor(contender: Contender) {
    super(contender)
    this.#contender = contender
  }

  /** The announced value. */
  get value(): string {
    return this.#contender.value
  }

  /** Announces another value, and keeps the token. It retries until it succeeds, or rejects with LockLostError. */
  async proclaim(value: string): Promise<void> {
    checkValue(value)
    await inCaller(this.#contender.proclaim(value))
  }

  /** The same as `release`. */
  resign(): Promise<void> {
    return this.release()
  }
}

export interface ObserveOptions {
  /** Ends the observation with AbortedError. */
  readonly signal?: AbortSignal
}

/** The leaders of an election, for `for await`. Leaving the loop ends it. */
export interface LeaderWatch extends AsyncIterableIterator<Leader | undefined> {
  /** Ends a loop over it without an error. Idempotent. */
  close(): void
  [Symbol.dispose](): void
}

const leaderNames = optionNames<ReadOptions>('election.leader', readFields)
const observeNames = optionNames<ObserveOptions>('election.observe', { signal: true })

/** A leader election. It shares its name, its queue and its tokens with the lock of that name. */
export class Election {
  readonly name: string
  readonly #locks: Locks

  /** @internal */
  constructor(locks: Locks, name: string) {
    checkName(name)
    this.name = name
    this.#locks = locks
  }

  /**
   * Waits until this candidate is the leader. Candidates win in order, as the waiters of a lock do.
   * @param value  what observers see, such as this process's address; at most 4 KiB
   * @throws LockBusyError after `waitMs`
   */
  async campaign(value: string, options: AcquireOptions = {}): Promise<Leadership> {
    checkValue(value)
    return new Leadership(await this.#locks.acquire('election.campaign', this.name, options, value))
  }

  /**
   * The current leader, or undefined if there is none. If the leader has missed its renewals, the call first waits until it renews or
   * expires. That takes at most the leader's `ttlMs`, in addition to the timeout.
   */
  async leader(options: ReadOptions = {}): Promise<Leader | undefined> {
    const { services } = this.#locks
    checkOptions(options)
    services.warnings.checkOptions(leaderNames, options)
    const timeoutMs = toTimeoutMs(options.timeoutMs ?? services.timeoutMs)
    const stop = new AbortController()
    const { queue, end } = this.#locks.use(this.name, options.signal, error => stop.abort(error))
    let unfollow: (() => void) | undefined
    try {
      const { holder, entries } = await queue.attempt(timeoutMs, stop.signal, txn => queue.read(txn))
      if (isInDoubt(queue)) {
        unfollow = queue.follow()
        const waitMs = timeoutMs + (entries.get(holder?.ticket ?? 0n)?.ttlMs ?? 0)
        await queue.until(() => !isInDoubt(queue), queue.nowMs + Math.min(waitMs, timeoutMsMax), stop.signal)
        if (isInDoubt(queue)) throw new TimeoutError(waitMs, 'the leader has neither renewed nor been evicted')
      }
      return leaderOf(queue)
    } catch (error) {
      throw withCallerStack(stop.signal.aborted ? stop.signal.reason : error)
    } finally {
      unfollow?.()
      end()
    }
  }

  /**
   * Delivers the current leader, and then each new leader or value; undefined while there is none. A slow consumer gets only the latest.
   * It continues through outages.
   */
  observe(options: ObserveOptions = {}): LeaderWatch {
    checkOptions(options)
    this.#locks.services.warnings.checkOptions(observeNames, options)
    checkSignal(options.signal)
    const stop = new AbortController()
    const leaders = this.#leaders(options.signal, stop)
    const over = { value: undefined, done: true } as const
    let isClosed = false
    const close = (): void => {
      isClosed = true
      stop.abort()
    }
    const watch: LeaderWatch = {
      [Symbol.asyncIterator]: () => watch,
      next: () =>
        leaders.next().catch((error: unknown) => {
          if (isClosed) return over
          throw withCallerStack(stop.signal.aborted ? stop.signal.reason : error)
        }),
      return: () => {
        close()
        return Promise.resolve(over)
      },
      close,
      [Symbol.dispose]: close,
    }
    return watch
  }

  async *#leaders(outer: AbortSignal | undefined, stop: AbortController): AsyncGenerator<Leader | undefined, never> {
    const { signal } = stop
    signal.throwIfAborted()
    const { queue, end } = this.#locks.use(this.name, outer, error => stop.abort(error))
    // The consumer may never call again, so the resources are released when the signal aborts, and not by this generator.
    signal.addEventListener('abort', end, { once: true })
    try {
      const { calls, timeoutMs } = queue.services
      const read = (): Promise<unknown> => queue.attempt(timeoutMs, signal, txn => queue.read(txn)).catch(skipTransient)
      for (const backoff = calls.backoff(); (await read()) === undefined;)
        await queue.sleep(backoff.nextMs('pd'), signal)
      signal.throwIfAborted()
      signal.addEventListener('abort', queue.follow(), { once: true })
      await queue.until(() => !isInDoubt(queue), Infinity, signal)
      for (;;) {
        signal.throwIfAborted()
        const { token, value } = queue.view.leader ?? {}
        yield leaderOf(queue)
        await queue.until(
          () => queue.view.leader?.token !== token || queue.view.leader?.value !== value,
          Infinity,
          signal,
        )
      }
    } catch (error) {
      stop.abort(error)
      throw error
    }
  }
}

/** JSON has the token in decimal digits, as for a Lock. `toJSON` is not enumerable, so a leader still compares as a plain object. */
function leaderOf({ name, view: { leader } }: LockQueue): Leader | undefined {
  if (leader === undefined) return undefined
  const { token, value } = leader
  const toJSON = (): Fence & { readonly value: string } => ({ name, token: String(token), value })
  return Object.defineProperty({ name, token, value }, 'toJSON', { value: toJSON })
}

const isInDoubt = (queue: LockQueue): boolean =>
  queue.view.leader !== undefined && queue.isOverdue(queue.view.leader.ticket)

limitArguments(Leadership, 'rejects', { proclaim: 1, resign: 0 })
limitArguments(Election, 'rejects', { campaign: 2, leader: 1 })
limitArguments(Election, 'throws', { observe: 1 })
