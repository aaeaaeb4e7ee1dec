import type { Connection } from 'mysql2/promise'
import { cachedTidb } from '#scripts/install/tidb.mjs'
import { shapeTwoCities } from '../../src/verify/zones/three-zones.js'
import { scoped } from '../harness/bench.js'
import { openSql } from '../systems/sql-query.js'
import { startTidb } from '../systems/tidb-system.js'
import { sample, WrongDataError, type ClientReport, type Latencies, type Trial } from './trial.js'

const staleSeconds = 5

export async function tidb(trial: Trial): Promise<ClientReport | string> {
  if ((process.env['KARST_TIDB'] ?? cachedTidb()) === undefined)
    return 'set KARST_TIDB to a tidb-server, or let karst playground --tidb build one'
  if (!(await import('mysql2/promise').catch(() => false))) return 'it needs the package mysql2'
  const { network, processes } = trial.cluster
  // TiDB's first start makes thousands of requests in sequence, so the delays begin after it.
  for (const zone of ['a', 'b']) network.shape(zone, 'c', { rttMs: 0 })
  return await scoped(trial.bench, async bench => {
    const server = await startTidb(bench, { pd: processes.pdAddresses }, '[labels]\nzone = "c"\n')
    network.place(server.pid!, 'c')
    await server.ready()
    const sql = await openSql(server.port, bench.signal, 'test')
    bench.teardown(() => sql.destroy())
    await sql.query('CREATE TABLE geo (id INT PRIMARY KEY, n INT)')
    await sql.query('INSERT INTO geo VALUES (1, 0), (2, 0)')
    await trial.pause(1_000 * (staleSeconds + 1))
    await trial.cluster.settle()
    shapeTwoCities(network)
    return { byZone: { c: await statements(sql) }, notes: [] }
  })
}

async function statements(sql: Connection): Promise<Latencies> {
  let updates = 0
  const select = async (query: string, expected: number): Promise<void> => {
    const [rows] = await sql.query(query)
    if (String(rows) !== String(expected))
      throw new WrongDataError(`wrong data: ${query} returned ${String(rows)}, not ${expected}`)
  }
  const update = async (): Promise<void> => {
    await sql.query('UPDATE geo SET n = n + 1 WHERE id = 1')
    updates++
  }
  const point = 'SELECT n FROM geo WHERE id = 1'
  const range = 'SELECT SUM(n) FROM geo'
  const latencies: Record<string, number[]> = {
    'UPDATE of one row': await sample(update),
    'BEGIN, UPDATE, COMMIT': await sample(() =>
      sql
        .query('BEGIN')
        .then(update)
        .then(() => sql.query('COMMIT')),
    ),
    'point SELECT': await sample(() => select(point, updates)),
    'range SELECT': await sample(() => select(range, updates)),
  }
  await sql.query("SET tidb_replica_read = 'closest-replicas'")
  latencies['point SELECT, closest-replicas'] = await sample(() => select(point, updates))
  latencies['range SELECT, closest-replicas'] = await sample(() => select(range, updates))
  const unchangedRow = (asOf: string): Promise<void> => select(`SELECT n FROM geo ${asOf} WHERE id = 2`, 0)
  latencies['point SELECT, AS OF TIMESTAMP'] = await sample(() =>
    unchangedRow(`AS OF TIMESTAMP NOW(3) - INTERVAL ${staleSeconds} SECOND`),
  )
  await sql.query(`SET tidb_read_staleness = -${staleSeconds}`)
  latencies['point SELECT, tidb_read_staleness'] = await sample(() => unchangedRow(''))
  return latencies
}
