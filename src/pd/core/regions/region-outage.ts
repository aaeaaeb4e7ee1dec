import { haveMajority } from '../../../common/cluster/region.js'
import type { StoreId } from '../../../common/ids.js'
import type { RegionRecord } from './region-record.js'

/** Why a region cannot commit while these stores do not respond; undefined if it still has a quorum. */
export function lostQuorumText(region: RegionRecord, isSilent: (store: StoreId) => boolean): string | undefined {
  const peers = region.peers()
  if (haveMajority(peers, peer => !isSilent(peer.storeId))) return undefined
  const stores = peers
    .filter(peer => peer.role !== 'learner' && isSilent(peer.storeId))
    .map(peer => peer.storeId)
    .sort((left, right) => left - right)
  return `it has no quorum without ${stores.length === 1 ? 'store' : 'stores'} ${stores.join(', ')}`
}
