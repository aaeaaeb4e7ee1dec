import type { StoreId } from '../../common/ids.js'
import { votes } from '../../common/cluster/region.js'
import { peerViewOf } from './peer-view.js'
import { rulesOf } from './placement.js'
import type { RegionRecord } from './regions/region-record.js'
import type { ReplicaConfig } from './replica-checker.js'
import type { StoreView } from './stores/store-view.js'

/** How long a waiting region holds back less urgent ones, and after what time the checker looks whether one is still waiting. */
const rememberedMs = 2_500
const confirmedMs = 500

/** How many of the required voters lack a working replica. A replica on a store that is being drained still counts as working. */
export function missingVoters(
  region: RegionRecord,
  stores: ReadonlyMap<StoreId, StoreView>,
  config: ReplicaConfig,
): number {
  const working = region
    .peers()
    .filter(
      peer =>
        votes(peer) &&
        peerViewOf(peer, region, stores, config, true).isHealthy &&
        !region.down.some(down => down.peerId === peer.peerId),
    )
  return Math.max(0, rulesOf(config, region.peerCount).at(region.start).voters - working.length)
}

/**
 * Repairs the most endangered regions first: while one waits for a free slot, none that lacks fewer replicas gets one. Only
 * waiting for a slot counts, so a region that cannot be repaired at all blocks no others.
 */
export class RepairPriority {
  readonly #waitedAtMs = new Map<number, number>()

  waits(missing: number, nowMs: number): void {
    this.#waitedAtMs.set(missing, nowMs)
  }

  /** Whether a region that lacks this many voters was found waiting just now. */
  isConfirmed(missing: number, nowMs: number): boolean {
    return nowMs - (this.#waitedAtMs.get(missing) ?? -Infinity) < confirmedMs
  }

  refusal(missing: number, nowMs: number): string | undefined {
    for (const [other, atMs] of this.#waitedAtMs) {
      if (other > missing && nowMs - atMs < rememberedMs) return `regions that lack ${other} of their voters come first`
    }
    return undefined
  }
}
