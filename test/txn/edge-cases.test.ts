/** What may happen to a store between a command's beginning and its end, and must not be noticed by anybody else. */
import t from 'tap'
import { usualClaim } from '../../src/common/flow/claim.js'
import { ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import type { RegionStore } from '../../src/store/api.js'
import { around, key, put, TxnStores } from './stores.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

t.test('a lock waiter gets an error at once when its region changes leader or splits', t => {
  for (const event of ['transfer', 'split'] as const) {
    const stores = new TxnStores()
    const { cluster } = stores
    const first = stores.now()
    const second = stores.now()
    stores.must('KvPessimisticLock', stores.lockOf(first, 'row'))
    const waits = stores.ask('KvPessimisticLock', stores.lockOf(second, 'row', 30_000))
    cluster.world.runFor(1_010)
    t.equal(waits.result, undefined)
    // The look at each second comes after 990 ms.
    if (event === 'transfer') stores.transfer()
    else cluster.mustSplit('y')
    t.ok(cluster.world.until(() => waits.result !== undefined, 500))
    t.match(waits.result, { ok: false, error: { kind: event === 'transfer' ? 'NotLeader' : 'EpochNotMatch' } })
  }
  t.end()
})

t.test('a write with an unknown outcome keeps its latches until it is visible', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const first = stores.now()
  const second = stores.now()
  stores.stallLogs(true)
  const lost = stores.ask('KvPrewrite', stores.prewriteOf(first, [put('row', 'first')]))
  t.ok(cluster.world.until(() => lost.result !== undefined, 15_000))
  t.match(lost.result, { ok: false, error: { kind: 'Undetermined' } })
  const other = stores.ask('KvPrewrite', stores.prewriteOf(second, [put('row', 'second')]))
  cluster.world.runFor(2_000)
  t.equal(other.result, undefined, 'it is not begun: it would not see the lock')
  stores.stallLogs(false)
  t.equal(stores.answerOf(other).errors[0]?.kind, 'Locked')
  t.end()
})

t.test('so does a 1PC, whose lock is in memory: a reader meets it until its value can be read', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  cluster.world.runFor(100)
  stores.stallLogs(true)
  const lost = stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'first')], { tryOnePc: true }))
  t.ok(cluster.world.until(() => lost.result !== undefined, 15_000))
  t.match(lost.result, { ok: false, error: { kind: 'Undetermined' } })
  const at: ReadAt = {
    ts: stores.now(),
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  }
  const read = { at, keys: [key('row')] }
  t.equal(stores.must('KvGet', read).errors[0]?.kind, 'Locked')
  stores.stallLogs(false)
  cluster.world.runFor(1_000)
  t.equal(stores.must('KvGet', read).rows.unpack().length, 1)
  t.end()
})

t.test('a leader without a timestamp from PD falls back from 1PC to two phases, or asks the client to retry', t => {
  for (const protocol of [undefined, 'kvproto'] as const) {
    const stores = new TxnStores()
    stores.protocol = protocol
    const first = stores.cluster.leader()!
    stores.transfer()
    stores.cluster.world.runFor(100)
    stores.timestampMs = 10_000
    stores.cluster.leader()!.store!.transferLeader(stores.cluster.context(stores.cluster.region()), first.id, () => {})
    t.ok(stores.cluster.world.until(() => stores.cluster.leader() === first))
    stores.cluster.elect()
    const startTs = stores.now()
    const prewritten = stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'value')], { tryOnePc: true }))
    t.ok(stores.cluster.world.until(() => prewritten.result !== undefined))
    t.match(
      prewritten.result,
      protocol === 'kvproto'
        ? { ok: false, error: { kind: 'MaxTimestampNotSynced' } }
        : { ok: true, value: { onePcCommitTs: tsZero } },
    )
    t.equal(
      stores.must('KvScanLock', { start: new Uint8Array(0), end: new Uint8Array(0), maxTs: startTs, locksMax: 10 })
        .locks.length,
      protocol === 'kvproto' ? 0 : 1,
    )
  }
  t.end()
})

