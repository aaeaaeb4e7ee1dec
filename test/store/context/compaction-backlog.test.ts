import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { Cf, type EngineStats } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import type { Machine } from '../kit.js'
import { names, Stores } from '../situation-kit.js'

const mib = 1 << 20
const value = 'v'.repeat(64 << 10)

function report(stores: Stores, machine: Machine, load: Partial<EngineStats>): void {
  const engine = machine.engine!
  engine.stats = () => ({ ...Object.getPrototypeOf(engine).stats.call(engine), ...load })
  stores.world.runFor(1_100)
}

/** One writer for each key, each with one write in flight. */
function write(stores: Stores, values: Record<string, string>, ms: number) {
  const writers = Object.keys(values).map(key => ({
    key,
    count: 0,
    slowestMs: 0,
    sinceMs: stores.world.nowMs,
    put: start(key),
  }))
  function start(key: string) {
    return stores.put(stores.leader(stores.at(key))!, key, values[key]!)
  }
  const errors: string[] = []
  for (const endMs = stores.world.nowMs + ms; stores.world.nowMs < endMs; stores.world.runFor(1)) {
    for (const one of writers) {
      one.slowestMs = Math.max(one.slowestMs, stores.world.nowMs - one.sinceMs)
      if (one.put.result === undefined) continue
      if (!one.put.result.ok) errors.push(one.put.result.error.kind)
      Object.assign(one, { count: one.count + 1, sinceMs: stores.world.nowMs, put: start(one.key) })
    }
  }
  return { writers, errors }
}

t.test('writes slow down step by step as compaction falls behind, and none is rejected', t => {
  const stores = new Stores(3)
  stores.lead(1, 1)
  const rateWith = (load: Partial<EngineStats>): number => {
    report(stores, stores.on(1), load)
    const { writers, errors } = write(stores, { key: value }, 500)
    t.same(errors, [])
    return (2 * writers[0]!.count * value.length) / mib
  }
  const free = rateWith({ level0Files: 16 })
  t.equal(stores.figure('store_writes_paused_seconds_total'), 0)
  const [half, most, byBytes] = [
    { level0Files: 22 },
    { level0Files: 25 },
    { pendingCompactionBytes: 24_576 * mib },
  ].map(rateWith)
  t.ok(free > 8, `${free} MiB/s without a backlog`)
  t.ok(half! >= 4 && half! <= 5.1, `${half} MiB/s at 22 files`)
  t.ok(most! >= 1 && most! <= 1.5, `${most} MiB/s at 25 files`)
  t.ok(byBytes! >= 4 && byBytes! <= 5.1, `${byBytes} MiB/s at three quarters of the pending bytes`)
  t.ok(rateWith({}) > 8, 'the limit ends with the backlog')
  stores.mustAgree(t)
  t.end()
})

const gib = 2 ** 30

/** The store has 25 GiB of rows on a disk of `diskGib`, and compaction is behind by far less than the limit on debt. */
function overwrite(stores: Stores, id: number, diskGib: number, garbageGib: number, pendingGib = 20): void {
  const machine = stores.on(id)
  machine.diskSpace = { capacityBytes: diskGib * gib, availableBytes: (diskGib - 25 - garbageGib) * gib }
  report(stores, machine, {
    liveTableBytes: (25 + garbageGib) * gib,
    overlappingTableBytes: garbageGib * gib,
    pendingCompactionBytes: pendingGib * gib,
  })
  // The store samples its disk less often than its engine.
  stores.world.runFor(11_000)
}

const backlogOf = (stores: Stores): number => stores.on(1).store!.metrics()['store_compaction_backlog_ratio']!

t.test('overwritten rows slow writes only if the disk is short, and compaction can free them', t => {
  const stores = new Stores(3)
  const levelAt = (diskGib: number, garbageGib: number, pendingGib?: number): number => {
    overwrite(stores, 1, diskGib, garbageGib, pendingGib)
    return Math.round(100 * backlogOf(stores)) / 100
  }
  t.strictSame([levelAt(50, 5), levelAt(50, 7.5), levelAt(50, 10)], [0, 0.5, 1], 'the rows fill half of the disk')
  t.equal(levelAt(100, 27), 0, 'a quarter of it')
  t.equal(levelAt(30, 3.5), 0, 'nearly all of it, and the levels have their usual sizes')
  t.equal(levelAt(50, 10, 0), 0, 'compaction has nothing to do')
  t.end()
})

