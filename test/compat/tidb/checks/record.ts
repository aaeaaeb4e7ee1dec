/** Records TiDB's own evaluation of the generated calls, for test/coprocessor/recorded.test.ts. It needs no cluster. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import type { Warning } from '../../../../src/coprocessor/types/context.js'
import { FieldFlag, fieldType, kindOf } from '../../../../src/coprocessor/types/field-type.js'
import { recordingsFolder } from '../../../coprocessor/recordings.js'
import type { RecordedCall, RecordedCase, RecordedProblem } from '../../../coprocessor/recordings.js'
import { answerTo, warningsOf } from '../answers.js'
import { generators, sampleIds, Tables } from '../generated-queries/generator.js'
import type { GeneratedCall, Table } from '../generated-queries/generator.js'
import { connectSql, Testbed } from '../kit.js'
import type { Sql } from '../kit.js'
import type { Check } from '../main.js'

const casesPerCall = 45

/** A store does not know the names of columns, so a message that has one is left out. */
const problemOf = ({ code, message }: Warning): RecordedProblem => message.includes('test.t') ? [code] : [code, message]

async function record(sql: Sql, call: GeneratedCall, table: Table, offset: number): Promise<RecordedCall> {
  const cases: RecordedCase[] = []
  for (const id of sampleIds(table.rows.length, casesPerCall, offset)) {
    // A point get involves no coprocessor.
    const source = `from ${table.name} where id = ${2 * id}`
    const { rows, error } = await answerTo(sql, `select ${call.sql} ${source}`)
    const warnings = (await warningsOf(sql)).map(problemOf)
    const strict = warnings.length > 0 ? await answerTo(sql, `insert into sink select (${call.sql}) is null ${source}`) : undefined
    cases.push({
      args: table.rows[id]!, ...error ? { error: problemOf(error) } : { value: rows[0]![0]! },
      ...strict && { warnings, strictError: strict.error?.code ?? 0 },
    })
  }
  const { columnType, flags, decimals } = (await answerTo(sql, `select ${call.sql} from ${table.name} where id = -1`)).fields![0]!
  const { collation, charset } = (call.args.find(({ type }) => kindOf(type) === 'string') ?? call.args[0]!).type
  const result = fieldType(columnType!, { flags: Number(flags) & FieldFlag.unsigned, decimals: decimals > 30 ? -1 : decimals, collation, charset })
  return { signature: call.signature!, sql: call.sql, args: call.args.map(({ type }) => type), result: { ...result, ...call.result }, cases }
}

export const check: Check = {
  about: 'rewrites the recorded function calls that npm test replays [GENERATOR]',
  run: ([only]) => Testbed.run(async testbed => {
    const sql = await connectSql(await testbed.startUnistore())
    // Evaluating by rows, TiDB fills in messages that it leaves as templates when it evaluates a batch.
    await sql.query('create table sink (v int); set tidb_enable_vectorized_expression = off; set time_zone = "+00:00"')
    const tables = new Tables(sql)
    mkdirSync(recordingsFolder, { recursive: true })
    for (const [name, calls] of await generators()) {
      if (only !== undefined && only !== name) continue
      const recorded: RecordedCall[] = []
      for (const call of calls.filter(({ signature }) => signature !== undefined)) {
        recorded.push(await record(sql, call, await tables.of(call.args), recorded.length))
      }
      writeFileSync(new URL(`${name}.json.gz`, recordingsFolder), gzipSync(JSON.stringify(recorded), { level: 9 }))
      console.log(`  ${name}: ${recorded.reduce((sum, { cases }) => sum + cases.length, 0)} cases of ${recorded.length} calls`)
    }
    sql.destroy()
  }),
}
