/** Pessimistic locks that only the leader knows: who must see them does, and they stand in the engine before another one leads. */
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsNext } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { MessageType } from '../../src/raft/types.js'
import { defaultLeaderLockLimits } from '../../src/txn/leader-locks.js'
import type { Machine } from '../store/kit.js'
import { key, put, TxnStores } from './stores.js'

const names = ['a', 'b', 'c']
const inEngine = ({ engine }: Machine): string[] =>
  names.filter(name => engine!.get(Cf.Lock, encodeBytes(key(name))) !== undefined)
const logEnd = ({ cluster }: TxnStores): number => cluster.leader()!.store!.peers(0)[0]!.applied

/** Whoever leads tells of them, wherever they stand. */
function locked(stores: TxnStores): string[] {
  const { locks } = stores.must('KvScanLock', { start: emptyBytes, end: emptyBytes, maxTs: tsMax, locksMax: 100 })
  return locks.map(lock => String.fromCharCode(lock.key.at(-1)!))
}

function lockAll(stores: TxnStores, more: Parameters<TxnStores['lockOf']>[3] = {}): Ts {
  const startTs = stores.now()
  const keys = names.map(name => ({ key: key(name), shouldNotExist: false }))
  t.same(stores.must('KvPessimisticLock', stores.lockOf(startTs, 'a', 0, { keys, ...more })).errors, [])
  return startTs
}

t.test('locking, locking again, a heartbeat and giving back need no round of raft; others meet the lock', t => {
  const stores = new TxnStores()
  const before = logEnd(stores)
  const startTs = lockAll(stores)
  lockAll(stores, { startTs, forUpdateTs: stores.now() })
  t.equal(
    stores.must('KvTxnHeartBeat', { primary: key('a'), startTs, adviseLockTtl: 99_000n, minCommitTs: tsNext(startTs) })
      .lockTtl,
    99_000n,
  )
  const other = stores.now()
  t.match(stores.must('KvPessimisticLock', stores.lockOf(other, 'b')).errors, [
    { kind: 'Locked', lock: { lockVersion: startTs } },
  ])
  t.match(stores.must('KvPrewrite', stores.prewriteOf(other, [put('b', 'x')])).errors, [{ kind: 'Locked' }])
  t.same(locked(stores), names)
  const waits = stores.ask('KvPessimisticLock', stores.lockOf(other, 'b', 10_000))
  stores.must('KvPessimisticRollback', { keys: [], startTs, forUpdateTs: tsMax })
  t.same(stores.answerOf(waits, 100).errors, [], 'who waits has it at once')
  t.same(locked(stores), ['b'])
  t.equal(logEnd(stores), before)
  t.end()
})

t.test('a lock that is held for longer than a short transaction takes survives its leader', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const startTs = lockAll(stores)
  const dead = cluster.leader()!
  cluster.world.runFor(50)
  t.same(inEngine(dead), names)
  cluster.kill(dead)
  t.ok(cluster.world.until(() => cluster.leader() !== undefined && cluster.leader() !== dead))
  cluster.elect()
  t.same(locked(stores), names)
  t.match(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'b')).errors, [
    { kind: 'Locked', lock: { lockVersion: startTs } },
  ])
  t.end()
})

t.test('a lock costs no Raft entry until it reaches the configured age, which can change at run time', t => {
  const limits = { ...defaultLeaderLockLimits, savedAfterMs: 1_000 }
  const stores = new TxnStores(3, {}, undefined, limits)
  const { cluster } = stores
  const before = logEnd(stores)
  const startTs = lockAll(stores)
  cluster.world.runFor(900)
  t.equal(logEnd(stores), before)
  cluster.world.runFor(250)
  t.same(inEngine(cluster.leader()!), names)
  stores.must('KvPessimisticRollback', { keys: names.map(key), startTs, forUpdateTs: startTs })
  t.same(inEngine(cluster.leader()!), [])
  limits.savedAfterMs = 20
  lockAll(stores)
  cluster.world.runFor(150)
  t.same(inEngine(cluster.leader()!), names)
  t.end()
})

