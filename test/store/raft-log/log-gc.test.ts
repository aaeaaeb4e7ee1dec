// When log GC flushes the engine, whom it makes wait for a snapshot, and how much it does at a time.
import t from 'tap'
import { logIndex, regionId, term, type RegionId } from '../../../src/common/ids.js'
import { MemRaftLog } from '../../../src/engine/mem-raft-log.js'
import { EntryType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { defaultStoreConfig, storeLimits } from '../../../src/store/config.js'
import { KeptEntries } from '../../../src/store/raft-log/kept-entries.js'
import { LogGc, logGcKnobs } from '../../../src/store/raft-log/log-gc.js'
import { LogNeeds } from '../../../src/store/raft-log/log-needs.js'
import { LogRewriter } from '../../../src/store/raft-log/log-rewriter.js'
import type { Peer } from '../../../src/store/replica/peer.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { decodeRaftKey, encodeApplyState } from '../../../src/store/replica/apply/state-records.js'
import { StoreCluster, type Machine } from '../kit.js'

const mebibyte = 1 << 20

/** The machine's log says so of its room, whatever is in it. */
function withSpace(machine: Machine, space: { diskBytes: number; liveBytes?: number; pinnedBytes?: number }): void {
  const { disk } = machine
  const open = disk.open.bind(disk)
  disk.open = env =>
    new Proxy(open(env), {
      get: (log, name) => {
        if (name === 'space') return { ...log.space, ...space }
        // What e87673d asked for.
        if (name === 'diskBytes') return space.diskBytes
        const value: unknown = Reflect.get(log, name, log)
        return typeof value === 'function' ? (value.bind(log) as unknown) : value
      },
    })
}

function countFlushes(machine: Machine): { count: number } {
  const flushes = { count: 0 }
  const engine = machine.engine!
  const flush = engine.flush.bind(engine)
  engine.flush = done => {
    flushes.count++
    flush(done)
  }
  return flushes
}

/** Ten writes a second. */
function trickle(cluster: StoreCluster, seconds: number): void {
  for (let i = 0; i < seconds * 10; i++) {
    cluster.mustPut(`k${i % 50}`, `${i}`)
    cluster.world.runFor(95)
  }
}

t.test('files that are kept for later make no flush, and no follower wait for a snapshot', t => {
  const cluster = new StoreCluster(3, 3, { logGcTickMs: 1_000 })
  for (const machine of cluster.machines) withSpace(machine, { diskBytes: 192 * mebibyte })
  cluster.bootstrap(3)
  cluster.mustPut('first', '1')
  const leader = cluster.elect()
  const away = cluster.machines.find(machine => machine !== leader)!
  const flushes = countFlushes(leader)
  cluster.kill(away)
  trickle(cluster, 30)
  cluster.start(away)
  const isBack = cluster.world.until(() => cluster.row(away, 'k49') === cluster.row(leader, 'k49'), 10_000)
  t.ok(isBack, 'the follower is back')
  t.equal(cluster.snapshots, 0, 'by the log')
  trickle(cluster, 30)
  t.ok(flushes.count <= 3, `${flushes.count} flushes in a minute`)
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a log that stays large is not flushed for again before a good part of it is new', t => {
  const cluster = new StoreCluster(3, 4, { logGcTickMs: 1_000 })
  for (const machine of cluster.machines) withSpace(machine, { diskBytes: 200 * mebibyte, liveBytes: 140 * mebibyte })
  cluster.bootstrap(3)
  cluster.mustPut('first', '1')
  const flushes = countFlushes(cluster.elect())
  trickle(cluster, 40)
  t.ok(flushes.count <= 3, `${flushes.count} flushes in 40 s`)
  t.same(cluster.fatal, [])
  t.end()
})

t.test('flushed entries are truncated long before the log is large enough for a flush', t => {
  const cluster = new StoreCluster(3, 4, { logGcBytesLimit: 512 * mebibyte, idleFlushMs: 1_000 })
  for (const machine of cluster.machines) withSpace(machine, { diskBytes: 200 * mebibyte, liveBytes: 140 * mebibyte })
  cluster.bootstrap(3)
  cluster.mustPut('first', '1')
  cluster.world.runFor(5_000)
  for (const { log } of cluster.machines) t.equal(log!.regions()[0]!.truncatedIndex, log!.regions()[0]!.lastIndex)
  t.end()
})

t.test('a smaller log is truncated after a flush, and a small one not at all', t => {
  const leftOf = (pinnedBytes: number, seconds: number): number[] => {
    const cluster = new StoreCluster(3, 4, { logGcBytesLimit: 512 * mebibyte, logGcTickMs: 1_000, idleFlushMs: 30_000 })
    for (const machine of cluster.machines) withSpace(machine, { diskBytes: 64 * mebibyte, pinnedBytes })
    cluster.bootstrap(3)
    cluster.mustPut('first', '1')
    cluster.world.runFor(1_000)
    for (const { engine } of cluster.machines) engine!.flush(() => {})
    cluster.world.runFor(seconds * 1_000)
    return cluster.machines.map(({ log }) => log!.regions()[0]!.lastIndex - log!.regions()[0]!.truncatedIndex)
  }
  t.notOk(leftOf(33 * mebibyte, 20).includes(0), 'not before the store has flushed')
  t.strictSame(leftOf(33 * mebibyte, 40), [0, 0, 0])
  t.notOk(leftOf(32 * mebibyte, 40).includes(0))
  t.end()
})

t.test('the periodic flush waits for a pause in the writes, unless a truncation needs it', t => {
  const flushesOf = (config: Partial<StoreConfig>, writeSeconds: number, pauseSeconds: number): number => {
    const cluster = new StoreCluster(1, 4, { logGcTickMs: 1_000, idleFlushMs: 3_000, ...config })
    cluster.bootstrap(1)
    const flushes = countFlushes(cluster.elect())
    trickle(cluster, writeSeconds)
    cluster.world.runFor(pauseSeconds * 1_000)
    return flushes.count
  }
  t.equal(flushesOf({}, 20, 0), 0, 'while the writes continue')
  t.equal(flushesOf({}, 20, 2), 1, 'in a pause')
  t.equal(flushesOf({}, 40, 0), 1, 'after ten intervals')
  t.ok(flushesOf({ logGcCountLimit: 10 }, 20, 0) >= 4, 'for a limit on the count of entries')
  t.ok(flushesOf({ logGcBytesLimit: 2_048 }, 20, 0) >= 4, 'for the limit on the size')
  t.end()
})

/** Log GC alone with very many regions, of which the engine has everything but the last few entries. */
function manyRegions(
  count: number,
  config: Partial<StoreConfig> = { logGcCountLimit: 10 },
): {
  /** What it has heard of, in all regions. */
  readonly raft: { applied: number }
  readonly run: () => number
  readonly rest: () => number
  readonly cut: () => number
  readonly append: (regions: number, entries: number) => void
  readonly flush: () => void
} {
  const log = new MemRaftLog({
    schedule: run => {
      run()
    },
  })
  const timers: (() => void)[] = []
  const clock = { now: 0 }
  const raft = { applied: Infinity, committed: Infinity, status: () => ({}) }
  let looks = 0
  const persisted = new Map<RegionId, number>()
  const peers = new Map(
    Array.from({ length: count }, (_, i) => {
      const id = regionId(i + 1)
      return [id, { regionId: id, isInstalling: false, state: {}, node: raft, isLeader: true }] as unknown as [
        RegionId,
        Peer,
      ]
    }),
  )
  const grown = new Set(peers.values())
  const shared = {
    log,
    peers,
    grown,
    config: { ...defaultStoreConfig, ...config },
    isStopped: false,
    env: { clock: { monotonicMs: () => clock.now }, failpoint: () => {} },
    applier: { entriesApplied: 0, flush: () => {} },
    engine: {
      getPersistedLater: (_cf: number, keys: readonly Uint8Array[], done: (result: unknown) => void) => {
        looks += keys.length
        const value = keys
          .map(key => persisted.get(decodeRaftKey(key).regionId))
          .map(index => (index === undefined ? undefined : encodeApplyState({ index: logIndex(index), term: term(1) })))
        done({ ok: true, value })
      },
      flush: (done: () => void) => {
        done()
      },
    },
    guarded: (run: () => void) => run(),
    later: (_ms: number, run: () => void) => {
      timers.push(run)
    },
  } as unknown as StoreShared
  const needs = new LogNeeds(shared)
  const kept = new KeptEntries(shared, needs, { logVolume: { freeBytes: 0, stores: 1 } })
  const gc = new LogGc(shared, needs, kept, new LogRewriter(shared, { rewritableBytes: () => Infinity }))
  const counted = (run: () => void): number => {
    looks = 0
    run()
    return looks
  }
  const all = (): readonly { truncatedIndex: number; lastIndex: number }[] => log.regions()
  return {
    raft,
    run: () =>
      counted(() => {
        clock.now += 1_000
        gc.run()
      }),
    rest: () => {
      let most = 0
      for (let slices = 0; timers.length > 0; slices++) {
        if (slices > count) throw new Error('a round has no end')
        most = Math.max(most, counted(timers.shift()!))
      }
      return most
    },
    cut: () => all().filter(region => region.lastIndex - region.truncatedIndex <= 20).length,
    append: (regions, entries) => {
      for (let i = 1; i <= regions; i++) {
        const batch = log.batch()
        const first = (log.region(regionId(i))?.lastIndex ?? 0) + 1
        batch.entries(
          regionId(i),
          Array.from({ length: entries }, (_, at) => ({
            term: term(1),
            index: logIndex(first + at),
            type: EntryType.Normal,
            data: new Uint8Array(10),
          })),
        )
        log.append(batch, true, () => {})
        grown.add(peers.get(regionId(i))!)
      }
    },
    flush: () => {
      for (const region of log.regions()) persisted.set(region.regionId, region.lastIndex)
    },
  }
}

t.test('ten thousand busy regions are cut in one round of small slices', t => {
  const store = manyRegions(10_000)
  store.append(10_000, 30)
  store.flush()
  const first = store.run()
  t.ok(first > 0 && first <= logGcKnobs.sliceRegions.usual, `${first} looks in the first slice`)
  t.ok(store.rest() <= logGcKnobs.sliceRegions.usual, 'nor more in any other')
  t.equal(store.cut(), 10_000)
  t.equal(store.run(), 0, 'what has nothing to cut costs no look')
  t.equal(store.rest(), 0)
  t.end()
})

t.test('an oversized log of ten thousand short logs is cut in eight runs of small slices', t => {
  const store = manyRegions(10_000, { logGcBytesLimit: 1 })
  store.append(10_000, 21)
  store.flush()
  const slices = Array.from({ length: 8 }, () => [store.run(), store.rest()]).flat()
  t.equal(Math.max(...slices), logGcKnobs.sliceRegions.usual)
  t.equal(store.cut(), 10_000)
  t.end()
})

t.test('a region that could not be cut is left alone until something has changed', t => {
  const store = manyRegions(100)
  store.append(100, 30)
  t.equal(store.run(), 100, 'the engine has nothing on disk')
  t.equal(store.run(), 0)
  store.append(1, 300)
  t.equal(store.run(), 1, 'many new entries')
  for (let i = 0; i < storeLimits.logGcRecheckMs / 1_000 - 3; i++) store.run()
  t.equal(store.run(), 99, 'a while later, whatever happened')
  t.end()
})

t.test('entries stay until Raft knows that they are applied, however far the engine is', t => {
  const store = manyRegions(1)
  store.append(1, 300)
  store.flush()
  store.raft.applied = 5
  store.run()
  t.equal(store.cut(), 0)
  store.raft.applied = 300
  for (let i = 0; i < storeLimits.logGcRecheckMs / 1_000; i++) store.run()
  t.equal(store.cut(), 1)
  t.end()
})
