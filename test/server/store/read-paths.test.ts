/** Every read path, on RocksDB: a bad record fails only the request, and a damaged block marks the replica. */
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { isRegionError } from '../../../src/common/errors.js'
import type { Ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { PackedKeys } from '../../../src/common/encoding/packed-keys.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { tsMax, tsZero } from '../../../src/common/keys/ts-codec.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import type { BackupRequest, BackupResponse } from '../../../src/kvproto/generated/backup.js'
import type * as pb from '../../../src/kvproto/generated/import_sstpb.js'
import { codecOf } from '../../../src/kvproto/proto-codec.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../../src/mvcc/lock.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { storedValue } from '../../../src/rawkv/codec.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import type { RequestContext, Requests, RpcName } from '../../../src/wire/messages.js'
import { types } from '../../coprocessor/evaluate.js'
import { numbersPlan } from '../../coprocessor/number-table.js'
import { writeColumns } from '../../coprocessor/plans/kit.js'
import { bytes, rowKey, rowV2 } from '../../coprocessor/tidb-rows.js'
import { answersOf, GrpcClient } from '../../gateway/grpc-client.js'
import { GrpcCluster } from '../../gateway/grpc-cluster.js'
import { useSteadyClock } from '../../steady-clock.js'

useSteadyClock()
const root = t.testdir()
const db = join(root, 'data', 'store-1', 'db')
const backups = join(root, 'backups')
mkdirSync(backups)
const events: string[] = []
const grpc = await GrpcCluster.start(2, {
  dataDir: join(root, 'data'),
  log: (_node, level, event, fields) => {
    if (level === 'error') events.push(`${event} ${JSON.stringify(fields)}`)
  },
})
t.teardown(() => grpc.close())
const { cluster } = grpc
const connection = cluster.connection({ timeoutMs: patienceMs })
const startTs = await connection.pd.tso(2)
const commitTs = (startTs + 1n) as Ts

/** A region of its own, with a defect at `key`. */
interface Place {
  readonly mode: 'raw' | 'txn'
  readonly start: Uint8Array
  readonly key: Uint8Array
  readonly end: Uint8Array
}
interface Defect {
  readonly mode: Place['mode']
  readonly rows: (batch: BatchWriter, engineKey: Uint8Array, value: Uint8Array) => BatchWriter
  /** The rows are valid, and their value is then overwritten on disk. */
  readonly isDamage?: true
  /** The paths that do not meet the defect, or return it as it is. */
  readonly passes: readonly string[]
  /** A path that waits, because the region's resolved timestamp cannot advance. */
  readonly skips?: string
}

const row = rowV2({ 1: 5 })
const put = (value?: Uint8Array): Uint8Array => encodeWrite(newWrite(WriteType.Put, startTs, value, unknownChange, 0n))
const lockOf = (shortValue: Uint8Array): Uint8Array =>
  encodeLock(newLock({ type: LockType.Put, primary: row, startTs, ttl: 1n, shortValue }))
const junk = Uint8Array.of(0xff)
const misencoded = (engineKey: Uint8Array): Uint8Array => Uint8Array.of(...engineKey.subarray(0, -1), 1)
const lockScan = 'lock scan'
const ingest = 'preparation of an ingest'
const inspections = ['ctl mvcc', 'MvccGetByKey']
const pointReads = ['get', 'batch get', 'TTL', 'prefetch of a command']
const defects: Readonly<Record<string, Defect>> = {
  'a missing long value': {
    mode: 'txn',
    rows: (batch, key) => batch.put(Cf.Write, versionKey(key, commitTs), put()),
    passes: [lockScan, ingest, ...inspections],
  },
  'a malformed commit record': {
    mode: 'txn',
    rows: (batch, key) => batch.put(Cf.Write, versionKey(key, commitTs), junk),
    passes: [lockScan, ingest, 'ctl mvcc'],
  },
  'a malformed lock': {
    mode: 'txn',
    rows: (batch, key) => batch.put(Cf.Lock, key, junk),
    passes: [ingest, 'DuplicateDetect', 'ctl mvcc', 'watch catch-up'],
  },
  'a malformed transactional key': {
    mode: 'txn',
    rows: (batch, key) => batch.put(Cf.Write, versionKey(misencoded(key), commitTs), put(row)),
    passes: [lockScan, ingest, ...inspections, ...pointReads],
  },
  'a malformed raw value': { mode: 'raw', rows: (batch, key) => batch.put(Cf.Default, key, junk), passes: [] },
  'a malformed raw key': {
    mode: 'raw',
    rows: (batch, key) => batch.put(Cf.Default, misencoded(key), storedValue(row, 0)),
    passes: pointReads,
  },
  'a damaged block of commit records': {
    mode: 'txn',
    isDamage: true,
    rows: (batch, key, value) => batch.put(Cf.Write, versionKey(key, commitTs), put(value)),
    passes: [lockScan],
  },
  'a damaged block of long values': {
    mode: 'txn',
    isDamage: true,
    rows: (batch, key, value) =>
      batch.put(Cf.Write, versionKey(key, commitTs), put()).put(Cf.Default, versionKey(key, startTs), value),
    passes: [lockScan, ingest],
  },
  'a damaged block of locks': {
    mode: 'txn',
    isDamage: true,
    rows: (batch, key, value) => batch.put(Cf.Lock, key, lockOf(value)),
    passes: ['DuplicateDetect'],
    skips: 'watch catch-up',
  },
  'a damaged block of raw rows': {
    mode: 'raw',
    isDamage: true,
    rows: (batch, key, value) => batch.put(Cf.Default, key, storedValue(value, 0)),
    passes: [],
  },
}
const keyOf = (mode: Place['mode'], table: number, handle: number): Uint8Array =>
  bytes(mode === 'txn' ? 'x\0\0\0' : 'r\0\0\0', rowKey(table, handle))
const places = Object.values(defects).map(
  ({ mode }, table): Place => ({
    mode,
    start: keyOf(mode, table, 0),
    key: keyOf(mode, table, 5),
    end: keyOf(mode, table, 9),
  }),
)

/** Sends a request to the place's region. @returns the response, or the error, as text */
function ask<Name extends RpcName>(
  place: Place,
  name: Name,
  request: (context: RequestContext) => Requests[Name],
): Promise<string> {
  return waitFor(name, patienceMs, async () => {
    const { regionId, epoch } = (await connection.pd.getRegion(encodeBytes(place.key)))!.region
    const context = { regionId, epoch, peerId: 0 as never, timeoutMs: patienceMs }
    const call = await connection.channel(cluster.stores[0]!.address).call(name, request(context), context)
    if (!call.answered) return undefined
    const text = textOf(call.result)
    return !call.result.ok && isRegionError(call.result.error) && !/corruption/i.test(text) ? undefined : text
  })
}
const textOf = (value: unknown): string => inspect(value, { depth: 5, breakLength: Infinity, compact: true })

const spanOf = ({ start, end }: Place): { start: Uint8Array; end: Uint8Array } => ({
  start: encodeBytes(start),
  end: encodeBytes(end),
})
const at = {
  ts: await connection.pd.tso(1),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
} as const

async function pushDown(place: Place, type: number, data: Uint8Array): Promise<string> {
  const context = await grpc.contextOf('txn', place.key)
  return textOf(
    await grpc.tikv.call('Coprocessor', { context, tp: BigInt(type), data, ranges: [place], startTs: at.ts }),
  )
}
function analyzeRequest(): Uint8Array {
  const columns = new MessageWriter().int(1, 256).int(2, 10).int(3, 1_000)
  writeColumns(columns, 4, [types.int])
  return new MessageWriter().int(1, 5).bytes(6, columns.finish()).finish()
}
async function streamed<Request, Response>(
  service: string,
  method: string,
  messages: string,
  request: Request,
): Promise<string> {
  const client = new GrpcClient<never>(cluster.stores[0]!.grpcAddress, service)
  const stream = client.stream(method as never)
  stream.end(codecOf<Request>(`${messages}Request`).encode(request as never))
  const responses = await answersOf<Response>(stream, `${messages}Response`, Infinity)
  client.close()
  return textOf(responses)
}

type Path = (place: Place) => Promise<string>
const exports: Readonly<Record<string, Path>> = {
  'BR backup': ({ mode, start: startKey, end: endKey }) =>
    streamed<Partial<BackupRequest>, BackupResponse>('backup.Backup', 'backup', 'backup.Backup', {
      startKey,
      endKey,
      isRawKv: mode === 'raw',
      endVersion: at.ts,
      dstApiVersion: 2,
      storageBackend: { local: { path: backups } } as BackupRequest['storageBackend'],
    }),
  'backup digest': place =>
    ask(place, 'Export', context => ({
      target: undefined,
      range: {
        context,
        ...spanOf(place),
        isRaw: place.mode === 'raw',
        ts: at.ts,
        sinceTs: tsZero,
        resolvedLocks: [],
        fileBytes: 1e6,
        commitTs: tsZero,
      },
    })),
}
const kvScan = (place: Place, isReverse: boolean): Promise<string> =>
  ask(place, 'KvScan', context => ({
    context,
    at,
    ...spanOf(place),
    isReverse,
    rowsMax: 9,
    keysOnly: false,
    sampleStep: 0,
  }))
const rawScan = (place: Place, reverse: boolean): Promise<string> =>
  ask(place, 'RawScan', context => ({
    context,
    start: place.start,
    end: place.end,
    rowsMax: 9,
    keysOnly: false,
    reverse,
  }))
const paths: Readonly<Record<Place['mode'], Readonly<Record<string, Path>>>> = {
  txn: {
    get: place => ask(place, 'KvGet', context => ({ context, at, keys: [place.key] })),
    'batch get': place => ask(place, 'KvGet', context => ({ context, at, keys: [place.start, place.key] })),
    scan: place => kvScan(place, false),
    'reverse scan': place => kvScan(place, true),
    DAG: place => pushDown(place, RequestType.dag, numbersPlan()),
    checksum: place => pushDown(place, RequestType.checksum, emptyBytes),
    analyze: place => pushDown(place, RequestType.analyze, analyzeRequest()),
    ...exports,
    DuplicateDetect: async ({ key, start: startKey, end: endKey }) =>
      await streamed<unknown, pb.DuplicateDetectResponse>(
        'import_sstpb.ImportSST',
        'DuplicateDetect',
        'import_sstpb.DuplicateDetect',
        { context: await grpc.contextOf('txn', key), startKey, endKey },
      ),
    'lock scan': place =>
      ask(place, 'KvScanLock', context => ({ context, ...spanOf(place), maxTs: tsMax, locksMax: 9 })),
    'ctl mvcc': place => ask(place, 'KvInspect', context => ({ context, key: place.key, versionsMax: 9 })),
    MvccGetByKey: async ({ key }) =>
      textOf(await grpc.tikv.call('MvccGetByKey', { context: await grpc.contextOf('txn', key), key })),
    'prefetch of a command': async ({ key }) => {
      const context = await grpc.contextOf('txn', key)
      const ts = await grpc.timestamp()
      const lock = { context, startVersion: ts, forUpdateTs: ts }
      const mutations = [{ op: 5, key }]
      const response = await grpc.tikv.call('KvPessimisticLock', {
        ...lock,
        mutations,
        primaryLock: key,
        returnValues: true,
      })
      await grpc.tikv.call('KVPessimisticRollback', { ...lock, keys: [key] })
      return textOf(response)
    },
    'preparation of an ingest': async place => {
      const fileId = new Uint8Array(16).fill(places.indexOf(place))
      const rows = PackedRows.of([place.start, place.end].map(key => ({ key, value: row })))
      // Above the position of the watch below, which would otherwise fail because it has missed these rows.
      const file = { fileId, sequence: 0, commitTs, rows, isDelete: emptyBytes, isLast: true }
      await ask(place, 'StageRows', context => ({ context, ...file }))
      return await ask(place, 'IngestFiles', context => ({ context, fileIds: [fileId] }))
    },
    // Last, because a watched range takes no ingest. A new watch may first get only a cursor.
    'watch catch-up': place =>
      waitFor('the end of the catch-up', patienceMs, async () => {
        const poll = { ...spanOf(place), after: startTs, afterKey: emptyBytes, wanted: at.ts, waitMs: 200 }
        const text = await ask(place, 'KvWatch', context => ({ context, ...poll }))
        return text.includes(`next: ${startTs}n`) ? undefined : text
      }),
  },
  raw: {
    get: place => ask(place, 'RawGet', context => ({ context, key: place.key })),
    TTL: place => ask(place, 'RawGetTtl', context => ({ context, key: place.key })),
    'batch get': place =>
      ask(place, 'RawBatchGet', context => ({ context, keys: PackedKeys.of([place.key]), prefixWelcome: false })),
    scan: place => rawScan(place, false),
    'reverse scan': place => rawScan(place, true),
    'raw export': place => ask(place, 'RawExport', context => ({ context, ...spanOf(place) })),
    ...exports,
  },
}

/** Bytes that do not compress, and so can be found in a file. */
const noise = (name: string): Buffer => createHash('shake256', { outputLength: 250 }).update(name).digest()

function overwrite(value: Uint8Array): void {
  for (const path of readdirSync(db).flatMap(name => (name.endsWith('.sst') ? join(db, name) : []))) {
    const file = readFileSync(path)
    const found = file.indexOf(value.subarray(100, 110))
    if (found >= 0) return writeFileSync(path, file.fill(0, found, found + 10))
  }
  throw new Error('the value is in no file')
}

/** Writes the bad records, or the damaged blocks, while the store is stopped. */
async function inject(isDamage: boolean): Promise<void> {
  const chosen = [...Object.values(defects).entries()].filter(([, defect]) => (defect.isDamage ?? false) === isDamage)
  await cluster.stopStore(0)
  const batch = new BatchWriter()
  for (const [table, { mode, rows }] of chosen) {
    // Valid rows on both sides keep a damaged block within its region.
    const padding = isDamage ? Array.from({ length: 600 }, (_, at) => (at < 300 ? at - 300 : at)) : []
    for (const handle of [5, ...padding])
      rows(batch, encodeBytes(keyOf(mode, table, handle)), noise(`${table} ${handle}`))
  }
  const engine = openRocksEngine({ path: db })
  engine.write(batch.finish())
  await engine.close()
  if (isDamage) for (const [table] of chosen) overwrite(noise(`${table} 5`))
  await cluster.startStore(0)
}

function outcomeOf(response: string): string {
  if (/a stored record (in region \d+ )?is invalid|cannot decode the value of key/.test(response)) return 'bad record'
  // BR gets only the kind of a region error, and retries at another replica.
  if (/cannot be read \(corruption\)|checksum mismatch|message: 'ServerIsBusy' }/.test(response)) return 'damage'
  return /ok: false|[eE]rror: |abort/.test(response.replace("otherError: ''", '')) ? response : 'passes'
}

