import { emptyBytes } from '../../common/encoding/bytes.js'
import { nullEndBit, type ResultChunk, type ResultColumn } from '../../wire/query-messages.js'
import type { Rows } from '../executors/executor.js'
import type { Selection, Vector } from '../expr/vector.js'
import { Decimal } from '../types/decimal.js'
import { PlanError } from '../types/errors.js'
import { arrayOf, toInt } from '../types/values.js'

/** An estimate of the tables and offsets around one column of a chunk. */
const columnOverheadBytes = 64

/** Copies the rows that a plan produces into the columns of a result. */
export class ResultWriter {
  readonly chunks: ResultChunk[] = []
  bytes = 0

  constructor(
    readonly offsets: readonly number[],
    readonly bytesMax: number,
  ) {}

  /** @returns false if the result has become too large, and is incomplete */
  add({ batch, selection }: Rows): boolean {
    if (selection.count === 0) return true
    const columns: ResultColumn[] = []
    for (const offset of this.offsets) {
      const vector = batch.column(offset, selection)
      const column = asNumbers(vector, selection) ?? asText(vector, selection, this.bytesMax - this.bytes)
      if (column === undefined) return false
      this.bytes += columnOverheadBytes + (column.numbers?.length ?? column.ends.length + column.data.length)
      if (this.bytes > this.bytesMax) return false
      columns.push(column)
    }
    this.chunks.push({ rows: selection.count, columns })
    return true
  }
}

const plain = (value: unknown): unknown =>
  value instanceof Decimal && value.scale === 0 ? toInt(value.unscaled) : value

function asNumbers({ values, nulls }: Vector<unknown>, { rows, count }: Selection): ResultColumn | undefined {
  const numbers = new Float64Array(count)
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const value = nulls[row] === 1 ? NaN : plain(values[row])
    if (typeof value !== 'number') return undefined
    numbers[at] = value
  }
  return { numbers: new Uint8Array(numbers.buffer), ends: emptyBytes, data: emptyBytes }
}

function asText(
  { values, nulls }: Vector<unknown>,
  { rows, count }: Selection,
  bytesMax: number,
): ResultColumn | undefined {
  const ends = new Uint32Array(count)
  let text = ''
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const value = nulls[row] === 1 ? '' : plain(values[row])
    if (typeof value !== 'string' && typeof value !== 'number' && typeof value !== 'bigint') {
      throw new PlanError('a result column is neither an integer, a real nor a string')
    }
    text += String(value)
    if (text.length > bytesMax) return undefined
    ends[at] = text.length + (nulls[row] === 1 ? nullEndBit : 0)
  }
  return { ends: new Uint8Array(ends.buffer), data: arrayOf(text) }
}
