import type { LogIndex } from '../../common/ids.js'
import { markOf, type LedSummary } from '../../meta/led-regions.js'
import { damagedDownSeconds, type PeerRef } from '../../common/cluster/region.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { ReceivedOperator, RegionBeat } from '../../wire/messages.js'
import { downPeersOf, hasDownPeers, pendingPeersOf } from '../leadership/followers.js'
import type { Peer } from '../replica/peer.js'
import type { LeaderSizes } from '../split/leader-sizes.js'
import { busyPerSecond } from '../replica/region-load.js'
import type { RegionSize } from '../context/region-size.js'
import type { StoreShared } from '../context/shared.js'
import { MismatchSearch } from './mismatch-search.js'

const knobs = {
  /** Region heartbeats built per turn. */
  perTurn: knob('store.heartbeats.per-turn', { usual: 128, least: 1 }),
  /** The regions whose size is checked per report. */
  measuredPerReport: knob('store.heartbeats.measured', { usual: 512, least: 1 }),
}

type Shared = Pick<StoreShared, 'config' | 'deps' | 'engine' | 'env' | 'guarded' | 'later' | 'peers' | 'timetable'>

/** The relative change (1/n) of a region's size that is reported to PD. */
const sizeShare = 8
/** Regions that are resent to a new PD leader with each report, even if the digest matches. */
export const resentPerReport = 64
/** Regions with routine news that are sent with each report, and as many again with a replica that is down. */
export const routinePerReport = 64
/** Writes change the size of a small region by any share, so they count only from 1/n of the split size on. */
const writtenSizeShare = 256
/** How long the periodic report waits for new sizes. Those that come later get a heartbeat of their own, if they differ enough. */
const sizeWaitMs = 100

/**
 * How a region differs from its last heartbeat. Routine news can wait: a size that has hardly changed, or that the same replicas are still
 * down or lagging.
 */
type News = 'none' | 'routine' | 'important'

/**
 * Chooses the routine news of one report: what has waited longest. Regions with a replica that is down take turns among themselves,
 * because PD replaces such a replica only once it hears how long it has been down.
 */
export function routineInTurn<T extends { readonly atMs: number; readonly hasDown: boolean }>(all: readonly T[]): T[] {
  const sorted = [...all].sort((left, right) => left.atMs - right.atMs)
  return [true, false].flatMap(hasDown => sorted.filter(one => one.hasDown === hasDown).slice(0, routinePerReport))
}

const areSamePeers = (left: readonly PeerRef[], right: readonly PeerRef[]): boolean =>
  left.length === right.length && left.every(({ peerId }, at) => peerId === right[at]!.peerId)

const areSameDown = (left: RegionBeat['downPeers'], right: RegionBeat['downPeers']): boolean =>
  left.length === right.length &&
  left.every(({ peer, downSeconds }, at) => {
    const other = right[at]!
    const isDamaged = downSeconds === damagedDownSeconds
    return peer.peerId === other.peer.peerId && isDamaged === (other.downSeconds === damagedDownSeconds)
  })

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
  /** Identifies the engine's files when the region's size was last checked. */
  checkedAt: number
}

/**
 * Sends heartbeats for the regions that this store leads: at once for those that change, and periodically a digest of all. Idle
 * regions send nothing as long as PD confirms the digest. If it does not, regions are sent again until it does.
 * After an election, a split or a merge, the first heartbeat has no size. A second one follows when the engine has estimated it.
 */
export class RegionHeartbeats {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #sizes: LeaderSizes
  readonly #events: HeartbeatEvents
  readonly #due = new Set<Peer>()
  /**
   * The regions whose last heartbeat has failed. The digest does not cover pending replicas or sizes, so they are sent again with the
   * next reports. Their heartbeats are built anew then, and only if this store still leads them.
   */
  readonly #failed = new Set<Peer>()
  readonly #reported = new WeakMap<Peer, Reported>()
  #lap: Iterator<Peer, undefined> | undefined
  /** The regions whose sizes the periodic report waits for. */
  #awaited: Set<Peer> | undefined
  #isSendScheduled = false
  #isReportDue = false
  #hasReported = false
  /** The regions still to be resent to a new PD leader. */
  #toResend: Peer[] = []
  readonly #search = new MismatchSearch(() => this.#leadersByRecency())

