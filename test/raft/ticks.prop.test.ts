// Raft's timers are tick numbers: whoever has many groups calls tick() when one is due, and nothing is different from calling it each time.
import t from 'tap'
import { message } from '../../src/raft/message.js'
import { RawNode, type Ready } from '../../src/raft/raw-node.js'
import { TickCount } from '../../src/raft/ticks.js'
import type { MemoryStorage } from '../../src/raft/memory-storage.js'
import { fc } from '../fast-check.js'
import { brief, TestNode, type } from './node.js'

const steps = fc.array(
  fc.oneof(
    { weight: 3, arbitrary: fc.integer({ min: 1, max: 40 }).map(ticks => ({ kind: 'ticks' as const, ticks })) },
    {
      weight: 4,
      arbitrary: fc.record({
        kind: fc.constant('message' as const),
        from: fc.constantFrom(2, 3),
        ahead: fc.constantFrom(0, 0, 0, 1),
        index: fc.nat(4),
        commit: fc.nat(3),
        type: fc.constantFrom(
          type.Append,
          type.Heartbeat,
          type.Vote,
          type.PreVote,
          type.HeartbeatResponse,
          type.AppendResponse,
          type.TimeoutNow,
        ),
      }),
    },
    /** Others grant what it asks for. */
    { weight: 3, arbitrary: fc.constant({ kind: 'votes' as const }) },
    {
      weight: 1,
      arbitrary: fc.constantFrom('propose' as const, 'quiet' as const, 'transfer' as const).map(kind => ({ kind })),
    },
  ),
  { maxLength: 40 },
)

/** One voter of three, as a store runs it. */
class Voter {
  readonly ticks = new TickCount()
  readonly node: RawNode
  readonly #storage: MemoryStorage
  calls = 0
  /** All that it has ever sent, with the tick in which it did. */
  readonly said: string[] = []

  constructor(readonly isAskedFirst: boolean) {
    const { storage, options } = new TestNode(1, {
      preVote: true,
      checkQuorum: true,
      electionTicks: 15,
      heartbeatTicks: 2,
      leaseTicks: 7,
    })
    this.#storage = storage
    this.node = new RawNode({ ...options, ticks: this.ticks })
  }

  tick(): void {
    this.ticks.count()
    if (this.isAskedFirst && this.node.dueTick > this.ticks.now) return
    this.calls++
    this.node.tick()
  }

  work(): void {
    while (this.node.hasReady()) {
      const ready: Ready = this.node.ready()
      this.#storage.append(ready.entries)
      if (ready.hardState !== undefined) this.#storage.setHardState(ready.hardState)
      for (const sent of ready.messages) this.said.push(`${this.ticks.now}: ${brief(sent)}`)
      this.node.advance()
    }
    this.said.push(`${this.ticks.now}: ${this.node.role} ${this.node.term}, guarded for ${this.node.guardTicksLeft}`)
  }
}

t.test(
  'a node that is called only when something is due does the same in the same ticks as one that is called in each',
  async t => {
    const seen = { calls: 0, spared: 0, led: 0 }
    await fc.assert(
      fc.property(steps, all => {
        const voters = [new Voter(false), new Voter(true)] as const
        for (const step of all) {
          for (const voter of voters) {
            const { node } = voter
            if (step.kind === 'ticks') for (let i = 0; i < step.ticks; i++) (voter.tick(), voter.work())
            else if (step.kind === 'message') {
              const { from, ahead, index, commit } = step
              node.receive(message({ type: step.type, from, to: 1, term: node.term + ahead, index, commit }))
            } else if (step.kind === 'votes') {
              const isPre = node.role === 'preCandidate'
              node.receive(
                message({
                  type: isPre ? type.PreVoteResponse : type.VoteResponse,
                  from: 2,
                  to: 1,
                  term: node.term + (isPre ? 1 : 0),
                }),
              )
            } else if (step.kind === 'propose') node.propose(new Uint8Array(3))
            else if (step.kind === 'quiet') node.setHeartbeatTicks(5)
            else node.transferLeader(3 as never)
            voter.work()
          }
        }
        const [each, due] = voters
        seen.calls += due.calls
        seen.spared += each.calls - due.calls
        if (due.said.some(text => text.includes('leader'))) seen.led++
        return each.said.join('\n') === due.said.join('\n')
      }),
      { numRuns: 2_000 },
    )
    t.ok(
      seen.spared > 2 * seen.calls && seen.led > 50,
      `${seen.calls} calls, ${seen.spared} spared; ${seen.led} times it led`,
    )
  },
)
