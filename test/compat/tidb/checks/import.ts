import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { appendFileSync, createReadStream, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { installTidb } from '#scripts/install/tidb.mjs'
import { untilWhole } from '../../../e2e/kit.js'
import { killAndRestart, metricOf, whileStaging } from '../faults.js'
import { connectSql, rows, Testbed, type Row, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

const columns = '(id int primary key, k int, s varchar(40), key (k))'
const md5 = (id: number): string => createHash('md5').update(String(id)).digest('hex')
const contentsOf = (sql: Sql, table: string): Promise<Row[]> =>
  rows(sql, `select count(*), sum(id), sum(k = id * 7919 % 100003 and s = md5(id)) from ${table}`)

function writeRows(path: string, count: number): void {
  for (let first = 0; first < count; first += 100_000) {
    const ids = Array.from({ length: Math.min(100_000, count - first) }, (_, at) => first + at)
    appendFileSync(path, ids.map(id => `${id},${(id * 7_919) % 100_003},${md5(id)}\n`).join(''))
  }
}

async function checkTable(sql: Sql, table: string, count: number): Promise<void> {
  assert.deepEqual(await contentsOf(sql, table), [[count, (count * (count - 1)) / 2, count].map(String)])
  await sql.query(`admin check table ${table}`)
}

async function timed(sql: Sql, statement: string): Promise<number> {
  const startedMs = performance.now()
  await sql.query(statement)
  return (performance.now() - startedMs) / 1_000
}

/** @param settings  for `[tikv-importer]` and later sections */
async function lightning(testbed: Testbed, source: string, settings: string, signal?: AbortSignal): Promise<void> {
  const config = `${source}.toml`
  const tidb = testbed.servers[0]!
  writeFileSync(
    config,
    `[lightning]\nfile = "${source}.log"\n[mydumper]\ndata-source-dir = "${source}"\n[mydumper.csv]\nheader = false
    [checkpoint]\ndsn = "${source}.checkpoint"\n[tidb]\nhost = "127.0.0.1"\nport = ${tidb.port}\nuser = "root"\nstatus-port = ${tidb.statusPort}
    pd-addr = "${testbed.cluster!.pdAddresses[0]}"\n[tikv-importer]\nbackend = "local"\nsorted-kv-dir = "${source}.sorted"\n${settings}\n`,
  )
  await runProgram(await installTidb('tidb-lightning'), ['--config', config], {
    cwd: testbed.folder,
    quiet: true,
    signal,
  })
}

async function checkLightning(testbed: Testbed, sql: Sql, count: number): Promise<void> {
  const cluster = testbed.cluster!
  const killStore = (): Promise<void> => killAndRestart(cluster, cluster.stores[0]!)
  const sourceOf = async (table: string, definition: string, write: (path: string) => void): Promise<string> => {
    const folder = join(testbed.folder, table)
    mkdirSync(folder)
    write(join(folder, `test.${table}.csv`))
    await sql.query(`create table ${table} ${definition}`)
    return folder
  }
  const slowly = `store-write-bwlimit = "${count * 25}B"\nsend-kv-size = "16K"`
  const whole = await sourceOf('whole', columns, path => {
    writeRows(path, count)
  })
  await whileStaging(cluster, () => lightning(testbed, whole, slowly), killStore)
  await checkTable(sql, 'whole', count)

  const resumed = await sourceOf('resumed', columns, path => {
    writeRows(path, count)
  })
  const killer = new AbortController()
  await whileStaging(
    cluster,
    () => assert.rejects(lightning(testbed, resumed, slowly, killer.signal), /SIGKILL/),
    async () => {
      await Promise.all([
        killStore(),
        sleep(1_000).then(() => {
          killer.abort()
        }),
      ])
    },
  )
  await untilWhole(cluster, testbed.connection!)
  await lightning(testbed, resumed, '')
  assert.match(readFileSync(`${resumed}.log`, 'utf8'), /reusing engines and files info from checkpoint/)
  await checkTable(sql, 'resumed', count)

  const withDuplicates = (table: string): Promise<string> =>
    sourceOf(table, '(id int primary key, u int, unique key (u))', path => {
      writeFileSync(path, '1,10\n2,20\n2,21\n3,10\n4,40\n')
    })
  await lightning(testbed, await withDuplicates('twice'), '[conflict]\nstrategy = "replace"')
  await sql.query('admin check table twice')
  assert.deepEqual(await rows(sql, 'select count(*), sum(id = 2), sum(u = 10), sum(id = 4) from twice'), [
    ['3', '1', '1', '1'],
  ])

  // Only the stores can find a conflict with a row that the table already has.
  const clash = await sourceOf('clash', '(id int primary key, u int)', path => {
    writeFileSync(path, '1,10\n7,70\n')
  })
  await sql.query('insert into clash values (7, 71)')
  await assert.rejects(
    lightning(testbed, clash, 'parallel-import = true\n[conflict]\nstrategy = "error"'),
    /found data conflict records.*'7'/,
  )
}

export const check: Check = {
  about:
    'IMPORT INTO against LOAD DATA; it and Lightning under a store kill, resumed, and with duplicates [--rows 20000] [--no-lightning]',
  run: args =>
    Testbed.run(async testbed => {
      const { values } = parseArgs({ args, options: { rows: { type: 'string' }, 'no-lightning': { type: 'boolean' } } })
      const count = Number(values.rows ?? 20_000)
      process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
      const sql = await connectSql(await testbed.startTidb())
      const file = join(testbed.folder, 'rows.csv')
      const duplicates = join(testbed.folder, 'duplicates.csv')
      writeRows(file, count)
      await sql.query(
        ['imported', 'loaded', 'refused', 'killed'].map(table => `create table ${table} ${columns}`).join(';'),
      )
      const importSeconds = await timed(sql, `import into imported from '${file}'`)
      await checkTable(sql, 'imported', count)
      assert.ok(
        (await metricOf(testbed.cluster!, 'ingests_total')).every(ingests => ingests > 0),
        'every store has ingested files',
      )
      const startedMs = performance.now()
      await sql.query('set tidb_dml_batch_size = 20000')
      await sql.query({
        sql: 'load data local infile "rows.csv" into table loaded fields terminated by ","',
        infileStreamFactory: () => createReadStream(file),
      })
      const loadSeconds = (performance.now() - startedMs) / 1_000
      await checkTable(sql, 'loaded', count)
      console.log(`# ${count} rows: IMPORT INTO ${importSeconds.toFixed(1)} s, LOAD DATA ${loadSeconds.toFixed(1)} s`)
      writeFileSync(duplicates, '1,1,a\n1,2,b\n')
      await assert.rejects(sql.query(`import into refused from '${duplicates}'`), /duplicate|checksum mismatch/i)
      if (values['no-lightning'] !== true) {
        const cluster = testbed.cluster!
        await whileStaging(
          cluster,
          () => sql.query(`import into killed from '${file}' with max_write_speed = '${count * 25}'`),
          () => killAndRestart(cluster, cluster.stores[0]!),
        )
        await checkTable(sql, 'killed', count)
        await checkLightning(testbed, sql, count)
      }
      sql.destroy()
    }),
}
