import { createCipheriv, randomBytes } from 'node:crypto'
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import type * as pb from '../../src/kvproto/generated/import_sstpb.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { onCluster } from '../backup/kit.js'
import { withDamagedTail } from '../engine/table-tail.js'
import { rounds } from '../long.js'
import { answersOf, GrpcClient } from './grpc-client.js'

const anyPort = '127.0.0.1:0'
const folder = mkdtempSync(join(tmpdir(), 'karst-import-'))
const backups = join(folder, 'backups')
mkdirSync(backups)
const cluster = await startCluster({
  stores: 1,
  dataDir: join(folder, 'cluster'),
  storeConfig: { 'server.grpc-addr': anyPort },
  pdConfig: { 'grpc-addr': anyPort },
})
const client = cluster.client()
t.teardown(async () => {
  await cluster.close()
  rmSync(folder, { recursive: true })
})
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

/** A client of one key layout. */
class Importer {
  readonly pd: GrpcClient<PDService>
  readonly kv: GrpcClient<TikvService>
  readonly sst: GrpcClient<pb.ImportSSTService>

  constructor(
    isStandard: boolean,
    readonly prefix: string,
  ) {
    const address = isStandard ? cluster.stores[0]!.standardGrpcAddress : cluster.stores[0]!.grpcAddress
    this.pd = new GrpcClient((isStandard ? cluster.pdAddresses : cluster.pdGrpcAddresses)[0]!, 'pdpb.PD')
    this.kv = new GrpcClient(address, 'tikvpb.Tikv')
    this.sst = new GrpcClient(address, 'import_sstpb.ImportSST')
    t.teardown(() => {
      for (const one of [this.pd, this.kv, this.sst]) one.close()
    })
  }

  key(name: string): Buffer {
    return Buffer.from(this.prefix + name, 'latin1')
  }

  context(name: string): Promise<Sent<Context>> {
    return waitFor('a leader', patienceMs, async () => {
      const { region, leader: peer } = await this.pd.call('GetRegion', { regionKey: encodeBytes(this.key(name)) })
      const context = {
        regionId: region?.id,
        regionEpoch: region?.regionEpoch,
        peer,
        apiVersion: 'xr'.includes(this.prefix[0]!) ? 2 : 0,
      }
      return (await this.kv.call('ReadIndex', { context })).regionError === undefined ? context : undefined
    })
  }

  async write(
    context: Sent<Context>,
    commitTs: bigint,
    rows: readonly (readonly [string, string?])[],
    uuid = randomBytes(16),
  ): Promise<pb.WriteResponse> {
    const stream = this.sst.stream('Write')
    const codec = codecOf<pb.WriteRequest>('import_sstpb.WriteRequest')
    stream.write(codec.encode({ meta: { uuid, regionId: context.regionId, regionEpoch: context.regionEpoch } }))
    const pairs = rows.map(([name, value]) => ({
      key: this.key(name),
      value: Buffer.from(value ?? ''),
      op: value === undefined ? 1 : 0,
    }))
    for (let at = 0; at < pairs.length; at += 300)
      stream.write(codec.encode({ batch: { commitTs, pairs: pairs.slice(at, at + 300) } }))
    stream.end()
    return (await answersOf<pb.WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity))[0]!
  }

  /** @returns the error's message */
  async import(rows: readonly (readonly [string, string?])[], commitTs?: bigint): Promise<string | undefined> {
    const context = await this.context(rows[0]![0])
    const { metas: ssts, error } = await this.write(context, commitTs ?? (await client.pd.tso(1)), rows)
    return (error ?? (await this.sst.call('MultiIngest', { context, ssts })).error)?.message
  }

  /** Downloads files as BR does, and ingests them together. @returns the first error's message */
  async restore(name: string, requests: readonly Sent<pb.DownloadRequest>[]): Promise<string | undefined> {
    const context = await this.context(name)
    const ssts: Sent<pb.SSTMeta>[] = []
    for (const request of requests) {
      const cfName = request.name!.includes('write') ? 'write' : 'default'
      const sst = {
        uuid: randomBytes(16),
        cfName,
        regionId: context.regionId,
        regionEpoch: context.regionEpoch,
        ...request.sst,
      }
      const { error, isEmpty } = await this.sst.call('Download', {
        ...request,
        sst,
        storageBackend: { local: { path: backups } },
      })
      if (error !== undefined) return error.message
      if (!isEmpty) ssts.push(sst)
    }
    return (await this.sst.call('MultiIngest', { context, ssts })).error?.message
  }

  async rawScan(name: string): Promise<string[][]> {
    const { kvs } = await this.kv.call('RawScan', {
      context: await this.context(name),
      startKey: this.key(name),
      endKey: this.key(`${name}~`),
      limit: 99,
    })
    return kvs.map(({ key, value }) => [text(key).slice(this.prefix.length), text(value)])
  }

  async scan(name: string): Promise<string[][]> {
    const context = await this.context(name)
    const version = await client.pd.tso(1)
    const { pairs } = await this.kv.call('KvScan', {
      context,
      startKey: this.key(name),
      endKey: this.key(`${name}~`),
      limit: 9_999,
      version,
    })
    return pairs.map(({ key, value }) => [text(key).slice(this.prefix.length), text(value)])
  }

  async duplicates(name: string, minCommitTs = 0n): Promise<string[]> {
    const stream = this.sst.stream('DuplicateDetect')
    stream.end(
      codecOf<pb.DuplicateDetectRequest>('import_sstpb.DuplicateDetectRequest').encode({
        context: await this.context(name),
        startKey: this.key(name),
        endKey: this.key(`${name}~`),
        minCommitTs,
      }),
    )
    return (
      await answersOf<pb.DuplicateDetectResponse>(stream, 'import_sstpb.DuplicateDetectResponse', Infinity)
    ).flatMap(({ pairs }) => pairs.map(({ key, value }) => `${text(key).slice(this.prefix.length)}=${text(value)}`))
  }
}

