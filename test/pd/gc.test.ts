import t from 'tap'
import { composeTs, physicalOf, ts, type Ts } from '../../src/common/ids.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { foreignCollector, gcLimits, GcState } from '../../src/pd/core/gc-state.js'
import type { GcStatus } from '../../src/wire/messages.js'
import { Group, must, mustOk, World } from './kit.js'
import { region, peer, stats, store } from './samples.js'
import { ownFeatures } from '../../src/wire/features.js'

const at = (ms: number): Ts => composeTs(ms, 0)
const barrier = (owner: string, ms: number, untilMs = 10_000): Parameters<GcState['setBarrier']>[0] => ({
  owner,
  ts: at(ms),
  untilMs,
  reason: 'a test',
})

t.test('the safe point advances to its target, up to the lowest barrier, and never goes back', async t => {
  const gc = new GcState()
  gc.setBarrier(barrier('backup', 500), 1_000)
  gc.setBarrier(barrier('watch', 300), 1_000)
  gc.raise(at(900), 1_000, 0)
  t.equal(gc.safePoint, at(300), 'what can be read at the barrier stays')
  gc.setBarrier(barrier('watch', 700), 1_000)
  gc.raise(at(900), 1_000, 0)
  t.equal(gc.safePoint, at(500))
  gc.setBarrier(barrier('backup', 0, 0), 1_000)
  gc.raise(at(400), 1_000, 0)
  t.equal(gc.safePoint, at(500))
  gc.raise(at(900), 1_000, 0)
  t.equal(gc.safePoint, at(700))
  gc.raise(at(9_000), 10_000, 0)
  t.equal(gc.safePoint, at(9_000), 'a barrier whose owner says nothing more ends with its time')
})

t.test('barriers that cannot be kept, or would keep everything, are refused', async t => {
  const gc = new GcState()
  const refusal = (...args: Parameters<typeof barrier>): unknown => {
    const result = gc.setBarrier(barrier(...args), 1_000)
    return result.ok ? 'set' : result.error
  }
  t.match(refusal('x', 0), { kind: 'InvalidArgument', reason: /needs a timestamp above 0/ })
  t.match(refusal('', 500), { kind: 'InvalidArgument' })
  gc.raise(at(600), 1_000, 0)
  t.same(refusal('x', 599), { kind: 'BelowSafePoint', safeTs: at(600) })
  t.equal(refusal('x', 600), 'set', 'exactly at the safe point all is there')
  for (let i = 1; i < gcLimits.barriersMax; i++) t.equal(refusal(`x${i}`, 600), 'set')
  t.match(refusal('one more', 600), { kind: 'LimitExceeded' })
  t.equal(refusal('x', 700), 'set')
})

t.test("PD's collector pauses while an external collector is active", async t => {
  const gc = new GcState()
  gc.raise(at(600), 1_000, 0)
  t.ok(gc.setBarrier(barrier(foreignCollector, 100, 5_000), 1_000).ok, 'one that keeps more is told where it begins')
  t.equal(gc.barriers(1_000)[0]!.ts, at(600))
  gc.raise(at(900), 1_000, 0)
  t.equal(gc.safePoint, at(600))
  gc.raise(at(800), 1_000, 3_000)
  t.equal(gc.safePoint, at(800), 'it gets what it sets')
  gc.setBarrier(barrier('backup', 850, 5_000), 1_000)
  t.match(gc.setBarrier(barrier('late', 810), 1_000).ok, true)
  gc.raise(at(900), 1_000, 3_000)
  t.equal(gc.safePoint, at(810), 'barriers hold against it as well')
  t.match(gc.setBarrier(barrier('later', 805), 1_000), { error: { kind: 'BelowSafePoint' } })
  gc.raise(at(3_000), 4_100, 0)
  t.equal(gc.safePoint, at(810), 'the barrier still stands')
  gc.raise(at(9_000), 10_001, 0)
  t.equal(gc.safePoint, at(9_000), 'it was not heard of for long')
})

t.test("GC state is part of PD's state", async t => {
  const state = new ClusterState()
  const before = state.encode()
  state.apply({ kind: 'gcBarrier', nowMs: 1_000, barrier: barrier('backup', 500) })
  state.apply({ kind: 'gcSafePoint', nowMs: 1_000, safePoint: at(900), foreignMs: 0 })
  t.notSame(before, state.encode())
  const again = ClusterState.decode(state.encode())
  t.same(again.encode(), state.encode())
  t.equal(again.gc.safePoint, at(500))
  again.apply({ kind: 'gcSafePoint', nowMs: 1_000, safePoint: at(900), foreignMs: 0 })
  t.equal(again.gc.safePoint, at(500))
})

