import { toHex } from '../common/encoding/bytes.js'
import type { RequestRange } from '../common/keys/request-range.js'
import { ok } from '../common/result.js'
import { knob, knobValue, type Knobs } from '../common/knobs.js'
import type { RegionView } from '../store/api.js'
import type { WriteEnds } from './term-write.js'

type Done = WriteEnds['done']

interface Delete {
  /** The region's applied index before the delete was proposed. */
  readonly afterIndex: number
  /** The requests that share the delete; undefined once it is applied. */
  waiters: Done[] | undefined
}

const recentDeletes = knob('txn.repeated-deletes.deletes', { usual: 1_024, least: 0 })

/**
 * TiKV's clients send UnsafeDestroyRange to every store, and here each of them deletes in all regions. A region's leader writes one Raft
 * entry for all those requests.
 */
export class RepeatedDeletes {
  /** The recent deletes, oldest first. */
  readonly #deletes = new Map<string, Delete>()
  readonly #deletesMax: number

  constructor(knobs?: Knobs) {
    this.#deletesMax = knobValue(recentDeletes, knobs)
  }

  /**
   * Deduplicates range deletes. A request joins an identical delete that is not applied yet, because every acknowledged write precedes that
   * one in the log. No new delete is needed either if the identical one is the only entry applied since its proposal.
   * @returns the callback for the result of a new delete; undefined if none is needed
   */
  share({ region, term, visibleIndex }: RegionView, { start, end }: RequestRange, done: Done): Done | undefined {
    const name = [region.regionId, term, toHex(start), toHex(end)].join()
    const known = this.#deletes.get(name)
    if (known?.waiters !== undefined) return void known.waiters.push(done)
    if (known?.afterIndex === visibleIndex - 1) return void done(ok({}))
    const waiters = [done]
    const own: Delete = { afterIndex: visibleIndex, waiters }
    this.#deletes.delete(name)
    if (this.#deletes.set(name, own).size > this.#deletesMax) this.#deletes.delete(this.#deletes.keys().next().value!)
    return result => {
      own.waiters = undefined
      if (!result.ok && this.#deletes.get(name) === own) this.#deletes.delete(name)
      for (const waiter of waiters) waiter(result)
    }
  }
}