const layouts = {
  V1: new Importer(true, 't'),
  unprefixed: new Importer(false, 't'),
  keyspace: new Importer(false, 'x\0\0\0t'),
}
for (const [layout, importer] of Object.entries(layouts)) {
  await t.test(`write, ingest and duplicate detection in the ${layout} layout`, async t => {
    const rows = Array.from({ length: 1_500 }, (_, at): [string, string] => [
      `a${1_000 + at}`,
      at === 7 ? 'long'.repeat(500) : `${layout}${at}`,
    ])
    const context = await importer.context('a')
    const commitTs = await client.pd.tso(1)
    const { metas } = await importer.write(context, commitTs, rows)
    t.same(await importer.scan('a'), [], 'nothing is visible before the ingest')
    t.equal((await importer.sst.call('Ingest', { context, sst: metas[0] })).error, undefined)
    t.same(await importer.scan('a'), rows)
    t.match((await importer.sst.call('Ingest', { context, sst: metas[0] })).error?.message, /write it again/)
    t.equal(await importer.import(rows, commitTs), undefined)
    t.same(await importer.duplicates('a'), [], 'a retry adds no version')
    await importer.import([['a1001'], ['a2400', 'second'], ['a9', 'new']])
    await importer.import([
      ['a1001', 'after a delete'],
      ['a2400', 'third'],
    ])
    t.same(await importer.duplicates('a'), ['a2400=third', 'a2400=second', `a2400=${layout}1400`])
    t.same(await importer.duplicates('a', await client.pd.tso(1)), [])
  })
}

const { V1: v1, keyspace } = layouts

await t.test('a split between write and ingest fails the ingest with boundaries of the view', async t => {
  const context = await v1.context('b')
  const { metas: ssts } = await v1.write(context, await client.pd.tso(1), [
    ['b1', 'v'],
    ['b9', 'v'],
  ])
  await v1.kv.call('SplitRegion', { context, splitKeys: [v1.key('b5')] })
  const { error } = await v1.sst.call('MultiIngest', { context, ssts })
  t.ok(error?.epochNotMatch?.currentRegions.some(({ startKey }) => text(startKey) === text(encodeBytes(v1.key('b5')))))
  t.same(await v1.scan('b'), [])
  t.equal(
    await v1.import([
      ['b1', 'v'],
      ['b9', 'v'],
    ]),
    'KeyNotInRegion',
  )
})

