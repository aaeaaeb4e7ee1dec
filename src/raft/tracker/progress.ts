import { assert } from '../../common/assert.js'
import type { NodeId } from '../types.js'
import { Inflights } from './inflights.js'

/**
 * How the leader replicates to a follower.
 * - probe: one append per heartbeat round, until the logs are known to match.
 * - replicate: appends are pipelined, within the in-flight limits.
 * - snapshot: a snapshot is in flight, and no appends are sent.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export interface ProgressLimits {
  readonly maxInflightMessages: number
  readonly maxInflightBytes: number
}

/**
 * The leader's replication state for one follower.
 *
 *   1 …… match | match+1 …… next-1 | next ……
 *   confirmed  |  in flight        | not yet sent          invariant: match < next
 */
export class Progress {
  readonly id: NodeId
  match = 0
  next: number
  state: ProgressState = 'probe'
  /** In the snapshot state, the index of the snapshot in flight; next = pendingSnapshot + 1. */
  pendingSnapshot = 0
  /** Whether the follower has responded since the last quorum check. Always true for the leader itself. */
  recentActive = false
  /** The stream waits for a heartbeat response or an acknowledgement before the next append. */
  flowPaused = false
  /** In the replicate state: appends are paused by RawNode.withhold. */
  isWithheld = false
  /** Heartbeat responses do not resume the stream. See RawNode.reportStalled. */
  isStalled = false
  isLearner = false
  /** The follower was probed, and has not been sent all committed entries since. */
  isCatchingUp = false
  /** `Config.catchUp` has delayed the last append, and so will call `RawNode.resumeAppends`. */
  awaitsPace = false
  /** The highest commit index sent. It decreases when an append is lost or rejected. */
  sentCommit = 0
  /** The shortest vote guard that the follower has reported in this term; 0 if it has reported none. */
  guardMs = 0
  /** Whether the follower waits for the leader to confirm its report. */
  awaitsTiming = false
  /** With `resendsOncePerTick`: the tick in which a heartbeat response last resumed the stream. */
  resumedTick = -1
  inflights: Inflights

  constructor(id: NodeId, next: number, limits: ProgressLimits) {
    this.id = id
    this.next = next
    this.inflights = new Inflights(limits.maxInflightMessages, limits.maxInflightBytes)
  }

  /** Copies the state for a configuration change, which alters only `isLearner`. The copy shares the in-flight window. */
  copy(limits: ProgressLimits): Progress {
    const copy = new Progress(this.id, this.next, limits)
    copy.match = this.match
    copy.state = this.state
    copy.pendingSnapshot = this.pendingSnapshot
    copy.recentActive = this.recentActive
    copy.flowPaused = this.flowPaused
    copy.isLearner = this.isLearner
    copy.isCatchingUp = this.isCatchingUp
    copy.awaitsPace = this.awaitsPace
    copy.sentCommit = this.sentCommit
    copy.guardMs = this.guardMs
    copy.inflights = this.inflights
    return copy
  }

  /** Resets the state at the start of a term, except for `isLearner`. */
  reset(match: number, next: number): void {
    this.match = match
    this.next = next
    this.state = 'probe'
    this.pendingSnapshot = 0
    this.recentActive = this.isStalled = false
    this.flowPaused = this.isWithheld = this.isCatchingUp = this.awaitsPace = false
    this.sentCommit = this.guardMs = 0
    this.inflights.reset()
  }

  #enter(state: ProgressState): void {
    this.state = state
    this.flowPaused = this.isWithheld = false
    this.pendingSnapshot = 0
    this.inflights.reset()
  }

  /** Probing resumes after the pending snapshot if there is one, otherwise after `match`. */
  becomeProbe(): void {
    const after = this.state === 'snapshot' ? Math.max(this.match, this.pendingSnapshot) : this.match
    this.#enter('probe')
    this.next = after + 1
    this.sentCommit = Math.min(this.sentCommit, after)
  }

  becomeReplicate(): void {
    this.#enter('replicate')
    this.next = this.match + 1
  }

  becomeSnapshot(index: number): void {
    this.#enter('snapshot')
    this.pendingSnapshot = index
    this.next = index + 1
    this.sentCommit = index
  }

  /** An append with `count` entries starting at `next` was sent. */
  sentEntries(count: number, bytes: number): void {
    assert(this.state !== 'snapshot', 'append sent while a snapshot is pending')
    if (this.state === 'probe') {
      if (count > 0) this.flowPaused = true
      return
    }
    if (count > 0) {
      this.next += count
      this.inflights.add(this.next - 1, bytes)
    }
    // With a full window, this append acts as a probe: the next one waits for a response.
    this.flowPaused = this.inflights.full
  }

  /** Whether sending `commit` now could advance the follower's commit index beyond what was already sent. */
  canBumpCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1
  }

  /** Records that the follower acknowledged `index`. @returns false if the acknowledgement is stale */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false
    this.match = index
    this.next = Math.max(this.next, index + 1)
    this.flowPaused = false
    return true
  }

  /**
   * Records that the follower rejected the append after index `rejected`, and suggested to resume after `hint`.
   * @returns false for a late or duplicate rejection; otherwise `next` has decreased
   */
  maybeDecrease(rejected: number, hint: number): boolean {
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false
      this.next = this.match + 1
    } else {
      // Outside the replicate state only one append is in flight, so a rejection of any other is stale.
      if (this.next - 1 !== rejected) return false
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1)
      this.flowPaused = false
    }
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
    return true
  }

  /** Whether new entries are sent at once, without a probe, a snapshot or older entries before them. */
  get isReplicating(): boolean {
    return this.state === 'replicate' && !this.isCatchingUp
  }

  get paused(): boolean {
    return this.state === 'snapshot' || this.flowPaused
  }
}
