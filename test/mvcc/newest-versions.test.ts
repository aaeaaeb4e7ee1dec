// The addon caches each key's newest commit record. Reads must match the reference after every kind of write, also at older snapshots.
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf, type EngineReader, type EngineSnapshot } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { packedPrefetch, packedRows, type PackedRead } from '../../src/mvcc/packed-read.js'
import { getRead, type ReadAt } from '../../src/mvcc/read.js'
import { encodeWrite, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { flushed, ingested, submitted, temporaryFolder } from '../engine/helpers.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'

const folder = temporaryFolder()
const engine = openRocksEngine({ path: join(folder.path, 'db') })
t.teardown(async () => {
  await engine.close()
  folder.remove()
})

const random = seededRandom(26)
const keys = Array.from({ length: 6 }, (_, at) => utf8(`key${at}`))
const anyKey = (): Uint8Array => encodeBytes(keys[random.below(keys.length)]!)
let now = 10
const recent = (): ReturnType<typeof ts> => ts(BigInt(now + 1 - random.below(random.below(3) === 0 ? 8 : 2)))
const readAt = (): ReadAt => ({
  ts: recent(),
  isolation: (['SI', 'RC', 'RcCheckTs'] as const)[random.below(3)]!,
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: random.below(2) === 0,
})

const text = (answer: unknown): string =>
  JSON.stringify(answer, (_, value: unknown) =>
    typeof value === 'bigint' ? String(value) : value instanceof Uint8Array ? value.join() : value,
  )

function difference<T>(reader: EngineReader, read: PackedRead<T>): string[] {
  const found = text(read.decode(reader.records!.read(read.request())))
  const expected = text(read.reference(reader))
  return found === expected ? [] : [`native: ${found}\nreference: ${expected}`]
}

const differences = (reader: EngineReader): string[] => [
  ...difference(reader, packedRows(getRead(readAt(), keys, 1 << 20))),
  ...difference(
    reader,
    packedPrefetch(
      keys.map(key => ({ key, engineKey: encodeBytes(key), startTs: recent(), withVersions: true, value: 'newest' })),
    ),
  ),
]

function commit(type: WriteType, value: Uint8Array | undefined, key = anyKey(), more = {}): BatchWriter {
  const write = { ...newWrite(type, ts(BigInt(++now)), value, unknownChange, 0n), ...more }
  return new BatchWriter().put(Cf.Write, versionKey(key, ts(BigInt(++now))), encodeWrite(write))
}

const put = (): BatchWriter => commit(WriteType.Put, utf8(`value ${now}`))

const batches: readonly (() => BatchWriter)[] = [
  put,
  put,
  put,
  put,
  // Several changes of one key in a batch.
  () =>
    Array.from({ length: 8 }, () =>
      batches[random.below(4) + random.below(2) * (5 + random.below(4))]!().finish(),
    ).reduce((batch, records) => batch.append(records, 1), new BatchWriter()),
  () =>
    new BatchWriter().put(
      Cf.Write,
      versionKey(anyKey(), recent()),
      encodeWrite(newWrite(WriteType.Put, ts(1n), utf8('late'), unknownChange, 0n)),
    ),
  () => commit(WriteType.Delete, undefined),
  () => commit(WriteType.Lock, undefined),
  () => commit(WriteType.Put, utf8('fenced'), anyKey(), { hasOverlappedRollback: true, gcFence: ts(BigInt(now + 3)) }),
  () =>
    new BatchWriter().put(
      Cf.Write,
      versionKey(anyKey(), ts(BigInt(++now))),
      encodeWrite(newRollback(ts(BigInt(now)), false)),
    ),
  () => {
    const key = anyKey()
    return commit(WriteType.Put, undefined, key).put(
      Cf.Default,
      versionKey(key, ts(BigInt(now - 1))),
      new Uint8Array(3_000).fill(now),
    )
  },
  () => keys.reduce((batch, key) => batch.del(Cf.Write, versionKey(encodeBytes(key), recent())), new BatchWriter()),
  () => new BatchWriter().deleteRange(Cf.Write, versionKey(anyKey(), recent()), emptyBytes),
]

t.test('gets and prefetches match the reference', async t => {
  const snapshots: EngineSnapshot[] = []
  const found: string[] = []
  for (let step = 0; step < rounds(300, 20_000) && found.length === 0; step++) {
    if (step % 100 === 50) await ingested(engine, [put().finish()])
    else if (step % 200 === 99) await flushed(engine)
    else if (step % 7 === 0) {
      const applied = submitted(engine, put().finish())
      // These reads race with the write, and must leave nothing stale behind.
      for (let i = 0; i < 20; i++) engine.records.read(packedRows(getRead(readAt(), keys, 1 << 20)).request())
      await applied
    } else engine.write(batches[random.below(batches.length)]!().finish())
    if (step % 3 === 0) snapshots.push(engine.snapshot())
    if (snapshots.length > 2) snapshots.shift()!.release()
    for (const reader of [...snapshots, engine, ...snapshots, engine]) found.push(...differences(reader))
  }
  for (const snapshot of snapshots) snapshot.release()
  t.same(found, [])
})

t.test('a scan finds the locks after the engine has stopped keeping them in order', async t => {
  const lock = encodeLock(newLock({ type: LockType.Put, primary: utf8('p'), startTs: ts(1n), ttl: 1n }))
  const keyOf = (at: number): Uint8Array => encodeBytes(utf8(`lock${String(at).padStart(6, '0')}`))
  const scan = packedRows({
    ...readAt(),
    isolation: 'SI',
    kind: 'scan',
    start: keyOf(0),
    end: keyOf(999_999),
    isReverse: false,
    rowsMax: 100,
    bytesMax: 1 << 20,
    keysMax: 100,
    keysOnly: false,
    sampleStep: 0,
  })
  for (let round = 1; round <= 2; round++) {
    for (let first = round * 10_000; first < round * 10_000 + 5_000; first += 500) {
      const puts = new BatchWriter()
      const deletes = new BatchWriter()
      for (let at = first; at < first + 500; at++) puts.put(Cf.Lock, keyOf(at), lock)
      for (let at = first + 1; at < first + 500; at++) deletes.del(Cf.Lock, keyOf(at))
      for (const batch of [puts, deletes]) engine.write(batch.finish())
    }
    t.equal(scan.decode(engine.records.read(scan.request())).errors.length, round * 10)
  }
})

t.test('a batch that changes a lock several times leaves what its last change says', async t => {
  const names = ['a', 'b', 'c', 'd', 'e']
  const model = new Map<string, string>()
  const wrong: number[] = []
  for (let step = 0; step < rounds(1_000, 50_000); step++) {
    const batch = new BatchWriter()
    for (let left = random.below(9); left >= 0; left--) {
      const name = names[random.below(names.length)]!
      const choice = random.below(41)
      if (choice === 40) batch.deleteRange(Cf.Lock, utf8(name), utf8(`${name}~`))
      else if (choice < 20) batch.del(Cf.Lock, utf8(name))
      else batch.put(Cf.Lock, utf8(name), utf8(`${step}.${left}`)).put(Cf.Default, utf8(name), emptyBytes)
      if (choice === 40 || choice < 20) model.delete(name)
      else model.set(name, `${step}.${left}`)
    }
    engine.write(batch.finish())
    const stored = (name: string): string | undefined => {
      const value = engine.get(Cf.Lock, utf8(name))
      return value && fromUtf8(value)
    }
    if (names.some(name => stored(name) !== model.get(name))) wrong.push(step)
  }
  t.same(wrong, [])
})
