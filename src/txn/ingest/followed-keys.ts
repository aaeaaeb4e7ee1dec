/** Compares the keys of an ingest with the ranges of running streams. All functions are pure. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RequestError } from '../../common/errors.js'
import type { Span } from '../../common/files/ingest-history.js'
import { afterKey } from '../../common/keys/key-range.js'
import { RangeIndex } from '../../mvcc/range-index.js'

/** The range of a running stream. It may have passed the commit timestamp of an ingest, and would then never see the rows. */
export interface FollowedRange extends Span {
  readonly by: 'feed' | 'watch'
}

export const refusals: Readonly<Record<FollowedRange['by'], RequestError>> = {
  feed: {
    kind: 'InvalidArgument',
    reason:
      'cannot ingest into a range that a change feed follows, because the feed would miss the rows: ' +
      'first leave the table out of the feed (docs/change-feed.md#imports-and-restores)',
  },
  watch: { kind: 'InvalidArgument', reason: 'cannot ingest into a range that is being watched: stop the watch first' },
}

/** @returns a function that finds one of the ranges that has an engine key */
export function rangeFinder(ranges: readonly FollowedRange[]): (engineKey: Uint8Array) => FollowedRange | undefined {
  const index = new RangeIndex<FollowedRange>()
  for (const range of ranges) index.add(range)
  return engineKey => {
    for (const { items } of index.containing(engineKey)) for (const range of items) return range
    return undefined
  }
}

/** The widest gaps between neighbouring keys, such as those between tables: the ones whose two sides differ earliest. */
export function widestGaps(engineKeys: readonly Uint8Array[], count: number): Span[] {
  const keys = engineKeys.toSorted(compareBytes)
  const gaps: { readonly at: number; readonly shared: number }[] = []
  for (let at = 1; at < keys.length; at++) {
    const shared = keys[at]!.findIndex((byte, place) => byte !== keys[at - 1]![place])
    if (shared >= 0) gaps.push({ at, shared })
  }
  return gaps
    .sort((left, right) => left.shared - right.shared)
    .slice(0, count)
    .map(({ at }) => ({ start: afterKey(keys[at - 1]!), end: keys[at]! }))
}

/** What is left of an ingest's span without these ranges, none of which has its first or its last key. */
export function without(span: Span, ranges: readonly Span[]): Span[] {
  const pieces: Span[] = []
  let { start } = span
  for (const range of ranges.toSorted((left, right) => compareBytes(left.start, right.start))) {
    if (compareBytes(start, range.start) < 0) pieces.push({ start, end: range.start })
    if (compareBytes(start, range.end) < 0) start = range.end
  }
  return [...pieces, { start, end: span.end }]
}
