// Bit operators read their operands as unsigned 64-bit integers, and return one.
import { strict, type Family, type Signature } from '../../expr/signature.js'
import { wrapInt, type Int } from '../../types/values.js'

const bitsOf = (value: Int): bigint => BigInt.asUintN(64, BigInt(value))
const fits32Bits = (value: Int): value is number => typeof value === 'number' && value >>> 0 === value

const bitwise = (
  narrow: (left: number, right: number) => number,
  wide: (left: bigint, right: bigint) => bigint,
): Signature =>
  strict(
    ['int', 'int'],
    'int',
    () => (left, right) =>
      fits32Bits(left) && fits32Bits(right)
        ? narrow(left, right) >>> 0
        : wrapInt(wide(bitsOf(left), bitsOf(right)), true),
  )

const shift = (apply: (value: bigint, count: bigint) => bigint): Signature =>
  strict(
    ['int', 'int'],
    'int',
    () => (value, count) => (count < 0 || count > 63 ? 0 : wrapInt(apply(bitsOf(value), BigInt(count)), true)),
  )

export const bits: Family = {
  BitAndSig: bitwise(
    (left, right) => left & right,
    (left, right) => left & right,
  ),
  BitOrSig: bitwise(
    (left, right) => left | right,
    (left, right) => left | right,
  ),
  BitXorSig: bitwise(
    (left, right) => left ^ right,
    (left, right) => left ^ right,
  ),
  BitNegSig: strict(['int'], 'int', () => value => wrapInt(~bitsOf(value), true)),
  LeftShift: shift((value, count) => value << count),
  RightShift: shift((value, count) => value >> count),
}
