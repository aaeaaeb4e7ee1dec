/** Backups in buckets with the policies, storage classes and quirks of AWS, MinIO and Google Cloud Storage. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import t from 'tap'
import { chainOf, listBackups, manifestPath, nameOf } from '../../src/backup/catalog.js'
import { createContinuous, stopTask, taskStatus } from '../../src/backup/continuous.js'
import { createBackup } from '../../src/backup/create.js'
import { BackupFolder } from '../../src/backup/format.js'
import { readLogs, summarizeLog } from '../../src/backup/points/intervals.js'
import { writePiece, sectionFolder } from '../../src/backup/pieces.js'
import { prune } from '../../src/backup/prune.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { verifyLocation } from '../../src/backup/verify.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { metaFileOf, metaPathsOf } from '../../src/logbackup/format/continuous.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { sharedKarst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'
import { at, backUp } from './memory-location.js'
import { accessKeyOf, bucket, errorReply, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
useSteadyClock()
const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
const source = await startCluster({ stores: 1, dataDir: join(t.testdir(), 'source'), storeConfig })
t.teardown(() => source.close())
const put = (key: string): Promise<unknown> => source.client().transact(txn => txn.put(key, 'value'))
await put('first')

let s3: S3Server
t.beforeEach(async () => {
  s3 = await S3Server.start()
})
t.afterEach(async () => {
  await onCluster(source, async ({ pd }) => {
    const { task } = await pd.controlLogBackup({})
    if (task !== undefined) await pd.controlLogBackup({ action: 'stop', revision: task.revision })
  })
  s3.close()
})

const work = { concurrency: 2, bytesPerSecond: 0 }
const options = { ...work, isIncremental: false, holdMs: 60_000, karstVersion: 'test', usesNodeCredentials: false }
const open = (prefix = 'karst', variables = {}): Promise<BackupStorage> =>
  openStorage(`s3://${bucket}/${prefix}`, { environment: { ...s3.environment, ...variables }, retryMs: patienceMs })
const startLog = (storage: BackupStorage) => onCluster(source, link => createContinuous(link, storage, options))
const statuses = async (storage: BackupStorage): Promise<string[]> =>
  (await listBackups(storage, 'quickly')).map(({ status, isArchived }) => (isArchived ? 'archived' : status))

await t.test('a backup and a log work under a policy that denies every put without If-None-Match', async t => {
  s3.requiresCondition = true
  const storage = await open()
  t.same((await startLog(storage)).warnings, [])
  await put('logged')
  t.match(await onCluster(source, stopTask), { isComplete: true })
  t.match(await verifyLocation(storage, undefined, work), { logs: [{ files: 2 }], failures: { length: 0 } })
  const unconditional = s3.seen.filter(({ action, request }) => action === 'put' && !request.headers['if-none-match'])
  t.equal(unconditional.length, 1, 'a process uploads one file twice, however many clients it opens')
})

await t.test('under that policy a repeated write succeeds, and a replacement names the policy', async t => {
  s3.requiresCondition = true
  const one = Buffer.from('one')
  const two = Buffer.from('two')
  for (const storage of [await open('plain'), new EncryptedStorage(await open('encrypted'), randomBytes(32))]) {
    s3.requiresCondition = true
    await storage.write('file', one)
    await storage.write('file', one)
    await t.rejects(storage.write('file', two), { code: 'StorageRefused', message: /does not allow replacing it/ })
    s3.requiresCondition = false
    await storage.write('file', two)
    t.same(await storage.read('file'), two, 'until the policy is removed')
  }
})

await t.test('a log whose reads are denied says so, and goes on without a gap with new credentials', async t => {
  const { log } = await startLog(await open())
  for (const [status, code] of [
    [403, 'AccessDenied'],
    [400, 'ExpiredToken'],
  ] as const) {
    s3.fault = ({ request }, usual) => (accessKeyOf(request) === 'test-key' ? errorReply(status, code) : usual)
    await put(code)
    const problems = await waitFor(`the problem ${code}`, patienceMs, async () => {
      const text = (await onCluster(source, link => taskStatus(link.pd))).problems.join()
      return text.includes(code) || text.includes('is not the location') ? text : undefined
    })
    t.match(problems, new RegExp(`HTTP ${status} ${code}.*create LOCATION --continuous\` with new credentials`))
    t.notMatch(problems, /stop the task/)
  }
  const storage = await open('karst', { AWS_ACCESS_KEY_ID: 'new-key' })
  t.match(await startLog(storage), { log, warnings: { length: 0 } })
  const logs = await readLogs(storage, await listBackups(storage))
  t.match(await summarizeLog(logs[0]!), { status: 'restorable', intervals: { length: 1 } })
})

await t.test('archived data shows in list and status, and a restore refuses before it marks its target', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  const storage = await open()
  await startLog(storage)
  await put('after the base')
  const now = await onCluster(source, ({ pd }) => pd.tso(1))
  await waitFor('the log', patienceMs, async () => {
    const { task } = await onCluster(source, ({ pd }) => pd.controlLogBackup({ wantedTs: now }))
    return task!.storedTs >= now || undefined
  })
  Object.assign(process.env, s3.environment)
  t.teardown(isolateProcess)
  const karst = sharedKarst(t)
  const status = () => karst(['backup', 'status', '--pd', source.pdAddresses.join()])
  const list = () => karst(['backup', 'list', `s3://${bucket}/karst`])
  const restore = (...flags: string[]) =>
    karst(['backup', 'restore', `s3://${bucket}/karst`, '--pd', target.pdAddresses.join(), ...flags])
  // By default, a lifecycle rule leaves small objects such as the manifest where they are.
  s3.isArchived = key => key.endsWith('.sst')
  t.match(await status(), { code: 1, out: /is archived/ })
  t.match(await list(), { out: /\d +archived[^]*\d +damaged/ })
  const { name } = (await chainOf(storage, undefined))[0]!.folder
  for (const flags of [[], [name], ['--to', 'latest'], ['--keyspace', 'DEFAULT', '--as', 'copy']]) {
    t.match(await restore(...flags), { code: 1, err: /\.sst: it is archived/ }, flags.join(' '))
    t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined)
  }
  s3.isArchived = key => key.endsWith('.log')
  t.match(await status(), { code: 1, out: /\.log: it is archived/ })
  t.match(await list(), { out: /\d +complete[^]*\d +damaged[^]*\.log: it is archived/ })
  t.match(await restore('--to', 'latest'), { code: 1, err: /\.log: it is archived/ })
  t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined)
  // The listing shows the same class while S3 has a restored copy.
  Object.assign(s3, { isArchived: () => false, classOf: () => 'DEEP_ARCHIVE' })
  t.same(await statuses(storage), ['complete'])
  t.match(await restore('--to', 'latest'), { code: 0 })
  t.equal(await checksumOf(target), await checksumOf(source))
})

await t.test('a backup counts as archived with its base, with one section, and in an archive tier', async t => {
  const storage = new EncryptedStorage(await open(), randomBytes(32))
  await backUp(storage, 1, null)
  await backUp(storage, 2, null, 1)
  await backUp(storage, 3, null)
  const large = new BackupFolder(storage, nameOf(at(3)))
  const file = await sectionFolder(large, 0).writeData('put', [{ key: Buffer.from('x\0\0\0k'), value: Buffer.of(1) }])
  const { manifest } = (await chainOf(storage, large.name))[0]!
  await large.writeDocument(manifestPath, { ...manifest, files: [], pieces: [await writePiece(large, 0, [file])] })
  const dataReads = (): string[] =>
    s3.seen
      .splice(0)
      .flatMap(({ key, request }) => (key.endsWith('.gz') && request.method !== 'PUT' ? request.method! : []))
  t.same([await statuses(storage), dataReads()], [['complete', 'complete', 'complete'], []])

  s3.isArchived = key => key.endsWith('.gz') && !key.includes(nameOf(at(2)))
  t.same(await statuses(storage), ['archived', 'archived', 'archived'])
  dataReads()
  s3.classOf = () => 'INTELLIGENT_TIERING'
  t.same(await statuses(storage), ['archived', 'archived', 'archived'])
  t.same(new Set(dataReads()), new Set(['HEAD']), 'a read would move an object to a more expensive tier')
  Object.assign(s3, { isArchived: () => false, modified: new Date() })
  t.same([await statuses(storage), dataReads()], [['complete', 'complete', 'complete'], []])
})

await t.test('create and prune go on in a bucket that archives data at once', async t => {
  s3.isArchived = key => key.endsWith('.sst')
  const storage = await open()
  const names: string[] = []
  for (const isIncremental of [false, false, true])
    names.push((await onCluster(source, link => createBackup(link, storage, { ...options, isIncremental }))).name)
  t.match(await prune(storage, { keepMs: 1, isDryRun: false }), { backups: [names[0]], warnings: { length: 0 } })
  t.same(await statuses(storage), ['archived', 'archived'])
})

await t.test('a pruned backup is gone, although the server still lists its folder', async t => {
  s3.listsDeletedFolders = true
  const storage = await open()
  for (const second of [1, 2, 100]) await backUp(storage, second, null)
  await storage.write('log-20190101-000000-000/data/a.log', Buffer.of(1))
  await storage.delete(['log-20190101-000000-000/data/a.log'])
  const pruning = { keepMs: 1_000, isDryRun: false }
  t.same((await prune(storage, pruning)).backups, [nameOf(at(1)), nameOf(at(2))])
  for (const one of [storage, await open()]) {
    t.same(await one.folders(), [nameOf(at(100))])
    t.match(await prune(one, pruning), { backups: { length: 0 }, logs: { length: 0 }, files: 0 })
    await t.rejects(chainOf(one, nameOf(at(1))), { code: 'NoBackup' })
  }
})

await t.test('a prefix that leaves no room for the longest name of a log is read, and refused for writing', async t => {
  const timestamps = { minTs: tsZero, maxTs: tsZero, earlierMaxTs: tsZero, checkpointTs: tsZero }
  const hashes = { hash: '0'.repeat(16), previousHash: '0'.repeat(16) }
  const meta = metaFileOf({ ...timestamps, ...hashes, storeId: Number.MAX_SAFE_INTEGER, sequence: 9_999_999_999 })
  await (await open('p'.repeat(831))).write(`log-${nameOf(at(0))}/${metaPathsOf(meta)[0]}`, Buffer.of(1))
  s3.objects.clear()
  for (const prefix of ['é'.repeat(416), 'p'.repeat(900)]) {
    const storage = await open(prefix)
    const refusal = { code: 'InvalidLocation', message: /the prefix has \d+ bytes, and at most 832/ }
    await t.rejects(startLog(storage), refusal)
    await t.rejects(
      onCluster(source, link => createBackup(link, storage, options)),
      refusal,
    )
    t.same([s3.objects.size, (await onCluster(source, link => taskStatus(link.pd))).task], [0, undefined])
  }
  s3.objects.set(`${'p'.repeat(900)}/old`, Buffer.of(1))
  t.same(await (await open('p'.repeat(900))).read('old'), Buffer.of(1))
})

await t.test('a bucket may have any name that a store accepts, and a mistyped URL is no directory', async t => {
  const openAt = (location: string) => openStorage(location, { environment: s3.environment, retryMs: patienceMs })
  for (const name of ['my_backups', 'Old.Bucket']) {
    await t.rejects((await openAt(`s3://${name}/karst`)).folders(), /NoSuchBucket/)
    t.match(s3.seen.at(-1)?.request.url, `/${name}/?`)
  }
  for (const location of ['s3:/backups/karst', 's3:backups', 's3://key:secret@backups', 's3://../karst'])
    await t.rejects(openAt(location), { code: 'InvalidLocation' }, location)
})

await t.test("deleting a missing object is no error, despite Google Cloud Storage's 404", async t => {
  const storage = await open()
  await storage.write('there', Buffer.of(1))
  s3.fault = ({ action, key }, usual) => {
    if (action === 'deleteMany') return errorReply(400, 'NotImplemented')
    return s3.objects.has(key) ? usual : errorReply(404, 'NoSuchKey')
  }
  await storage.delete(['gone', 'there'])
  t.equal(s3.objects.size, 0)
  s3.fault = () => errorReply(404, 'NoSuchBucket')
  await t.rejects(storage.delete(['gone']), /NoSuchBucket/)
})
