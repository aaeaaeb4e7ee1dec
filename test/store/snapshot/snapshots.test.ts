/** Raft snapshots that are slow, many, or broken on their way. */
import t from 'tap'
import { Cf, type EngineDamage } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { names, Stores } from '../situation-kit.js'

const slow = { snapshotChunkBytes: 1_000, snapshotBytesPerSecond: 10_000 }
const fill = (stores: Stores, keys: readonly string[]): void => {
  for (const key of keys) stores.mustPut(key, key.repeat(250))
}

t.test('a region is cut again and again while its snapshot travels: no rows travel twice', t => {
  const keys = names('k', 60)
  const [quietMs, busyMs] = [false, true].map(isCut => {
    const stores = new Stores(4, slow)
    fill(stores, keys)
    stores.addLearner(1, 4)
    stores.must('a snapshot', () => stores.snapshots > 0)
    const fromMs = stores.world.nowMs
    for (const key of isCut ? keys : []) {
      stores.splitOff(key)
      stores.world.runFor(50)
    }
    stores.mustAgree(t, 120_000)
    t.ok(
      stores.figure('snapshots_sent_total') <= 1.1 * stores.on(4).store!.peers(0).length,
      `${stores.figure('snapshots_sent_total')} snapshots`,
    )
    return stores.world.nowMs - fromMs
  }) as [number, number]
  t.ok(busyMs <= 2 * quietMs, `${busyMs} ms, and ${quietMs} ms without splits`)
  t.end()
})

t.test('a voter that waits for its snapshot is no transfer target, so writes go on', t => {
  const stores = new Stores(3, { ...slow, logGcCountLimit: 5, idleFlushMs: 300 })
  stores.kill(stores.on(3))
  fill(stores, names('k', 100))
  stores.world.runFor(5_000)
  stores.start(stores.on(3))
  stores.must('a snapshot', () => stores.snapshots > 0)
  const errors: unknown[] = []
  stores.on(1).store!.transferLeader(stores.context(stores.region()), stores.on(3).id, error => errors.push(error))
  t.match(errors, [{ kind: 'ServerIsBusy', reason: 'the target lags too far behind' }])
  const fromMs = stores.world.nowMs
  stores.mustPut('during', 'the snapshot')
  t.ok(stores.world.nowMs - fromMs < 100)
  stores.mustAgree(t, 60_000)
  stores.lead(1, 3)
  t.end()
})

t.test('three senders and a receiver of two at a time: nothing is read that is not taken, and nothing stays', t => {
  const stores = new Stores(4, { ...slow, snapshotConcurrencyMax: 2 })
  const keys = names('k', 120)
  fill(stores, keys)
  const ids = [...keys.filter((_, at) => at > 0 && at % 10 === 0).map(key => stores.splitOff(key)), 1]
  for (const [at, id] of ids.entries()) stores.lead(id, (at % 3) + 1)
  const most = { pins: 0, files: 0 }
  let chunks = 0
  stores.onChunk = chunk => {
    chunks++
    most.pins = Math.max(most.pins, ...stores.machines.map(({ store }) => store!.metrics()['store_pins']!))
    most.files = Math.max(most.files, stores.on(4).engine!.stagedCount)
    return chunk
  }
  for (const id of ids) stores.addLearner(id, 4)
  stores.mustAgree(t, 30_000)
  stores.world.runFor(100)
  t.same([chunks, stores.figure('snapshots_sent_total')], [keys.length, ids.length])
  t.ok(most.pins <= 2 && most.files <= 4, `${JSON.stringify(most)}: two that arrive, and two that are written`)
  t.same([stores.figure('store_pins'), stores.on(4).engine!.stagedCount], [0, 0])
  t.end()
})

t.test('a stream that breaks after every few blocks goes on at the block where it broke', t => {
  for (const fate of ['lost', 'unanswered'] as const) {
    const stores = new Stores(4, { snapshotChunkBytes: 1_000 })
    fill(stores, names('k', 60))
    let chunks = 0
    stores.onChunk = chunk => (++chunks % 10 === 0 ? fate : chunk)
    stores.addLearner(1, 4)
    stores.mustAgree(t)
    t.equal(stores.snapshots, 1)
  }
  t.end()
})

t.test(
  'a block that never arrives whole: pauses grow, other regions pass, and it is done within a minute of healing',
  t => {
    for (const isFlipped of [false, true]) {
      const stores = new Stores(4, { snapshotChunkBytes: 1_000 })
      fill(stores, [...names('a', 3), ...names('k', 20)])
      const other = stores.splitOff('b')
      let tries = 0
      stores.onChunk = chunk => {
        if (chunk.sequence !== 10) return chunk
        tries++
        return isFlipped ? { ...chunk, rows: chunk.rows.map((byte, at) => (at === 500 ? byte ^ 1 : byte)) } : 'lost'
      }
      stores.addLearner(1, 4)
      stores.world.runFor(600_000)
      t.ok(stores.snapshots <= 30 && tries <= 150, `${stores.snapshots} snapshots and ${tries} tries in ten minutes`)
      t.equal(stores.row(stores.on(4), 'k010'), undefined)
      const failed = stores.figure('snapshots_failed_total')
      stores.must('the next failure', () => stores.figure('snapshots_failed_total') > failed, 60_000)
      stores.addLearner(other, 4)
      t.ok(
        stores.world.until(() => stores.row(stores.on(4), 'a000') !== undefined, 2_000),
        'another region does not wait',
      )
      stores.onChunk = undefined
      stores.mustAgree(t, 60_000)
    }
    t.end()
  },
)

