import { readdirSync, readFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { gunzipSync } from 'node:zlib'
import t from 'tap'
import { families as numeric } from '../../src/coprocessor/functions/numeric/index.js'
import { families as textual } from '../../src/coprocessor/functions/text/index.js'
import { families as temporal } from '../../src/coprocessor/functions/time/index.js'
import { StatementFlag, selectSession } from '../../src/coprocessor/types/context.js'
import type { Warning } from '../../src/coprocessor/types/context.js'
import { decimalOf } from '../../src/coprocessor/types/decimal-text.js'
import { Decimal } from '../../src/coprocessor/types/decimal.js'
import { Duration } from '../../src/coprocessor/types/duration.js'
import { kindOf } from '../../src/coprocessor/types/field-type.js'
import type { FieldType } from '../../src/coprocessor/types/field-type.js'
import { formatJson, parseJson } from '../../src/coprocessor/types/json-text.js'
import { Json } from '../../src/coprocessor/types/json.js'
import { Time } from '../../src/coprocessor/types/time.js'
import { toInt } from '../../src/coprocessor/types/values.js'
import type { Value } from '../../src/coprocessor/types/values.js'
import { call, Evaluator, literal } from './evaluate.js'
import { recordingsFolder } from './recordings.js'
import type { RecordedCall, RecordedCase, RecordedProblem } from './recordings.js'

const evaluator = new Evaluator([...numeric, ...textual, ...temporal])
const strictInsert = { ...selectSession, flags: StatementFlag.inInsert }

function parse(text: string | null, type: FieldType): Value | null {
  if (text === null) return null
  switch (kindOf(type)) {
    case 'int': return toInt(BigInt(text))
    case 'real': return Number(text)
    case 'decimal': return decimalOf(text)
    case 'string': return text
    case 'json': return parseJson(text)
    case 'vector': return Float32Array.from(JSON.parse(text) as number[])
    default: return parseTemporal(text, type)
  }
}

/** Reads TiDB's output format, independently of the parsers under test. */
function parseTemporal(text: string, type: FieldType): Time | Duration {
  const [whole = '', fraction = ''] = text.split('.')
  const [a = 0, b = 0, c = 0, hour = 0, minute = 0, second = 0] = whole.match(/\d+/g)!.map(Number)
  const micro = Number(fraction.padEnd(6, '0'))
  if (kindOf(type) === 'time') return new Time(a, b, c, hour, minute, second, micro, type.type, fraction.length)
  return new Duration((text[0] === '-' ? -1 : 1) * ((a * 3600 + b * 60 + c) * 1e9 + micro * 1000), fraction.length)
}

function comparable(value: Value | null | undefined): unknown {
  if (value instanceof Decimal) return value.displayed().toString()
  return value instanceof Json ? formatJson(value) : value instanceof Time || value instanceof Duration ? value.toString() : value
}

const like = ({ code, message }: Warning, recorded?: RecordedProblem): RecordedProblem => recorded?.length === 1 ? [code] : [code, message]

function replay({ signature, args, result }: RecordedCall, recorded: RecordedCase): { found: unknown; wanted: unknown } {
  const expression = call(signature, result, ...args.map((type, at) => literal(type, parse(recorded.args[at]!, type))))
  const { values: [value], error, warnings } = evaluator.rows(expression, [], [[]])
  const strictError = recorded.warnings && (evaluator.rows(expression, [], [[]], strictInsert).error?.code ?? 0)
  return {
    found: [comparable(value), error && like(error, recorded.error), warnings.map((each, at) => like(each, recorded.warnings?.[at])), strictError],
    wanted: [recorded.error ? undefined : comparable(parse(recorded.value!, result)), recorded.error, recorded.warnings ?? [], recorded.strictError],
  }
}

for (const file of readdirSync(recordingsFolder)) {
  void t.test(`${file}: values, errors and warnings are those of TiDB`, async t => {
    const calls = JSON.parse(gunzipSync(readFileSync(new URL(file, recordingsFolder))).toString()) as RecordedCall[]
    const differences = calls.flatMap(each => each.cases.flatMap(recorded => {
      const { found, wanted } = replay(each, recorded)
      const describe = (): string => JSON.stringify({ sql: each.sql, args: recorded.args, found, wanted }, (_, value: unknown) =>
        typeof value === 'bigint' ? String(value) : Object.is(value, -0) ? '-0' : value)
      return isDeepStrictEqual(found, wanted) ? [] : [describe()]
    }))
    t.ok(calls.length > 0)
    t.equal(differences.length, 0, 'no case differs')
    for (const difference of differences.slice(0, 100)) t.comment(difference)
  })
}
