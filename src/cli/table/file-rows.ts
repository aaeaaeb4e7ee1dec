/** Turns a file into rows of a table. It needs no cluster. */
import type { Column } from '../../client/table/schema.js'
import { isJsonObject, JsonSyntaxError, parseJson, TextFormError } from '../../client/table/text-forms.js'
import { describe, type Value } from '../../client/table/values.js'
import { pastedTextHint } from '../../runtime/files/text-file.js'
import { usageError } from '../../runtime/process/command-error.js'
import { BadRow } from './bad-row.js'
import { fileLines, type Line } from './file-text.js'
import { unescapeFormula } from './formulas.js'
import { fieldsOf, isMarked, type Field } from './header.js'
import { copyRecords, csvRecords, type Cell, type CellRecord } from './records.js'
import { namesOf, type Row, type Shape } from './shape.js'
import { Spellings, type SpellingOptions } from './spellings.js'

export interface FileOptions extends SpellingOptions {
  readonly format: 'jsonl' | 'csv' | 'copy'
  readonly encoding?: string
  readonly skipLines?: number
  /** Default: true for CSV, false for COPY's text format. */
  readonly header?: boolean
  /** The columns of the cells, in place of the header's names. An empty name skips its cell. */
  readonly columns?: readonly string[]
  /** The text that stands for null in CSV, outside quotes. `""` makes the quoted empty cell null too. */
  readonly null?: string
  /** Remove the spaces around each cell of CSV. */
  readonly trim?: true
}

export interface FileRow {
  readonly line: number
  /** It has all columns. */
  readonly row: Row
  /** The length of its text. */
  readonly chars: number
}

/** Yields the rows in the file's order, several at a time. @throws BadRow if the rest of the file cannot be read */
export async function* fileRows(
  shape: Shape,
  path: string,
  options: FileOptions,
): AsyncGenerator<(FileRow | BadRow)[]> {
  const { format, encoding = 'utf-8', skipLines = 0 } = options
  const spellings = new Spellings(options)
  async function* chunks(): AsyncGenerator<Line[]> {
    for await (const lines of fileLines(path, encoding)) yield lines.filter(({ number }) => number > skipLines)
  }
  if (format === 'jsonl') {
    for await (const lines of chunks())
      yield lines.filter(({ text }) => text.trim() !== '').map(line => orBad(() => jsonRow(shape, spellings, line)))
    return
  }
  let reader = (options.header ?? format === 'csv') ? undefined : new CellReader(shape, spellings, options, undefined)
  for await (const records of format === 'csv' ? csvRecords(chunks(), options) : copyRecords(chunks())) {
    const rows: (FileRow | BadRow)[] = []
    for (const record of records) {
      const current = reader
      if (current === undefined) {
        if (!record.cells.every(isBlank)) reader = new CellReader(shape, spellings, options, record)
      } else if (!current.isEmptyRow(record)) rows.push(orBad(() => current.rowOf(record)))
    }
    yield rows
  }
  if (reader === undefined)
    throw new BadRow({ line: skipLines + 1 }, 'the file is empty: it does not even have a header')
}

function orBad(read: () => FileRow): FileRow | BadRow {
  try {
    return read()
  } catch (error) {
    if (error instanceof BadRow) return error
    throw error
  }
}

/** @throws BadRow */
function checked(line: number, column: Column, parse: () => Value): Value {
  try {
    const value = parse()
    if (value === null && !column.isNullable) throw new TextFormError('the value is missing, and cannot be null')
    return value
  } catch (error) {
    throw error instanceof TextFormError ? new BadRow({ line, column: column.name }, error.message) : error
  }
}

function jsonRow(shape: Shape, spellings: Spellings, { number: line, text }: Line): FileRow {
  const advice = "JSON Lines has one whole object on each line: convert an array with jq -c '.[]', or pass --format csv"
  let data: unknown
  try {
    // This also removes the byte order marks of files that were concatenated.
    data = parseJson(text.trim())
  } catch (error) {
    if (!(error instanceof TextFormError)) throw error
    if (!(error instanceof JsonSyntaxError)) throw new BadRow({ line }, error.message)
    const hint = text.includes('\0') ? '. If the file is UTF-16, pass --encoding utf-16le' : pastedTextHint(text)
    throw new BadRow({ line }, `${error.message}${hint || `. ${advice}`}`)
  }
  if (!isJsonObject(data)) throw new BadRow({ line }, `the line is not an object. ${advice}`)
  const unknown = Object.keys(data).find(name => shape.find(name) === undefined)
  if (unknown !== undefined) throw new BadRow({ line }, shape.noColumnText(unknown))
  const row: Row = {}
  for (const column of shape.columns) {
    const given = Object.hasOwn(data, column.name) ? data[column.name] : null
    row[column.name] = checked(line, column, () => spellings.ofJson(column.type, given))
  }
  return { line, row, chars: text.length }
}

const isBlank = (cell: Cell | null): boolean => cell !== null && cell.text.trim() === ''
const isBareBlank = (cell: Cell | null): boolean => cell?.isBare === true && isBlank(cell)

