/** Compares the database `test` of a changefeed's source and target. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { rows, type Sql } from '../kit.js'

const tablesOf = async (sql: Sql): Promise<string[]> => (await rows(sql, 'show tables')).map(([name]) => name!)

/**
 * Each row as its first column and a checksum of all columns. `ADMIN CHECKSUM` is of no use here, because it covers the ids of tables and
 * rows, which differ.
 */
async function checksumsOf(sql: Sql, table: string): Promise<Set<string>> {
  const all = await rows(sql, `select * from ${table} use index ()`)
  return new Set(all.map(row => `${row[0]}: ${createHash('sha1').update(JSON.stringify(row)).digest('hex')}`))
}

const onlyIn = (one: Set<string>, other: Set<string>): string[] => [...one].filter(row => !other.has(row)).slice(0, 5)

/** @returns the number of rows */
async function compareRows(source: Sql, target: Sql, when: string): Promise<number> {
  const tables = await tablesOf(source)
  assert.deepEqual(await tablesOf(target), tables, `the tables differ ${when}`)
  let count = 0
  for (const table of tables) {
    const [expected, actual] = await Promise.all([checksumsOf(source, table), checksumsOf(target, table)])
    const difference = { missing: onlyIn(expected, actual), surplus: onlyIn(actual, expected) }
    assert.deepEqual(
      difference,
      { missing: [], surplus: [] },
      `${table} differs ${when}: ${JSON.stringify(difference)}`,
    )
    count += expected.size
  }
  return count
}

export async function compareAtEnd(source: Sql, target: Sql): Promise<void> {
  const count = await compareRows(source, target, 'at the end')
  const tables = await tablesOf(source)
  for (const table of tables) {
    const query = `show create table ${table}`
    assert.deepEqual(await rows(target, query), await rows(source, query))
    for (const sql of [source, target]) await sql.query(`admin check table ${table}`)
  }
  console.log(`# at the end, ${tables.length} tables with ${count} rows have equal definitions and checksums`)
}

/** @returns the source's timestamp of each sync point */
export async function compareAtSyncPoints(source: Sql, target: Sql): Promise<bigint[]> {
  const points = await rows(target, 'select primary_ts, secondary_ts from tidb_cdc.syncpoint_v1 order by primary_ts')
  const counts: number[] = []
  for (const [sourceTs, targetTs] of points) {
    await source.query(`set tidb_snapshot = '${sourceTs}'`)
    await target.query(`set tidb_snapshot = '${targetTs}'`)
    counts.push(await compareRows(source, target, `at the sync point ${sourceTs}`))
  }
  for (const sql of [source, target]) await sql.query("set tidb_snapshot = ''")
  console.log(`# equal at all ${points.length} sync points, with ${counts.join(', ')} rows`)
  return points.map(([sourceTs]) => BigInt(sourceTs!))
}
