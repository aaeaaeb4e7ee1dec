/** What `br restore point` sends to a store: the GC pause, raw puts of schema keys, and Apply. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import type * as pb from '../../src/kvproto/generated/import_sstpb.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../src/kvproto/proto-codec.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { startCluster } from '../../src/server/cluster.js'
import { storePages, type StorePageSource } from '../../src/http/store-pages.js'
import type { NodeMetrics } from '../../src/metrics/metrics.js'
import type { BrGcPause } from '../../src/backup/export/gc-pause.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bucket, isolateProcess, S3Server } from '../backup/s3-server.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()
isolateProcess()
const folder = mkdtempSync(join(tmpdir(), 'karst-apply-'))
const logs = join(folder, 'logs')
mkdirSync(join(logs, 'v1'), { recursive: true })
const s3 = await S3Server.start()
const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 1,
  dataDir: join(folder, 'cluster'),
  storeConfig: { 'server.grpc-addr': anyPort, 'backup.allowed-locations': [logs, `${s3.endpoint}/${bucket}`] },
  pdConfig: { 'grpc-addr': anyPort, 'security.tidb-hosts': ['127.0.0.1'] },
})
const { pd } = cluster.client()
const store = cluster.stores[0]!
t.teardown(async () => {
  s3.close()
  await cluster.close()
  rmSync(folder, { recursive: true })
})

type Entry = readonly [key: Uint8Array, value: Uint8Array]
const latin = (text: string): Buffer => Buffer.from(text, 'latin1')
const keyAt = (name: string, ts: number | bigint): Uint8Array => versionKey(encodeBytes(latin(name)), BigInt(ts) as Ts)
/** TiKV's commit record. @param startTs  below 128, so that its varint is one byte */
const record = (type: string, startTs: number, value?: string, tail = ''): Buffer =>
  latin(
    type +
      String.fromCharCode(startTs) +
      (value === undefined ? '' : `v${String.fromCharCode(value.length)}${value}`) +
      tail,
  )
const long = 'x'.repeat(300)

async function setRatio(value: unknown, body: unknown = { 'gc.ratio-threshold': value }): Promise<number> {
  return (await fetch(`http://${store.statusAddress}/config`, { method: 'POST', body: JSON.stringify(body) })).status
}
const ratio = async (): Promise<unknown> =>
  ((await (await fetch(`http://${store.statusAddress}/config`)).json()) as { gc: Record<string, unknown> }).gc[
    'ratio-threshold'
  ]
const problems = async (): Promise<string[]> =>
  (await pd.getHealth()).problems.map(({ kind }) => kind).filter(kind => /^(gc|restore)-/.test(kind))

let files = 0
/** Writes a file with one part, between other bytes. */
async function partOf(cf: string, entries: readonly Entry[], more: Sent<pb.KVMeta> = {}): Promise<Sent<pb.KVMeta>> {
  const sized = (bytes: Uint8Array): Uint8Array[] => [new Uint8Array(Uint32Array.of(bytes.length).buffer), bytes]
  const plain = Buffer.concat(entries.flat().flatMap(sized))
  const stored = await logCodec.compress(plain)
  const name = `v1/${++files}.log`
  const file = Buffer.concat([latin('before'), stored, latin('after')])
  writeFileSync(join(logs, name), file)
  s3.objects.set(name, file)
  const lengths = { length: BigInt(plain.length), rangeOffset: 6n, rangeLength: BigInt(stored.length) }
  return {
    name,
    cf,
    ...lengths,
    sha256: logCodec.sha256(plain),
    compressionType: 3,
    startTs: 10n,
    restoreTs: 100n,
    ...more,
  }
}

class Br {
  readonly pd: GrpcClient<PDService>
  readonly kv: GrpcClient<TikvService>
  readonly sst: GrpcClient<pb.ImportSSTService>

