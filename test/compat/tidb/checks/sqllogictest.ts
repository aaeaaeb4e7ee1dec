/** Files of SQLite's sqllogictest corpus, which hold their own expected results. The records for MySQL apply. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { answerTo, Differences, isPushedDown } from '../answers.js'
import { connectSql, Testbed } from '../kit.js'
import type { Row, Sql } from '../kit.js'
import type { Check } from '../main.js'

const options = {
  only: { type: 'string', default: '' }, every: { type: 'string', default: '1' }, records: { type: 'string', default: 'Infinity' },
} as const
const explainEvery = 20

interface TestRecord {
  /** `statement ok`, `statement error`, or `query TYPES SORT [LABEL]` */
  readonly header: readonly string[]
  readonly sql: string
  readonly expected: readonly string[]
}

function* recordsOf(text: string): Generator<TestRecord> {
  for (const block of text.split(/\r?\n(?:\r?\n)+/)) {
    const lines = block.split(/\r?\n/).filter(line => line !== '' && !line.startsWith('#'))
    let applies = true
    while (/^(onlyif|skipif) /.test(lines[0] ?? '')) {
      const [condition, engine] = lines.shift()!.split(' ')
      applies &&= (condition === 'onlyif') === (engine === 'mysql')
    }
    const header = lines.shift()?.split(' ') ?? []
    if (applies && header[0] === 'halt') return
    if (!applies || (header[0] !== 'statement' && header[0] !== 'query')) continue
    const divider = lines.includes('----') ? lines.indexOf('----') : lines.length
    yield { header, sql: lines.slice(0, divider).join('\n'), expected: lines.slice(divider + 1) }
  }
}

/** The corpus shows a value as the column's letter says, whatever its SQL type. */
function render(value: string | null, letter: string | undefined): string {
  if (value === null) return 'NULL'
  if (letter === 'I') return String(BigInt(/^-?\d+/.exec(value)?.[0] ?? 0))
  if (letter === 'R') return Number(value).toFixed(3)
  return value === '' ? '(empty)' : value.replace(/[^ -~]/g, '@')
}

function resultOf(rows: readonly Row[], { header: [, letters = '', sort], expected }: TestRecord): string {
  const lines = rows.map(row => row.map((value, at) => render(value, letters[at])).join('\n'))
  const values = (sort === 'rowsort' ? lines.sort() : lines).flatMap(line => line.split('\n'))
  if (sort === 'valuesort') values.sort()
  if (expected[0]?.includes(' values hashing to ') !== true) return values.join(' ')
  return `${values.length} values hashing to ${createHash('md5').update(values.map(value => `${value}\n`).join('')).digest('hex')}`
}

/** @returns what is wrong, if anything */
async function run(sql: Sql, record: TestRecord): Promise<string | undefined> {
  const { rows, error } = await answerTo(sql, record.sql)
  if (record.header[1] === 'error') return error === undefined ? 'no error' : undefined
  if (error !== undefined) return `error ${error.code} ${error.message}`
  const [found, expected] = [resultOf(rows, record), record.expected.join(' ')]
  return record.header[0] === 'statement' || found === expected ? undefined : `${found} instead of ${expected}`
}

export const check: Check = {
  about: 'the .test files of sqllogictest: FOLDER [--only TEXT] [--every NTH-QUERY] [--records N-PER-FILE]',
  run: args => Testbed.run(async testbed => {
    const { values: { only, every, records }, positionals: [folder] } = parseArgs({ args, options, allowPositionals: true })
    assert.ok(folder !== undefined, 'name a folder of github.com/gregrahn/sqllogictest, such as test/index')
    const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(file => file.endsWith('.test') && file.includes(only)).sort()
    assert.ok(files.length > 0, `${folder} has no .test file whose path contains "${only}"`)
    await testbed.startCluster({ stores: 1 })
    const sql = await connectSql(await testbed.startTidb())
    // The corpus predates ONLY_FULL_GROUP_BY.
    await sql.query('set sql_mode = "STRICT_TRANS_TABLES"')
    const differences = new Differences(true)
    const counts = { statements: 0, queries: 0, explained: 0, pushed: 0 }
    for (const [index, file] of files.entries()) {
      await sql.query(`create database slt${index}; use slt${index}`)
      for (const [at, record] of [...recordsOf(readFileSync(join(folder, file), 'utf8'))].slice(0, Number(records)).entries()) {
        const isQuery = record.header[0] === 'query'
        if (isQuery && at % Number(every) !== 0) continue
        const problem = await run(sql, record)
        if (problem !== undefined) differences.add(file, `${record.sql.slice(0, 600)}: ${problem.slice(0, 300)}`)
        if (++counts[isQuery ? 'queries' : 'statements'] % explainEvery !== 0 || !isQuery) continue
        counts.explained++
        if (await isPushedDown(sql, record.sql)) counts.pushed++
      }
      console.log(`  ${file}: ${differences.count} failures so far`)
    }
    sql.destroy()
    differences.print(5)
    console.log(`  ${differences.count} of ${counts.queries} queries and ${counts.statements} statements failed; `
      + `${counts.pushed} of ${counts.explained} explained queries ran an operator in the store`)
    assert.equal(differences.count, 0)
  }),
}
