import t from 'tap'
import type { Random } from '../../src/common/env.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { MemEngine } from '../../src/engine/mem-engine.js'
import { garbageOf, GcRule, longValueKey, type Garbage } from '../../src/mvcc/gc.js'
import { afterVersions, versionKey } from '../../src/mvcc/keys.js'
import { changeAt, unknownChange } from '../../src/mvcc/last-change.js'
import { describeResult } from '../../src/mvcc/read-text.js'
import { readKeys, scanKeys } from '../../src/mvcc/reader.js'
import { encodeWrite, newRollback, newWrite, WriteType, type Write } from '../../src/mvcc/write.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { randomGet, randomHistories, randomScan, recordsOf, tsEnd } from './random-mvcc.js'
import { engineWith } from './stored.js'

const seeds = rounds(300, 800)
const everything = { start: new Uint8Array(0), end: new Uint8Array(0), rowsMax: 1e6, bytesMax: Infinity }
const rowsOf = (engine: MemEngine): readonly Row[] => engine.scan({ cf: Cf.Write, ...everything }).rows

function remove(engine: MemEngine, garbage: readonly Garbage[]): void {
  const batch = new BatchWriter()
  for (const { cf, key } of garbage) batch.del(cf, key)
  if (garbage.length > 0) engine.write(batch.finish())
}

/** What a compaction does that meets some of the rows: it drops what may go alone. */
function compactSome(engine: MemEngine, horizon: Ts, random: Random): void {
  const rule = new GcRule(horizon)
  const met = rowsOf(engine).filter(() => random.below(3) > 0)
  remove(
    engine,
    met
      .filter(row => rule.classify(row) === 'drop')
      .flatMap(row => {
        const value = longValueKey(row)
        return [{ cf: Cf.Write, key: row.key }, ...(value === undefined ? [] : [{ cf: Cf.Default, key: value }])]
      }),
  )
}

/** Nobody can tell the difference who reads at the horizon or above. */
t.test('GC in any order does not change reads at or above the horizon', async t => {
  for (let seed = 1; seed <= seeds; seed++) {
    const random = seededRandom(seed)
    const histories = randomHistories(random)
    const engine = engineWith(recordsOf(histories))
    const untouched = engineWith(recordsOf(histories))
    let horizon = 1 + random.below(tsEnd)
    for (let step = 0; step < 4; step++) {
      if (random.below(2) === 0) compactSome(engine, ts(BigInt(horizon)), random)
      else {
        const engineKey = encodeBytes(histories[random.below(histories.length)]!.key)
        const range = {
          start: versionKey(engineKey, ts(BigInt(horizon))),
          end: afterVersions(engineKey),
          rowsMax: 1e6,
          bytesMax: Infinity,
        }
        remove(engine, garbageOf(engine.scan({ cf: Cf.Write, ...range }).rows, ts(BigInt(horizon))))
      }
      const get = randomGet(random, histories)
      const scan = randomScan(random, histories)
      const at = random.below(4) === 0 ? tsMax : ts(BigInt(horizon + random.below(tsEnd)))
      const texts = [engine, untouched].map(one =>
        [
          readKeys(one, { ...get, ts: at, bytesMax: Infinity }),
          scanKeys(one, { ...scan, ts: at, bytesMax: Infinity, keysMax: Infinity, rowsMax: 1e6 }),
        ]
          .map(answer =>
            describeResult({
              ...answer,
              statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 },
            }),
          )
          .join('\n'),
      )
      if (texts[0] !== texts[1])
        t.fail(`seed ${seed}, horizon ${horizon}, read at ${at}:\n${texts[0]}\ninstead of\n${texts[1]}`)
      horizon += random.below(8)
    }
  }
  t.pass(`${seeds} histories`)
})

const engineKey = encodeBytes(Buffer.from('k'))
const at = (commitTs: number, write: Write): Row => ({
  key: versionKey(engineKey, ts(BigInt(commitTs))),
  value: encodeWrite(write),
})
const put = (startTs: number, value: string | null = 'v'): Write =>
  newWrite(WriteType.Put, ts(BigInt(startTs)), value === null ? undefined : Buffer.from(value), unknownChange, 0n)