await t.test('lock and rollback records above the commit timestamp do not hide a row', async t => {
  const commitTs = await client.pd.tso(1)
  const context = await v1.context('c')
  const lock = async (name: string): Promise<() => Promise<unknown>> => {
    const key = v1.key(name)
    const startVersion = await client.pd.tso(1)
    await v1.kv.call('KvPrewrite', {
      context,
      mutations: [{ op: 2, key }],
      primaryLock: key,
      startVersion,
      lockTtl: 60_000n,
    })
    return async () =>
      await v1.kv.call('KvCommit', { context, keys: [key], startVersion, commitVersion: await client.pd.tso(1) })
  }
  await (await lock('c1'))()
  const commit = await lock('c2')
  await v1.kv.call('KvBatchRollback', { context, keys: [v1.key('c3')], startVersion: await client.pd.tso(1) })
  const rows = [
    ['c1', 'v'],
    ['c2', 'v'],
    ['c3', 'v'],
  ] as const
  await v1.import(rows, commitTs)
  await commit()
  await v1.import(rows, commitTs)
  t.same(await v1.scan('c'), rows)
  t.same(await v1.duplicates('c'), [])
})

await t.test('bad input is refused and writes nothing', async t => {
  t.match(
    await v1.import([
      ['d2', 'v'],
      ['d1', 'v'],
    ]),
    /sort the keys/,
  )
  t.match(await v1.import([['d', 'v']], 0n), /commit_ts is 0/)
  t.match(await v1.import([['d', 'v']], 1n << 62n), /ahead of PD/)
  t.match(await v1.import([['d'.repeat(9_000), 'v']]), /at most 8196/)
  t.match(await new Importer(false, 'r\0\0\0').import([['d', 'v']]), /keys start with/)
  t.match(
    (await new Importer(false, 'x\xff\xff\xfe').write(await keyspace.context('d'), 1n, [['d', 'v']])).error?.message,
    /reserved/,
  )
  t.same(await v1.scan('d'), [])
  t.same(await v1.sst.call('MultiIngest', {}), await v1.sst.call('Ingest', {}))
})

await t.test('an ingest into a watched range is refused', async t => {
  const changes = client.watch({ prefix: 'te' })[Symbol.asyncIterator]()
  const next = changes.next().catch(() => undefined)
  await waitFor(
    'the refusal',
    patienceMs,
    async () => (await keyspace.import([['e1']]))?.includes('being watched') || undefined,
  )
  t.equal(await keyspace.import([['f1', 'v']]), undefined)
  await changes.return?.()
  await next
})

await t.test('so is one that arrives between two polls of a watch', async t => {
  const start = encodeBytes(keyspace.key('w'))
  const end = encodeBytes(keyspace.key('x'))
  const afterKey = new Uint8Array()
  const after = await client.pd.tso(1)
  await waitFor('the refusal', patienceMs, async () => {
    await onCluster(cluster, link =>
      link.call('KvWatch', 'read', start, context => ({
        context,
        start,
        end,
        after,
        afterKey,
        wanted: 0n as Ts,
        waitMs: 0,
      })),
    )
    return (await keyspace.import([['w1']]))?.includes('being watched') || undefined
  })
  t.equal(await keyspace.import([['x1', 'v']]), undefined)
})

await t.test("RocksDB finds a watch's keys in a staged file, and among the ingested versions", async t => {
  const commitTs = await client.pd.tso(1)
  await client.transact(txn => txn.put('tsk0', 'written'))
  const from = await client.pd.tso(1)
  // Large enough to be read in several pages, and to be ingested as a file.
  const many = Array.from({ length: 3_000 }, (_, at) => [`sa${10_000 + at}`, 'v'.repeat(1_000)] as const)
  const [changes, live] = ['tsk', 'tsl'].map(prefix => client.watch({ prefix, from })[Symbol.asyncIterator]())
  const first = live!.next()
  await client.transact(txn => txn.put('tsl0', 'written'))
  await first
  const next = live!.next()
  t.match(await keyspace.import([...many, ['sl1', 'v'], ['sz', 'v']], commitTs), /being watched/)
  t.equal(await keyspace.import([...many, ['sm1'], ['sz', 'v']], commitTs), undefined)
  for (const name of ['tsk2', 'tsl2']) await client.transact(txn => txn.put(name, 'written'))
  t.same([text((await changes!.next()).value.key), text((await next).value.key)], ['tsk2', 'tsl2'])
  for (const one of [changes, live]) await one!.return?.()
  for (const prefix of ['tsa12999', 'tsm'])
    await t.rejects(client.watch({ prefix, from })[Symbol.asyncIterator]().next(), { code: 'MissedIngest' })
})