t.test('heartbeats and locking again do not postpone the replication of a lock', t => {
  const stores = new TxnStores(3, {}, undefined, { ...defaultLeaderLockLimits, savedAfterMs: 1_000 })
  const { cluster } = stores
  const startTs = lockAll(stores)
  cluster.world.runFor(900)
  stores.must('KvTxnHeartBeat', { primary: key('a'), startTs, adviseLockTtl: 99_000n, minCommitTs: tsNext(startTs) })
  lockAll(stores, { startTs, forUpdateTs: stores.now(), keys: [{ key: key('b'), shouldNotExist: false }] })
  t.same(inEngine(cluster.leader()!), [])
  cluster.world.runFor(250)
  t.same(inEngine(cluster.leader()!), names)
  t.end()
})

t.test('prewrite and commit find them, and leave nothing behind', t => {
  const stores = new TxnStores()
  const startTs = lockAll(stores)
  const mutations = names.map(name => put(name, 'value', { pessimisticAction: 'DoPessimisticCheck' }))
  t.same(
    stores.must('KvPrewrite', stores.prewriteOf(startTs, mutations.slice(0, 2), { forUpdateTs: startTs })).errors,
    [],
  )
  t.same(inEngine(stores.cluster.leader()!), ['a', 'b'])
  t.same(locked(stores), names, 'each once')
  t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, mutations.slice(2), { forUpdateTs: startTs })).errors, [])
  t.same(stores.must('KvCommit', { keys: names.map(key), startTs, commitTs: stores.now() }).errors, [])
  t.same(locked(stores), [])
  lockAll(stores)
  t.end()
})

t.test('before a transfer, a stop and a split they go through raft: the next leader knows them', t => {
  for (const event of ['transfer', 'stop', 'split'] as const) {
    const stores = new TxnStores()
    const { cluster } = stores
    const leader = cluster.leader()!
    lockAll(stores)
    t.same(inEngine(leader), [])
    if (event === 'transfer') stores.transfer()
    if (event === 'stop') {
      leader.store!.stop(5_000, () => {})
      cluster.world.until(() => cluster.leader() !== leader)
      cluster.elect()
    }
    if (event === 'split') cluster.mustSplit('x\0\0\0b')
    t.same(inEngine(cluster.leader()!), names, event)
    if (event !== 'split') t.same(locked(stores), names)
    t.same(cluster.fatal, [])
  }
  t.end()
})

t.test('after a transfer that failed each lock stands in one place, and can be given back', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const leader = cluster.leader()!
  const startTs = lockAll(stores)
  cluster.keeps = ({ message }) => message.type === MessageType.TimeoutNow
  const heir = cluster.machines.find(machine => machine !== leader)!
  leader.store!.transferLeader(cluster.context(cluster.region()), heir.id, () => {})
  cluster.world.runFor(3_000)
  t.equal(cluster.elect(), leader)
  t.same(inEngine(leader), names)
  const forUpdateTs = stores.now()
  lockAll(stores, { startTs, forUpdateTs })
  const { locks } = stores.must('KvScanLock', { start: emptyBytes, end: emptyBytes, maxTs: tsMax, locksMax: 100 })
  t.same(
    locks.map(lock => lock.lockForUpdateTs),
    [forUpdateTs, forUpdateTs, forUpdateTs],
    'a later statement finds them where they are',
  )
  stores.must('KvPessimisticRollback', { keys: names.map(key), startTs, forUpdateTs })
  t.same(locked(stores), [])
  t.same(inEngine(leader), [])
  t.end()
})

t.test('a lock that is granted during a leader transfer is known to the next leader', t => {
  for (const isAnyHeld of [true, false]) {
    const stores = new TxnStores()
    const { cluster } = stores
    const leader = cluster.leader()!
    const heir = cluster.machines.find(machine => machine !== leader)!
    const startTs = stores.now()
    if (isAnyHeld) t.same(stores.must('KvPessimisticLock', stores.lockOf(startTs, 'a')).errors, [])
    leader.store!.transferLeader(cluster.context(cluster.region()), heir.id, () => {})
    const late = stores.ask('KvPessimisticLock', stores.lockOf(startTs, 'b'), leader)
    t.ok(cluster.world.until(() => cluster.leader() === heir && late.result !== undefined))
    cluster.elect()
    t.equal(locked(stores).includes('b'), late.result!.ok)
  }
  t.end()
})

