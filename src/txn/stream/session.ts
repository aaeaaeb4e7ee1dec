import { failed, reportException } from '../../common/containment.js'
import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import { knob, type KnobValues } from '../../common/knobs.js'
import type { ChangeConsumer, ChangeSession, ConsumerKind, StreamError, SubscribeRequest, Subscription } from './api.js'
import type { Owner, RegionSubscription } from './subscription.js'

export const sessionKnobs = {
  /** The value reads in flight for one session. */
  readsMax: knob('txn.stream.session-reads', { usual: 4, least: 1 }),
  /** The changes that a session delivers in one iteration of the event loop. */
  turnChangesMax: knob('txn.stream.turn-changes', { usual: 1_024, least: 1 }),
  turnBytesMax: knob('txn.stream.turn-bytes', { usual: 2 << 20, least: 1 }),
  /** The number of a session's subscriptions that may each hold a page of their scan. */
  pagesMax: knob('txn.stream.session-pages', { usual: 8, least: 1 }),
}

type Due = Map<Ts, RegionSubscription[]>

/** The store's part in a session. */
export interface SessionHost {
  readonly env: Env
  readonly limits: KnobValues<typeof sessionKnobs>
  /** Creates a subscription, or refuses it. */
  admit(owner: Session, request: SubscribeRequest, tag: unknown): RegionSubscription | StreamError
  release(subscription: RegionSubscription): void
  onCaughtUp(subscription: RegionSubscription): void
  /** A session's memory has changed. */
  onBytes(added: number): void
  isOutOfMemory(): boolean
  onClosed(session: Session): void
}

/**
 * Delivers the events of one consumer's subscriptions, in turn, while the consumer accepts them.
 *
 * Commits arrive inside the store's turn, where they are only queued. Delivery runs later, so that neither the consumer's work nor an
 * exception delays or stops the store. That includes the assertions about what is sent: if one fails, the session's subscriptions end
 * with an error, and the consumer subscribes again from its last resolved timestamp.
 */
export class Session implements ChangeSession<unknown>, Owner {
  readonly name: string
  readonly kind: ConsumerKind
  readonly subscriptions = new Set<RegionSubscription>()
  bytes = 0
  isPaused = false
  readonly #host: SessionHost
  readonly #consumer: ChangeConsumer<unknown>
  /** The subscriptions that may have something to deliver. */
  readonly #ready = new Set<RegionSubscription>()
  /** The subscriptions whose changes wait for one of the session's reads to end. */
  readonly #unread = new Set<RegionSubscription>()
  /**
   * The subscriptions whose progress a pause has withheld. It goes first, or a consumer that pauses after all changes
   * would get none.
   */
  readonly #owed = new Set<RegionSubscription>()
  /** The subscriptions that are reading or delivering a page, and those that wait for their turn to. */
  readonly #paging = new Set<RegionSubscription>()
  readonly #parked = new Set<RegionSubscription>()
  /** The errors that have not been delivered. Closing the subscription withdraws its error. */
  readonly #errors = new Map<Subscription<unknown>, StreamError>()
  #reads = 0
  #isScheduled = false
  #isClosed = false

  constructor(host: SessionHost, name: string, kind: ConsumerKind, consumer: ChangeConsumer<unknown>) {
    this.#host = host
    this.name = name
    this.kind = kind
    this.#consumer = consumer
  }

  get isOutOfMemory(): boolean {
    return this.#host.isOutOfMemory()
  }

  subscribe(request: SubscribeRequest, tag: unknown): Subscription<unknown> {
    const refused = { tag, regionId: request.regionId, close: () => this.withdrawError(refused) }
    if (this.#isClosed) return refused
    const admitted = this.#host.admit(this, request, tag)
    if ('kind' in admitted) {
      this.#report(refused, admitted)
      return refused
    }
    this.subscriptions.add(admitted)
    admitted.begin()
    return admitted
  }

  pause(): void {
    this.isPaused = true
  }

  resume(): void {
    if (!this.isPaused) return
    this.isPaused = false
    this.#unpark()
    this.flushSoon()
  }

  close(): void {
    this.#isClosed = true
    for (const subscription of this.subscriptions) subscription.close()
    this.#errors.clear()
    this.#host.onClosed(this)
  }

  // --- calls from the subscriptions ------------------------------------------------------------------------------------

  onReady(subscription: RegionSubscription, isUrgent: boolean): void {
    if (subscription.isEnded) return
    this.#ready.add(subscription)
    if (isUrgent) this.flushSoon()
  }

  onBytes(added: number): void {
    this.bytes += added
    this.#host.onBytes(added)
  }

  admitsPage(subscription: RegionSubscription): boolean {
    this.#paging.delete(subscription)
    const isAdmitted = !this.isPaused && this.#paging.size < this.#host.limits.pagesMax
    if (isAdmitted) this.#paging.add(subscription)
    else this.#parked.add(subscription)
    return isAdmitted
  }

  /** Requests pages for as many waiting subscriptions as have room. */
  #unpark(): void {
    for (const one of this.#paging) if (one.isEnded || !one.queue.isPaging) this.#paging.delete(one)
    let room = this.isPaused ? 0 : this.#host.limits.pagesMax - this.#paging.size
    for (const subscription of this.#parked) {
      if (room-- <= 0) return
      this.#parked.delete(subscription)
      subscription.requestPage()
    }
  }

  onEnded(subscription: RegionSubscription, error: StreamError | undefined): void {
    this.subscriptions.delete(subscription)
    this.#ready.delete(subscription)
    this.#unread.delete(subscription)
    this.#owed.delete(subscription)
    this.#parked.delete(subscription)
    this.#host.release(subscription)
    if (error !== undefined) this.#report(subscription, error)
  }

  withdrawError(subscription: Subscription<unknown>): void {
    this.#errors.delete(subscription)
  }

  #report(subscription: Subscription<unknown>, error: StreamError): void {
    this.#errors.set(subscription, error)
    this.flushSoon()
  }

