import type { LogIndex } from '../../common/ids.js'
import { markOf } from '../../common/led-regions.js'
import type { LedSummary } from '../../common/led-regions.js'
import type { PeerRef } from '../../common/region.js'
import type { ReceivedOperator, RegionBeat } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import { downPeersOf, hasDownPeers, pendingPeersOf } from '../peer/followers.js'
import type { Peer } from '../peer/peer.js'
import { bytesOf, sizeOf } from '../split/region-size.js'
import type { StoreShared } from '../shared.js'

/** PD balances what is asked this share (one in …) of what makes a region be cut. */
const busyShare = 30

/** Replicas whose size is measured anew with one report, and the share (one in …) by which it must differ to be told. */
const measuredPerReport = 512
const sizeShare = 8
/** Regions that a new leader of PD hears of with each report, although it seems to know them. */
export const retoldPerReport = 64

interface BeatEvents {
  /** Of a snapshot under way. */
  snapshotBytesTo(peer: Peer, to: PeerRef): number
  /** PD answers with a wish. */
  onOperator(operator: ReceivedOperator): void
}

/** What PD heard last of a region, and what was visible then. */
interface Told {
  readonly beat: RegionBeat
  readonly visibleIndex: LogIndex
  readonly atMs: number
  /** Of the whole engine, when the region's size was last found to be right; 'resized': it is not. */
  measuredAt: number | 'resized'
}

/**
 * Tells PD of the regions that this store leads: at once those that have changed, and now and then a digest of all. Where nothing
 * happens nothing is said, as long as PD answers that it knows the same; a PD that does not hears of all of them.
 */
export class RegionBeats {
  readonly #shared: StoreShared
  readonly #events: BeatEvents
  readonly #due = new Set<Peer>()
  readonly #told = new WeakMap<Peer, Told>()
  #lap: Iterator<Peer, undefined> | undefined
  #isBeatScheduled = false
  #isReportDue = false
  #hasReported = false
  /** The latest news last. */
  #toRetell: Peer[] = []

  constructor(shared: StoreShared, events: BeatEvents) {
    this.#shared = shared
    this.#events = events
  }

