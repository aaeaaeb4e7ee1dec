import { repeating, vectorized, type Call, type Evaluate, type Family, type Signature } from '../../expr/signature.js'
import { newNumberVector, type Selection, type Vector } from '../../expr/vector.js'
import type { Kind } from '../../types/field-type.js'
import { comparatorOf, hashKeyOf, type Comparator } from '../../types/order.js'
import { perKind } from './kinds.js'

// An operator is the set of outcomes for which it is true.
const less = 1
const equal = 2
const greater = 4

/** Compares a batch in `Float64Array`s, without branching on the data. Results for NULL rows are ignored. */
function compareNumbers(
  left: Vector<number>,
  right: Vector<number>,
  outcomes: number,
  selection: Selection,
  out: Vector<number>,
): void {
  const { rows, count } = selection
  const { values: leftValues, nulls: leftNulls } = left
  const { values: rightValues, nulls: rightNulls } = right
  const { values, nulls } = out
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const a = leftValues[row]!
    const b = rightValues[row]!
    values[row] = (outcomes >> (+(a >= b) + +(a > b))) & 1
    nulls[row] = leftNulls[row]! | rightNulls[row]!
  }
}

function compareValues(
  left: Vector<unknown>,
  right: Vector<unknown>,
  outcomes: number,
  selection: Selection,
  out: Vector<number>,
  compare: Comparator<unknown>,
): void {
  const { rows, count } = selection
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    if ((out.nulls[row] = left.nulls[row]! | right.nulls[row]!) === 1) continue
    const order = compare(left.values[row], right.values[row])
    out.values[row] = (outcomes >> (+(order >= 0) + +(order > 0))) & 1
  }
}

/** Strings compare in the collation of the call, which TiDB derives from both operands. */
function comparison(kind: Kind, outcomes: number, nullSafe = false): Signature {
  return vectorized([kind, kind], 'int', ({ context, type, args: [first, second] }) => {
    const compare = comparatorOf(type, kind)
    const out = newNumberVector(context.batchRows)
    return (batch, selection) => {
      const left = first.evaluate(batch, selection)
      const right = second.evaluate(batch, selection)
      if (left.values instanceof Float64Array && right.values instanceof Float64Array) {
        compareNumbers(left as Vector<number>, right as Vector<number>, outcomes, selection, out)
      } else {
        compareValues(left, right, outcomes, selection, out, compare)
      }
      for (let at = 0; nullSafe && at < selection.count; at++) {
        const row = selection.rows[at]!
        if (out.nulls[row] === 1) out.values[row] = left.nulls[row]! & right.nulls[row]!
        out.nulls[row] = 0
      }
      return out
    }
  })
}

/** Constants go in a hash set, and other items are compared one by one. Without a match, a NULL item makes the result NULL. */
function bindIn(kind: Kind, { context, type, args: [subject, ...items] }: Call): Evaluate<number> {
  const compare = comparatorOf(type, kind)
  const keyOf = hashKeyOf(type, kind)
  // JSON's equality of an integer and a double has a tolerance, which no hash key can express.
  const compared = items.filter(item => item.constant === undefined || kind === 'json')
  const constants =
    kind === 'json' ? [] : items.flatMap(item => (item.constant === undefined ? [] : [item.constant.value]))
  const keys = new Set(constants.filter(value => value !== null).map(keyOf))
  const hasNull = constants.includes(null) ? 1 : 0
  const out = newNumberVector(context.batchRows)
  return (batch, selection) => {
    const { rows, count } = selection
    const input = subject!.evaluate(batch, selection)
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      const found = input.nulls[row] === 0 && keys.has(keyOf(input.values[row]))
      out.values[row] = +found
      out.nulls[row] = found ? 0 : input.nulls[row]! | hasNull
    }
    for (const item of compared) {
      const candidates = item.evaluate(batch, selection)
      for (let at = 0; at < count; at++) {
        const row = rows[at]!
        if (input.nulls[row] === 1 || out.values[row] === 1) continue
        if (candidates.nulls[row] === 1) {
          out.nulls[row] = 1
        } else if (compare(input.values[row], candidates.values[row]) === 0) {
          out.values[row] = 1
          out.nulls[row] = 0
        }
      }
    }
    return out
  }
}

export const comparisons: Family = {
  ...perKind('LT*', kind => comparison(kind, less)),
  ...perKind('LE*', kind => comparison(kind, less | equal)),
  ...perKind('GT*', kind => comparison(kind, greater)),
  ...perKind('GE*', kind => comparison(kind, greater | equal)),
  ...perKind('EQ*', kind => comparison(kind, equal)),
  ...perKind('NE*', kind => comparison(kind, less | greater)),
  ...perKind('NullEQ*', kind => comparison(kind, equal, true)),
  ...perKind('In*', kind => ({ result: 'int', kindsFor: repeating([kind], [kind]), bind: call => bindIn(kind, call) })),
}
