import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { CheckpointSpan } from '../../wire/log-backup-messages.js'
import type { PackedSpans } from './packed-spans.js'

/** The next span of one report. */
interface Cursor {
  readonly spans: PackedSpans
  readonly at: number
  readonly span: CheckpointSpan
}

/**
 * Computes `coveredTs` for all keys in steps, by merging the stores' reports in the order of the keys. Each report must be sorted by start
 * key, as stores send them. One that is not can only lower the result.
 */
export class SpanSweep {
  /** By descending start of their next span. */
  readonly #cursors: Cursor[] = []
  /** The spans that start at or before `#reached`, and may contain it. */
  #open: CheckpointSpan[] = []
  /** Every key below `#reached` is in a span that has reached `#lowestTs`. */
  #reached = emptyBytes
  #lowestTs = tsMax

  constructor(reports: readonly PackedSpans[]) {
    for (const spans of reports) this.#insert(spans, 0)
  }

  /** Takes or passes at most `spansMax` spans. @returns the timestamp, or undefined if more steps are needed */
  step(spansMax: number): Ts | undefined {
    for (let left = spansMax; left > 0; left--) {
      const next = this.#cursors.at(-1)
      if (next !== undefined && compareBytes(next.span.start, this.#reached) <= 0) {
        this.#cursors.pop()
        this.#open.push(next.span)
        this.#insert(next.spans, next.at + 1)
        continue
      }
      this.#open = this.#open.filter(({ end }) => isBeforeEnd(this.#reached, end))
      if (this.#open.length === 0) return tsZero
      const { ts, end } = this.#open.reduce((best, span) => (span.ts > best.ts ? span : best))
      if (ts < this.#lowestTs) this.#lowestTs = ts
      if (end.length === 0) return this.#lowestTs
      this.#reached = end
    }
    return undefined
  }

  #insert(spans: PackedSpans, at: number): void {
    if (at === spans.length) return
    const span = spans.at(at)
    let [first, behind] = [0, this.#cursors.length]
    while (first < behind) {
      const middle = (first + behind) >>> 1
      if (compareBytes(this.#cursors[middle]!.span.start, span.start) > 0) first = middle + 1
      else behind = middle
    }
    this.#cursors.splice(first, 0, { spans, at, span })
  }
}
