/**
 * Adds and drops indexes, and drops tables.
 *
 * Each change is a series of ordinary transactions, and its state is in the catalog record. No process owns a change: any number may run
 * the same steps at once, because each step reads the state that it changes, and ids are never reused.
 *
 *   addIndex    add the index to the record ─▶ backfill ─▶ mark it ready, or drop it
 *   dropIndex   move its id to the dropped ones ─▶ delete its keys ─▶ forget the id
 *   dropTable   mark the record ─▶ delete the table's keys ─▶ delete the record
 */
import { KarstClient } from '../client.js'
import { foreignFunction, shareFunction } from '../copies.js'
import { InvalidArgumentError } from '../errors.js'
import { backfill, droppedMeanwhile } from './backfill.js'
import { Batches, type BatchOptions } from './batches.js'
import { checkCount, checkName, columnsOf, indexText, schemaOf, type DeclaredIndex } from './catalog.js'
import { TableDroppedError } from './errors.js'
import { expiryOf } from './expiry.js'
import { catalogKey, indexPrefix, queueKey, rowsPrefix, tablePrefix } from './keys.js'
import { tableLimits, type Schema } from './schema.js'
import { StoredRow } from './stored-row.js'
import { readTable, writeTable, type StoredIndex, type StoredTable } from './stored-table.js'
import { bytesOf } from './values.js'
import type { TableVersions } from './versions.js'

const notAlterable = (name: string): Error =>
  new InvalidArgumentError(
    `table ${name} was not created with alterable: true, so it cannot change. Create an alterable table, and fill it with copyFrom`,
  )

/** Changes the table's record. @param change  returns its argument to change nothing @returns the new record */
function changeRecord(
  batches: Batches,
  { name, id, isAlterable }: Schema,
  change: (table: StoredTable) => StoredTable,
): Promise<StoredTable> {
  if (!isAlterable) throw notAlterable(name)
  return batches.transact(async txn => {
    const before = await readTable(txn, name)
    if (before?.id !== id || before.isDropped) throw new TableDroppedError(name)
    const after = change(before)
    if (after !== before) writeTable(txn, name, after)
    return after
  })
}

function withoutIndex(table: StoredTable, index: StoredIndex | undefined): StoredTable {
  if (index === undefined) return table
  const indexes = table.indexes.filter(one => one !== index)
  const without = { ...table, indexes, droppedIndexIds: [...table.droppedIndexIds, index.id] }
  if (!index.isReady) return without
  const others = (table.formerIndexes ?? []).filter(({ name }) => name !== index.name)
  return { ...without, formerIndexes: [...others, index].slice(-tableLimits.indexesMax) }
}

/** Deletes the keys of all dropped indexes, including those that an interrupted call has left. */
async function deleteDropped(batches: Batches, schema: Schema, { droppedIndexIds: ids }: StoredTable): Promise<void> {
  if (ids.length === 0) return
  await batches.deleteAll(ids.flatMap(id => (['i', 'u', 'p'] as const).map(kind => indexPrefix(schema.id, kind, id))))
  await changeRecord(batches, schema, table => ({
    ...table,
    droppedIndexIds: table.droppedIndexIds.filter(id => !ids.includes(id)),
  }))
}

export async function addIndex(batches: Batches, versions: TableVersions, wanted: DeclaredIndex): Promise<void> {
  const { opened } = versions
  const [name, columns, isUnique] = wanted
  const started = await changeRecord(batches, opened, table => {
    if (table.indexes.some(one => one.name === name)) return table
    const added = { name, id: table.lastIndexId + 1, columns, isUnique, isReady: false }
    return { ...table, indexes: checkCount([...table.indexes, added], 'indexesMax'), lastIndexId: added.id }
  })
  const index = started.indexes.find(one => one.name === name)!
  if (index.isUnique !== isUnique || JSON.stringify(index.columns) !== JSON.stringify(columns)) {
    throw new InvalidArgumentError(
      `table ${opened.name} already has the index ${indexText(index)}: choose another name, or drop that index first`,
    )
  }
  await deleteDropped(batches, opened, started)
  if (index.isReady) return
  const failure = await backfill(batches, versions, index)
  const ended = await changeRecord(batches, opened, table => {
    const built = table.indexes.find(({ id }) => id === index.id)
    if (built === undefined || built.isReady) return table
    if (failure !== undefined) return withoutIndex(table, built)
    return { ...table, indexes: table.indexes.map(one => (one === built ? { ...built, isReady: true } : one)) }
  })
  if (ended.indexes.some(({ id }) => id === index.id)) return
  await deleteDropped(batches, opened, ended)
  throw failure ?? droppedMeanwhile(opened.name, name)
}

/** @returns false if the table has no such index */
export async function dropIndex(batches: Batches, schema: Schema, name: string): Promise<boolean> {
  let index: StoredIndex | undefined
  const ended = await changeRecord(batches, schema, table => {
    index = table.indexes.find(one => one.name === name)
    return withoutIndex(table, index)
  })
  await deleteDropped(batches, schema, ended)
  return index !== undefined
}

/**
 * Drops an alterable table, and deletes its rows and indexes. From its first step on, every use of the table fails with
 * TableDroppedError. If the call is interrupted, repeat it: the name is free again only when it has finished.
 * @returns false if there is no such table
 */
export async function dropTable(client: KarstClient, name: string, options?: BatchOptions): Promise<boolean> {
  const foreign = foreignFunction(client, 'dropTable', dropTable)
  if (foreign !== undefined) return await foreign(client, name, options)
  checkName(name, 'a table')
  const batches = new Batches(client, 'dropTable', options)
  const stored = await batches.transact(async txn => {
    const table = await readTable(txn, name)
    if (table?.isAlterable === false) {
      throw new InvalidArgumentError(
        `table ${name} was not created with alterable: true, so it cannot be dropped. Delete its rows to free their space`,
      )
    }
    if (table?.isDropped === false) writeTable(txn, name, { ...table, isDropped: true })
    return table
  })
  if (stored === undefined) return false
  const { id } = stored
  // No row has this key. Its deletion ends the table's watches.
  await batches.transact(txn => {
    txn.delete(bytesOf(rowsPrefix(id)))
  })
  const schema = schemaOf(name, stored, columnsOf(stored))
  await batches.deleteAll([tablePrefix(id)], ({ key, value }) =>
    schema.expiresAt && key.startsWith(rowsPrefix(id))
      ? queueKey(expiryOf(schema, StoredRow.decode(value)), key)
      : undefined,
  )
  await batches.transact(async txn => {
    if ((await readTable(txn, name))?.id === id) txn.delete(bytesOf(catalogKey(name)))
  })
  return true
}

shareFunction(KarstClient.prototype, 'dropTable', dropTable)