  constructor(isStandard: boolean) {
    const address = isStandard ? store.standardGrpcAddress : store.grpcAddress
    this.pd = new GrpcClient((isStandard ? cluster.pdAddresses : cluster.pdGrpcAddresses)[0]!, 'pdpb.PD')
    this.kv = new GrpcClient(address, 'tikvpb.Tikv', 1 << 30)
    this.sst = new GrpcClient(address, 'import_sstpb.ImportSST')
    t.teardown(() => {
      for (const one of [this.pd, this.kv, this.sst]) one.close()
    })
  }

  context(name: string): Promise<Sent<Context>> {
    return waitFor('a leader', patienceMs, async () => {
      const { region, leader: peer } = await this.pd.call('GetRegion', { regionKey: encodeBytes(latin(name)) })
      const context = { regionId: region?.id, regionEpoch: region?.regionEpoch, peer }
      return (await this.kv.call('ReadIndex', { context })).regionError === undefined ? context : undefined
    })
  }

  /** Restores parts of table `ta` into the table `into`. */
  async apply(
    into: string,
    metas: readonly Sent<pb.KVMeta>[],
    more: Sent<pb.ApplyRequest> = {},
  ): Promise<pb.ApplyResponse> {
    const rewriteRules = metas.map(() => ({ oldKeyPrefix: latin('ta'), newKeyPrefix: latin(into) }))
    const context = await this.context(into)
    const storageBackend = { local: { path: logs } }
    return await this.sst.call('Apply', { context, storageBackend, metas, rewriteRules, ...more })
  }

  /** @returns the error */
  async rawPut(cf: string, ...entries: readonly Entry[]): Promise<string> {
    const pairs = entries.map(([key, value]) => ({ key, value }))
    const { error, regionError } = await this.kv.call('RawBatchPut', { context: await this.context('m'), cf, pairs })
    return regionError?.message ?? error
  }

  async rows(prefix: string): Promise<Record<string, string>> {
    const range = { startKey: latin(prefix), endKey: latin(`${prefix}\xff`), limit: 100_000 }
    const { pairs, error, regionError } = await this.kv.call('KvScan', {
      context: await this.context(prefix),
      version: await pd.tso(1),
      ...range,
    })
    if ((error ?? regionError) !== undefined) throw new Error(JSON.stringify(error ?? regionError?.message))
    return Object.fromEntries(
      pairs.map(({ key, value }) => [key, value].map(one => Buffer.from(one).toString('latin1')) as [string, string]),
    )
  }
}

const v1 = new Br(true)
const v2 = new Br(false)
const one = await partOf('write', [[keyAt('ta1', 20), record('P', 19, 'v')]])

await waitFor('the feature', patienceMs, () =>
  v1.apply('tb', [one]).catch((error: Error) => !error.message.includes('upgraded') || undefined),
)

