import type { LogIndex } from '../../common/ids.js'
import { markOf } from '../../meta/led-regions.js'
import type { LedSummary } from '../../meta/led-regions.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { KnobValues } from '../../common/knobs.js'
import type { ReceivedOperator, RegionBeat } from '../../wire/messages.js'
import { downPeersOf, hasDownPeers, pendingPeersOf } from '../peer/followers.js'
import type { Peer } from '../peer/peer.js'
import { bytesOf, sizeOf } from '../split/region-size.js'
import type { StoreShared } from '../shared.js'

const knobs = {
  /** Region heartbeats built per turn. */
  perTurn: knob('store.heartbeats.per-turn', { usual: 128, least: 1 }),
  /** The regions whose size is measured again per report. */
  measuredPerReport: knob('store.heartbeats.measured', { usual: 512, least: 1 }),
}

type Shared = Pick<StoreShared, 'config' | 'deps' | 'engine' | 'env' | 'guarded' | 'later' | 'peers' | 'timetable'>

/** A region counts as busy, and is reported for load balancing, at 1/n of the request rate that triggers a split. */
const busyShare = 30

/** The relative change (1/n) of a region's size that is reported to PD. */
const sizeShare = 8
/** Regions that are resent to a new PD leader with each report, even if the digest matches. */
export const resentPerReport = 64

interface HeartbeatEvents {
  /** The bytes sent so far of a snapshot to this peer. */
  snapshotBytesTo(peer: Peer, to: PeerRef): number
  /** Called for each operator in PD's response. */
  onOperator(operator: ReceivedOperator): void
}

/** The last heartbeat sent for a region, and the visible index at that time. */
interface Reported {
  readonly heartbeat: RegionBeat
  readonly visibleIndex: LogIndex
  readonly atMs: number
  /** The engine's disk size when the region's size was last confirmed, or 'resized' if the reported size is out of date. */
  measuredAt: number | 'resized'
}

/**
 * Sends heartbeats for the regions that this store leads: at once for those that change, and periodically a digest of all. Idle
 * regions send nothing as long as PD confirms the digest. If it does not, all regions are sent.
 */
export class RegionHeartbeats {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #events: HeartbeatEvents
  readonly #due = new Set<Peer>()
  readonly #reported = new WeakMap<Peer, Reported>()
  #lap: Iterator<Peer, undefined> | undefined
  #isSendScheduled = false
  #isReportDue = false
  #hasReported = false
  /** The regions still to be resent to a new PD leader. The most recently reported are last, and are sent first. */
  #toResend: Peer[] = []

