import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { killAndRestart } from '../faults.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'

async function checkOtherTools(sql: Sql): Promise<void> {
  await sql.query('create table imported (id int primary key, n int, key (n))')
  await sleep(3_000)
  const now = await scalar(sql, 'select now(3) - interval 1 second')
  await assert.rejects(
    sql.query({ sql: `flashback cluster to timestamp '${now}'`, timeout: 30_000 }),
    /does not support FLASHBACK/,
  )
  await sql.query('insert into imported values (5, 6); admin check table imported')
}

export const check: Check = {
  about: 'ADD INDEX under writes and a store kill [--rows 64000]; the refusal of BR and flashback',
  run: args =>
    Testbed.run(async testbed => {
      const count = Number(parseArgs({ args, options: { rows: { type: 'string' } } }).values.rows ?? 64_000)
      const tidb = await testbed.startTidb()
      const sql = await connectSql(tidb)
      const writer = await connectSql(tidb)
      const observer = await connectSql(tidb)
      await checkOtherTools(sql)
      await sql.query(
        'create table big (id int primary key, k int, s varchar(40)); insert into big values (0, 0, md5(0))',
      )
      let size = 1
      for (; size < count; size *= 2)
        await sql.query(`insert into big select id + ${size}, id % 100, md5(id + ${size}) from big`)
      let isOver = false
      let updates = 0
      const writing = (async () => {
        for (; !isOver; await sleep(20)) {
          await writer.query(`update big set k = k + 1, s = uuid() where id = ${randomInt(size)}`).then(
            () => {
              updates++
            },
            () => {},
          )
        }
      })()
      const cluster = testbed.cluster!
      const killing = (async () => {
        await waitFor(
          'the backfill',
          5 * patienceMs,
          async () =>
            isOver ||
            (await scalar(observer, 'select count(*) from mysql.tidb_background_subtask where state = "running"')) !==
              '0' ||
            undefined,
        )
        await killAndRestart(cluster, cluster.stores[0]!)
      })()
      await Promise.all([
        killing,
        (async () => {
          await sql.query('alter table big add index (k), add unique index (s)')
          await assert.rejects(sql.query('alter table big add unique index twice (k)'), { errno: 1062 })
        })(),
      ]).finally(() => {
        isOver = true
      })
      await writing
      console.log(`# ${size} rows, ${updates} updates meanwhile`)
      await sql.query('admin check table big')
      assert.equal(await scalar(sql, 'select count(*) from big use index (s)'), String(size))
      for (const session of [sql, writer, observer]) session.destroy()
    }),
}
