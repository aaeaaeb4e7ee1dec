/**
 * `decodeColumns` for a cluster that runs without the addon. It has the same arguments and results (native/LAYOUT.md).
 *
 * It decodes what the client's typed tables store: TiDB's row format 2, and index keys, of integers, reals and strings. Only TiDB writes
 * the other formats, and TiDB cannot reach such a cluster. A row in one of them fails the query.
 */
import { needsAddon } from '#first-use'
import { emptyBytes, utf8 } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { rowHeaderBytes } from '../../common/encoding/rows.js'
import { readU32, writeSized, writeU32 } from '../../common/encoding/u32.js'
import { batchRowsMax } from '../expr/vector.js'
import { DecodeError, PlanError } from '../types/errors.js'
import { blockBytes } from './batch-memory.js'
import { entryBytes, headerBytes, modes, nativeKinds, Source } from './column-list.js'
import { BatchStatus } from './summary.js'

interface Column {
  readonly id: number
  readonly kind: number
  readonly source: number
}

/** NULL, an integer, a real or a string. */
type Cell = null | bigint | number | Uint8Array

/** `t`, the table id, and `_r` or `_i`. */
const tablePrefixBytes = 11
const idBytes = 8
const rowFormat = 0x80
const rowHeadBytes = 6
/** A longer value of an index entry holds a handle or restored strings. */
const entryValueBytesMax = 7
const KeyFlag = { null: 0, string: 1, integer: 3, real: 5 } as const
const signBit = 1n << 63n
const summaryWords = 9

const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

function fail(problem: string): never {
  throw new DecodeError(problem)
}

/** @throws PlanError */
function parseColumns(list: Buffer): Column[] {
  const [mode, , isKeyEncodedTwice] = list
  const sources: number[] = mode === modes.table ? [Source.value, Source.intHandle] : [Source.indexKey]
  const kinds: number[] = [nativeKinds.int, nativeKinds.real, nativeKinds.string]
  const refuse = (): never => {
    throw new PlanError(needsAddon('a scan that is not of a typed table'))
  }
  if (mode === modes.pairs || isKeyEncodedTwice !== 0) refuse()
  return Array.from({ length: list.readUInt32LE(4) }, (_, index) => {
    const entry = list.subarray(headerBytes + index * entryBytes)
    const kind = entry[8]!
    const source = entry[9]!
    const hasFlagsOrDefault = entry[10] !== 0 || entry.readUInt32LE(16) !== 0
    if (!kinds.includes(kind) || !sources.includes(source) || hasFlagsOrDefault) refuse()
    return { id: Number(entry.readBigInt64LE()), kind, source }
  })
}

const orderedInteger = (bytes: Buffer): bigint => BigInt.asIntN(64, bytes.readBigUInt64BE() ^ signBit)

function orderedReal(bytes: Buffer): number {
  const ordered = bytes.readBigUInt64BE()
  return new Float64Array(BigUint64Array.of(ordered >= signBit ? ordered ^ signBit : ~ordered).buffer)[0]!
}

const hasTablePrefix = (key: Buffer, kind: string): boolean =>
  key.toString('latin1', 0, 1) === 't' && key.toString('latin1', 1 + idBytes, tablePrefixBytes) === `_${kind}`

/** The encoded values of a row that are not NULL, by column id. */
function splitRow(row: Buffer): Map<number, Buffer> {
  if (row[0] !== rowFormat || row.length < rowHeadBytes) fail('the value is not a row of a typed table')
  const [columnIdBytes, endBytes] = (row[1]! & 1) === 1 ? [4, 4] : [1, 2]
  const count = row.readUInt16LE(2)
  const endsAt = rowHeadBytes + (count + row.readUInt16LE(4)) * columnIdBytes
  const dataAt = endsAt + count * endBytes
  if (dataAt > row.length) fail('the row is truncated or malformed')
  const values = new Map<number, Buffer>()
  let start = dataAt
  let previousId = -1
  for (let at = 0; at < count; at++) {
    const id = row.readUIntLE(rowHeadBytes + at * columnIdBytes, columnIdBytes)
    const end = dataAt + row.readUIntLE(endsAt + at * endBytes, endBytes)
    if (id <= previousId || end < start || end > row.length) fail('the row is truncated or malformed')
    values.set(id, row.subarray(start, end))
    previousId = id
    start = end
  }
  return values
}

const wrongType = ({ id }: Column): never => fail(`column ${id} does not have the requested type`)

function rowCell(column: Column, value: Buffer | undefined): Cell {
  if (value === undefined || column.kind === nativeKinds.string) return value ?? null
  if (value.length === 8) return column.kind === nativeKinds.real ? orderedReal(value) : value.readBigInt64LE()
  if (column.kind === nativeKinds.real || ![1, 2, 4].includes(value.length)) wrongType(column)
  return BigInt(value.readIntLE(0, value.length))
}

