/** BR's ways of encrypting a log, between clusters with encryption at rest. BR decrypts the schema changes itself. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CreateKeyCommand, KMSClient } from '@aws-sdk/client-kms'
import { DirectoryStorage } from '../../../../src/backup/storage/directory.js'
import { EncryptedStorage } from '../../../../src/backup/storage/encrypted.js'
import { readKeyFile } from '../../../../src/security/encryption/master-key.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { karstProcess } from '../../../cli/kit.js'
import { filesWith, newKeyFile } from '../../../security/encryption/kit.js'
import { startKms } from '../../../security/encryption/kms-server.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import { br, localUrl } from './kit.js'

const marker = 'Mark3r00'
const task = ['--task-name', 'pitr']
const checksumOf = (sql: Sql, name: string): Promise<unknown> =>
  scalar(sql, `select concat(count(*), ' ', sum(crc32(concat(id, note)))) from ${name}.secrets`)

async function kmsUrl(endpoint: string): Promise<string> {
  const client = new KMSClient({
    region: 'us-east-1',
    endpoint,
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
  })
  const { KeyMetadata: key } = await client.send(new CreateKeyCommand({}))
  client.destroy()
  return `aws-kms:///${key!.KeyId!}?REGION=us-east-1&ENDPOINT=${endpoint}&AWS_ACCESS_KEY_ID=test&AWS_SECRET_ACCESS_KEY=test`
}

async function stopAndSearch(testbed: Testbed): Promise<void> {
  await Promise.all(testbed.servers.map(tidb => tidb.kill()))
  await testbed.cluster!.stopAll()
  for (const node of testbed.cluster!.nodes) assert.deepEqual(filesWith(node.dataDir, marker), [])
}

async function roundTrip(source: Testbed, sql: Sql, name: string, keyFlags: readonly string[]): Promise<void> {
  const { pd } = source.connection!
  const log = localUrl(source, `${name}-log`)
  const full = localUrl(source, `${name}-full`)
  await br(source, 'log', 'start', ...task, '-s', log, ...keyFlags)
  await br(source, 'backup', 'full', '-s', full)
  await sql.query(`create database ${name}; create table ${name}.secrets (id int primary key, note blob);
    insert into ${name}.secrets with recursive ids (id) as (select 1 union all select id + 1 from ids where id < 300)
      select id, concat(random_bytes(id + 100), '${marker}') from ids`)
  const expected = await checksumOf(sql, name)
  const ts = await pd.tso(1)
  const isStored = async (): Promise<boolean> => (await pd.controlLogBackup({ wantedTs: ts })).task!.storedTs >= ts
  await waitFor('the checkpoint', patienceMs, async () => (await isStored()) || undefined, 200)
  await br(source, 'log', 'stop', ...task)
  await sql.query(`drop database ${name}`)
  assert.deepEqual(filesWith(log.replace('local://', ''), marker), [])
  await Testbed.run(async target => {
    await target.startCluster({ stores: 1, isEncrypted: true })
    const restored = await connectSql(await target.startTidb())
    await br(
      target,
      'restore',
      'point',
      '-s',
      log,
      '--full-backup-storage',
      full,
      '--restored-ts',
      String(ts),
      ...keyFlags,
    )
    assert.equal(await checksumOf(restored, name), expected)
    restored.destroy()
    await stopAndSearch(target)
  })
}

/** TiDB logs each task that it sees. */
async function checkTidbLog(source: Testbed, keyFile: string): Promise<void> {
  const location = join(source.folder, 'continuous')
  const pd = ['--pd', source.cluster!.pdAddresses.join()]
  const { out } = await karstProcess([
    'backup',
    'create',
    location,
    '--continuous',
    '--key-file',
    keyFile,
    '--json',
    ...pd,
  ])
  const { log } = JSON.parse(out) as { log: string }
  const { encryption } = new EncryptedStorage(new DirectoryStorage(location), await readKeyFile(keyFile))
  const tidbLog = (): string => readFileSync(source.servers[0]!.logFile, 'utf8')
  await waitFor(
    "the task in TiDB's log",
    patienceMs,
    async () => /added event.*karst-backup/.test(tidbLog()) || undefined,
    500,
  )
  assert.ok(!tidbLog().includes(Buffer.from(encryption.logKeyOf(log)).toString('hex')))
}

export async function checkEncryptedLog(source: Testbed): Promise<void> {
  await source.startCluster({ stores: 1, isEncrypted: true })
  const sql = await connectSql(await source.startTidb())
  const keyFile = join(source.folder, 'log.key')
  newKeyFile(keyFile)
  const kms = await startKms()
  try {
    await roundTrip(source, sql, 'data_key', [
      '--log.crypter.method',
      'aes128-ctr',
      '--log.crypter.key',
      randomBytes(16).toString('hex'),
    ])
    await roundTrip(source, sql, 'in_file', [
      '--master-key-crypter-method',
      'aes256-ctr',
      '--master-key',
      `local://${keyFile}`,
    ])
    await roundTrip(source, sql, 'in_kms', [
      '--master-key-crypter-method',
      'aes192-ctr',
      '--master-key',
      await kmsUrl(kms.endpoint),
    ])
  } finally {
    kms.close()
  }
  await checkTidbLog(source, keyFile)
  sql.destroy()
  await stopAndSearch(source)
}
