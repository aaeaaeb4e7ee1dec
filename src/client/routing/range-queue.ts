import type { Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { Place } from './route-finder.js'

const requestRangesMax = 4_096
const requestBoundBytesMax = 2 << 20

/** Sorted, disjoint ranges, which are used up from one end. */
export class RangeQueue {
  /** The ranges to read, in scan order. */
  readonly #ranges: KeyRange[]
  #next = 0

  constructor(
    ranges: readonly KeyRange[],
    readonly descending: boolean,
  ) {
    this.#ranges = descending ? [...ranges].reverse() : [...ranges]
  }

  get isEmpty(): boolean {
    return this.#next === this.#ranges.length
  }

  /** The ranges that are left, in key order. */
  get rest(): KeyRange[] {
    const rest = this.#ranges.slice(this.#next)
    return this.descending ? rest.reverse() : rest
  }

  get place(): Place {
    const { start, end } = this.#ranges[this.#next]!
    return { key: this.descending ? end : start, isBefore: this.descending }
  }

  /** The next ranges, cut to the region that holds `place`, and as many as fit into a request. They are in key order. */
  within({ startKey, endKey }: Region, rangesMax = requestRangesMax): KeyRange[] {
    const part: KeyRange[] = []
    for (
      let at = this.#next, bytes = 0;
      at < this.#ranges.length && part.length < rangesMax && bytes < requestBoundBytesMax;
      at++
    ) {
      let { start, end } = this.#ranges[at]!
      if (compareBytes(start, startKey) < 0) start = startKey
      if (endKey.length > 0 && compareBytes(end, endKey) > 0) end = endKey
      if (compareBytes(start, end) >= 0) break
      part.push({ start, end })
      bytes += start.length + end.length
    }
    return this.descending ? part.reverse() : part
  }

  /** Removes the ranges that have been read: all of `part` (a result of `within`), or only what precedes `resume` in scan order. */
  drop(part: readonly KeyRange[], resume?: Uint8Array): void {
    const position = resume ?? (this.descending ? part[0]!.start : part.at(-1)!.end)
    for (; !this.isEmpty; this.#next++) {
      const { start, end } = this.#ranges[this.#next]!
      if (this.descending ? compareBytes(start, position) >= 0 : compareBytes(end, position) <= 0) continue
      if (compareBytes(start, position) < 0 && compareBytes(position, end) < 0) {
        this.#ranges[this.#next] = this.descending ? { start, end: position } : { start: position, end }
      }
      return
    }
  }
}
