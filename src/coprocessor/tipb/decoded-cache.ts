import { knob, type KnobValues } from '../../common/knobs.js'
import type { Bytes } from '../types/values.js'

export const decodedCacheKnobs = {
  /** Longer messages are rare, and decoding them is small beside their other costs. */
  cachedMessageBytesMax: knob('coprocessor.plan-cache.message-bytes', { usual: 16 << 10, least: 0 }),
  /** Decoded messages take up to about twenty times the memory of their encoding. 0 turns the cache off. */
  cachedBytesMax: knob('coprocessor.plan-cache.bytes', { usual: 256 << 10, least: 0 }),
}
export type DecodedCacheLimits = KnobValues<typeof decodedCacheKnobs>

/** What an entry counts for beyond its key, which limits the number of small entries. */
const entryBytes = 256

/**
 * Keeps what messages were decoded to, by their exact bytes. The value must depend on nothing else, and nobody may modify it. The
 * oldest entries are evicted first: one that is in frequent use is soon back.
 */
export class DecodedCache<Value> {
  readonly #values = new Map<Bytes, Value>()
  #bytes = 0

  constructor(readonly limits: DecodedCacheLimits) {}

  get size(): number {
    return this.#values.size
  }

  /** Decodes the message unless it is cached. A failure is not cached. */
  get(message: Buffer, decode: (message: Buffer) => Value): Value {
    const { cachedMessageBytesMax, cachedBytesMax } = this.limits
    if (cachedBytesMax === 0 || message.length > cachedMessageBytesMax) return decode(message)
    const key = message.toString('latin1')
    let value = this.#values.get(key)
    if (value !== undefined) return value
    value = decode(message)
    this.#values.set(key, value)
    this.#bytes += entryBytes + key.length
    if (this.#bytes > cachedBytesMax) this.#evict()
    return value
  }

  /** Evicts a quarter at a time, because finding a Map's first entry steps over the deleted ones. */
  #evict(): void {
    for (const key of this.#values.keys()) {
      if (this.#bytes <= 0.75 * this.limits.cachedBytesMax) return
      this.#values.delete(key)
      this.#bytes -= entryBytes + key.length
    }
  }
}
