/** `karst backup --key-file`. */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { startCluster } from '../../src/server/cluster.js'
import { readKeyFile } from '../../src/server/encryption/master-key.js'
import { karst } from '../cli/kit.js'
import { filesIn, filesWith, newKeyFile } from '../server/encryption/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'

useSteadyClock()
const root = t.testdir()
const [location, keyFile, otherFile] = [join(root, 'backups'), join(root, 'backup.key'), join(root, 'other.key')]
for (const path of [keyFile, otherFile]) newKeyFile(path)
const source = await startCluster({ stores: 1, dataDir: join(root, 'source') })
const target = await startCluster({ stores: 1 })
t.teardown(() => Promise.all([source.close(), target.close()]))
const marker = 'a marked key'
const storage = new EncryptedStorage(new DirectoryStorage(location), await readKeyFile(keyFile))

async function backup(...args: string[]): Promise<{ code?: string; message?: string; warnings?: string[] }> {
  const run = await karst(['backup', args[0]!, location, ...args.slice(1), '--json'])
  const result = JSON.parse(run.out) as { error?: object }
  return result.error ?? result
}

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
    [...filesIn(location)].filter(([, bytes]) => bytes.toString('latin1', 0, 8) !== 'KARSTBK1'),
    [],
  )
  t.same(filesWith(location, marker), [])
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
  const [path, intact, plain] = [
    join(location, second),
    readFileSync(join(location, second)),
    await storage.read(second),
  ]
  const flipped = [0, 10, 20, 40, intact.length - 1].map(at => Buffer.from(intact).fill(intact[at]! ^ 1, at, at + 1))
  for (const bytes of [...flipped, intact.subarray(0, 12), intact.subarray(0, 30), intact.subarray(0, -1), plain!]) {
    writeFileSync(path, bytes)
    await t.rejects(storage.read(second), { name: 'BackupError' })
  }
  copyFileSync(join(location, first), path)
  t.match(await backup('verify', '--key-file', keyFile), { code: 'ChecksumMismatch', message: /exchanged/ })
})
