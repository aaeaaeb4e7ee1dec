/** A store with a degraded disk costs that store, never a region. */
import t, { type Test } from 'tap'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { isLong, longOnly, rounds } from '../../long.js'
import { engineKey, play, refusalOf, type Cluster, type Shape } from '../../pd/cluster-kit.js'

const { reserveDiskBytes } = defaultStoreConfig
const belowReserve = 0.9 * reserveDiskBytes
const shape: Shape = { members: 1, stores: 3, hasDiskSpace: true }
const forever = 3_600_000

const leaderCount = (c: Cluster, name: string): number => c.stores.get(name)?.stats().leaderCount ?? 0
const leaderOf = async (c: Cluster, key = 'a'): Promise<string> =>
  c.nameOf((await c.pd.getRegion(engineKey(key)))!.leader!.storeId)
const others = (c: Cluster, name: string): string[] => [...c.stores.keys()].filter(other => other !== name)
const elections = (c: Cluster): number =>
  [...c.figures.values()].reduce((sum, figures) => sum + figures()['raft_elections_total']!, 0)

/** Checks that no leader changes while PD's schedulers run. */
async function mustBeStable(t: Test, c: Cluster): Promise<void> {
  const before = elections(c)
  await c.sleep(rounds(15_000, 300_000))
  t.equal(elections(c) - before, 0, 'no leader changes')
}

const faults: Record<string, { event: string; msMax: number; strike: (c: Cluster, name: string) => void }> = {
  'is below its reserve': {
    event: 'store.disk-full',
    msMax: 2_000,
    strike: (c, name) => c.machine(name).disk.fill(belowReserve, 0),
  },
  'has 0 bytes, and its engine accepts nothing': {
    event: 'store.disk-full',
    msMax: 2_000,
    strike: (c, name) => c.machine(name).disk.fill(0, c.now + forever),
  },
  'takes 800 ms for a sync': {
    event: 'store.disk-slow',
    msMax: 7_000,
    strike: (c, name) => {
      c.machine(name).disk.syncDelayMs = 800
    },
  },
  'completes no flush': {
    event: 'store.disk-slow',
    msMax: 12_000,
    strike: (c, name) => {
      const { engine } = c.machine(name).disk
      const stats = engine.stats.bind(engine)
      engine.stats = () => ({ ...stats(), memtableBytes: defaultStoreConfig.memtableBytesMax })
    },
  },
  'stalls only the engine': {
    event: 'store.disk-slow',
    msMax: 9_000,
    strike: (c, name) => {
      c.machine(name).disk.stalledUntil = c.now + forever
    },
  },
}

for (const [what, { event, msMax, strike }] of Object.entries(faults)) {
  // PD sees only that a disk is full or slow, so two faults show its part.
  for (const hasPd of isLong || /reserve|800 ms/.test(what) ? [true, false] : [false]) {
    t.test(`a store whose disk ${what} gives its leaders away ${hasPd ? 'for good' : 'without PD'}`, t =>
      play(t, shape, async c => {
        await c.split('h', 'p', 't')
        const client = c.client()
        const put = (round: number): Promise<unknown> =>
          client.raw.put('a', `${round}`, { retryUndetermined: true, timeoutMs: 20_000 })
        const endDuring = c.load(put, 250)
        await c.sleep(8_000)
        const name = await leaderOf(c)
        if (!hasPd) c.kill('pd-1')
        strike(c, name)
        t.ok((await c.until('it leads nothing', () => leaderCount(c, name) === 0)) <= msMax)
        const endAfter = c.load(put, 250)
        t.same((await endDuring()).errors, [])
        await c.sleep(5_000)
        // PD may have moved the leaders off a slow store first, but the store notices it too.
        t.ok(c.logged.has(`${name} ${event}`))
        await mustBeStable(t, c)
        t.equal(leaderCount(c, name), 0)
        const { errors, longestMs } = await endAfter()
        t.same(errors, [])
        t.ok(longestMs < 1_000, `${longestMs} ms`)
      }),
    )
  }
}

t.test('idle leaders move without PD, and without a write to the full disk', t =>
  play(t, shape, async c => {
    const { region, leader } = (await c.routes())[0]!
    const name = c.nameOf(leader!.storeId)
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 20_000 }
    const keys = Array.from({ length: 599 }, (_, at) => engineKey(String(at).padStart(4, '0')))
    t.match(await c.channel(`${name}:20160`).call('SplitRegion', { context, keys }, context), { result: { ok: true } })
    c.kill('pd-1')
    await c.sleep(9_000)
    t.ok(leaderCount(c, name) > 500)
    const { disk } = c.machine(name)
    disk.fill(0, c.now + forever)
    disk.stuckUntil = c.now + 30_000
    const led = (): number => others(c, name).reduce((sum, other) => sum + leaderCount(c, other), 0)
    const ms = await c.until('the others lead everything', () => led() === 600)
    t.ok(ms <= 2_000, `${ms} ms`)
  }),
)

