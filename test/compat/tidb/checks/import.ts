import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { appendFileSync, createReadStream, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { installTidb } from '#scripts/install/tidb.mjs'
import type { ProcessCluster } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { killAndRestart } from '../faults.js'
import { connectSql, rows, Testbed } from '../kit.js'
import type { Row, Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

const columns = '(id int primary key, k int, s varchar(40), key (k))'
const md5 = (id: number): string => createHash('md5').update(String(id)).digest('hex')
const contentsOf = (sql: Sql, table: string): Promise<Row[]> =>
  rows(sql, `select count(*), sum(id), sum(k = id * 7919 % 100003 and s = md5(id)) from ${table}`)

function writeRows(path: string, count: number): void {
  for (let first = 0; first < count; first += 100_000) {
    const ids = Array.from({ length: Math.min(100_000, count - first) }, (_, at) => first + at)
    appendFileSync(path, ids.map(id => `${id},${id * 7_919 % 100_003},${md5(id)}\n`).join(''))
  }
}

async function checkTable(sql: Sql, table: string, count: number): Promise<void> {
  assert.deepEqual(await contentsOf(sql, table), [[count, count * (count - 1) / 2, count].map(String)])
  await sql.query(`admin check table ${table}`)
}

async function metricOf({ stores }: ProcessCluster, name: string): Promise<number[]> {
  return await Promise.all(stores.map(async ({ statusAddress }) => {
    const page = await (await fetch(`http://${statusAddress}/metrics`)).text()
    return Number(new RegExp(`^karst_${name}\\S* (\\S+)$`, 'm').exec(page)?.[1] ?? Number.NaN)
  }))
}

async function timed(sql: Sql, statement: string): Promise<number> {
  const startedMs = performance.now()
  await sql.query(statement)
  return (performance.now() - startedMs) / 1_000
}

/** @param settings  for `[tikv-importer]` and later sections */
async function lightning(testbed: Testbed, source: string, settings: string): Promise<void> {
  const [config, tidb] = [`${source}.toml`, testbed.servers[0]!]
  writeFileSync(config, `[lightning]\nfile = "${source}.log"\n[mydumper]\ndata-source-dir = "${source}"\n[mydumper.csv]\nheader = false
    [checkpoint]\ndsn = "${source}.checkpoint"\n[tidb]\nhost = "127.0.0.1"\nport = ${tidb.port}\nuser = "root"\nstatus-port = ${tidb.statusPort}
    pd-addr = "${testbed.cluster!.pdAddresses[0]}"\n[tikv-importer]\nbackend = "local"\nsorted-kv-dir = "${source}.sorted"\n${settings}\n`)
  await runProgram(await installTidb('tidb-lightning'), ['--config', config], { cwd: testbed.folder, quiet: true })
}

async function checkLightning(testbed: Testbed, sql: Sql, count: number): Promise<void> {
  const cluster = testbed.cluster!
  const [whole, twice] = ['whole', 'twice'].map(name => join(testbed.folder, name)) as [string, string]
  for (const folder of [whole, twice]) mkdirSync(folder)
  await sql.query(`create table whole ${columns}; create table twice (id int primary key, u int, unique key (u))`)
  writeRows(join(whole, 'test.whole.csv'), count)
  await waitFor('earlier files to be removed', patienceMs, async () => (await metricOf(cluster, 'ingest_staged_files')).every(n => n === 0) || undefined)
  let isOver = false
  const run = lightning(testbed, whole, `store-write-bwlimit = "${count * 25}B"\nsend-kv-size = "16K"`).finally(() => { isOver = true })
  await Promise.all([run, (async () => {
    await waitFor('a staged file', 10 * patienceMs, async () => isOver || (await metricOf(cluster, 'ingest_staged_files'))[0]! > 0 || undefined, 100)
    assert.ok(!isOver, 'Lightning ended before a store was killed')
    await killAndRestart(cluster, cluster.stores[0]!)
  })()])
  await checkTable(sql, 'whole', count)

  writeFileSync(join(twice, 'test.twice.csv'), '1,10\n2,20\n2,21\n3,10\n4,40\n')
  await lightning(testbed, twice, '[conflict]\nstrategy = "replace"')
  await sql.query('admin check table twice')
  assert.deepEqual(await rows(sql, 'select count(*), sum(id = 2), sum(u = 10), sum(id = 4) from twice'), [['3', '1', '1', '1']])
}

export const check: Check = {
  about: 'IMPORT INTO against LOAD DATA; Lightning under a store kill, and with duplicates [--rows 20000] [--no-lightning]',
  run: args => Testbed.run(async testbed => {
    const { values } = parseArgs({ args, options: { rows: { type: 'string' }, 'no-lightning': { type: 'boolean' } } })
    const count = Number(values.rows ?? 20_000)
    process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
    const sql = await connectSql(await testbed.startTidb())
    const [file, duplicates] = [join(testbed.folder, 'rows.csv'), join(testbed.folder, 'duplicates.csv')]
    writeRows(file, count)
    await sql.query(['imported', 'loaded', 'refused'].map(table => `create table ${table} ${columns}`).join(';'))
    const importSeconds = await timed(sql, `import into imported from '${file}'`)
    await checkTable(sql, 'imported', count)
    assert.ok((await metricOf(testbed.cluster!, 'ingests_total')).every(ingests => ingests > 0), 'every store has ingested files')
    const startedMs = performance.now()
    await sql.query('set tidb_dml_batch_size = 20000')
    await sql.query({ sql: 'load data local infile "rows.csv" into table loaded fields terminated by ","', infileStreamFactory: () => createReadStream(file) })
    const loadSeconds = (performance.now() - startedMs) / 1_000
    await checkTable(sql, 'loaded', count)
    console.log(`# ${count} rows: IMPORT INTO ${importSeconds.toFixed(1)} s, LOAD DATA ${loadSeconds.toFixed(1)} s`)
    writeFileSync(duplicates, '1,1,a\n1,2,b\n')
    await assert.rejects(sql.query(`import into refused from '${duplicates}'`), /duplicate|checksum mismatch/i)
    if (values['no-lightning'] !== true) await checkLightning(testbed, sql, count)
    sql.destroy()
  }),
}
