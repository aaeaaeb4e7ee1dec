/** Stores that leave or die, and the checker beside the schedulers; in the model. */
import t from 'tap'
import { peerId } from '../../../src/common/ids.js'
import type { PeerRole } from '../../../src/common/cluster/region.js'
import { nodeLabel } from '../../../src/meta/nodes.js'
import type { ModelRegion } from '../../../src/sim/pd-model/model-region.js'
import type { ModelStore } from '../../../src/sim/pd-model/model-store.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { mib, minute, Model } from '../model-kit.js'

const isWhole =
  (model: Model) =>
  ({ peers }: ModelRegion): boolean =>
    peers.length === 3 && peers.every(peer => peer.role === 'voter' && model.groups.storeOf(peer).isAlive)

function addExtra(model: Model, region: ModelRegion, { storeId }: ModelStore, role: PeerRole): void {
  const peer = { peerId: peerId(model.pd.must({ kind: 'allocIds', count: 1 })), storeId, role }
  model.groups.change(region, { peers: [...region.peers, peer], confVer: region.confVer + 1 })
}

t.test('a store is removing, with progress and time left, and removed only when it is empty', async t => {
  const model = new Model(4)
  const [leaving] = model.first
  model.fill(200, evenly(model.first))
  model.run(minute)
  t.same(model.explain('store', leaving.storeId).obstacles, [])
  model.remove(leaving)
  model.run(minute)
  const { state, progress } = model.status(leaving)
  t.equal(state, 'removing')
  t.ok(Math.abs(progress!.percent - 100 * (1 - leaving.regions / 150)) < 3)
  t.notMatch(model.explain('store', leaving.storeId).facts.join(), /safe to stop/)
  const tookMs = model.until('it is removed', () => model.status(leaving).state === 'removed', 10 * minute)
  t.ok(
    Math.abs((progress!.secondsLeft * 1_000) / tookMs - 1) < 0.25,
    `${progress!.secondsLeft} s were told, it took ${tookMs} ms`,
  )
  t.equal(leaving.regions, 0)
  t.match(model.explain('store', leaving.storeId).facts, [/safe to stop/])
  t.equal(model.groups.leastVoters, 3)
})

t.test('a live store is drained within its own limit, however many stores receive; a dead one at once', async t => {
  for (const isDead of [false, true]) {
    const model = new Model(8)
    const [leaving] = model.first
    model.fill(400, evenly(model.first))
    model.run(minute)
    if (isDead) model.kill(leaving)
    model.remove(leaving)
    model.run(2 * minute)
    const gone = 150 - leaving.regions
    t.ok(isDead ? gone > 100 : gone > 20 && gone <= 32, `${gone} replicas in two minutes`)
  }
})

t.test(
  'one of three stores cannot be emptied, alive or dead: no replica goes, and PD says what is missing',
  async t => {
    for (const isDead of [false, true]) {
      const model = new Model(3)
      const [leaving] = model.first
      model.fill(12, evenly(model.first), mib)
      model.run(1_000)
      if (isDead) model.kill(leaving)
      model.remove(leaving)
      model.run(5 * minute)
      t.equal(leaving.regions, 12)
      t.same(model.explain('store', leaving.storeId).obstacles, [
        'rule pd/default needs 3 stores, and 2 would be left: add 1',
      ])
      t.match(model.status(leaving), { state: 'removing', progress: { percent: 0, secondsLeft: -1 } })
      model.addStore()
      model.until('it is removed', () => model.isRemoved(leaving), minute)
      t.equal(model.groups.leastVoters, 3)
    }
  },
)

t.test('whether a removal can end is known before it begins: stores, zones, space', async t => {
  const obstacles = (model: Model, at: number): readonly string[] => {
    model.run(1_000)
    return model.explain('store', model.first[at]!.storeId).obstacles
  }
  const four = new Model(4)
  four.fill(40, evenly(four.first))
  four.remove(four.first[0])
  t.match(obstacles(four, 1), [/needs 3 stores, and 2 would be left/])
  const zones = new Model(['a', 'b', 'c', 'c'], { isolationLevel: 'zone' })
  zones.fill(4, () => zones.first.slice(0, 3))
  t.match(obstacles(zones, 0), [/each in another zone, and 2 would be left/])
  t.same(obstacles(zones, 2), [])
  const tight = new Model(3)
  tight.fill(40, evenly(tight.first))
  tight.addStore({}, 1_000 * mib)
  t.match(obstacles(tight, 0), [/have room for 800 MiB/])
  const compressed = new Model(3)
  const [leaving] = compressed.first
  const stats = leaving.stats.bind(leaving)
  leaving.stats = noise => ({ ...stats(noise), usedBytes: 700 * mib })
  compressed.fill(40, evenly(compressed.first))
  compressed.addStore({}, 1_000 * mib)
  t.same(obstacles(compressed, 0), [], 'its regions report more than they take on disk')
  const even = new Model(4)
  const [one] = even.first
  const statsOfOne = one.stats.bind(one)
  even.fill(44, evenly(even.first))
  const refused = Array.from({ length: 20 }, (_, at) => 300 * mib + 7_919 * at).filter(usedBytes => {
    one.stats = noise => ({ ...statsOfOne(noise), usedBytes })
    even.run(10_000)
    return obstacles(even, 0).length > 0
  })
  t.same(refused, [], 'each region has one target, and no rounding takes its space')
})

