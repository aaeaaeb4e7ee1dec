import { assert } from '../../common/assert.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { lateMessageTicks } from '../../raft/driver.js'
import { noticesMax, type LeaseHeartbeat, type LeaseResponse, type Notice } from '../../wire/lease-heartbeat.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { drawId, silentTicks, timeoutTicks, type PairTiming } from '../replica/promises/lease-timing.js'

interface Ports extends PairTiming {
  readonly shared: Pick<StoreShared, 'env' | 'peers' | 'timetable' | 'voteGuard'>
  readonly markDirty: (peer: Peer) => void
}

/**
 * One epoch of the support that this store gives to another store's leaders. To each follower that has promised, every heartbeat
 * of that store counts as a heartbeat of its leader. The follower is not visited for that until the epoch is withdrawn.
 */
export class SupportGiven {
  readonly session: number
  readonly #storeId: StoreId
  readonly #ports: Ports
  readonly #epoch: number
  /** The regions whose followers have promised, but need Raft heartbeats now. */
  readonly #needy = new Set<RegionId>()
  #sequence = 0
  #theirElectionMs = 0
  /** The highest horizon that this epoch has accepted. */
  #horizonMs = 0
  #contactTick: number
  #linkDownTick = -Infinity
  #isWithdrawn = false

  constructor(ports: Ports, storeId: StoreId, { session }: LeaseHeartbeat) {
    this.session = session
    this.#storeId = storeId
    this.#ports = ports
    this.#epoch = drawId(ports.shared.env.random)
    this.#contactTick = ports.ticks.now
  }

  /** Whether the connection has broken, and no later heartbeat has shown that the store is alive. */
  get #seemsDead(): boolean {
    return this.#contactTick <= this.#linkDownTick + lateMessageTicks
  }

  /** Whether to withdraw the epoch now. The followers of a dead store can then campaign in the tick in which their guards end. */
  get hasExpired(): boolean {
    const { ticks, timing } = this.#ports
    if (this.#seemsDead) return ticks.now + 1 >= this.#contactTick + timing.leaseTicks
    return silentTicks(this.#ports, this.#contactTick) >= timeoutTicks(this.#ports, this.#theirElectionMs)
  }

  onLinkDown(): void {
    this.#linkDownTick = this.#ports.ticks.now
  }

  /** Wakes a region's leader with the next response. The follower repeats the call in every tick, so it may be lost. */
  requestHeartbeats(id: RegionId): void {
    this.#needy.add(id)
  }

  /** @returns undefined for a heartbeat that is repeated, or that a later one has overtaken */
  onHeartbeat(heartbeat: LeaseHeartbeat): LeaseResponse | undefined {
    const { session, sequence, sentMs, epoch, horizonMs, electionMs, notices } = heartbeat
    assert(!this.#isWithdrawn && session === this.session, 'an epoch serves one session, until it is withdrawn')
    assert(this.#ports.shared.voteGuard.isDurable, 'a store gives support only once its vote guard is durable')
    if (sequence <= this.#sequence) return undefined
    this.#sequence = sequence
    this.#contactTick = this.#ports.ticks.now
    this.#theirElectionMs = electionMs
    this.#horizonMs = Math.max(this.#horizonMs, horizonMs)
    const refused: RegionId[] = []
    for (const id of this.#needy) {
      this.#needy.delete(id)
      if (refused.push(id) === noticesMax) break
    }
    // Notices for another epoch may be of any age. Their sender repeats those that still hold.
    if (epoch === this.#epoch) for (const notice of notices) if (!this.#accept(notice)) refused.push(notice.regionId)
    const guardMs = this.#ports.shared.voteGuard.reportedMs
    return { session, sequence, sentMs, epoch: this.#epoch, horizonMs, guardMs, refused }
  }

  #accept(notice: Notice): boolean {
    const { shared, ticks, markDirty } = this.#ports
    const isRelease = notice.term === 0
    const peer = shared.peers.get(notice.regionId)
    if (peer === undefined) return isRelease
    const isAddressed = notice.follower === peer.peerId
    // A notice for another term or replica has taken the place of a release.
    if (this.#hasPromised(peer) && !(isAddressed && notice.term === peer.node.promisedTerm)) {
      peer.endPromise(ticks.now)
      shared.timetable.plan(peer)
    }
    if (isRelease) return true
    const isFit = isAddressed && peer.state !== undefined && peer.isRunning && !peer.isDamaged
    if (!isFit || !peer.isOn(this.#storeId, notice.leader) || !peer.driver.promise(notice)) return false
    peer.promisedStore = this.#storeId
    peer.deferral.end()
    if (peer.hasWork) markDirty(peer)
    return true
  }

  #hasPromised(peer: Peer): boolean {
    return peer.promisedStore === this.#storeId && peer.isPromised
  }

  /**
   * Turns the promises into vote guards, which outlast all support that was given, and gives the followers its horizon.
   * The caller must discard this object.
   * @param isRenewed  the store has started a new session. Its leaders get a full election timeout to request promises again.
   * @returns the number of promises
   */
  withdraw({ isRenewed }: { readonly isRenewed: boolean }): number {
    const { peers, env, timetable } = this.#ports.shared
    const contactTick = isRenewed && !this.#seemsDead ? timetable.ticks.now : this.#contactTick
    const supportTicksLeft = this.#contactTick + this.#ports.timing.leaseTicks - timetable.ticks.now
    this.#isWithdrawn = true
    let count = 0
    for (const peer of peers.values()) {
      if (!this.#hasPromised(peer)) continue
      count++
      peer.endPromise(contactTick)
      assert(peer.node.guardTicksLeft >= supportTicksLeft, 'a vote guard outlasts the support of a withdrawn epoch')
      peer.node.raiseHorizon(this.#horizonMs)
      if (this.#seemsDead) peer.driver.campaignEarly(env.random.below(3))
      timetable.plan(peer)
    }
    return count
  }
}
