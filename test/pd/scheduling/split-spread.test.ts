/** Leaders after splits, in the model: PD is real, stores are numbers, time is simulated. */
import t from 'tap'
import type { ModelRegion } from '../../../src/sim/pd-model/model-region.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model, rangeOf } from '../model-kit.js'

/** A round of the schedulers, and the store heartbeat that fetches its operators. */
const deliveryMs = 7_000

const leadersOf = (regions: readonly ModelRegion[]): number[] => regions.map(region => region.leader!.storeId)
const splitBySize = (model: Model, region: ModelRegion, at?: number): ModelRegion =>
  model.groups.split(region, at, true)

/** Small regions, as TiDB's system tables are, with so many leaders on each store. */
function withLeaders(...counts: readonly number[]): Model {
  const model = new Model(3)
  const leaders = counts.flatMap((count, store) => Array<number>(count).fill(store))
  model.fill(leaders.length, at => [0, 1, 2].map(next => model.first[(leaders[at]! + next) % 3]!), mib)
  model.run(11_000)
  return model
}

t.test(
  'the halves of a region that has grown get two leaders, wherever the counts stand within the tolerance',
  async t => {
    for (const counts of [
      [1, 0, 0],
      [20, 20, 20],
      [15, 20, 20],
      [20, 16, 20],
    ]) {
      const model = withLeaders(...counts)
      const right = model.regions[0]!
      const parts = [splitBySize(model, right), right]
      model.run(deliveryMs)
      t.equal(new Set(leadersOf(parts)).size, 2, counts.join())
      t.match(
        model
          .explain('region', right.regionId)
          .decisions.map(one => one.text)
          .join(),
        /leads 2 parts of a region that has split/,
      )
      model.settle(minute)
      t.ok(rangeOf(model.leaders) <= 5, model.leaders.join())
    }
  },
)

t.test('the writes to a table that grows at its end visit every store, with one transfer for each split', async t => {
  const model = withLeaders(20, 20, 20)
  const tail = model.regions.at(-1)!
  model.groups.change(tail, { writes: 2_000 })
  const table = [tail]
  for (let splits = 0; splits < 11; splits++) {
    table.push(splitBySize(model, tail, tail.start + 1))
    model.groups.change(table.at(-1)!, { writes: 0 })
    model.groups.change(tail, { writes: 2_000 })
    model.run(10_000)
  }
  t.ok(
    rangeOf(model.first.map(({ storeId }) => leadersOf(table).filter(id => id === storeId).length)) <= 2,
    leadersOf(table).join(),
  )
  t.equal(model.groups.moves.length, 11)
})

t.test('a new cluster that is loaded all over its keys has even leaders while its regions still split', async t => {
  const model = withLeaders(1, 0, 0)
  while (model.regions.length < 50) {
    for (const region of model.regions) splitBySize(model, region)
    model.run(deliveryMs)
    t.ok(rangeOf(model.leaders) <= 2, model.leaders.join())
  }
})

t.test('regions that were split on request stay for half the cooldown, unless clients use them', async t => {
  for (const writes of [0, 200]) {
    const model = withLeaders(1, 0, 0)
    while (model.regions.length < 16) for (const region of model.regions) model.groups.split(region)
    for (const region of model.regions) model.groups.change(region, { writes })
    model.run(8_000)
    t.ok(writes === 0 ? model.groups.moves.length === 0 : rangeOf(model.leaders) <= 1, model.leaders.join())
  }
})

t.test(
  'the parts go to no store that is evicted, dead or weighted down, and stay while balance-leader is paused',
  async t => {
    const obstacles: Record<string, (model: Model) => void> = {
      evicted: model => {
        for (const { storeId } of model.first.slice(1)) model.steer('add', `evict-leader-${storeId}`)
      },
      granted: model => {
        model.steer('add', `grant-leader-${model.first[0].storeId}`)
      },
      paused: model => {
        model.steer('pause', 'balance-leader')
      },
      weighted: model => {
        for (const { storeId } of model.first.slice(1)) {
          model.pd.leadership.coordinator.change(
            { kind: 'weigh', storeId, weights: { leader: 0.01, region: 1 } },
            () => {},
          )
        }
      },
    }
    for (const [name, obstruct] of Object.entries(obstacles)) {
      const model = withLeaders(1, 0, 0)
      obstruct(model)
      model.run(1_000)
      splitBySize(model, model.regions[0]!)
      t.same(model.movesIn(minute), [], name)
    }
    const model = new Model(3)
    model.fill(1, evenly(model.first))
    model.kill(model.first[1])
    model.run(25_000)
    splitBySize(model, model.regions[0]!)
    t.same(
      model.movesIn(deliveryMs).map(move => move.to),
      [model.first[2].storeId],
      'dead',
    )
  },
)

t.test('a part goes to a store with less load only if that makes the loads more even', async t => {
  for (const [reads, moves] of [
    [[7_000, 7_000, 7_000], 0],
    [[7_000, 6_500, 6_000], 0],
    [[7_000, 7_000, 1_000], 1],
  ] as const) {
    const model = withLeaders(1, 1, 1)
    for (const [at, region] of model.regions.entries()) model.groups.change(region, { reads: reads[at]! })
    model.run(11_000)
    const right = model.regions[0]!
    for (const part of [splitBySize(model, right), right]) model.groups.change(part, { reads: reads[0] / 2 })
    t.equal(model.movesIn(deliveryMs).length, moves, reads.join())
  }
})

t.test("neither a split nor the leader counts move a tenth of a store's load to a store that has as much", async t => {
  const model = new Model(3)
  model.steer('pause', 'balance-leader')
  model.fill(14, at => [0, 1, 2].map(next => model.first[((at < 10 ? 0 : 1 + (at % 2)) + next) % 3]!), mib)
  for (const [at, region] of model.regions.entries()) model.groups.change(region, { reads: at < 10 ? 700 : 3_500 })
  model.run(11_000)
  model.steer('resume', 'balance-leader')
  const right = model.regions[0]!
  for (const part of [splitBySize(model, right), right]) model.groups.change(part, { reads: 350 })
  model.run(3 * minute)
  const requests = model.stores.map(store => store.requests)
  t.ok(Math.max(...requests) <= 7_350, requests.join())
})
