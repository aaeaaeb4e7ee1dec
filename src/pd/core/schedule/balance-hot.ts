import type { StoreId } from '../../../common/ids.js'
import { busyPercentMin, requestsOf } from '../../../wire/schedule-messages.js'
import type { RegionRecord } from '../regions/region-record.js'
import { stillBusyPercent } from './busy-stores.js'
import type { Decisions } from './decisions.js'
import { Leveller, type Measure } from './leveller.js'
import { LoadSpreader } from './load-spreader.js'
import { moveLeader, moveReplica, transferLeader } from './moves.js'
import type { Round, Scheduler } from './round.js'
import { meanOf, type StoreSums } from './store-sums.js'

/** The kinds of load. Requests count on the leader's store, and written bytes on the store of every replica. */
type Load = 'requests' | 'writtenBytes'

/** The least load per second that counts. A store with less is never hot, however idle the others are. */
const loadMin: Readonly<Record<Load, number>> = { requests: 500, writtenBytes: 1 << 20 }
/**
 * Thresholds as multiples of the mean load. A store is hot above `hotRatio` and is relieved down to `relievedRatio`. Other schedulers may
 * fill it up to `relievedRatio`, or to `guardedRatio` if the store that they take the load from has even more.
 */
const hotRatio = 1.2
const relievedRatio = 1.05
const guardedRatio = 1.15
const candidatesMax = 64
/** After a split, a region's load counts as unknown for this share of the move cooldown. */
const unmeasuredShare = 1 / 4

export const isLoaded = (store: StoreSums): boolean =>
  store.requests > loadMin.requests || store.writtenBytes > loadMin.writtenBytes

const storesOf = (round: Round, load: Load): readonly StoreSums[] =>
  load === 'requests' ? round.leading : round.serving

function loadOf(round: Round, region: RegionRecord, load: Load): number {
  const { heat } = round.cluster
  const flow = heat.flowOf(region)
  if (load === 'writtenBytes') return flow?.writtenBytes ?? 0
  if (flow !== undefined) return requestsOf(flow)
  const leader = round.leaderOf(region)
  return leader === undefined ? 0 : heat.restOn(leader.storeId) / Math.max(1, leader.leaders)
}

/**
 * The load at which a region is worth moving off a hot store: nearly the store's average region, or 2 % of an average store.
 * Other schedulers move only regions well below it to such a store, so the two never pass the same ones back and forth.
 */
const notableLoad = (store: StoreSums, load: Load, mean: number): number =>
  Math.min(0.02 * mean, (0.9 * store[load]) / Math.max(1, load === 'requests' ? store.leaders : store.view.regions))

/** Keeps the schedulers that count regions, bytes or requests from working against the load spreader. */
function busyGuard(round: Round, region: RegionRecord, to: StoreSums, from: StoreSums): string | undefined {
  const {
    nowMs,
    cluster: { heat, cooldowns, config, settings },
  } = round
  const isFilling = ({ view: { space } }: StoreSums): boolean =>
    space.availableBytes < (1 - config.highSpaceRatio) * space.capacityBytes
  if (!settings().isOn('balance-hot-region') || (isFilling(from) && !isFilling(to))) return undefined
  const carriesLoad = region.leaderStore === from.storeId || (heat.flowOf(region)?.writes ?? 0) > 0
  const percent = carriesLoad ? Math.max(heat.busyPercentOf(region), heat.busyPercentOf(region, to.storeId)) : 0
  if (percent === 0 && cooldowns.refusal(region.regionId, 'split', nowMs, unmeasuredShare) === undefined)
    return undefined
  if (nowMs < heat.busy.spreadingUntilMs) return 'the load of busy stores is being spread'
  if (heat.busy.percentOf(to.storeId) + percent >= stillBusyPercent)
    return `the move would make store ${to.storeId} busy`
  const isBusy = heat.busy.percentOf(from.storeId) >= busyPercentMin
  return isBusy ? `store ${from.storeId} is busy, so its regions are placed by their load` : undefined
}

/**
 * A filter for other schedulers, which rejects moves that balance-hot-region would undo.
 * @param addedMin  the least load that a region is taken to have
 */
