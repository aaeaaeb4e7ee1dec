/** Bank transfers through two TiDB servers, with audits meanwhile and a check of every balance afterwards. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import type { TidbProcess } from '../../../src/supervisor/tidb-process.js'
import { connectSql, rows, scalar, type Sql, type Testbed } from './kit.js'

const accounts = 100
const opening = 1_000
const total = String(accounts * opening)

/** Repeats `step` until the time is over. After a SQL error, which may be an unknown outcome, it reconnects. */
async function keepRunning(
  tidb: TidbProcess,
  untilMs: number,
  errors: Map<string, number>,
  step: (sql: Sql) => Promise<void>,
): Promise<void> {
  while (performance.now() < untilMs) {
    const sql = await connectSql(tidb)
    try {
      while (performance.now() < untilMs) await step(sql)
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error
      const cause = String(error).replace(/\d+/g, 'N').substring(0, 80)
      errors.set(cause, (errors.get(cause) ?? 0) + 1)
    } finally {
      sql.destroy()
    }
  }
}

/** @param running  the TiDB servers to use. Default: two new ones. */
export async function runBank(
  testbed: Testbed,
  seconds: number,
  underFaults: (work: () => Promise<unknown>) => Promise<unknown>,
  running?: readonly TidbProcess[],
): Promise<void> {
  const servers = running ?? [await testbed.startTidb(), await testbed.startTidb()]
  const sql = await connectSql(servers[0]!)
  await sql.query(`create table accounts (id int primary key, balance bigint, key (balance));
    create table transfers (id int primary key, payer int, payee int, amount int);
    insert into accounts values ${Array.from({ length: accounts }, (_, id) => `(${id}, ${opening})`).join()};
    split table accounts by (25), (50), (75)`)
  const acknowledged: number[] = []
  const errors = new Map<string, number>()
  let nextId = 0
  let audits = 0
  const transfer = async (session: Sql): Promise<void> => {
    const id = nextId++
    const payer = randomInt(accounts)
    const payee = randomInt(accounts)
    const amount = randomInt(1, 50)
    await session.query(`begin ${id % 4 === 0 ? 'optimistic' : 'pessimistic'}; update accounts set balance = balance - ${amount} where id = ${payer};
      update accounts set balance = balance + ${amount} where id = ${payee}; insert into transfers values (${id}, ${payer}, ${payee}, ${amount})`)
    await session.query('commit')
    acknowledged.push(id)
  }
  const audit = async (session: Sql): Promise<void> => {
    assert.equal(
      await scalar(
        session,
        `select sum(balance) from accounts ${audits++ % 2 === 0 ? 'use' : 'ignore'} index (balance)`,
      ),
      total,
    )
  }
  const untilMs = performance.now() + seconds * 1_000
  await underFaults(() =>
    Promise.all(
      servers.flatMap(tidb =>
        [transfer, transfer, transfer, audit].map(step => keepRunning(tidb, untilMs, errors, step)),
      ),
    ),
  )
  console.log(`# ${acknowledged.length} transfers acknowledged, ${audits} audits`)
  for (const [cause, count] of errors) console.log(`# ${count} × ${cause}`)

  const stored = (await rows(sql, 'select * from transfers')).map(
    row => row.map(Number) as [number, number, number, number],
  )
  const present = new Set(stored.map(([id]) => id))
  assert.ok(acknowledged.length > 0)
  assert.deepEqual(
    acknowledged.filter(id => !present.has(id)),
    [],
    'acknowledged transfers are missing',
  )
  const expected = new Array<number>(accounts).fill(opening)
  for (const [, payer, payee, amount] of stored) {
    expected[payer]! -= amount
    expected[payee]! += amount
  }
  assert.deepEqual(
    (await rows(sql, 'select balance from accounts order by id')).map(([balance]) => Number(balance)),
    expected,
  )
  await sql.query('admin check table accounts, transfers')
  await sql.end()
}
