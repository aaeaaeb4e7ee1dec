// Functions of strings. A signature that ends in UTF8 counts characters, and its counterpart counts bytes.
import {
  repeating,
  strict,
  variadic,
  type Call,
  type Evaluate,
  type Family,
  type Signature,
} from '../../expr/signature.js'
import { newSelection, newVector, setValue, valueAt } from '../../expr/vector.js'
import { collationOf, trimPadding } from '../../types/collation.js'
import type { Context } from '../../types/context.js'
import type { Kind } from '../../types/field-type.js'
import { characterCount, skipCharacters, wellFormed, widthAt } from '../../types/utf8.js'
import { arrayOf, int64Max, isAscii, wrapInt, type Bytes, type Int } from '../../types/values.js'
import { accounted, Pieces, reserve } from './result-size.js'

/** TiDB reads a position or a count as signed, whatever its type. */
const signed = (value: Int): number => Number(wrapInt(value, false))

/** The part of a text of `length` units that a function selects. */
type Span = (length: number, ...numbers: Int[]) => readonly [start: number, end: number]

const right: Span = (length, count) => [length - Math.min(Math.max(signed(count), 0), length), length]

const substring: Span = (length, position, count?: Int) => {
  const start = signed(position) < 0 ? signed(position) + length : signed(position) - 1
  if (start < 0 || start > length) return [0, 0]
  if (count === undefined) return [start, length]
  // TiDB's 64-bit sum wraps around, which selects nothing.
  if (signed(count) < 0 || (typeof count === 'bigint' && count + BigInt(start) > int64Max)) return [0, 0]
  return [start, Math.min(start + signed(count), length)]
}

const sliceBytes =
  (span: Span) =>
  () =>
  (text: Bytes, ...numbers: Int[]): Bytes =>
    text.slice(...span(text.length, ...numbers))

const sliceCharacters =
  (span: Span) =>
  ({ context }: Call) =>
  (input: Bytes, ...numbers: Int[]): Bytes => {
    if (isAscii(input)) return input.slice(...span(input.length, ...numbers))
    const text = wellFormed(input, context.host.checkpoint)
    const [start, end] = span(characterCount(text), ...numbers)
    const from = skipCharacters(text, start)
    return text.slice(from, skipCharacters(text, end - start, from))
  }

function reverseCharacters(text: Bytes): Bytes {
  const reversed = Buffer.allocUnsafe(text.length)
  for (let at = 0; at < text.length;) {
    const width = widthAt(text, at)
    for (let byte = 0; byte < width; byte++) reversed[text.length - at - width + byte] = text.charCodeAt(at + byte)
    at += width
  }
  return reversed.toString('latin1')
}

function join(context: Context, name: string, parts: readonly Bytes[], separator: Bytes): Bytes | null {
  const bytes = parts.reduce((sum, part) => sum + part.length, separator.length * Math.max(parts.length - 1, 0))
  return reserve(context, name, bytes) ? parts.join(separator) : null
}

function replace(context: Context, text: Bytes, from: Bytes, to: Bytes): Bytes | null {
  let found = from === '' ? -1 : text.indexOf(from)
  if (found < 0) return text
  const pieces = new Pieces(context)
  let at = 0
  for (; found >= 0 && !pieces.isTooLarge; found = text.indexOf(from, at)) {
    pieces.add(text.slice(at, found) + to)
    at = found + from.length
  }
  pieces.add(text.slice(at))
  return pieces.finish('replace')
}

/** An argument is evaluated only for the rows that select it. */
function bindElt({ context, args }: Call): Evaluate<Bytes> {
  const out = newVector<Bytes>(context.batchRows)
  const chosen = newSelection(context.batchRows)
  return (batch, selection) => {
    const indexes = args[0]!.evaluate(batch, selection)
    const rows = selection.rows.subarray(0, selection.count)
    for (const row of rows) out.nulls[row] = 1
    for (let arg = 1; arg < args.length; arg++) {
      chosen.count = 0
      for (const row of rows) if (valueAt(indexes, row) === arg) chosen.rows[chosen.count++] = row
      if (chosen.count === 0) continue
      const input = args[arg]!.evaluate(batch, chosen)
      for (const row of chosen.rows.subarray(0, chosen.count)) setValue(out, row, valueAt(input, row))
    }
    return out
  }
}

