// An election ends however long a sync takes, and whichever members have the slow disks.
import t from 'tap'
import { logIndex } from '../../src/common/ids.js'
import { Driver } from '../../src/raft/driver.js'
import { MemoryStorage } from '../../src/raft/memory-storage.js'
import { localAppendThread, localApplyThread } from '../../src/raft/message.js'
import { asNode } from '../../src/raft/numbers.js'
import { raftTiming } from '../../src/raft/timing.js'
import type { Message } from '../../src/raft/types.js'
import { VoteGuard } from '../../src/raft/vote-guard.js'
import { rounds } from '../long.js'
import { seed } from '../seed.js'
import { TestEnv, World } from '../world.js'
import { confState, hardState, snapshotAt } from './node.js'

const timing = raftTiming({ tickMs: 100, heartbeatTicks: 2, electionTicks: 10, leaseTicks: 7, leaseMs: 500 })

/** A voter whose disk runs one sync at a time. The appends that wait for it share the next. */
class Member {
  readonly driver: Driver
  readonly env: TestEnv
  syncMs = (): number => 1
  readonly #storage = new MemoryStorage()
  readonly #group: readonly Member[]
  #waiting: Message[] = []
  #isSyncing = false

  constructor(world: World, id: number, size: number, group: readonly Member[]) {
    this.env = new TestEnv(world)
    this.#group = group
    const voters = Array.from({ length: size }, (_, at) => at + 1)
    this.#storage.applySnapshot(snapshotAt(1, 1, confState(voters)))
    this.#storage.setHardState(hardState(1, 0, 1))
    const voteGuard = new VoteGuard(this.env, timing, { stored: undefined, write: (_, done) => done() })
    voteGuard.start(run => run())
    this.driver = new Driver(this.env.clock, {
      id: asNode(id),
      storage: this.#storage,
      applied: logIndex(1),
      maxSizePerMessage: 1 << 20,
      maxCommittedSizePerReady: 0,
      maxUncommittedEntriesSize: 0,
      maxInflightMessages: 256,
      maxInflightBytes: 0,
      random: this.env.random,
      voteGuard,
      guardVotesAtStart: true,
    })
    this.#tickAfter(world.below(timing.tickMs))
  }

  /** Whether it leads, and has committed an entry of its term. */
  get isEstablished(): boolean {
    const { node } = this.driver
    return !this.env.isDead && node.role === 'leader' && node.termAt(node.committed) === node.term
  }

  #tickAfter(ms: number): void {
    this.env.setTimer(ms, () => {
      this.driver.tick()
      this.work()
      this.#tickAfter(timing.tickMs)
    })
  }

  work(): void {
    const { node } = this.driver
    while (node.hasReady()) {
      const { messages, mustSync } = node.ready()
      for (const message of messages) {
        if (message.to === localAppendThread && (mustSync || this.#isSyncing)) this.#append(message)
        else if (message.to === localAppendThread || message.to === localApplyThread) this.#deliver(message.responses)
        else this.#deliver([message])
      }
    }
  }

  #deliver(messages: readonly Message[]): void {
    for (const message of messages) {
      const to = this.#group[message.to - 1]!
      to.env.setTimer(to === this ? 0 : 1, () => {
        to.driver.node.step(message)
        to.work()
      })
    }
  }

  #append(work: Message): void {
    this.#storage.append(work.entries)
    this.#waiting.push(...work.responses)
    if (!this.#isSyncing) this.#sync()
  }

  #sync(): void {
    const responses = this.#waiting
    this.#waiting = []
    this.#isSyncing = true
    this.env.setTimer(this.syncMs(), () => {
      this.#isSyncing = false
      this.#deliver(responses)
      if (this.#waiting.length > 0) this.#sync()
    })
  }
}

