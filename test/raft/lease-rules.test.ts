// The safety rules of vote guards, promises and leader leases, one at a time. Each of test/injected-bugs/lease-rule-* removes one.
import t from 'tap'
import { Driver } from '../../src/raft/driver.js'
import { message, type MessageFields } from '../../src/raft/message.js'
import { asIndex, asNode, asTerm } from '../../src/raft/numbers.js'
import { endPromise, promise } from '../../src/raft/raft-promise.js'
import { Lease, ReadRounds } from '../../src/raft/read-rounds.js'
import { raftTiming, type TimingSettings } from '../../src/raft/timing.js'
import type { GuardRecord } from '../../src/raft/types.js'
import { VoteGuard } from '../../src/raft/vote-guard.js'
import { TestEnv } from '../world.js'
import { TestNode, type, type NodeOptions } from './node.js'

const usual: TimingSettings = { tickMs: 100, heartbeatTicks: 2, electionTicks: 10, leaseTicks: 7, leaseMs: 500 }
const slow: TimingSettings = { ...usual, electionTicks: 100, leaseTicks: 70, leaseMs: 5_000 }

/** Starts a process on one disk, whose writes take 10 ms. */
class Machine {
  readonly env = new TestEnv()
  #stored: Uint8Array | undefined

  start(settings: TimingSettings): VoteGuard {
    const record: GuardRecord = {
      stored: this.#stored,
      write: (bytes, onDurable) => {
        this.env.setTimer(10, () => {
          this.#stored = bytes
          onDurable()
        })
      },
    }
    const guard = new VoteGuard(this.env, raftTiming(settings), record)
    guard.start(run => run())
    return guard
  }

  /** Starts a process that has a shorter guard than the one before it. */
  downgrade(from = slow): VoteGuard {
    this.start(from)
    this.env.world.runFor(10)
    return this.start(usual)
  }
}

/** Node 1 in term 1, with one entry. It has had no message from node 2, which leads that term. */
const voter = (options: NodeOptions = {}): TestNode =>
  new TestNode(1, { leaseTicks: 7, preVote: true, checkQuorum: true, log: [1], hard: { term: 1 }, ...options })
const request = { leader: asNode(2), term: 1, commit: 0 }
const heartbeat = { type: type.Heartbeat, from: 2, term: 1 }

function promised(): TestNode {
  const node = voter()
  if (!promise(node.raft, request)) throw new Error('the promise was refused')
  return node
}

function grantsVote(node: TestNode, term = node.term + 1): boolean {
  node.step({ type: type.Vote, from: 3, term, logTerm: term, index: 9 })
  return node.take().some(one => one.type === type.VoteResponse && !one.reject)
}

/** The ticks until the node votes for a rival, or Infinity. */
function guardTicks(node: TestNode): number {
  for (let ticks = 0; ticks < 1_000; ticks++) {
    if (grantsVote(node)) return ticks
    node.ticks(1)
  }
  return Infinity
}

// --- the vote guard ---------------------------------------------------------------------------------------------------

t.test("a leader's message keeps a follower from voting, for a rival and for itself", async t => {
  const node = voter()
  node.step(heartbeat)
  node.campaign()
  t.strictSame([node.role, guardTicks(node)], ['follower', 7])
})

t.test('a guarded follower casts no vote in a later term that it has entered already', async t => {
  const node = voter()
  node.step(heartbeat)
  node.step({ type: type.PreVoteResponse, from: 3, term: 2, reject: true })
  t.strictSame([node.term, grantsVote(node, 2)], [2, false])
})

t.test('a leader, which counts itself in its lease, votes for no rival', async t => {
  t.notOk(grantsVote(voter().makeLeader()))
})

t.test('a node that starts keeps a guard, even without a record of one', async t => {
  t.equal(guardTicks(voter({ guardVotesAtStart: true })), 7)
})

t.test('the reported guard allows for a first tick that is short, and for a clock that is 5% fast', async t => {
  const node = voter()
  node.step(heartbeat)
  const shortestMs = ((guardTicks(node) - 1) * usual.tickMs) / 1.05
  t.ok(new Machine().start(usual).reportedMs <= shortestMs)
})

t.test('a follower acknowledges nothing until a restart would keep its guard', async t => {
  const machine = new Machine()
  const node = voter({ voteGuard: machine.start(usual) })
  const responses = (): number[] =>
    [heartbeat, { ...heartbeat, type: type.Append, index: 1, logTerm: 1 }].map(sent => {
      node.step(sent)
      return node.take().length
    })
  t.strictSame(responses(), [0, 0])
  machine.env.world.runFor(10)
  t.strictSame(responses(), [1, 1])
})

t.test("an earlier process's longer guard runs to its end, whatever the node receives", async t => {
  const node = voter({ voteGuard: new Machine().downgrade() })
  node.step(heartbeat)
  promise(node.raft, request)
  endPromise(node.raft, node.raft.ticks.now)
  t.equal(guardTicks(node), slow.leaseTicks)
})

t.test('a shorter guard replaces the record only when the longer one has run out', async t => {
  const ticksAfter = (ms: number): number => {
    const machine = new Machine()
    machine.downgrade()
    machine.env.world.runFor(ms)
    return machine.start(usual).earlierTicksLeft
  }
  t.strictSame([ticksAfter(6_000), ticksAfter(7_000)], [slow.leaseTicks, usual.leaseTicks])
})

