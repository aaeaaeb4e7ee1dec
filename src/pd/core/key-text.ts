/**
 * Converts a key to a string of one-byte characters. Such strings compare with `<` in byte order, take a third of a
 * Uint8Array's memory, and do not keep the received frame alive.
 */
export function keyText(key: Uint8Array): string {
  // Spreading a typed array goes through its iterator, several times slower.
  if (key.length <= chunkBytes) return Reflect.apply(String.fromCharCode, undefined, key) as string
  let text = ''
  for (let at = 0; at < key.length; at += chunkBytes) {
    text += keyText(key.subarray(at, at + chunkBytes))
  }
  return text
}
const chunkBytes = 4096

/** A sentinel that is greater than the text of any key: an unbounded end that can be compared like a key. */
export const afterAllKeys = '\u0100'

/** @returns owned bytes */
export function keyBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i)
  return bytes
}

/** A `KeyRange` whose keys are text. */
export interface TextRange {
  readonly start: string
  readonly end: string
}

/** `overlaps` for keys as text. */
export const textRangesOverlap = (left: TextRange, right: TextRange): boolean =>
  (right.end === '' || left.start < right.end) && (left.end === '' || right.start < left.end)
