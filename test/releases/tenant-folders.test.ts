/** The keyspaces and grants of a release hold on this tree, and a tenant's program goes on where it was killed (data-tenants.ts). */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { connect, openTable, startCluster, type KarstClient } from '../../src/index.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { folder } from '../cli/kit.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { unpack } from './archive.js'
import { createAuthority, productOf, products, roleSettings, tlsFlags, type RecordedTenants } from './data-tenants.js'
import { currentRoot, releases, releasesSince, type ReleaseName } from './releases.js'

useSteadyClock()

async function open(t: Test, release: ReleaseName, source: 'folders' | 'backup') {
  const home = folder(t)
  unpack(`${release}-tenants`, home)
  const recorded = JSON.parse(readFileSync(join(home, 'tenants.json'), 'utf8')) as RecordedTenants
  const authority = await createAuthority(home)
  const node = await authority.issue('node')
  const cluster = await startCluster({
    stores: 1,
    tls: node,
    ...(source === 'folders' && { dataDir: home }),
    // TLS needs the real clock, by which GC would pass the recorded watch position.
    pdConfig: { ...roleSettings, 'replication.max-replicas': 1, 'gc.life-time': '0s' },
    storeConfig: { ...roleSettings, 'storage.reserve-space': '0B' },
    timeoutMs: patienceMs,
  })
  const cli = new CliSession(currentRoot, home)
  const clients: KarstClient[] = []
  t.teardown(async () => {
    for (const client of clients) await client.close()
    await Promise.all([cli.close(), cluster.close()])
  })
  const pd = [...cluster.pdAddresses]
  const common = ['--pd', pd.join(), '--timeout', `${patienceMs}ms`, '--json', ...tlsFlags(node)]
  const run = async (line: string): Promise<RecordedTenants> =>
    JSON.parse(await cli.mustRun([...line.split(' '), ...common])) as RecordedTenants
  const certificates = { node, 'shop-app': await authority.issue('shop-app') }
  const clientOf = async (name: keyof typeof certificates, keyspace: string | number): Promise<KarstClient> => {
    clients.push(await connect({ pd, tls: certificates[name], keyspace, timeoutMs: patienceMs }))
    return clients.at(-1)!
  }
  const readOwner = async (...args: Parameters<typeof clientOf>): Promise<string> =>
    fromUtf8((await (await clientOf(...args)).raw.get('owner'))!)
  if (source === 'backup') await run('backup restore backups')
  return { recorded, run, clientOf, readOwner }
}

type Opened = Awaited<ReturnType<typeof open>>

async function checkKeyspaces(t: Test, { recorded, run, readOwner }: Opened): Promise<void> {
  const linesOf = ({ keyspaces }: RecordedTenants): string[] =>
    keyspaces.map(one => `${one.id} ${one.name} ${one.state}`)
  t.strictSame(linesOf(await run('ctl keyspace list')), linesOf(recorded))
  await t.rejects(readOwner('node', 'closed'), { message: /disabled/ })
  await run('ctl keyspace enable closed')
  for (const name of ['shop', 'catalog', 'closed']) t.equal(await readOwner('node', name), name)
  t.has(await run('kv get owner --keyspace shop'), { value: 'shop' }, 'a name is looked up with the TLS flags')
}

async function checkGrants(t: Test, { recorded, run, clientOf, readOwner }: Opened): Promise<void> {
  const denied = { code: 'PermissionDenied' }
  t.strictSame((await run('ctl grant list')).grants, recorded.grants, 'without the withdrawn one')
  for (const name of ['shop', 'catalog']) t.equal(await readOwner('shop-app', name), name)
  await t.rejects((await clientOf('shop-app', 'catalog')).raw.put('owner', 'shop'), denied, 'a read-only grant')
  await t.rejects(readOwner('shop-app', 0), denied, 'no grant')
}

async function checkTable(t: Test, client: KarstClient): Promise<void> {
  const table = await openTable(client, products)
  const indexes = async (): Promise<string[]> => (await table.indexes()).map(one => `${one.name} ${one.isReady}`)
  t.strictSame(await indexes(), ['byName true'])
  t.same(await client.transact(txn => table.query(txn).toArray()), [1, 2, 3].map(productOf))
  const duplicate = client.transact(txn => table.insert(txn, { ...productOf(1), id: 9 }))
  await t.rejects(duplicate, { message: /byName/ }, 'the added index is unique')
  await table.addIndex('byPrice', { columns: ['price'] })
  await client.transact(txn => table.insert(txn, productOf(4)))
  t.strictSame(await indexes(), ['byName true', 'byPrice true'])
  t.equal((await table.check()).isConsistent, true)
}

async function checkLock(t: Test, client: KarstClient, { fence }: RecordedTenants): Promise<void> {
  const write = (): Promise<void> => client.transact(txn => txn.put('report', 'done'), { fence })
  await t.resolves(write(), 'the recorded token still holds the lock')
  const next = await client.lock(fence.name, { ttlMs: patienceMs })
  t.ok(next.token > BigInt(fence.token), 'the next holder has a higher token')
  await t.rejects(write(), { code: 'LockLost' })
  await next.release()
}

async function checkWatch(t: Test, client: KarstClient, { position }: RecordedTenants): Promise<void> {
  await client.transact(txn => txn.put('job/3', 'new'))
  const changes: string[] = []
  for await (const { key, value } of client.watch({ prefix: 'job/', from: position })) {
    changes.push(`${fromUtf8(key)} ${value === undefined ? 'deleted' : fromUtf8(value)}`)
    if (fromUtf8(key) === 'job/3') break
  }
  t.strictSame(changes, ['job/2 queued', 'job/1 deleted', 'job/3 new'])
}

for (const release of releasesSince('41f8f037')) {
  // CI opens the recordings of the first and the last release.
  const skip = !isLong && release !== '41f8f037' && release !== releases.at(-1)
  for (const source of ['folders', 'backup'] as const) {
    t.test(`tenants go on from the ${source} of ${release}`, { skip }, async t => {
      const opened = await open(t, release, source)
      await t.test('keyspaces keep their names, numbers, states and rows', t => checkKeyspaces(t, opened))
      await t.test('grants are enforced', t => checkGrants(t, opened))
      const client = await opened.clientOf('shop-app', 'shop')
      await t.test('an altered table is read, written and altered again', t => checkTable(t, client))
      if (source === 'backup') return
      const removed = opened.readOwner('node', opened.recorded.removedId)
      await t.rejects(removed, { code: 'InvalidArgument' }, 'the number of a removed keyspace stays refused')
      await t.test('a held lock fences until it is taken over', t => checkLock(t, client, opened.recorded))
      await t.test('a watch resumes inside a transaction', t => checkWatch(t, client, opened.recorded))
    })
  }
}
