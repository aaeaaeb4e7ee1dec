/** A step whose target stops responding is replanned, whoever requested it. Default settings, in virtual time. */
import t from 'tap'
import { peerId, storeId, type StoreId } from '../../../src/common/ids.js'
import { votersOf } from '../../../src/pd/core/operators/operator-steps.js'
import type { ModelStore } from '../../../src/sim/pd-model/model-store.js'
import type { Operator, RegionRoute } from '../../../src/wire/messages.js'
import { play, type Cluster } from '../cluster-kit.js'
import { minute, Model } from '../model-kit.js'

/** `storeDisconnectMs`, a region heartbeat and the repair itself. */
const replanMs = 35_000
const layoutOf = (peers: RegionRoute['region']['peers']): string =>
  peers
    .map(peer => `${peer.storeId} ${peer.role}`)
    .sort()
    .join()
const votersOn = (...stores: readonly StoreId[]): string =>
  stores
    .map(id => `${id} voter`)
    .sort()
    .join()

async function onlyRegion(c: Cluster) {
  await c.pd.changeScheduling({ action: 'pause', scheduler: 'balance-region' })
  const { region, leader } = (await c.routes())[0]!
  const [follower, other] = region.peers.filter(peer => peer.peerId !== leader!.peerId)
  const free = [...c.storeIds.values()].filter(id => !region.peers.some(peer => peer.storeId === id))
  const place = { regionId: region.regionId, epoch: { confVer: 0, version: 0 } }
  const layout = async (): Promise<string> => layoutOf((await c.routes())[0]!.region.peers)
  return { place, layout, leader: leader!.storeId, follower: follower!, other: other!.storeId, free }
}

t.test('a replica that is removed from a dead store is recreated on a live one', t =>
  play(t, { members: 1, stores: 4 }, async c => {
    const { place, layout, leader, follower, other, free } = await onlyRegion(c)
    c.kill(c.nameOf(follower.storeId))
    await c.sleep(1_000)
    await c.pd.addOperator({ kind: 'removePeer', ...place, peer: follower })
    await c.until(
      'the learner on the dead store',
      async () => (await layout()).includes(`${follower.storeId} learner`),
      15_000,
    )
    await c.until('three live voters', async () => (await layout()) === votersOn(leader, other, free[0]!), replanMs)
  }),
)

t.test('a store that reaches PD but not the leader loses its new replica', t =>
  play(t, { members: 1, stores: 4 }, async c => {
    const { place, layout, leader, follower, other, free } = await onlyRegion(c)
    const name = c.nameOf(follower.storeId)
    // Cut first: over working links, PD replaces the replica within milliseconds.
    c.cut(
      name,
      [leader, other].map(id => c.nameOf(id)),
    )
    await c.pd.addOperator({ kind: 'removePeer', ...place, peer: follower })
    await c.until('its new replica', async () => (await layout()).includes(`${follower.storeId} learner`), 15_000)
    await c.until(
      'three reachable voters',
      async () => (await layout()) === votersOn(leader, other, free[0]!),
      replanMs + 15_000,
    )
  }),
)

t.test('a manual move to a store that dies is cancelled with the reason', t =>
  play(t, { members: 1, stores: 4 }, async c => {
    const { place, layout, follower, free } = await onlyRegion(c)
    const before = await layout()
    c.kill(c.nameOf(free[0]!))
    const peers = [
      { peerId: peerId(0), storeId: free[0]!, role: 'voter' },
      { ...follower, role: 'learner' },
    ] as const
    await c.pd.addOperator({ kind: 'changePeers', ...place, peers })
    await c.until('the learner', async () => (await layout()) !== before, 15_000)
    await c.until('the old replicas', async () => (await layout()) === before, replanMs)
    t.match(
      (await c.pd.getOperators()).find(one => one.name === 'replacePeers'),
      { detail: `store ${free[0]} is disconnected` },
    )
  }),
)