/** Writes an SST file with TiKV's data prefix. The engine's own writer serves for that: a part of a staged file is a plain SST file. */
async function writeSst(name: string, rows: readonly (readonly [key: Uint8Array, value: string])[]): Promise<void> {
  const path = mkdtempSync(join(folder, 'writer-'))
  const engine = openRocksEngine({ path })
  engine.ingestFiles.list()
  const writer = engine.ingestFiles.create()
  const batch = new BatchWriter()
  for (const [key, value] of rows)
    batch.put(Cf.Default, Buffer.concat([Buffer.from('z'), key]), Buffer.from(value, 'latin1'))
  writer.add(batch.finish(), () => {})
  await new Promise(resolve => {
    writer.seal(new Uint8Array(), resolve)
  })
  copyFileSync(join(path, 'ingest', '1-0-0'), join(backups, name))
  await engine.close()
}

const versioned = (key: Uint8Array, ts: number): Uint8Array => versionKey(encodeBytes(key), BigInt(ts) as Ts)
const long = 'long'.repeat(100)
/** Commit records with the start timestamp 300, which is the varint ac 02. */
const writeBackup = (name: string, { key }: Pick<Importer, 'key'>): Promise<unknown> =>
  Promise.all([
    writeSst(`${name}_write.sst`, [
      [versioned(key('f9'), 400), 'P\xac\x02v\x05other'],
      [versioned(key('g1'), 400), 'P\xac\x02v\x05shortS\x01'],
      [versioned(key('g2'), 400), 'P\xac\x02'],
      [versioned(key('g3'), 400), 'D\xac\x02'],
      [versioned(key('g4'), 400), 'P\xac\x02v\x00'],
      [versioned(key('g5'), 400), 'P\xac\x02v\x03end'],
    ]),
    writeSst(`${name}_default.sst`, [[versioned(key('g2'), 300), long]]),
  ])

await t.test('files that share a uuid', async t => {
  const uuid = randomBytes(16)
  await writeBackup('shared', { key: name => v1.key(name) })
  const into = (prefix: string, families: readonly string[]): Sent<pb.DownloadRequest>[] =>
    families.map(cf => ({
      name: `shared_${cf}.sst`,
      requestType: 1,
      rewriteRule: { oldKeyPrefix: v1.key('g'), newKeyPrefix: v1.key(prefix) },
      sst: { uuid, range: { start: v1.key(prefix), end: v1.key(`${prefix}3`) } },
    }))
  for (const [prefix, families] of Object.entries({ ua: ['write', 'default'], ub: ['default', 'write'] })) {
    t.equal(await v1.restore(prefix, into(prefix, families)), undefined)
    t.same(
      await v1.scan(prefix),
      [
        [`${prefix}1`, 'short'],
        [`${prefix}2`, long],
      ],
      families.join(' and '),
    )
  }

  const context = await v1.context('uc')
  const commitTs = await client.pd.tso(1)
  const write = async (name: string, id = randomBytes(16)) =>
    (await v1.write(context, commitTs, [[name, 'v']], id)).metas[0]!
  const ingest = async (...ssts: Sent<pb.SSTMeta>[]) =>
    (await v1.sst.call('MultiIngest', { context, ssts })).error?.message
  const meta = await write('uc1')
  const missing = { ...meta, cfName: 'default' }
  t.match(await ingest(meta, missing), `no file ${Buffer.from(meta.uuid).toString('hex')} (default)`)
  t.match(await ingest(missing), /write it again/)
  t.match(await ingest({ ...meta, regionId: meta.regionId + 1n }), /write it again/)
  const twin = randomBytes(16)
  t.match(await ingest(await write('uc2', twin), await write('uc3', twin)), /two different files/)
  t.same(await v1.scan('uc'), [])
  t.equal(await ingest(meta, meta), undefined, 'one file, named twice')
  t.equal(await ingest({ uuid: (await write('uc4')).uuid }), undefined, 'by its uuid alone')
  t.same(await v1.scan('uc'), [
    ['uc1', 'v'],
    ['uc4', 'v'],
  ])

  const other = await v1.context('a')
  const id = randomBytes(16)
  const { metas: ssts } = await v1.write(other, commitTs, [['ab', 'v']], id)
  t.equal(await ingest(await write('uc5', id)), undefined, 'one uuid in two regions')
  t.equal((await v1.sst.call('MultiIngest', { context: other, ssts })).error, undefined)
  t.same([await v1.scan('ab'), await v1.scan('uc5')], [[['ab', 'v']], [['uc5', 'v']]])

  const streamed = randomBytes(16)
  const stream = v1.sst.stream('RawWrite')
  const codec = codecOf<pb.RawWriteRequest>('import_sstpb.RawWriteRequest')
  const versions = await write('ud', streamed)
  stream.write(codec.encode({ meta: { uuid: streamed, regionId: context.regionId, regionEpoch: context.regionEpoch } }))
  stream.end(codec.encode({ batch: { pairs: [{ key: v1.key('ue'), value: Buffer.from('raw') }] } }))
  const [raw] = await answersOf<pb.WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity)
  t.equal(await ingest(versions, ...raw!.metas), undefined, 'Write and RawWrite')
  t.same([await v1.scan('ud'), await v1.rawScan('ue')], [[['ud', 'v']], [['ue', 'raw']]])
})

