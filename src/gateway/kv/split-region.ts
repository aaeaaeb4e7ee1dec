import type { Region } from '../../common/cluster/region.js'
import type { RequestContext } from '../../wire/messages.js'
import type { Caller } from '../grpc/call.js'
import type { StoreCalls } from './store-calls.js'

/** The most split keys in one request to the store. client-go sends up to 2,048. */
const partKeysMax = 1_024

/** @param keys  engine keys, in order @returns the new regions, in order @throws Refused */
export async function splitInParts(
  calls: StoreCalls,
  first: RequestContext,
  keys: readonly Uint8Array[],
  caller: Caller,
): Promise<readonly Region[]> {
  const regions: Region[] = []
  for (let from = 0; from < keys.length; from += partKeysMax) {
    // The last region keeps the id, and so its leader.
    const rest = regions.pop()
    const context = rest === undefined ? first : { ...first, epoch: rest.epoch }
    regions.push(
      ...(await calls.send('SplitRegion', { context, keys: keys.slice(from, from + partKeysMax) }, caller)).regions,
    )
  }
  return regions
}
