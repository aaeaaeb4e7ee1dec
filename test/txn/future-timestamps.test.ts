/** No request field can move max_ts, or a commit timestamp, ahead of PD. */
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import { noExtras } from '../../src/wire/context.js'
import { PausedStores } from './paused-stores.js'
import { key, put, TxnStores, type Asked } from './stores.js'
import type { Name } from './test-client.js'

const readAt = (ts: Ts, isolation: ReadAt['isolation'] = 'SI'): ReadAt => ({
  ts,
  isolation,
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
})
/** Without either mark, so it may be an estimate. */
const unmarked = (ts: Ts): ReadAt => ({ ...readAt(ts), isIssued: false })
const range = { start: encodeBytes(key('a')), end: emptyBytes }
const keys = [key('row')]
const status = {
  primary: key('row'),
  callerStartTs: tsZero,
  currentTs: tsZero,
  rollbackIfNotExist: true,
  forceSyncCommit: false,
  resolvingPessimisticLock: false,
  verifyIsPrimary: true,
}
const ahead = (stores: TxnStores, ms: number): Ts => (stores.now() + (BigInt(ms) << 18n)) as Ts

const requests: Readonly<Record<string, (stores: TxnStores, future: Ts, now: Ts) => Asked<Name>>> = {
  get: (stores, future) => stores.ask('KvGet', { at: readAt(future), keys }),
  'get with RcCheckTs': (stores, future) => stores.ask('KvGet', { at: readAt(future, 'RcCheckTs'), keys }),
  'unmarked get': (stores, future) => stores.ask('KvGet', { at: unmarked(future), keys }),
  'unmarked scan': (stores, future) =>
    stores.ask('KvScan', {
      at: unmarked(future),
      ...range,
      isReverse: false,
      rowsMax: 1,
      keysOnly: false,
      sampleStep: 0,
    }),
  'follower get': (stores, future) =>
    stores.ask(
      'KvGet',
      { at: readAt(future), keys },
      stores.cluster.machines.find(machine => machine !== stores.cluster.leader()),
      5_000,
      { ...noExtras, readMode: 'replica' },
    ),
  scan: (stores, future) =>
    stores.ask('KvScan', {
      at: readAt(future),
      ...range,
      isReverse: false,
      rowsMax: 1,
      keysOnly: false,
      sampleStep: 0,
    }),
  'scan lock': (stores, maxTs) => stores.ask('KvScanLock', { ...range, maxTs, locksMax: 1 }),
  'check of reads': (stores, commitTs, readTs) =>
    stores.ask('KvCheckReads', { readTs, commitTs, keys, bounds: [], passedLocks: [] }),
  'prewrite startTs': (stores, future) =>
    stores.ask('KvPrewrite', stores.prewriteOf(future, [put('row', '')], { tryOnePc: true })),
  'prewrite minCommitTs': (stores, minCommitTs, now) =>
    stores.ask('KvPrewrite', stores.prewriteOf(now, [put('row', '')], { tryOnePc: true, minCommitTs })),
  'prewrite forUpdateTs': (stores, forUpdateTs, now) =>
    stores.ask('KvPrewrite', stores.prewriteOf(now, [put('row', '')], { tryOnePc: true, forUpdateTs })),
  'lock forUpdateTs': (stores, forUpdateTs, now) =>
    stores.ask('KvPessimisticLock', stores.lockOf(now, 'row', 0, { forUpdateTs, returnValues: true })),
  'lock minCommitTs': (stores, minCommitTs, now) =>
    stores.ask('KvPessimisticLock', stores.lockOf(now, 'row', 0, { minCommitTs })),
  flush: (stores, startTs) =>
    stores.ask('KvFlush', {
      mutations: [put('row', '')],
      primary: key('row'),
      startTs,
      generation: 1n,
      lockTtl: 1n,
      assertionLevel: 'Off',
      txnSource: 0n,
    }),
  commit: (stores, commitTs, startTs) => stores.ask('KvCommit', { keys, startTs, commitTs }),
  resolve: (stores, commitTs, startTs) => stores.ask('KvResolveLock', { keys, fates: [{ startTs, commitTs }] }),
  rollback: (stores, startTs) => stores.ask('KvBatchRollback', { keys, startTs }),
  cleanup: (stores, startTs) => stores.ask('KvCleanup', { key: key('row'), startTs, currentTs: tsZero }),
  heartbeat: (stores, minCommitTs, startTs) =>
    stores.ask('KvTxnHeartBeat', { primary: key('row'), startTs, adviseLockTtl: 1n, minCommitTs }),
  'status lockTs': (stores, lockTs) => stores.ask('KvCheckTxnStatus', { ...status, lockTs }),
  'status callerStartTs': (stores, callerStartTs, lockTs) =>
    stores.ask('KvCheckTxnStatus', { ...status, lockTs, callerStartTs }),
  'status currentTs': (stores, currentTs, lockTs) => stores.ask('KvCheckTxnStatus', { ...status, lockTs, currentTs }),
  'check secondaries': (stores, startTs) => stores.ask('KvCheckSecondaryLocks', { keys, startTs }),
}

/** A one-phase commit is visible to the next timestamp of PD. */
function isCommitVisible(stores: TxnStores): boolean {
  const { onePcCommitTs } = stores.must(
    'KvPrewrite',
    stores.prewriteOf(stores.now(), [put('row', 'value')], { tryOnePc: true }),
  )
  return onePcCommitTs > 0n && onePcCommitTs <= stores.now()
}

