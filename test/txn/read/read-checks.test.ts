/** KvCheckReads at one region's leader. */
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../../src/common/ids.js'
import type { Requests } from '../../../src/wire/messages.js'
import { key, put, TxnStores } from '../stores.js'

type Reads = Pick<Requests['KvCheckReads'], 'keys' | 'bounds'>
const bound = (name: string): Uint8Array => encodeBytes(key(name))
const both: Readonly<Record<string, Reads>> = {
  key: { keys: [key('row')], bounds: [] },
  range: { keys: [], bounds: [bound('r'), bound('s')] },
}

function check(stores: TxnStores, reads: Reads, readTs: Ts, commitTs: Ts, passedLocks: Ts[] = []): string {
  const asked = stores.ask('KvCheckReads', { ...reads, readTs, commitTs, passedLocks })
  stores.cluster.world.until(() => asked.result !== undefined, 5_000)
  const result = asked.result!
  return result.ok ? (result.value.errors[0]?.kind ?? 'passes') : result.error.kind
}

function commit(stores: TxnStores, op: 'Put' | 'Del' | 'Lock'): Ts {
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('row', '', { op })]))
  const commitTs = stores.now()
  stores.must('KvCommit', { keys: [key('row')], startTs, commitTs })
  return commitTs
}

for (const [name, reads] of Object.entries(both)) {
  void t.test(`${name}: only a put or a delete in (readTs, commitTs] conflicts`, async t => {
    const stores = new TxnStores()
    const before = stores.now()
    const [putTs, lockTs, deleteTs] = (['Put', 'Lock', 'Del'] as const).map(op => commit(stores, op)) as [Ts, Ts, Ts]
    t.equal(check(stores, reads, before, (putTs - 1n) as Ts), 'passes')
    t.equal(check(stores, reads, before, putTs), 'WriteConflict')
    t.equal(check(stores, reads, putTs, lockTs), 'passes')
    t.equal(check(stores, reads, lockTs, deleteTs), 'WriteConflict')
    t.equal(check(stores, reads, deleteTs, stores.now()), 'passes')
  })

  void t.test(`${name}: a lock blocks unless it is passed, also while it is only in memory`, async t => {
    const stores = new TxnStores()
    const readTs = stores.now()
    const startTs = stores.now()
    stores.stallLogs(true)
    const prewrite = stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('row', '')], { secondaries: [] }))
    stores.cluster.world.runFor(5)
    t.equal(check(stores, reads, readTs, stores.now()), 'Locked')
    stores.stallLogs(false)
    stores.answerOf(prewrite)
    t.equal(check(stores, reads, readTs, stores.now()), 'Locked')
    t.equal(check(stores, reads, readTs, stores.now(), [startTs]), 'passes')
  })

  void t.test(`${name}: a later one-phase commit lands above the check`, async t => {
    const stores = new TxnStores()
    // The store learns PD's time now, so that the check needs no new timestamp, which would raise max_ts too.
    check(stores, reads, stores.now(), stores.now())
    stores.cluster.world.runFor(20)
    const startTs = stores.now()
    const readTs = stores.now()
    const commitTs = stores.now()
    t.equal(check(stores, reads, readTs, commitTs), 'passes')
    const { onePcCommitTs } = stores.must(
      'KvPrewrite',
      stores.prewriteOf(startTs, [put('row', '')], { tryOnePc: true }),
    )
    t.ok(onePcCommitTs > commitTs)
  })

  void t.test(`${name}: a snapshot below the safe point is refused`, async t => {
    const stores = new TxnStores()
    const readTs = stores.now()
    const safePoint = stores.now()
    for (const { store } of stores.cluster.machines) store!.onSafePoint(safePoint)
    t.equal(check(stores, reads, readTs, stores.now()), 'BelowSafePoint')
    t.equal(check(stores, reads, safePoint, stores.now()), 'passes')
  })
}

void t.test('the end of a long range is checked too, also for locks that the index does not track', async t => {
  const stores = new TxnStores()
  const prewrite = (prefix: string, count: number): { keys: Uint8Array[]; startTs: Ts } => {
    const startTs = stores.now()
    const names = Array.from({ length: count }, (_, at) => `${prefix}${10_000 + at}`)
    const mutations = names.map(name => put(name, ''))
    stores.must('KvPrewrite', stores.prewriteOf(startTs, mutations))
    return { keys: names.map(name => key(name)), startTs }
  }
  for (const prefix of ['ra', 'rb', 'rc', 'rd', 're'])
    stores.must('KvCommit', { ...prewrite(prefix, 900), commitTs: stores.now() })
  const readTs = stores.now()
  const range = both['range']!
  t.equal(check(stores, range, readTs, stores.now()), 'passes')
  const small = prewrite('ry', 1)
  t.equal(check(stores, range, readTs, stores.now()), 'Locked')
  t.equal(check(stores, range, readTs, stores.now(), [small.startTs]), 'passes')
  const large = prewrite('q', 1_024)
  stores.must('KvPrewrite', stores.prewriteOf(large.startTs, [put('rz', '')]))
  t.equal(check(stores, range, readTs, stores.now(), [small.startTs]), 'Locked')
  stores.must('KvCommit', { ...small, commitTs: stores.now() })
  t.equal(check(stores, range, readTs, stores.now(), [large.startTs]), 'WriteConflict')
})

void t.test('invalid requests are refused', async t => {
  const stores = new TxnStores()
  const early = stores.now()
  const late = stores.now()
  const sorted = (ranges: number): Uint8Array[] =>
    Array.from({ length: 2 * ranges }, (_, at) => bound(`${10_000 + at}`))
  const a = bound('a')
  const b = bound('b')
  const c = bound('c')
  for (const bounds of [[], [a], [b, a], [a, a], [a, emptyBytes], [a, c, b, c], sorted(4_097)])
    t.equal(check(stores, { keys: [], bounds }, early, late), 'InvalidArgument')
  t.equal(check(stores, both['key']!, late, early), 'InvalidArgument')
  const page = stores.must('KvCheckReads', {
    keys: [],
    bounds: sorted(4_096),
    readTs: early,
    commitTs: late,
    passedLocks: [],
  })
  t.same(page.resume, sorted(65)[128], 'a response covers 64 ranges')
})
