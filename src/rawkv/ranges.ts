import { compareBytes } from '../common/encoding/bytes.js'
import type { Region } from '../common/cluster/region.js'
import { engineKeyOf, spaceEnd } from './codec.js'

/** The engine key of a validated range's end. An empty `end` means the end of the keyspace, so the result is never empty. */
export function rangeEnd(start: Uint8Array, end: Uint8Array): Uint8Array {
  return engineKeyOf(end.length > 0 ? end : spaceEnd(start)!)
}

/** Clips a range's end to the region. @param end must not be empty */
export function clipEnd(end: Uint8Array, region: Region): Uint8Array {
  return region.endKey.length > 0 && compareBytes(region.endKey, end) < 0 ? region.endKey : end
}
