/** Runs generated calls with push-down on and off, and compares values and the codes of errors and warnings. */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { answerTo, Differences, isPushedDown, warningsOf } from '../answers.js'
import { generators, sampleIds, Tables } from '../generated-queries/generator.js'
import { connectSql, Testbed } from '../kit.js'
import type { Sql } from '../kit.js'
import type { Check } from '../main.js'

const statements = [
  { name: 'SELECT', mode: 'default', prefix: '' },
  { name: 'strict INSERT', mode: 'default', prefix: 'insert into sink ' },
  { name: 'INSERT without strict mode', mode: '"ERROR_FOR_DIVISION_BY_ZERO"', prefix: 'insert into sink ' },
]

/** For a malformed decimal, TiDB reports 1265 from a batch and 1292 from a row. */
const canonical = (code: number): number => code === 1265 ? 1292 : code

async function outcomeOf(sql: Sql, query: string): Promise<string> {
  const { rows, error } = await answerTo(sql, query)
  if (error !== undefined) return `error ${canonical(error.code)}`
  return [JSON.stringify(rows), ...(await warningsOf(sql)).map(({ code }) => `warning ${canonical(code)}`)].join(' ')
}

/** TiDB pushes the argument of an aggregate, but not past a LIMIT. */
function queries(expression: string, table: string, id: number, countsOnly: boolean): [on: string, off: string] {
  // A lone MAX would be rewritten to a filter and a sort, which evaluate the expression several times.
  const fields = `${countsOnly ? 'count' : 'count(*), max'}(${expression})`
  // Ids are even, so this range holds one row. TiDB would turn a range of one key into a point get.
  const source = `${table} where id between ${2 * id} and ${2 * id + 1}`
  return [`select /*+ agg_to_cop() */ ${fields} from ${source}`, `select ${fields} from (select * from ${source} limit 9) t`]
}

export const check: Check = {
  about: 'generated calls with push-down on and off [--only TEXT] [--rows N]',
  run: args => Testbed.run(async testbed => {
    const options = { only: { type: 'string', default: '' }, rows: { type: 'string', default: '20' } } as const
    const { only, rows: rowsMax } = parseArgs({ args, options }).values
    const sql = await connectSql(await testbed.startTidb())
    await sql.query('create table sink (v bigint)')
    const tables = new Tables(sql)
    const differences = new Differences()
    let compared = 0
    for (const [name, calls] of await generators()) {
      for (const call of calls.filter(each => `${name} ${each.signature} ${each.sql}`.includes(only))) {
        const table = await tables.of(call.args)
        const title = `${call.sql} over ${call.args.map(({ column }) => column).join(', ')}`
        if (!await isPushedDown(sql, queries(call.sql, table.name, table.rows.length - 1, false)[0])) console.log(`  not pushed: ${title}`)
        for (const id of sampleIds(table.rows.length, Number(rowsMax), compared)) {
          for (const { name: statement, mode, prefix } of statements) {
            const [pushed, local] = queries(call.sql, table.name, id, prefix !== '')
            if (prefix !== '') await sql.query(`set sql_mode = ${mode}`)
            const [on, off] = [await outcomeOf(sql, prefix + pushed), await outcomeOf(sql, prefix + local)]
            if (mode !== 'default') await sql.query('set sql_mode = default')
            compared++
            if (on !== off) differences.add(`${statement}: ${title}`, `${JSON.stringify(table.rows[id])}: pushed ${on}, in TiDB ${off}`)
            // The kind of statement matters only where something is reported.
            if (prefix === '' && !/\] warning|^error/.test(off)) break
          }
        }
      }
    }
    sql.destroy()
    differences.print(2)
    console.log(`  ${differences.count} of ${compared} differ`)
    assert.ok(compared > 0, `no generated call contains "${only}"`)
    assert.equal(differences.count, 0)
  }),
}
