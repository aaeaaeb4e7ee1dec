/** Splits the lines of CSV, or of the text format of PostgreSQL's COPY, into cells. */
import { CsvError, Parser } from 'csv-parse'
import { BadRow } from './bad-row.js'
import { rowCharsMax, type Line } from './file-text.js'

export interface Cell {
  readonly text: string
  /** It was not in quotes, so it may stand for null. */
  readonly isBare: boolean
}

export interface CellRecord {
  readonly line: number
  /** A null is one that the format itself marks. */
  readonly cells: readonly (Cell | null)[]
}

/** A line of delimiters must not fill the memory. It is the width of a sheet in Excel. */
export const cellsMax = 16_384

const otherDelimiter = "If commas do not separate the cells, pass --delimiter ';' or --delimiter tab"
const csvProblems: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: 'a quote is never closed',
  CSV_MAX_RECORD_SIZE: `the row is longer than the limit of ${rowCharsMax} bytes. A quote may not be closed`,
  CSV_INVALID_CLOSING_QUOTE: `text follows a closing quote. Inside quotes, write a quote as "". ${otherDelimiter}`,
  INVALID_OPENING_QUOTE:
    'a quote is in the middle of a cell. Put the whole cell in quotes, and write the quote as "". ' +
    `If spaces follow the delimiters, pass --trim. ${otherDelimiter}`,
}

const tooWide = (line: number): BadRow => new BadRow({ line }, `the row has more than the limit of ${cellsMax} cells`)

const quote = 0x22
const lineFeed = 0x0a
const carriageReturn = 0x0d

/**
 * Follows the parser through its input, to find the line of each record and the cells that had quotes. The parser's own count takes a
 * CRLF inside quotes for two lines, and it reports quotes only to `cast`, for which it builds three objects per cell.
 */
class CsvCursor {
  /** Where the next record begins. */
  line = 0
  #text = ''
  #at = 0

  constructor(readonly delimiter: string) {}

  append(text: string): void {
    this.#text = this.#text.slice(this.#at) + text
    this.#at = 0
  }

  /** Moves past a cell that the parser has accepted, and past its delimiter or line ending. */
  // Hot path: measure changes with bench postgres.
  pass(cell: string): Cell {
    const text = this.#text
    const first = this.delimiter.charCodeAt(0)
    let at = this.#at
    let quotes = 0
    while (at < text.length) {
      const code = text.charCodeAt(at++)
      if (code === quote) quotes++
      else if (code === lineFeed || (code === carriageReturn && text[at] !== '\n')) {
        this.line++
        if (quotes % 2 === 0) break
      } else if (code === first && quotes % 2 === 0 && text.startsWith(this.delimiter, at - 1)) {
        at += this.delimiter.length - 1
        break
      }
    }
    this.#at = at
    return { text: cell, isBare: quotes === 0 }
  }
}

/** @throws BadRow */
export async function* csvRecords(
  chunks: AsyncIterable<readonly Line[]>,
  { delimiter = ',', trim = false }: { readonly delimiter?: string; readonly trim?: boolean },
): AsyncGenerator<CellRecord[]> {
  let records: CellRecord[] = []
  const cursor = new CsvCursor(delimiter)
  const parser = new Parser({
    delimiter,
    trim,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    max_record_size: rowCharsMax,
    // The rest of a row that is too wide becomes one cell.
    ignore_last_delimiters: cellsMax + 1,
    on_record(texts: string[]) {
      const { line } = cursor
      if (texts.length > cellsMax) throw tooWide(line)
      records.push({ line, cells: texts.map(text => cursor.pass(text)) })
      return null
    },
  })
  // The callbacks of `write` and `end` get the same error.
  parser.on('error', () => {})
  async function* feed(text: string | undefined): AsyncGenerator<CellRecord[]> {
    const error = await new Promise<Error | null | undefined>(resolve => {
      if (text === undefined) parser.end(resolve as () => void)
      else {
        cursor.append(text)
        parser.write(text, resolve)
      }
    })
    yield records
    records = []
    if (error instanceof CsvError) {
      const [{ line }, cell] = [cursor, Number(error['index']) + 1]
      throw cell > cellsMax
        ? tooWide(line)
        : new BadRow({ line }, `cell ${cell}: ${csvProblems[error.code] ?? error.message}`)
    }
    if (error) throw error
  }
  for await (const lines of chunks) {
    if (lines.length === 0) continue
    cursor.line ||= lines[0]!.number
    yield* feed(lines.map(({ text, ending }) => text + ending).join(''))
  }
  yield* feed(undefined)
}

const copyEscapes: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' }

/** Reads what `COPY … TO` and `pg_dump` write by default: tabs, `\N` for null, and backslash escapes. @throws BadRow */
export async function* copyRecords(chunks: AsyncIterable<readonly Line[]>): AsyncGenerator<CellRecord[]> {
  const recordOf = ({ number: line, text }: Line): CellRecord => {
    const unescaped = (escape: string, sign: string): string => {
      if (sign === '\\' || sign in copyEscapes) return copyEscapes[sign] ?? sign
      throw new BadRow({ line }, `COPY does not write ${escape} in its text format. For CSV, pass --format csv`)
    }
    const texts = text.split('\t', cellsMax + 1)
    if (texts.length > cellsMax) throw tooWide(line)
    const cells = texts.map(one => (one === '\\N' ? null : { text: one.replace(/\\(.?)/g, unescaped), isBare: false }))
    return { line, cells }
  }
  for await (const lines of chunks) yield lines.filter(({ text }) => text !== '\\.').map(recordOf)
}
