// What one call may cost and where it runs; and what native code makes of bytes that are no request and no record.
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { StorageError } from '../../src/common/errors.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import { Cf, type EngineReader, type RecordReader } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { packedRows, type RowsResult } from '../../src/mvcc/packed-read.js'
import { parseRead } from '../../src/mvcc/read-text.js'
import type { ScanRead } from '../../src/mvcc/read.js'
import { bytesText } from '../../src/mvcc/text.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { flushed, temporaryFolder, withoutPageCache } from '../engine/helpers.js'
import { seededRandom } from '../raft/random.js'

const nameOf = (index: number): Uint8Array => Buffer.from(`k${String(index).padStart(6, '0')}`)
const putRecord = encodeWrite(newWrite(WriteType.Put, ts(9n), Buffer.from('v'), unknownChange, 0n))
const lockOf = (key: Uint8Array): Uint8Array =>
  encodeLock(newLock({ type: LockType.Put, primary: key, startTs: ts(20n), ttl: 1n }))

/** A batch of some thousand keys at a time. */
function each(
  engine: RocksEngine,
  count: number,
  change: (batch: BatchWriter, key: Uint8Array, engineKey: Uint8Array) => void,
): void {
  for (let from = 0; from < count; from += 5_000) {
    const batch = new BatchWriter()
    for (let index = from; index < Math.min(count, from + 5_000); index++)
      change(batch, nameOf(index), encodeBytes(nameOf(index)))
    engine.write(batch.finish())
  }
}

const putAll = (engine: RocksEngine, count: number, commitTs = ts(10n)): void => {
  each(engine, count, (batch, _, engineKey) => {
    batch.put(Cf.Write, versionKey(engineKey, commitTs), putRecord)
  })
}

const recordsOf = (reader: EngineReader): RecordReader => {
  if (reader.records === undefined) throw new Error('the engine reads no records')
  return reader.records
}

type Asked = string | ScanRead
const readOf = (asked: Asked) => packedRows(typeof asked === 'string' ? parseRead(asked) : asked)
const now = (reader: EngineReader, asked: Asked): RowsResult =>
  readOf(asked).decode(recordsOf(reader).read(readOf(asked).request()))
const hot = (reader: EngineReader, asked: Asked): RowsResult | 'cold' => {
  const answer = recordsOf(reader).tryRead(readOf(asked).request())
  return answer === 'cold' ? answer : readOf(asked).decode(answer)
}
const later = (reader: EngineReader, asked: Asked): Promise<RowsResult> =>
  new Promise((resolve, reject) => {
    const pending = recordsOf(reader).readLater(readOf(asked).request(), result => {
      if (result.ok) resolve(readOf(asked).decode(result.value))
      else reject(result.error)
    })
    if (pending === undefined) reject(new Error('busy'))
  })

async function allPages(reader: EngineReader, read: ScanRead): Promise<{ rows: number; pages: number }> {
  const found = { rows: 0, pages: 0 }
  for (let [start, end] = [read.start, read.end]; found.pages < 100;) {
    const { rows, resume } = await later(reader, { ...read, start, end })
    found.rows += rows.length
    found.pages++
    if (resume === undefined) return found
    if (read.isReverse) end = resume
    else start = resume
  }
  throw new Error('it never ends')
}

async function withEngine(
  run: (engine: RocksEngine, again: () => Promise<RocksEngine>) => Promise<void>,
): Promise<void> {
  const folder = temporaryFolder()
  let engine = openRocksEngine({ path: folder.path })
  try {
    await run(engine, async () => {
      await engine.close()
      return (engine = openRocksEngine({ path: folder.path, knobs: withoutPageCache }))
    })
  } finally {
    await engine.close()
    folder.remove()
  }
}

t.test('an uncached read reports a cache miss, and a read thread reads the state at the time of the call', t =>
  withEngine(async (filled, again) => {
    putAll(filled, 5_000)
    const engine = await again()
    const get = `get ts=30 keys=${bytesText(nameOf(1234))},${bytesText(nameOf(9999))}`
    const scan = `scan ts=30 rowsMax=10 start=${bytesText(encodeBytes(nameOf(77)))}`
    t.equal(hot(engine, get), 'cold')
    t.equal(hot(engine, scan), 'cold')
    t.equal(hot(engine, `${scan} reverse`), 'cold')
    const got = later(engine, get)
    const scanned = later(engine, scan)
    each(engine, 5_000, (batch, _, engineKey) => {
      batch.del(Cf.Write, versionKey(engineKey, ts(10n)))
    })
    t.match(await got, { rows: { length: 1 }, keysRead: 2, errors: { length: 0 } })
    t.match(await scanned, { rows: { length: 10 }, resume: Uint8Array })
    t.match(now(engine, get), { rows: { length: 0 } })
  }),
)

t.test('a snapshot stays as it was, in all forms', t =>
  withEngine(async engine => {
    putAll(engine, 3)
    const snapshot = engine.snapshot()
    each(engine, 3, (batch, key, engineKey) => {
      batch.put(Cf.Lock, engineKey, lockOf(key))
    })
    const read = 'scan ts=30'
    for (const answer of [now(snapshot, read), hot(snapshot, read), await later(snapshot, read)])
      t.match(answer, { rows: { length: 3 }, errors: { length: 0 } })
    t.match(now(engine, read), { rows: { length: 0 }, errors: { length: 3 } })
    snapshot.release()
    t.throws(() => snapshot.records, /released/)
  }),
)

