/** Turns rows into the text of an exported file. */
import { stringify } from 'csv-stringify/sync'
import type { Column } from '../../client/table/schema.js'
import { textOf } from '../../client/table/text-forms.js'
import { usageError } from '../../runtime/process/command-error.js'
import { escapeFormula, escapeMark } from './formulas.js'
import { rowJson, type Row, type Shape } from './shape.js'

export interface FileWriter {
  readonly head: string
  linesOf(rows: readonly Row[]): string
}

export const jsonLinesWriter = ({ columns }: Shape): FileWriter => ({
  head: '',
  linesOf: rows => rows.map(row => `${JSON.stringify(rowJson(columns, row))}\n`).join(''),
})

/**
 * Besides the cells that CSV requires, these get quotes: blank text and `\N`, which could mean null; `\.`, which ends PostgreSQL's
 * input; and text with a character at which a spreadsheet in another locale would begin a new cell, and so a formula.
 */
const quoted = /^\s*$|^\\[.N]$|[,;\t]/

/** Null is an empty cell, and the empty string is `""`, as in PostgreSQL. @throws CommandError */
export function csvWriter(
  shape: Shape,
  options: { readonly delimiter: string; readonly escapes: boolean },
): FileWriter {
  const { delimiter, escapes } = options
  const csvOptions = { delimiter, quoted_match: quoted }
  const titleOf = ({ name, type }: Column): string => {
    if (!escapes || (type !== 'text' && escapeFormula(name) === name)) return name
    const title = escapeFormula(name) + escapeMark
    if (shape.find(title) === undefined) return title
    throw usageError(`the column ${title} has the name that marks ${name} as escaped: pass --no-escape`)
  }
  const cellOf = ({ name, type }: Column, row: Row): string | null => {
    const value = row[name] ?? null
    if (value === null) return null
    return escapes && type === 'text' ? escapeFormula(value as string) : textOf(type, value)
  }
  return {
    head: stringify([shape.columns.map(titleOf)], csvOptions),
    linesOf: rows =>
      stringify(
        rows.map(row => shape.columns.map(column => cellOf(column, row))),
        csvOptions,
      ),
  }
}
