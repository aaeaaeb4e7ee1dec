/** The generated queries of github.com/tikv/copr-test, on karst and on unistore. Rows are compared as multisets, and two errors agree. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { answerTo, Differences, isPushedDown } from '../answers.js'
import { connectSql, scalar, Testbed } from '../kit.js'
import type { Sql } from '../kit.js'
import type { Check } from '../main.js'

const differencesMax = 10
const explainEvery = 20
const options = {
  only: { type: 'string', default: '' }, every: { type: 'string', default: '1' }, cache: { type: 'string' }, examples: { type: 'string', default: '5' },
} as const

/** The number of rows and their digest, or an error. */
type Summary = string
const digest = (text: string): string => createHash('sha1').update(text).digest('base64').slice(0, 16)
const isError = (summary: Summary): boolean => summary.startsWith('error')

async function summarize(sql: Sql, query: string): Promise<Summary> {
  const { rows, error } = await answerTo(sql, query)
  return error ? `error ${error.code} ${error.message.slice(0, 120)}` : `${rows.length} rows ${digest(rows.map(row => JSON.stringify(row)).sort().join())}`
}

async function loaded(tidb: { port: number }, folder: string): Promise<Sql> {
  const sql = await connectSql(tidb)
  // The dump's JSON rows are not valid JSON as they stand.
  const script = readFileSync(join(folder, 'prepare', '0_data.sql'), 'utf8')
    .replace(/^INSERT INTO `json_test`.*?^UNLOCK TABLES/ms, insert => insert.replaceAll('NULL', 'null').replaceAll('( \'\' )', '( NULL )'))
  assert.equal((await answerTo(sql, script)).error, undefined)
  sql.destroy()
  const session = await connectSql(tidb)
  await session.query('set time_zone = "+00:00"; set timestamp = 1700000000')
  return session
}

/** A query is numbered within its file, so that a sample does not depend on the filter. */
function readQueries(folder: string, only: string, every: number): { place: string; query: string }[] {
  const files = join(folder, 'sql', 'randgen')
  return readdirSync(files).sort().flatMap(file => readFileSync(join(files, file), 'utf8').split('\n')
    .map((line, at) => ({ place: `${file}:${at + 1}`, query: line.trim() }))
    .filter(({ place, query }, at) => /^select/i.test(query) && at % every === 0 && `${place} ${query}`.includes(only)))
}

function causeOf(place: string, found: Summary, expected: Summary): string {
  if (isError(found)) return `only karst fails: ${found.replace(/'.*/, '')}`
  return isError(expected) ? `only unistore fails: ${expected.replace(/'.*/, '')}` : `rows differ in ${place.split(':')[0]}`
}

export const check: Check = {
  about: 'TiKV\'s coprocessor queries against unistore: FOLDER [--only TEXT] [--every N] [--cache FILE] [--examples N]',
  run: args => Testbed.run(async testbed => {
    const { values: { only, every, cache, examples }, positionals: [given] } = parseArgs({ args, options, allowPositionals: true })
    assert.ok(given !== undefined, 'name the folder that holds prepare/ and sql/, or queries.tar.xz')
    const folder = existsSync(join(given, 'prepare')) ? given : testbed.folder
    if (folder !== given) execFileSync('tar', ['-xf', join(given, 'queries.tar.xz'), '-C', folder])
    const queries = readQueries(folder, only, Number(every))
    assert.ok(queries.length > 0, `no query contains "${only}"`)

    const reference = (cache !== undefined && existsSync(cache) ? JSON.parse(readFileSync(cache, 'utf8')) : {}) as Record<string, Summary>
    const missing = queries.filter(({ query }) => reference[digest(query)] === undefined)
    if (missing.length > 0) {
      const unistore = await testbed.startUnistore()
      const sql = await loaded(unistore, folder)
      for (const { query } of missing) reference[digest(query)] = await summarize(sql, query)
      if (cache !== undefined) writeFileSync(cache, JSON.stringify(reference))
      sql.destroy()
      await unistore.kill()
    }

    const sql = await loaded(await testbed.startTidb(), folder)
    assert.equal(await scalar(sql, 'select count(*) from mysql.expr_pushdown_blacklist where name != "date_add"'), '0')
    const differences = new Differences()
    let [explained, pushed] = [0, 0]
    for (const [at, { place, query }] of queries.entries()) {
      const [found, expected] = [await summarize(sql, query), reference[digest(query)]!]
      if (found !== expected && !(isError(found) && isError(expected))) {
        differences.add(causeOf(place, found, expected), `${place}: karst ${found}, unistore ${expected}: ${query.slice(0, 600)}`)
      }
      if (at % explainEvery !== 0 || isError(found)) continue
      explained++
      if (await isPushedDown(sql, query)) pushed++
    }
    sql.destroy()
    differences.print(Number(examples))
    console.log(`  ${differences.count} of ${queries.length} differ; ${pushed} of ${explained} explained queries ran an operator in the store`)
    assert.ok(pushed > 0 || explained < 50, 'nothing was pushed down')
    assert.ok(differences.count <= differencesMax, `${differences.count} queries differ, more than ${differencesMax}`)
  }),
}