export function heatGuard(round: Round, load: Load, addedMin = 0): NonNullable<Measure['refusal']> {
  if (!round.cluster.settings().isOn('balance-hot-region')) return () => undefined
  const mean = meanOf(storesOf(round, load), store => store[load])
  return (region, to, from) => {
    const added = Math.max(addedMin, loadOf(round, region, load))
    const bound = Math.max(loadMin[load], relievedRatio * mean, Math.min(guardedRatio * mean, from[load]))
    const isHarmless = to[load] + added <= bound || added <= 0.75 * notableLoad(to, load, mean)
    return isHarmless ? busyGuard(round, region, to, from) : `the move would make store ${to.storeId} hot`
  }
}

/**
 * Balances read and write load. It looks for hot stores, not hot regions, so many warm regions count as much as one hot one. It
 * tries the cheapest remedy first, a leader transfer, and moves data only if the store stays hot. Stores whose event loop is busy
 * are left to the load spreader, which also splits regions.
 */
export class BalanceHot implements Scheduler {
  readonly #hotSinceMs: Record<Load, Map<StoreId, number>> = { requests: new Map(), writtenBytes: new Map() }
  readonly #spreader = new LoadSpreader()
  readonly #transfers = new Leveller(transferLeader, round => this.#measure(round, 'requests', 0.5))
  readonly #leaderMoves = new Leveller(moveLeader, round => this.#measure(round, 'requests', 1))
  readonly #replicaMoves = new Leveller(moveReplica, round => this.#measure(round, 'writtenBytes', 1))

  run(round: Round, decisions: Decisions): string {
    const spreading = this.#spreader.run(round, decisions)
    if (spreading !== undefined) return spreading
    this.#watch(round, 'requests')
    this.#watch(round, 'writtenBytes')
    const requests = this.#transfers.run(round, decisions)
    this.#leaderMoves.run(round, decisions)
    return `${requests}; ${this.#replicaMoves.run(round, decisions)}`
  }

  explain(round: Round, region: RegionRecord): readonly string[] {
    return round.cluster.heat.flowOf(region) === undefined
      ? ['it is not a hot region']
      : this.#transfers.explain(round, region)
  }

  /** Excludes stores that are being filled, which get their share of the load along with their share of the regions. */
  #stores(round: Round, load: Load): readonly StoreSums[] {
    return storesOf(round, load).filter(store => !round.cluster.isPreparing(store.storeId))
  }

  #watch(round: Round, load: Load): void {
    const stores = this.#stores(round, load)
    const bound = Math.max(loadMin[load], hotRatio * meanOf(stores, store => store[load]))
    const before = this.#hotSinceMs[load]
    const hot = stores.filter(store => store[load] > bound)
    this.#hotSinceMs[load] = new Map(hot.map(({ storeId }) => [storeId, before.get(storeId) ?? round.nowMs]))
  }

  /** @param patience  for how many cooldown periods a store must have been hot */
  #measure(round: Round, load: Load, patience: number): Measure {
    const stores = this.#stores(round, load)
    const mean = meanOf(stores, store => store[load])
    const weight = (region: RegionRecord): number => loadOf(round, region, load)
    const isLongHot = ({ storeId }: StoreSums): boolean =>
      round.nowMs - (this.#hotSinceMs[load].get(storeId) ?? Infinity) >= patience * round.cluster.config.cooldownMs
    return {
      name: load === 'requests' ? 'requests' : 'written bytes',
      stores,
      weight,
      score: (store, added) => store[load] + added,
      isUneven: (from, to, isLevelling) =>
        to[load] < mean &&
        from[load] > Math.max(loadMin[load], relievedRatio * mean) &&
        (isLevelling || isLongHot(from)),
      candidates: from =>
        round.cluster.heat
          .on(from.storeId, round.nowMs)
          .filter(region => load === 'writtenBytes' || region.leaderStore === from.storeId)
          .sort((left, right) => weight(right) - weight(left))
          .slice(0, candidatesMax),
      regionRefusal: (region, from) =>
        weight(region) >= notableLoad(from, load, mean) ? undefined : 'its load is too small to matter',
      refusal: (region, to, from) =>
        round.cluster.heat.busy.percentOf(to.storeId) >= stillBusyPercent
          ? `store ${to.storeId} is busy`
          : busyGuard(round, region, to, from),
      text: store =>
        load === 'requests' ? `${store.requests} requests/s` : `${Math.round(store.writtenBytes / 1024)} KiB/s`,
    }
  }
}
