import { expressionDepthMax } from '../expr/compile.js'
import type { Expression } from '../plan/expression.js'
import type { Aggregate } from '../plan/plan.js'
import { fspOf } from '../types/calendar.js'
import { decodeDecimal } from '../types/decimal-codec.js'
import { Duration, durationNanosMax } from '../types/duration.js'
import { DecodeError, PlanError } from '../types/errors.js'
import { MysqlType, isHybrid, isUnsigned, kindOf, type FieldType, type Kind } from '../types/field-type.js'
import { decodeJson } from '../types/json-codec.js'
import type { TimeZone } from '../types/time-zone.js'
import { Time } from '../types/time.js'
import { arrayOf, toInt, wrapInt, type Bytes, type Int, type Value } from '../types/values.js'
import { decodeFieldType } from './column-types.js'
import { MessageReader } from './message-reader.js'
import { signatureNames } from './signature-names.js'
import { enumOf, skipField } from './unread-fields.js'

export const ExprType = {
  null: 0,
  int64: 1,
  uint64: 2,
  float32: 3,
  float64: 4,
  string: 5,
  bytes: 6,
  bit: 101,
  decimal: 102,
  duration: 103,
  enum: 104,
  set: 106,
  time: 107,
  json: 108,
  vector: 121,
  column: 201,
  call: 10_000,
} as const

export const aggregateNames: ReadonlyMap<number, Aggregate['name']> = new Map([
  [3001, 'count'],
  [3002, 'sum'],
  [3003, 'avg'],
  [3004, 'min'],
  [3005, 'max'],
  [3006, 'first'],
  [3008, 'bitAnd'],
  [3009, 'bitOr'],
  [3010, 'bitXor'],
  [3021, 'sumInt'],
])

/** A `tipb.Expr` whose children are decoded. */
interface Node {
  exprType: number
  value: Bytes
  args: Expression[]
  signature: number
  type: FieldType
  isDistinct: boolean
  mode: number
}

const AggregateMode = { complete: 0, final: 1, partial1: 2, partial2: 3 } as const

function decodeNode(message: MessageReader, zone: TimeZone, depth: number): Node {
  if (depth > expressionDepthMax)
    throw new PlanError(`an expression is nested more than ${expressionDepthMax} levels deep`)
  const args: Expression[] = []
  let exprType = 0
  let value = ''
  let signature = 0
  let isDistinct = false
  let mode = 0
  let type: FieldType | undefined
  while (message.next()) {
    switch (message.field) {
      case 1:
        exprType = message.int32()
        break
      case 2:
        value = message.bytes()
        break
      case 3:
        args.push(decodeExpression(message.message(), zone, depth + 1))
        break
      case 4:
        signature = message.int32()
        break
      case 5:
        type = message.shared(decodeFieldType)
        break
      case 7:
        isDistinct = message.bool()
        break
      case 9:
        mode = enumOf(message, 'AggFunctionMode', AggregateMode.partial2)
        break
      default:
        skipField(message, 'Expr')
    }
  }
  if (type === undefined) throw new PlanError(`an expression of type ${exprType} has no field type`)
  return { exprType, value, args, signature, type, isDistinct, mode }
}

/** @param zone  the session's, because a TIMESTAMP constant arrives in UTC @throws PlanError */
export function decodeExpression(message: MessageReader, zone: TimeZone, depth = 1): Expression {
  const { exprType, value, args, signature: signatureNumber, type } = decodeNode(message, zone, depth)
  if (exprType === ExprType.call) {
    const signature = signatureNames.get(signatureNumber)
    if (signature === undefined)
      throw new PlanError(`the function with signature number ${signatureNumber} is not supported`)
    return { node: 'call', type, signature, args, inUnion: value !== '' && decodeInUnion(value) }
  }
  if (exprType === ExprType.column) return { node: 'column', type, offset: Number(signedOf(value)) }
  try {
    const [kind, constant] = decodeConstant(exprType, value, type, zone)
    return { node: 'constant', type, kind, value: constant }
  } catch (error) {
    throw error instanceof DecodeError
      ? new PlanError(`a constant of type ${exprType} is malformed: ${error.message}`)
      : error
  }
}

