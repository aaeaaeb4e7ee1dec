import { createHash } from 'node:crypto'
import { addon } from './native.js'

/** Checksums and compression for the files of log backup. zstd runs in the addon, on the thread pool. */
export const logCodec = {
  sha256: (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest(),
  compress: async (plain: Uint8Array): Promise<Uint8Array> => (await addon.zstdCompress(plain))[0]!,
  decompress: async (stored: Uint8Array, bytesMax: number): Promise<Uint8Array> =>
    (await addon.zstdDecompress(stored, bytesMax))[0]!,
}
