/** The node as PD's unit of failure and capacity; in the model. */
import t from 'tap'
import { ModelBoard } from '../../../bench/dashboard/model-board.js'
import { screenOf } from '../../../src/cli/top/top-screen.js'
import { peerId, storeId } from '../../../src/common/ids.js'
import { defaultHostLabel, diskLabel, groupByNode, nodeLabel } from '../../../src/meta/nodes.js'
import type { PeerRef, PeerRole } from '../../../src/common/cluster/region.js'
import type { PdConfig } from '../../../src/pd/config.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import { validateStrictLabels } from '../../../src/pd/core/stores/store-labels.js'
import type { ModelRegion } from '../../../src/sim/pd-model/model-region.js'
import type { ModelStore } from '../../../src/sim/pd-model/model-store.js'
import { features } from '../../../src/wire/features.js'
import type { Operator } from '../../../src/wire/messages.js'
import { isLong, rounds } from '../../long.js'
import { mib, minute, Model, rangeOf } from '../model-kit.js'

type Stores = readonly [ModelStore, ModelStore, ModelStore, ModelStore]
type Labels = Record<string, string>

/** Without location labels, so that nothing but the node id keeps replicas apart. */
class NodeModel extends Model {
  readonly nodes: Stores[] = []
  /** Every change that gave a node a further voter of a region while the model had three nodes. */
  readonly breaches: string[] = []

  constructor(sizes: readonly number[], config: Partial<PdConfig> = {}, labels: (node: number) => Labels = () => ({})) {
    super(0, {
      locationLabels: [],
      tickMs: 1_000,
      storeLimit: 600,
      cooldownMs: 10_000,
      slowRecoveryMs: 30_000,
      ...config,
    })
    for (const [at, size] of sizes.entries()) this.addNode(size, labels(at))
    const change = this.groups.change.bind(this.groups)
    this.groups.change = (region, changes) => {
      const before = this.voterNodes(region)
      change(region, changes)
      const after = this.voterNodes(region)
      const count = (all: readonly string[], node: string): number => all.filter(one => one === node).length
      const isBreach = after.some(node => count(after, node) > Math.max(1, count(before, node)))
      if (isBreach && this.nodes.length >= 3)
        this.breaches.push(`region ${region.regionId}: ${before.join()} to ${after.join()}`)
    }
  }

  get a(): Stores {
    return this.nodes[0]!
  }
  get b(): Stores {
    return this.nodes[1]!
  }
  get c(): Stores {
    return this.nodes[2]!
  }

  addNode(size: number, labels: Labels = {}, capacityBytes?: number): Stores {
    const id = 'abcdef'[this.nodes.length]!
    const stores = Array.from({ length: size }, () =>
      this.addStore({ [nodeLabel]: id, ...labels }, capacityBytes),
    ) as unknown as Stores
    this.nodes.push(stores)
    return stores
  }

  voterNodes({ peers }: ModelRegion): readonly string[] {
    return peers
      .filter(peer => peer.role === 'voter')
      .map(peer => this.groups.storeOf(peer).labels[nodeLabel]!)
      .sort()
  }

  /** The distinct placements of voters, such as `abc`. */
  get layouts(): readonly string[] {
    return [...new Set(this.regions.map(region => this.voterNodes(region).join('')))].sort()
  }

  /** Gives each region a voter on each of the first three nodes, with stores and leaders taking turns. */
  fillApart(count: number, bytes = mib): void {
    this.fill(
      count,
      at => [0, 1, 2].map(index => this.nodes[(at + index) % 3]!).map(node => node[Math.floor(at / 3) % node.length]!),
      bytes,
    )
    this.run(11_000)
  }

  addPeer(region: ModelRegion, { storeId: id }: ModelStore, role: PeerRole): PeerRef {
    const peer = { peerId: peerId(this.pd.must({ kind: 'allocIds', count: 1 })), storeId: id, role }
    this.groups.change(region, { peers: [...region.peers, peer], confVer: region.confVer + 1 })
    return peer
  }

