/** The balance-leader and balance-region schedulers, which even out leader counts and data size across stores. */
import type { RegionId } from '../../../common/ids.js'
import { textRangesOverlap } from '../key-text.js'
import type { RegionRecord } from '../regions/region-record.js'
import { weightOf } from '../stores/store-regions.js'
import { heatGuard, isLoaded } from './balance-hot.js'
import { stillBusyPercent } from './busy-stores.js'
import { spaceAfter } from './filters.js'
import { Leveller, type Measure } from './leveller.js'
import { moveReplica, transferLeader } from './moves.js'
import { Regrouper } from './regroup.js'
import type { Round, Scheduler } from './round.js'
import { spreadParts, type SpreadPolicy } from './split-spread.js'
import { meanOf, type StoreSums } from './store-sums.js'
import type { StoreWeights } from './tuning.js'

/** Balancing starts when two stores differ by more than `beginShare` of the higher score, and continues down to `endShare`. */
const beginShare = 0.05
const endShare = 0.02
/** The share of the cooldown that applies after a split. A user who splits a few regions may want to place them next, but not hundreds. */
const splitShares = { ofFew: 1 / 2, ofMany: 1 / 20 }
const fewRegionsMax = 256
/** The regions of one store that are considered for one move. */
const sampleSize = 8
/** At the low-space threshold, a store's data counts this many times as much as on an empty disk. */
const spaceFactorMax = 100
/** While any store is busy, a difference of less than one full region is not worth the snapshots that would level it. */
const busyGapBytesMin = 256 << 20

/**
 * The number of regions by which two stores may differ. The setting applies to nodes, so it is divided by the average number of stores
 * per node.
 */
function toleranceOf({ cluster: { config }, serving }: Round): number {
  const nodes = new Set(serving.map(({ view }) => view.node ?? view)).size
  return Math.max(1, (config.tolerantRegions * nodes) / Math.max(1, serving.length))
}

/** @param unit  the score of an average region */
function exceedsTolerance(regions: number, high: number, low: number, unit: number, isLevelling: boolean): boolean {
  return high - low > (isLevelling ? Math.max(unit, endShare * high) : Math.max(regions * unit, beginShare * high))
}

function rangeRefusal({ ranges }: Round, region: RegionRecord): string | undefined {
  const range = ranges.find(one => textRangesOverlap(region, one))
  return range && `it is handled by ${range.name}`
}

function splitRefusal({ cluster, nowMs }: Round, region: RegionRecord): string | undefined {
  const share = cluster.tree.size > fewRegionsMax ? splitShares.ofMany : splitShares.ofFew
  return cluster.cooldowns.refusal(region.regionId, 'split', nowMs, share)
}

const weightsOf = ({ cluster }: Round, { storeId }: StoreSums): StoreWeights =>
  cluster.settings().tuning.weightsOf(storeId)
const weightText = (weight: number): string => (weight === 1 ? '' : ` at weight ${weight}`)
const leaderScore = (round: Round, store: StoreSums, added = 0): number =>
  (store.leaders + added) / weightsOf(round, store).leader

const leaderMeasure = (round: Round, tolerance = toleranceOf(round)): Measure => ({
  name: 'leaders',
  stores: round.leading,
  score: (store, added) => leaderScore(round, store, added),
  weight: () => 1,
  isUneven: (from, to, isLevelling) =>
    exceedsTolerance(
      tolerance,
      leaderScore(round, from),
      leaderScore(round, to),
      1 / weightsOf(round, to).leader,
      isLevelling,
    ),
  // With many stores, few of the source's regions have a replica on the lowest store, so sample from that store too.
  candidates: (from, lowest) => {
    const followed = round.sample(lowest, 'followed', sampleSize)
    const leadersOf = (region: RegionRecord): number => round.leaderOf(region)?.leaders ?? 0
    return [...followed, ...round.sample(from, 'led', sampleSize)].sort(
      (left, right) => leadersOf(right) - leadersOf(left),
    )
  },
  // Once clients use the new regions, no user is still placing them, so the cooldown after a split is waived.
  regionRefusal: (region, from) =>
    rangeRefusal(round, region) ?? (isLoaded(from) ? undefined : splitRefusal(round, region)),
  refusal: heatGuard(round, 'requests'),
  text: store => `${store.leaders} leaders${weightText(weightsOf(round, store).leader)}`,
})

