/** BR's two ways of encrypting a log: what a store writes, and Apply. `compat -- tidb br --only encrypted-log` has the real BR. */
import { createDecipheriv, createHash, randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CreateKeyCommand, KMSClient } from '@aws-sdk/client-kms'
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { logCodec } from '../../src/engine/log-codec.js'
import type * as brpb from '../../src/kvproto/generated/backup.js'
import type { MasterKey } from '../../src/kvproto/generated/encryptionpb.js'
import type { ApplyRequest, ImportSSTService, KVMeta } from '../../src/kvproto/generated/import_sstpb.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { LogBackupService } from '../../src/kvproto/generated/logbackup.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { decodeMetadata } from '../../src/logbackup/format/metadata.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { isolateProcess } from '../backup/s3-server.js'
import { folder, karst, karstUntil } from '../cli/kit.js'
import { bytes, EtcdClient } from '../gateway/etcd/etcd-client.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { filesIn, filesWith, newKeyFile } from '../security/encryption/kit.js'
import { startKms } from '../security/encryption/kms-server.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()
isolateProcess()
process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true'
const root = folder(t)
const logs = join(root, 'logs')
const kms = await startKms()
const cluster = await startCluster({
  stores: 1,
  dataDir: join(root, 'data'),
  storeConfig: {
    'backup.allowed-locations': [logs, `${kms.endpoint}/kms`],
    'raftstore.pd-store-heartbeat-tick-interval': '200ms',
  },
})
const store = cluster.stores[0]!
const etcd = new EtcdClient(cluster.pdAddresses[0]!)
const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
const kv = new GrpcClient<TikvService>(store.standardGrpcAddress, 'tikvpb.Tikv')
const sst = new GrpcClient<ImportSSTService>(store.standardGrpcAddress, 'import_sstpb.ImportSST')
const service = new GrpcClient<LogBackupService>(store.standardGrpcAddress, 'logbackup.LogBackup')
const place = { region: 'us-east-1', endpoint: kms.endpoint }
const admin = new KMSClient({ ...place, credentials: { accessKeyId: 'test', secretAccessKey: 'test' } })
t.teardown(() => {
  admin.destroy()
  for (const one of [etcd, pd, kv, sst, service, kms]) one.close()
  return cluster.close()
})
const tso = (): Promise<bigint> => cluster.client().pd.tso(1)
const command = (name: string): string[] => ['backup', name, '--pd', cluster.pdAddresses.join()]
const marker = 'a marked value'

function fileKey(name: string): Sent<MasterKey> {
  newKeyFile(join(root, name))
  return { file: { path: join(root, name) } }
}
async function kmsKey(): Promise<Sent<MasterKey>> {
  const keyId = (await admin.send(new CreateKeyCommand({}))).KeyMetadata!.KeyId!
  return { kms: { vendor: 'aws', keyId, ...place, awsKms: { accessKey: 'test', secretAccessKey: 'test' } } }
}

async function putTask(path: string, securityConfig: Sent<brpb.StreamBackupTaskSecurityConfig>): Promise<unknown> {
  mkdirSync(path, { recursive: true })
  writeFileSync(join(path, 'backupmeta'), 'as `br log start` writes it')
  const info = { startTs: await tso(), storage: { local: { path } }, securityConfig }
  const puts = [
    {
      key: bytes('/tidb/br-stream/info/pitr'),
      value: codecOf<brpb.StreamBackupTaskInfo>('backup.StreamBackupTaskInfo').encode(info),
    },
    { key: bytes('/tidb/br-stream/ranges/pitr/t'), value: bytes('u') },
  ]
  return await etcd.kv.call('Txn', { success: puts.map(requestPut => ({ requestPut })) })
}

let tables = 0
const newTable = (): Buffer => Buffer.from([0x74, 0x80, 0, 0, 0, 0, 0, 0, ++tables])
const rowOf = (table: Buffer): Buffer => Buffer.concat([table, bytes('_r1')])

/** The prefix of a table's encoded keys, as BR sends it. */
const prefixOf = (table: Buffer): Uint8Array => encodeBytes(table).subarray(0, table.length + 1)

const contextOf = (key: Uint8Array): Promise<Sent<Context>> =>
  waitFor('a leader', patienceMs, async () => {
    const { region, leader: peer } = await pd.call('GetRegion', { regionKey: encodeBytes(key) })
    const context = { regionId: region?.id, regionEpoch: region?.regionEpoch, peer }
    return (await kv.call('ReadIndex', { context })).regionError === undefined ? context : undefined
  })

