import { emptyBytes } from '../../common/encoding/bytes.js'

/**
 * A store's latest packed spans, in memory that is reused. V8 starts a full collection whenever 64 MiB of buffers have accumulated, which
 * with half a million regions would be every few checkpoints.
 */
export class ReportBuffer {
  #latest = emptyBytes
  #spare = emptyBytes
  #length = 0
  #isLent = false

  /** @param packed  is copied */
  replace(packed: Uint8Array): void {
    if (this.#isLent) [this.#latest, this.#spare] = [this.#spare, this.#latest]
    this.#isLent = false
    if (this.#latest.length < packed.length || this.#latest.length > 4 * packed.length)
      this.#latest = new Uint8Array(Math.ceil(1.25 * packed.length))
    this.#latest.set(packed)
    this.#length = packed.length
  }

  /** @returns bytes that stay unchanged until the next call */
  lend(): Uint8Array {
    this.#isLent = true
    return this.#latest.subarray(0, this.#length)
  }
}