t.test(
  'a region without a majority and one whose operator hangs hold up none of the others, and are named',
  async t => {
    const model = new Model(6, { maxStoreDownMs: 60 * minute })
    const [leaving] = model.first
    const dead = model.first.slice(4)
    model.fill(
      500,
      at => (at === 0 ? [leaving, ...dead] : [model.first[1 + (at % 3)]!, model.first[1 + ((at + 1) % 3)]!, leaving]),
      mib,
    )
    model.run(200)
    const [lost, hanging] = model.regions as [ModelRegion, ModelRegion]
    const carryOut = model.groups.carryOut.bind(model.groups)
    model.groups.carryOut = (store, step) => {
      if (step.regionId !== hanging.regionId) carryOut(store, step)
    }
    for (const store of dead) model.kill(store)
    model.run(40_000)
    model.remove(leaving)
    model.until('the others have moved', () => leaving.regions === 2, minute)
    model.run(1_000)
    const { facts, obstacles } = model.explain('store', leaving.storeId)
    t.same(obstacles, [`region ${lost.regionId} cannot move: 1 of its 3 voters are up`])
    t.match(facts.join('\n'), `region ${hanging.regionId} is still here`)
  },
)

t.test('a healthy extra replica takes the place of a dead one, and no snapshot is made', async t => {
  for (const roles of [['voter'], ['learner', 'learner']] as const) {
    const model = new Model(5)
    model.steer('pause', 'all')
    model.fill(4, () => model.first.slice(0, 3))
    for (const region of model.regions)
      for (const [at, role] of roles.entries()) addExtra(model, region, model.first[3 + at]!, role)
    model.kill(model.first[1])
    model.run(25_000)
    t.ok(
      model.regions.every(region => region.peers.length === 3 + roles.length),
      'the checker is paused, too',
    )
    model.steer('resume', 'all')
    model.until('three voters live', () => model.regions.every(isWhole(model)), 95_000)
    t.same(model.movesOf('replica'), [])
  }
})

t.test('a snapshot that takes longer than an operator may is not thrown away', async t => {
  const model = new Model(4, { operatorTimeoutMs: 20_000 })
  model.groups.snapshotBytesPerSecond = 4 * mib
  model.fill(4, () => model.first.slice(0, 3))
  model.kill(model.first[1])
  model.until('three voters live', () => model.regions.every(isWhole(model)), 2 * minute)
  t.equal(model.movesOf('replica').length, 4)
})

t.test('regions that lack most are repaired first', async t => {
  const model = new Model(7, { maxReplicas: 5, replicaScheduleLimit: 2, regionScheduleLimit: 0 })
  model.steer('pause', 'all')
  model.fill(40, at => model.first.slice(0, at < 30 ? 4 : 3))
  const atRisk = new Set(model.regions.slice(30).map(region => region.regionId))
  model.run(1_000)
  model.steer('resume', 'all')
  model.settle(5 * minute)
  t.equal(
    model
      .movesOf('replica')
      .slice(0, 12)
      .filter(move => atRisk.has(move.regionId)).length,
    10,
  )
  t.ok(model.regions.every(region => region.peers.length === 5))
})

t.test('all voters move to another zone, and there are never fewer than three', async t => {
  const model = new Model(['z1', 'z1', 'z1', 'z2', 'z2', 'z2'], { locationLabels: [] })
  model.fill(20, evenly(model.first.slice(0, 3)), mib)
  model.setRules(['voter', 3, 'z2'])
  model.settle(2 * minute)
  t.same(model.replicas, [0, 0, 0, 20, 20, 20])
  t.equal(model.movesOf('replica').length, 60)
  t.equal(model.groups.leastVoters, 3)
})

