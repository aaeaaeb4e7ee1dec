import t from 'tap'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { firstKeyIn } from '../../src/backup/contents.js'
import { fetchRegistry, RegistryRestore } from '../../src/backup/registry.js'
import { removeKeyspace } from '../../src/backup/remove-keyspace.js'
import type { KarstClient } from '../../src/client/client.js'
import { findKeyspace } from '../../src/client/keyspace-names.js'
import {
  defaultKeyspace,
  keyspaceChange,
  keyspaceRanges,
  keyspacesOverlapping,
  type KeyspaceState,
} from '../../src/meta/keyspaces.js'
import { grantChange } from '../../src/meta/grants.js'
import { Registry, type RegistryChange } from '../../src/meta/registry.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { allEvents } from '../../src/dashboard/history.js'
import { putKey } from '../../src/pd/api.js'
import { tidbKeyspaceProblems } from '../../src/pd/core/tidb-keyspaces.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { spoken } from '../../src/wire/features.js'
import { SimLog } from '../logbackup/kit.js'
import { play, refusalOf, type Cluster } from './cluster-kit.js'

const small = { members: 1, stores: 1 }

const clientOf = (c: Cluster, keyspace: number): KarstClient =>
  connectFrom(c.env, ['pd-1:2379'], { pdTimeoutMs: 10_000, keyspace })
const create = async (c: Cluster, name: string, id?: number): Promise<number> =>
  (await c.pd.changeKeyspace({ action: 'create', name, id })).keyspace.id
const set = (c: Cluster, action: string, name = 'shop'): Promise<unknown> => c.pd.changeKeyspace({ action, name })

function linkOf({ env, pd }: Cluster): ClusterLink {
  const hello = () => ({ ...spoken, clusterId: 0n, role: 'client', nodeId: 0 }) as const
  return new ClusterLink({ env, pd, timeoutMs: 10_000, openChannel: address => openChannel({ env, address, hello }) })
}
const remove = async (c: Cluster, link = linkOf(c), ignoresFeeds = false): Promise<void> => {
  await removeKeyspace(link, await findKeyspace(c.pd, 'shop'), {
    registry: await fetchRegistry(link),
    ignoresFeeds,
    timeoutMs: 10_000,
  })
}

async function fill(client: KarstClient): Promise<void> {
  await client.raw.put('key', 'raw')
  await client.transact(txn => txn.put('key', 'txn'))
}
const contents = async (client: KarstClient): Promise<string[]> =>
  [await client.raw.get('key'), await client.snapshot().get('key')].map(value => fromUtf8(value ?? utf8('none')))

t.test('the keyspaces that a range touches', async t => {
  const [, txn] = keyspaceRanges(0x1ff)
  const key = (text: string): Uint8Array => encodeBytes(Buffer.from(text, 'latin1'))
  t.same(keyspacesOverlapping(txn.start, txn.end), { only: 0x1ff })
  t.same(keyspacesOverlapping(key('x\0\x01\xffa'), key('x\0\x01\xffb')), { only: 0x1ff })
  t.same(keyspacesOverlapping(key('t\x80'), key('t\x81')), {})
  const touched = (start: string, end: string): number[] =>
    [1, 2, 3].filter(id => keyspacesOverlapping(key(start), end === '' ? new Uint8Array() : key(end)).includes!(id))
  t.same(touched('x\0\0\x01z', 'x\0\0\x02a'), [1, 2])
  t.same(touched('t', 'x\0\0\x03'), [1, 2])
  t.same(touched('x\0\0\x02', ''), [2, 3])
  t.same(touched('r\0\0\x03', 'x\0\0\x01a'), [1, 3])
})

