/** A DATE, DATETIME or TIMESTAMP as calendar fields, which may be zero or invalid. A TIMESTAMP is in the session's time zone. */
export class Time {
  constructor(
    readonly year: number, readonly month: number, readonly day: number,
    readonly hour: number, readonly minute: number, readonly second: number, readonly micro: number,
    /** `MysqlType.date`, `.datetime` or `.timestamp`. */
    readonly type: number,
    /** Digits of the fraction, 0 to 6. */
    readonly fsp: number,
  ) {}
}
