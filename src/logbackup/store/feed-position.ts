/**
 * How far the log has come in one region.
 *
 * A flush reports the position that the region had when the flush began, and PD may publish that as a restorable point. Meanwhile the
 * region's next rows collect in another batch, which a crash loses. If a reported position passed one of those rows, a restore would lack
 * it, and nothing could tell. So this class sees every row and every position, and asserts that this never happens.
 *
 * No client can break these rules. The change stream ends a subscription instead of delivering a commit below its resolved timestamp,
 * and ingested rows are logged at timestamps that the store chooses.
 */
import { assert } from '../../common/assert.js'
import type { Ts } from '../../common/ids.js'
import { tsMax } from '../../common/keys/ts-codec.js'

export class FeedPosition {
  #loggedTs: Ts
  #flushedTs: Ts
  /** The oldest commit timestamp in the batch that is being filled. */
  #unflushedTs = tsMax

  constructor(loggedTs: Ts, flushedTs: Ts) {
    this.#loggedTs = loggedTs
    this.#flushedTs = flushedTs
  }

  /** Every change up to here is in a batch or in the storage. */
  get loggedTs(): Ts {
    return this.#loggedTs
  }
  /** Every change up to here is in the storage. */
  get flushedTs(): Ts {
    return this.#flushedTs
  }

  /** Call it before a row or a range destruction is added to the batch, because adding may start a flush. */
  addRow(commitTs: Ts): void {
    if (commitTs < this.#unflushedTs) this.#unflushedTs = commitTs
  }

  advance(ts: Ts): void {
    assert(ts >= this.#loggedTs, "a region's position in the log never goes back")
    this.#loggedTs = ts
  }

  /** The batch is handed to a flush. @returns the position that holds once the flush has succeeded */
  beginFlush(): Ts {
    this.#unflushedTs = tsMax
    return this.#loggedTs
  }

  /** @param ts  from `beginFlush`. It may equal a row's timestamp, because the rows of an ingest may be logged at the position itself. */
  endFlush(ts: Ts): void {
    assert(ts <= this.#unflushedTs, 'a checkpoint never passes an unflushed row')
    assert(ts >= this.#flushedTs, "a region's checkpoint never goes back")
    this.#flushedTs = ts
  }
}