t.test('a new name gets no number that has rows, deleted versions or locks, unless it asks for one', t =>
  play(t, small, async c => {
    await clientOf(c, 1).raw.put('key', 'value')
    await clientOf(c, 2).transact(txn => txn.put('key', 'value'))
    await clientOf(c, 2).transact(txn => txn.delete('key'))
    await clientOf(c, 3).transact(txn => txn.put('key', 'value'))
    t.same(await Promise.all([create(c, 'one'), create(c, 'two')]).then(ids => ids.sort()), [4, 5])
    t.equal(await create(c, 'legacy', 1), 1)
    for (const [name, id, reason] of [
      ['one', undefined, /already exists/],
      ['DEFAULT', undefined, /already exists/],
      ['other', 1, /belongs to keyspace "legacy"/],
      ['other', 0xfffffe, /from 1 to 16777213/],
      ['other', 2 ** 32 + 9, /must be a keyspace's number/],
      ['a b', undefined, /letters, digits/],
      ['x'.repeat(65), undefined, /1 to 64/],
      ['12', undefined, /mistaken for/],
    ] as const)
      t.match(await refusalOf(create(c, name, id)), reason)
    t.match(await refusalOf(set(c, 'disabled', 'DEFAULT')), /cannot be changed/)
    c.kill('store-1')
    t.match(await refusalOf(create(c, 'blind')), /cannot check that keyspace 6 has no data/)
  }),
)

t.test('stores refuse a disabled keyspace, also after a restart, and serve its neighbours', t =>
  play(t, small, async c => {
    const shop = clientOf(c, await create(c, 'shop'))
    const other = clientOf(c, 2)
    for (const client of [shop, other]) await fill(client)
    const watching = refusalOf(shop.watch({ prefix: '' })[Symbol.asyncIterator]().next())
    await c.sleep(500)
    await set(c, 'disabled')
    const calls = [
      () => shop.raw.get('key'),
      () => shop.raw.put('key', ''),
      () => shop.raw.batchGet(['key']),
      () => shop.raw.scan({}).toArray(),
      () => shop.raw.deleteRange({ all: true }),
      () => shop.snapshot().get('key'),
      () => shop.snapshot().scan({}).toArray(),
      () => shop.snapshot().reverseScan({}).toArray(),
      () => shop.transact(txn => txn.put('key', '')),
      () => shop.transact(txn => txn.getForUpdate('key'), { pessimistic: true }),
      () => shop.destroyKeys({ all: true }),
      () => other.destroyRange({ start: new Uint8Array(), end: new Uint8Array(), unbounded: true }),
    ]
    const reason = /keyspace "shop" \(1\) is disabled/
    for (const call of calls) t.match(await refusalOf(call()), reason, String(call))
    t.match(await watching, reason)
    c.kill('store-1')
    await c.startStore('store-1')
    t.match(await refusalOf(calls[0]!()), reason)
    t.same(await contents(other), ['raw', 'txn'])
    for (const state of ['archived', 'disabled', 'enabled']) await set(c, state)
    t.same(await contents(shop), ['raw', 'txn'])
  }),
)

t.test('GC resolves the locks of a disabled keyspace, whose owner cannot keep them alive', t =>
  play(t, small, async c => {
    const shop = clientOf(c, await create(c, 'shop'))
    const txn = shop.begin({ pessimistic: true })
    await txn.getForUpdate('key')
    await c.sleep(2_000)
    const target = await c.pd.tso(1)
    t.ok((await c.pd.raiseSafePoint(target)).safePoint < target, 'a live transaction of any keyspace holds GC')
    await set(c, 'disabled')
    await c.until('GC', async () => (await c.pd.raiseSafePoint(target)).safePoint === target, 60_000)
    shop.close()
  }),
)

t.test("with a TiDB in a keyspace, GC keeps what TiDB's running statements read", t =>
  play(t, { ...small, pd: { gcLifeTimeMs: 5_000 } }, async c => {
    const node = c.members.get('pd-1')!
    const startTs = await c.pd.tso(1)
    const lease = 7n
    await node.etcd.propose({ kind: 'grant', id: lease, ttlSeconds: 600 })
    await putKey(node.etcd, { key: utf8('/tidb/server/minstartts/a'), value: utf8(String(startTs)), lease })
    await c.sleep(20_000)
    t.ok(node.leadership!.gc.target! > startTs, 'a TiDB without a keyspace collects by itself')
    await putKey(node.etcd, { key: utf8('/keyspaces/tidb/1/tidb/server/info/a'), value: utf8('{}'), lease })
    t.equal(node.leadership!.gc.target, startTs)
    t.match((await c.pd.getGcStatus()).heldBy, /a TiDB server/)
  }),
)

t.test('a removal needs a disabled keyspace and every store, survives an interruption, and retires the number', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const before = clientOf(c, 0)
    const shop = clientOf(c, await create(c, 'shop'))
    const after = clientOf(c, 2)
    for (const client of [before, shop, after]) await fill(client)
    const link = linkOf(c)
    const [raw, txn] = keyspaceRanges(1)
    const hasRows = async (): Promise<boolean[]> =>
      [await firstKeyIn(link, 'raw', raw), await firstKeyIn(link, 'txn', txn)].map(key => key !== undefined)
    t.match(await refusalOf(remove(c)), /is enabled: disable it first/)
    c.kill('store-3')
    await set(c, 'disabled')
    t.match(await refusalOf(remove(c, link, true)), /store \d+ has not confirmed/)
    t.same([await hasRows(), (await findKeyspace(c.pd, 'shop')).state], [[true, true], 'disabled'])
    await c.startStore('store-3')
    await c.sleep(2_000)

    c.cut('store-3', ['tool'])
    t.match(await refusalOf(remove(c)), /store \d+ did not say whether a change feed covers keyspace "shop"/)
    c.links.heal()

    await set(c, 'beginRemoval')
    c.kill('pd-1')
    await c.startMember('pd-1')
    await c.sleep(30_000)
    t.same(await hasRows(), [true, true], 'PD deletes nothing by itself')
    t.match(await refusalOf(set(c, 'enabled')), /from tombstone to enabled/)
    await remove(c)
    t.same(await hasRows(), [false, false])
    for (const client of [before, after]) t.same(await contents(client), ['raw', 'txn'])

    t.match(await refusalOf(shop.raw.put('key', 'late')), /was removed/)
    t.match(await refusalOf(create(c, 'next', 1)), /is not used again/)
    t.equal(await create(c, 'shop'), 3)
    await c.pd.changeKeyspace({ action: 'finishRemoval', name: 'shop', id: 1 })
    t.match(
      await refusalOf(c.pd.changeKeyspace({ action: 'beginRemoval', name: 'shop', id: 1 })),
      /another command has finished the removal/,
    )
    t.equal(
      (await findKeyspace(c.pd, 'shop')).state,
      'enabled',
      'a late step of the old removal misses the new keyspace',
    )
  }),
)

