/**
 * The text of a cursor, which is a position in a query's order. It is the base64url of:
 *
 *   format (1 byte) | checksum of the query (4) | the sort keys of a row, encoded as in a key | checksum of all that (4)
 *
 * The checksums only detect mistakes. Anybody can forge a cursor, and that is harmless, because it holds nothing but values, which the
 * query compares with its own sort keys in one more condition.
 */
import { crc32c } from '../../wire/crc32c.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import { InvalidCursorError } from './errors.js'
import { datum, readDatums } from './keys.js'
import { tableLimits, type Column } from './schema.js'
import type { Statement } from './statement.js'
import type { Term } from './term.js'
import { bytesOf, isString, toCell, toValue, type Cell } from './values.js'

const format = 1
const checksumBytes = 4
const headerBytes = 1 + checksumBytes

/** A JSON value that is equal for equal terms. */
export const spelled = (term: Term): unknown =>
  term.kind === 'call'
    ? [term.signature, ...term.args.map(spelled)]
    : term.kind === 'column'
      ? term.column.id
      : String(term.cell)

/** Writes and reads the cursors of one query. */
export class Cursors {
  readonly #queryChecksum: number
  /** A column for each sort key. */
  readonly #columns: readonly Column[]

  /** @param statement  its order has no ties */
  constructor({ layout, conditions, orderBy }: Statement, keyspace: number) {
    const order = orderBy.map(({ term, descending }) => [spelled(term), descending])
    this.#queryChecksum = crc32c(Buffer.from(JSON.stringify([keyspace, layout.id, conditions.map(spelled), order])))
    this.#columns = orderBy.map(({ term }, id) => ({
      id,
      name: 'a sort key',
      type: term.type,
      isNullable: term.kind !== 'column' || term.column.isNullable,
    }))
  }

  /** @throws LimitExceededError */
  encode(cells: readonly Cell[]): string {
    const text = this.#textOf(cells)
    const { cursorLengthMax } = tableLimits
    if (text.length > cursorLengthMax) throw new LimitExceededError('cursorLengthMax', text.length, cursorLengthMax)
    return text
  }

  /** @throws InvalidCursorError */
  decode(text: string): Cell[] {
    if (text.length > tableLimits.cursorLengthMax) throw new InvalidCursorError('damaged')
    const bytes = Buffer.from(text, 'base64url')
    const end = bytes.length - checksumBytes
    if (end <= headerBytes || bytes[0] !== format || bytes.readUInt32BE(end) !== crc32c(bytes, 0, end) >>> 0)
      throw new InvalidCursorError('damaged')
    if (bytes.readUInt32BE(1) !== this.#queryChecksum >>> 0) throw new InvalidCursorError('otherQuery')
    const cells = this.#cellsOf(bytes.toString('latin1', headerBytes, end))
    // Decoding skips surplus bytes and foreign characters.
    if (cells === undefined || this.#textOf(cells) !== text) throw new InvalidCursorError('damaged')
    return cells
  }

  #textOf(cells: readonly Cell[]): string {
    const keys = bytesOf(this.#columns.map((column, at) => datum(column, cells[at]!)).join(''))
    const end = headerBytes + keys.length
    const bytes = Buffer.alloc(end + checksumBytes)
    bytes[0] = format
    bytes.writeUInt32BE(this.#queryChecksum >>> 0, 1)
    bytes.set(keys, headerBytes)
    bytes.writeUInt32BE(crc32c(bytes, 0, end) >>> 0, end)
    return bytes.toString('base64url')
  }

  /** @returns undefined unless each sort key has a value that a program could have passed for it */
  #cellsOf(encoded: string): Cell[] | undefined {
    try {
      const cellOf = readDatums(encoded, this.#columns)
      const isValid = (column: Column): boolean => {
        const { type, name, isNullable } = column
        const cell = cellOf(column)
        if (cell === null) return isNullable
        return (
          (typeof cell === 'string') === isString(type) &&
          (type === 'double' || typeof cell !== 'number' || Number.isInteger(cell)) &&
          toCell(type, toValue(type, cell, name), name) === cell
        )
      }
      return this.#columns.every(isValid) ? this.#columns.map(cellOf) : undefined
    } catch (error) {
      if (error instanceof InvalidArgumentError) return undefined
      throw error
    }
  }
}