for (const [layout, importer] of Object.entries(layouts)) {
  await t.test(`Download rewrites and converts TiKV's files in the ${layout} layout`, async t => {
    await writeBackup(layout, { key: name => importer.key(name) })
    const files = (request: Sent<pb.DownloadRequest>): Sent<pb.DownloadRequest>[] =>
      ['write', 'default'].map(cf => ({ ...request, name: `${layout}_${cf}.sst` }))
    const into = (prefix: string, newTimestamp = 0n): Sent<pb.DownloadRequest>[] =>
      files({
        requestType: 1,
        rewriteRule: { oldKeyPrefix: importer.key('g'), newKeyPrefix: importer.key(prefix), newTimestamp },
        sst: { range: { start: importer.key(prefix), end: importer.key(`${prefix}5`) } },
      })
    t.equal(await importer.restore('h', into('hhhhhhhhh')), undefined)
    t.same(await importer.scan('h'), [
      ['hhhhhhhhh1', 'short'],
      ['hhhhhhhhh2', long],
      ['hhhhhhhhh4', ''],
    ])
    await importer.import([
      ['i1', 'old'],
      ['i3', 'old'],
    ])
    t.equal(await importer.restore('i', into('i', await client.pd.tso(1))), undefined)
    t.same(
      await importer.scan('i'),
      [
        ['i1', 'short'],
        ['i2', long],
        ['i4', ''],
      ],
      'an incremental backup gets a new timestamp',
    )
    t.equal(
      await importer.restore('g', files({ isRawKv: true, sst: { range: { start: encodeBytes(importer.key('g2')) } } })),
      undefined,
    )
    t.same(
      await importer.scan('g'),
      [
        ['g2', long],
        ['g4', ''],
        ['g5', 'end'],
      ],
      'br restore txn',
    )
  })
}

await t.test('Download decrypts files with the key of the request and the IV of their meta', async t => {
  const importer = Object.values(layouts)[0]!
  await writeBackup('secret', { key: name => importer.key(name) })
  const cipherInfo = { cipherType: 3, cipherKey: randomBytes(24) }
  const rewriteRule = { oldKeyPrefix: importer.key('g'), newKeyPrefix: importer.key('secret') }
  const files = ['write', 'default'].map(cf => {
    const name = `secret_${cf}.sst`
    const cipherIv = randomBytes(16)
    const path = join(backups, name)
    writeFileSync(path, createCipheriv('aes-192-ctr', cipherInfo.cipherKey, cipherIv).update(readFileSync(path)))
    const range = { start: importer.key('secret'), end: importer.key('secret3') }
    return { name, cipherInfo, rewriteRule, requestType: 1, sst: { cipherIv, range } }
  })
  for (const [change, message] of [
    [{ cipherInfo: { cipherType: 1 } }, /cannot restore .*secret_write\.sst/],
    [{ cipherInfo: { cipherType: 3, cipherKey: randomBytes(24) } }, /cannot restore .*secret_write\.sst/],
    [{ sst: {} }, /IV has 0 bytes/],
  ] as const)
    t.match(await importer.restore('secret', [{ ...files[0]!, ...change }]), message)
  t.equal(await importer.restore('secret', files), undefined)
  t.same(await importer.scan('secret'), [
    ['secret1', 'short'],
    ['secret2', long],
  ])
})