  /** @returns the reason if PD refuses the operator */
  byHand(region: ModelRegion, step: object): string | undefined {
    let reason: string | undefined
    this.run(2_000)
    this.pd.leadership.manualOperators.add(
      { regionId: region.regionId, epoch: region, ...step } as unknown as Operator,
      result => {
        if (!result.ok) reason = 'reason' in result.error ? result.error.reason : result.error.kind
      },
    )
    this.run(0)
    return reason
  }

  rules(...rules: readonly object[]): void {
    const text = JSON.stringify({ group_id: 'pd', rules: rules.map((rule, at) => ({ id: `r${at}`, ...rule })) })
    this.pd.leadership.placement.change({ rules: text }, result => {
      if (!result.ok) throw new Error(JSON.stringify(result.error))
    })
  }

  rest(): void {
    this.settle(10 * minute, 21_000)
  }
}

const ledBy = (stores: readonly ModelStore[]): number => stores.reduce((sum, store) => sum + store.led.size, 0)
const heldBy = (stores: readonly ModelStore[]): number => stores.reduce((sum, store) => sum + store.regions, 0)
const fresh = ({ storeId: id }: ModelStore, role: PeerRole = 'voter'): PeerRef => ({
  peerId: peerId(0),
  storeId: id,
  role,
})
const peerOn = ({ peers }: ModelRegion, store: ModelStore): PeerRef =>
  peers.find(peer => peer.storeId === store.storeId)!

t.test('stores are grouped by node id, and joined by a host label', async t => {
  const groups = (...labels: Labels[]): string[] =>
    groupByNode(labels.map((one, at) => ({ storeId: storeId(at + 1), labels: one }))).map(
      ({ name, stores }) => `${name}: ${stores.map(store => store.storeId).join()}`,
    )
  const node = (id: string, host = defaultHostLabel('localhost', id)): Labels => ({ [nodeLabel]: id, host })
  t.same(groups({ host: 'h' }, { host: 'h' }, {}), ['store-1: 1', 'store-2: 2', 'store-3: 3'], 'plain stores')
  t.same(groups(node('x'), node('y'), node('x')), ['localhost-x: 1,3', 'localhost-y: 2'], 'two machines of one name')
  t.same(groups(node('x'), node('x', defaultHostLabel('new name', 'x'))), ['localhost-x: 1,2'], 'a renamed host')
  t.same(groups(node('x'), node('y', 'h'), node('x', 'h'), { host: 'h' }, {}), ['h: 1,2,3,4', 'store-5: 5'])
  t.equal(validateStrictLabels({ ...node('x'), zone: 'z' }, ['zone']), undefined)
  t.match(validateStrictLabels({ host: 'h', zone: 'z' }, ['zone']), /it has host/)
})

t.test('PD remembers that it has had three nodes, but writes that only with the feature', async t => {
  const stateOf = (bits: bigint, ...labels: Labels[]): ClusterState => {
    const state = new ClusterState()
    state.apply({ kind: 'allocIds', count: 10 })
    state.apply({ kind: 'enableFeatures', features: bits })
    for (const [at, one] of labels.entries()) {
      const store = {
        storeId: storeId(at + 1),
        address: `s${at}:1`,
        statusAddress: '',
        labels: one,
        version: '',
        startedAtWallMs: 0,
      }
      state.apply({ kind: 'putStore', store: { ...store, state: 'up' } })
    }
    return state
  }
  const survives = (state: ClusterState): boolean => {
    for (const next of ['offline', 'tombstone'] as const)
      state.apply({ kind: 'setStoreState', storeId: storeId(1), state: next })
    return ClusterState.decode(state.encode()).nodes.keepsVotersApart
  }
  const three = ['x', 'y', 'z'].map(id => ({ [nodeLabel]: id }))
  t.ok(survives(stateOf(features.nodes, ...three)))
  t.ok(survives(stateOf(features.nodes, three[0]!, {}, {})), 'a plain store beside a node is a node')
  t.notOk(survives(stateOf(features.nodes, {}, {}, {})))
  t.notOk(stateOf(features.nodes, ...three.map((one, at) => ({ ...one, host: `h${at >> 1}` }))).nodes.keepsVotersApart)
  const upgrading = stateOf(features.incarnations, ...three)
  t.ok(upgrading.nodes.keepsVotersApart)
  upgrading.apply({ kind: 'enableFeatures', features: features.nodes })
  t.ok(survives(upgrading))
})