await t.test('a restore, from before its GC pause until that is ended by hand', async t => {
  await t.test('without the pause, Apply and puts to `write` are refused, and puts to `default` stay raw', async t => {
    t.equal(await ratio(), 1.1)
    await t.rejects(v1.apply('tb', [one]), /FAILED_PRECONDITION: GC is not paused/)
    t.match(
      await v1.rawPut('write', [keyAt('mDB:0', 20), record('P', 19, 'v')]),
      /only a point-in-time restore.*GC is not paused/,
    )
    t.equal(await v1.rawPut('default', [keyAt('mDB:0', 19), latin('raw')]), '')
    t.same(
      (await v1.kv.call('RawGet', { context: await v1.context('m'), key: keyAt('mDB:0', 19) })).value,
      latin('raw'),
    )
    t.same(await v1.rows('mDB:0'), {})
  })

  await t.test('a negative gc.ratio-threshold pauses GC in the whole cluster', async t => {
    for (const bad of ['', 'off', true, [1]]) t.equal(await setRatio(bad), 400)
    t.same(await problems(), [])
    t.equal(await setRatio('-1.0'), 200)
    const { safePoint } = await pd.getGcStatus()
    t.equal(await setRatio(0, { gc: { ratio_threshold: -2 } }), 200)
    t.same([await ratio(), await problems()], [-1, ['gc-paused']])
    t.equal((await pd.raiseSafePoint(await pd.tso(1))).safePoint, safePoint)
    t.equal(await setRatio('1.1'), 200)
    t.same([await ratio(), await problems()], [1.1, []])
    await pd.raiseSafePoint(await pd.tso(1))
    await setRatio('-0.0')
    t.equal(await ratio(), -1, 'TiKV goes by the sign')
  })

  for (const [name, br] of Object.entries({ V1: v1, V2: v2 })) {
    await t.test(`${name}: Apply rewrites, selects and converts entries, in any order and repeatedly`, async t => {
      const fence = `RF${'\0'.repeat(7)}\x60`
      const newer = await partOf('write', [
        [keyAt('ta-deleted', 40), record('D', 39)],
        [keyAt('ta-long', 100), record('P', 5)],
        [keyAt('ta-locked', 50), record('L', 49, undefined, `l${'\0'.repeat(8)}\x09`)],
        [keyAt('ta-locked', 60), record('R', 60, 'p')],
        [keyAt('ta-late', 101), record('P', 99, 'too late')],
        [keyAt('ta-empty', 30), record('P', 29, '')],
      ])
      const older = await partOf(
        'write',
        [
          [keyAt('ta-deleted', 30), record('P', 29, 'gone')],
          [keyAt('ta-locked', 10), record('P', 9, 'kept', fence)],
          [keyAt('ta-early', 9), record('P', 8, 'too early')],
          [keyAt('ta-a', 30), record('P', 29, 'below the range')],
          [keyAt('ta-z', 30), record('P', 29, 'at the end of the range')],
        ],
        { startKey: encodeBytes(latin('tb-b')), endKey: encodeBytes(latin('tb-z')) },
      )
      const values = await partOf(
        'default',
        [
          [keyAt('ta-long', 5), latin(long)],
          [keyAt('ta-long', 5), latin('')],
        ],
        { startTs: 1n },
      )
      const removed = await partOf('default', [[keyAt('ta-locked', 60), latin('')]], { isDelete: true })
      const collapsed = await partOf('write', [[keyAt('ta-locked', 10), latin('')]], { isDelete: true })
      for (const metas of [[newer], [older, values], [newer, older], [removed, collapsed]])
        t.equal((await br.apply('tb', metas)).error, undefined)
      t.same(await br.rows('tb'), { 'tb-empty': '', 'tb-locked': 'kept', 'tb-long': long })
      await br.sst.call('ClearFiles', {})
    })

    await t.test(
      `${name}: schema keys are validated and replayed, and a later put replaces an earlier one`,
      async t => {
        const now = await pd.tso(1)
        t.equal(await br.rawPut('default', [keyAt('mDB:1 a', 7), latin(long)]), '')
        const first: Entry[] = [
          [keyAt('mDB:1 a', now), record('P', 7)],
          [keyAt('mDB:1 b', now), record('P', 7, 'b')],
          [keyAt('mDB:1 c', now), record('P', 7, 'c')],
        ]
        t.equal(await br.rawPut('write', ...first), '')
        t.equal(
          await br.rawPut('write', [keyAt('mDB:1 b', now), record('D', 8)], [keyAt('mDB:1 c', now), record('R', 8)]),
          '',
        )
        const good: Entry = [keyAt('mDB:1 d', now), record('P', 7, 'd', 'S\x01')]
        for (const value of ['', 'X\x07', 'P', 'P\x00', 'P\x07v\x09short', 'P\x07v\x01too long', 'P\x07F123'])
          t.match(
            await br.rawPut('write', good, [keyAt('mDB:1 e', now), latin(value)]),
            /cannot (restore|replay)/,
            JSON.stringify(value),
          )
        for (const key of [keyAt('t1', now), latin('mDB:1'), encodeBytes(latin('mDB:1'))])
          t.not(await br.rawPut('write', good, [key, good[1]]), '')
        t.not(await br.rawPut('lock', good), '')
        t.same(await br.rows('mDB:1'), { 'mDB:1 a': long, 'mDB:1 c': 'c' })
      },
    )
  }

  await t.test('during the pause, other raw requests keep their meaning', async t => {
    const context = await v1.context('m')
    for (const [cf, key] of [
      ['', keyAt('mDB:2', 5)],
      ['default', latin('mine')],
    ] as const) {
      t.equal(await v1.rawPut(cf, [key, latin('raw')]), '')
      t.same((await v1.kv.call('RawGet', { context, key })).value, latin('raw'))
    }
    const key = keyAt('mDB:1 a', 7)
    t.match((await v1.kv.call('RawGet', { context, key, cf: 'write' })).error, /no column family/)
    t.match((await v1.kv.call('RawBatchDelete', { context, keys: [key], cf: 'write' })).error, /no column family/)
  })

  await t.test('a large part from S3 is read by its range, and written in several entries', async t => {
    const names = Array.from({ length: 12_000 }, (_, at) => `ta${(at * 7_919) % 12_000}`)
    const meta = await partOf(
      'write',
      names.map(name => [keyAt(name, 20), record('P', 19, name)]),
    )
    const backend = {
      endpoint: s3.endpoint,
      bucket,
      region: 'eu-test-1',
      accessKey: 'k',
      secretAccessKey: 's',
      forcePathStyle: true,
    }
    const single = {
      metas: [],
      rewriteRules: [],
      meta,
      rewriteRule: { oldKeyPrefix: latin('ta'), newKeyPrefix: latin('tc') },
    }
    t.equal((await v1.apply('tc', [], { ...single, storageBackend: { s3: backend } })).error, undefined)
    t.equal(s3.seen.at(-1)!.request.headers.range, `bytes=6-${meta.rangeLength! + 5n}`)
    t.equal(
      Object.entries(await v1.rows('tc')).filter(([key, value]) => key.slice(2) === value.slice(2)).length,
      12_000,
    )
  })

  await t.test('a failure that will not pass is a status, and a region error is in the response', async t => {
    const cases: readonly (readonly [Sent<pb.KVMeta>, RegExp])[] = [
      [{ sha256: new Uint8Array(32) }, /DATA_LOSS: cannot restore .*1.log at byte 6: the checksum/],
      [{ rangeOffset: 7n }, /DATA_LOSS/],
      [{ rangeOffset: 1_000n }, /DATA_LOSS/],
      [{ length: 5n }, /DATA_LOSS/],
      [{ name: 'v1/none.log' }, /NOT_FOUND/],
      [{ name: '../cluster/v1/1.log' }, /INVALID_ARGUMENT: cannot use the file name/],
      [{ length: 1n << 40n }, /the limit is/],
      [{ cf: 'lock' }, /cannot be restored/],
      [{ compressionType: 1 }, /UNIMPLEMENTED.*not zstd/],
      [{ fileEncryptionInfo: {} }, /INVALID_ARGUMENT: cipher type 0 is not supported/],
      [await partOf('write', [[keyAt('tz1', 20), record('P', 19, 'v')]]), /DATA_LOSS.*lacks the prefix/],
      [
        await partOf('write', [[versionKey(latin('ta1'), 20n as Ts), record('P', 19, 'v')]]),
        /DATA_LOSS.*not an encoded key/,
      ],
      [await partOf('write', [[keyAt('ta1', 20), latin('?')]]), /DATA_LOSS.*unknown type/],
    ]
    for (const [change, message] of cases) await t.rejects(v1.apply('td', [{ ...one, ...change }]), message)
    await t.rejects(v1.apply('td', [one], { rewriteRules: [] }), /1 metas and 0 rewrite rules/)
    await t.rejects(
      v1.apply('td', [one], { storageBackend: { local: { path: folder } } }),
      /PERMISSION_DENIED.*allowed-locations/,
    )
    const context = { ...(await v1.context('td')), regionEpoch: { version: 999n, confVer: 1n } }
    t.ok((await v1.apply('td', [one], { context })).error?.storeError?.epochNotMatch)
    t.same(await v1.rows('td'), {})
  })

  await t.test('BR cannot resume after its pause was ended by hand, but can restore into new tables', async t => {
    const deleted = await partOf('write', [[keyAt('ta1', 30), record('D', 29)]])
    t.equal((await v1.apply('te', [deleted])).error, undefined)
    t.same([await setRatio(1.1), await setRatio(-1)], [200, 200])
    await t.rejects(v1.apply('te', [one]), /FAILED_PRECONDITION: this restore cannot be resumed/)
    t.equal((await v1.apply('tf', [one])).error, undefined)
    t.same([await v1.rows('te'), await v1.rows('tf')], [{}, { tf1: 'v' }])
  })
})

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
const metaKey = (name: string, type: string): string => `m${text(encodeBytes(latin(name)))}${'\0'.repeat(7)}${type}`
const field = (hash: string, name: string): string => metaKey(hash, 'h') + text(encodeBytes(latin(name)))
const int = (value: number): string => `\x80${'\0'.repeat(6)}${String.fromCharCode(value)}`

