// Elementary functions that give the same last bit as TiDB on x86-64, so that a condition selects the same rows wherever it runs.
// `Math` is more accurate, but rounds differently. The approximations are the published ones that Go uses: Cephes for the circular
// functions, fdlibm for the logarithm, and Shibata's for the exponential. The order of operations matters throughout.

const horner = (x: number, coefficients: readonly number[]): number =>
  coefficients.reduce((sum, coefficient) => sum * x + coefficient)
const isNegative = (x: number): boolean => x < 0 || Object.is(x, -0)

const scratch = new DataView(new ArrayBuffer(8))

/** For a finite x other than zero: x = fraction * 2^exponent, with the magnitude of the fraction in [0.5, 1). */
function frexp(x: number): [fraction: number, exponent: number] {
  const lift = Math.abs(x) < 2 ** -1000 ? 64 : 0
  scratch.setFloat64(0, x * 2 ** lift)
  const high = scratch.getUint16(0)
  scratch.setUint16(0, (high & 0x800f) | (1022 << 4))
  return [scratch.getFloat64(0), ((high >> 4) & 0x7ff) - 1022 - lift]
}

function powerOfTwo(exponent: number): number {
  scratch.setFloat64(0, 0)
  scratch.setUint16(0, Math.min(Math.max(exponent + 1023, 0), 0x7ff) << 4)
  return scratch.getFloat64(0)
}

/** Multiplies by a power of two in two steps, because the factor alone may be out of range. */
const ldexp = (x: number, exponent: number): number =>
  x * powerOfTwo(exponent >> 1) * powerOfTwo(exponent - (exponent >> 1))

/** a * b + c, with the rounding errors of both operations added back. */
function fusedMultiplyAdd(a: number, b: number, c: number): number {
  const highPart = (x: number): number => 134217729 * x - (134217729 * x - x)
  const aHigh = highPart(a)
  const bHigh = highPart(b)
  const product = a * b
  const productError = aHigh * bHigh - product + aHigh * (b - bHigh) + (a - aHigh) * bHigh + (a - aHigh) * (b - bHigh)
  const sum = product + c
  const addend = sum - product
  return sum + (product - (sum - addend) + (c - addend) + productError)
}

const inverseFactorials = [1 / 40320, 1 / 5040, 1 / 720, 1 / 120, 1 / 24, 1 / 6, 1 / 2, 1]

export function exp(x: number): number {
  if (x > 709.782712893384) return Infinity
  if (x < -746) return 0
  const twos = Math.round(x * Math.LOG2E)
  if (twos > 1023) return Infinity
  const reduced =
    fusedMultiplyAdd(-twos, 2.8235290563031577e-13, fusedMultiplyAdd(-twos, 0.6931471805596629565, x)) / 16
  // The series gives e^(r/16) - 1, and each squaring keeps that form.
  let excess = reduced * inverseFactorials.reduce((sum, coefficient) => fusedMultiplyAdd(sum, reduced, coefficient))
  for (let step = 0; step < 3; step++) excess *= excess + 2
  return ldexp(fusedMultiplyAdd(excess, excess + 2, 1), twos)
}

const logOddTerms = [0.14798198605116586, 0.1818357216161805, 0.2857142874366239, 0.6666666666666735]
const logEvenTerms = [0.15313837699209373, 0.22222198432149784, 0.3999999999940942]

/** The natural logarithm of a positive x. */
export function log(x: number): number {
  if (x === Infinity) return x
  const [fraction, exponent] = frexp(x)
  const isLow = fraction <= Math.SQRT1_2
  const twos = isLow ? exponent - 1 : exponent
  const f = (isLow ? 2 * fraction : fraction) - 1
  const s = f / (2 + f)
  const square = s * s
  const fourth = square * square
  const series = square * horner(fourth, logOddTerms) + fourth * horner(fourth, logEvenTerms)
  const half = 0.5 * f * f
  return twos * 0.6931471803691238 - (half - (s * (half + series) + twos * 1.9082149292705877e-10) - f)
}

export const log10 = (x: number): number => log(x) * Math.LOG10E

export function log2(x: number): number {
  const [fraction, exponent] = frexp(x)
  return fraction === 0.5 ? exponent - 1 : log(fraction) * Math.LOG2E + exponent
}

/** Multiplies repeated squares for the whole part of the power. Exponents are kept apart, so that no step overflows. */
export function pow(x: number, y: number): number {
  if (y === 0 || x === 1) return 1
  if (y === 1) return x
  if (x === 0 || !Number.isFinite(x) || !(Math.abs(y) < 2 ** 63) || (x < 0 && !Number.isInteger(y))) return x ** y
  if (Math.abs(y) === 0.5) return y > 0 ? Math.sqrt(x) : 1 / Math.sqrt(x)
  let whole = Math.trunc(Math.abs(y))
  if (Math.abs(y) - whole > 0.5) whole++
  let result = whole === Math.abs(y) ? 1 : exp((Math.abs(y) - whole) * log(x))
  let twos = 0
  for (let [square, squareTwos] = frexp(x); whole > 0; whole = Math.floor(whole / 2)) {
    if (Math.abs(squareTwos) > 4096) {
      twos += squareTwos
      break
    }
    if (whole % 2 === 1) [result, twos] = [result * square, twos + squareTwos]
    square *= square
    squareTwos *= 2
    if (square < 0.5) [square, squareTwos] = [2 * square, squareTwos - 1]
  }
  return y < 0 ? ldexp(1 / result, -twos) : ldexp(result, twos)
}