t.test(
  'one node holds three replicas, two share them, and a third gets one of each; all twelve stores end up even',
  async t => {
    const model = new NodeModel([4])
    model.fill(rounds(24, 480), () => [model.a[0]], mib)
    model.rest()
    t.same(model.layouts, ['aaa'])
    t.match(model.pd.state.nodes.warning, /has 1 of the 3 nodes/)
    model.addNode(4)
    model.rest()
    t.ok(
      model.layouts.every(layout => layout === 'aab' || layout === 'abb'),
      model.layouts.join(),
    )
    model.groups.leastVoters = Infinity
    model.addNode(4)
    model.rest()
    t.same(
      [model.layouts, model.breaches, model.groups.leastVoters, model.pd.state.nodes.warning],
      [['abc'], [], 3, undefined],
    )
    for (const counts of [model.replicas, model.leaders])
      t.ok(rangeOf(counts) <= rounds(2, 6) && !counts.includes(0), counts.join())
  },
)

t.test('repair: a lost store is replaced on its node, and a lost node not at all until another joins', async t => {
  const model = new NodeModel([3, 3, 3])
  model.fillApart(6)
  model.kill(model.a[0])
  model.until('its replicas are replaced', () => model.a[0].regions === 0, 2 * minute)
  t.same(model.layouts, ['abc'])
  for (const store of model.c) model.kill(store)
  t.same(
    model.movesIn(1.5 * minute).filter(move => move.of === 'replica' && model.b.some(one => one.storeId === move.to)),
    [],
  )
  t.match(
    model.explain('region', model.regions[0]!.regionId).facts.join(),
    /no healthy store is on a node without a voter/,
  )
  for (const store of model.c)
    for (const state of ['offline', 'tombstone'] as const)
      model.pd.must({ kind: 'setStoreState', storeId: store.storeId, state })
  model.pd.changeLeader()
  model.run(minute)
  t.same(model.layouts, ['abc'], 'two nodes are left, and the rule stays')
  model.addNode(1)
  model.rest()
  t.same([model.layouts, model.breaches], [['abd'], []])
})

t.test('a region that unsafe recovery left with one voter grows to one voter a node', async t => {
  const model = new NodeModel([3, 3, 3])
  for (const store of model.c) model.kill(store)
  for (const store of model.c) model.remove(store)
  model.fill(4, () => [model.a[0]], mib)
  model.rest()
  t.same([model.layouts, model.breaches], [['ab'], []])
})

t.test('rules: more voters than nodes, voters of two rules, and learners beside voters', async t => {
  const model = new NodeModel([2, 2, 2], {}, at => ({ zone: at === 0 ? 'x' : 'y' }))
  const inZone = (zone: string): object => ({ label_constraints: [{ key: 'zone', op: 'in', values: [zone] }] })
  model.fillApart(6)
  for (const [rules, replicas] of [
    [[{ role: 'voter', count: 5 }], 3],
    [
      [
        { role: 'leader', count: 1, ...inZone('x') },
        { role: 'follower', count: 1, ...inZone('x') },
        { role: 'follower', count: 2 },
      ],
      3,
    ],
    [
      [
        { role: 'voter', count: 3 },
        { role: 'learner', count: 2 },
      ],
      5,
    ],
    [
      [
        { role: 'voter', count: 4 },
        { role: 'learner', count: 1 },
      ],
      4,
    ],
  ] as const) {
    model.rules(...rules)
    model.rest()
    t.same([model.layouts, model.breaches, heldBy(model.stores)], [['abc'], [], 6 * replicas], JSON.stringify(rules))
  }
})

