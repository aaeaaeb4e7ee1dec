/** balance-leader and balance-region, in the model: PD is real, stores are numbers, time is simulated. */
import t from 'tap'
import { moveReplica } from '../../../src/pd/core/schedule/moves.js'
import { scheduleMetrics } from '../../../src/pd/schedule-requests/schedule-views.js'
import { evenly, spreadOf } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model, rangeOf, regionsIn } from '../model-kit.js'
import { rounds } from '../../long.js'

t.test('leaders on one store are spread, each by one transfer; then nothing moves and nobody polls', async t => {
  const model = new Model(3)
  model.fill(60, () => model.first)
  t.ok(model.settle(minute) < 20_000)
  t.same(model.leaders, [20, 20, 20])
  t.equal(model.groups.moves.length, 40)
  t.same(model.movesIn(rounds(3, 10) * minute), [])
  t.equal(model.pd.leadership.dispatch.pollMs, 0)
})

t.test('a handful of regions stays where it is', async t => {
  const model = new Model(5)
  model.fill(5, () => model.first.slice(0, 3))
  t.same(model.movesIn(rounds(3, 10) * minute), [])
})

t.test('manually placed leaders stay for the cooldown', async t => {
  const model = new Model(3)
  model.fill(30, at => [...model.first.slice(1 + (at % 2)), ...model.first.slice(0, 1 + (at % 2))])
  model.run(200)
  for (const region of model.regions)
    model.groups.lead(
      region,
      region.peers.find(peer => peer.storeId === model.first[0].storeId),
    )
  t.same(model.movesIn(59_000), [])
  t.match(
    model.explain('region', model.regions[0]!.regionId).facts.join('\n'),
    /balance-leader: its leader changed 59 s ago/,
  )
  model.settle(minute)
  t.same(model.leaders, [10, 10, 10])
})

t.test('a new store is filled within its limit, is preparing meanwhile, and the time left is right', async t => {
  const model = new Model(3)
  model.fill(120, evenly(model.first))
  model.run(minute)
  const added = model.addStore()
  const moved = model.movesIn(2 * minute).filter(move => move.of === 'replica').length
  t.ok(moved >= 28 && moved <= 31, `${moved} in two minutes at 15 a minute`)
  const { state, progress } = model.status(added)
  t.equal(state, 'preparing')
  t.ok(Math.abs(progress!.percent - (100 * moved) / 90) < 2, `${progress!.percent} %`)
  const tookMs = model.until('it serves', () => model.status(added).state === 'serving', 10 * minute)
  t.ok(
    Math.abs((progress!.secondsLeft * 1_000) / tookMs - 1) < 0.2,
    `${progress!.secondsLeft} s were told, it took ${tookMs} ms`,
  )
  model.settle(5 * minute)
  t.same(model.replicas, [90, 90, 90, 90])
  t.equal(model.movesOf('replica').length, 90)
  t.ok(rangeOf(model.leaders) <= 5, model.leaders.join())
  t.equal(model.groups.leastVoters, 3)
})

t.test('with slow snapshots the moves under way are counted, and limited', async t => {
  const model = new Model(4, { storeLimit: 10_000 })
  model.groups.snapshotBytesPerSecond = 4 * mib
  model.fill(40, evenly(model.first.slice(0, 3)))
  t.equal(model.movesIn(23_000).filter(move => move.of === 'replica').length, 4)
  model.settle(10 * minute)
  t.same(model.replicas, [30, 30, 30, 30])
  t.equal(model.movesOf('replica').length, 30)
})

t.test('data is balanced by size', async t => {
  const model = new Model(6, { storeLimit: 200 })
  model.fill(200, at => evenly(at < 100 ? model.first.slice(0, 3) : model.first.slice(3))(at))
  for (const region of model.regions.slice(100))
    model.groups.change(region, { bytes: (1 + model.random.below(20)) * mib })
  model.settle(10 * minute)
  t.ok(spreadOf(model.stores.map(store => store.bytes)) < 0.05)
})

t.test('with one voter or two each region moves at most once', async t => {
  for (const maxReplicas of [1, 2]) {
    const model = new Model(3, { maxReplicas })
    model.fill(30, () => model.first.slice(0, maxReplicas))
    model.settle(10 * minute)
    t.same(model.replicas, Array(3).fill(10 * maxReplicas))
    t.equal(regionsIn(model.movesOf('replica')), model.movesOf('replica').length)
    for (const name of ['shuffle-leader', 'shuffle-region', `evict-leader-${model.first[0].storeId}`])
      model.steer('add', name)
    model.must('ScatterRegions', { regionIds: model.regions.map(region => region.regionId), group: '' })
    t.ok(model.movesIn(2 * minute).length > 10)
    model.steer('pause', 'all')
    model.settle(5 * minute)
    t.ok(model.regions.every(region => region.peers.length === maxReplicas))
    t.equal(model.groups.leastVoters, maxReplicas)
  }
})

