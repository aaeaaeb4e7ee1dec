import { strict, vectorized, type Family, type Signature } from '../../expr/signature.js'
import { newNumberVector, newSelection, type Selection, type Vector } from '../../expr/vector.js'
import type { Kind } from '../../types/field-type.js'
import { truthOf } from '../../types/truth.js'
import type { Int } from '../../types/values.js'
import { allKinds, perKind } from './kinds.js'

/** Evaluates the first operand of AND or OR, and collects the rows whose result still depends on the second. */
function takeFirst(
  input: Vector<Int>,
  decisive: number,
  { rows, count }: Selection,
  out: Vector<number>,
  undecided: Selection,
): void {
  const kept = undecided.rows
  let keptCount = 0
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const truth = +(input.values[row] !== 0)
    out.values[row] = truth
    kept[keptCount] = row
    keptCount += (truth ^ decisive) | (out.nulls[row] = input.nulls[row]!)
  }
  undecided.count = keptCount
}

function takeSecond(input: Vector<Int>, decisive: number, { rows, count }: Selection, out: Vector<number>): void {
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const truth = +(input.values[row] !== 0)
    out.values[row] = truth
    out.nulls[row] = input.nulls[row]! | (out.nulls[row]! & (truth ^ decisive))
  }
}

/** AND is decided by a 0, and OR by a 1. The second operand is evaluated only for rows that the first leaves open. */
const shortCircuit = (decisive: 0 | 1): Signature =>
  vectorized(['int', 'int'], 'int', ({ context, args: [first, second] }) => {
    const out = newNumberVector(context.batchRows)
    const undecided = newSelection(context.batchRows)
    return (batch, selection) => {
      takeFirst(first.evaluate(batch, selection), decisive, selection, out, undecided)
      if (undecided.count > 0) takeSecond(second.evaluate(batch, undecided), decisive, undecided, out)
      return out
    }
  })

/** Whether the truth of a value is `expected`. A NULL gives NULL if `keepsNull`, and otherwise 0. */
const truthTest = (kind: Kind, expected: boolean, keepsNull: boolean): Signature =>
  vectorized([kind], 'int', ({ context, args }) => {
    const isTrue = truthOf(context, kind)
    const out = newNumberVector(context.batchRows)
    return (batch, selection) => {
      const { values, nulls } = args[0].evaluate(batch, selection)
      for (let at = 0; at < selection.count; at++) {
        const row = selection.rows[at]!
        out.values[row] = +(nulls[row] === 0 && isTrue(values[row]) === expected)
        if (keepsNull) out.nulls[row] = nulls[row]!
      }
      return out
    }
  })

const isNull = (kind: Kind): Signature =>
  vectorized([kind], 'int', ({ context, args }) => {
    const out = newNumberVector(context.batchRows)
    return (batch, selection) => {
      const { nulls } = args[0].evaluate(batch, selection)
      for (let at = 0; at < selection.count; at++) out.values[selection.rows[at]!] = nulls[selection.rows[at]!]!
      return out
    }
  })

const testedKinds: readonly Kind[] = ['int', 'real', 'decimal', 'vector']

export const logic: Family = {
  LogicalAnd: shortCircuit(0),
  LogicalOr: shortCircuit(1),
  LogicalXor: strict(['int', 'int'], 'int', () => (left, right) => +((left !== 0) !== (right !== 0))),
  ...perKind('UnaryNot*', kind => truthTest(kind, false, true), ['int', 'real', 'decimal']),
  UnaryNotJSON: truthTest('json', false, true),
  ...perKind('*IsTrue', kind => truthTest(kind, true, false), testedKinds),
  ...perKind('*IsFalse', kind => truthTest(kind, false, false), testedKinds),
  ...perKind('*IsTrueWithNull', kind => truthTest(kind, true, true), testedKinds),
  ...perKind('*IsFalseWithNull', kind => truthTest(kind, false, true), testedKinds),
  ...perKind('*IsNull', isNull, allKinds),
}
