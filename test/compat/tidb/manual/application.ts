/** The application of a migration. It writes until it is stopped, and knows what the database must hold. */
import assert from 'node:assert/strict'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { sleep } from '../../../../src/verify/waiting.js'
import { connectSql, rows, type Sql } from '../kit.js'
import { createShop, tables } from './migration-steps.js'

const lanes = 4
/** Between two transactions of a lane. */
const thinkMs = 100
export const stockRows = 100_000
const stockBatchRows = 1_000
const names = Object.keys(tables)
/** Root is exempt from a read-only source, so the application has an account of its own. */
const account = 'clerk'

/** Transaction n inserts n into one of the tables, adds it to a total, and deletes row n of the stock. Any error fails the check. */
export class Application {
  static readonly tables = [...names, 'stock', 'totals'].map(name => `shop.${name}`)
  /** Transactions 1 to this have begun. All of them have committed once `stop` resolves. */
  transactions = 0
  #lanes: Promise<unknown> = Promise.resolve()
  #isStopping = false
  #lastCommitMs = 0

  /** Creates the database and the account, and starts. */
  async install(tidb: TidbProcess): Promise<void> {
    const sql = await connectSql(tidb)
    await this.#create(sql).finally(() => sql.destroy())
    await this.start(tidb)
  }

  async #create(sql: Sql): Promise<void> {
    await createShop(sql)
    await sql.query(`create user ${account}; grant all on shop.* to ${account};
      create table shop.totals (id int primary key, n bigint);
      create table shop.stock (id int primary key, n int, body varbinary(200), key (n))`)
    for (let lane = 0; lane < lanes; lane++) await sql.query(`insert into shop.totals values (${lane}, 0)`)
    for (let done = 0; done < stockRows; done += stockBatchRows)
      await sql.query(`insert into shop.stock
        with recursive ids(id) as (select ${done + 1} union all select id + 1 from ids where id < ${done + stockBatchRows})
        select id, crc32(body) >> 1, body from (select id, cast(repeat(sha1(id), 5) as binary) body from ids) bodies`)
  }

  /** Resolves at the first commit. @returns the seconds since the commit before it */
  async start(tidb: TidbProcess): Promise<number> {
    const stoppedMs = this.#lastCommitMs
    this.#isStopping = false
    await new Promise<void>((resolve, reject) => {
      this.#lanes = Promise.all(Array.from({ length: lanes }, (_, lane) => this.#write(tidb, lane, resolve)))
      this.#lanes.catch(reject)
    })
    return (this.#lastCommitMs - stoppedMs) / 1_000
  }

  /** @throws if a transaction has failed */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#lanes
  }

  async #write(tidb: TidbProcess, lane: number, onCommit: () => void): Promise<void> {
    const sql = await connectSql(tidb, 'shop', account)
    try {
      while (!this.#isStopping) {
        const n = ++this.transactions
        await sql.query(`begin; insert into ${names[n % names.length]!} (n) values (${n});
          update totals set n = n + ${n} where id = ${lane}; delete from stock where id = ${n}; commit`)
        this.#lastCommitMs = performance.now()
        onCommit()
        await sleep(thinkMs)
      }
    } finally {
      sql.destroy()
    }
  }

  async assertReadOnly(tidb: TidbProcess): Promise<void> {
    const sql = await connectSql(tidb, 'shop', account)
    await assert.rejects(sql.query('insert into totals values (-1, 0)'), /read-only/).finally(() => sql.destroy())
  }

  /** The database has each of the first `transactions` exactly once, no other, and the rest of the stock unchanged. */
  async check(tidb: TidbProcess, transactions = this.transactions): Promise<void> {
    const sql = await connectSql(tidb, 'shop')
    try {
      const numbers = async (query: string): Promise<number[]> => (await rows(sql, query)).flat().map(Number)
      const all = Array.from({ length: transactions }, (_, at) => at + 1)
      for (const [at, name] of names.entries()) {
        const expected = all.filter(n => n % names.length === at)
        assert.deepEqual(await numbers(`select n from ${name} order by n`), expected, `the rows of ${name}`)
      }
      assert.deepEqual(await numbers('select sum(n) from totals'), [(transactions * (transactions + 1)) / 2])
      const intact = 'body = repeat(sha1(id), 5) and n = crc32(body) >> 1'
      const left = stockRows - transactions
      assert.deepEqual(await numbers(`select min(id), count(*), sum(${intact}) from stock`), [
        transactions + 1,
        left,
        left,
      ])
      await sql.query(`admin check table ${Application.tables.join()}`)
    } finally {
      sql.destroy()
    }
  }
}
