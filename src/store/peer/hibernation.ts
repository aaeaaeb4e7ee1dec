import type { PeerId, StoreId } from '../../common/ids.js'
import { isJoint } from '../../common/region.js'
import { MessageType } from '../../raft/types.js'
import type { Message } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { Peer } from './peer.js'
import type { StoreShared } from '../shared.js'

/**
 * Groups in which nothing happens sleep, by agreement (TiKV: hibernate regions): leaders send no heartbeats, and nobody waits for any.
 *
 *   idle leader, all members have everything ─► heartbeat: "sleep at entry i?" ─► each member sleeps, and says so ─► the leader does, too
 *
 * Raft is as safe as it was: who sleeps has no lease to read by, and answers whoever campaigns. What could be lost is time, when a leader
 * dies that nobody listens to. So a member sleeps only as long as its connection to the leader's store stands, and a leader as long as
 * those to all members do. Any other message, a request, or the end of a connection wakes a replica, and it goes on as if the others had
 * been heard just now: a leader speaks up at once, and others give it that time.
 */
export class Hibernation {
  readonly #shared: StoreShared
  readonly #linked = new Set<StoreId>()

  constructor(shared: StoreShared) { this.#shared = shared }

  // --- connections --------------------------------------------------------------------------------------------------

  onLinkUp(storeId: StoreId): void { this.#linked.add(storeId) }

  /** A store may be gone: who leads speaks to its replicas until they sleep again, and who followed one there leads before long. */
  onLinkDown(storeId: StoreId, onWork: (peer: Peer) => void): void {
    this.#linked.delete(storeId)
    const { peers, timetable, env } = this.#shared
    for (const peer of peers.values()) {
      if (peer.isLeader) {
        const lost = peer.region?.peers.filter(one => one.storeId === storeId) ?? []
        if (lost.length > 0) this.#wake(peer)
        for (const { peerId } of lost) peer.node.reportUnreachable(peerId)
        if (peer.hasWork) onWork(peer)
      } else if (peer.leaderRef?.storeId === storeId) {
        peer.wake()
        peer.driver.hurry(env.random.below(3))
        timetable.plan(peer)
      }
    }
  }

  #wake(peer: Peer): void {
    if (!peer.isAsleep) return
    peer.wake()
    this.#shared.timetable.plan(peer)
  }

  // --- leaders ------------------------------------------------------------------------------------------------------

  /** After each tick of a replica. While elections wait, heartbeats would take their time: groups sleep sooner. */
  look(peer: Peer, nowMs: number): void {
    const { config, elections } = this.#shared
    const isReady = peer.idleMs(nowMs) * (elections.waiting > 0 ? 5 : 1) > config.hibernateAfterMs && this.#isSettled(peer)
    if (!isReady) peer.restIndex = 0
    else if (peer.restIndex !== peer.node.lastIndex) {
      peer.restIndex = peer.node.lastIndex
      peer.resting.clear()
    }
    if (isReady && peer.region!.peers.length === 1) peer.isAsleep = true
  }

  /** Has each member all there is, and does nothing wait? */
  #isSettled(peer: Peer): boolean {
    const { region, node, state } = peer
    if (region === undefined || state?.visibleIndex !== node.lastIndex || isJoint(region.peers)) return false
    if (peer.isUnsettled || node.timeoutNowSent) return false
    if (!region.peers.every(one => one.peerId === peer.peerId || this.#linked.has(one.storeId))) return false
    return region.peers.every(one => node.matchOf(one.peerId) === node.lastIndex)
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /** Before the replica takes a message. */
  disturb(peer: Peer, message: Message): void { if (peer.isAsleep && !isLullaby(peer, message)) this.#wake(peer) }

  /** After it has. */
  heard(peer: Peer, { from, message }: RaftEnvelope): void {
    if (peer.isLeader) {
      if (peer.restIndex > 0 && message.type === MessageType.HeartbeatResponse) this.#count(peer, from.peerId, message)
    } else if (message.type === MessageType.Heartbeat && message.index > 0 && this.#maySleep(peer, from.storeId, message)) {
      peer.restIndex = message.index
      peer.isAsleep = true
    }
  }

  #count(peer: Peer, id: PeerId, message: Message): void {
    if (!isLullaby(peer, message)) return void peer.resting.delete(id)
    peer.resting.add(id)
    const isAgreed = peer.region!.peers.every(one => one.peerId === peer.peerId || peer.resting.has(one.peerId))
    if (isAgreed && peer.restIndex === peer.node.lastIndex) peer.isAsleep = true
  }

  #maySleep(peer: Peer, leaderStore: StoreId, message: Message): boolean {
    const { node, state } = peer
    return isLullabyAt(peer, message, node.lastIndex) && node.lead === message.from && node.committed === message.index
      && state?.visibleIndex === message.index && !peer.isUnsettled && this.#linked.has(leaderStore)
  }
}

const isLullaby = (peer: Peer, message: Message): boolean => isLullabyAt(peer, message, peer.restIndex)

/** Of heartbeats and answers to them the index says: let us sleep there, and: I do. (Turn, on its way out) */
function isLullabyAt({ node }: Peer, { type, term, index, context }: Message, restIndex: number): boolean {
  return (type === MessageType.Heartbeat || type === MessageType.HeartbeatResponse) && term === node.term && context.length === 0
    && index === restIndex && restIndex > 0
}
