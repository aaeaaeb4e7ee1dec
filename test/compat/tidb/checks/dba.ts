import assert from 'node:assert/strict'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import type { ProcessCluster } from '../../../../src/verify/process-cluster.js'
import { connectSql, rows, scalar, Testbed, type Row, type Sql } from '../kit.js'
import type { Check } from '../main.js'

interface Setting {
  readonly sql: Sql
  readonly cluster: ProcessCluster
  readonly http: (path: string) => Promise<string>
}

const warningsOf = async (sql: Sql): Promise<string[]> => (await rows(sql, 'show warnings')).map(row => String(row[2]))

/** TiDB reports a node that fails as a warning, and the statement succeeds. */
async function quiet(sql: Sql, query: string): Promise<Row[]> {
  const result = await rows(sql, query)
  assert.deepEqual(await warningsOf(sql), [], query)
  return result
}

const valuesOf = async (sql: Sql, type: string, key: string): Promise<unknown[]> =>
  (await quiet(sql, `show config where type = '${type}' and name = '${key}'`)).map(row => row[3])
/** TiDB takes the bounds of a log search only from literals. */
const anyTime = 'time > "2020-01-01 00:00:00" and time < "2100-01-01 00:00:00"'
const everyNode = [
  ['pd', '1'],
  ['tikv', '3'],
]

