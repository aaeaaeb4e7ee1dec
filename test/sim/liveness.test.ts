// The parts of the liveness phase: the choice of the healthy machines, the deadlines, and the slow event loop.
import t from 'tap'
import type { PeerRole } from '../../src/common/cluster/region.js'
import type { ConditionKind } from '../../src/meta/conditions.js'
import type { Machine } from '../../src/sim/cluster/faults/degradations.js'
import { holdsQuorums } from '../../src/sim/cluster/healthy-part.js'
import { checkQuiet, drawPlan, isRecovering } from '../../src/sim/cluster/run.js'
import { degradations } from '../../src/sim/cluster/plan.js'
import { Calls } from '../../src/sim/cluster/steady-client.js'
import { restDeadlineOf } from '../../src/sim/cluster/store-leases.js'
import type { ClusterWorld } from '../../src/sim/cluster/world.js'
import { SimRandom } from '../../src/sim/random.js'
import { Scheduler } from '../../src/sim/scheduler.js'
import { SimNode, type SimWorld } from '../../src/sim/sim-env.js'
import { Trace } from '../../src/sim/trace.js'

/** Whether the other stores hold a quorum of a region that has a peer with each role, on stores 1, 2, and so on. */
function isHeld(roles: readonly PeerRole[], degradedIds: readonly number[]): boolean {
  const peers = roles.map((role, at) => ({ peerId: at + 11, storeId: at + 1, role }))
  const region = { regionId: 1, epoch: { confVer: 1, version: 1 }, peers }
  const storeHosts = peers.map(({ storeId }) => ({ identity: { storeId } }))
  const world = { storeHosts, pdHosts: [], infos: () => peers.map(({ peerId }) => ({ info: { region, peerId } })) }
  const degraded = storeHosts.filter(({ identity }) => degradedIds.includes(identity.storeId))
  return holdsQuorums(world as unknown as ClusterWorld, degraded as unknown as Machine[])
}

t.test('the healthy machines hold a quorum in both halves of a joint configuration', async t => {
  t.ok(isHeld(['voter', 'voter', 'voter', 'learner'], [1, 4]))
  t.notOk(isHeld(['voter', 'voter', 'voter', 'learner'], [1, 2]))
  const joint = ['voter', 'voter', 'demotingVoter', 'incomingVoter'] as const
  t.ok(isHeld(joint, [3, 4]))
  t.notOk(isHeld(joint, [1, 3]), 'the outgoing half')
  t.notOk(isHeld(joint, [1, 4]), 'the incoming half')
})

t.test('a call that failed while the cluster settled, or that hangs, leaves progress unproven', async t => {
  const calls = new Calls()
  calls.begin('a put', 0)
  t.same([calls.areInDoubt(9_000), calls.areInDoubt(11_000)], [false, true])
  calls.end('a put', false)
  calls.begin('a put', 12_000)
  t.ok(calls.areInDoubt(13_000), 'the next attempt decides')
  t.same([calls.hanging(71_000), calls.hanging(73_000)], [undefined, 'a put, begun at 12000, never ended'])
  calls.end('a put', true)
  t.same([calls.areInDoubt(99_000), calls.hanging(99_000)], [false, undefined])
})

/** The second at which a cluster that never rests misses its deadline of 90 s. @param movedAt  the regions that change in a second */
function failsAt(quietRegions: number, movedAt: (second: number) => readonly number[]): number {
  const regions = Array.from({ length: 200 }, (_, regionId) => ({ regionId, epoch: { confVer: 1 } }))
  const scheduler = { now: 0 }
  const world = {
    scheduler,
    plan: { storeLeases: { quietRegions } },
    leaders: () => regions.map(region => ({ region })),
  }
  const deadlineMs = restDeadlineOf(world as unknown as ClusterWorld, 90_000)
  while (scheduler.now <= deadlineMs()) {
    scheduler.now += 1_000
    for (const regionId of movedAt(scheduler.now / 1_000)) regions[regionId]!.epoch.confVer++
  }
  return scheduler.now / 1_000
}

