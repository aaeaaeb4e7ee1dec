/** The part of a region's explanation that says whether it serves, and which of its replicas are down. */
import type { PeerRef } from '../../common/cluster/region.js'
import type { StoreId } from '../../common/ids.js'
import { silenceOf } from '../core/peer-view.js'
import { lostQuorumText } from '../core/regions/region-outage.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { Round } from '../core/schedule/round.js'
import type { Leadership } from '../leadership.js'

export interface ReplicaFacts {
  /** Why the region is unavailable, if it is. */
  readonly outage: string | undefined
  readonly peers: string
  /** What PD does about the replicas. */
  readonly repair: string
}

/** @param silent  stores that the caller has found unresponsive, before PD has missed their heartbeats */
export function replicaFacts(
  { health, tree, config, scheduler: checker }: Leadership,
  { views }: Round,
  region: RegionRecord,
  silent: ReadonlySet<StoreId> = new Set(),
): ReplicaFacts {
  const isSilent = (store: StoreId): boolean => silent.has(store) || views.get(store)?.standing.isSilent === true
  const isDown = (peer: PeerRef): boolean =>
    isSilent(peer.storeId) || silenceOf(peer, region, views, config) !== undefined
  const lostQuorum = lostQuorumText(region, isSilent)
  const isLed = tree.byId(region.regionId) !== undefined && health.isLed(region) && !isSilent(region.leaderStore!)
  const outage = lostQuorum ?? (isLed ? undefined : 'PD knows no current leader')
  const roleOf = (peer: PeerRef): string =>
    peer.peerId !== region.leaderId ? peer.role : outage === undefined ? 'leader' : 'last leader'
  const peers = region.peers()
  return {
    outage,
    peers: peers
      .map(peer => `${roleOf(peer)} on store ${peer.storeId}${isDown(peer) ? ' (does not respond)' : ''}`)
      .join(', '),
    repair:
      lostQuorum !== undefined
        ? 'PD cannot repair it without a quorum. Start its stores. If they are lost, use unsafe recovery, which may lose data'
        : isLed
          ? checker.explain(region, peers.some(isDown))
          : 'PD can change nothing until a leader reports',
  }
}
