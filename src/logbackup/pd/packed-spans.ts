import { ts } from '../../common/ids.js'
import type { CheckpointSpan } from '../../wire/log-backup-messages.js'

/**
 * A report's spans in three buffers. PD keeps a span for every region and replaces them all every few seconds. As objects, half a
 * million of them would keep the garbage collector busy.
 */
export class PackedSpans {
  readonly length: number
  readonly #keys: Uint8Array
  /** Where each start key and each end key begins in `#keys`, and where the last one ends. */
  readonly #offsets: Uint32Array
  readonly #timestamps: BigUint64Array

  constructor(spans: readonly CheckpointSpan[]) {
    this.length = spans.length
    this.#keys = new Uint8Array(spans.reduce((sum, { start, end }) => sum + start.length + end.length, 0))
    this.#offsets = new Uint32Array(2 * spans.length + 1)
    this.#timestamps = new BigUint64Array(spans.length)
    let offset = 0
    spans.forEach((span, index) => {
      this.#keys.set(span.start, offset)
      this.#offsets[2 * index + 1] = offset += span.start.length
      this.#keys.set(span.end, offset)
      this.#offsets[2 * index + 2] = offset += span.end.length
      this.#timestamps[index] = span.ts
    })
  }

  /** @returns a span whose keys are views */
  at(index: number): CheckpointSpan {
    const [keys, offsets] = [this.#keys, this.#offsets]
    return {
      start: keys.subarray(offsets[2 * index], offsets[2 * index + 1]),
      end: keys.subarray(offsets[2 * index + 1], offsets[2 * index + 2]),
      ts: ts(this.#timestamps[index]!),
    }
  }
}
