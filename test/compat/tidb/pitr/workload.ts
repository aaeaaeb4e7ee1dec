/** The source's work in the check `pitr`, and the state that a restore of one of its points must have. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { connectSql, rows, scalar, type Sql } from '../kit.js'

const accounts = 100
const opening = 1_000

export interface Point {
  readonly ts: bigint
  /** For each table: its indexes, the number and size of its keys, and a checksum of its rows. */
  readonly tables: Readonly<Record<string, readonly unknown[]>>
}

/** Values of each length around TiKV's 255 bytes and karst's 1,024, and up to 60,000 bytes. */
const fill = (table: string, from: number, count: number): string =>
  `insert into ${table} with recursive n(i) as (select 1 union all select i + 1 from n where i < ${count})
    select ${from} + i, i % 17, repeat(random_bytes(200 + i % 100), elt(1 + i % 7, 1, 1, 1, 4, 4, 20, if(i % 100 = 6, 200, 1))) from n`

const columns = '(id int primary key, n int, body mediumblob)'

export async function createTables(sql: Sql): Promise<void> {
  await sql.query(`create database shop; use shop;
    create table accounts (id int primary key, n bigint, body blob, key (n));
    create table transfers (id int primary key auto_increment, n int, body blob);
    create table wide ${columns} partition by hash (id) partitions 2; create table dropped ${columns}; create table emptied ${columns};
    insert into accounts values ${Array.from({ length: accounts }, (_, id) => `(${id}, ${opening}, '')`).join()};
    ${fill('wide', 0, 600)}; ${fill('dropped', 0, 100)}; ${fill('emptied', 0, 100)}; split table accounts by (50)`)
}

/** What happens before each point, beside the transfers. */
export const phases: readonly string[] = [
  `${fill('wide', 1_000, 400)}; update wide set body = random_bytes(1 + id % 1000) where id % 5 = 0; delete from wide where id % 7 = 0;
    begin; ${fill('wide', 9_000, 20)}; rollback; split table wide by (300), (1200); update dropped set n = n + 1`,
  `alter table wide add index by_n (n); drop table dropped; truncate table emptied; ${fill('emptied', 500, 50)};
    create table later ${columns}; ${fill('later', 0, 300)}; split table accounts by (25), (75); split table later by (150)`,
  `delete from wide where id % 3 = 0; update wide set n = n + 100 where id % 4 = 0; ${fill('wide', 5_000, 200)};
    rename table later to renamed; delete from renamed where id > 100; split table transfers by (100)`,
]

/** Runs transfers until `work` has ended. A transfer that fails under a fault is not repeated. */
export async function withTransfers<T>(tidb: TidbProcess, work: () => Promise<T>): Promise<T> {
  const over = new AbortController()
  let done = 0
  const session = async (mode: string): Promise<void> => {
    const sql = await connectSql(tidb, 'shop')
    while (!over.signal.aborted) {
      const payer = randomInt(accounts)
      const payee = randomInt(accounts)
      const amount = randomInt(1, 50)
      await sql
        .query(`begin ${mode}; update accounts set n = n - ${amount}, body = random_bytes(${10 * amount}) where id = ${payer};
          update accounts set n = n + ${amount} where id = ${payee}; insert into transfers (n) values (${amount}); commit`)
        .then(
          () => done++,
          () => sql.query('rollback'),
        )
      await sleep(40)
    }
    sql.destroy()
  }
  const sessions = Promise.all(['pessimistic', 'pessimistic', 'optimistic'].map(session))
  const [result] = await Promise.all([work().finally(() => over.abort()), sessions])
  console.log(`# ${done} transfers`)
  assert.ok(done > 0)
  return result
}

/** ADMIN CHECKSUM's CRC is left out: it covers the table's id, which a restore may change. */
async function tablesOf(sql: Sql): Promise<Point['tables']> {
  const tables: Record<string, readonly unknown[]> = {}
  for (const [name] of await rows(sql, 'show tables from shop')) {
    const table = `shop.${name!}`
    tables[name!] = [
      (await rows(sql, `show index from ${table}`)).map(row => row[2]).sort(),
      (await rows(sql, `admin checksum table ${table}`))[0]!.slice(3),
      await rows(sql, `select count(*), bit_xor(crc32(concat_ws(',', id, n, body))) from ${table}`),
    ]
  }
  return tables
}

/** Reads the source's snapshot at a timestamp. */
export async function pointAt(tidb: TidbProcess, ts: bigint): Promise<Point> {
  const sql = await connectSql(tidb)
  // TiDB refuses tidb_snapshot until its first GC round has written this row.
  await sql.query(`insert ignore into mysql.tidb values ('tikv_gc_safe_point', '20000101-00:00:00.000 +0000', '');
    set @@tidb_snapshot = '${ts}'`)
  const tables = await tablesOf(sql)
  sql.destroy()
  return { ts, tables }
}

/** An index that is built with transactions would leave the log's handling of ingests untested. */
export async function expectIngestedIndex(tidb: TidbProcess): Promise<void> {
  const sql = await connectSql(tidb)
  const jobs = await rows(sql, "admin show ddl jobs 100 where table_name = 'wide'").finally(() => sql.destroy())
  assert.match(jobs.flat().join(' '), /add index.*ingest/)
}

export async function expectPoint(tidb: TidbProcess, { tables }: Point): Promise<void> {
  const sql = await connectSql(tidb, 'shop')
  assert.deepEqual(await tablesOf(sql), tables)
  assert.equal(await scalar(sql, 'select sum(n) from accounts'), String(accounts * opening))
  await sql.query(`admin check table ${Object.keys(tables).join()}; insert into transfers (n) values (0)`)
  console.log(`# equal to the source: ${Object.keys(tables).join(', ')}`)
  sql.destroy()
}
