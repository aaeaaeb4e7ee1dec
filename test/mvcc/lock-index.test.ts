/** Up to when a region's log is complete, by its locks. */
import t from 'tap'
import type { Region } from '../../src/common/cluster/region.js'
import { compareBytes, emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { logIndex, regionId, term, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import { ok } from '../../src/common/result.js'
import { Cf, type Row, type ScanOptions } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { largeLocks, LockIndex, sampleOf, storeLocks } from '../../src/mvcc/lock-index.js'
import { encodeLock, LockType } from '../../src/mvcc/lock.js'
import { ResolvedTs } from '../../src/txn/resolved-ts/resolved-ts.js'
import { tsAt } from '../txn/action-store.js'

const engineKey = (name: string): Uint8Array => encodeBytes(utf8(name))
const record = (startTs: Ts, type: LockType = LockType.Put): Uint8Array =>
  encodeLock({
    type,
    primary: utf8('primary'),
    startTs,
    ttl: 3_000n,
    shortValue: undefined,
    forUpdateTs: tsZero,
    txnSize: 0n,
    minCommitTs: tsNext(startTs),
    useAsyncCommit: false,
    useOnePc: false,
    secondaries: [],
    rollbackTs: [],
    lastChange: unknownChange,
    txnSource: 0n,
    isLockedWithConflict: false,
    generation: 0n,
  })
const lock = (name: string, startTs: Ts, type?: LockType): Uint8Array =>
  new BatchWriter().put(Cf.Lock, engineKey(name), record(startTs, type)).finish()
const unlock = (...names: readonly string[]): Uint8Array =>
  names.reduce((writer, name) => writer.del(Cf.Lock, engineKey(name)), new BatchWriter()).finish()
const one = tsAt(1)
const two = tsAt(2)
const three = tsAt(3)

t.test('the oldest open transaction counts, in whatever order transactions start and end', t => {
  const index = new LockIndex()
  index.complete()
  t.equal(index.apply(lock('b', two)), true)
  index.apply(lock('a', one))
  index.apply(lock('c', three))
  index.apply(lock('a2', one))
  t.equal(index.oldest?.startTs, one)
  t.same([sampleOf(index.oldest!)!.key, sampleOf(index.oldest!)!.lock.primary], [utf8('a'), utf8('primary')])
  index.apply(unlock('a'))
  t.equal(index.oldest?.startTs, one, 'its other key is still locked')
  index.apply(lock('a2', one))
  index.apply(unlock('a2', 'c'))
  t.equal(index.oldest?.startTs, two, 'a lock that was written anew was one lock')
  index.apply(unlock('b', 'nobody'))
  t.same([index.oldest, index.size], [undefined, 0])
  t.end()
})

t.test('locks without data do not hold back the resolved timestamp, and raw writes are ignored', t => {
  const index = new LockIndex()
  index.apply(lock('a', one, LockType.Pessimistic))
  index.apply(lock('b', one, LockType.Lock))
  t.equal(index.oldest, undefined)
  t.equal(index.apply(new BatchWriter().put(Cf.Default, utf8('raw'), utf8('value')).finish()), false)
  index.apply(lock('a', one))
  t.equal(index.oldest?.startTs, one, 'it was prewritten')
  t.end()
})

t.test("the initial lock scan runs beside changes, and the log's changes win", t => {
  const index = new LockIndex()
  index.apply(unlock('a'))
  index.apply(lock('b', three))
  index.apply(new BatchWriter().deleteRange(Cf.Lock, engineKey('x'), engineKey('z')).finish())
  for (const name of ['a', 'b', 'c', 'y']) index.found(engineKey(name), record(one))
  t.equal(index.isComplete, false)
  index.complete()
  t.same([index.oldest?.startTs, index.size], [one, 2])
  index.apply(unlock('c'))
  t.equal(index.oldest?.startTs, three)
  index.keep(engineKey('c'), new Uint8Array(0))
  t.equal(index.oldest, undefined, 'it lies in another region now')
  t.end()
})

t.test("the index keeps a bounded number of a large transaction's keys, and learns of its end from the engine", t => {
  const index = new LockIndex()
  index.complete()
  for (let at = 0; at < 3 * largeLocks.usual; at++) index.apply(lock(`k${at}`, one))
  t.equal(index.size, largeLocks.usual)
  for (let at = 0; at < 3 * largeLocks.usual; at++) index.apply(unlock(`k${at}`))
  t.equal(index.oldest?.startTs, one)
  t.equal(index.large.length, 1)
  index.isOver(index.large[0]!)
  t.same([index.oldest, index.size], [undefined, 0])
  t.end()
})

t.test("a store's indexes share a budget, beyond which they keep 64 keys of a transaction", t => {
  const budget = { left: 1_500 }
  const indexes = Array.from({ length: 4 }, () => new LockIndex(largeLocks.usual, budget))
  for (const index of indexes) {
    index.complete()
    for (let at = 0; at < 1_000; at++) index.apply(lock(`k${at}`, one))
  }
  t.same(
    indexes.map(({ size }) => size),
    [1_000, 500, 64, 64],
  )
  const [whole, cut, small, left] = indexes as [LockIndex, LockIndex, LockIndex, LockIndex]
  small.apply(lock('other', two))
  small.apply(unlock('other'))
  t.equal(small.open.length, 1, 'a small transaction still ends with its last lock')
  for (const index of [whole, cut, small]) for (let at = 0; at < 1_000; at++) index.apply(unlock(`k${at}`))
  for (const index of [cut, small]) index.isOver(index.large[0]!)
  left.leaveBudget()
  left.apply(lock('late', two))
  t.equal(budget.left, 1_500)
  t.end()
})

/** A store that leads region 1, whose locks are cached, and may track `budget` locks. */
function leader(budget: number) {
  const deferred: (() => void)[] = []
  const engine = { rows: [] as Row[], rowsRead: 0 }
  const tryScan = ({ start, rowsMax }: ScanOptions): { rows: Row[]; more: boolean } => {
    const rest = engine.rows.filter(({ key }) => compareBytes(key, start) >= 0)
    engine.rowsRead += Math.min(rowsMax, rest.length)
    return { rows: rest.slice(0, rowsMax), more: rest.length > rowsMax }
  }
  const view = { pin: () => ok({ tryScan, release: () => {} }) }
  const ports = [
    {
      defer: (run: () => void) => deferred.push(run),
      knobs: { of: (knob: typeof storeLocks) => (knob === storeLocks ? budget : knob.usual) },
    },
    {
      readReplica: (_context: unknown, _range: unknown, _index: unknown, done: (viewed: unknown) => void) =>
        done(ok(view)),
    },
    {},
  ]
  const resolved = new ResolvedTs(...(ports as unknown as ConstructorParameters<typeof ResolvedTs>))
  const region = { regionId: regionId(1), startKey: emptyBytes, endKey: emptyBytes } as Region
  const settle = (): void => {
    while (deferred.length > 0) deferred.shift()!()
  }
  const lead = (): LockIndex => {
    resolved.onLeading(region, term(1), logIndex(1))
    settle()
    return resolved.get(region.regionId)!.locks
  }
  /** @returns the number of locks that the check has read */
  const checkLarge = (): number => {
    engine.rowsRead = 0
    resolved.checkLarge()
    settle()
    return engine.rowsRead
  }
  return { resolved, engine, lead, checkLarge }
}

t.test('the locks of a leadership return to the budget when it ends or is replaced', t => {
  const { resolved, lead } = leader(100)
  const trackedByNext = (): number => {
    const index = lead()
    for (let at = 0; at < 200; at++) index.apply(lock(`k${at}`, one))
    return index.size
  }
  t.same([trackedByNext(), trackedByNext()], [100, 100])
  resolved.onFollowing(regionId(1))
  t.equal(trackedByNext(), 100)
  t.end()
})

t.test("beyond the budget, one pass over a region's locks finds all transactions that have ended", t => {
  const { engine, lead, checkLarge } = leader(0)
  const index = lead()
  const txns = Array.from({ length: 60 }, (_, at) => ({
    startTs: tsAt(at + 1),
    names: Array.from({ length: 100 }, (_, row) => `k${100 + at}-${100 + row}`),
  }))
  for (const { startTs, names } of txns)
    for (const name of names) {
      index.apply(lock(name, startTs))
      engine.rows.push({ key: engineKey(name), value: record(startTs) })
    }
  const release = (names: readonly string[]): void => {
    index.apply(unlock(...names))
    const gone = new Set(names.map(name => engineKey(name).join()))
    engine.rows = engine.rows.filter(({ key }) => !gone.has(key.join()))
  }
  t.equal(checkLarge(), 0, 'a transaction with a tracked lock is open')
  // The first and the last keep only locks that the index does not track. The last has one, beyond the first page of a scan.
  const first = txns[0]!
  const last = txns[59]!
  release([...txns.slice(1, 14).flatMap(({ names }) => names), ...first.names.slice(0, 64), ...last.names.slice(0, 99)])
  const rowsRead = checkLarge()
  t.ok(rowsRead < 1.2 * engine.rows.length, `${rowsRead} of ${engine.rows.length} locks`)
  t.same(
    index.open.map(({ startTs }) => startTs),
    [first, ...txns.slice(14)].map(({ startTs }) => startTs),
  )
  t.end()
})

t.test('a transaction that gets a lock behind the scan stays open', t => {
  const { resolved, engine, lead, checkLarge } = leader(0)
  const index = lead()
  const names = Array.from({ length: 64 }, (_, at) => `k${at}`)
  for (const name of names) index.apply(lock(name, one))
  index.apply(unlock(...names))
  engine.rows = Array.from({ length: 5_000 }, (_, at) => ({ key: engineKey(`m${10_000 + at}`), value: record(two) }))
  resolved.checkLarge()
  index.apply(lock('a', one))
  engine.rows.unshift({ key: engineKey('a'), value: record(one) })
  checkLarge()
  t.equal(index.oldest?.startTs, one)
  t.end()
})
