import { readU32 } from '../../common/encoding/u32.js'

export const BatchStatus = { more: 0, done: 1, locked: 2, newer: 3, corrupt: 4, heapTooSmall: 5 } as const

/** What native code reports about one batch (native/LAYOUT.md). */
export class BatchSummary {
  constructor(readonly bytes: Uint8Array) {}

  get status(): number {
    return readU32(this.bytes, 0)
  }
  get rows(): number {
    return readU32(this.bytes, 4)
  }
  get heapBytes(): number {
    return readU32(this.bytes, 8)
  }
  get hasMetNewer(): boolean {
    return readU32(this.bytes, 12) !== 0
  }
  get steps(): number {
    return readU32(this.bytes, 16)
  }
  get totalVersions(): number {
    return readU32(this.bytes, 20)
  }
  get processedBytes(): number {
    return readU32(this.bytes, 24)
  }
  get rangesDone(): number {
    return readU32(this.bytes, 28)
  }
  /** The versions that the scan has passed without RocksDB's iterator. */
  get directMoves(): number {
    return readU32(this.bytes, 36)
  }
  get position(): Uint8Array {
    return this.#part(0)
  }
  get stopKey(): Uint8Array {
    return this.#part(2)
  }
  get stopReason(): Uint8Array {
    return this.#part(3)
  }
  get rangeEnds(): Uint8Array {
    return this.#part(4)
  }

  #part(index: number): Uint8Array {
    let at = 44
    for (let skipped = 0; skipped < index; skipped++) at += 4 + readU32(this.bytes, at)
    return this.bytes.subarray(at + 4, at + 4 + readU32(this.bytes, at))
  }
}
