/** Reads through karst's own client: queries on typed tables, and scans and gets of a snapshot. */
import type { KarstClient } from '../../../src/client/client.js'
import { catalogKey } from '../../../src/client/table/keys.js'
import { count, openTable, type Snapshot } from '../../../src/index.js'
import type { Condition, Expr } from '../../../src/client/table/expressions.js'
import type { Table as ClientTable } from '../../../src/client/table/table.js'
import type { Result } from './model.js'
import { aggregateOf, allColumns, columnTypes, type Column, type Query, type Read, type TableShape } from './plan.js'
import { bytesOf, idOf, nameOf, textOf, type Table } from './rows.js'

/** The columns are chosen at run time, so their types are not known here. */
type Values = Record<Column, number>
type Fields = Record<Column, Expr<number>>
export type TypedTable = ClientTable<Values, 'id'>

/** Creates a typed table with the layout that `Table` writes. @returns it, and the table id in its keys */
export async function createTypedTable(
  client: KarstClient,
  name: string,
  { primaryKey, isIndexed }: TableShape,
): Promise<{ readonly typed: TypedTable; readonly id: number }> {
  const specOf = (column: Column) =>
    `${columnTypes[column]}${primaryKey.some(one => one === column) ? '' : '?'}` as const
  const columns = Object.fromEntries(allColumns.map(column => [column, specOf(column)]))
  const typed = await openTable(client, {
    name,
    columns,
    primaryKey,
    indexes: isIndexed ? { byKind: { columns: ['kind'] } } : {},
  })
  const { id } = JSON.parse(textOf((await client.snapshot().get(bytesOf(catalogKey(name))))!)) as { id: number }
  return { typed: typed as unknown as TypedTable, id }
}

/** Ranges of one row become `in`, for which the client sends a key range for each value. */
function inRanges(shape: TableShape, { usesIndex, ranges = [] }: Query, row: Fields): Condition[] {
  const columns = usesIndex ? (['kind'] as const) : shape.primaryKey
  const valueOf = (column: Column, at: number): number =>
    column === 'kind' ? at : column === 'id' ? idOf(shape, at) : (nameOf(shape, at) as unknown as number)
  return columns.map(column =>
    ranges.every(([from, to]) => to === from + 1)
      ? row[column].in(ranges.map(([at]) => valueOf(column, at)))
      : ranges
          .map(([from, to]) => row[column].between(valueOf(column, from), valueOf(column, to - 1)))
          .reduce((left, right) => left.or(right)),
  )
}

export async function queryTable(typed: TypedTable, { shape }: Table, snapshot: Snapshot, read: Read): Promise<Result> {
  const { usesIndex, ranges, columns, filter, result, limit = shape.rowCount } = read.query
  const direction = read.descending ? 'desc' : 'asc'
  let query = typed.query(snapshot).useIndex(usesIndex ? 'byKind' : 'primary')
  if (ranges !== undefined)
    query = query.where(row => inRanges(shape, read.query, row).reduce((left, right) => left.and(right)))
  if (filter !== undefined) query = query.where(row => row[filter.column][filter.op](filter.value as number))
  if (result === 'rows' || result === 'top') {
    const order = result === 'top' ? columns : [...(usesIndex ? (['kind'] as const) : []), ...shape.primaryKey]
    const selected = order.reduce((sorted, column) => sorted.orderBy(column, direction), query).select(...columns)
    const rows = await (read.query.limit === undefined ? selected : selected.limit(limit)).toArray()
    return rows.map(row => columns.map(column => row[column]))
  }
  const keys = columns.slice(0, result === 'groups' ? 1 : 0)
  const aggregates = (row: Fields) => ({
    rows: count(),
    ...Object.fromEntries(columns.map(column => [`of ${column}`, row[column][aggregateOf[column]]()])),
  })
  const groups: Record<string, number>[] = await (result === 'groups'
    ? query.groupBy(keys[0]!).aggregate(aggregates).orderBy(keys[0]!)
    : query.aggregate(aggregates)
  ).toArray()
  const names = ['rows', ...columns.map(column => `of ${column}`), ...keys]
  return groups.filter(group => group['rows'] !== 0).map(group => names.map(name => group[name]!))
}

export async function scanSnapshot(
  table: Table,
  snapshot: Snapshot,
  { query, descending, page }: Read,
): Promise<Result> {
  const ranges = table.keyRanges(query)
  let rows: string[][] = []
  for (const { start, end } of descending ? ranges.reverse() : ranges) {
    const options = { limit: (query.limit ?? Infinity) - rows.length, ...(page > 0 && { pageRows: page }) }
    const scan = snapshot[descending ? 'reverseScan' : 'scan']({ start: bytesOf(start), end: bytesOf(end) }, options)
    rows = rows.concat((await scan.toArray()).map(({ key, value }) => [textOf(key), textOf(value)]))
  }
  return rows
}

/** @returns the pairs that exist */
export async function getFromSnapshot(snapshot: Snapshot, keys: readonly string[]): Promise<Result> {
  const values =
    keys.length === 1 ? [await snapshot.get(bytesOf(keys[0]!))] : await snapshot.batchGet(keys.map(bytesOf))
  return values.flatMap((value, at) => (value === undefined ? [] : [[keys[at]!, textOf(value)]]))
}
