import { randomBytes } from 'node:crypto'
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import type * as pb from '../../src/kvproto/generated/import_sstpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from './grpc-client.js'

const mib = 2 ** 20
const folder = mkdtempSync(join(tmpdir(), 'karst-staging-'))
const backups = join(folder, 'backups')
mkdirSync(backups)
t.teardown(() => {
  rmSync(folder, { recursive: true })
})

/** Writes a raw backup file of TiKV, with the keys `name`1000 and up. @returns its size */
async function writeSst(name: string, values: readonly Uint8Array[]): Promise<number> {
  const path = mkdtempSync(join(folder, 'writer-'))
  const engine = openRocksEngine({ path })
  engine.ingestFiles.list()
  const writer = engine.ingestFiles.create()
  const batch = new BatchWriter()
  for (const [at, value] of values.entries()) batch.put(Cf.Default, Buffer.from(`z${name}${1_000 + at}`), value)
  writer.add(batch.finish(), () => {})
  await new Promise(resolve => {
    writer.seal(new Uint8Array(), resolve)
  })
  copyFileSync(join(path, 'ingest', '1-0-0'), join(backups, `${name}.sst`))
  await engine.close()
  return statSync(join(backups, `${name}.sst`)).size
}

/** Starts a store with these settings. */
async function importer(t: Test, storeConfig: Record<string, string>) {
  const dataDir = mkdtempSync(join(folder, 'cluster-'))
  const cluster = await startCluster({ stores: 1, dataDir, storeConfig })
  const node = cluster.stores[0]!
  const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
  const kv = new GrpcClient<TikvService>(node.standardGrpcAddress, 'tikvpb.Tikv', 16 * mib)
  const imports = new GrpcClient<pb.ImportSSTService>(node.standardGrpcAddress, 'import_sstpb.ImportSST')
  t.teardown(async () => {
    for (const client of [pd, kv, imports]) client.close()
    await cluster.close()
  })
  const context = await waitFor('a leader', patienceMs, async () => {
    const { region, leader: peer } = await pd.call('GetRegion', { regionKey: Buffer.from('a') })
    const found = { regionId: region?.id, regionEpoch: region?.regionEpoch, peer }
    return (await kv.call('ReadIndex', { context: found })).regionError === undefined ? found : undefined
  })
  return {
    metric: async (name: string): Promise<number> => {
      const page = await (await fetch(`http://${node.statusAddress}/metrics`)).text()
      return Number(new RegExp(`^karst_${name}\\S* (\\S+)`, 'm').exec(page)![1])
    },
    /** The size of the files in the staging folder. */
    diskBytes: (): number =>
      readdirSync(dataDir, { recursive: true, encoding: 'utf8' })
        .filter(path => path.includes('/ingest/'))
        .reduce((sum, path) => sum + (statSync(join(dataDir, path), { throwIfNoEntry: false })?.size ?? 0), 0),
    /** @returns the response, or the message of a gRPC error */
    download: async (name: string, length: number) => {
      const sst = { ...context, uuid: randomBytes(16), cfName: 'default', length: BigInt(length) }
      const request = { sst, name: `${name}.sst`, isRawKv: true, storageBackend: { local: { path: backups } } }
      return await imports.call('Download', request).then(
        ({ error, range }) => error?.message ?? { sst, range },
        (error: unknown) => String(error),
      )
    },
    ingest: (sst: { readonly uuid: Uint8Array }) => imports.call('MultiIngest', { context, ssts: [sst] }),
    get: async (key: string) => (await kv.call('RawGet', { context, key: Buffer.from(key) })).value,
    scan: async (prefix: string) => {
      const startKey = Buffer.from(prefix)
      const endKey = Buffer.from(`${prefix}~`)
      return (await kv.call('RawScan', { context, startKey, endKey, limit: 1_000, keyOnly: true })).kvs.length
    },
  }
}

for (const isListed of [true, false]) {
  await t.test(`eight downloads ${isListed ? 'with' : 'without'} a length stay within raftstore.capacity`, async t => {
    const length = await writeSst(
      'a',
      Array.from({ length: 96 }, () => randomBytes(64 << 10)),
    )
    const { metric, diskBytes, download } = await importer(t, { 'raftstore.capacity': '40MiB' })
    let peakBytes = 0
    const sampler = setInterval(() => {
      peakBytes = Math.max(peakBytes, diskBytes())
    }, 2)
    const results = await Promise.all(Array.from({ length: 8 }, () => download('a', isListed ? length : 0)))
    clearInterval(sampler)
    const refusals = results.filter(result => typeof result === 'string')
    const stagedBytes = (8 - refusals.length) * length
    t.ok(stagedBytes > 0, 'some succeed')
    t.ok(Math.max(peakBytes, stagedBytes) <= 26 * mib, 'the reserve and the margin stay free')
    for (const refusal of refusals) t.match(refusal, /must stay free|goes first/)
    await waitFor('the removal of the failed files', patienceMs, () => diskBytes() < stagedBytes + mib || undefined)
    t.equal(await metric('store_disk_full'), 0)
    t.ok((await metric('store_disk_available_bytes')) < 41 * mib - stagedBytes, 'PD learns of the staged files')
  })
}

await t.test(
  'files that expand are converted in steps, and all are restored within import.max-staged-size',
  async t => {
    const { metric, download, ingest, scan } = await importer(t, { 'import.max-staged-size': '3MiB' })
    const restore = async (name: string): Promise<unknown> => {
      const length = await writeSst(name, Array(200).fill(Buffer.alloc(10_000, name)))
      const { sst, range } = await waitFor('a download', 3 * patienceMs, async () => {
        const result = await download(name, length)
        return typeof result === 'string' ? undefined : result
      })
      const { error } = await ingest(sst)
      return [error, String(Buffer.from(range!.start)), String(Buffer.from(range!.end)), await scan(name)]
    }
    const names = ['b', 'c', 'd']
    t.same(
      await Promise.all(names.map(restore)),
      names.map(name => [undefined, `${name}1000`, `${name}1199`, 200]),
    )
    const length = await writeSst('e', Array(400).fill(Buffer.alloc(10_000)))
    t.match(await download('e', length), /cannot restore .*more than 3145728 bytes.*raise import.max-staged-size/)
    await waitFor(
      'the release of all space',
      patienceMs,
      async () => (await metric('ingest_staged_bytes')) === 0 || undefined,
    )
  },
)

await t.test('a value of up to 8 MiB is restored, and the refusal of a larger one says what to do', async t => {
  const { download, ingest, get } = await importer(t, {})
  const result = await download('f', await writeSst('f', [Buffer.alloc(8 * mib, 1)]))
  t.equal(typeof result === 'string' ? result : (await ingest(result.sst)).error, undefined)
  t.equal((await get('f1000')).length, 8 * mib)
  t.match(
    await download('g', await writeSst('g', [Buffer.alloc(9e6)])),
    /g\.sst: .*key 6731303030 .*9000000 bytes, at most 8388608.*docs\/tidb\/migration\.md/,
  )
})
