import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { readTs, tsMax } from '../../src/common/keys/ts-codec.js'
import type { Row } from '../../src/engine/api.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { LockType, newLock } from '../../src/mvcc/lock.js'
import { scanLocks, type LockScan } from '../../src/mvcc/lock-scan.js'
import { prefetch, type KeyVersions } from '../../src/mvcc/prefetch.js'
import { parseRead } from '../../src/mvcc/read-text.js'
import { bytesText } from '../../src/mvcc/text.js'
import { Reader } from '../../src/mvcc/visibility.js'
import { isData, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { seededRandom } from '../raft/random.js'
import { randomHistories, recordsOf, tsEnd, type KeyHistory } from './random-mvcc.js'
import { engineWith } from './stored.js'

const read = (key: Uint8Array, startTs: bigint) => ({
  key,
  engineKey: encodeBytes(key),
  startTs: ts(startTs),
  withVersions: true,
  value: 'newest' as const,
})

/** The same facts, looked for in the whole history. */
function factsOf({ writes }: KeyHistory, startTs: bigint): Record<string, bigint | undefined> {
  const above = writes.filter(each => each.commitTs > startTs)
  return {
    newest: writes[0]?.commitTs,
    newestCommit: writes.find(({ write }) => write.type !== WriteType.Rollback)?.commitTs,
    data: writes.find(({ write }) => isData(write))?.commitTs,
    own: writes.find(({ write }) => write.startTs === startTs)?.commitTs,
    atStart: writes.find(each => each.commitTs <= startTs)?.commitTs,
    dataAfterStart: above.findLast(({ write }) => isData(write))?.commitTs,
  }
}

t.test('only the relevant versions are fetched, out of any number', async t => {
  for (let seed = 1; seed <= 1_000; seed++) {
    const random = seededRandom(seed)
    const histories = randomHistories(random)
    const engine = engineWith(recordsOf(histories))
    const startTs = BigInt(1 + random.below(tsEnd))
    for (const [at, memory] of prefetch(
      engine,
      histories.map(each => read(each.key, startTs)),
    ).entries()) {
      const found = memory.versions as KeyVersions & Record<string, Row | undefined>
      for (const [name, commitTs] of Object.entries(factsOf(histories[at]!, startTs))) {
        const row = found[name]
        const foundTs = row && readTs(row.key, row.key.length - 8)
        if (foundTs !== commitTs)
          t.fail(
            `seed ${seed}, start ${startTs}, ${bytesText(histories[at]!.key)}: ${name} is ${foundTs}, not ${commitTs}`,
          )
      }
    }
  }
  t.pass()
})

t.test('thousands of versions since a transaction began cost it no memory', async t => {
  const key = Buffer.from('hot')
  const put = { commitTs: ts(2n), write: newWrite(WriteType.Put, ts(1n), emptyBytes, unknownChange, 0n) }
  const rollbacks = Array.from({ length: 5_000 }, (_, at) => ({
    commitTs: ts(BigInt(5_010 - at)),
    write: newRollback(ts(BigInt(5_010 - at)), true),
  }))
  const engine = engineWith(recordsOf([{ key, lock: undefined, writes: [...rollbacks, put], longValues: [] }]))
  const [memory] = prefetch(engine, [read(key, 5n)])
  const rows = Object.values(memory!.versions!).filter(value => typeof value === 'object')
  t.ok(rows.length <= 6, `${rows.length} rows`)
  t.equal(memory!.versions!.versionsToData, 5_001)
})

t.test('locks of a range, by transaction, a page at a time', async t => {
  const lockOf = (name: string, startTs: bigint, type: LockType, forUpdateTs = 0n): KeyHistory => ({
    key: Buffer.from(name),
    writes: [],
    longValues: [],
    lock: newLock({ type, startTs: ts(startTs), primary: Buffer.from('p'), ttl: 1n, forUpdateTs: ts(forUpdateTs) }),
  })
  const engine = engineWith(
    recordsOf([
      lockOf('a', 5n, LockType.Put),
      lockOf('b', 7n, LockType.Pessimistic, 9n),
      lockOf('c', 5n, LockType.Lock),
      lockOf('d', 7n, LockType.Pessimistic, 12n),
    ]),
  )
  const keys = (scan: Partial<LockScan>): string => {
    const page = scanLocks(engine, {
      start: emptyBytes,
      end: emptyBytes,
      maxTs: tsMax,
      startTs: undefined,
      forUpdateTsMax: undefined,
      locksMax: 99,
      ...scan,
    })
    return page.locks.map(lock => bytesText(lock.key)).join('') + (page.resume ? '+' : '')
  }
  t.equal(keys({}), 'abcd')
  t.equal(keys({ maxTs: ts(6n) }), 'ac')
  t.equal(keys({ startTs: [ts(7n), ts(9n)] }), 'bd')
  t.equal(keys({ startTs: [ts(7n)], forUpdateTsMax: ts(10n) }), 'b')
  t.equal(keys({ locksMax: 3 }), 'abc+')
  t.equal(keys({ start: encodeBytes(Buffer.from('b')), end: encodeBytes(Buffer.from('d')) }), 'bc')
  const first = scanLocks(engine, {
    start: emptyBytes,
    end: emptyBytes,
    maxTs: ts(6n),
    startTs: undefined,
    forUpdateTsMax: undefined,
    locksMax: 1,
  })
  t.equal(keys({ start: first.resume!, maxTs: ts(6n) }), 'c')
})

t.test('in-memory locks are in key order, and visible until they are removed', async t => {
  const concurrency = new ConcurrencyManager(ts(3n))
  const held = ['b', 'a', 'c'].map(name => {
    const key = Buffer.from(name)
    return {
      key,
      engineKey: encodeBytes(key),
      lock: newLock({ type: LockType.Put, startTs: ts(5n), primary: key, ttl: 1n, minCommitTs: ts(8n) }),
    }
  })
  for (const lock of held) concurrency.lock(lock)
  const reader = (text: string): Reader => new Reader(parseRead(text))
  const first = (start: string, text = 'get ts=9'): string => {
    const error = concurrency.blockingIn(reader(text), encodeBytes(Buffer.from(start)), emptyBytes)
    return error?.kind === 'Locked' ? bytesText(error.lock.key) : 'free'
  }
  t.equal(first(''), 'a')
  t.equal(first('b'), 'b')
  t.equal(first('d'), 'free')
  t.equal(first('', 'get ts=7'), 'free', 'a reader below the min commit ts')
  t.equal(first('', 'get ts=9 committed=5'), 'a', 'committed, and about to be visible')
  t.throws(() => concurrency.lock(held[0]!), /one command at a time/)
  for (const lock of held) concurrency.unlock(lock)
  t.throws(() => concurrency.unlock(held[0]!), /the lock is held/)
  t.equal(first(''), 'free')
  t.equal(concurrency.maxTs, 3n)
  concurrency.limitMaxTs(ts(10n))
  t.notOk(concurrency.raiseMaxTs(ts(11n)))
  t.ok(concurrency.raiseMaxTs(ts(10n)))
  t.ok(concurrency.raiseMaxTs(tsMax))
  t.equal(concurrency.maxTs, 10n)
})
