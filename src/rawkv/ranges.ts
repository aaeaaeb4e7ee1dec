import { engineKeyOf, spaceEnd } from './codec.js'

/** The engine key of a validated range's end. An empty `end` means the end of the keyspace, so the result is never empty. */
export function rangeEnd(start: Uint8Array, end: Uint8Array): Uint8Array {
  return engineKeyOf(end.length > 0 ? end : spaceEnd(start)!)
}