function rowCells(columns: readonly Column[], key: Buffer, value: Buffer): Cell[] {
  if (!hasTablePrefix(key, 'r')) fail('the key is not a row key')
  const values = splitRow(value)
  return columns.map(column => {
    if (column.source === Source.value) return rowCell(column, values.get(column.id))
    if (key.length !== tablePrefixBytes + idBytes) fail('the key has no integer handle')
    return orderedInteger(key.subarray(tablePrefixBytes))
  })
}

/** @param columns  in the order of the key's values */
function entryCells(columns: readonly Column[], key: Buffer, value: Buffer): Cell[] {
  if (!hasTablePrefix(key, 'i') || key.length < tablePrefixBytes + idBytes) fail('the key is not an index key')
  if (value.length > entryValueBytesMax) fail('the value is not an index entry of a typed table')
  let rest = key.subarray(tablePrefixBytes + idBytes)
  return columns.map(column => {
    const flag = rest[0]
    const payload = rest.subarray(1)
    const take = (bytes: number, cell: Cell): Cell => {
      rest = payload.subarray(bytes)
      return cell
    }
    if (flag === KeyFlag.null) return take(0, null)
    if (payload.length < 8) fail('the index key has too few columns')
    if (flag === KeyFlag.integer && column.kind === nativeKinds.int) return take(8, orderedInteger(payload))
    if (flag === KeyFlag.real && column.kind === nativeKinds.real) return take(8, orderedReal(payload))
    const found = flag === KeyFlag.string && column.kind === nativeKinds.string ? decodeBytes(payload) : undefined
    return found === undefined ? wrongType(column) : take(found.taken, found.plain)
  })
}

/** Writes rows into the column blocks and the heap. */
class BatchWriter {
  rows = 0
  /** The bytes in use, or after a row that did not fit, those that it needs. */
  heapBytes = 0
  readonly #blocks: Buffer

  constructor(
    columns: number,
    blocks: Uint8Array,
    readonly heap: Uint8Array,
  ) {
    this.#blocks = bufferOf(blocks)
    for (let column = 0; column < columns; column++) blocks[column * blockBytes + 17 * batchRowsMax] = 0
  }

  /** @returns false if the heap is full */
  add(cells: readonly Cell[]): boolean {
    let heapAt = this.heapBytes
    for (const cell of cells) if (cell instanceof Uint8Array) this.heapBytes += cell.length
    if (this.heapBytes > this.heap.length) return false
    for (const [column, cell] of cells.entries()) {
      const block = this.#blocks.subarray(column * blockBytes)
      const numberAt = 8 * this.rows
      const wordAt = 8 * (batchRowsMax + this.rows)
      block[16 * batchRowsMax + this.rows] = Number(cell === null)
      if (cell instanceof Uint8Array) {
        this.heap.set(cell, heapAt)
        block.writeUInt32LE(heapAt, wordAt)
        block.writeUInt32LE((heapAt += cell.length), wordAt + 4)
      } else if (cell !== null) block.writeDoubleLE(Number(cell), numberAt)
      if (typeof cell !== 'bigint') continue
      block.writeBigInt64LE(cell, wordAt)
      if (!Number.isSafeInteger(Number(cell))) block[17 * batchRowsMax] = 1
    }
    this.rows++
    return true
  }
}

/** @param rows  packed, with stored keys @returns a batch summary @throws PlanError */
export function decodeTableColumns(
  list: Uint8Array,
  rows: Uint8Array,
  rowsMax: number,
  blocks: Uint8Array,
  heap: Uint8Array,
): Uint8Array {
  const columns = parseColumns(bufferOf(list))
  const [mode, keyPrefixBytes] = list
  const cellsOf = mode === modes.table ? rowCells : entryCells
  const out = new BatchWriter(columns.length, blocks, heap)
  const summary = (status: number, bytes: number, stopKey: Uint8Array = emptyBytes, problem = ''): Uint8Array => {
    // The rows before an obstacle are delivered first. The next call then starts at it.
    const words = [out.rows === 0 ? status : BatchStatus.more, out.rows, out.heapBytes, 0, out.rows, out.rows, bytes]
    const parts = [emptyBytes, emptyBytes, encodeBytes(stopKey), utf8(problem), emptyBytes]
    const packed = new Uint8Array(parts.reduce((sum, part) => sum + 4 + part.length, 4 * summaryWords))
    for (const [index, word] of words.entries()) writeU32(packed, 4 * index, word)
    parts.reduce((at, part) => writeSized(packed, at, part), 4 * summaryWords)
    return packed
  }
  let rest = bufferOf(rows)
  let bytes = 0
  while (rest.length > 0 && out.rows < rowsMax) {
    const valueAt = rowHeaderBytes + readU32(rest, 0)
    const end = valueAt + readU32(rest, 4)
    const key = rest.subarray(rowHeaderBytes, valueAt)
    try {
      const cells = cellsOf(columns, key.subarray(keyPrefixBytes), rest.subarray(valueAt, end))
      if (!out.add(cells)) return summary(BatchStatus.heapTooSmall, bytes)
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error
      return summary(BatchStatus.corrupt, bytes, key, error.message)
    }
    bytes += end - rowHeaderBytes
    rest = rest.subarray(end)
  }
  return summary(BatchStatus.more, bytes)
}