  // --- delivery --------------------------------------------------------------------------------------------------------

  flushSoon(): void {
    if (this.#isScheduled || (this.isPaused && this.#errors.size === 0)) return
    this.#isScheduled = true
    this.#host.env.defer(this.#flush)
  }

  readonly #flush = (): void => {
    this.#isScheduled = false
    try {
      for (const [subscription, error] of [...this.#errors])
        if (this.#errors.delete(subscription)) this.#consumer.onError(subscription, error)
      if (!this.isPaused && this.#owed.size > 0) this.#deliverOwed()
      if (!this.isPaused) this.#deliver()
    } catch (thrown) {
      // The consumer may have lost an event, so none of its subscriptions can go on.
      const error = failed(reportException(this.#host.env, thrown))
      for (const subscription of this.subscriptions) {
        subscription.mayHaveLostEvent = true
        subscription.stop({ kind: 'region', error })
      }
      this.flushSoon()
    }
    this.#unpark()
  }

  #deliverOwed(): void {
    const due: Due = new Map()
    for (const subscription of [...this.#owed]) {
      if (this.isPaused) break
      this.#owed.delete(subscription)
      if (subscription.verify()) this.#deliverProgress(subscription, due)
    }
    for (const [ts, subscriptions] of due) this.#deliverResolved(ts, subscriptions)
  }

  #deliver(): void {
    const due: Due = new Map()
    const again = new Set<RegionSubscription>()
    const { readsMax, turnChangesMax, turnBytesMax } = this.#host.limits
    const budget = { changes: turnChangesMax, bytes: turnBytesMax }
    const isSpent = (): boolean => this.isPaused || budget.changes <= 0 || budget.bytes <= 0
    const visit = (subscription: RegionSubscription): void => {
      this.#ready.delete(subscription)
      this.#unread.delete(subscription)
      if (!subscription.charged(() => this.#deliverChanges(subscription, budget))) return
      this.#deliverProgress(subscription, due)
      if (this.isPaused || (subscription.queue.length > 0 && !subscription.isReading)) again.add(subscription)
    }
    for (const subscription of this.#unread) {
      if (isSpent() || this.#reads >= readsMax) break
      visit(subscription)
    }
    for (const subscription of this.#ready) {
      if (isSpent()) break
      visit(subscription)
    }
    for (const subscription of again) {
      if (this.isPaused || this.#reads < readsMax) this.onReady(subscription, false)
      else if (!subscription.isEnded) this.#unread.add(subscription)
    }
    for (const [ts, subscriptions] of due) this.#deliverResolved(ts, subscriptions)
    if (this.#ready.size > 0 || (this.#unread.size > 0 && this.#reads < readsMax)) this.flushSoon()
  }

  #mayRead({ isReading, queue }: RegionSubscription): boolean {
    return !isReading && queue.length > 0 && this.#reads < this.#host.limits.readsMax
  }

  /** Delivers one batch, if it can be read at once. @returns whether the subscription goes on */
  #deliverChanges(subscription: RegionSubscription, budget: { changes: number; bytes: number }): boolean {
    if (!subscription.verify()) return false
    if (!subscription.hasBatch && this.#mayRead(subscription)) {
      let isLater = false
      this.#reads++
      subscription.readBatch(() => {
        this.#reads--
        if (!isLater) return
        this.onReady(subscription, true)
        this.flushSoon()
      })
      isLater = true
    }
    if (subscription.hasBatch) {
      const { changes, count, bytes } = subscription.takeBatch()
      budget.changes -= count
      budget.bytes -= bytes
      if (changes.length > 0) this.#consumer.onChanges(subscription, changes)
    }
    return !subscription.isEnded
  }

  /** Reports the end of the first scan, and bulk writes. Adds the subscription's next resolved timestamp to `due`. */
  #deliverProgress(subscription: RegionSubscription, due: Due): void {
    const mayDeliver = (): boolean => !this.isPaused && !subscription.isEnded
    for (const write of mayDeliver() ? subscription.takeBulkWrites() : [])
      if (!subscription.isEnded) this.#consumer.onBulkWrite?.(subscription, write)
    if (!subscription.isCaughtUp && subscription.queue.hasScanned && mayDeliver()) {
      subscription.isCaughtUp = true
      this.#host.onCaughtUp(subscription)
      this.#consumer.onCaughtUp(subscription)
    }
    if (subscription.isEnded) return
    if (this.isPaused) return void this.#owed.add(subscription)
    const ts = subscription.isCaughtUp ? subscription.dueTs() : undefined
    if (ts !== undefined && due.get(ts)?.push(subscription) === undefined) due.set(ts, [subscription])
  }

  #deliverResolved(ts: Ts, all: readonly RegionSubscription[]): void {
    const subscriptions = all.filter(({ isEnded, position }) => !isEnded && position < ts)
    for (const subscription of subscriptions) {
      if (this.isPaused) this.#owed.add(subscription)
      else subscription.advanceTo(ts)
    }
    if (!this.isPaused && subscriptions.length > 0) this.#consumer.onResolved(ts, subscriptions)
  }
}
