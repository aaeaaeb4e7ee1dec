import type { Clock } from '../../common/env.js'
import { isLimited, overQuota, Quota, type Client, type Share } from '../../common/flow/quota.js'
import type { Identity } from '../../common/roles.js'
import { CallError, Status } from './call.js'
import type { Http2Stream, StreamAccount } from './http2-stream.js'
import { RequestBudget, type BudgetedCall } from './request-budget.js'

/** The objects of one call, here and in libnghttp2, with a short request. */
const callBytes = 4 << 10

export interface StreamLimits {
  /** The memory limit for calls and their header fields. */
  readonly openBytesMax?: number
  /** The memory limit for input that waits for a paused call. */
  readonly waitingBytesMax?: number
  /**
   * The limit on calls of non-admin certificates. The default is what fits on the one connection that PD's gateway uses for all its
   * clients.
   */
  readonly limitedCallsMax?: number
}

/** What the streams of all connections hold besides request messages and responses. */
export class StreamBudgets {
  readonly open: RequestBudget
  readonly waiting: RequestBudget
  /** The calls of certificates below admin. */
  readonly limitedCalls: Quota

  constructor(
    clock: Clock,
    { openBytesMax = 256 << 20, waitingBytesMax = 128 << 20, limitedCallsMax = 16_384 }: StreamLimits,
  ) {
    this.limitedCalls = new Quota(limitedCallsMax)
    this.open = new RequestBudget(clock, openBytesMax)
    this.waiting = new RequestBudget(clock, waitingBytesMax)
  }
}

/** One stream's part of the StreamBudgets, until the stream closes. That may be long after its call has ended. */
export class StreamMemory implements BudgetedCall, StreamAccount {
  readonly remote: string
  readonly identity: Identity | undefined
  readonly #budgets: StreamBudgets
  readonly #stream: Http2Stream
  readonly #opened: BudgetedCall
  readonly #share: Share | undefined
  #waitingBytes = 0

  /** @param disconnect  the only way to close a stream whose client neither sends nor reads @throws CallError */
  constructor(budgets: StreamBudgets, { remote, identity }: Client, stream: Http2Stream, disconnect: () => void) {
    this.remote = remote
    this.identity = identity
    this.#budgets = budgets
    this.#stream = stream
    this.#opened = { remote, identity, isStalledSince: isNever, finish: disconnect }
    budgets.open.take(this.#opened, callBytes + stream.fieldBytes)
    if (!isLimited(this)) return
    this.#share = budgets.limitedCalls.take(this)
    if (this.#share !== undefined) return
    this.close()
    throw new CallError(Status.RESOURCE_EXHAUSTED, overQuota(this, 'open calls', budgets.limitedCalls.max))
  }

  isStalledSince(sinceMs: number): boolean {
    return this.#stream.listener?.isStalledSince(sinceMs) ?? true
  }

  finish(error: unknown): void {
    this.setWaiting(0)
    this.#stream.listener?.finish(error)
  }

  /** Sets the bytes that the stream holds for waiting input and work. Ends the call if they exceed the budget. */
  setWaiting(bytes: number): void {
    const more = bytes - this.#waitingBytes
    this.#waitingBytes = bytes
    if (more <= 0) return this.#budgets.waiting.release(this, -more)
    try {
      this.#budgets.waiting.take(this, more)
    } catch (error) {
      this.finish(error)
    }
  }

  close(): void {
    this.setWaiting(0)
    this.#budgets.open.release(this.#opened)
    this.#share?.change(-1)
  }
}

const isNever = (): boolean => false
