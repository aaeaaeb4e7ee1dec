// Casts to and from JSON.
import { strict, type Call, type Family } from '../../expr/signature.js'
import { fspOf } from '../../types/calendar.js'
import { StatementFlag, type Context } from '../../types/context.js'
import {
  incorrectValue,
  realToInt,
  reportDecimalProblem,
  stringToReal,
  stringToRoundedInt,
} from '../../types/convert.js'
import { decimalFromReal, parseDecimal } from '../../types/decimal-text.js'
import { Decimal } from '../../types/decimal.js'
import { clockOf } from '../../types/duration-parse.js'
import { Duration } from '../../types/duration.js'
import { FieldFlag, isUnsigned, MysqlType } from '../../types/field-type.js'
import { fitDecimal, fitString } from '../../types/fit.js'
import { formatJson, isValidJson, parseJson, unquoteJson } from '../../types/json-text.js'
import {
  jsonBoolean,
  jsonDouble,
  jsonDuration,
  jsonInt,
  jsonOpaque,
  jsonString,
  jsonTime,
  JsonType,
  type Json,
} from '../../types/json.js'
import { dateRules, reject } from '../../types/time-check.js'
import { parseTime } from '../../types/time-parse.js'
import { Time } from '../../types/time.js'
import { int64Max, wrapInt, type Bytes, type Int } from '../../types/values.js'
import { durationToTime, stringToDuration } from '../time/casts.js'
import { volatile } from '../time/now.js'
import { accounted, reserve } from './result-size.js'

function stringToJson({ context, type, args }: Call): (text: Bytes) => Json | null {
  const input = args[0]!.type
  // An ENUM, SET or BIT is never a binary string.
  const isString =
    input.type === MysqlType.varchar || (input.type >= MysqlType.tinyBlob && input.type <= MysqlType.string)
  if (Math.abs(input.collation) === 63 && (isString || input.type === MysqlType.unspecified)) {
    const length = input.type === MysqlType.string && input.length > 0 ? input.length : undefined
    return bytes =>
      !reserve(context, 'cast_as_json', length ?? bytes.length)
        ? null
        : jsonOpaque(input.type, length === undefined ? bytes : bytes.slice(0, length).padEnd(length, '\0'))
  }
  const parses = (type.flags & FieldFlag.parseToJson) !== 0
  return text => {
    const json = parses ? parseJson(text, context.host.checkpoint) : jsonString(text)
    context.host.allocate(json.size)
    return json
  }
}

/** Converts a non-string JSON value to a number. Anything but a number or a boolean is reported as truncated, and gives 0. */
function numberOf(context: Context, json: Json, typeName: string): Int {
  if (json.type === JsonType.int || json.type === JsonType.unsigned || json.type === JsonType.double) return json.number
  if (json.type === JsonType.literal && json.literal !== null) return Number(json.literal)
  context.truncated(1292, incorrectValue(typeName, formatJson(json, context.host.checkpoint)))
  return 0
}

function toInteger(context: Context, json: Json, unsigned: boolean): Int {
  if (json.type === JsonType.string) return wrapInt(stringToRoundedInt(context, json.bytes), unsigned)
  if (json.type === JsonType.double) return realToInt(context, Number(json.number), unsigned)
  const value = numberOf(context, json, 'INTEGER')
  if (unsigned ? value >= 0 || !context.hasFlag(StatementFlag.inInsert) : value <= int64Max)
    return wrapInt(value, unsigned)
  context.overflowed(1690, `constant ${value} overflows bigint`)
  return unsigned ? 0 : int64Max
}

function toDecimal(context: Context, json: Json): Decimal {
  if (json.type !== JsonType.string && json.type !== JsonType.double)
    return Decimal.fromInt(numberOf(context, json, 'DECIMAL'))
  const text = json.type === JsonType.string ? json.bytes : ''
  const { value, problem } = json.type === JsonType.string ? parseDecimal(text) : decimalFromReal(Number(json.number))
  reportDecimalProblem(context, problem, text)
  return value
}

