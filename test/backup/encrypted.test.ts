/** `karst backup --key-file`. */
import { createHash } from 'node:crypto'
import { copyFileSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { EncryptedStorage, FileSealer, isEncryptedFile } from '../../src/backup/storage/encrypted.js'
import { startCluster } from '../../src/server/cluster.js'
import { readKeyFile } from '../../src/security/encryption/master-key.js'
import { sharedKarst } from '../cli/kit.js'
import { filesIn, filesWith, newKeyFile } from '../security/encryption/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'

useSteadyClock()
const karst = sharedKarst(t)
const root = t.testdir()
const location = join(root, 'backups')
const keyFile = join(root, 'backup.key')
const otherFile = join(root, 'other.key')
for (const path of [keyFile, otherFile]) newKeyFile(path)
const source = await startCluster({
  stores: 1,
  dataDir: join(root, 'source'),
  storeConfig: { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' },
})
const target = await startCluster({ stores: 1 })
t.teardown(() => Promise.all([source.close(), target.close()]))
const marker = 'a marked key'
const storage = new EncryptedStorage(new DirectoryStorage(location), await readKeyFile(keyFile))

interface Result {
  readonly code?: string
  readonly warnings?: string[]
  readonly log?: string
  readonly files?: number
}

const backup = (...args: string[]): Promise<Result> => backupAt(location, ...args)

async function backupAt(place: string, ...args: string[]): Promise<Result> {
  const run = await karst(['backup', args[0]!, place, ...args.slice(1), '--json'])
  const result = JSON.parse(run.out) as { error?: object }
  return result.error ?? result
}

await t.test('an encrypted location', async t => {
  await t.test('a backup and an incremental one are encrypted, and are restored with the key', async t => {
    await source.client().raw.put(marker, 'value')
    t.same((await backup('create', '--pd', source.pdAddresses[0]!, '--key-file', keyFile, '--hold', '1h')).warnings, [])
    await source.client().transact(txn => Promise.resolve(txn.put(marker, 'later')))
    const work = {
      concurrency: 1,
      bytesPerSecond: 0,
      onProgress: () => {},
      holdMs: 0,
      karstVersion: 'test',
      isDirect: false,
    }
    await onCluster(source, link => createBackup(link, storage, { ...work, isIncremental: true }))
    t.same(
      [...filesIn(location)].filter(([, bytes]) => !isEncryptedFile(bytes)),
      [],
    )
    t.same(filesWith(location, marker), [])
    const sha256 = (bytes: Buffer | string): string => createHash('sha256').update(bytes).digest('hex')
    const dataFiles = [...filesIn(location).keys()].filter(name => name.endsWith('.gz'))
    t.ok(dataFiles.length >= 2)
    for (const name of dataFiles) t.notMatch(name, sha256((await storage.read(name))!), 'a name is no hash of the rows')
    const { sha256: checksum, ...document } = JSON.parse(
      readFileSync(join(location, 'location.json'), 'utf8'),
    ) as Record<string, unknown>
    t.same([document['version'], checksum], [3, sha256(JSON.stringify(document))], 'older releases see a newer format')
    t.same((await backup('restore', '--pd', target.pdAddresses[0]!, '--key-file', keyFile)).warnings, [])
    t.equal(await checksumOf(target), await checksumOf(source))
  })

  await t.test('a command without the key, or with another, says so and writes nothing', async t => {
    const before = filesIn(location)
    t.match(await backup('list'), { code: 'WrongKey', message: /is encrypted: give .*--key-file/ })
    t.match(await backup('create', '--pd', source.pdAddresses[0]!), { code: 'WrongKey' })
    t.match(await backup('create', '--pd', source.pdAddresses[0]!, '--key-file', otherFile), {
      message: /with another key/,
    })
    t.same(filesIn(location), before)
  })

  await t.test('a changed, cut, exchanged or unencrypted file is detected', async t => {
    const [first, second] = [...filesIn(location).keys()].filter(name => name.endsWith('manifest.json')) as [
      string,
      string,
    ]
    const path = join(location, second)
    const intact = readFileSync(join(location, second))
    const plain = await storage.read(second)
    const flipped = [0, 10, 20, 40, intact.length - 1].map(at => Buffer.from(intact).fill(intact[at]! ^ 1, at, at + 1))
    for (const bytes of [...flipped, intact.subarray(0, 12), intact.subarray(0, 30), intact.subarray(0, -1), plain!]) {
      writeFileSync(path, bytes)
      await t.rejects(storage.read(second), { code: 'ChecksumMismatch' })
    }
    copyFileSync(join(location, first), path)
    t.match(await backup('verify', '--key-file', keyFile), { code: 'ChecksumMismatch', message: /exchanged/ })
  })
})

await t.test('a continuous backup is encrypted, and is listed, verified, restored and pruned with the key', async t => {
  const place = join(root, 'continuous')
  const keyed = (...args: string[]) => backupAt(place, ...args, '--key-file', keyFile)
  const pd = ['--pd', source.pdAddresses[0]!]
  const put = (key: string): Promise<unknown> => source.client().transact(txn => Promise.resolve(txn.put(key, marker)))
  const { log, warnings } = await keyed('create', '--continuous', ...pd)
  t.same(warnings, [])
  await put(`${marker} 1`)
  for (const key of [[], ['--key-file', otherFile]])
    t.match(await backupAt(place, 'create', '--continuous', ...pd, ...key), { code: 'WrongKey' })
  t.equal((await keyed('create', '--continuous', ...pd)).log, log)
  const status = (...key: string[]) => karst(['backup', 'status', ...pd, ...key])
  t.match(await status(), { code: 0, out: /files were not checked: .*--key-file/ })
  t.match(await status('--key-file', otherFile), { code: 0, out: /files were not checked: .*another key/ })
  t.match(await status('--key-file', keyFile), { code: 0, out: /its newest base is from \S+\n$/ })
  const newestFile = [...filesIn(place).keys()]
    .filter(name => /^\d.*\/data\//.test(name))
    .sort()
    .at(-1)!
  renameSync(join(place, newestFile), join(root, 'aside'))
  t.match(await status('--key-file', keyFile), { code: 1, out: /the newest base cannot be restored: .* is missing/ })
  renameSync(join(root, 'aside'), join(place, newestFile))
  await put(`${marker} 2`)
  t.equal((await karst(['backup', 'stop', ...pd])).code, 0)
  const plain = [...filesIn(place)].filter(([, bytes]) => !isEncryptedFile(bytes))
  t.same(
    plain.map(([name]) => name).filter(name => !name.endsWith('.token')),
    [],
  )

  t.match(await keyed('list'), { logs: [{ name: log, status: 'restorable' }] })
  t.match(await keyed('verify'), { logs: [{ name: log }] })
  t.match(await backupAt(place, 'prune', '--keep', '1ms', '--yes', '--key-file', otherFile), { code: 'WrongKey' })
  const before = filesIn(place).size
  t.match(await keyed('prune', '--keep', '1ms', '--yes'), { backups: { length: 1 } })
  t.ok(filesIn(place).size < before)
  const later = await startCluster({ stores: 1 })
  t.teardown(() => later.close())
  t.match(await keyed('restore', '--to', 'latest', '--pd', later.pdAddresses[0]!), { changes: 1 })
  t.equal(await checksumOf(later), await checksumOf(source))

  const path = `${log!}/data/${readdirSync(join(place, log!, 'data'), { recursive: true, encoding: 'utf8' })
    .sort()
    .at(-1)!}`
  const key = await readKeyFile(keyFile)
  const { encryption } = new EncryptedStorage(new DirectoryStorage(place), key)
  const sealer = new FileSealer(encryption.logKeyOf(log!))
  const files = [...filesIn(place)]
  const opened = await Promise.all(files.map(async ([name, bytes]) => (await sealer.open(name, bytes)) !== undefined))
  t.same(
    opened,
    files.map(([name]) => name.startsWith(log!)),
    "the stores' key opens their log and nothing else",
  )
  const intact = readFileSync(join(place, path))
  writeFileSync(join(place, path), intact.fill(intact[40]! ^ 1, 40, 41))
  t.match(await keyed('verify'), { code: 'ChecksumMismatch', message: path })
})

await t.test('an encrypted cluster begins a plaintext location only if that is asked for', async t => {
  const cluster = await startCluster({
    stores: 1,
    dataDir: join(root, 'encrypted'),
    storeConfig: {
      'security.encryption.data-encryption-method': 'aes256-ctr',
      'security.encryption.master-key.type': 'file',
      'security.encryption.master-key.path': otherFile,
    },
  })
  t.teardown(() => cluster.close())
  const pd = ['--pd', cluster.pdAddresses[0]!]
  const create = (name: string, ...args: string[]) => backupAt(join(root, name), 'create', ...pd, ...args)
  for (const flags of [[], ['--continuous']])
    t.match(await create('open', ...flags), { code: 'WrongKey', message: /the cluster is encrypted.*--plaintext/ })
  t.notOk(existsSync(join(root, 'open')), 'nothing was written')
  t.same((await create('sealed', '--key-file', keyFile)).warnings, [])
  t.same((await create('open', '--plaintext')).warnings, [])
  rmSync(join(root, 'open', 'location.json'))
  t.match((await create('open', '--continuous')).warnings, [/the cluster is encrypted, but this backup is plaintext/])
  t.match(await karst(['backup', 'status', ...pd]), {
    code: 0,
    out: /! the cluster is encrypted, but this log is plaintext/,
  })
})
