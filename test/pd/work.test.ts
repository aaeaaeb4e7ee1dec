// PD's work follows what changes and what can be scheduled. Each test counts it at two sizes of a cluster.
import t from 'tap'
import { regionId, storeId } from '../../src/common/ids.js'
import { markOf } from '../../src/meta/led-regions.js'
import type { PdConfig } from '../../src/pd/config.js'
import { RegionTree } from '../../src/pd/core/regions/region-tree.js'
import { WaitingRegions } from '../../src/pd/core/waiting-regions.js'
import { Routes } from '../../src/pd/regions/routes.js'
import { hotRegions } from '../../src/pd/schedule-requests/schedule-views.js'
import { Slices } from '../../src/pd/slices.js'
import { evenly } from '../../src/sim/pd-model/model.js'
import { TestEnv, World } from './kit.js'
import { Model } from './model-kit.js'
import { beat, peer } from './samples.js'

const sizes = [600, 2_400]

/** Six stores, whose regions PD has checked. */
function filled(regions: number, config: Partial<PdConfig> = {}): Model {
  const model = new Model(6, { maxStoreDownMs: 20_000, ...config })
  model.fill(regions, evenly(model.first))
  model.run(12_000)
  return model
}

/** PD's work during `ms`. */
function workIn(model: Model, ms: number): { checks: number; scorings: number } {
  const { work } = model.pd.leadership.scheduler
  const before = { ...work }
  model.run(ms)
  return { checks: work.checks - before.checks, scorings: work.scorings - before.scorings }
}

for (const [limit, config, scoringsMax] of [
  ['the cluster', { replicaScheduleLimit: 8 }, 2 * 10],
  ['every store', { maxPendingPeers: 1 }, 16 * 100],
] as const) {
  t.test(`regions of a lost store are not all scored while ${limit} is at its limit`, async t => {
    for (const regions of sizes) {
      const model = filled(regions, config)
      model.groups.snapshotBytesPerSecond = 1 << 20
      model.kill(model.first[0])
      model.run(25_000)
      const { scorings } = workIn(model, 10_000)
      t.ok(scorings > 0 && scorings <= scoringsMax, `${scorings} scorings for ${regions} regions`)
      t.equal(
        model.pd.leadership.scheduler.learners.size,
        'replicaScheduleLimit' in config ? 8 : 5,
        'every slot is taken',
      )
      t.match(model.pd.leadership.scheduler.priority.refusal(0, model.time.now), /lack 1/, 'and balancers wait')
    }
  })
}

t.test('waiting regions take turns by store, and the most urgent queue comes first', async t => {
  const waiting = new WaitingRegions()
  for (const id of [1, 2, 3, 4, 5, 6]) waiting.add(1, regionId(id), storeId(id <= 4 ? 1 : 2))
  waiting.add(2, regionId(2), storeId(1))
  t.strictSame(waiting.urgencies, [2, 1])
  t.strictSame(
    Array.from({ length: 6 }, () => waiting.shift(1)),
    [1, 5, 3, 6, 4, undefined],
  )
})

t.test(
  'of the stores whose turn is next, the one that sends least goes first, and a busy one keeps its turn',
  async t => {
    const waiting = new WaitingRegions()
    const ids = Array.from({ length: 40 }, (_, at) => at + 1)
    for (const id of ids) waiting.add(1, regionId(id), storeId(id))
    waiting.onTick(store => (store === 1 ? 4 : 0))
    t.strictSame(
      ids.map(() => waiting.shift(1)),
      [...ids.slice(1, 16), 1, ...ids.slice(16)],
    )
  },
)

t.test('a repair scores the stores about once for each replica', async t => {
  for (const regions of [60, 240]) {
    const model = filled(regions, { replicaScheduleLimit: 4 })
    const [lost] = model.first
    const replicas = lost.regions
    model.kill(lost)
    model.until('the store is empty', () => lost.regions === 0, 120_000)
    const { scorings } = model.pd.leadership.scheduler.work
    t.ok(scorings < 2 * replicas, `${scorings} scorings for ${replicas} replicas`)
  }
})

