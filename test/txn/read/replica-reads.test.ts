/** Reads that followers answer show what the leader would, whatever lags, moves or is only in the leader's memory. */
import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { tsMax } from '../../../src/common/keys/ts-codec.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import { noExtras } from '../../../src/wire/context.js'
import type { RequestExtras, Responses } from '../../../src/wire/messages.js'
import type { Machine } from '../../store/kit.js'
import { key, put, TxnStores, type Asked } from '../stores.js'
import { useDrawnKnobs, wholePages } from '../../knobs.js'

useDrawnKnobs(t, wholePages)

const byReplica: RequestExtras = { ...noExtras, readMode: 'replica' }
const at = (ts: Ts, more: Partial<ReadAt> = {}): ReadAt => ({
  ts,
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
  ...more,
})
const followerOf = ({ cluster }: TxnStores): Machine => cluster.machines.find(machine => machine !== cluster.leader())!
const get = (
  stores: TxnStores,
  name: string,
  ts: Ts,
  machine = followerOf(stores),
  more: Partial<ReadAt> = {},
): Asked<'KvGet'> => stores.ask('KvGet', { at: at(ts, more), keys: [key(name)] }, machine, 5_000, byReplica)
const rowsOf = ({ rows }: Pick<Responses['KvGet'], 'rows'>): string[] => rows.unpack().map(row => fromUtf8(row.value))

function write(stores: TxnStores, name: string, value: string): Ts {
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put(name, value)]))
  const commitTs = stores.now()
  stores.must('KvCommit', { keys: [key(name)], startTs, commitTs })
  return commitTs
}

t.test('a follower returns earlier acknowledged writes, also when it has not received them yet', t => {
  const stores = new TxnStores()
  write(stores, 'row', 'first')
  write(stores, 'row', 'second')
  t.same(rowsOf(stores.answerOf(get(stores, 'row', stores.now()))), ['second'])
  const scanned = stores.ask(
    'KvScan',
    {
      at: at(stores.now()),
      start: encodeBytes(key('a')),
      end: emptyBytes,
      isReverse: false,
      rowsMax: 10,
      keysOnly: false,
      sampleStep: 0,
    },
    followerOf(stores),
    5_000,
    byReplica,
  )
  t.same(rowsOf(stores.answerOf(scanned)), ['second'])
  t.equal(followerOf(stores).store!.metrics()['store_replica_reads_total'], 2)
  t.end()
})

t.test("no commit is calculated at or below the timestamp of a follower's read afterwards", t => {
  const stores = new TxnStores()
  stores.cluster.world.runFor(100)
  const startTs = stores.now()
  const readTs = stores.now()
  t.same(rowsOf(stores.answerOf(get(stores, 'row', readTs))), [])
  const { onePcCommitTs } = stores.must(
    'KvPrewrite',
    stores.prewriteOf(startTs, [put('row', 'late')], { tryOnePc: true }),
  )
  t.ok(onePcCommitTs > readTs)
  t.same(rowsOf(stores.answerOf(get(stores, 'row', readTs))), [], 'so the same read sees the same')
  t.end()
})

t.test('an in-memory lock on the leader blocks a follower read, unless the reader knows its outcome', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'other', 'value')
  cluster.world.runFor(100)
  const startTs = stores.now()
  stores.stallLogs(true)
  const slow = stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'new')], { secondaries: [] }))
  cluster.world.runFor(10)
  const readTs = stores.now()
  const met = stores.answerOf(get(stores, 'row', readTs))
  t.equal(met.errors[0]?.kind, 'Locked')
  t.same(rowsOf(stores.answerOf(get(stores, 'row', readTs, followerOf(stores), { resolvedLocks: [startTs] }))), [])
  t.equal(stores.answerOf(get(stores, 'row', tsMax)).errors[0]?.kind, 'Locked', '"the latest" does not pass it either')
  const both = stores.answerOf(
    stores.ask('KvGet', { at: at(readTs), keys: [key('other'), key('row')] }, followerOf(stores), 5_000, byReplica),
  )
  t.same(
    [rowsOf(both), both.errors, both.keysRead],
    [['value'], [], 1],
    'what comes before it can be told, and nothing is said of the rest',
  )
  stores.stallLogs(false)
  stores.answerOf(slow)
  t.end()
})

