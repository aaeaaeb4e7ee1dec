import { compareBytes, emptyBytes } from '../encoding/bytes.js'
import type { PackedKeys } from '../encoding/packed-keys.js'

/** A range of engine keys, [start, end). An empty `end` is unbounded. With `single`, it is only the key `start`. */
export interface KeyRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly single: boolean
  /** For the range of a list of keys: the largest, for error messages. `end` is just after it and is not a valid key. */
  readonly last?: Uint8Array
  /** For the range of a list of keys: returns those keys, which load statistics sample. They may be borrowed. */
  readonly keys?: () => readonly Uint8Array[]
  /** The range is the whole region, whatever its bounds are. */
  readonly isWhole?: true
}

export const wholeRegion: KeyRange = { start: emptyBytes, end: emptyBytes, single: false, isWhole: true }

export const singleKey = (start: Uint8Array): KeyRange => ({ start, end: emptyBytes, single: true })

/** The smallest byte string after this key. It is not a valid encoded key, so use it only as a bound. */
export function afterKey(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  return next
}

export const rangeBetween = (
  smallest: Uint8Array,
  largest: Uint8Array,
  keys: () => readonly Uint8Array[],
): KeyRange => ({ start: smallest, end: afterKey(largest), single: false, last: largest, keys })

/** The range from the smallest key to just after the largest. */
export function rangeOfKeys(keys: readonly Uint8Array[]): KeyRange {
  let smallest = keys[0] ?? emptyBytes
  let largest = smallest
  for (const key of keys) {
    if (compareBytes(key, smallest) < 0) smallest = key
    else if (compareBytes(key, largest) > 0) largest = key
  }
  return smallest === largest ? singleKey(smallest) : rangeBetween(smallest, largest, () => keys)
}

/** Like rangeOfKeys, for packed keys. */
export function rangeOfPackedKeys(keys: PackedKeys): KeyRange {
  const { smallest, largest } = keys.ends()
  return smallest === largest ? singleKey(smallest) : rangeBetween(smallest, largest, () => keys.unpack())
}
