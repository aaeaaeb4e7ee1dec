import t from 'tap'
import { nodeLabel } from '../../../src/meta/nodes.js'
import type { PdConfig } from '../../../src/pd/config.js'
import { ModelLoad } from '../../../src/sim/pd-model/model-load.js'
import { keysEnd } from '../../../src/sim/pd-model/model-region.js'
import { addNode, fillNodes, peersPerStore, regionsOutsideCopysets } from '../../../src/sim/pd-model/model-nodes.js'
import { regionBytes, type ModelStore } from '../../../src/sim/pd-model/model-store.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model, rangeOf } from '../model-kit.js'

const modelWith = (config: Partial<PdConfig> = {}): Model =>
  new Model(0, { copysets: 'on', storeLimit: 600, cooldownMs: 10_000, ...config })
const rest = (model: Model): number => model.settle(60 * minute, 30_000)
const factsOf = (model: Model, subject: string, id: number): string => model.explain(subject, id).facts.join('\n')
const onNode = (model: Model, name: string): readonly ModelStore[] =>
  model.stores.filter(store => store.labels[nodeLabel] === name)

/** Three nodes of four stores. Regions lie on the stores of the same position, in the first `used` positions. */
function grouped(regions: number, { used = 4, bytes = regionBytes, config = {} } = {}): Model {
  const model = modelWith(config)
  const nodes = ['a', 'b', 'c'].map(name => addNode(model, name, 4))
  model.fill(regions, at => [0, 1, 2].map(node => nodes[(node + Math.floor(at / used)) % 3]![at % used]!), bytes)
  model.run(11_000)
  return model
}

t.test('PD moves nothing until copysets are turned on, and then obeys the store limit', async t => {
  const model = modelWith({ copysets: 'off', storeLimit: 6 })
  fillNodes(model, [4, 4, 4], 48)
  rest(model)
  t.same(model.movesOf('replica'), [])
  t.ok(peersPerStore(model) > 6)
  model.pd.leadership.coordinator.change({ kind: 'configure', settings: { copysets: 'on' } }, () => {})
  const moves = model.movesIn(30_000).filter(move => move.of === 'replica')
  const most = Math.max(...model.stores.map(store => moves.filter(move => move.to === store.storeId).length))
  t.ok(most > 0 && most <= 4, `a store received ${most} replicas in half a minute`)
  t.match(model.explain('scheduler', 'balance-region').facts[0], /regions outside copysets: \d+/)
  t.match(
    model.regions.map(one => factsOf(model, 'region', one.regionId)).join(),
    /not within one copyset: store \d+ is at its limit/,
  )
  rest(model)
  t.equal(peersPerStore(model), 2)
  t.ok(rangeOf(model.replicas) <= 1, model.replicas.join())
  t.equal(model.groups.leastVoters, 3)
  t.match(factsOf(model, 'region', model.regions[0]!.regionId), /its voters are within one copyset/)
  t.match(factsOf(model, 'store', model.stores[0]!.storeId), /it shares copysets with stores 5, 9$/m)
  model.pd.changeLeader()
  t.same(
    model.movesIn(minute).filter(move => move.of === 'replica'),
    [],
    'the next PD leader has the same copysets',
  )
})

t.test('auto is on, and the width sets the number of peers', async t => {
  const model = modelWith({ copysets: 'auto', copysetWidth: 2 })
  fillNodes(model, [4, 4, 4], 64)
  rest(model)
  t.equal(peersPerStore(model), 4)
})

t.test('nodes of one store are scheduled as without copysets', async t => {
  const movesWith = (copysets: 'on' | 'off'): unknown => {
    const model = modelWith({ copysets })
    model.fill(30, evenly(['a', 'b', 'c', 'd'].flatMap(name => addNode(model, name, 1))))
    addNode(model, 'e', 1)
    model.kill(model.stores[0]!)
    model.run(90_000)
    t.ok(model.groups.moves.length > 20)
    return model.groups.moves
  }
  t.same(movesWith('on'), movesWith('off'))
})

t.test('balance and scatter move whole regions between copysets', async t => {
  const balanced = grouped(24, { used: 1 })
  rest(balanced)
  t.same([peersPerStore(balanced), rangeOf(balanced.replicas), balanced.movesOf('replica').length], [2, 0, 3 * 18])
  const scattered = grouped(24, { used: 1, bytes: mib, config: { tolerantRegions: 1_000 } })
  scattered.must('ScatterRegions', { regionIds: scattered.regions.map(region => region.regionId), group: '' })
  rest(scattered)
  t.same([peersPerStore(scattered), rangeOf(scattered.replicas)], [2, 0])
  t.ok(rangeOf(scattered.leaders) <= 1, scattered.leaders.join())
})

