import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import type { StoreId } from '../common/ids.js'
import { sharedLevels } from '../common/labels.js'
import type { Labels } from '../common/labels.js'
import type { PdClient } from '../pd/api.js'
import type { RpcChannel } from '../transport/api.js'
import type { StoreMeta } from '../wire/messages.js'
import { StoreWindow } from './store-window.js'

export interface StorePoolOptions {
  readonly env: Env
  readonly pd: PdClient
  /** Opens a channel to an address. The pool closes the channels that it opened. */
  readonly openChannel: (address: string) => RpcChannel
  /** Called when a store is found unreachable. */
  readonly onLost: (storeId: StoreId) => void
  /** Whether PD reports a new leader for a region that this store led. */
  readonly isSucceeded: (storeId: StoreId) => Promise<boolean>
  /** The client's location, most general label first. */
  readonly labels?: Labels
}

/** How long a dial may take before the store counts as unreachable. */
const dialMsMax = 1000
/** How long an unreachable store is tried only after all the others. */
const suspectMs = 500
const doubtMs = 5_000
/** How often PD is asked whether a silent store's regions have a new leader. */
const successorPollMs = 200
/** The minimum interval between fetches of the store list, which rarely changes. */
const refreshMsMin = 200

/** The store list is fetched again after this long, because labels may have changed. */
const labelsMsMax = 60_000

interface Link {
  readonly channel: RpcChannel
  /** How many location labels the store shares with the client. */
  nearness: number
  suspectUntilMs: number
  /** Callbacks that wait for the current dial; undefined if there is none. */
  waiting: ((isUp: boolean) => void)[] | undefined
}

/** One channel per store. Addresses are fetched from PD at the start, and again when a store is unknown or has moved. */
export class StorePool {
  readonly #options: StorePoolOptions
  readonly #links = new Map<StoreId, Link>()
  readonly #windows = new Map<StoreId, StoreWindow>()
  #refresh: Promise<void> | undefined
  #refreshedAtMs = -Infinity
  #isClosed = false
  /** Callbacks of everything that waits on a timer. Closing the client stops its timers, so `close` calls these instead. */
  readonly onClose = new Set<() => void>()

  constructor(options: StorePoolOptions) { this.#options = options }

  get isClosed(): boolean { return this.#isClosed }

  /** The store's channel, if it is connected. This is the fast path. */
  ready(storeId: StoreId): RpcChannel | undefined {
    const link = this.#links.get(storeId)
    return link !== undefined && link.channel.isConnected ? link.channel : undefined
  }

  window(storeId: StoreId): StoreWindow {
    let window = this.#windows.get(storeId)
    if (window === undefined) this.#windows.set(storeId, window = new StoreWindow())
    return window
  }

  isSuspect(storeId: StoreId): boolean {
    const link = this.#links.get(storeId)
    return link !== undefined && link.suspectUntilMs > this.#options.env.clock.monotonicMs()
  }

  /**
   * Connects to a store. `done` is called asynchronously, with undefined if the store is unreachable. Writes are only sent over an
   * established connection, so a dead address never causes an unknown outcome.
   */
  connect(storeId: StoreId, done: (channel: RpcChannel | undefined) => void): void {
    const link = this.#links.get(storeId)
    if (link === undefined) {
      this.refresh().then(
        () => this.#links.has(storeId) ? this.connect(storeId, done) : done(undefined),
        () => done(undefined))
      return
    }
    const finish = (isUp: boolean): void => done(isUp && !this.#isClosed ? link.channel : undefined)
    if (link.waiting !== undefined) {
      link.waiting.push(finish)
      return
    }
    link.waiting = [finish]
    const { clock } = this.#options.env
    link.channel.send('Ping', { sentAtMs: clock.monotonicMs() }, { timeoutMs: dialMsMax }, result => {
      const waiting = link.waiting ?? []
      link.waiting = undefined
      if (result.answered) link.suspectUntilMs = 0
      else this.lost(storeId)
      for (const next of waiting) next(result.answered)
    })
  }

  /** Records that the connection broke or that the store does not respond. */
  lost(storeId: StoreId): void {
    const link = this.#links.get(storeId)
    if (link === undefined || this.#isClosed) return
    const nowMs = this.#options.env.clock.monotonicMs()
    const isNews = link.suspectUntilMs < nowMs + suspectMs / 2
    link.suspectUntilMs = nowMs + suspectMs
    // A broken connection fails all its requests at once, and only the first failure needs handling.
    if (!isNews) return
    this.#options.onLost(storeId)
    this.refresh().catch(error => ignore(error, 'the store may have moved or not; the next loss asks again'))
  }

  /** Records that a connected store does not respond. Follower reads avoid it for a while. */
  doubt(storeId: StoreId): void {
    const link = this.#links.get(storeId)
    if (link !== undefined) link.suspectUntilMs = this.#options.env.clock.monotonicMs() + doubtMs
  }

  /** How many location labels the store shares with the client; 0 if unknown. */
  nearness(storeId: StoreId): number {
    if (this.#options.env.clock.monotonicMs() - this.#refreshedAtMs > labelsMsMax) {
      this.refresh().catch(error => ignore(error, 'what was known goes on'))
    }
    return this.#links.get(storeId)?.nearness ?? 0
  }

  /** Fetches the store addresses from PD. Rejects with the errors of PdClient. */
  refresh(): Promise<void> {
    if (this.#refresh !== undefined) return this.#refresh
    const { env, pd } = this.#options
    if (env.clock.monotonicMs() - this.#refreshedAtMs < refreshMsMin) return Promise.resolve()
    this.#refreshedAtMs = env.clock.monotonicMs()
    this.#refresh = pd.getStores().then(stores => this.#take(stores)).finally(() => { this.#refresh = undefined })
    return this.#refresh
  }

  /**
   * A hung store cannot be told from a slow one. Its requests are failed only once another store leads in its place, because
   * failing them leaves their outcome unknown.
   */
  async #whenSilent(storeId: StoreId, channel: RpcChannel): Promise<void> {
    while (!this.#isClosed && channel.isSilent === true) {
      if (await this.#options.isSucceeded(storeId)) channel.breakOff?.('no response, and its regions have a new leader')
      await new Promise<void>(resolve => { this.#options.env.setTimer(successorPollMs, resolve) })
    }
  }

  close(): void {
    this.#isClosed = true
    for (const link of this.#links.values()) link.channel.close()
    this.#links.clear()
    for (const wake of [...this.onClose]) wake()
  }

  #open({ storeId, address }: StoreMeta): RpcChannel {
    const channel = this.#options.openChannel(address)
    let isLookedAfter = false
    channel.onSilent = () => {
      if (isLookedAfter) return
      isLookedAfter = true
      const look = this.#whenSilent(storeId, channel).finally(() => { isLookedAfter = false })
      look.catch(error => ignore(error, 'the next silent second asks again'))
    }
    return channel
  }

  #take(stores: readonly StoreMeta[]): void {
    if (this.#isClosed) return
    const { labels = {} } = this.#options
    const names = Object.keys(labels)
    for (const store of stores) {
      const known = this.#links.get(store.storeId)
      const nearness = sharedLevels(labels, store.labels, names)
      if (known !== undefined) known.nearness = nearness
      if (store.state === 'tombstone') {
        known?.channel.close()
        this.#links.delete(store.storeId)
      } else if (known?.channel.address !== store.address) {
        const channel = this.#open(store)
        this.#links.set(store.storeId, { channel, nearness, suspectUntilMs: 0, waiting: undefined })
        known?.channel.close()
      }
    }
  }
}