t.test('a removal waits for a continuous backup, which can restore the rows up to it', t => {
  const log = new SimLog()
  return play(t, { ...small, pd: { maxReplicas: 1 }, logBackup: log.host }, async c => {
    await log.start(c)
    const shop = clientOf(c, await create(c, 'shop'))
    log.bucket.downUntilMs = Infinity
    await fill(shop)
    const before = await c.pd.tso(1)
    await set(c, 'disabled')
    t.match(await refusalOf(remove(c)), /until the continuous backup has caught up/)
    log.bucket.downUntilMs = 0
    await log.catchUp(c)
    await remove(c)
    await log.catchUp(c)
    t.same([await log.rows(before), await log.rows()], [{ key: 'txn' }, {}])
  })
})

/** @param used  the keyspaces in which the backup has rows */
function restoreOf(link: ClusterLink, entries: readonly RegistryChange[], used: readonly number[]): RegistryRestore {
  const registry = Registry.of(1, entries)
  return new RegistryRestore(link, {
    registry,
    latest: registry,
    removed: new Set(),
    isComplete: true,
    isOwn: false,
    used,
  })
}
const logOfFirst = (): Promise<number[]> => Promise.resolve([1])

t.test('rows of a keyspace that was removed during their backup are restored as a tombstone', t =>
  play(t, small, async c => {
    await create(c, 'other', 9)
    const entries = [1, 2].map(id => keyspaceChange({ ...defaultKeyspace, id, name: 'shop', state: 'removed' }))
    const restore = restoreOf(linkOf(c), entries, [1, 9])
    await restore.check()
    t.match(await restore.restoreNames(), [/"other" 2 instead of 9/])
    t.match(await restore.describe(), [/"removed-1" is tombstone/, /no name for the rows in keyspace 9/])
    t.same(
      (await c.pd.listKeyspaces()).keyspaces.map(({ name }) => name),
      ['DEFAULT', 'removed-1', 'other'],
    )
  }),
)

