import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import t from 'tap'
import { encodeBytes } from '../../src/common/memcomparable.js'
import type * as pb from '../../src/gateway/generated/import_sstpb.js'
import type { Context } from '../../src/gateway/generated/kvrpcpb.js'
import type { PDService } from '../../src/gateway/generated/pdpb.js'
import type { TikvService } from '../../src/gateway/generated/tikvpb.js'
import { codecOf } from '../../src/gateway/grpc/proto-codec.js'
import type { Sent } from '../../src/gateway/grpc/proto-codec.js'
import { Uploads } from '../../src/gateway/import/uploads.js'
import type { Env } from '../../src/common/env.js'
import { startCluster } from '../../src/server/cluster.js'
import { scratchDisk } from '../../src/server/data/scratch-disk.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { answersOf, GrpcClient } from './grpc-client.js'

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({ stores: 1, storeConfig: { 'server.grpc-addr': anyPort }, pdConfig: { 'grpc-addr': anyPort } })
const client = cluster.client()
t.teardown(() => cluster.close())
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

/** A client of one key layout. */
class Importer {
  readonly pd: GrpcClient<PDService>
  readonly kv: GrpcClient<TikvService>
  readonly sst: GrpcClient<pb.ImportSSTService>

  constructor(isStandard: boolean, readonly prefix: string) {
    const address = isStandard ? cluster.stores[0]!.standardGrpcAddress : cluster.stores[0]!.grpcAddress
    this.pd = new GrpcClient((isStandard ? cluster.pdAddresses : cluster.pdGrpcAddresses)[0]!, 'pdpb.PD')
    this.kv = new GrpcClient(address, 'tikvpb.Tikv')
    this.sst = new GrpcClient(address, 'import_sstpb.ImportSST')
    t.teardown(() => { for (const one of [this.pd, this.kv, this.sst]) one.close() })
  }

  key(name: string): Buffer { return Buffer.from(this.prefix + name, 'latin1') }

  context(name: string): Promise<Sent<Context>> {
    return waitFor('a leader', patienceMs, async () => {
      const { region, leader: peer } = await this.pd.call('GetRegion', { regionKey: encodeBytes(this.key(name)) })
      const context = { regionId: region?.id, regionEpoch: region?.regionEpoch, peer, apiVersion: this.prefix[0] === 'x' ? 2 : 0 }
      return (await this.kv.call('ReadIndex', { context })).regionError === undefined ? context : undefined
    })
  }

  async write(context: Sent<Context>, commitTs: bigint, rows: readonly (readonly [string, string?])[]): Promise<pb.WriteResponse> {
    const stream = this.sst.stream('Write')
    const codec = codecOf<pb.WriteRequest>('import_sstpb.WriteRequest')
    stream.write(codec.encode({ meta: { uuid: randomBytes(16), regionId: context.regionId, regionEpoch: context.regionEpoch } }))
    const pairs = rows.map(([name, value]) => ({ key: this.key(name), value: Buffer.from(value ?? ''), op: value === undefined ? 1 : 0 }))
    for (let at = 0; at < pairs.length; at += 300) stream.write(codec.encode({ batch: { commitTs, pairs: pairs.slice(at, at + 300) } }))
    stream.end()
    return (await answersOf<pb.WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity))[0]!
  }

  /** @returns the error's message */
  async import(rows: readonly (readonly [string, string?])[], commitTs?: bigint): Promise<string | undefined> {
    const context = await this.context(rows[0]![0])
    const { metas: ssts, error } = await this.write(context, commitTs ?? await client.pd.tso(1), rows)
    return (error ?? (await this.sst.call('MultiIngest', { context, ssts })).error)?.message
  }

  async scan(name: string): Promise<string[][]> {
    const [context, version] = [await this.context(name), await client.pd.tso(1)]
    const { pairs } = await this.kv.call('KvScan', { context, startKey: this.key(name), endKey: this.key(`${name}~`), limit: 9_999, version })
    return pairs.map(({ key, value }) => [text(key).slice(this.prefix.length), text(value)])
  }

  async duplicates(name: string, minCommitTs = 0n): Promise<string[]> {
    const stream = this.sst.stream('DuplicateDetect')
    stream.end(codecOf<pb.DuplicateDetectRequest>('import_sstpb.DuplicateDetectRequest')
      .encode({ context: await this.context(name), startKey: this.key(name), endKey: this.key(`${name}~`), minCommitTs }))
    return (await answersOf<pb.DuplicateDetectResponse>(stream, 'import_sstpb.DuplicateDetectResponse', Infinity))
      .flatMap(({ pairs }) => pairs.map(({ key, value }) => `${text(key).slice(this.prefix.length)}=${text(value)}`))
  }
}