t.test('moves of many regions extend the deadline for coming to rest, but hide no stall', async t => {
  const steady = (second: number): number[] => [second % 200]
  const burst = (second: number): number[] => (second === 10 ? Array.from({ length: 150 }, (_, id) => id) : [])
  t.equal(failsAt(8, steady), 91, 'few regions')
  t.equal(failsAt(200, steady), 291, 'each region counts once')
  t.equal(failsAt(200, burst), 101, 'a stall')
  const repeated = (second: number): number[] => (second === 50 ? [0] : burst(second))
  t.equal(failsAt(200, repeated), 141, 'a stall after the second step of a move')
})

t.test('seeds draw every degradation, mixed timings, and shared hosts in distant zones', async t => {
  const plans = Array.from({ length: 200 }, (_, seed) => drawPlan(new SimRandom(seed, 'cluster'), {}))
  t.same(new Set(plans.flatMap(plan => plan.degraded ?? [])), new Set(degradations))
  t.ok(plans.some(plan => plan.degraded && plan.ticksMs && plan.geo && plan.hosts))
})

t.test('a seed with a narrow Raft window gets every degradation but a slow event loop', async t => {
  const kinds = Array.from({ length: 400 }, (_, seed) => drawPlan(new SimRandom(seed, 'cluster'), {}))
    .filter(({ store }) => store.raftInflightMessagesMax * store.raftMessageBytesMax < 4_096)
    .flatMap(plan => plan.degraded ?? [])
  t.same(
    degradations.filter(kind => !kinds.includes(kind)),
    ['slowLoop'],
  )
})

t.test('the idle check reports traffic above its allowance for heartbeats and GC rounds', async t => {
  const check = (members: number, events: number): Promise<void> => {
    const scheduler = { now: 0, events: 0 }
    const world = {
      scheduler,
      plan: { store: { gcCheckMs: Infinity, splitCheckMs: Infinity }, pd: { gcLifeTimeMs: 300 } },
      nodes: { length: 8 },
      pdHosts: [{ pd: { isLeader: true, members: () => ({ length: members }) } }],
      leaders: () => [],
      complaints: [],
      history: { open: 0 },
      expiringValues: { expiries: 0 },
    }
    return checkQuiet(world as unknown as ClusterWorld, async () => void (scheduler.events = events))
  }
  // In 6 s, eight processes may have 5,040 events for heartbeats and 1,920 for 60 GC rounds. Each PD member adds 360.
  const tooMany = { message: /events a ms for each process and replica/ }
  await t.resolves(check(5, 8_750))
  await t.rejects(check(5, 8_770), tooMany)
  await t.rejects(check(1, 7_330), tooMany)
})

t.test('the idle period waits for each condition that keeps leaders off a store after its fault', async t => {
  const waitsFor = (kind: ConditionKind): boolean => {
    const pd = { leadership: { health: { findings: () => [{ kind }] } } }
    return isRecovering({ pdHosts: [{ node: { isAlive: true }, pd }] } as unknown as ClusterWorld)
  }
  for (const kind of ['links-slow', 'loop-slow', 'disk-slow', 'engine-slow', 'reads-hung'] as const)
    t.ok(waitsFor(kind), kind)
  t.notOk(waitsFor('overloaded'), 'it moves no leaders')
  t.notOk(waitsFor('disk-full'), 'it ends with its fault')
})

t.test('a slow event loop runs events in order, once in each iteration', async t => {
  const random = new SimRandom(1, 'loop')
  const scheduler = new Scheduler(random.fork('scheduler'))
  const world = { scheduler, random, trace: new Trace(undefined), networkOf: () => ({}) } as unknown as SimWorld
  const node = new SimNode(world, 'slow')
  const env = node.boot()
  node.iterationMs = 150
  const seen: string[] = []
  const note = (what: string): number => seen.push(`${what} at ${Math.floor(scheduler.now)}`)
  const tick = (): void => {
    note('tick')
    env.setTimer(100, tick)
  }
  env.setTimer(100, tick)
  for (const ms of [10, 20, 160]) env.post(ms, () => note(`message ${ms}`))
  while (scheduler.step(400));
  t.same(seen, ['message 10 at 150', 'message 20 at 150', 'tick at 150', 'message 160 at 300', 'tick at 300'])
})
