/** Backups of several sections, with real rows. A knob makes a section two regions. */
import {
  copyFileSync,
  cpSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { abandonRestore } from '../../src/backup/abandon.js'
import { chainOf, listBackups } from '../../src/backup/catalog.js'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { createContinuous, stopTask } from '../../src/backup/continuous.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import { findChange } from '../../src/backup/foreign-changes.js'
import { BackupFolder, type Plan } from '../../src/backup/format.js'
import { prune } from '../../src/backup/prune.js'
import { restoreBackup, type Restored, type RestoreOptions } from '../../src/backup/restore.js'
import { restorePoint } from '../../src/backup/restore-point.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { verifyLocation } from '../../src/backup/verify.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import type { Knobs } from '../../src/common/knobs.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'
import { bucket, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
useSteadyClock()
const root = t.testdir()
const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
const source = await startCluster({ stores: 1, dataDir: join(root, 'source'), storeConfig })
const target = await startCluster({ stores: 1, dataDir: join(root, 'target') })
t.teardown(() => Promise.all([source.close(), target.close()]))
const client = source.client()
const work = { concurrency: 2, bytesPerSecond: 0 }
const at = (name: string): DirectoryStorage => new DirectoryStorage(join(root, name))
const knobs: Knobs = { of: ({ name, usual }) => (name === 'backup.section.regions' ? 2 : usual) }

const inSections = <T>(cluster: Cluster, run: (link: ClusterLink) => Promise<T>): Promise<T> =>
  onCluster(cluster, link => {
    Object.assign(link.env, { knobs })
    return run(link)
  })
const create = (storage: BackupStorage, options: Partial<CreateOptions> = {}): Promise<Created> =>
  inSections(source, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', ...options }),
  )
const restore = (storage: BackupStorage, options: Partial<RestoreOptions> = {}): Promise<Restored> =>
  onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: true, ...options }))
const piecesIn = async (storage: BackupStorage): Promise<(number | undefined)[]> =>
  (await chainOf(storage, undefined)).map(({ manifest }) => manifest.pieces?.length)

async function emptyTarget(): Promise<void> {
  const { name, clusterId, ts } = newest
  await onCluster(target, async link => {
    const state = new RestoreState(link)
    if ((await state.read()) === undefined)
      await state.claim({ clusterId: clusterId!, ts: ts!, name, location: '', firstTs: '1' })
    await abandonRestore(link, at('chain'), { ...work, isForced: true })
  })
}

function abortAfter(count: number): Pick<CreateOptions, 'signal' | 'onProgress' | 'concurrency'> {
  const controller = new AbortController()
  const onProgress: CreateOptions['onProgress'] = ({ done }) => {
    if (done >= count) controller.abort()
  }
  return { concurrency: 1, signal: controller.signal, onProgress }
}

const split = (wireKeys: readonly string[]): Promise<void> =>
  onCluster(source, async link => {
    for (const key of wireKeys.map(text => encodeBytes(utf8(text)))) {
      await link.call('SplitRegion', 'write', key, context => ({ context, keys: [key] }))
      await waitFor('PD to learn of the split', patienceMs, async () => {
        const routes = await link.pd.scanRegions(new Uint8Array(), new Uint8Array(), 0)
        return routes.some(({ region }) => Buffer.from(key).equals(region.startKey)) &&
          routes.some(({ region }) => Buffer.from(key).equals(region.endKey))
          ? true
          : undefined
      })
    }
  })

// Both kinds of rows cross the end of a section, and the last piece has two keyspaces.
await client.transact(txn => {
  for (const letter of 'abcdefgh') for (const size of [1, 300]) txn.put(`${letter}${size}`, letter.repeat(size))
})
await source.client({ keyspace: 7 }).transact(txn => txn.put('other', 'keyspace'))
await client.raw.batchPut([...'abc'].map(letter => [letter, 'raw'] as const))
await split(['r\0\0\0b', 'r\0\0\0c', ...[...'bcdef'].map(letter => `x\0\0\0${letter}`)])
const full = await create(at('chain'))
await client.transact(txn => {
  txn.put('a1', 'changed')
  txn.delete('d1')
  txn.put('z', 'added')
})
const newest = await create(at('chain'), { isIncremental: true })
const expected = await checksumOf(source)

await t.test('a chain is listed, verified and restored', async t => {
  t.teardown(emptyTarget)
  t.strictSame(await piecesIn(at('chain')), [4, 4])
  t.has(
    [full, newest],
    [20, 6].map(rows => ({ rows, warnings: { length: 0 } })),
  )
  t.has(await verifyLocation(at('chain'), undefined, work), { files: 10 + 6, failures: { length: 0 } })
  t.match(await karst(['backup', 'list', join(root, 'chain')]), { out: /complete.*\n16 data files of large backups/ })
  t.has(await restore(at('chain')), { keys: 20, warnings: { length: 0 } })
  t.equal(await checksumOf(target), expected)
})

