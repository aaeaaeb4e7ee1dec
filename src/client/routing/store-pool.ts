import { ignore } from '../../common/assert.js'
import type { Env, Timer } from '../../common/env.js'
import { refusesCertificate, type DialRefusal } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { labelOf, sharedLevels, type Labels } from '../../meta/labels.js'
import type { PdClient } from '../../pd/api.js'
import { attemptOf, expecting, storeRef, type RpcChannel } from '../../transport/api.js'
import type { StoreMeta } from '../../wire/messages.js'
import { Detour, type OpenTunnel } from './detour.js'
import { Lifetime } from './lifetime.js'
import { StoreWindow } from '../flow/store-window.js'

export interface StorePoolOptions {
  readonly env: Env
  readonly pd: PdClient
  /** Opens a channel to an address. The pool closes the channels that it opened. */
  readonly openChannel: (address: string) => RpcChannel
  /** Lets the client reach a store through another one. Default: it does not. */
  readonly openTunnel?: OpenTunnel | undefined
  readonly onForwarded?: () => void
  /** Called when a store is found unreachable. */
  readonly onLost: (storeId: StoreId) => void
  /** Whether PD reports a new leader for a region that this store led. */
  readonly isSucceeded: (storeId: StoreId) => Promise<boolean>
  /** The client's location, most general label first. */
  readonly labels?: Labels
}

/** How long a dial may make no progress before the store counts as unreachable. */
const dialMsMax = 1000
/** Calls try other stores while a name is being resolved. The dial goes on. */
const pingOptions = { ...attemptOf(dialMsMax), countsLookUp: true }
/** How long an unreachable store is tried only after all the others. */
const suspectMs = 500
const doubtMs = 5_000
/** How often PD is asked whether a silent store's regions have a new leader. */
const successorPollMs = 200
/** The minimum interval between fetches of the store list, which rarely changes. */
const refreshMsMin = 200

/** The store list is fetched again after this long, because labels may have changed. */
const labelsMsMax = 60_000
/**
 * The refresh interval of the store list while reads are served from outside the client's location, where a store may have been added.
 */
const farLabelsMsMax = 3_000
/** How long a store's distance to PD is relied on. */
const pingMsMax = 5_000
/** How long PD's leader has to list the stores before a starting client takes another member's copy. */
const leaderWaitMs = 500
/** The most stores through which a detour is tried at once. */
const viasMax = 4

/** Why the client cannot use a store until an operator acts: the store refuses its certificate, or is too old. */
export interface StoreRefusal {
  readonly code: DialRefusal
  readonly address: string
  readonly reason: string
}

interface Link {
  /** Set if the last ping failed for such a reason. */
  refusal?: StoreRefusal | undefined
  readonly channel: RpcChannel
  /** How many location labels the store shares with the client. */
  nearness: number
  zone: string
  suspectUntilMs: number
  /** Until this time, reads that need the leader's confirmation avoid this store's replicas. */
  doubtUntilMs: number
  /** The store was found unreachable, and has not responded to a ping since. */
  wasLost: boolean
  detour: Detour | undefined
  /** The store's round-trip time to PD, from its last ping. Infinity: it cannot obtain timestamps. */
  pdRoundTripMs: number
  pingedAtMs: number
  /** Callbacks that wait for the current dial; undefined if there is none. */
  waiting: ((channel: RpcChannel | undefined) => void)[] | undefined
}

/** One channel per store. Addresses are fetched from PD at the start, and again when a store is unknown or has moved. */
export class StorePool {
  readonly #options: StorePoolOptions
  readonly #links = new Map<StoreId, Link>()
  readonly #windows = new Map<StoreId, StoreWindow>()
  #refresh: Promise<void> | undefined
  #refreshedAtMs = -Infinity
  #bestNearness = 0
  #isClosed = false
  /** That of the client which owns the connections. */
  readonly lifetime = new Lifetime()

  constructor(options: StorePoolOptions) {
    this.#options = options
  }

