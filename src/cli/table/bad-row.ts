export interface Place {
  /** The line on which the row begins, counted from 1. */
  readonly line: number
  /** The name of the table's column, if one is at fault. */
  readonly column?: string | undefined
}

/** A row of a file cannot be imported. A reader yields it if it can go on with the next row, and otherwise throws it. */
export class BadRow extends Error {
  override readonly name = 'BadRow'
  constructor(
    readonly place: Place,
    reason: string,
  ) {
    super(reason)
  }

  textIn(file: string): string {
    const { line, column } = this.place
    return `${file}:${line}: ${column === undefined ? '' : `column ${column}: `}${this.message}`
  }
}
