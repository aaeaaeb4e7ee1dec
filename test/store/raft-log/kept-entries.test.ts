// A store that returns catches up from the log: what is kept for it, within which budgets, and how fast it is sent.
import t, { type Test } from 'tap'
import { StorageError } from '../../../src/common/errors.js'
import { logIndex, regionId, storeId, term } from '../../../src/common/ids.js'
import { err, ok } from '../../../src/common/result.js'
import type { ReadDone } from '../../../src/engine/api.js'
import { keptLogRows } from '../../../src/health/kept-logs.js'
import { EntryType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import type { DiskSpace } from '../../../src/store/health/disk-monitor.js'
import { KeptEntries } from '../../../src/store/raft-log/kept-entries.js'
import type { LogNeeds } from '../../../src/store/raft-log/log-needs.js'
import { Neighbours } from '../../../src/store/context/neighbours.js'
import type { Peer } from '../../../src/store/replica/peer.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import type { StoreCluster } from '../kit.js'
import { Stores } from '../situation-kit.js'

const kib = 1 << 10
const mib = 1 << 20
const limit = 16 * kib
const usualLog = { logGcBytesLimit: defaultStoreConfig.logGcBytesLimit, logGcTickMs: defaultStoreConfig.logGcTickMs }

/** Store 1 leads the regions of the keys a, b and c. Its log has segments of half its size limit. */
class Away extends Stores {
  readonly ids: readonly number[]
  #writes = 0

  constructor(config: Partial<StoreConfig> = {}) {
    super(3, { logGcBytesLimit: limit, ...config })
    this.ids = [this.splitOff('b'), this.splitOff('c'), 1]
    for (const id of this.ids) this.lead(id, 1)
  }

  override bootstrap(...call: Parameters<StoreCluster['bootstrap']>): ReturnType<StoreCluster['bootstrap']> {
    for (const { disk } of this.machines) disk.segmentBytes = limit / 2
    return super.bootstrap(...call)
  }

  /** Overwrites each key `rounds` times, with a pause after each round. */
  fill(keys: string, rounds: number, { bytes = 3 * kib, pauseMs = 300 } = {}): void {
    for (let round = 0; round < rounds; round++) {
      for (const key of keys) this.mustPut(key, String(this.#writes++).padEnd(bytes))
      this.world.runFor(pauseMs)
    }
  }

  metric(store: number, name: string): number {
    return this.on(store).store!.metrics()[name]!
  }
  logBytes(store: number): number {
    const { liveBytes, pinnedBytes } = this.on(store).log!.space
    return Math.max(liveBytes, pinnedBytes)
  }

  /** Where the logs of store 3 end, and the snapshots so far. */
  get position(): { readonly ends: readonly number[]; readonly snapshots: number } {
    return { ends: this.ids.map(id => this.on(3).log!.region(regionId(id))!.lastIndex), snapshots: this.snapshots }
  }

  /** Starts store 3. @returns the regions of which it needed a snapshot */
  comeBack(test: Test, { ends, snapshots } = this.position): number[] {
    const lost = this.ids.filter((id, at) => this.infoOn(this.elect(id).id, id)!.firstIndex > ends[at]! + 1)
    this.start(this.on(3))
    this.mustAgree(test)
    test.equal(this.snapshots > snapshots, lost.length > 0)
    return lost
  }
}

await t.test(
  'leaders and followers keep what a store has missed, through restarts and splits, and then drop it',
  async t => {
    for (const restarts of [false, true]) {
      const stores = new Away()
      stores.kill(stores.on(3))
      stores.fill('abc', 14)
      const child = stores.splitOff('bb')
      for (const store of restarts ? [2, 1] : []) stores.restart(store)
      stores.fill('abc', 14)
      for (const id of [...stores.ids, child]) stores.lead(id, 2)
      stores.fill('abc', 7)
      t.ok(stores.metric(1, 'raft_log_kept_bytes') > 300 * kib)
      const rows = (): string => keptLogRows([1, 2].map(id => ({ stats: stores.on(id).store!.stats() }))).join('\n')
      t.match(rows(), /^kept log,.* on disk and .* in memory.*\ncatch-up,store 3 lacks 1\d\d entries in 4 regions$/)
      t.same(stores.comeBack(t), [])
      stores.fill('abc', 20)
      t.same(
        [1, 2, 3].filter(store => stores.logBytes(store) > 3 * limit),
        [],
      )
      t.equal(rows(), '')
    }
  },
)

await t.test('a store that has missed a merge gets it from the log', async t => {
  const stores = new Away()
  const [source, target] = stores.ids as [number, number]
  stores.fill('ab', 2)
  stores.keeps = ({ regionId: id, to }) => id === target && to.storeId === 3
  stores.merge(source, target)
  stores.kill(stores.on(3))
  stores.keeps = undefined
  stores.fill('ab', 15)
  stores.lead(target, 2)
  stores.start(stores.on(3))
  stores.mustAgree(t)
  t.equal(stores.snapshots, 0)
})

await t.test('kept entries cause no more flushes than a healthy log, and are not rewritten', async t => {
  const [healthy, keeping] = [false, true].map(isAway => {
    const stores = new Away()
    if (isAway) stores.kill(stores.on(3))
    stores.fill('abc', 10)
    const flushes = t.capture(stores.on(1).engine!, 'flush', stores.on(1).engine!.flush.bind(stores.on(1).engine))
    const rewrites = t.capture(stores.on(1).log!, 'rewrite')
    stores.fill('abc', 20)
    t.equal(rewrites().length, 0)
    return flushes().length
  })
  t.ok(keeping! <= healthy!, `${keeping} flushes, against ${healthy}`)
})

await t.test('entries that nobody needs are truncated beside those that are kept', async t => {
  const stores = new Away()
  const [a, b] = stores.ids as [number, number]
  stores.keeps = ({ regionId: id, to }) => id === a && to.storeId === 3
  stores.fill('ab', 30)
  for (const store of [1, 2]) {
    const entries = (id: number): number => stores.infoOn(store, id)!.lastIndex - stores.infoOn(store, id)!.firstIndex
    t.ok(entries(a) >= 29 && entries(b) < 15, `${entries(a)} and ${entries(b)} entries`)
  }
})

await t.test('at a budget, the region whose snapshot is cheapest beside its log is given up', async t => {
  const budgets: readonly (readonly [Partial<StoreConfig>, number])[] = [
    [{ keptLogBytesMax: 256 * kib }, 1e9],
    [{}, 2_300 * kib],
    [{ keptIndexBytesMax: 60 * 32 }, 1e9],
  ]
  for (const [config, availableBytes] of budgets) {
    const stores = new Away(config)
    stores.availableBytes = availableBytes
    // The region of c is large, so it is kept although its log is longer than that of b.
    for (let at = 0; at < 20; at++) stores.mustPut(`c${at}`, 'x'.repeat(kib))
    stores.world.runFor(2_000)
    const { position } = stores
    // In one case the store responds but takes no entries, so its leaders spare it for a while.
    if (availableBytes < 1e9) stores.keeps = ({ to, message }) => to.storeId === 3 && message.entries.length > 0
    else stores.kill(stores.on(3))
    stores.fill('bcc', 4)
    const rewrites = t.capture(stores.on(1).log!, 'rewrite', stores.on(1).log!.rewrite.bind(stores.on(1).log))
    let mostBytes = 0
    for (let round = 0; round < 50; round++) {
      stores.fill('aaa', 1)
      mostBytes = Math.max(mostBytes, stores.logBytes(1), stores.logBytes(2))
    }
    if (config.keptIndexBytesMax === undefined)
      t.ok(mostBytes < 1.5 * 256 * kib, `the log had up to ${mostBytes} bytes`)
    else t.ok(stores.metric(2, 'raft_log_kept_index_bytes') <= config.keptIndexBytesMax)
    const { length } = rewrites()
    t.ok(length <= 2 * 3, `${length} rewrites of two regions, while the log was filled three times at most`)
    if (stores.keeps !== undefined) stores.kill(stores.on(3))
    stores.keeps = undefined
    stores.lead(stores.ids[1]!, 2)
    t.same(stores.comeBack(t, position), [stores.ids[0]])
  }
})

await t.test('a store that was away gets a snapshot where that is much cheaper than the log', async t => {
  const cases = [
    { what: '40 MiB for a region of 1 MiB', keys: 1, writes: 40, isCheaper: true },
    { what: '30 MiB for a region of 1 MiB', keys: 1, writes: 30, isCheaper: false },
    { what: '40 MiB for a region of 11 MiB', keys: 11, writes: 40, isCheaper: false },
    { what: '48 MiB for a region of 11 MiB', keys: 11, writes: 48, isCheaper: true },
  ]
  for (const { what, keys, writes, isCheaper } of cases) {
    const stores = new Away({ ...usualLog, checksInvariants: false })
    const id = stores.ids[0]!
    stores.kill(stores.on(3))
    for (let at = 0; at < writes; at++) stores.mustPut(`a${at % keys}`, 'v'.padEnd(mib))
    stores.world.runFor(45_000)
    // The followers have decided the same as the leader.
    stores.lead(id, 2)
    stores.start(stores.on(3))
    stores.must(what, () => stores.infoOn(3, id)!.applied === stores.infoOn(2, id)!.lastIndex)
    const sentMib = Math.round(stores.figure('raft_catch_up_bytes_total') / mib)
    t.equal(stores.snapshots, isCheaper ? 1 : 0, what)
    t.ok(sentMib <= (isCheaper ? 0 : 1.2 * writes), `${what}: ${sentMib} MiB of the log were sent`)
  }
})

await t.test(
  'a member that responds keeps its log, because writes could outrun one snapshot after another',
  async t => {
    const stores = new Away({ ...usualLog, checksInvariants: false })
    const id = stores.ids[0]!
    stores.keeps = ({ to, message }) => to.storeId === 3 && message.entries.length > 0
    stores.fill('a', 40, { bytes: mib, pauseMs: 0 })
    stores.world.runFor(45_000)
    stores.keeps = undefined
    stores.must('all entries', () => stores.infoOn(3, id)!.applied === stores.infoOn(1, id)!.lastIndex)
    t.equal(stores.snapshots, 0)
  },
)

await t.test('a member that catches up between two checks is not given up for what it lacked before', async t => {
  const stores = new Away({ ...usualLog, logGcBytesLimit: 32 * mib, checksInvariants: false })
  const id = stores.ids[0]!
  const lacksFrom = (index: number): void => {
    stores.keeps = ({ to, message }) => to.storeId === 3 && message.entries.some(entry => entry.index >= index)
  }
  lacksFrom(0)
  stores.fill('a', 40, { bytes: mib, pauseMs: 0 })
  stores.world.runFor(45_000)
  const { lastIndex } = stores.infoOn(1, id)!
  lacksFrom(lastIndex + 1)
  stores.must('the old entries', () => stores.infoOn(3, id)!.applied === lastIndex)
  stores.fill('a', 1)
  stores.world.runFor(10_000)
  t.equal(stores.metric(1, 'raft_log_given_up_total'), 0)
})

await t.test('the size of a region includes the parts of the splits that a member has missed', async t => {
  for (const isMissed of [true, false]) {
    const stores = new Away({ ...usualLog, checksInvariants: false })
    for (let at = 0; at < 12; at++) stores.mustPut(`a1${at}`, 'v'.padEnd(mib))
    if (isMissed) stores.kill(stores.on(3))
    for (const key of ['a2', 'a3']) stores.splitOff(key)
    stores.world.runFor(1_000)
    if (!isMissed) stores.kill(stores.on(3))
    const id = stores.at('a3')
    for (let at = 0; at < 40; at++) stores.mustPut('a3', 'v'.padEnd(mib))
    stores.world.runFor(45_000)
    stores.lead(id, 2)
    stores.start(stores.on(3))
    stores.must('all entries', () => stores.infoOn(3, id)!.applied === stores.infoOn(2, id)!.lastIndex)
    stores.world.runFor(5_000)
    t.equal(stores.snapshots, isMissed ? 0 : 1)
  }
})

await t.test("nothing is kept for a store that PD counts as down, or beyond an operator's limit", async t => {
  const cases: readonly (readonly [Partial<StoreConfig>, boolean])[] = [
    [{}, true],
    [{ keptLogBytesMax: limit }, false],
    [{ logGcCountLimit: 5, idleFlushMs: 300 }, false],
  ]
  for (const [config, isDown] of cases) {
    const stores = new Away(config)
    stores.kill(stores.on(3))
    stores.fill('abc', 10)
    if (isDown) stores.downStores.add(3)
    stores.fill('abc', 30)
    t.ok(Math.max(stores.logBytes(1), stores.logBytes(2)) < 4 * limit)
    t.same(stores.comeBack(t), stores.ids)
  }
})

await t.test('catching up is paced, unless a quorum needs the replica', async t => {
  const [pacedMs, urgentMs] = [false, true].map(isNeeded => {
    const stores = new Away({ snapshotBytesPerSecond: 10 * mib, logGcBytesLimit: 128 * mib })
    stores.kill(stores.on(3))
    stores.fill('abc', 32, { bytes: 128 * kib, pauseMs: 0 })
    stores.world.runFor(2_500)
    stores.latencyMs = () => 0.5
    if (isNeeded) stores.kill(stores.on(2))
    let bytes = 0
    let firstMs = 0
    stores.onSend = ({ to, message: { entries } }) => {
      if (to.storeId !== storeId(3) || entries.length === 0) return
      bytes += entries.reduce((sum, { data }) => sum + data.length, 0)
      firstMs ||= stores.world.nowMs
    }
    stores.start(stores.on(3))
    stores.must('all entries', () => stores.ids.every(id => stores.infoOn(3, id)!.lastIndex > 37))
    t.ok(bytes < 1.1 * 12 * mib, `${bytes} bytes were sent`)
    return stores.world.nowMs - firstMs
  })
  t.ok(pacedMs! > 900 && pacedMs! < 1_600, `12 MiB at 10 MiB/s took ${pacedMs} ms`)
  t.ok(urgentMs! < 300, `without the third voter they took ${urgentMs} ms`)
})

await t.test('writes do not wait for a follower that is catching up', async t => {
  const stores = new Away({ snapshotBytesPerSecond: 10 * mib, logGcBytesLimit: 128 * mib })
  // Store 2 is the follower that gets entries at once, and store 3 the lazy one.
  stores.kill(stores.on(2))
  stores.fill('a', 96, { bytes: 128 * kib, pauseMs: 0 })
  stores.world.runFor(2_500)
  stores.latencyMs = () => 0.5
  stores.start(stores.on(2))
  stores.must('the first entries', () => stores.infoOn(2, stores.ids[0]!)!.lastIndex > 20)
  const fromMs = stores.world.nowMs
  for (let round = 0; round < 40; round++) {
    const outcomes = ['a1', 'a2', 'a3'].map(key => {
      stores.world.runFor(0.5)
      return stores.put(stores.on(1), key, 'v')
    })
    stores.must('the writes', () => outcomes.every(({ result }) => result?.ok === true))
  }
  t.ok(stores.world.nowMs - fromMs < 300, `${stores.world.nowMs - fromMs} ms`)
})

await t.test('an entry that cannot be truncated does not pin the log', async t => {
  for (const hasPeer of [true, false]) {
    const stores = new Away({ checksInvariants: hasPeer })
    if (hasPeer) {
      stores.keeps = ({ regionId: id }) => id === stores.ids[0]
      stores.put(stores.on(1), 'a', 'v')
    } else {
      growOrphan(stores)
    }
    stores.fill('bc', 60)
    t.ok(stores.logBytes(1) < 6 * limit, `${stores.logBytes(1)} bytes`)
  }
})

/** Appends an entry to the log of a region that has no Peer on store 1, so that nothing truncates it. */
function growOrphan(stores: Stores, region = 999): void {
  const log = stores.on(1).log!
  const id = regionId(region)
  const index = logIndex((log.region(id)?.lastIndex ?? 0) + 1)
  const batch = log.batch()
  batch.entries(id, [{ index, term: term(1), type: EntryType.Normal, data: new Uint8Array(1) }])
  log.append(batch, true, () => {})
}

await t.test('a log that cannot be truncated is rewritten although it keeps growing', async t => {
  const stores = new Away({ checksInvariants: false })
  stores.on(1).disk.syncMs = 4
  for (let round = 0; round < 1_200; round++) {
    growOrphan(stores)
    if (round % 3 === 0) stores.put(stores.on(1), 'a', 'v'.padEnd(6 * kib))
    stores.world.runFor(7)
  }
  // At this rate, the entries that are not flushed yet take up to 25 times the limit.
  t.ok(stores.logBytes(1) < 40 * limit, `${stores.logBytes(1)} bytes are left of 150 times the limit`)
})

await t.test('a snapshot replaces a much larger log although the writes never pause', async t => {
  const stores = new Away({ ...usualLog, checksInvariants: false })
  const { ends } = stores.position
  stores.kill(stores.on(3))
  stores.fill('a', 40, { bytes: mib, pauseMs: 0 })
  stores.fill('b', 100, { bytes: 1, pauseMs: 500 })
  t.ok(stores.infoOn(1, stores.ids[0]!)!.firstIndex > ends[0]! + 1)
})

await t.test('a long log that cannot be truncated is rewritten only above the budget, and up to a limit', async t => {
  for (const [logMib, keptLogBytesMax, isRewritten] of [
    [17, 8 * mib, false],
    [128, 4 * limit, true],
    [129, 4 * limit, false],
  ] as const) {
    const stores = new Away({ checksInvariants: false, keptLogBytesMax })
    const log = stores.on(1).log!
    const entryBytes = log.entryBytes.bind(log)
    log.entryBytes = id => (id === regionId(999) ? logMib * mib : entryBytes(id))
    const rewrites = t.capture(log, 'rewrite', log.rewrite.bind(log))
    growOrphan(stores)
    stores.fill('bc', 30)
    t.equal(rewrites().length > 0, isRewritten, `${logMib} MiB`)
  }
})

await t.test('a rewrite waits until the disk has space for the copy', async t => {
  const volumes: Record<string, (freeBytes: number) => DiskSpace> = {
    'one volume': availableBytes => ({ capacityBytes: 1e9, availableBytes }),
    'a volume for the log': availableBytes => ({
      capacityBytes: 1e9,
      availableBytes: 1e9,
      raftLog: { capacityBytes: 1e9, availableBytes },
    }),
    'eight stores on the disk': freeBytes => ({ capacityBytes: 1e9, availableBytes: 8 * freeBytes, storesOnDisk: 8 }),
  }
  for (const [name, spaceOf] of Object.entries(volumes)) {
    const stores = new Away({ checksInvariants: false, keptLogBytesMax: 4 * limit })
    const log = stores.on(1).log!
    const entryBytes = log.entryBytes.bind(log)
    log.entryBytes = id => (id === regionId(999) ? 40 * mib : entryBytes(id))
    const rewrites = t.capture(log, 'rewrite', log.rewrite.bind(log))
    stores.on(1).diskSpace = spaceOf(12 * mib)
    growOrphan(stores)
    stores.fill('bc', 30)
    t.equal(rewrites().length, 0, name)
    stores.on(1).diskSpace = spaceOf(100 * mib)
    stores.fill('bc', 10)
    t.ok(stores.logBytes(1) < 6 * limit, `${name}: ${stores.logBytes(1)} bytes`)
  }
})

await t.test('rewrites that the disk has not received yet count as used space', async t => {
  const stores = new Away({ checksInvariants: false, keptLogBytesMax: 4 * limit })
  const log = stores.on(1).log!
  const entryBytes = log.entryBytes.bind(log)
  log.entryBytes = id => (id >= 990 ? 40 * mib : entryBytes(id))
  stores.on(1).availableBytes = 12 * mib
  for (const id of [997, 998, 999]) growOrphan(stores, id)
  stores.fill('bc', 30)
  const rewrites = t.capture(log, 'rewrite', (_: unknown, done: ReadDone<boolean>) => done(ok(true)))
  stores.on(1).disk.syncMs = 1e6
  stores.on(1).availableBytes = 100 * mib
  stores.world.runFor(1_900)
  t.equal(rewrites().length, 1)
})

await t.test('a log that is too damaged to rewrite causes one warning', async t => {
  const stores = new Away({ checksInvariants: false })
  const logged = t.capture(stores.on(1).env, 'log')
  const rewrites = t.capture(stores.on(1).log!, 'rewrite', (_: unknown, done: ReadDone<boolean>) => {
    done(err(new StorageError('corruption', 'raft log record is damaged')))
  })
  growOrphan(stores)
  stores.fill('bc', 30)
  t.ok(rewrites().length > 1)
  t.same(
    logged().flatMap(({ args }) => (args[1] === 'raft-log.unreadable' ? [args] : [])),
    [['warn', 'raft-log.unreadable', { region: 999, error: 'raft log record is damaged' }]],
  )
})

await t.test('entries are kept for a member that responds, although PD counts its store as down', async t => {
  const stores = new Away()
  stores.link()
  stores.downStores.add(3)
  stores.keeps = ({ to, message }) => to.storeId === 3 && message.entries.length > 0
  stores.fill('a', 20)
  stores.keeps = undefined
  stores.mustAgree(t)
  t.equal(stores.snapshots, 0)
})

await t.test('a snapshot replaces kept entries that are unreadable', async t => {
  const stores = new Away()
  const log = stores.on(1).log!
  stores.kill(stores.on(3))
  stores.fill('a', 5)
  const read = log.entries.bind(log)
  const damaged = stores.infoOn(1, stores.ids[0]!)!.lastIndex - 2
  log.entries = (id, low, high, bytesMax) => {
    if (id === stores.ids[0] && low <= damaged) throw new StorageError('corruption', 'raft log record is damaged')
    return read(id, low, high, bytesMax)
  }
  stores.start(stores.on(3))
  stores.world.runFor(2_000)
  t.same(stores.fatal, [])
  log.entries = read
  stores.mustAgree(t)
  t.equal(stores.snapshots, 1)
})

/** KeptEntries on a disk with two stores. A silent member lacks all entries of each region in `logs`. */
function budgetOf(
  config: Partial<StoreConfig>,
  freeBytes: number,
  logs: readonly { bytes: number; entries: number }[] = [],
) {
  const clock = { nowMs: 0, monotonicMs: (): number => clock.nowMs }
  const log = {
    entryBytes: (id: number) => logs[id]!.bytes,
    region: (id: number) => ({ truncatedIndex: 0, lastIndex: logs[id]!.entries }),
  }
  const shared = { config: { ...defaultStoreConfig, ...config }, env: { clock, log: () => {} }, log }
  const needs = { unneededIndex: () => 0, hasLiveReader: () => false }
  const kept = new KeptEntries(shared as unknown as StoreShared, needs as unknown as LogNeeds, {
    logVolume: { freeBytes, stores: 2 },
  })
  const peers = logs.map(
    ({ entries }, id) => ({ regionId: id, region: {}, node: { applied: entries } }) as unknown as Peer,
  )
  for (; clock.nowMs < 4_000; clock.nowMs += 2_000) for (const peer of peers) kept.review(peer, 1)
  const measure = (bytes: number, isRewriting = false): void => {
    kept.measure({ diskBytes: bytes, liveBytes: 0, pinnedBytes: bytes, appendedBytes: 0, isRewriting })
  }
  const givenUp = (): number[] => {
    kept.poll()
    return peers.filter(peer => kept.review(peer, 1) === Infinity).map(peer => peer.regionId)
  }
  return { kept, clock, measure, givenUp }
}

await t.test("the budget's lower bounds yield to a small disk and to the operator's limit", async t => {
  const stated = { keptLogBytesMax: 100 * mib, statedLogBytesMax: 100 * mib }
  for (const { kept, measure } of [budgetOf({}, 160 * mib), budgetOf(stated, 1e12)]) {
    measure(16 * mib)
    t.notOk(kept.isOver)
    measure(90 * mib)
    t.ok(kept.isFarOver)
  }
})

await t.test('a log that is too long to rewrite is given up first, which saves the others', async t => {
  const logs = [
    { bytes: 6 * mib, entries: 100 },
    { bytes: 17 * mib, entries: 100 },
  ]
  const { measure, givenUp } = budgetOf({ logGcBytesLimit: 32 * mib, keptLogBytesMax: 64 * mib }, 1e12, logs)
  measure(33 * mib)
  t.same(givenUp(), [1])
})

await t.test('a key rotation waits half an hour for a kept log that it cannot move', async t => {
  const logs = [mib, 40 * mib].map(bytes => ({ bytes, entries: 100 }))
  const { clock, measure, givenUp } = budgetOf({}, 1e12, logs)
  measure(41 * mib, true)
  clock.nowMs += 29 * 60_000
  t.same(givenUp(), [])
  clock.nowMs += 2 * 60_000
  t.same(givenUp(), [1])
})

/** Store 3 has missed `count` entries of the region of a, and has just received the first of them. */
function returning(count: number, bytes: number, prepare: (stores: Away) => void = () => {}, rate = 10 * mib) {
  const stores = new Away({ snapshotBytesPerSecond: rate, logGcBytesLimit: 512 * mib, checksInvariants: false })
  const id = stores.ids[0]!
  const lag = (): number => stores.infoOn(1, id)!.lastIndex - stores.infoOn(3, id)!.lastIndex
  stores.kill(stores.on(3))
  stores.fill('a', count, { bytes, pauseMs: 0 })
  stores.world.runFor(2_500)
  stores.latencyMs = () => 0.5
  prepare(stores)
  stores.start(stores.on(3))
  stores.must('the first entries', () => lag() < count)
  return { stores, id, lag }
}

await t.test('a paced replica is pending, and becomes urgent within a window when the other log hangs', async t => {
  const { stores, id, lag } = returning(240, 128 * kib, undefined, 2.5 * mib)
  const pending = (): number[] => stores.beats.get(regionId(id))!.pendingPeers.map(one => one.storeId)
  stores.world.runFor(2_200)
  t.ok(lag() > 180 && lag() < 210, `the store sends 2.5 MiB/s, and ${lag()} entries are left`)
  t.same(pending(), [3])

  const bytesByMs = new Map<number, number>()
  stores.onSend = ({ message: { entries } }) => {
    const atMs = Math.floor(stores.world.nowMs)
    for (const { data } of entries) bytesByMs.set(atMs, (bytesByMs.get(atMs) ?? 0) + data.length)
  }
  stores.on(2).disk.syncMs = 1e6
  const fromMs = stores.world.nowMs
  stores.mustPut('a', 'v')
  t.ok(stores.world.nowMs - fromMs < 800, `the put took ${stores.world.nowMs - fromMs} ms`)
  t.ok(Math.max(...bytesByMs.values()) < 5 * mib)
  stores.world.runFor(100)
  t.same(pending(), [])
})

await t.test('a replica whose store stops while it catches up is no longer pending', async t => {
  const { stores, id } = returning(240, 128 * kib)
  stores.must('a pending replica', () => stores.beats.get(regionId(id))!.pendingPeers.length === 1)
  stores.kill(stores.on(3))
  stores.world.runFor(7_000)
  t.same(stores.beats.get(regionId(id))!.pendingPeers, [])
})

await t.test('a distant follower catches up at the full rate', async t => {
  const { stores, lag } = returning(160, 128 * kib, stores => {
    stores.latencyMs = () => 150
    t.capture(Neighbours.prototype, 'rttMs', () => 300)
  })
  stores.world.runFor(3_000)
  t.equal(lag(), 0)
})

await t.test('small entries are read a few hundred at a time', async t => {
  let most = 0
  const { stores, lag } = returning(600, 8, stores => {
    stores.onSend = ({ message }) => {
      most = Math.max(most, message.entries.length)
    }
  })
  stores.must('all entries', () => lag() === 0)
  t.equal(most, 256)
})
