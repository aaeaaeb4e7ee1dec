import type { Random } from '../../../common/env.js'
import { slackTicksFor } from '../../../raft/driver.js'
import { commonTiming } from '../../../raft/group-timing.js'
import type { Ticks } from '../../../raft/ticks.js'
import type { RaftTiming } from '../../../raft/timing.js'

/** What the timers of a pair of stores depend on. */
export interface PairTiming {
  readonly timing: RaftTiming
  readonly ticks: Ticks
  readonly rttMs: () => number
}

/** Identifies a session or an epoch. It has 52 random bits and is never 0, so that no process repeats one of an earlier process. */
export const drawId = (random: Random): number => 1 + random.below(2 ** 26) * 2 ** 26 + random.below(2 ** 26)

/** How long the other store has been silent. A late tick does not count: it runs before the input that arrived during a pause is read. */
export const silentTicks = ({ ticks }: PairTiming, sinceTick: number): number =>
  ticks.now - sinceTick - Math.min(1, ticks.lag)

/** The election timeout of a pair. Like Raft's, it is extended for distance, and for a store with slower settings. */
export function timeoutTicks({ timing, rttMs }: PairTiming, theirElectionMs = Infinity): number {
  const theirTicks = Math.min(theirElectionMs, commonTiming.electionMs) / timing.tickMs
  return Math.max(timing.electionTicks, theirTicks) + slackTicksFor(rttMs() / timing.tickMs)
}

/** The interval of lease heartbeats. It is shortened so that each response arrives a tick before the previous support expires. */
export function intervalTicks({ timing, rttMs }: PairTiming, leaseMs: number): number {
  const intervalMs = Math.min(commonTiming.heartbeatMs, leaseMs - rttMs() - timing.tickMs)
  return Math.max(1, Math.min(timing.heartbeatTicks, Math.floor(intervalMs / timing.tickMs)))
}
