/**
 * Moves regions into copysets: after an operator has turned them on, after the stores have changed, and after a repair or a manual move
 * has left a region outside. It is a part of balance-region, so it obeys that scheduler's pause and limits. It does not wait for
 * balance: in an even cluster every single move makes it less even. Balancing evens out the copysets meanwhile.
 */
import type { StoreId } from '../../../common/ids.js'
import { rulesOf } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { voterStoresOf } from '../rules/copysets.js'
import { standIns, swapsDelay, swapsInto, swapsRefusal, type Swap } from './copyset-moves.js'
import type { Decisions } from './decisions.js'
import { moveReplica } from './moves.js'
import type { Round } from './round.js'
import { swapPlan } from './scatter-plan.js'
import type { StoreSums } from './store-sums.js'

/** Bounds on the work of one run: regions checked, and regions for which a move is planned. */
const checkedMax = 1_024
const plannedMax = 32
const reason = 'its voters are not within one copyset'

export class Regrouper {
  /** The start key of the last region that was checked. */
  #after: string | undefined
  /** The regions outside copysets, in this pass over all regions and in the previous one. */
  #outside = 0
  #outsideBefore = 0

  /** @returns a verdict, or undefined if no region is known to be outside the copysets */
  run(round: Round, decisions: Decisions): string | undefined {
    // Until a store has reported its free space to this PD leader, the regions that have left it for lack of space seem to be outside.
    const isKnown = ({ storeId }: StoreSums): boolean => round.cluster.liveness.statsOf(storeId) !== undefined
    if (round.copysets === undefined || !round.serving.every(isKnown)) return undefined
    const from = this.#after
    const found = [] as RegionRecord[]
    let left = checkedMax
    this.#after = undefined
    round.cluster.tree.walkAfter(from, region => {
      if (round.isOutsideCopysets(region)) found.push(region)
      if (--left > 0 && found.length < plannedMax) return true
      this.#after = region.start
      return false
    })
    for (const region of found) {
      const swaps = swapsFor(round, region)
      if (typeof swaps === 'string') decisions.accepts(region.regionId, 0, swaps)
      const plan = typeof swaps === 'string' ? undefined : swapPlan(round, region, swaps)
      if (plan !== undefined) round.start(decisions, region, plan, reason)
    }
    this.#outside += found.length
    if (this.#after === undefined) [this.#outsideBefore, this.#outside] = [this.#outside, 0]
    const count = Math.max(this.#outside, this.#outsideBefore)
    return count === 0 ? undefined : `regions outside copysets: ${count}`
  }

  explain(round: Round, region: RegionRecord): readonly string[] {
    if (round.copysetsOf(region) === undefined) return []
    if (!round.isOutsideCopysets(region)) return ['its voters are within one copyset']
    const swaps = swapsFor(round, region)
    const textOf = ({ from, to }: Swap): string => `from store ${from.storeId} to store ${to.storeId}`
    return [`${reason}: ${typeof swaps === 'string' ? swaps : `it will move ${swaps.map(textOf).join(' and ')}`}`]
  }
}

const namedStoresMax = 32

/** For `explain store`: the stores of other nodes that share a copyset with this one, under the rules of the first key. */
export function copysetFacts({ copysets: map, views, cluster: { config } }: Round, store: StoreId): readonly string[] {
  const copysets = map?.under(rulesOf(config, config.maxReplicas).at(''))
  if (copysets === undefined) return []
  const own = copysets.of(store)
  const others = [...views.values()]
    .filter(({ node }) => node !== undefined && node !== views.get(store)?.node)
    .flatMap(({ meta: { storeId } }) => (own.some(at => copysets.isMember(storeId, at)) ? storeId : []))
  const more = others.length > namedStoresMax ? ` and ${others.length - namedStoresMax} more` : ''
  return [`it shares copysets with stores ${others.slice(0, namedStoresMax).join(', ')}${more}`]
}

/**
 * Chooses among the copysets that need the fewest swaps. If their stores cannot take the region now, it waits rather than copy more.
 * @returns the swaps, or why the region does not move now
 */
function swapsFor(round: Round, region: RegionRecord): readonly Swap[] | string {
  const {
    nowMs,
    cluster: { cooldowns, labels, heat },
  } = round
  const obstacle =
    moveReplica.regionRefusal(round, region) ??
    labels.scheduleRefusal(region) ??
    cooldowns.refusal(region.regionId, 'failure', nowMs) ??
    cooldowns.refusal(region.regionId, 'replica', nowMs) ??
    (nowMs < heat.busy.spreadingUntilMs ? 'the load of busy stores is being spread' : undefined)
  if (obstacle !== undefined) return obstacle
  const copysets = round.copysetsOf(region)!
  const voters = voterStoresOf(region)
  // A learner of the region may occupy the store that a voter would need.
  const isReachable = (at: number): boolean =>
    voters.every(
      store => copysets.admits(store, at) || standIns(round, region, copysets, at, round.stores.get(store)!).length > 0,
    )
  const near = [...new Set(voters.flatMap(store => copysets.of(store)))].filter(isReachable)
  const admitted = near.map(at => voters.filter(store => copysets.admits(store, at)).length)
  const most = Math.max(...admitted)
  const gainOf = (swaps: readonly Swap[]): number =>
    swaps.reduce((sum, { from, to }) => sum + from.weight - to.weight, 0)
  const ways = near
    .filter((_, index) => admitted[index] === most)
    .map(at => swapsInto(round, region, copysets, at))
    .filter(swaps => swaps !== undefined)
    .sort((left, right) => gainOf(right) - gainOf(left))
  let refusal: string | undefined
  for (const swaps of ways) {
    const why = swapsRefusal(round, region, swaps)
    if (why === undefined) return swapsDelay(round, swaps) ?? swaps
    refusal ??= why
  }
  return refusal ?? 'a store of the nearest copyset cannot take its replica now'
}
