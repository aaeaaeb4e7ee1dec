/** Real processes with encryption at rest: what their files and logs show, and the operator's commands. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KVService } from '../../src/kvproto/generated/etcdserverpb.js'
import type { ImportSSTService, WriteRequest, WriteResponse } from '../../src/kvproto/generated/import_sstpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import type { EncryptionReport } from '../../src/security/encryption/report.js'
import { waitFor } from '../../src/verify/waiting.js'
import { onCluster } from '../backup/kit.js'
import { karst, patientElections } from '../cli/kit.js'
import { temporaryFolder } from '../engine/helpers.js'
import { answersOf, GrpcClient } from '../gateway/grpc-client.js'
import { isLong } from '../long.js'
import { filesWith, newKeyFile } from '../security/encryption/kit.js'
import { readyMsMax, startProcesses, untilWhole, type Running } from './kit.js'

const { path: root, remove } = temporaryFolder()
t.teardown(remove)
/** A key is stored in groups of eight bytes behind a prefix of four, so a repeated marker of four bytes stays whole. */
const markers = {
  written: 'Wr1tWr1t',
  restored: 'Re5tRe5t',
  split: 'Sp1tSp1t',
  imported: 'Im9tIm9t',
  etcd: 'Et3dEt3d',
  value: 'a value that the client wrote',
}
const keyOf = (marker: string, number = 0): string => `${marker}${marker}${number}`
const valueOf = (): string => `${markers.value}${randomBytes(300).toString('base64')}`
const work = { concurrency: 2, bytesPerSecond: 0, onProgress: () => {} }

const backups = new DirectoryStorage(join(root, 'backups'))
mkdirSync(join(root, 'backups'))
const source = await startCluster({ stores: 1 })
await source.client().raw.batchPut([[keyOf(markers.restored), valueOf()]])
const txn = await source.client().begin()
for (let number = 0; number < 600; number++) txn.put(keyOf(markers.restored, number), valueOf())
await txn.commit()
await onCluster(source, link =>
  createBackup(link, backups, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
)
await source.close()

const configPath = join(root, 'node.toml')
function configure(method: string, masterKey?: string): void {
  const master = masterKey === undefined ? '' : `master-key = { type = "file", path = "${join(root, masterKey)}" }`
  writeFileSync(configPath, `[security.encryption]\ndata-encryption-method = "${method}"\n${master}\n`)
}
for (const name of ['first.key', 'second.key']) newKeyFile(join(root, name))

async function ctl({ cluster }: Running, ...args: string[]): Promise<{ ok: boolean; nodes: EncryptionReport[] }> {
  const run = await karst(['ctl', ...args, '--pd', cluster.pd.address, '--json', '--timeout', '100s'])
  if (run.code !== 0) throw new Error(`${args.join(' ')}: ${run.out}${run.err}`)
  return JSON.parse(run.out) as { ok: boolean; nodes: EncryptionReport[] }
}

async function restart({ cluster, connection }: Running): Promise<void> {
  await cluster.stopAll()
  for (const node of cluster.nodes) cluster.launch(node)
  await untilWhole(cluster, connection)
}

/** Writes an etcd key to PD, and imports rows as TiDB Lightning does. */
async function useGrpc({ cluster, connection }: Running): Promise<void> {
  const etcd = new GrpcClient<KVService>(cluster.pd.address, 'etcdserverpb.KV')
  await etcd.call('Put', { key: Buffer.from(keyOf(markers.etcd)), value: Buffer.from(valueOf()) })
  etcd.close()
  // The standard ports encode a transactional key twice, so only a long one has a whole marker.
  const pairs = Array.from({ length: 600 }, (_, number) => ({
    key: Buffer.from(`tbl_${markers.imported.repeat(12)}${1_000 + number}`),
    value: Buffer.from(valueOf()),
  }))
  const pd = new GrpcClient<PDService>(cluster.pd.address, 'pdpb.PD')
  const codec = codecOf<WriteRequest>('import_sstpb.WriteRequest')
  await waitFor('an import', readyMsMax, async () => {
    const { region, leader: peer } = await pd.call('GetRegion', { regionKey: encodeBytes(pairs[0]!.key) })
    const { store } = await pd.call('GetStore', { storeId: peer!.storeId })
    const sst = new GrpcClient<ImportSSTService>(store!.address, 'import_sstpb.ImportSST')
    try {
      const place = { regionId: region!.id, regionEpoch: region!.regionEpoch }
      const stream = sst.stream('Write')
      stream.write(codec.encode({ meta: { uuid: randomBytes(16), ...place } }))
      stream.end(codec.encode({ batch: { commitTs: await connection.pd.tso(1), pairs } }))
      const [written] = await answersOf<WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity)
      const { error } = written!.error
        ? written!
        : await sst.call('MultiIngest', { context: { ...place, peer }, ssts: written!.metas })
      if (error !== undefined) throw new Error(error.message)
      return true
    } finally {
      sst.close()
    }
  })
  pd.close()
}

