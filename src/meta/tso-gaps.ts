/**
 * A TSO gap is a stretch of time in which the whole cluster was down, so that this history has no timestamp from it. After an ordinary
 * restart nobody else has one either. But if the cluster was started from a copy of its folders, the original ran on in that time, and
 * a position in the gap belongs to the history that was abandoned. All functions are pure.
 */
import { physicalOf, type Ts } from '../common/ids.js'
import type { HistoryStart } from './histories.js'

/** The physical parts from `fromMs` up to, but excluding, `toMs`. */
export interface TsoGap {
  readonly fromMs: number
  readonly toMs: number
}

/** What PD tells the stores about starts from a copy of the folders, and about restores. */
export interface Rewinds {
  /** Those that may have happened. */
  readonly tsoGaps: readonly TsoGap[]
  /** One is known to have happened, and no feed or watch may continue from before this time; 0 if none is. */
  readonly rewoundMs: number
  /** The last restore of an engine key's keyspace. */
  readonly restoreOf?: (key: Uint8Array) => HistoryStart
}

const tsoGapsMax = 256

/** Messages and records list the bounds: from, to, from, to … */
export const boundsOfGaps = (gaps: readonly TsoGap[]): number[] => gaps.flatMap(({ fromMs, toMs }) => [fromMs, toMs])

export const gapsOfBounds = (bounds: readonly number[] = []): TsoGap[] =>
  bounds.flatMap((toMs, at) => (at % 2 === 1 ? { fromMs: bounds[at - 1]!, toMs } : []))

export const gapAt = (gaps: readonly TsoGap[], ts: Ts): TsoGap | undefined =>
  gaps.find(({ fromMs, toMs }) => fromMs <= physicalOf(ts) && physicalOf(ts) < toMs)

/** Sorts the gaps and joins those that overlap. Beyond the limit the oldest become one, which also covers the times between them. */
export function joinedGaps(gaps: readonly TsoGap[]): TsoGap[] {
  const joined: TsoGap[] = []
  for (const gap of gaps.toSorted((left, right) => left.fromMs - right.fromMs)) {
    const last = joined.at(-1)
    if (last === undefined || last.toMs < gap.fromMs) joined.push(gap)
    else joined[joined.length - 1] = { fromMs: last.fromMs, toMs: Math.max(last.toMs, gap.toMs) }
  }
  const excess = joined.length - tsoGapsMax
  return excess <= 0 ? joined : [{ fromMs: joined[0]!.fromMs, toMs: joined[excess]!.toMs }, ...joined.slice(excess + 1)]
}
