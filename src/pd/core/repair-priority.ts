import type { StoreId } from '../../common/ids.js'
import { votes } from '../../common/region.js'
import { peerViewOf } from './peer-view.js'
import { rulesOf } from './placement.js'
import type { RegionRecord } from './region-record.js'
import type { ReplicaConfig } from './replica-checker.js'
import type { StoreView } from './store-view.js'

/** A region that still waits says so again within this time, as PD goes round. */
const rememberedMs = 2_500

/** How many of the voters that the rules want are no working copy. One on a store that is being emptied still is. */
export function missingVoters(region: RegionRecord, stores: ReadonlyMap<StoreId, StoreView>, config: ReplicaConfig): number {
  const working = region.peers().filter(peer =>
    votes(peer) && peerViewOf(peer, region, stores, config, true).isHealthy && !region.down.some(down => down.peerId === peer.peerId))
  return Math.max(0, rulesOf(config, region.peerCount).at(region.start).voters - working.length)
}

/**
 * Most at risk first: while a region waits for a free place, none that lacks fewer copies gets one. Only waiting for a place counts, so
 * a region that cannot be repaired at all holds nobody up.
 */
export class RepairPriority {
  readonly #waitedAtMs = new Map<number, number>()

  waits(missing: number, nowMs: number): void { this.#waitedAtMs.set(missing, nowMs) }

  refusal(missing: number, nowMs: number): string | undefined {
    for (const [other, atMs] of this.#waitedAtMs) {
      if (other > missing && nowMs - atMs < rememberedMs) return `regions that lack ${other} of their voters come first`
    }
    return undefined
  }
}
