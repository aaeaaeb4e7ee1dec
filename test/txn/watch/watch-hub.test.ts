/** What a store tells watchers, in virtual time: when, how much, and where somebody else has to go on. */
import t from 'tap'
import { compareBytes, emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, type Ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { tsNext, tsPrevious, tsZero } from '../../../src/common/keys/ts-codec.js'
import { changeHeaderBytes } from '../../../src/mvcc/changes.js'
import type { Requests, Responses } from '../../../src/wire/messages.js'
import { key, put, TxnStores, type Asked } from '../stores.js'

type Watching = Partial<Omit<Requests['KvWatch'], 'context'>>
const everywhere = { start: encodeBytes(key('a')), end: encodeBytes(key('z')) }
const watch = (stores: TxnStores, after: Ts, more: Watching = {}): Asked<'KvWatch'> =>
  stores.ask('KvWatch', {
    ...everywhere,
    after,
    afterKey: emptyBytes,
    wanted: tsZero,
    waitMs: 1_000,
    ...more,
  })
const textsOf = ({ changes }: Responses['KvWatch']): string[] =>
  changes.unpack(4).map(row => `${fromUtf8(row.key)}=${fromUtf8(row.value.subarray(changeHeaderBytes))}`)

interface Place {
  readonly id?: number
  readonly key?: Uint8Array
}

/** As a client does it: goes on from where the last answer ended, until there are so many changes. */
function collect(
  stores: TxnStores,
  from: Ts,
  count: number,
  { id = 1, key: behind = emptyBytes }: Place = {},
): string[] {
  const texts: string[] = []
  const { cluster } = stores
  for (let [after, afterKey, rounds] = [from, behind, 0]; texts.length < count && rounds < 40; rounds++) {
    const region = cluster.region(id)
    const start = compareBytes(region.startKey, everywhere.start) > 0 ? region.startKey : everywhere.start
    const asked = stores.send(
      'KvWatch',
      {
        context: { ...cluster.context(region), timeoutMs: 60_000 },
        ...everywhere,
        start,
        after,
        afterKey,
        wanted: tsZero,
        waitMs: 200,
      },
      cluster.leader(id)!,
    )
    stores.cluster.world.until(() => asked.result !== undefined, 2_000)
    if (asked.result?.ok !== true) {
      stores.cluster.world.runFor(20)
      continue
    }
    texts.push(...textsOf(asked.result.value))
    after = asked.result.value.next
    afterKey = asked.result.value.nextKey
  }
  return texts
}

function write(stores: TxnStores, name: string, value: string): Ts {
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put(name, value)]))
  const commitTs = stores.now()
  stores.must('KvCommit', { keys: [key(name)], startTs, commitTs })
  return commitTs
}

t.test('a waiting watcher gets a commit within 20 ms; after a quiet second it gets the resolved timestamp', t => {
  const stores = new TxnStores()
  const { world } = stores.cluster
  const from = stores.now()
  const quiet = watch(stores, from)
  t.ok(world.until(() => quiet.result !== undefined, 1_200))
  const { next, nextKey, changes } = stores.answerOf(quiet)
  t.same([changes.length, nextKey.length, next > from], [0, 0, true])
  const waits = watch(stores, next)
  world.runFor(300)
  const commitTs = write(stores, 'row', 'value')
  t.ok(world.until(() => waits.result !== undefined, 20))
  const reported = stores.answerOf(waits)
  t.same([textsOf(reported), reported.next >= commitTs], [['row=value'], true])
  const wanted = watch(stores, reported.next, { wanted: stores.now() })
  t.ok(
    world.until(() => wanted.result !== undefined, 20),
    'a region in which nothing happens says so at once when it is asked to',
  )
  t.end()
})

t.test('an open transaction holds back what was committed since it began, and is shown when that takes long', t => {
  const stores = new TxnStores()
  const { world } = stores.cluster
  const from = stores.now()
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('slow', '1')], { lockTtl: 60_000n }))
  write(stores, 'row', 'value')
  const found = stores.answerOf(watch(stores, from))
  t.same([found.changes.length, found.next <= startTs], [0, true])
  const waits = watch(stores, found.next, { waitMs: 3_000 })
  t.ok(world.until(() => waits.result !== undefined, 4_000))
  const { heldBy, changes } = stores.answerOf(waits)
  t.same([changes.length, heldBy?.lockVersion, heldBy?.key], [0, startTs, key('slow')])
  stores.must('KvCommit', { keys: [key('slow')], startTs, commitTs: stores.now() })
  t.same(collect(stores, from, 2), ['row=value', 'slow=1'])
  t.end()
})