interface Log {
  readonly path: string
  readonly table: Buffer
  readonly value: Buffer
  /** The commit record and the long value. */
  readonly metas: readonly (Sent<KVMeta> & Pick<brpb.DataFileInfo, 'fileEncryptionInfo'>)[]
}

/** Runs a task for one transaction. Its value is mostly random, so compression does not hide the marker. */
async function logged(name: string, securityConfig: Sent<brpb.StreamBackupTaskSecurityConfig>): Promise<Log> {
  const path = join(logs, name)
  const table = newTable()
  const key = rowOf(table)
  const value = Buffer.concat([bytes(marker), randomBytes(2_000)])
  await putTask(path, securityConfig)
  const context = await contextOf(key)
  const startVersion = await tso()
  await kv.call('KvPrewrite', {
    context,
    mutations: [{ key, value }],
    primaryLock: key,
    startVersion,
    lockTtl: 60_000n,
  })
  await kv.call('KvCommit', { context, keys: [key], startVersion, commitVersion: await tso() })
  await waitFor(
    'a flush',
    patienceMs,
    async () => (await service.call('FlushNow', {})).results[0]?.success || undefined,
  )
  await karst(command('stop'))
  const restoreTs = await tso()
  const metas = [...filesIn(path)]
    .filter(([file]) => file.endsWith('.meta'))
    .flatMap(([, contents]) => decodeMetadata(contents).fileGroups)
    .flatMap(group =>
      group.dataFilesInfo.map(
        ({ cf, length, sha256, rangeOffset, rangeLength, compressionType, fileEncryptionInfo }) => ({
          ...{ name: group.path, startTs: 1n, restoreTs, cf, length, sha256 },
          ...{ rangeOffset, rangeLength, compressionType, fileEncryptionInfo },
        }),
      ),
    )
  return { path, table, value, metas }
}

/** Restores the log into a new table. @returns the value of its row */
async function applied({ path, table, metas }: Log, more: Sent<ApplyRequest>): Promise<Buffer> {
  const into = newTable()
  const context = await contextOf(into)
  const rewriteRules = metas.map(() => ({ oldKeyPrefix: prefixOf(table), newKeyPrefix: prefixOf(into) }))
  await sst.call('Apply', { context, storageBackend: { local: { path } }, metas, rewriteRules, ...more })
  return Buffer.from((await kv.call('KvGet', { context, key: rowOf(into), version: await tso() })).value)
}

const cipherInfo = { cipherType: 2, cipherKey: randomBytes(16) }
const inFile = fileKey('first.key')
const otherFile = fileKey('other.key')
const inKms = await kmsKey()
const otherKms = await kmsKey()
const plain = await logged('plain', {})
const withDataKey = await logged('data-key', { plaintextDataKey: cipherInfo })
const withFile = await logged('file', { masterKeyConfig: { encryptionType: 4, masterKeys: [inFile, otherFile] } })
const withKms = await logged('kms', { masterKeyConfig: { encryptionType: 3, masterKeys: [inKms] } })
await fetch(`http://${store.statusAddress}/config`, { method: 'POST', body: '{"gc.ratio-threshold":-1}' })

await t.test("the parts are compressed, and then encrypted in TiKV's format", async t => {
  t.equal(filesWith(plain.path, marker).length, 1)
  for (const { path, metas } of [withDataKey, withFile, withKms]) {
    t.same(filesWith(path, marker), [])
    t.equal(new Set(metas.map(meta => Buffer.from(meta.fileEncryptionInfo!.fileIv).toString('hex'))).size, 2)
  }
  const {
    name,
    rangeOffset,
    rangeLength,
    fileEncryptionInfo: info,
  } = withFile.metas.find(({ cf }) => cf === 'default')!
  const stored = readFileSync(join(withFile.path, name!)).subarray(
    Number(rangeOffset),
    Number(rangeOffset! + rangeLength!),
  )
  t.ok(createHash('sha256').update(stored).digest().equals(info!.checksum))
  const { content, metadata } = info!.masterKeyBased!.dataKeyEncryptedContent[0]!
  const field = (wanted: string): Uint8Array => metadata.find(({ key }) => key === wanted)!.value!
  const masterKey = Buffer.from(readFileSync(inFile.file!.path!, 'utf8'), 'hex')
  const unsealer = createDecipheriv('aes-256-gcm', masterKey, field('iv')).setAuthTag(field('aes_gcm_tag'))
  const dataKey = Buffer.concat([unsealer.update(content), unsealer.final()])
  const part = await logCodec.decompress(createDecipheriv('aes-256-ctr', dataKey, info!.fileIv).update(stored), 1 << 20)
  t.ok(Buffer.from(part).includes(withFile.value))
})

