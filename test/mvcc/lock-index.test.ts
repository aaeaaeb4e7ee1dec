/** Up to when a region's log is complete, by its locks. */
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { largeLocks, LockIndex, sampleOf } from '../../src/mvcc/lock-index.js'
import { encodeLock, LockType } from '../../src/mvcc/lock.js'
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
const [one, two, three] = [tsAt(1), tsAt(2), tsAt(3)]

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
  for (let at = 0; at < 1_000; at++) whole.apply(unlock(`k${at}`))
  for (const index of [cut, small]) index.isOver(index.large[0]!)
  left.leaveBudget()
  left.apply(lock('late', two))
  t.equal(budget.left, 1_500)
  t.end()
})