t.test("a 1PC that has waited for a new leader's first write is retried, and does not take two phases", t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const old = cluster.leader()!
  stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [put('warm', 'value')]))
  stores.transfer()
  cluster.world.runFor(100)
  stores.timestampMs = 5
  cluster.leader()!.store!.transferLeader(cluster.context(cluster.region()), old.id, () => {})
  stores.stallLogs(true)
  t.ok(cluster.world.until(() => cluster.leader() === old))
  const request = stores.prewriteOf(stores.now(), [put('row', 'value')], { tryOnePc: true })
  const first = stores.ask('KvPrewrite', request, old)
  cluster.world.runFor(700)
  stores.stallLogs(false)
  t.ok(cluster.world.until(() => first.result !== undefined))
  t.match(first.result, { ok: false, error: { kind: 'MaxTimestampNotSynced' } })
  cluster.world.runFor(10)
  t.not(stores.must('KvPrewrite', request).onePcCommitTs, tsZero)
  t.end()
})

t.test('a write with an unknown outcome releases its latches when another term leads', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  const old = cluster.leader()!
  cluster.isolate(old.id)
  const lost = stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'first')]), old)
  t.ok(cluster.world.until(() => cluster.leader() !== old, 10_000))
  cluster.elect()
  cluster.cut.clear()
  t.ok(cluster.world.until(() => lost.result !== undefined, 15_000))
  t.notOk(lost.result!.ok)
  while (cluster.leader() !== old) {
    cluster.leader()!.store!.transferLeader(cluster.context(cluster.region()), old.id, () => {})
    cluster.world.runFor(200)
  }
  cluster.elect()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'second')])).errors, [])
  t.end()
})

t.test(
  'a leader that is cut off for a minute answers all that it has under way in time, and holds nothing up when it is back',
  t => {
    const stores = new TxnStores()
    const { cluster } = stores
    const old = cluster.leader()!
    const rows = Array.from({ length: 100 }, (_, at) => `row ${at}`)
    const begun = rows.map(name => {
      const startTs = stores.now()
      return { startTs, name, asked: stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put(name, 'first')])) }
    })
    t.same(
      begun.flatMap(({ asked }) => stores.answerOf(asked).errors),
      [],
    )
    cluster.isolate(old.id)
    const pending = begun.flatMap(({ startTs, name }) => [
      stores.ask('KvCommit', { keys: [key(name)], startTs, commitTs: stores.now() }, old, 10_000),
      stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put(`new ${name}`, 'first')]), old, 10_000),
      stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put(`new ${name}`, 'second')]), old, 10_000),
    ])
    cluster.world.runFor(15_000)
    const kinds = new Set(pending.map(({ result }) => (result?.ok === false ? result.error.kind : 'none')))
    t.notOk(kinds.has('none'), [...kinds].join())
    t.ok(kinds.has('Undetermined'))
    cluster.world.runFor(45_000)
    cluster.cut.clear()
    while (cluster.leader() !== old) {
      cluster.leader()!.store!.transferLeader(cluster.context(cluster.region()), old.id, () => {})
      cluster.world.runFor(200)
    }
    cluster.elect()
    const again = begun.flatMap(({ startTs, name }) => [
      stores.ask('KvCommit', { keys: [key(name)], startTs, commitTs: stores.now() }),
      stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put(`new ${name}`, 'third')])),
    ])
    cluster.world.runFor(1_000)
    t.same(
      again.flatMap<unknown>(({ result }) => (result?.ok ? result.value.errors : [result])),
      [],
    )
    t.end()
  },
)

t.test("leadership that was lost and won between a decision's read and its write: the write is refused", t => {
  // What it reads comes late, as from a slow disk.
  let held: (() => void) | undefined
  const slowly = (store: RegionStore): RegionStore =>
    around(store, {
      readAt: (context, range, times, done) => {
        store.readAt(context, range, times, viewed => {
          held = () => {
            done(viewed)
          }
        })
      },
    })
  const stores = new TxnStores(3, {}, slowly)
  const { cluster } = stores
  const leader = cluster.leader()!
  const stale = stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'first')]), leader)
  t.ok(cluster.world.until(() => held !== undefined))
  stores.transfer()
  cluster.leader()!.store!.transferLeader(cluster.context(cluster.region()), leader.id, () => {})
  t.ok(cluster.world.until(() => cluster.leader() === leader))
  cluster.elect()
  held!()
  t.ok(cluster.world.until(() => stale.result !== undefined))
  t.match(stale.result, { ok: false, error: { kind: 'StaleCommand' } })
  t.end()
})

