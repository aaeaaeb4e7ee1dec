/** The changes that TiCDC replicates beside the bank's transfers: wide rows, partitions, a large transaction and DDL. */
import assert from 'node:assert/strict'
import { randomBytes, randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { connectSql, rows, type Sql } from '../kit.js'

const largeRows = 30_000
const wideColumns = Array.from({ length: 300 }, (_, at) => `c${at}`)
/** A value of up to 255 bytes is stored inside its commit record, and a longer one apart from it. */
const bodyBytes = [0, 1, 180, 230, 240, 250, 1_000, 70_000, 300_000]
const attemptsMax = 10

/** TiCDC finds a row of `notes` or `wide` only through its old value, because their primary keys are not in the row's key. */
export async function createTables(sql: Sql): Promise<void> {
  await sql.query(`
    create table notes (name varchar(20) primary key nonclustered, code int not null, body mediumblob, unique key (code));
    create table wide (id int primary key nonclustered, ${wideColumns.map(name => `${name} bigint`).join()}, body mediumblob);
    create table parts (id int, day int, n int, primary key (id, day)) partition by range (day)
      (partition p0 values less than (10), partition p1 values less than (20), partition p2 values less than (30));
    create table large (id int primary key, n int, body varbinary(400))`)
}

function changeNote(sql: Sql): Promise<unknown> {
  const name = `note-${randomInt(60)}`
  const other = `note-${randomInt(60)}`
  const code = randomInt(200)
  const body = randomBytes(bodyBytes[randomInt(bodyBytes.length)]!)
  switch (randomInt(5)) {
    case 0:
      return sql.execute('delete from notes where name = ?', [name])
    case 1:
      return sql.execute('update ignore notes set name = ?, code = ? where name = ?', [other, code, name])
    case 2:
      return sql.query(`begin; update notes set body = 'rolled back' where name = '${name}'; rollback`)
    default:
      return sql.execute('replace into notes values (?, ?, ?)', [name, code, body])
  }
}

function changeWideRow(sql: Sql): Promise<unknown> {
  const id = randomInt(20)
  if (randomInt(2) === 0) return sql.query(`update wide set c${randomInt(wideColumns.length)} = null where id = ${id}`)
  const values = wideColumns.map(() => randomInt(2 ** 40)).join()
  return sql.execute(`replace into wide values (${id}, ${values}, ?)`, [randomBytes(randomInt(50_000))])
}

/** The update moves rows between partitions. */
const changePartitions = (sql: Sql): Promise<unknown> =>
  sql.query(`begin; replace into parts (id, day, n) values (${randomInt(500)}, ${randomInt(30)}, ${randomInt(1_000)});
    update ignore parts set day = (day + 11) % 30 where id = ${randomInt(500)}; delete from parts where id = ${randomInt(500)}; commit`)

const numbers = (count: number): string =>
  `with recursive digits(d) as (select 0 union all select d + 1 from digits where d < 999)
   select high.d * 1000 + low.d as i from digits high, digits low where high.d < ${count / 1_000}`

/** Each is one transaction, and may be repeated after an unknown outcome. */
const largeTransactions = [
  `replace into large select i, 0, random_bytes(1 + i % 400) from (${numbers(largeRows)}) numbers`,
  // Just below TiDB's limit for a row. With its old value, the update is larger than one of TiKV's responses.
  'replace into wide (id, body) values (1000, repeat(random_bytes(1000), 5000))',
  'update wide set c0 = 1 where id = 1000',
  // It holds its locks for longer than their first time to live.
  'begin; update large set n = n + 1 where id % 2 = 0; select sleep(25); delete from large where id % 3 = 0; commit',
]

const schemaChanges = [
  'alter table parts add column tag varchar(20) default "new"',
  'alter table parts add index by_n (n)',
  'alter table parts add partition (partition p3 values less than (40))',
  // No other session writes to p3. TiDB opens the new partition before TRUNCATE ends, and TiCDC subscribes to it only from then on.
  'insert into parts (id, day) values (1000, 30); alter table parts truncate partition p3; insert into parts (id, day) values (1001, 31)',
  'create table scratch (id int primary key, n int); insert into scratch values (1, 1), (2, 2)',
  'rename table scratch to renamed; insert into renamed values (3, 3)',
  // TiDB rewrites every row, and marks those writes so that the feed leaves them out.
  'alter table renamed modify column n varchar(20); update renamed set n = "three" where id = 3',
  'create table emptied like renamed; insert into emptied select * from renamed; truncate table emptied',
  'insert into emptied values (4, "four"); create table dropped (id int primary key); drop table dropped',
  'alter table parts drop partition p3',
  'alter table parts drop column tag',
]

/** TiCDC accepts no shorter interval. */
export const syncPointSeconds = 30

/**
 * TiDB hides a column or partition some steps before the DDL that drops it ends, and TiCDC repeats the DDL only then.
 * So the two sides differ at a sync point within it, whatever the store does. Sync points are multiples of the interval.
 */
async function avoidSyncPoint(): Promise<void> {
  const leftMs = 1_000 * syncPointSeconds - (Date.now() % (1_000 * syncPointSeconds))
  if (leftMs < 12_000) await sleep(leftMs + 500)
}

export class Workload {
  readonly #tidb: TidbProcess
  readonly #errors = new Map<string, number>()

  constructor(tidb: TidbProcess) {
    this.#tidb = tidb
  }

  /** Runs the large transactions and the DDL once, and small changes until those and `other` have ended. */
  async run(other: Promise<unknown>): Promise<void> {
    let isOver = false
    const once = Promise.all([other, this.#runLarge(), this.#changeSchema()]).finally(() => {
      isOver = true
    })
    const repeat = async (change: (sql: Sql) => Promise<unknown>): Promise<number> => {
      let count = 0
      while (!isOver) {
        await this.#attempt(async sql => {
          for (; !isOver; await sleep(200)) await change(sql).then(() => count++)
        })
      }
      return count
    }
    const [, ...counts] = await Promise.all([once, ...[changeNote, changeWideRow, changePartitions].map(repeat)])
    console.log(`# changes of notes, wide rows and partitions: ${counts.join(', ')}`)
    for (const [cause, count] of this.#errors) console.log(`# ${count} × ${cause}`)
    assert.ok(!counts.includes(0), 'a kind of change never succeeded')
  }

  async #runLarge(): Promise<void> {
    for (const statement of largeTransactions) {
      await sleep(5_000)
      for (let attempt = 1; !(await this.#attempt(sql => sql.query(statement))); attempt++)
        assert.ok(attempt < attemptsMax, `${statement} keeps failing: ${[...this.#errors.keys()].join('; ')}`)
    }
    console.log(`# large transactions committed, the largest with ${largeRows} rows`)
  }

  async #changeSchema(): Promise<void> {
    const sql = await connectSql(this.#tidb)
    try {
      for (const statement of schemaChanges) {
        await sleep(4_000)
        await avoidSyncPoint()
        await sql.query(statement)
      }
      const jobs = (await rows(sql, 'admin show ddl jobs 100')).map(job => job.join(' '))
      assert.match(jobs.find(job => job.includes('add index')) ?? '', /ingest/, 'ADD INDEX did not ingest files')
      console.log(`# ${schemaChanges.length} steps of DDL, with an index that was ingested`)
    } finally {
      sql.destroy()
    }
  }

  /** Runs `work` in a new session. @returns false after a SQL error, which the faults can cause */
  async #attempt(work: (sql: Sql) => Promise<unknown>): Promise<boolean> {
    const sql = await connectSql(this.#tidb)
    try {
      await work(sql)
      return true
    } catch (error) {
      const cause = String(error).replace(/\d+/g, 'N').substring(0, 80)
      this.#errors.set(cause, (this.#errors.get(cause) ?? 0) + 1)
      return false
    } finally {
      sql.destroy()
    }
  }
}
