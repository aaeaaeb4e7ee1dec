/** The size of one slab. One retained piece keeps the whole slab alive, so it is small. */
const slabBytesDefault = 16 << 10
/** The largest allocation that a slab serves by default. A larger one gets its own buffer. */
export const slabPieceBytesMax = 2 << 10

/**
 * Allocates small, short-lived byte arrays as views into a shared buffer, which is much cheaper than an ArrayBuffer each. Do not use it
 * for long-lived data: one view keeps the whole buffer alive.
 */
// Hot path: measure changes with bench put.
export class ByteSlab {
  readonly #slabBytes: number
  #buffer: ArrayBuffer
  readonly #pieceBytesMax: number
  #used = 0

  /** @param slabBytes  at least `pieceBytesMax` */
  constructor(slabBytes = slabBytesDefault, pieceBytesMax = slabPieceBytesMax) {
    this.#pieceBytesMax = pieceBytesMax
    this.#slabBytes = slabBytes
    this.#buffer = new ArrayBuffer(slabBytes)
  }

  /** @returns zeroed bytes that no other caller receives */
  take(length: number): Uint8Array {
    if (length > this.#pieceBytesMax) return new Uint8Array(length)
    if (this.#used + length > this.#slabBytes) {
      this.#buffer = new ArrayBuffer(this.#slabBytes)
      this.#used = 0
    }
    const piece = new Uint8Array(this.#buffer, this.#used, length)
    this.#used += length
    return piece
  }

  copy(bytes: Uint8Array): Uint8Array {
    const piece = this.take(bytes.length)
    piece.set(bytes)
    return piece
  }
}

/** For responses, which often exceed `slabPieceBytesMax`. Small ones have a slab of their own, so that none keeps a large one alive. */
export class ResponseSlabs {
  readonly #small = new ByteSlab()
  readonly #large = new ByteSlab(96 << 10, 24 << 10)

  take(length: number): Uint8Array {
    return (length > slabPieceBytesMax ? this.#large : this.#small).take(length)
  }
}