t.test('a reader that knows a lock is committed gets its value, where the follower has only the lock', t => {
  const stores = new TxnStores()
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'new')]))
  const readTs = stores.now()
  t.equal(stores.answerOf(get(stores, 'row', readTs)).errors[0]?.kind, 'Locked')
  t.same(rowsOf(stores.answerOf(get(stores, 'row', readTs, followerOf(stores), { committedLocks: [startTs] }))), [
    'new',
  ])
  t.end()
})

t.test('a follower that cannot reach its leader fails the read in time, and one that is far behind at once', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'value')
  const follower = followerOf(stores)
  // Its engine stands still: it goes on to vote, and to follow.
  follower.isStalled = true
  write(stores, 'row', 'newer')
  const waits = get(stores, 'row', stores.now())
  cluster.world.runFor(300)
  t.equal(waits.result, undefined, 'a few entries are waited for')
  t.ok(cluster.world.until(() => waits.result !== undefined, 3_000))
  t.match(waits.result, { ok: false, error: { kind: 'ReadIndexNotReady', reason: /did not catch up/ } })
  for (let count = 0; count < 60; count++) write(stores, 'row', `${count}`)
  const refused = get(stores, 'row', stores.now())
  t.ok(cluster.world.until(() => refused.result !== undefined, 50))
  t.match(refused.result, { ok: false, error: { kind: 'ReadIndexNotReady', reason: /entries behind/ } })
  cluster.release(follower)
  cluster.world.runFor(500)
  t.same(rowsOf(stores.answerOf(get(stores, 'row', stores.now()))), ['59'])
  cluster.isolate(follower.id)
  const cut = get(stores, 'row', stores.now(), follower)
  t.ok(cluster.world.until(() => cut.result !== undefined, 2_000))
  t.match(cut.result, { ok: false, error: { kind: 'ReadIndexNotReady', reason: /is not responding/ } })
  t.end()
})

t.test('a deposed leader that does not know it yet lets no follower read the past', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'old')
  const old = cluster.leader()!
  const [friend, other] = cluster.machines.filter(machine => machine !== old) as [Machine, Machine]
  // The friend hears the requests' answers of the old leader, and raft of the new one.
  cluster.keeps = ({ from, to }) => from.storeId === old.id || to.storeId === old.id
  t.ok(cluster.world.until(() => cluster.leader() !== old, 10_000))
  cluster.elect()
  write(stores, 'row', 'new')
  for (const machine of [friend, other]) {
    if (machine === cluster.leader()) continue
    t.same(rowsOf(stores.answerOf(get(stores, 'row', stores.now(), machine))), ['new'])
  }
  const asked = get(stores, 'row', stores.now(), old)
  cluster.world.runFor(3_000)
  t.notOk(asked.result?.ok, 'nor answers itself')
  t.end()
})

t.test('a region that was split meanwhile is reported to the client', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'value')
  const follower = followerOf(stores)
  const context = { ...cluster.context(cluster.region()), timeoutMs: 1_000, extras: byReplica }
  cluster.mustSplit('y')
  cluster.world.runFor(200)
  const asked = stores.send('KvGet', { at: at(stores.now()), keys: [key('row')], context }, follower)
  t.ok(cluster.world.until(() => asked.result !== undefined, 1_000))
  t.match(asked.result, { ok: false, error: { kind: 'EpochNotMatch' } })
  t.end()
})

t.test('a follower that waits for a raft snapshot refuses reads within 50 ms', t => {
  const stores = new TxnStores(3, {
    logGcCountLimit: 10,
    idleFlushMs: 300,
    snapshotChunkBytes: 500,
    snapshotBytesPerSecond: 2_000,
  })
  const { cluster } = stores
  const follower = followerOf(stores)
  cluster.isolate(follower.id)
  for (let count = 0; count < 200; count++) write(stores, 'row', `${count}`)
  cluster.world.runFor(20_000)
  cluster.cut.clear()
  const outcomes: boolean[] = []
  while (outcomes.at(-1) !== true && outcomes.length < 1_000) {
    const asked = get(stores, 'row', stores.now())
    cluster.world.runFor(50)
    if (asked.result === undefined) break
    outcomes.push(asked.result.ok)
  }
  t.same(
    [cluster.snapshots > 0, outcomes.length > 40, outcomes.at(-1)],
    [true, true, true],
    'refused for seconds, never kept waiting',
  )
  t.same(rowsOf(stores.answerOf(get(stores, 'row', stores.now()))), ['199'])
  t.end()
})