t.test('a full disk takes what ends transactions, and nothing that begins them', t => {
  const stores = new TxnStores(3, { reserveDiskBytes: 1e8 })
  const { cluster } = stores
  const committed = stores.now()
  const rolledBack = stores.now()
  const resolved = stores.now()
  const statusAsked = stores.now()
  const names = {
    [String(committed)]: 'a',
    [String(rolledBack)]: 'b',
    [String(resolved)]: 'c',
    [String(statusAsked)]: 'd',
  }
  for (const startTs of [committed, rolledBack, resolved, statusAsked]) {
    t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [put(names[String(startTs)]!, 'value')])).errors, [])
  }
  cluster.availableBytes = 0.9e8
  cluster.world.runFor(3_000)
  const begins = stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('z', 'value')]))
  cluster.world.runFor(100)
  t.match(begins.result, { ok: false, error: { kind: 'DiskFull' } })
  t.same(
    stores.must('KvTxnHeartBeat', { primary: key('a'), startTs: committed, adviseLockTtl: 9_000n, minCommitTs: tsZero })
      .errors,
    [],
  )
  t.same(stores.must('KvCommit', { keys: [key('a')], startTs: committed, commitTs: stores.now() }).errors, [])
  t.same(stores.must('KvBatchRollback', { keys: [key('b')], startTs: rolledBack }).errors, [])
  t.same(stores.must('KvResolveLock', { keys: [], fates: [{ startTs: resolved, commitTs: stores.now() }] }).errors, [])
  t.same(stores.must('KvCleanup', { key: key('d'), startTs: statusAsked, currentTs: tsZero }).errors, [])
  t.same(
    stores.must('KvScanLock', { start: new Uint8Array(0), end: new Uint8Array(0), maxTs: stores.now(), locksMax: 10 })
      .locks,
    [],
  )
  t.end()
})

t.test('a pessimistic rollback does not overtake a lock request that waits for a busy store', t => {
  for (const isStillBusy of [true, false]) {
    const busy = { isBusy: false }
    const stores = new TxnStores(3, {}, store => around(store, busy))
    const lock = stores.lockOf(stores.now(), 'row')
    busy.isBusy = true
    const locked = stores.ask('KvPessimisticLock', lock)
    stores.cluster.world.runFor(100)
    t.equal(locked.result, undefined)
    busy.isBusy = isStillBusy
    const { startTs, forUpdateTs } = lock
    const rollback = stores.ask('KvPessimisticRollback', { keys: [key('row')], startTs, forUpdateTs })
    if (isStillBusy) stores.cluster.world.runFor(100)
    busy.isBusy = false
    t.same([stores.answerOf(locked).errors, stores.answerOf(rollback).errors], [[], []])
    t.same(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'row')).errors, [], 'the key is free')
  }
  t.end()
})

t.test(
  'prewrites that wait for a busy store start by the weights of their groups, and by their priorities',
  async t => {
    for (const [what, first, later] of [
      ['groups', { share: 'a', weight: 1 }, { share: 'b', weight: 16 }],
      ['low priority', { urgency: 'low' }, {}],
      ['high priority', {}, { urgency: 'high' }],
    ] as const) {
      const written: boolean[] = []
      const isLater = (engineKey: Uint8Array): boolean => Buffer.from(engineKey).includes('late')
      let capacity = Infinity
      const stores = new TxnStores(3, {}, store =>
        around(store, {
          get isBusy() {
            return written.length >= capacity
          },
          write: (context, range, ...rest) => {
            written.push(isLater(range.start))
            store.write(context, range, ...rest)
          },
        }),
      )
      stores.claimOf = engineKey => ({ ...usualClaim, ...(isLater(engineKey) ? later : first) })
      capacity = 0
      for (const name of ['first', 'later'])
        for (let at = 0; at < 100; at++)
          stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put(`${name} ${at}`, 'v')]))
      for (; capacity <= 100; capacity += 10) stores.cluster.world.runFor(20)
      t.ok(written.slice(0, 100).filter(Boolean).length >= 80, what)
    }
  },
)

