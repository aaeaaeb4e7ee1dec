/** A store's folder under each change of its encryption settings, and with keys that are wrong or missing. */
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { loadConfig } from '../../../src/config/load.js'
import type { EncryptionSettings } from '../../../src/config/encryption-fields.js'
import { nodeSchema } from '../../../src/config/node-schema.js'
import { pdSchema } from '../../../src/config/pd-schema.js'
import { storeSchema } from '../../../src/config/store-schema.js'
import { logIndex, regionId, term } from '../../../src/common/ids.js'
import { KeyRing } from '../../../src/engine/key-ring.js'
import { openNativeRaftLog, type NativeRaftLog } from '../../../src/engine/native-raft-log.js'
import { Rewrite } from '../../../src/security/encryption/rewrite.js'
import { storeStorages } from '../../../src/backup/external/store-storages.js'
import { redactFields } from '../../../src/runtime/process/redaction.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { durable, entry, flushed, key, temporaryFolder } from '../../engine/helpers.js'
import { groupsOf } from '../../engine/log-files.js'
import { testRing } from '../../engine/test-keys.js'
import { addRow, encrypted, filesIn, filesWith, newKeyFile, openFolder, rewrite, rowMarker, rowsIn } from './kit.js'

const { path: root, remove } = temporaryFolder()
t.teardown(remove)
const first = newKeyFile(join(root, 'first.key'))
const second = newKeyFile(join(root, 'second.key'))

async function withRow(folder: string, settings?: EncryptionSettings): Promise<number> {
  const storage = await openFolder(folder, settings)
  await addRow(storage)
  const rows = rowsIn(storage)
  await storage.close()
  return rows
}

await t.test('encryption is turned on, its keys are rotated, and it is turned off', async t => {
  const folder = join(root, 'turned')
  await withRow(folder)
  let storage = await openFolder(folder, encrypted(first))
  await addRow(storage)
  const before = await storage.encryption!.run({ action: 'status' })
  t.ok(before.plaintextBytes > 0 && before.keys[0]!.bytes > 0 && filesWith(folder, rowMarker).length > 0)
  t.match(await rewrite(storage), { plaintextBytes: 0, keys: { length: 1 }, rewrite: { state: 'done' } })
  t.same(filesWith(folder, rowMarker), [])
  t.equal(statSync(join(folder, 'KEYS.json')).mode & 0o777, 0o600)

  t.match((await storage.encryption!.run({ action: 'rotate' })).keys, [{ isCurrent: false }, { isCurrent: true }])
  await addRow(storage)
  await storage.encryption!.follow(encrypted(second, { previousMasterKey: first }))
  await addRow(storage)
  t.match(await storage.encryption!.run({ action: 'status' }), {
    masterKey: /second\.key/,
    keys: { length: 3 },
    problem: null,
  })
  await storage.encryption!.follow(encrypted({ type: 'file', path: join(root, 'absent.key') }))
  t.match(await storage.encryption!.run({ action: 'status' }), {
    masterKey: /second\.key/,
    problem: /absent\.key is not the master key yet/,
  })
  t.match((await rewrite(storage)).keys, { length: 1, 0: { isCurrent: true } })
  await storage.close()

  const moved = join(root, 'moved')
  renameSync(folder, moved)
  t.equal(await withRow(moved, encrypted(first, { method: 'aes128-ctr', previousMasterKey: second })), 5)
  storage = await openFolder(moved, encrypted(undefined, { method: 'plaintext', previousMasterKey: first }))
  await t.rejects(storage.encryption!.run({ action: 'rotate' }), /encryption is off/)
  t.match((await storage.encryption!.run({ action: 'status' })).keys.at(-1), { method: 'aes128-ctr', isCurrent: false })
  t.match(await rewrite(storage), { masterKey: null, keys: { length: 0 }, rewrite: { state: 'done' } })
  await storage.close()
  t.equal(await withRow(moved), 6)
  t.notOk(existsSync(join(moved, 'KEYS.json')))
})

