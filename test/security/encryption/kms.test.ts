/** A master key in AWS KMS. `KARST_TEST_MOTO=moto_server npm test -- encryption/kms` runs it against moto 5.2.7. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  CreateAliasCommand,
  CreateKeyCommand,
  DisableKeyCommand,
  EnableKeyCommand,
  KMSClient,
  UpdateAliasCommand,
} from '@aws-sdk/client-kms'
import t from 'tap'
import type { KmsKey } from '../../../src/config/encryption-fields.js'
import { generateKey } from '../../../src/security/encryption/kms.js'
import { isolateProcess } from '../../backup/s3-server.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { addRow, encrypted, filesIn, newKeyFile, openFolder, rewrite, rowsIn } from './kit.js'
import { startKms } from './kms-server.js'

isolateProcess()
process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
process.env['AWS_ACCESS_KEY_ID'] = 'test'
process.env['AWS_SECRET_ACCESS_KEY'] = 'test'
process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true'
const { path: root, remove } = temporaryFolder()
const kms = await startKms()
const place = { region: 'us-east-1', endpoint: kms.endpoint }
const client = new KMSClient(place)
t.teardown(() => {
  client.destroy()
  kms.close()
  remove()
})

const newKey = async (): Promise<KmsKey> => ({
  type: 'kms',
  keyId: (await client.send(new CreateKeyCommand({}))).KeyMetadata!.KeyId!,
  ...place,
})
const first = await newKey()
const second = await newKey()
const folder = join(root, 'data')

await t.test('one folder under KMS keys', async t => {
  await t.test('an outage at the first start leaves a usable folder, and a running node needs no KMS', async t => {
    kms.isDown = true
    await t.rejects(openFolder(folder, encrypted(first)), { code: 'encryptionKey', message: /KMS is unreachable/ })
    kms.isDown = false
    const storage = await openFolder(folder, encrypted(first))
    kms.isDown = true
    await addRow(storage)
    await storage.encryption!.run({ action: 'rotate' })
    await storage.encryption!.follow(encrypted(first))
    t.match(await rewrite(storage), { keys: { length: 1 }, problem: null, rewrite: { state: 'done' } })
    await storage.encryption!.follow(encrypted(second, { previousMasterKey: first }))
    t.match(await storage.encryption!.run({ action: 'status' }), {
      masterKey: first.keyId,
      problem: /KMS is unreachable/,
    })
    await storage.close()
    kms.isDown = false
  })

  await t.test('a wrong key, a disabled key and an outage each stop the start with their own message', async t => {
    const data = (): unknown => [...filesIn(folder)].filter(([name]) => name !== 'LOCK')
    const before = data()
    const refuses = (key: KmsKey, message: RegExp): Promise<unknown> =>
      t.rejects(openFolder(folder, encrypted(key)), { code: 'encryptionKey', message })
    await refuses(second, /it is the wrong key/)
    await client.send(new DisableKeyCommand({ KeyId: first.keyId }))
    await refuses(first, /the key is disabled in KMS/)
    await client.send(new EnableKeyCommand({ KeyId: first.keyId }))
    kms.isDown = true
    await refuses(first, /KMS is unreachable/)
    kms.isDown = false
    t.same(data(), before)
  })

  await t.test('the master key moves between KMS keys and a file, at a start and while running', async t => {
    const file = newKeyFile(join(root, 'master.key'))
    for (const [previousMasterKey, masterKey, reloaded] of [
      [first, second, file],
      [file, first, second],
      [undefined, second, second],
    ] as const) {
      const storage = await openFolder(folder, encrypted(masterKey, { previousMasterKey }))
      await storage.encryption!.follow(encrypted(reloaded))
      t.same([rowsIn(storage), (await storage.encryption!.run({ action: 'status' })).problem], [1, null])
      await storage.close()
    }
  })
})

await t.test('a key that is disabled under a running node is reported, and another key saves the data', async t => {
  const place = join(root, 'disabled')
  const doomed = await newKey()
  let storage = await openFolder(place, encrypted(doomed))
  await addRow(storage)
  await storage.encryption!.run({ action: 'status' })
  await client.send(new DisableKeyCommand({ KeyId: doomed.keyId }))
  await storage.encryption!.run({ action: 'reseal' })
  t.match(storage.encryption!.findings.keyLoss, /no longer opens the data keys: the key is disabled/)
  await storage.encryption!.follow(encrypted(first))
  t.equal(storage.encryption!.findings.keyLoss, undefined)
  await storage.close()
  storage = await openFolder(place, encrypted(first))
  t.equal(rowsIn(storage), 1)
  await storage.close()
})

await t.test(
  'an alias that names another key is followed at a reload, and a start names the key that it needs',
  async t => {
    const place = join(root, 'aliased')
    const AliasName = 'alias/karst'
    const settings = encrypted({ ...first, keyId: AliasName })
    await client.send(new CreateAliasCommand({ AliasName, TargetKeyId: first.keyId }))
    const storage = await openFolder(place, settings)
    await addRow(storage)
    await storage.encryption!.follow(settings)
    t.match(await storage.encryption!.run({ action: 'status' }), { masterKey: first.keyId, keys: { length: 1 } })
    await client.send(new UpdateAliasCommand({ AliasName, TargetKeyId: second.keyId }))
    await storage.encryption!.follow(settings)
    t.match(await storage.encryption!.run({ action: 'status' }), { masterKey: second.keyId, problem: null })
    await storage.close()
    await client.send(new UpdateAliasCommand({ AliasName, TargetKeyId: first.keyId }))
    await t.rejects(openFolder(place, settings), { message: new RegExp(`sealed by the KMS key .*${second.keyId}`) })
  },
)

await t.test("new credentials in the node's profile are used without a restart", async t => {
  const before = process.env
  t.teardown(() => (process.env = before))
  const file = join(root, 'credentials')
  process.env = { ...before, AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '', AWS_SHARED_CREDENTIALS_FILE: file }
  const key = await newKey()
  for (const accessKey of ['first', 'second']) {
    writeFileSync(file, `[default]\naws_access_key_id = ${accessKey}\naws_secret_access_key = s3cret\n`)
    await generateKey(key)
    t.equal(kms.accessKey, accessKey)
  }
})