for (const syncDelayMs of [600, 3_600]) {
  t.test(`leaders stay if every disk takes ${syncDelayMs} ms for a sync, and when all recover`, t =>
    play(t, shape, async c => {
      const { raw } = c.client()
      const end = c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 30_000 }), 250)
      const before = elections(c)
      for (const delayMs of [syncDelayMs, 0]) {
        for (const name of c.stores.keys()) c.machine(name).disk.syncDelayMs = delayMs
        await c.sleep(45_000)
      }
      t.equal(elections(c) - before, 0, 'no leader changes')
      t.same((await end()).errors, [])
    }),
  )
}

for (const what of ['completes no flush', 'stalls only the engine']) {
  t.test(`a store whose disk ${what} redirects raw and transactional writes to the new leader`, t =>
    play(t, shape, async c => {
      const [busy, { raw }, idle] = [c.client(), c.client(), c.client()]
      const commit = (client: typeof busy): Promise<void> =>
        client.transact(txn => {
          txn.put('a', '1')
        })
      await raw.put('a', '1')
      await commit(idle)
      const name = await leaderOf(c)
      faults[what]!.strike(c, name)
      // With a stalled engine, this write holds the key's latch.
      const end = c.load(() => commit(busy), 250)
      // The store samples its engine at a tick, and only while a write is in progress.
      for (const other of c.stores.keys()) c.machine(other).disk.syncDelayMs = 120
      await c.sleep(1_000)
      for (const other of c.stores.keys()) c.machine(other).disk.syncDelayMs = 0
      t.equal(c.stores.get(name)!.isBusy, what === 'completes no flush')
      await c.until('it leads nothing', () => leaderCount(c, name) === 0)
      await end()
      // These clients still have the old leader in their caches.
      const fromMs = c.now
      await Promise.all([raw.delete('a'), commit(idle)])
      t.ok(c.now - fromMs < 500, `${c.now - fromMs} ms`)
    }),
  )
}

for (const storeLeases of [true, false]) {
  t.test(`PD does not balance idle leaders back to a slow disk, ${storeLeases ? 'with' : 'without'} store leases`, t =>
    play(t, { ...shape, store: { storeLeases }, pd: { tolerantRegions: 1 } }, async c => {
      await c.split(...'bcdefghijkl')
      await c.sleep(20_000)
      const name = await leaderOf(c)
      faults['completes no flush']!.strike(c, name)
      await c.until('it leads nothing', () => leaderCount(c, name) === 0)
      const own = (): number => c.figures.get(name)!()['raft_elections_total']!
      const before = own()
      await c.sleep(90_000)
      t.notOk(
        others(c, name).some(other => c.logged.has(`${other} operator.refused`)),
        'it does not even try',
      )
      t.equal(own(), before)
    }),
  )
}

t.test('a full store gets no leader by request or by election, and gets them again when it has space', t =>
  play(t, { ...shape, stores: 5, pd: { maxReplicas: 5, tolerantRegions: 1 } }, async c => {
    await c.split(...'bcdefghijk')
    const leader = await leaderOf(c)
    const name = others(c, leader)[0]!
    c.machine(name).disk.fill(belowReserve, 0)
    await c.sleep(3_000)
    const route = (await c.pd.getRegion(engineKey('a')))!
    const from = c.nameOf(route.leader!.storeId)
    const context = { ...route.region, peerId: route.leader!.peerId, timeoutMs: 5_000 }
    const toStoreId = c.storeIds.get(name)!
    t.match(await c.channel(`${from}:20160`).call('TransferLeader', { context, toStoreId }, context), {
      result: { error: { kind: 'ServerIsBusy', reason: `the disk of store ${toStoreId} is full` } },
    })
    const won = (): number => c.figures.get(name)!()['raft_elections_total']!
    const before = won()
    c.kill(from)
    await c.client().raw.put('a', '1', { timeoutMs: 10_000 })
    await c.sleep(8_000)
    t.equal(won(), before)
    c.machine(name).disk.free()
    await c.until('leaders return', () => leaderCount(c, name) > 0)
    t.ok(c.logged.has(`${name} store.disk-has-space`))
  }),
)