for (const [table, place] of places.entries())
  await ask(place, 'SplitRegion', context => ({ context, keys: [encodeBytes(keyOf(place.mode, table, -999))] }))

t.test('a store with bad records, and then with damaged blocks', async t => {
  for (const isDamage of [false, true]) {
    await t.test(`the store restarts with ${isDamage ? 'damaged blocks' : 'bad records'}`, () => inject(isDamage))
    for (const [table, [title, defect]] of Object.entries(defects).entries()) {
      if ((defect.isDamage ?? false) !== isDamage) continue
      await t.test(title, async t => {
        const place = places[table]!
        for (const [name, path] of Object.entries(paths[defect.mode])) {
          if (name === defect.skips) continue
          const expected = defect.passes.includes(name) ? 'passes' : isDamage ? 'damage' : 'bad record'
          t.equal(outcomeOf(await path(place)), expected, name)
        }
        const check = await ask(place, 'CheckRegion', context => ({ context, safePoint: tsZero }))
        t.match(check, isDamage ? "verdict: 'unreadable'" : "verdict: 'equal'")
        const { regionId } = (await connection.pd.getRegion(encodeBytes(place.key)))!.region
        t.equal(
          events.some(event => event.startsWith(`peer.damaged {"region":${regionId},`)),
          isDamage,
        )
        if (!isDamage)
          t.same(
            events.filter(event => !event.startsWith('store.bad-record')),
            [],
          )
      })
    }
  }
})
