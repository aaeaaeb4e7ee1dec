// Casts among integers, reals, decimals and strings. In a UNION, a negative value that is cast to an unsigned type becomes zero.
import { strict, vectorized, type Call, type Family } from '../../expr/signature.js'
import { newNumberVector, type Vector } from '../../expr/vector.js'
import {
  decimalToInt,
  realToDecimal,
  realToInt,
  stringToDecimal,
  stringToInt,
  stringToReal,
  trimSpace,
} from '../../types/convert.js'
import { Decimal } from '../../types/decimal.js'
import { MysqlType, isUnsigned } from '../../types/field-type.js'
import { fitDecimal, fitReal, fitString } from '../../types/fit.js'
import { formatReal } from '../../types/real.js'
import { wrapInt, type Bytes, type Int } from '../../types/values.js'

const clipsNegative = ({ inUnion, type }: Call): boolean => inUnion && isUnsigned(type)

function isNegativeText(input: Bytes): boolean {
  const text = trimSpace(input)
  return text.length > 1 && text[0] === '-'
}

/** Reinterprets a negative integer as unsigned if the result type is unsigned. In a UNION it becomes 0 instead. */
const reinterpreted = (call: Call, value: Int): Int =>
  value >= 0 || !isUnsigned(call.type) ? value : call.inUnion ? 0 : wrapInt(value, true)

const fromInt: Family = {
  CastIntAsInt: strict(['int'], 'int', call => {
    const unsigned = isUnsigned(call.type)
    return value => wrapInt(reinterpreted(call, value), unsigned)
  }),
  CastIntAsReal: vectorized(['int'], 'real', call => {
    const out = newNumberVector(call.context.batchRows)
    const keepsSign = !isUnsigned(call.type) || isUnsigned(call.args[0].type)
    return (batch, selection) => {
      const input = call.args[0].evaluate(batch, selection)
      if (keepsSign && input.values instanceof Float64Array) return input as Vector<number>
      for (let at = 0; at < selection.count; at++) {
        const row = selection.rows[at]!
        if ((out.nulls[row] = input.nulls[row]!) === 0)
          out.values[row] = Number(reinterpreted(call, input.values[row]!))
      }
      return out
    }
  }),
  CastIntAsDecimal: strict(
    ['int'],
    'decimal',
    call => value => fitDecimal(call.context, Decimal.fromInt(reinterpreted(call, value)), call.type),
  ),
  CastIntAsString: strict(
    ['int'],
    'string',
    ({ context, type, args }) =>
      value =>
        fitString(context, value === 0 && args[0].type.type === MysqlType.year ? '0000' : String(value), type),
  ),
}

const fromReal: Family = {
  CastRealAsInt: strict(
    ['real'],
    'int',
    call => value => (value < 0 && clipsNegative(call) ? 0 : realToInt(call.context, value, isUnsigned(call.type))),
  ),
  CastRealAsReal: strict(['real'], 'real', call => value => (value < 0 && clipsNegative(call) ? 0 : value)),
  CastRealAsDecimal: strict(
    ['real'],
    'decimal',
    ({ context, type, inUnion }) =>
      value =>
        fitDecimal(context, value < 0 && inUnion ? Decimal.zero : realToDecimal(context, value), type),
  ),
  CastRealAsString: strict(
    ['real'],
    'string',
    ({ context, type, args }) =>
      value =>
        fitString(context, formatReal(value, args[0].type.type === MysqlType.float ? 32 : 64), type),
  ),
}

const fromDecimal: Family = {
  CastDecimalAsInt: strict(
    ['decimal'],
    'int',
    call => value =>
      value.isNegative && clipsNegative(call) ? 0 : decimalToInt(call.context, value, isUnsigned(call.type)),
  ),
  CastDecimalAsReal: strict(
    ['decimal'],
    'real',
    call => value => (value.isNegative && clipsNegative(call) ? 0 : value.toNumber()),
  ),
  CastDecimalAsDecimal: strict(
    ['decimal'],
    'decimal',
    call => value =>
      fitDecimal(call.context, value.isNegative && clipsNegative(call) ? Decimal.zero : value, call.type),
  ),
  CastDecimalAsString: strict(
    ['decimal'],
    'string',
    ({ context, type }) =>
      value =>
        fitString(context, value.toString(), type),
  ),
}

const fromString: Family = {
  CastStringAsInt: strict(
    ['string'],
    'int',
    call => text =>
      clipsNegative(call) && isNegativeText(text) ? 0 : stringToInt(call.context, text, isUnsigned(call.type)),
  ),
  CastStringAsReal: strict(['string'], 'real', call => text => {
    const value = stringToReal(call.context, text)
    return fitReal(value < 0 && clipsNegative(call) ? 0 : value, call.type)
  }),
  CastStringAsDecimal: strict(
    ['string'],
    'decimal',
    call => text =>
      fitDecimal(
        call.context,
        clipsNegative(call) && isNegativeText(text) ? Decimal.zero : stringToDecimal(call.context, text),
        call.type,
      ),
  ),
  CastStringAsString: strict(
    ['string'],
    'string',
    ({ context, type }) =>
      text =>
        fitString(context, text, type),
  ),
}

export const casts: Family = { ...fromInt, ...fromReal, ...fromDecimal, ...fromString }
