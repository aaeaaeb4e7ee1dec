/** Up to when replicas answer by themselves: exact or not at all, whoever leads, dies, or holds a lock. */
import t from 'tap'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, storeId, term, type Ts } from '../../../src/common/ids.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { SafeTs } from '../../../src/txn/resolved-ts/safe-ts.js'
import { noExtras } from '../../../src/wire/context.js'
import type { RequestExtras } from '../../../src/wire/messages.js'
import { swap, type Machine } from '../../store/kit.js'
import { key, put, TxnStores, type Asked } from '../stores.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

const stale: RequestExtras = { ...noExtras, readMode: 'stale' }
const get = (stores: TxnStores, name: string, ts: Ts, machine: Machine): Asked<'KvGet'> =>
  stores.ask(
    'KvGet',
    {
      at: {
        ts,
        isolation: 'SI',
        resolvedLocks: [],
        committedLocks: [],
        isReplicaRead: false,
        isIssued: true,
        needCommitTs: false,
      },
      keys: [key(name)],
    },
    machine,
    5_000,
    stale,
  )
const followers = ({ cluster }: TxnStores): Machine[] =>
  cluster.machines.filter(machine => machine !== cluster.leader())

function write(stores: TxnStores, name: string, value: string): Ts {
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put(name, value)]))
  const commitTs = stores.now()
  stores.must('KvCommit', { keys: [key(name)], startTs, commitTs })
  return commitTs
}

/** undefined: it was refused */
function valueAt(stores: TxnStores, name: string, ts: Ts, machine: Machine): string | undefined {
  const asked = get(stores, name, ts, machine)
  stores.cluster.world.until(() => asked.result !== undefined, 2_000)
  if (asked.result?.ok !== true) {
    if (asked.result?.error.kind !== 'DataIsNotReady') throw new Error(JSON.stringify(asked.result))
    return undefined
  }
  if (asked.result.value.errors.length > 0) throw new Error('a lock was in the way')
  return (
    asked.result.value.rows
      .unpack()
      .map(row => fromUtf8(row.value))
      .join() || 'nothing'
  )
}

t.test('two seconds later every replica answers, each timestamp with what was there', t => {
  const stores = new TxnStores()
  const { world } = stores.cluster
  const before = stores.now()
  const first = write(stores, 'row', 'one')
  const second = write(stores, 'row', 'two')
  const after = stores.now()
  t.equal(valueAt(stores, 'row', after, followers(stores)[0]!), undefined)
  world.runFor(2_000)
  for (const machine of stores.cluster.machines) {
    t.same(
      [before, first, second, after].map(ts => valueAt(stores, 'row', ts, machine)),
      ['nothing', 'one', 'two', 'two'],
      `store ${machine.id}`,
    )
  }
  t.end()
})

t.test('with the leader dead, what was known stays true; what was not is refused', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'one')
  const ts = stores.now()
  cluster.world.runFor(2_000)
  const others = followers(stores)
  const dead = cluster.leader()!
  cluster.kill(dead)
  t.equal(valueAt(stores, 'row', ts, others[0]!), 'one')
  t.equal(valueAt(stores, 'row', stores.now(), others[0]!), undefined)
  cluster.elect()
  write(stores, 'row', 'two')
  const later = stores.now()
  cluster.world.runFor(4_000)
  for (const machine of others)
    t.same(
      [ts, later].map(one => valueAt(stores, 'row', one, machine)),
      ['one', 'two'],
    )
  t.end()
})

t.test('a lock holds back what was committed since it began, and not what was before; a pessimistic one nothing', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'one')
  const ts = stores.now()
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('other', 'slow')], { lockTtl: 60_000n }))
  const since = write(stores, 'row', 'two')
  cluster.world.runFor(5_000)
  const [follower] = followers(stores) as [Machine]
  t.same(
    [ts, since].map(one => valueAt(stores, 'row', one, follower)),
    ['one', undefined],
  )
  const { heldBy, resolvedTs } = stores.txnsOf(cluster.leader()!).resolved()
  t.same([heldBy?.key, heldBy?.primary, heldBy?.startTs], [key('other'), key('other'), startTs])
  t.ok(resolvedTs <= startTs && resolvedTs >= ts)
  stores.must('KvCommit', { keys: [key('other')], startTs, commitTs: stores.now() })
  stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'third'))
  cluster.world.runFor(2_000)
  t.equal(valueAt(stores, 'row', since, follower), 'two')
  t.equal(stores.txnsOf(cluster.leader()!).resolved().heldBy, undefined)
  t.end()
})

t.test('a lock that arrives while a timestamp request is in flight holds back what follows that timestamp', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', '0')
  const [follower] = followers(stores) as [Machine]
  stores.timestampWayMs = 400
  for (let round = 1; round <= 8; round++) {
    cluster.world.runFor(2_000 + round * 110)
    const startTs = stores.now()
    stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('row', `${round}`)], { lockTtl: 60_000n }))
    const commitTs = stores.now()
    cluster.world.runFor(4_000)
    t.equal(valueAt(stores, 'row', commitTs, follower), undefined, `${round}: nobody knows yet`)
    stores.must('KvCommit', { keys: [key('row')], startTs, commitTs })
    cluster.world.runFor(4_000)
    t.equal(valueAt(stores, 'row', commitTs, follower), `${round}`)
  }
  t.end()
})

