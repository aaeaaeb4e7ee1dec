// The message counts of docs/design/store-leases.md, and the cases of its safety and liveness arguments.
import t from 'tap'
import { isJoint } from '../../../src/common/cluster/region.js'
import { StorageError } from '../../../src/common/errors.js'
import { logIndex, peerId, regionId, storeId } from '../../../src/common/ids.js'
import { wholeRegion } from '../../../src/common/keys/request-range.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { MessageType } from '../../../src/raft/types.js'
import type { RpcHandlerContext } from '../../../src/transport/api.js'
import { encodeLease, isLeaseEnvelope, noticesMax, releaseOf } from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { checkEnvelope } from '../../../src/wire/raft-rules.js'
import { names } from '../situation-kit.js'
import { grantsVote, LeasedStores, noticesIn, sendFromRival } from './kit.js'

const keys = names('k', 20)

function putEach(stores: LeasedStores, value: string): void {
  for (const key of keys) stores.mustPut(key, value)
}

// --- costs ------------------------------------------------------------------------------------------------------------

t.test('a get takes no Raft message and no tick, and a put takes four messages', async t => {
  const stores = new LeasedStores(keys)
  t.equal(
    stores.messagesIn(1_000, () => putEach(stores, 'v')),
    4 * keys.length,
  )
  t.ok(keys.every(key => stores.machines.every(machine => stores.row(machine, key) === 'v')))
  const ticks = stores.figure('store_region_ticks_total')
  t.equal(
    stores.messagesIn(1_000, () => void t.ok(keys.every(key => stores.mustGet(key) === 'v'))),
    0,
  )
  const heartbeats = stores.figure('store_lease_messages_sent_total')
  t.equal(stores.messagesIn(10_000), 0)
  t.equal(stores.figure('store_region_ticks_total'), ticks)
  t.equal(stores.figure('store_lease_messages_sent_total') - heartbeats, 2 * 2 * 50)
})

for (const dead of [1, 2, 3]) {
  t.test(`dead store ${dead} keeps no region awake, is reported as down, and catches up`, async t => {
    const stores = new LeasedStores(keys)
    stores.kill(stores.on(dead))
    stores.watch(3_000)
    putEach(stores, 'first')
    stores.watch(1_000)
    t.equal(
      stores.messagesIn(1_000, () => putEach(stores, 'v')),
      2 * keys.length,
    )
    t.equal(
      stores.messagesIn(10_000, () => void t.ok(keys.every(key => stores.mustGet(key) === 'v'))),
      0,
    )
    const down = (): number[] => stores.beats.get(regionId(1))!.downPeers.map(({ peer }) => peer.storeId)
    t.strictSame(down(), [dead])
    stores.start(stores.on(dead))
    stores.mustAgree(t, 2_000)
    stores.watch(1_000)
    t.strictSame([stores.messagesIn(15_000), down()], [0, []])
  })
}

t.test('a store that returns catches up in 256 regions at a time', async t => {
  const stores = new LeasedStores(names('k', 300))
  stores.kill(stores.on(3))
  stores.world.runFor(2_000)
  for (const { region } of stores.on(1).store!.peers(0))
    stores.put(stores.on(1), Buffer.from(region.startKey).toString() || 'a', 'v', region)
  stores.world.runFor(500)
  const held = stores.hold(one => one.to.storeId === 3 && !isLeaseEnvelope(one))
  stores.start(stores.on(3))
  stores.world.runFor(1_000)
  t.equal(new Set(held.map(one => one.regionId)).size, 256)
  stores.keeps = undefined
  stores.world.runFor(1_500)
  stores.mustAgree(t, 0)
})

t.test('a follower read does not wait for the notice of a commit', async t => {
  const stores = new LeasedStores()
  stores.hold(isLeaseEnvelope)
  stores.mustPut('a', 'v')
  stores
    .on(1)
    .store!.readAt(
      stores.context(stores.region()),
      wholeRegion,
      { ts: tsZero },
      view => void (view.ok && view.value.indexForReplica()),
    )
  stores.watch(15)
  t.equal(stores.row(stores.on(2), 'a'), 'v')
  const read: boolean[] = []
  const { applied } = stores.infoOn(1, 1)!
  stores
    .on(3)
    .store!.readReplica(
      stores.context(stores.region()),
      wholeRegion,
      logIndex(applied),
      view => void read.push(view.ok),
    )
  stores.watch(1)
  t.strictSame(read, [true])
})

t.test('a lone write does not wait for a follower that hangs', async t => {
  for (const hung of [2, 3]) {
    const stores = new LeasedStores()
    stores.isolate(hung)
    const put = stores.put(stores.on(1), 'a', 'v')
    stores.watch(20)
    t.equal(put.result?.ok, true)
  }
})

