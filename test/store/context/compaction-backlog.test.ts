import t from 'tap'
import type { EngineStats } from '../../../src/engine/api.js'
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
