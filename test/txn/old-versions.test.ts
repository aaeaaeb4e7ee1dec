// What goes on around the safe point: nobody is told less than there was, whatever goes and whenever he asked.
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { regionId, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { wholeRegion } from '../../src/common/keys/request-range.js'
import { tsNext, tsPrevious, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { versionRules } from '../../src/mvcc/gc.js'
import type { Pin, RegionStore } from '../../src/store/api.js'
import type { Machine } from '../store/kit.js'
import { around, key, put, TxnStores } from './stores.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

const config = { gcCheckMs: 50, idleFlushMs: 100 }
const long = 'x'.repeat(1_100)

/** @returns its commit ts */
function commit(stores: TxnStores, name: string, value: string): Ts {
  const startTs = stores.now()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [put(name, value)])).errors, [])
  const commitTs = stores.now()
  t.same(stores.must('KvCommit', { keys: [key(name)], startTs, commitTs }).errors, [])
  return commitTs
}

const readAt = (
  ts: Ts,
): {
  readonly at: {
    ts: Ts
    isolation: 'SI'
    resolvedLocks: []
    committedLocks: []
    isReplicaRead: false
    isIssued: true
    needCommitTs: false
  }
} => ({
  at: {
    ts,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  },
})

/** @returns the value, or why there is no answer */
function get(stores: TxnStores, name: string, ts: Ts): string {
  const asked = stores.ask('KvGet', { ...readAt(ts), keys: [key(name)] })
  stores.cluster.world.until(() => asked.result !== undefined)
  if (asked.result?.ok !== true) return asked.result?.error.kind ?? 'silence'
  return Buffer.from(asked.result.value.rows.unpack()[0]?.value ?? []).toString()
}

const versions = ({ engine }: Machine, cf: Cf = Cf.Write): number =>
  engine!.scan({ cf, start: encodeBytes(key('')), end: emptyBytes, rowsMax: 1e5, bytesMax: 1e9 }).rows.length
const letGo = (stores: TxnStores, safePoint: Ts): void => {
  for (const { store } of stores.cluster.machines) store?.onSafePoint(safePoint)
}
const settled = (stores: TxnStores, count: number): boolean =>
  stores.cluster.world.until(() => stores.cluster.machines.every(machine => versions(machine) === count), 20_000)

t.test('a thousand versions become one on every replica, and their values are deleted too', async t => {
  const stores = new TxnStores(3, config)
  let last = tsZero
  for (let i = 0; i < 1_000; i++) last = commit(stores, 'k', `${i}${long}`)
  const gone = commit(stores, 'deleted', long)
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [{ ...put('deleted', ''), op: 'Del' }]))
  const deletedAt = stores.now()
  stores.must('KvCommit', { keys: [key('deleted')], startTs, commitTs: deletedAt })
  stores.cluster.world.runFor(500)
  t.equal(versions(stores.cluster.machines[2]!), 1_002)
  letGo(stores, deletedAt)
  t.ok(settled(stores, 1))
  t.ok(stores.cluster.world.until(() => stores.cluster.machines.every(machine => versions(machine, Cf.Default) === 1)))
  t.equal(get(stores, 'k', deletedAt), `999${long}`)
  t.equal(get(stores, 'deleted', deletedAt), '')
  t.equal(get(stores, 'k', last), 'BelowSafePoint')
  t.equal(get(stores, 'deleted', gone), 'BelowSafePoint')
  t.same(stores.cluster.fatal, [])
})

t.test('reads at the safe point see everything; below it reads and locks are refused', async t => {
  const stores = new TxnStores(1, config)
  const { world } = stores.cluster
  const first = commit(stores, 'k', 'first')
  const old = stores.now()
  const idle = stores.now()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(idle, [put('idle', 'written')])).errors, [])
  commit(stores, 'k', 'second')
  letGo(stores, first)
  world.runFor(500)
  t.equal(get(stores, 'k', first), 'first')
  t.equal(get(stores, 'k', tsPrevious(first)), 'BelowSafePoint')
  const safePoint = stores.now()
  letGo(stores, safePoint)
  t.equal(get(stores, 'k', old), 'BelowSafePoint', 'at once, before anything has gone')
  t.ok(settled(stores, 1))
  const refusal = (asked: { result?: unknown }): unknown => {
    world.until(() => asked.result !== undefined)
    return asked.result
  }
  const tooOld = { ok: false, error: { kind: 'BelowSafePoint', safeTs: safePoint } }
  t.match(refusal(stores.ask('KvPrewrite', stores.prewriteOf(old, [put('new', 'late')]))), tooOld)
  t.match(refusal(stores.ask('KvPessimisticLock', stores.lockOf(old, 'new'))), tooOld)
  t.match(
    refusal(
      stores.ask('KvFlush', {
        mutations: [put('new', 'late')],
        primary: key('new'),
        startTs: old,
        generation: 1n,
        lockTtl: 3_000n,
        assertionLevel: 'Off',
        txnSource: 0n,
      }),
    ),
    tooOld,
  )
  t.same(
    stores.must('KvCommit', { keys: [key('idle')], startTs: idle, commitTs: stores.now() }).errors,
    [],
    'what was prewritten before commits',
  )
  t.equal(get(stores, 'idle', stores.now()), 'written')
})

