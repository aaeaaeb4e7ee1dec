import { batchRowsMax } from '../expr/vector.js'
import { SqlError } from './errors.js'

/** Bits of `Session.flags`: the kind of statement, and which problems it tolerates. */
export const StatementFlag = {
  ignoreTruncate: 1,
  truncateAsWarning: 2,
  padCharToFullLength: 4,
  inInsert: 8,
  inUpdateOrDelete: 16,
  inSelect: 32,
  overflowAsWarning: 64,
  ignoreZeroInDate: 128,
  dividedByZeroAsWarning: 256,
  inLoadData: 1024,
} as const

/** The bits of MySQL's `sql_mode` that affect evaluation. They all fit in 53 bits; test them with `Context.hasMode`. */
export const SqlMode = {
  noUnsignedSubtraction: 2 ** 6,
  strictTransTables: 2 ** 21,
  strictAllTables: 2 ** 22,
  noZeroInDate: 2 ** 23,
  noZeroDate: 2 ** 24,
  invalidDates: 2 ** 25,
  errorForDivisionByZero: 2 ** 26,
  allowInvalidDates: 2 ** 32,
} as const

/** The session state that travels with a plan. */
export interface Session {
  readonly flags: number
  readonly sqlMode: number
  /** An IANA name. If it is empty, `timeZoneOffset` applies. */
  readonly timeZoneName: string
  /** Seconds east of UTC. */
  readonly timeZoneOffset: number
  readonly divPrecisionIncrement: number
  /** Warnings beyond this number are counted but not listed. */
  readonly warningsMax: number
}

/** The session of a plain SELECT in UTC. */
export const selectSession: Session = {
  flags:
    StatementFlag.truncateAsWarning |
    StatementFlag.overflowAsWarning |
    StatementFlag.dividedByZeroAsWarning |
    StatementFlag.inSelect |
    StatementFlag.ignoreZeroInDate,
  sqlMode: 0,
  timeZoneName: '',
  timeZoneOffset: 0,
  divPrecisionIncrement: 4,
  warningsMax: 64,
}

/** What evaluation needs from the outside world. */
export interface Host {
  /** Throws if the task was cancelled or is past its deadline. A loop whose length depends on the data calls it regularly. */
  readonly checkpoint: () => void
  /** Accounts for bytes that the current batch holds, and throws if the task is over its memory limit. */
  readonly allocate: (bytes: number) => void
  readonly wallMs: () => number
  readonly randomBytes: (count: number) => Uint8Array
}

export interface Warning {
  readonly code: number
  readonly message: string
  /** A field of a date is not an integer. A cast from a string reports that under another code. */
  readonly isBadNumber?: true
}

/** The state of one task's evaluation. It decides whether a problem is ignored, a warning or an error. */
export class Context {
  readonly warnings: Warning[] = []
  warningCount = 0

  /** @param batchRows  the most rows in a batch of this task */
  constructor(
    readonly session: Session,
    readonly host: Host,
    readonly batchRows = batchRowsMax,
  ) {}

  hasFlag(flags: number): boolean {
    return (this.session.flags & flags) !== 0
  }
  hasMode(mode: number): boolean {
    return Math.floor(this.session.sqlMode / mode) % 2 === 1
  }
  get isStrict(): boolean {
    return this.hasMode(SqlMode.strictTransTables) || this.hasMode(SqlMode.strictAllTables)
  }
  get toleratesTruncation(): boolean {
    return this.hasFlag(StatementFlag.ignoreTruncate | StatementFlag.truncateAsWarning)
  }

  warn(code: number, message: string): void {
    if (this.warningCount++ < this.session.warningsMax) this.warnings.push({ code, message })
  }

  /** Reports that a value lost part of its content. */
  truncated(code: number, message: string): void {
    if (this.hasFlag(StatementFlag.ignoreTruncate)) return
    if (!this.hasFlag(StatementFlag.truncateAsWarning)) throw new SqlError(code, message)
    this.warn(code, message)
  }

  /** Reports that a conversion clipped a value to the range of its type. @param warning  if it differs from the error */
  overflowed(code: number, message: string, warning: Warning = { code, message }): void {
    if (this.hasFlag(StatementFlag.ignoreTruncate)) return
    if (!this.hasFlag(StatementFlag.overflowAsWarning | StatementFlag.truncateAsWarning))
      throw new SqlError(code, message)
    this.warn(warning.code, warning.message)
  }

  /** @returns the result of a division by zero, if the statement tolerates it */
  dividedByZero(): null {
    if (this.hasFlag(StatementFlag.inInsert | StatementFlag.inUpdateOrDelete)) {
      // TiDB sends no sql_mode. It clears the flag exactly when its own mode makes this an error.
      const hasMode = this.session.sqlMode !== 0
      if (hasMode && !this.hasMode(SqlMode.errorForDivisionByZero)) return null
      if ((this.isStrict || !hasMode) && !this.hasFlag(StatementFlag.dividedByZeroAsWarning))
        throw new SqlError(1365, 'Division by 0')
    }
    this.warn(1365, 'Division by 0')
    return null
  }
}
