/** Checks a definition against the stored one, so that programs that disagree about a table cannot misread it or break its indexes. */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import type { Snapshot } from '../txn/snapshot.js'
import { Transaction } from '../txn/transaction.js'
import { optionNames, type Warnings } from '../warnings.js'
import { TableDroppedError } from './errors.js'
import { catalogKey } from './keys.js'
import {
  tableLimits,
  type Column,
  type ColumnSpec,
  type Index,
  type IndexDefinition,
  type Schema,
  type TableDefinition,
} from './schema.js'
import { decodeTable, newTable, readTable, writeTable, type StoredIndex, type StoredTable } from './stored-table.js'
import { takeNewId } from './table-ids.js'
import { bytesOf, describe, columnTypes, isColumnType, isRecord } from './values.js'

export type DeclaredIndex = readonly [name: string, columns: readonly string[], isUnique: boolean]
export interface Declared extends Pick<StoredTable, 'columns' | 'primaryKey' | 'isAlterable' | 'expiresAt'> {
  readonly name: string
  readonly indexes: readonly DeclaredIndex[]
}

export interface Registered {
  readonly schema: Schema
  readonly stored: StoredTable
}

const tableNames = optionNames<TableDefinition>('a table definition', {
  name: true,
  columns: true,
  primaryKey: true,
  indexes: true,
  alterable: true,
  expiresAt: true,
})
const indexNames = optionNames<IndexDefinition>('an index definition', { columns: true, unique: true })

export function checkName(name: unknown, what: string): string {
  if (typeof name === 'string' && name !== '' && name !== '__proto__' && name.length <= tableLimits.nameLengthMax)
    return name
  throw new InvalidArgumentError(
    `${what} needs a name of 1 to ${tableLimits.nameLengthMax} characters, not ${describe(name)}`,
  )
}

export function checkCount<T>(items: T[], limit: 'columnsMax' | 'indexesMax' | 'keyColumnsMax'): T[] {
  if (items.length > tableLimits[limit]) throw new LimitExceededError(limit, items.length, tableLimits[limit])
  return items
}

/** @returns a validated copy @throws InvalidArgumentError, LimitExceededError */
export function checkDefinition(definition: TableDefinition, warnings?: Warnings): Declared {
  if (isRecord(definition)) warnings?.checkOptions(tableNames, definition)
  if (!isRecord(definition) || !isRecord(definition.columns) || !isRecord(definition.indexes ?? {})) {
    throw new InvalidArgumentError(
      'a table definition is an object with a name, columns, a primaryKey and optionally indexes',
    )
  }
  const name = checkName(definition.name, 'a table')
  const columns = checkCount(Object.entries(definition.columns), 'columnsMax')
  for (const [column, spec] of columns) {
    checkName(column, 'a column')
    if (typeof spec !== 'string' || !isColumnType(spec.replace(/\?$/, ''))) {
      throw new InvalidArgumentError(
        `column ${column} has type ${describe(spec)}: use ${columnTypes.slice(0, -1).join(', ')} or ${columnTypes.at(-1)}`,
      )
    }
  }
  const primaryKey = checkKey(definition.primaryKey, `the primary key of table ${name}`, definition.columns)
  const nullable = primaryKey.find(column => definition.columns[column]!.endsWith('?'))
  if (nullable !== undefined)
    throw new InvalidArgumentError(`column ${nullable} is in the primary key, so it cannot be nullable`)
  const indexes = checkCount(Object.entries(definition.indexes ?? {}), 'indexesMax')
    .map(([index, given]) => checkIndex(definition, index, given, warnings))
    .sort(([left], [right]) => (left < right ? -1 : 1))
  const { alterable = false } = definition
  if (typeof alterable !== 'boolean')
    throw new InvalidArgumentError(`alterable must be true or false, not ${describe(alterable)}`)
  const { expiresAt } = definition
  if (
    expiresAt !== undefined &&
    !columns.some(([column, spec]) => column === expiresAt && spec.startsWith('timestamp'))
  )
    throw new InvalidArgumentError(
      `expiresAt must name a timestamp column of table ${name}, not ${describe(expiresAt)}`,
    )
  return { name, columns, primaryKey, indexes, isAlterable: alterable, expiresAt }
}

