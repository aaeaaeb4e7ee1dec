import { DiskState } from '../../meta/conditions.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Lateness } from '../context/timetable.js'
import type { StoreParts } from './parts.js'

export interface TickPorts extends Pick<StoreParts, 'heartbeats' | 'leases' | 'lifecycle' | 'quarantine' | 'turn'> {
  readonly shared: Pick<StoreShared, 'counters' | 'deps' | 'disks' | 'elections' | 'env' | 'timetable'>
}

/** A sync that takes seconds counts as hung while it lasts. */
const slowStates: readonly DiskState[] = [DiskState.Slow, DiskState.Hung]

/** Runs one tick for each replica that is due (timetable.ts). */
export class PeerTicks {
  readonly #ports: TickPorts

  constructor(ports: TickPorts) {
    this.#ports = ports
  }

  next(lateness: Lateness): void {
    const { env, timetable, elections } = this.#ports.shared
    const now = env.clock.monotonicMs()
    elections.admit(timetable.ticks.now)
    timetable.next(peer => {
      this.#tick(peer, now)
    }, lateness)
  }

  #tick(peer: Peer, now: number): void {
    const {
      shared: { counters, elections, timetable },
      turn,
      leases,
      quarantine,
      heartbeats,
    } = this.#ports
    counters.regionTicks++
    peer.deferral.end()
    const skipsTick = leases.review(peer)
    if (!skipsTick && elections.mayTick(peer, timetable.ticks.now)) peer.tick(now)
    if (peer.isStuck) quarantine.evictLeader(peer)
    if (peer.hasPendingReplicas && peer.isLeader) heartbeats.reportIfCaughtUp(peer)
    if (peer.takePoll(now)) this.#pollPeer(peer, now)
    if (peer.hasWork) turn.markDirty(peer)
  }

  /** Times out waiting requests. A peer that has had no leader for a long time checks with PD whether it is still a member. */
  #pollPeer(peer: Peer, now: number): void {
    const { shared, turn, lifecycle } = this.#ports
    const isUnderWay = peer.isLeader && !peer.pending.isEmpty && shared.deps.links.isReplicating?.() === true
    const isSlow = ({ storeId }: PeerRef): boolean => slowStates.includes(shared.disks.of(storeId))
    const hasSlowDisks = !peer.pending.isEmpty && peer.region?.peers.some(isSlow) === true
    const writeMsMax = hasSlowDisks ? storeLimits.slowWriteTimeoutMs : storeLimits.requestTimeoutMs
    if (!isUnderWay) peer.pending.timeOut('not applied in time', turn.callbacks, now - writeMsMax)
    peer.pending.forget(peer.isLeader ? peer.node.term : undefined)
    if (!peer.driver.rounds.isEmpty) turn.refuseReads(peer, now - storeLimits.requestTimeoutMs)
    else if (!peer.awaiting.isEmpty) turn.refuseReads(peer, now - storeLimits.replicaWaitMsMax)
    if (turn.callbacks.length > 0) turn.schedule()
    if (!peer.isStale) return
    peer.restartStaleTimer()
    lifecycle.checkMembership(peer)
  }
}