t.test('a crash loses recent in-memory locks: prewrite succeeds unless another transaction has used the key', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const startTs = lockAll(stores)
  const dead = cluster.leader()!
  cluster.kill(dead)
  t.ok(cluster.world.until(() => cluster.leader() !== undefined && cluster.leader() !== dead))
  cluster.elect()
  t.same(locked(stores), [])
  const other = stores.now()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(other, [put('b', 'other')])).errors, [])
  t.same(stores.must('KvCommit', { keys: [key('b')], startTs: other, commitTs: stores.now() }).errors, [])
  const prewrite = (name: string): unknown =>
    stores.must(
      'KvPrewrite',
      stores.prewriteOf(startTs, [put(name, 'mine', { pessimisticAction: 'DoPessimisticCheck' })], {
        forUpdateTs: startTs,
      }),
    ).errors
  t.same(prewrite('a'), [])
  t.match(prewrite('b'), [{ kind: 'Abort', reason: 'PessimisticLockNotFound' }])
  t.end()
})

t.test("locks beyond a region's memory limit go through Raft, and so do all locks if so configured", t => {
  for (const regionBytesMax of [0, 600]) {
    const stores = new TxnStores(3, {}, undefined, { regionBytesMax, storeBytesMax: 1e9 })
    const startTs = stores.now()
    for (const name of names) t.same(stores.must('KvPessimisticLock', stores.lockOf(startTs, name)).errors, [])
    t.same(inEngine(stores.cluster.leader()!), regionBytesMax === 0 ? names : ['c'])
    t.same(locked(stores), names)
    stores.must('KvPessimisticRollback', { keys: names.map(key), startTs, forUpdateTs: startTs })
    t.same(locked(stores), [])
  }
  t.end()
})

t.test('a lock that was taken in memory, and again through Raft when memory was full, is the later one', t => {
  for (const isMoved of [false, true]) {
    const stores = new TxnStores(3, {}, undefined, { regionBytesMax: 600, storeBytesMax: 1e9 })
    const startTs = stores.now()
    for (const name of ['a', 'b']) t.same(stores.must('KvPessimisticLock', stores.lockOf(startTs, name)).errors, [])
    t.same(inEngine(stores.cluster.leader()!), [])
    const forUpdateTs = stores.now()
    t.same(stores.must('KvPessimisticLock', stores.lockOf(startTs, 'a', 0, { forUpdateTs })).errors, [])
    t.same(inEngine(stores.cluster.leader()!), ['a'])
    if (isMoved) stores.transfer()
    const { locks } = stores.must('KvScanLock', { start: emptyBytes, end: emptyBytes, maxTs: tsMax, locksMax: 100 })
    t.same(
      locks.map(lock => lock.lockForUpdateTs),
      [forUpdateTs, startTs],
    )
    const demanding = put('a', 'value', { pessimisticAction: 'DoPessimisticCheck', expectedForUpdateTs: forUpdateTs })
    t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [demanding], { forUpdateTs })).errors, [])
  }
  t.end()
})

t.test('a prewrite with an unknown outcome leaves no in-memory lock that the engine no longer has', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  cluster.world.runFor(100)
  const startTs = lockAll(stores)
  stores.stallLogs(true)
  const mutations = names.map(name => put(name, 'value', { pessimisticAction: 'DoPessimisticCheck' }))
  const lost = stores.ask('KvPrewrite', stores.prewriteOf(startTs, mutations, { forUpdateTs: startTs, tryOnePc: true }))
  t.ok(cluster.world.until(() => lost.result !== undefined, 15_000))
  t.match(lost.result, { ok: false, error: { kind: 'Undetermined' } })
  stores.stallLogs(false)
  cluster.world.runFor(1_000)
  t.same(locked(stores), [], 'it was committed in one phase')
  lockAll(stores)
  t.end()
})
