/** MySQL holds a decimal in nine words of nine digits. The point falls between two words. */
export const wordDigits = 9
export const wordsMax = 9
/** The most digits after the point that a column or a displayed value has. */
export const scaleMax = 30

const powers = Array.from({ length: 200 }, (_, exponent) => 10n ** BigInt(exponent))
export const powerOfTen = (exponent: number): bigint => powers[exponent] ?? 10n ** BigInt(exponent)
export const wordsFor = (digits: number): number => Math.ceil(digits / wordDigits)

/** `halfUp` rounds a half away from zero. `down` rounds toward zero. */
export type Rounding = 'halfUp' | 'down' | 'ceiling' | 'floor'

/** An exact decimal number: `unscaled / 10^scale`. Arithmetic has no upper bound; `limited` applies MySQL's. */
export class Decimal {
  static readonly zero = new Decimal(0n, 0)

  /** @param resultScale  the digits that are displayed. A quotient carries more than it displays, and later arithmetic uses them. */
  constructor(
    readonly unscaled: bigint,
    readonly scale: number,
    readonly resultScale = scale,
  ) {}

  static fromInt(value: number | bigint): Decimal {
    return new Decimal(BigInt(value), 0)
  }

  /** The value with the most digits in DECIMAL(precision, scale). */
  static largest(precision: number, scale: number, negative: boolean): Decimal {
    const unscaled = powerOfTen(precision) - 1n
    return new Decimal(negative ? -unscaled : unscaled, scale)
  }

  get isZero(): boolean {
    return this.unscaled === 0n
  }
  get isNegative(): boolean {
    return this.unscaled < 0n
  }
  get magnitude(): bigint {
    return this.unscaled < 0n ? -this.unscaled : this.unscaled
  }

  /** Digits before the point, without leading zeros. */
  get integerDigits(): number {
    return this.isZero ? 0 : Math.max(this.magnitude.toString().length - this.scale, 0)
  }

  negate(): Decimal {
    return new Decimal(-this.unscaled, this.scale, this.resultScale)
  }
  abs(): Decimal {
    return this.isNegative ? this.negate() : this
  }

  add(other: Decimal): Decimal {
    const scale = Math.max(this.scale, other.scale)
    return new Decimal(
      this.#widened(scale) + other.#widened(scale),
      scale,
      Math.max(this.resultScale, other.resultScale),
    )
  }

  subtract(other: Decimal): Decimal {
    const scale = Math.max(this.scale, other.scale)
    return new Decimal(
      this.#widened(scale) - other.#widened(scale),
      scale,
      Math.max(this.resultScale, other.resultScale),
    )
  }

  /** A product keeps one digit more than can be displayed. */
  multiply(other: Decimal): Decimal {
    const [left, right] = this.scale + other.scale > wordDigits ? shortenedFactors(this, other) : [this, other]
    const exact = left.scale + right.scale
    const scale = Math.min(exact, scaleMax + 1)
    const product = left.unscaled * right.unscaled
    const resultScale = Math.min(this.resultScale + other.resultScale, scaleMax)
    return new Decimal(scale === exact ? product : product / powerOfTen(exact - scale), scale, resultScale)
  }

  /** The quotient is cut off at a whole number of words. `other` must not be zero. @param increment  `div_precision_increment` */
  divide(other: Decimal, increment: number): Decimal {
    const resultScale = Math.min(this.resultScale + increment, scaleMax)
    if (this.isZero) return new Decimal(0n, resultScale)
    const scale =
      wordDigits *
      Math.max(wordsFor(this.scale) + wordsFor(other.scale), wordsFor(this.scale + other.scale + increment))
    return new Decimal(
      (this.unscaled * powerOfTen(scale - this.scale + other.scale)) / other.unscaled,
      scale,
      resultScale,
    )
  }

