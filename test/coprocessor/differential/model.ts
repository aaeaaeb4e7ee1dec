/** What reads must return: each row keeps a list of all its versions, and a query is a few array operations on the visible ones. */
import { aggregateOf, type Query, type Read } from './plan.js'
import { indexValue, type Cell, type Row, type Table } from './rows.js'

export type Result = readonly (readonly Cell[])[]

export class TableModel {
  /** By row number, oldest first. A version without a row is a deletion. */
  readonly #versions: { readonly ts: bigint; readonly row: Row | undefined }[][]

  constructor(readonly table: Table) {
    this.#versions = Array.from({ length: table.shape.rowCount }, () => [])
  }

  /** @param ts  above `changedAt(number)` */
  commit(number: number, ts: bigint, row: Row | undefined): void {
    this.#versions[number]!.push({ ts, row })
  }

  destroy(number: number): void {
    this.#versions[number] = []
  }

  changedAt(number: number): bigint {
    return this.#versions[number]!.at(-1)?.ts ?? 0n
  }

  latest(number: number): Row | undefined {
    return this.#versions[number]!.at(-1)?.row
  }

  /** The result of a query. */
  query(read: Read, ts: bigint): Result {
    const { columns, filter, result } = read.query
    const kept = this.#scan(read, ts).filter(({ cells }) => {
      if (filter === undefined) return true
      const cell = cells[filter.column]
      return cell !== null && cell < filter.value === (filter.op === 'lt')
    })
    const parts = kept.map(({ cells }) => {
      if (result === 'rows' || result === 'top') return columns.map(column => cells[column])
      const aggregates = columns.map(one => (aggregateOf[one] === 'count' ? Number(cells[one] !== null) : cells[one]))
      return [1, ...aggregates, ...(result === 'groups' ? [cells[columns[0]!]] : [])]
    })
    return combine(read, parts)
  }

  /** The keys and values in a query's ranges. */
  pairs(read: Read, ts: bigint): Result {
    const { table } = this
    return this.#scan(read, ts)
      .slice(0, read.query.limit)
      .map(row => (read.query.usesIndex ? [table.entryKey(row), indexValue] : [table.rowKey(row.number), row.stored]))
  }

  #scan({ query: { usesIndex, ranges }, descending }: Read, ts: bigint): Row[] {
    const isInRanges = (at: Cell): boolean =>
      ranges?.some(([from, to]) => typeof at === 'number' && from <= at && at < to) ?? true
    const rows = this.#versions
      .map(versions => versions.findLast(version => version.ts <= ts)?.row)
      .filter(row => row !== undefined)
      .filter(row => isInRanges(usesIndex ? row.cells.kind : row.number))
    if (usesIndex) rows.sort((left, right) => compareCells(left.cells.kind, right.cells.kind))
    return descending ? rows.reverse() : rows
  }
}

/** NULL is smallest. */
export function compareCells(left: Cell, right: Cell): number {
  if (left === right) return 0
  return left === null || (right !== null && left < right) ? -1 : 1
}

/** Makes a query's result from partial results in scan order: those of single rows, or of the pages that a store returned. */
export function combine({ query, descending }: Read, parts: Result): Result {
  if (query.result === 'rows') return parts.slice(0, query.limit)
  if (query.result !== 'top') return mergeGroups(query, parts)
  const compareRows = (left: readonly Cell[], right: readonly Cell[]): number =>
    left.reduce<number>((order, cell, at) => order || compareCells(cell, right[at]!), 0)
  return parts.toSorted((left, right) => (descending ? -1 : 1) * compareRows(left, right)).slice(0, query.limit)
}

/** Groups are sorted by key. No input gives no row, even without a key. */
function mergeGroups({ columns }: Query, parts: Result): Result {
  const functions = ['count', ...columns.map(column => aggregateOf[column])]
  const keyOf = (part: readonly Cell[]): Cell => part[functions.length] ?? null
  const groups = new Map<Cell, readonly Cell[]>()
  for (const part of parts) {
    const merged = groups.get(keyOf(part))?.map((cell, at) => {
      const name = functions[at]
      const other = part[at]!
      if (name === undefined || cell === null || other === null) return cell ?? other
      if (name === 'count' || name === 'sum') return Number(cell) + Number(other)
      return cell < other === (name === 'min') ? cell : other
    })
    groups.set(keyOf(part), merged ?? part)
  }
  return [...groups.values()].sort((left, right) => compareCells(keyOf(left), keyOf(right)))
}

/** @throws Error that shows the first difference */
export function checkResult(actual: Result, expected: Result): void {
  for (let at = 0; at < Math.max(actual.length, expected.length); at++) {
    const found = actual[at]
    const wanted = expected[at]
    if (
      found !== undefined &&
      found.length === wanted?.length &&
      found.every((cell, offset) => cell === wanted[offset])
    )
      continue
    throw new Error(
      `got ${actual.length} rows, and the model has ${expected.length}; row ${at} is ${describeRow(found)}, not ${describeRow(wanted)}`,
    )
  }
}

function describeRow(row: readonly Cell[] | undefined): string {
  const describe = (cell: Cell): string =>
    typeof cell === 'string' ? `${JSON.stringify(cell.slice(0, 40))} (${cell.length} bytes)` : String(cell)
  return row === undefined ? 'missing' : `[${row.map(describe).join(', ')}]`
}
