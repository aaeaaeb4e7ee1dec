import type { Ts } from '../../common/ids.js'
import { tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { KeyBuffer, SpanReader } from '../packed-spans.js'

interface OpenSpan {
  readonly end: KeyBuffer
  ts: Ts
}

/**
 * Computes `coveredTs` for all keys in steps, by merging the stores' packed reports in the order of the keys. Each report must be sorted
 * by start key, as stores send them. One that is not can only lower the result.
 */
export class SpanSweep {
  /** The number of spans in all reports. */
  readonly count: number = 0
  /** By descending start of their current span. */
  readonly #readers: SpanReader[] = []
  /** The first `#openCount` are the spans that start at or before `#reached`, and may contain it. The others are kept for reuse. */
  readonly #open: OpenSpan[] = []
  #openCount = 0
  /** Every key below `#reached` is in a span that has reached `#lowestTs`. */
  readonly #reached = new KeyBuffer()
  #lowestTs = tsMax

  constructor(reports: readonly Uint8Array[]) {
    for (const packed of reports) {
      const reader = new SpanReader(packed)
      this.count += reader.count
      this.#advance(reader)
    }
  }

  /** Takes or passes at most `spansMax` spans. @returns the timestamp, or undefined if more steps are needed */
  step(spansMax: number): Ts | undefined {
    for (let left = spansMax; left > 0; left--) {
      const next = this.#readers[this.#readers.length - 1]
      if (next !== undefined && next.start.compare(this.#reached) <= 0) {
        const span = (this.#open[this.#openCount++] ??= { end: new KeyBuffer(), ts: tsZero })
        span.end.copy(next.end)
        span.ts = next.ts
        this.#advance(this.#readers.pop()!)
        continue
      }
      const best = this.#closePassed()
      if (best === undefined) return tsZero
      if (best.ts < this.#lowestTs) this.#lowestTs = best.ts
      if (best.end.length === 0) return this.#lowestTs
      this.#reached.copy(best.end)
    }
    return undefined
  }

  /** Drops the open spans that end at or before `#reached`. @returns the remaining one with the highest timestamp */
  #closePassed(): OpenSpan | undefined {
    const open = this.#open
    let best: OpenSpan | undefined
    for (let at = this.#openCount - 1; at >= 0; at--) {
      const span = open[at]!
      if (span.end.length > 0 && span.end.compare(this.#reached) <= 0) {
        open[at] = open[--this.#openCount]!
        open[this.#openCount] = span
      } else if (best === undefined || span.ts > best.ts) best = span
    }
    return best
  }

  #advance(reader: SpanReader): void {
    if (!reader.next()) return
    let first = 0
    for (let behind = this.#readers.length; first < behind;) {
      const middle = (first + behind) >>> 1
      if (this.#readers[middle]!.start.compare(reader.start) > 0) first = middle + 1
      else behind = middle
    }
    this.#readers.splice(first, 0, reader)
  }
}
