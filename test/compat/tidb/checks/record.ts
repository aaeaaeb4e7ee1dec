/** Records TiDB's own evaluation of the generated calls, for test/coprocessor/recorded.test.ts. It needs no cluster. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { gzipSync } from 'node:zlib'
import type { Warning } from '../../../../src/coprocessor/types/context.js'
import { FieldFlag, fieldType, kindOf } from '../../../../src/coprocessor/types/field-type.js'
import {
  recordingsFolder,
  selectMode,
  type RecordedCall,
  type RecordedCase,
  type RecordedOutcome,
  type RecordedProblem,
  type Recording,
} from '../../../coprocessor/recordings.js'
import { answerTo, warningsOf, type Answer } from '../answers.js'
import {
  generators,
  sampleIds,
  Tables,
  titleOf,
  type GeneratedCall,
  type Table,
} from '../generated-queries/generator.js'
import { connectSql, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'

const options = { cases: { type: 'string', default: '40' } } as const

/** A store does not know the names of columns, so a message that has one is left out. */
const problemOf = ({ code, message }: Warning): RecordedProblem =>
  message.includes('test.t') ? [code] : [code, message]

async function strictly(sql: Sql, statement: string): Promise<Answer> {
  await sql.query('set sql_mode = default')
  const answer = await answerTo(sql, statement)
  await sql.query('set sql_mode = ?', [selectMode])
  return answer
}

async function outcomeOf(sql: Sql, expression: string, source: string): Promise<RecordedOutcome> {
  const { rows, error } = await answerTo(sql, `select ${expression} ${source}`)
  if (error !== undefined) return { error: problemOf(error) }
  const value = rows[0]![0]!
  const warnings = (await warningsOf(sql)).map(problemOf)
  if (warnings.length === 0) return { value }
  const strict = await strictly(sql, `insert into sink select (${expression}) is null ${source}`)
  return { value, warnings, strictError: strict.error?.code ?? 0 }
}

/** @param batches  a session in which TiDB evaluates batches */
async function record(
  sql: Sql,
  batches: Sql,
  call: GeneratedCall,
  table: Table,
  ids: readonly number[],
): Promise<RecordedCall> {
  const cases: RecordedCase[] = []
  for (const session of [sql, batches])
    await session.query('set sql_mode = ?, time_zone = ?', [selectMode, call.zone ?? '+00:00'])
  for (const id of ids) {
    // A point get involves no coprocessor.
    const source = `from ${table.name} where id = ${2 * id}`
    const outcome = await outcomeOf(sql, call.sql, source)
    const inBatch =
      typeof outcome.value === 'string' && outcome.warnings === undefined
        ? outcome
        : await outcomeOf(batches, call.sql, source)
    cases.push({ args: table.rows[id]!, ...outcome, ...(!isDeepStrictEqual(inBatch, outcome) && { inBatch }) })
  }
  const { columnType, flags, decimals } = (await answerTo(sql, `select ${call.sql} from ${table.name} where id = -1`))
    .fields![0]!
  const { collation, charset } = (call.args.find(({ type }) => kindOf(type) === 'string') ?? call.args[0]!).type
  const result = fieldType(columnType!, {
    flags: Number(flags) & FieldFlag.unsigned,
    decimals: decimals > 30 ? -1 : decimals,
    collation,
    charset,
  })
  return {
    signature: call.signature!,
    title: titleOf(call),
    args: call.args.map(({ type }) => type),
    result: { ...result, ...call.result },
    constant: call.constant,
    zone: call.zone,
    cases,
  }
}

export const check: Check = {
  about: 'rewrites the recorded function calls that npm test replays [GENERATOR] [--cases N]',
  run: args =>
    Testbed.run(async testbed => {
      const {
        values,
        positionals: [only],
      } = parseArgs({ args, options, allowPositionals: true })
      const tidb = await testbed.startUnistore()
      const sql = await connectSql(tidb)
      const batches = await connectSql(tidb)
      for (const session of [sql, batches]) await session.query('create temporary table sink (v int)')
      await sql.query('set tidb_enable_vectorized_expression = off')
      const tables = new Tables()
      mkdirSync(recordingsFolder, { recursive: true })
      for (const [name, calls] of await generators()) {
        if (only !== undefined && only !== name) continue
        const recorded: RecordedCall[] = []
        for (const call of calls.filter(({ signature }) => signature !== undefined)) {
          const table = await tables.of(sql, call)
          recorded.push(
            await record(
              sql,
              batches,
              call,
              table,
              sampleIds(table.rows.length, Number(values.cases), recorded.length),
            ),
          )
        }
        if (recorded.length === 0) continue
        const recording: Recording = { wallMs: Date.now(), calls: recorded }
        writeFileSync(new URL(`${name}.json.gz`, recordingsFolder), gzipSync(JSON.stringify(recording), { level: 9 }))
        console.log(
          `  ${name}: ${recorded.reduce((sum, { cases }) => sum + cases.length, 0)} cases of ${recorded.length} calls`,
        )
      }
      for (const session of [sql, batches]) session.destroy()
    }),
}