t.test('a watcher that starts in the past, or after a leader change, gets the same changes', t => {
  const stores = new TxnStores()
  const from = stores.now()
  const values = Array.from({ length: 30 }, (_, at) => `${at % 3 === 0 ? 'x'.repeat(400) : ''}${at}`)
  for (const [at, value] of values.entries()) write(stores, `row${at % 4}`, value)
  const all = values.map((value, at) => `row${at % 4}=${value}`)
  t.same(collect(stores, from, 30), all)
  stores.transfer()
  t.same(collect(stores, from, 30), all)
  write(stores, 'row9', 'last')
  t.same(collect(stores, from, 31), [...all, 'row9=last'])
  t.end()
})

t.test('waiting watchers are notified at once of a split or a new leader', t => {
  for (const event of ['split', 'transfer'] as const) {
    const stores = new TxnStores()
    const { cluster } = stores
    const { next } = stores.answerOf(watch(stores, stores.now(), { waitMs: 20_000 }))
    const waits = watch(stores, next, { waitMs: 20_000 })
    cluster.world.runFor(3_000)
    t.equal(waits.result, undefined)
    if (event === 'split') cluster.mustSplit('y')
    else stores.transfer()
    t.ok(cluster.world.until(() => waits.result !== undefined, 50))
    t.match(waits.result, {
      ok: false,
      error: event === 'split' ? { kind: 'EpochNotMatch', currentRegions: { length: 2 } } : { kind: 'NotLeader' },
    })
  }
  t.end()
})

t.test('behind a commit comes the very next timestamp, once, though the region is cut between the two', t => {
  for (const isRemembered of [true, false]) {
    const stores = new TxnStores()
    const { cluster } = stores
    // Who watches makes the leader remember what comes from then on.
    if (isRemembered) t.same(collect(stores, stores.now(), 1), [])
    const first = stores.now()
    const second = stores.now()
    stores.must('KvPrewrite', stores.prewriteOf(first, [put('b', '1'), put('n', '1')]))
    stores.must('KvPrewrite', stores.prewriteOf(second, [put('c', '2'), put('o', '2')]))
    const commitTs = stores.now()
    const commit = (name: string, startTs: Ts, ts: Ts): void => {
      const id = cluster.at(`x\0\0\0${name}`)
      const context = { ...cluster.context(cluster.region(id)), timeoutMs: 5_000 }
      stores.answerOf(stores.send('KvCommit', { context, keys: [key(name)], startTs, commitTs: ts }, cluster.elect(id)))
    }
    for (const name of ['b', 'n']) commit(name, first, commitTs)
    const waits = watch(stores, commitTs, { waitMs: 20_000 })
    cluster.mustSplit('x\0\0\0m')
    t.ok(cluster.world.until(() => waits.result !== undefined, 50))
    t.match(waits.result, { ok: false, error: { kind: 'EpochNotMatch' } })
    const [left, right] = ['b', 'n'].map(name => cluster.at(`x\0\0\0${name}`)) as [number, number]
    t.not(left, right)
    for (const id of [left, right]) cluster.elect(id)
    for (const name of ['c', 'o']) commit(name, second, tsNext(commitTs))
    const reported = (behind?: string): string[][] =>
      [left, right].map(id =>
        collect(stores, commitTs, 9, { id, ...(behind !== undefined && { key: encodeBytes(key(behind)) }) }),
      )
    t.same(reported(), [['c=2'], ['o=2']], 'behind all of the first')
    t.same(reported('b'), [['c=2'], ['n=1', 'o=2']], 'behind its first key')
    const { txn_watch_changes_total: remembered = 0 } = stores.txnsOf(cluster.leader()!).metrics()
    t.equal(remembered > 0, isRemembered, 'out of memory, or out of old versions')
    stores.transfer()
    t.same(reported(), [['c=2'], ['o=2']], 'the same where another leads, who remembers nothing')
  }
  t.end()
})

t.test('a watch below the safe point is refused; one exactly at it gets all changes', t => {
  const stores = new TxnStores()
  write(stores, 'row', 'old')
  const safePoint = stores.now()
  for (const { store } of stores.cluster.machines) store!.onSafePoint(safePoint)
  write(stores, 'row', 'new')
  const tooOld = { ok: false, error: { kind: 'BelowSafePoint', safeTs: safePoint } }
  t.match(watch(stores, tsPrevious(safePoint)).result, tooOld)
  t.match(
    watch(stores, safePoint, { afterKey: encodeBytes(key('a')) }).result,
    tooOld,
    'a delete at exactly the safe point may be gone',
  )
  t.same(collect(stores, safePoint, 1), ['row=new'])
  t.end()
})

