/** The schedulers evict-leader, evict-slow-store, evict-stopping-store and grant-leader. None of them waits for a cooldown. */
import type { StoreId } from '../../../common/ids.js'
import { planOf, waitsForLearner } from '../operators/operator-steps.js'
import { leaderPenalties, rulesOf } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { Decisions } from './decisions.js'
import { busyRefusal, transfereeRefusal, leaderTargetRefusal, transferRefusal } from './filters.js'
import { transferStep } from './moves.js'
import type { Round, Scheduler } from './round.js'
import type { StoreSums } from './store-sums.js'

/** The most concurrent leader transfers per store. */
const batchMax = 128

/** @param idleText  the verdict while `storesOf` returns no store */
export const evictLeaders = (storesOf: (round: Round) => readonly StoreId[], idleText: string): Scheduler => ({
  run: (round, decisions) =>
    storesOf(round)
      .flatMap(id => round.stores.get(id) ?? [])
      .map(store => {
        const reason = round.cluster.conditions.of(store.storeId).leaderBar ?? ''
        for (const region of round.sample(store, 'led', batchMax))
          if (store.transfers < batchMax) evict(round, decisions, region, reason)
        return `${reason}; it leads ${round.cluster.tree.countsOf(store.storeId).leaders} regions`
      })
      .join('; ') || idleText,
})

function evict(round: Round, decisions: Decisions, region: RegionRecord, reason: string): void {
  const { regionId } = region
  const pending = round.cluster.operators.pendingOf(regionId)
  // An eviction replaces a balancing move that is waiting for a Raft snapshot, or for a learner that lags again.
  const givesWay =
    pending?.source === 'scheduler' &&
    (pending.operator.kind === 'addLearner' || waitsForLearner(pending.operator, region))
  if (!givesWay && !decisions.accepts(regionId, 0, busyRefusal(round, region))) return
  const from = round.leaderOf(region)
  const isBest = from !== undefined && round.cluster.conditions.leaderBarIn(region, from.storeId) === undefined
  if (!decisions.accepts(regionId, 0, isBest ? 'no other replica is on a better store' : undefined)) return
  const isSibling = ({ view: { node } }: StoreSums): boolean => node !== undefined && node === from?.view.node
  // Treat the other stores of a stopping node as stopping too, although they may not have reported it yet.
  const isStopping = from !== undefined && round.cluster.conditions.has(from.storeId, 'stopping')
  const able = round
    .followersOf(region)
    .filter(to =>
      decisions.accepts(
        regionId,
        to.storeId,
        isStopping && isSibling(to)
          ? `store ${to.storeId} is on the node that is stopping`
          : transfereeRefusal(round, region, to),
      ),
    )
  // An eviction does not wait for the voter that the placement rules prefer as leader. It takes the available one with the lowest
  // penalty.
  const { config, liveness } = round.cluster
  const penalties = leaderPenalties(region.peers(), rulesOf(config, region.peerCount).at(region.start), round.views)
  const [transferee] = able.sort(
    (left, right) =>
      penalties.get(left.storeId)! - penalties.get(right.storeId)! ||
      Number(isSibling(left)) - Number(isSibling(right)) ||
      liveness.compareTargets(region.leaderStore, left.storeId, right.storeId),
  )
  if (transferee === undefined) decisions.accepts(regionId, 0, 'no other replica can lead it')
  else round.start(decisions, region, planOf(transferStep(region, transferee)), reason)
}

export const grantLeaders = (id: StoreId): Scheduler => ({
  run(round, decisions) {
    const store: StoreSums = round.stores.get(id)!
    const refusal = leaderTargetRefusal(round, store)
    if (refusal !== undefined) return refusal
    for (const region of round.sample(store, 'followed', batchMax)) {
      if (store.transfers >= batchMax) break
      if (!decisions.accepts(region.regionId, id, busyRefusal(round, region) ?? transferRefusal(round, region, store)))
        continue
      round.start(decisions, region, planOf(transferStep(region, store)), `leaders are granted to store ${id}`)
    }
    return `store ${id} leads ${round.cluster.tree.countsOf(id).leaders} of its ${store.view.regions} regions`
  },
})
