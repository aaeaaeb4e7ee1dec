/** Encodes a read as a `tipb.DAGRequest`, and decodes the rows of a `tipb.SelectResponse`. */
import protobuf from 'protobufjs/minimal.js'
import { ExecType, bodyFields } from '../../../src/coprocessor/tipb/executors.js'
import { ExprType, aggregateNames } from '../../../src/coprocessor/tipb/expressions.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { signatureNames } from '../../../src/coprocessor/tipb/signature-names.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import { MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { orderedInt } from '../tidb-rows.js'
import { aggregateOf, columnTypes, type Column, type Query, type Read } from './plan.js'
import { columnIdOf, indexId, textOf, type Cell, type Table } from './rows.js'

type Type = (typeof columnTypes)[Column]

const mysqlTypes = {
  integer: MysqlType.longLong,
  bigint: MysqlType.longLong,
  double: MysqlType.double,
  text: MysqlType.longBlob,
}
const binaryCollation = 63

const numberOf = <T>(names: ReadonlyMap<number, T>, name: T): number => [...names].find(([, one]) => one === name)![0]
const aggregateTypeOf = (column: Column): Type => (aggregateOf[column] === 'count' ? 'integer' : columnTypes[column])

function outputTypes({ columns, result }: Query): Type[] {
  const types = columns.map(column => columnTypes[column])
  if (result === 'rows' || result === 'top') return types
  return ['integer', ...columns.map(aggregateTypeOf), ...types.slice(0, result === 'groups' ? 1 : 0)]
}

class RequestWriter {
  readonly #out = new MessageWriter()
  readonly #scanned: readonly Column[]

  constructor(
    readonly table: Table,
    readonly read: Read,
  ) {
    this.#scanned = read.query.usesIndex ? ['kind', ...table.shape.primaryKey] : read.query.columns
  }

  write(): Uint8Array {
    const { query, usesChunks } = this.read
    const { columns, filter, result, limit } = query
    const isAggregate = result === 'aggregate' || result === 'groups'
    this.#scan()
    if (filter !== undefined) this.#executor(ExecType.selection, () => this.#comparison(filter))
    if (isAggregate) this.#executor(ExecType.aggregation, () => this.#aggregation())
    else if (result === 'top') this.#executor(ExecType.topN, () => this.#topN())
    else if (limit !== undefined) this.#executor(ExecType.limit, () => this.#out.int(1, limit))
    const offsets = isAggregate ? outputTypes(query).keys() : columns.map(column => this.#scanned.indexOf(column))
    return this.#out.int(4, selectSession.flags).ints(5, offsets).int(8, Number(usesChunks)).finish()
  }

  #executor(type: number, writeBody: () => void): void {
    this.#out.message(2, out => out.int(1, type).message(bodyFields[type]!, writeBody))
  }

  #scan(): void {
    const { table, read } = this
    const { usesIndex } = read.query
    const [columnsField, descendingField, primaryKeyField] = usesIndex ? [3, 4, 6] : [2, 3, 4]
    this.#executor(usesIndex ? ExecType.indexScan : ExecType.tableScan, () => {
      const out = this.#out.int(1, table.id).int(descendingField, Number(read.descending))
      if (usesIndex) out.int(2, indexId)
      for (const column of this.#scanned) {
        out.message(columnsField, () => {
          out.int(1, columnIdOf(column)).int(2, mysqlTypes[columnTypes[column]]).int(3, binaryCollation)
          out.int(21, Number(table.hasIntHandles && column === 'id'))
        })
      }
      if (!table.hasIntHandles) out.ints(primaryKeyField, table.shape.primaryKey.map(columnIdOf))
    })
  }

  #comparison({ column, op, value }: NonNullable<Query['filter']>): void {
    const signature = `${op === 'lt' ? 'LT' : 'GE'}${typeof value === 'string' ? 'String' : 'Int'}`
    this.#expression(1, ExprType.call, 'integer', out => {
      out.int(4, numberOf(signatureNames, signature))
      this.#column(3, column)
      this.#constant(3, value)
    })
  }

  #aggregation(): void {
    const { columns, result } = this.read.query
    this.#expression(2, numberOf(aggregateNames, 'count'), 'integer', () => this.#constant(3, 1))
    for (const column of columns)
      this.#expression(2, numberOf(aggregateNames, aggregateOf[column]), aggregateTypeOf(column), () =>
        this.#column(3, column),
      )
    if (result === 'groups') this.#column(1, columns[0]!)
  }

  #topN(): void {
    const { query, descending } = this.read
    for (const column of query.columns)
      this.#out.message(1, out => {
        this.#column(1, column)
        out.int(2, Number(descending))
      })
    this.#out.int(2, query.limit ?? this.table.shape.rowCount)
  }

  #column(field: number, column: Column): void {
    const offset = this.#scanned.indexOf(column)
    this.#expression(field, ExprType.column, columnTypes[column], out => out.bytes(2, orderedInt(offset)))
  }

  #constant(field: number, value: number | string): void {
    if (typeof value === 'string') this.#expression(field, ExprType.string, 'text', out => out.bytes(2, value))
    else this.#expression(field, ExprType.int64, 'integer', out => out.bytes(2, orderedInt(value)))
  }

  #expression(field: number, exprType: number, type: Type, writeRest: (out: MessageWriter) => void): void {
    this.#out.message(field, out => {
      writeRest(out.int(1, exprType))
      out.message(5, () => out.int(1, mysqlTypes[type]).int(5, binaryCollation))
    })
  }
}