function begin(seed: number, members: number): Group {
  const group = new Group(new World(seed), members, { gcLifeTimeMs: 5_000, compactEntries: 20, compactKeepEntries: 2 })
  group.startAll()
  const { first } = mustOk(group, 'AllocId', { count: 3 })
  mustOk(group, 'Bootstrap', {
    store: store(first),
    region: region({ id: first + 1, peers: [peer(first + 2, first)] }),
  })
  const beat = (): boolean => {
    const from = { role: 'store', nodeId: first, features: ownFeatures } as const
    must(group, 'PutStore', { store: store(first), force: false, incarnation: 0, previous: [] }, from)
    must(group, 'StoreHeartbeat', { stats: stats(first), incarnation: 0, tsoBoundMs: 0 }, from)
    group.world.runFor(300)
    return group.awaitLeader().node!.leadership!.gc.target !== undefined
  }
  for (let tries = 0; !beat(); tries++) if (tries > 20) throw new Error('the feature is not on')
  return group
}

const raised = (group: Group, safePoint: Ts): GcStatus => {
  let status: GcStatus | undefined
  group.awaitLeader().node!.leadership!.gc.raise(safePoint, 'pd', result => {
    if (result.ok) status = result.value
  })
  group.world.until(() => status !== undefined)
  return status!
}

t.test('barriers survive a leader change, and a paused leader that resumes', async t => {
  const group = begin(3, 3)
  const { world } = group
  const { now } = mustOk(group, 'GetGcStatus', {})
  const needed = composeTs(physicalOf(now) - 8_000, 0)
  const old = group.awaitLeader()
  const target = old.node!.leadership!.gc.target!
  t.equal(target, composeTs(physicalOf(target), 0))
  t.ok(target > needed)
  // It sleeps between its decision and the log: nobody hears of it.
  for (const other of group.members) if (other !== old) group.cut.add(`${old.memberId}>${other.memberId}`)
  old.node!.leadership!.gc.raise(target, 'pd', () => {})
  t.ok(world.until(() => group.leader !== undefined && group.leader !== old))
  mustOk(group, 'SetGcBarrier', { owner: 'watch', ts: needed, ttlMs: 60_000, reason: 'a slow reader' })
  group.cut.clear()
  world.runFor(2_000)
  t.equal(raised(group, target).safePoint, needed)
  for (let i = 0; i < 60; i++) mustOk(group, 'AllocId', { count: 5_000 })
  group.kill(group.awaitLeader())
  t.equal(raised(group, target).safePoint, needed)
  t.match(mustOk(group, 'GetGcStatus', {}), { heldBy: /watch: a slow reader/, barriers: [{ owner: 'watch' }] })
  t.match(must(group, 'SetGcBarrier', { owner: 'odd', ts: ts((1n << 64n) - 1n), ttlMs: 60_000, reason: '' }), {
    error: { reason: /ahead of PD/ },
  })
  t.match(must(group, 'SetGcBarrier', { owner: 'late', ts: ts(needed - 1n), ttlMs: 60_000, reason: '' }), {
    error: { kind: 'BelowSafePoint' },
  })
  mustOk(group, 'SetGcBarrier', { owner: 'watch', ts: ts(0n), ttlMs: 0, reason: '' })
  t.equal(raised(group, target).safePoint, target)
  t.same(world.errors, [])
})

t.test('a wall clock that steps ahead while PD is down ends no barrier, and makes no version old', async t => {
  const group = begin(5, 1)
  const { world } = group
  const needed = mustOk(group, 'Tso', { count: 1 })
  const ts0 = composeTs(needed.physicalMs, 0)
  mustOk(group, 'SetGcBarrier', { owner: 'watch', ts: ts0, ttlMs: 20_000, reason: '' })
  const [member] = group.members
  group.kill(member!, 1)
  member!.wallOffsetMs += 3_600_000
  group.start(member!)
  const target = (): Ts | undefined => group.awaitLeader().node!.leadership!.gc.target
  t.ok(
    physicalOf(composeTs(mustOk(group, 'Tso', { count: 1 }).physicalMs, 0)) > needed.physicalMs + 3_000_000,
    'timestamps follow it',
  )
  world.runFor(4_000)
  t.match(mustOk(group, 'GetGcStatus', {}).barriers, [{ owner: 'watch' }])
  t.ok((target() ?? 0n) <= ts0)
  t.equal(raised(group, composeTs(needed.physicalMs + 1_000, 0)).safePoint, ts0)
})