await t.test('raw rows are downloaded and written in both views', async t => {
  const raw = new Importer(false, 'r\0\0\0')
  await writeSst('1_default.sst', [
    [v1.key('j1'), 'one'],
    [v1.key('j2'), 'two'],
    [v1.key('j3'), 'beyond'],
  ])
  await writeSst('2_default.sst', [
    [versioned(raw.key('j1'), 9), 'one\0'],
    [versioned(raw.key('j1'), 8), 'older\0'],
    [versioned(raw.key('j2'), 9), 'two\0\0\0\x7f\0\0\0\0\x01'],
    [versioned(raw.key('j3'), 9), '\x02'],
    [versioned(raw.key('j4'), 9), 'expired\0\0\0\0\0\0\0\x01\x01'],
  ])
  const bounded = { range: { end: v1.key('j3') }, endKeyExclusive: true }
  t.match(
    await v1.restore('j', [{ name: '1_default.sst', isRawKv: true, sst: { ...bounded, apiVersion: 1 } }]),
    /raw rows of API V1 with TTL/,
  )
  t.equal(await v1.restore('j', [{ name: '1_default.sst', isRawKv: true, sst: bounded }]), undefined)
  t.equal(await raw.restore('j', [{ name: '2_default.sst', isRawKv: true }]), undefined)
  for (const importer of [v1, raw]) {
    t.same(await importer.rawScan('j'), [
      ['j1', 'one'],
      ['j2', 'two'],
    ])
    const rawWrite = async (ttl: bigint): Promise<string | undefined> => {
      const context = await importer.context('j')
      const stream = importer.sst.stream('RawWrite')
      const codec = codecOf<pb.RawWriteRequest>('import_sstpb.RawWriteRequest')
      stream.write(
        codec.encode({ meta: { uuid: randomBytes(16), regionId: context.regionId, regionEpoch: context.regionEpoch } }),
      )
      stream.end(
        codec.encode({
          batch: {
            ttl,
            pairs: [
              { key: importer.key('j1'), op: 1 },
              { key: importer.key('j5'), value: Buffer.from('five') },
            ],
          },
        }),
      )
      const { error, metas: ssts } = (
        await answersOf<pb.WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity)
      )[0]!
      return (error ?? (await importer.sst.call('MultiIngest', { context, ssts })).error)?.message
    }
    if (importer === v1) t.match(await rawWrite(1_000n), /no TTL/)
    t.equal(await rawWrite(importer === v1 ? 0n : 1_000n), undefined)
    t.same(await importer.rawScan('j'), [
      ['j2', 'two'],
      ['j5', 'five'],
    ])
  }
  const { ttl } = await raw.kv.call('RawGetKeyTTL', { context: await raw.context('j'), key: raw.key('j5') })
  t.ok(ttl > 500n && ttl < 1_100n)
})