t.test(
  'a lost store is repaired on its whole node, other copysets stay, and its replacement takes its place',
  async t => {
    const model = grouped(48)
    const lost = model.stores[1]!
    model.kill(lost)
    model.until('repair', () => lost.regions === 0, 5 * minute)
    model.remove(lost)
    rest(model)
    t.ok(model.isRemoved(lost))
    t.same([onNode(model, 'a').map(store => store.regions), model.movesOf('replica').length], [[16, 16, 16], 12])
    const added = model.addStore({ [nodeLabel]: 'a' }, undefined, model.pd.state.stores.get(lost.storeId)!.address)
    rest(model)
    t.same([added.regions, peersPerStore(model), model.movesOf('replica').length], [12, 2, 24])
  },
)

t.test('a new node is filled, and a removed one drained, by single moves within the copysets', async t => {
  const model = grouped(48)
  addNode(model, 'd', 4)
  rest(model)
  t.ok(rangeOf(model.replicas) <= 1, model.replicas.join())
  t.equal(peersPerStore(model), 3)
  t.ok(model.movesOf('replica').length <= 40, `${model.movesOf('replica').length} moves`)
  model.steer('pause', 'balance-region')
  for (const store of onNode(model, 'a')) model.remove(store)
  rest(model)
  t.same([peersPerStore(model), model.stores.length], [2, 12])
})

t.test('a node that joins three nearly full ones is filled within the copysets', async t => {
  const model = modelWith()
  const add = (name: string): readonly ModelStore[] =>
    [0, 1, 2, 3].map(() => model.addStore({ [nodeLabel]: name }, 80 * regionBytes))
  const nodes = ['a', 'b', 'c'].map(add)
  model.fill(240, at => [0, 1, 2].map(node => nodes[(node + Math.floor(at / 4)) % 3]![at % 4]!))
  model.run(11_000)
  add('d')
  rest(model)
  t.ok(rangeOf(model.replicas) <= 2, model.replicas.join())
  t.equal(peersPerStore(model), 3)
  t.ok(model.movesOf('replica').length <= 1.05 * 180, `${model.movesOf('replica').length} moves, for 180 replicas`)
})

t.test('free space comes before copysets', async t => {
  const model = modelWith()
  const nodes = ['a', 'b', 'c'].map(name =>
    [0, 1].map(at => model.addStore({ [nodeLabel]: name }, (name === 'a' && at === 0 ? 12 : 1_000) * regionBytes)),
  )
  model.fill(40, () => nodes.map(stores => stores[1]!))
  rest(model)
  t.ok(nodes[0]![0]!.regions <= 9, model.replicas.join())
  t.ok(rangeOf(model.replicas.slice(2)) <= 3, model.replicas.join())
})

t.test('copysets are formed from the stores that the rules allow', async t => {
  const model = modelWith()
  for (const [name, zones] of Object.entries({ a: 'xxyy', b: 'yyxx', c: 'xyxy' }))
    for (const zone of zones) model.addStore({ [nodeLabel]: name, zone })
  model.fill(16, at => [at % 4, 4 + (at % 3), 8 + (at % 2)].map(index => model.stores[index]!))
  model.setRules(['voter', 3, 'x'])
  rest(model)
  t.same(model.replicas, [8, 8, 0, 0, 0, 0, 8, 8, 8, 0, 8, 0])
  t.equal(peersPerStore(model), 1, 'two peers for half of the stores')
})

t.test('merged regions stay within copysets', async t => {
  const model = grouped(16, { bytes: mib, config: { splitMergeIntervalMs: 15_000 } })
  model.steer('pause', 'balance-region')
  model.until('merges', () => model.regions.length <= 2, 30 * minute)
  rest(model)
  t.equal(regionsOutsideCopysets(model), 0)
})

t.test('hot regions leave a copyset whole', async t => {
  for (const load of ['reads', 'writes'] as const) {
    const model = grouped(48)
    const hot = model.regions.filter((_, at) => at % 4 === 0)
    for (const region of hot) region[load] = 2_000
    model.until('relief', () => model.stores.every(store => store.requests <= 4_000), 10 * minute)
    rest(model)
    t.equal(peersPerStore(model), 2, load)
    t.ok(model.stores.filter(store => store.requests > 0).length >= 9, load)
  }
})