t.test('a split or a leader move checks the regions that changed, and the census follows at once', async t => {
  for (const regions of sizes) {
    const model = filled(regions)
    const { groups, pd } = model
    let checks = 0
    for (const region of model.regions.slice(0, 3)) {
      groups.split(region)
      groups.lead(region, region.peers[1])
      checks += workIn(model, 1_000).checks
    }
    // The walk at rest goes on beside it: at most one begins in this time.
    t.ok(checks <= regions + 20, `${checks} checks of ${regions} regions`)
    const region = model.regions[regions - 1]!
    groups.change(region, { pending: region.peers.slice(1, 2) })
    model.run(300)
    t.has(pd.leadership.health.counts, { regions: regions + 3, withPendingReplicas: 1, holes: 0 })
    t.ok(pd.leadership.health.countedMsAgo <= 200)
    groups.change(region, { pending: [] })
    model.run(300)
    t.equal(pd.leadership.health.counts.withPendingReplicas, 0)
  }
})

t.test('the census follows a store that fails, and regions that lose their quorum', async t => {
  const model = filled(2_400, { maxStoreDownMs: 600_000 })
  const { health } = model.pd.leadership
  const [first, second] = model.first
  model.kill(first)
  model.run(22_000)
  t.has(health.counts, { withDownReplicas: first.regions, withoutLeader: 0 })
  model.kill(second)
  model.run(52_000)
  const leaderless = model.regions.filter(region => region.leader === undefined).length
  t.ok(leaderless > 0)
  t.equal(health.counts.withoutLeader, leaderless)
  t.equal(health.describe().problems.length, 100)
})

t.test('no event examines more regions than a slice, and none in full that is sound', async t => {
  for (const [regions, isSound] of [
    [2_400, true],
    [600, false],
    [2_400, false],
  ] as const) {
    const model = filled(regions)
    const { scheduler, health } = model.pd.leadership
    if (!isSound) for (const region of model.regions) model.groups.change(region, { pending: region.peers.slice(2) })
    model.run(1_000)
    const recounts = t.capture(health, 'recount', health.recount)
    const from = scheduler.work.checks
    const untilMs = model.time.now + 3_000
    model.steer('pause', 'balance-region')
    const seen: number[] = []
    while (model.time.step(untilMs)) seen.push(recounts().length)
    t.ok(seen.reduce((sum, count) => sum + count) >= regions, 'a changed setting has all regions examined')
    t.equal(Math.max(...seen), isSound ? 1_024 : 128)
    t.equal(scheduler.work.checks > from, !isSound)
  }
})

t.test("the stores' first heartbeats to a leader do not have each region examined once for each replica", async t => {
  const model = new Model(6)
  model.fill(6_000, evenly(model.first))
  for (const store of model.first) store.reportAtMs = 0
  const { health } = model.pd.leadership
  const recounts = t.capture(health, 'recount', health.recount)
  model.run(5_000)
  t.equal(recounts().length, 6_000)
})

t.test('however many regions are in trouble, a tick examines only so many in full', async t => {
  const model = filled(2_400)
  const { health } = model.pd.leadership
  const recounts = t.capture(health, 'recount', health.recount)
  for (const region of model.regions) model.groups.change(region, { pending: region.peers.slice(2) })
  const seen = Array.from({ length: 7 }, () => {
    model.run(100)
    return recounts().length
  })
  t.equal(Math.max(...seen), 512)
  t.equal(health.counts.withPendingReplicas, 2_400)
})

/** Makes each round of the schedulers seem to take `roundMs`. @returns a function that counts the rounds since */
function slowRounds(model: Model, roundMs: number): () => number {
  const { clock } = model.pd.env
  const { coordinator } = model.pd.leadership
  const observe = coordinator.progress.observe.bind(coordinator.progress)
  let count = 0
  // Simulated time stands still during a round, so the clock jumps near the end of each one.
  coordinator.progress.observe = round => {
    observe(round)
    count++
    clock.monotonicMs = () => model.time.now + (model.time.now === round.nowMs ? roundMs : 0)
  }
  return () => count
}

