import { textKey } from '../common/encoding/bytes.js'
import { type KeyRange, containsKey } from '../common/keys/key-range.js'

/** The items that have the same range. */
export interface RangeGroup<Item> extends KeyRange {
  readonly items: Set<Item>
}

/** All keys of a range start with the common prefix of its bounds. */
function prefixOf({ start, end }: KeyRange): string {
  let length = 0
  while (length < start.length && start[length] === end[length]) length++
  return textKey(start.subarray(0, length))
}

const nameOf = ({ start, end }: KeyRange): string => `${start.length} ${textKey(start)}${textKey(end)}`

/** Finds the ranges that contain a key, and compares only those that share a prefix with it. */
export class RangeIndex<Item extends KeyRange> {
  /** KeyRange groups, indexed by the length of the prefix, the prefix, and the range. */
  readonly #groups = new Map<number, Map<string, Map<string, RangeGroup<Item>>>>()

  add(item: Item): void {
    const prefix = prefixOf(item)
    const byPrefix = entryOf(this.#groups, prefix.length, () => new Map<string, Map<string, RangeGroup<Item>>>())
    const byRange = entryOf(byPrefix, prefix, () => new Map<string, RangeGroup<Item>>())
    entryOf(byRange, nameOf(item), () => ({ start: item.start, end: item.end, items: new Set<Item>() })).items.add(item)
  }

  /** Removes an item, which must be in the index. */
  delete(item: Item): void {
    const prefix = prefixOf(item)
    const name = nameOf(item)
    const byPrefix = this.#groups.get(prefix.length)!
    const byRange = byPrefix.get(prefix)!
    const { items } = byRange.get(name)!
    items.delete(item)
    if (items.size === 0) byRange.delete(name)
    if (byRange.size === 0) byPrefix.delete(prefix)
    if (byPrefix.size === 0) this.#groups.delete(prefix.length)
  }

  *containing(key: Uint8Array): Generator<RangeGroup<Item>, void, undefined> {
    const text = textKey(key)
    for (const [length, byPrefix] of this.#groups) {
      for (const group of byPrefix.get(text.slice(0, length))?.values() ?? []) {
        if (containsKey(group, key)) yield group
      }
    }
  }
}

function entryOf<Key, Value>(map: Map<Key, Value>, key: Key, create: () => Value): Value {
  let value = map.get(key)
  if (value === undefined) map.set(key, (value = create()))
  return value
}
