// The pool responds as a plan that runs in one piece on the test's thread, without a mailbox, a plan cache or copied strings.
import t from 'tap'
import type { Env } from '../../../src/common/env.js'
import { ts } from '../../../src/common/ids.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { firstRows } from '../../../src/coprocessor/expr/vector.js'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import type { TaskSpec } from '../../../src/coprocessor/pool/messages.js'
import { WorkerPool } from '../../../src/coprocessor/pool/worker-pool.js'
import { BatchMemoryPool } from '../../../src/coprocessor/scan/batch-memory.js'
import { isDescending } from '../../../src/coprocessor/scan/column-list.js'
import { packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { BlockedError, ScanSource } from '../../../src/coprocessor/scan/row-source.js'
import { ContinuingReader, LoggingReader } from '../../../src/coprocessor/scan/scan-log.js'
import { usualScanLimits } from '../../../src/coprocessor/scan/scan-knobs.js'
import { SnapshotReader } from '../../../src/coprocessor/scan/snapshot-reader.js'
import { RequestType, runRequest } from '../../../src/coprocessor/tipb/request.js'
import { decodeDagRequest } from '../../../src/coprocessor/tipb/dag-request.js'
import { Context, selectSession } from '../../../src/coprocessor/types/context.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../../src/mvcc/lock.js'
import { describeKeyError } from '../../../src/mvcc/text.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { text as textOf } from '../../gateway/message-text.js'
import { rounds } from '../../long.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import { call, column, int, testHost, types } from '../evaluate.js'
import { ArraySource, dagRequest, environmentOf, Fields, finish } from '../plans/kit.js'
import { clientKey, latest, ScanBed } from '../scan/kit.js'
import { rowKey, rowV2 } from '../tidb-rows.js'

const random = seededRandom(seed)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const rowCount = 7_000
const codecs = [KeyCodec.unprefixed, KeyCodec.keyspace(3), KeyCodec.v1]
const engineKey = (codec: KeyCodec, handle: number, table = 1): Uint8Array =>
  codec.toEngine(clientKey(codec, rowKey(table, handle)))

const bed = new ScanBed()
const nameOf = (handle: number): string | null =>
  handle % 11 === 0 ? null : `${handle}\xe9`.padEnd(handle % 97 === 0 ? 300 : handle % 9, '.')
for (const codec of codecs) {
  const rowOf = (handle: number): Buffer =>
    rowV2({ 1: handle, 2: nameOf(handle), 3: handle % 1_500 === 7 ? 1n << 60n : handle % 5 || null })
  bed.put(
    Array.from({ length: rowCount }, (_, handle) => [rowKey(1, handle), rowOf(handle)]),
    codec,
  )
}
const snapshots = [bed.engine.snapshot()]
// Later snapshots have deletions at timestamp 50, and then a lock behind the short lane's budget.
for (const change of ['delete', 'lock']) {
  const batch = new BatchWriter()
  const deletion = encodeWrite(newWrite(WriteType.Delete, ts(49n), undefined, unknownChange, 0n))
  const lock = encodeLock(newLock({ type: LockType.Delete, primary: rowKey(1, 0), startTs: ts(60n), ttl: 1n }))
  for (const codec of codecs) {
    if (change === 'lock') batch.put(Cf.Lock, engineKey(codec, 6_500), lock)
    else for (let at = 20; at < 5_000; at++) batch.put(Cf.Write, versionKey(engineKey(codec, at), ts(50n)), deletion)
  }
  bed.engine.write(batch.finish())
  snapshots.push(bed.engine.snapshot())
}

const env = { log: () => undefined, setTimer: () => ({ cancel: () => undefined }) } as unknown as Env
const pool = new WorkerPool(env, { workers: 1, tasksMax: 1_000, cacheBytes: 0, taskMemoryBytesMax: 64 << 20 })
t.teardown(async () => {
  await pool.close()
  await bed.close()
})

const columns = [types.int, types.text, types.int]
const id = column(0, types.int)
const name = column(1, types.text)
const group = column(2, types.int)
const stepLists: Step[][] = [
  [],
  [{ step: 'projection', expressions: [name, id, name] }],
  [{ step: 'filter', conditions: [call('GTInt', types.int, group, int(3))] }],
  [
    { step: 'filter', conditions: [call('GTInt', types.int, id, int(5_500))] },
    { step: 'limit', limit: 5, partitionBy: [] },
  ],
  [{ step: 'limit', limit: 30, partitionBy: [] }],
  [{ step: 'topN', orderBy: [{ expression: name, descending: false }], limit: 4, partitionBy: [] }],
  [
    {
      step: 'aggregation',
      aggregates: [
        { name: 'count', argument: name, type: types.int },
        { name: 'max', argument: name, type: types.text },
      ],
      groupBy: [group],
      isInputGrouped: false,
    },
  ],
]

function randomSpec(): TaskSpec {
  const codec = pick(codecs)
  const first = random.below(rowCount)
  const bounds = pick([
    [[first, first + random.below(900)]],
    [[0, rowCount]],
    [
      [3, 2_000],
      [2_100, 4_400],
      [4_400, rowCount],
    ],
    // These ranges may exceed a slot of the mailbox.
    Array.from({ length: random.below(300) }, (_, at) => [20 * at, 20 * at + 2]),
  ])
  const plan = dagRequest(columns, pick(stepLists), pick([[0, 1, 2], [1]]))
  return {
    program: {
      format: 'tipb',
      type: RequestType.dag,
      bytes: plan
        .int(6, 1)
        .int(8, pick([0, 1, 1]))
        .finish(),
    },
    at: {
      ...latest,
      ts: ts(pick([10n, 100n, 100n])),
      isolation: pick(['SI', 'SI', 'RC', 'RcCheckTs'] as const),
      resolvedLocks: pick([[], [ts(7n)], [ts(7n), ts(60n)]]),
      committedLocks: pick([[], [], [ts(60n)]]),
    },
    layout: codec.layout,
    ranges: packRanges(
      bounds.map(([start, end]) => ({ start: engineKey(codec, start!), end: engineKey(codec, end!) })),
    ),
    snapshot: pick(snapshots).shared,
    pagingSize: pick([0, 0, 128, 5_000]),
    memoryBytesMax: 64 << 20,
  }
}

const readerOf = ({ snapshot, at, ranges }: TaskSpec, descending = false): SnapshotReader =>
  new SnapshotReader({
    engine: bed.engine.handle,
    snapshot: snapshot!.id,
    at,
    ranges,
    descending,
    cancelled: new Uint8Array(1),
  })

/** The rows and the range counts of a response. */
function contentOf(data: Uint8Array): unknown {
  const response = new Fields(data)
  return [response.messages(3).map(chunk => chunk.bytes(3)[0]!.toString('base64')), response.ints(5)]
}

const memory = new BatchMemoryPool()

function reference(spec: TaskSpec): unknown {
  let source: ScanSource | undefined
  const environment = environmentOf(new ArraySource([]), {
    pagingSize: spec.pagingSize,
    openSource: (scan, context) => {
      const opened = (source = new ScanSource(
        { ...scan },
        context,
        spec.layout,
        readerOf(spec, isDescending(scan)),
        memory,
      ))
      return {
        rangeCounts: () => opened.rangeCounts(),
        next: rowsMax => {
          const batch = opened.next(rowsMax)
          return batch && { count: batch.count, column: (offset, selection) => batch.column(offset, selection) }
        },
      }
    },
  })
  try {
    const { data, isComplete } = finish(runRequest(RequestType.dag, spec.program.bytes, environment))
    const { rows, bytes, hasMetNewer } = source!.statistics
    return [contentOf(data), isComplete ? undefined : source!.reader.resume, rows, bytes, !hasMetNewer]
  } catch (error) {
    if (error instanceof BlockedError) return describeKeyError(error.keyError)
    throw error
  } finally {
    source?.close()
  }
}

const inPool = (spec: TaskSpec): Promise<unknown> =>
  new Promise(resolve => {
    pool.submit({
      spec,
      done: one => {
        if (one.kind !== 'data') resolve(one.kind === 'blocked' ? describeKeyError(one.error) : one)
        else resolve([contentOf(one.data), one.resume?.key, one.rows, one.bytes, one.isCacheable])
      },
    })
  })

void t.test('a lock blocks a read, unless the read lists its transaction as resolved or committed', async t => {
  const codec = KeyCodec.unprefixed
  const spec: TaskSpec = {
    program: { format: 'tipb', type: RequestType.dag, bytes: dagRequest(columns, [], [0]).finish() },
    at: latest,
    layout: codec.layout,
    ranges: packRanges([{ start: engineKey(codec, 6_499), end: engineKey(codec, 6_502) }]),
    snapshot: snapshots[2]!.shared,
    pagingSize: 0,
    memoryBytesMax: 64 << 20,
  }
  const found = new Set<string>()
  for (const locks of [{}, { resolvedLocks: [ts(60n)] }, { resolvedLocks: [ts(7n)], committedLocks: [ts(60n)] }]) {
    const one = { ...spec, at: { ...latest, ...locks } }
    const response = textOf(await inPool(one))
    t.equal(response, textOf(reference(one)))
    found.add(response)
  }
  t.equal(found.size, 3)
})

void t.test('random requests at several snapshots, more at a time than a worker has slots', async t => {
  const specs = Array.from({ length: rounds(200, 1_000) }, randomSpec)
  // The first scan of deleted rows ends its batches at other rows than later scans, which jump over them.
  for (const spec of specs) reference(spec)
  const found = await Promise.all(specs.map(inPool))
  const differing = specs.flatMap((spec, at) => (textOf(found[at]) === textOf(reference(spec)) ? [] : [at]))
  t.same(differing, [])
  t.ok(pool.metrics()['coprocessor_long_tasks_total']! > 20, 'many continued in the long lane')
  t.ok(
    found.some(one => typeof one === 'string'),
    'some were blocked',
  )
})

void t.test('a scan that continues reads from the engine only what is not in its log', async t => {
  bed.put(Array.from({ length: 8 }, (_, at) => [rowKey(2, at), rowV2({ 1: at, 2: String(at).repeat(1_200_000) })]))
  const snapshot = bed.engine.snapshot().shared
  const { scan } = decodeDagRequest(dagRequest(columns, [], []).finish()).plan
  const { layout } = KeyCodec.unprefixed

  /** Reads batches of the given sizes, and then the rest. @returns their values, and the number of reads from the engine */
  const scanned = (table: number, wrap: (reader: SnapshotReader) => ScanSource['reader'], sizes: readonly number[]) => {
    const [start, end] = [0, rowCount].map(handle => engineKey(KeyCodec.unprefixed, handle, table))
    const reader = readerOf({
      snapshot,
      at: { ...latest, ts: ts(10n) },
      ranges: packRanges([{ start: start!, end: end! }]),
    } as TaskSpec)
    const read = reader.read.bind(reader)
    let reads = 0
    reader.read = (...args) => (reads++, read(...args))
    const source = new ScanSource(
      scan,
      new Context(selectSession, testHost),
      layout,
      wrap(reader),
      new BatchMemoryPool(),
    )
    const values: string[] = []
    for (let at = 0, batch; (batch = source.next(sizes[at++] ?? 1_024)) !== undefined;) {
      const { values: names, nulls } = batch.column(1, firstRows(batch.count))
      values.push(Array.from({ length: batch.count }, (_, row) => (nulls[row] === 1 ? '' : names[row])).join())
    }
    return { values, reads, source }
  }
  const logOf = (table: number, sizes: readonly number[]) =>
    (scanned(table, reader => new LoggingReader(reader, 3), sizes).source.reader as LoggingReader).take()

  for (const [about, table, logged, wanted, saved] of [
    ['the same batches', 1, [5, 10], [5, 10], 3],
    ['other batches from the second on', 1, [5, 10], [5, 7], 1],
    ['rows that need a larger heap, and fill the log in two batches', 2, [], [], 2],
  ] as const) {
    const log = logOf(table, logged).slice(0, 3)
    const plain = scanned(table, reader => reader, wanted)
    const continued = scanned(table, reader => new ContinuingReader(reader, 3, log), wanted)
    t.ok(continued.values.join('|') === plain.values.join('|'), about)
    t.equal(plain.reads - continued.reads, saved, about)
  }
  const bytes = logOf(2, []).reduce((sum, { cells }) => sum + cells.length, 0)
  t.ok(bytes > usualScanLimits.loggedBytes / 2 && bytes <= usualScanLimits.loggedBytes, 'the log is bounded')
})
