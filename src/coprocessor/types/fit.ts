// The last step of a cast: applying the length, scale and sign of the result type.
import type { Context } from './context.js'
import { incorrectValue, outOfRange } from './convert.js'
import { Decimal, powerOfTen } from './decimal.js'
import { SqlError } from './errors.js'
import { MysqlType, isUnsigned, type FieldType } from './field-type.js'
import { formatRealInMessage, roundToEven } from './real.js'
import { isAscii, type Bytes } from './values.js'

/** TiDB's default `max_allowed_packet`. The session's value does not travel with a plan. */
export const resultBytesMax = 64 * 2 ** 20
const floatMax = 3.4028234663852886e38
/** The most digits that a decimal is fitted to. It exceeds any type that TiDB infers, and bounds the work of a malformed plan. */
const decimalDigitsMax = 255

/** Losing fraction digits is a warning in every kind of statement. */
export function fitDecimal(context: Context, value: Decimal, type: FieldType): Decimal {
  const { length, decimals } = type
  let result = value
  if (length >= 0 && decimals >= 0) {
    if (length < decimals)
      throw new SqlError(1427, "For float(M,D), double(M,D) or decimal(M,D), M must be >= D (column '').")
    if (value.scale !== decimals) result = value.round(Math.min(decimals, decimalDigitsMax))
    if (length <= decimalDigitsMax && result.magnitude >= powerOfTen(length)) {
      context.overflowed(1690, outOfRange('DECIMAL', `(${length}, ${decimals})`))
      result = Decimal.largest(length, decimals, value.isNegative)
    } else if (value.scale > decimals && result.compare(value) !== 0) {
      context.warn(1292, incorrectValue('DECIMAL', value.displayed().toString()))
    }
  }
  return result.isNegative && isUnsigned(type) ? Decimal.zero : result
}

/** @throws SqlError in every kind of statement, if the value is out of range */
export function fitReal(value: number, type: FieldType): number {
  let result = value
  if (type.length >= 0 && type.decimals >= 0) {
    const unit = Number(`1e${type.decimals}`)
    if (Number.isFinite(value * unit)) result = roundToEven(value * unit) / unit
    if (Math.abs(result) > Number(`1e${type.length - type.decimals}`) - 1 / unit)
      throw new SqlError(1690, outOfRange('DOUBLE', ''))
  }
  const isFloat = type.type === MysqlType.float
  if ((result < 0 && isUnsigned(type)) || (isFloat && Math.abs(result) > floatMax)) {
    throw new SqlError(1690, `constant ${formatRealInMessage(result)} overflows ${isFloat ? 'float' : 'double'}`)
  }
  return result
}

/** Whether a string type is binary. It checks the charset too, because TiDB overwrites a call type's collation with the derived one. */
const isBinary = (type: FieldType): boolean => type.charset === 'binary' || Math.abs(type.collation) === 63
const isBlob = ({ type }: FieldType): boolean => type >= MysqlType.tinyBlob && type <= MysqlType.blob
const multibyte = new RegExp(
  String.raw`[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf])[\x80-\xbf]` +
    String.raw`|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}`,
  'y',
)

/** Where the part that fits ends, and the length of the whole text in the type's unit. An invalid byte counts as a character. */
function measure(text: Bytes, type: FieldType): { end: number; length: number } {
  if (type.charset === 'binary' || isAscii(text)) return { end: type.length, length: text.length }
  const inBytes = isBlob(type)
  let end = 0
  let characters = 0
  for (let at = 0; at < text.length;) {
    multibyte.lastIndex = at
    at = text.charCodeAt(at) >= 0x80 && multibyte.test(text) ? multibyte.lastIndex : at + 1
    characters++
    if ((inBytes ? at : characters) <= type.length) end = at
  }
  return { end, length: inBytes ? text.length : characters }
}

function cut(context: Context, text: Bytes, type: FieldType): Bytes {
  const { end, length } = measure(text, type)
  if (end >= text.length) return text
  const isChar = type.type === MysqlType.string || type.type === MysqlType.varchar
  const lengths = `field len ${type.length}, data len ${length}`
  if (!isChar || isBinary(type) || /[^ \t\n\r]/.test(text.slice(end)))
    context.truncated(1406, `Data Too Long, ${lengths}`)
  else if (type.type === MysqlType.varchar) context.warn(1265, `Data truncated, ${lengths}`)
  return text.slice(0, end)
}

/** Cuts text to the type's length, and pads a BINARY(n) with zero bytes. @returns null if the padded value would be too large */
export function fitString(context: Context, text: Bytes, type: FieldType, pad = true): Bytes | null {
  if (type.length < 0) return text
  if (text.length > type.length) return cut(context, text, type)
  if (!pad || type.type !== MysqlType.string || !isBinary(type)) return text
  if (type.length > resultBytesMax) {
    const message = `Result of cast_as_binary() was larger than max_allowed_packet (${resultBytesMax}) - truncated`
    if (!context.toleratesTruncation) throw new SqlError(1301, message)
    context.warn(1301, message)
    return null
  }
  context.host.allocate(type.length)
  return text.padEnd(type.length, '\0')
}