t.test('a merge that cannot succeed any more gives its slot back', async t => {
  for (const trouble of ['split', 'death']) {
    const model = new Model(['dc2', 'dc1', 'dc3', 'dc3'])
    model.fill(2, () => model.first.slice(0, 3), mib)
    model.run(minute)
    const [source, target] = model.regions as [ModelRegion, ModelRegion]
    const { leadership } = model.pd
    leadership.manualOperators.add(
      { kind: 'mergeRegion', regionId: source.regionId, epoch: source, target: target.regionId },
      result => {
        t.ok(result.ok)
      },
    )
    if (trouble === 'split') model.groups.split(source)
    else model.kill(model.first[2])
    model.until('it is dropped', () => leadership.operators.size === 0, trouble === 'split' ? 1_000 : 10_000)
    model.setRules(['leader', 1, 'dc1'], ['follower', 2, 'dc2', 'dc3'])
    model.until('dc1 leads', () => model.first[1].led.size === model.regions.length, 10_000)
    model.until('three voters live', () => model.regions.every(isWhole(model)), 70_000)
  }
})

t.test('a move to a store that dies is withdrawn, and leaves nothing behind', async t => {
  const model = new Model(4)
  model.groups.snapshotBytesPerSecond = mib
  model.fill(30, evenly(model.first.slice(0, 3)))
  model.until('moves are under way', () => model.first[3].regions === 4, minute)
  model.kill(model.first[3])
  model.until('the learners are gone', () => model.regions.every(isWhole(model)), 30_000)
  model.run(1_000)
  t.equal(
    model.must('GetOperators', { regionIds: [] }).operators.filter(one => one.detail === 'store 4 is disconnected')
      .length,
    4,
  )
  t.equal(model.pd.leadership.scheduler.learners.size, 0)
})

for (const role of ['learner', 'voter'] as const)
  t.test(`a replica whose replacement is already a ${role} needs no further space`, async t => {
    const model = new Model(4)
    const [leaving, , , spare] = model.first
    model.fill(1, () => model.first.slice(0, 3))
    model.steer('pause', 'all')
    addExtra(model, model.regions[0]!, spare!, role)
    model.run(1_000)
    model.steer('resume', 'all')
    t.equal(model.regions[0]!.peers.length, 4)
    t.same(model.explain('store', leaving.storeId).obstacles, [])
  })

for (const role of ['learner', 'voter'] as const)
  t.test(`a move within another node replaces nothing, with its ${role}`, async t => {
    const model = new Model(0)
    const [leaving, second, third, sibling] = ['a', 'b', 'c', 'b'].map(node => model.addStore({ [nodeLabel]: node }))
    model.addStore({ [nodeLabel]: 'd' }, 10 * mib)
    model.fill(1, () => [leaving!, second!, third!])
    model.steer('pause', 'all')
    addExtra(model, model.regions[0]!, sibling!, role)
    model.run(1_000)
    model.steer('resume', 'all')
    t.match(model.explain('store', leaving!.storeId).obstacles, [
      /96 MiB must move, and the other stores have room for 8 MiB/,
    ])
  })

t.test("a rule's learner that shares a node with a voter counts as placed", async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'b', 'd'].map(node => model.addStore({ [nodeLabel]: node }))
  const [leaving, , , sibling, spare] = stores
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, sibling!, 'learner')
  addExtra(model, model.regions[0]!, spare!, 'voter')
  model.setRules(['voter', 3], ['learner', 1])
  model.run(1_000)
  model.steer('resume', 'all')
  t.equal(model.regions[0]!.peers.length, 5)
  t.same(model.explain('store', leaving!.storeId).obstacles, [])
})

t.test("a store that holds a rule's learner can leave a cluster of three nodes", async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'a', 'b', 'c'].map(node => model.addStore({ [nodeLabel]: node }))
  const leaving = stores[4]!
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, leaving, 'learner')
  model.setRules(['voter', 3], ['learner', 1])
  model.run(1_000)
  model.steer('resume', 'all')
  t.equal(leaving.regions, 1)
  t.same(model.explain('store', leaving.storeId).obstacles, [])
  model.remove(leaving)
  model.until('it is removed', () => model.status(leaving).state === 'removed', 10 * minute)
  t.same(model.regions[0]!.peers.map(peer => peer.role).sort(), ['learner', 'voter', 'voter', 'voter'])
})

