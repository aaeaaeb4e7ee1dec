// Compactions of both engines leave out what the reference (mvcc/gc.ts) lets go, and nothing else.
import t from 'tap'
import { toHex } from '../../src/common/encoding/bytes.js'
import { composeTs, ts, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { readTs, tsBytes } from '../../src/common/keys/ts-codec.js'
import { Cf, type Engine, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { GcRule, longValueKey, versionRules } from '../../src/mvcc/gc.js'
import { engineKeyOfVersion, versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { decodeWrite, encodeWrite, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { rounds } from '../long.js'
import { randomHistories, recordsOf, tsEnd, type KeyHistory } from '../mvcc/random-mvcc.js'
import { seededRandom } from '../raft/random.js'
import { garbageDeletes } from './garbage.js'
import { crashRocks, flushed, nextTurn, submitted, temporaryFolder } from './helpers.js'

const everything = { start: new Uint8Array(0), end: new Uint8Array(0), rowsMax: 1e6, bytesMax: 1e9 }
const writesOf = (engine: Engine): readonly Row[] => engine.scan({ cf: Cf.Write, ...everything }).rows
const keysOf = (engine: Engine, cf: Cf): string =>
  engine
    .scan({ cf, ...everything })
    .rows.map(row => toHex(row.key))
    .join('\n')

async function until(condition: () => boolean, what: string, msMax = 120_000): Promise<void> {
  const end = Date.now() + msMax
  while (!condition()) {
    if (Date.now() > end) throw new Error(`never: ${what}`)
    await new Promise(resolve => setTimeout(resolve, 20))
  }
}

interface Kind {
  readonly name: string
  open(): { readonly engine: Engine; crash(): Engine; remove(): Promise<void> }
  /** All that is flushed meets in one compaction. */
  compactAll(engine: Engine): void
}

const kinds: readonly Kind[] = [
  {
    name: 'memory',
    compactAll: engine => {
      engine.tidy(0)
    },
    open: () => {
      const options = {
        defer: (run: () => void) => {
          setImmediate(run)
        },
        versions: versionRules,
      }
      const engine = new MemEngine(options)
      const crash = (): Engine => {
        engine.crash()
        engine.reopen(options)
        return engine
      }
      return { engine, crash, remove: () => engine.close() }
    },
  },
  {
    name: 'RocksDB',
    compactAll: engine => {
      engine.compact(Cf.Write, everything.start, everything.end)
    },
    open: () => {
      const folder = temporaryFolder()
      let engine = openRocksEngine({ path: folder.path })
      const crash = (): Engine => {
        crashRocks(engine)
        return (engine = openRocksEngine({ path: folder.path }))
      }
      return {
        engine,
        crash,
        remove: async () => {
          await engine.close().catch(() => undefined)
          folder.remove()
        },
      }
    },
  },
]

/** Each history in a room of its own, so that thousands are one compaction. */
const inRoom = (room: number, history: KeyHistory): KeyHistory => ({
  ...history,
  key: Buffer.concat([Buffer.from(String(room).padStart(8, '0')), history.key]),
})

async function fill(engine: Engine, histories: readonly KeyHistory[]): Promise<void> {
  const batch = new BatchWriter()
  for (const { cf, key, value } of recordsOf(histories)) batch.put(cf, key, value)
  await submitted(engine, batch.finish())
  await flushed(engine)
}

for (const kind of kinds) {
  t.test(`${kind.name}: which versions compaction deletes, which the store must delete, and which remain`, async t => {
    const { engine, remove } = kind.open()
    t.teardown(remove)
    const random = seededRandom(7)
    const histories = Array.from({ length: rounds(80, 400) }, (_, room) =>
      randomHistories(random).map(one => inRoom(room, one)),
    ).flat()
    await fill(engine, histories)
    for (const horizon of [tsEnd / 3, tsEnd / 2, tsEnd].map(at => ts(BigInt(at)))) {
      const before = writesOf(engine)
      const rule = new GcRule(horizon)
      const verdicts = before.map(row => ({ row, verdict: rule.classify(row) }))
      const isPlain = ({ row, verdict }: (typeof verdicts)[number]): boolean =>
        verdict === 'drop' && longValueKey(row) === undefined
      engine.setHorizon(horizon)
      kind.compactAll(engine)
      const left = verdicts
        .filter(one => !isPlain(one))
        .map(({ row }) => toHex(row.key))
        .join('\n')
      await until(() => keysOf(engine, Cf.Write) === left, 'the compaction is over')
      const keys = engine.takeGarbage()
      const reported = verdicts.filter(one => one.verdict !== 'keep' && !isPlain(one))
      t.same(keys.map(toHex).sort(), [...new Set(reported.map(({ row }) => toHex(engineKeyOfVersion(row.key))))].sort())
      const deletes = garbageDeletes(engine, horizon, keys)
      if (deletes !== undefined) await submitted(engine, deletes)
      const hasNeededRollback = ({ key, value }: Row): boolean =>
        decodeWrite(value).hasOverlappedRollback && readTs(key, key.length - tsBytes) === horizon
      const again = new GcRule(horizon)
      t.ok(writesOf(engine).every(row => again.classify(row) === 'keep' || hasNeededRollback(row)))
      t.equal(
        keysOf(engine, Cf.Write),
        verdicts
          .filter(({ row, verdict }) => verdict === 'keep' || hasNeededRollback(row))
          .map(({ row }) => toHex(row.key))
          .join('\n'),
      )
      await flushed(engine)
    }
  })

  t.test(`${kind.name}: only a transaction that started below the horizon loses its rollbacks`, async t => {
    const { engine, remove } = kind.open()
    t.teardown(remove)
    const commit = (type: WriteType) => newWrite(type, ts(40n), undefined, unknownChange, 0n)
    const recordsAt = (at: Ts) => ({
      rollback: newRollback(at, true),
      'rollback in a Lock': { ...commit(WriteType.Lock), hasOverlappedRollback: true },
      'rollback in a Delete': { ...commit(WriteType.Delete), hasOverlappedRollback: true },
      Delete: commit(WriteType.Delete),
    })
    const batch = new BatchWriter()
    const names = new Map<string, string>()
    for (const at of [ts(49n), ts(50n)])
      for (const [name, record] of Object.entries(recordsAt(at))) {
        const key = versionKey(encodeBytes(Buffer.from(`${name} at ${at}`)), at)
        batch.put(Cf.Write, key, encodeWrite(record))
        names.set(toHex(key), `${name} at ${at}`)
      }
    await submitted(engine, batch.finish())
    await flushed(engine)
    const left = () => writesOf(engine).map(({ key }) => names.get(toHex(key)))
    engine.setHorizon(ts(50n))
    kind.compactAll(engine)
    await until(() => !left().includes('rollback at 49'), 'the compaction is over')
    await submitted(engine, garbageDeletes(engine, ts(50n))!)
    t.strictSame(left(), ['rollback at 50', 'rollback in a Delete at 50', 'rollback in a Lock at 50'])
  })

  t.test(`${kind.name}: a crash at any moment leaves no value without its record`, async t => {
    const opened = kind.open()
    t.teardown(opened.remove)
    let { engine } = opened
    const key = encodeBytes(Buffer.from('k'))
    const batch = new BatchWriter()
    for (let at = 10; at <= 100; at += 10) {
      batch.put(Cf.Default, versionKey(key, ts(BigInt(at - 1))), new Uint8Array(400))
      batch.put(
        Cf.Write,
        versionKey(key, ts(BigInt(at))),
        encodeWrite(newWrite(WriteType.Put, ts(BigInt(at - 1)), undefined, unknownChange, 0n)),
      )
    }
    await submitted(engine, batch.finish())
    await flushed(engine)
    const rows = (): string =>
      [Cf.Write, Cf.Default].map(cf => engine.scan({ cf, ...everything }).rows.length).join(' ')
    const collect = async (): Promise<Uint8Array> => {
      engine.setHorizon(ts(100n))
      kind.compactAll(engine)
      let deletes: Uint8Array | undefined
      await until(() => (deletes = garbageDeletes(engine, ts(100n))) !== undefined, 'garbage')
      return deletes!
    }
    const deletes = await collect()
    t.equal(rows(), '10 10', 'the filter leaves records whose values are elsewhere')
    await submitted(engine, deletes)
    t.equal(rows(), '1 1')
    await nextTurn()
    engine = opened.crash()
    t.equal(rows(), '10 10', 'nothing was flushed')
    await submitted(engine, await collect())
    await flushed(engine)
    engine = opened.crash()
    t.equal(rows(), '1 1')
  })
}

t.test('files with many old versions are found and compacted, which frees their space', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  const nowMs = 1_800_000_000_000
  const at = (ms: number): Ts => composeTs(nowMs + ms, 0)
  const keys = Array.from({ length: 8 }, (_, i) => encodeBytes(Buffer.from(`key ${i}`)))
  // One version of each key a flush: no file can tell that another has newer ones.
  for (let round = 0; round < 3; round++) {
    const batch = new BatchWriter()
    for (const key of keys) {
      batch.put(
        Cf.Default,
        versionKey(key, at(round * 10)),
        new Uint8Array(100_000).map((_, i) => (i * 7919 * (round + 1)) >>> 3),
      )
      batch.put(
        Cf.Write,
        versionKey(key, at(round * 10 + 1)),
        encodeWrite(newWrite(WriteType.Put, at(round * 10), undefined, unknownChange, 0n)),
      )
    }
    await submitted(engine, batch.finish())
    await flushed(engine)
  }
  const before = engine.stats().diskBytes
  t.notOk(engine.tidy(0), 'nothing may go yet')
  engine.setHorizon(at(5_000))
  await new Promise(resolve => setTimeout(resolve, 1_100))
  let deleted = 0
  await until(() => {
    engine.tidy(0)
    const deletes = garbageDeletes(engine, at(5_000))
    if (deletes !== undefined && deletes.length > 0) {
      deleted++
      engine.submit(deletes, () => {})
      engine.flush(() => {})
    }
    return engine.stats().diskBytes < before / 2
  }, 'half of the room')
  t.equal(writesOf(engine).length, keys.length)
  t.equal(engine.scan({ cf: Cf.Default, ...everything }).rows.length, keys.length)
  t.ok(deleted <= 3, `${deleted} rounds`)
})
