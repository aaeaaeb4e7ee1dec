/** Finds the table's column for each cell of a file's rows. */
import type { Column } from '../../client/table/schema.js'
import { BadRow } from './bad-row.js'
import { escapeMark, unescapeFormula } from './formulas.js'
import type { Shape } from './shape.js'

export interface Field {
  readonly column: Column
  /** karst has exported the column with escaped formulas. */
  readonly isEscaped: boolean
}

/** Lets `Created At` and `created_at` name the column `createdAt`. */
const loose = (name: string): string => name.normalize().replace(/[\s_]/g, '').toLowerCase()

export const isMarked = (shape: Shape, title: string): boolean =>
  shape.find(title) === undefined && title.trimEnd().toLowerCase().endsWith(escapeMark)

function fieldOf(shape: Shape, title: string): Field | undefined {
  const isEscaped = isMarked(shape, title)
  const name = isEscaped ? unescapeFormula(title.trimEnd().slice(0, -escapeMark.length)) : title
  const similar = shape.columns.filter(column => loose(column.name) === loose(name))
  const column = shape.find(name) ?? (similar.length === 1 ? similar[0] : undefined)
  return column && { column, isEscaped }
}

function adviceFor(title: string, isRecognized: boolean): string {
  if (isRecognized) return 'Rename the column, or list the columns with --columns and leave its name empty'
  if (title.includes('\0')) return 'The file seems to be UTF-16: pass --encoding utf-16le or utf-16be'
  const delimiter = /[;\t|,]/.exec(title)?.[0]
  const flag = delimiter && `--delimiter ${delimiter === '\t' ? 'tab' : `'${delimiter}'`}`
  if (flag !== undefined && title.startsWith('sep=')) return `Pass --skip-lines 1 ${flag}`
  if (flag !== undefined) return `If that character separates the cells, pass ${flag}`
  return 'If lines precede the header, pass --skip-lines. If there is no header, pass --no-header'
}

/** @returns undefined for each empty title @throws BadRow */
export function fieldsOf(shape: Shape, titles: readonly string[], line: number): (Field | undefined)[] {
  const fields = titles.map(title => fieldOf(shape, title))
  const unknown = titles.find((title, at) => fields[at] === undefined && title.trim() !== '')
  if (unknown !== undefined)
    throw new BadRow({ line }, `${shape.noColumnText(unknown)}. ${adviceFor(unknown, fields.some(Boolean))}`)
  for (const column of shape.columns) {
    const count = fields.filter(field => field?.column === column).length
    if (count > 1) throw new BadRow({ line, column: column.name }, `the file has this column ${count} times`)
    if (count === 0 && !column.isNullable)
      throw new BadRow({ line, column: column.name }, 'the file lacks this column, which cannot be null')
  }
  return fields
}