  /** The remainder has the sign of the dividend. `other` must not be zero. */
  remainder(other: Decimal): Decimal {
    const resultScale = Math.max(this.resultScale, other.resultScale)
    if (this.isZero) return new Decimal(0n, resultScale)
    const scale = Math.max(this.scale, other.scale)
    return new Decimal(this.#widened(scale) % other.#widened(scale), scale, resultScale)
  }

  /** @returns this object if it fits MySQL's 81 digits, a copy with a shorter fraction if that fits, or undefined on overflow */
  limited(): Decimal | undefined {
    if (this.scale <= 4 * wordDigits && this.magnitude < powerOfTen(5 * wordDigits)) return this
    const scale = (wordsMax - wordsFor(this.integerDigits)) * wordDigits
    if (scale < 0) return undefined
    return scale >= this.scale
      ? this
      : new Decimal(this.unscaled / powerOfTen(this.scale - scale), scale, this.resultScale)
  }

  /** Pads or rounds to `scale` digits after the point. */
  round(scale: number, rounding: Rounding = 'halfUp'): Decimal {
    if (scale === this.scale && scale === this.resultScale) return this
    if (scale >= this.scale) return new Decimal(this.#widened(scale), scale)
    const unit = powerOfTen(this.scale - scale)
    const kept = this.unscaled / unit
    const lost = this.unscaled % unit
    const away =
      rounding === 'halfUp'
        ? 2n * (lost < 0n ? -lost : lost) >= unit
        : rounding === 'ceiling'
          ? lost > 0n
          : rounding === 'floor' && lost < 0n
    return new Decimal(away ? kept + (lost < 0n ? -1n : 1n) : kept, scale)
  }

  /** The value as a client sees it. It is padded with zeros only as far as nine words allow. */
  displayed(): Decimal {
    const rounded = this.round(this.resultScale)
    return this.resultScale > this.scale ? (rounded.limited() ?? rounded) : rounded
  }

  /** The same value without trailing zeros in its fraction. */
  normalized(): Decimal {
    let { unscaled, scale } = this
    for (; scale > 0 && unscaled % 10n === 0n; scale--) unscaled /= 10n
    return new Decimal(unscaled, scale)
  }

  compare(other: Decimal): number {
    const scale = Math.max(this.scale, other.scale)
    const left = this.#widened(scale)
    const right = other.#widened(scale)
    return left < right ? -1 : left > right ? 1 : 0
  }

  toBigInt(rounding: Rounding = 'halfUp'): bigint {
    return this.round(0, rounding).unscaled
  }

  /** The double nearest to the displayed value. */
  toNumber(): number {
    const { unscaled, scale } = this.displayed()
    const digits = Number(unscaled)
    // One division of two exact doubles rounds correctly.
    return Number.isSafeInteger(digits) && scale <= 22
      ? digits / Number(powerOfTen(scale))
      : Number(`${unscaled}e-${scale}`)
  }

  /** Formats the value with all `scale` fraction digits, which may be more than a client is shown. */
  toString(): string {
    const digits = this.magnitude.toString().padStart(this.scale + 1, '0')
    const point = digits.length - this.scale
    return (
      (this.isNegative ? '-' : '') + (this.scale === 0 ? digits : `${digits.slice(0, point)}.${digits.slice(point)}`)
    )
  }

  #widened(scale: number): bigint {
    return scale === this.scale ? this.unscaled : this.unscaled * powerOfTen(scale - this.scale)
  }
}

/** If a product would need more than nine words, MySQL drops fraction words from the factors, evenly, before it multiplies. */
function shortenedFactors(left: Decimal, right: Decimal): [Decimal, Decimal] {
  const leftWords = wordsFor(left.scale)
  const rightWords = wordsFor(right.scale)
  const excess = wordsFor(left.integerDigits) + wordsFor(right.integerDigits) + leftWords + rightWords - wordsMax
  if (excess <= 0) return [left, right]
  const cut = (factor: Decimal, words: number): Decimal =>
    factor.round(Math.min(factor.scale, Math.max(words, 0) * wordDigits), 'down')
  const fromLeft = leftWords <= rightWords ? Math.floor(excess / 2) : Math.ceil(excess / 2)
  return [cut(left, leftWords - fromLeft), cut(right, rightWords - (excess - fromLeft))]
}