await t.test('a task with a key that cannot be used is refused, or fails visibly and writes no rows', async t => {
  const path = join(logs, 'refused')
  const master = (key: Sent<MasterKey>, encryptionType = 4): Promise<unknown> =>
    putTask(path, { masterKeyConfig: { encryptionType, masterKeys: [key] } })
  await t.rejects(putTask(path, { plaintextDataKey: { ...cipherInfo, cipherType: 4 } }), /needs a key of 32 bytes/)
  await t.rejects(putTask(path, { masterKeyConfig: { encryptionType: 4 } }), /has no master key/)
  await t.rejects(master(inFile, 5), /cipher type 5 is not supported/)
  await t.rejects(master(inFile, 1), /cipher type 1 is not supported/)
  await t.rejects(master({ file: { path: 'first.key' } }), /must be absolute/)
  await t.rejects(master({ kms: { ...inKms.kms, vendor: 'gcp' } }), /in a file .* or in AWS KMS/)
  await t.rejects(master({ kms: { ...inKms.kms, region: 'a/b' } }), /valid REGION/)
  await master({ file: { path: join(root, 'missing.key') } })
  t.match(
    (await karstUntil(command('status'), ({ out }) => out.includes('has failed'))).out,
    /missing.key cannot be the log's master key/,
  )
  await karst(command('stop'))
  t.same(
    [...filesIn(path).keys()].filter(name => !name.endsWith('.ts')),
    ['backupmeta'],
  )
})

await t.test('Apply decrypts with the data key, or with any of the master keys', async t => {
  t.same(await applied(withDataKey, { cipherInfo }), withDataKey.value)
  t.same(await applied(plain, { cipherInfo }), plain.value)
  for (const log of [withFile, withKms])
    t.same(await applied(log, { masterKeys: [otherFile, otherKms, inFile, inKms] }), log.value)
})

await t.test('a missing or wrong key, an outage and damage each have their own error', async t => {
  const withKmsKey = (change: Sent<MasterKey>['kms']): Sent<ApplyRequest> => ({
    masterKeys: [{ kms: { ...inKms.kms, ...change } }],
  })
  for (const [log, more, message] of [
    [withDataKey, {}, /PERMISSION_DENIED: the log is encrypted: give its --log.crypter.method/],
    [
      withDataKey,
      { cipherInfo: { cipherType: 2, cipherKey: randomBytes(16) } },
      /PERMISSION_DENIED: .* is intact, but/,
    ],
    [withDataKey, { cipherInfo: { cipherType: 4, cipherKey: randomBytes(32) } }, /needs a key for aes128-ctr/],
    [withFile, { cipherInfo }, /give its --master-key/],
    [withFile, { masterKeys: [otherFile] }, /PERMISSION_DENIED: .*other.key cannot be .*: it is the wrong key/],
    [withKms, { masterKeys: [otherKms] }, /PERMISSION_DENIED: .*it is the wrong key/],
    [withKms, withKmsKey({ awsKms: {} }), /has no credentials: .*backup.use-node-credentials/],
    [withKms, withKmsKey({ endpoint: `${kms.endpoint}/other` }), /outside backup.allowed-locations/],
    [withFile, { masterKeys: Array(17).fill(inFile) }, /the limit is 16/],
  ] as const)
    await t.rejects(applied(log, more), message)
  kms.isDown = true
  t.teardown(() => {
    kms.isDown = false
  })
  // Other credentials do not get the key that the store has cached.
  await t.rejects(
    applied(withKms, withKmsKey({ awsKms: { accessKey: 'b', secretAccessKey: 'b' } })),
    /UNAVAILABLE: .*KMS is unreachable/,
  )
  const path = join(withFile.path, withFile.metas[0]!.name!)
  const file = readFileSync(path)
  t.teardown(() => {
    writeFileSync(path, file)
  })
  writeFileSync(path, Buffer.from(file).fill(file[3]! ^ 1, 3, 4))
  await t.rejects(applied(withFile, { masterKeys: [inFile] }), /DATA_LOSS: .*checksum of an encrypted part/)
})
