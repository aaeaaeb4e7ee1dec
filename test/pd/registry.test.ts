import t from 'tap'
import { grantChange, grantsOf } from '../../src/meta/grants.js'
import { guardedSince } from '../../src/meta/guards.js'
import { firstHistory, historyChange } from '../../src/meta/histories.js'
import { Registry, registryLengthMax, type RegistryChange } from '../../src/meta/registry.js'
import { ok } from '../../src/common/result.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { rebuiltRegistry } from '../../src/pd/core/registry-restore.js'
import { RestoreService } from '../../src/tenancy/pd/restore-service.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import type { RpcResult } from '../../src/wire/messages.js'
import { play, type Cluster } from './cluster-kit.js'

const entry = (key: string, value?: string): RegistryChange => ({ table: 'keyspaces', key, value })
const change = (c: Cluster, ...changes: RegistryChange[]) =>
  c.pdAssemblies.get(c.leader)!.registry!.change(() => ok(changes))
const copyOf = (c: Cluster, store: string): Registry => c.storeAssemblies.get(store)!.registry.registry

t.test('a copy catches up by the changes, or by the whole registry if it is far behind', async t => {
  const registry = new Registry()
  registry.apply([entry('a', '1'), entry('b', '2')])
  const near = Registry.decode(registry.encode())
  const far = Registry.decode(registry.encode())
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

t.test('every node has a change when it returns', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    const state = (): ClusterState => c.members.get(c.leader)!.state
    t.same(await change(c, entry('a', '1')), ok({ unconfirmed: [] }))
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

async function beginHistory(c: Cluster, service: RestoreService, keyspace: number): Promise<string> {
  const registry = Registry.of(1, [historyChange(keyspace, firstHistory)]).encode()
  const result = await new Promise<RpcResult<'RestoreRegistry'>>(resolve => {
    service.handlers.RestoreRegistry({ registry, isCheck: false }, resolve, {} as RpcHandlerContext)
  })
  if (!result.ok) return result.error.kind
  return c.members.get(c.leader)!.state.registry.table('histories').has(String(keyspace)) ? 'ok' : 'not recorded'
}

t.test("a restore's history counts only once the connected stores have it, for a rebuilt PD", t =>
  play(t, { members: 1, stores: 3, pd: { storeDisconnectMs: 20_000 } }, async c => {
    await change(c, entry('a', '1'))
    const assembly = c.pdAssemblies.get(c.leader)!
    const service = new RestoreService(assembly.node!, assembly.registry!)
    const begin = (keyspace: number): Promise<string> => beginHistory(c, service, keyspace)
    const keptBy = (keyspace: number): string[] =>
      [...c.stores.keys()].filter(store => copyOf(c, store).table('histories').has(String(keyspace)))

    c.cut(c.leader, c.stores.keys())
    t.equal(await begin(1), 'ServerIsBusy')
    await c.sleep(21_000)
    t.equal(await begin(1), 'ServerIsBusy', 'one store at least must have it')
    c.links.heal()
    await c.until('the confirmation', async () => (await begin(1)) === 'ok')
    t.not(keptBy(1).length, 0)

    await c.sleep(21_000)
    c.kill('store-3')
    t.equal(await begin(2), 'ServerIsBusy')
    await c.sleep(21_000)
    t.same([await begin(2), keptBy(2)], ['ok', ['store-1', 'store-2']], 'a store that is down does not stop it')

    // Heartbeats deliver it to the stores that PD cannot call.
    assembly.registry!.callStores = () => Promise.resolve(new Map())
    t.equal(await begin(3), 'ServerIsBusy')
    await c.sleep(21_000)
    t.same([await begin(3), keptBy(3)], ['ok', ['store-1', 'store-2']])
  }),
)
