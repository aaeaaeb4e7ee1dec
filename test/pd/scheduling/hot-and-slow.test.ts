/** balance-hot-region, the hot list and evict-slow-store; in the model. */
import t from 'tap'
import type { ModelRegion } from '../../../src/sim/pd-model/model-region.js'
import { evenly, spreadOf } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model, rangeOf, regionsIn } from '../model-kit.js'
import { rounds } from '../../long.js'

const loadSpread = (model: Model): number => spreadOf(model.stores.map(store => store.requests))

t.test('twelve hot regions on one store, reports every ten seconds: eight transfers, none undone', async t => {
  const model = new Model(3)
  model.storeHeartbeatMs = 10_000
  model.fill(90, evenly(model.first))
  const hot = [...model.first[0].led].slice(0, 12)
  for (const region of hot) region.reads = 1_000
  model.until('the load is even', () => loadSpread(model) <= 0.1, minute)
  model.run(rounds(3, 10) * minute)
  const moves = model.groups.moves.filter(move => hot.some(region => region.regionId === move.regionId))
  t.same([moves.length, regionsIn(moves)], [8, 8])
  t.ok(rangeOf(model.leaders) <= 5, 'cold ones went the other way')
})

t.test('a store is hot although none of its thousand regions is', async t => {
  const model = new Model(3)
  model.fill(3_000, evenly(model.first))
  for (const region of model.first[0].led) region.reads = 5
  t.ok(model.until('the load is even', () => loadSpread(model) <= 0.2, 5 * minute))
})

t.test('one region with all the load is not passed around, and a burst moves nothing', async t => {
  const model = new Model(5)
  model.fill(50, evenly(model.first))
  for (const region of model.first[0].led) region.reads = 1_000
  model.run(15_000)
  for (const region of model.first[0].led) region.reads = 0
  model.regions[0]!.writes = 20_000
  model.run(5 * minute)
  t.same(model.groups.moves, [])
})

t.test('hot writes on three of six stores: replicas move, and come to rest', async t => {
  const model = new Model(6)
  model.fill(60, at => evenly(at < 30 ? model.first.slice(0, 3) : model.first.slice(3))(at), 16 * mib)
  const hot = model.regions.slice(0, 12)
  for (const region of hot) region.writes = 1_000
  model.settle(10 * minute)
  const replicas = model.stores.map(
    store => hot.filter(region => region.peers.some(peer => peer.storeId === store.storeId)).length,
  )
  t.ok(Math.max(...replicas) <= 7, replicas.join())
  t.ok(loadSpread(model) <= 0.1)
})

t.test('under a Zipf load a new store gets its share of leaders and data, and all comes to rest', async t => {
  const model = new Model(3)
  model.fill(320, evenly(model.first), 16 * mib)
  for (const [at, region] of model.regions.entries()) {
    const requests = 30 + 1_500 / (1 + ((at * 37) % 320))
    Object.assign(region, { reads: 0.95 * requests, writes: 0.05 * requests })
  }
  model.run(20_000)
  model.addStore()
  model.settle(10 * minute)
  t.ok(
    spreadOf(model.leaders) <= 0.1 && spreadOf(model.replicas) <= 0.1,
    `${model.leaders.join()} of ${model.replicas.join()}`,
  )
})

t.test(
  'the hot list works without its scheduler: heat follows the leader, is not doubled by a split, and expires',
  async t => {
    const model = new Model(3)
    model.steer('remove', 'balance-hot-region')
    model.fill(3, evenly(model.first))
    const [region] = model.regions as [ModelRegion]
    const list = () => model.must('GetHotRegions', {}).regions
    const staysWhole = (): boolean =>
      Array.from({ length: 100 }).every(() => {
        model.run(200)
        return Math.abs(list().reduce((sum, one) => sum + one.reads, 0) / 4_000 - 1) <= 0.1
      })
    region.reads = 4_000
    model.run(6_000)
    t.match(list(), [{ regionId: region.regionId, storeId: 1 }])
    model.groups.lead(region, region.peers[1])
    t.ok(staysWhole())
    t.match(list(), [{ regionId: region.regionId, storeId: 2 }])
    model.groups.split(region)
    t.ok(staysWhole())
    t.equal(list().length, 2)
    for (const one of model.regions) one.reads = 0
    model.run(6_000)
    t.same(list(), [])
  },
)

t.test(
  'a slow store loses its leaders, under any leader of PD, and gets them back gradually when it is well',
  async t => {
    const model = new Model(3)
    const [slow] = model.first
    model.fill(90, evenly(model.first))
    model.run(minute)
    slow.syncMs = 51
    model.until('its leaders are gone', () => slow.led.size === 0, 12_000)
    t.match(model.status(slow), { slowScore: 100, leaderBar: 'store 1 is slow' })
    model.pd.changeLeader()
    for (let count = 0; count < 10; count++) {
      slow.syncMs = count % 2 === 0 ? 1 : 51
      t.same(model.movesIn(minute), [], 'a disk that comes and goes')
    }
    slow.syncMs = 1
    t.same(model.movesIn(4.9 * minute), [])
    model.run(2.6 * minute)
    t.ok(slow.led.size >= 12 && slow.led.size <= 16, `${slow.led.size} leaders half way`)
    model.settle(5 * minute)
    t.ok(rangeOf(model.leaders) <= 5, model.leaders.join())
  },
)

t.test('an eviction for slowness ends with its scheduler', async t => {
  const model = new Model(3)
  model.fill(30, evenly(model.first))
  model.first[0].syncMs = 51
  model.until('its leaders are gone', () => model.first[0].led.size === 0, 12_000)
  model.steer('remove', 'evict-slow-store')
  model.settle(minute)
  t.same(model.leaders, [10, 10, 10])
})

t.test('no store is evicted if all disks are slow, or if one reports impossible values', async t => {
  for (const latencies of [
    [60, 50, 40],
    [60, 50, 1],
    [Number.NaN, 1, 1],
    [-5, 1, 1],
    [60, 0, 0],
  ]) {
    const model = new Model(3)
    model.fill(30, evenly(model.first))
    for (const [at, store] of model.first.entries()) store.syncMs = latencies[at]!
    t.same(model.movesIn(minute), [], latencies.join())
  }
})
