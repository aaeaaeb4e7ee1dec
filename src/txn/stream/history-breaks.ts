/**
 * Checks whether a position lies in a history that the cluster has left (docs/design/recovery.md#breaks-in-the-history). Feeds, watches,
 * log backup and exports share these checks. All functions are pure.
 */
import type { KeyRange } from '../../common/keys/key-range.js'
import { gapAt, type Rewinds, type TsoGap } from '../../meta/tso-gaps.js'
import { ingestsIn, isRecovery, type IngestHistory } from '../../meta/files/ingest-history.js'
import { composeTs, physicalOf, type Ts } from '../../common/ids.js'
import { tsNext, tsPrevious } from '../../common/keys/ts-codec.js'
import { firstHistory } from '../../meta/histories.js'
import type { StreamError } from './api.js'

type Gap = StreamError & { readonly kind: 'gap' }

/** Returns undefined until PD has responded to this process. */
export type KnownRewinds = () => Rewinds | undefined

export const justStarted = 'the store has only just started'
const advice = 'read the data again at a new timestamp, and continue from that'

export function recoveryGap(history: IngestHistory, range: KeyRange, position: Ts): Gap | undefined {
  const recovery = ingestsIn(history, range).find(one => isRecovery(one) && one.ingestedTs > position)
  if (recovery === undefined) return undefined
  const reason =
    `an unsafe recovery at ${recovery.ingestedTs} recreated the range after the timestamp ${position}, ` +
    `and may have lost any of its rows: ${advice}`
  return { kind: 'gap', cause: 'recovery', reason }
}

/**
 * Whether a timestamp is the first or the last of its millisecond. PD never issues the first, and the last only at its highest rate.
 *
 * TiCDC computes such checkpoints by adding an interval to a time, for its sync points and when it catches up, and subscribes from them or
 * from one less. After an ordinary restart they pass through the TSO gap, so they are no evidence of an abandoned history. A change feed
 * is never sent one as a resolved timestamp, so that every position from a store can still be checked.
 */
export const isFromClock = (ts: Ts): boolean => physicalOf(tsPrevious(ts)) !== physicalOf(tsNext(ts))

/** After a known rewind, even a position that both histories share proves nothing: it may have been kept in the cluster. */
export function knownRewindGap(rewoundMs: number, position: Ts): Gap | undefined {
  if (physicalOf(position) >= rewoundMs) return undefined
  const reason =
    'this cluster was started from an older copy of its folders, and has lost the changes after that copy. Its new history begins at ' +
    `${composeTs(rewoundMs, 0)}, and a consumer from ${position} may have rows of the old one: discard them, ${advice}`
  return { kind: 'gap', cause: 'rewind', reason }
}

export function rewindGap(gaps: readonly TsoGap[], position: Ts): Gap | undefined {
  if (gapAt(gaps, position) === undefined) return undefined
  const reason =
    `the timestamp ${position} is from a time in which this cluster was down. If the cluster issued it, it has since been ` +
    `started from an older copy of its folders, and has lost the changes after that copy: ${advice}`
  return { kind: 'gap', cause: 'rewind', reason }
}

/** A position from before a restore is of the source, or of what the target held before. Only the restored point itself has these rows. */
export function restoreGap({ restoreOf }: Rewinds, key: Uint8Array, position: Ts): Gap | undefined {
  const { beganTs, pointTs } = restoreOf?.(key) ?? firstHistory
  if (position >= beganTs || position === pointTs) return undefined
  const reason =
    `these keys were restored from a backup, or their keyspace was created again, at ${beganTs}. A consumer from ${position} may ` +
    `have rows of another history: discard them, ${advice}`
  return { kind: 'gap', cause: 'rewind', reason }
}
