import { readdirSync, readFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { gunzipSync } from 'node:zlib'
import t from 'tap'
import { signatures } from '../../src/coprocessor/functions/registry.js'
import { StatementFlag, selectSession, type Warning } from '../../src/coprocessor/types/context.js'
import { decimalOf } from '../../src/coprocessor/types/decimal-text.js'
import { Decimal } from '../../src/coprocessor/types/decimal.js'
import { Duration } from '../../src/coprocessor/types/duration.js'
import { kindOf, type FieldType } from '../../src/coprocessor/types/field-type.js'
import { formatJson, parseJson } from '../../src/coprocessor/types/json-text.js'
import { Json } from '../../src/coprocessor/types/json.js'
import { Time } from '../../src/coprocessor/types/time.js'
import { toInt, type Value } from '../../src/coprocessor/types/values.js'
import { call, Evaluator, int, literal, testHost, text as textLiteral, types } from './evaluate.js'
import { knownDifference } from './known-differences.js'
import { pushedSignatures } from './pushed-signatures.js'
import {
  recordingsFolder,
  type RecordedCall,
  type RecordedCase,
  type RecordedOutcome,
  type RecordedProblem,
  type Recording,
} from './recordings.js'

const families = [Object.fromEntries(signatures)]

function parse(text: string | null, type: FieldType): Value | null {
  if (text === null) return null
  switch (kindOf(type)) {
    case 'int':
      return toInt(BigInt(text))
    case 'real':
      return Number(text)
    case 'decimal':
      return decimalOf(text)
    case 'string':
      return text
    case 'json':
      return parseJson(text)
    case 'vector':
      return Float32Array.from(JSON.parse(text) as number[])
    default:
      return parseTemporal(text, type)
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

/** The value as the text protocol shows it, except that a real or a vector stays as it is. */
function shown(value: Value | null | undefined): unknown {
  if (value instanceof Decimal) return value.displayed().toString()
  if (value instanceof Json) return formatJson(value)
  return value instanceof Time || value instanceof Duration || typeof value === 'bigint' ? value.toString() : value
}

/** TiDB sometimes quotes a buffer that it has already cleared, so such a message is not compared. */
const like = ({ code, message }: Warning, recorded?: RecordedProblem): RecordedProblem =>
  recorded?.length === 1
    ? [code]
    : [code, recorded?.[1]?.includes('\0') === true && !message.includes('\0') ? recorded[1] : message]

/** TiDB's planner warns of a JSON value in a condition, whether or not that is pushed down. */
const plannerWarning = 3986

function expected(
  { value, error, warnings = [], strictError }: RecordedOutcome,
  result: FieldType,
  found: unknown,
): unknown {
  if (error !== undefined) return error
  const evaluated = warnings.filter(([code]) => code !== plannerWarning)
  const isNumeric = typeof found === 'number' || kindOf(result) === 'vector'
  return [isNumeric ? parse(value!, result) : value, evaluated, evaluated.length > 0 ? strictError : undefined]
}

/** @returns a description, if karst differs from the recording */
function replay(
  evaluator: Evaluator,
  { signature, title, args, result, constant, zone }: RecordedCall,
  recorded: RecordedCase,
): string[] {
  const operands = args.map((type, at) => literal(type, parse(recorded.args[at]!, type)))
  if (constant !== undefined) operands.push(typeof constant === 'string' ? textLiteral(constant) : int(constant))
  const expression = call(signature, result, ...operands)
  const session = { ...selectSession, timeZoneName: zone ?? '' }
  const {
    values: [value],
    error,
    warnings,
  } = evaluator.rows(expression, [], [[]], session)
  const strictInsert = { ...session, flags: StatementFlag.inInsert }
  const strictError =
    warnings.length > 0 && error === undefined
      ? (evaluator.rows(expression, [], [[]], strictInsert).error?.code ?? 0)
      : undefined
  // The text protocol shows an infinite distance as 0.
  const text = value === Infinity || value === -Infinity ? 0 : shown(value)
  const comparisons = [recorded, recorded.inBatch ?? recorded].map(tidb => ({
    found: error
      ? like(error, tidb.error)
      : [text, warnings.map((each, at) => like(each, tidb.warnings?.[at])), strictError],
    wanted: expected(tidb, result, text),
  }))
  if (comparisons.some(({ found, wanted }) => isDeepStrictEqual(found, wanted))) return []
  return [
    JSON.stringify({ signature, title, zone, args: recorded.args, ...comparisons[1] }, (_, each: unknown) =>
      typeof each === 'bigint' ? String(each) : Object.is(each, -0) ? '-0' : each,
    ),
  ]
}

const recordings = readdirSync(recordingsFolder).map(file => ({
  file,
  ...(JSON.parse(gunzipSync(readFileSync(new URL(file, recordingsFolder))).toString()) as Recording),
}))

void t.test('every signature that TiDB pushes is recorded, unless it has no input', async t => {
  const recorded = new Set(recordings.flatMap(({ calls }) => calls.map(({ signature }) => signature)))
  t.same(
    pushedSignatures.filter(name => !recorded.has(name)),
    ['PI', 'SysDateWithFsp', 'SysDateWithoutFsp', 'UUID'],
  )
  t.equal(new Evaluator(families).show(call('PI', types.real)), '3.141592653589793')
})

for (const { file, wallMs, calls } of recordings) {
  void t.test(`${file}: values, errors and warnings are those of TiDB`, async t => {
    const evaluator = new Evaluator(families, { ...testHost, wallMs: () => wallMs })
    const differences = calls.flatMap(each =>
      each.cases.flatMap(recorded =>
        replay(evaluator, each, recorded).filter(() => {
          const known = knownDifference(each.title, recorded.args)
          return known === undefined || known.isOnlyLive === true
        }),
      ),
    )
    t.ok(calls.length > 0)
    t.equal(differences.length, 0, 'no case differs')
    for (const difference of differences.slice(0, 100)) t.comment(difference)
  })
}
