import type { ServerError } from '../common/errors.js'
import type { KeyError } from '../common/keys/key-error.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { Result } from '../common/result.js'
import type { ReadAt } from '../mvcc/read.js'
import type { RegionView } from '../store/api.js'
import type { RequestContext } from '../wire/messages.js'

export interface RangeRead {
  readonly context: RequestContext
  readonly at: ReadAt
  /** The ranges to read, sorted and disjoint. The caller checks them against the view's region. */
  readonly ranges: readonly KeyRange[]
}

/** The outcomes of a range read. Exactly one callback is called, now or in a later turn. */
export interface RangeReadOutcomes {
  readonly refused: (error: Result<never, ServerError>) => void
  readonly blocked: (errors: readonly KeyError[]) => void
  /** @param at  how to read the view. On a follower it can differ from the request's. */
  readonly seen: (view: RegionView, at: ReadAt) => void
}

/** Range reads, for services that read MVCC records themselves. */
export interface RangeReads {
  /**
   * Does what must precede any transactional read: validates the timestamp, checks the epoch, confirms the lease or obtains a read index,
   * checks the GC safe point, raises `max_ts`, and checks the in-memory locks and the region's destructions.
   */
  openRanges(read: RangeRead, outcomes: RangeReadOutcomes): void
}
