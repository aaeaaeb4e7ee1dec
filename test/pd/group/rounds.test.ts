// What quorum rounds cost, and which clusters use them.
import t from 'tap'
import { roundGapMs } from '../../../src/pd/group/round-pacer.js'
import type { PdNode } from '../../../src/pd/pd-node.js'
import { MessageType } from '../../../src/raft/types.js'
import { ask, Group, World } from '../kit.js'

function start(count = 3) {
  const world = new World(4)
  const group = new Group(world, count)
  // A round trip takes at most 0.48 ms.
  group.delayMs = 0.2
  group.startAll()
  const leader = group.awaitLeader()
  world.runFor(1_000)
  const sent: { type: number; to: number }[] = []
  group.onSend = ({ message }) => sent.push(message)
  const sentOf = (type: number, to?: number): number =>
    sent.filter(one => one.type === type && one.to === (to ?? one.to)).length
  /** Requests a timestamp every `everyMs`. @returns the longest wait */
  const load = (forMs: number, everyMs: number): number => {
    const waitsMs: number[] = []
    const context = { remote: 'test', role: 'client', nodeId: 0, features: 0n, arrivedAtMs: 0 } as const
    for (let at = 0; at < forMs / everyMs; at++) {
      const index = waitsMs.push(Infinity) - 1
      const sinceMs = world.nowMs
      leader.node!.server.handlers.Tso(
        { count: 1 },
        ({ ok }) => {
          if (ok) waitsMs[index] = world.nowMs - sinceMs
        },
        context,
      )
      world.runFor(everyMs)
    }
    world.until(() => !waitsMs.includes(Infinity), 300)
    return Math.max(...waitsMs)
  }
  return { world, group, leader, followers: group.members.filter(one => one !== leader), sent: sentOf, load }
}

const isImmediate = (node: PdNode): boolean => ask(node.server.handlers, 'Tso', { count: 1 }).result?.ok === true

void t.test('a sole member needs no round', async t => {
  const { leader } = start(1)
  t.same(
    [leader.node!.leadership!.confirmBy, isImmediate(leader.node!), leader.node!.group.confirmedRound],
    ['quorum', true, 0],
  )
})

void t.test('a round starts on demand, waits for no disk, and is shared', async t => {
  const { world, group, leader, sent, load } = start()
  for (const { disk } of group.members) disk.syncMs = 400
  leader.node!.propose({ kind: 'allocIds', count: 1 }, () => {})
  const waitMs = load(100, 0.02)
  t.ok(waitMs <= 1, `two round trips at most: ${waitMs} ms`)
  const heartbeats = sent(MessageType.Heartbeat)
  t.ok(heartbeats < 1_200, `${heartbeats} heartbeats for 5,000 requests`)
  t.ok(sent(MessageType.Append) <= 8, 'a round does not repeat the appends that the followers are syncing')
  world.runFor(1_000)
  t.ok(sent(MessageType.Heartbeat) - heartbeats <= 34, 'without requests, only ticks send heartbeats')
  t.equal(leader.node!.leaseWaits, 0)
})

for (const state of ['dead', 'paused', 'distant'])
  void t.test(`a ${state} follower adds no latency, and is not flooded`, async t => {
    const { group, followers, sent, load } = start()
    const follower = followers[0]!
    if (state === 'dead') group.kill(follower)
    else if (state === 'paused') follower.env.pause()
    else group.extraDelaysMs.set(follower.memberId, 30)
    const waitMs = load(400, 0.1)
    t.ok(waitMs <= 1, `${waitMs} ms`)
    const heartbeats = sent(MessageType.Heartbeat, follower.memberId)
    t.ok(heartbeats < (3 * 400) / roundGapMs, `${heartbeats} heartbeats`)
  })

void t.test('a follower that was left out of a round gets the next if the other one fails', async t => {
  const { world, group, followers, load } = start()
  group.extraDelaysMs.set(followers[0]!.memberId, 4)
  load(1, 1)
  group.kill(followers[1]!)
  const waitMs = load(0.1, 0.1)
  t.ok(waitMs <= 8.5 + roundGapMs, `${waitMs} ms`)
  t.same(world.errors, [])
})

void t.test('between distant members a request waits for one round trip, and not for the round in flight', async t => {
  const { group, followers, load } = start()
  for (const { memberId } of followers) group.extraDelaysMs.set(memberId, 30)
  const waitMs = load(300, 1)
  t.ok(waitMs > 60 && waitMs <= 61.5 + roundGapMs, `${waitMs} ms`)
})

void t.test('a leader confirms by quorum, unless the setting says lease', async t => {
  const { world, leader } = start()
  const node = leader.node!
  const configure = (confirmBy: string | null): void => {
    node.propose({ kind: 'changeScheduling', change: { kind: 'configure', settings: { confirmBy } } }, () => {})
    world.runFor(200)
  }
  t.notOk(isImmediate(node))
  for (const confirmBy of ['quorum', 'auto', null]) {
    configure('lease')
    t.ok(isImmediate(node))
    configure(confirmBy)
    t.notOk(isImmediate(node))
  }
})

t.test('a request whose round waits for a removed member is served by the one that is left', async t => {
  const world = new World(1)
  const group = new Group(world, 2)
  group.delayMs = 0.2
  group.startAll()
  const leader = group.awaitLeader()
  const node = leader.node!
  world.runFor(1_000)
  const rpc = { remote: 'test', role: 'client', nodeId: 0, features: 0n, arrivedAtMs: 0 } as const
  let waiting = 0
  const next = (): void => {
    waiting++
    node.server.handlers.Tso(
      { count: 1 },
      () => {
        waiting--
        if (node.group.voterIds.length > 1) node.env.setTimer(0, next)
      },
      rpc,
    )
  }
  next()
  ask(node.server.handlers, 'RemoveMember', { memberId: group.members.find(one => one !== leader)!.memberId })
  world.runFor(1_000)
  t.strictSame([node.group.voterIds.length, waiting], [1, 0])
})

t.test('a burst that a lease would serve is not refused', async t => {
  const world = new World(1)
  const group = new Group(world, 3)
  group.startAll()
  const node = group.awaitLeader().node!
  world.runFor(1_000)
  const asked = Array.from({ length: 10_000 }, () => ask(node.server.handlers, 'Tso', { count: 1 }))
  world.runFor(100)
  t.equal(asked.filter(({ result }) => result?.ok !== true).length, 0)
})

t.test('an exception in one request fails that one, and not the others of its round', async t => {
  const world = new World(1)
  const group = new Group(world, 3)
  group.startAll()
  const node = group.awaitLeader().node!
  world.runFor(1_000)
  const outcomes: string[] = []
  for (const isFaulty of [true, false])
    node.confirmLeadership(result => {
      if (result.ok && isFaulty) throw new Error('a bug')
      outcomes.push(result.ok ? 'ok' : result.error.kind)
    })
  world.runFor(100)
  t.strictSame(outcomes, ['Undetermined', 'ok'])
})