await t.test('a bad backup file is refused with its name, and the speed limit holds', async t => {
  t.teardown(() => v1.sst.call('SetDownloadSpeedLimit', { speedLimit: 0n }))
  writeFileSync(join(backups, 'junk_write.sst'), randomBytes(3_000))
  await writeSst('bad_write.sst', [[versioned(v1.key('k1'), 400), 'P\xac\x02v\x09cut']])
  await writeSst('future_write.sst', [[versionKey(encodeBytes(v1.key('k1')), (1n << 62n) as Ts), 'D\x01']])
  await writeSst('hidden_write.sst', [[versioned(Buffer.from('x\xff\xff\xfek', 'latin1'), 400), 'D\x01']])
  t.match(await v1.restore('k', [{ name: 'bad_write.sst' }]), /bad_write.sst.*invalid commit record/)
  t.match(await v1.restore('k', [{ name: 'bad_write.sst', sst: { length: 7n } }]), /the backup lists 7/)
  t.match(
    await v1.restore('k', [{ name: 'bad_write.sst', rewriteRule: { oldKeyPrefix: Buffer.from('u') } }]),
    /lacks the old prefix/,
  )
  t.match(await v1.restore('k', [{ name: 'absent_write.sst' }]), /absent_write.sst/)
  t.match(await v1.restore('k', [{ name: 'future_write.sst' }]), /ahead of PD/)
  t.match(await keyspace.restore('k', [{ name: 'hidden_write.sst' }]), /reserved keyspace/)
  await v1.sst.call('SetDownloadSpeedLimit', { speedLimit: 7_500n })
  const sinceMs = performance.now()
  t.match(await v1.restore('k', [{ name: 'junk_write.sst' }]), /cannot restore .*junk_write.sst/)
  t.ok(performance.now() - sinceMs > 250)
  t.same(await v1.scan('k'), [])
})

await t.test('a damaged or oversized file is refused, or gives the same rows', async t => {
  await writeSst('zero_write.sst', [
    [versioned(v1.key('l1'), 0), 'D\x00'],
    [versioned(v1.key('l2'), 400), 'D\x01'],
  ])
  t.match(await v1.restore('l', [{ name: 'zero_write.sst' }]), /commit timestamp 0/)
  await writeSst('bomb_default.sst', [[versioned(v1.key('l1'), 400), 'v'.repeat(65 << 20)]])
  t.match(
    await v1.restore('l', [{ name: 'bomb_default.sst' }]),
    /bomb_default.sst: it has a block of \d+ bytes, at most 67108864/,
  )
  await writeSst('good_write.sst', [[versioned(v1.key('l1'), 400), 'P\xac\x02v\x04good']])
  const good = readFileSync(join(backups, 'good_write.sst'))
  // From the end, because the footer has no checksum.
  for (let fromEnd = 1; fromEnd <= rounds(53, good.length); fromEnd += rounds(4, 1)) {
    writeFileSync(
      join(backups, 'flipped_write.sst'),
      good.map((byte, at) => (at === good.length - fromEnd ? byte ^ 0xff : byte)),
    )
    const refusal = await v1.restore('l', [{ name: 'flipped_write.sst' }])
    if (refusal === undefined) t.same(await v1.scan('l'), [['l1', 'good']])
    else t.match(refusal, /cannot restore .*flipped_write.sst/)
  }
  for (const damaged of withDamagedTail(good)) {
    writeFileSync(join(backups, 'flipped_write.sst'), damaged)
    t.match(
      await v1.restore('l', [{ name: 'flipped_write.sst' }]),
      /cannot restore .*flipped_write.sst.*properties are damaged/,
    )
  }
})

await t.test('a cancelled download does not wait for the speed limit', async t => {
  t.teardown(() => v1.sst.call('SetDownloadSpeedLimit', { speedLimit: 0n }))
  await writeSst('slow_write.sst', [[versioned(v1.key('l1'), 400), 'P\xac\x02v\x04slow']])
  const open = (): number =>
    readdirSync(folder, { recursive: true }).filter(path => String(path).endsWith('.download')).length
  const own = new Importer(true, 't')
  const context = await v1.context('l')
  await own.sst.call('SetDownloadSpeedLimit', { speedLimit: 1n })
  const streams = Array.from({ length: 8 }, () => own.sst.stream('Download').on('error', () => {}))
  for (const stream of streams) {
    const sst = { uuid: randomBytes(16), cfName: 'write', regionId: context.regionId, regionEpoch: context.regionEpoch }
    stream.end(
      codecOf<pb.DownloadRequest>('import_sstpb.DownloadRequest').encode({
        sst,
        name: 'slow_write.sst',
        storageBackend: { local: { path: backups } },
      }),
    )
  }
  await waitFor('the downloads', patienceMs, () => open() >= 8 || undefined)
  for (const stream of streams) stream.cancel()
  await waitFor('their end', patienceMs, () => open() === 0 || undefined)
})