function spreadPolicy(round: Round, parts: readonly RegionId[]): SpreadPolicy {
  const {
    cluster: { labels, cooldowns, config, heat, tree },
    nowMs,
  } = round
  // Until the store reports again, the whole load is listed under the id of one part.
  const partLoad =
    parts.flatMap(id => tree.byId(id) ?? []).reduce((sum, part) => sum + heat.requestsOf(part), 0) / parts.length
  const heatRefusal = heatGuard(round, 'requests', partLoad)
  return {
    score: (store, added) => leaderScore(round, store, added),
    regionRefusal: region =>
      labels.scheduleRefusal(region) ??
      rangeRefusal(round, region) ??
      cooldowns.refusal(region.regionId, 'failure', nowMs),
    refusal: (region, from, to) =>
      leaderScore(round, to, 1) - leaderScore(round, from) > config.tolerantRegions
        ? `store ${to.storeId} has too many leaders`
        : to.requests + partLoad > from.requests
          ? heatRefusal(region, to, from)
          : undefined,
  }
}

export function balanceLeader(): Scheduler {
  const leveller = new Leveller(transferLeader, leaderMeasure)
  return {
    run(round, decisions) {
      round.cluster.splits.drain(round.nowMs, parts => spreadParts(round, decisions, spreadPolicy(round, parts), parts))
      return leveller.run(round, decisions)
    },
    explain: (round, region) => leveller.explain(round, region),
  }
}

/**
 * The factor by which disk usage raises a store's score: 1 up to high-space-ratio, then rising steeply.
 * Disks of any size thus fill equally at first, and reach the low-space threshold together.
 */
function spaceFactor(round: Round, store: StoreSums, added: number): number {
  const { highSpaceRatio, lowSpaceRatio } = round.cluster.config
  const { capacityBytes, availableBytes } = spaceAfter(round, store, added)
  const used = capacityBytes === 0 ? 0 : 1 - availableBytes / capacityBytes
  if (used >= lowSpaceRatio) return spaceFactorMax
  return used <= highSpaceRatio
    ? 1
    : Math.min(spaceFactorMax, (lowSpaceRatio - highSpaceRatio) / (lowSpaceRatio - used))
}

export function balanceRegion(): Scheduler {
  const regrouper = new Regrouper()
  const leveller = sizeLeveller()
  return {
    run(round, decisions) {
      const outside = regrouper.run(round, decisions)
      return leveller.run(round, decisions) + (outside === undefined ? '' : `; ${outside}`)
    },
    explain: (round, region) => [...regrouper.explain(round, region), ...leveller.explain(round, region)],
  }
}

const sizeLeveller = (): Leveller =>
  new Leveller(moveReplica, (round): Measure => {
    const stores = round.serving
    const regionWeight =
      meanOf(stores, store => store.weight) /
      Math.max(
        Number.EPSILON,
        meanOf(stores, store => store.view.regions),
      )
    // Cached, because stores are sorted by their score repeatedly.
    const factors = new Map(stores.map(store => [store, spaceFactor(round, store, 0)]))
    const factorOf = (store: StoreSums): number => factors.get(store) ?? 1
    const score: Measure['score'] = (store, added) =>
      ((store.weight + added) * (added === 0 ? factorOf(store) : spaceFactor(round, store, added))) /
      weightsOf(round, store).region
    const heatRefusal = heatGuard(round, 'writtenBytes')
    const tolerance = toleranceOf(round)
    const isAnyBusy = stores.some(({ storeId }) => round.cluster.heat.busy.percentOf(storeId) >= stillBusyPercent)
    const busyRefusal = (to: StoreSums, from: StoreSums): string | undefined =>
      isAnyBusy && score(from, 0) - score(to, 0) < busyGapBytesMin
        ? 'the difference is small, so it waits until no store is busy'
        : undefined
    return {
      name: 'replicas',
      stores,
      score,
      weight: weightOf,
      isUneven: (from, to, isLevelling) =>
        exceedsTolerance(
          tolerance,
          score(from, 0),
          score(to, 0),
          (regionWeight * factorOf(to)) / weightsOf(round, to).region,
          isLevelling,
        ),
      // Followers first, because clients do not notice their moves.
      candidates: from => [...round.sample(from, 'followed', sampleSize), ...round.sample(from, 'led', sampleSize)],
      regionRefusal: region => rangeRefusal(round, region) ?? splitRefusal(round, region),
      // Do not push a store past high-space-ratio for a small gain. One region changes a nearly full disk's score so much that it would
      // move back.
      refusal: (region, to, from) =>
        factorOf(from) === 1 && spaceFactor(round, to, weightOf(region)) > 1 && 2 * score(to, 0) > score(from, 0)
          ? `store ${to.storeId} would be beyond high-space-ratio`
          : (busyRefusal(to, from) ?? heatRefusal(region, to, from)),
      moved: (from, to) => {
        for (const store of [from, to]) factors.set(store, spaceFactor(round, store, 0))
      },
      text: store =>
        `${Math.round(store.weight / 2 ** 20)} MiB${factorOf(store) > 1 ? ' on a disk beyond high-space-ratio' : ''}` +
        weightText(weightsOf(round, store).region),
    }
  })