// --- safety -----------------------------------------------------------------------------------------------------------

t.test('a promise outlasts a later term, which then reaches the quiet leader', async t => {
  const stores = new LeasedStores()
  const before = stores.term(stores.on(1))
  t.notOk(grantsVote(stores))
  sendFromRival(stores, MessageType.PreVoteResponse, true)
  t.strictSame([stores.term(stores.on(2)), grantsVote(stores)], [before + 1, false])
  stores.watch(5_000)
  t.ok(stores.term(stores.elect()) > before)
})

t.test('a follower that restarts keeps its promise as a guard, and its new epoch revives no lease', async t => {
  const stores = new LeasedStores()
  stores.sever(1, 3)
  stores.watch(2_000)
  stores.hold(one => one.from.storeId === 1 && (!isLeaseEnvelope(one) || noticesIn(one).length > 0))
  stores.restart(2)
  t.strictSame([stores.holders(), grantsVote(stores)], [[1], false])
  stores.watch(250)
  t.strictSame(stores.holders(), [])
  stores.watch(4_000)
  t.match(stores.holders().join(), /^[23]$/)
})

t.test('a heartbeat of another session withdraws the epoch, but not the support that was given', async t => {
  const stores = new LeasedStores()
  stores.isolate(1)
  const heartbeat = { session: 7, sequence: 1, sentMs: 0, epoch: 0, horizonMs: 1, electionMs: 1_000, notices: [] }
  stores.deliver([encodeLease({ from: storeId(1), to: storeId(2) }, heartbeat)])
  t.strictSame([stores.figure('store_lease_withdrawals_total'), grantsVote(stores), stores.holders()], [1, false, [1]])
})

t.test('a response that has waited, as during a pause, counts from its heartbeat', async t => {
  const stores = new LeasedStores()
  const held = stores.hold(one => one.to.storeId === 1)
  stores.watch(200)
  stores.isolate(1)
  stores.watch(510)
  stores.deliver(held)
  t.strictSame([held.length, stores.holders()], [2, []])
})

t.test("the lease is no longer than the followers' guards", async t => {
  const stores = new LeasedStores([], 3, { leaseTicks: 30, electionTicksMin: 31, leaseMs: 2_500 })
  Object.assign(stores.config, { leaseTicks: 7, electionTicksMin: 10, leaseMs: 500 })
  for (const store of [2, 3]) stores.restart(store)
  stores.watch(5_000)
  t.strictSame(stores.holders(), [1])
  for (const store of [2, 3]) stores.sever(1, store)
  stores.watch(2_000)
  t.match(stores.holders().join(), /^[23]$/)
})

t.test('a transfer ends the lease although support continues', async t => {
  const stores = new LeasedStores()
  stores.hold(one => one.to.storeId === 1 && !isLeaseEnvelope(one))
  stores.on(1).store!.transferLeader(stores.context(stores.region()), storeId(2), () => {})
  stores.watch(500)
  t.strictSame([stores.infoOn(1, 1)!.role, stores.holders()], ['leader', [2]])
})

t.test('a split ends the lease until it is visible, and regions are quiet after it and after a merge', async t => {
  const stores = new LeasedStores()
  stores.on(1).isStalled = true
  stores.on(1).store!.splitRegion(stores.context(stores.region()), [Buffer.from('m')], () => {})
  stores.watch(500)
  t.strictSame(stores.holders(), [])
  stores.release(stores.on(1))
  stores.watch(2_000)
  t.strictSame([stores.messagesIn(2_000), stores.holders(), stores.holders(stores.at('a')).length], [0, [1], 1])
  stores.merge(stores.at('a'), 1)
  stores.watch(1_000)
  t.strictSame([stores.messagesIn(2_000), stores.holders(), stores.figure('store_regions')], [0, [1], 3])
})

t.test("only the current voters' promises make a lease", async t => {
  const stores = new LeasedStores([], 5)
  const holdersWithout = (...silent: number[]): number[] => {
    stores.watch(1_500)
    stores.hold(one => silent.includes(one.from.storeId))
    stores.watch(600)
    stores.keeps = undefined
    return stores.holders()
  }
  for (const store of [4, 5]) stores.addLearner(1, store)
  t.strictSame([holdersWithout(2, 3), holdersWithout(4, 5)], [[], [1]])
  stores.runOperator(stores.change(1, [4, 5], [2, 3]), () => stores.region().peers[1]!.role === 'learner')
  t.strictSame([holdersWithout(2, 3), holdersWithout(4, 5)], [[1], []])
})