const deleted = (startTs: number): Write =>
  newWrite(WriteType.Delete, ts(BigInt(startTs)), undefined, unknownChange, 0n)
const locked = (startTs: number, change = unknownChange): Write =>
  newWrite(WriteType.Lock, ts(BigInt(startTs)), undefined, change, 0n)
const verdicts = (horizon: number, ...rows: readonly Row[]): string => {
  const rule = new GcRule(ts(BigInt(horizon)))
  return rows.map(row => rule.classify(row)).join(' ')
}

t.test('the version that is visible at the horizon is kept', async t => {
  const rows = [at(50, put(49)), at(40, put(39)), at(30, put(29))]
  t.equal(verdicts(40, ...rows), 'keep keep drop', 'exactly at the horizon')
  t.equal(verdicts(39, ...rows), 'keep keep keep')
  t.equal(verdicts(50, ...rows), 'keep drop drop')
})

t.test('a Delete record is removed last, with the versions that it hides', async t => {
  const rows = [at(50, deleted(49)), at(40, put(39, null)), at(30, put(29))]
  t.equal(verdicts(50, ...rows), 'end drop drop')
  t.equal(verdicts(49, ...rows), 'keep keep drop')
  t.same(
    garbageOf(rows, ts(50n)).map(
      ({ cf, key }) => `${cf} ${Buffer.from(key).readBigUInt64BE(key.length - 8) ^ 0xffff_ffff_ffff_ffffn}`,
    ),
    ['2 50', '0 39', '2 40', '2 30'],
    'long values as well',
  )
})

t.test(
  'rollbacks and Lock records are collected, and transactions that began below the horizon are refused',
  async t => {
    const marked = { ...put(35), hasOverlappedRollback: true, gcFence: tsZero }
    t.equal(
      verdicts(
        50,
        at(49, newRollback(ts(49n), true)),
        at(45, locked(44)),
        at(40, marked),
        at(35, { ...marked, gcFence: ts(40n) }),
      ),
      'drop drop keep drop',
    )
    t.equal(verdicts(49, at(50, newRollback(ts(50n), true))), 'keep')
    t.equal(verdicts(50, at(50, newRollback(ts(50n), true))), 'keep', 'its transaction is not below the horizon')
  },
)

t.test('a record that a late rewrite restored is invisible to all valid readers', async t => {
  const resurrected = at(20, { ...put(19), hasOverlappedRollback: true, gcFence: ts(30n) })
  t.equal(verdicts(30, resurrected, at(10, put(9))), 'end drop')
  t.equal(verdicts(29, resurrected, at(10, put(9))), 'keep drop', 'below its fence it counts')
})

t.test('the target of last-change is kept, or is a collected Delete', async t => {
  const rows = [at(60, locked(59, changeAt(20n, 9))), at(20, deleted(19)), at(10, put(9))]
  const engine = engineWith(rows.map(row => ({ cf: Cf.Write, ...row })))
  remove(engine, garbageOf(rows, ts(50n)))
  t.equal(rowsOf(engine).length, 1)
  const read = {
    ts: tsMax,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    needCommitTs: false,
  } as const
  t.equal(readKeys(engine, { ...read, kind: 'get', keys: [Buffer.from('k')], bytesMax: 1 }).rows.length, 0)
})

t.test('a prewrite that was delayed while its key was collected commits on the state that it checked', async t => {
  // Its Lock record remembers the version below it: the lock kept newer ones away, and the newest below the horizon stays.
  const before = [at(20, put(19, 'kept')), at(10, put(9))]
  const engine = engineWith(before.map(row => ({ cf: Cf.Write, ...row })))
  remove(engine, garbageOf(before, ts(50n)))
  engine.write(
    new BatchWriter().put(Cf.Write, at(60, locked(15)).key, encodeWrite(locked(15, changeAt(20n, 9)))).finish(),
  )
  const read = {
    ts: ts(70n),
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    needCommitTs: false,
  } as const
  t.match(describeResult(readKeys(engine, { ...read, kind: 'get', keys: [Buffer.from('k')], bytesMax: 1 })), /kept/)
})
