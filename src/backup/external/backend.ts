import type { ByteRange } from '../../meta/files/external-storage.js'

/** Consumes the chunks of a file. It is called again, from the start of the file, after a broken connection. */
export type Consumer = (chunks: AsyncIterable<Buffer>) => Promise<void>

/** One kind of external storage. Names have been validated. Methods reject with ExternalStorageError, or with the consumer's error. */
export interface Backend {
  describe(name: string): string
  write(
    name: string,
    bytes: Uint8Array,
    signal: AbortSignal,
    confirm?: (here: Backend) => Promise<void>,
    isNew?: boolean,
  ): Promise<void>
  stream(name: string, consume: Consumer, signal: AbortSignal, range?: ByteRange): Promise<void>
  close(): void
}