t.test('in a joint configuration, the lease needs the promises of both majorities', async t => {
  const stores = new LeasedStores([], 5)
  const isInJoint = (): boolean => isJoint(stores.infoOn(1, 1)!.region.peers)
  const leavesJoint = (one: RaftEnvelope): boolean => one.message.entries.length > 0 && isInJoint()
  const holdersWithout = (...silent: number[]): number[] => {
    stores.watch(1_000)
    stores.hold(one => leavesJoint(one) || (isLeaseEnvelope(one) && silent.includes(one.from.storeId)))
    stores.watch(600)
    stores.hold(leavesJoint)
    return stores.holders()
  }
  for (const store of [4, 5]) stores.addLearner(1, store)
  stores.hold(leavesJoint)
  stores.runOperator(stores.change(1, [4, 5], [2, 3]), isInJoint)
  t.strictSame([holdersWithout(2, 3), holdersWithout(4, 5), holdersWithout(2, 4), isInJoint()], [[], [], [1], true])
})

t.test('a replica that misses its removal is released, and its successor promises anew', async t => {
  const stores = new LeasedStores([], 3, { peerStaleMs: 3_000 })
  stores.splitOff('m')
  stores.hold(one => one.regionId === 1 && one.to.storeId === 3)
  stores.remove(1, 3)
  stores.must('the stale peer is destroyed', () => stores.infoOn(3, 1) === undefined)
  stores.keeps = undefined
  stores.addLearner(1, 3)
  stores.mustAgree(t)
  stores.watch(1_000)
  t.not(stores.infoOn(3, 1)!.peerId, peerId(13))
  t.strictSame([stores.messagesIn(2_000), stores.figure('store_regions_asleep')], [0, 6])
})

t.test('unsafe recovery refuses a replica while its promise supports a lease', async t => {
  const stores = new LeasedStores()
  const results: boolean[] = []
  const drop = (): void => {
    const step = {
      regionId: regionId(1),
      action: 'drop',
      lastIndex: stores.infoOn(2, 1)!.lastIndex,
      version: 0,
      bounds: [],
    }
    stores.on(2).store!.unsafeRecovery.carryOut(step, ({ ok }) => void results.push(ok), {} as RpcHandlerContext)
  }
  drop()
  stores.isolate(2)
  stores.watch(1_200)
  drop()
  t.strictSame(results, [false, true])
})

// --- liveness ---------------------------------------------------------------------------------------------------------

const failures: Record<string, { readonly withinMs: number; readonly strike: (stores: LeasedStores) => void }> = {
  dies: { withinMs: 1_000, strike: stores => stores.kill(stores.on(1)) },
  restarts: { withinMs: 1_000, strike: stores => stores.restart(1) },
  hangs: { withinMs: 2_100, strike: stores => stores.isolate(1) },
  'cannot send': { withinMs: 2_100, strike: stores => void stores.hold(one => one.from.storeId === 1) },
  'cannot receive': { withinMs: 4_500, strike: stores => void stores.hold(one => one.to.storeId === 1) },
}
for (const [what, { withinMs, strike }] of Object.entries(failures)) {
  t.test(`a quiet region elects a leader when its leader's store ${what}`, async t => {
    const stores = new LeasedStores()
    const before = stores.term(stores.on(1))
    strike(stores)
    stores.watch(withinMs)
    t.ok(stores.term(stores.leader()!) > before)
  })
}

const requests: Record<string, (stores: LeasedStores) => void> = {
  write: stores => void stores.put(stores.on(1), 'a', 'v'),
  read: stores => stores.on(1).store!.read(stores.context(stores.region()), wholeRegion, () => {}),
}
for (const [what, request] of Object.entries(requests)) {
  t.test(`a ${what} does not delay the step-down of a leader whose store cannot receive`, async t => {
    const leaders = [600, 1_200, 1_700].map(afterMs => {
      const stores = new LeasedStores()
      stores.hold(one => one.to.storeId === 1)
      stores.watch(afterMs)
      request(stores)
      stores.watch(2_100 - afterMs)
      return stores.figure('store_leaders')
    })
    t.strictSame(leaders, [0, 0, 0])
  })

  t.test(`a leader that a ${what} wakes stays if its followers respond again in time`, async t => {
    const elections = [600, 1_200, 1_700].map(afterMs => {
      const stores = new LeasedStores()
      const before = stores.figure('raft_elections_total')
      const held = stores.hold(one => one.to.storeId === 1)
      stores.watch(afterMs)
      request(stores)
      stores.watch(1_750 - afterMs)
      stores.keeps = undefined
      stores.deliver(held)
      stores.watch(5_000)
      return [stores.figure('raft_elections_total') - before, stores.holders()]
    })
    t.strictSame(elections, Array(3).fill([0, [1]]))
  })
}

