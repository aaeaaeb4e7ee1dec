import { sameEpoch, sameRange, type Region } from '../common/cluster/region.js'
import type { RegionId } from '../common/ids.js'

/**
 * Shares one object between equal reports of a region. A survey gets each region from all its stores, and at a million regions those
 * copies would not fit into the heap.
 */
export class RegionPool {
  readonly #regions = new Map<RegionId, Region>()

  /** @returns an equal region that was seen before, or else this one */
  share(region: Region): Region {
    const known = this.#regions.get(region.regionId)
    if (known !== undefined && isEqual(known, region)) return known
    this.#regions.set(region.regionId, region)
    return region
  }
}

const isEqual = (left: Region, right: Region): boolean =>
  sameEpoch(left.epoch, right.epoch) &&
  sameRange(left, right) &&
  left.peers.length === right.peers.length &&
  left.peers.every(({ peerId, storeId, role }, at) => {
    const other = right.peers[at]!
    return other.peerId === peerId && other.storeId === storeId && other.role === role
  })
