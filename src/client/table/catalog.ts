/** The stored definition of each table. It keeps programs that disagree about a table from reading wrong rows or breaking its indexes. */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import type { Transaction } from '../txn/transaction.js'
import { optionNames } from '../warnings.js'
import type { Warnings } from '../warnings.js'
import { catalogKey, firstTableId, lastTableIdKey } from './keys.js'
import { tableLimits } from './schema.js'
import type { Column, Index, IndexDefinition, Schema, TableDefinition } from './schema.js'
import { bytesOf, describe, isColumnType, isRecord } from './values.js'

/** A table's definition, stored as JSON. A column's or an index's id is its position plus one. */
interface Stored {
  readonly id: number
  readonly columns: readonly (readonly [name: string, spec: string])[]
  readonly primaryKey: readonly string[]
  readonly indexes: readonly (readonly [name: string, columns: readonly string[], isUnique: boolean])[]
}
export type Declared = Omit<Stored, 'id'> & { readonly name: string }

const tableNames = optionNames<TableDefinition>('a table definition', {
  name: true,
  columns: true,
  primaryKey: true,
  indexes: true,
})
const indexNames = optionNames<IndexDefinition>('an index definition', { columns: true, unique: true })

function checkName(name: unknown, what: string): string {
  if (typeof name === 'string' && name !== '' && name !== '__proto__' && name.length <= tableLimits.nameLengthMax)
    return name
  throw new InvalidArgumentError(
    `${what} needs a name of 1 to ${tableLimits.nameLengthMax} characters, not ${describe(name)}`,
  )
}

function checkCount<T>(items: T[], limit: 'columnsMax' | 'indexesMax' | 'keyColumnsMax'): T[] {
  if (items.length > tableLimits[limit]) throw new LimitExceededError(limit, items.length, tableLimits[limit])
  return items
}

/** @returns a validated copy @throws InvalidArgumentError, LimitExceededError */
export function checkDefinition(definition: TableDefinition, warnings?: Warnings): Declared {
  warnings?.checkOptions(tableNames, definition)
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
        `column ${column} has type ${describe(spec)}: use integer, bigint, double, text, bytes or boolean`,
      )
    }
  }
  const keyOf = (names: unknown, what: string): string[] => {
    const list: unknown[] = Array.isArray(names) ? [...(names as unknown[])] : []
    if (
      list.length === 0 ||
      new Set(list).size < list.length ||
      !list.every(one => columns.some(([column]) => column === one))
    ) {
      throw new InvalidArgumentError(`${what} of table ${name} must list one or more of its columns, each once`)
    }
    return checkCount(list as string[], 'keyColumnsMax')
  }
  const primaryKey = keyOf(definition.primaryKey, 'the primary key')
  const nullable = primaryKey.find(column => definition.columns[column]!.endsWith('?'))
  if (nullable !== undefined)
    throw new InvalidArgumentError(`column ${nullable} is in the primary key, so it cannot be nullable`)
  const indexes = checkCount(Object.entries(definition.indexes ?? {}), 'indexesMax').map(([index, given]) => {
    warnings?.checkOptions(indexNames, given)
    if (checkName(index, 'an index') === 'primary')
      throw new InvalidArgumentError('the index name primary is reserved for the primary key')
    return [index, keyOf(isRecord(given) && given.columns, `index ${index}`), Boolean(given.unique)] as const
  })
  return { name, columns, primaryKey, indexes: indexes.sort(([left], [right]) => (left < right ? -1 : 1)) }
}

/** Creates the table, or checks the definition against the stored one and adds its new nullable columns. */
export async function register(txn: Transaction, declared: Declared): Promise<Schema> {
  const { name, ...parts } = declared
  const key = bytesOf(catalogKey(name))
  const found = await txn.get(key)
  let stored: Stored
  if (found === undefined) {
    const last = await txn.getForUpdate(bytesOf(lastTableIdKey))
    stored = { id: last === undefined ? firstTableId : Number(fromUtf8(last)) + 1, ...parts }
    txn.put(bytesOf(lastTableIdKey), String(stored.id))
  } else {
    stored = extended(JSON.parse(fromUtf8(found)) as Stored, declared)
  }
  if (found === undefined || fromUtf8(found) !== JSON.stringify(stored)) txn.put(key, JSON.stringify(stored))
  return schemaOf(stored, declared)
}

function extended(stored: Stored, declared: Declared): Stored {
  const refuse = (difference: string): never => {
    throw new InvalidArgumentError(
      `table ${declared.name} exists, and ${difference}. Only nullable columns can be added or left out: ` +
        'for any other change, copy the rows to a new table',
    )
  }
  const [has, wants] = [new Map(stored.columns), new Map(declared.columns)]
  for (const name of new Set([...has.keys(), ...wants.keys()])) {
    const [was, is] = [has.get(name), wants.get(name)]
    if (was === undefined || is === undefined ? !(was ?? is)!.endsWith('?') : was !== is) {
      refuse(`its column ${name} is ${was ?? 'absent'}, not ${is ?? 'absent'}`)
    }
  }
  if (JSON.stringify(stored.primaryKey) !== JSON.stringify(declared.primaryKey)) {
    refuse(`its primary key is ${stored.primaryKey.join(', ')}`)
  }
  if (JSON.stringify(stored.indexes) !== JSON.stringify(declared.indexes)) {
    const indexes = stored.indexes.map(
      ([name, columns, isUnique]) => `${isUnique ? 'unique ' : ''}${name} (${columns.join(', ')})`,
    )
    refuse(indexes.length === 0 ? 'it has no indexes' : `its indexes are ${indexes.join(', ')}`)
  }
  return {
    ...stored,
    columns: checkCount([...stored.columns, ...declared.columns.filter(([name]) => !has.has(name))], 'columnsMax'),
  }
}

function schemaOf(stored: Stored, { name: table, columns: declared }: Declared): Schema {
  const columns = declared.map(
    ([name, spec]): Column => ({
      name,
      id: stored.columns.findIndex(([other]) => other === name) + 1,
      type: spec.replace('?', '') as Column['type'],
      isNullable: spec.endsWith('?'),
    }),
  )
  const named = (names: readonly string[]): Column[] => names.map(name => columns.find(column => column.name === name)!)
  const indexes = stored.indexes.map(
    ([name, names, isUnique], at): Index => ({ name, id: at + 1, columns: named(names), isUnique }),
  )
  return { name: table, id: stored.id, columns, primaryKey: named(stored.primaryKey), indexes }
}