await t.test('a wrong or missing key stops the start with its own message, and changes no data', async t => {
  const folder = join(root, 'refused')
  const other = join(root, 'other')
  const keysPath = join(folder, 'KEYS.json')
  await withRow(other, encrypted(first))
  await withRow(folder, encrypted(first))
  const outdated = readFileSync(keysPath)
  await withRow(folder, encrypted(first, { method: 'aes192-ctr' }))
  const current = readFileSync(keysPath, 'utf8')
  const data = (): unknown => [...filesIn(folder)].filter(([name]) => name !== 'LOCK')
  const refuses = async (settings: EncryptionSettings | undefined, message: RegExp): Promise<void> => {
    const before = data()
    await t.rejects(openFolder(folder, settings), { code: 'encryptionKey', message })
    t.same(data(), before)
  }
  await refuses(undefined, /need their master key, and none is set\. They were sealed by the file .*first\.key/)
  await refuses(encrypted(second), /second\.key does not open them: it is the wrong key/)
  await refuses(encrypted({ type: 'file', path: join(root, 'absent') }), /cannot be read \(ENOENT/)
  writeFileSync(join(root, 'short.key'), 'abcd\n')
  for (const path of [join(root, 'short.key'), root])
    await refuses(
      encrypted({ type: 'file', path }, { previousMasterKey: first }),
      /cannot be the master key: .* 64 hex digits/,
    )
  writeFileSync(keysPath, current.replace(/"iv": "./, '"iv": "!'))
  await refuses(encrypted(first), /fails its checksum/)
  writeFileSync(keysPath, outdated)
  await refuses(encrypted(first), /data key \w+ is missing for .*outdated or from another folder/)
  copyFileSync(join(other, 'KEYS.json'), keysPath)
  await refuses(encrypted(first), /data key \w+ is missing/)
  rmSync(keysPath)
  for (const settings of [undefined, encrypted(first)])
    await refuses(settings, /KEYS\.json with the data keys is missing/)
  writeFileSync(keysPath, current)
  cpSync(folder, `${folder}-copy`, { recursive: true })
  for (const one of [folder, `${folder}-copy`]) t.equal(await withRow(one, encrypted(first)), 3)

  const fresh = join(root, 'fresh')
  await t.rejects(openFolder(fresh, encrypted({ type: 'file', path: join(root, 'absent') })), { code: 'encryptionKey' })
  t.equal(await withRow(fresh, encrypted(first)), 1, 'a failed first start leaves a usable folder')
})

await t.test('data keys rotate by their age, and those without data are dropped', async t => {
  const storage = await openFolder(join(root, 'aging'), encrypted(first, { rotationMs: 1 }))
  const events: string[] = []
  storage.encryption!.start((_level, event) => events.push(event))
  await waitFor('a dropped key', patienceMs, () => events.includes('encryption.data-keys-dropped') || undefined)
  t.ok(events.filter(event => event === 'encryption.data-key-rotated').length > 1)
  await storage.close()
})

await t.test('a rewrite keeps to its rate, and can be stopped', async t => {
  const storage = await openFolder(join(root, 'paced'), encrypted(first))
  storage.engine.write(new BatchWriter().put(Cf.Default, key('large'), new Uint8Array(200_000)).finish())
  await flushed(storage.engine)
  await storage.encryption!.run({ action: 'rotate' })
  await storage.encryption!.run({ action: 'rewrite', bytesPerSecond: 1_000 })
  t.match(await storage.encryption!.run({ action: 'stop' }), { rewrite: { state: 'stopped' }, keys: { length: 2 } })
  const startedMs = performance.now()
  const { bytes } = (await rewrite(storage, 500_000)).rewrite
  t.ok(bytes > 200_000 && performance.now() - startedMs > (0.95 * bytes) / 500, `${bytes} bytes`)
  await storage.close()
  t.equal(await withRow(join(root, 'paced'), encrypted(first)), 1, 'a log without records opens after its rewrite')
})

await t.test('a rewrite leaves no spare or recycled segment with records under an old key', async t => {
  const folder = join(root, 'spares')
  const storage = await openFolder(folder, encrypted(first))
  const { raftLog, encryption } = storage
  const oldId = Buffer.from((await encryption!.run({ action: 'status' })).keys[0]!.id, 'hex').reverse()
  const withOldKey = (): string[] =>
    [...filesIn(join(folder, 'raft'))].filter(([, bytes]) => bytes.includes(oldId)).map(([name]) => name)
  for (let index = 1; index <= 50; index++) {
    if (index === 31) await encryption!.run({ action: 'rotate' })
    await durable(raftLog, batch => batch.entries(regionId(1), [entry(index, 1, 'x'.repeat(2_000))]))
  }
  await durable(raftLog, batch => batch.compact(regionId(1), logIndex(49), term(1)))
  await waitFor('the old key to be in spares only', patienceMs, async () => {
    await durable(raftLog, () => {})
    return (raftLog as NativeRaftLog).bytesByKey().size === 1 || undefined
  })
  t.match(withOldKey().join(' '), /^spare-\S+( spare-\S+)*$/)
  t.match(await rewrite(storage), { keys: { length: 1 }, rewrite: { state: 'done' } })
  await storage.close()
  t.same(withOldKey(), [])
})

await t.test('a rewrite fails before it could fill the disk of the Raft log', async t => {
  const raft = join(root, 'tight')
  const ring = new KeyRing()
  const log = openNativeRaftLog({ dir: raft, keys: ring })
  const { appendedBytes } = log.space
  const ports = { ring, log, db: raft, raft, freeBytesIn: () => 150 << 20, dropUnusedKeys: () => Promise.resolve() }
  const running = new Rewrite({ ...ports, inTurn: run => run() }, 1 << 30)
  await running.ended
  t.match(running.report, { state: 'failed', detail: /copying the Raft log needs 168820736 free bytes/ })
  t.equal(log.space.appendedBytes, appendedBytes)
  await log.close()
})

await t.test('a Raft log that cannot be read is awaited, and is not reported as progress', async t => {
  const raft = join(root, 'unreadable')
  const ring = testRing(2, 1)
  const log = openNativeRaftLog({ dir: raft, keys: ring })
  await durable(log, batch => batch.entries(regionId(1), [entry(1, 1, 'v'.repeat(10_000))]))
  const { file, offset } = groupsOf(raft).find(({ bytes }) => bytes > 10_000)!
  writeFileSync(join(raft, file), readFileSync(join(raft, file)).fill(0, offset + 500, offset + 600), { flag: 'r+' })
  ring.use(2)
  const db = join(root, 'no-tables')
  mkdirSync(db)
  const ports = { ring, log, db, raft, freeBytesIn: () => Infinity, dropUnusedKeys: () => Promise.resolve() }
  const running = new Rewrite({ ...ports, inTurn: run => run() }, 1 << 30)
  const hasPassed = (): true | undefined => running.report.detail !== '' || running.report.bytes > 100_000 || undefined
  await waitFor('the first pass', patienceMs, hasPassed)
  t.same(running.report, { state: 'running', bytes: 0, detail: 'waiting for the Raft log to be truncated' })
  await durable(log, batch => batch.compact(regionId(1), logIndex(1), term(1)))
  await running.ended
  t.equal(running.report.state, 'done')
  await log.close()
})

await t.test('the report names old snapshot files, a master key that was removed too early, and damage', async t => {
  const folder = join(root, 'reported')
  const storage = await openFolder(folder, encrypted(first))
  await addRow(storage)
  mkdirSync(join(folder, 'snapshots'))
  writeFileSync(join(folder, 'snapshots', 'old'), rowMarker)
  t.match(await rewrite(storage), { plaintextBytes: rowMarker.length, problem: /snapshots has plaintext/ })
  await storage.encryption!.follow(encrypted(undefined))
  t.match((await storage.encryption!.run({ action: 'status' })).problem, /the next start needs the file .*first\.key/)
  const [name, bytes] = [...filesIn(join(folder, 'db'))].find(([one]) => one.endsWith('.sst'))!
  writeFileSync(join(folder, 'db', name), bytes.fill(bytes[36]! ^ 1, 36, 37))
  await storage.encryption!.run({ action: 'rotate' })
  t.match(await rewrite(storage), { keys: { length: 2 }, damagedBytes: bytes.length })
  await storage.close()
})

await t.test("a download is encrypted on the store's disk", async t => {
  const [folder, { signal }] = [join(root, 'downloading'), new AbortController()]
  const storage = await openFolder(folder, encrypted(first))
  writeFileSync(join(root, 'a.sst'), rowMarker)
  const settings = { allowedLocations: [], usesNodeCredentials: false, ownFiles: [] }
  const external = await storeStorages(settings, folder, () => [], storage.encryption!.ring).open({
    kind: 'directory',
    path: root,
  })
  const path = join(folder, 'db', '1.download')
  t.equal(await external.download('a.sst', path, { signal, bytesMax: 100 }), rowMarker.length)
  t.equal(storage.encryption!.ring!.decryptFile(readFileSync(path), path).toString(), rowMarker)
  await storage.close()
  t.same(filesWith(folder, rowMarker), [])
})

await t.test('settings that would protect nothing, or that karst lacks, are refused', async t => {
  const file = { 'master-key.type': 'file', 'master-key.path': '/k' }
  const kms = { 'master-key.type': 'kms', 'master-key.key-id': 'k' }
  for (const schema of [storeSchema, pdSchema, nodeSchema]) {
    const load = (keys: Readonly<Record<string, string>>, more = {}): ReturnType<typeof loadConfig> =>
      loadConfig(schema, {
        flags: {},
        keys: {
          ...Object.fromEntries(Object.entries(keys).map(([name, value]) => [`security.encryption.${name}`, value])),
          ...more,
        },
      })
    for (const [keys, message] of [
      [{ 'data-encryption-method': 'aes128-ctr' }, /needs a master key/],
      [{ ...file, 'data-encryption-method': 'sm4-ctr' }, /must be one of .*aes256-ctr, not "sm4-ctr"/],
      [{ 'master-key.type': 'file' }, /needs .*master-key\.path/],
      [{ 'previous-master-key.type': 'kms' }, /needs .*previous-master-key\.key-id/],
      [{ 'master-key.path': '/k' }, /type is plaintext/],
      [{ ...kms, 'master-key.vendor': 'gcp' }, /supports only AWS KMS/],
      [{ ...kms, 'master-key.endpoint': 'http://user:hidden@host' }, /endpoint must be/],
      [{ ...kms, 'master-key.aws.secret-access-key': 'hidden' }, /credential chain/],
    ] as const) {
      const mistakes = JSON.stringify(load(keys))
      t.ok(
        message.test(mistakes.replaceAll('\\', '')) && !mistakes.includes('hidden'),
        `${schema.program}: ${message.source}`,
      )
    }
    const isRedacted = (loaded: ReturnType<typeof loadConfig>): unknown =>
      loaded.ok && loaded.values.all()['security.redact-info-log']
    const on = { ...file, 'data-encryption-method': 'aes256-ctr' }
    t.same([load(file), load(on), load(on, { 'security.redact-info-log': 'off' })].map(isRedacted), [
      false,
      true,
      false,
    ])
  }
})

await t.test('redaction removes each form in which an event shows a key or a value', async t => {
  for (const [reason, left] of [
    [
      'transaction 7 is still active; it has locked "a" b" (primary "c")',
      'transaction 7 is still active; it has locked ?)',
    ],
    ["x'6162' is not in region 4, whose keys are [x'', x'ff')", '? is not in region 4, whose keys are [?, ?)'],
    ['not a lock record: 50', 'not a lock record: ?'],
    ['the raw value of key 7200000061 is malformed', 'the raw value of key ? is malformed'],
    ['no value in CF default for 6100000000000000f8 at 5', 'no value in CF default for ? at 5'],
    ['Locked key=user/1 primary=0x00ff ttl=3', 'Locked key=? primary=? ttl=3'],
    ['Corruption: bad row: 6A6B', 'Corruption: bad row: ?'],
    ['the KMS key 1234abcd-12ab does not open', 'the KMS key 1234abcd-12ab does not open'],
    ['data key 00a1b2c3d4e5 is missing for db/000012.sst', 'data key 00a1b2c3d4e5 is missing for db/000012.sst'],
  ])
    t.same(redactFields('any.event', { reason, region: 4 }), { reason: left, region: 4 })
  t.same(redactFields('pd.http-change', { path: '/pd/api/v1/region/key/a?start=b', body: '{}', key: '61' }), {
    path: '/pd/api/v1/region/key/?',
    body: '?',
    key: '?',
  })
})
