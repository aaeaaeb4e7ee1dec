import { KarstError } from '../../client/errors.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { refuse, Refused } from './region-errors.js'
import { withRefusals, inText, type StoreCalls } from './store-calls.js'
import { boundOf, checkTxnKeys, deleteEndOf } from '../keys/txn-keys.js'

/** Deletes a range of engine keys in the whole cluster, whichever stores lead its regions. Rejects with KarstError. */
export type DestroyRange = (start: Uint8Array, end: Uint8Array) => Promise<void>

type Deletes = Pick<UnaryCalls<TikvService>, 'KvDeleteRange' | 'UnsafeDestroyRange'>

/** The commands that delete every version of every key in a range, without reading them. */
export const rangeDeletes = (calls: StoreCalls, destroyRange: DestroyRange): Deletes => ({
  KvDeleteRange: withRefusals(inText, async ({ context: clientContext, startKey, endKey, notifyOnly }, caller) => {
    checkTxnKeys(clientContext, [startKey])
    const context = calls.contextOf(clientContext)
    const end = boundOf(deleteEndOf(startKey, endKey))
    try {
      if (!notifyOnly)
        await calls.send('KvDeleteRange', { context, start: boundOf(startKey), end, isUnsafe: true }, caller)
    } catch (error) {
      // The request may be repeated. Every client does so after a region error, and none takes that for a failure of the store.
      const isUndetermined = error instanceof Refused && error.refusal.kind === 'Undetermined'
      throw isUndetermined ? new Refused({ kind: 'StaleCommand' }) : error
    }
    return {}
  }),
  /**
   * A TiKV store destroys only its own data, so clients ask every store. In karst, a region's replicas must stay identical: any
   * store that is asked deletes the range everywhere, and each region's leader writes one entry for the requests of all stores.
   */
  UnsafeDestroyRange: withRefusals(inText, async ({ startKey, endKey }) => {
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
