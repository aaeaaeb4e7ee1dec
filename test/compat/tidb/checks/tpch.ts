import assert from 'node:assert/strict'
import { createReadStream, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { goTpcFolder } from '../go-tpc.js'
import { connectSql, rows, Testbed, type Row, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

/** go-tpc generates whole scale factors only, so the rows come from this generator. The schema and the queries are go-tpc's. */
const generator = 'tpchgen-cli==4.0.0'

async function generateRows(folder: string, scale: string): Promise<void> {
  await runProgram('python3', ['-m', 'venv', join(folder, 'venv')])
  await runProgram(join(folder, 'venv/bin/pip'), ['install', '--quiet', generator], { quiet: true })
  await runProgram(join(folder, 'venv/bin/tpchgen-cli'), ['--scale-factor', scale, '--output-dir', folder], {
    quiet: true,
  })
}

async function load(sql: Sql, folder: string, schema: string): Promise<void> {
  for (const [, statement = '', table] of schema.matchAll(/`\s*(CREATE TABLE IF NOT EXISTS (\w+)[^`]+)`/g)) {
    await sql.query(statement)
    await sql.query({
      sql: `load data local infile 'rows' into table ${table} fields terminated by '|' lines terminated by '|\\n'`,
      infileStreamFactory: () => createReadStream(join(folder, `${table}.tbl`)),
    })
    await sql.query(`analyze table ${table} all columns`)
  }
}

/** Query 15 is three statements, of which one returns rows. */
async function answer(sql: Sql, query: string): Promise<Row[]> {
  const all: Row[] = []
  for (const statement of query.split(';').filter(text => text.trim() !== '')) all.push(...(await rows(sql, statement)))
  return all
}

export const check: Check = {
  about: 'the 22 TPC-H queries of go-tpc give the same answers on karst and on unistore [--scale 0.1]',
  run: args =>
    Testbed.run(async testbed => {
      const { scale = '0.1' } = parseArgs({ args, options: { scale: { type: 'string' } } }).values
      const source = join(await goTpcFolder(), 'tpch')
      const queries = [...readFileSync(join(source, 'query.go'), 'utf8').matchAll(/^\s+(q\d+) = `([^`]+)`/gm)]
      assert.equal(queries.length, 22)
      await generateRows(testbed.folder, scale)
      await testbed.startCluster({ stores: 1 })
      const karst = await connectSql(await testbed.startTidb())
      const reference = await connectSql(await testbed.startUnistore())
      for (const sql of [karst, reference])
        await load(sql, testbed.folder, readFileSync(join(source, 'ddl.go'), 'utf8'))
      const different: string[] = []
      let rowsSeen = 0
      for (const [, name, query = ''] of queries) {
        const startedMs = performance.now()
        const own = await answer(karst, query)
        console.log(`# ${name}: ${own.length} rows in ${Math.round(performance.now() - startedMs)} ms`)
        if (!isDeepStrictEqual(own, await answer(reference, query))) different.push(name!)
        rowsSeen += own.length
      }
      assert.deepEqual(different, [], 'queries whose answers differ')
      assert.ok(rowsSeen > queries.length, 'the tables are empty')
      for (const sql of [karst, reference]) await sql.end()
    }),
}