/** FIELD is 0, not NULL, if the value to find is NULL. */
const field = <T>(kind: Kind, equality: (call: Call) => (left: T, right: T) => boolean): Signature =>
  variadic(repeating([kind], [kind]), 'int', call => {
    const equal = equality(call)
    return values =>
      values[0] === null
        ? 0
        : Math.max(
            values.findIndex((value, at) => at > 0 && value !== null && equal(values[0] as T, value as T)),
            0,
          )
  })

/** SPACE is NULL beyond the size of a MEDIUMBLOB. */
const spacesMax = 2 ** 24

export const strings: Family = {
  Length: strict(['string'], 'int', () => text => text.length),
  BitLength: strict(['string'], 'int', () => text => text.length * 8),
  CharLength: strict(['string'], 'int', () => text => text.length),
  CharLengthUTF8: strict(['string'], 'int', () => characterCount),
  ASCII: strict(['string'], 'int', () => text => (text === '' ? 0 : text.charCodeAt(0))),

  Right: strict(['string', 'int'], 'string', sliceBytes(right)),
  RightUTF8: strict(['string', 'int'], 'string', sliceCharacters(right)),
  Substring2Args: strict(['string', 'int'], 'string', sliceBytes(substring)),
  Substring2ArgsUTF8: strict(['string', 'int'], 'string', sliceCharacters(substring)),
  Substring3Args: strict(['string', 'int', 'int'], 'string', sliceBytes(substring)),
  Substring3ArgsUTF8: strict(['string', 'int', 'int'], 'string', sliceCharacters(substring)),
  LTrim: strict(['string'], 'string', () => text => text.replace(/^ +/, '')),
  RTrim: strict(['string'], 'string', () => trimPadding),

  Concat: variadic(
    repeating([], ['string']),
    'string',
    ({ context }) =>
      values =>
        values.includes(null) ? null : join(context, 'concat', values as Bytes[], ''),
  ),
  ConcatWS: variadic(
    repeating(['string'], ['string']),
    'string',
    ({ context }) =>
      ([separator, ...parts]) =>
        separator === null
          ? null
          : join(context, 'concat_ws', parts.filter(part => part !== null) as Bytes[], separator as Bytes),
  ),
  Replace: strict(
    ['string', 'string', 'string'],
    'string',
    ({ context }) =>
      (text, from, to) =>
        replace(context, text, from, to),
  ),
  Space: strict(['int'], 'string', ({ context }) => value => {
    const count = Math.max(signed(value), 0)
    return reserve(context, 'space', count) && count <= spacesMax ? ' '.repeat(count) : null
  }),
  Reverse: strict(
    ['string'],
    'string',
    ({ context }) =>
      text =>
        accounted(context, arrayOf(text).reverse().toString('latin1')),
  ),
  ReverseUTF8: strict(
    ['string'],
    'string',
    ({ context }) =>
      text =>
        accounted(context, reverseCharacters(wellFormed(text, context.host.checkpoint))),
  ),
  HexIntArg: strict(['int'], 'string', () => value => wrapInt(value, true).toString(16).toUpperCase()),
  HexStrArg: strict(
    ['string'],
    'string',
    ({ context }) =>
      text =>
        reserve(context, 'hex', 2 * text.length) ? arrayOf(text).toString('hex').toUpperCase() : null,
  ),

  Strcmp: strict(['string', 'string'], 'int', ({ type }) => collationOf(type.collation).compare),
  Elt: { result: 'string', kindsFor: repeating(['int'], ['string']), bind: bindElt },
  FieldInt: field<Int>('int', () => (one, other) => wrapInt(one, false) === wrapInt(other, false)),
  FieldReal: field<number>('real', () => (one, other) => one === other),
  FieldString: field<Bytes>('string', ({ type }) => {
    const { compare } = collationOf(type.collation)
    return (one, other) => compare(one, other) === 0
  }),
}
