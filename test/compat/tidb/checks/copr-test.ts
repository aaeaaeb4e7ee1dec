/** The generated queries of github.com/tikv/copr-test, on karst and on unistore. Rows are compared as multisets, and two errors agree. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { answerTo, Differences, isPushedDown } from '../answers.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { inSessions } from '../sessions.js'

const differencesMax = 10
const explainEvery = 20
const options = {
  only: { type: 'string', default: '' },
  every: { type: 'string', default: '1' },
  cache: { type: 'string' },
  examples: { type: 'string', default: '5' },
} as const

interface Query {
  readonly place: string
  readonly query: string
}

/** The number of rows and their digest, or an error. */
type Summary = string
const digest = (text: string): string => createHash('sha1').update(text).digest('base64').slice(0, 16)
const isError = (summary: Summary): boolean => summary.startsWith('error')

async function summarize(sql: Sql, query: string): Promise<Summary> {
  const { rows, error } = await answerTo(sql, query)
  return error
    ? `error ${error.code} ${error.message.slice(0, 120)}`
    : `${rows.length} rows ${digest(
        rows
          .map(row => JSON.stringify(row))
          .sort()
          .join(),
      )}`
}

/** Loads the data, and then passes each query to `handle`. */
async function runAll(
  tidb: { port: number },
  folder: string,
  queries: readonly Query[],
  handle: (sql: Sql, query: Query, at: number) => Promise<void>,
): Promise<void> {
  const sql = await connectSql(tidb)
  // The dump's JSON rows are not valid JSON as they stand.
  const script = readFileSync(join(folder, 'prepare', '0_data.sql'), 'utf8').replace(
    /^INSERT INTO `json_test`.*?^UNLOCK TABLES/ms,
    insert => insert.replaceAll('NULL', 'null').replaceAll("( '' )", '( NULL )'),
  )
  assert.equal((await answerTo(sql, script)).error, undefined)
  assert.equal(await scalar(sql, 'select count(*) from mysql.expr_pushdown_blacklist where name != "date_add"'), '0')
  sql.destroy()
  await inSessions(tidb, queries, async session => {
    await session.query('set time_zone = "+00:00"; set timestamp = 1700000000; begin')
    return (query, at) => handle(session, query, at)
  })
}

/** A query is numbered within its file, so that a sample does not depend on the filter. */
function readQueries(folder: string, only: string, every: number): Query[] {
  const files = join(folder, 'sql', 'randgen')
  return readdirSync(files)
    .sort()
    .flatMap(file =>
      readFileSync(join(files, file), 'utf8')
        .split('\n')
        .map((line, at) => ({ place: `${file}:${at + 1}`, query: line.trim() }))
        .filter(
          ({ place, query }, at) =>
            /^select/i.test(query) && at % every === 0 && new RegExp(only).test(`${place} ${query}`),
        ),
    )
}

/** TiDB pushes nothing past a LIMIT. */
const withoutPushDown = (query: string): string =>
  query.replace(/FROM\s+(`\w+`)/i, 'FROM (SELECT * FROM $1 LIMIT 1000000) AS $1')
const agree = (one: Summary, other: Summary): boolean => one === other || (isError(one) && isError(other))

/** @param local  the result on karst without push-down */
function causeOf(place: string, found: Summary, expected: Summary, local: Summary): string {
  if (agree(found, local)) return "karst agrees with TiDB's own evaluation, and unistore does not"
  if (isError(found)) return `only karst fails: ${found.replace(/'.*/, '')}`
  return isError(expected)
    ? `only unistore fails: ${expected.replace(/'.*/, '')}`
    : `rows differ in ${place.split(':')[0]}`
}

export const check: Check = {
  about:
    "TiKV's coprocessor queries against unistore: FOLDER [--only REGEXP] [--every N] [--cache FILE] [--examples N]",
  run: args =>
    Testbed.run(async testbed => {
      const {
        values: { only, every, cache, examples },
        positionals: [given],
      } = parseArgs({ args, options, allowPositionals: true })
      assert.ok(given !== undefined, 'name the folder that holds prepare/ and sql/, or queries.tar.xz')
      const folder = existsSync(join(given, 'prepare')) ? given : testbed.folder
      if (folder !== given) execFileSync('tar', ['-xf', join(given, 'queries.tar.xz'), '-C', folder])
      const queries = readQueries(folder, only, Number(every))
      assert.ok(queries.length > 0, `no query matches "${only}"`)

      const reference = (
        cache !== undefined && existsSync(cache) ? JSON.parse(readFileSync(cache, 'utf8')) : {}
      ) as Record<string, Summary>
      const missing = queries.filter(({ query }) => reference[digest(query)] === undefined)
      if (missing.length > 0) {
        const unistore = await testbed.startUnistore()
        const save = (): void => {
          if (cache !== undefined) writeFileSync(cache, JSON.stringify(reference))
        }
        await runAll(unistore, folder, missing, async (sql, { query }, at) => {
          reference[digest(query)] = await summarize(sql, query)
          if (at % 1_000 === 0) save()
        })
        save()
        await unistore.kill()
      }

      const differences = new Differences(true)
      let explained = 0
      let pushed = 0
      await testbed.startCluster({ stores: 1 })
      await runAll(await testbed.startTidb(), folder, queries, async (sql, { place, query }, at) => {
        const found = await summarize(sql, query)
        const expected = reference[digest(query)]!
        if (!agree(found, expected)) {
          const cause = causeOf(place, found, expected, await summarize(sql, withoutPushDown(query)))
          differences.add(cause, `${place}: karst ${found}, unistore ${expected}: ${query.slice(0, 600)}`)
        }
        if (at % 2_000 === 0) console.log(`  query ${at} of ${queries.length}`)
        if (at % explainEvery !== 0 || isError(found)) return
        explained++
        if (await isPushedDown(sql, query)) pushed++
      })
      differences.print(Number(examples))
      console.log(
        `  ${differences.count} of ${queries.length} differ; ${pushed} of ${explained} explained queries ran an operator in the store`,
      )
      assert.ok(pushed > 0 || explained < 50, 'nothing was pushed down')
      assert.ok(differences.count <= differencesMax, `${differences.count} queries differ, more than ${differencesMax}`)
    }),
}
