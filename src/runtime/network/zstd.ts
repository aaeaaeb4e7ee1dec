import { assert } from '../../common/assert.js'
import { addon } from '../../engine/native.js'
import type { Compression } from '../../transport/segments/compression.js'
import { segmentBytesMax } from '../../wire/segments.js'

/** Incompressible input grows by a frame header and a block header. A decompressor can never write more than this. */
const output = new Uint8Array(segmentBytesMax + 64)

/** The addon's zstd, for one segment at a time. */
export const zstd: Compression = {
  compressor() {
    const context = addon.zstdOpen(1)
    return {
      compress(bytes) {
        const length = addon.zstdRun(context, bytes, output)
        assert(length >= 0, 'zstd compresses any segment')
        return output.subarray(0, length)
      },
      close() {
        addon.zstdClose(context)
      },
    }
  },

  decompressor() {
    const context = addon.zstdOpen(0)
    return {
      decompress: (bytes, plainBytes) =>
        addon.zstdRun(context, bytes, output) === plainBytes ? output.subarray(0, plainBytes) : undefined,
      close() {
        addon.zstdClose(context)
      },
    }
  },
}
