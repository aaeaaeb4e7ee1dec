/**
 * PD's record of the breaks in the cluster's history (docs/design/recovery.md#breaks-in-the-history). It is kept among the run-time
 * settings, which earlier releases replicate and ignore. So it needs no new format, and no client of the etcd store can delete it.
 */
import { boundsOfGaps, gapsOfBounds, joinedGaps } from '../../meta/tso-gaps.js'
import type { TsoGap } from '../../meta/tso-gaps.js'
import type { PdCommand } from './commands.js'
import type { Tuning } from './schedule/tuning.js'

export interface HistoryBreaks {
  readonly tsoGaps: readonly TsoGap[]
  /** The time of the last step of an unsafe recovery, or of the last declared rewind; 0 if there was neither. */
  readonly recoveredMs: number
  /** Set once the cluster is known to have been started from a copy: no feed or watch may continue from before this time. */
  readonly rewoundMs?: number | undefined
  /** The time of a rebuild of PD that lost a log backup task; 0 if there was none, or once an operator has acted. */
  readonly logTaskLostMs: number
}

export function historyBreaksOf({ settings }: Pick<Tuning, 'settings'>): HistoryBreaks {
  const { tsoGapsMs, recoveredMs = 0, logTaskLostMs = 0, rewoundMs } = settings
  return {
    tsoGaps: gapsOfBounds(typeof tsoGapsMs === 'object' ? tsoGapsMs.map(Number) : []),
    recoveredMs: Number(recoveredMs),
    logTaskLostMs: Number(logTaskLostMs),
    ...(rewoundMs !== undefined && { rewoundMs: Number(rewoundMs) }),
  }
}

/** The command that replaces the given parts. */
export function recordBreaks({ tsoGaps, recoveredMs, rewoundMs, logTaskLostMs }: Partial<HistoryBreaks>): PdCommand {
  const settings = {
    ...(tsoGaps && { tsoGapsMs: tsoGaps.length === 0 ? null : boundsOfGaps(joinedGaps(tsoGaps)).map(String) }),
    ...(recoveredMs !== undefined && { recoveredMs }),
    ...(rewoundMs !== undefined && { rewoundMs }),
    ...(logTaskLostMs !== undefined && { logTaskLostMs: logTaskLostMs || null }),
  }
  return { kind: 'changeScheduling', change: { kind: 'configure', settings } }
}
