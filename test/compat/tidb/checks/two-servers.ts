import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { killAndRestart, pdLeader } from '../faults.js'
import { connectSql, rows, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { createRandomTable, rowsPerMebibyte } from '../random-rows.js'

async function shareDdlAndCommits(one: Sql, other: Sql, table: string): Promise<void> {
  await one.query(`create table ${table} (id int primary key)`)
  await other.query(`alter table ${table} add column n int default 7`)
  await one.query(`insert into ${table} (id) values (1)`)
  assert.deepEqual(await rows(other, `select * from ${table}`), [['1', '7']])
}

async function blockAndWake(one: Sql, other: Sql, table: string): Promise<void> {
  await one.query(`begin; select * from ${table} where id = 1 for update; update ${table} set n = 8`)
  await other.query('begin')
  const waiting = scalar(other, `select n from ${table} where id = 1 for update`)
  assert.equal(await Promise.race([waiting, sleep(2_000, 'blocked')]), 'blocked')
  await one.query('commit')
  assert.equal(await waiting, '8')
  await other.query('commit')
}

/** Writes 420 MiB, which is more than a region holds by default. */
async function growAndSpread(sql: Sql): Promise<void> {
  const startedMs = performance.now()
  await createRandomTable(sql, 'growing', 420)
  const loadedMs = performance.now()
  const regions = await waitFor(
    'regions of the table with leaders on two stores',
    3 * patienceMs,
    async () => {
      const all = await rows(sql, 'show table growing regions')
      return new Set(all.map(row => row[4])).size > 1 ? all : undefined
    },
    1_000,
  )
  const [loadSeconds, spreadSeconds] = [loadedMs - startedMs, performance.now() - loadedMs].map(ms =>
    Math.round(ms / 1_000),
  )
  console.log(`# the load took ${loadSeconds} s, and the leaders were spread ${spreadSeconds} s later`)
  console.log(`# the table has ${regions.length} regions, led by stores ${regions.map(row => row[4]).join(', ')}`)
  assert.deepEqual(await rows(sql, 'select count(*), sum(length(v)) from growing'), [
    [String(420 * rowsPerMebibyte), String(420 << 20)],
  ])
}

export const check: Check = {
  about:
    'two TiDB servers share DDL and locks through kills of the DDL owner and the PD leader; a table splits and spreads',
  isDefault: true,
  run: () =>
    Testbed.run(async testbed => {
      const cluster = await testbed.startCluster({ members: 3 })
      const servers = [await testbed.startTidb(), await testbed.startTidb()]
      const [one, other] = (await Promise.all(servers.map(tidb => connectSql(tidb)))) as [Sql, Sql]
      await shareDdlAndCommits(one, other, 'first')
      await blockAndWake(one, other, 'first')

      await killAndRestart(cluster, await waitFor('the PD leader', patienceMs, () => pdLeader(cluster)))
      await shareDdlAndCommits(other, one, 'after_pd')
      await blockAndWake(other, one, 'after_pd')

      const owner = (await scalar(one, 'select tidb_is_ddl_owner()')) === '1' ? 0 : 1
      const survivor = owner === 0 ? other : one
      await servers[owner]!.kill()
      const replacement = await connectSql(await testbed.startTidb())
      // The next DDL waits until the owner's lease and its schema-version lease have expired.
      await shareDdlAndCommits(survivor, replacement, 'after_owner')
      await growAndSpread(survivor)
      for (const sql of [one, other, replacement]) sql.destroy()
    }),
}
