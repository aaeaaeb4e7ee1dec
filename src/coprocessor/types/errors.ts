/** An evaluation error or a warning, with MySQL's code. It fails the SQL statement, not the request. */
export class SqlError extends Error {
  override readonly name = 'SqlError'
  constructor(
    readonly code: number,
    message: string,
  ) {
    super(message)
  }
}

/** The plan is malformed, too large, or uses something that is not supported. */
export class PlanError extends Error {
  override readonly name = 'PlanError'
}

/** A stored row, index entry or encoded value cannot be decoded. */
export class DecodeError extends Error {
  override readonly name = 'DecodeError'
}

/** A task needs more memory than its limit. */
export class MemoryLimitError extends Error {
  override readonly name = 'MemoryLimitError'
}