/** @throws PlanError */
export function decodeAggregate(message: MessageReader, zone: TimeZone): Aggregate {
  const { exprType, args, type, isDistinct, mode } = decodeNode(message, zone, 1)
  const name = aggregateNames.get(exprType)
  if (name === undefined) throw new PlanError(`the aggregate function of type ${exprType} is not supported`)
  if (args.length !== 1) throw new PlanError(`the aggregate function ${name} takes 1 argument, not ${args.length}`)
  if (isDistinct && ['count', 'sum', 'sumInt', 'avg', 'bitXor'].includes(name)) {
    throw new PlanError(`${name} with DISTINCT is not supported`)
  }
  // Only COUNT and AVG depend on the mode. The other aggregates merge partial results in the same way as rows.
  if ((name === 'count' || name === 'avg') && (mode === AggregateMode.final || mode === AggregateMode.partial2)) {
    throw new PlanError(`${name} over partial results (aggFuncMode ${mode}) is not supported`)
  }
  return { name, argument: args[0]!, type }
}

/** Decodes a `tipb.InUnionMetadata`. */
function decodeInUnion(metadata: Bytes): boolean {
  const message = MessageReader.of(arrayOf(metadata))
  return message.next() && message.field === 1 && message.bool()
}

function decodeConstant(exprType: number, bytes: Bytes, type: FieldType, zone: TimeZone): [Kind, Value | null] {
  switch (exprType) {
    case ExprType.null:
      return [kindOf(type), null]
    case ExprType.int64:
      return ['int', wrapInt(signedOf(bytes), isUnsigned(type) || isHybrid(type))]
    case ExprType.uint64:
      return ['int', wrapInt(unsignedOf(bytes), isUnsigned(type) || isHybrid(type))]
    case ExprType.enum:
    case ExprType.set:
      return ['int', unsignedOf(bytes)]
    case ExprType.bit:
      return ['int', unsignedOf(bytes.padStart(8, '\0'))]
    case ExprType.float32:
    case ExprType.float64:
      return ['real', realOf(bytes)]
    case ExprType.string:
    case ExprType.bytes:
      return type.type === MysqlType.bit && bytes.length <= 8
        ? ['int', unsignedOf(bytes.padStart(8, '\0'))]
        : ['string', bytes]
    case ExprType.decimal:
      return ['decimal', decodeDecimal(arrayOf(bytes))]
    case ExprType.duration: {
      const nanos = Number(signedOf(bytes))
      if (Math.abs(nanos) >= durationNanosMax + 1e9) throw new DecodeError(`${nanos} ns is outside the range of TIME`)
      return ['duration', new Duration(nanos, fspOf(type.decimals))]
    }
    case ExprType.time: {
      const time = Time.fromPacked(
        unsignedOf(bytes),
        kindOf(type) === 'time' ? type.type : MysqlType.datetime,
        type.decimals,
      )
      return ['time', type.type === MysqlType.timestamp ? zone.fromUtc(time) : time]
    }
    case ExprType.json:
      return ['json', decodeJson(bytes)]
    case ExprType.vector:
      return ['vector', floatsOf(arrayOf(bytes))]
    default:
      throw new PlanError(`an expression of type ${exprType} is not supported here`)
  }
}

function eightBytes(bytes: Bytes): Buffer {
  if (bytes.length !== 8) throw new PlanError(`a number in an expression has ${bytes.length} bytes instead of 8`)
  return arrayOf(bytes)
}

const unsignedOf = (bytes: Bytes): Int => toInt(eightBytes(bytes).readBigUInt64BE())
const signedOf = (bytes: Bytes): Int => toInt(eightBytes(bytes).readBigUInt64BE() - (1n << 63n))

function realOf(bytes: Bytes): number {
  const bits = eightBytes(bytes)
  if (bits[0]! >= 0x80) bits[0]! ^= 0x80
  else for (let at = 0; at < 8; at++) bits[at]! ^= 0xff
  const value = bits.readDoubleBE()
  if (!Number.isFinite(value)) throw new DecodeError(`${value} is not a finite number`)
  return value
}

function floatsOf(bytes: Buffer): Float32Array {
  if (bytes.length < 4 || bytes.length !== 4 + 4 * bytes.readUInt32LE())
    throw new DecodeError('a vector has the wrong length')
  return Float32Array.from({ length: bytes.readUInt32LE() }, (_, at) => bytes.readFloatLE(4 + 4 * at))
}
