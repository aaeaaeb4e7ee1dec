/** Ranges that go without a look at them: what else is under way there neither brings parts of them back nor points to what is gone. */
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { type Ts, regionId } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import { Cf, type EngineReader } from '../../src/engine/api.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import type { Pin, RegionStore, RegionView } from '../../src/store/api.js'
import { around, key, put, TxnStores } from './stores.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

const long = 'x'.repeat(1_100)
const range = { start: encodeBytes(key('b')), end: encodeBytes(key('d')) }

function namesOf(stores: TxnStores): string {
  const at: ReadAt = {
    ts: stores.now(),
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  }
  const { rows, errors } = stores.must('KvScan', {
    at,
    start: emptyBytes,
    end: emptyBytes,
    isReverse: false,
    rowsMax: 10,
    keysOnly: false,
    sampleStep: 0,
  })
  return [
    ...rows.unpack().map(row => Buffer.from(row.key.subarray(4)).toString()),
    ...errors.map(error => error.kind),
  ].join(' ')
}

function commit(stores: TxnStores, ...names: readonly string[]): Ts {
  const startTs = stores.now()
  t.same(
    stores.must(
      'KvPrewrite',
      stores.prewriteOf(
        startTs,
        names.map(name => put(name, long)),
      ),
    ).errors,
    [],
  )
  t.same(stores.must('KvCommit', { keys: names.map(key), startTs, commitTs: stores.now() }).errors, [])
  return startTs
}

t.test('all versions, long values and locks are deleted, both replicated and in-memory ones', t => {
  const stores = new TxnStores()
  commit(stores, 'a', 'b', 'c', 'd')
  t.same(stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [put('ba', long)])).errors, [])
  t.same(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'bb')).errors, [])
  t.equal(namesOf(stores), 'a b c d Locked')
  stores.must('KvDeleteRange', range)
  t.equal(namesOf(stores), 'a d')
  t.same(stores.must('KvScanLock', { start: emptyBytes, end: emptyBytes, maxTs: stores.now(), locksMax: 10 }).locks, [])
  stores.cluster.world.runFor(1_000)
  for (const { engine } of stores.cluster.machines) {
    for (const cf of [Cf.Default, Cf.Lock, Cf.Write])
      t.equal(engine!.scan({ cf, ...range, rowsMax: 10, bytesMax: 1e6 }).rows.length, 0)
  }
  commit(stores, 'b')
  t.equal(namesOf(stores), 'a b d')
  stores.must('KvDeleteRange', { start: range.start, end: emptyBytes })
  t.equal(namesOf(stores), 'a')
  t.end()
})

t.test('the same UnsafeDestroyRange from several stores is one entry, and is repeated only after a write', t => {
  const stores = new TxnStores()
  const unsafe = { ...range, isUnsafe: true }
  const entries = (): number =>
    Math.max(...stores.cluster.machines.map(({ log }) => log!.region(regionId(1))!.lastIndex))
  commit(stores, 'b')
  const before = entries()
  stores.stallLogs(true)
  const together = [1, 2, 3].map(() => stores.ask('KvDeleteRange', unsafe))
  stores.cluster.world.runFor(10)
  t.same(
    together.map(({ result }) => result),
    [undefined, undefined, undefined],
  )
  stores.stallLogs(false)
  for (const one of together) stores.answerOf(one)
  stores.must('KvDeleteRange', unsafe)
  t.same([entries() - before, namesOf(stores), together.map(({ result }) => result?.ok)], [1, '', [true, true, true]])
  commit(stores, 'b')
  stores.must('KvDeleteRange', unsafe)
  t.equal(namesOf(stores), '')
  t.end()
})

t.test('a commit during the range delete waits, and finds its lock gone', t => {
  const stores = new TxnStores()
  const startTs = stores.now()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('b', long)])).errors, [])
  stores.stallLogs(true)
  // No record precedes this delete, so it is the entry that stalls.
  const deleted = stores.ask('KvDeleteRange', { ...range, isUnsafe: true })
  stores.cluster.world.runFor(10)
  const request = { keys: [key('b')], startTs, commitTs: stores.now() }
  const early = stores.ask('KvCommit', request)
  stores.cluster.world.runFor(10)
  t.match(early.result, { ok: false, error: { kind: 'ServerIsBusy' } })
  stores.stallLogs(false)
  stores.answerOf(deleted)
  t.equal(stores.must('KvCommit', request).errors[0]?.kind, 'TxnLockNotFound')
  t.equal(namesOf(stores), '')
  t.end()
})

/** What comes from the disk waits for `release`. */
class SlowDisk {
  #held: (() => void)[] | undefined

  hold(): void {
    this.#held = []
  }
  get isHolding(): boolean {
    return (this.#held?.length ?? 0) > 0
  }
  release(): void {
    const held = this.#held ?? []
    this.#held = undefined
    for (const run of held) run()
  }

  readonly between = (store: RegionStore): RegionStore =>
    around(store, {
      readAt: (context, range, times, done) => {
        store.readAt(context, range, times, viewed => {
          done(viewed.ok && this.#held !== undefined ? ok(this.#cold(viewed.value)) : viewed)
        })
      },
    })

  #cold(view: RegionView): RegionView {
    const reader = { tryGet: () => 'cold', tryScan: () => 'cold' } as unknown as EngineReader
    return {
      indexForReplica: () => view.indexForReplica(),
      region: view.region,
      term: view.term,
      floorMs: 0,
      visibleIndex: view.visibleIndex,
      nowMs: view.nowMs,
      reader,
      ended: at => view.ended(at),
      failed: (...failure) => view.failed(...failure),
      countRead: () => {},
      tryCaches: read => read(),
      countColdRead: () => {},
      pin: pinRequest => {
        const pinned = view.pin(pinRequest)
        if (!pinned.ok) return pinned
        const pin = pinned.value
        const later = (run: () => void): object => {
          if (this.#held === undefined) run()
          else this.#held.push(run)
          return { cancel: () => {} }
        }
        return ok({
          ...reader,
          release: () => {
            pin.release()
          },
          getLater: (...asked: Parameters<Pin['getLater']>) =>
            later(() => {
              pin.getLater(...asked)
            }),
          scanLater: (...asked: Parameters<Pin['scanLater']>) =>
            later(() => {
              pin.scanLater(...asked)
            }),
        } as unknown as Pin)
      },
    }
  }
}

t.test('a commit that has read its lock before is not written after', t => {
  const disk = new SlowDisk()
  const stores = new TxnStores(3, {}, disk.between)
  const startTs = stores.now()
  t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('b', long)])).errors, [])
  disk.hold()
  const request = { keys: [key('b')], startTs, commitTs: stores.now() }
  const late = stores.ask('KvCommit', request)
  t.ok(stores.cluster.world.until(() => disk.isHolding))
  stores.must('KvDeleteRange', range)
  disk.release()
  t.ok(stores.cluster.world.until(() => late.result !== undefined))
  t.match(late.result, { ok: false, error: { kind: 'StaleCommand' } })
  t.equal(stores.must('KvCommit', request).errors[0]?.kind, 'TxnLockNotFound')
  t.equal(namesOf(stores), '')
  t.end()
})
