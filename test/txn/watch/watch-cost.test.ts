/** The work that a store does for watches is linear in what they receive. */
import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { afterAll, changeHeaderBytes, ChangeLog } from '../../../src/mvcc/changes.js'
import { Backlog, PastChanges } from '../../../src/mvcc/past-changes.js'
import { RangeIndex } from '../../../src/mvcc/range-index.js'
import { WatchBacklogs } from '../../../src/txn/watch/watch-backlogs.js'
import { fc } from '../../fast-check.js'
import { key, put, TxnStores, type Asked } from '../stores.js'
import { TestEnv } from '../../world.js'

const poll = (
  stores: TxnStores,
  start: string,
  end: string,
  after: Ts,
  afterKey = emptyBytes,
  waitMs = 1_000,
): Asked<'KvWatch'> =>
  stores.ask('KvWatch', {
    start: encodeBytes(key(start)),
    end: encodeBytes(key(end)),
    after,
    afterKey,
    wanted: tsZero,
    waitMs,
  })

function write(stores: TxnStores, names: readonly string[], value: (name: string) => string = () => ''): void {
  const startTs = stores.now()
  stores.must(
    'KvPrewrite',
    stores.prewriteOf(
      startTs,
      names.map(name => put(name, value(name))),
    ),
  )
  stores.must('KvCommit', { keys: names.map(name => key(name)), startTs, commitTs: stores.now() })
}

const metricsOf = (stores: TxnStores): Readonly<Record<string, number>> =>
  stores.txnsOf(stores.cluster.leader()!).metrics()

t.test("a watch that resumes before many responses' worth of changes has its range scanned once", t => {
  const stores = new TxnStores(1)
  const from = stores.now()
  const valueOf = (name: string): string => name.padEnd([200, 1_000, 3_000][name.charCodeAt(name.length - 1) % 3]!, '.')
  const expected: string[] = []
  for (let txn = 8; txn > 0; txn--) {
    const names = Array.from({ length: 600 }, (_, at) => `row${1_000 + at}/${txn}${at % 7}`)
    write(stores, names, valueOf)
    expected.push(...names)
  }
  const scans = t.capture(PastChanges.prototype, 'take', PastChanges.prototype.take)
  const found: string[] = []
  let responses = 0
  for (let [after, afterKey] = [from, emptyBytes]; found.length < expected.length && responses < 50; responses++) {
    const { changes, next, nextKey } = stores.answerOf(poll(stores, 'a', 'z', after, afterKey))
    for (const row of changes.unpack(4)) {
      const name = fromUtf8(row.key)
      found.push(fromUtf8(row.value.subarray(changeHeaderBytes)) === valueOf(name) ? name : `wrong value of ${name}`)
    }
    ;[after, afterKey] = [next, nextKey]
    stores.cluster.world.runFor(200)
  }
  t.equal(found.join(), expected.join())
  t.ok(responses > 5, `${responses} responses`)
  t.equal(scans().filter(({ args: [page] }) => page.resume === undefined).length, 1)
  stores.cluster.world.runFor(40_000)
  t.match(
    metricsOf(stores),
    { txn_watched_regions: 0, txn_watchers: 0, txn_watch_bytes: 0 },
    'nothing is kept for a watcher that has left',
  )
  t.end()
})

t.test('a commit costs nothing for the watchers of other keys', t => {
  const stores = new TxnStores(1)
  const { next } = stores.answerOf(poll(stores, 'a', 'z', stores.now()))
  const polls = Array.from({ length: 2_000 }, (_, at) =>
    poll(stores, `key${at}`, `key${at}\0`, next, emptyBytes, 30_000),
  )
  stores.cluster.world.runFor(2_000)
  const lookups = t.capture(ChangeLog.prototype, 'after', ChangeLog.prototype.after)
  for (let at = 0; at < 50; at++) {
    write(stores, [`key${at}`])
    t.equal(stores.answerOf(polls[at]!, 100).changes.length, 1)
  }
  t.same([lookups().length, polls.filter(({ result }) => result !== undefined).length], [0, 50])
  t.end()
})

t.test("a waiting watcher gets its change when the region's change log overflows", t => {
  const stores = new TxnStores(1)
  const { next } = stores.answerOf(poll(stores, 'a', 'z', stores.now()))
  const waiting = poll(stores, 'mine', 'mine\0', next, emptyBytes, 30_000)
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('open', '')]))
  write(stores, ['mine'])
  for (let txn = 0; txn < 2; txn++)
    write(
      stores,
      Array.from({ length: 4_000 }, (_, at) => `other${at}`),
      () => 'v'.repeat(1_000),
    )
  stores.must('KvBatchRollback', { keys: [key('open')], startTs })
  let answer = stores.answerOf(waiting)
  for (let polls = 0; polls < 3 && answer.changes.length === 0; polls++)
    answer = stores.answerOf(poll(stores, 'mine', 'mine\0', answer.next))
  t.same(
    answer.changes.unpack(4).map(row => fromUtf8(row.key)),
    ['mine'],
  )
  t.end()
})

t.test("backlogs are shortened to fit the store's budget, and all stay usable", t => {
  const backlogs = new WatchBacklogs(new TestEnv())
  const entry = `${'\0'.repeat(7)}\x05`.padEnd(8_000, 'k')
  const from = afterAll(1n as Ts)
  const to = afterAll(9n as Ts)
  const ranges = Array.from({ length: 20 }, (_, at) => `range ${at}`)
  for (const range of ranges) backlogs.add(range, new Backlog(from, to, new Array<string>(2_000).fill(entry)))
  t.ok(backlogs.bytes <= 64 << 20 && backlogs.bytes > 32 << 20)
  t.ok(ranges.every(range => backlogs.find(range, from) !== undefined))
  t.end()
})

t.test('the range index finds exactly the ranges that contain a key', async t => {
  const bytes = fc.uint8Array({ max: 2, maxLength: 3 })
  await fc.assert(
    fc.property(fc.array(fc.record({ start: bytes, end: bytes })), bytes, (ranges, found) => {
      const index = new RangeIndex<(typeof ranges)[number]>()
      for (const range of ranges) index.add(range)
      for (const range of ranges.splice(0, ranges.length >>> 1)) index.delete(range)
      const items = [...index.containing(found)].flatMap(group => [...group.items])
      const expected = ranges.filter(
        ({ start, end }) => Buffer.compare(start, found) <= 0 && (end.length === 0 || Buffer.compare(found, end) < 0),
      )
      return items.length === expected.length && expected.every(range => items.includes(range))
    }),
  )
  t.pass('for random ranges and keys')
})
