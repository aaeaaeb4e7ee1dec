import { fractionText, padded } from './calendar.js'
import { Decimal } from './decimal.js'

/** 838:59:59, the largest TIME. */
export const durationNanosMax = (838 * 3600 + 59 * 60 + 59) * 1e9

/** MySQL's TIME. Its range, 838 hours either way, fits a safe integer of nanoseconds. The clock fields are those of its absolute value. */
export class Duration {
  readonly nanos: number

  /** @param fsp  digits of the fraction, 0 to 6 */
  constructor(
    nanos: number,
    readonly fsp: number,
  ) {
    // The addition turns -0 into 0.
    this.nanos = nanos + 0
  }

  get wholeSeconds(): number {
    return Math.floor(Math.abs(this.nanos) / 1e9)
  }
  get hour(): number {
    return Math.floor(this.wholeSeconds / 3600)
  }
  get minute(): number {
    return Math.floor(this.wholeSeconds / 60) % 60
  }
  get second(): number {
    return this.wholeSeconds % 60
  }
  get micro(): number {
    return Math.floor((Math.abs(this.nanos) % 1e9) / 1000)
  }

  /** Returns a negative number, zero or a positive number if this duration is less than, equal to or greater than `other`. */
  compare(other: Duration): number {
    return this.nanos - other.nanos
  }

  /** Rounds to `fsp` digits. As in TiDB, a half goes up for negative values too. */
  round(fsp: number): Duration {
    if (fsp === this.fsp) return this
    const unit = 10 ** (9 - fsp)
    return new Duration(Math.floor((this.nanos + unit / 2) / unit) * unit, fsp)
  }

  toString(): string {
    const sign = this.nanos < 0 ? '-' : ''
    return `${sign}${padded(this.hour)}:${padded(this.minute)}:${padded(this.second)}${fractionText(this.micro, this.fsp)}`
  }

  /** hhmmss with `fsp` digits of the fraction. */
  toDecimal(): Decimal {
    return new Decimal(BigInt(this.#unscaled()), this.fsp)
  }

  toNumber(): number {
    return this.#unscaled() / 10 ** this.fsp
  }

  #unscaled(): number {
    const digits =
      (this.hour * 10_000 + this.minute * 100 + this.second) * 10 ** this.fsp +
      Math.floor(this.micro / 10 ** (6 - this.fsp))
    return this.nanos < 0 ? 0 - digits : digits
  }
}
