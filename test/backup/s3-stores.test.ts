/**
 * Stores that use S3 for a client: with the documented permissions, and over a link that is slower than the command's
 * time limit.
 */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { listBackups } from '../../src/backup/catalog.js'
import { createContinuous, stopTask } from '../../src/backup/continuous.js'
import { createBackup } from '../../src/backup/create.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { verifyLocation } from '../../src/backup/verify.js'
import { withLink } from '../../src/cli/backup/link.js'
import { hasSibling } from '../../src/gateway/import/backup-files.js'
import { startCluster } from '../../src/server/cluster.js'
import { storeStorages } from '../../src/backup/external/store-storages.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'
import { documentedPermissions } from './s3-permissions.js'
import { bucket, errorReply, isolateProcess, S3Server, type Seen } from './s3-server.js'

isolateProcess()
useSteadyClock()
const root = t.testdir()
const s3 = await S3Server.start()
t.teardown(() => {
  s3.close()
})
const { signal } = new AbortController()

await t.test("s3:GetObject is enough to tell BR's raw files from its transactional ones", async t => {
  const unset = { prefix: '', region: '', sessionToken: '', storageClass: '', sse: '', sseKmsKeyId: '', acl: '' }
  const location = {
    ...unset,
    bucket,
    endpoint: s3.endpoint,
    isPathStyle: true,
    accessKey: 'store-key',
    secretAccessKey: 's3cret',
  }
  const settings = { allowedLocations: [], usesNodeCredentials: false, ownFiles: [] }
  const storage = await storeStorages(settings, undefined, () => []).open({ ...location, kind: 's3' })
  t.teardown(() => {
    storage.close()
    Object.assign(s3, { permissions: undefined, fault: undefined })
  })
  for (const name of ['raw_default.sst', 'txn_default.sst', 'txn_write.sst']) s3.objects.set(name, randomBytes(9))
  const isTxn = (stem: string): Promise<boolean> =>
    hasSibling(storage, `${stem}_default.sst`, `${stem}_write.sst`, signal)
  const { stores } = documentedPermissions('tidb/br.md', 'restore')
  t.same(stores, ['s3:GetObject'])
  for (const allowed of [[...stores, 's3:ListBucket'], stores]) {
    s3.permissions = { 'store-key': allowed }
    t.same([await isTxn('raw'), await isTxn('txn')], [false, true])
  }
  s3.isArchived = key => key === 'txn_write.sst'
  await t.rejects(isTxn('txn'), /txn_write.sst: it is archived/)
  s3.isArchived = () => false
  const denials = [errorReply(403, 'AccessDenied')]
  s3.fault = (_seen, usual) => denials.pop() ?? usual
  t.equal(await isTxn('txn'), true, 'a passing denial does not make a file raw')
  denials.push(errorReply(403, 'SignatureDoesNotMatch'))
  await t.rejects(isTxn('txn'), { code: 'denied' })
  s3.permissions = {}
  await t.rejects(isTxn('txn'), { code: 'denied', message: /txn_default.sst/ })
})

await t.test('karst backup', async t => {
  const source = await startCluster({ stores: 1, dataDir: join(root, 'source') })
  const target = await startCluster({ stores: 1, dataDir: join(root, 'target') })
  t.teardown(() => Promise.all([source.close(), target.close()]))
  await source.client().transact(txn => {
    for (let at = 0; at < 100; at++) txn.put(`key${at}`, randomBytes(10_000))
  })
  const storage = await openStorage(`s3://${bucket}`, { environment: s3.environment, retryMs: patienceMs })
  const work = { concurrency: 2, bytesPerSecond: 0 }
  const options = { ...work, isIncremental: false, holdMs: 60_000, karstVersion: 'test' }
  const isOfStore = ({ request }: Seen): boolean => request.headers.via !== undefined
  const enforce = (task: string): void => {
    const { command, stores } = documentedPermissions('operate/backup.md', task)
    s3.permissions = { 'test-key': command }
    s3.fault = (seen, usual) =>
      isOfStore(seen) && !stores.includes(seen.action === 'put' ? 's3:PutObject' : 's3:GetObject')
        ? errorReply(403, 'AccessDenied')
        : usual
  }
  // The file of 1 MB takes longer than this limit in each direction.
  const timeout = 5_000
  s3.pace = bytes => sleep(Math.floor(bytes / 180))

  enforce('create')
  t.hasStrict(await withLink({ pd: source.pdAddresses, timeout }, link => createBackup(link, storage, options)), {
    rows: 100,
  })
  enforce('restore')
  await withLink({ pd: target.pdAddresses, timeout }, link =>
    restoreBackup(link, storage, { ...work, withMetadata: false }),
  )
  t.equal(await checksumOf(target), await checksumOf(source))
  t.same(
    s3.seen
      .filter(({ key }) => (s3.objects.get(key)?.length ?? 0) > 900_000)
      .map(seen => [seen.action, isOfStore(seen)]),
    [
      ['put', true],
      ['get', true],
    ],
    'the stores have transferred the file, once in each direction',
  )

  // A command that goes away cancels its transfers.
  s3.pace = undefined
  s3.permissions = undefined
  let isClosed = false
  await onCluster(source, async link => {
    s3.fault = ({ key }, usual, response) => {
      if (!key.endsWith('.sst')) return usual
      response.on('close', () => (isClosed = true))
      return link.close()
    }
    await t.rejects(createBackup(link, storage, options))
  })
  await waitFor('the store to cancel its upload', 10_000, () => isClosed || undefined)
})

