/** A streaming codec. Each connection has one context per side, so a small message can refer to the ones before it. */
export interface Compression {
  compressor(): Compressor
  decompressor(): Decompressor
}

export interface Compressor {
  /** @returns borrowed bytes, valid until the next call on any context */
  compress(bytes: Uint8Array): Uint8Array
  close(): void
}

export interface Decompressor {
  /** @returns borrowed bytes, valid until the next call on any context; undefined unless the input yields exactly `plainBytes` */
  decompress(bytes: Uint8Array, plainBytes: number): Uint8Array | undefined
  close(): void
}

/** Compression counts as ineffective if a segment of at least `bytesMin` keeps more than `shareMax` of its size. */
const ineffective = { bytesMin: 1 << 10, shareMax: 0.95 } as const
const skipsMax = 32

/** Skips compression on a stream whose data does not shrink, and tries again at doubling intervals. */
export class CompressionTrial {
  #skips = 0
  #left = 0

  shouldTry(plainBytes: number): boolean {
    return plainBytes < ineffective.bytesMin || this.#left-- <= 0
  }

  record(plainBytes: number, compressedBytes: number): void {
    if (plainBytes < ineffective.bytesMin) return
    this.#left = this.#skips =
      compressedBytes > plainBytes * ineffective.shareMax ? Math.min(2 * this.#skips + 1, skipsMax) : 0
  }
}
