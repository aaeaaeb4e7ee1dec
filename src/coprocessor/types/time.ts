import { dateOfEpochDay, daysInMonth, epochDay, fractionText, fspOf, padded, secondsPerDay } from './calendar.js'
import { Decimal } from './decimal.js'
import { MysqlType } from './field-type.js'

/** The low four bits of a CoreTime that mark a DATE. */
const coreDateMark = 0b1110

/** A DATE, DATETIME or TIMESTAMP as calendar fields, which may be zero or invalid. A TIMESTAMP is in the session's time zone. */
export class Time {
  constructor(
    readonly year: number,
    readonly month: number,
    readonly day: number,
    readonly hour: number,
    readonly minute: number,
    readonly second: number,
    readonly micro: number,
    /** `MysqlType.date`, `.datetime` or `.timestamp`. */
    readonly type: number,
    /** Digits of the fraction, 0 to 6. */
    readonly fsp: number,
  ) {}

  static zero(type: number, fsp = 0): Time {
    return new Time(0, 0, 0, 0, 0, 0, 0, type, fsp)
  }

  /** Creates a time from seconds since 1970-01-01 00:00:00 on the same wall clock. */
  static fromSeconds(seconds: number, micro: number, type: number, fsp: number): Time {
    const days = Math.floor(seconds / secondsPerDay)
    const { year, month, day } = dateOfEpochDay(days)
    const clock = (seconds - days * secondsPerDay) | 0
    return new Time(year, month, day, (clock / 3600) | 0, ((clock / 60) | 0) % 60, clock % 60, micro, type, fsp)
  }

  /** Decodes the 64 bits that rows, keys and datums hold. `type` and `decimals` are those of the column. No zone is applied. */
  static fromPacked(packed: number | bigint, type: number, decimals: number): Time {
    const bits = BigInt(packed)
    return Time.fromPackedWords(Number((bits >> 32n) & 0xffffffffn), Number(bits & 0xffffffffn), type, decimals)
  }

  /** `fromPacked` for the upper and lower 32 bits, which needs no bigint. */
  static fromPackedWords(high: number, low: number, type: number, decimals: number): Time {
    const months = high >>> 14
    const isDate = type === MysqlType.date || type === MysqlType.newDate
    return new Time(
      (months / 13) & 0x3fff,
      months % 13,
      (high >>> 9) & 31,
      (high >>> 4) & 31,
      ((high & 15) << 2) | (low >>> 30),
      (low >>> 24) & 63,
      low & 0xfffff,
      isDate ? MysqlType.date : type,
      isDate ? 0 : fspOf(decimals),
    )
  }

  /** Decodes TiDB's CoreTime, the 64 bits that chunks and binary JSON hold. */
  static fromCoreWords(high: number, low: number): Time {
    const isDate = (low & 15) === coreDateMark
    return new Time(
      high >>> 18,
      (high >>> 14) & 15,
      (high >>> 9) & 31,
      (high >>> 4) & 31,
      ((high & 15) << 2) | (low >>> 30),
      (low >>> 24) & 63,
      (low >>> 4) & 0xfffff,
      isDate ? MysqlType.date : (low & 1) === 1 ? MysqlType.timestamp : MysqlType.datetime,
      isDate ? 0 : fspOf((low >>> 1) & 7),
    )
  }

  static fromCore(core: bigint): Time {
    return Time.fromCoreWords(Number((core >> 32n) & 0xffffffffn), Number(core & 0xffffffffn))
  }

  get packedHigh(): number {
    return (((this.year * 13 + this.month) << 14) | (this.day << 9) | (this.hour << 4) | (this.minute >> 2)) >>> 0
  }
  get packedLow(): number {
    return ((this.minute << 30) | (this.second << 24) | this.micro) >>> 0
  }
  toPacked(): bigint {
    return (BigInt(this.packedHigh) << 32n) | BigInt(this.packedLow)
  }

  get coreHigh(): number {
    return ((this.year << 18) | (this.month << 14) | (this.day << 9) | (this.hour << 4) | (this.minute >> 2)) >>> 0
  }
  get coreLow(): number {
    const mark =
      this.type === MysqlType.date ? coreDateMark : (this.fsp << 1) | (this.type === MysqlType.timestamp ? 1 : 0)
    return ((this.minute << 30) | (this.second << 24) | (this.micro << 4) | mark) >>> 0
  }
  toCore(): bigint {
    return (BigInt(this.coreHigh) << 32n) | BigInt(this.coreLow)
  }

  get isZero(): boolean {
    return (this.year | this.month | this.day | this.hour | this.minute | this.second | this.micro) === 0
  }
  get hasZeroInDate(): boolean {
    return this.month === 0 || this.day === 0
  }

  /** Whether the fields name a day of the calendar and a time of that day. */
  get isValid(): boolean {
    return (
      !this.hasZeroInDate &&
      this.month <= 12 &&
      this.day <= daysInMonth(this.year, this.month) &&
      this.hour < 24 &&
      this.minute < 60 &&
      this.second < 60 &&
      this.micro < 1e6
    )
  }

  get secondOfDay(): number {
    return this.hour * 3600 + this.minute * 60 + this.second
  }

  /** The inverse of `fromSeconds`. */
  get seconds(): number {
    return epochDay(this.year, this.month, this.day) * secondsPerDay + this.secondOfDay
  }

  /** The same fields under another type. A DATE has no fraction digits. */
  withType(type: number, fsp = this.fsp): Time {
    const { year, month, day, hour, minute, second, micro } = this
    return new Time(year, month, day, hour, minute, second, micro, type, type === MysqlType.date ? 0 : fsp)
  }

  toDate(): Time {
    return new Time(this.year, this.month, this.day, 0, 0, 0, 0, MysqlType.date, 0)
  }

  /** Orders two times by their calendar fields, ignoring the type and `fsp`. @returns a negative number, zero or a positive number */
  compare(other: Time): number {
    return (
      this.year - other.year ||
      this.month - other.month ||
      this.day - other.day ||
      this.hour - other.hour ||
      this.minute - other.minute ||
      this.second - other.second ||
      this.micro - other.micro
    )
  }

  /** A `Map` key that is the same exactly for values that compare equal. It does not preserve order. */
  get key(): number | bigint {
    return this.micro === 0 ? this.coreHigh * 256 + (((this.minute & 3) << 6) | this.second) : this.toPacked()
  }

  toString(): string {
    const date = `${padded(this.year, 4)}-${padded(this.month)}-${padded(this.day)}`
    if (this.type === MysqlType.date) return date
    return `${date} ${padded(this.hour)}:${padded(this.minute)}:${padded(this.second)}${fractionText(this.micro, this.fsp)}`
  }

  /** YYYYMMDD or YYYYMMDDhhmmss, without the fraction. */
  toInteger(): number {
    const date = this.year * 10_000 + this.month * 100 + this.day
    return this.type === MysqlType.date ? date : date * 1e6 + this.hour * 10_000 + this.minute * 100 + this.second
  }

  /** `toInteger` with `fsp` digits of the fraction. */
  toDecimal(): Decimal {
    if (this.isZero) return new Decimal(0n, 0)
    return new Decimal(
      (BigInt(this.toInteger()) * 1_000_000n + BigInt(this.micro)) / BigInt(10 ** (6 - this.fsp)),
      this.fsp,
    )
  }

  toNumber(): number {
    return Number(`${this.toInteger()}${fractionText(this.micro, this.fsp)}`)
  }
}
