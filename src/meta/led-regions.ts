import type { PeerId, RegionId } from '../common/ids.js'
import type { Epoch } from '../common/cluster/region.js'

/**
 * A count and a digest of the regions that a store leads, to check that PD has the store's latest report of each. The digest does not
 * depend on order: adding a region a second time removes it.
 */
export interface LedSummary {
  readonly count: number
  /** A 32-bit digest of the regions. */
  readonly digest: number
}

const mix = (hash: number, value: number): number => {
  const low = Math.imul(hash ^ (value >>> 0), 0x85eb_ca6b)
  const high = Math.imul(low ^ (low >>> 13) ^ Math.floor(value / 2 ** 32), 0xc2b2_ae35)
  return high ^ (high >>> 16)
}

/**
 * One region's contribution to the digest, combined by XOR. It changes with the epoch, the leader and the term.
 * @param isSizeUnknown  the heartbeat had no size. The mark differs then, so that the loss of the heartbeat with the size is noticed.
 */
export function markOf(
  regionId: RegionId,
  { confVer, version }: Epoch,
  leaderId: PeerId,
  term: number,
  isSizeUnknown = false,
): number {
  const mark = mix(mix(mix(mix(mix(1, regionId), confVer), version), leaderId), term)
  return (isSizeUnknown ? mix(mark, 1) : mark) >>> 0
}
