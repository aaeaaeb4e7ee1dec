/** Rules and labels over RPC: what PD's leader takes, what it refuses and in which words, and that nothing is lost with a leader. */
import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { ownFeatures } from '../../../src/wire/features.js'
import { Group, must, mustOk, World } from '../kit.js'
import { beat, peer, region, stats, store } from '../samples.js'

const dcs = ['dc1', 'dc2', 'dc3'] as const
type Pick3<T> = [T, T, T]

/** Three stores with one region, whose replicas obey at once. */
class Cluster {
  readonly group: Group
  readonly stores: Pick3<number>
  peers: readonly PeerRef[]
  leader: PeerRef
  confVer = 3
  readonly #region: number

  constructor(seed: number, members: number, config = {}) {
    this.group = new Group(new World(seed), members, { compactEntries: 20, compactKeepEntries: 2, ...config })
    this.group.startAll()
    const { first } = mustOk(this.group, 'AllocId', { count: 20 })
    this.stores = [first, first + 1, first + 2]
    this.#region = first + 3
    this.peers = this.stores.map((id, at) => peer(first + 4 + at, id))
    this.leader = this.peers[1]!
    mustOk(this.group, 'Bootstrap', {
      store: this.#meta(0),
      region: region({ id: this.#region, peers: [this.peers[0]!] }),
    })
    this.hear()
  }

  #meta(at: number): ReturnType<typeof store> {
    return store(this.stores[at]!, { labels: { zone: dcs[at]! } })
  }

  hear(): void {
    for (const [at, id] of this.stores.entries()) {
      const from = { role: 'store', nodeId: id, features: ownFeatures } as const
      must(this.group, 'PutStore', { store: this.#meta(at), force: false, incarnation: 0, previous: [] }, from)
      must(this.group, 'StoreHeartbeat', { stats: stats(id), incarnation: 0, tsoBoundMs: 0 }, from)
    }
    this.group.world.runFor(300)
  }

  /** Sends the region's heartbeat, and executes any leader transfer in the response. @returns the operator */
  beat(): string {
    const shape = { id: this.#region, confVer: this.confVer, peers: this.peers, leader: this.leader }
    const [operator] = mustOk(this.group, 'RegionHeartbeat', { beats: [beat(shape)] }).operators
    if (operator?.kind === 'transferLeader') this.leader = this.peers.find(one => one.peerId === operator.peer.peerId)!
    return operator?.kind ?? 'nothing'
  }

  set(rules: unknown): unknown {
    const result = must(this.group, 'SetPlacement', { rules: JSON.stringify(rules) })
    return result.ok ? 'ok' : result.error
  }

  get violations(): readonly string[] {
    return mustOk(this.group, 'CheckPlacement', {}).violations.map(one => one.text)
  }
}

const inZone = (id: string, role: string, zone: string): object => ({
  group_id: 'pd',
  id,
  role,
  count: 1,
  location_labels: ['zone'],
  label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
})
const threeZones = [
  {
    group_id: 'pd',
    rules: [inZone('lead', 'leader', 'dc1'), inZone('second', 'follower', 'dc2'), inZone('third', 'follower', 'dc3')],
  },
]

t.test('rules are set, obeyed, checked, and outlive leaders of PD; then one is taken away', async t => {
  const cluster = new Cluster(4, 3)
  cluster.beat()
  t.same(cluster.violations, [])
  t.equal(cluster.set(threeZones), 'ok')
  t.match(cluster.violations, [
    /region \d+: .*store \d+ should not lead: rule pd\/lead requires the leader elsewhere \(zone in dc1\)/,
  ])
  t.equal(cluster.beat(), 'transferLeader')
  cluster.beat()
  t.equal(cluster.leader.storeId, cluster.stores[0])
  t.same(cluster.violations, [])
  const before = mustOk(cluster.group, 'GetPlacement', {}).rules
  t.match(JSON.parse(before), [
    { group_id: 'pd', rules: [{ id: 'lead', role: 'leader' }, { id: 'second' }, { id: 'third' }] },
  ])
  for (let i = 0; i < 5; i++) {
    cluster.group.kill(cluster.group.awaitLeader())
    cluster.group.startAll()
    t.equal(mustOk(cluster.group, 'GetPlacement', {}).rules, before, 'equal to the byte')
    t.equal(cluster.beat(), 'nothing', 'whoever leads next moves nothing before it has heard of the stores, nor after')
    cluster.hear()
    t.equal(cluster.beat(), 'nothing')
  }
  t.match(cluster.set({ group_id: 'pd', id: 'fourth', action: 'del' }), {
    kind: 'InvalidArgument',
    reason: 'there is no rule pd/fourth; there are pd/lead, pd/second, pd/third',
  })
  t.equal(cluster.set({ group_id: 'pd', id: 'third', action: 'del' }), 'ok')
  t.match(cluster.violations, [/no rule needs the replica on store/])
  t.same(cluster.group.world.errors, [])
})

t.test('a rule that no store matches is refused; one whose labels vanish is one problem', async t => {
  const cluster = new Cluster(6, 1)
  const problems = (): readonly { kind: string; text: string }[] => mustOk(cluster.group, 'GetHealth', {}).problems
  const before = mustOk(cluster.group, 'GetPlacement', {}).rules
  const reason = /^rule 'x' from rule group 'pd' can not match any store: it needs a store with zone in dc9/
  for (const role of ['voter', 'leader', 'follower', 'learner'])
    t.match(cluster.set(inZone('x', role, 'dc9')), { kind: 'InvalidArgument', reason })
  const withTypo = [{ group_id: 'pd', rules: [...threeZones[0]!.rules, inZone('x', 'learner', 'dc9')] }]
  t.match(cluster.set(withTypo), { reason })
  t.equal(mustOk(cluster.group, 'GetPlacement', {}).rules, before, 'nothing of a refused bundle is set')

  t.equal(cluster.set(threeZones), 'ok')
  cluster.beat()
  cluster.beat()
  t.same(problems(), [])
  const label = (zone: string): void => {
    for (const at of [1, 2])
      mustOk(cluster.group, 'SetStoreLabels', {
        storeId: storeId(cluster.stores[at]!),
        labels: { zone: zone + (at + 1) },
      })
  }
  label('typo')
  t.equal(cluster.beat(), 'nothing', 'the replicas stay')
  t.match(problems(), [{ kind: 'rule-unmatched', text: /pd\/second \(zone in dc2\), pd\/third \(zone in dc3\)/ }])
  t.equal(problems().length, 1)
  t.equal(cluster.violations.length, 1, 'a placement check still fails')
  t.equal(cluster.set(threeZones), 'ok', 'a bundle may repeat its rules')
  label('dc')
  t.same(problems(), [])
})

t.test("a store's new labels apply to the rules at once", async t => {
  const cluster = new Cluster(5, 1)
  cluster.set(threeZones)
  cluster.beat()
  cluster.beat()
  t.same(cluster.violations, [])
  const [first, second] = cluster.stores.map(storeId)
  const label = (id: number, labels: Record<string, string>): unknown => {
    const result = must(cluster.group, 'SetStoreLabels', { storeId: storeId(id), labels })
    return result.ok ? 'ok' : result.error
  }
  t.equal(label(first!, { zone: 'dc2' }), 'ok')
  t.equal(label(second!, { zone: 'dc1', rack: 'r1' }), 'ok')
  cluster.hear()
  t.match(
    mustOk(cluster.group, 'GetStores', {}).stores.map(one => one.labels),
    [{ zone: 'dc2' }, { zone: 'dc1', rack: 'r1' }, { zone: 'dc3' }],
  )
  t.match(cluster.violations, [/should not lead/])
  t.equal(cluster.beat(), 'transferLeader')
  cluster.beat()
  t.equal(cluster.leader.storeId, second)
  t.same(cluster.violations, [])
  t.match(label(99, { zone: 'x' }), { kind: 'InvalidArgument', reason: /^there is no store 99; there are \d/ })
  t.match(label(first!, {}), { reason: 'there is no label to set' })
  t.match(label(first!, { 'a b': 'x' }), {
    reason: /"a b"="x" is not a valid label: names and values use letters, digits and/,
  })
})

t.test('with strictly-match-label a store names each location label, and no other', async t => {
  const cluster = new Cluster(6, 1, { locationLabels: ['zone'], strictlyMatchLabel: true })
  const put = (labels: Record<string, string>): unknown => {
    const { first } = mustOk(cluster.group, 'AllocId', { count: 1 })
    const from = { role: 'store', nodeId: first, features: ownFeatures } as const
    const result = must(
      cluster.group,
      'PutStore',
      { store: store(first, { labels }), force: false, incarnation: 0, previous: [] },
      from,
    )
    return result.ok ? 'ok' : result.error
  }
  t.match(put({}), {
    kind: 'InvalidArgument',
    reason: 'strictly-match-label requires a store to have exactly the labels zone: it lacks zone',
  })
  t.match(put({ zone: 'a', rack: 'b' }), { reason: /it has rack/ })
  t.equal(put({ zone: 'a', engine: 'x', 'karst-grpc': 'y' }), 'ok')
  t.match(must(cluster.group, 'SetStoreLabels', { storeId: storeId(cluster.stores[0]), labels: { zone: '' } }), {
    error: { reason: /it lacks zone/ },
  })
})