export const encodeRequest = (table: Table, read: Read): Uint8Array => new RequestWriter(table, read).write()

/** The values of a message's field of bytes or messages, without copies. */
function fieldsOf(message: Uint8Array, field: number): Buffer[] {
  const found: Buffer[] = []
  for (const reader = protobuf.Reader.create(message); reader.pos < reader.len;) {
    const tag = reader.uint32()
    if (tag !== ((field << 3) | 2)) reader.skipType(tag & 7)
    else {
      const bytes = reader.bytes()
      found.push(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
    }
  }
  return found
}

/** @throws Error if the response holds an error */
export function decodeResponse({ query, usesChunks }: Read, response: Uint8Array): Cell[][] {
  const [error] = fieldsOf(response, 1)
  if (error !== undefined) throw new Error(`the plan failed: ${fieldsOf(error, 2).join()}`)
  const types = outputTypes(query)
  return fieldsOf(response, 3)
    .flatMap(chunk => fieldsOf(chunk, 3))
    .flatMap(data => (usesChunks ? decodeColumns(types, data) : decodeDatums(types, data)))
}

const integerOf = (type: Type, value: bigint): Cell => (type === 'bigint' ? value : Number(value))

/** TiDB's chunk: for each column its length, its number of NULLs, their bitmap if there are any, offsets for a text, and the values. */
function decodeColumns(types: readonly Type[], data: Buffer): Cell[][] {
  const rows = Array.from({ length: data.length === 0 ? 0 : data.readUInt32LE(0) }, (): Cell[] => [])
  let at = 0
  for (const type of rows.length === 0 ? [] : types) {
    const bitmapBytes = data.readUInt32LE(at + 4) === 0 ? 0 : (rows.length + 7) >> 3
    const bitmap = at + 8
    const words = at + 8 + bitmapBytes
    const textAt = (row: number): number => words + 8 * (rows.length + 1) + data.readUInt32LE(words + 8 * row)
    rows.forEach((cells, row) => {
      if (bitmapBytes > 0 && (data[bitmap + (row >> 3)]! & (1 << (row & 7))) === 0) cells.push(null)
      else if (type === 'text') cells.push(data.toString('latin1', textAt(row), textAt(row + 1)))
      else if (type === 'double') cells.push(data.readDoubleLE(words + 8 * row))
      else cells.push(integerOf(type, data.readBigInt64LE(words + 8 * row)))
    })
    at = type === 'text' ? textAt(rows.length) : words + 8 * rows.length
  }
  return rows
}

function decodeDatums(types: readonly Type[], data: Buffer): Cell[][] {
  let at = 0
  const take = (count: number): Buffer => data.subarray(at, (at += count))
  const signedVarint = (): bigint => {
    let value = 0n
    for (let shift = 0n, byte = 0x80; byte >= 0x80; shift += 7n) value |= BigInt((byte = data[at++]!) & 0x7f) << shift
    return (value >> 1n) ^ -(value & 1n)
  }
  const datum = (type: Type): Cell => {
    const flag = data[at++]
    if (flag === 0) return null
    if (flag === 2) return textOf(take(Number(signedVarint())))
    if (flag === 8) return integerOf(type, signedVarint())
    // The key form of a double that is not negative has its sign bit set.
    if (flag === 5) return Math.abs(take(8).readDoubleBE())
    throw new Error(`a datum has the unexpected flag ${flag}`)
  }
  const rows: Cell[][] = []
  while (at < data.length) rows.push(types.map(datum))
  return rows
}
