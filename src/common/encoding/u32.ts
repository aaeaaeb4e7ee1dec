/**
 * Writes a little-endian u32 without a DataView. For a few numbers, creating one is the main cost, because it moves a short
 * array's bytes off V8's heap.
 */
export function writeU32(target: Uint8Array, at: number, value: number): number {
  target[at] = value
  target[at + 1] = value >>> 8
  target[at + 2] = value >>> 16
  target[at + 3] = value >>> 24
  return at + 4
}

export const readU32 = (source: Uint8Array, at: number): number =>
  (source[at]! | (source[at + 1]! << 8) | (source[at + 2]! << 16) | (source[at + 3]! << 24)) >>> 0

/** Writes a u32 length and the bytes. @returns the offset after them */
export function writeSized(target: Uint8Array, at: number, bytes: Uint8Array): number {
  const behind = writeU32(target, at, bytes.length)
  target.set(bytes, behind)
  return behind + bytes.length
}

/** Writes a big-endian u32, as in keys and MVCC records. @returns the offset after it */
export function writeBigU32(target: Uint8Array, at: number, value: number): number {
  target[at] = value >>> 24
  target[at + 1] = value >>> 16
  target[at + 2] = value >>> 8
  target[at + 3] = value
  return at + 4
}

export const readBigU32 = (source: Uint8Array, at: number): number =>
  ((source[at]! << 24) | (source[at + 1]! << 16) | (source[at + 2]! << 8) | source[at + 3]!) >>> 0

const float = new DataView(new ArrayBuffer(8))

/** Writes a little-endian f64. @returns the offset after it */
export function writeF64(target: Uint8Array, at: number, value: number): number {
  float.setFloat64(0, value, true)
  return writeU32(target, writeU32(target, at, float.getUint32(0, true)), float.getUint32(4, true))
}

export function readF64(source: Uint8Array, at: number): number {
  float.setUint32(0, readU32(source, at), true)
  float.setUint32(4, readU32(source, at + 4), true)
  return float.getFloat64(0, true)
}
