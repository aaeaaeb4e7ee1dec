import { ByteSlab } from '../common/encoding/byte-slab.js'

/** V8 allocates typed arrays up to this size on its own heap, which is as fast as a slab. */
const onHeapBytesMax = 64
const slab = new ByteSlab()

/** Allocates zeroed bytes for a short-lived key or record that will be copied into a batch. */
export const recordBytes = (length: number): Uint8Array =>
  length <= onHeapBytesMax ? new Uint8Array(length) : slab.take(length)

/**
 * Writes the header that locks and commit records share (LAYOUT.md): type, flags and the short value's length. The length was
 * originally one byte, so its high four bits are stored in the high half of the type byte.
 */
export function writeHead(record: Uint8Array, type: number, flags: number, shortValueBytes: number): void {
  record[0] = type | ((shortValueBytes >> 8) << 4)
  record[1] = flags
  record[2] = shortValueBytes & 0xff
}

export const typeOf = (record: Uint8Array): number => (record[0] ?? 0) & 0xf
export const shortValueBytesOf = (record: Uint8Array): number => ((record[0]! & 0xf0) << 4) | record[2]!