function checkKey(names: unknown, what: string, columns: Readonly<Record<string, string>>): string[] {
  const list: unknown[] = Array.isArray(names) ? [...(names as unknown[])] : []
  const isColumn = (name: unknown): name is string => typeof name === 'string' && Object.hasOwn(columns, name)
  if (list.length === 0 || new Set(list).size < list.length || !list.every(isColumn))
    throw new InvalidArgumentError(`${what} must list one or more of its columns, each once`)
  const json = list.find(name => columns[name]!.startsWith('json'))
  if (json !== undefined) throw new InvalidArgumentError(`${what} cannot have the JSON column ${json}`)
  return checkCount(list, 'keyColumnsMax')
}

/** @param table  its name, and the type of each column @throws InvalidArgumentError, LimitExceededError */
export function checkIndex(
  table: { readonly name: string; readonly columns: Readonly<Record<string, string>> },
  name: string,
  given: IndexDefinition,
  warnings: Warnings | undefined,
): DeclaredIndex {
  if (isRecord(given)) warnings?.checkOptions(indexNames, given)
  if (checkName(name, 'an index') === 'primary')
    throw new InvalidArgumentError('the index name primary is reserved for the primary key')
  const columns = checkKey(isRecord(given) && given.columns, `index ${name} of table ${table.name}`, table.columns)
  const { unique = false } = given
  if (typeof unique !== 'boolean')
    throw new InvalidArgumentError(`unique of index ${name} must be true or false, not ${describe(unique)}`)
  return [name, columns, unique]
}

/** Creates the table, or checks the definition against the stored one and adds its new nullable columns. */
export async function register(txn: Transaction, declared: Declared, warnings?: Warnings): Promise<Registered> {
  const { name } = declared
  const found = await readTable(txn, name)
  const stored =
    found === undefined
      ? newTable({ ...declared, id: await takeNewId(txn) }, declared.isAlterable)
      : extended(found, declared, warnings)
  if (stored.columns.length !== found?.columns.length) writeTable(txn, name, stored)
  const all = columnsOf(stored)
  const columns = declared.columns.map(([column]) => all.find(one => one.name === column)!)
  return { schema: schemaOf(name, stored, columns), stored }
}

/** Finds an existing table, with all its columns. @throws InvalidArgumentError, TableDroppedError */
export async function findTable(txn: Transaction, name: string): Promise<Registered> {
  const stored = await readTable(txn, name)
  if (stored === undefined) {
    const { keyspace } = Transaction.accessOf(txn)
    throw new InvalidArgumentError(`keyspace ${keyspace} has no table ${describe(name)}: create it from a definition`)
  }
  if (stored.isDropped) throw new TableDroppedError(name, 'is being dropped: call dropTable to finish that')
  return { schema: schemaOf(name, stored, columnsOf(stored)), stored }
}

export async function storedDefinitions(snapshot: Snapshot, options?: ReadOptions): Promise<TableDefinition[]> {
  const prefix = bytesOf(catalogKey(''))
  const definitions: TableDefinition[] = []
  for await (const { key, value } of snapshot.scan({ prefix }, options)) {
    const name = fromUtf8(key.subarray(prefix.length))
    const stored = decodeTable(name, value)
    if (!stored.isDropped) definitions.push(definitionOf(schemaOf(name, stored, columnsOf(stored))))
  }
  return definitions
}

/** The definition that opens this table, or creates an equal one. */
export function definitionOf({ name, columns, primaryKey, indexes, isAlterable, expiresAt }: Schema): TableDefinition {
  const namesOf = (some: readonly Column[]): string[] => some.map(column => column.name)
  const specOf = ({ type, isNullable }: Column): ColumnSpec => (isNullable ? `${type}?` : type)
  const ready = indexes.filter(({ isReady }) => isReady)
  return {
    name,
    columns: Object.fromEntries(columns.map(column => [column.name, specOf(column)])),
    primaryKey: namesOf(primaryKey),
    indexes: Object.fromEntries(ready.map(one => [one.name, { columns: namesOf(one.columns), unique: one.isUnique }])),
    alterable: isAlterable,
    ...(expiresAt && { expiresAt: expiresAt.name }),
  }
}

export const indexText = ({ name, columns, isUnique }: StoredIndex): string =>
  `${isUnique ? 'unique ' : ''}${name} (${columns.join(', ')})`