t.test('the record of a guard is capped, but covers the longest lease', async t => {
  const endless = { ...usual, electionTicks: 20_000, leaseTicks: 10_000, leaseMs: 900_000 }
  const keptMs = (new Machine().downgrade(endless).earlierTicksLeft - 1) * usual.tickMs
  t.ok(raftTiming(endless).leaseMs <= keptMs / 1.05)
})

t.test('acknowledgements report the guard while the leader has recorded a longer one', async t => {
  const voteGuard = new Machine().downgrade()
  const node = voter({ voteGuard })
  const reported = [5_000, voteGuard.reportedMs].map(recordedMs => {
    node.step({ ...heartbeat, type: type.Append, index: 1, logTerm: 1, rejectHint: 500, vote: recordedMs })
    return node.take()[0]!.rejectHint
  })
  t.strictSame(reported, [voteGuard.reportedMs, 0])
})

// --- promises ---------------------------------------------------------------------------------------------------------

t.test("a promise has no time limit, and its leader's heartbeats do not end it", async t => {
  const node = promised()
  node.step(heartbeat)
  t.strictSame([guardTicks(node), node.role], [Infinity, 'follower'])
})

t.test('a promise ends as the guard of the last contact', async t => {
  const node = promised()
  node.ticks(50)
  endPromise(node.raft, node.raft.ticks.now - 2)
  t.equal(guardTicks(node), 5)
})

t.test('a node that has voted in a later term gives no promise, because that vote may elect a leader', async t => {
  const node = voter()
  t.strictSame([grantsVote(node), promise(node.raft, request)], [true, false])
})

t.test('a pre-candidate that promises gives up its campaign', async t => {
  const node = voter()
  node.campaign()
  node.take()
  t.ok(promise(node.raft, request))
  node.step({ type: type.PreVoteResponse, from: 3, term: 2 })
  t.strictSame([node.role, node.term], ['follower', 1])
})

t.test('a promise goes only to the leader of the term, and commits no entry that the log lacks', async t => {
  t.notOk(promise(promised().raft, { ...request, leader: asNode(3) }))
  t.notOk(promise(voter().raft, { ...request, leader: asNode(1) }))
  t.notOk(promise(voter().raft, { ...request, commit: 2 }))
})

// --- the leader lease -------------------------------------------------------------------------------------------------

/** Node 1, which leads term 1. Node 2 has its first entry. */
class Leader {
  readonly machine = new Machine()
  readonly driver = new Driver(this.machine.env.clock, {
    ...new TestNode(1).options,
    voteGuard: this.machine.start(usual),
  })

  constructor() {
    this.driver.node.campaign()
    for (const response of [type.PreVoteResponse, type.VoteResponse, type.AppendResponse])
      this.receive({ type: response, index: 1 })
  }

  /** Steps a message from node 2, after the node's own responses to itself. */
  receive(fields: MessageFields): void {
    const { node } = this.driver
    for (const { responses } of node.ready().messages)
      for (const one of responses) if (one.from === node.id && one.to === node.id) node.step(one)
    node.step(message({ ...fields, from: 2, to: 1, term: 1 }))
  }
}

t.test('a ReadIndex round renews the lease from its start, however late its responses are', async t => {
  const leader = new Leader()
  const { driver, machine } = leader
  driver.startReadRound()
  const { context } = driver.node.ready().messages.find(one => one.type === type.Heartbeat)!
  machine.env.world.runFor(499)
  leader.receive({ type: type.HeartbeatResponse, context })
  driver.confirm(driver.node.ready().readStates)
  t.ok(driver.leadsAlone(false))
  machine.env.world.runFor(1)
  t.notOk(driver.leadsAlone(false))
})

t.test("a voter's shortest guard caps the lease for the term, because a longer report may be an old one", async t => {
  const leader = new Leader()
  for (const guardMs of [100, 570]) leader.receive({ type: type.HeartbeatResponse, rejectHint: guardMs })
  t.equal(leader.driver.leaseMs, 100)
})

t.test('a cancelled transfer leaves the lease void, because its TimeoutNow may still arrive', async t => {
  const { driver } = new Leader()
  t.ok(driver.leadsAlone(true))
  for (const target of [2, 1]) driver.node.transferLeader(asNode(target))
  t.strictSame([driver.node.leadTransferee, driver.leadsAlone(true)], [0, false])
})

t.test('a lease does not pass to a later term of the same leader', async t => {
  const lease = new Lease()
  lease.renew(asTerm(1), 1_000)
  t.strictSame([lease.isValid(asTerm(1), 1_001, 500), lease.isValid(asTerm(3), 1_001, 500)], [true, false])
})

t.test('a read waits for a round that began after it, and for the index of that round', async t => {
  const rounds = new ReadRounds()
  const ready = (applied: number): number[] => rounds.ready(asIndex(applied)).map(read => read.sinceMs)
  const [first, second] = [1, 2].map(sinceMs => {
    rounds.add({ sinceMs, resume: () => {} })
    return rounds.begin(asTerm(1), sinceMs)
  })
  t.strictSame(ready(9), [])
  rounds.confirmed({ index: asIndex(5), context: first! })
  rounds.confirmed({ index: asIndex(7), context: second! })
  t.strictSame([ready(4), ready(5), ready(7)], [[], [1], [2]])
})
