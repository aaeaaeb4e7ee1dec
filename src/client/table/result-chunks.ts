import { readU32 } from '../../common/encoding/u32.js'
import { nullEndBit, type ResultChunk, type ResultColumn } from '../../wire/query-messages.js'
import { isString, latin1Of, narrowed, type Cell, type ColumnType } from './values.js'

/** Rows of a store's result, by column. */
export interface Chunk {
  readonly rows: number
  readonly columns: readonly (readonly Cell[])[]
}

export const readChunk = ({ rows, columns }: ResultChunk, types: readonly ColumnType[]): Chunk => ({
  rows,
  columns: types.map((type, offset) => readColumn(columns[offset]!, rows, type)),
})

/** Whether a chunk has this many columns, each with a value for every row. */
export const isWhole = ({ rows, columns }: ResultChunk, width: number): boolean =>
  columns.length === width &&
  columns.every(({ numbers, ends }) => (numbers === undefined ? ends.length === 4 * rows : numbers.length === 8 * rows))

function readColumn({ numbers, ends, data }: ResultColumn, rows: number, type: ColumnType): Cell[] {
  const cells = new Array<Cell>(rows)
  if (numbers !== undefined) {
    const view = new DataView(numbers.buffer, numbers.byteOffset, numbers.length)
    for (let row = 0; row < rows; row++) {
      const value = view.getFloat64(8 * row, true)
      cells[row] = Number.isNaN(value) ? null : value
    }
    return cells
  }
  const text = latin1Of(data)
  for (let row = 0, start = 0; row < rows; row++) {
    const end = readU32(ends, 4 * row)
    const value = end >= nullEndBit ? null : text.slice(start, (start = end))
    cells[row] = value === null || isString(type) ? value : narrowed(BigInt(value))
  }
  return cells
}

export function rowsOf({ rows, columns }: Chunk): Cell[][] {
  const result = new Array<Cell[]>(rows)
  for (let row = 0; row < rows; row++) result[row] = columns.map(cells => cells[row]!)
  return result
}