const isTime = ({ type }: Json): boolean =>
  type === JsonType.date || type === JsonType.datetime || type === JsonType.timestamp

/** TiDB removes a second pair of quotes before it parses a time. */
const timeText = ({ bytes }: Json): Bytes =>
  bytes[0] === '"' && bytes.endsWith('"') && isValidJson(bytes) ? unquoteJson(bytes) : bytes

function toTime(call: Call): (json: Json) => Time | null {
  const { context } = call
  const type =
    call.type.type === MysqlType.date || call.type.type === MysqlType.timestamp ? call.type.type : MysqlType.datetime
  const typeName = type === MysqlType.date ? 'date' : type === MysqlType.timestamp ? 'timestamp' : 'datetime'
  const fsp = fspOf(call.type.decimals)
  const rules = dateRules(context)
  const fromDuration = durationToTime(call)
  return json => {
    if (json.type === JsonType.duration) return fromDuration(json.duration)
    const time = isTime(json)
      ? json.time(fsp).withType(type, fsp)
      : json.type === JsonType.string
        ? parseTime(timeText(json), type, fsp, rules)
        : { code: 1292, message: incorrectValue(typeName, formatJson(json, context.host.checkpoint)) }
    if (!(time instanceof Time)) return reject(context, time)
    return type === MysqlType.date ? time.toDate() : time
  }
}

function toDuration(call: Call): (json: Json) => Duration | null {
  const fsp = fspOf(call.type.decimals)
  const fromString = stringToDuration(call)
  return json => {
    if (isTime(json)) return clockOf(json.time(fsp))
    if (json.type === JsonType.duration) return new Duration(json.duration.nanos, fsp)
    if (json.type === JsonType.string) return fromString(timeText(json)) ?? new Duration(0, fsp)
    call.context.truncated(1292, incorrectValue('time', formatJson(json, call.context.host.checkpoint)))
    return null
  }
}

export const jsonCasts: Family = {
  CastIntAsJson: strict(['int'], 'json', ({ args: [{ type }] }) =>
    (type.flags & FieldFlag.isBoolean) !== 0
      ? value => jsonBoolean(value !== 0)
      : value => jsonInt(value, isUnsigned(type) || type.type === MysqlType.year),
  ),
  CastRealAsJson: strict(['real'], 'json', () => jsonDouble),
  CastDecimalAsJson: strict(['decimal'], 'json', () => value => jsonDouble(value.toNumber())),
  CastStringAsJson: strict(['string'], 'json', stringToJson),
  CastTimeAsJson: strict(['time'], 'json', () => jsonTime),
  CastDurationAsJson: strict(
    ['duration'],
    'json',
    () =>
      ({ nanos }) =>
        jsonDuration(new Duration(nanos, 6)),
  ),
  CastJsonAsJson: strict(['json'], 'json', () => json => json),

  CastJsonAsInt: strict(
    ['json'],
    'int',
    ({ context, type }) =>
      json =>
        toInteger(context, json, isUnsigned(type)),
  ),
  CastJsonAsReal: strict(
    ['json'],
    'real',
    ({ context }) =>
      json =>
        json.type === JsonType.string
          ? stringToReal(context, json.bytes, false)
          : Number(numberOf(context, json, 'FLOAT')),
  ),
  CastJsonAsDecimal: strict(
    ['json'],
    'decimal',
    ({ context, type }) =>
      json =>
        fitDecimal(context, toDecimal(context, json), type),
  ),
  CastJsonAsString: strict(
    ['json'],
    'string',
    ({ context, type }) =>
      json =>
        fitString(context, accounted(context, formatJson(json, context.host.checkpoint)), type, false),
  ),
  // A TIME takes today's date.
  CastJsonAsTime: volatile(strict(['json'], 'time', toTime)),
  CastJsonAsDuration: strict(['json'], 'duration', toDuration),
}
