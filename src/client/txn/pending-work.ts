/**
 * The asynchronous operations of one transaction, which its commit waits for.
 *
 * A forgotten `await` must not commit half of a transaction. The commit therefore waits until no operation is running, and then for
 * the end of the event-loop iteration, by which time each `then` and `await` has begun its next operation. Only the client's own
 * operations are counted, never the program's callbacks, so a commit that such a callback starts cannot wait for itself.
 *
 * A failed operation fails the commit unless the program had the chance to handle it: it must have attached a handler or awaited the
 * operation, and the failure must have come before the commit.
 */
import { rejection } from '../caller-stack.js'
import { AbortedError } from '../errors.js'
import type { Deadline, TxnCalls } from './calls.js'

/** A promise that knows whether the program uses its result. `await`, `catch` and `finally` all call `then`. */
class WatchedPromise<T> extends Promise<T> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }
  isObserved = false
  /** Called at the first use of the result. */
  onObserved: (() => void) | undefined

  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    if (!this.isObserved) this.onObserved?.()
    this.isObserved = true
    return super.then(onValue, onError)
  }

  /** Keeps a rejection from being reported as unhandled, without counting as its use. */
  markHandled(): void {
    void super.then(undefined, () => undefined)
  }
}

/** The most errors that are kept. Further failures are only counted. */
const failuresMax = 1_024

export class PendingWork {
  readonly #calls: TxnCalls
  readonly #isClosed: () => boolean
  #running = 0
  /** The number of operations that have ended: in total, when the latest drain began, and when one last succeeded. */
  #ended = 0
  #endedBeforeDrain = 0
  #endedAfterDrain = 0
  #drains = 0
  /** The number of failures that the program has not handled, the first of these, and the latest error. */
  #unhandled = 0
  readonly #failures = new Set<{ readonly error: unknown }>()
  #lastError: unknown
  readonly #onIdle: (() => void)[] = []

  constructor(calls: TxnCalls, isClosed: () => boolean) {
    this.#calls = calls
    this.#isClosed = isClosed
  }

  get isDraining(): boolean {
    return this.#drains > 0
  }
  /** An operation has ended during the drain, so a call that arrives now may follow from it. */
  get isContinuing(): boolean {
    return this.isDraining && this.#ended > this.#endedBeforeDrain
  }
  /** An operation is running, or has ended and may be followed by another. */
  get needsDrain(): boolean {
    return this.#running > 0 || this.#ended > this.#endedAfterDrain
  }
  get isUnfinished(): boolean {
    return this.#running > 0 || this.#unhandled > 0
  }

  /**
   * Runs an operation. Its rejection is never reported as unhandled, because the commit reports it.
   * @param isRead  it changes nothing, so the program may abort it and commit at once
   */
  run<T>(operation: () => Promise<T>, isRead = false): Promise<T> {
    this.#running++
    const promise: WatchedPromise<T> = new WatchedPromise<T>(resolve => {
      attempt(operation).then(
        value => {
          this.#end()
          resolve(value)
        },
        (error: unknown) => {
          const isCancelled = isRead && error instanceof AbortedError
          if (this.isDraining && !isCancelled) this.#record(error)
          else if (!promise.isObserved) promise.onObserved = this.#record(error)
          this.#end()
          resolve(
            rejection(error, () => {
              promise.markHandled()
            }),
          )
        },
      )
    })
    return promise
  }

  /** Makes the commit wait for an asynchronous check of a synchronous operation, and fail with it. */
  require(check: Promise<unknown> | undefined): void {
    if (check !== undefined) void this.run(() => check)
  }

  /** Records an operation that has ended within its call. */
  touch(): void {
    this.#ended++
  }

  /** Records the exception of a synchronous operation. Before the commit, its caller has received it. */
  threw(error: unknown): void {
    if (this.isDraining) this.#record(error)
  }

  /** Counts the fetch of each page of a scan as an operation. */
  pages<T>(pages: AsyncIterator<T, void>): AsyncIterator<T, void> {
    return { next: () => this.run(() => pages.next(), true) }
  }

  /** Waits for all operations, and for those that follow from them. @throws the first failure that the program could not handle */
  async drain(deadline: Deadline): Promise<void> {
    this.#drains++
    this.#endedBeforeDrain = this.#ended
    try {
      for (let seen = this.#endedAfterDrain; this.#running > 0 || this.#ended > seen;) {
        if (this.#running > 0) {
          const idle = new Promise<void>(resolve => this.#onIdle.push(resolve))
          await this.#calls.within(idle, deadline, 'a call of this transaction that was not awaited is still running')
        }
        seen = this.#ended
        // The event loop of a closed client may run nothing more.
        if (!this.#isClosed()) await new Promise<void>(resolve => this.#calls.env.defer(resolve))
      }
    } finally {
      this.#drains--
    }
    if (this.#unhandled > 0) {
      const [first] = this.#failures
      throw first === undefined ? this.#lastError : first.error
    }
    this.#endedAfterDrain = this.#ended
  }

  /** @returns a function that marks the failure as handled */
  #record(error: unknown): () => void {
    const failure = { error }
    this.#unhandled++
    this.#lastError = error
    if (this.#failures.size < failuresMax) this.#failures.add(failure)
    return () => {
      this.#unhandled--
      this.#failures.delete(failure)
    }
  }

  #end(): void {
    this.#ended++
    if (--this.#running === 0 && this.#onIdle.length > 0) for (const resolve of this.#onIdle.splice(0)) resolve()
  }
}

function attempt<T>(operation: () => Promise<T>): Promise<T> {
  try {
    return operation()
  } catch (error) {
    return Promise.reject(error as Error)
  }
}
