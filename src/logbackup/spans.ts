/** Ranges of engine keys with a checkpoint each. An empty end is unbounded. All functions are pure. */
import { compareBytes, emptyBytes, equalBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { type KeyRange, containsKey, isBeforeEnd, overlaps } from '../common/keys/key-range.js'
import { tsMax, tsZero } from '../common/keys/ts-codec.js'
import type { CheckpointSpan } from '../wire/log-backup-messages.js'

const byStart = (left: KeyRange, right: KeyRange): number => compareBytes(left.start, right.start)

/** Whether the spans with a checkpoint of at least `ts` cover the range. @param sorted  by start key */
function covers(sorted: readonly CheckpointSpan[], range: KeyRange, ts: Ts): boolean {
  let reached = range.start
  for (const span of sorted) {
    if (span.ts < ts) continue
    if (compareBytes(span.start, reached) > 0) return false
    if (span.end.length === 0) return true
    if (compareBytes(span.end, reached) > 0) reached = span.end
    if (!isBeforeEnd(reached, range.end)) return true
  }
  return false
}

/** The highest timestamp that some span has reached for every key of the range; 0 if a key is in no span. */
export function coveredTs(spans: readonly CheckpointSpan[], range: KeyRange): Ts {
  const sorted = spans.filter(span => overlaps(span, range)).sort(byStart)
  const candidates = [...new Set(sorted.map(({ ts }) => ts))].sort((left, right) => (left < right ? -1 : 1))
  let low = 0
  let high = candidates.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (covers(sorted, range, candidates[middle]!)) low = middle + 1
    else high = middle
  }
  return candidates[low - 1] ?? tsZero
}

/** Sorts the spans, and joins neighbours with the same checkpoint. */
export function coalesced(spans: readonly CheckpointSpan[]): CheckpointSpan[] {
  const joined: CheckpointSpan[] = []
  for (const span of [...spans].sort(byStart)) {
    const last = joined.at(-1)
    if (last?.ts === span.ts && last.end.length > 0 && equalBytes(last.end, span.start))
      joined[joined.length - 1] = { ...last, end: span.end }
    else joined.push(span)
  }
  return joined
}

/** The keys outside a task's range, which never hold back its checkpoint. */
export const spansOutside = ({ start, end }: KeyRange): CheckpointSpan[] => [
  ...(start.length === 0 ? [] : [{ start: emptyBytes, end: start, ts: tsMax }]),
  ...(end.length === 0 ? [] : [{ start: end, end: emptyBytes, ts: tsMax }]),
]

/** The end of the run of spans above `ts` that begins at `start`; `start` itself if there is none. Unbounded spans do not count. */
export function reachAbove(spans: readonly CheckpointSpan[], start: Uint8Array, ts: Ts): Uint8Array {
  let reached = start
  for (const span of spans.filter(one => one.ts > ts && one.end.length > 0).sort(byStart))
    if (containsKey(span, reached)) reached = span.end
  return reached
}