const isAsDeclared = ({ name, columns, isUnique }: StoredIndex, declared: DeclaredIndex): boolean =>
  JSON.stringify([name, columns, isUnique]) === JSON.stringify(declared)

/** Whether the table once had this index, and no other has taken its name. A repair drops an index and adds it again. */
const wasDropped = ({ indexes, formerIndexes = [] }: StoredTable, declared: DeclaredIndex): boolean =>
  formerIndexes.some(one => isAsDeclared(one, declared)) &&
  indexes.every(one => one.name !== declared[0] || isAsDeclared(one, declared))

function extended(stored: StoredTable, declared: Declared, warnings: Warnings | undefined): StoredTable {
  if (stored.isDropped)
    throw new TableDroppedError(declared.name, 'is being dropped: call dropTable to finish that, and open it again')
  const refuse = (difference: string): never => {
    throw new InvalidArgumentError(
      `table ${declared.name} exists, and ${difference}. Only nullable columns can be added or left out: ` +
        'for any other change, copy the rows to a new table',
    )
  }
  if (declared.isAlterable && !stored.isAlterable) refuse('it is not alterable')
  if (declared.expiresAt !== stored.expiresAt)
    refuse(stored.expiresAt === undefined ? 'its rows do not expire' : `it has expiresAt: '${stored.expiresAt}'`)
  const has = new Map(stored.columns)
  const wants = new Map(declared.columns)
  for (const name of new Set([...has.keys(), ...wants.keys()])) {
    const was = has.get(name)
    const is = wants.get(name)
    if (was === undefined || is === undefined ? !(was ?? is)!.endsWith('?') : was !== is) {
      refuse(`its column ${name} is ${was ?? 'absent'}, not ${is ?? 'absent'}`)
    }
  }
  if (JSON.stringify(stored.primaryKey) !== JSON.stringify(declared.primaryKey)) {
    refuse(`its primary key is ${stored.primaryKey.join(', ')}`)
  }
  const ready = stored.indexes.filter(({ isReady }) => isReady)
  const incomplete = declared.indexes.filter(index => !ready.some(one => isAsDeclared(one, index)))
  const missing = incomplete.find(index => !wasDropped(stored, index))
  const indexes = ready.length === 0 ? 'it has no indexes' : `its indexes are ${ready.map(indexText).join(', ')}`
  if (!stored.isAlterable && (missing !== undefined || ready.length !== declared.indexes.length)) refuse(indexes)
  // Building the index here would let an outdated program bring back one that was dropped.
  if (missing !== undefined) {
    throw new InvalidArgumentError(
      `table ${declared.name} exists without a complete index ${missing[0]} as declared; ${indexes}. ` +
        'Leave that index out of the definition, and call addIndex if you need it',
    )
  }
  for (const [name, , isUnique] of incomplete) {
    warnings?.warn(
      'KARST_MISSING_INDEX',
      `index ${name} of table ${declared.name} was dropped, so queries do not use it${isUnique ? ' and it refuses no duplicates' : ''}: ` +
        'call addIndex to rebuild it, or remove it from the definition',
    )
  }
  return {
    ...stored,
    columns: checkCount([...stored.columns, ...declared.columns.filter(([name]) => !has.has(name))], 'columnsMax'),
  }
}

export const columnsOf = ({ columns }: Pick<StoredTable, 'columns'>): Column[] =>
  columns.map(([name, spec], at) => ({
    name,
    id: at + 1,
    type: spec.replace('?', '') as Column['type'],
    isNullable: spec.endsWith('?'),
  }))

/** @param columns  the program's columns. Keys use these very objects, and others only for columns that the program does not declare */
export function schemaOf(name: string, stored: StoredTable, columns: readonly Column[]): Schema {
  const byName = new Map([...columnsOf(stored), ...columns].map(column => [column.name, column]))
  const named = (names: readonly string[]): Column[] => names.map(one => byName.get(one)!)
  const indexes = stored.indexes.map((index): Index => ({ ...index, columns: named(index.columns) }))
  const { id, isAlterable } = stored
  const expiresAt = stored.expiresAt === undefined ? undefined : byName.get(stored.expiresAt)
  return { name, id, isAlterable, columns, primaryKey: named(stored.primaryKey), indexes, expiresAt }
}
