/** Files of SQLite's sqllogictest corpus, which hold their own expected results. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { answerTo, Differences, isPushedDown } from '../answers.js'
import { connectSql, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { recordsOf, resultOf, type TestRecord } from '../sqllogictest-format.js'

const options = {
  only: { type: 'string', default: '' },
  every: { type: 'string', default: '1' },
  records: { type: 'string', default: 'Infinity' },
} as const
const explainEvery = 20

/** @returns what is wrong, if anything */
async function run(sql: Sql, record: TestRecord): Promise<string | undefined> {
  const { rows, error } = await answerTo(sql, record.sql)
  if (record.header[1] === 'error') return error === undefined ? 'no error' : undefined
  if (error !== undefined) return `error ${error.code} ${error.message}`
  const found = resultOf(rows, record)
  const expected = record.expected.join(' ')
  return record.header[0] === 'statement' || found === expected ? undefined : `${found} instead of ${expected}`
}

export const check: Check = {
  about: 'the .test files of sqllogictest: FOLDER [--only TEXT] [--every NTH-QUERY] [--records N-PER-FILE]',
  run: args =>
    Testbed.run(async testbed => {
      const {
        values: { only, every, records },
        positionals: [folder],
      } = parseArgs({ args, options, allowPositionals: true })
      assert.ok(folder !== undefined, 'name a folder of github.com/gregrahn/sqllogictest, such as test/index')
      const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
        .filter(file => file.endsWith('.test') && file.includes(only))
        .sort()
      assert.ok(files.length > 0, `${folder} has no .test file whose path contains "${only}"`)
      await testbed.startCluster({ stores: 1 })
      const sql = await connectSql(await testbed.startTidb())
      // The corpus predates ONLY_FULL_GROUP_BY.
      await sql.query('set sql_mode = "STRICT_TRANS_TABLES"')
      const differences = new Differences(true)
      const counts = { statements: 0, queries: 0, explained: 0, pushed: 0 }
      for (const [index, file] of files.entries()) {
        await sql.query(`create database slt${index}; use slt${index}`)
        for (const [at, record] of [...recordsOf(readFileSync(join(folder, file), 'utf8'))]
          .slice(0, Number(records))
          .entries()) {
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
      console.log(
        `  ${differences.count} of ${counts.queries} queries and ${counts.statements} statements failed; ` +
          `${counts.pushed} of ${counts.explained} explained queries ran an operator in the store`,
      )
      assert.equal(differences.count, 0)
    }),
}
