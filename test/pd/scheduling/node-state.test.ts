/** What PD's replicated state records about nodes: their grouping, that there were three, maintenance and removal. */
import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import type { Labels } from '../../../src/meta/labels.js'
import { defaultHostParents, groupByNode, nodeLabel } from '../../../src/meta/nodes.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import { decodeProposal, encodeProposal, type PdCommand } from '../../../src/pd/core/commands.js'
import { noNodeText } from '../../../src/pd/core/stores/nodes.js'
import { hostParentsOf } from '../../../src/pd/scheduling/node-keeper.js'
import { features, ownFeatures } from '../../../src/wire/features.js'

const released = ownFeatures & ~features.nodeState
const on = (id: string, labels: Labels = {}): Labels => ({ [nodeLabel]: id, ...labels })

/** Two members apply each command. One of them restores a snapshot after every step, and they must stay equal. */
class Members {
  readonly state = new ClusterState()
  #restored = new ClusterState()

  constructor(bits = ownFeatures) {
    this.apply({ kind: 'allocIds', count: 100 }).apply({ kind: 'enableFeatures', features: bits })
  }

  apply(given: PdCommand): this {
    const { command } = decodeProposal(encodeProposal({ incarnation: 1, sequence: 1 }, given))
    const result = this.state.apply(command)
    if (!result.ok) throw new Error(JSON.stringify(result.error))
    this.#restored.apply(command)
    this.#restored = ClusterState.decode(this.#restored.encode())
    const view = (state: ClusterState): string =>
      JSON.stringify([[...state.encode()], state.nodes.all], (key, value: unknown) =>
        key === 'labels' ? undefined : value,
      )
    if (view(this.state) !== view(this.#restored)) throw new Error(`the members differ after ${command.kind}`)
    return this
  }

  put(id: number, labels: Labels = {}, host = 'machine'): this {
    const store = { storeId: storeId(id), address: `${host}:${id}`, statusAddress: '', version: '', startedAtWallMs: 0 }
    return this.apply({ kind: 'putStore', store: { ...store, labels, state: 'up' } })
  }
  putAll(ids: readonly number[], labels: Labels = {}): this {
    for (const id of ids) this.put(id, labels)
    return this
  }
  label(id: number, labels: Labels): this {
    return this.apply({ kind: 'labelStore', storeId: storeId(id), labels })
  }
  drop(id: number): this {
    for (const state of ['offline', 'tombstone'] as const)
      this.apply({ kind: 'setStoreState', storeId: storeId(id), state })
    return this
  }
  change(kind: 'beginMaintenance' | 'endMaintenance' | 'remove', id: number): this {
    return this.apply({ kind: 'changeNodes', change: { kind, storeId: storeId(id) } })
  }
  steer(kind: 'add' | 'remove' | 'pause', name: string): this {
    return this.apply({ kind: 'changeScheduling', change: { kind, name, start: '', end: '' } })
  }
  upgrade(): this {
    return this.apply({ kind: 'enableFeatures', features: ownFeatures })
  }

  get hadThree(): boolean {
    return this.state.nodes.keepsVotersApart
  }
  get names(): readonly string[] {
    return this.state.nodes.all.map(node => node.name)
  }
  /** The nodes in maintenance, and the evicted stores. */
  get maintenance(): string {
    const nodes = this.state.nodes.all.filter(node => node.hasMaintenanceRecord).map(node => node.name)
    const evicted = this.state.scheduling.schedulers.filter(one => one.kind === 'evict-leader')
    return `${nodes.join()}: ${evicted.map(one => one.storeId).join()}`
  }
}

const threeNodes = (bits?: bigint): Members => new Members(bits).putAll([1, 2], on('a')).put(3, on('b')).put(4, on('c'))

t.test('a host label is compared together with the labels above it', async t => {
  const groups = (...labels: Labels[]): string[] =>
    groupByNode(
      labels.map((one, at) => ({ storeId: storeId(at + 1), labels: on(`n${at}`, { host: 'h1', ...one }) })),
      defaultHostParents,
    ).map(({ name, stores }) => `${name} ${stores.map(store => store.storeId).join()}`)
  t.same(groups({ zone: 'a' }, { zone: 'b' }, { zone: 'a' }), ['h1@a 1,3', 'h1@b 2'])
  t.same(groups({ zone: 'a', rack: 'r1' }, { zone: 'a', rack: 'r2' }, { zone: 'b', rack: 'r1' }), [
    'h1@a.r1 1',
    'h1@a.r2 2',
    'h1@b.r1 3',
  ])
  t.same(groups({ zone: 'a', disk: 'ssd' }, { zone: 'a', disk: 'hdd' }), ['h1 1,2'], 'a label below the host')
  t.same(groups({ zone: 'a', rack: 'r1' }, { zone: 'a' }, {}), ['h1 1,2,3'], 'a missing label matches')
  t.same(groups({ zone: 'a' }, { zone: 'b' }, {}), ['h1@a 1', 'h1@b 2', 'h1@3 3'], 'but does not join two hosts')
  t.same(groups({ zone: 'a.b' }, { zone: 'a', rack: 'b' }), ['h1@a.b@1 1', 'h1@a.b@2 2'], 'names are unique')

  t.same(hostParentsOf([['zone', 'rack', 'host']]), defaultHostParents)
  t.same(hostParentsOf([['dc', 'host', 'disk'], ['disk'], ['room']]), ['dc', 'room', 'zone', 'rack'])
})

t.test('the grouping of an existing cluster is corrected when the feature is enabled', async t => {
  const members = new Members(released)
  for (const [at, zone] of ['x', 'y', 'z'].entries()) members.put(at + 1, on(zone, { zone, host: 'h1' }))
  t.same([members.names, members.hadThree], [['h1'], false])
  t.same([members.upgrade().names, members.hadThree], [['h1@x', 'h1@y', 'h1@z'], true])
  const { nodes } = members.state
  t.same(
    ['h1', 'h1@y', 'z'].map(name => nodes.named(name)?.name),
    [undefined, 'h1@y', 'h1@z'],
  )
  t.equal(noNodeText('h1', nodes), '3 nodes have the host label "h1": use one of h1@x, h1@y, h1@z')
})

t.test('hosts whose labels differ only in case are one node once the feature is enabled', async t => {
  const members = new Members(released)
    .put(1, on('a', { zone: 'x', host: 'db1' }))
    .put(2, on('b', { zone: 'X', host: 'db1' }))
    .put(3, on('c', { zone: 'x', host: 'DB1' }))
  t.same(members.names, ['db1', 'DB1'], 'as 0.4.0 groups them')
  t.same(members.upgrade().names, ['DB1'])
})

t.test('plain stores that one or two nodes adopt were not three nodes', async t => {
  for (const bits of [ownFeatures, released]) {
    const plain = (): Members => new Members(bits).putAll([1, 2, 3, 4])
    t.notOk(plain().putAll([1, 2, 3, 4], on('a')).upgrade().hadThree, 'one node')
    t.notOk(plain().putAll([1, 3], on('a')).putAll([2, 4], on('b')).upgrade().hadThree, 'two nodes')
    t.notOk(plain().put(1, on('a')).upgrade().putAll([2, 3, 4], on('a')).hadThree, 'upgraded half-way')
    t.notOk(plain().putAll([1, 2], on('a')).drop(3).drop(4).upgrade().hadThree, 'the others are removed')
    const replaced = plain().putAll([1, 2, 3, 4], on('a')).putAll([5, 6], on('a')).drop(1).drop(2).drop(3)
    t.notOk(replaced.upgrade().put(7, on('b')).hadThree, 'stores are replaced, and a second node joins')
    t.ok(replaced.put(8, on('c')).drop(8).hadThree, 'a third node has joined')
  }
  t.ok(new Members(released).putAll([1, 2, 3, 4]).putAll([1, 2, 3, 4], on('a')).hadThree, 'as 0.4.0 computes it')
})

t.test('a cluster that really had three nodes remembers it', async t => {
  for (const bits of [ownFeatures, released]) {
    t.ok(threeNodes(bits).drop(4).upgrade().drop(3).hadThree)
    t.ok(threeNodes(bits).drop(4).putAll([5, 6]).upgrade().putAll([5, 6], on('a')).hadThree, 'after an adoption')
    t.ok(threeNodes(bits).drop(4).put(5, on('b')).drop(3).upgrade().hadThree, 'after a store is replaced')
    const mixed = new Members(bits).put(1, on('a')).put(2, {}, 'second').put(3, {}, 'third')
    t.ok(mixed.drop(2).drop(3).upgrade().hadThree, 'plain stores on hosts of their own')
  }
  t.notOk(new Members().put(1, on('a')).put(2, on('b')).drop(2).put(3, on('c')).hadThree, 'never three at once')
})

t.test('nodes that are relabelled as one host count once', async t => {
  const members = threeNodes().label(3, { host: 'h' }).label(4, { host: 'h' })
  t.notOk(members.hadThree)
  t.ok(members.label(4, { host: 'other' }).drop(4).hadThree)
  const moved = new Members().put(1, on('a')).putAll([2, 3], on('b', { host: 'h', zone: 'x' }))
  moved.put(4, on('c', { host: 'h', zone: 'x' }))
  for (const id of [2, 3, 4]) moved.label(id, { zone: 'y' })
  t.notOk(moved.hadThree, 'a host changes its zone store by store')
})

t.test('maintenance stays when stores are added, removed, restarted or regrouped', async t => {
  const members = threeNodes().change('beginMaintenance', 1)
  t.equal(members.maintenance, 'a: 1,2')
  t.equal(members.put(5, on('a')).maintenance, 'a: 1,2,5')
  t.equal(members.drop(1).drop(2).put(5, on('a')).maintenance, 'a: 5')
  t.equal(members.put(5, on('new-id')).put(6).put(6, on('new-id')).maintenance, 'new-id: 5,6')
  t.equal(members.label(3, { host: 'h' }).label(6, { host: 'h' }).maintenance, 'h: 3,5,6')
  t.equal(
    members.steer('pause', 'evict-leader-5').steer('remove', 'evict-leader-6').put(6, on('new-id')).maintenance,
    'h: 3,5',
  )
  t.equal(members.change('endMaintenance', 6).put(7, on('b')).maintenance, ': ')
})

t.test('an eviction that was added separately outlasts maintenance', async t => {
  const members = threeNodes().steer('add', 'evict-leader-2')
  t.equal(members.put(5, on('a')).maintenance, ': 2')
  members.change('beginMaintenance', 1).change('beginMaintenance', 1).steer('add', 'evict-leader-5')
  t.equal(members.change('endMaintenance', 1).change('endMaintenance', 1).maintenance, ': 2,5')
  const plain = new Members().putAll([1, 2]).steer('add', 'evict-leader-2')
  t.equal(plain.putAll([1, 2], on('a')).maintenance, ': 2', 'adoption does not spread it')
})

t.test('maintenance that older tools begin and end through evictions', async t => {
  const evicted = (): Members =>
    threeNodes(released).steer('add', 'evict-leader-1').steer('add', 'evict-leader-2').upgrade()
  t.equal(evicted().change('endMaintenance', 1).maintenance, ': ')
  const members = evicted().put(5, on('a'))
  t.equal(members.maintenance, 'a: 1,2,5')
  for (const id of [1, 2, 5]) members.steer('remove', `evict-leader-${id}`)
  t.equal(members.put(6, on('a')).maintenance, ': ')
})

t.test('maintenance is refused whole if leaders are granted to one of the stores', async t => {
  const members = threeNodes().steer('add', 'grant-leader-2')
  t.throws(() => members.change('beginMaintenance', 1), /conflicts with grant-leader-2/)
  t.equal(members.maintenance, ': ')
})

t.test('a node that is being removed stays so when it adds a store', async t => {
  const stateOf = (members: Members, id: number): string | undefined => members.state.stores.get(storeId(id))?.state
  const members = threeNodes().label(4, { host: 'h' }).change('remove', 4)
  t.equal(stateOf(members.put(5, on('c')), 5), 'offline')
  t.equal(stateOf(members.put(6, on('d', { host: 'h' })), 6), 'up', 'a replacement with its host label')
  members.apply({ kind: 'setStoreState', storeId: storeId(4), state: 'up' })
  t.equal(stateOf(members.put(7, on('c')), 7), 'up', 'the removal was cancelled')
  members.apply({ kind: 'setStoreState', storeId: storeId(3), state: 'offline' })
  t.equal(stateOf(members.put(8, on('b')), 8), 'up', "a replacement for a node's only store")
})
