import { assert } from '../common/assert.js'
import type { Random } from '../common/env.js'
import type { LogIndex } from '../common/ids.js'
import type { HorizonSource } from './horizon.js'
import { isLocalTarget } from './message.js'
import type { Ticks } from './ticks.js'
import type { RaftTrace } from './trace.js'
import type { Entry, NodeId, RaftStorage } from './types.js'
import type { VoteGuard } from './vote-guard.js'

/** `safe`: a quorum confirms the leader for each round of reads (Ongaro §6.4). `leaseBased`: relies on ticks; needs checkQuorum. */
export type ReadOnlyOption = 'safe' | 'leaseBased'

/**
 * Returns the entries for the next append, within both limits.
 * @param loaded  entries that were read in the background. They replace a read of the storage, if they are still the next ones.
 */
export type ReadEntries = (
  bytesMax: number,
  entriesMax: number,
  loaded?: readonly Entry[],
) => readonly Entry[] | 'compacted'

/**
 * Limits the appends to a follower that is catching up: from a probe until it has been sent all committed entries.
 * It is also called for a replicating follower whose next entry has left the log's cache, so that it can read that in the background.
 * @returns the result of `read`; `compacted` to send a snapshot instead; or `paced`, and then it calls `RawNode.resumeAppends` later
 */
export type CatchUpPace = (to: NodeId, isProbe: boolean, read: ReadEntries) => readonly Entry[] | 'compacted' | 'paced'

export interface RaftConfig {
  readonly id: NodeId
  /** A follower campaigns after [electionTicks, 2 · electionTicks) ticks without a leader. Must exceed heartbeatTicks. */
  readonly electionTicks: number
  readonly heartbeatTicks: number
  readonly storage: RaftStorage
  /** The applied index at startup. Entries up to it are not returned for applying again. */
  readonly applied: LogIndex
  readonly preVote: boolean
  readonly checkQuorum: boolean
  readonly readOnly: ReadOnlyOption
  /** Maximum bytes of entries in one Append; 0 means one entry per message. */
  readonly maxSizePerMessage: number
  /** Maximum bytes of committed entries that are returned in a Ready and not yet reported as applied. 0 means maxSizePerMessage. */
  readonly maxCommittedSizePerReady: number
  /** Payload bytes a leader holds above its commit index before it drops proposals. 0 means no limit. */
  readonly maxUncommittedEntriesSize: number
  /** Maximum number of unacknowledged appends to one follower. */
  readonly maxInflightMessages: number
  /** Maximum bytes of unacknowledged appends to one follower. 0 means no limit; otherwise at least maxSizePerMessage. */
  readonly maxInflightBytes: number
  /** Emit storage work as StorageAppend and StorageApply messages. The caller then does not call advance(). */
  readonly asyncStorageWrites: boolean
  readonly disableConfChangeValidation: boolean
  /** A leader that a configuration change removed or demoted becomes a follower at once. */
  readonly stepDownOnRemoval: boolean
  readonly random: Random
  /** A shared tick counter, for a caller that has many groups and calls tick() only when one is due. Default: each tick() counts one. */
  readonly ticks?: Ticks | undefined
  /** Whether a follower forwards proposals to its leader. Default true, as in etcd. The store does its own routing and disables it. */
  readonly forwardProposals?: boolean | undefined
  /** For a caller with many ReadIndex rounds in a tick: only a follower's first heartbeat response of a tick makes the leader resend. */
  readonly resendsOncePerTick?: boolean | undefined
  /**
   * Length of the strict vote guard, at most electionTicks. For this many ticks after a message from a leader, the node refuses
   * (pre-)votes, whatever it did in between. It does not campaign either, because its own vote would also break the leader's
   * lease. A leader whose transfer failed starts a new term, so that it can hold leases again.
   *
   * If unset, etcd's rule applies: the guard needs checkQuorum, lasts electionTicks, and ends when the node forgets its leader.
   */
  readonly leaseTicks?: number
  /** Also refuse votes for leaseTicks after startup, to honour a lease that was granted before a restart. */
  readonly guardVotesAtStart?: boolean | undefined
  /** With leaseTicks: the guard to report to leaders. If set, the group's members may have different timing settings. */
  readonly voteGuard?: VoteGuard
  /** Set if the group's leases also end at a timestamp. */
  readonly horizons?: HorizonSource | undefined
  /**
   * Ticks to add to an election timeout of this length, or to a leader's quorum check and transfer. It is called only once the timeout
   * has expired. It never changes the vote guard.
   */
  readonly extraTicks?: (ticks: number) => number
  readonly catchUp?: CatchUpPace | undefined
  readonly trace?: ((event: RaftTrace) => void) | undefined
}

/** Asserts that the configuration is valid. An invalid one is a programming error. */
export function checkConfig(config: RaftConfig): void {
  assert(!isLocalTarget(config.id), 'raft id is reserved for local storage')
  assert(config.id > 0, 'raft id 0 means nobody')
  assert(config.heartbeatTicks > 0, 'heartbeatTicks must be positive')
  assert(config.electionTicks > config.heartbeatTicks, 'electionTicks must exceed heartbeatTicks')
  assert(config.maxInflightMessages > 0, 'maxInflightMessages must be positive')
  if (config.maxInflightBytes > 0) {
    assert(config.maxInflightBytes >= config.maxSizePerMessage, 'maxInflightBytes must cover one message')
  }
  if (config.readOnly === 'leaseBased') assert(config.checkQuorum, 'lease-based reads need checkQuorum')
  if (config.leaseTicks !== undefined) {
    const { leaseTicks, electionTicks } = config
    assert(leaseTicks > 0 && leaseTicks <= electionTicks, 'leaseTicks must be in [1, electionTicks]')
  }
}