  /** Something that PD knows of this region has changed. */
  changed(peer: Peer): void {
    if (!peer.isLeader) return
    this.#due.add(peer)
    if (this.#isBeatScheduled) return
    this.#isBeatScheduled = true
    this.#shared.env.defer(() => { this.#shared.guarded(this.#beat) })
  }

  /** What has changed without a word, and the digest. */
  report(): void {
    this.#measureSome()
    const now = this.#shared.env.clock.monotonicMs()
    for (const peer of this.#shared.peers.values()) if (peer.isLeader && this.#newsless(peer, now) === undefined) this.#due.add(peer)
    this.#hasReported = true
    this.#retellSome()
  }

  /**
   * A new leader of PD has inherited what the old one knew, but for the latest news: those go at once, then the digest. The rest follows
   * by and by, for what no digest covers. If all stores told all, a large cluster would keep it from serving.
   */
  retell(): void {
    // A digest says that this is all, which a store that has just started does not know.
    if (!this.#hasReported) return this.#tellAll()
    const toldAtMs = (peer: Peer): number => this.#told.get(peer)?.atMs ?? 0
    this.#toRetell = [...this.#shared.peers.values()].filter(peer => peer.isLeader).sort((left, right) => toldAtMs(left) - toldAtMs(right))
    this.#retellSome()
  }

  #retellSome(): void {
    for (const peer of this.#toRetell.splice(-retoldPerReport)) this.#due.add(peer)
    this.#isReportDue = true
    if (!this.#isBeatScheduled) this.#beat()
  }

  /** Compactions change the sizes of regions to which nobody writes. */
  #measureSome(): void {
    const { engine, peers } = this.#shared
    const { diskBytes } = engine.stats()
    this.#lap ??= peers.values()
    for (let left = measuredPerReport; left > 0;) {
      const peer = this.#lap.next().value
      if (peer === undefined) {
        this.#lap = undefined
        return
      }
      const told = peer.isLeader ? this.#told.get(peer) : undefined
      if (told === undefined || told.measuredAt === diskBytes || told.visibleIndex !== peer.state?.visibleIndex) continue
      left--
      const { region, approximateBytes } = told.beat
      told.measuredAt = Math.abs(bytesOf(engine, region) - approximateBytes) * sizeShare > approximateBytes ? 'resized' : diskBytes
    }
  }

  /** PD may know nothing of us: it hears all that we would tell now, and what it was told of those that have been silent. */
  #tellAll(): void {
    this.#toRetell = []
    for (const peer of this.#shared.peers.values()) if (peer.isLeader) this.#due.add(peer)
    if (!this.#isBeatScheduled) this.#beat()
  }

  /** @returns what was told last, where that is still all there is to say */
  #newsless(peer: Peer, now: number): RegionBeat | undefined {
    const told = this.#told.get(peer)
    if (told === undefined || told.measuredAt === 'resized' || told.visibleIndex !== peer.state?.visibleIndex) return undefined
    const { region, term, downPeers, pendingPeers, unknownOperator } = told.beat
    if (region !== peer.region || term !== peer.node.term) return undefined
    // PD watches how these get on.
    const isWatched = downPeers.length > 0 || pendingPeers.length > 0 || region.peers.some(one => one.role !== 'voter')
    const isBusy = (peer.load?.perSecond ?? 0) > this.#shared.config.splitRequestsMin / busyShare
    return isWatched || isBusy || unknownOperator || peer.hasUnknownWish || hasDownPeers(peer, now) ? undefined : told.beat
  }

  readonly #led = (): LedSummary => {
    let count = 0
    let digest = 0
    for (const peer of this.#shared.peers.values()) {
      const beat = this.#told.get(peer)?.beat
      if (beat === undefined || !peer.isLeader || beat.term !== peer.node.term) continue
      count++
      digest ^= markOf(beat.region.regionId, beat.region.epoch, beat.leader.peerId, beat.term)
    }
    return { count, digest: digest >>> 0 }
  }

  /** Some at a time: each asks the engine how much the region holds, and others have work, too. */
  readonly #beat = (): void => {
    const beats: RegionBeat[] = []
    let looked = 0
    for (const peer of this.#due) {
      if (looked++ === storeLimits.beatsPerTurn) break
      this.#due.delete(peer)
      const beat = this.#beatOf(peer)
      if (beat !== undefined) beats.push(beat)
    }
    this.#isBeatScheduled = this.#due.size > 0
    if (this.#isBeatScheduled) this.#shared.later(1, this.#beat)
    const isReport = this.#isReportDue && !this.#isBeatScheduled
    if (isReport) this.#isReportDue = false
    if (beats.length === 0 && !isReport) return
    this.#shared.deps.pd.regionHeartbeat(beats, (operators, isKnown) => {
      this.#shared.guarded(() => {
        for (const operator of operators) this.#events.onOperator(operator)
        if (isKnown === false) this.#tellAll()
      })
    }, isReport ? this.#led : undefined)
  }

  #beatOf(peer: Peer): RegionBeat | undefined {
    const { region, state } = peer
    // A leader that has not applied an entry of its own may tell of a shape that is long gone.
    if (peer.isRemoved || !peer.isLeader || region === undefined || state?.visibleTerm !== peer.node.term) return undefined
    const now = this.#shared.env.clock.monotonicMs()
    const known = this.#newsless(peer, now)
    if (known !== undefined) return known
    const pendingPeers = pendingPeersOf(peer)
    peer.hasPendingReplicas = pendingPeers.length > 0
    this.#shared.timetable.plan(peer)
    const unknownOperator = peer.hasUnknownWish
    peer.hasUnknownWish = false
    const size = sizeOf(this.#shared.engine, region)
    const beat: RegionBeat = {
      region, leader: peer.self, term: peer.node.term, downPeers: downPeersOf(peer, now), pendingPeers,
      approximateBytes: size.bytes, approximateKeys: size.keys,
      pendingProgress: this.#progressOf(peer, pendingPeers), unknownOperator, requestsPerSecond: peer.load?.perSecond ?? 0,
    }
    this.#told.set(peer, { beat, visibleIndex: state.visibleIndex, atMs: now, measuredAt: 0 })
    return beat
  }

  #progressOf(peer: Peer, pending: readonly PeerRef[]): number {
    if (pending.length === 0) return 0
    const { progress } = peer.node.status()
    return pending.reduce((sum, one) => sum + (progress.get(one.peerId)?.match ?? 0) + this.#events.snapshotBytesTo(peer, one), 0)
  }
}
