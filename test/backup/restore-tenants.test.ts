/** The keyspaces, grants and histories that a restore leaves, and the health of its bases, in virtual time. */
import t from 'tap'
import { forgetRestore } from '../../src/backup/abandon.js'
import { manifestPath } from '../../src/backup/catalog.js'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { taskStatus } from '../../src/backup/continuous.js'
import { BackupError } from '../../src/backup/errors.js'
import { readDocument, writeDocument, type Manifest } from '../../src/backup/format.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import { removeKeyspace } from '../../src/backup/remove-keyspace.js'
import type { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/table.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { keyBytes, progressKey } from '../../src/logbackup/etcd-keys.js'
import { LogCoordinator } from '../../src/logbackup/pd/coordinator.js'
import { grantChange } from '../../src/meta/grants.js'
import { Registry } from '../../src/meta/registry.js'
import { putOp, readKeys } from '../../src/pd/api.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { declareCopy, recoverUnsafely } from '../../src/sim/disaster/procedures.js'
import type { Site } from '../../src/sim/disaster/site.js'
import { clientOptions } from '../../src/sim/disaster/world.js'
import type { SimEnv } from '../../src/sim/sim-env.js'
import { addTenant, lastingClient, openSite, ownerOf } from './site-kit.js'

const disable = (site: Site, name: string) =>
  site.operate('disable', ({ pd }) => pd.changeKeyspace({ action: 'disabled', name }))
async function remove(site: Site, name: string): Promise<void> {
  const { keyspace } = await disable(site, name)
  await site.operate('remove', async link =>
    removeKeyspace(link, keyspace, { registry: await fetchRegistry(link), ignoresFeeds: true, timeoutMs: 10_000 }),
  )
}
async function restore(target: Site, ...given: Parameters<Site['restore']>): Promise<string> {
  const restored = await target.restore(...given)
  if (restored instanceof Error) throw restored
  return restored.warnings.join('\n')
}
/** Follows the keyspace up to the present. @returns its position, or the error */
async function follow(client: KarstClient, from?: string | bigint): Promise<string> {
  const nowTs = await client.pd.tso(1)
  await client.transact(txn => txn.put('present', ''))
  const watch = client.watch({ from: from ?? nowTs })
  try {
    for await (const { commitTs } of watch) if (commitTs > nowTs) break
    return watch.position!
  } catch (error) {
    return String(error)
  }
}
const problemsOf = (site: Site): Promise<string[]> =>
  site.operate('status', async ({ pd }) =>
    (await pd.getHealth()).problems.flatMap(({ kind }) => (kind.includes('backup') ? kind : [])),
  )
const granted = (name: string, state = 'enabled'): string => `${name} ${state} ${name}-app read-write`

const source = await openSite()
for (const name of ['fired', 'closed', 'again']) await addTenant(source, name, name)
await source.use('again', client => client.raw.put('raw', 'old'))
await source.startLog()
const base = await source.takeBase()
for (const name of ['shop', 'mail']) await addTenant(source, name, name)
const pointTs = await source.world.now()
await source.grant('fired', 'none')
await disable(source, 'closed')
await remove(source, 'again')
await addTenant(source, 'again', 'new')
await source.catchUp()

await t.test('the latest point has all changes after the base, whatever numbers the target gave the names', async t => {
  const target = await openSite(source)
  for (const name of ['mail', 'other', 'shop']) await addTenant(target, name)
  const early = lastingClient(target, 'mail', 1)
  t.equal(await early(ownerOf), undefined)
  t.match(await restore(target, source, { to: 'latest' }), '"mail" 5 instead of 1')
  t.same(await target.keyspaces(), [
    granted('again'),
    granted('closed', 'disabled'),
    'fired enabled',
    ...['mail', 'other', 'shop'].map(name => granted(name)),
  ])
  for (const [name, owner] of Object.entries({ shop: 'shop', mail: 'mail', again: 'new', other: undefined }))
    t.equal(await target.use(name, ownerOf), owner)
  t.equal(await target.use('again', client => client.raw.get('raw')), undefined)
  for (const call of [(client: KarstClient) => client.raw.put('key', 'late'), ownerOf])
    t.match(await early<unknown>(call), { message: /"mail" no longer has the number 1/ })
})

await t.test('an earlier point lacks the grants that were withdrawn later, and begins a new history', async t => {
  const target = await openSite(source)
  t.match(
    await restore(target, source, { to: { fromTs: pointTs, toTs: pointTs } }),
    /fired-app .* withdrawn .* was not restored/,
  )
  t.same(await target.keyspaces(), [
    'again enabled',
    granted('closed'),
    'fired enabled',
    granted('mail'),
    granted('shop'),
  ])
  t.equal(await target.use('again', ownerOf), 'again')
  await source.overtake(target)
  const foreign = await source.use('shop', follow)
  await target.overtake(source)
  const resume = (from: string | bigint): Promise<string> => target.use('shop', client => follow(client, from))
  for (const from of [foreign, pointTs + 1n, `ts:${pointTs + 1n}`]) t.match(await resume(from), /^MissedIngestError/)
  const own = await resume(pointTs)
  t.match(own, /^ts:/, 'a watch continues from exactly the restored point')
  await target.losePd()
  for (const from of [own, own.split('@')[0]!]) t.match(await resume(from), /^ts:/, 'a rebuilt PD keeps the history')
})

await t.test("the target's own grants never reach restored rows silently", async t => {
  const target = await openSite(source)
  await addTenant(target, 'fired')
  const registry = Registry.of(1, [grantChange('legacy', 2, 'read-only')]).encode()
  await target.operate('grant', link => link.callPd('RestoreRegistry', { registry, isCheck: false }))
  t.match(await target.restore(source, { to: 'latest' }), { message: /grant of legacy is for the number 2/ })
  await target.operate('grant', ({ pd }) => pd.setGrants([{ name: 'legacy', keyspace: 2, access: 'none' }]))
  for (const options of [{ to: 'latest' }, { name: base, withMetadata: false }] as const)
    t.match(await target.restore(source, options), { message: /had withdrawn .* fired-app .* Nothing was written/ })
  t.match(
    await restore(target, source, { to: 'latest', withWithdrawnGrants: true }),
    'the target gives fired-app read-write access',
  )
})

await t.test('a keyspace with data does not give way', async t => {
  const target = await openSite(source)
  await target.create('shop')
  await target.use('shop', client => client.raw.put('key', 'own'))
  t.match(await target.restore(source, { name: base }), { message: /"shop" \(1\) has data/ })
  t.same(await target.keyspaces(), ['shop enabled'])
})

await t.test('no name leads to the rows of keyspaces that the log does not name', async t => {
  const target = await openSite(source)
  for (const name of ['fired', 'closed', 'again', 'mail', 'shop']) await target.create(name)
  const { files } = source.bucket
  const steps = [...files.keys()].filter(path => path.includes('/registry/'))
  files.delete(steps[1]!)
  t.match(await target.restore(source, { to: 'latest' }), { code: 'FileMissing', message: /--no-metadata/ })
  const path = `${base}/${manifestPath}`
  // As release 0.6.0 writes it.
  const { isRegistryLogged, ...manifest } = (await readDocument<Manifest>(source.storage, path))!
  t.ok(isRegistryLogged)
  await writeDocument(source.storage, path, manifest)
  t.match(
    await restore(target, source, { to: 'latest', withMetadata: false }),
    'no name for the rows in keyspace 4, 5, 6',
  )
  for (const name of ['mail', 'shop']) t.equal(await target.use(name, ownerOf), undefined)
})

await t.test('a removed keyspace is restored beside its neighbours, whose history goes on', async t => {
  await source.create('empty')
  const name = await source.takeBase()
  await addTenant(source, 'empty', 'later')
  t.match(await source.restore(source, { name, keyspace: 'empty' }), {
    message: /already has transactional data.* --as NAME, or take its place with --replace$/,
  })
  const positions = { shop: await source.use('shop', follow), mail: await source.use('mail', follow) }
  await remove(source, 'shop')
  t.match(await source.restore(source, { name }), { message: /--keyspace/ })
  t.match(
    await restore(source, source, { name, keyspace: 'shop', withWithdrawnGrants: true }),
    /shop-app .* and was restored/,
  )
  t.equal(await source.use('shop', ownerOf), 'shop')
  t.equal((await source.keyspaces()).at(-1), granted('shop'))
  t.match(await source.use('shop', client => follow(client, positions.shop)), /^MissedIngestError/)
  t.match(await source.use('mail', client => follow(client, positions.mail)), /^ts:/)
})

await t.test('a rewind ends superseded tokens, and the tables that were opened before it', async t => {
  const site = await openSite()
  const app = lastingClient(site, 'shop', await site.create('shop'))
  const lock = (): Promise<bigint> =>
    site.use('shop', async client => (await client.lock('job', { ttlMs: 1_000 })).token)
  const open = (name: string) => (client: KarstClient) =>
    openTable(client, { name, columns: { id: 'integer' }, primaryKey: ['id'] })
  const kept = await app(open('kept'))
  const token = await lock()
  const putBack = site.copy()
  const later = await lock()
  const lost = await app(open('lost'))
  if (kept instanceof Error || lost instanceof Error) throw new Error('cannot open the tables')
  await putBack()
  await declareCopy(site.world)
  await site.use('shop', open('successor'))
  t.match(await app(client => client.transact(txn => txn.put('key', 'late'), { fence: { name: 'job', token } })), {
    code: 'LockLost',
  })
  t.ok((await lock()) > later)
  t.match(await app(client => client.transact(txn => lost.insert(txn, { id: 1 }))), { message: /call openTable again/ })
  t.match(await app(client => lost.get(client.snapshot(), { id: 1 })), { message: /call openTable again/ })
  t.equal(await app(client => client.transact(txn => kept.insert(txn, { id: 1 }))), undefined)
})

await t.test(
  'a log is healthy only with a complete and recent base, and `latest` never takes an older log',
  async t => {
    const site = await openSite(undefined, { baseAgeMsMax: 15_000 })
    await addTenant(site, 'shop', 'old')
    await site.startLog()
    await site.takeBase()
    await site.startLog()
    const write = site.storage.write.bind(site.storage)
    const whileWritten: unknown[] = []
    site.storage.write = (path, bytes) => {
      if (path.endsWith(manifestPath))
        whileWritten.push(...site.world.pdHosts[0]!.pd!.leadership!.health.logBackupProblems().map(({ kind }) => kind))
      return write(path, bytes)
    }
    t.match((await site.operate('status', ({ pd }) => taskStatus(pd))).problems, [/no complete base/])
    const name = await site.takeBase()
    t.same(whileWritten, ['backup-without-base'])
    await site.world.pass(2_000)
    t.same(await problemsOf(site), [])
    await site.world.pass(15_000)
    t.same(await problemsOf(site), ['backup-base-old'])
    const { files } = site.bucket
    for (const part of ['.gz', manifestPath, '']) {
      for (const path of files.keys()) if (path.startsWith(name) && path.endsWith(part)) files.delete(path)
      t.match(await site.restore(site, { to: 'latest' }), {
        code: 'PointUnavailable',
        message: /the latest point cannot be restored/,
      })
    }
  },
)

await t.test('a location that denies access for a while stalls the log, which then continues by itself', async t => {
  const site = await openSite()
  await site.startLog()
  await site.takeBase()
  site.bucket.failureCode = 'denied'
  site.bucket.downUntilMs = Infinity
  await addTenant(site, 'shop', 'shop')
  await site.world.pass(10_000)
  t.same(await problemsOf(site), ['log-backup-stalled'])
  site.bucket.downUntilMs = 0
  await t.resolves(site.catchUp())
})

await t.test('a base does not claim the names that were created while a node could not log them', async t => {
  const site = await openSite()
  await site.startLog()
  await site.takeBase()
  // PD journals nothing, as with a node of 0.6.0.
  const { prototype } = LogCoordinator
  const original = Object.getOwnPropertyDescriptor(prototype, 'storedRegistryTs')!
  Object.defineProperty(prototype, 'storedRegistryTs', { get: () => undefined })
  await addTenant(site, 'shop', 'shop')
  Object.defineProperty(prototype, 'storedRegistryTs', original)
  for (const name of ['shop', 'later']) {
    await site.create(name)
    await site.catchUp()
    t.match(await (await openSite(site)).restore(site, { to: 'latest' }), {
      isRegistryLogged: false,
      warnings: [/no name for the rows in keyspace 1/],
    })
  }
})

await t.test('a token that an unsafe recovery has ended stays so after a rebuild of PD', async t => {
  const site = await openSite()
  const app = lastingClient(site, 'shop', await site.create('shop'))
  const lock = (name: string) =>
    site.use('shop', async client => ({ name, token: (await client.lock(name, { ttlMs: 600_000 })).token }))
  const ended = await lock('ended')
  await site.world.pass(1_000)
  await site.operate('recover', ({ pd }) => pd.controlLogBackup({ action: 'recover' }))
  await site.world.pass(5_000)
  const held = await lock('held')
  await site.losePd()
  t.match(await app(client => client.transact(txn => txn.put('key', ''), { fence: ended })), { code: 'LockLost' })
  t.equal(await app(client => client.transact(txn => txn.put('key', ''), { fence: held })), undefined)
})

await t.test('a superseded token stays refused if PD is lost right after an unsafe recovery', async t => {
  const site = await openSite(
    undefined,
    { storeDisconnectMs: 12_000, maxStoreDownMs: 600_000 },
    { storeHeartbeatMs: 10_000 },
  )
  const { world } = site
  const keyspace = await site.create('shop')
  const lock = (): Promise<bigint> =>
    site.use('shop', async client => (await client.lock('job', { ttlMs: 1_000 })).token)
  const token = await lock()
  await world.pass(1_000)
  const [survivor, ...lost] = world.storeHosts
  const failed = lost.map(({ identity }) => identity!.storeId)
  world.stop([survivor!.node])
  t.ok((await lock()) > token, 'only the stores that will be lost know the successor')
  world.stop(lost.map(({ node }) => node))
  world.start([survivor!.node])
  t.not(await recoverUnsafely(world, failed, Infinity), 0)
  await site.losePd()
  const app = lastingClient(site, 'shop', keyspace)
  t.match(await app(client => client.transact(txn => txn.put('key', ''), { fence: { name: 'job', token } })), {
    code: 'LockLost',
    message: /unsafe recovery/,
  })
})

await t.test('a keyspace is restored from before its removal, and no other withdrawn grant comes back', async t => {
  const site = await openSite()
  for (const name of ['fired', 'shop']) await addTenant(site, name, name)
  const registry = Registry.of(1, [grantChange('intern', 2, 'read-only')]).encode()
  await site.operate('grant', link => link.callPd('RestoreRegistry', { registry, isCheck: false }))
  await site.startLog()
  const name = await site.takeBase()
  const ts = await site.world.now()
  await site.grant('fired', 'none')
  await remove(site, 'shop')
  await site.catchUp()
  const to = { fromTs: ts, toTs: ts }
  const allowedGrants = [{ name: 'shop-app', keyspace: 'shop' }]

  const deployed = await openSite(site)
  await addTenant(deployed, 'shop')
  t.match(await deployed.restore(site, { to }), { message: /keep them with --allow-grant shop-app:shop$/ })
  for (const [allowed, message] of [
    [{ name: 'shop-ap', keyspace: 'shop' }, /shop-ap:shop: neither the restored point nor the target has that grant/],
    [{ name: 'shop-app', keyspace: 'shops' }, /the restore has no keyspace shops/],
    [{ name: 'fired-app', keyspace: '1' }, /keep them with --allow-grant shop-app:shop$/],
  ] as const)
    t.match(await deployed.restore(site, { to, allowedGrants: [allowed] }), { message })
  for (const [target, options] of [
    [deployed, { to }],
    [await openSite(site), { name }],
    [site, { name, keyspace: 'shop' }],
  ] as const) {
    const warnings = await restore(target, site, { ...options, allowedGrants })
    t.match(warnings, /intern .* was not restored/)
    t.notMatch(warnings, /the target gives/)
    t.same(await target.keyspaces(), ['fired enabled', granted('shop')])
    t.equal(await target.use('shop', ownerOf), 'shop')
  }
})

await t.test('an allowed grant that is wider in the target than at the point is listed', async t => {
  const site = await openSite()
  await addTenant(site, 'shop', 'shop')
  await site.grant('shop', 'read-only')
  const name = await site.takeBase()
  const target = await openSite(site)
  await addTenant(target, 'shop')
  const allowedGrants = [{ name: 'shop-app', keyspace: 'shop' }]
  t.match(await restore(target, site, { name, allowedGrants }), /the target gives shop-app read-write access/)
})

await t.test('a target with a store that has never reported refuses old tokens too', async t => {
  const site = await openSite()
  const token = await site.use('DEFAULT', async client => (await client.lock('job', { ttlMs: 600_000 })).token)
  const name = await site.takeBase()
  const openTarget = async (): Promise<Site> => {
    const target = await openSite(site, { storeDisconnectMs: 5_000, maxStoreDownMs: 600_000 })
    const { world } = target
    const member = world.pdHosts[0]!.node
    world.stop([world.storeHosts[2]!.node, member])
    world.start([member])
    await world.pass(10_000)
    return target
  }
  const checkTokens = async (target: Site): Promise<void> => {
    const app = lastingClient(target, 'DEFAULT', 0)
    t.match(await app(client => client.transact(txn => txn.put('key', ''), { fence: { name: 'job', token } })), {
      code: 'LockLost',
    })
    const fresh = await app(async client => {
      const fence = await client.lock('other')
      await client.transact(txn => txn.put('key', ''), { fence })
    })
    t.equal(fresh, undefined, 'a new token works at once')
  }
  const withNeighbour = async (): Promise<Site> => {
    const shared = await openTarget()
    await shared.world.command('a neighbour', (_, env) =>
      connectFrom(env, shared.world.pdAddresses, { ...clientOptions, keyspace: 7 }).transact(txn => txn.put('key', '')),
    )
    return shared
  }
  for (const target of [await openTarget(), await withNeighbour()]) {
    t.notMatch(await restore(target, site, { name }), /rewind/)
    await checkTokens(target)
  }

  // Without every store's report, a PD leader of 0.8.0 records no history, and responds without `renumbered`.
  const { callPd } = ClusterLink.prototype
  t.capture(ClusterLink.prototype, 'callPd', function (this: ClusterLink, method, request) {
    return method === 'RestoreRegistry' ? Promise.resolve({ warnings: [] }) : callPd.call(this, method, request)
  } as typeof callPd)
  const target = await openTarget()
  t.match(await restore(target, site, { name }), /declared as a rewind/)
  await checkTokens(target)
  t.match(await (await withNeighbour()).restore(site, { name }), { message: /Start or remove that node, .* again$/ })
})

await t.test('a log of 0.5.0 has no time for its base, and is healthy only if the location has one', async t => {
  const site = await openSite()
  const status = () => site.operate('status', ({ pd }) => taskStatus(pd, () => Promise.resolve(site.storage)))
  await addTenant(site, 'shop', 'shop')
  await site.startLog()
  const name = await site.takeBase()
  await site.world.pass(2_000)
  // That release wrote the task's progress without the bases.
  const { node, pd } = site.world.pdHosts[0]!
  const forget = async (): Promise<void> => {
    const key = keyBytes(progressKey)
    const [stored] = (await readKeys(pd!.etcd, { key })).kvs
    const progress = { ...(JSON.parse(fromUtf8(stored!.value)) as object), bases: undefined, baseTs: undefined }
    await pd!.etcd.txn({ compare: [], success: [putOp({ key, value: utf8(JSON.stringify(progress)) })], failure: [] })
  }
  node.enter(pd!.env as SimEnv, () => void forget())
  await site.world.pass(2_000)
  const { task, problems } = await status()
  t.same([task!.state, 'baseTs' in task!, problems], ['running', false, []])
  const { files } = site.bucket
  for (const [part, problem] of [
    ['.gz', /is damaged/],
    ['', /no complete backup lies in the interval/],
  ] as const) {
    for (const path of files.keys()) if (path.startsWith(name) && path.endsWith(part)) files.delete(path)
    t.match(await status(), { task: { baseTs: null }, problems: [problem] })
  }
  await site.takeBase()
  t.match(await status(), { task: { baseTs: /^\d+$/ }, problems: { length: 0 } })
})

await t.test('grants are left out if damage may hide their withdrawal', async t => {
  const site = await openSite()
  await addTenant(site, 'shop', 'shop')
  await site.startLog()
  const name = await site.takeBase()
  await site.grant('shop', 'none')
  await site.catchUp()
  const { files } = site.bucket
  const checkpoints = [...files.keys()].filter(path => path.includes('/checkpoints/'))
  for (const damage of [(path: string) => files.set(path, new Uint8Array(9)), (path: string) => files.delete(path)]) {
    for (const path of checkpoints) damage(path)
    const target = await openSite(site)
    t.match(await restore(target, site, { name }), /shop-app .* may have been withdrawn .* was not restored/)
    t.same(await target.keyspaces(), ['shop enabled'])
  }
})

await t.test('a log needs a new base after an overflow of the journal, and after the loss of its base', async t => {
  const site = await openSite()
  const status = () => site.operate('status', ({ pd }) => taskStatus(pd, () => Promise.resolve(site.storage)))
  await site.startLog()
  await site.takeBase()
  site.bucket.downUntilMs = Infinity
  const names = Array.from({ length: 500 }, (_, at) => String(at).padStart(60, 'a'))
  const registry = Registry.of(
    1,
    names.map(name => grantChange(name, 1, 'read-only')),
  ).encode()
  for (let round = 0; round < 13; round++) {
    await site.operate('grant', async link => {
      await link.callPd('RestoreRegistry', { registry, isCheck: false })
      await link.pd.setGrants(names.map(name => ({ name, keyspace: 1, access: 'none' })))
    })
  }
  site.bucket.downUntilMs = 0
  await site.catchUp()
  await site.world.pass(5_000)
  t.match(await status(), { task: { baseTs: null }, problems: [/lacks changes of keyspaces or grants/] })
  await addTenant(site, 'shop', 'shop')
  const name = await site.takeBase()
  t.same((await status()).problems, [])
  const { files } = site.bucket
  for (const part of ['.gz', '']) {
    for (const path of files.keys()) if (path.startsWith(name) && path.endsWith(part)) files.delete(path)
    t.match(await status(), { task: { baseTs: null }, problems: [/newest base cannot be restored/] })
  }
})

await t.test('abandoning a restore with its rows ends only the histories of its own keyspaces', async t => {
  const site = await openSite()
  await addTenant(site, 'shop', 'shop')
  const name = await site.takeBase()
  await addTenant(site, 'mail', 'mail')
  await remove(site, 'shop')
  const read = site.storage.read.bind(site.storage)
  site.storage.read = path => (path.endsWith('.gz') ? Promise.reject(new BackupError('FileMissing', path)) : read(path))
  t.match(await site.restore(site, { name }), { message: /is unfinished/ })
  await site.operate('abandon', forgetRestore)
  const beganTs = async (id: number) => (await site.operate('history', ({ pd }) => pd.getHistory(id))).beganTs
  t.not(await beganTs(1), 0n)
  t.equal(await beganTs(2), 0n)
})
