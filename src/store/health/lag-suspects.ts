/**
 * The replicas that `karst ctl` compares across stores, instead of all. One sample cannot distinguish a follower that is stuck from
 * one whose entries are in flight, so both are suspects.
 */
import { votes, type PeerRef } from '../../common/cluster/region.js'
import type { PeerId } from '../../common/ids.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'env' | 'neighbours' | 'peers'>

/** A doubted voter that has acknowledged nothing for this long is behind. */
const stuckMs = 30_000

/** @param hasLostEntries  the leader of such a replica still counts the entries as acknowledged */
export function lagSuspects(
  shared: Shared,
  hasLostEntries: (peer: Peer) => boolean,
  countMax: number,
): readonly Peer[] {
  const suspects: Peer[] = []
  for (const peer of shared.peers.values()) {
    if (suspects.length >= countMax) break
    if (peer.isLeader ? doubtedVoters(shared, peer).length > 0 : peer.node.lead === 0 || hasLostEntries(peer))
      suspects.push(peer)
  }
  return suspects
}

/** A voter that is silent although its store is connected may have lost its whole replica, and cannot report that itself. */
function doubtedVoters({ env, config, neighbours }: Shared, leader: Peer): PeerRef[] {
  const { node, region } = leader
  const isSilent = (peerId: PeerId): boolean =>
    !leader.isAlive(peerId, env.clock.monotonicMs(), config.electionTicksMin * config.tickMs)
  return (region?.peers ?? []).filter(
    one =>
      votes(one) &&
      one.peerId !== leader.peerId &&
      (node.matchOf(one.peerId) < node.committed || (neighbours.isLinked(one.storeId) && isSilent(one.peerId))),
  )
}

/** Counts the replicas that lack committed entries and receive none, by comparing each scrape of the metrics with the earlier ones. */
export class LagMonitor {
  #doubted = new Map<PeerId, { readonly match: number; readonly sinceMs: number }>()

  /** A leader counts its followers on connected stores. A replica that has lost entries counts itself. */
  metrics(shared: Shared, hasLostEntries: (peer: Peer) => boolean): Record<string, number> {
    const before = this.#doubted
    const nowMs = shared.env.clock.monotonicMs()
    const counts = new Map<number, number>([[shared.deps.storeId, 0]])
    const count = (storeId: number): void => {
      counts.set(storeId, (counts.get(storeId) ?? 0) + 1)
    }
    this.#doubted = new Map()
    for (const peer of shared.peers.values()) {
      if (hasLostEntries(peer)) count(shared.deps.storeId)
      for (const { peerId, storeId } of peer.isLeader ? doubtedVoters(shared, peer) : []) {
        if (!shared.neighbours.isLinked(storeId)) continue
        const match = peer.node.matchOf(peerId)
        const known = before.get(peerId)
        const sinceMs = known?.match === match ? known.sinceMs : nowMs
        this.#doubted.set(peerId, { match, sinceMs })
        if (nowMs - sinceMs >= stuckMs) count(storeId)
      }
    }
    return Object.fromEntries(
      [...counts].map(([id, replicas]) => [`store_replicas_behind{on_store="${id}"}`, replicas]),
    )
  }
}