await t.test('an encrypted backup, and one in S3', async t => {
  const s3 = await S3Server.start()
  t.teardown(() => s3.close())
  const inS3 = await openStorage(`s3://${bucket}/large`, { environment: s3.environment, retryMs: patienceMs })
  for (const storage of [new EncryptedStorage(at('encrypted'), new Uint8Array(32)), inS3]) {
    await create(storage)
    t.strictSame(await piecesIn(storage), [4])
    t.has(await listBackups(storage, 'quickly'), [{ status: 'complete' }])
    await restore(storage)
    t.equal(await checksumOf(target), expected)
    await emptyTarget()
  }
})

await t.test('a bad piece or a lost data file is damage, and a restore changes nothing', async t => {
  const folder = join(root, 'damaged', full.name)
  const { pieces } = (await chainOf(at('chain'), full.name))[0]!.manifest
  const pieceAt = (section: number): string => join(folder, 'pieces', `${pieces![section]!.sha256}.json`)
  const copyChain = (): void => {
    rmSync(join(root, 'damaged'), { recursive: true, force: true })
    cpSync(join(root, 'chain'), join(root, 'damaged'), { recursive: true })
  }
  const cases: readonly (readonly [string, string, (path: string) => void, string, string])[] = [
    ['a missing piece', 'pieces', rmSync, 'FileMissing', 'damaged'],
    ['a truncated piece', 'pieces', path => truncateSync(path, 100), 'ChecksumMismatch', 'damaged'],
    ['a swapped piece', 'pieces', path => copyFileSync(pieceAt(3), path), 'ChecksumMismatch', ''],
    [
      'a changed piece',
      'pieces',
      path => writeFileSync(path, readFileSync(path, 'utf8').replace(/"rows":\d/, '"rows":9')),
      'ChecksumMismatch',
      'complete',
    ],
    ['a missing data file', 'data/2', rmSync, 'FileMissing', 'complete'],
  ]
  for (const [what, name, change, code, quickStatus] of cases) {
    copyChain()
    const message = name === 'pieces' ? pieceAt(2) : join(folder, name, readdirSync(join(folder, name))[0]!)
    change(message)
    const storage = at('damaged')
    await t.rejects(restore(storage), { code, message }, what)
    t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined)
    t.match((await verifyLocation(storage, undefined, work)).failures, [{ problems: [{ code, message }] }])
    t.match(await listBackups(storage), [{ status: 'damaged', problem: message }, { status: 'damaged' }])
    // Two pieces may have the same size.
    if (quickStatus !== '') t.equal((await listBackups(storage, 'quickly'))[0]!.status, quickStatus)
    await t.rejects(create(storage, { isIncremental: true }), { code: 'BaseUnusable' })
  }
  t.match(await checksumOf(target), /^0 rows/)

  t.teardown(emptyTarget)
  copyChain()
  rmSync(pieceAt(0))
  await restore(at('damaged'))
  t.equal(await checksumOf(target), expected, "a chain does not need a piece that has only its base's raw rows")
})

await t.test('prune keeps a backup while a newer one lacks a file, and then deletes all of it', async t => {
  const storage = at('pruned')
  const older = await create(storage)
  const data = join(root, 'pruned', (await create(storage)).name, 'data/2')
  const options = { keepMs: 0, isDryRun: false, nowMs: Infinity }
  cpSync(data, join(root, 'away'), { recursive: true })
  rmSync(data, { recursive: true })
  t.has(await prune(storage, options), { files: 0 })
  cpSync(join(root, 'away'), data, { recursive: true })
  t.has(await prune(storage, options), { backups: [older.name] })
  t.has(await listBackups(storage), [{ status: 'complete' }])
})

await t.test('a resumed restore writes only what is left, and finds rows of a client between two pieces', async t => {
  t.teardown(emptyTarget)
  await t.rejects(restore(at('chain'), abortAfter(4)), { name: 'AbortError' })
  let last = { done: 0, total: 0 }
  const onProgress: RestoreOptions['onProgress'] = ({ done, total }) => {
    last = { done, total }
  }
  t.has(await restore(at('chain'), { onProgress }), { isResumed: true })
  t.strictSame(last, { done: 13 - 4, total: 13 - 4 })
  t.equal(await checksumOf(target), expected)
  await emptyTarget()
  await t.rejects(restore(at('chain'), abortAfter(4)), { name: 'AbortError' })
  await pastClosure(() => target.client().transact(txn => txn.put('c', 'before the first key of a piece')))
  await t.rejects(restore(at('chain')), { code: 'TargetMismatch', message: /key 7800000063 is not from the backup/ })
})

await t.test('the check for changes after a point covers every section', async t => {
  const found = await inSections(source, link => findChange(link, BigInt(newest.ts!) as Ts, undefined, work))
  t.strictSame(found, { change: undefined, keys: 17 })
})