t.test('a rule that wants another store of the same node moves the voter there', async t => {
  const model = new NodeModel([2, 2, 2])
  model.fillApart(6)
  for (const [, second] of model.nodes)
    model.pd.must({ kind: 'labelStore', storeId: second.storeId, labels: { disk: 'ssd' } })
  model.rules({ role: 'voter', count: 3, label_constraints: [{ key: 'disk', op: 'in', values: ['ssd'] }] })
  model.rest()
  t.same([model.replicas, model.breaches, model.groups.leastVoters], [[0, 6, 0, 6, 0, 6], [], 3])
})

t.test('a learner beside a voter is not promoted, even if the region lacks a voter', async t => {
  const model = new NodeModel([2, 2, 1])
  model.kill(model.c[0])
  model.fill(1, () => [model.a[0], model.b[0]], mib)
  const [region] = model.regions as [ModelRegion]
  model.run(6_000)
  model.addPeer(region, model.a[1], 'learner')
  model.run(minute)
  t.same([region.peers.length, model.breaches], [2, []])
})

t.test('hot regions, scatter and the shuffles move voters only within their node or to a free one', async t => {
  for (const sizes of [[3, 3, 3], ...(isLong ? [[2, 2, 2, 2]] : [])]) {
    const model = new NodeModel(sizes)
    model.steer('remove', 'balance-region')
    model.fill(12, () => [model.a[0], model.b[0], model.c[0]], mib)
    for (const region of model.regions) region.reads = 2_000
    model.until('the load is spread', () => model.stores.filter(store => store.requests > 0).length > 6, 3 * minute)
    for (const region of model.regions) [region.reads, region.writes] = [0, 2_000]
    model.run(40_000)
    for (const region of model.regions) region.writes = 0
    model.must('ScatterRegions', { regionIds: model.regions.map(region => region.regionId), group: '' })
    model.rest()
    t.ok(rangeOf(model.replicas) <= 2, model.replicas.join())
    model.steer('add', 'shuffle-region')
    model.steer('add', 'scatter-range-all')
    t.ok(model.movesIn(rounds(1, 10) * minute).filter(move => move.of === 'replica').length >= 5)
    t.same([model.breaches, model.groups.leastVoters], [[], 3])
  }
})

t.test('a merge does not align a region with a neighbour that has two voters on a node', async t => {
  const model = new NodeModel([2, 2, 2], { splitMergeIntervalMs: 1_000, replicaScheduleLimit: 0 })
  model.fill(2, at => (at === 0 ? [model.a[0], model.b[0], model.c[0]] : [model.a[0], model.a[1], model.b[1]]), mib)
  const [good, bad] = model.regions as [ModelRegion, ModelRegion]
  model.steer('pause', 'all')
  model.run(11_000)
  t.match(model.byHand(good, { kind: 'mergeRegion', target: bad.regionId }), /has several voters on one node/)
  t.match(model.pd.leadership.health.placement().violations, [{ text: /the voters on stores 1 and 2 share node a/ }])
  model.steer('resume', 'all')
  model.until('they merge the other way', () => model.regions.length === 1, minute)
  t.same([model.layouts, model.breaches], [['abc'], []])
})