await t.test('the stores write a log with the documented permissions, which hide that a file is missing', async t => {
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
  const source = await startCluster({ stores: 1, dataDir: join(root, 'logged'), storeConfig })
  t.teardown(() => source.close())
  t.same(documentedPermissions('operate/backup.md', 'create').stores, ['s3:GetObject', 's3:PutObject'])
  s3.permissions = undefined
  s3.fault = ({ request, action, key }, usual) =>
    request.headers.via !== undefined && action !== 'put' && !s3.objects.has(key)
      ? errorReply(403, 'AccessDenied')
      : usual
  const storage = await openStorage(`s3://${bucket}/logged`, { environment: s3.environment, retryMs: patienceMs })
  const work = { concurrency: 2, bytesPerSecond: 0 }
  const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', usesNodeCredentials: false }
  const { log } = await onCluster(source, link => createContinuous(link, storage, options))
  await source.client().transact(txn => txn.put('k', 'v'))
  t.match(await onCluster(source, stopTask), { isComplete: true })
  t.match(await verifyLocation(storage, undefined, work), {
    summary: { log },
    logs: [{ name: log, files: 2 }],
    failures: { length: 0 },
  })
})

await t.test('an encrypted log works in a bucket that replaces nothing, although responses are lost', async t => {
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
  const source = await startCluster({ stores: 1, dataDir: join(root, 'locked'), storeConfig })
  t.teardown(() => {
    Object.assign(s3, { isLocked: () => false, isArchived: () => false })
    return source.close()
  })
  s3.permissions = undefined
  s3.isLocked = () => true
  s3.fault = ({ action, key, body }, usual, response) => {
    if (action !== 'put') return usual
    const status = { log: 400, meta: 405, json: 409 }[key.split('.').at(-1)!] ?? 403
    if (s3.objects.has(key)) return usual.status === 200 ? usual : errorReply(status, 'Immutable')
    s3.store(key, body)
    // After this error, a store has only the plaintext to compare.
    return /\.(log|meta)$/.test(key) ? errorReply(404, 'Unknown') : void response.destroy()
  }
  const plain = await openStorage(`s3://${bucket}/locked`, { environment: s3.environment, retryMs: patienceMs })
  const storage = new EncryptedStorage(plain, randomBytes(32))
  const work = { concurrency: 2, bytesPerSecond: 0 }
  const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', usesNodeCredentials: false }
  const { name } = await onCluster(source, link => createContinuous(link, storage, options))
  await source.client().transact(txn => txn.put('k', 'v'))
  s3.isArchived = key => key.endsWith('/location.json') && s3.versions.get(key) === 1
  s3.isLocked = key => !key.endsWith('/location.json')
  await onCluster(source, link => createContinuous(link, storage, options))
  t.match(await onCluster(source, stopTask), { isComplete: true, isWriteOnce: true })
  t.match(await verifyLocation(storage, undefined, work), { logs: [{ files: 2 }], failures: { length: 0 } })
  t.same(
    [...s3.versions].filter(([key, versions]) => key.startsWith('locked/') && versions > 1),
    [['locked/location.json', 2]],
  )
  s3.isArchived = key => key.includes(`/${name}/`)
  t.match(await listBackups(storage), [{ isArchived: true, problem: /Restore it in S3 first/ }, { status: 'complete' }])
})

await t.test("status checks the newest base on S3 with the log's credentials, and says when it cannot", async t => {
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
  const source = await startCluster({ stores: 1, dataDir: join(root, 'checked'), storeConfig })
  t.teardown(() => source.close())
  Object.assign(s3, { permissions: undefined, fault: undefined })
  await source.client().transact(txn => txn.put('k', 'v'))
  const storage = await openStorage(`s3://${bucket}/checked`, { environment: s3.environment, retryMs: patienceMs })
  const work = { concurrency: 2, bytesPerSecond: 0 }
  const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', usesNodeCredentials: false }
  const { name } = await onCluster(source, link => createContinuous(link, storage, options))
  const status = (...flags: string[]) => karst(['backup', 'status', '--pd', source.pdAddresses.join(), ...flags])
  t.match(await status(), { code: 0, out: /its newest base is from \S+\n$/ })

  s3.fault = ({ action }, usual) => (action === 'list' ? errorReply(403, 'AccessDenied') : usual)
  t.match(await status(), { code: 0, out: /the base's files were not checked: .*AccessDenied/ })
  s3.fault = undefined
  for (const part of ['.sst', '']) {
    for (const key of s3.objects.keys())
      if (key.startsWith(`checked/${name}/`) && key.endsWith(part)) s3.objects.delete(key)
    const { code, out } = await status('--json')
    t.equal(code, 1)
    t.match(JSON.parse(out), {
      task: { baseTs: null, baseDamage: new RegExp(`${name}/.*${part || 'manifest'}.* is missing`) },
    })
  }
})