for (const count of [2, 3]) {
  for (const hasPd of [count === 2, ...longOnly(count !== 2)]) {
    t.test(`with ${count} of 3 disks full, ${hasPd ? 'with' : 'without'} PD: DiskFull, deletes, stable leaders`, t =>
      play(t, shape, async c => {
        const { raw } = c.client()
        await raw.put('a', '1')
        const leader = await leaderOf(c)
        if (!hasPd) c.kill('pd-1')
        const full = [leader, ...others(c, leader)].slice(0, count)
        for (const name of full) c.machine(name).disk.fill(belowReserve, 0)
        await c.sleep(4_000)
        t.match(await refusalOf(raw.put('b', '1', { timeoutMs: 3_000 })), /DiskFull.*reserve/)
        await raw.delete('a')
        t.equal(await raw.get('a'), undefined)
        await mustBeStable(t, c)
        for (const name of full) c.machine(name).disk.free()
        if (!hasPd) await c.startMember('pd-1')
        await raw.put('b', '1', { timeoutMs: 20_000 })
      }),
    )
  }
}

t.test('a leader at 0 bytes stays if it is needed for a quorum, so deletes continue', t =>
  play(t, shape, async c => {
    const { raw } = c.client()
    await raw.put('a', '1')
    const leader = await leaderOf(c)
    c.machine(others(c, leader)[0]!).disk.fill(0, 0)
    await c.sleep(2_000)
    c.machine(leader).disk.fill(0, 0)
    await mustBeStable(t, c)
    await raw.delete('a')
    t.match(await refusalOf(raw.put('b', '1', { timeoutMs: 3_000 })), /DiskFull/)
  }),
)

t.test('with all disks at 0 bytes, deletes get DiskFull, and reads survive an election', t =>
  play(t, shape, async c => {
    const { raw } = c.client()
    await raw.put('a', '1')
    await c.sleep(1_000)
    for (const name of c.stores.keys()) c.machine(name).disk.fill(0, 0)
    await c.sleep(3_000)
    t.match(await refusalOf(raw.delete('a', { timeoutMs: 3_000 })), /DiskFull.*even deletes fail/)
    c.kill(await leaderOf(c))
    t.ok(await raw.get('a', { timeoutMs: 10_000 }))
  }),
)

t.test('a leader removes no voter if the majority would then need a full disk', t =>
  play(t, shape, async c => {
    const { region, leader } = (await c.routes())[0]!
    const [full, healthy] = region.peers.filter(one => one.peerId !== leader!.peerId)
    c.machine(c.nameOf(full!.storeId)).disk.fill(belowReserve, 0)
    await c.sleep(2_000)
    await c.pd.addOperator({ kind: 'removePeer', regionId: region.regionId, epoch: region.epoch, peer: healthy! })
    await c.until('a refusal', () => c.logged.has(`${c.nameOf(leader!.storeId)} operator.refused`))
    t.same((await c.routes())[0]!.region, region)
    await c.client().raw.put('a', '1')
  }),
)

t.test('with a long tick, a full store still leaves the others time for two elections', t =>
  play(t, { ...shape, stores: 4, pd: { maxReplicas: 4 }, store: { tickMs: 1_000 } }, async c => {
    await c.client().raw.put('a', '1', { timeoutMs: 60_000 })
    const leader = await leaderOf(c)
    const [full, other] = others(c, leader) as [string, string]
    c.machine(full).disk.fill(belowReserve, 0)
    await c.sleep(3_000)
    // No election can succeed, so the full store's wait runs to its end.
    for (const name of [leader, other]) c.kill(name)
    const roles = new Set<string>()
    for (let second = 0; second < 30; second++) {
      await c.sleep(1_000)
      for (const { role } of c.stores.get(full)!.peers(0)) roles.add(role)
    }
    t.same([...roles], ['follower'])
  }),
)

t.test("frequent membership checks do not prolong a full store's wait before it campaigns", t =>
  play(t, { ...shape, stores: 4, pd: { maxReplicas: 4 }, store: { peerStaleMs: 1_000 } }, async c => {
    await c.client().raw.put('a', '1')
    const leader = await leaderOf(c)
    const [full, other] = others(c, leader) as [string, string]
    c.machine(full).disk.fill(belowReserve, 0)
    await c.sleep(3_000)
    for (const name of [leader, other]) c.kill(name)
    const roles = new Set<string>()
    for (let second = 0; second < 10; second++) {
      await c.sleep(1_000)
      for (const { role } of c.stores.get(full)!.peers(0)) roles.add(role)
    }
    t.ok(roles.has('preCandidate'), [...roles].join())
  }),
)
