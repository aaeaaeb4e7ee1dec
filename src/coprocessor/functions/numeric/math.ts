import { nullable, strict, type Family, type Signature } from '../../expr/signature.js'
import type { Context } from '../../types/context.js'
import { outOfRange, trimSpace } from '../../types/convert.js'
import { Decimal, type Rounding } from '../../types/decimal.js'
import { SqlError } from '../../types/errors.js'
import { isUnsigned } from '../../types/field-type.js'
import { formatReal, formatRealInMessage, roundToEven } from '../../types/real.js'
import { int64Max, int64Min, uint64Max, wrapInt, type Bytes, type Int } from '../../types/values.js'
import { acos, asin, atan, atan2, cos, exp, log, log10, log2, pow, sin, tan } from './elementary.js'

const ofReal = (compute: (value: number) => number | null): Signature => strict(['real'], 'real', () => compute)
const sameInt = strict(['int'], 'int', () => value => value)
const intAsDecimal = strict(['int'], 'decimal', () => value => Decimal.fromInt(value))
const wholeDecimal = (rounding: Rounding): Signature =>
  strict(['decimal'], 'decimal', () => value => value.round(0, rounding))

const wholeInt = (rounding: Rounding): Signature =>
  strict(['decimal'], 'int', ({ type }) => value => {
    const whole = value.toBigInt(rounding)
    if (whole < int64Min || whole > int64Max) throw new SqlError(1690, outOfRange('BIGINT', value.toString()))
    return wrapInt(whole, isUnsigned(type))
  })

function finite(value: number, describe: () => string): number {
  if (!Number.isFinite(value)) throw new SqlError(1690, outOfRange('DOUBLE', describe()))
  return value
}

function invalidLogarithm(context: Context): null {
  context.warn(3020, 'Invalid argument for logarithm')
  return null
}

const logarithm = (compute: (value: number) => number): Signature =>
  strict(
    ['real'],
    'real',
    ({ context }) =>
      value =>
        value > 0 ? compute(value) : invalidLogarithm(context),
  )

/** The first value that MySQL's RAND generates from a seed. */
function firstRandom(seed: Int): number {
  const modulus = 0x3fffffff
  const low = Number(BigInt.asUintN(32, BigInt(seed)))
  const first = ((Math.imul(low, 0x10001) + 55555555) >>> 0) % modulus
  const second = (Math.imul(low, 0x10000001) >>> 0) % modulus
  return ((3 * first + second) % modulus) / modulus
}

const crcTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ ((crc & 1) * 0xedb88320)
  return crc
})

function crc32(text: Bytes): number {
  let crc = -1
  for (let at = 0; at < text.length; at++) crc = (crc >>> 8) ^ crcTable[(crc ^ text.charCodeAt(at)) & 0xff]!
  return ~crc >>> 0
}

/** The sign and the leading digits that are valid in the base. */
function parseInBase(input: Bytes, base: number): { negative: boolean; magnitude: bigint } {
  const text = trimSpace(input)
  const start = text[0] === '-' || text[0] === '+' ? 1 : 0
  let magnitude = 0n
  let end = start
  for (let digit; (digit = parseInt(text.charAt(end), base)) >= 0; end++) {
    if (magnitude <= uint64Max) magnitude = magnitude * BigInt(base) + BigInt(digit)
  }
  if (magnitude > uint64Max)
    throw new SqlError(1690, outOfRange('BIGINT UNSIGNED', text.slice(start, Math.min(end, 256))))
  return { negative: text[0] === '-', magnitude }
}

/** A negative base means that the number on that side is signed. */
function convertBase(text: Bytes, from: number, to: number): Bytes | null {
  if ([from, to].some(base => Math.abs(base) < 2 || Math.abs(base) > 36)) return null
  const { negative, magnitude } = parseInBase(text, Math.abs(from))
  const value = negative ? -magnitude : magnitude
  const clipped = from > 0 ? value : value < int64Min ? int64Min : value > int64Max ? int64Max : value
  return (to < 0 ? BigInt.asIntN(64, clipped) : BigInt.asUintN(64, clipped)).toString(Math.abs(to)).toUpperCase()
}

export const math: Family = {
  AbsInt: strict(['int'], 'int', () => value => {
    if (value === int64Min) throw new SqlError(1690, outOfRange('BIGINT', `abs(${value})`))
    return value < 0 ? -value : value
  }),
  AbsUInt: sameInt,
  AbsReal: ofReal(Math.abs),
  AbsDecimal: strict(['decimal'], 'decimal', () => value => value.abs()),
  Sign: strict(['real'], 'int', () => value => Math.sign(value) + 0),

  CeilIntToInt: sameInt,
  CeilIntToDec: intAsDecimal,
  CeilDecToInt: wholeInt('ceiling'),
  CeilDecToDec: wholeDecimal('ceiling'),
  CeilReal: ofReal(Math.ceil),
  FloorIntToInt: sameInt,
  FloorIntToDec: intAsDecimal,
  FloorDecToInt: wholeInt('floor'),
  FloorDecToDec: wholeDecimal('floor'),
  FloorReal: ofReal(Math.floor),
  RoundInt: sameInt,
  RoundDec: wholeDecimal('halfUp'),
  RoundReal: ofReal(roundToEven),

  Sqrt: ofReal(value => (value < 0 ? null : Math.sqrt(value))),
  Pow: strict(
    ['real', 'real'],
    'real',
    () => (base, power) => finite(pow(base, power), () => `pow(${formatReal(base)}, ${formatReal(power)})`),
  ),
  Exp: ofReal(value => finite(exp(value), () => `exp(${formatRealInMessage(value)})`)),
  Log1Arg: logarithm(log),
  Log2: logarithm(log2),
  Log10: logarithm(log10),
  Log2Args: strict(
    ['real', 'real'],
    'real',
    ({ context }) =>
      (base, value) =>
        base > 0 && base !== 1 && value > 0 ? log(value) / log(base) : invalidLogarithm(context),
  ),

  PI: strict([], 'real', () => () => Math.PI),
  Sin: ofReal(sin),
  Cos: ofReal(cos),
  Cot: ofReal(value => finite(1 / tan(value), () => `cot(${formatReal(value)})`)),
  Asin: ofReal(value => (Math.abs(value) > 1 ? null : asin(value))),
  Acos: ofReal(value => (Math.abs(value) > 1 ? null : acos(value))),
  Atan1Arg: ofReal(atan),
  Atan2Args: strict(['real', 'real'], 'real', () => atan2),
  Radians: ofReal(value => value * (Math.PI / 180)),
  Degrees: ofReal(value => (value * 180) / Math.PI),

  RandWithSeedFirstGen: nullable(['int'], 'real', () => seed => firstRandom(seed ?? 0)),
  CRC32: strict(['string'], 'int', () => crc32),
  Conv: strict(
    ['string', 'int', 'int'],
    'string',
    () => (text, from, to) => convertBase(text, Number(wrapInt(from, false)), Number(wrapInt(to, false))),
  ),
}
