import { KarstError } from '../../client/errors.js'
import { compareBytes } from '../../common/bytes.js'
import type { TikvService } from '../generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { refuse } from './region-errors.js'
import { answered, inText } from './store-calls.js'
import type { StoreCalls } from './store-calls.js'
import { boundOf, checkTxnKeys, deleteEndOf } from './txn-keys.js'

/** In the whole cluster, whoever leads there; engine keys. Rejects with KarstError. */
export type DestroyRange = (start: Uint8Array, end: Uint8Array) => Promise<void>

type Deletes = Pick<UnaryCalls<TikvService>, 'KvDeleteRange' | 'UnsafeDestroyRange'>

/** All that stands in a range, with all versions, and without a look at it. */
export const rangeDeletes = (calls: StoreCalls, destroyRange: DestroyRange): Deletes => ({
  KvDeleteRange: answered(inText, async ({ context: asked, startKey, endKey, notifyOnly }, caller) => {
    checkTxnKeys(asked, [startKey])
    const context = calls.contextOf(asked)
    const end = boundOf(deleteEndOf(startKey, endKey))
    if (!notifyOnly) await calls.ask('KvDeleteRange', { context, start: boundOf(startKey), end }, caller)
    return {}
  }),
  /**
   * A store of TiKV destroys what it has itself, so clients ask every one. Here the replicas of a region stay alike: whichever store is
   * asked deletes everywhere, and each region's leader writes one entry for the requests of all stores.
   */
  UnsafeDestroyRange: answered(inText, async ({ startKey, endKey }) => {
    if (startKey.length === 0 || endKey.length === 0) refuse('both bounds are needed')
    if (compareBytes(startKey, endKey) > 0) refuse('start_key is above end_key: swap them')
    try {
      await destroyRange(boundOf(startKey), boundOf(endKey))
      return {}
    } catch (error) {
      if (error instanceof KarstError) return { error: error.message }
      throw error
    }
  }),
})
