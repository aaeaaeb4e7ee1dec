import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'
import type { Peer } from '../replica/peer.js'

/** Called from a turn, when a peer's role or leader has changed. */
export function onRoleChange(
  shared: Pick<StoreShared, 'counters' | 'env' | 'observers'>,
  turn: Turn,
  peer: Peer,
): void {
  const { node } = peer
  shared.env.log('info', 'peer.role', { region: peer.regionId, role: node.role, term: node.term, leader: node.lead })
  if (peer.isLeader) {
    shared.counters.elections++
    peer.onElected(shared.env.clock.monotonicMs())
  } else {
    peer.onDeposed()
    turn.refuseReads(peer)
    shared.observers.following(peer.regionId)
  }
}
