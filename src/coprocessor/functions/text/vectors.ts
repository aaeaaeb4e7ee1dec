// Functions of VECTOR values. Distances are summed in single precision, as in TiDB.
import { strict, type Family, type Signature } from '../../expr/signature.js'
import { SqlError } from '../../types/errors.js'
import { fitString } from '../../types/fit.js'
import { formatReal } from '../../types/real.js'
import type { Bytes } from '../../types/values.js'
import { accounted } from './result-size.js'

const { fround } = Math

function sum(left: Float32Array, right: Float32Array, term: (left: number, right: number) => number): number {
  let total = 0
  for (let at = 0; at < left.length; at++) total = fround(total + fround(term(left[at]!, right[at]!)))
  return total
}

const dot = (left: Float32Array, right: Float32Array): number => sum(left, right, (one, other) => one * other)
const orNull = (value: number): number | null => (Number.isNaN(value) ? null : value)

const distance = (measure: (left: Float32Array, right: Float32Array) => number): Signature =>
  strict(['vector', 'vector'], 'real', () => (left, right) => {
    if (left.length !== right.length)
      throw new SqlError(1105, `vectors have different dimensions: ${left.length} and ${right.length}`)
    return orNull(measure(left, right))
  })

const formatVector = (vector: Float32Array): Bytes =>
  `[${Array.from(vector, value => formatReal(value, 32)).join(',')}]`

export const vectors: Family = {
  VecDimsSig: strict(['vector'], 'int', () => vector => vector.length),
  VecL1DistanceSig: distance((left, right) => sum(left, right, (one, other) => Math.abs(one - other))),
  VecL2DistanceSig: distance((left, right) => Math.sqrt(sum(left, right, (one, other) => fround(one - other) ** 2))),
  VecNegativeInnerProductSig: distance((left, right) => -dot(left, right)),
  VecCosineDistanceSig: distance(
    (left, right) => 1 - Math.max(-1, Math.min(1, dot(left, right) / Math.sqrt(dot(left, left) * dot(right, right)))),
  ),
  VecL2NormSig: strict(
    ['vector'],
    'real',
    () => vector => orNull(Math.sqrt(vector.reduce((total, value) => total + value * value, 0))),
  ),
  VecAsTextSig: strict(
    ['vector'],
    'string',
    ({ context }) =>
      vector =>
        accounted(context, formatVector(vector)),
  ),
  CastVectorFloat32AsString: strict(
    ['vector'],
    'string',
    ({ context, type }) =>
      vector =>
        fitString(context, accounted(context, formatVector(vector)), type, false),
  ),
  CastVectorFloat32AsVectorFloat32: strict(['vector'], 'vector', ({ type }) => vector => {
    if (type.length < 0 || vector.length === type.length) return vector
    throw new SqlError(1105, `vector has ${vector.length} dimensions, does not fit VECTOR(${type.length})`)
  }),
}
