/** Splits the lines of CSV, or of the text format of PostgreSQL's COPY, into cells. */
import { CsvError, Parser } from 'csv-parse'
import { BadRow } from './bad-row.js'
import { rowCharsMax } from './file-text.js'
import type { Line } from './file-text.js'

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

/** @throws BadRow */
export async function* csvRecords(
  chunks: AsyncIterable<readonly Line[]>,
  { delimiter = ',', trim = false }: { readonly delimiter?: string; readonly trim?: boolean },
): AsyncGenerator<CellRecord[]> {
  let records: CellRecord[] = []
  /** Where the next record begins. The parser's own count takes a CRLF inside quotes for two lines. */
  let line = 0
  let cells: Cell[] = []
  const parser = new Parser({
    delimiter,
    trim,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    max_record_size: rowCharsMax,
    cast(text, { quoting }) {
      if (cells.push({ text, isBare: !quoting }) > cellsMax) throw tooWide(line)
      return text
    },
    on_record() {
      records.push({ line, cells })
      line += cells.reduce((sum, { text, isBare }) => sum + (isBare ? 0 : (text.match(/\r\n?|\n/g)?.length ?? 0)), 1)
      cells = []
      return null
    },
  })
  // The callbacks of `write` and `end` get the same error.
  parser.on('error', () => {})
  async function* feed(text: string | undefined): AsyncGenerator<CellRecord[]> {
    const error = await new Promise<Error | null | undefined>(resolve => {
      if (text === undefined) parser.end(resolve as () => void)
      else parser.write(text, resolve)
    })
    yield records
    records = []
    if (error instanceof CsvError)
      throw new BadRow({ line }, `cell ${cells.length + 1}: ${csvProblems[error.code] ?? error.message}`)
    if (error) throw error
  }
  for await (const lines of chunks) {
    if (lines.length === 0) continue
    line ||= lines[0]!.number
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