t.test('the load of one region is spread over all copysets', async t => {
  const model = grouped(1, { bytes: mib, config: { cooldownMs: minute } })
  const load = new ModelLoad(model)
  load.clients = [{ keyAt: share => 1 + Math.floor((keysEnd - 2) * share), writeShare: 1 }]
  model.until('the load is spread', () => model.stores.every(store => store.requests > 0), 3 * minute)
  model.settle(20 * minute)
  t.equal(peersPerStore(model), 2)
  t.equal(
    model.pd.leadership.coordinator
      .running()
      .flatMap(({ decisions }) => decisions.all)
      .filter(one => one.text.includes('not within')).length,
    0,
    'no region had to be moved back',
  )
})

t.test('a new PD leader finds no region outside while a store is lost', async t => {
  const model = grouped(12)
  const lost = model.stores[1]!
  model.kill(lost)
  model.until('repair', () => lost.regions === 0 && regionsOutsideCopysets(model) === 0, 5 * minute)
  model.pd.changeLeader()
  model.run(30_000)
  t.equal(regionsOutsideCopysets(model), 0)
})

t.test('a new PD leader returns no region to a full store that has not reported its space yet', async t => {
  const model = modelWith()
  const nodes = ['a', 'b', 'c'].map(name =>
    [0, 1].map(at => model.addStore({ [nodeLabel]: name }, (name === 'a' && at === 0 ? 6 : 1_000) * regionBytes)),
  )
  const full = nodes[0]![0]!
  model.fill(16, at => nodes.map((stores, node) => stores[at < (node === 0 ? 4 : 8) ? 0 : 1]!))
  model.steer('pause', 'balance-region')
  model.run(11_000)
  model.steer('resume', 'balance-region')
  model.pd.changeLeader()
  full.heartbeatAtMs = model.time.now + 15_000
  for (const store of model.stores) store.reportAtMs = model.time.now
  model.until('all regions are confirmed', () => model.pd.leadership.coordinator.unknown() === undefined, 12_000)
  model.run(2_000)
  t.notMatch(
    model.pd.leadership.coordinator
      .running()
      .flatMap(({ decisions }) => decisions.all.map(one => one.text))
      .join(),
    /not within one copyset/,
  )
})

t.test('a node that halves its stores drains them straight into the new copysets', async t => {
  const model = grouped(12)
  model.steer('pause', 'balance-region')
  const removed = onNode(model, 'a').slice(2)
  for (const store of removed) model.remove(store)
  model.until('the drain', () => removed.every(store => store.regions === 0), 5 * minute)
  t.same(
    onNode(model, 'a').map(store => store.regions),
    [3, 9],
    'the second store now covers the second half of the line',
  )
})

t.test('a tombstone keeps its place when its node gets another address', async t => {
  const model = modelWith()
  const add = (name: string, at: number, host = name): ModelStore =>
    model.addStore({ [nodeLabel]: name }, undefined, `${host}:${20_160 + at}`)
  const replaced = add('a', 2, 'old')
  const nodes = ['a', 'b', 'c'].map(name => [0, 1, 2, 3].map(at => add(name, at)))
  model.fill(4, at => nodes.map(stores => stores[at]!))
  model.remove(replaced)
  model.until('a tombstone', () => model.isRemoved(replaced), minute)
  t.match(factsOf(model, 'store', nodes[0]![1]!.storeId), /it shares copysets with stores 7, 11$/m)
})

t.test('stores of one node that serve different rules each form copysets', async t => {
  const model = modelWith()
  for (const name of ['a', 'b', 'c']) for (const zone of 'xxyy') model.addStore({ [nodeLabel]: name, zone })
  model.fill(8, () => [0, 6, 10].map(index => model.stores[index]!))
  model.setRules(['voter', 1, 'x'], ['voter', 2, 'y'])
  rest(model)
  t.equal(regionsOutsideCopysets(model), 0)
  t.same(model.replicas, [4, 4, 0, 0, 0, 0, 4, 4, 0, 0, 4, 4])
})

t.test('a region whose learner occupies the nearest copyset moves to another', async t => {
  const model = modelWith()
  const stores = ['a', 'b', 'c'].flatMap(name => [0, 1].map(() => model.addStore({ [nodeLabel]: name, zone: 'x' })))
  model.fill(1, () => [0, 3, 5, 1].map(index => stores[index]!))
  const region = model.regions[0]!
  model.groups.change(region, {
    peers: region.peers.map((peer, at) => (at === 3 ? { ...peer, role: 'learner' } : peer)),
  })
  model.setRules(['voter', 3, 'x'], ['learner', 1, 'x'])
  model.run(30_000)
  t.match(factsOf(model, 'region', region.regionId), /its voters are within one copyset/)
})