t.test(
  'two hundred watchers resume behind a transaction that exceeds memory: each gets all of it, from one shared read',
  t => {
    const stores = new TxnStores()
    const { world } = stores.cluster
    const from = stores.now()
    let bytes = 0
    const look = (): void => {
      bytes = Math.max(bytes, stores.txnsOf(stores.cluster.leader()!).metrics().txn_watch_bytes!)
    }
    t.equal(collect(stores, from, 1).length, 0, 'somebody watches already')
    const startTs = stores.now()
    const rows = 14_000
    const perRequest = 1_000
    const value = 'v'.repeat(700)
    const names = Array.from({ length: rows }, (_, at) => `row${String(at).padStart(6, '0')}`)
    const parts = Array.from({ length: rows / perRequest }, (_, at) =>
      names.slice(at * perRequest, (at + 1) * perRequest),
    )
    for (const part of parts)
      stores.must(
        'KvPrewrite',
        stores.prewriteOf(
          startTs,
          part.map(name => put(name, value)),
          { primary: key(names[0]!) },
        ),
      )
    const commitTs = stores.now()
    for (const part of parts) {
      stores.must('KvCommit', { keys: part.map(name => key(name)), startTs, commitTs })
      look()
    }
    const watchers = Array.from({ length: 200 }, () => ({ ts: from, key: emptyBytes, heard: 0 }))
    const answers = new Set<unknown>()
    for (let round = 0; round < 60 && watchers.some(({ heard }) => heard < rows); round++) {
      const asked = watchers.map(({ ts, key: afterKey }) => watch(stores, ts, { afterKey }))
      world.until(() => asked.every(({ result }) => result !== undefined), 20_000)
      for (const [at, one] of asked.entries()) {
        const { changes, next, nextKey } = stores.answerOf(one)
        if (changes.length > 0) answers.add(changes)
        const watcher = watchers[at]!
        Object.assign(watcher, { ts: next, key: nextKey, heard: watcher.heard + changes.length })
      }
      look()
    }
    t.same(new Set(watchers.map(({ heard }) => heard)), new Set([rows]))
    t.ok(bytes < 10 << 20, `${bytes} bytes were remembered, of ${rows * value.length}`)
    t.ok(answers.size < 40, `${answers.size} answers were put together`)
    t.end()
  },
)

t.test('commits between two polls, or behind a lock that is older than the watch, also arrive within 20 ms', t => {
  const stores = new TxnStores()
  const { next } = stores.answerOf(watch(stores, stores.now()))
  write(stores, 'row', 'between')
  t.same(textsOf(stores.answerOf(watch(stores, next), 20)), ['row=between'])
  stores.transfer()
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('slow', '1')]))
  write(stores, 'row', 'behind')
  const waits = watch(stores, startTs)
  stores.cluster.world.runFor(10)
  stores.must('KvBatchRollback', { keys: [key('slow')], startTs })
  t.same(textsOf(stores.answerOf(waits, 20)), ['row=behind'])
  t.end()
})

t.test('a deposed leader does not move its mark by what its successor calls safe', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const old = cluster.leader()!
  const { next } = stores.answerOf(watch(stores, stores.now()))
  const ts = stores.now()
  const waits = watch(stores, next, { waitMs: 200 })
  stores.timestampMs = 5_000
  const change = { regionId: regionId(1), term: cluster.term(old) + 1, version: 1, index: 50, ts, isOpen: false }
  const from = { remote: 'successor', role: 'store', nodeId: 9, features: 0n, arrivedAtMs: 0 } as const
  stores
    .txnsOf(old)
    .handlers.TellSafeTs({ sequence: 1, isAll: true, closedTs: tsZero, changes: [change] }, () => {}, from)
  t.ok(stores.answerOf(waits).next < ts, 'it lacks the entries up to 50')
  t.end()
})

t.test('the number of waiting polls is bounded', t => {
  const stores = new TxnStores()
  const { next } = stores.answerOf(watch(stores, stores.now()))
  const refused = Array.from({ length: 65_540 }, () => watch(stores, next, { waitMs: 100 })).filter(
    ({ result }) => result !== undefined,
  )
  t.equal(refused.length, 4)
  t.match(refused[0], { result: { error: { kind: 'ServerIsBusy' } } })
  stores.cluster.world.runFor(300)
  t.equal(watch(stores, next).result, undefined, 'there is room again')
  t.end()
})
