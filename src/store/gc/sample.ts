import { goldenRatio } from '../../common/golden-ratio.js'

/** A deterministic, evenly spread sample of a stream of unknown length. It holds every item until `sizeMax` is exceeded. */
export class Sample<T> {
  #items: { readonly item: T; readonly rank: number }[] = []
  #rank = 0
  /** The share of the stream that is kept: the items with a lower rank. */
  #share = 1

  constructor(readonly sizeMax: number) {}

  get size(): number {
    return this.#items.length
  }

  /** Call it once for each item of the stream. @returns true: pass that item to `add` */
  takesNext(): boolean {
    this.#rank += goldenRatio
    if (this.#rank >= 1) this.#rank -= 1
    return this.#rank < this.#share
  }

  add(item: T): void {
    this.#items.push({ item, rank: this.#rank })
    if (this.#items.length <= this.sizeMax) return
    this.#share /= 2
    this.#items = this.#items.filter(({ rank }) => rank < this.#share)
  }

  /** Empties the sample. `weight` is the number of stream items that each sampled one stands for. */
  drain(visit: (item: T, weight: number) => void): void {
    const weight = 1 / this.#share
    this.#share = 1
    for (const { item } of this.#items.splice(0)) visit(item, weight)
  }
}
