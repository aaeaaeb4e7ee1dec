import { IdSet } from '../quorum/id-set.js'
import { jointCommittedIndex, jointVoteResult, type JointVoters } from '../quorum/joint.js'
import type { AckedIndexes, VoteResult, Votes } from '../quorum/majority.js'
import type { ConfState, NodeId } from '../types.js'
import type { Progress, ProgressLimits } from './progress.js'

/**
 * The members of a group. `learnersNext` are outgoing voters that become learners when the joint configuration ends, because no
 * node may be both voter and learner.
 */
export interface TrackerConfig extends JointVoters {
  readonly learners: IdSet
  readonly learnersNext: IdSet
  /** Whether the leader proposes to leave the joint configuration as soon as it is applied. */
  readonly autoLeave: boolean
}

export const emptyTrackerConfig: TrackerConfig = {
  incoming: IdSet.empty,
  outgoing: IdSet.empty,
  learners: IdSet.empty,
  learnersNext: IdSet.empty,
  autoLeave: false,
}

export const isJoint = (config: TrackerConfig): boolean => config.outgoing.size > 0

/** `voters=(1 2 3)&&(1 2) learners=(4) learners_next=(5) autoleave` */
export function describeTrackerConfig(config: TrackerConfig): string {
  let text = `voters=${config.incoming.describe()}`
  if (config.outgoing.size > 0) text += `&&${config.outgoing.describe()}`
  if (config.learners.size > 0) text += ` learners=${config.learners.describe()}`
  if (config.learnersNext.size > 0) text += ` learners_next=${config.learnersNext.describe()}`
  if (config.autoLeave) text += ' autoleave'
  return text
}

const noVotes: Votes = new Map()

/** The active configuration, one Progress for each of its members, and the votes of the running election. */
export class ProgressTracker implements AckedIndexes {
  readonly limits: ProgressLimits
  config: TrackerConfig = emptyTrackerConfig
  /** The members, sorted by id, so that loops over them have a stable order and allocate nothing. */
  members: readonly Progress[] = []
  votes: Votes = noVotes

  constructor(limits: ProgressLimits) {
    this.limits = limits
  }

  /** Finds a member's Progress by linear search. Groups are small and a store has thousands, so maps would waste memory. */
  get(id: number): Progress | undefined {
    const { members } = this
    for (let at = 0; at < members.length; at++) if (members[at]!.id === id) return members[at]
    return undefined
  }

  /** @param members in any order; owned by the tracker afterwards */
  use(config: TrackerConfig, members: readonly Progress[]): void {
    this.config = config
    this.members = [...members].sort((left, right) => left.id - right.id)
  }

  isVoter(id: number): boolean {
    return this.config.incoming.has(id) || this.config.outgoing.has(id)
  }

  /** The voters of both halves of a joint configuration, ascending, without repetition. */
  voterIds(): readonly NodeId[] {
    if (this.config.outgoing.size === 0) return this.config.incoming.ids
    return IdSet.of([...this.config.incoming.ids, ...this.config.outgoing.ids]).ids
  }

  isSingleton(): boolean {
    return this.config.incoming.size === 1 && this.config.outgoing.size === 0
  }

  confState(): ConfState {
    return {
      voters: this.config.incoming.ids,
      learners: this.config.learners.ids,
      votersOutgoing: this.config.outgoing.ids,
      learnersNext: this.config.learnersNext.ids,
      autoLeave: this.config.autoLeave,
    }
  }

  ackedIndex(id: number): number | undefined {
    return this.get(id)?.match
  }

  /** The highest index that a quorum has. The caller must check that the entry is of the current term before committing it. */
  committed(): number {
    return jointCommittedIndex(this.config, this)
  }

  /** Whether a quorum has responded since the last check. */
  quorumActive(): boolean {
    const active = new Map<number, boolean>()
    for (const { id, isLearner, recentActive } of this.members) if (!isLearner) active.set(id, recentActive)
    return jointVoteResult(this.config, active) === 'won'
  }

  resetVotes(): void {
    this.votes = noVotes
  }

  /** Only a node's first vote counts. */
  recordVote(id: number, granted: boolean): void {
    if (!this.votes.has(id)) this.votes = new Map(this.votes).set(id, granted)
  }

  voteResult(): VoteResult {
    return jointVoteResult(this.config, this.votes)
  }
}