t.test('an operator by hand cannot add a second voter, even with force; it can move one within its node', async t => {
  const model = new NodeModel([3, 2, 2, 2])
  const { a, b, c } = model
  model.fill(1, () => [b[0], a[0], c[0]], mib)
  const [region] = model.regions as [ModelRegion]
  model.steer('pause', 'all')
  model.run(11_000)
  const leaving = (store: ModelStore): PeerRef => ({ ...peerOn(region, store), role: 'learner' })
  const taken = /node a has a voter of the region on store 1 already/
  t.match(model.byHand(region, { kind: 'addLearner', peer: fresh(a[1], 'learner') }), taken)
  t.match(model.byHand(region, { kind: 'changePeers', peers: [fresh(a[1])], isForced: true }), taken)
  t.match(model.byHand(region, { kind: 'changePeers', peers: [fresh(a[1]), leaving(c[0])] }), taken)
  t.match(
    model.byHand(region, { kind: 'changePeers', peers: [fresh(a[1]), fresh(a[2]), leaving(a[0])] }),
    /stores 2 and 3 are on node a/,
  )
  t.match(
    model.byHand(region, { kind: 'promoteLearner', peer: model.addPeer(region, a[2], 'learner'), isForced: true }),
    taken,
  )
  t.equal(model.byHand(region, { kind: 'changePeers', peers: [fresh(a[1]), leaving(a[0])] }), undefined)
  model.until('it has moved', () => a[0].regions === 0, minute)

  model.groups.snapshotBytesPerSecond = mib / 5
  const [joined] = model.nodes[3]!
  t.equal(model.byHand(region, { kind: 'changePeers', peers: [fresh(joined), leaving(c[0])] }), undefined)
  for (const store of [joined, b[0]])
    model.pd.must({ kind: 'labelStore', storeId: store.storeId, labels: { host: 'h' } })
  model.run(30_000)
  t.match(
    model.must('GetOperators', { regionIds: [] }).operators[0],
    { status: 'refused', detail: /node h has a voter/ },
    'joined meanwhile',
  )
  t.same([model.layouts, model.breaches], [['abc'], []])
})

t.test('removal: stores drain into their siblings; one of three nodes cannot be removed, one of four can', async t => {
  const model = new NodeModel([4, 4, 4])
  model.fillApart(12)
  const leaving = [...model.a.slice(1), model.b[0]]
  for (const store of leaving) t.same(model.explain('store', store.storeId).obstacles, [])
  for (const store of leaving) model.remove(store)
  model.until('they are removed', () => leaving.every(store => model.isRemoved(store)), 2 * minute)
  t.same([model.layouts, model.a[0].regions], [['abc'], 12])
  const lack = ['rule pd/default needs 3 nodes, and 2 would be left: add 1']
  t.same([model.explain('store', model.a[0].storeId).obstacles, model.explain('node', 'c').obstacles], [lack, lack])
  model.addNode(2)
  model.run(11_000)
  t.same(model.explain('node', 'c').obstacles, [])
  for (const store of model.c) model.remove(store)
  model.until('the node is removed', () => model.c.every(store => model.isRemoved(store)), 2 * minute)
  t.same([model.layouts, model.breaches, model.groups.leastVoters], [['abd'], [], 3])
  t.match(model.ask('Explain', { subject: 'node', name: 'c' }), {
    error: { reason: 'there is no node "c"; there are a, b, d' },
  })
})

t.test('removal counts only the space that can take the replicas', async t => {
  for (const isOneDisk of [false, true]) {
    const model = new NodeModel([])
    model.addNode(2, isOneDisk ? { [diskLabel]: 'd' } : {}, 1_000 * mib)
    model.addNode(2)
    model.addNode(2)
    model.fillApart(12, 100 * mib)
    t.match(
      model.explain('store', model.a[0].storeId).obstacles.join(),
      isOneDisk ? /^$/ : /600 MiB must move.* room for 200 MiB/,
    )
  }
})

t.test('the stores on one disk are low on space together', async t => {
  for (const [freeGib, isLow] of [
    [9, false],
    [7, true],
  ] as const) {
    const model = new NodeModel([])
    for (const store of model.addNode(4, { [diskLabel]: 'd' }, 25 * 1_024 * mib))
      store.bytes = ((100 - freeGib) / 4) * 1_024 * mib
    model.run(11_000)
    t.same(
      model.pd.leadership.health.stores().map(store => store.isLowSpace),
      Array(4).fill(isLow),
    )
    t.equal(model.explain('store', 1).facts.join().includes('short of space'), isLow)
  }
})

t.test('a slow node loses all its leaders, even if it has most of the stores; a second one does not', async t => {
  const model = new NodeModel([6, 2, 2])
  model.fillApart(18)
  for (const store of model.a.slice(0, 5)) store.syncMs = 60
  model.until('its leaders are gone', () => ledBy(model.a) === 0, 20_000)
  model.pd.changeLeader()
  for (const store of model.a.slice(0, 4)) store.syncMs = 1
  model.run(minute)
  t.equal(ledBy(model.a), 0, 'one of its stores is still slow')
  for (const store of model.b) store.syncMs = 600
  model.run(20_000)
  t.ok(ledBy(model.b) > 0)
  for (const store of model.stores) store.syncMs = 1
  model.until('they return', () => ledBy(model.a) > 0, 2 * minute)
})