  constructor(shared: Shared, sizes: LeaderSizes, events: HeartbeatEvents) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#sizes = sizes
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

  /** PD's next operator step waits for a pending replica. Another may stay pending, such as the dead one that it replaces. */
  reportIfCaughtUp(peer: Peer): void {
    const pending = pendingPeersOf(peer)
    const hasCaughtUp = ({ peerId }: PeerRef): boolean => pending.every(one => one.peerId !== peerId)
    if (this.#reported.get(peer)?.heartbeat.pendingPeers.some(hasCaughtUp) === true) this.changed(peer)
  }

  /** The periodic report: heartbeats for the regions that changed without calling `changed`, followed by the digest. */
  report(): void {
    const outdated = this.#nextOutdated()
    if (outdated.length === 0) return this.#finishReport()
    const awaited = new Set(outdated)
    if (this.#awaited !== undefined) this.#finishReport()
    this.#awaited = awaited
    for (const peer of outdated) this.#sizes.measure(peer, this.#onMeasured)
    this.#shared.later(sizeWaitMs, () => {
      if (this.#awaited === awaited) this.#finishReport()
    })
  }

  #finishReport(): void {
    this.#awaited = undefined
    const now = this.#shared.env.clock.monotonicMs()
    const routine: { readonly peer: Peer; readonly atMs: number; readonly hasDown: boolean }[] = []
    for (const peer of this.#shared.peers.values()) {
      const news = peer.isLeader ? this.#newsOf(peer, now) : 'none'
      if (news === 'important') this.#due.add(peer)
      else if (news === 'routine') {
        const { atMs, heartbeat } = this.#reported.get(peer)!
        routine.push({ peer, atMs, hasDown: heartbeat.downPeers.length > 0 })
      }
    }
    for (const { peer } of routineInTurn(routine)) this.#due.add(peer)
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
    this.#search.onNewLeader()
    this.#toResend = this.#leadersByRecency()
    this.#retellSome()
  }