t.test('a restore is refused if its rows would stay unreachable, or if a partly removed keyspace would be served', t =>
  play(t, small, async c => {
    const id = await create(c, 'shop')
    const check = (states: readonly KeyspaceState[], used = [1], hasLog = false): Promise<void> => {
      const entries = states.map(state => keyspaceChange({ ...defaultKeyspace, id, name: 'shop', state }))
      return restoreOf(linkOf(c), entries, used).check(hasLog ? logOfFirst : undefined)
    }
    await fill(clientOf(c, id))
    t.match(await refusalOf(check(['tombstone'])), /may lack rows, and the target has it enabled/)
    await set(c, 'disabled')
    t.match(await refusalOf(check([], [], true)), /"shop" \(1\) has data/)
    await set(c, 'beginRemoval')
    t.match(await refusalOf(check(['enabled'])), /`karst ctl keyspace remove shop` finishes it/)
    t.match(await refusalOf(check([])), /the backup has rows in keyspace 1/)
    await check(['tombstone'])
    await remove(c)
    t.match(await refusalOf(check([])), /the backup has rows in keyspace 1/)
    t.match(await refusalOf(check([], [], true)), /the backup has rows in keyspace 1/)
    await check([], [])
    await check(['removed'], [], true)
    await check(['enabled'], [], true)
  }),
)

t.test('a restore does not put unnamed rows into a keyspace of 0.6.0, which cannot give way', async t => {
  const shop = keyspaceChange({ ...defaultKeyspace, id: 1, name: 'shop' })
  const check = (
    target: readonly RegistryChange[],
    inBackup: readonly RegistryChange[],
    hasLog = false,
  ): Promise<void> => {
    const callPd = () => Promise.resolve({ registry: Registry.of(1, target).encode(), warnings: [] })
    return restoreOf({ callPd } as unknown as ClusterLink, inBackup, hasLog ? [] : [1]).check(
      hasLog ? logOfFirst : undefined,
    )
  }
  const granted = [shop, grantChange('app', 1, 'read-only')]
  await t.rejects(check(granted, []), /"shop" in the target, where another application could read them/)
  await t.rejects(check(granted, [], true), /the backup has rows in keyspace 1/)
  await t.resolves(check(granted, [shop]))
  await t.rejects(check([shop], []), /"shop" in the target/)
})

t.test('the event history says who disabled and removed a keyspace', t =>
  play(t, { ...small, hasEvents: true }, async c => {
    const registry = Registry.of(1, [grantChange('app', await create(c, 'shop'), 'read-only')]).encode()
    await linkOf(c).callPd('RestoreRegistry', { registry, isCheck: false })
    for (const state of ['disabled', 'enabled', 'disabled']) await set(c, state)
    await remove(c)
    const { events } = await c.pd.getEvents({ ...allEvents, kind: 'config-keyspace' })
    t.same(
      events.map(({ text }) => text).sort(),
      ['is a tombstone', 'was created', 'was disabled', 'was disabled', 'was enabled', 'was removed'].map(
        what => `keyspace shop (1) ${what}`,
      ),
    )
    t.ok(events.every(({ by }) => by !== ''))
    t.same((await c.pd.getEvents({ ...allEvents, kind: 'config-grant' })).events.map(({ text }) => text).sort(), [
      'app has read-only access to keyspace shop',
      'the grant of app for keyspace shop was withdrawn',
    ])
  }),
)

t.test("PD reports TiDB's shared DDL owner, and its rules without a keyspace's prefix", t =>
  play(t, small, async c => {
    const { etcd, state } = c.members.get('pd-1')!
    const kinds = (): string[] =>
      tidbKeyspaceProblems(state.etcd.history, state.placement.rules.values()).map(({ kind }) => kind)
    const startTidb = async (keyspace: number, id: string): Promise<void> => {
      await putKey(etcd, { key: utf8(`/keyspaces/tidb/${keyspace}/tidb/server/info/${id}`) })
      await putKey(etcd, { key: utf8(`/tidb/ddl/fg/owner/${id}`), value: utf8(id) })
    }
    for (const id of ['a', 'b']) await startTidb(1, id)
    t.same(kinds(), [])
    await startTidb(2, 'c')
    const range = { start_key: '7480000000000000ff6800000000000000f8', end_key: '7480000000000000ff6900000000000000f8' }
    await c.pd.setPlacement(JSON.stringify({ group_id: 'TiDB_DDL_104', id: 'r', role: 'voter', count: 1, ...range }))
    t.same(kinds(), ['tidb-ddl-owner-shared', 'tidb-rules-unprefixed'])
  }),
)

t.test('a cluster without a store refuses a keyspace at once', t =>
  play(t, { members: 1, stores: 0 }, async c => {
    await t.rejects(create(c, 'shop'), /the cluster has no store yet/)
  }),
)
