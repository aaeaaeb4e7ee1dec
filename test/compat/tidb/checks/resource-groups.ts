import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { pdLeader } from '../faults.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'

/** Low enough that a small, busy machine can exceed it several times. */
const limit = 200
const settleMs = 5_000
const measureMs = 20_000
const scansTotal = 500

/** Runs a statement and returns its request units, as TiDB has counted them. */
async function unitsOf(sql: Sql, statement: string): Promise<number> {
  await sql.query(statement)
  const info = JSON.parse((await scalar(sql, 'select @@tidb_last_query_info'))!) as { readonly ru_consumption: number }
  return info.ru_consumption
}

/** Sessions of the group `batch` that run statements without a pause. */
class Load {
  /** The statement of a session; undefined makes it idle. */
  statement: (server: number, row: number) => string | undefined = () => undefined
  readonly #units = [0, 0]
  readonly #running: Promise<unknown>
  #isStopped = false

  constructor(sessions: readonly (readonly [server: number, sql: Sql])[]) {
    this.#running = Promise.all(
      sessions.map(async ([server, sql], row) => {
        await sql.query('set resource group batch')
        while (!this.#isStopped) {
          const statement = this.statement(server, row)
          const units = statement === undefined ? await sleep(100, 0) : await unitsOf(sql, statement)
          this.#units[server]! += units
        }
      }),
    )
  }

  /** @returns the group's request units a second while `work` runs. Rejects if a statement has failed. */
  async rate(what: string, work: Promise<unknown>): Promise<number> {
    const before = [...this.#units]
    const startMs = performance.now()
    await Promise.race([work, this.#running])
    const rates = this.#units.map((units, at) => (1_000 * (units - before[at]!)) / (performance.now() - startMs))
    const rate = rates[0]! + rates[1]!
    console.log(`# ${what}: ${Math.round(rate)} RU/s (${rates.map(Math.round).join(' + ')}); the limit is ${limit}`)
    return rate
  }

  async mustMeetLimit(what: string): Promise<void> {
    await Promise.race([sleep(settleMs), this.#running])
    const rate = await this.rate(what, sleep(measureMs))
    assert.ok(Math.abs(rate / limit - 1) <= 0.2, `${what}: ${rate} RU/s is not within 20 % of ${limit}`)
  }

  async mustExceedLimit(what: string): Promise<void> {
    await waitFor(what, patienceMs, async () => (await this.rate(what, sleep(3_000))) > 3 * limit || undefined)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#running
  }
}

/** About 65 request units, for 60 KB on one replica. */
const update = (row: number): string => `update notes set n = n + 1 where id = ${row}`

/** Two groups scan 12,000 rows in 40 sessions each. TiDB sends a plan of over 10,000 rows with low priority. */
async function mustFollowPriorities(admin: Sql, connect: () => Promise<Sql>): Promise<void> {
  await admin.query(`create table events (id int primary key, body varchar(200));
    set cte_max_recursion_depth = 12000;
    insert into events with recursive n(i) as (select 1 union all select i + 1 from n where i < 12000)
      select i, repeat(md5(i), 4) from n;
    analyze table events`)
  const finished = { high: 0, low: 0 }
  const sessions: (readonly [keyof typeof finished, Sql])[] = []
  for (const priority of ['high', 'low'] as const) {
    await admin.query(`create resource group scans_${priority} ru_per_sec = 100000000 priority = ${priority} burstable`)
    for (let count = 0; count < 40; count++) {
      const sql = await connect()
      await sql.query(`set resource group scans_${priority}`)
      sessions.push([priority, sql])
    }
  }
  let started = 0
  const isOver = (): boolean => finished.high + finished.low >= scansTotal
  await Promise.all(
    sessions.map(async ([priority, sql]) => {
      while (!isOver()) {
        // Each statement differs, so that TiDB's cache of responses does not serve it.
        assert.equal(await scalar(sql, `select count(*) from events where md5(body) <> '${started++}'`), '12000')
        if (!isOver()) finished[priority]++
      }
      sql.destroy()
    }),
  )
  console.log(`# scans of 12,000 rows: ${finished.high} with PRIORITY = HIGH, and ${finished.low} with LOW`)
  assert.ok(finished.high >= 4 * finished.low, 'HIGH finishes at least four times the scans of LOW')
  assert.ok(finished.low > 0, 'LOW is not starved')
}

export const check: Check = {
  about:
    "a resource group's rate through two TiDB servers and a kill of the PD leader; PRIORITY; BURSTABLE; the setting",
  isDefault: true,
  run: () =>
    Testbed.run(async testbed => {
      const cluster = await testbed.startCluster({ members: 3, stores: 1 })
      const servers = [await testbed.startTidb(), await testbed.startTidb()]
      const admin = await connectSql(servers[0]!)
      await mustFollowPriorities(admin, () => connectSql(servers[0]!))
      await admin.query(`create resource group batch ru_per_sec = ${limit};
        create table notes (id int primary key, n int, body longblob)`)
      for (let row = 0; row < 6; row++) await admin.query(`insert into notes values (${row}, 0, repeat('x', 60000))`)
      await admin.query(`insert into notes values (100, 0, repeat('x', 2 << 20))`)
      const read = 'select length(body) from notes where id = 100'
      const scan = 'select sum(length(body)) from notes where id > 99'
      for (const statement of [read, `${read} or id = 101`, scan]) {
        // 64 KiB are one unit.
        const units = await unitsOf(admin, statement)
        console.log(`# ${units.toFixed(1)} RU: ${statement}`)
        assert.ok(units >= 32, `${statement} reads 2 MiB, and was charged ${units} RU`)
      }

      const sessions = await Promise.all(
        [0, 0, 0, 0, 1, 1].map(async at => [at, await connectSql(servers[at]!)] as const),
      )
      const load = new Load(sessions)
      load.statement = (_, row) => update(row)
      await load.mustMeetLimit('writes on both servers')

      const leader = await waitFor('the PD leader', patienceMs, () => pdLeader(cluster))
      // Statements wait for timestamps during the election, so the rate may be lower.
      const election = Promise.all([cluster.kill(leader), sleep(measureMs)])
      assert.ok((await load.rate('through a kill of the PD leader', election)) <= 1.2 * limit)
      load.statement = (server, row) => (server === 0 ? update(row) : scan)
      await load.mustMeetLimit('writes and reads under the next leader')
      load.statement = (server, row) => (server === 1 ? update(row) : undefined)
      await load.mustMeetLimit('one server is idle')

      await admin.query(`alter resource group batch ru_per_sec = ${limit} burstable`)
      await load.mustExceedLimit('BURSTABLE')
      await admin.query(`alter resource group batch ru_per_sec = ${limit} burstable = false`)
      // TiDB learns of it with its next report.
      await sleep(settleMs)
      await load.mustMeetLimit('no longer BURSTABLE')
      await testbed.connection!.pd.configure(JSON.stringify({ 'resource-control.enforce': 'off' }))
      await load.mustExceedLimit('enforcement is off')
      await load.stop()
      for (const sql of [admin, ...sessions.map(([, session]) => session)]) sql.destroy()
    }),
}