  constructor(shared: Shared, events: HeartbeatEvents) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#events = events
  }

  /** Schedules a heartbeat, because state that PD tracks for this region has changed. */
  changed(peer: Peer): void {
    if (!peer.isLeader) return
    this.#due.add(peer)
    if (this.#isSendScheduled) return
    this.#isSendScheduled = true
    this.#shared.env.defer(() => {
      this.#shared.guarded(this.#send)
    })
  }

  /** The periodic report: heartbeats for the regions that changed without calling `changed`, followed by the digest. */
  report(): void {
    this.#measureSome()
    const now = this.#shared.env.clock.monotonicMs()
    for (const peer of this.#shared.peers.values())
      if (peer.isLeader && this.#ifUnchanged(peer, now) === undefined) this.#due.add(peer)
    this.#hasReported = true
    this.#retellSome()
  }

  /**
   * Resends regions to a new PD leader, which has its predecessor's state except for the latest changes. The most recent
   * heartbeats are sent at once, then the digest. The rest follow gradually, for the fields that the digest does not cover. If
   * all stores resent everything at once, a large cluster would overload PD.
   */
  resend(): void {
    // A digest claims to cover all of the store's leaders, which a store that has just started does not know yet.
    if (!this.#hasReported) return this.#reportAll()
    const reportedAtMs = (peer: Peer): number => this.#reported.get(peer)?.atMs ?? 0
    this.#toResend = [...this.#shared.peers.values()]
      .filter(peer => peer.isLeader)
      .sort((left, right) => reportedAtMs(left) - reportedAtMs(right))
    this.#retellSome()
  }

  #retellSome(): void {
    for (const peer of this.#toResend.splice(-resentPerReport)) this.#due.add(peer)
    this.#isReportDue = true
    if (!this.#isSendScheduled) this.#send()
  }

  /** Measures the next few regions again, because compactions change the size of regions that get no writes. */
  #measureSome(): void {
    const { engine, peers } = this.#shared
    const { diskBytes } = engine.stats()
    this.#lap ??= peers.values()
    for (let left = this.#limits.measuredPerReport; left > 0; ) {
      const peer = this.#lap.next().value
      if (peer === undefined) {
        this.#lap = undefined
        return
      }
      const reported = peer.isLeader ? this.#reported.get(peer) : undefined
      if (
        reported === undefined ||
        reported.measuredAt === diskBytes ||
        reported.visibleIndex !== peer.state?.visibleIndex
      )
        continue
      left--
      const { region, approximateBytes } = reported.heartbeat
      reported.measuredAt =
        Math.abs(bytesOf(engine, region) - approximateBytes) * sizeShare > approximateBytes ? 'resized' : diskBytes
    }
  }

  /** Sends a heartbeat for every region, because PD may know none. Unchanged regions repeat their last heartbeat. */
  #reportAll(): void {
    this.#toResend = []
    for (const peer of this.#shared.peers.values()) if (peer.isLeader) this.#due.add(peer)
    if (!this.#isSendScheduled) this.#send()
  }

  /** @returns the region's last heartbeat if it is still up to date */
  #ifUnchanged(peer: Peer, now: number): RegionBeat | undefined {
    const reported = this.#reported.get(peer)
    if (
      reported === undefined ||
      reported.measuredAt === 'resized' ||
      reported.visibleIndex !== peer.state?.visibleIndex
    )
      return undefined
    const { region, term, downPeers, pendingPeers, unknownOperator } = reported.heartbeat
    if (region !== peer.region || term !== peer.node.term) return undefined
    // Always send heartbeats for a region with down, pending or non-voting peers, because PD tracks their progress.
    const isWatched = downPeers.length > 0 || pendingPeers.length > 0 || region.peers.some(one => one.role !== 'voter')
    const isBusy = (peer.load?.perSecond ?? 0) > this.#shared.config.splitRequestsMin / busyShare
    return isWatched || isBusy || unknownOperator || peer.hasUnknownOperator || hasDownPeers(peer, now)
      ? undefined
      : reported.heartbeat
  }

  readonly #led = (): LedSummary => {
    let count = 0
    let digest = 0
    for (const peer of this.#shared.peers.values()) {
      const heartbeat = this.#reported.get(peer)?.heartbeat
      if (heartbeat === undefined || !peer.isLeader || heartbeat.term !== peer.node.term) continue
      count++
      digest ^= markOf(heartbeat.region.regionId, heartbeat.region.epoch, heartbeat.leader.peerId, heartbeat.term)
    }
    return { count, digest: digest >>> 0 }
  }

  /** Sends a limited number of heartbeats per turn, because each needs a size estimate from the engine. */
  readonly #send = (): void => {
    const beats: RegionBeat[] = []
    let checked = 0
    for (const peer of this.#due) {
      if (checked++ === this.#limits.perTurn) break
      this.#due.delete(peer)
      const heartbeat = this.#heartbeatOf(peer)
      if (heartbeat !== undefined) beats.push(heartbeat)
    }
    this.#isSendScheduled = this.#due.size > 0
    if (this.#isSendScheduled) this.#shared.later(1, this.#send)
    const isReport = this.#isReportDue && !this.#isSendScheduled
    if (isReport) this.#isReportDue = false
    if (beats.length === 0 && !isReport) return
    this.#shared.deps.pd.regionHeartbeat(
      beats,
      (operators, isKnown) => {
        this.#shared.guarded(() => {
          for (const operator of operators) this.#events.onOperator(operator)
          if (isKnown === false) this.#reportAll()
        })
      },
      isReport ? this.#led : undefined,
    )
  }

  #heartbeatOf(peer: Peer): RegionBeat | undefined {
    const { region, state } = peer
    // A leader that has not applied an entry of its own term may report an outdated region.
    if (!peer.isLiveLeader || region === undefined || state?.visibleTerm !== peer.node.term) return undefined
    const now = this.#shared.env.clock.monotonicMs()
    const known = this.#ifUnchanged(peer, now)
    if (known !== undefined) return known
    const pendingPeers = pendingPeersOf(peer)
    const unknownOperator = peer.hasUnknownOperator
    peer.onReportedToPd(pendingPeers.length > 0)
    this.#shared.timetable.plan(peer)
    const size = sizeOf(this.#shared.engine, region)
    const heartbeat: RegionBeat = {
      region,
      leader: peer.self,
      term: peer.node.term,
      downPeers: downPeersOf(peer, now),
      pendingPeers,
      approximateBytes: size.bytes,
      approximateKeys: size.keys,
      pendingProgress: this.#progressOf(peer, pendingPeers),
      unknownOperator,
      requestsPerSecond: peer.load?.perSecond ?? 0,
    }
    this.#reported.set(peer, { heartbeat, visibleIndex: state.visibleIndex, atMs: now, measuredAt: 0 })
    return heartbeat
  }

  #progressOf(peer: Peer, pending: readonly PeerRef[]): number {
    if (pending.length === 0) return 0
    const { progress } = peer.node.status()
    return pending.reduce(
      (sum, one) => sum + (progress.get(one.peerId)?.match ?? 0) + this.#events.snapshotBytesTo(peer, one),
      0,
    )
  }
}