t.test('a store that is busy for a moment keeps commands waiting; one that stays busy says so', t => {
  const stores = new TxnStores(3, { proposalsPendingMax: 8 })
  const { cluster } = stores
  for (const busyMs of [300, 3_000]) {
    stores.stallLogs(true)
    for (let at = 0; at < 8; at++) cluster.put(cluster.leader()!, `raw${at}`, 'value')
    const startTs = stores.now()
    const command = stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put(`row ${busyMs}`, 'value')]))
    cluster.world.runFor(busyMs)
    t.match(command.result, busyMs === 300 ? undefined : { ok: false, error: { kind: 'ServerIsBusy' } })
    stores.stallLogs(false)
    cluster.world.runFor(1_000)
    if (busyMs === 300) t.same(stores.answerOf(command).errors, [])
  }
  t.end()
})

t.test(
  'the same holds for a command that is throttled after its decision: no other has decided on its keys meanwhile',
  t => {
    let refusals = 0
    const overloaded = (store: RegionStore): RegionStore =>
      around(store, {
        isBusy: false,
        write: (context, range, records, done, options) => {
          if (refusals++ % 5 < 4) done({ ok: false, error: { kind: 'ServerIsBusy', reason: 'a burst', backoffMs: 20 } })
          else store.write(context, range, records, done, options)
        },
      })
    const stores = new TxnStores(3, {}, overloaded)
    const [first, second] = [stores.now(), stores.now()].map(startTs =>
      stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'value')])),
    )
    t.same(stores.answerOf(first!).errors, [])
    t.equal(refusals, 5)
    t.equal(stores.answerOf(second!).errors[0]?.kind, 'Locked')
    t.end()
  },
)

t.test(
  "PD leads elsewhere, by a clock that runs 39 minutes before the last one's: its timestamps are good at once",
  t => {
    const stores = new TxnStores()
    stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [put('early', 'value')]))
    stores.pdAheadMs = 39 * 60_000
    const at: ReadAt = {
      ts: stores.now(),
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      isIssued: true,
      needCommitTs: false,
    }
    t.same(stores.must('KvGet', { at, keys: [key('row')] }).errors, [])
    stores.pdAheadMs = 2 * 39 * 60_000
    t.same(stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'value')])).errors, [])
    const nextYear = ts(stores.now() + (BigInt(365 * 86_400_000) << 18n))
    t.match(stores.must('KvPrewrite', stores.prewriteOf(nextYear, [put('row', 'value')])).errors, [
      { reason: 'InvalidMaxTsUpdate' },
    ])
    t.end()
  },
)

t.test('a cancelled waiter is not granted the lock, also when it is next while its rollback waits for a latch', t => {
  const stores = new TxnStores()
  const holder = stores.now()
  const waiter = stores.now()
  const other = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(holder, [put('row', 'v')]))
  const waiting = stores.ask('KvPessimisticLock', stores.lockOf(waiter, 'row', 5_000, { allowLockWithConflict: true }))
  stores.ask('KvCommit', { keys: [key('row')], startTs: holder, commitTs: stores.now() })
  stores.ask('KvBatchRollback', { keys: [key('row')], startTs: other })
  stores.must('KvPessimisticRollback', { keys: [key('row')], startTs: waiter, forUpdateTs: stores.now() })
  t.match(stores.answerOf(waiting).errors, [{ kind: 'Locked' }])
  t.same(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'row')).errors, [])
  t.end()
})

t.test('the oldest waiter gets the lock, not a request that arrived during the commit', t => {
  const stores = new TxnStores()
  const holder = stores.now()
  const waiter = stores.now()
  const newcomer = stores.now()
  const fair = { allowLockWithConflict: true }
  stores.must('KvPrewrite', stores.prewriteOf(holder, [put('row', 'v')]))
  const first = stores.ask('KvPessimisticLock', stores.lockOf(waiter, 'row', 500, fair))
  stores.ask('KvCommit', { keys: [key('row')], startTs: holder, commitTs: stores.now() })
  const second = stores.ask('KvPessimisticLock', stores.lockOf(newcomer, 'row', 500, fair))
  t.same(stores.answerOf(first).errors, [])
  t.match(stores.answerOf(second).errors, [{ kind: 'Locked', lock: { lockVersion: waiter } }])
  t.end()
})
