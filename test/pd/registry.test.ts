import t from 'tap'
import { grantChange, grantsOf } from '../../src/meta/grants.js'
import { guardedSince } from '../../src/meta/guards.js'
import { Registry, registryLengthMax } from '../../src/meta/registry.js'
import type { RegistryChange } from '../../src/meta/registry.js'
import { ok } from '../../src/common/result.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { rebuiltRegistry } from '../../src/pd/core/registry-restore.js'
import { RestoreService } from '../../src/tenancy/pd/restore-service.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import { features, hasFeature, ownFeatures } from '../../src/wire/features.js'
import type { RpcResult } from '../../src/wire/messages.js'
import { play } from './cluster-kit.js'
import type { Cluster } from './cluster-kit.js'

const entry = (key: string, value?: string): RegistryChange => ({ table: 'keyspaces', key, value })
const change = (c: Cluster, ...changes: RegistryChange[]) =>
  c.pdAssemblies.get(c.leader)!.registry!.change(() => ok(changes))
const copyOf = (c: Cluster, store: string): Registry => c.storeAssemblies.get(store)!.registry.registry

t.test('a copy catches up by the changes, or by the whole registry if it is far behind', async t => {
  const registry = new Registry()
  registry.apply([entry('a', '1'), entry('b', '2')])
  const [near, far] = [Registry.decode(registry.encode()), Registry.decode(registry.encode())]
  for (let at = 0; at < 1_100; at++) {
    registry.apply([entry('a', String(at)), entry('b')])
    if (at % 100 === 99) t.equal(near.updated(registry.encode(near.revision)), near)
  }
  const replaced = far.updated(registry.encode(far.revision))
  t.not(replaced, far)
  for (const copy of [near, replaced]) t.same([copy.revision, copy.entries()], [1_101, [entry('a', '1099')]])
})

t.test('a rebuilt PD takes the newest copy, without the grants', async t => {
  const grant: RegistryChange = { table: 'grants', key: '1 shop', value: 'read-write' }
  const copies = [Registry.of(3, [entry('old', '')]), Registry.of(4, [entry('new', ''), grant])]
  const rebuilt = rebuiltRegistry([...copies.map(copy => copy.encode()), undefined])
  t.same(rebuilt.entries(), [entry('new', '')])
  t.equal(rebuilt.since(4), undefined, 'every store gets all of it')
  t.equal(rebuiltRegistry([undefined]).revision, 0)
})

t.test('the first change enables the feature, and every node has a change when it returns', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    const state = (): ClusterState => c.members.get(c.leader)!.state
    await c.until('the other features', () => hasFeature(state().features, 'events'))
    t.notOk(hasFeature(state().features, 'registry'), 'a rollback is still possible')
    t.same(await change(c, entry('a', '1')), ok({ unconfirmed: [] }))
    t.ok(hasFeature(state().features, 'registry'))
    for (const store of c.stores.keys()) t.same(copyOf(c, store).entries(), [entry('a', '1')])
    t.same(ClusterState.decode(state().encode()).registry.entries(), [entry('a', '1')])
    t.match(await change(c, entry('large', 'x'.repeat(registryLengthMax))), { error: { kind: 'LimitExceeded' } })

    await Promise.all(Array.from({ length: 140 }, (_, at) => change(c, entry(`key-${at}`, ''))))
    await change(c, entry('a'))
    c.kill('store-3')
    t.same(await change(c, entry('b', '2')), ok({ unconfirmed: [c.storeIds.get('store-3')] }))
    c.kill(c.leader)
    await c.startStore('store-3')
    t.equal(copyOf(c, 'store-3').table('keyspaces').size, 140, 'what it confirmed was durable')
    await c.until('the missed change', () => copyOf(c, 'store-3').table('keyspaces').has('b'))
    t.same(copyOf(c, 'store-3').entries(), state().registry.entries())
  }),
)

t.test('a restore leaves no read-write grant that does not work', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    const live = (): Registry => c.members.get(c.leader)!.state.registry
    const granted = (): string[] => grantsOf(live()).all.map(({ keyspace, access }) => `${keyspace} ${access}`)
    const restore = (...keyspaces: number[]): Promise<RpcResult<'RestoreRegistry'>> => {
      const entries = keyspaces.map(keyspace => grantChange('app', keyspace, 'read-write'))
      const request = { registry: Registry.of(1, entries).encode(), isCheck: false }
      const assembly = c.pdAssemblies.get(c.leader)!
      const { RestoreRegistry } = new RestoreService(assembly.node!, assembly.registry!).handlers
      return new Promise(resolve => void RestoreRegistry(request, resolve, {} as RpcHandlerContext))
    }
    await change(c, entry('a', '1'))
    const leader = c.members.get(c.leader)!
    const early: string[] = []
    leader.onRegistryChange(() => {
      if (guardedSince(leader.registry, 1) === undefined) early.push(...granted())
    })
    t.same(await restore(1), ok({ warnings: [], renumbered: 0 }))
    t.same([early, granted()], [[], ['1 read-write']], 'an interruption could not have left one')

    c.kill('store-3')
    t.match(await restore(1, 2), ok({ warnings: [/^1 of .* became read-only: .* keyspace 2 needs every store/] }))
    t.same(granted(), ['1 read-write', '2 read-only'])

    c.cut(
      c.leader,
      [...c.members.keys()].filter(name => name !== c.leader),
    )
    t.match(await restore(3), { error: { kind: 'NotLeader' } }, 'the caller tries the next leader')
  }),
)

t.test('nothing is accepted while a store runs an older release', t =>
  play(t, { members: 1, stores: 1, storeFeatures: ownFeatures & ~features.registry }, async c => {
    t.match(await change(c, entry('a', '1')), { error: { kind: 'InvalidArgument', reason: /older .*: store 1\./ } })
    t.equal(c.members.get(c.leader)!.state.registry.revision, 0)
  }),
)
