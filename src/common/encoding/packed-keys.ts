import { copyBytes, emptyBytes } from './bytes.js'

/** The size of the length that precedes each key, a little-endian u32. */
export const keyHeaderBytes = 4

/** Keys packed into one buffer, in the format of the wire protocol and the addon, so that a batch needs no object per key. */
export class PackedKeys {
  /** @param bytes  exactly `length` keys; the caller must have validated them */
  constructor(
    readonly bytes: Uint8Array,
    readonly length: number,
  ) {}

  static of(keys: readonly Uint8Array[]): PackedKeys {
    let size = 0
    for (const key of keys) size += keyHeaderBytes + key.length
    const bytes = new Uint8Array(size)
    let at = 0
    for (const key of keys) {
      writeKeyLength(bytes, at, key.length)
      bytes.set(key, at + keyHeaderBytes)
      at += keyHeaderBytes + key.length
    }
    return new PackedKeys(bytes, keys.length)
  }

  /** @returns views of `bytes` */
  unpack(): Uint8Array[] {
    const { bytes } = this
    const keys = new Array<Uint8Array>(this.length)
    let at = keyHeaderBytes
    for (let i = 0; i < keys.length; i++) {
      const end = at + keyLengthAt(bytes, at - keyHeaderBytes)
      keys[i] = bytes.subarray(at, end)
      at = end + keyHeaderBytes
    }
    return keys
  }

  /** @returns copies of the smallest and the largest key (one copy if they are the same key); both are empty if there are no keys */
  ends(): { readonly smallest: Uint8Array; readonly largest: Uint8Array } {
    const { bytes } = this
    if (this.length === 0) return { smallest: emptyBytes, largest: emptyBytes }
    let smallest = 0
    let largest = 0
    let at = 0
    for (let i = 0; i < this.length; i++) {
      if (compareKeys(bytes, at, smallest) < 0) smallest = at
      else if (compareKeys(bytes, at, largest) > 0) largest = at
      at += keyHeaderBytes + keyLengthAt(bytes, at)
    }
    const first = keyAt(bytes, smallest)
    return { smallest: first, largest: smallest === largest ? first : keyAt(bytes, largest) }
  }
}

export function writeKeyLength(bytes: Uint8Array, at: number, length: number): void {
  bytes[at] = length
  bytes[at + 1] = length >>> 8
  bytes[at + 2] = length >>> 16
  bytes[at + 3] = length >>> 24
}

export const keyLengthAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0

const keyAt = (bytes: Uint8Array, at: number): Uint8Array =>
  copyBytes(bytes.subarray(at + keyHeaderBytes, at + keyHeaderBytes + keyLengthAt(bytes, at)))

/** Compares the keys at two offsets. */
function compareKeys(bytes: Uint8Array, left: number, right: number): number {
  if (left === right) return 0
  const leftBytes = keyLengthAt(bytes, left)
  const rightBytes = keyLengthAt(bytes, right)
  const common = leftBytes < rightBytes ? leftBytes : rightBytes
  for (let i = keyHeaderBytes; i < common + keyHeaderBytes; i++) {
    const difference = bytes[left + i]! - bytes[right + i]!
    if (difference !== 0) return difference
  }
  return leftBytes - rightBytes
}
