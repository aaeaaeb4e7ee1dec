/** Compares the keys of an ingest with the ranges of running streams. All functions are pure. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RequestError } from '../../common/errors.js'
import { type KeyRange, afterKey } from '../../common/keys/key-range.js'
import { sharedBytes } from '../../meta/files/ingest-history.js'
import { RangeIndex } from '../../mvcc/range-index.js'

/** The range of a running stream. It may have passed the commit timestamp of an ingest, and would then never see the rows. */
export interface FollowedRange extends KeyRange {
  readonly by: 'feed' | 'watch'
}

export const refusals: Readonly<Record<FollowedRange['by'], RequestError>> = {
  feed: {
    kind: 'InvalidArgument',
    reason:
      'cannot ingest into a range that a change feed follows, because the feed would miss the rows: ' +
      'first leave the table out of the feed (docs/tidb/change-feed.md#imports-and-restores)',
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

/** A run of keys, with both bounds included. */
interface KeyRun {
  readonly first: Uint8Array
  last: Uint8Array
}

const runsMax = 1_024

/**
 * Finds the widest gaps between keys, such as those between tables: the ones whose two sides differ earliest. The keys may come in any
 * order and number. It keeps runs that cover them all, and closes all other gaps whenever it has `runsMax` runs.
 */
export class WidestGaps {
  #runs: KeyRun[] = []

  constructor(readonly count: number) {}

  add(engineKey: Uint8Array): void {
    if (this.#runs.push({ first: engineKey, last: engineKey }) >= runsMax) this.#join()
  }

  /** The widest comes first, because a record may have no room for all. */
  spans(): KeyRange[] {
    this.#join()
    return this.#runs
      .slice(1)
      .map(({ first }, at) => ({ start: afterKey(this.#runs[at]!.last), end: first }))
      .sort((left, right) => sharedBytes(left.start, left.end) - sharedBytes(right.start, right.end))
  }

  #join(): void {
    const apart = joinedRuns(
      this.#runs.sort((left, right) => compareBytes(left.first, right.first)),
      (before, run) => compareBytes(before.last, run.first) < 0,
    )
    const afterWidest = new Set(
      apart
        .slice(1)
        .map((run, at) => ({ run, shared: sharedBytes(apart[at]!.last, run.first) }))
        .sort((left, right) => left.shared - right.shared)
        .slice(0, this.count)
        .map(({ run }) => run),
    )
    this.#runs = joinedRuns(apart, (_before, run) => afterWidest.has(run))
  }
}

/** Joins each of the sorted runs to the one before it, unless it is to stay apart. */
function joinedRuns(runs: readonly KeyRun[], isApart: (before: KeyRun, run: KeyRun) => boolean): KeyRun[] {
  const joined: KeyRun[] = []
  for (const run of runs) {
    const before = joined.at(-1)
    if (before === undefined || isApart(before, run)) joined.push(run)
    else if (compareBytes(before.last, run.last) < 0) before.last = run.last
  }
  return joined
}

/** What is left of an ingest's span without these ranges, none of which has its first or its last key. */
export function without(span: KeyRange, ranges: readonly KeyRange[]): KeyRange[] {
  const pieces: KeyRange[] = []
  let { start } = span
  for (const range of ranges.toSorted((left, right) => compareBytes(left.start, right.start))) {
    if (compareBytes(start, range.start) < 0) pieces.push({ start, end: range.start })
    if (compareBytes(start, range.end) < 0) start = range.end
  }
  return [...pieces, { start, end: span.end }]
}