t.test(
  'power lost at each step of an installation: the replica has its old rows, its new ones or none, and catches up',
  t => {
    const left = {
      staged: 'old',
      marked: 'old',
      cleared: 'old',
      vacant: 'none',
      ingested: 'none',
      written: 'none',
      flushed: 'new',
    } as const
    const rows = { old: ['old', undefined], none: [undefined, undefined], new: ['new', 'new'] }
    for (const [step, expected] of Object.entries(left)) {
      const stores = new Stores(3, { logGcCountLimit: 20 })
      stores.mustPut('k000', 'old')
      stores.mustAgree(t)
      stores.on(3).engine!.persist()
      stores.isolate(3)
      for (const key of names('k', 60)) stores.mustPut(key, 'new')
      stores.world.runFor(40_000)
      let isThere = false
      stores.world.onFailpoint = (_, name) => {
        isThere ||= name === `store.snapshot-${step}`
      }
      stores.cut.clear()
      t.ok(stores.world.until(() => isThere))
      stores.isolate(3)
      stores.restart(3)
      t.same(
        ['k000', 'k059'].map(key => stores.row(stores.on(3), key)),
        rows[expected],
        step,
      )
      stores.cut.clear()
      stores.mustAgree(t)
    }
    t.end()
  },
)

t.test('a new replica costs one flush, removed ones share theirs, and a successor does not wait for that', t => {
  const stores = new Stores(4)
  const keys = names('k', 8)
  fill(stores, keys)
  const ids = keys.map(key => stores.splitOff(key))
  stores.addLearner(1, 4)
  stores.mustAgree(t)
  const engine = stores.on(4).engine!
  const flushes = t.capture(engine, 'flush', engine.flush.bind(engine))
  for (const id of ids) stores.addLearner(id, 4)
  stores.mustAgree(t)
  t.equal(flushes().length, ids.length)
  for (const id of ids) stores.remove(id, 4)
  stores.world.runFor(100)
  t.equal(flushes().length, 1)
  stores.addLearner(ids.at(-1)!, 4)
  stores.mustAgree(t, 1_500)
  t.end()
})

t.test('leftover rows do not become part of a new replica', t => {
  const stores = new Stores(4)
  const left = stores.splitOff('m')
  stores.addLearner(1, 4)
  stores.mustAgree(t)
  stores.on(4).engine!.write(new BatchWriter().put(Cf.Default, Uint8Array.of(0), Uint8Array.of(0)).finish())
  stores.addLearner(left, 4)
  stores.mustAgree(t)
  t.end()
})

t.test('no damaged file is dropped while a snapshot is installed: its files could go with it', t => {
  const stores = new Stores(4)
  stores.mustPut('k', 'v')
  const engine = stores.on(4).engine!
  const drops = t.capture(engine, 'dropDamagedLater')
  const found: EngineDamage[] = []
  engine.damages = () => found.splice(0)
  stores.world.onFailpoint = (_, name) => {
    if (name !== 'store.snapshot-ingested') return
    engine.flush = () => {}
    found.push({
      cf: Cf.Default,
      file: '1.sst',
      smallest: Uint8Array.of(0),
      largest: Uint8Array.of(255),
      reason: 'checksum',
    })
  }
  stores.addLearner(1, 4)
  stores.world.runFor(5_000)
  t.same([stores.row(stores.on(4), 'k'), found, drops().length], ['v', [], 0])
  t.end()
})

t.test(
  'beside clients a replica that is only moved travels slowly; one that is missed does not, nor any on an idle store',
  t => {
    const travelMs = (hasClients: boolean, isRepair: boolean): number => {
      const stores = new Stores(4, { snapshotChunkBytes: 256 << 10, snapshotBytesPerSecond: 100 << 20 })
      for (const key of names('k', 32)) stores.mustPut(key, 'v'.repeat(256 << 10))
      if (isRepair) stores.kill(stores.on(3))
      stores.world.runFor(4_000)
      if (hasClients) stores.mustPut('a', 'value')
      const sentAtMs: number[] = []
      stores.onChunk = chunk => {
        sentAtMs.push(stores.world.nowMs)
        return chunk
      }
      stores.addLearner(1, 4)
      stores.must('the snapshot', () => (stores.infoOn(4, 1)?.applied ?? 0) > 0)
      return sentAtMs.at(-1)! - sentAtMs[0]!
    }
    const moved = travelMs(true, false)
    const repaired = travelMs(true, true)
    const idle = travelMs(false, false)
    t.ok(moved > 250 && repaired < 100 && idle < 100, `8 MiB took ${moved}, ${repaired} and ${idle} ms`)
    t.end()
  },
)

t.test('a snapshot has the index of its rows while later entries are on their way to the engine', t => {
  const stores = new Stores(4)
  const leader = stores.on(1)
  stores.mustPut('k', 'old')
  stores.sever(1, 4)
  stores.addLearner(1, 4)
  leader.isStalled = true
  stores.put(leader, 'k', 'new')
  stores.world.runFor(100)
  stores.cut.clear()
  stores.link()
  stores.world.runFor(1_000)
  t.equal(stores.row(leader, 'k'), 'old')
  stores.release(leader)
  stores.mustAgree(t)
  t.equal(stores.row(stores.on(4), 'k'), 'new')
  t.end()
})
