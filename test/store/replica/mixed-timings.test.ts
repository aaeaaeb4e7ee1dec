// Stores whose timing settings differ, or whose event loop is slow: reads stay linearizable, and leadership stays put.
import t from 'tap'
import { peerId, regionId } from '../../../src/common/ids.js'
import { message } from '../../../src/raft/message.js'
import { MessageType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { names, Stores } from '../situation-kit.js'
import { isLong, longOnly, rounds } from '../../long.js'

type Timing = Pick<StoreConfig, 'tickMs' | 'heartbeatTicks' | 'electionTicksMin' | 'leaseTicks' | 'leaseMs'>
const { tickMs, heartbeatTicks, electionTicksMin, leaseTicks, leaseMs } = defaultStoreConfig
const usual: Timing = { tickMs, heartbeatTicks, electionTicksMin, leaseTicks, leaseMs }
const slow: Timing = { ...usual, tickMs: 1_000, leaseMs: 5_000 }
const timings: Readonly<Record<string, Timing>> = {
  usual,
  slow,
  fast: { tickMs: 10, heartbeatTicks: 1, electionTicksMin: 3, leaseTicks: 2, leaseMs: 5 },
  'many ticks': { tickMs: 70, heartbeatTicks: 40, electionTicksMin: 90, leaseTicks: 80, leaseMs: 5_000 },
}

function restartWith(stores: Stores, store: number, timing: Timing): void {
  stores.kill(stores.on(store))
  Object.assign(stores.config, timing)
  stores.start(stores.on(store))
}

function leadAgain(stores: Stores, store: number): void {
  stores.elect(1, 60_000)
  stores.world.runFor(600)
  stores.lead(1, store)
}

/** Three stores with these timings. Store 1 leads. */
function mixed(each: readonly Timing[], count = 3, config: Partial<StoreConfig> = {}): Stores {
  const stores = new Stores(count, { readsByLease: true, ...config })
  each.forEach((timing, at) => {
    restartWith(stores, at + 1, timing)
  })
  leadAgain(stores, 1)
  return stores
}

const hasLease = (stores: Stores, store: number): boolean => stores.infoOn(store, 1)!.leaseValid

/** Cuts off store 1, which leads. @returns for how long its lease lasts from then on */
function leaseAfterCut(stores: Stores): number {
  stores.isolate(1)
  const cutAtMs = stores.world.nowMs
  stores.world.until(() => !hasLease(stores, 1))
  return stores.world.nowMs - cutAtMs
}

function assertNoStaleRead(stores: Stores): void {
  const region = stores.region()
  stores.isolate(1)
  stores.must('another leader', () => stores.leader()?.id !== 1 && stores.leader() !== undefined, 30_000)
  if (hasLease(stores, 1)) throw new Error('another store was elected during the lease')
  stores.mustPut('k', 'new')
  if (stores.get(stores.on(1), 'k', region).value !== undefined) throw new Error('the old leader served a read')
}

t.test('a leader with a long lease does not serve an overwritten value', async t => {
  for (const renewal of ['a write', 'a read']) {
    const stores = mixed([slow])
    stores.mustPut('k', 'old')
    if (renewal === 'a read') {
      stores.world.runFor(6_000)
      stores.mustGet('k')
    }
    t.ok(hasLease(stores, 1), `${renewal} renews the lease`)
    t.doesNotThrow(() => {
      assertNoStaleRead(stores)
    })
  }
})

t.test('the configured lease applies if all voters keep a long guard, and a learner does not cap it', async t => {
  const stores = mixed([slow, slow, slow, usual], 4)
  stores.addLearner(1, 4)
  stores.world.runFor(2_000)
  stores.mustPut('k', 'old')
  t.ok(leaseAfterCut(stores) > 4_900)
})

function withPromotedLearner(storeLeases: boolean): Stores {
  const stores = mixed([slow, slow, slow, usual], 4, { storeLeases })
  stores.addLearner(1, 4)
  stores.world.runFor(2_000)
  const isVoter = (): boolean => stores.region().peers.some(one => one.storeId === 4 && one.role === 'voter')
  stores.runOperator(stores.change(1, [4], [3]), isVoter)
  stores.mustPut('k', 'old')
  return stores
}

t.test('a promoted learner caps the lease that Raft renews', async t => {
  t.ok(leaseAfterCut(withPromotedLearner(false)) < 600)
})

t.test("a promoted learner's promise counts only for its own guard", async t => {
  const stores = withPromotedLearner(true)
  stores.sever(1, 2, false)
  stores.world.runFor(5_500)
  t.ok(hasLease(stores, 1))
  t.ok(leaseAfterCut(stores) < 600)
})

t.test('both halves of a split cap their leases', async t => {
  const stores = mixed([slow])
  const left = stores.splitOff('m')
  for (const key of ['a', 'z']) stores.mustPut(key, 'v')
  const leases = (): boolean[] => [left, 1].map(id => stores.infoOn(1, id)!.leaseValid)
  t.same(leases(), [true, true])
  stores.isolate(1)
  stores.world.runFor(600)
  t.same(leases(), [false, false])
})

t.test('voters that restart with a shorter guard keep the earlier one, also across several restarts', async t => {
  const stores = mixed([slow, slow, slow])
  stores.mustPut('k', 'old')
  stores.isolate(1)
  for (let round = 0; round < 3; round++) {
    for (const store of [2, 3]) restartWith(stores, store, usual)
    stores.world.runFor(100)
  }
  t.doesNotThrow(() => {
    assertNoStaleRead(stores)
  })
  stores.world.runFor(7_000)
  for (const store of [2, 3]) restartWith(stores, store, usual)
  t.ok(
    stores.world.until(() => (stores.leader()?.id ?? 1) !== 1, 3_000),
    'once it has run out, a restart waits only for the new guard',
  )
})

t.test('voters that had a guard of hours by mistake wait only for the longest lease that is possible', async t => {
  const stores = new Stores(3)
  for (const timing of [{ ...usual, tickMs: 10_000, electionTicksMin: 1_000, leaseTicks: 999 }, usual]) {
    for (const store of [1, 2, 3]) restartWith(stores, store, timing)
    stores.world.runFor(1_000)
  }
  t.notOk(stores.world.until(() => stores.leader() !== undefined, 60_000))
  t.ok(stores.world.until(() => stores.leader() !== undefined, 10_000))
})

t.test('acknowledgements alone tell a leader that its voters have restarted with a shorter guard', async t => {
  const stores = mixed([slow, slow, slow])
  stores.mustPut('k', 'old')
  stores.keeps = ({ message }) => message.type === MessageType.Heartbeat
  for (const store of [2, 3]) {
    // The leader notices no broken connection.
    stores.on(store).env.isDead = true
    stores.on(store).disk.crash(1)
    stores.on(store).engine!.crash()
    Object.assign(stores.config, usual)
    stores.start(stores.on(store))
  }
  for (let ms = 0; ms < 8_000; ms += 100) {
    stores.mustPut('k', 'old')
    stores.world.runFor(100)
  }
  stores.keeps = undefined
  t.doesNotThrow(() => {
    assertNoStaleRead(stores)
  })
})

t.test('a longer guard is not reported before it is durable', async t => {
  const stores = new Stores(3)
  const sent: RaftEnvelope[] = []
  stores.on(2).disk.syncMs = 4_000
  restartWith(stores, 2, slow)
  stores.onSend = one => {
    if (one.from.storeId === 2) sent.push(one)
  }
  stores.world.runFor(1_900)
  t.same(sent, [])
  stores.world.runFor(5_000)
  t.ok(sent.some(({ message }) => message.type === MessageType.HeartbeatResponse))
})

t.test('a replica that is created after a restart keeps the earlier guard too', async t => {
  const stores = mixed([usual, usual, usual, slow], 4)
  restartWith(stores, 4, usual)
  const [from, other] = stores.region().peers
  const to = { ...other!, peerId: 99, storeId: 4 } as RaftEnvelope['to']
  let votes = 0
  stores.onSend = one => {
    if (one.message.type === MessageType.VoteResponse && !one.message.reject) votes++
  }
  const requestVote = (term: number): void => {
    const vote = message({ type: MessageType.Vote, from: from!.peerId, to: 99, term, index: 9, logTerm: 9 })
    stores
      .on(4)
      .store!.onRaft({ ...stores.region(), regionId: regionId(7), from: from!, to, message: vote, isTombstone: false })
    stores.world.runFor(50)
  }
  stores.world.runFor(3_000)
  requestVote(10)
  t.equal(votes, 0)
  stores.world.runFor(5_000)
  requestVote(11)
  t.equal(votes, 1)
})

for (const [leaderName, leader] of Object.entries(timings)) {
  for (const [followerName, follower] of Object.entries(timings)) {
    if (leader === follower || !(isLong || leader === usual || follower === usual)) continue
    t.test(`a leader with ${leaderName} timing keeps followers with ${followerName} timing`, async t => {
      const stores = mixed([leader, follower, follower])
      const term = stores.term(stores.on(1))
      let campaigns = 0
      stores.onSend = ({ message }) => {
        if (message.type === MessageType.PreVote) campaigns++
      }
      for (const isLinked of [false, true]) {
        if (isLinked) stores.link()
        stores.world.runFor(15_000)
        stores.mustPut('k', 'v')
        stores.world.runFor(3_000)
        t.equal(stores.mustGet('k'), 'v')
      }
      t.same([stores.leader()?.id, stores.term(stores.on(1)), campaigns, stores.fatal], [1, term, 0, []])
    })
  }
}

t.test('a slow leader does not delay its own failover', async t => {
  const stores = mixed([{ ...slow, tickMs: 10_000 }])
  stores.isolate(1)
  t.ok(stores.world.until(() => stores.leader()?.id !== 1, 4_000))
})

t.test('a candidate whose election timeout is shorter than a sync does not prevent elections', async t => {
  const stores = mixed([usual, timings['fast']!])
  for (const { disk } of stores.machines) disk.syncMs = 100
  stores.kill(stores.on(1))
  t.ok(stores.world.until(() => stores.leader() !== undefined, 8_000))
  const term = stores.term(stores.leader()!)
  stores.world.runFor(10_000)
  t.equal(stores.term(stores.leader()!), term)
})

/** From now on a store runs timers, deferred work and input only at the times that `nextMs` returns. */
function delayEventLoop(stores: Stores, store: number, nextMs: (dueMs: number) => number): void {
  const { world } = stores
  const machine = stores.on(store)
  machine.env.setTimer = (delayMs, run) => world.at(nextMs(world.nowMs + delayMs), run)
  stores.keeps = one => {
    if (one.to.storeId !== store) return false
    // Timers come first in an iteration.
    world.at(nextMs(world.nowMs + 1) + 0.001, () => machine.store!.onRaft(one))
    return true
  }
}

for (const iterationMs of [...longOnly(150), 300]) {
  t.test(`a store whose event-loop iterations take ${iterationMs} ms causes no election`, async t => {
    const stores = new Stores(3)
    for (const key of names('k', 9)) stores.splitOff(key)
    stores.lead(1, 2)
    stores.world.runFor(2_000)
    const terms = (): number[] =>
      stores
        .on(3)
        .store!.peers(0)
        .map(({ term }) => term)
    const before = terms()
    const heartbeatsAtMs: number[] = []
    stores.onSend = ({ regionId: id, to, message }) => {
      if (id === stores.at('a') && to.storeId === 3 && message.type === MessageType.Heartbeat)
        heartbeatsAtMs.push(stores.world.nowMs)
    }
    // The other stores report no delay of their own, as before they have measured one, so the slow one has to keep its leaders.
    const slowStore = stores.on(1).store!
    const onRaft = slowStore.onRaft.bind(slowStore)
    slowStore.onRaft = one => {
      const isResponse = one.message.type === MessageType.HeartbeatResponse
      onRaft(isResponse ? { ...one, message: { ...one.message, vote: peerId(0) } } : one)
    }
    delayEventLoop(stores, 1, dueMs => (Math.floor(dueMs / iterationMs) + 1) * iterationMs)
    stores.world.runFor(30_000)
    t.same(terms(), before)
    const gaps = heartbeatsAtMs.slice(2).map((atMs, at) => atMs - heartbeatsAtMs[at + 1]!)
    t.ok(Math.max(...gaps) <= 600, 'heartbeats keep the vote guards active')
    stores.link()
    stores.world.runFor(20_000)
    stores.mustPut('a', 'v')
    stores.world.runFor(3_000)
    t.same(terms(), before, 'nor does an idle period')
  })
}

t.test('a store whose event-loop iterations take 300 ms transfers its leader before a follower campaigns', async t => {
  const stores = new Stores(3)
  const term = stores.term(stores.on(1))
  let campaigns = 0
  stores.onSend = ({ message }) => {
    if (message.type === MessageType.PreVote) campaigns++
  }
  delayEventLoop(stores, 1, dueMs => (Math.floor(dueMs / 300) + 1) * 300)
  stores.world.runFor(30_000)
  t.not(stores.leader()!.id, 1)
  t.same([stores.term(stores.leader()!) - term, campaigns], [1, 0])
})

t.test('a paused follower reads its input before its election timer expires', async t => {
  // The follower pauses at every phase of its timer, while the leader's heartbeats are delayed by almost a timeout.
  for (let silentMs = 0; silentMs <= 900; silentMs += rounds(300, 50)) {
    const stores = new Stores(3, {}, 1 + silentMs)
    let campaigns = 0
    stores.onSend = ({ message }) => {
      if (message.type === MessageType.PreVote) campaigns++
    }
    stores.mustPut('k', 'v')
    stores.cut.add('1>2')
    stores.world.runFor(silentMs)
    stores.cut.clear()
    const resumeAtMs = stores.world.nowMs + 20_000
    delayEventLoop(stores, 2, dueMs => Math.max(dueMs, resumeAtMs))
    stores.world.runFor(22_000)
    t.equal(campaigns, 0)
  }
})