t.test('the leaders of a stopping or evicted store go to another node, not to a sibling', async t => {
  for (const isStopping of [true, false]) {
    const model = new NodeModel([2, 1], { leaderScheduleLimit: 0 })
    const [own, sibling] = model.a
    model.fill(10, () => [own, sibling, model.b[0]], mib)
    model.run(11_000)
    if (isStopping) own.isStopping = true
    else model.steer('add', `evict-leader-${own.storeId}`)
    model.until('its leaders are gone', () => own.led.size === 0, 30_000)
    t.same(model.leaders, [0, 0, 10])
  }
})

t.test('a node is safe to stop if every region keeps its quorum on the nodes that stay', async t => {
  const model = new NodeModel([2, 2, 2], { maxStoreDownMs: 30 * minute })
  const obstacles = (name: string): string => model.explain('node-stop', name).obstacles.join()
  t.match(obstacles('a'), /PD does not know all regions yet/)
  model.fillApart(12)
  model.run(11_000)
  t.same(['a', 'b'].map(obstacles), ['', ''])
  for (const { storeId: id } of model.a) model.steer('add', `evict-leader-${id}`)
  t.equal(obstacles('a'), '')
  t.match(obstacles('b'), /and 7 more would lose their quorum: node a is in maintenance/)
  for (const { storeId: id } of model.a) model.steer('remove', `evict-leader-${id}`)
  for (const store of model.c) model.kill(store)
  model.run(25_000)
  t.match(obstacles('a'), /store 5 is disconnected/)
  t.equal(obstacles('c'), '', 'its stores are one failure')

  const two = new NodeModel([2, 1])
  two.fill(1, () => two.stores, mib)
  two.run(22_000)
  t.match(two.explain('node-stop', 'a').obstacles, [/too few of their voters are on other nodes/])
  t.same(two.explain('node-stop', 'b').obstacles, [])
})

t.test('the status of a node sums its stores, and karst top groups them', async t => {
  const model = new NodeModel([2, 1, 1])
  model.fillApart(6)
  for (const { storeId: id } of model.a) model.steer('add', `evict-leader-${id}`)
  model.until('its leaders are gone', () => ledBy(model.a) === 0, 30_000)
  const board = new ModelBoard(model)
  await board.run(2)
  const overview = await board.ask('overview')
  t.match(overview.nodes, [
    {
      name: 'a',
      state: 'maintenance',
      liveness: 'up',
      storeIds: [1, 2],
      leaders: 0,
      regions: 6,
      capacityBytes: 2 ** 51,
    },
    { name: 'b', state: 'serving' },
    { name: 'c' },
  ])
  t.match(
    screenOf(overview, { columns: 200, rows: 50 }).join('\n'),
    /^NODES.*\na +maintenance +2\/2 [^]*^STORES.*\na store 1 .*\na store 2 /m,
  )
})

t.test('nodes of unequal size get leaders in proportion, and replicas as far as one voter a node allows', async t => {
  for (const [sizes, replicas] of [
    [
      [4, 2, 2],
      [6, 12, 12],
    ],
    [
      [2, 2, 1, 1],
      [12, 12, 12, 12],
    ],
  ] as const) {
    const model = new NodeModel(sizes, { tolerantRegions: 1 })
    model.fill(24, () => [model.b[0], model.a[0], model.c[0]], mib)
    model.rest()
    t.ok(rangeOf(model.leaders) <= 2, model.leaders.join())
    t.ok(
      model.nodes.every((node, at) => node.every(store => Math.abs(store.regions - replicas[at]!) <= 1)),
      model.replicas.join(),
    )
    t.same(model.breaches, [])
  }
})