/** One region on the first `count` stores. PD replaces the replicas of a silent store only after an hour. */
function modelOf(stores: number | readonly string[], count = 3) {
  const model = new Model(stores, { maxStoreDownMs: 60 * minute })
  model.steer('pause', 'all')
  model.fill(1, () => model.first.slice(0, count))
  model.run(15_000)
  for (const name of ['balance-region', 'balance-leader']) model.steer('pause', name)
  const resume = (): void => {
    model.steer('resume', 'all')
  }
  return {
    model,
    resume,
    layout: () => layoutOf(model.regions[0]!.peers),
    ids: model.first.map(store => store.storeId),
  }
}

/** Kills the target of the first step of a kind as that step arrives. Like a real leader, the region then refuses to rely on it. */
function killTarget(model: Model, kind: Operator['kind']): () => StoreId {
  const { groups } = model
  const carryOut = groups.carryOut.bind(groups)
  let victim: ModelStore | undefined
  groups.carryOut = (store, step) => {
    const [target] = step.kind === 'addLearner' || step.kind === 'transferLeader' ? [step.peer] : votersOf(step)
    if (step.kind === kind && victim === undefined) model.kill((victim = groups.storeOf(target!)))
    if (step.kind === 'addLearner' || target === undefined || groups.storeOf(target).isAlive) carryOut(store, step)
  }
  return () => victim?.storeId ?? storeId(0)
}

t.test('a repair whose target dies at any step uses another store', async t => {
  for (const kind of ['addLearner', 'promoteLearner', 'changePeers'] as const) {
    const { model, resume, layout, ids } = modelOf(5, kind === 'changePeers' ? 3 : 2)
    const victim = killTarget(model, kind)
    if (kind === 'changePeers') model.remove(model.first[2])
    resume()
    model.until('the target dies', () => victim() !== 0, minute)
    model.run(replanMs)
    t.match(layout(), new RegExp(`^(\\d+ voter,?){3}$`), kind)
    t.same(
      model.regions[0]!.peers.filter(
        peer => peer.storeId === victim() || (kind === 'changePeers' && peer.storeId === ids[2]),
      ),
      [],
    )
  }
})

t.test('a leader transfer of the checker whose target dies chooses another voter', async t => {
  const { model, resume } = modelOf(3)
  const victim = killTarget(model, 'transferLeader')
  model.remove(model.first[0])
  resume()
  model.until('the target dies', () => victim() !== 0, minute)
  model.run(replanMs)
  t.equal(model.regions[0]!.leader?.storeId, model.stores[0]!.storeId)
})

t.test('a new permanent learner moves to another store, and one that has caught up keeps its place', async t => {
  const { model, resume, layout, ids } = modelOf(['a', 'a', 'a', 'b', 'b', 'b'])
  const victim = killTarget(model, 'addLearner')
  model.setRules(['voter', 3, 'a'], ['learner', 1, 'b'])
  resume()
  model.until('the target dies', () => victim() !== 0, minute)
  model.run(replanMs)
  const repaired = layout()
  t.same([victim(), repaired.match(/\d+(?= learner)/g)], [ids[3], [String(ids[4])]])
  model.groups.change(model.regions[0]!, { pending: model.regions[0]!.peers.filter(peer => peer.role === 'learner') })
  model.kill(model.first[4]!)
  model.run(2 * minute)
  t.equal(layout(), repaired)
})

t.test('a learner stays on a silent store if no other store can take it', async t => {
  const { model, resume, layout, ids } = modelOf(3, 2)
  killTarget(model, 'addLearner')
  resume()
  model.run(2 * minute)
  t.match(layout(), `${ids[2]} learner`)
})

t.test('a removal that would need a failed voter is replanned', async t => {
  const { model, resume, layout, ids } = modelOf(4, 4)
  const { groups } = model
  const carryOut = groups.carryOut.bind(groups)
  let victim: ModelStore | undefined
  groups.carryOut = (store, step) => {
    if (step.kind !== 'removePeer') return carryOut(store, step)
    if (victim === undefined)
      model.kill((victim = model.first.find(one => one !== store && one.storeId !== step.peer.storeId)!))
    if (step.peer.storeId === victim.storeId) carryOut(store, step)
  }
  resume()
  model.run(15_000 + replanMs)
  t.equal(layout(), votersOn(...ids.filter(id => id !== victim?.storeId)))
})
