// Characters of UTF-8 byte strings. As in TiDB, each byte of an invalid sequence counts as one character, U+FFFD.
import { isUtf8 } from '../libraries.js'
import { arrayOf, isAscii, type Bytes } from './values.js'

export const replacementCharacter = 0xfffd

export const isValidUtf8 = (text: Bytes): boolean => isAscii(text) || isUtf8(arrayOf(text))

/** @returns the length of the character that starts at `at`, or 1 for an invalid byte */
export function widthAt(text: Bytes, at: number): number {
  const lead = text.charCodeAt(at)
  if (lead < 0xc2 || lead > 0xf4) return 1
  const second = text.charCodeAt(at + 1)
  const low = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80
  const high = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf
  if (!(second >= low && second <= high)) return 1
  if (lead < 0xe0) return 2
  if (text.charCodeAt(at + 2) >> 6 !== 2) return 1
  if (lead < 0xf0) return 3
  return text.charCodeAt(at + 3) >> 6 === 2 ? 4 : 1
}

/** @param width  the result of `widthAt` */
export function codePointAt(text: Bytes, at: number, width: number): number {
  const lead = text.charCodeAt(at)
  if (width === 1) return lead < 0x80 ? lead : replacementCharacter
  let point = lead & (0xff >> (width + 1))
  for (let next = 1; next < width; next++) point = (point << 6) | (text.charCodeAt(at + next) & 0x3f)
  return point
}

export function encodeCodePoint(point: number): Bytes {
  if (point < 0x80) return String.fromCharCode(point)
  const last = 0x80 | (point & 0x3f)
  if (point < 0x800) return String.fromCharCode(0xc0 | (point >> 6), last)
  if (point < 0x10000) return String.fromCharCode(0xe0 | (point >> 12), 0x80 | ((point >> 6) & 0x3f), last)
  return String.fromCharCode(0xf0 | (point >> 18), 0x80 | ((point >> 12) & 0x3f), 0x80 | ((point >> 6) & 0x3f), last)
}

export function characterCount(text: Bytes): number {
  if (isAscii(text)) return text.length
  let count = 0
  for (let at = 0; at < text.length; at += widthAt(text, at)) count++
  return count
}

/** @returns the byte offset that lies `count` characters after `from`, or the length of the text */
export function skipCharacters(text: Bytes, count: number, from = 0): number {
  let at = from
  for (let left = count; left > 0 && at < text.length; left--) at += widthAt(text, at)
  return at
}

/** Replaces each character by the bytes that `map` returns for it. It calls `checkpoint` regularly in a long text. */
export function mapCharacters(
  text: Bytes,
  map: (point: number, at: number, width: number) => Bytes,
  checkpoint?: () => void,
): Bytes {
  let result = ''
  for (let at = 0; at < text.length;) {
    let piece = ''
    for (const end = Math.min(text.length, at + pieceBytes); at < end;) {
      const width = widthAt(text, at)
      piece += map(codePointAt(text, at, width), at, width)
      at += width
    }
    if (text.length <= pieceBytes) return piece
    // Copy each piece into a flat string, because a chain of concatenations takes 32 bytes per character.
    result += arrayOf(piece).toString('latin1')
    checkpoint?.()
  }
  return result
}
const pieceBytes = 16_384

/** Replaces each invalid byte by U+FFFD. */
export const wellFormed = (text: Bytes, checkpoint?: () => void): Bytes =>
  isValidUtf8(text) ? text : mapCharacters(text, encodeCodePoint, checkpoint)
