/** Which cluster may write to a location, and the GC barriers and the memory of a backup. */
import { createHash } from 'node:crypto'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { chainOf, verifyChain } from '../../src/backup/catalog.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import { BackupError } from '../../src/backup/errors.js'
import { restoreBackup, type Restored } from '../../src/backup/restore.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { openStorage } from '../../src/backup/storage/open.js'
import type { Ts } from '../../src/common/ids.js'
import { limits } from '../../src/common/flow/limits.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'
import { isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
useSteadyClock()
const old = await startCluster({ stores: 1 })
const fresh = await startCluster({ stores: 1 })
t.teardown(() => Promise.all([old.close(), fresh.close()]))
const root = t.testdir()
const work = { concurrency: 1, bytesPerSecond: 0 }
const client = old.client()
const held = { holdMs: 600_000 }
const at = (name: string): DirectoryStorage => new DirectoryStorage(join(root, name))

const create = (cluster: Cluster, storage: BackupStorage, options: Partial<CreateOptions> = {}): Promise<Created> =>
  onCluster(cluster, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', ...options }),
  )
const restore = (cluster: Cluster, storage: BackupStorage, name?: string): Promise<Restored> =>
  onCluster(cluster, link => restoreBackup(link, storage, { ...work, withMetadata: true, name }))
const holds = async (): Promise<string[]> =>
  (await client.pd.getGcStatus()).barriers
    .filter(({ owner }) => owner.endsWith('-hold'))
    .map(({ ts }) => String(ts))
    .sort()

/** Calls `before` when a manifest is about to be written, or another file. */
function hooked(name: string, before: () => Promise<unknown>, file = 'manifest.json'): BackupStorage {
  return new (class extends DirectoryStorage {
    override async write(path: string, bytes: Uint8Array): Promise<void> {
      if (path.endsWith(file)) await before()
      await super.write(path, bytes)
    }
  })(join(root, name))
}
const fail = (): Promise<never> => Promise.reject(new BackupError('DiskFull', 'injected'))

t.afterEach(async () => {
  for (const { owner } of (await client.pd.getGcStatus()).barriers) await client.pd.dropGcBarrier(owner)
})
await client.transact(txn => {
  txn.put('key', 'value')
})

await t.test('a location takes the backups of one cluster', async t => {
  const refusal = { code: 'LocationMismatch', message: `belongs to cluster ${client.pd.clusterId}` }
  const { name } = await create(old, at('one'))
  await t.rejects(create(fresh, at('one')), refusal)
  await t.rejects(create(fresh, at('one'), { isIncremental: true }), refusal)
  t.same(readdirSync(join(root, 'one')), [name, 'location.json'])
  writeFileSync(join(root, 'one/location.json'), '{')
  await t.rejects(create(old, at('one')), { code: 'ChecksumMismatch', message: /location.json is damaged. Delete it/ })
  rmSync(join(root, 'one/location.json'))
  await t.rejects(create(fresh, at('one')), refusal, 'without an identity, the backups tell the owner')
  writeFileSync(join(root, 'one', name, 'manifest.json'), '')
  await t.rejects(create(fresh, at('one')), refusal, 'and so do damaged ones')
})

await t.test('of two clusters that start on a new location at once, one fails', async t => {
  await create(fresh, at('other'))
  const overwrite = async (): Promise<void> => {
    cpSync(join(root, 'other/location.json'), join(root, 'race/location.json'))
  }
  await t.rejects(create(old, hooked('race', overwrite, 'plan.json')), { code: 'LocationMismatch' })
  t.same((await client.pd.getGcStatus()).barriers, [])
})

await t.test('a location of release 0.3.0 is continued, with its barriers', async t => {
  const owner = `backup-${createHash('sha256').update(join(root, 'released')).digest('hex').slice(0, 12)}`
  const first = await create(old, at('released'))
  await t.rejects(create(old, hooked('released', fail), { isIncremental: true }), { code: 'DiskFull' })
  await client.pd.dropGcBarrier((await client.pd.getGcStatus()).barriers[0]!.owner)
  rmSync(join(root, 'released/location.json'))
  for (const suffix of ['', '-hold'])
    await client.pd.setGcBarrier({ owner: owner + suffix, ts: BigInt(first.ts!) as Ts, ttlMs: 600_000, reason: '' })
  const second = await create(old, at('released'), { isIncremental: true, ...held })
  t.match(second, { base: first.name, isResumed: true })
  t.same(
    (await client.pd.getGcStatus()).barriers.map(({ ts }) => String(ts)),
    [second.ts],
  )
})

await t.test('each location has its own GC hold', async t => {
  const servers = [await S3Server.start(), await S3Server.start()]
  t.teardown(() => {
    for (const server of servers) server.close()
  })
  const buckets = await Promise.all(
    servers.map(({ environment }) => openStorage('s3://backups/karst', { environment, retryMs: 60_000 })),
  )
  const made = [
    await create(old, buckets[0]!, held),
    await create(old, buckets[1]!, held),
    await create(old, at('disk'), held),
  ]
  cpSync(join(root, 'disk'), join(root, 'copy'), { recursive: true })
  made.push(await create(old, at('copy'), held))
  rmSync(join(root, 'disk'), { recursive: true })
  made.push(await create(old, at('disk'), held))
  t.same(
    await holds(),
    made.map(({ ts }) => ts),
    'two servers, a copy, and another disk at the same path',
  )
})

await t.test('the hold stays at the newest finished backup until the next manifest is written', async t => {
  const first = await create(old, at('hold'), held)
  await t.rejects(create(old, hooked('hold', fail), held), { code: 'DiskFull' })
  t.same(await holds(), [first.ts])
  const second = await create(old, at('hold'), held)
  t.same(await holds(), [second.ts])
})

await t.test('a resumed backup copies again what was damaged meanwhile', async t => {
  await t.rejects(create(old, hooked('resumed', fail)), { code: 'DiskFull' })
  const path = join(
    root,
    'resumed',
    readdirSync(join(root, 'resumed'), { recursive: true })
      .map(String)
      .find(name => name.endsWith('.gz'))!,
  )
  writeFileSync(
    path,
    readFileSync(path).map(byte => byte ^ 1),
  )
  t.match(await create(old, at('resumed')), { isResumed: true })
  t.same(await verifyChain(await chainOf(at('resumed'), undefined), work), [])
})

await t.test('an incremental backup reads large values a page at a time', async t => {
  const valueBytes = 1 << 20
  await create(old, at('large'))
  for (let index = 0; index < 6; index++)
    await client.transact(txn => {
      txn.put(`large${index}`, Buffer.alloc(valueBytes, index))
    })
  let moved = 0
  let stepMax = 0
  const onProgress: CreateOptions['onProgress'] = ({ bytes }) => {
    ;[moved, stepMax] = [bytes, Math.max(stepMax, bytes - moved)]
  }
  t.match(await create(old, at('large'), { isIncremental: true, onProgress }), { rows: 6 })
  t.ok(stepMax > valueBytes && stepMax < limits.responseBytesMax + valueBytes, `${stepMax} bytes at once`)
})

await t.test('a location with backups of two clusters is restored only by name', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await create(old, at('mixed'))
  const { name } = await create(old, at('mixed'), { isIncremental: true })
  const empty = await create(fresh, at('empty'))
  cpSync(join(root, 'empty', empty.name), join(root, 'mixed', empty.name), { recursive: true })
  await t.rejects(restore(target, at('mixed')), {
    code: 'LocationMismatch',
    message: new RegExp(`backups of 2 clusters.*${name} of cluster`),
  })
  await restore(target, at('mixed'), name)
  t.equal(await checksumOf(target), await checksumOf(old))
})

await t.test('a restore says when it passes over an incomplete backup', async t => {
  await create(fresh, at('unfinished'))
  await t.rejects(create(fresh, hooked('unfinished', fail)), { code: 'DiskFull' })
  t.match(await restore(fresh, at('unfinished')), { warnings: [/the newer backup \S+ is incomplete/] })
})