t.test('rounds of the schedulers that take long are rarer', async t => {
  const rounds = [0, 20].map(roundMs => {
    const model = filled(600)
    const count = slowRounds(model, roundMs)
    model.groups.snapshotBytesPerSecond = 1
    model.steer('add', 'shuffle-region')
    model.run(4_000)
    return count()
  })
  t.ok(rounds[0]! >= 30 && rounds[1]! <= 11, `${rounds.join(' and ')} rounds`)
})

t.test('a round that takes long moves a replica from one store, and leaves the others to later rounds', async t => {
  const [usual, slow] = [0, 50].map(stepMs => {
    const model = new Model(12, {})
    const { coordinator } = model.pd.leadership
    model.steer('pause', 'balance-region')
    model.fill(600, evenly(model.first.slice(0, 6)))
    model.run(12_000)
    const round = coordinator.round()
    let nowMs = model.time.now
    model.pd.env.clock.monotonicMs = () => (nowMs += stepMs)
    const { scheduler, decisions } = coordinator.running().find(({ entry }) => entry.kind === 'balance-region')!
    const before = coordinator.cluster.operators.size
    scheduler.run(round, decisions)
    return coordinator.cluster.operators.size - before
  })
  t.ok(usual! > 1, `${usual} moves in a usual round`)
  t.equal(slow, 1)
})

t.test("rounds that take long do not delay the eviction of a store's leaders", async t => {
  const tookMs = [0, 25].map(roundMs => {
    const model = filled(4_800)
    const [evicted] = model.first
    slowRounds(model, roundMs)
    model.steer('add', `evict-leader-${evicted.storeId}`)
    const leaders = evicted.led.size
    while (evicted.led.size === leaders) model.run(100)
    const fromMs = model.time.now
    while (evicted.led.size > 0 && model.time.now < fromMs + 30_000) model.run(100)
    return model.time.now - fromMs
  })
  t.ok(tookMs[1]! <= tookMs[0]! + 200, `${tookMs.join(' and ')} ms`)
})

t.test('an ended leadership does not examine the regions that its member receives as a follower', async t => {
  const { health, routes } = filled(6).pd.leadership
  const examined = t.capture(health, 'isSound', health.isSound)
  t.equal(routes.end().putHeartbeat(beat({ id: 1_000, version: 1_000, peers: [peer(11, 1)] })), 'accepted')
  t.equal(examined().length, 0)
})

t.test("a region without a quorum does not make its last leader's store resend its other regions for ever", async t => {
  const model = filled(600, { maxStoreDownMs: 600_000 })
  const { leadership } = model.pd
  model.groups.lead(model.regions[0]!, undefined)
  model.run(45_000)
  const requests = t.capture(leadership, 'regionHeartbeat', leadership.regionHeartbeat)
  model.run(60_000)
  t.equal(requests().flatMap(({ args: [{ beats }] }) => beats).length, 0)
  t.equal(leadership.health.counts.withoutLeader, 1)
  t.notOk(leadership.health.isLed(leadership.tree.byId(model.regions[0]!.regionId)!), 'no digest confirms it')
  model.groups.elect(model.regions[0]!)
  model.run(60_000)
  t.equal(requests().flatMap(({ args: [{ beats }] }) => beats).length, 1)
  t.equal(leadership.health.counts.withoutLeader, 0)
})

t.test(
  "a new leader's balancers wait for a store that is still resending, and not for a dead one without leaders",
  async t => {
    const model = filled(600)
    const [slow, dead] = model.first
    model.kill(dead)
    slow.isMute = true
    model.pd.changeLeader()
    for (const store of model.first) store.reportAtMs = model.time.now
    const { leadership } = model.pd
    const resend = (count: number): void => {
      const beats = [...slow.led].slice(0, count).map(region => model.groups.heartbeatOf(region))
      leadership.regionHeartbeat({ beats, led: slow.digest() })
    }
    resend(1)
    model.run(11_000)
    resend(2)
    t.match(leadership.coordinator.unknown(), `store ${slow.storeId} has not confirmed`)
    resend(Infinity)
    t.equal(leadership.coordinator.unknown(), undefined)
  },
)