  /** The most recently reported come first, after those that were never reported. */
  #leadersByRecency(): Peer[] {
    const nowMs = this.#shared.env.clock.monotonicMs()
    return [...this.#shared.peers.values()]
      .filter(peer => peer.isLeader)
      .map(peer => ({ peer, atMs: this.#reported.get(peer)?.atMs ?? nowMs }))
      .sort((left, right) => right.atMs - left.atMs)
      .map(({ peer }) => peer)
  }

  #retellSome(): void {
    this.#sendWithDigest(this.#toResend.splice(0, resentPerReport))
  }

  #sendWithDigest(peers: readonly Peer[]): void {
    for (const peer of [...peers, ...[...this.#failed].slice(0, resentPerReport)]) this.#due.add(peer)
    this.#isReportDue = true
    if (!this.#isSendScheduled) this.#send()
  }

  /** The next few regions whose size may have changed, by writes or by compactions. */
  #nextOutdated(): Peer[] {
    const { engine, peers } = this.#shared
    const { diskBytes, fileListings = 0 } = engine.stats()
    const outdated: Peer[] = []
    this.#lap ??= peers.values()
    for (let left = this.#limits.measuredPerReport; left > 0;) {
      const peer = this.#lap.next().value
      if (peer === undefined) {
        this.#lap = undefined
        break
      }
      const reported = peer.isLeader ? this.#reported.get(peer) : undefined
      if (reported === undefined || (reported.checkedAt === diskBytes + fileListings && !this.#sizes.isWritten(peer)))
        continue
      left--
      reported.checkedAt = diskBytes + fileListings
      if (this.#sizes.isOutdated(peer)) outdated.push(peer)
    }
    return outdated
  }

  /** Whether PD should get this size without waiting for the region's turn. */
  #isResized(peer: Peer, { heartbeat, visibleIndex }: Reported, size: RegionSize | undefined): boolean {
    if (size === undefined) return false
    if (heartbeat.isSizeUnknown === true) return true
    const isWritten = visibleIndex !== peer.state?.visibleIndex
    const bytesMin = Math.max(
      heartbeat.approximateBytes / sizeShare,
      isWritten ? this.#shared.config.regionSplitBytes / writtenSizeShare : 0,
    )
    return Math.abs(size.countedBytes - heartbeat.approximateBytes) > bytesMin
  }

  readonly #onMeasured = (peer: Peer, size: RegionSize | undefined): void => {
    const reported = this.#reported.get(peer)
    if (reported !== undefined && this.#isResized(peer, reported, size)) this.changed(peer)
    if (this.#awaited?.delete(peer) === true && this.#awaited.size === 0) this.#finishReport()
  }

  /** Sends a heartbeat for every region, because PD may know none. Unchanged regions repeat their last heartbeat. */
  #reportAll(): void {
    for (const peer of this.#shared.peers.values()) if (peer.isLeader) this.#due.add(peer)
    if (!this.#isSendScheduled) this.#send()
  }

  #newsOf(peer: Peer, now: number): News {
    const reported = this.#reported.get(peer)
    // Split checks renew the estimate too.
    if (reported === undefined || this.#isResized(peer, reported, this.#sizes.of(peer))) return 'important'
    const { region, term, downPeers, pendingPeers, unknownOperator } = reported.heartbeat
    if (region !== peer.region || term !== peer.node.term) return 'important'
    if (unknownOperator || peer.hasUnknownOperator) return 'important'
    // PD tracks the progress of non-voting peers. A busy region may outgrow its size before it is measured again.
    const isBusy = (peer.load?.perSecond ?? 0) > busyPerSecond(this.#shared.config.splitRequestsMin)
    if (isBusy || region.peers.some(one => one.role !== 'voter')) return 'important'
    const isWritten = reported.visibleIndex !== peer.state?.visibleIndex
    const lagging = downPeers.length + pendingPeers.length + peer.pacedMembers.length
    if (!isWritten && lagging === 0 && !hasDownPeers(peer, now)) return 'none'
    const isSame = areSameDown(downPeers, downPeersOf(peer, now)) && areSamePeers(pendingPeers, pendingPeersOf(peer))
    return isSame ? 'routine' : 'important'
  }

  readonly #led = (): LedSummary => {
    let count = 0
    let digest = 0
    for (const peer of this.#shared.peers.values()) {
      const heartbeat = this.#reported.get(peer)?.heartbeat
      if (heartbeat === undefined || !peer.isLeader || heartbeat.term !== peer.node.term) continue
      count++
      const { region, leader, term, isSizeUnknown } = heartbeat
      digest ^= markOf(region.regionId, region.epoch, leader.peerId, term, isSizeUnknown)
    }
    return { count, digest: digest >>> 0 }
  }

  /** Sends a limited number of heartbeats per turn. */
  readonly #send = (): void => {
    const beats: RegionBeat[] = []
    let checked = 0
    for (const peer of this.#due) {
      if (checked++ === this.#limits.perTurn) break
      this.#due.delete(peer)
      this.#failed.delete(peer)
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
      (operators, isKnown, failed = []) => {
        this.#shared.guarded(() => {
          for (const heartbeat of failed) {
            const peer = this.#shared.peers.get(heartbeat.region.regionId)
            if (peer !== undefined && this.#reported.get(peer)?.heartbeat === heartbeat) this.#failed.add(peer)
          }
          for (const operator of operators) this.#events.onOperator(operator)
          const again = isKnown === undefined ? [] : this.#search.onDigest(isKnown)
          if (again.length > 0) this.#sendWithDigest(again)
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
    if (this.#newsOf(peer, now) === 'none') return this.#reported.get(peer)?.heartbeat
    const pendingPeers = pendingPeersOf(peer)
    const unknownOperator = peer.hasUnknownOperator
    peer.onReportedToPd(pendingPeers.length > 0)
    this.#shared.timetable.plan(peer)
    // Clients need the route at once, so the heartbeat does not wait for a size.
    const size = this.#sizes.of(peer)
    if (this.#sizes.isWritten(peer)) this.#sizes.measure(peer, this.#onMeasured)
    const heartbeat: RegionBeat = {
      region,
      leader: peer.self,
      term: peer.node.term,
      downPeers: downPeersOf(peer, now),
      pendingPeers,
      approximateBytes: size?.countedBytes ?? 0,
      approximateKeys: size?.keys ?? 0,
      isSizeUnknown: size === undefined || undefined,
      pendingProgress: this.#progressOf(peer, pendingPeers),
      unknownOperator,
      requestsPerSecond: peer.load?.perSecond ?? 0,
    }
    this.#reported.set(peer, { heartbeat, visibleIndex: state.visibleIndex, atMs: now, checkedAt: -1 })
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
