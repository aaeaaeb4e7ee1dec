import type { Ts } from '../common/ids.js'

/** A set of timestamps in a sorted array, because bigint keys are slow in a Map. It is sorted on the first look-up, which is rare. */
export class TsSet {
  #sorted: BigUint64Array | undefined

  constructor(readonly values: readonly Ts[]) {}

  has(value: Ts): boolean {
    if (this.values.length === 0) return false
    const sorted = (this.#sorted ??= BigUint64Array.from(this.values).sort())
    let low = 0
    let high = sorted.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (sorted[middle]! < value) low = middle + 1
      else high = middle
    }
    return sorted[low] === value
  }
}