t.test('an isolated, deposed leader does not advance the safe timestamp: others may have committed meanwhile', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'one')
  cluster.world.runFor(2_000)
  const old = cluster.leader()!
  cluster.isolate(old.id)
  t.ok(cluster.world.until(() => cluster.leader() !== old, 10_000))
  cluster.elect()
  const commitTs = write(stores, 'row', 'two')
  cluster.world.runFor(5_000)
  t.equal(valueAt(stores, 'row', commitTs, old), undefined)
  t.ok(stores.txnsOf(old).safeTs(cluster.region()) < commitTs)
  for (const machine of followers(stores))
    if (machine !== old) t.equal(valueAt(stores, 'row', commitTs, machine), 'two')
  cluster.cut.clear()
  cluster.world.runFor(4_000)
  t.equal(valueAt(stores, 'row', commitTs, old), 'two')
  t.end()
})

t.test('regions that are cut, and led by others, go on: nothing goes back', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'row', 'one')
  cluster.world.runFor(2_000)
  const [follower] = followers(stores) as [Machine]
  const lowest = (): Ts =>
    follower
      .store!.peers(0)
      .map(({ region }) => stores.txnsOf(follower).safeTs(region))
      .reduce((low, ts) => (ts < low ? ts : low))
  let last = lowest()
  t.ok(last > tsZero)
  for (let round = 0; round < 4; round++) {
    stores.transfer()
    cluster.world.runFor(700)
    t.ok(lowest() >= last)
    last = lowest()
  }
  cluster.mustSplit('y')
  cluster.world.runFor(3_000)
  t.equal(follower.store!.peers(0).length, 2)
  t.ok(lowest() > last, 'of both')
  t.end()
})

t.test('an idle region costs no message of its own', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  for (const at of ['b', 'c', 'd', 'e', 'f']) cluster.mustSplit(at)
  cluster.world.runFor(5_000)
  stores.safeTsUpdates.length = 0
  cluster.world.runFor(10_000)
  t.ok(stores.safeTsUpdates.length > 0)
  t.same(
    stores.safeTsUpdates.filter(({ changes }) => changes.length > 0),
    [],
  )
  t.ok(
    stores.safeTsUpdates.length <= 12 * 2 * cluster.machines.length,
    `${stores.safeTsUpdates.length} messages in 10 s, to two others each`,
  )
  t.end()
})

t.test('a leader that has not applied its own split shows nothing old of the keys that others lead by now', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  write(stores, 'a', 'one')
  cluster.world.runFor(2_000)
  const slow = cluster.leader()!
  // A condition waits for the engine, and all entries behind it.
  slow.isStalled = true
  cluster.put(slow, 'raw', 'value')
  cluster.world.runFor(20)
  cluster.write(slow, 'other', swap('other', 'old', 'new'), cluster.region())
  slow.store!.splitRegion(cluster.context(cluster.region()), [key('m')], () => {})
  cluster.world.runFor(500)
  const child = cluster.at('x\0\0\0a')
  const leader = cluster.elect(child)
  t.same([leader === slow, slow.store!.peers(0).length], [false, 1])
  const context = cluster.context(cluster.region(child))
  const startTs = stores.now()
  stores.answerOf(stores.send('KvPrewrite', { ...stores.prewriteOf(startTs, [put('a', 'two')]), context }, leader))
  const commitTs = stores.now()
  stores.answerOf(stores.send('KvCommit', { context, keys: [key('a')], startTs, commitTs }, leader))
  cluster.world.runFor(2_000)
  const asked = get(stores, 'a', commitTs, slow)
  cluster.world.until(() => asked.result !== undefined, 5_000)
  t.equal(asked.result?.ok, false)
  t.end()
})

t.test('a deposed leader is disputed in every round, also by a store that follows its successor', t => {
  const safe = new SafeTs({ termOf: () => term(7) })
  const tell = (from: number, sequence: number, inTerm: number): unknown =>
    safe.learn(
      {
        sequence,
        isAll: sequence === 1,
        closedTs: tsZero,
        changes: [{ regionId: regionId(1), term: inTerm, version: 1, index: 9, ts: tsZero, isOpen: false }],
      },
      storeId(from),
    )
  t.same(tell(2, 1, 7), { ok: true, value: { doubted: [] } })
  for (const sequence of [1, 2]) t.same(tell(1, sequence, 6), { ok: true, value: { doubted: [1] } })
  t.end()
})

t.test('a safe timestamp names the term of the leader that confirmed it', t => {
  const safe = new SafeTs({ termOf: () => term(6) })
  const region = { regionId: regionId(1), epoch: { version: 1, confVer: 1 } }
  const tell = (from: number, sequence: number, inTerm: number, ts: bigint): unknown => {
    safe.learn(
      {
        sequence,
        isAll: sequence === 1,
        closedTs: tsZero,
        changes: [{ regionId: regionId(1), term: inTerm, version: 1, index: 9, ts: ts as Ts, isOpen: false }],
      },
      storeId(from),
    )
    return [safe.of(region).ts, safe.of(region).leaderTerm]
  }
  t.same(tell(1, 1, 6, 100n), [100n, 6])
  t.same(tell(2, 1, 7, 0n), [100n, 6], 'a successor that has confirmed nothing yet')
  t.same(tell(2, 2, 7, 200n), [200n, 7])
  t.same(tell(1, 2, 6, 300n), [200n, 7], 'the deposed leader is ignored')
  t.end()
})
