/** A ledger's bank as tables of TiDB. */
import assert from 'node:assert/strict'
import type { TidbProcess } from '../../src/supervisor/tidb-process.js'
import { connectSql, rows, scalar, type Sql } from '../compat/tidb/kit.js'
import { documentBytes, documentOf, openingBalance, receiptsKept, type Ledger, type Rows } from './ledger.js'

export const tableNames = ['accounts', 'tellers', 'receipts', 'documents']

/** Runs statements in one session. After an error it drops the connection, which ends any open transaction. */
export type Session = <T>(work: (sql: Sql) => Promise<T>) => Promise<T>

export function sessionOf(tidb: TidbProcess): Session {
  let open: Sql | undefined
  return async work => {
    const sql = (open ??= await connectSql(tidb))
    try {
      return await work(sql)
    } catch (error) {
      sql.destroy()
      open = undefined
      throw error
    }
  }
}

export async function withSql<T>(tidb: TidbProcess, work: (sql: Sql) => Promise<T>): Promise<T> {
  const sql = await connectSql(tidb)
  return await work(sql).finally(() => sql.destroy())
}

/** @param owner  a text for every account */
export async function createTables(sql: Sql, { shape }: Ledger, owner: string): Promise<void> {
  const values = (count: number, rest: string): string =>
    Array.from({ length: count }, (_, id) => `(${id}, ${rest})`).join()
  await sql.query(`create table accounts (id int primary key, balance bigint, owner varchar(40));
    create table tellers (id int primary key, transfers int);
    create table receipts (teller int, number int, amount int, primary key (teller, number) nonclustered);
    create table documents (id int primary key, body longblob);
    insert into accounts values ${values(shape.accounts, `${openingBalance}, '${owner}'`)};
    insert into tellers values ${values(shape.tellers, '0')}`)
  for (const id of documentBytes.keys())
    await sql.execute(`insert into documents values (${id}, ?)`, [documentOf(id, 0)])
}

/** Even tellers use pessimistic transactions, and odd ones optimistic transactions. */
export async function transferInSql(sql: Sql, ledger: Ledger, teller: number): Promise<void> {
  await sql.query(`begin ${teller % 2 === 0 ? 'pessimistic' : 'optimistic'}`)
  const count = Number(await scalar(sql, `select transfers from tellers where id = ${teller} for update`))
  ledger.checkCount('a transfer', teller, count, ledger.acknowledged[teller]!)
  const number = count + 1
  const { payer, payee, amount } = ledger.transfer(teller, number)
  await sql.query(`update tellers set transfers = ${number} where id = ${teller};
    update accounts set balance = balance - ${amount} where id = ${payer};
    update accounts set balance = balance + ${amount} where id = ${payee};
    insert into receipts values (${teller}, ${number}, ${amount});
    delete from receipts where teller = ${teller} and number = ${number - receiptsKept}`)
  if (teller === ledger.shape.editor) {
    const id = number % documentBytes.length
    await sql.execute('update documents set body = ? where id = ?', [documentOf(id, number), id])
  }
  ledger.possible[teller] = number
  await sql.query('commit')
  ledger.acknowledged[teller] = number
}

/** Reads all rows in the session's transaction or snapshot, and checks aggregates that the stores compute. */
export async function readTables(sql: Sql, { shape }: Ledger): Promise<Rows> {
  const total = await scalar(sql, 'select sum(balance) from accounts')
  assert.ok(total === String(shape.accounts * openingBalance), `the sum of all balances is ${total}`)
  // The later scans find the rows in the column cache.
  for (let scan = 0; scan < 3; scan++) {
    const count = await scalar(sql, 'select count(body) from documents')
    assert.ok(count === String(documentBytes.length), `a scan counts ${count} of ${documentBytes.length} documents`)
  }
  const all: [string, string][] = []
  for (const query of [
    "select concat('account/', id), balance from accounts use index ()",
    "select concat('teller/', id), transfers from tellers",
    "select concat('receipt/', teller, '/', number), amount from receipts",
    "select concat('document/', id), md5(body) from documents",
  ])
    all.push(...((await rows(sql, query)) as [string, string][]))
  return all
}

export async function rebuildIndex(sql: Sql): Promise<void> {
  await sql.query('alter table accounts drop index if exists by_balance')
  await sql.query('alter table accounts add index by_balance (balance)')
  await sql.query('admin check table accounts')
}
