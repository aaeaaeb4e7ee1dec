import type { HeldValues } from '../executors/held-values.js'
import type { Bytes } from '../types/values.js'

export interface Weighted {
  readonly weight: number
  readonly value: Bytes
}

/** Keeps the items with the largest weights. With random weights, that is a uniform sample. */
export class Heaviest {
  readonly #items: Weighted[] = []
  #weightMin = -1

  constructor(
    readonly countMax: number,
    readonly held: HeldValues,
  ) {}

  accepts(weight: number): boolean {
    return weight > this.#weightMin && this.countMax > 0
  }

  add(weight: number, value: Bytes): void {
    if (!this.accepts(weight)) return
    if (this.#items.push({ weight, value: this.held.hold(value) }) >= 2 * this.countMax) this.#trim()
  }

  /** The kept items in insertion order, from which TiDB estimates how a column correlates with the row order. */
  items(): readonly Weighted[] {
    this.#trim()
    return this.#items
  }

  #trim(): void {
    if (this.#items.length <= this.countMax) return
    const sorted = this.#items.toSorted((left, right) => right.weight - left.weight)
    const dropped = new Set(sorted.slice(this.countMax))
    this.#weightMin = sorted[this.countMax - 1]!.weight
    for (const item of this.#items.splice(0)) {
      if (!dropped.has(item)) this.#items.push(item)
      else this.held.drop(item.value)
    }
  }
}
