import { strict, type Family } from '../../expr/signature.js'
import { collationOf } from '../../types/collation.js'
import type { Host } from '../../types/context.js'
import { binaryCollation } from '../../types/field-type.js'
import { codePointAt, encodeCodePoint, replacementCharacter, widthAt } from '../../types/utf8.js'
import type { Bytes } from '../../types/values.js'

/** A pattern is a list of characters and of these wildcards. */
const anyOne = -1
const anyRun = -2

/** How LIKE reads text: as bytes or as characters, and with the collation key by which different characters match, if any. */
interface Alphabet {
  readonly isBytes: boolean
  readonly keyOf: ((point: number) => Bytes) | undefined
}

function parse(pattern: Bytes, escape: number, isBytes: boolean): number[] {
  const items: number[] = []
  for (let at = 0, isEscaped = false; at < pattern.length;) {
    const width = isBytes ? 1 : widthAt(pattern, at)
    const point = isBytes ? pattern.charCodeAt(at) : codePointAt(pattern, at, width)
    at += width
    const isLiteral: boolean = isEscaped || point === escape
    isEscaped = !isEscaped && point === escape && at < pattern.length
    if (!isEscaped) items.push(isLiteral ? point : point === 0x5f ? anyOne : point === 0x25 ? anyRun : point)
  }
  return items
}

/** After a mismatch only the latest `%` takes one more character, so the work is at most the product of the two lengths. */
function matchItems(text: Bytes, items: readonly number[], { isBytes, keyOf }: Alphabet, host: Host): boolean {
  let at = 0
  let next = 0
  let retryAt = 0
  let retryNext = -1
  for (let steps = 1; at < text.length; steps++) {
    if (steps % 65_536 === 0) host.checkpoint()
    const item = items[next++]
    if (item === anyRun) {
      if (next === items.length) return true
      retryAt = at
      retryNext = next
      continue
    }
    const width = isBytes ? 1 : widthAt(text, at)
    const point = isBytes ? text.charCodeAt(at) : codePointAt(text, at, width)
    if (
      item === point ||
      item === anyOne ||
      (item !== undefined && keyOf !== undefined && keyOf(item) === keyOf(point))
    ) {
      at += width
    } else {
      if (retryNext < 0) return false
      at = retryAt += isBytes ? 1 : widthAt(text, retryAt)
      next = retryNext
    }
  }
  while (items[next] === anyRun) next++
  return next === items.length
}

/** Builds a matcher for a pattern of exact pieces with `%` between them. */
function matchPieces(pieces: readonly Bytes[]): (text: Bytes) => boolean {
  const first = pieces[0]!
  const last = pieces.at(-1)!
  const middle = pieces.slice(1, -1)
  if (pieces.length === 1) return text => text === first
  return text => {
    if (!text.startsWith(first) || !text.endsWith(last)) return false
    let at = first.length
    for (const piece of middle) {
      const found = text.indexOf(piece, at)
      if (found < 0) return false
      at = found + piece.length
    }
    return at <= text.length - last.length
  }
}

/** A native search cannot be cancelled, and may take quadratic time for a long piece. */
const nativeSearchBytesMax = 250

function compile(pattern: Bytes, escape: number, alphabet: Alphabet, host: Host): (text: Bytes) => boolean {
  if (pattern.length > nativeSearchBytesMax) host.allocate(8 * pattern.length)
  const items = parse(pattern, escape, alphabet.isBytes)
  const isExact = alphabet.keyOf === undefined && !items.includes(anyOne) && !items.includes(replacementCharacter)
  if (!isExact || pattern.length > nativeSearchBytesMax) return text => matchItems(text, items, alphabet, host)
  const pieces = ['']
  for (const item of items) {
    if (item === anyRun) pieces.push('')
    else pieces[pieces.length - 1] += alphabet.isBytes ? String.fromCharCode(item) : encodeCodePoint(item)
  }
  return matchPieces(pieces)
}

export const like: Family = {
  LikeSig: strict(['string', 'string', 'int'], 'int', ({ context, type }) => {
    const alphabet = { isBytes: type.collation === binaryCollation, keyOf: collationOf(type.collation).characterKey }
    let latest: { pattern: Bytes; escape: unknown; matches: (text: Bytes) => boolean } | undefined
    return (text, pattern, escape) => {
      if (latest?.pattern !== pattern || latest.escape !== escape) {
        latest = { pattern, escape, matches: compile(pattern, Number(BigInt(escape) & 0xffn), alphabet, context.host) }
      }
      return latest.matches(text) ? 1 : 0
    }
  }),
}