  get isClosed(): boolean {
    return this.#isClosed
  }
  get isEmpty(): boolean {
    return this.#links.size === 0
  }
  get #nowMs(): number {
    return this.#options.env.clock.monotonicMs()
  }

  /** The store's channel, if it is connected. This is the fast path. */
  ready(storeId: StoreId): RpcChannel | undefined {
    const link = this.#links.get(storeId)
    return link && (link.detour?.channel ?? (link.channel.isConnected ? link.channel : undefined))
  }

  window(storeId: StoreId): StoreWindow {
    let window = this.#windows.get(storeId)
    if (window === undefined) this.#windows.set(storeId, (window = new StoreWindow(this.#options.env)))
    return window
  }

  isSuspect(storeId: StoreId): boolean {
    const link = this.#links.get(storeId)
    return link !== undefined && link.suspectUntilMs > this.#options.env.clock.monotonicMs()
  }

  /** Whether a call that has a choice should skip a store. One that is down is dialled in the background, so that no call waits. */
  isUnfit(storeId: StoreId, isStale: boolean): boolean {
    const link = this.#links.get(storeId)
    if (link === undefined) return false
    if (!isStale && link.doubtUntilMs > this.#nowMs) return true
    const channel = this.ready(storeId)
    if (channel !== undefined) return channel.isSilent === true
    if (link.wasLost && !this.isSuspect(storeId) && link.waiting === undefined) this.connect(storeId, () => undefined)
    return link.wasLost
  }

  /** The channels to the usable stores that share at least the client's most general label. */
  localChannels(): RpcChannel[] {
    return [...this.#links].flatMap(([storeId, { nearness, channel }]) =>
      nearness > 0 && !this.isUnfit(storeId, true) ? [channel] : [],
    )
  }

  /** A store's round-trip time to PD: Infinity if it cannot obtain timestamps, and 0 until it has been pinged. */
  pdRoundTripMs(storeId: StoreId): number {
    const link = this.#links.get(storeId)
    if (link === undefined) return 0
    if (this.#nowMs - link.pingedAtMs > pingMsMax)
      this.#ping(link, this.ready(storeId) ?? link.channel, () => undefined)
    return link.pdRoundTripMs
  }

  /** Records that a store did not obtain a timestamp. */
  lacksPd(storeId: StoreId): void {
    const link = this.#links.get(storeId)
    if (link === undefined) return
    link.pdRoundTripMs = Infinity
    link.pingedAtMs = this.#nowMs
  }

  /**
   * Connects to a store. `done` is called asynchronously, with undefined if the store is unreachable. Writes are only sent over an
   * established connection, so a dead address never causes an unknown outcome.
   */
  connect(storeId: StoreId, done: (channel: RpcChannel | undefined) => void): void {
    const link = this.#links.get(storeId)
    if (link === undefined) this.#connectToNew(storeId, done)
    else if (link.waiting !== undefined) link.waiting.push(done)
    else this.#dial(storeId, link, [done])
  }

  /**
   * The channel for a caller that needs this very store. Unless it is connected and responsive, the store must respond to a ping first.
   * It also waits while the store's name is being resolved.
   */
  async reach(storeId: StoreId): Promise<RpcChannel | undefined> {
    const ready = this.ready(storeId)
    if (ready !== undefined && ready.isSilent !== true) return ready
    for (;;) {
      const channel = await new Promise<RpcChannel | undefined>(resolve => {
        this.connect(storeId, resolve)
      })
      if (channel !== undefined || this.#links.get(storeId)?.channel.isResolving !== true) return channel
    }
  }

  #connectToNew(storeId: StoreId, done: (channel: RpcChannel | undefined) => void): void {
    this.refresh().then(
      () => (this.#links.has(storeId) ? this.connect(storeId, done) : done(undefined)),
      () => done(undefined),
    )
  }

  #dial(storeId: StoreId, link: Link, waiting: NonNullable<Link['waiting']>): void {
    link.waiting = waiting
    const tunnel = link.detour?.channel
    this.#ping(link, tunnel?.isUnproven === true ? tunnel : link.channel, isUp => {
      // The waiting calls may have been served through a tunnel meanwhile.
      if (link.waiting !== waiting) return
      if (isUp) return this.#reached(link)
      link.waiting = undefined
      this.lost(storeId)
      for (const next of waiting) next(undefined)
    })
  }

  refusalOf(storeId: StoreId): StoreRefusal | undefined {
    return this.#links.get(storeId)?.refusal
  }

  /** Why PD refuses the client's certificate, as after the withdrawal of its last grant. */
  get pdRefusal(): string | undefined {
    return this.#options.pd.path?.certificateRefusal
  }

  #ping(link: Link, channel: RpcChannel, done: (isUp: boolean) => void): void {
    link.pingedAtMs = this.#nowMs
    channel.send('Ping', { sentAtMs: link.pingedAtMs }, pingOptions, response => {
      if (response.answered && response.result.ok) link.pdRoundTripMs = response.result.value.pdRoundTripMs ?? Infinity
      if (response.answered) link.refusal = undefined
      else {
        const { kind, refusal: code, reason } = response.failure
        if (code === 'TooOld' || refusesCertificate(code))
          link.refusal = { code: code!, address: link.channel.address, reason }
        // While the channel waits to dial again, a ping times out. That must not hide the refusal.
        else if (kind !== 'Timeout') link.refusal = undefined
      }
      done(response.answered)
    })
  }

  #reached(link: Link): void {
    const waiting = link.waiting ?? []
    link.waiting = undefined
    link.suspectUntilMs = 0
    link.wasLost = false
    for (const next of waiting) next(this.#isClosed ? undefined : (link.detour?.channel ?? link.channel))
  }

  /** Searches for a tunnel to a store through the other stores. */
  #goAround(link: Link): void {
    const { env, openTunnel, onForwarded = () => undefined } = this.#options
    if (openTunnel === undefined) return
    link.detour ??= new Detour({
      env,
      direct: link.channel,
      openTunnel,
      vias: () => this.#vias(link),
      onFound: () => {
        this.#reached(link)
      },
      onRequest: onForwarded,
    })
    link.detour.search()
  }

  /** Stores in random order, from as many zones as possible, because partitions usually separate zones. */
  #vias(target: Link): string[] {
    const others = [...this.#links.values()].filter(
      link => link !== target && (link.channel.isConnected || link.suspectUntilMs <= this.#nowMs),
    )
    const turns = new Map<string, number>()
    return others
      .map(link => ({ link, rank: this.#options.env.random.float() }))
      .sort((left, right) => left.rank - right.rank)
      .map(({ link: { zone, channel } }) => ({ channel, turn: turns.set(zone, (turns.get(zone) ?? 0) + 1).get(zone)! }))
      .sort((left, right) => left.turn - right.turn)
      .slice(0, viasMax)
      .map(({ channel }) => channel.address)
  }

  /** Records that the connection broke or that the store does not respond. */
  lost(storeId: StoreId): void {
    const link = this.#links.get(storeId)
    if (link === undefined || this.#isClosed || link.detour?.channel !== undefined) return
    link.wasLost = true
    this.#goAround(link)
    const nowMs = this.#options.env.clock.monotonicMs()
    const isNews = link.suspectUntilMs < nowMs + suspectMs / 2
    link.suspectUntilMs = nowMs + suspectMs
    // A broken connection fails all its requests at once, and only the first failure needs handling.
    if (!isNews) return
    this.#options.onLost(storeId)
    this.refresh().catch(error => ignore(error, 'the store may have moved or not; the next loss asks again'))
  }

  /** Records that a connected store is slow to serve a replica read, perhaps because it cannot reach the leader. */
  doubt(storeId: StoreId): void {
    const link = this.#links.get(storeId)
    if (link !== undefined) link.doubtUntilMs = this.#nowMs + doubtMs
  }

  /** How many location labels the store shares with the client; 0 if unknown. */
  nearness(storeId: StoreId): number {
    if (this.#options.env.clock.monotonicMs() - this.#refreshedAtMs > labelsMsMax) {
      this.refresh().catch(error => ignore(error, 'what was known goes on'))
    }
    return this.#links.get(storeId)?.nearness ?? 0
  }

  /** Whether any store is nearer to the client than this one. */
  hasNearer(storeId: StoreId): boolean {
    const nearness = this.#links.get(storeId)?.nearness ?? 0
    if (
      this.#nowMs - this.#refreshedAtMs > farLabelsMsMax &&
      nearness < Object.keys(this.#options.labels ?? {}).length
    ) {
      this.refresh().catch(error => ignore(error, 'the known stores stay in use'))
    }
    return nearness < this.#bestNearness
  }

  /** Fetches the store addresses from PD. Rejects with the errors of PdClient. */
  refresh(): Promise<void> {
    if (this.#refresh !== undefined) return this.#refresh
    const { env } = this.#options
    if (env.clock.monotonicMs() - this.#refreshedAtMs < refreshMsMin) return Promise.resolve()
    this.#refreshedAtMs = env.clock.monotonicMs()
    this.#refresh = this.#fetchStores()
      .then(stores => this.#take(stores))
      .finally(() => {
        this.#refresh = undefined
      })
    return this.#refresh
  }

  /** Fetches the store list. A new client with labels falls back to any PD member, so it can do stale reads without PD's leader. */
  #fetchStores(): Promise<readonly StoreMeta[]> {
    const {
      env,
      pd,
      pd: { path },
      labels = {},
    } = this.#options
    if (!this.isEmpty || path === undefined || Object.keys(labels).length === 0) return pd.getStores()
    let timer: Timer | undefined
    const fromMember = new Promise<readonly StoreMeta[]>(resolve => {
      const later = (): void => {
        timer = env.setTimer(leaderWaitMs, () => {
          void path.storesOfAnyMember().then(stores => {
            if (stores !== undefined) resolve(stores)
            else if (timer !== undefined) later()
          })
        })
      }
      later()
    })
    return Promise.race([pd.getStores(), fromMember]).finally(() => {
      timer?.cancel()
      timer = undefined
    })
  }

  /**
   * A hung store cannot be told from a slow one. Its requests are failed only once another store leads in its place, because
   * failing them leaves their outcome unknown.
   */
  async #whenSilent(storeId: StoreId, channel: RpcChannel): Promise<void> {
    const isSilent = (): boolean => !this.#isClosed && channel.isSilent === true
    while (isSilent()) {
      // The store may respond while PD is asked, and the new leader may come from an ordinary transfer.
      if ((await this.#options.isSucceeded(storeId)) && isSilent())
        channel.breakOff?.('no response, and its regions have a new leader')
      await new Promise<void>(resolve => {
        this.#options.env.setTimer(successorPollMs, resolve)
      })
    }
  }

  close(): void {
    this.#isClosed = true
    for (const link of this.#links.values()) closeLink(link)
    this.#links.clear()
    this.lifetime.close()
  }

  #open({ storeId, address }: StoreMeta): RpcChannel {
    const channel = expecting(storeRef(storeId), this.#options.openChannel(address))
    let isMonitored = false
    channel.onSilent = () => {
      const link = this.#links.get(storeId)
      if (link !== undefined) this.#goAround(link)
      if (isMonitored) return
      isMonitored = true
      const check = this.#whenSilent(storeId, channel).finally(() => {
        isMonitored = false
      })
      check.catch(error => ignore(error, 'the next silent second asks again'))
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
      const zone = labelOf(store.labels, 'zone')
      if (known !== undefined) Object.assign(known, { nearness, zone })
      if (store.state === 'tombstone') {
        if (known !== undefined) closeLink(known)
        this.#links.delete(store.storeId)
      } else if (known?.channel.address !== store.address) {
        const channel = this.#open(store)
        this.#links.set(store.storeId, {
          channel,
          nearness,
          zone,
          suspectUntilMs: 0,
          doubtUntilMs: 0,
          wasLost: false,
          detour: undefined,
          pdRoundTripMs: 0,
          pingedAtMs: -Infinity,
          waiting: undefined,
        })
        if (known !== undefined) closeLink(known)
      }
    }
    this.#bestNearness = [...this.#links.values()].reduce((best, { nearness }) => Math.max(best, nearness), 0)
  }
}

function closeLink({ channel, detour }: Link): void {
  detour?.close()
  channel.close()
}
