/** Checksums and zstd. Production uses src/engine/log-codec.ts. */
export interface LogCodec {
  sha256(bytes: Uint8Array): Uint8Array
  compress(plain: Uint8Array): Promise<Uint8Array>
  /** Rejects if the input is damaged, or has more than `bytesMax` of contents. */
  decompress(stored: Uint8Array, bytesMax: number): Promise<Uint8Array>
}

/** A file of a log is damaged, or uses a feature that karst lacks. The message does not name the file. */
export class LogFormatError extends Error {
  override readonly name = 'LogFormatError'
  constructor(
    readonly code: 'damaged' | 'unsupported',
    message: string,
  ) {
    super(message)
  }
}

export const damaged = (problem: string): LogFormatError => new LogFormatError('damaged', problem)