t.test('a page does not iterate over twenty thousand released locks', t =>
  withEngine(async engine => {
    const count = 20_000
    putAll(engine, count)
    each(engine, count, (batch, key, engineKey) => {
      batch.put(Cf.Lock, engineKey, lockOf(key))
    })
    each(engine, count, (batch, _, engineKey) => {
      batch.del(Cf.Lock, engineKey)
    })
    for (const direction of ['', ' reverse'])
      t.match(hot(engine, `scan ts=30 rowsMax=100${direction}`), { rows: { length: 100 } }, direction)
  }),
)

t.test('a long run of deleted rows ends a page, and the next page continues', async t => {
  // Each direction has its own engine, because a second scan would jump over the run.
  for (const isReverse of [false, true])
    await withEngine(async engine => {
      const count = 90_000
      putAll(engine, count)
      each(engine, count - 1, (batch, _, engineKey) => {
        batch.del(Cf.Write, versionKey(engineKey, ts(10n)))
      })
      await flushed(engine)
      const read: ScanRead = { ...(parseRead('scan ts=30') as ScanRead), isReverse }
      t.equal(hot(engine, { ...read, end: encodeBytes(nameOf(count - 1)) }), 'cold')
      t.same(await allPages(engine, read), { rows: 1, pages: 2 })
      t.same(await allPages(engine, read), { rows: 1, pages: 1 })
    })
})

t.test('one key may have any number of deleted versions', t =>
  withEngine(async engine => {
    const engineKey = encodeBytes(nameOf(0))
    const versions = 90_000
    for (const isThere of [true, false]) {
      for (let from = 10; from < versions; from += 5_000) {
        const batch = new BatchWriter()
        for (let at = from; at < from + 5_000; at++) {
          if (isThere) batch.put(Cf.Write, versionKey(engineKey, ts(BigInt(at))), putRecord)
          else batch.del(Cf.Write, versionKey(engineKey, ts(BigInt(at))))
        }
        engine.write(batch.finish())
      }
    }
    const batch = new BatchWriter()
    batch.put(Cf.Write, versionKey(engineKey, ts(5n)), putRecord)
    engine.write(batch.finish())
    t.match(await later(engine, `get keys=${bytesText(nameOf(0))}`), { rows: { length: 1 } })
    for (const read of ['scan', 'scan reverse'])
      t.match(await allPages(engine, parseRead(read) as ScanRead), { rows: 1 }, read)
  }),
)

t.test('a read of many keys runs off the event loop', t =>
  withEngine(async engine => {
    putAll(engine, 5_000)
    const keys = (count: number): string =>
      `get keys=${Array.from({ length: count }, (_, index) => bytesText(nameOf(index))).join()}`
    t.match(hot(engine, keys(100)), { rows: { length: 100 } })
    t.equal(hot(engine, keys(5_000)), 'cold')
    t.match(await later(engine, keys(5_000)), { rows: { length: 5_000 } })
  }),
)

t.test('damaged records are reported as errors', t =>
  withEngine(async engine => {
    const records: readonly (readonly [string, Cf, Uint8Array])[] = [
      ['write', Cf.Write, putRecord.subarray(0, 11)],
      ['write', Cf.Write, emptyBytes],
      ['write', Cf.Write, Uint8Array.of(...putRecord, 0)],
      ['lock', Cf.Lock, emptyBytes],
      ['lock', Cf.Lock, lockOf(nameOf(0)).subarray(0, 25)],
      ['value', Cf.Write, encodeWrite(newWrite(WriteType.Put, ts(9n), undefined, unknownChange, 0n))],
    ]
    const engineKey = encodeBytes(nameOf(0))
    for (const [what, cf, bytes] of records) {
      const key = cf === Cf.Write ? versionKey(engineKey, ts(10n)) : engineKey
      engine.write(new BatchWriter().put(cf, key, bytes).finish())
      for (const read of [`get keys=${bytesText(nameOf(0))}`, 'scan', 'scan reverse']) {
        t.throws(() => now(engine, read), { code: 'badRecord' }, `${what}, ${read}`)
        await t.rejects(later(engine, read), { code: 'badRecord' })
      }
      engine.write(new BatchWriter().del(cf, key).finish())
    }
    for (const key of ['', 'short', 'not an engine key']) {
      const stored = versionKey(Buffer.from(key), ts(10n)).subarray(0, key === 'short' ? 5 : undefined)
      engine.write(new BatchWriter().put(Cf.Write, stored, putRecord).finish())
      for (const read of ['scan', 'scan reverse'])
        t.throws(() => now(engine, read), { code: 'badRecord' }, `${key}, ${read}`)
      engine.write(new BatchWriter().del(Cf.Write, stored).finish())
    }
  }),
)

t.test('malformed requests are refused', t =>
  withEngine(engine => {
    putAll(engine, 100)
    const read = parseRead(`scan ts=${tsMax} resolved=3,4 committed=5 rowsMax=9`)
    const good = [packedRows(read).request(), packedRows(parseRead(`get keys=${bytesText(nameOf(3))}`)).request()]
    let refused = 0
    for (let seed = 1; seed <= 10_000; seed++) {
      const random = seededRandom(seed)
      const request = Uint8Array.from(good[random.below(2)]!)
      for (let flips = random.below(4); flips >= 0; flips--) request[random.below(request.length)] = random.below(256)
      const cut = request.subarray(0, random.below(3) === 0 ? random.below(request.length + 1) : request.length)
      try {
        recordsOf(engine).read(cut)
      } catch (error) {
        refused++
        if ((error as StorageError).code !== 'invalid') t.fail(`seed ${seed}: ${String(error)}`)
      }
    }
    t.ok(refused > 1_000, `${refused} refused`)
    return Promise.resolve()
  }),
)
