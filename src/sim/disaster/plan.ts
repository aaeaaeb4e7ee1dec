import { drawClusterPlan, type ClusterPlan, type FeedPlan } from '../cluster/plan.js'
import { faultNames, toSettings } from '../program/options.js'
import { drawProgramPlan } from '../program/plan.js'
import type { SimRandom } from '../random.js'

/**
 * - `allStores`: most stores are lost, and the operator replaces all of them
 * - `majority`: some regions lose their majority, and continue from the survivors
 * - `minority`: one store is lost, so unsafe recovery finds nothing to do
 * - `pd`: all members lose their data, and PD is rebuilt from the stores
 * - `copy`: all disks are replaced by an earlier copy
 * - `outage`: all machines lose power, and keep their disks
 */
export type Disaster = 'allStores' | 'majority' | 'minority' | 'pd' | 'copy' | 'outage'

/** `minority` and `outage` lose nothing. They resemble the others, and show that nothing raises a false alarm. */
const weighted: readonly Disaster[] = [
  ...(['allStores', 'allStores', 'majority', 'majority', 'majority'] as const),
  ...(['pd', 'pd', 'copy', 'copy', 'copy', 'minority', 'outage'] as const),
]

export interface DisasterPlan {
  readonly cluster: ClusterPlan
  readonly feed: FeedPlan
  readonly disasters: readonly Disaster[]
  readonly flushIntervalMs: number
}

/** Wall clocks are left alone, because the oracles tell timelines apart by their timestamps. */
const allowedFaults = faultNames.filter(name => name !== 'clock')

export function drawDisasterPlan(random: SimRandom): DisasterPlan {
  const disasters = Array.from({ length: random.chance(0.25) ? 2 : 1 }, () => random.pick(weighted)!)
  const stores = random.pick(disasters[0] === 'majority' ? [3, 4, 5, 5] : [3, 3, 4])!
  const faults = random.chance(0.6) ? allowedFaults : (['regions'] as const)
  const calm = drawProgramPlan(random.fork('program'), toSettings({ faults, stores }, undefined))
  const cluster: ClusterPlan = {
    ...calm,
    keys: 1,
    // The limits of a cluster seed, with which a survivor may be behind a truncated log.
    store: random.chance(0.3) ? drawClusterPlan(random.fork('limits'), false).store : calm.store,
    pd: { ...calm.pd, gcLifeTimeMs: random.pick([0, 0, 4_000])! },
    admin: { ...calm.admin, split: random.pick([0, 0, 3_000])!, merge: random.pick([0, 0, 3_000])! },
  }
  const feed: FeedPlan = {
    consumers: ['ticdc', random.pick(['ticdc', 'java', 'old'] as const)!],
    streamBytesMax: 512 << 10,
    stallChance: 0,
    settings: { resolvedIntervalMs: 1_000, memoryBytes: 64 << 20, scanConcurrency: 6, scansMax: 10_000 },
  }
  return { cluster, feed, disasters, flushIntervalMs: random.pick([500, 2_000])! }
}

/** These seeds run the drill of tenants.ts, which draws its own disasters. The odd ones are cluster seeds that end with a drill. */
export const hasTenants = (seed: number): boolean => seed % 4 === 0 || seed % 32 === 31

/** Its consumers pause for long, so GC is off. */
export const tenantsPlan = (cluster: ClusterPlan): ClusterPlan => ({
  ...cluster,
  pd: { ...cluster.pd, gcLifeTimeMs: 0 },
})