const busyTransfer = 'a transfer with an entry in flight'
const causes: Record<string, (leader: Member, others: readonly Member[]) => void> = {
  'a transfer': (leader, [target]) => {
    leader.driver.node.transferLeader(target!.driver.node.id)
    leader.work()
  },
  "the leader's death": (leader, others) => {
    leader.env.isDead = true
    for (const { driver, env } of others) driver.campaignEarly(env.random.below(3))
  },
  "the leader's silence": leader => {
    leader.env.isDead = true
  },
}

/** @param syncs  the range of each member's syncs @returns the time until a new leader is established */
function elect(cause: string, syncs: readonly (readonly [number, number])[], round: number, limitMs: number): number {
  const world = new World(seed + round)
  const group: Member[] = []
  for (const at of syncs.keys()) group.push(new Member(world, at + 1, syncs.length, group))
  const leaderAfter = (term: number): Member | undefined => {
    const find = (): Member | undefined => group.find(one => one.isEstablished && one.driver.node.term > term)
    for (const untilMs = world.nowMs + limitMs; find() === undefined && world.nowMs < untilMs;) world.runFor(50)
    return find()
  }
  const leader = cause in causes || cause === busyTransfer ? leaderAfter(0)! : undefined
  if (leader !== undefined) world.runFor(500)
  for (const [at, [leastMs, mostMs]] of syncs.entries())
    group[at]!.syncMs = () => leastMs + world.below(mostMs - leastMs + 1)
  const sinceMs = world.nowMs
  const others = group.filter(one => one !== leader)
  const term = leader?.driver.node.term ?? 0
  if (leader === undefined) for (const { driver, env } of group) driver.campaignEarly(env.random.below(5))
  else if (cause !== busyTransfer) causes[cause]!(leader, others)
  else if (leader.driver.node.propose(Uint8Array.of(1)) === 'ok') causes['a transfer']!(leader, others)
  return leaderAfter(term) === undefined ? Infinity : world.nowMs - sinceMs
}

const all = (count: number, leastMs: number, mostMs = leastMs): [number, number][] =>
  Array.from({ length: count }, () => [leastMs, mostMs])

const disks: Record<string, readonly (readonly [number, number])[]> = {
  'syncs of 0.9 to 1.2 s': all(3, 900, 1_200),
  'syncs of 1.3 to 3.9 s': all(3, 1_300, 3_900),
  'five voters with syncs of 1.3 to 3.9 s': all(5, 1_300, 3_900),
  'syncs of 5 s': all(3, 5_000),
  'syncs of 30 to 40 s': all(3, 30_000, 40_000),
  'one fast disk and two of 8 s': [...all(1, 1), ...all(2, 8_000)],
  'syncs of 1 ms, 3 s and 12 s': [...all(1, 1), ...all(1, 3_000), ...all(1, 12_000)],
}

for (const cause of [...Object.keys(causes), 'a cold start']) {
  const longestMs = (syncs: (typeof disks)[string], limitMs: number): number =>
    Math.max(...Array.from({ length: rounds(10, 300) }, (_, round) => elect(cause, syncs, round, limitMs)))

  t.test(`the election after ${cause} ends within ten syncs and 10 s`, async t => {
    for (const [name, syncs] of Object.entries(disks)) {
      const limitMs = 10 * Math.max(...syncs.flat()) + 10_000
      const ms = longestMs(syncs, limitMs)
      t.ok(ms <= limitMs, `${name}: ${ms} ms`)
    }
  })
}

t.test('a transfer waits for entries that are being synced', async t => {
  for (const syncMs of [1_500, 5_000]) {
    const ms = elect(busyTransfer, all(3, syncMs), 0, 10 * syncMs)
    t.ok(ms <= 5 * syncMs, `syncs of ${syncMs} ms: ${ms} ms`)
  }
})

t.test('on fast disks, a failover takes little more than the vote guard', async t => {
  const times = Array.from({ length: 21 }, (_, round) => elect("the leader's death", all(3, 1, 3), round, 10_000))
  const medianMs = times.sort((left, right) => left - right)[10]!
  t.ok(medianMs <= 900, `${medianMs} ms`)
})
