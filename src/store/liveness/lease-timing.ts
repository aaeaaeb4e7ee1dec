import type { Random } from '../../common/env.js'
import { slackTicksFor } from '../../raft/driver.js'
import { commonTiming } from '../../raft/group-timing.js'
import type { Ticks } from '../../raft/ticks.js'
import type { RaftTiming } from '../../raft/timing.js'

/** What the timers of a pair of stores depend on. */
export interface PairTiming {
  readonly timing: RaftTiming
  readonly ticks: Ticks
  readonly rttMs: () => number
}

/** Identifies a session or an epoch. It has 52 random bits and is never 0, so that no process repeats one of an earlier process. */
export const drawId = (random: Random): number => 1 + random.below(2 ** 26) * 2 ** 26 + random.below(2 ** 26)

/**
 * Whether the other store has been silent for an election timeout. Like Raft's, it is extended for distance, for a store with
 * slower settings, and by a late tick, which runs before the input that arrived during a pause is read.
 */
export function isSilent({ timing, ticks, rttMs }: PairTiming, sinceTick: number, theirElectionMs = Infinity): boolean {
  const theirTicks = Math.min(theirElectionMs, commonTiming.electionMs) / timing.tickMs
  const timeoutTicks = Math.max(timing.electionTicks, theirTicks) + slackTicksFor(rttMs() / timing.tickMs)
  return ticks.now - sinceTick - Math.min(1, ticks.lag) >= timeoutTicks
}

/** The interval of lease heartbeats. It is shortened so that each response arrives a tick before the previous support expires. */
export function intervalTicks({ timing, rttMs }: PairTiming, leaseMs: number): number {
  const intervalMs = Math.min(commonTiming.heartbeatMs, leaseMs - rttMs() - timing.tickMs)
  return Math.max(1, Math.min(timing.heartbeatTicks, Math.floor(intervalMs / timing.tickMs)))
}
