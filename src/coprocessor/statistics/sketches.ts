import type { HeldValues } from '../executors/held-values.js'
import type { MessageWriter } from '../tipb/message-writer.js'
import type { Bytes } from '../types/values.js'
import type { Hash } from './murmur3.js'

/** Flajolet-Martin sketch: estimates the number of distinct values from the hashes that end in enough zero bits. */
export class FmSketch {
  #mask = 0
  readonly #hashes = new Set<bigint>()
  #sizeAccounted = 0

  constructor(
    readonly sizeMax: number,
    readonly held: HeldValues,
  ) {}

  add(hash: Hash): void {
    if ((hash.first.low & this.#mask) !== 0) return
    this.#hashes.add(hash.first.value)
    if (this.#hashes.size > this.#sizeAccounted) {
      this.#sizeAccounted++
      this.held.add(48)
    }
    if (this.#hashes.size <= this.sizeMax) return
    this.#mask = ((this.#mask << 1) | 1) >>> 0
    const mask = BigInt(this.#mask)
    for (const kept of this.#hashes) if ((kept & mask) !== 0n) this.#hashes.delete(kept)
  }

  /** Writes a `tipb.FMSketch`. */
  write(out: MessageWriter): void {
    out.int(1, this.#mask).ints(2, this.#hashes)
  }
}

/** Count-min sketch: estimates how often a value occurs. */
export class CmSketch {
  readonly #counters: Uint32Array
  readonly #frequent: { readonly value: Bytes; readonly count: number }[] = []

  private constructor(
    readonly depth: number,
    readonly width: number,
  ) {
    this.#counters = new Uint32Array(depth * width)
  }

  /** @returns undefined if the request asks for no sketch */
  static create(
    { depth, width }: { readonly depth: number; readonly width: number },
    held: HeldValues,
  ): CmSketch | undefined {
    if (depth <= 0 || width <= 0) return undefined
    // Encoding a counter takes more memory than storing it.
    held.add(16 * depth * (width + 16))
    return new CmSketch(depth, width)
  }

  add(hash: Hash, count = 1): void {
    const step = hash.second.value
    const width = BigInt(this.width)
    for (let row = 0, bits = hash.first.value; row < this.depth; row++, bits = BigInt.asUintN(64, bits + step)) {
      this.#counters[row * this.width + Number(bits % width)]! += count
    }
  }

  /** Lists a frequent value with its exact count, so that it no longer inflates the estimates of others. */
  extract(value: Bytes, hash: Hash, count: number): void {
    this.add(hash, -count)
    this.#frequent.push({ value, count })
  }

  /** Writes a `tipb.CMSketch`. */
  write(out: MessageWriter): void {
    for (let at = 0; at < this.#counters.length; at += this.width) {
      out.message(1, row => row.ints(1, this.#counters.subarray(at, at + this.width)))
    }
    for (const { value, count } of this.#frequent) out.message(2, item => item.bytes(1, value).int(2, count))
  }
}