/** Restores a backup, writes, imports, splits and moves a replica, and then kills everything. */
async function used(t: Test): Promise<Running> {
  const flags = ['--config', configPath]
  const running = await startProcesses(t, {
    flags: [
      ...flags,
      ...patientElections,
      '--set',
      'server.slow-log-threshold=1ms',
      '--set',
      'storage.reserve-space=0',
    ],
    pdFlags: flags,
  })
  const { cluster, connection } = running
  await connection.client.raw.delete('verify/serving')
  await onCluster(cluster, link =>
    restoreBackup(link, backups, { ...work, name: undefined, withMetadata: true, isDirect: true }),
  )
  // A store logs one slow request a second. This one takes more than a millisecond on any machine.
  const slowPut = /request\.slow .*kind=RawBatchPut .*key=/
  await waitFor('a slow request in a log', readyMsMax, async () => {
    await connection.client.raw.batchPut(
      Array.from({ length: 200 }, (_, number) => [keyOf(markers.written, number), valueOf()] as const),
    )
    return cluster.stores.some(store => slowPut.test(readFileSync(cluster.logPath(store), 'utf8'))) || undefined
  })
  await useGrpc(running)
  await ctl(running, 'region', 'split', '--key', keyOf(markers.split))
  // PD adds the replica again, with a snapshot of the restored rows.
  const lastRegion = async (): Promise<{ regionId: number; peerIds: number[]; follower: number }> => {
    const { region, leader } = (await connection.pd.scanRegions(new Uint8Array(), new Uint8Array(), 100)).at(-1)!
    const follower = region.peers.find(({ storeId }) => storeId !== leader?.storeId)!.storeId
    return { regionId: region.regionId, peerIds: region.peers.map(({ peerId }) => peerId), follower }
  }
  const before = await lastRegion()
  await ctl(running, 'region', 'remove-peer', '--region', String(before.regionId), '--store', String(before.follower))
  await waitFor(
    'a new replica',
    readyMsMax,
    async () => (await lastRegion()).peerIds.some(id => !before.peerIds.includes(id)) || undefined,
  )
  await untilWhole(cluster, connection)
  await cluster.stopAll()
  return running
}

async function rowCount({ connection: { client } }: Running): Promise<number> {
  const reader = await client.begin()
  const rows = await reader.batchGet(Array.from({ length: 600 }, (_, number) => keyOf(markers.restored, number)))
  await reader.rollback()
  return rows.filter(value => value !== undefined).length
}

const withMarkers = ({ folder }: Running): string[] => filesWith(folder, ...Object.values(markers))

await t.test(
  'no file or log of an encrypted cluster has a key or a value; its master key changes without a restart',
  async t => {
    configure('aes256-ctr', 'first.key')
    const running = await used(t)
    const { cluster } = running
    t.same(withMarkers(running), [])
    t.ok(cluster.stores.some(store => /request\.slow .*key=\?/.test(readFileSync(cluster.logPath(store), 'utf8'))))

    await restart(running)
    configure('aes256-ctr', 'second.key')
    for (const { child } of cluster.nodes) child!.kill('SIGHUP')
    await waitFor(
      'the new master key',
      readyMsMax,
      async () =>
        (await ctl(running, 'encryption')).nodes.every(({ masterKey }) => masterKey!.endsWith('second.key')) ||
        undefined,
    )
    const { nodes } = await ctl(running, 'encryption', 'rewrite', '--wait')
    t.same(
      nodes.map(({ keys, plaintextBytes }) => [keys.length, plaintextBytes]),
      Array(4).fill([1, 0]),
    )
    t.match(
      (await karst(['ctl', 'encryption', '--pd', cluster.pd.address])).out,
      /pd pd-0 .* [0-9a-f]{12} .* aes256-ctr .* yes/,
    )
    await restart(running)
    t.equal(await rowCount(running), 600)
    await cluster.stopAll()
    t.same(withMarkers(running), [])
  },
)

await t.test(
  'the same search finds them without encryption, until it is turned on and the files are rewritten',
  { skip: !isLong },
  async t => {
    configure('plaintext')
    const running = await used(t)
    for (const marker of Object.values(markers)) t.ok(filesWith(running.folder, marker).length > 0, marker)
    for (const place of [/^pd-0\/raft\//, /^store-.\/raft\//, /\.sst$/, /^store-.\.log$/])
      t.ok(
        withMarkers(running).some(name => place.test(name)),
        place.source,
      )

    configure('aes128-ctr', 'first.key')
    await restart(running)
    t.ok((await ctl(running, 'encryption')).nodes.every(({ plaintextBytes }) => plaintextBytes > 0))
    t.ok(
      (await ctl(running, 'encryption', 'rewrite', '--wait')).nodes.every(({ plaintextBytes }) => plaintextBytes === 0),
    )
    t.equal(await rowCount(running), 600)
    await running.cluster.stopAll()
    t.same(
      withMarkers(running).filter(name => !/^\w+-.\.log$/.test(name)),
      [],
      'only the earlier log lines keep them',
    )
  },
)