const cases: Record<string, (setting: Setting) => Promise<void>> = {
  'INSPECTION_RESULT finds nothing on PD and the stores': async ({ sql }) => {
    assert.deepEqual(await rows(sql, 'select * from information_schema.inspection_result where type != "tidb"'), [])
    assert.deepEqual(
      (await warningsOf(sql)).filter(text => !/prometheus address is not set/i.test(text)),
      [],
    )
  },
  'SET CONFIG changes every store, and outlives a restart': async ({ sql, cluster }) => {
    await quiet(sql, 'set config tikv `split.qps-threshold` = 4321')
    await quiet(sql, 'set config tikv `pessimistic-txn.in-memory` = false')
    await cluster.kill(cluster.stores[0]!)
    cluster.launch(cluster.stores[0]!)
    await waitFor('the restart', patienceMs, () =>
      fetch(`http://${cluster.stores[0]!.statusAddress}/ready`).then(
        ({ ok }) => ok || undefined,
        () => undefined,
      ),
    )
    assert.deepEqual(await valuesOf(sql, 'tikv', 'split.qps-threshold'), ['4321', '4321', '4321'])
    assert.deepEqual(await valuesOf(sql, 'tikv', 'pessimistic-txn.in-memory'), ['false', 'false', 'false'])
    const instance = await scalar(sql, 'select instance from information_schema.cluster_info where type = "tikv"')
    await quiet(sql, `set config "${instance}" log.level = 'debug'`)
    assert.deepEqual((await valuesOf(sql, 'tikv', 'log.level')).sort(), ['debug', 'info', 'info'])
  },
  'SET CONFIG changes PD': async ({ sql, cluster }) => {
    await quiet(sql, 'set config pd `schedule.leader-schedule-limit` = 7')
    await quiet(sql, 'set config pd `log.level` = "warn"')
    assert.deepEqual(
      [await valuesOf(sql, 'pd', 'schedule.leader-schedule-limit'), await valuesOf(sql, 'pd', 'log.level')],
      [['7'], ['warn']],
    )
    await waitFor('a change that PD does not log', patienceMs, async () => {
      const before = cluster.tail(cluster.members[0]!)
      await quiet(sql, 'set config pd `schedule.leader-schedule-limit` = 8')
      return cluster.tail(cluster.members[0]!) === before || undefined
    })
  },
  'SET CONFIG says when a restart is needed': async ({ sql }) => {
    for (const [type, key, count] of [
      ['tikv', 'rocksdb.write-buffer-size', 3],
      ['pd', 'tso-save-interval', 1],
    ] as const) {
      await sql.query(`set config ${type} \`${key}\` = '1'`)
      assert.equal((await warningsOf(sql)).filter(text => text.includes('restart')).length, count)
    }
  },
  'CLUSTER_LOAD, CLUSTER_HARDWARE, CLUSTER_SYSTEMINFO and CLUSTER_LOG': async ({ sql }) => {
    const conditions = {
      load: 'name = "load1"',
      hardware: 'name = "cpu-logical-cores"',
      systeminfo: 'name = "kernel.ostype"',
      log: `${anyTime} and level = 'info' and message like '%.ready %'`,
    }
    for (const [table, condition] of Object.entries(conditions)) {
      assert.deepEqual(
        await quiet(
          sql,
          `select type, count(distinct instance) from information_schema.cluster_${table}
        where type in ('pd', 'tikv') and ${condition} group by type order by type`,
        ),
        everyNode,
        table,
      )
    }
  },
  'CALIBRATE RESOURCE': async ({ sql }) => {
    for (const workload of ['', 'workload oltp_read_write'])
      assert.ok(Number(await scalar(sql, `calibrate resource ${workload}`)) > 0)
  },
  'TIKV_REGION_PEERS with known and unknown ids': async ({ sql }) => {
    const peers = (condition: string): Promise<Row[]> =>
      quiet(sql, `select region_id from information_schema.tikv_region_peers where ${condition}`)
    const id = (await peers('true'))[0]![0]!
    for (const condition of [
      'region_id = 999999',
      'region_id = 0',
      'store_id = 999999',
      `region_id = ${id} and store_id = 999999`,
    ]) {
      assert.deepEqual(await peers(condition), [], condition)
    }
    assert.deepEqual([...new Set((await peers(`region_id in (${id}, 999999)`)).flat())], [id])
  },
  'every other table of INFORMATION_SCHEMA': async ({ sql }) => {
    const needsMore =
      /^(cluster_log|tidb_hot_regions_history|inspection_(result|summary)|metrics_summary.*|tiflash_(tables|segments|indexes))$/
    const failures: string[] = []
    for (const [name] of await rows(
      sql,
      'select lower(table_name) from information_schema.tables where table_schema = "INFORMATION_SCHEMA"',
    )) {
      const query = `select * from information_schema.${name}${name === 'table_storage_stats' ? ' where table_schema = "test"' : ''}`
      if (!needsMore.test(name!))
        await quiet(sql, query).catch((error: unknown) => failures.push(`${name}: ${String(error)}`))
    }
    assert.deepEqual(failures, [])
  },
  "TiDB's HTTP API": async ({ sql, cluster, http }) => {
    await sql.query('create table web (id int primary key, n int, key by_n (n)); insert into web values (1, 2)')
    const region = await scalar(
      sql,
      'select region_id from information_schema.tikv_region_status where table_name = "web"',
    )
    const row = await http('/mvcc/key/test/web/1')
    const startTs = /"start_ts": (\d+)/.exec(row)?.[1]
    const hex = /"key": "(\w+)"/.exec(row)?.[1]
    const pages: Readonly<Record<string, RegExp>> = {
      '/info/all': /"servers_num": 1/,
      '/ddl/history?limit=1': /create table web/,
      '/schema_storage/test/web': /"table_name": "web"/,
      '/tables/test/web/regions': /"record_regions": \[\s*{/,
      '/tables/test/web/ranges': /"start_key"/,
      '/tables/test/web/disk-usage': /^\d+/,
      '/regions/meta': /"region_id"/,
      '/regions/hot': /"write"/,
      [`/regions/${region}`]: /"table_name": "web"/,
      [`/mvcc/hex/${hex}`]: /"commit_ts"/,
      [`/mvcc/txn/${startTs}/test/web`]: /"commit_ts"/,
      '/mvcc/index/test/web/by_n/1?n=2': /"commit_ts"/,
      '/mvcc/key/test/web/1?decode=true': /"n": "2"/,
      '/stats/dump/test/web': /^null|"table_name"/,
    }
    const failures: string[] = []
    for (const [path, expected] of Object.entries(pages)) {
      const text = await http(path).catch(String)
      if (!expected.test(text)) failures.push(`${path}: ${text.substring(0, 300)}`)
    }
    assert.deepEqual(failures, [])
    // TiDB ignores what PD responds to these two.
    const scattering = async (): Promise<number> =>
      ((await (await fetch(`http://${cluster.pdAddresses[0]}/pd/api/v1/schedulers`)).json()) as string[]).filter(name =>
        name.includes('web'),
      ).length
    await http('/tables/test/web/scatter')
    assert.equal(await scattering(), 2)
    await http('/tables/test/web/stop-scatter')
    assert.equal(await scattering(), 0)
  },
}

export const check: Check = {
  about: "SET CONFIG, the cluster tables and TiDB's HTTP API [TEXT of the cases to run]",
  isDefault: true,
  run: ([only = '']) =>
    Testbed.run(async testbed => {
      const cluster = await testbed.startCluster()
      const tidb = await testbed.startTidb()
      const http = async (path: string): Promise<string> => {
        const response = await fetch(`http://127.0.0.1:${tidb.statusPort}${path}`)
        const text = await response.text()
        assert.ok(response.ok, text)
        return text
      }
      const sql = await connectSql(tidb)
      const failed = [] as string[]
      for (const [name, run] of Object.entries(cases).filter(([title]) => title.includes(only))) {
        await run({ sql, cluster, http }).then(
          () => {
            console.log(`  ok - ${name}`)
          },
          (error: unknown) => {
            console.log(`  not ok - ${name}: ${String(error)}`)
            failed.push(name)
          },
        )
      }
      sql.destroy()
      assert.deepEqual(failed, [])
    }),
}
