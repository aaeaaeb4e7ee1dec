/** Schedulers that administrators add, and PD's responses to invalid requests, in the model. */
import t from 'tap'
import { regionId, storeId } from '../../../src/common/ids.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import { scheduleMetrics } from '../../../src/pd/schedule-requests/schedule-views.js'
import { keyOf, type ModelRegion } from '../../../src/sim/pd-model/model-region.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model, rangeOf, command } from '../model-kit.js'

const replicasOf = (model: Model, regions: readonly ModelRegion[]): number[] =>
  model.stores.map(store => regions.filter(region => region.peers.some(peer => peer.storeId === store.storeId)).length)
const leadersOf = (model: Model, regions: readonly ModelRegion[]): number[] =>
  model.stores.map(store => regions.filter(region => store.led.has(region)).length)

t.test('an eviction outlives the leader of PD, and goes with its store', async t => {
  const model = new Model(4)
  const store = model.first[3]
  model.fill(80, evenly(model.first), mib)
  model.steer('add', 'evict-leader-4')
  model.steer('add', 'evict-leader-4')
  model.until('its leaders are gone', () => store.led.size === 0, 7_000)
  model.pd.changeLeader()
  t.same(
    model.movesIn(3 * minute).filter(move => move.to === store.storeId),
    [],
  )
  model.steer('pause', 'evict-leader-4')
  model.until('they are back', () => store.led.size === 20, 20_000)
  model.remove(store)
  model.until('it is removed', () => model.isRemoved(store), minute)
  t.match(model.ask('ChangeScheduling', command('remove', 'evict-leader-4')), {
    error: { reason: /there is no scheduler "evict-leader-4"/ },
  })
  t.match(model.ask('ChangeScheduling', command('add', 'evict-leader-4')), {
    error: { reason: 'store 4 is a tombstone' },
  })
  t.notMatch(Object.keys(scheduleMetrics(model.pd.leadership)).join(), /4"/)
})

t.test('an eviction goes before the preference for a zone; a new store there pushes no leader out of it', async t => {
  const model = new Model(['dc1', 'dc2', 'dc3'])
  const [preferred] = model.first
  model.setRules(['leader', 1, 'dc1'], ['follower', 2, 'dc2', 'dc3'])
  model.fill(30, () => model.first, mib)
  t.same(model.movesIn(minute), [])
  model.steer('add', 'evict-leader-1')
  model.until('its leaders are gone', () => preferred.led.size === 0, 10_000)
  t.same(model.movesIn(3 * minute), [])
  model.steer('remove', 'evict-leader-1')
  model.until('they are back', () => preferred.led.size === 30, 10_000)
  const added = model.addStore({ zone: 'dc1' })
  t.same(
    model.movesIn(3 * minute).filter(move => move.to !== added.storeId),
    [],
  )
  t.same(model.leaders, [15, 0, 0, 15])
})

t.test('a store that is granted the leaders gets and keeps them; one that stops loses them', async t => {
  const model = new Model(3)
  model.fill(30, evenly(model.first))
  model.steer('add', 'grant-leader-2')
  t.equal(model.movesIn(3 * minute).length, 20)
  t.same(model.leaders, [0, 30, 0])
  model.first[1].isStopping = true
  t.equal(model.movesIn(12_000).length, 30)
  t.same(model.leaders, [15, 0, 15])
})

t.test('what is paused or removed moves nothing, also under another leader of PD; a limit holds', async t => {
  const model = new Model(4)
  model.fill(40, () => model.first.slice(0, 3))
  model.steer('pause', 'balance-region')
  model.steer('remove', 'balance-leader')
  model.steer('limit', '', { storeId: storeId(4), limit: 2 })
  model.pd.changeLeader()
  t.same(model.movesIn(2 * minute), [])
  t.match(model.explain('scheduler', 'balance-region').facts, ['it is paused', '0 of its operators are under way'])
  model.steer('resume', 'balance-region')
  t.equal(model.movesIn(110_000).filter(move => move.of === 'replica').length, 4)
  const [latest] = model.must('GetOperators', { regionIds: [] }).operators
  t.match(latest, { name: 'moveReplica', by: 'balance-region', status: 'done', reason: /store 4 has 288 MiB/ })
})

t.test(
  'a client below admin leaves a part of the scatter queue to others, and all of them a part to admins',
  async t => {
    const model = new Model(3)
    model.fill(4_096, evenly(model.first), mib)
    model.run(200)
    let regionIds = model.regions.map(region => region.regionId)
    const accepted = (holder?: string): number => {
      const asked = regionIds.length
      regionIds = model
        .must('ScatterRegions', { regionIds, group: '', holder })
        .refused.map(one => regionId(one.regionId))
      return asked - regionIds.length
    }
    t.same([accepted('CN=a'), accepted('CN=a'), accepted('CN=b'), accepted()], [3_136, 0, 392, 568])
  },
)

t.test('scatter spreads replicas and leaders, one call or many, and names what it did not do', async t => {
  const model = new Model(5)
  model.steer('pause', 'all')
  model.fill(100, () => model.first.slice(0, 3), mib)
  model.run(200)
  const regionIds = model.regions.map(region => region.regionId)
  t.same(model.must('ScatterRegions', { regionIds: [...regionIds.slice(50), regionId(1e6)], group: 'g' }).refused, [
    { regionId: 1e6, storeId: 0, reason: 'PD knows no such region' },
  ])
  for (const id of regionIds.slice(0, 50)) model.must('ScatterRegions', { regionIds: [id], group: 'g' })
  const statuses = (): string[] => model.must('GetOperators', { regionIds }).operators.map(one => one.status)
  t.same(statuses(), Array(100).fill('waiting'))
  model.settle(minute)
  t.same(statuses(), Array(100).fill('done'))
  t.same(model.replicas, [60, 60, 60, 60, 60])
  t.ok(rangeOf(model.leaders) <= 2, model.leaders.join())
  const [ill] = model.regions as [ModelRegion]
  model.kill(model.groups.storeOf(ill.peers[0]!))
  model.run(30_000)
  model.must('ScatterRegions', { regionIds: [ill.regionId], group: '' })
  model.run(61_000)
  t.match(model.must('GetOperators', { regionIds: [ill.regionId] }).operators[0], {
    status: 'refused',
    detail: /is to be replaced/,
  })
})

t.test('scatter obeys zones and evictions', async t => {
  const model = new Model(['a', 'b', 'c', 'c', 'c'], { leaderScheduleLimit: 0, regionScheduleLimit: 0 })
  model.fill(30, () => model.first.slice(0, 3), mib)
  model.steer('add', 'evict-leader-2')
  model.run(200)
  model.must('ScatterRegions', { regionIds: model.regions.map(region => region.regionId), group: '' })
  model.settle(minute)
  t.same(model.replicas, [30, 30, 10, 10, 10])
  t.same(
    model.groups.moves.filter(move => move.to === 2),
    [],
  )
})

t.test('scatter-range spreads a range in a cluster that is even as a whole', async t => {
  const model = new Model(6)
  model.fill(120, at => evenly(at < 60 ? model.first.slice(0, 3) : model.first.slice(3))(at), mib)
  t.same(model.movesIn(minute), [])
  const range = model.regions.slice(0, 36)
  model.steer('add', 'scatter-range-orders', { end: keyOf(range.at(-1)!.end) })
  model.settle(5 * minute)
  t.same(replicasOf(model, range), Array(6).fill(18))
  t.ok(rangeOf(leadersOf(model, range)) <= 2, leadersOf(model, range).join())
  t.ok(rangeOf(model.replicas) <= 5, model.replicas.join())
})

t.test('shuffles and random merges go on until they are removed, and keep three voters', async t => {
  const model = new Model(5)
  model.fill(100, evenly(model.first), mib)
  const names = ['shuffle-leader', 'shuffle-region', 'random-merge']
  for (const name of names) model.steer('add', name)
  model.run(minute)
  const done = model.must('GetOperators', { regionIds: [] }).operators.filter(one => one.status === 'done')
  for (const name of names) t.ok(done.filter(one => one.by === name).length > 10, name)
  for (const name of names) model.steer('remove', name)
  model.settle(5 * minute)
  t.ok(model.regions.length < 90)
  t.equal(model.groups.leastVoters, 3)
})

t.test('each invalid scheduler request is refused with the allowed values, and changes nothing', async t => {
  const model = new Model(3)
  model.steer('add', 'evict-leader-1')
  model.steer('add', 'scatter-range-a', { start: Uint8Array.of(0, 0x80), end: Uint8Array.of(0xff) })
  const before = model.pd.state.encode()
  t.same(ClusterState.decode(before).scheduling.schedulers, model.pd.state.scheduling.schedulers)
  const wrong = [
    [command('add', 'balance-leeder'), /the schedulers are .*evict-leader-STORE.*balance-leader/],
    [command('add', 'evict-leader'), /the schedulers are/],
    [command('add', 'evict-leader-01'), /the schedulers are/],
    [command('add', 'balance-leader-1'), /the schedulers are/],
    [command('add', 'all'), /the schedulers are/],
    [command('add', 'scatter-range-"\n'), /the schedulers are/],
    [command('add', 'evict-leader-9'), /no store 9; there are 1, 2, 3/],
    [command('add', 'grant-leader-1'), /conflicts with evict-leader-1/],
    [command('add', 'scatter-range-b'), /overlap those of scatter-range-a/],
    [command('add', 'scatter-range-b', { start: keyOf(2), end: keyOf(1) }), /must be above its start/],
    [command('add', 'scatter-range-b', { start: new Uint8Array(1 << 20) }), /at most \d+ bytes/],
    [command('add', 'shuffle-leader', { end: keyOf(1) }), /only scatter-range/],
    [command('remove', 'all'), /there are evict-stopping-store/],
    [command('pause', 'shuffle-leader'), /there are /],
    [command('slow', '', { storeId: storeId(1) }), /the actions are add, remove/],
    [command('limit', '', { limit: 5 }), /no store 0/],
    [command('limit', '', { storeId: storeId(1), limit: 2e6 }), /1 to 1000000/],
  ] as const
  for (const [asked, reason] of wrong)
    t.match(model.ask('ChangeScheduling', asked), { error: { kind: 'InvalidArgument', reason } })
  t.same(model.pd.state.encode(), before)
  for (const [subject, name, reason] of [
    ['peer', '1', /region, store, node, node-stop or scheduler/],
    ['store', '-1', /whole number/],
    ['store', '9', /there are 1/],
    ['scheduler', 'x', /there are evict/],
  ] as const)
    t.match(model.ask('Explain', { subject, name }), { error: { kind: 'InvalidArgument', reason } })
  t.match(model.ask('Explain', { subject: 'region', name: '9' }), { error: { kind: 'RegionNotFound' } })
  t.match(model.ask('ScatterRegions', { regionIds: Array(5_000).fill(regionId(1)), group: '' }), {
    error: { kind: 'LimitExceeded' },
  })
  t.match(model.ask('ScatterRegions', { regionIds: [], group: 'g'.repeat(300) }), { error: { kind: 'LimitExceeded' } })
})
