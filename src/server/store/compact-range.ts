import { isBeforeEnd } from '../../common/keys/key-range.js'
import { err, ok } from '../../common/result.js'
import { Cf, type Engine } from '../../engine/api.js'
import type { RpcHandler } from '../../transport/api.js'

/** Serves `karst ctl compact`. */
export const compactRange =
  (engine: Engine): RpcHandler<'CompactRange'> =>
  ({ start, end, isPoll }, respond) => {
    if (!isBeforeEnd(start, end)) return respond(err({ kind: 'InvalidArgument', reason: 'the range is empty' }))
    // Read the failure count before compacting, so that the caller sees every failure of its own compactions as an increase.
    const { diskBytes, rangeCompactions: { pending, failed } = { pending: 0, failed: 0 } } = engine.stats()
    const families = isPoll ? [] : [Cf.Write, Cf.Default, Cf.Lock]
    if (families.every(cf => engine.compact(cf, start, end)))
      respond(ok({ pending: pending + families.length, failed, diskBytes }))
    else
      respond(
        err({ kind: 'ServerIsBusy', reason: 'its queue of compactions is full; try again later', backoffMs: 1_000 }),
      )
  }
