import type { Region } from '../../../common/cluster/region.js'
import { keyBytes, keyText } from '../key-text.js'

export type Span = Pick<Region, 'startKey' | 'endKey'>

/** A sentinel that is greater than the text of any key, whose characters are bytes. */
const noEnd = '\u0100'
const textsOf = ({ startKey, endKey }: Span): [string, string] => [
  keyText(startKey),
  endKey.length === 0 ? noEnd : keyText(endKey),
]
const spanOf = (start: string, end: string): Span => ({
  startKey: keyBytes(start),
  endKey: keyBytes(end === noEnd ? '' : end),
})

export const allKeys = spanOf('', noEnd)

/** A union of key ranges. */
export class KeyCover {
  /** The covered ranges: sorted, and neither overlapping nor adjacent. */
  readonly #ranges: (readonly [start: string, end: string])[] = []

  constructor(spans: readonly Span[] = []) {
    // In key order, each span extends the last range or follows it. In any other order, each would shift half of the ranges.
    for (const [start, end] of spans.map(textsOf).sort(([left], [right]) => (left < right ? -1 : 1))) {
      const last = this.#ranges.at(-1)
      if (last === undefined || last[1] < start) this.#ranges.push([start, end])
      else if (last[1] < end) this.#ranges[this.#ranges.length - 1] = [last[0], end]
    }
  }

  add(span: Span): void {
    let [start, end] = textsOf(span)
    const [first, behind] = this.#touching(start, end)
    for (const [from, to] of this.#ranges.slice(first, behind)) {
      if (from < start) start = from
      if (to > end) end = to
    }
    this.#ranges.splice(first, behind - first, [start, end])
  }

  /** The parts of `span` that are not covered, ascending. */
  gapsIn(span: Span): readonly Span[] {
    const [start, end] = textsOf(span)
    const gaps: Span[] = []
    let next = start
    for (const [from, to] of this.#ranges.slice(...this.#touching(start, end))) {
      if (next < from) gaps.push(spanOf(next, from))
      next = to
    }
    return next < end ? [...gaps, spanOf(next, end)] : gaps
  }

  overlaps(span: Span): boolean {
    const [start, end] = textsOf(span)
    return this.#ranges.slice(...this.#touching(start, end)).some(([from, to]) => from < end && start < to)
  }

  #touching(start: string, end: string): [first: number, behind: number] {
    let first = 0
    let behind = this.#ranges.length
    while (first < behind) {
      const middle = (first + behind) >>> 1
      if (this.#ranges[middle]![1] < start) first = middle + 1
      else behind = middle
    }
    while (behind < this.#ranges.length && this.#ranges[behind]![0] <= end) behind++
    return [first, behind]
  }
}