const fixedPointBits = 1280n
let fourOverPi: bigint | undefined

/** Computes 4/π in fixed point, by Machin's formula. */
function computeFourOverPi(): bigint {
  const inverseArctangent = (n: bigint): bigint => {
    let sum = 0n
    for (let k = 1n, power = (1n << fixedPointBits) / n; power !== 0n; k += 2n, power /= -n * n) sum += power / k
    return sum
  }
  return (1n << (2n * fixedPointBits)) / (4n * inverseArctangent(5n) - inverseArctangent(239n))
}

/** Writes x >= 0 as an even number of eighths of a turn, modulo 8, plus an angle of at most one eighth either way. */
function reduceAngle(x: number): [eighths: number, angle: number] {
  if (x < 2 ** 29) {
    const whole = Math.floor(x * (4 / Math.PI))
    const even = whole + (whole % 2)
    return [even % 8, x - even * 0.7853981256484985 - even * 3.774894707930798e-8 - even * 2.6951514290790595e-15]
  }
  const [fraction, exponent] = frexp(x)
  const product =
    (BigInt(fraction * 2 ** 53) * (fourOverPi ??= computeFourOverPi())) >>
    (fixedPointBits - BigInt(exponent - 53) - 128n)
  const whole = Number((product >> 128n) & 7n)
  const rest = BigInt.asUintN(128, product)
  const dropped = BigInt(Math.max(rest.toString(2).length - 53, 0))
  const part = Number((rest >> dropped) << dropped) * powerOfTwo(-128)
  return [(whole + (whole % 2)) % 8, (part - (whole % 2)) * (Math.PI / 4)]
}

const sineTerms = [
  1.5896230157654656e-10, -2.5050747762857807e-8, 2.7557313621385722e-6, -1.984126982958954e-4, 8.333333333322118e-3,
  -0.1666666666666663,
]
const cosineTerms = [
  -1.1358536521387682e-11, 2.087570084197473e-9, -2.755731417929674e-7, 2.4801587288851704e-5, -1.3888888888873056e-3,
  0.041666666666666595,
]

function sineOf(eighths: number, angle: number): number {
  const square = angle * angle
  const value =
    eighths % 4 === 0
      ? angle + angle * square * horner(square, sineTerms)
      : 1 - 0.5 * square + square * square * horner(square, cosineTerms)
  return eighths % 8 < 4 ? value : -value
}

/** Extends a function of x >= 0 by f(-x) = -f(x). */
const odd =
  (positive: (x: number) => number) =>
  (x: number): number =>
    isNegative(x) ? -positive(-x) : positive(x)

export const sin = odd(x => (Number.isFinite(x) ? sineOf(...reduceAngle(x)) : NaN))

export function cos(x: number): number {
  if (!Number.isFinite(x)) return NaN
  const [eighths, angle] = reduceAngle(Math.abs(x))
  return sineOf(eighths + 2, angle)
}

const tangentNumerator = [-13093.693918138379, 1153516.6483858742, -17956525.197648488]
const tangentDenominator = [1, 13681.296347069296, -1320892.3444021097, 25008380.18233579, -53869575.592945464]

export const tan = odd(x => {
  if (!Number.isFinite(x)) return NaN
  const [eighths, angle] = reduceAngle(x)
  const square = angle * angle
  const value =
    square > 1e-14
      ? angle + angle * ((square * horner(square, tangentNumerator)) / horner(square, tangentDenominator))
      : angle
  return eighths % 4 === 0 ? value : -1 / value
})

const arctangentNumerator = [
  -0.8750608600031904, -16.157537187333652, -75.00855792314705, -122.88666844901361, -64.85021904942025,
]
const arctangentDenominator = [
  1, 24.858464901423062, 165.02700983169885, 432.88106049129027, 485.3903996359137, 194.5506571482614,
]
/** The rounding error of the double nearest to pi/2. */
const halfPiError = 6.123233995736766e-17

const smallArctangent = (x: number): number =>
  x * ((x * x * horner(x * x, arctangentNumerator)) / horner(x * x, arctangentDenominator)) + x

export const atan = odd(x => {
  if (x <= 0.66) return smallArctangent(x)
  if (x > 2.414213562373095) return Math.PI / 2 - smallArctangent(1 / x) + halfPiError
  return Math.PI / 4 + smallArctangent((x - 1) / (x + 1)) + 0.5 * halfPiError
})

export function atan2(y: number, x: number): number {
  if (x === 0 || y === 0) return Math.atan2(y, x)
  const angle = atan(y / x)
  return x > 0 ? angle : angle <= 0 ? angle + Math.PI : angle - Math.PI
}

export const asin = odd(x => (x > 0.7 ? Math.PI / 2 - atan(Math.sqrt(1 - x * x) / x) : atan(x / Math.sqrt(1 - x * x))))
export const acos = (x: number): number => Math.PI / 2 - asin(x)
