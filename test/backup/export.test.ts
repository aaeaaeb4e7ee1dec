/** The SST files that stores write. The expected bytes follow TiKV's components/backup, txn_types and api_version. */
import { createDecipheriv, createHash, randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client, credentials, Metadata } from '@grpc/grpc-js'
import t from 'tap'
import { chainOf, listBackups, verifyChain } from '../../src/backup/catalog.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import type { Manifest } from '../../src/backup/format.js'
import { restoreBackup } from '../../src/backup/restore.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { toHex } from '../../src/common/encoding/bytes.js'
import { crc64 } from '../../src/common/encoding/crc64.js'
import type { Ts } from '../../src/common/ids.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { sharedSpace } from '../../src/common/keys/row-kinds.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { sstRows } from '../../src/engine/sst-export.js'
import type { BackupRequest, BackupResponse, File } from '../../src/kvproto/generated/backup.js'
import { APIVersion } from '../../src/kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import type { PdClient } from '../../src/pd/api.js'
import { keyspaceMax, storedValue, wireKey } from '../../src/rawkv/codec.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { ExportPacer } from '../../src/backup/export/export-pacer.js'
import { BackgroundBudget } from '../../src/common/flow/background-budget.js'
import { tidbHostsOf } from '../../src/backup/external/tidb-hosts.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster } from './kit.js'
import { bucket, errorReply, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
useSteadyClock()
const root = t.testdir()
const storeConfig = { 'backup.sst-max-size': '64KiB', 'server.grpc-addr': '127.0.0.1:0' }
const cluster = await startCluster({
  stores: 1,
  dataDir: join(root, 'data'),
  storeConfig,
  pdConfig: { 'security.tidb-hosts': ['192.0.2.0/28'] },
})
t.teardown(() => cluster.close())
const store = cluster.stores[0]!
const { pd } = cluster.client()
const location = join(root, 'br')
mkdirSync(location)

const bytes = (...parts: readonly (string | Uint8Array)[]): Buffer =>
  Buffer.concat(parts.map(part => (typeof part === 'string' ? Buffer.from(part, 'latin1') : part)))
const big64 = (value: bigint): Buffer => Buffer.from(BigInt.asUintN(64, value).toString(16).padStart(16, '0'), 'hex')
const varint = (value: bigint): Buffer =>
  value < 128n ? Buffer.of(Number(value)) : bytes(Buffer.of(Number(value & 127n) | 128), varint(value >> 7n))
const versionKey = (key: string | Uint8Array, ts: bigint): string =>
  toHex(bytes('z', encodeBytes(bytes(key)), big64(~ts)))
const text = (key: Uint8Array): string => Buffer.from(key).toString('latin1')

async function backUp(
  request: Sent<BackupRequest>,
  address = store.standardGrpcAddress,
  metadata = new Metadata(),
): Promise<BackupResponse[]> {
  const client = new Client(address, credentials.createInsecure())
  const message = codecOf<BackupRequest>('backup.BackupRequest').encode({
    storageBackend: { local: { path: location } },
    ...request,
  })
  const decode = (response: Buffer): BackupResponse => codecOf<BackupResponse>('backup.BackupResponse').decode(response)
  const stream = client.makeServerStreamRequest(
    '/backup.Backup/backup',
    (same: Buffer) => same,
    decode,
    message,
    metadata,
  )
  const responses = (await stream.toArray().finally(() => {
    client.close()
  })) as BackupResponse[]
  return responses.sort((left, right) => Buffer.compare(left.startKey, right.startKey))
}

/** Repeats the request after region errors, as BR does. */
const filesOf = (request: Sent<BackupRequest>, address?: string): Promise<{ files: File[]; ranges: string[][] }> =>
  waitFor('a backup without region errors', patienceMs, async () => {
    const responses = await backUp(request, address)
    if (responses.some(({ error }) => error?.regionError !== undefined)) return undefined
    t.same(
      responses.flatMap(({ error }) => error ?? []),
      [],
    )
    return {
      files: responses.flatMap(({ files }) => files),
      ranges: responses.map(({ startKey, endKey }) => [text(startKey), text(endKey)]),
    }
  })

/** The keys and values of a column family, in hex. */
async function rowsOf(files: readonly File[], cf: string): Promise<string[][]> {
  const rows: string[][] = []
  for (const { name } of files.filter(file => file.cf === cf)) {
    const packed = await sstRows(readFileSync(join(location, name)), 1 << 30)
    for (let at = 0; at < packed.length;) {
      const valueAt = at + 8 + packed.readUInt32LE(at)
      const end = valueAt + packed.readUInt32LE(at + 4)
      rows.push([packed.toString('hex', at + 8, valueAt), packed.toString('hex', valueAt, (at = end))])
    }
  }
  return rows
}

const totalsOf = (pairs: readonly (readonly [string | Uint8Array, string])[]): Partial<File> => ({
  totalKvs: BigInt(pairs.length),
  totalBytes: BigInt(pairs.reduce((sum, pair) => sum + bytes(...pair).length, 0)),
  crc64xor: pairs.reduce((sum, pair) => sum ^ crc64(bytes(...pair)), 0n),
})

/** A transaction of an API V1 client. An undefined value deletes its key. */
async function transact(
  changes: Readonly<Record<string, string | undefined>>,
  commits = true,
): Promise<{ startTs: Ts; commitTs: Ts }> {
  const tikv = new GrpcClient<TikvService>(store.standardGrpcAddress, 'tikvpb.Tikv')
  const mutations = Object.entries(changes).map(([key, value]) => ({
    op: value === undefined ? 1 : 0,
    key: bytes(key),
    value: bytes(value ?? ''),
  }))
  const keys = mutations.map(({ key }) => key)
  const startTs = await pd.tso(1)
  const context = await waitFor('the prewrite', patienceMs, async () => {
    const { region } = (await pd.getRegion(KeyCodec.v1.toEngine(keys[0]!)))!
    const at = {
      regionId: BigInt(region.regionId),
      regionEpoch: { confVer: BigInt(region.epoch.confVer), version: BigInt(region.epoch.version) },
    }
    const prewrite = { context: at, mutations, primaryLock: keys[0]!, startVersion: startTs, lockTtl: 600_000n }
    return (await tikv.call('KvPrewrite', prewrite)).regionError === undefined ? at : undefined
  })
  const commitTs = await pd.tso(1)
  if (commits)
    t.notOk((await tikv.call('KvCommit', { context, keys, startVersion: startTs, commitVersion: commitTs })).error)
  tikv.close()
  return { startTs, commitTs }
}

const putRaw = (target: Cluster, rows: readonly (readonly [Uint8Array, string, number])[]): Promise<unknown> =>
  onCluster(target, async link => {
    for (const [key, value, expiry] of rows) {
      const packed = PackedRows.of([{ key, value: storedValue(bytes(value), expiry) }])
      await link.call('RawIngest', 'idempotentWrite', encodeBytes(key), context => ({ context, rows: packed }))
    }
  })

const short = 's'.repeat(255)
const medium = 'm'.repeat(256)
const long = 'l'.repeat(2_000)
const first = await transact({ a: '', b: short, c: medium, d: long, e: 'deleted', f: 'replaced' })
const fullTs = await pd.tso(1)
const second = await transact({ e: undefined, f: long, g: undefined })
const inAnHour = Math.floor(Date.now() / 1_000) + 3_600

await t.test('exports of one store, from its first rows until GC has passed them', async t => {
  await t.test('a full backup has the newest put of each key', async t => {
    const { files, ranges } = await filesOf({ endVersion: fullTs })
    const { startTs, commitTs } = first
    const put = (key: string, value?: string): string[] => [
      versionKey(key, commitTs),
      toHex(bytes('P', varint(startTs), ...(value === undefined ? [] : ['v', Buffer.of(value.length), value]))),
    ]
    t.same(ranges, [['', '']])
    t.same(await rowsOf(files, 'write'), [
      put('a', ''),
      put('b', short),
      put('c'),
      put('d'),
      put('e', 'deleted'),
      put('f', 'replaced'),
    ])
    t.same(await rowsOf(files, 'default'), [
      [versionKey('c', startTs), toHex(bytes(medium))],
      [versionKey('d', startTs), toHex(bytes(long))],
    ])
    t.has(files, [
      {
        cf: 'default',
        endVersion: fullTs,
        ...totalsOf([
          ['c', medium],
          ['d', long],
        ]),
      },
      {
        cf: 'write',
        endVersion: fullTs,
        ...totalsOf([
          ['a', ''],
          ['b', short],
          ['e', 'deleted'],
          ['f', 'replaced'],
        ]),
      },
    ])
    for (const { name, cf, sha256, size } of files) {
      const file = readFileSync(join(location, name))
      t.match(
        name,
        new RegExp(`^${store.storeId}/\\d+_\\d+_${createHash('sha256').digest('hex')}_\\d{13}_${cf}\\.sst$`),
      )
      t.same([toHex(sha256), size], [createHash('sha256').update(file).digest('hex'), BigInt(file.length)])
      t.same(
        [file.at(-53), toHex(file.subarray(-12))],
        [1, '02000000f7cff485b741e288'],
        'CRC32C, and version 2 of the block-based table',
      )
      t.ok(['ZSTD', 'tikv.', 'range_index'].every(word => file.includes(word)))
    }
  })

  await t.test('an incremental backup has the changes, with deletes', async t => {
    const { files } = await filesOf({ startVersion: fullTs, endVersion: await pd.tso(1), compressionType: 1 })
    const record = (key: string, type: string): string[] => [
      versionKey(key, second.commitTs),
      toHex(bytes(type, varint(second.startTs))),
    ]
    t.same(await rowsOf(files, 'write'), [record('e', 'D'), record('f', 'P'), record('g', 'D')])
    t.has(files, [
      { startVersion: fullTs, ...totalsOf([['f', long]]) },
      totalsOf([
        ['e', ''],
        ['g', ''],
      ]),
    ])
  })

  await t.test('responses cover the requested ranges, over regions and files', async t => {
    const keys = Array.from({ length: 700 }, (_, at) => `k${1_000 + at}`)
    await transact(Object.fromEntries(keys.map(key => [key, long])))
    const cut = KeyCodec.v1.toEngine(bytes('k1600'))
    await onCluster(cluster, link =>
      link.call('SplitRegion', 'idempotentWrite', cut, context => ({ context, keys: [cut] })),
    )
    const subRanges = [
      { startKey: bytes('b'), endKey: bytes('c') },
      { startKey: bytes('k1010'), endKey: bytes('') },
    ]
    const { files, ranges } = await filesOf({ endVersion: await pd.tso(1), subRanges })
    const [narrow, ...wide] = ranges
    t.same([narrow, wide[0]![0], wide.at(-1)![1]], [['b', 'c'], 'k1010', ''])
    t.same(
      wide.slice(1).map(([start]) => start),
      wide.slice(0, -1).map(([, end]) => end),
    )
    t.ok(wide.length > 20 && wide.some(([start]) => start === 'k1600'))
    const namesOf = (rows: string[][]): string[] => rows.map(([key]) => text(Buffer.from(key!, 'hex').subarray(1, 6)))
    t.same(namesOf(await rowsOf(files, 'default')), keys.slice(10))
    for (const file of files.filter(({ cf }) => cf === 'default')) {
      t.ok(
        namesOf(await rowsOf([file], 'default')).every(
          key => key >= text(file.startKey) && key < (text(file.endKey) || 'z'),
        ),
      )
    }
  })

  await t.test('raw keys in each API version', async t => {
    const v2Key = wireKey(7, bytes('timed'))
    await putRaw(cluster, [
      [bytes(sharedSpace, 'k1000'), 'one', 0],
      [v2Key, 'two', inAnHour],
      [wireKey(7, bytes('expired')), 'gone', 5],
    ])
    const v1 = await filesOf({ isRawKv: true })
    t.same(
      await rowsOf(v1.files, 'default'),
      [[toHex(bytes('zk1000')), toHex(bytes('one'))]],
      'without the long values of transactions',
    )
    t.has(v1.files, [{ cf: 'default', ...totalsOf([['k1000', 'one']]) }])
    const converted = await filesOf({ isRawKv: true, dstApiVersion: APIVersion.V2, endKey: bytes('k1001') })
    t.same(await rowsOf(converted.files, 'default'), [[versionKey('r\0\0\0k1000', 1n), toHex(bytes('one\0'))]])
    t.has(converted.files, [
      { startKey: bytes('r\0\0\0'), endKey: bytes('r\0\0\0k1001'), ...totalsOf([['r\0\0\0k1000', 'one']]) },
    ])
    const v2 = await filesOf(
      { isRawKv: true, dstApiVersion: APIVersion.V2, startKey: bytes('r'), endKey: bytes('r\x01') },
      store.grpcAddress,
    )
    t.same(await rowsOf(v2.files, 'default'), [
      [versionKey(v2Key, 1n), toHex(bytes('two', big64(BigInt(inAnHour)), '\x01'))],
    ])
    t.has(v2.files, [totalsOf([[v2Key, 'two']])])

    const timed = await startCluster({
      stores: 1,
      dataDir: join(root, 'ttl'),
      storeConfig: { 'storage.enable-ttl': true },
    })
    t.teardown(() => timed.close())
    await putRaw(timed, [
      [wireKey(keyspaceMax - 1, bytes('a')), 'one', 0],
      [wireKey(keyspaceMax - 1, bytes('b')), 'two', inAnHour],
    ])
    const { files } = await filesOf(
      { isRawKv: true, dstApiVersion: APIVersion.V1TTL },
      timed.stores[0]!.standardGrpcAddress,
    )
    t.same(await rowsOf(files, 'default'), [
      ['7a61', toHex(bytes('one', big64(0n)))],
      ['7a62', toHex(bytes('two', big64(BigInt(inAnHour))))],
    ])
    t.has(files, [
      totalsOf([
        ['a', 'one'],
        ['b', 'two'],
      ]),
    ])
  })

  await t.test('the V2 view has whole keys, and none of the V1 view', async t => {
    await cluster.client({ keyspace: 7 }).transact(txn => {
      txn.put('key', 'value')
    })
    const { files, ranges } = await filesOf({ endVersion: await pd.tso(1) }, store.grpcAddress)
    t.has(files, [totalsOf([['x\0\0\x07key', 'value']])])
    t.same([files.length, ranges[0]![0], ranges.at(-1)![1]], [1, '', ''])
    t.same(
      ranges.slice(1).map(([start]) => start),
      ranges.slice(0, -1).map(([, end]) => end),
    )
  })

  await t.test('a backup is a read', async t => {
    const range = { startKey: bytes('x'), endKey: bytes('y') }
    const before = await pd.tso(1)
    const { startTs } = await transact({ x1: 'locked', x2: undefined }, false)
    const endVersion = await pd.tso(1)
    const locks = (await backUp({ ...range, endVersion })).map(({ error }) => error?.kvError?.locked)
    t.has(
      locks,
      ['x1', 'x2'].map(key => ({ key: bytes(key), primaryLock: bytes('x1'), lockVersion: startTs })),
    )
    t.same(await filesOf({ ...range, endVersion: before }), { files: [], ranges: [['x', 'y']] })
    t.same(await filesOf({ ...range, endVersion, context: { resolvedLocks: [startTs] } }), {
      files: [],
      ranges: [['x', 'y']],
    })
    t.match((await backUp({ ...range, endVersion: endVersion + (3_600_000n << 18n) }))[0], {
      error: { msg: /cannot read at timestamp/ },
    })
  })

  await t.test('with a cipher, each file has its own IV, and its SHA-256 covers the ciphertext', async t => {
    const request = {
      startKey: bytes('cipher'),
      endKey: bytes('ciphes'),
      endVersion: (await transact({ cipher: 'v'.repeat(300) })).commitTs,
    }
    const { files: plain } = await filesOf(request)
    const ivs = new Set<string>()
    for (const cipherType of [2, 3, 4]) {
      const cipherKey = randomBytes(8 * cipherType)
      const { files } = await filesOf({ ...request, cipherInfo: { cipherType, cipherKey } })
      for (const { name, cipherIv, sha256, size } of files) {
        const stored = readFileSync(join(location, name))
        t.same([toHex(sha256), size], [createHash('sha256').update(stored).digest('hex'), BigInt(stored.length)])
        writeFileSync(
          join(location, name),
          createDecipheriv(`aes-${64 * cipherType}-ctr`, cipherKey, cipherIv).update(stored),
        )
        ivs.add(toHex(cipherIv))
      }
      for (const cf of ['default', 'write']) t.same(await rowsOf(files, cf), await rowsOf(plain, cf))
    }
    t.equal(ivs.size, 6)
  })

  await t.test('refusals make BR give up, and write nothing', async t => {
    const endVersion = await pd.tso(1)
    const written = (): number =>
      readdirSync(root, { recursive: true }).filter(name => /_(write|default)\.sst$/.test(String(name))).length
    const before = written()
    const cases: readonly (readonly [Sent<BackupRequest>, RegExp])[] = [
      [{ cipherInfo: { cipherType: 2 } }, /needs a key of 16 bytes/],
      [{ cipherInfo: { cipherType: 5 } }, /cipher type 5 is not supported/],
      [{ storageBackend: { gcs: {} } }, /does not support GCS/],
      [
        {
          storageBackend: {
            local: {
              path: join(root, 'data', readdirSync(join(root, 'data')).find(name => name.startsWith('store'))!),
            },
          },
        },
        /PermissionDenied.*data or configuration of a karst node/,
      ],
      [{ storageBackend: { local: { path: join(root, 'absent') } } }, /Io\(NotFound\)/],
      [{ mode: 1 }, /file-copy/],
      [{ endVersion: 0n }, /get end_version from PD/],
      [{ isRawKv: true, cf: 'write' }, /no raw access/],
      [{ isRawKv: true, dstApiVersion: APIVersion.V1TTL }, /API version V1 or V2 only/],
    ]
    for (const [change, msg] of cases) {
      const responses = await backUp({ endVersion, ...change })
      t.match(
        [responses.length > 11, responses[0], responses.at(-1)],
        [true, { error: { msg: /server closed/ } }, { error: { msg } }],
      )
    }
    t.match(await backUp({ endVersion, clusterId: 1n }), [{ error: { clusterIdError: { request: 1n } } }])
    const forwarded = new Metadata()
    forwarded.set('tikv-forwarded-host', store.standardGrpcAddress)
    t.match((await backUp({ endVersion }, undefined, forwarded))[0], {
      error: { msg: /a forwarded call cannot name a storage location/ },
    })
    t.equal(written(), before)
  })

  await t.test('GC ends backups that need what it collects', async t => {
    const range = { startKey: bytes('a'), endKey: bytes('h') }
    await pd.raiseSafePoint(second.commitTs)
    const failure = async (request: Sent<BackupRequest>): Promise<string | undefined> =>
      (await backUp({ ...range, ...request }))[0]?.error?.msg
    t.match(await waitFor('the safe point', patienceMs, () => failure({ endVersion: fullTs }), 100), /GC has passed/)
    t.match(await failure({ startVersion: fullTs, endVersion: await pd.tso(1) }), /GC has passed/)
    t.equal(await failure({ endVersion: await pd.tso(1) }), undefined)
  })
})

await t.test("stores learn TiDB's hosts from PD", async t => {
  let source: Pick<PdClient, 'configure'> = cluster.connection().pd
  let nowMs = 0
  const hosts = tidbHostsOf({ monotonicMs: () => (nowMs += 5_000) }, () => source)
  t.same(await hosts(), ['192.0.2.0/28'])
  source = { configure: () => Promise.reject(new Error('unreachable')) }
  t.same(await hosts(), ['192.0.2.0/28'])
})

await t.test("exports share the store's rate, and pause while its event loop is busy", async t => {
  const { signal } = new AbortController()
  const elapsedMs = async (bytesPerSecond: number, utilization: number): Promise<number> => {
    let nowMs = 0
    const sleep = (ms: number): Promise<void> => Promise.resolve(void (nowMs += ms))
    const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs, activeMs: () => nowMs * utilization }
    const budget = new BackgroundBudget(clock, { load: 'light', isOverloaded: false })
    const pacer = new ExportPacer(
      () => bytesPerSecond,
      () => budget,
      { nowMs: () => nowMs, sleep },
    )
    for (let step = 0; step < 100; step++) await pacer.afterStep((nowMs += 10) - 10, 1_000, signal)
    return nowMs
  }
  t.same([await elapsedMs(0, 0.4), await elapsedMs(10_000, 0.4), await elapsedMs(0, 0.9)], [1_000, 9_900, 1_904])
})