t.test('zones stay apart, however uneven that leaves the stores; the rejected candidates are kept', async t => {
  const model = new Model(['a', 'b', 'c', 'c'])
  model.fill(40, evenly(model.first.slice(0, 3)), mib)
  model.settle(5 * minute)
  t.same(model.replicas, [40, 40, 20, 20])
  const {
    facts,
    decisions: [verdict, move],
  } = model.explain('scheduler', 'balance-region')
  t.match(
    facts[0],
    /replicas are uneven, and none of the examined regions can move: store \d has 40 MiB, store \d has 20 MiB/,
  )
  t.match(verdict!.rejected[0], { reason: /store \d is less isolated from the other replicas/ })
  t.match(move!.text, /region \d+, replica from store 3 to store 4/)
  t.match(
    model.explain('region', model.regions[0]!.regionId).facts.join('\n'),
    /balance-region: replica from .* less isolated/,
  )
  t.ok(model.explain('store', 4).decisions.length > 1)
})

t.test('small disks stay below the low-space line, and growth goes to the large ones', async t => {
  const model = new Model(0, { storeLimit: 100 })
  const stores = [100e9, 100e9, 100e9, 1e12, 1e12, 1e12].map(bytes => model.addStore({}, bytes))
  model.fill(180, evenly(stores), 500e6)
  let fullest = 0
  for (let step = 0; step < 50; step++) {
    for (const region of model.regions) model.groups.change(region, { bytes: region.bytes + 10e6 })
    model.run(10_000)
    fullest = Math.max(fullest, ...stores.slice(0, 3).map(store => store.bytes / store.capacityBytes))
  }
  t.ok(fullest > 0.7 && fullest < 0.8, `${fullest}`)
  model.settle(minute)
  t.same(
    model.groups.moves.filter(move => move.of === 'replica' && move.to <= 3),
    [],
  )
})

t.test('a store that has just died gets no leaders, although it has none and looks alive', async t => {
  const model = new Model(3)
  model.fill(60, evenly(model.first))
  model.run(minute)
  model.kill(model.first[0])
  t.same(
    model.movesIn(2 * minute).filter(move => move.to === model.first[0].storeId),
    [],
  )
})

t.test('new leaders of PD with stores slow to report: what is not known moves nothing', async t => {
  const model = new Model(['a', 'b', 'c', 'a', 'b', 'c'])
  model.setRules(['voter', 1, 'a'], ['voter', 1, 'b'], ['voter', 1, 'c'])
  model.fill(60, evenly(model.first))
  const rules = model.pd.leadership.placement.describe()
  for (let count = 0; count < rounds(2, 20); count++) {
    const late = model.first[count % 6]!
    model.pd.changeLeader()
    late.isMute = true
    model.run(15_000)
    t.match(model.must('GetScheduling', {}).unknown, /has not confirmed its regions/)
    t.notOk('pd_store_leaders{store="1"}' in scheduleMetrics(model.pd.leadership))
    late.isMute = false
    model.run(12_000)
    t.equal(scheduleMetrics(model.pd.leadership)['pd_store_leaders{store="1"}'], 10)
  }
  t.equal(model.pd.leadership.placement.describe(), rules)
  t.same(model.groups.moves, [])
})

t.test('schedulers inspect no region of a balanced cluster, and few under a rule that cannot be met', async t => {
  const model = new Model(['a', 'b', 'c'])
  model.fill(3_000, evenly(model.first))
  const { tree, dispatch, scheduler: checker } = model.pd.leadership
  model.run(11_000)
  const byId = tree.byId.bind(tree)
  let looks = 0
  tree.byId = id => {
    looks++
    return byId(id)
  }
  model.run(5_000)
  t.equal(looks, 0)
  // The replica checker sees every region after a change of rules. It looks up those that it has postponed, within its own budget.
  const retry = checker.onTick.bind(checker)
  let retries = 0
  checker.onTick = nowMs => {
    const before = looks
    retry(nowMs)
    retries += looks - before
    looks = before
  }
  model.setRules(['voter', 3, 'a', 'b', 'c'], ['learner', 1, 'a'])
  model.addStore({ zone: 'd' })
  t.same(model.movesIn(5_000), [])
  t.ok(looks > 0 && looks <= 5 * 100, `${looks} looks in 5 s`)
  t.ok(retries <= 5 * 10 * 16, `${retries} retries in 5 s, at 16 in each tick`)
  t.equal(dispatch.pollMs, 0)
})

t.test('no balancer moves a replica of unknown size', async t => {
  const model = new Model(3)
  model.fill(30, evenly(model.first))
  model.run(minute)
  const { leadership } = model.pd
  const region = model.regions[0]!
  const refusalAfter = (isSizeUnknown: boolean): string | undefined => {
    leadership.scheduler.onHeartbeats([{ ...model.groups.heartbeatOf(region), isSizeUnknown }])
    return moveReplica.regionRefusal(leadership.coordinator.round(), leadership.tree.byId(region.regionId)!)
  }
  t.match(refusalAfter(true), /has not reported its size/)
  t.equal(refusalAfter(false), undefined)
})