t.test('an awake leader stays when its store loses contact, if a quorum sends Raft responses', async t => {
  const stores = new LeasedStores()
  const before = stores.term(stores.on(1))
  // The write cannot commit, so the leader stays awake and sends Raft heartbeats.
  stores.hold(one => one.to.storeId === 1 && (isLeaseEnvelope(one) || one.message.type === MessageType.AppendResponse))
  stores.put(stores.on(1), 'a', 'v')
  stores.watch(6_000)
  t.strictSame([stores.leader()?.id, stores.term(stores.on(1))], [1, before])
})

t.test('an awake leader stays when its store loses contact, although all ticks are later than a timeout', async t => {
  const stores = new LeasedStores()
  const before = stores.term(stores.on(1))
  stores.hold(one => one.to.storeId === 1 && (isLeaseEnvelope(one) || one.message.type === MessageType.AppendResponse))
  stores.put(stores.on(1), 'a', 'v')
  stores.watch(1_000)
  for (const { env } of stores.machines) {
    const setTimer = env.setTimer.bind(env)
    env.setTimer = (ms, run) => setTimer(ms < 1 ? ms : ms + 1_500, run)
  }
  stores.watch(60_000)
  t.strictSame([stores.leader()?.id, stores.term(stores.on(1))], [1, before])
})

t.test('a reconnection withdraws no epoch, and a link that fails one way causes no election', async t => {
  const stores = new LeasedStores()
  const before = stores.term(stores.on(1))
  stores.sever(1, 2)
  stores.cut.clear()
  stores.watch(2_000)
  t.equal(stores.figure('store_lease_withdrawals_total'), 0)
  for (const link of ['1>2', '2>1']) {
    stores.cut.add(link)
    stores.watch(5_000)
    t.strictSame(stores.holders(), [1])
    stores.cut.clear()
    stores.watch(1_000)
    t.strictSame([stores.messagesIn(3_000), stores.term(stores.on(1))], [0, before])
  }
})

t.test(
  'a leader that is stuck on a live store releases its followers, even if the first releases are lost',
  async t => {
    const stores = new LeasedStores(['m'])
    let lost = 0
    stores.hold(one => (one.regionId === 1 && one.from.storeId === 1) || (noticesIn(one)[0]?.term === 0 && lost++ < 2))
    stores.put(stores.on(1), 'z', 'v')
    stores.watch(6_000)
    t.match(stores.holders().join(), /^[23]$/)
    t.strictSame([lost, stores.figure('store_lease_withdrawals_total')], [4, 0])
  },
)

t.test('a quiet leader learns that a follower has damaged rows', async t => {
  const stores = new LeasedStores()
  stores.on(3).store!.readReplica(stores.context(stores.region()), wholeRegion, logIndex(0), view => {
    if (view.ok) view.value.failed(regionId(1), new StorageError('corruption', 'a damaged block'))
  })
  stores.watch(1_500)
  t.match(stores.beats.get(regionId(1))!.downPeers, [{ peer: { storeId: 3 } }])
})

t.test('leaders that lose their quorum step down together, however many they are', async t => {
  const stores = new LeasedStores(names('k', 300))
  for (const store of [2, 3]) stores.kill(stores.on(store))
  stores.world.runFor(2_300)
  t.equal(stores.figure('store_leaders'), 0)
})

const lastMessages: Record<string, (one: RaftEnvelope) => boolean> = {
  append: one => one.message.entries.length > 0,
  acknowledgement: one => one.message.type === MessageType.AppendResponse,
  notice: one => noticesIn(one).length > 0,
}
for (const [what, isLost] of Object.entries(lastMessages)) {
  t.test(`all replicas apply a write whose last ${what} is lost`, async t => {
    const stores = new LeasedStores()
    const held = stores.hold(one => [one.from.storeId, one.to.storeId].includes(storeId(3)) && isLost(one))
    stores.mustPut('a', 'v')
    stores.must('the loss', () => held.length > 0)
    stores.keeps = undefined
    stores.watch(1_000)
    t.strictSame([stores.row(stores.on(3), 'a'), stores.messagesIn(2_000)], ['v', 0])
  })
}

t.test('a round trip that suddenly grows to 1.4 s on all links causes no election', async t => {
  const stores = new LeasedStores(keys)
  const before = stores.figure('raft_elections_total')
  stores.keeps = envelope => {
    stores.world.after(700, () => stores.deliver([envelope]))
    return true
  }
  stores.watch(8_000)
  t.strictSame([stores.figure('raft_elections_total'), stores.figure('store_leaders')], [before, keys.length + 1])
})

