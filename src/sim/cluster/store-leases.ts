/** Leases between stores in a cluster seed: stores that disagree on the setting, and many regions without requests. */
import { engineKeyOf } from '../../rawkv/codec.js'
import { OracleFailure } from '../failure.js'
import { rawKeyOf } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { ClusterPlan } from './plan.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/store-leases.ts'
/** A seed with this many regions costs as much as several others, so few seeds have them. */
const many = { regions: 200, share: 0.06, safetyMs: 12_000, moveMs: 1_000 }
const splitMsMax = 60_000

export const withoutStoreLeases = (plan: ClusterPlan): ClusterPlan => ({
  ...plan,
  store: { ...plan.store, storeLeases: false },
})

export function withStoreLeases(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  const isMixed = random.pick([false, false, false, true])!
  const quietRegions = random.chance(many.share) ? many.regions : random.pick([0, 0, 8])!
  if (quietRegions < many.regions) return { ...plan, storeLeases: { isMixed, quietRegions } }
  // PD could not merge, move or replace so many regions within the deadlines of a run.
  const limits = { mergeScheduleLimit: 0, leaderScheduleLimit: 0, regionScheduleLimit: 0, maxStoreDownMs: 3_600_000 }
  return {
    ...plan,
    storeLeases: { isMixed: false, quietRegions },
    safetyMs: many.safetyMs,
    schedulersMs: 0,
    placement: undefined,
    pd: { ...plan.pd, ...limits },
    faults: { ...plan.faults, rates: { ...plan.faults.rates, wipe: 0 } },
    diskFaults: { ...plan.diskFaults, log: 0 },
  }
}

export const describeStoreLeases = ({ storeLeases }: ClusterPlan): string =>
  storeLeases === undefined
    ? ''
    : `; store leases ${storeLeases.isMixed ? 'off on some stores' : 'on'} quiet-regions=${storeLeases.quietRegions}`

/** Splits off the plan's regions without requests. @param pass  lets some time pass */
export async function createQuietRegions(world: ClusterWorld, pass: () => Promise<void>): Promise<void> {
  const { plan, scheduler } = world
  const keys = Array.from({ length: plan.storeLeases?.quietRegions ?? 0 }, (_, at) =>
    engineKeyOf(rawKeyOf(plan, `q${String(at).padStart(3, '0')}`)),
  )
  const split = { isDone: keys.length === 0, untilMs: scheduler.now + splitMsMax }
  while (!split.isDone && world.leaders().length <= keys.length) {
    if (scheduler.now > split.untilMs) throw new OracleFailure('a fresh cluster splits', file, `at ${keys.length} keys`)
    for (const { region } of world.leaders()) {
      world.onLeaderOf(region.regionId, (store, { peerId }) => {
        store.splitRegion({ regionId: region.regionId, epoch: region.epoch, peerId, timeoutMs: 0 }, keys, ({ ok }) => {
          split.isDone ||= ok
        })
      })
    }
    await pass()
  }
}

/**
 * The deadline for coming to rest, which is usually `waitMs` from now. Poll it while time passes.
 *
 * A store that registers late in a new zone gets a replica of each of the many regions, which no limit of the plan prevents. So each
 * region that moves extends the deadline, but only once, and never beyond `waitMs` after the last membership change.
 */
export function restDeadlineOf(world: ClusterWorld, waitMs: number): () => number {
  const startedMs = world.scheduler.now
  if (world.plan.storeLeases?.quietRegions !== many.regions) return () => startedMs + waitMs
  const confVers = new Map(world.leaders().map(({ region }) => [region.regionId, region.epoch.confVer]))
  const moved = new Set<number>()
  let changedMs = startedMs
  return () => {
    for (const { region } of world.leaders()) {
      const known = confVers.get(region.regionId) ?? region.epoch.confVer
      confVers.set(region.regionId, Math.max(known, region.epoch.confVer))
      if (region.epoch.confVer <= known) continue
      moved.add(region.regionId)
      changedMs = world.scheduler.now
    }
    return Math.min(startedMs + many.moveMs * moved.size, changedMs) + waitMs
  }
}

/**
 * The time to replace a reverted store that has the many regions. Each needs a snapshot for its new replica, and perhaps one for a
 * lagging voter. A plan may allow one snapshot at a time, over a round trip of 600 ms.
 */
export const replacementMs = (plan: ClusterPlan): number =>
  plan.revertsStore && hasManyRegions(plan) ? 2 * many.regions * many.moveMs : 0

export const hasManyRegions = ({ storeLeases }: ClusterPlan): boolean => storeLeases?.quietRegions === many.regions