t.test('the space that the next compaction of level 0 needs counts too', t => {
  const stores = new Stores(3)
  overwrite(stores, 1, 50, 5)
  const { liveTableBytes, overlappingTableBytes, pendingCompactionBytes } = stores.on(1).engine!.stats()
  const load = {
    liveTableBytes: liveTableBytes!,
    overlappingTableBytes: overlappingTableBytes!,
    pendingCompactionBytes,
  }
  report(stores, stores.on(1), { ...load, topTableBytes: 2.5 * gib })
  t.equal(backlogOf(stores), 0.5)
  t.end()
})

t.test('a drop on a short disk does not slow writes, although it leaves large upper levels', t => {
  const stores = new Stores(3)
  report(stores, stores.on(1), { liveTableBytes: 49 * gib })
  overwrite(stores, 1, 50, 10)
  t.equal(backlogOf(stores), 0)
  t.end()
})

t.test('a full volume of the Raft log does not slow applying, which alone can free it', t => {
  const stores = new Stores(3, { reserveDiskBytes: 256 * mib })
  overwrite(stores, 1, 200, 20)
  const machine = stores.on(1)
  machine.diskSpace = { ...machine.diskSpace!, raftLog: { capacityBytes: 10 * gib, availableBytes: 0 } }
  stores.world.runFor(11_000)
  t.equal(backlogOf(stores), 0)
  t.end()
})

t.test('garbage slows nothing while a damaged file may keep compactions from freeing it', t => {
  const stores = new Stores(3)
  overwrite(stores, 1, 50, 20)
  const found = [{ cf: Cf.Raft, file: '000007.sst', smallest: utf8('a'), largest: utf8('b'), reason: 'bad checksum' }]
  stores.on(1).engine!.damages = () => found.splice(0)
  stores.world.runFor(2_200)
  t.equal(backlogOf(stores), 0)
  t.end()
})

t.test('however much is overwritten, the leader rejects no write for it', t => {
  const stores = new Stores(3)
  stores.lead(1, 1)
  overwrite(stores, 1, 50, 20)
  const { writers, errors } = write(stores, { key: value }, 3_000)
  t.same(errors, [])
  t.ok(writers[0]!.count >= 3 && writers[0]!.count <= 16, `${writers[0]!.count} puts of 64 KiB in 3 s`)
  t.notOk(stores.on(1).store!.isBusy)
  t.end()
})

t.test('a follower on a short disk applies slowly until compaction has freed overwritten rows', t => {
  const stores = new Stores(3)
  stores.lead(1, 1)
  overwrite(stores, 3, 50, 12)
  for (const key of names('k', 64)) stores.mustPut(key, value)
  stores.world.runFor(2_000)
  const applied = (): boolean[] => ['k000', 'k063'].map(key => stores.row(stores.on(3), key) !== undefined)
  t.strictSame(applied(), [true, false])
  report(stores, stores.on(3), {})
  stores.world.runFor(1_000)
  t.strictSame(applied(), [true, true])
  t.end()
})

t.test('it still serves deletes while the entries of other leaders fill its queue', t => {
  const stores = new Stores(3, { applyPendingBytesMax: 256 << 10 })
  const own = stores.splitOff('b')
  stores.lead(own, 3)
  stores.lead(1, 1)
  stores.mustPut('a', 'v')
  overwrite(stores, 3, 50, 12)
  for (const key of names('k', 64)) stores.mustPut(key, value)
  stores.world.runFor(1_100)
  t.ok(stores.on(3).store!.isBusy)
  const deleted = stores.write(
    stores.on(3),
    'a',
    new BatchWriter().del(Cf.Default, utf8('a')).finish(),
    stores.region(own),
  )
  stores.must('a response', () => deleted.result !== undefined)
  t.equal(deleted.result!.ok || deleted.result!.error, true)
  t.equal(stores.row(stores.on(3), 'k063'), undefined, 'before the queue has drained')
  t.end()
})