await t.test('a resumed backup', async t => {
  const interrupted = async (name: string): Promise<string> => {
    const storage = at(name)
    const write: BackupStorage['write'] = (path, bytes) =>
      path.endsWith('manifest.json') ? Promise.reject(new Error('killed')) : storage.write(path, bytes)
    await t.rejects(create(Object.assign(at(name), { write })), { message: 'killed' })
    return (await listBackups(storage))[0]!.name
  }
  /** @returns the sections in which it has copied a range */
  const resume = async (name: string): Promise<string[]> => {
    const sections: string[] = []
    const write: BackupStorage['write'] = (path, bytes) => {
      if (path.includes('/parts/')) sections.push(path.split('/')[2]!)
      return at(name).write(path, bytes)
    }
    t.has(await create(Object.assign(at(name), { write })), { isResumed: true, rows: 20 })
    await restore(at(name))
    t.equal(await checksumOf(target), expected)
    await emptyTarget()
    return sections.sort()
  }
  const name = await interrupted('resumed')
  rmSync(join(root, 'resumed', name, 'data/2'), { recursive: true })
  t.strictSame(await resume('resumed'), ['2', '2'], 'copies again only the ranges that have lost files')

  const folder = new BackupFolder(at('released'), await interrupted('released'))
  const { sections: _sections, ...plan } = (await folder.readDocument<Plan>('plan.json'))!
  await folder.writeDocument('plan.json', plan)
  await resume('released')
  t.strictSame(await piecesIn(at('released')), [4], 'divides a plan of release 0.6.0 into sections')

  await interrupted('split')
  await split(['x\0\0\0g'])
  t.strictSame(await resume('split'), ['3', '3'], 'copies again only the region that was split')
})

await t.test('a backup fails if a finished section loses its files, and the next run copies them again', async t => {
  let written = 0
  const write: BackupStorage['write'] = async (path, bytes) => {
    await at('lost').write(path, bytes)
    const [name, folder] = path.split('/')
    if (folder === 'pieces' && ++written === 4) rmSync(join(root, 'lost', name!, 'data/2'), { recursive: true })
  }
  await t.rejects(create(Object.assign(at('lost'), { write })), { code: 'FileMissing', message: /data\/2\// })
  t.has(await listBackups(at('lost')), [{ status: 'incomplete' }])
  t.has(await create(at('lost')), { isResumed: true })
  t.has(await listBackups(at('lost')), [{ status: 'complete', rows: 20 }])
})

await t.test('regions that split while a backup runs are copied once', async t => {
  t.teardown(emptyTarget)
  let splitting: Promise<void> | undefined
  // The sections have their ranges by the time of the first record.
  const write: BackupStorage['write'] = async (path, bytes) => {
    if (path.includes('/parts/')) await (splitting ??= split(['x\0\0\0d2', 'x\0\0\0h2']))
    await at('splitting').write(path, bytes)
  }
  t.has(await create(Object.assign(at('splitting'), { write }), { concurrency: 1 }), { rows: 20 })
  await restore(at('splitting'))
  t.equal(await checksumOf(target), expected)
})

await t.test('as the bases of a log', async t => {
  const storage = at('logged')
  const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', usesNodeCredentials: false }
  const newBase = (): Promise<Created> => inSections(source, link => createContinuous(link, storage, options))
  const restoreLatest = async (): Promise<string> => {
    const { name } = await onCluster(target, link =>
      restorePoint(link, storage, { ...work, withMetadata: true, to: 'latest' }),
    )
    t.equal(await checksumOf(target), await checksumOf(source))
    await emptyTarget()
    return name
  }
  const older = await newBase()
  await client.transact(txn => txn.put('b1', 'between the bases'))
  const newer = await newBase()
  await client.transact(txn => {
    txn.put('h1', 'after both')
    txn.delete('e300')
  })
  const status = (): ReturnType<typeof karst> => karst(['backup', 'status', '--pd', source.pdAddresses.join()])
  const pieces = join(root, 'logged', newer.name, 'pieces')
  const piece = join(pieces, readdirSync(pieces)[0]!)
  const data = readdirSync(join(root, 'logged', newer.name), { recursive: true, encoding: 'utf8' })
    .map(path => join(root, 'logged', newer.name, path))
    .find(path => path.endsWith('.sst'))!
  renameSync(data, join(root, 'data'))
  t.match(await status(), { code: 1, out: `the newest base cannot be restored: ${data} is missing` })
  renameSync(join(root, 'data'), data)
  t.match(await status(), { code: 0 })
  renameSync(piece, join(root, 'piece'))
  t.match(await status(), { code: 1, out: `the newest base cannot be restored: ${piece} is missing` })
  await onCluster(source, stopTask)
  t.has(await prune(storage, { keepMs: 0, isDryRun: false, nowMs: Infinity }), { backups: { length: 0 } })
  t.equal(await restoreLatest(), older.name, 'a point is restored from the older base while the newer lacks a piece')
  renameSync(join(root, 'piece'), piece)
  t.has(await prune(storage, { keepMs: 0, isDryRun: false, nowMs: Infinity }), { backups: [older.name] })
  t.equal(await restoreLatest(), newer.name)
})
