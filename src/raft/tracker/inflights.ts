import { assert } from '../../common/assert.js'

/** An empty ring keeps this many slots. A full one takes kilobytes, which each group that was ever busy would keep. */
const idleSlotsMax = 16

/**
 * Appends sent to one follower and not yet acknowledged, oldest first: the last index of each and its bytes.
 * A ring that grows up to `messagesMax`. The byte limit is soft: the message that crosses it is still
 * admitted.
 */
export class Inflights {
  readonly #messagesMax: number
  readonly #bytesMax: number
  /** Two numbers for each slot: the index, and the bytes. */
  readonly #slots: number[] = []
  #start = 0
  #count = 0
  #bytes = 0

  /** @param bytesMax 0 means no limit */
  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax
    this.#bytesMax = bytesMax
  }

  get count(): number {
    return this.#count
  }
  get bytes(): number {
    return this.#bytes
  }
  get full(): boolean {
    return this.#count === this.#messagesMax || (this.#bytesMax !== 0 && this.#bytes >= this.#bytesMax)
  }

  /** Records a sent append. Indexes must be ascending, and the window must not be full. */
  add(index: number, bytes: number): void {
    assert(!this.full, 'no room for another append in flight')
    let at = this.#start + this.#count
    if (at >= this.#messagesMax) at -= this.#messagesMax
    this.#slots[2 * at] = index
    this.#slots[2 * at + 1] = bytes
    this.#count++
    this.#bytes += bytes
  }

  /** Frees every message whose last index is <= index. */
  freeUpTo(index: number): void {
    while (this.#count > 0 && this.#slots[2 * this.#start]! <= index) {
      this.#bytes -= this.#slots[2 * this.#start + 1]!
      this.#count--
      this.#start++
      if (this.#start >= this.#messagesMax) this.#start = 0
    }
    // Restart an empty ring at index 0, so that it grows no larger than the most messages that were ever in flight.
    if (this.#count === 0) this.reset()
  }

  reset(): void {
    this.#start = 0
    this.#count = 0
    this.#bytes = 0
    if (this.#slots.length > 2 * idleSlotsMax) this.#slots.length = 0
  }
}
