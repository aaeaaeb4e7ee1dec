/** The keys of an open folder are lost in each way that an operator can lose them, and the advice then saves the data. */
import { execSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { chmodSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { open, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import type { EncryptionSettings } from '../../../src/config/encryption-fields.js'
import type { StoreStorage } from '../../../src/datadir/storage.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { addRow, encrypted, newKeyFile, openFolder, rewrite, rowsIn } from './kit.js'

const sha256sum = (path: string): string => createHash('sha256').update(readFileSync(path)).digest('hex').slice(0, 16)

async function openWithRow(t: Test) {
  const { path: root, remove } = temporaryFolder()
  t.teardown(remove)
  const folder = join(root, 'data')
  const keyPath = join(root, 'master.key')
  const settings = encrypted(newKeyFile(keyPath))
  const storage: StoreStorage = await openFolder(folder, settings)
  await addRow(storage)
  const encryption = storage.encryption!
  const problem = async (): Promise<string | null> => (await encryption.run({ action: 'status' })).problem
  const rowsAfterRestart = async (next: EncryptionSettings = settings): Promise<number> => {
    await storage.close()
    const again = await openFolder(folder, next)
    const rows = rowsIn(again)
    await again.close()
    return rows
  }
  return { folder, keyPath, settings, encryption, problem, rowsAfterRestart }
}

t.test(
  'an overwritten key file is reported with both fingerprints, and without the advice the folder is lost',
  async t => {
    const { keyPath, encryption, problem, rowsAfterRestart } = await openWithRow(t)
    const used = sha256sum(keyPath)
    t.has(await encryption.run({ action: 'status' }), { masterKeyFingerprint: used, problem: null })
    newKeyFile(keyPath)
    t.match(await problem(), new RegExp(`in use, ${used}, is no longer in .*holds the key ${sha256sum(keyPath)}`))
    await encryption.run({ action: 'rotate' })
    t.ok(encryption.findings.keyLoss, 'a new data key does not help')
    await t.rejects(rowsAfterRestart(), { code: 'encryptionKey', message: new RegExp(`Its fingerprint is ${used}`) })
  },
)

t.test('a key that others can read is not reported as gone', async t => {
  const { keyPath, problem } = await openWithRow(t)
  chmodSync(keyPath, 0o644)
  const text = await problem()
  t.match(text, /the next start will refuse the master key: .*chmod 600/)
  t.notMatch(text, /no longer in/)
  chmodSync(keyPath, 0o600)
  t.equal(await problem(), null)
})

t.test('resealing saves the data', async t => {
  const { keyPath, encryption, rowsAfterRestart } = await openWithRow(t)
  newKeyFile(keyPath)
  t.has(await encryption.run({ action: 'reseal' }), { masterKeyFingerprint: sha256sum(keyPath), problem: null })
  t.equal(await rowsAfterRestart(), 1)
})

t.test('a deleted, empty or mangled key file needs a key before resealing succeeds', async t => {
  const { keyPath, encryption, problem, rowsAfterRestart } = await openWithRow(t)
  for (const text of [undefined, '', 'not a key\n']) {
    if (text === undefined) rmSync(keyPath)
    else writeFileSync(keyPath, text)
    t.match(await problem(), /is no longer in/)
    await t.rejects(encryption.run({ action: 'reseal' }), /Do not stop this process.*openssl rand -hex 32/)
    newKeyFile(keyPath)
    t.has(await encryption.run({ action: 'reseal' }), { problem: null })
  }
  t.equal(await rowsAfterRestart(), 1)
})

t.test('the command that a failed reseal advises does not overwrite a file that may still hold the key', async t => {
  const { keyPath, encryption, rowsAfterRestart } = await openWithRow(t)
  const mangled = `${readFileSync(keyPath, 'utf8')}\n`
  writeFileSync(keyPath, mangled)
  const advice = await encryption.run({ action: 'reseal' }).then(() => '', String)
  const follow = (): unknown => execSync(/`(\(.*\))`/.exec(advice)![1]!, { stdio: 'ignore' })
  t.throws(follow)
  t.equal(readFileSync(keyPath, 'utf8'), mangled)
  renameSync(keyPath, `${keyPath}.old`)
  follow()
  t.has(await encryption.run({ action: 'reseal' }), { problem: null })
  t.equal(await rowsAfterRestart(), 1)
})

t.test('a new key seals nothing until its file is durable', async t => {
  const { keyPath, encryption, rowsAfterRestart } = await openWithRow(t)
  const old = readFileSync(keyPath)
  const handle = await open(keyPath)
  await handle.close()
  const failure = Object.assign(new Error('i/o error'), { code: 'EIO' })
  const { restore } = t.capture(Object.getPrototypeOf(handle) as FileHandle, 'sync', () => Promise.reject(failure))
  newKeyFile(keyPath)
  await t.rejects(encryption.run({ action: 'reseal' }), /cannot be synced/)
  restore()
  // As after a power failure.
  writeFileSync(keyPath, old)
  t.equal(await rowsAfterRestart(), 1)
})

t.test('the key may come back, or be set as the previous one', async t => {
  const { keyPath, settings, encryption, problem, rowsAfterRestart } = await openWithRow(t)
  const moved = `${keyPath}.old`
  renameSync(keyPath, moved)
  t.match(await problem(), /cannot be read/)
  renameSync(moved, keyPath)
  t.equal(await problem(), null)
  renameSync(keyPath, moved)
  const next = { ...settings, previousMasterKey: { type: 'file', path: moved } } as const
  await encryption.follow(next)
  t.has(encryption.findings, { keyLoss: undefined })
  t.match(encryption.findings.rotationFailure, /is not the master key yet/)
  newKeyFile(keyPath)
  t.has(await encryption.run({ action: 'rotate' }), { masterKeyFingerprint: sha256sum(keyPath), problem: null })
  t.equal(await rowsAfterRestart(), 1)
})

t.test('a deleted or outdated KEYS.json is reported and written again', async t => {
  const { folder, encryption, problem, rowsAfterRestart } = await openWithRow(t)
  const path = join(folder, 'KEYS.json')
  const outdated = readFileSync(path)
  t.has(await encryption.run({ action: 'rotate' }), { problem: null })
  writeFileSync(path, outdated)
  t.match(await problem(), /KEYS.json, which holds the data keys, was overwritten/)
  rmSync(path)
  t.match(await problem(), /was deleted/)
  t.has(await encryption.run({ action: 'reseal' }), { problem: null })
  t.equal(await rowsAfterRestart(), 1)
})

t.test('plaintext from before encryption is found without a command, until it is rewritten', async t => {
  const { path: root, remove } = temporaryFolder()
  t.teardown(remove)
  const folder = join(root, 'data')
  let storage = await openFolder(folder)
  await addRow(storage)
  t.has(storage.encryption!.findings, { isOn: false, plaintextBytes: 0 })
  await storage.close()
  const settings = encrypted(newKeyFile(join(root, 'master.key')))
  storage = await openFolder(folder, settings)
  await storage.encryption!.follow(settings)
  t.ok(storage.encryption!.findings.plaintextBytes > 0)
  await rewrite(storage)
  t.has(storage.encryption!.findings, { isOn: true, plaintextBytes: 0 })
  await storage.close()
})