for (const [name, br] of Object.entries({ V1: v1, V2: v2 })) {
  await t.test(`${name}: a restore is not continued over an index that an earlier run has rebuilt`, async t => {
    await setRatio(-1)
    const plain = 101
    const partitioned = 102
    const partition = 103
    const untouched = 104
    const reindexed = 105
    const system = 106
    let schemaVersion = 0
    /** Writes a schema key as BR does. Without a value, it deletes the key. @returns the error */
    const put = async (key: string, value?: unknown): Promise<string> => {
      const json = value === undefined ? undefined : JSON.stringify(value)
      return await br.rawPut('write', [keyAt(key, await pd.tso(1)), record(json === undefined ? 'D' : 'P', 7, json)])
    }
    const change = async (key: string, value?: unknown): Promise<void> => {
      t.same([await put(key, value), await put(metaKey('SchemaVersionKey', 's'), ++schemaVersion)], ['', ''])
    }
    const job = (id: number, type: number, table: number, schema = 'shop'): Promise<void> =>
      change(field('DDLJobHistory', int(id)), {
        id,
        type,
        schema_id: 100,
        table_id: table,
        schema_name: schema,
        table_name: `t${table}`,
      })
    const tableKey = (id: number, schemaId = 100): string => field(`DB:${schemaId}`, `Table:${id}`)
    const definition = (id: number, indexIds: readonly number[], partitionId?: number): object => ({
      id,
      index_info: indexIds.map(indexId => ({ id: indexId })),
      partition: partitionId === undefined ? null : { definitions: [{ id: partitionId }] },
    })
    const apply = async (table: number, rest: string, type = 'P', cf = 'write'): Promise<unknown> => {
      const value = record(type, 49, type === 'P' ? 'v' : undefined)
      const key = `t${int(table)}${rest}`
      return (await br.apply(key, [await partOf(cf, [[keyAt(key, 50), value]])], { rewriteRules: [{}] })).error
    }
    const entryOf = (indexId: number): string => `_i${int(indexId)}entry`
    const checkpointKey = field('DB:110', 'Table:111')

    // The first run restores the definitions, and BR then drops and adds two indexes.
    await change(field('DBs', 'DB:110'), { id: 110, db_name: { L: '__tidb_br_temporary_log_restore_checkpoint' } })
    await change(checkpointKey, { id: 111, name: { L: 'cpt_metadata' } })
    await change(tableKey(plain), definition(plain, [1, 3]))
    await change(tableKey(partitioned), definition(partitioned, [2], partition))
    for (const id of [untouched, reindexed, system]) await change(tableKey(id), definition(id, [1]))
    for (const [at, [type, table]] of [
      [8, plain],
      [7, plain],
      [33, partitioned],
      [32, partitioned],
      [8, reindexed],
    ].entries())
      await job(112 + at, type!, table!)
    await job(117, 33, system, 'mysql')
    await job(118, 32, system, 'mysql')
    t.equal(await apply(plain, entryOf(2)), undefined, 'the run is resumed after the rebuild')
    t.equal(await put(tableKey(plain), definition(plain, [1, 3])), '')

    await change(checkpointKey)
    const refusal = /cannot be continued: an earlier run rebuilt an index of shop\.t10[12] .* into an empty cluster/
    await t.rejects(apply(plain, `${entryOf(2)} later`), refusal, 'a later run without checkpoints')
    await change(field('DB:110', 'Table:120'), { id: 120, name: { L: 'cpt_metadata' } })
    await t.rejects(apply(plain, entryOf(2), 'D'), /FAILED_PRECONDITION: this restore cannot be continued/)
    await t.rejects(apply(partition, entryOf(1)), refusal, 'an index in a partition')
    await t.rejects(apply(partitioned, entryOf(1)), refusal, 'a global index')
    t.same(Object.keys(await br.rows(`t${int(plain)}`)), [`t${int(plain)}${entryOf(2)}`])
    t.match(await put(tableKey(plain), definition(plain, [1, 2])), refusal, 'an altered table')
    t.match(await put(tableKey(plain, 99), definition(plain, [1, 2])), refusal, 'a table in another database')
    const putLong = (id: number, value: object): Promise<string> =>
      br.rawPut('default', [keyAt(tableKey(id), 8), latin(JSON.stringify(value))])
    t.match(await br.rawPut('write', [keyAt(tableKey(plain), await pd.tso(1)), record('P', 8)]), refusal)
    t.match(await putLong(untouched, definition(untouched, [1], plain)), refusal, 'a table that becomes a partition')

    t.equal(await apply(plain, `_r${int(2)}`), undefined, 'a row')
    t.equal(await apply(plain, entryOf(1)), undefined, 'another index')
    t.equal(await apply(plain, entryOf(2), 'L'), undefined, 'a lock record')
    t.equal(await apply(plain, entryOf(2), 'P', 'default'), undefined, 'a value from before the interval')
    t.equal(await putLong(partitioned, definition(partitioned, [1], partition)), '', 'a definition from before it')
    t.equal(await put(field('DB:100', `TID:${plain}`), 30_000), '', "the table's row ids")
    for (const id of [untouched, reindexed, system]) {
      t.equal(await apply(id, entryOf(2)), undefined, `table ${id} has no rebuilt index`)
      t.equal(await put(tableKey(id), definition(id, [1, 2])), '')
    }
    await change(tableKey(plain))
    t.equal(await apply(plain, entryOf(2)), undefined, 'a table that the log drops')
    t.match(await put(tableKey(plain), definition(plain, [1, 2])), refusal, 'and then recovers')
  })
}

await t.test("one of TiDB's hosts may change gc.ratio-threshold, and nothing else", async t => {
  const gcPause = { set: () => Promise.resolve() } as unknown as BrGcPause
  const restore = { gcPause, isTidbHost: () => Promise.resolve(true) }
  const pages = storePages({} as StorePageSource, {} as NodeMetrics, undefined, restore)
  const post = async (body: object): Promise<unknown> =>
    pages.page!({
      method: 'POST',
      path: '/config',
      search: '',
      query: new URLSearchParams(),
      headers: {},
      body: JSON.stringify(body),
      trust: 'tidb',
    })
  t.match(await post({ 'split.qps-threshold': 1 }), { code: 403 })
  t.match(await post({ 'split.qps-threshold': 1, 'gc.ratio-threshold': -1 }), { code: 403 })
  t.match(await post({ 'gc.ratio-threshold': 1.1 }), { body: /updated/ })
})