t.test('a timestamp ahead of PD is rejected in every field, and later commits stay visible', t => {
  const stores = new TxnStores()
  stores.cluster.world.runFor(50)
  for (const aheadMs of [20, 15_000]) {
    for (const [name, send] of Object.entries(requests)) {
      const now = stores.now()
      t.match(
        stores.answerOf(send(stores, ahead(stores, aheadMs), now)),
        { errors: [{ reason: 'InvalidMaxTsUpdate' }] },
        `${name} +${aheadMs} ms`,
      )
      t.ok(isCommitVisible(stores))
    }
  }
  t.end()
})

t.test('a store that has no timestamp of PD yet waits for one', t => {
  const stores = new TxnStores()
  t.match(stores.must('KvGet', { at: readAt(ahead(stores, 15_000)), keys }).errors, [{ reason: 'InvalidMaxTsUpdate' }])
  stores.cluster.world.runFor(50)
  t.ok(isCommitVisible(stores))
  t.end()
})

t.test('current timestamps are served without waiting for PD', t => {
  const stores = new TxnStores()
  stores.cluster.world.runFor(2_000)
  stores.timestampMs = 60_000
  let immediate = 0
  for (let read = 0; read < 100; read++) {
    stores.cluster.world.runFor(37.3)
    if (stores.answerOf(stores.ask('KvGet', { at: readAt(stores.now()), keys }), 1).errors.length === 0) immediate++
  }
  t.equal(immediate, 100)
  stores.pdAheadMs = 300
  t.same(
    stores.answerOf(stores.ask('KvGet', { at: readAt(stores.now()), keys }), 400).errors,
    [],
    'clock drift while PD is silent only delays',
  )
  t.end()
})

// The store was paused with PD and resumed first, so a client's estimate from 2 s ago looks like a current timestamp.
t.test('an unmarked timestamp is served only once PD is known to have reached it', t => {
  const stores = new TxnStores()
  const { cluster } = stores
  cluster.world.runFor(2_000)
  const follower = cluster.machines.find(machine => machine !== cluster.leader())
  const sends = (at: ReadAt): Asked<Name>[] => [
    stores.ask('KvGet', { at, keys }),
    stores.ask('KvGet', { at, keys }, follower, 5_000, { ...noExtras, readMode: 'replica' }),
    stores.ask('KvScan', { at, ...range, isReverse: false, rowsMax: 1, keysOnly: false, sampleStep: 0 }),
  ]
  const outcomes = (ts: Ts): (string | undefined)[] => {
    const sent = sends(unmarked(ts))
    cluster.world.runFor(100)
    return sent.map(({ result }) => (result?.ok === true ? 'served' : result?.error.kind))
  }
  t.same(outcomes(stores.now()), Array(3).fill('served'))
  for (const { id } of cluster.machines) stores.withoutPd.add(id)
  cluster.world.runFor(300)
  const estimate = ahead(stores, -100)
  t.same(outcomes(estimate), Array(3).fill('MaxTimestampNotSynced'))
  stores.withoutPd.clear()
  t.same(outcomes(estimate), Array(3).fill('served'))
  t.end()
})

t.test('it is not served either if the limit passes it during a ReadIndex round', t => {
  const stores = new PausedStores(3, { leaseMs: 1 })
  stores.cluster.latencyMs = () => 3
  const stoppedAt = stores.now()
  stores.stopPdTime()
  stores.run(300)
  const read = stores.ask('KvGet', { at: unmarked((stoppedAt + (305n << 18n)) as Ts), keys })
  for (let ms = 0; ms < 50; ms++) {
    stores.ask('KvGet', { at: unmarked(stores.now()), keys })
    stores.run(1)
  }
  t.match(stores.answerOf(read), { errors: [{ reason: 'InvalidMaxTsUpdate' }] })
  t.end()
})

t.test("a follower's proof is enough for a leader that cannot reach PD", t => {
  const stores = new PausedStores()
  stores.withoutPd.add(1)
  stores.run(20)
  const extras = { ...noExtras, readMode: 'replica' } as const
  t.same(
    stores.answerOf(stores.ask('KvGet', { at: unmarked(stores.now()), keys }, stores.on(2), 5_000, extras), 20).errors,
    [],
  )
  t.end()
})

t.test('a follower that has never requested a timestamp serves stale reads while PD is silent', t => {
  const stores = new TxnStores()
  const at = readAt(stores.now())
  stores.cluster.world.runFor(3_000)
  stores.timestampMs = 60_000
  const follower = stores.cluster.machines.find(machine => machine !== stores.cluster.leader())
  t.same(
    stores.answerOf(stores.ask('KvGet', { at, keys }, follower, 5_000, { ...noExtras, readMode: 'stale' }), 10).errors,
    [],
  )
  t.end()
})

t.test(
  'after PD has jumped ahead, a read of the latest version in the same batch does not get a valid read rejected',
  t => {
    const stores = new TxnStores()
    stores.cluster.world.runFor(50)
    stores.pdAheadMs = 3_600_000
    const reads = [tsMax, stores.now()].map(ts => ({ at: readAt(ts), keys: [encodeBytes(key('row'))], isRange: false }))
    t.same(stores.must('KvReadIndex', { reads }).blocked, [])
    t.end()
  },
)
