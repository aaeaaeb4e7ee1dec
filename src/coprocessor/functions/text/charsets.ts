// Letter case, and conversion between a character set's own bytes and the UTF-8 in which TiDB holds all text.
import { strict, type Family, type Signature } from '../../expr/signature.js'
import { lazyTable } from '../../types/character-table.js'
import type { Context } from '../../types/context.js'
import { SqlError } from '../../types/errors.js'
import { decodeGbk, encodeGbk } from '../../types/gbk.js'
import { lowerCase, upperCase } from '../../types/generated/characters.js'
import { encodeCodePoint, isValidUtf8, mapCharacters } from '../../types/utf8.js'
import { arrayOf, isAscii, type Bytes } from '../../types/values.js'
import { accounted, Pieces } from './result-size.js'

/** Letters whose other case GBK lacks. */
const caselessInGbk = new Set(Array.from('àáèéêìíòóùúüāēěīńňōūǎǐǒǔǖǘǚǜⅪⅫ', letter => letter.charCodeAt(0)))

/** Maps one character to one character, unlike JavaScript, which turns ß into SS. */
function changeCase(packed: string, changeAscii: (text: Bytes) => Bytes): Signature {
  const table = lazyTable(packed)
  return strict(['string'], 'string', ({ context, args: [{ type }] }) => {
    const change = (point: number): Bytes =>
      encodeCodePoint(type.charset === 'gbk' && caselessInGbk.has(point) ? point : (table().values[point] ?? point))
    return text =>
      accounted(context, isAscii(text) ? changeAscii(text) : mapCharacters(text, change, context.host.checkpoint))
  })
}

const hex = (bytes: Bytes): string => arrayOf(bytes).toString('hex').toUpperCase()

function toBinary(context: Context, text: Bytes, charset: string): Bytes {
  if (isAscii(text) || charset === 'binary' || charset === 'latin1') return text
  const encode = charset === 'gbk' ? encodeGbk : charset === 'ascii' ? () => undefined : encodeCodePoint
  return accounted(
    context,
    mapCharacters(
      text,
      (point, at, width) => {
        const bytes = point < 0x80 ? text[at] : width === 1 ? undefined : encode(point)
        if (bytes !== undefined) return bytes
        throw new SqlError(
          1300,
          `Invalid ${charset === 'utf8' ? 'utf8mb4' : charset} character string: '${hex(text.slice(at, at + width))}'`,
        )
      },
      context.host.checkpoint,
    ),
  )
}

/** @returns undefined if the bytes are not valid in the character set */
function decode(context: Context, bytes: Bytes, charset: string): Bytes | null | undefined {
  if (isAscii(bytes) || charset === 'binary' || charset === 'latin1') return bytes
  if (charset !== 'gbk') return charset !== 'ascii' && isValidUtf8(bytes) ? bytes : undefined
  const pieces = new Pieces(context)
  for (let at = 0; at < bytes.length;) {
    const lead = bytes.charCodeAt(at++)
    const point = lead < 0x80 ? lead : decodeGbk((lead << 8) | bytes.charCodeAt(at++))
    if (point === 0 && lead !== 0) return undefined
    pieces.add(encodeCodePoint(point))
  }
  return pieces.finish('from_binary')
}

function fromBinary(context: Context, bytes: Bytes, charset: string): Bytes | null {
  const text = decode(context, bytes, charset)
  if (text !== undefined) return text
  const shown = bytes.slice(0, 6).replace(/[\x80-\xff]/g, byte => `\\x${hex(byte)}`) + (bytes.length > 6 ? '...' : '')
  context.warn(3854, `Cannot convert string '${shown}' from binary to ${charset}`)
  return null
}

const unchanged = strict(['string'], 'string', () => text => text)

export const charsets: Family = {
  Upper: unchanged,
  Lower: unchanged,
  UpperUTF8: changeCase(upperCase, text => text.toUpperCase()),
  LowerUTF8: changeCase(lowerCase, text => text.toLowerCase()),
  ToBinary: strict(
    ['string'],
    'string',
    ({ context, args: [{ type }] }) =>
      text =>
        toBinary(context, text, type.charset),
  ),
  FromBinary: {
    ...strict(
      ['string'],
      'string',
      ({ context, type }) =>
        bytes =>
          fromBinary(context, bytes, type.charset),
    ),
    note: 'invalid bytes give NULL and a warning, as in an explicit CAST under a strict sql_mode',
  },
}
