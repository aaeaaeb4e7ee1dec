import { compareBytes, emptyBytes } from '../encoding/bytes.js'
import type { PackedKeys } from '../encoding/packed-keys.js'
import { afterKey, type KeyRange } from './key-range.js'

/** The engine keys that a request touches. */
export interface RequestRange extends KeyRange {
  /** The request touches only the key `start`, and `end` has no meaning. */
  readonly single: boolean
  /** For the range of a list of keys: the largest, for error messages. `end` is just after it and is not a valid key. */
  readonly last?: Uint8Array
  /** For the range of a list of keys: returns those keys, which load statistics sample. They may be borrowed. */
  readonly keys?: () => readonly Uint8Array[]
  /** The range is the whole region, whatever its bounds are. */
  readonly isWhole?: true
}

export const wholeRegion: RequestRange = { start: emptyBytes, end: emptyBytes, single: false, isWhole: true }

export const singleKey = (start: Uint8Array): RequestRange => ({ start, end: emptyBytes, single: true })

export const rangeBetween = (
  smallest: Uint8Array,
  largest: Uint8Array,
  keys: () => readonly Uint8Array[],
): RequestRange => ({ start: smallest, end: afterKey(largest), single: false, last: largest, keys })

/** The range from the smallest key to just after the largest. */
export function rangeOfKeys(keys: readonly Uint8Array[]): RequestRange {
  let smallest = keys[0] ?? emptyBytes
  let largest = smallest
  for (const key of keys) {
    if (compareBytes(key, smallest) < 0) smallest = key
    else if (compareBytes(key, largest) > 0) largest = key
  }
  return smallest === largest ? singleKey(smallest) : rangeBetween(smallest, largest, () => keys)
}

/** Like rangeOfKeys, for packed keys. */
export function rangeOfPackedKeys(keys: PackedKeys): RequestRange {
  const { smallest, largest } = keys.ends()
  return smallest === largest ? singleKey(smallest) : rangeBetween(smallest, largest, () => keys.unpack())
}
