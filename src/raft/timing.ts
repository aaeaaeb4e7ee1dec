// The timing settings of a process, which all its Raft groups share. They may differ between the members of a group.

/** The timing settings as configured. */
export interface TimingSettings {
  readonly tickMs: number
  readonly heartbeatTicks: number
  readonly electionTicks: number
  /** The length of the vote guard. */
  readonly leaseTicks: number
  /** The longest leader lease. It counts from when the leader sent a message that a quorum acknowledged. */
  readonly leaseMs: number
}

/** The same durations, in the ticks that Raft counts. */
export interface RaftTiming extends TimingSettings {
  /** The number of these ticks in one configured tick. */
  readonly ticksPerConfigured: number
  /** The heartbeat interval of an idle leader. It is still short enough to keep the vote guards active. */
  readonly idleHeartbeatTicks: number
  /** The shortest time for which a vote guard lasts. It omits one tick, because the first may be short. */
  readonly guardMs: number
}

/** The margin for clock drift between two nodes, which is assumed to be below 5 %. */
export const driftShare = 0.95

/** No leader has a longer lease, whatever its settings. */
export const leaseMsMax = 60_000

/** A longer tick is divided, so that a leader can always send heartbeats as often as its followers need them. */
const tickMsMax = 100

export function raftTiming(settings: TimingSettings): RaftTiming {
  const { heartbeatTicks, electionTicks, leaseTicks, leaseMs } = settings
  const parts = Math.ceil(settings.tickMs / tickMsMax)
  const tickMs = settings.tickMs / parts
  return {
    tickMs,
    heartbeatTicks: parts * heartbeatTicks,
    electionTicks: parts * electionTicks,
    leaseTicks: parts * leaseTicks,
    leaseMs: Math.min(leaseMs, leaseMsMax),
    ticksPerConfigured: parts,
    idleHeartbeatTicks: parts * Math.max(heartbeatTicks, leaseTicks - 2),
    guardMs: (parts * leaseTicks - 1) * tickMs,
  }
}
