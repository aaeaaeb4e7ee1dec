// The addon's reads for the change stream equal their reference, and a recent checkpoint costs work in proportion to what changed.
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { composeTs, type Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf, type EngineReader } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import type { Change } from '../../src/mvcc/changes.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { packedNewer, packedValues, type NewerPage, type NewerScan } from '../../src/mvcc/packed-changes.js'
import type { PackedRead } from '../../src/mvcc/packed-read.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { flushed, ingested, temporaryFolder } from '../engine/helpers.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'

const folder = temporaryFolder()
t.teardown(folder.remove)
const open = (name: string): ReturnType<typeof openRocksEngine> => openRocksEngine({ path: join(folder.path, name) })
const keyOf = (at: number): Uint8Array => encodeBytes(utf8(`key${String(at).padStart(7, '0')}`))
const beganMs = Date.now()
let logical = 0
const tsAgo = (seconds: number): Ts => composeTs(beganMs - 1_000 * seconds + (++logical >> 10), logical & 1_023)

function add(
  writer: BatchWriter,
  key: Uint8Array,
  seconds: number,
  type: WriteType = WriteType.Put,
  isLong = false,
): void {
  const startTs = tsAgo(seconds)
  const value = utf8(`value ${logical}`)
  const shortValue = type === WriteType.Put && !isLong ? value : undefined
  if (type === WriteType.Put && isLong) writer.put(Cf.Default, versionKey(key, startTs), value)
  writer.put(
    Cf.Write,
    versionKey(key, tsAgo(seconds)),
    encodeWrite(newWrite(type, startTs, shortValue, unknownChange, 0n)),
  )
}

type Run = <T>(read: PackedRead<T>) => T
const native =
  (reader: EngineReader): Run =>
  read =>
    read.decode(reader.records!.read(read.request()))
const reference =
  (reader: EngineReader): Run =>
  read =>
    read.reference(reader)

function scanAll(run: Run, more: Partial<NewerScan>): { changes: Change[]; examined: number } {
  const all = { changes: [] as Change[], examined: 0 }
  const scan = { start: emptyBytes, end: emptyBytes, afterTs: tsZero, rowsMax: 1_024, ...more }
  for (let start: Uint8Array | undefined = scan.start; start !== undefined;) {
    const { changes, resume, examined }: NewerPage = run(packedNewer({ ...scan, start }))
    all.changes.push(...changes)
    all.examined += examined
    start = resume
  }
  return all
}

const text = (value: unknown): string =>
  JSON.stringify(value, (_, one: unknown) =>
    typeof one === 'bigint' ? String(one) : one instanceof Uint8Array ? one.join() : one,
  )

await t.test('both reads equal their reference, across flushes, deletions and snapshots', async t => {
  const engine = open('random')
  const random = seededRandom(67)
  const checkpoints = [tsZero]
  let snapshot = engine.snapshot()
  let compared = 0
  for (let round = 0; round < rounds(50, 500); round++) {
    const writer = new BatchWriter()
    // Some files have more recent versions than their property lists, and some only versions that are too old for it.
    const seconds = random.below(6) === 0 ? 3_600 : 30
    for (let left = random.below(10) === 0 ? 700 : random.below(30); left > 0; left--)
      add(
        writer,
        keyOf(random.below(200)),
        seconds,
        [1, 1, 1, 2, 3, 4][random.below(6)] as WriteType,
        random.below(5) === 0,
      )
    const from = random.below(200)
    if (random.below(5) === 0) writer.deleteRange(Cf.Write, keyOf(from), keyOf(from + 20))
    for (const { key } of engine.scan({ cf: Cf.Write, start: keyOf(from), end: emptyBytes, rowsMax: 2, bytesMax: 1e6 })
      .rows)
      writer.del(Cf.Write, key)
    engine.write(writer.finish())
    checkpoints.push(tsAgo(seconds))
    if (random.below(3) === 0) await flushed(engine)
    if (random.below(20) === 0) engine.compact(Cf.Write, emptyBytes, emptyBytes)
    const first = random.below(150)
    const afterTs = checkpoints.at(-1 - random.below(Math.min(checkpoints.length, random.below(2) === 0 ? 4 : 100)))!
    const scan = { start: keyOf(first), end: random.below(4) === 0 ? emptyBytes : keyOf(first + 50), afterTs }
    const { changes } = scanAll(reference(engine), scan)
    for (const reader of [engine, snapshot]) {
      const found = scanAll(native(reader), { ...scan, rowsMax: 20 + random.below(300) }).changes
      if (text(found) !== text(scanAll(reference(reader), scan).changes)) t.fail(`the changes differ in round ${round}`)
      const read = packedValues(changes.slice(0, 200), random.below(4) > 0, 1 << 20)
      if (text(native(reader)(read)) !== text(reference(reader)(read))) t.fail(`the values differ in round ${round}`)
      compared += found.length
    }
    if (random.below(4) > 0) continue
    snapshot.release()
    snapshot = engine.snapshot()
  }
  t.ok(compared > 2_000, `${compared} changes were compared`)
  snapshot.release()
  await engine.close()
})

await t.test('20 changes among 50,000 rows are found without a scan, wherever they are stored', async t => {
  let engine = open('counts')
  const load = new BatchWriter()
  for (let at = 0; at < 50_000; at++) add(load, keyOf(at), 70)
  engine.write(load.finish())
  const afterTs = tsAgo(60)
  const changed = new BatchWriter()
  for (let at = 0; at < 20; at++) add(changed, keyOf(at * 2_500), 50)
  const check = (where: string): void => {
    const { changes, examined } = scanAll(native(engine), { afterTs })
    t.equal(changes.length, 20, where)
    t.ok(examined <= 600, `${where}: ${examined} entries examined`)
  }
  engine.write(changed.finish())
  check('in the memtable')
  const one = native(engine)(packedNewer({ start: keyOf(0), end: keyOf(1), afterTs, rowsMax: 1_024 }))
  t.same([one.changes.length, one.rowsRead], [1, 1], 'the changes of other ranges do not count as rows')
  await flushed(engine)
  check('in one file with all other rows')
  await engine.close()
  engine = open('counts')
  check('after a restart')
  const { rows } = engine.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 })
  const copy = rows.reduce((writer, { key, value }) => writer.put(Cf.Write, key, value), new BatchWriter()).finish()
  await engine.close()
  engine = open('replica')
  await ingested(engine, [copy])
  check('on a new replica, from a Raft snapshot')

  const burstTs = tsAgo(40)
  const burst = new BatchWriter()
  for (let at = 0; at < 2_000; at++) add(burst, keyOf(at * 25), 30)
  engine.write(burst.finish())
  await flushed(engine)
  const iterated = native(engine)(packedNewer({ start: emptyBytes, end: emptyBytes, afterTs, rowsMax: 1_024 }))
  t.ok(iterated.rowsRead >= 1_024, 'the rows of a file that is iterated do')
  for (const [from, count] of [[burstTs, 2_000] as const, [afterTs, 2_020] as const]) {
    const { changes, examined } = scanAll(native(engine), { afterTs: from })
    t.equal(changes.length, count)
    t.ok(examined < 3 * count, `only the file with more changes than it lists is read: ${examined} entries examined`)
  }
  await engine.close()
})
