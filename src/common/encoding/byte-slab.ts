/** The size of one slab. One retained piece keeps the whole slab alive, so it is small. */
const slabBytesDefault = 16 << 10
/** The largest allocation that a slab serves. A larger one gets its own buffer. */
export const slabPieceBytesMax = 2 << 10

/**
 * Allocates small, short-lived byte arrays as views into a shared buffer, which is much cheaper than an ArrayBuffer each. Do not use it
 * for long-lived data: one view keeps the whole buffer alive.
 */
// Hot path: measure changes with bench put.
export class ByteSlab {
  readonly #slabBytes: number
  #buffer: ArrayBuffer
  #used = 0

  /** @param slabBytes  at least `slabPieceBytesMax` */
  constructor(slabBytes = slabBytesDefault) {
    this.#slabBytes = slabBytes
    this.#buffer = new ArrayBuffer(slabBytes)
  }

  /** @returns zeroed bytes that no other caller receives */
  take(length: number): Uint8Array {
    if (length > slabPieceBytesMax) return new Uint8Array(length)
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
