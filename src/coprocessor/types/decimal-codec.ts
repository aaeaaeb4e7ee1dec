import { Decimal, powerOfTen, scaleMax, wordDigits, wordsFor, wordsMax } from './decimal.js'
import { DecodeError, SqlError } from './errors.js'

const bytesForDigits = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4] as const
const groupLimits = Array.from({ length: wordDigits + 1 }, (_, digits) => Number(powerOfTen(digits)))
const wordBase = powerOfTen(wordDigits)
const bytesFor = (digits: number): number => 4 * Math.floor(digits / wordDigits) + bytesForDigits[digits % wordDigits]!

/** The size of a decimal in TiDB's chunk encoding. */
export const decimalChunkBytes = 40

const layouts = new Map<number, readonly number[]>()

/** The number of digits in each group of the binary form. Groups are counted outward from the point. */
function groupsOf(precision: number, scale: number): readonly number[] {
  let groups = layouts.get((precision << 8) | scale)
  if (groups === undefined) {
    const whole = precision - scale
    const fullWords = new Array<number>(Math.floor(whole / wordDigits) + Math.floor(scale / wordDigits)).fill(
      wordDigits,
    )
    groups = [whole % wordDigits, ...fullWords, scale % wordDigits].filter(digits => digits > 0)
    layouts.set((precision << 8) | scale, groups)
  }
  return groups
}

/** The length of the encoded decimal at `offset`, including its precision and scale bytes. @throws DecodeError */
export function encodedDecimalBytes(bytes: Uint8Array, offset = 0, end = bytes.length): number {
  if (offset + 3 > end) throw new DecodeError('a decimal is cut short')
  const precision = bytes[offset]!
  const scale = bytes[offset + 1]!
  if (precision === 0 || scale > precision || precision > wordsMax * wordDigits) {
    throw new DecodeError(`a decimal has the invalid precision and scale (${precision}, ${scale})`)
  }
  const length = 2 + bytesFor(precision - scale) + bytesFor(scale)
  if (offset + length > end) throw new DecodeError(`a decimal needs ${length} bytes, but ${end - offset} are left`)
  return length
}

/** Reads a precision byte, a scale byte and MySQL's binary form. @throws DecodeError */
export function decodeDecimal(bytes: Uint8Array, offset = 0, end = bytes.length): Decimal {
  encodedDecimalBytes(bytes, offset, end)
  const precision = bytes[offset]!
  const scale = bytes[offset + 1]!
  const first = offset + 2
  const mask = bytes[first]! >= 0x80 ? 0 : 0xff
  // Most values are safe integers, which need one conversion to a bigint instead of two operations per group.
  let small = 0
  let large: bigint | undefined
  let at = first
  for (const digits of groupsOf(precision, scale)) {
    let group = 0
    for (const stop = at + bytesForDigits[digits]!; at < stop; at++)
      group = group * 256 + (bytes[at]! ^ mask ^ (at === first ? 0x80 : 0))
    const limit = groupLimits[digits]!
    if (group >= limit) throw new DecodeError(`a decimal has the value ${group} in a group of ${digits} digits`)
    if (large === undefined && small * limit + group <= Number.MAX_SAFE_INTEGER) small = small * limit + group
    else large = (large ?? BigInt(small)) * powerOfTen(digits) + BigInt(group)
  }
  const magnitude = large ?? BigInt(small)
  return new Decimal(mask === 0 ? magnitude : -magnitude, scale)
}

/**
 * Writes a precision byte, a scale byte and MySQL's binary form. Values of equal precision and scale sort by their bytes.
 * Without those two arguments, the value's own digits are used. @throws SqlError if the integer part does not fit
 */
export function encodeDecimal(value: Decimal, precision?: number, scale = Math.min(value.scale, scaleMax)): Uint8Array {
  const rounded = value.round(scale)
  const digitCount = precision ?? Math.max(rounded.integerDigits + scale, 1)
  let rest = rounded.magnitude
  if (rest >= powerOfTen(digitCount) || digitCount > wordsMax * wordDigits) {
    throw new SqlError(1690, `DECIMAL value is out of range in '(${digitCount}, ${scale})'`)
  }
  const bytes = new Uint8Array(2 + bytesFor(digitCount - scale) + bytesFor(scale))
  const mask = rounded.isNegative ? 0xff : 0
  let at = bytes.length
  for (const digits of groupsOf(digitCount, scale).toReversed()) {
    let group = Number(rest % powerOfTen(digits))
    rest /= powerOfTen(digits)
    for (let left = bytesForDigits[digits]!; left > 0; left--, group >>>= 8) bytes[--at] = (group & 0xff) ^ mask
  }
  bytes[0] = digitCount
  bytes[1] = scale
  bytes[2]! ^= 0x80
  return bytes
}

/** Writes all `decimalChunkBytes` bytes: three digit counts, the sign, and nine words. @throws SqlError if it has over 81 digits */
export function writeDecimalChunk(decimal: Decimal, view: DataView, offset: number): void {
  const value = decimal.limited()
  if (value === undefined) throw new SqlError(1690, `DECIMAL value is out of range in '${decimal.toString()}'`)
  const fractionWords = wordsFor(value.scale)
  const integerDigits = Math.max(value.integerDigits, fractionWords < wordsMax ? 1 : 0)
  const used = wordsFor(integerDigits) + fractionWords
  view.setUint8(offset, integerDigits)
  view.setUint8(offset + 1, value.scale)
  view.setUint8(offset + 2, value.resultScale)
  view.setUint8(offset + 3, value.isNegative ? 1 : 0)
  let rest = value.magnitude * powerOfTen(fractionWords * wordDigits - value.scale)
  for (let word = wordsMax - 1; word >= 0; word--) {
    view.setInt32(offset + 4 + 4 * word, word < used ? Number(rest % wordBase) : 0, true)
    if (word < used) rest /= wordBase
  }
}

/** @throws DecodeError */
export function readDecimalChunk(view: DataView, offset: number): Decimal {
  const scale = view.getUint8(offset + 1)
  const used = wordsFor(view.getUint8(offset)) + wordsFor(scale)
  if (used > wordsMax) throw new DecodeError(`a decimal has ${used} words, more than ${wordsMax}`)
  let digits = 0n
  for (let word = 0; word < used; word++)
    digits = digits * wordBase + BigInt(view.getUint32(offset + 4 + 4 * word, true))
  const magnitude = digits / powerOfTen(wordsFor(scale) * wordDigits - scale)
  return new Decimal(view.getUint8(offset + 3) === 0 ? magnitude : -magnitude, scale, view.getUint8(offset + 2))
}