t.test('leaders that wake just after the round trip has grown to 1.4 s stay', async t => {
  const stores = new LeasedStores(keys)
  const before = stores.figure('raft_elections_total')
  stores.keeps = envelope => {
    stores.world.after(700, () => stores.deliver([envelope]))
    return true
  }
  for (const key of keys) {
    stores.put(stores.on(1), key, 'v', stores.region(stores.at(key)))
    stores.watch(100)
  }
  stores.watch(6_000)
  t.strictSame([stores.figure('raft_elections_total'), stores.figure('store_leaders')], [before, keys.length + 1])
})

t.test('with a round trip longer than the lease, regions stay quiet and reads use ReadIndex', async t => {
  const stores = new LeasedStores()
  stores.mustPut('a', 'v')
  stores.keeps = envelope => {
    stores.world.after(300, () => stores.deliver([envelope]))
    return true
  }
  stores.watch(3_000)
  t.strictSame([stores.messagesIn(5_000), stores.holders(), stores.mustGet('a')], [0, [], 'v'])
})

// --- settings ---------------------------------------------------------------------------------------------------------

t.test('with the setting off, an idle region keeps its Raft heartbeats', async t => {
  const stores = new LeasedStores([], 3, { storeLeases: false })
  const before = stores.term(stores.on(1))
  stores.watch(60_000)
  // Two heartbeats and their responses, twice a second.
  t.equal(stores.messagesIn(10_000), 80)
  t.strictSame(
    [
      stores.figure('store_regions_asleep'),
      stores.figure('store_lease_messages_sent_total'),
      stores.term(stores.on(1)),
    ],
    [0, 0, before],
  )
})

t.test("the setting of the leader's store applies to the region", async t => {
  const stores = new LeasedStores()
  stores.restartWith(2, false)
  stores.watch(3_000)
  t.strictSame([stores.messagesIn(2_000), stores.holders()], [0, [1]])
  stores.lead(1, 2)
  stores.watch(3_000)
  t.strictSame([stores.messagesIn(2_000), stores.figure('store_regions_asleep')], [16, 0])
  stores.lead(1, 3)
  stores.watch(3_000)
  t.strictSame([stores.messagesIn(2_000), stores.holders()], [0, [3]])
})

t.test(
  'a follower does not accept the proposal to sleep of a 0.8.0 leader, and replaces it when it is silent',
  async t => {
    const stores = new LeasedStores([], 3, { storeLeases: false })
    const { lastIndex, term } = stores.infoOn(1, 1)!
    const confirmed = new Set<number>()
    stores.keeps = one => {
      const { message } = one
      if (message.type === MessageType.HeartbeatResponse) confirmed.add(message.index)
      if (message.type !== MessageType.Heartbeat) return false
      stores.world.after(1, () => stores.deliver([{ ...one, message: { ...message, index: logIndex(lastIndex) } }]))
      return true
    }
    stores.watch(10_000)
    t.strictSame(
      [[...confirmed], stores.figure('raft_messages_refused_total'), stores.term(stores.on(2))],
      [[0], 0, term],
    )
    stores.keeps = undefined
    stores.isolate(1)
    t.ok(stores.world.until(() => (stores.leader()?.id ?? 1) !== 1, 3_000))
  },
)

t.test('a heartbeat has the capacity for its notices, and a malformed one is counted and dropped', async t => {
  const heartbeatWith = (count: number): RaftEnvelope => {
    const notices = Array.from({ length: count }, () => releaseOf(regionId(2 ** 40)))
    return encodeLease(
      { from: storeId(1), to: storeId(2) },
      { session: 7, sequence: 1, sentMs: 0, epoch: 0, horizonMs: 1, electionMs: 0, notices },
    )
  }
  const full = heartbeatWith(noticesMax)
  t.doesNotThrow(() => checkEnvelope(full))
  t.throws(() => checkEnvelope(heartbeatWith(noticesMax + 1)))
  t.strictSame(noticesIn(full).at(-1), releaseOf(regionId(2 ** 40)))
  const stores = new LeasedStores()
  const contexts = [new Uint8Array(0), new Uint8Array(41), new Uint8Array(48), new Uint8Array(80).fill(0xff)]
  stores.deliver(contexts.map(context => ({ ...full, message: { ...full.message, context } })))
  t.strictSame(
    [stores.figure('raft_messages_refused_total'), stores.figure('store_lease_withdrawals_total'), stores.fatal],
    [4, 0, []],
  )
})