t.test("a move within another node does not count as a rule's learner that must be elsewhere", async t => {
  const model = new Model(0)
  const add = (node: string, zone: string, bytes?: number): ModelStore =>
    model.addStore({ [nodeLabel]: node, zone }, bytes)
  const [leaving, second, third, sibling] = ['a', 'b', 'c', 'b'].map(node => add(node, 'near'))
  const far = add('d', 'far', 200 * mib)
  add('e', 'near', 10 * mib)
  model.fill(1, () => [leaving!, second!, third!])
  model.steer('pause', 'all')
  for (const store of [far, sibling!]) addExtra(model, model.regions[0]!, store, 'learner')
  model.setRules(['voter', 3, 'near'], ['learner', 1, 'far'])
  model.run(1_000)
  model.steer('resume', 'all')
  t.match(model.explain('store', leaving!.storeId).obstacles, [/96 MiB must move/])
})

t.test("the room for one region's learner does not hide the lack of room for another's voter", async t => {
  const model = new Model(0)
  const [leaving, b1, c1, b2] = ['a', 'b', 'c', 'b', 'c'].map(node => model.addStore({ [nodeLabel]: node }))
  const small = model.addStore({ [nodeLabel]: 'a' }, 110 * mib)
  model.fill(2, at => [at === 0 ? leaving! : small, b1!, c1!])
  model.steer('pause', 'all')
  for (const [at, store] of [b2!, leaving!].entries()) addExtra(model, model.regions[at]!, store, 'learner')
  model.setRules(['voter', 3], ['learner', 1])
  model.run(11_000)
  model.steer('resume', 'all')
  t.equal(leaving!.regions, 2)
  t.match(model.explain('store', leaving!.storeId).obstacles, [/96 MiB must move/])
})

t.test('a learner finds no room on the stores that hold its region', async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'd'].map(node => model.addStore({ [nodeLabel]: node }))
  model.addStore({ [nodeLabel]: 'e' }, 10 * mib)
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, stores[3]!, 'learner')
  model.setRules(['voter', 3], ['learner', 1])
  model.run(1_000)
  model.steer('resume', 'all')
  t.match(model.explain('store', stores[3]!.storeId).obstacles, [/96 MiB must move.*room for 8 MiB/])
})

t.test('a voter that is down keeps other voters off its node', async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'b'].map(node => model.addStore({ [nodeLabel]: node }))
  model.addStore({ [nodeLabel]: 'd' }, 10 * mib)
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  model.kill(stores[1]!)
  model.run(minute)
  model.steer('resume', 'all')
  t.match(model.explain('store', stores[0]!.storeId).obstacles, [/96 MiB must move.*room for 8 MiB/])
})

t.test("a rule's learner is no replacement for a voter", async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'b'].map(node => model.addStore({ [nodeLabel]: node, zone: 'near' }))
  const far = model.addStore({ [nodeLabel]: 'd', zone: 'far' }, 110 * mib)
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, far, 'learner')
  model.setRules(['voter', 3], ['learner', 1, 'far'])
  model.run(11_000)
  model.steer('resume', 'all')
  t.match(model.explain('store', stores[0]!.storeId).obstacles, [/96 MiB must move/])
})

t.test("a leaving learner needs no voter's place while a voter is down", async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'c', 'a'].map(node => model.addStore({ [nodeLabel]: node }))
  model.addStore({ [nodeLabel]: 'b' }, 10 * mib)
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, stores[3]!, 'learner')
  model.setRules(['voter', 3], ['learner', 1])
  model.kill(stores[1]!)
  model.run(minute)
  model.steer('resume', 'all')
  t.same(model.explain('store', stores[3]!.storeId).obstacles, [])
})

t.test('a learner finds no room on the stores that its rule forbids', async t => {
  const model = new Model(0)
  const stores = ['a', 'b', 'c', 'a'].map(node => model.addStore({ [nodeLabel]: node, zone: 'near' }))
  const leaving = model.addStore({ [nodeLabel]: 'd', zone: 'far' })
  model.addStore({ [nodeLabel]: 'e', zone: 'far' }, 10 * mib)
  model.fill(1, () => stores.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, leaving, 'learner')
  model.setRules(['voter', 3, 'near'], ['learner', 1, 'far'])
  model.run(1_000)
  model.steer('resume', 'all')
  t.match(model.explain('store', leaving.storeId).obstacles, [/96 MiB must move.*room for 8 MiB/])
})

t.test('a learner rule whose only store is down does not hold up a voter that is already replaced', async t => {
  const model = new Model(5)
  const [leaving, , , spare] = model.first
  const far = model.addStore({ zone: 'far' })
  model.fill(1, () => model.first.slice(0, 3))
  model.steer('pause', 'all')
  addExtra(model, model.regions[0]!, spare!, 'voter')
  model.setRules(['voter', 3], ['learner', 1, 'far'])
  model.kill(far)
  model.run(minute)
  model.steer('resume', 'all')
  t.same(model.explain('store', leaving.storeId).obstacles, [])
})
