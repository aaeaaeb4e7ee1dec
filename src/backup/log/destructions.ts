import { textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'

export interface Destruction {
  readonly startKey: Uint8Array
  /** Empty: no bound. */
  readonly endKey: Uint8Array
  readonly ts: bigint
}

/** Above every engine key, whose characters are bytes. */
const noEnd = '\u0100'

const keyOfText = (text: string): Uint8Array => Uint8Array.from(text, char => char.charCodeAt(0))

/** When each key was last destroyed in the source, as disjoint ranges. Keys are engine keys as `textKey` returns them. */
export class Destructions {
  /** Ascending. The range from `#bounds[i]` to the next bound was destroyed at `#times[i]`, which is 0 for never. */
  readonly #bounds: readonly string[]
  readonly #times: Ts[]

  constructor(all: readonly Destruction[]) {
    const ranges = all.map(({ startKey, endKey, ts }) => ({
      start: textKey(startKey),
      end: textKey(endKey) || noEnd,
      ts,
    }))
    this.#bounds = [...new Set(['', ...ranges.flatMap(({ start, end }) => [start, end])])].sort()
    this.#times = this.#bounds.map(() => tsZero)
    for (const { start, end, ts } of ranges.sort((left, right) => Number(left.ts - right.ts)))
      this.#times.fill(ts as Ts, this.#indexOf(start), this.#indexOf(end))
  }

  /** The versions of the key below this timestamp were destroyed. */
  timeOf(key: string): Ts {
    return this.#times[this.#indexOf(key)]!
  }

  /** The destroyed parts of a range, with neighbours joined. */
  within(range: KeyRange): KeyRange[] {
    const from = textKey(range.start)
    const to = textKey(range.end)
    const parts: [string, string][] = []
    for (let at = this.#indexOf(from); at + 1 < this.#bounds.length && this.#bounds[at]! < to; at++) {
      if (this.#times[at] === tsZero) continue
      const start = this.#bounds[at]!
      const end = this.#bounds[at + 1]!
      const last = parts.at(-1)
      if (last?.[1] === start) last[1] = end < to ? end : to
      else parts.push([start > from ? start : from, end < to ? end : to])
    }
    return parts.map(([start, end]) => ({ start: keyOfText(start), end: keyOfText(end) }))
  }

  /** The index of the last bound that is not above the key. */
  #indexOf(key: string): number {
    let low = 0
    let high = this.#bounds.length - 1
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if (this.#bounds[middle]! <= key) low = middle
      else high = middle - 1
    }
    return low
  }
}
