import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Differences, answerTo } from '../answers.js'
import { connectSql, rows, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'

/** Each column's type, and values that the rows cycle through. */
const columns: Readonly<Record<string, readonly [string, ...string[]]>> = {
  i: ['bigint', '0', '-1', '9223372036854775807', '-9223372036854775808', '4294967296', '7'],
  u: ['bigint unsigned', '0', '18446744073709551615', '9223372036854775808', '5'],
  y: ['year', '0', '1901', '2155'],
  f: ['float', '0', '-1.5', '1024.25'],
  r: ['double', '0', '-2.5', '1e15', '0.125'],
  n: ['decimal(40,10)', '0', '-0.0000000001', '123456789012345678901234567890.5', '1.10'],
  s: ['varchar(40) collate utf8mb4_general_ci', "''", "'B'", "'a'", "'é long enough to be a slice'", "'12'"],
  x: ['varbinary(10)', "''", "x'00ff'", "'a '", "'a'"],
  d: ['date', "'0000-00-00'", "'2024-02-29'", "'9999-12-31'"],
  dt: ['datetime(6)', "'1000-01-01 00:00:00'", "'2024-01-02 03:04:05.678900'"],
  ts: ['timestamp(3) null', "'1991-05-06 13:59:28.123'", "'2038-01-01 00:00:00'"],
  tm: ['time(2)', "'-838:59:59'", "'00:00:00'", "'01:02:03.45'"],
  e: ["enum('c','b','a')", "'a'", "'b'", "'c'"],
  st: ["set('c','b','a')", "''", "'a,c'", "'b'"],
  b: ['bit(12)', '0', '4095', '258'],
  j: ['json', `'{"a": [1, 2.5]}'`, `'"text"'`, "'3'", "'null'"],
  v: ['vector', "'[]'", "'[1,2.5]'", "'[-1]'"],
}
const names = Object.keys(columns)
const indexed = ['i', 'u', 'r', 'n', 's', 'x', 'd', 'ts', 'tm', 'e', 'b']
const rowCount = 1_500

async function fill(sql: Sql, create: string, table: string, key: string): Promise<void> {
  const definitions = Object.entries(columns).map(([name, [type]]) => `${name} ${type}`)
  await sql.query(`${create} ${table} (id int, k int, ${definitions.join()}, primary key (${key}) clustered,
    key ik (k, i), key prefix (s(2), k), ${indexed.map(name => `key by_${name} (${name})`).join()})`)
  const values = Array.from(
    { length: rowCount },
    (_, id) =>
      `(${id}, ${id % 400}, ${Object.values(columns)
        .map(([, ...cycle]) => cycle[id % (cycle.length + 1)] ?? 'null')
        .join()})`,
  )
  await sql.query(`insert into ${table} values ${values.join()}`)
}

const queries = [
  'select * from T order by id',
  'select * from T order by id desc limit 700',
  'select * from T where k = 7 order by id',
  'select count(*), sum(i), min(s), bit_and(u) from T where r > 1e300',
  'select approx_count_distinct(k) from T',
  'select /*+ stream_agg() agg_to_cop() */ k, count(*), sum(i), max(i) from T use index (ik) group by k order by k',
  'select /*+ hash_agg() agg_to_cop() */ k, s, e, count(*), avg(n) from T group by k, s, e order by k, s, e',
  'select count(distinct k), sum(distinct n) from T',
  'select id, j->"$.a" from T order by id',
  'select id from (select id, row_number() over (partition by id order by i) n from T) q where n <= 1 order by id',
  'select /*+ agg_to_cop() */ e, approx_count_distinct(s) from T group by e order by e',
  ...names.flatMap(name => [
    `select count(${name}), min(${name}), max(${name}) from T ignore index (${indexed.map(it => `by_${it}`).join()})`,
    `select /*+ hash_agg() agg_to_cop() */ ${name}, count(*), min(id) from T group by ${name} order by 3`,
    `select id, ${name} from T order by ${name}, id limit 5`,
    `select id, ${name} from T order by ${name} desc, id desc limit 600`,
    ...(name === 'v'
      ? []
      : [`select sum(${name}), avg(${name}) from T where id < 9`, `select count(*) from T where ${name}`]),
    ...(name === 'v' || name === 'j'
      ? []
      : [`select bit_and(${name}), bit_or(${name}), bit_xor(${name}) from T where id in (1, 2, 7)`]),
  ]),
]

/** TiDB keeps a temporary table in its own memory and evaluates every query on it by itself. */
async function compareQueries(sql: Sql, differences: Differences): Promise<void> {
  for (const query of queries) {
    const expected = await answerTo(sql, query.replace(' T', ' reference'))
    if (expected.error !== undefined) differences.add(query, `TiDB itself fails: ${expected.error.message}`)
    for (const chunks of ['on', 'off']) {
      await sql.query(`set tidb_enable_chunk_rpc = ${chunks}`)
      const actual = await answerTo(sql, query.replace(' T', ' t'))
      const at = [...expected.rows, undefined].findIndex(
        (row, index) => JSON.stringify(row) !== JSON.stringify(actual.rows[index]),
      )
      if (at < 0 && actual.error === undefined) continue
      differences.add(
        query,
        `chunks ${chunks}: ${JSON.stringify([actual.error ?? actual.rows[at], expected.error ?? expected.rows[at]])}`,
      )
    }
  }
}

/** TiDB loads statistics in the background, and marks a plan that it made without them. */
async function estimateOf(sql: Sql, query: string): Promise<number> {
  for (let attempt = 0; ; attempt++) {
    const plan = await rows(sql, `explain ${query}`)
    if (!plan.join().includes('stats:pseudo')) return Number(plan[0]![1])
    assert.ok(attempt < 60, `TiDB did not load the statistics: ${plan.join('\n')}`)
    await sleep(500)
  }
}

async function checkStatistics(sql: Sql, table: string, version: number): Promise<void> {
  await sql.query(`drop stats ${table}; set tidb_analyze_version = ${version}`)
  await sql.query(`analyze table ${table} ${version === 2 ? 'all columns' : ''}`)
  const id = await scalar(
    sql,
    `select tidb_table_id from information_schema.tables where table_schema = 'test' and table_name = '${table}'`,
  )
  assert.equal(await scalar(sql, `select count from mysql.stats_meta where table_id = ${id}`), String(rowCount))
  const stored = (isIndex: number, position: number): Promise<unknown> =>
    rows(
      sql,
      `select distinct_count, null_count
    from mysql.stats_histograms where table_id = ${id} and is_index = ${isIndex} and hist_id = ${position}`,
    )
  for (const name of indexed) {
    const expected = await rows(sql, `select count(distinct ${name}), sum(${name} is null) from reference`)
    assert.deepEqual(
      await stored(0, names.indexOf(name) + 3),
      expected,
      `version ${version}, column ${name} of ${table}`,
    )
  }
  for (const condition of ['i = 7', "s = 'b'", 'n = 1.1', "tm = '01:02:03.45'", 'k = 7 and i = -1']) {
    const estimate = await estimateOf(sql, `select * from ${table} where ${condition}`)
    const actual = Number(await scalar(sql, `select count(*) from reference where ${condition}`))
    assert.ok(
      Math.abs(estimate - actual) <= 2 + actual / 10,
      `version ${version}, ${table}, ${condition}: ${estimate} for ${actual} rows`,
    )
  }
}

export const check: Check = {
  about: 'each executor over each column type in both encodings, ANALYZE, ADMIN CHECK and ADMIN CHECKSUM',
  isDefault: true,
  run: () =>
    Testbed.run(async testbed => {
      await testbed.startCluster({ stores: 1 })
      const sql = await connectSql(await testbed.startTidb())
      await sql.query(
        `set sql_mode = '', time_zone = 'Asia/Shanghai', tidb_opt_derive_topn = on, tidb_opt_distinct_agg_push_down = on`,
      )
      await sql.query('set tidb_stats_load_sync_wait = 30000')
      await fill(sql, 'create temporary table', 'reference', 'id')
      await fill(sql, 'create table', 't', 'id')
      await fill(sql, 'create table', 'clustered_key', 'k, id')
      const checksum = await rows(sql, 'admin checksum table t')
      assert.equal(checksum[0]![3], String(rowCount * (indexed.length + 3)))
      await sql.query('split table t by (333), (1100)')
      assert.deepEqual(await rows(sql, 'admin checksum table t'), checksum)
      const differences = new Differences()
      await compareQueries(sql, differences)
      differences.print(2)
      console.log(`# ${queries.length} queries, ${differences.count} differences`)
      for (const table of ['t', 'clustered_key']) {
        for (const isFast of ['on', 'off'])
          await sql.query(`set tidb_enable_fast_table_check = ${isFast}; admin check table ${table}`)
        for (const version of [2, 1]) await checkStatistics(sql, table, version)
      }
      assert.equal(differences.count, 0)
      await sql.end()
    }),
}