const layouts = { V1: new Importer(true, 't'), unprefixed: new Importer(false, 't'), keyspace: new Importer(false, 'x\0\0\0t') }
for (const [layout, importer] of Object.entries(layouts)) {
  await t.test(`write, ingest and duplicate detection in the ${layout} layout`, async t => {
    const rows = Array.from({ length: 1_500 }, (_, at): [string, string] => [`a${1_000 + at}`, at === 7 ? 'long'.repeat(500) : `${layout}${at}`])
    const [context, commitTs] = [await importer.context('a'), await client.pd.tso(1)]
    const { metas } = await importer.write(context, commitTs, rows)
    t.same(await importer.scan('a'), [], 'nothing is visible before the ingest')
    t.equal((await importer.sst.call('Ingest', { context, sst: metas[0] })).error, undefined)
    t.same(await importer.scan('a'), rows)
    t.match((await importer.sst.call('Ingest', { context, sst: metas[0] })).error?.message, /write it again/)
    t.equal(await importer.import(rows, commitTs), undefined)
    t.same(await importer.duplicates('a'), [], 'a retry adds no version')
    await importer.import([['a1001'], ['a2400', 'second'], ['a9', 'new']])
    await importer.import([['a1001', 'after a delete'], ['a2400', 'third']])
    t.same(await importer.duplicates('a'), ['a2400=third', 'a2400=second', `a2400=${layout}1400`])
    t.same(await importer.duplicates('a', await client.pd.tso(1)), [])
  })
}

const { V1: v1, keyspace } = layouts

await t.test('a split between write and ingest fails the ingest with boundaries of the view', async t => {
  const context = await v1.context('b')
  const { metas: ssts } = await v1.write(context, await client.pd.tso(1), [['b1', 'v'], ['b9', 'v']])
  await v1.kv.call('SplitRegion', { context, splitKeys: [v1.key('b5')] })
  const { error } = await v1.sst.call('MultiIngest', { context, ssts })
  t.ok(error?.epochNotMatch?.currentRegions.some(({ startKey }) => text(startKey) === text(encodeBytes(v1.key('b5')))))
  t.same(await v1.scan('b'), [])
  t.equal(await v1.import([['b1', 'v'], ['b9', 'v']]), 'KeyNotInRegion')
})

await t.test('lock and rollback records above the commit timestamp do not hide a row', async t => {
  const commitTs = await client.pd.tso(1)
  const context = await v1.context('c')
  const lock = async (name: string): Promise<() => Promise<unknown>> => {
    const [key, startVersion] = [v1.key(name), await client.pd.tso(1)]
    await v1.kv.call('KvPrewrite', { context, mutations: [{ op: 2, key }], primaryLock: key, startVersion, lockTtl: 60_000n })
    return async () => await v1.kv.call('KvCommit', { context, keys: [key], startVersion, commitVersion: await client.pd.tso(1) })
  }
  await (await lock('c1'))()
  const commit = await lock('c2')
  await v1.kv.call('KvBatchRollback', { context, keys: [v1.key('c3')], startVersion: await client.pd.tso(1) })
  const rows = [['c1', 'v'], ['c2', 'v'], ['c3', 'v']] as const
  await v1.import(rows, commitTs)
  await commit()
  await v1.import(rows, commitTs)
  t.same(await v1.scan('c'), rows)
  t.same(await v1.duplicates('c'), [])
})

await t.test('bad input is refused and writes nothing', async t => {
  t.match(await v1.import([['d2', 'v'], ['d1', 'v']]), /sort the keys/)
  t.match(await v1.import([['d', 'v']], 0n), /commit_ts is 0/)
  t.match(await v1.import([['d', 'v']], 1n << 62n), /ahead of PD/)
  t.match(await v1.import([['d'.repeat(9_000), 'v']]), /at most 8196/)
  t.match(await new Importer(false, 'r\0\0\0').import([['d', 'v']]), /keys start with/)
  t.match((await new Importer(false, 'x\xff\xff\xfe').write(await keyspace.context('d'), 1n, [['d', 'v']])).error?.message, /reserved/)
  t.same(await v1.scan('d'), [])
  t.same(await v1.sst.call('MultiIngest', {}), await v1.sst.call('Ingest', {}))
})

await t.test('an ingest into a watched range is refused', async t => {
  const changes = client.watch({ prefix: 'te' })[Symbol.asyncIterator]()
  const next = changes.next().catch(() => undefined)
  await waitFor('the refusal', patienceMs, async () => (await keyspace.import([['e1']]))?.includes('being watched') || undefined)
  t.equal(await keyspace.import([['f1', 'v']]), undefined)
  await changes.return?.()
  await next
})

await t.test('uploads are bounded, leave no file, and expire', async t => {
  const timers = new Set<() => void>()
  const setTimer = (_ms: number, run: () => void): unknown => timers.add(run) && { cancel: () => timers.delete(run) }
  const folder = t.testdir()
  const limits = { uploadsMax: 2, bytesMax: 10, freeBytesMin: 0, idleMs: 1 }
  const uploads = new Uploads({ setTimer } as Env, scratchDisk(folder), limits)
  const [first, second] = [uploads.create('a', 1), uploads.create('b', 1)]
  t.throws(() => uploads.create('c', 1), /2 uploads are open/)
  await uploads.append(first, new Uint8Array(6))
  await t.rejects(uploads.append(second, new Uint8Array(6)), /12 bytes, at most 10/)
  await second.file
  t.same(readdirSync(folder), [])
  t.equal(uploads.take('a'), undefined, 'an incomplete upload cannot be ingested')
  for (const run of [...timers]) run()
  t.equal(uploads.count, 0)
  await t.rejects(uploads.append(first, new Uint8Array(1)), /idle for too long/)
  const full = new Uploads({ setTimer } as Env, scratchDisk(folder), { ...limits, freeBytesMin: Infinity })
  await t.rejects(full.append(full.create('a', 1), new Uint8Array(1)), /add space/)
  full.close()
})