await t.test('karst backup', async t => {
  const source = await startCluster({ stores: 1, dataDir: join(root, 'source'), storeConfig })
  const target = await startCluster({ stores: 1 })
  t.teardown(() => Promise.all([source.close(), target.close()]))
  const work = { concurrency: 2, bytesPerSecond: 0 }
  const create = (storage: BackupStorage, options: Partial<CreateOptions> = {}): Promise<Created> =>
    onCluster(source, link =>
      createBackup(link, storage, { ...work, isIncremental: false, holdMs: 60_000, karstVersion: 'test', ...options }),
    )
  const newest = async (storage: BackupStorage): Promise<Manifest> =>
    (await chainOf(storage, undefined)).at(-1)!.manifest
  const formatsOf = ({ files }: Manifest): string[] =>
    [...new Set(files.map(({ kind, format = 'gzip' }) => `${kind} ${format}`))].sort()
  const client = source.client()
  await client.transact(txn => {
    for (let at = 0; at < 200; at++) txn.put(`key${at}`, 'v'.repeat(at * 7))
  })
  await source.client({ keyspace: 7 }).transact(txn => {
    txn.put('other', '')
  })
  await putRaw(source, [
    [wireKey(0, bytes('a')), 'one', inAnHour],
    [wireKey(keyspaceMax, bytes('b')), 'two', 0],
    [bytes(sharedSpace), '', 0],
  ])

  const chain = new DirectoryStorage(join(root, 'chain'))
  t.has(await create(chain), { rows: 204, warnings: { length: 0 } })
  t.same(
    formatsOf(await newest(chain)),
    ['put sst', 'raw gzip', 'raw sst'],
    'the last raw keyspace passes through the command',
  )
  await client.transact(txn => {
    txn.put('brief', long)
  })
  await client.transact(txn => {
    for (const key of ['key3', 'key199', 'brief']) txn.delete(key)
    txn.put('key4', long)
  })
  t.has(await create(chain, { isIncremental: true }), { rows: 6, warnings: { length: 0 } })
  t.same(formatsOf(await newest(chain)), ['delete sst', 'put sst', 'raw gzip', 'raw sst'])
  await client.transact(txn => {
    txn.put('key5', 'streamed')
  })
  await create(chain, { isIncremental: true, isDirect: false })
  t.same(
    formatsOf(await newest(chain)),
    ['put gzip', 'raw gzip'],
    'both kinds of backup agree on the digest of the base',
  )
  await onCluster(target, link => restoreBackup(link, chain, { ...work, withMetadata: true }))
  t.equal(await checksumOf(target), await checksumOf(source))

  const backups = await chainOf(chain, undefined)
  const valuesPath = backups[0]!.folder.describe(
    `data/${backups[0]!.manifest.files.find(({ values }) => values)!.values!.sha256}.sst`,
  )
  writeFileSync(
    valuesPath,
    readFileSync(valuesPath).map((byte, at) => (at === 9 ? byte ^ 1 : byte)),
  )
  t.match(await verifyChain(backups, work), [{ code: 'ChecksumMismatch', message: valuesPath }])
  rmSync(valuesPath)
  t.match((await listBackups(chain))[0], { status: 'damaged', problem: `${valuesPath} is missing` })

  // The stores have another directory at the command's path.
  const apart = Object.assign(new DirectoryStorage(join(root, 'apart')), {
    location: () => Promise.resolve({ directory: location, s3: undefined }),
  })
  const namesThere = readdirSync(location)
  t.match(await create(apart), {
    rows: 202,
    warnings: [/rows passed through this command.*store \d+: cannot read .*\.token/],
  })
  t.same([formatsOf(await newest(apart)), readdirSync(location)], [['put gzip', 'raw gzip'], namesThere])

  await t.test('a value that is ingested below the base makes it unusable', async t => {
    const replaced = new DirectoryStorage(join(root, 'replaced'))
    const commitTs = await client.pd.tso(1)
    const key = bytes('x\0\0\0key6')
    await create(replaced)
    const rows = PackedRows.of([{ key, value: bytes('ingested') }])
    await onCluster(source, link =>
      link.call('KvIngest', 'idempotentWrite', encodeBytes(key), context => ({ context, commitTs, rows, deletes: [] })),
    )
    for (const isDirect of [true, false])
      await t.rejects(create(replaced, { isIncremental: true, isDirect }), { code: 'BaseUnusable' })
    await create(apart)
  })

  await t.test('to S3, with a write that fails and one that is lost', { skip: !isLong }, async t => {
    const s3 = await S3Server.start()
    t.teardown(() => {
      s3.close()
    })
    const inS3 = (prefix: string): Promise<BackupStorage> =>
      openStorage(`s3://${bucket}/${prefix}`, { environment: s3.environment, retryMs: patienceMs })
    let written = 0
    s3.fault = ({ action, key }, usual) =>
      action === 'put' && key.endsWith('.sst') && ++written === 3 ? errorReply(403, 'AccessDenied') : usual
    const mixed = await inS3('mixed')
    t.match(await create(mixed, { concurrency: 1 }), {
      rows: 202,
      warnings: [/the leader of region \d+ failed: .*AccessDenied/],
    })
    t.same(formatsOf(await newest(mixed)), ['put gzip', 'put sst', 'raw gzip', 'raw sst'])
    t.same(
      [(await newest(mixed)).digest, await verifyChain(await chainOf(mixed, undefined), work)],
      [(await newest(apart)).digest, []],
    )

    s3.fault = ({ action, key }, usual, response) =>
      action === 'put' && key.endsWith('.sst') ? void response.end() : usual
    const lost = await inS3('lost')
    await t.rejects(create(lost), { code: 'FileMissing' })
    t.match(
      await listBackups(lost),
      [{ status: 'incomplete' }],
      'no manifest names a file that the command has not seen',
    )

    await client.destroyRange(KeyCodec.keyspace(7).space)
    s3.fault = undefined
    await t.rejects(create(mixed, { isIncremental: true }), { code: 'BaseUnusable', message: /destroyed or ingested/ })
  })
})
