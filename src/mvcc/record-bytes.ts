import { ByteSlab, slabPieceBytesMax } from '../common/encoding/byte-slab.js'

/** V8 allocates typed arrays up to this size on its own heap, which is as fast as a slab. */
const onHeapBytesMax = 64
const slab = new ByteSlab()

/** Allocates zeroed bytes for a short-lived key or record that will be copied into a batch. */
export const recordBytes = (length: number): Uint8Array =>
  length <= onHeapBytesMax ? new Uint8Array(length) : slab.take(length)

/** An allocator for bytes that are overwritten in full and copied at once. They are not zeroed, and are valid until its next call. */
export function scratchBytes(): typeof recordBytes {
  const buffer = new ArrayBuffer(slabPieceBytesMax)
  const views = new Array<Uint8Array | undefined>(buffer.byteLength + 1)
  return length =>
    length < views.length ? (views[length] ??= new Uint8Array(buffer, 0, length)) : new Uint8Array(length)
}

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
