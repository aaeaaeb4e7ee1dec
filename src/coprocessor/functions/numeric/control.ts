// IF, CASE, IFNULL and COALESCE. An operand is evaluated only for the rows that reach it, so a branch not taken neither fails nor warns.
import {
  repeating,
  vectorized,
  type Call,
  type Evaluate,
  type Family,
  type Operand,
  type Signature,
} from '../../expr/signature.js'
import { newNumberVector, newSelection, newVector, type Selection, type Vector } from '../../expr/vector.js'
import { fspOf } from '../../types/calendar.js'
import { Duration } from '../../types/duration.js'
import { isUnsigned, type FieldType, type Kind } from '../../types/field-type.js'
import type { Time } from '../../types/time.js'
import { wrapInt, type Int } from '../../types/values.js'
import { perKind } from './kinds.js'

/** Gives the value of a branch the properties of the result type. */
type Adapt = (value: unknown) => unknown

function adapter(kind: Kind, type: FieldType, setsFsp: boolean): Adapt | undefined {
  const unsigned = isUnsigned(type)
  if (kind === 'int') return value => wrapInt(value as Int, unsigned)
  if (kind === 'time' && setsFsp) return value => (value as Time).withType((value as Time).type, fspOf(type.decimals))
  if (kind === 'duration' && setsFsp) return value => new Duration((value as Duration).nanos, fspOf(type.decimals))
  return undefined
}

function copy(
  input: Vector<unknown>,
  { rows, count }: Selection,
  out: Vector<unknown>,
  adapt: Adapt | undefined,
): void {
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    if ((out.nulls[row] = input.nulls[row]!) === 0)
      out.values[row] = adapt === undefined ? input.values[row] : adapt(input.values[row])
  }
}

/** Divides rows by a condition. `others` may be the selection itself. */
function split(truth: Vector<unknown>, { rows, count }: Selection, taken: Selection, others: Selection): void {
  taken.count = others.count = 0
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const side = truth.nulls[row] === 0 && truth.values[row] !== 0 ? taken : others
    side.rows[side.count++] = row
  }
}

const newResult = (kind: Kind, rows: number): Vector<unknown> =>
  kind === 'real' ? newNumberVector(rows) : newVector(rows)

/** The operands are pairs of a condition and a value, and then an optional ELSE. */
function bindCase(kind: Kind, { context: { batchRows }, type, args }: Call): Evaluate<never> {
  const adapt = adapter(kind, type, false)
  const otherwise: Operand | undefined = args.length % 2 === 1 ? args.at(-1) : undefined
  const out = newResult(kind, batchRows)
  const taken = newSelection(batchRows)
  const others = newSelection(batchRows)
  return (batch, selection) => {
    let open = selection
    for (let arg = 0; arg + 1 < args.length && open.count > 0; arg += 2) {
      split(args[arg]!.evaluate(batch, open), open, taken, others)
      open = others
      if (taken.count > 0) copy(args[arg + 1]!.evaluate(batch, taken), taken, out, adapt)
    }
    if (otherwise === undefined) for (let at = 0; at < open.count; at++) out.nulls[open.rows[at]!] = 1
    else if (open.count > 0) copy(otherwise.evaluate(batch, open), open, out, adapt)
    return out as Vector<never>
  }
}

function bindFirstNonNull(
  kind: Kind,
  { context: { batchRows }, args }: Call,
  adapt: Adapt | undefined,
): Evaluate<never> {
  const out = newResult(kind, batchRows)
  const nullRows = newSelection(batchRows)
  return (batch, selection) => {
    let open = selection
    for (let arg = 0; arg < args.length && open.count > 0; arg++) {
      const { rows, count } = open
      copy(args[arg]!.evaluate(batch, open), open, out, adapt)
      open = nullRows
      open.count = 0
      for (let at = 0; at < count; at++) if (out.nulls[rows[at]!] === 1) open.rows[open.count++] = rows[at]!
    }
    return out as Vector<never>
  }
}

const caseWhen = (kind: Kind): Signature => ({
  result: kind,
  kindsFor: count => Array.from({ length: count }, (_, at) => (at % 2 === 0 && at + 1 < count ? 'int' : kind)),
  bind: call => bindCase(kind, call),
})

const coalesce = (kind: Kind): Signature => ({
  result: kind,
  kindsFor: repeating([], [kind]),
  bind: call => bindFirstNonNull(kind, call, adapter(kind, call.type, true)),
})

export const control: Family = {
  ...perKind('If*', kind => vectorized(['int', kind, kind], kind, call => bindCase(kind, call))),
  ...perKind('CaseWhen*', caseWhen),
  ...perKind('IfNull*', kind =>
    vectorized([kind, kind], kind, call => bindFirstNonNull(kind, call, adapter(kind, call.type, false))),
  ),
  ...perKind('Coalesce*', coalesce),
}
