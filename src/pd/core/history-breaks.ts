/**
 * PD's record of the breaks in the cluster's history (docs/design/recovery.md#breaks-in-the-history). It is kept among the run-time
 * settings, where no client of the etcd store can delete it.
 */
import { composeTs } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { historyStartOf } from '../../meta/histories.js'
import type { Registry } from '../../meta/registry.js'
import { boundsOfGaps, gapsOfBounds, joinedGaps, type TsoGap } from '../../meta/tso-gaps.js'
import type { Responses } from '../../wire/messages.js'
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

interface Recorded {
  readonly registry: Registry
  readonly scheduling: { readonly tuning: Pick<Tuning, 'settings'> }
}

/** The present history of a keyspace: the one that its last restore or the last declared rewind has begun. */
export function historyOf({ registry, scheduling }: Recorded, keyspace: number): Responses['GetHistory'] {
  const { rewoundMs = 0, recoveredMs } = historyBreaksOf(scheduling.tuning)
  const restore = historyStartOf(registry, keyspace)
  const rewoundTs = composeTs(rewoundMs, 0)
  const start = rewoundTs > restore.beganTs ? { beganTs: rewoundTs, pointTs: tsZero } : restore
  return { ...start, tokensFromTs: laterTs(start.beganTs, composeTs(recoveredMs, 0)) }
}

/** A number that changes whenever `historyOf` does for any keyspace. It is sent with every batch of timestamps. */
export function historyMarkOf({ registry, scheduling }: Recorded): number {
  const { rewoundMs = 0, recoveredMs = 0 } = scheduling.tuning.settings
  return Number(rewoundMs) + Number(recoveredMs) + registry.revisionOf('histories')
}
