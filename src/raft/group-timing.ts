import { asIndex } from './numbers.js'
import type { Draft } from './message.js'
import type { Progress } from './tracker/progress.js'
import { MessageType, type Message, type NodeId, type Role } from './types.js'
import type { VoteGuard } from './vote-guard.js'

/**
 * The default idle heartbeat interval and election timeout, on which members with different settings meet: a slower
 * leader speeds up to them, and a faster member waits for as long. So a slow leader does not delay its own failover.
 */
export const commonTiming = { heartbeatMs: 500, electionMs: 1_000 } as const
/** A leader's heartbeat interval, as a share of a voter's guard. */
const heartbeatShare = 0.85
/** A follower's vote guard and election timeout, in heartbeat intervals of a slower leader. */
const intervals = { guard: 1.4, election: 2 } as const

/**
 * Keeps a group safe and its leadership stable while its members have different timing settings
 * (docs/design/leases.md). They exchange durations in ms, in fields that Raft does not use in these messages.
 *
 *   heartbeat response, acknowledgement   rejectHint   the follower's vote guard
 *   heartbeat, some appends               rejectHint   the leader's longest heartbeat interval
 *   heartbeat, some appends               vote         the guard that the leader has recorded for this follower
 */
export class GroupTiming {
  /**
   * On a leader: the shortest guard that a voter has reported in this term, which caps the lease. It never grows within
   * a term, because a delayed report may come from before a restart.
   */
  shortestGuardMs = Infinity
  /** On a leader: the longest heartbeat interval that suits all voters. */
  heartbeatTicksMax = Infinity
  /** On a follower: the length of the vote guard. Only the configured length is reported. */
  guardTicks: number
  readonly #guard: VoteGuard
  /** On a follower: whether the leader has recorded a guard that this process keeps. */
  #isGuardKnown = false
  #followerExtraTicks = 0
  #hasSlowerVoter = false
  /** The elections that this node has started since it last knew a leader. */
  #elections = 0

  constructor(guard: VoteGuard) {
    this.#guard = guard
    this.guardTicks = guard.timing.leaseTicks
  }

  /** Call it when the term or the role changes. */
  reset(): void {
    this.shortestGuardMs = Infinity
    this.#isGuardKnown = false
  }

  /** The ticks to add to the election timeout, or to a leader's quorum check, because other members may be slower. */
  extraTicks(role: Role): number {
    if (role === 'follower') return this.#followerExtraTicks
    const { tickMs, electionTicks } = this.#guard.timing
    const most = Math.max(0, Math.ceil(commonTiming.electionMs / tickMs) - electionTicks)
    if (role === 'leader') return this.#hasSlowerVoter ? most : 0
    // A candidate whose timeout is shorter than the voters need to respond would start elections for ever.
    return role === 'candidate' ? Math.min(most, (2 ** (this.#elections - 1) - 1) * electionTicks) : 0
  }

  onCandidate(): void {
    this.#elections++
  }

  // Leaders

  /** Records the guard in a response. Call it before the response can renew the lease. @returns whether to `review` */
  onResponse(from: Progress, { rejectHint: guardMs }: Message): boolean {
    from.awaitsTiming = guardMs !== 0
    if (guardMs === 0 || (from.guardMs !== 0 && from.guardMs <= guardMs)) return false
    from.guardMs = guardMs
    return true
  }

  /** Call it when this node starts to lead, and when the voters or their reports change. */
  review(self: NodeId, members: readonly Progress[]): void {
    const { timing, reportedMs } = this.#guard
    let intervalMs = Infinity
    this.#elections = 0
    this.#hasSlowerVoter = false
    for (const { id, isLearner, guardMs } of members) {
      if (id === self || isLearner) continue
      if (guardMs !== 0) this.shortestGuardMs = Math.min(this.shortestGuardMs, guardMs)
      if (guardMs < reportedMs)
        intervalMs = Math.min(intervalMs, Math.max(commonTiming.heartbeatMs, heartbeatShare * guardMs))
      if (guardMs === 0 || guardMs > reportedMs) this.#hasSlowerVoter = true
    }
    this.heartbeatTicksMax = Math.min(timing.idleHeartbeatTicks, Math.floor(intervalMs / timing.tickMs))
  }

  /** Adds the leader's timing to a heartbeat or an append. */
  announce(sent: Draft, to: Progress): void {
    sent.rejectHint = asIndex(Math.ceil(this.heartbeatTicksMax * this.#guard.timing.tickMs))
    sent.vote = to.guardMs as NodeId
    to.awaitsTiming = false
  }

  // Followers

  /** Call it for each message from the current leader. */
  onLeader({ type, rejectHint: intervalMs, vote: recordedMs }: Message): void {
    this.#elections = 0
    if (intervalMs === 0 && type !== MessageType.Heartbeat) return
    this.#isGuardKnown = recordedMs > 0 && recordedMs <= this.#guard.reportedMs
    const { tickMs, leaseTicks, electionTicks, idleHeartbeatTicks, guardMs } = this.#guard.timing
    const isSlower = intervalMs > Math.ceil(idleHeartbeatTicks * tickMs)
    // The leader shortens an even longer interval as soon as it has this node's report.
    const ticks = isSlower ? Math.min(intervalMs, Math.max(commonTiming.heartbeatMs, guardMs)) / tickMs : 0
    this.guardTicks = Math.max(leaseTicks, Math.ceil(intervals.guard * ticks))
    this.#followerExtraTicks = Math.max(0, Math.ceil(intervals.election * ticks) - electionTicks)
  }

  /**
   * Adds the guard to a response that may renew the leader's lease. Acknowledgements omit it, and so fit into a steady
   * frame, only once the leader has confirmed it: the leader may still rely on a longer guard from before a restart.
   * @returns false if the response must not be sent, because the guard is not durable yet
   */
  report(response: Draft): boolean {
    if (!this.#isGuardKnown) response.rejectHint = asIndex(this.#guard.reportedMs)
    return this.#guard.isDurable
  }
}