/** Reads the records that follow a header. */
class CellReader {
  readonly #fields: readonly (Field | undefined)[]
  /** The number of cells up to the last one that has a column. */
  readonly #width: number
  /** The header has needless quotes around each name. A program that also quotes each cell may write null as `""`. */
  readonly #quotesTitles: boolean
  readonly #nulls: Row

  /** @throws BadRow, CommandError */
  constructor(
    readonly shape: Shape,
    readonly spellings: Spellings,
    readonly options: FileOptions,
    header: CellRecord | undefined,
  ) {
    this.#nulls = Object.fromEntries(shape.columns.map(({ name }) => [name, null]))
    const titles = header?.cells.map(cell => cell?.text ?? '')
    const unknown = options.columns?.find(name => name !== '' && shape.find(name) === undefined)
    if (unknown !== undefined) throw usageError(`--columns: ${shape.noColumnText(unknown)}`)
    const fields = fieldsOf(shape, options.columns ?? titles ?? namesOf(shape.columns), header?.line ?? 1)
    this.#fields = fields.map((field, at) => field && { ...field, isEscaped: isMarked(shape, titles?.[at] ?? '') })
    this.#width = fields.findLastIndex(Boolean) + 1
    const cells = options.format === 'csv' ? (header?.cells ?? []) : []
    this.#quotesTitles = cells.every(cell => !cell!.isBare) && cells.some(cell => /^[\w ]+$/.test(cell!.text))
    const isPadded = (cell: Cell | null): boolean => cell!.isBare && /^ +\S/.test(cell!.text) && !shape.find(cell!.text)
    if (cells.length > 1 && cells.slice(1).every(isPadded))
      throw new BadRow(header!, 'spaces follow the delimiters, and would become part of the text: pass --trim')
    // Skipping a first row as if it were a header would lose it. A marked title is no row, and unescaping depends on it.
    const mayBeRow = options.columns !== undefined && !titles?.some(title => isMarked(shape, title))
    if (header !== undefined && mayBeRow && !(orBad(() => this.rowOf(header)) instanceof BadRow))
      throw new BadRow(
        header,
        'the header is also a valid row: pass --no-header, with --skip-lines 1 if it is a header',
      )
  }

  /** Spreadsheets write rows without values. Only a key of text can be blank, and then has quotes or spaces. */
  isEmptyRow({ cells }: CellRecord): boolean {
    if (!cells.every(isBlank)) return false
    const { primaryKey } = this.shape
    if (primaryKey.some(({ type }) => type !== 'text')) return true
    const lacksKey = this.#fields.some((field, at) => field && primaryKey.includes(field.column) && !cells[at]?.text)
    return cells.every(isBareBlank) && (lacksKey || cells.length < this.#width)
  }

  /** @throws BadRow */
  rowOf({ line, cells }: CellRecord): FileRow {
    if (cells.length < this.#width) {
      const { column } = this.#fields.slice(cells.length).find(Boolean)!
      throw new BadRow({ line, column: column.name }, `the row ends after ${cells.length} of ${this.#width} cells`)
    }
    // An editor leaves such lines behind, but PostgreSQL writes a key of spaces in the same way.
    if (cells.every(isBareBlank))
      throw new BadRow({ line }, 'the row has only spaces: put its key in quotes, or pass --trim to skip it')
    const row = { ...this.#nulls }
    const isAllQuoted = this.#quotesTitles && cells.every(cell => !cell!.isBare)
    let chars = 0
    for (let at = 0; at < cells.length; at++) {
      const cell = cells[at] ?? null
      const field = this.#fields[at]
      chars += cell?.text.length ?? 0
      if (field !== undefined)
        row[field.column.name] = checked(line, field.column, () => this.#valueOf(field, cell, isAllQuoted))
      else if (cell !== null && !isBlank(cell) && this.options.columns?.[at] === undefined) {
        const advice = 'Put a cell that contains the delimiter in quotes'
        throw new BadRow({ line }, `cell ${at + 1}, ${describe(cell.text)}, belongs to no column. ${advice}`)
      }
    }
    return { line, row, chars }
  }

  #valueOf({ column, isEscaped }: Field, cell: Cell | null, isAllQuoted: boolean): Value {
    if (cell === null) return null
    const { text, isBare } = cell
    const nullText = this.options.null
    if (isBare && nullText === undefined && text === '\\N')
      throw new TextFormError(String.raw`\N may mean null: pass --null '\N' if it does, and otherwise --null ''`)
    if (column.type !== 'text')
      return (isBare && text === nullText) || isBlank(cell) ? null : this.spellings.ofText(column.type, text)
    if (text === '' && column.isNullable) {
      if (nullText === '""') return null
      if (nullText === undefined && isAllQuoted)
        throw new TextFormError(
          `all cells have quotes, so "" may mean null: pass --null '""' if it does, and otherwise --null ''`,
        )
    }
    // A spreadsheet has no other way to write the empty string, so that is what an empty cell means where null is impossible.
    const isEmptyText = text === '' && !column.isNullable && !this.shape.primaryKey.includes(column)
    if (isBare && text === (nullText ?? '') && !isEmptyText) return null
    return isEscaped ? unescapeFormula(text) : text
  }
}
