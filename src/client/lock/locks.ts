/** The locks and elections of one client. */
import { checkOptions, checkSignal, toTimeoutMs } from '../arguments.js'
import { inCaller } from '../caller-stack.js'
import { AbortedError, ClosedError, InvalidArgumentError } from '../errors.js'
import type { TxnServices } from '../txn/transaction.js'
import type { WatchFeeds } from '../txn/watch.js'
import { optionNames } from '../warnings.js'
import { Contender } from './contender.js'
import { LockBusyError } from '../fencing/errors.js'
import { Lock } from './lock.js'
import { LockQueue } from './queue.js'
import { checkName, isTtl, lockLimits } from '../fencing/records.js'

export interface TryLockOptions {
  /** How long the lock outlives a holder that has died, from 1 s to 1 h. Default 10 s. The client renews it four times as often. */
  readonly ttlMs?: number
  /** Ends the wait with AbortedError. It has no effect once the lock is acquired. */
  readonly signal?: AbortSignal
}

export interface AcquireOptions extends TryLockOptions {
  /**
   * How long to wait for the holder and earlier waiters. Default: without a limit, also through outages. If all of them have missed
   * their renewals when the time is over, the call stays until one renews or all expire, for at most their `ttlMs`.
   */
  readonly waitMs?: number
}

const ttlMsDefault = 10_000
/** The views of so many unused locks are kept, so that repeated short calls add up to the TTL of a dead holder. */
const idleQueuesMax = 256

const tryFields = { ttlMs: true, signal: true } as const
const tryNames = optionNames<TryLockOptions>('tryLock', tryFields)

export class Locks {
  readonly services: TxnServices
  readonly #feeds: WatchFeeds
  readonly #used = new Map<string, { readonly queue: LockQueue; users: number }>()
  /** In the order of their last use. */
  readonly #idle = new Map<string, LockQueue>()
  /** For each call, holder and observer, a function that ends it. */
  readonly #running = new Set<(error: Error) => void>()

  constructor(services: TxnServices, feeds: WatchFeeds) {
    // A client that is being closed still releases its locks, so their transactions must not see that it is closed.
    this.services = { ...services, isClosed: () => false }
    this.#feeds = feeds
  }

  async lock(name: string, options: AcquireOptions = {}): Promise<Lock> {
    return new Lock(await this.acquire('lock', name, options, ''))
  }

  async tryLock(name: string, options: TryLockOptions = {}): Promise<Lock | undefined> {
    checkOptions(options)
    this.services.warnings.checkOptions(tryNames, options)
    const contender = await this.#contend(name, options, 0, '')
    return contender && new Lock(contender)
  }

  async withLock<T>(name: string, body: (lock: Lock) => Promise<T> | T, options: AcquireOptions = {}): Promise<T> {
    if (typeof body !== 'function') throw new InvalidArgumentError('withLock takes a name, a function and options')
    const lock = new Lock(await this.acquire('withLock', name, options, ''))
    try {
      return await body(lock)
    } finally {
      await lock.release()
    }
  }

  /** @param call  the public method, for warnings */
  async acquire(call: string, name: string, options: AcquireOptions, value: string): Promise<Contender> {
    checkOptions(options)
    this.services.warnings.checkOptions(optionNames<AcquireOptions>(call, { ...tryFields, waitMs: true }), options)
    const { waitMs = Infinity } = options
    if (waitMs !== 0 && waitMs !== Infinity) toTimeoutMs(waitMs, 'waitMs')
    const contender = await this.#contend(name, options, waitMs, value)
    if (contender === undefined) throw new LockBusyError(name, waitMs)
    return contender
  }

  async #contend(name: string, options: TryLockOptions, waitMs: number, value: string): Promise<Contender | undefined> {
    const { ttlMs = ttlMsDefault, signal } = options
    checkName(name)
    if (!isTtl(ttlMs)) {
      const { ttlMsMin, ttlMsMax } = lockLimits
      throw new InvalidArgumentError(`ttlMs must be from ${ttlMsMin} to ${ttlMsMax} milliseconds, not ${String(ttlMs)}`)
    }
    const { queue, end, ignoreSignal } = this.use(name, signal, error => {
      contender.interrupt(error, error.message)
    })
    const contender: Contender = new Contender(queue, ttlMs, value, end, error => this.#interruptAll(error))
    const isHeld = await inCaller(contender.acquire(waitMs))
    ignoreSignal()
    // The signal has aborted, or the client was closed, just after the grant.
    if (isHeld && signal?.aborted === true) {
      await contender.withdraw()
      throw new AbortedError({ cause: signal.reason })
    }
    if (isHeld && this.#feeds.isClosed) throw new ClosedError()
    return isHeld ? contender : undefined
  }

  /**
   * Returns a lock's queue for use until `end` is called, once.
   * @param interrupt  called if `signal` aborts or the client is closed before that
   * @throws ClosedError, AbortedError, InvalidArgumentError
   */
  use(
    name: string,
    signal: AbortSignal | undefined,
    interrupt: (error: Error) => void,
  ): { readonly queue: LockQueue; readonly end: () => void; readonly ignoreSignal: () => void } {
    checkSignal(signal)
    if (this.#feeds.isClosed) throw new ClosedError()
    if (signal?.aborted === true) throw new AbortedError({ cause: signal.reason })
    const { aborts } = this.services.calls
    const used = this.#used.get(name) ?? {
      queue: this.#idle.get(name) ?? new LockQueue(this.services, this.#feeds, name),
      users: 0,
    }
    used.users++
    this.#used.set(name, used)
    this.#idle.delete(name)
    this.#running.add(interrupt)
    const onAbort = (): void => {
      interrupt(new AbortedError({ cause: signal?.reason }, used.queue.expiryText))
    }
    if (signal !== undefined) aborts.add(signal, onAbort)
    const ignoreSignal = (): void => {
      if (signal !== undefined) aborts.remove(signal, onAbort)
    }
    const end = (): void => {
      ignoreSignal()
      this.#running.delete(interrupt)
      if (--used.users === 0) this.#putAside(used.queue)
    }
    return { queue: used.queue, end, ignoreSignal }
  }

  #putAside(queue: LockQueue): void {
    this.#used.delete(queue.name)
    this.#idle.set(queue.name, queue)
    if (this.#idle.size <= idleQueuesMax) return
    const [oldest] = this.#idle.values()
    oldest!.stop()
    this.#idle.delete(oldest!.name)
  }

  /** Ends the waits and observations, and starts to release the locks as background work. */
  close(): void {
    for (const { queue } of this.#used.values()) queue.stop()
    for (const queue of this.#idle.values()) queue.stop()
    for (const interrupt of [...this.#running]) interrupt(new ClosedError())
  }

  #interruptAll(error: Error): void {
    for (const interrupt of [...this.#running]) interrupt(error)
  }
}
