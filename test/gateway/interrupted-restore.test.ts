/** `br restore txn` ingests a backup's commit records and its long values separately, and may stop in between. */
import { randomBytes } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { RequestType } from '../../src/coprocessor/tipb/request.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type * as backup from '../../src/kvproto/generated/backup.js'
import type { ImportSSTService } from '../../src/kvproto/generated/import_sstpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { numbersOf, numbersPlan, spanOf, writeRows } from '../coprocessor/number-table.js'
import { useSteadyClock } from '../steady-clock.js'
import { answersOf, GrpcClient } from './grpc-client.js'
import { GrpcCluster } from './grpc-cluster.js'

useSteadyClock()
const root = t.testdir()
const storageBackend = { local: { path: join(root, 'backup') } }
mkdirSync(storageBackend.local.path)
const events = new Set<string>()
const grpc = await GrpcCluster.start(2, {
  stores: 3,
  dataDir: join(root, 'data'),
  log: (_node, level, event) => {
    if (level === 'error') events.add(event)
  },
})
t.teardown(() => grpc.close())
const handles = Array.from({ length: 1_100 }, (_, at) => at)
const span = spanOf(1, 0, handles.length)
const keys = { startKey: span.start, endKey: span.end }
const context = await grpc.contextOf('txn', span.start)
const leader = grpc.cluster.stores.find(({ storeId }) => BigInt(storeId) === context.peer!.storeId)!
const tikv = grpc.store(leader.storeId)
const backups = new GrpcClient<backup.BackupService>(leader.grpcAddress, 'backup.Backup')
const importer = new GrpcClient<ImportSSTService>(leader.grpcAddress, 'import_sstpb.ImportSST')
t.teardown(() => {
  for (const client of [backups, importer]) client.close()
})

async function backUp(): Promise<backup.BackupResponse> {
  const stream = backups.stream('backup')
  const request = { ...keys, storageBackend, endVersion: await grpc.timestamp(), dstApiVersion: 2 }
  stream.end(codecOf<backup.BackupRequest>('backup.BackupRequest').encode(request))
  return (await answersOf<backup.BackupResponse>(stream, 'backup.BackupResponse', Infinity))[0]!
}

async function restore({ name, cf: cfName }: backup.File): Promise<unknown> {
  const sst = { uuid: randomBytes(16), cfName, regionId: context.regionId, regionEpoch: context.regionEpoch }
  const { error } = await importer.call('Download', { sst, name, storageBackend, isRawKv: true })
  return error ?? (await importer.call('Ingest', { context, sst })).error
}

/** The results of a point get, a scan and a push-down query: each a count of rows, or an error. */
async function reads(): Promise<unknown[]> {
  const version = await grpc.timestamp()
  const got = await tikv.call('KvGet', { context, key: span.start, version })
  const scanned = await tikv.call('KvScan', { context, ...keys, limit: 2_000, keyOnly: false, version })
  const query = { context, tp: BigInt(RequestType.dag), data: numbersPlan(), ranges: [span], startTs: version }
  const queried = await tikv.call('Coprocessor', query)
  return [
    got.error?.abort ?? Number(!got.notFound),
    scanned.error?.abort ?? scanned.pairs.length,
    queried.otherError || numbersOf(queried).length,
  ]
}

await t.test('only requests fail until the long values have come, and then every row reads again', async t => {
  await writeRows(grpc.cluster.client(), 1, handles, 'v'.repeat(1_100))
  const whole = [1, handles.length, handles.length]
  for (const round of ['cold', 'cached']) t.same(await reads(), whole, round)
  const { files } = await backUp()
  await tikv.call('KvDeleteRange', { context, ...keys })

  t.equal(await restore(files.find(({ cf }) => cf === 'write')!), undefined)
  const missing = /no value in CF default/
  t.match((await backUp()).error?.msg, missing)
  for (const round of ['cold', 'cached']) t.match(await reads(), [missing, missing, missing], round)

  t.equal(await restore(files.find(({ cf }) => cf === 'default')!), undefined)
  for (const round of ['cold', 'cached']) t.same(await reads(), whole, round)
  const checksums = (all: readonly backup.File[]): bigint[] => all.map(({ crc64xor }) => crc64xor)
  t.same(checksums((await backUp()).files), checksums(files))

  const connection = grpc.cluster.connection()
  const { regionId, epoch } = (await connection.pd.getRegion(encodeBytes(span.start)))!.region
  const check = { context: { regionId, epoch, peerId: 0 as never, timeoutMs: patienceMs }, safePoint: tsZero }
  const verdicts = await waitFor('a complete check', patienceMs, async () => {
    const call = await connection.channel(leader.address).call('CheckRegion', check, check.context)
    const found =
      call.answered && call.result.ok ? call.result.value.replicas.map(({ verdict }) => verdict) : ['skipped']
    return found.includes('skipped') ? undefined : found
  })
  t.same([verdicts, [...events]], [['equal', 'equal', 'equal'], ['store.bad-record']])
})