t.test('in a large cluster, only the stores that get operators poll at the full rate', async t => {
  const model = new Model(100)
  model.fill(3_000, evenly(model.first))
  model.run(12_000)
  const [{ dispatch }, [evicted, other]] = [model.pd.leadership, model.first]
  model.steer('add', `evict-leader-${evicted.storeId}`)
  const leaders = evicted.led.size
  while (evicted.led.size === leaders) model.run(100)
  t.strictSame(
    [evicted, other].map(({ storeId: id }) => dispatch.poll(id).pollMs),
    [100, 400],
  )
})

t.test('a replica that is down and behind counts as pending too, as in 0.6.0', async t => {
  const model = filled(6, { maxStoreDownMs: 600_000 })
  const region = model.regions[0]!
  model.groups.change(region, { pending: region.peers.filter(one => one !== region.leader).slice(0, 1) })
  model.kill(model.groups.storeOf(region.pending[0]!))
  model.run(25_000)
  t.equal(model.pd.leadership.health.describe().withPendingReplicas, 1)
})

t.test('the census hears of a region that is gone when a new leader takes over its inherited tree', async t => {
  const confirmed = new RegionTree()
  const inherited = new RegionTree()
  const merged = beat({ id: 1, version: 5, peers: [peer(11, 1)] })
  inherited.putHeartbeat(merged)
  const env = new TestEnv(new World(1), 'pd')
  const routes = new Routes(env, 2, { confirmed, inherited, slices: new Slices(env) })
  confirmed.putHeartbeat(beat({ id: 2, start: 'm', version: 4, peers: [peer(21, 1)] }))
  const changed: number[] = []
  confirmed.onChange = id => changed.push(id)
  const digest = markOf(merged.region.regionId, merged.region.epoch, merged.leader.peerId, merged.term) >>> 0
  t.ok(routes.onDigest({ storeId: storeId(1), count: 1, digest }))
  t.equal(confirmed.byId(regionId(2)), undefined)
  t.strictSame(changed, [2])
})

t.test('the patrol notices that a store can take replicas again, even if it still must not lead', async t => {
  const model = filled(6)
  const [{ scheduler }, [store]] = [model.pd.leadership, model.first]
  model.steer('add', `evict-leader-${store.storeId}`)
  const seen = [true, false].map(isStopping => {
    store.isStopping = isStopping
    model.run(12_000)
    return scheduler.circumstances(scheduler.storeViews())
  })
  t.not(seen[0], seen[1])
})

t.test('the regions of a rule that cannot be met do not delay the draining of a store', async t => {
  const tookMs = [0, 3_000].map(others => {
    const model = new Model(['a', 'a', 'a', 'a', 'a'], {
      tickMs: 1_000,
      regionScheduleLimit: 0,
      leaderScheduleLimit: 0,
    })
    const [one, two, three, leaving] = model.first
    const rare = model.addStore({ zone: 'b' })
    model.setRules(['voter', 3, 'a'], ['learner', 1, 'b'])
    model.kill(rare)
    model.fill(others + 6, at => [one, two, at < others ? three : leaving])
    model.run(30_000)
    model.remove(leaving)
    return model.until('the store is empty', () => leaving.regions === 0, 600_000)
  })
  t.ok(tookMs[1]! <= tookMs[0]! + 5_000, `${tookMs.join(' and ')} ms`)
})

t.test('listing the hot regions reads the liveness of each store, not of each replica', async t => {
  const model = filled(600)
  for (const region of model.groups.regions.values()) region.writes = 1
  model.run(12_000)
  const { leadership } = model.pd
  const lookups = t.capture(leadership.liveness, 'of', leadership.liveness.of)
  t.ok(hotRegions(leadership).length > 300)
  t.equal(lookups().length, model.first.length)
})