t.test('no region waits for more than one pause, whatever the others write', t => {
  const stores = new Stores(3)
  const keys = names('k', 6)
  for (const id of [...keys.map(key => stores.splitOff(key)), 1]) stores.lead(id, 1)
  report(stores, stores.on(1), { level0Files: 40 })
  const { writers, errors } = write(stores, { ...Object.fromEntries(keys.map(key => [key, value])), a: 'small' }, 3_000)
  t.same(errors, [])
  for (const { key, slowestMs } of writers)
    t.ok(slowestMs > 400 && slowestMs < 550, `${key} waited for ${slowestMs} ms`)
  t.end()
})

t.test('a write that waits in a pause gets a true response when its leader moves', t => {
  const stores = new Stores(3)
  stores.lead(1, 1)
  report(stores, stores.on(1), { level0Files: 28 })
  stores.mustPut('large', value.repeat(4))
  const waiting = stores.put(stores.on(1), 'key', 'lost')
  stores.world.runFor(20)
  t.equal(waiting.result, undefined)
  stores.lead(1, 2)
  stores.must('a response', () => waiting.result !== undefined)
  t.equal(stores.mustGet('key'), waiting.result!.ok ? 'lost' : undefined)
  stores.mustAgree(t)
  t.end()
})

t.test('a store that is behind takes one snapshot in ten seconds, and the rest once it has caught up', t => {
  const stores = new Stores(4)
  const ids = [...names('k', 5).map(key => stores.splitOff(key)), 1]
  report(stores, stores.on(4), { level0Files: 17 })
  for (const id of ids) stores.addLearner(id, 4)
  const received = (): number => stores.on(4).store!.metrics()['snapshots_received_total']!
  stores.must('the first snapshot', () => received() > 0)
  stores.world.runFor(9_000)
  t.equal(received(), 1)
  t.ok(stores.figure('snapshots_delayed_total') > 0)
  t.ok(
    stores.world.until(() => received() === 2, 40_000),
    'it is not starved',
  )
  report(stores, stores.on(4), {})
  stores.mustAgree(t, 60_000)
  t.equal(received(), ids.length)
  t.end()
})

/** Store 4 gets a snapshot of 5 MiB, and falls behind during the transfer. */
function fallsBehindDuringSnapshot(): { stores: Stores; isInstalled: () => boolean } {
  const stores = new Stores(4)
  for (const key of names('k', 80)) stores.mustPut(key, value)
  const engine = stores.on(4).engine!
  stores.onChunk = chunk => {
    engine.stats = () => ({ ...Object.getPrototypeOf(engine).stats.call(engine), level0Files: 17 })
    return chunk
  }
  stores.addLearner(1, 4)
  stores.must('the snapshot', () => stores.figure('snapshots_received_total') > 0)
  return { stores, isInstalled: () => stores.row(stores.on(4), 'k079') === value }
}

t.test('a large snapshot of a learner is ingested once compaction has caught up', t => {
  const { stores, isInstalled } = fallsBehindDuringSnapshot()
  stores.world.runFor(60_000)
  t.notOk(isInstalled())
  stores.mustPut('meanwhile', 'v')
  report(stores, stores.on(4), {})
  t.ok(isInstalled())
  stores.mustAgree(t)
  t.end()
})

t.test('or after five minutes', t => {
  const { stores, isInstalled } = fallsBehindDuringSnapshot()
  stores.world.runFor(290_000)
  t.notOk(isInstalled())
  stores.world.runFor(20_000)
  t.ok(isInstalled())
  t.end()
})

t.test('that of a voter waits for ten seconds', t => {
  const stores = new Stores(3, { logGcCountLimit: 10 })
  stores.kill(stores.on(3))
  for (const key of names('k', 80)) stores.mustPut(key, value)
  stores.world.runFor(30_000)
  stores.restart(3)
  const engine = stores.on(3).engine!
  engine.stats = () => ({ ...Object.getPrototypeOf(engine).stats.call(engine), level0Files: 17 })
  stores.must('the snapshot', () => stores.figure('snapshots_received_total') > 0)
  stores.world.runFor(9_000)
  t.equal(stores.row(stores.on(3), 'k079'), undefined)
  stores.world.runFor(2_000)
  t.equal(stores.row(stores.on(3), 'k079'), value)
  t.end()
})
