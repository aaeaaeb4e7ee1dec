// A leader whose rounds take longer than its lease lasts.
import t from 'tap'
import { TsoOracle } from '../../../src/pd/core/tso.js'
import type { PdNode } from '../../../src/pd/pd-node.js'
import { ask, Group, World } from '../kit.js'

function startFarGroup(): { world: World; group: Group; node: PdNode } {
  const world = new World(3)
  const group = new Group(world, 3, { confirmationsMax: 8 })
  group.startAll()
  const node = group.awaitLeader().node!
  // A message takes at least a fifth of this.
  group.delayMs = 1_300
  world.runFor(5_000)
  world.until(() => node.isLeader)
  return { world, group, node }
}

void t.test('a request waits for a round of its own, and the queue has a limit', async t => {
  const { world, node } = startFarGroup()
  t.same([node.isLeader, node.hasLease], [true, false])
  const sinceMs = world.nowMs
  const requests = Array.from({ length: 9 }, (_, at) =>
    ask(node.server.handlers, 'Tso', { count: 1 }, { remote: `client-${at}` }),
  )
  t.match(requests.pop()!.result, { ok: false, error: { kind: 'ServerIsBusy' } })
  world.until(() => requests.some(({ result }) => result !== undefined))
  t.ok(world.nowMs - sinceMs >= 520, 'a round trip has passed')
  t.ok(world.until(() => requests.every(({ result }) => result?.ok === true)))
})

void t.test('one client cannot fill the queue for other clients, and no clients can for stores', async t => {
  const { world, node } = startFarGroup()
  const send = (from: Parameters<typeof ask>[3]): ReturnType<typeof ask> =>
    ask(node.server.handlers, 'GetStores', {}, from)
  for (let round = 0; round < 2; round++) {
    const flood = Array.from({ length: 9 }, () => send({ remote: 'flood' }))
    const others = [send({ remote: 'other' }), send({ remote: 'store', role: 'store', nodeId: 1 })]
    t.ok(world.until(() => [...flood, ...others].every(({ result }) => result !== undefined)))
    for (const { result } of [flood[0]!, ...others]) t.match(result, { ok: true })
  }
})

void t.test('responses to rounds that began before a request do not confirm it', async t => {
  const { world, group, node } = startFarGroup()
  for (const { memberId } of group.members) group.cut.add(`${node.memberId}>${memberId}`)
  const { handlers } = node.server
  const requests = [ask(handlers, 'Tso', { count: 1 }), ask(handlers, 'AllocId', { count: 1 })]
  const stores = ask(handlers, 'GetStores', {})
  t.equal(stores.result, undefined, 'the requests wait')
  world.runFor(5_000)
  for (const { result } of [...requests, stores]) t.match(result, { ok: false, error: { kind: 'NotLeader' } })
})

for (const [place, delayMs, graceMsMin, graceMsMax] of [
  ['nearby', 2, 0, 0],
  ['distant', 100, 100, 1_000],
] as const) {
  void t.test(
    `a ${place} leader that is cut off names itself for at most ${graceMsMax} ms after its lease`,
    async t => {
      const world = new World(3)
      const group = new Group(world, 3)
      // The kit's own delay is random, and would make some round trips as short as those of a nearby leader.
      for (const { memberId } of group.members) group.extraDelaysMs.set(memberId, delayMs)
      group.startAll()
      world.runFor(10_000)
      const node = group.awaitLeader().node!
      for (const { memberId } of group.members) group.cut.add(`${memberId}>${node.memberId}`)
      t.ok(world.until(() => !node.hasLease))
      const sinceMs = world.nowMs
      t.ok(world.until(() => !node.isLeader))
      const graceMs = world.nowMs - sinceMs
      t.ok(graceMs >= graceMsMin && graceMs <= graceMsMax, `${graceMs} ms`)
      t.equal(node.describe().role, 'leader', 'Raft has not noticed yet')
      t.notOk(node.members().some(member => member.isLeader))
    },
  )
}

void t.test('a timestamp window that is released while it is being saved is never used', async t => {
  const oracle = new TsoOracle({ saveIntervalMs: 3_000, forwardJumpMsMax: 1_000 })
  const now = { wallMs: 1_000_000, monotonicMs: 0 }
  oracle.begin(0, now)
  const released = oracle.windowToSave(now)!
  oracle.release()
  t.equal(oracle.windowToSave(now), undefined)
  oracle.saved(released)
  t.equal(oracle.issue(1, now), undefined)
  oracle.saved(oracle.windowToSave(now)!)
  t.ok(oracle.issue(1, now), 'a later window is')
})