t.test('a command that has read, and decides when the safe point has passed it, decides nothing', async t => {
  let held: (() => void) | undefined
  let isSlow = false
  const slowly = (store: RegionStore): RegionStore =>
    around(store, {
      readAt: (context, range, times, done) => {
        store.readAt(context, range, times, viewed => {
          if (isSlow)
            held = () => {
              done(viewed)
            }
          else done(viewed)
        })
      },
    })
  const stores = new TxnStores(1, config, slowly)
  const { world } = stores.cluster
  const startTs = stores.now()
  t.same(stores.must('KvBatchRollback', { keys: [key('k')], startTs }).errors, [])
  isSlow = true
  const late = stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('k', 'after its rollback')]))
  world.until(() => held !== undefined)
  letGo(stores, stores.now())
  world.until(() => versions(stores.cluster.machines[0]!) === 0, 5_000)
  isSlow = false
  held!()
  world.until(() => late.result !== undefined)
  t.match(late.result, { error: { kind: 'BelowSafePoint' } })
})

t.test('a pinned snapshot holds back GC only for what it needs', async t => {
  const stores = new TxnStores(1, config)
  const { cluster } = stores
  const [first] = [commit(stores, 'k', 'first'), commit(stores, 'k', 'second')]
  const third = commit(stores, 'k', 'third')
  let pin: Pin | undefined
  cluster.leader()!.store!.read(cluster.context(cluster.region()), wholeRegion, viewed => {
    if (!viewed.ok) return
    const taken = viewed.value.pin({ readTs: tsNext(first), forMs: 60_000 })
    if (taken.ok) pin = taken.value
  })
  cluster.world.until(() => pin !== undefined)
  letGo(stores, third)
  cluster.world.runFor(2_000)
  t.equal(versions(cluster.machines[0]!), 3)
  t.equal(pin!.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 10, bytesMax: 1e6 }).rows.length, 3)
  pin!.release()
  t.ok(settled(stores, 1))
})

t.test('the GC horizon survives a restart before PD responds, and travels with a Raft snapshot', async t => {
  const stores = new TxnStores(3, { ...config, logGcCountLimit: 5 })
  const { cluster } = stores
  const { world } = cluster
  commit(stores, 'k', 'first')
  const [away] = cluster.machines.filter(machine => machine !== cluster.leader())
  cluster.kill(away!)
  for (let i = 0; i < 600; i++) commit(stores, 'k', `${i}`)
  const old = commit(stores, 'k', 'old')
  const safePoint = commit(stores, 'k', 'last')
  letGo(stores, safePoint)
  t.ok(world.until(() => cluster.machines.every(machine => machine === away || versions(machine) === 1), 20_000))
  cluster.start(away!)
  const appliedBy = (machine: Machine): number => machine.store!.peers(regionId(1))[0]?.applied ?? 0
  t.ok(world.until(() => cluster.snapshots > 0 && appliedBy(away!) === appliedBy(cluster.leader()!), 30_000))
  t.equal(away!.store!.safePoint, safePoint)
  for (const machine of cluster.machines) {
    cluster.kill(machine)
    cluster.start(machine)
  }
  cluster.elect()
  t.ok(cluster.machines.every(({ store }) => store!.safePoint === safePoint))
  t.equal(get(stores, 'k', old), 'BelowSafePoint')
  t.equal(get(stores, 'k', safePoint), 'last')
  t.same(cluster.fatal, [])
})

t.test('versions that are collected while a read fetches from disk do not corrupt its result', async t => {
  const stores = new TxnStores(1, config)
  const { cluster } = stores
  const [machine] = cluster.machines
  for (let i = 0; i < 40; i++) commit(stores, 'k', `${i}`)
  const last = stores.now()
  // All is cold, and a compaction comes in between any two questions.
  machine!.engine!.reopen({
    versions: versionRules,
    defer: run => {
      machine!.env.defer(run)
    },
    isCold: () => true,
    deferRead: run => {
      machine!.env.setTimer(40, run)
    },
  })
  const asked = stores.ask('KvInspect', { key: key('k'), versionsMax: 100 })
  letGo(stores, last)
  cluster.world.until(() => asked.result !== undefined)
  t.match(asked.result, { ok: true })
  t.equal(get(stores, 'k', last), '39')
  t.same(cluster.fatal, [])
})

t.test('a repeated commit whose record was collected is not reported as failed', async t => {
  const stores = new TxnStores(3, config)
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('k', 'first')]))
  const request = { keys: [key('k')], startTs, commitTs: stores.now() }
  stores.must('KvCommit', request)
  letGo(stores, commit(stores, 'k', 'second'))
  t.ok(settled(stores, 1))
  const again = stores.ask('KvCommit', request)
  stores.cluster.world.until(() => again.result !== undefined)
  t.match(again.result, { ok: false, error: { kind: 'BelowSafePoint' } })
})
