import type { PeerId, StoreId } from '../../common/ids.js'
import { isJoint } from '../../common/cluster/region.js'
import { draft } from '../../raft/message.js'
import { MessageType } from '../../raft/types.js'
import type { Message } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { sleepIndexIn } from './heartbeat-signals.js'
import type { Peer } from './peer.js'
import type { StoreShared } from '../shared.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'disks' | 'elections' | 'neighbours' | 'timetable'>

/**
 * Lets idle groups hibernate, as in TiKV: the leader sends no heartbeats, and the followers expect none. Leases between stores
 * (liveness/) succeed it. It remains for regions with a replica on a release before 0.7.0, and for stores that turn those leases off.
 *
 *   idle leader, all members caught up ─► heartbeat: "sleep at index i?" ─► each member sleeps and confirms ─► the leader sleeps
 *
 * Safety is unaffected: a sleeping leader has no lease, and a sleeping replica responds to any candidate. The risk is a late
 * failover when a sleeping leader dies. A member therefore sleeps only while its connection to the leader's store is up, and a
 * leader only while those to all members are. Any other message, a request or a lost connection wakes a replica. It then
 * restarts its timers: a leader sends heartbeats at once, and the followers allow time for that.
 */
export class Hibernation {
  readonly #shared: Shared

  constructor(shared: Shared) {
    this.#shared = shared
  }

  wake(peer: Peer): void {
    if (!peer.isAsleep) return
    peer.wake()
    this.#shared.timetable.plan(peer)
  }

  // --- leaders ------------------------------------------------------------------------------------------------------

  /**
   * Decides after each tick whether a leader proposes to hibernate. While elections are queued, groups hibernate sooner, so that their
   * heartbeats do not delay the elections.
   */
  afterTick(peer: Peer, nowMs: number): void {
    const { config, elections } = this.#shared
    const isReady =
      peer.idleMs(nowMs) * (elections.waiting > 0 ? 5 : 1) > config.hibernateAfterMs && this.#isSettled(peer)
    if (!isReady) return peer.withdrawSleep()
    peer.proposeSleep(peer.node.lastIndex)
    if (peer.region!.peers.length === 1) peer.sleepAsLeader()
  }

  /** Whether every member is connected and has the whole log, and no work is pending. */
  #isSettled(peer: Peer): boolean {
    const { region, node, state } = peer
    if (region === undefined || state?.visibleIndex !== node.lastIndex || isJoint(region.peers)) return false
    if (isUnsettled(peer) || node.timeoutNowSent) return false
    if (!region.peers.every(one => one.peerId === peer.peerId || this.#shared.neighbours.isLinked(one.storeId)))
      return false
    return region.peers.every(one => node.matchOf(one.peerId) === node.lastIndex)
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /** Wakes the replica for any message but a hibernation heartbeat. Call it before the message is stepped. */
  beforeStep(peer: Peer, message: Message): void {
    if (!peer.isAsleep || isSleepRequest(peer, message)) return
    this.wake(peer)
    const { leaderRef: leader, isLeader, peerId, node } = peer
    if (message.type !== MessageType.PreVote || isLeader || leader === undefined) return
    // Perhaps only the candidate has lost its connection to the leader. Wake the leader, whose heartbeats then renew the vote guard.
    const { links } = this.#shared.deps
    const response = draft(MessageType.HeartbeatResponse, peerId, leader.peerId, node.term)
    links.send(leader.storeId, peer.envelope(this.#shared.disks.marked(response), leader))
    links.flush()
  }

  /** Processes a hibernation request or confirmation. Call it after the message is stepped. */
  afterStep(peer: Peer, { from, message }: RaftEnvelope): void {
    if (peer.isLeader) {
      if (peer.sleepIndex > 0 && message.type === MessageType.HeartbeatResponse) this.#count(peer, from.peerId, message)
    } else if (message.type === MessageType.Heartbeat) {
      const index = sleepIndexIn(message)
      if (index > 0 && this.#maySleep(peer, from.storeId, message)) peer.sleepAsFollower(index)
    }
  }

  #count(peer: Peer, id: PeerId, message: Message): void {
    const hasConfirmed = isSleepRequest(peer, message)
    peer.countSleeper(id, hasConfirmed)
    if (!hasConfirmed) return
    const isAgreed = peer.region!.peers.every(one => one.peerId === peer.peerId || peer.hasConfirmedSleep(one.peerId))
    if (isAgreed && peer.sleepIndex === peer.node.lastIndex) peer.sleepAsLeader()
  }

  #maySleep(peer: Peer, leaderStore: StoreId, message: Message): boolean {
    const { node, state } = peer
    return (
      isSleepRequestAt(peer, message, node.lastIndex) &&
      node.lead === message.from &&
      node.committed === node.lastIndex &&
      state?.visibleIndex === node.lastIndex &&
      !isUnsettled(peer) &&
      this.#shared.neighbours.isLinked(leaderStore)
    )
  }
}

const isUnsettled = ({ hasOwnWork, damagedMembers, hasPendingReplicas }: Peer): boolean =>
  hasOwnWork || damagedMembers.size > 0 || hasPendingReplicas

const isSleepRequest = (peer: Peer, message: Message): boolean => isSleepRequestAt(peer, message, peer.sleepIndex)

/** Whether a heartbeat of the current term proposes to sleep at this index, or a response confirms that. */
const isSleepRequestAt = ({ node }: Peer, message: Message, sleepIndex: number): boolean =>
  sleepIndex > 0 && sleepIndexIn(message) === sleepIndex && message.term === node.term
