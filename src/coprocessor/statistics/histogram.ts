import type { HeldValues } from '../executors/held-values.js'
import type { MessageWriter } from '../tipb/message-writer.js'
import type { Bytes } from '../types/values.js'

interface Bucket {
  readonly lower: Bytes
  upper: Bytes
  rows: number
  upperRepeats: number
  distinct: number
}

/** An equi-depth histogram of sorted values. When the buckets run out, neighbours merge and the depth doubles. */
export class Histogram {
  #buckets: Bucket[] = []
  #depth = 1

  constructor(
    readonly bucketsMax: number,
    readonly listsDistinct: boolean,
    readonly held: HeldValues,
  ) {}

  add(value: Bytes): void {
    let last = this.#buckets.at(-1)
    if (last?.upper === value) {
      last.rows++
      last.upperRepeats++
      return
    }
    if (last !== undefined && last.rows >= this.#depth && this.#buckets.length >= this.bucketsMax)
      last = this.#mergePairs()
    if (last === undefined || last.rows >= this.#depth) {
      this.#buckets.push({
        lower: this.held.hold(value),
        upper: this.held.hold(value),
        rows: 1,
        upperRepeats: 1,
        distinct: 1,
      })
      return
    }
    this.held.drop(last.upper)
    last.upper = this.held.hold(value)
    last.rows++
    last.upperRepeats = 1
    last.distinct++
  }

  /** @returns the last bucket */
  #mergePairs(): Bucket {
    const buckets = this.#buckets
    this.#buckets = buckets
      .filter((_, at) => at % 2 === 0)
      .map((left, at) => {
        const right = buckets[2 * at + 1]
        if (right === undefined) return left
        this.held.drop(left.upper)
        this.held.drop(right.lower)
        return { ...right, lower: left.lower, rows: left.rows + right.rows, distinct: left.distinct + right.distinct }
      })
    this.#depth *= 2
    return this.#buckets.at(-1)!
  }

  /** Writes a `tipb.Histogram`, in which counts are cumulative. */
  write(out: MessageWriter): void {
    out.int(
      1,
      this.#buckets.reduce((sum, { distinct }) => sum + distinct, 0),
    )
    let total = 0
    for (const { lower, upper, rows, upperRepeats, distinct } of this.#buckets) {
      total += rows
      const listed = this.listsDistinct ? distinct : 0
      out.message(2, bucket => bucket.int(1, total).bytes(2, lower).bytes(3, upper).int(4, upperRepeats).int(5, listed))
    }
  }
}
