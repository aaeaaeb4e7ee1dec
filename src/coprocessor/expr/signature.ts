import type { Context } from '../types/context.js'
import type { FieldType, Kind } from '../types/field-type.js'
import type { Values } from '../types/values.js'
import { newVector, setValue, valueAt, type Batch, type Selection, type Vector } from './vector.js'

/** Evaluates the selected rows, and no others: the rest must neither fail nor warn. The result is valid until the next call. */
export type Evaluate<T> = (batch: Batch, selection: Selection) => Vector<T>

/** A compiled expression. */
export interface Operand<T = unknown> {
  readonly type: FieldType
  readonly kind: Kind
  readonly evaluate: Evaluate<T>
  /** Present if the expression is a column of the input, unchanged. */
  readonly offset?: number | undefined
  /** Present if the expression is a literal. */
  readonly constant?: { readonly value: T | null } | undefined
}

type ValuesOf<Kinds extends readonly Kind[]> = { -readonly [At in keyof Kinds]: Values[Kinds[At]] }
type NullableOf<Kinds extends readonly Kind[]> = { -readonly [At in keyof Kinds]: Values[Kinds[At]] | null }
type OperandsOf<Kinds extends readonly Kind[]> = { readonly [At in keyof Kinds]: Operand<Values[Kinds[At]]> }

/** One use of a function in a plan. The arguments have been checked against the signature. */
export interface Call<Args extends readonly Operand[] = readonly Operand[]> {
  readonly context: Context
  /** The type of the result. */
  readonly type: FieldType
  readonly args: Args
  readonly inUnion: boolean
}

/** A function for fixed kinds of arguments. */
export interface Signature {
  readonly result: Kind
  /** @returns the kind of each argument of a call, `any` for an argument of any kind, or undefined if the count is wrong */
  readonly kindsFor: (count: number) => readonly (Kind | 'any')[] | undefined
  /** Runs once per plan, so it is the place to prepare a constant argument. @throws PlanError */
  readonly bind: (call: Call) => Evaluate<unknown>
  /** The result depends on the clock or on randomness, so it must not be cached. */
  readonly isVolatile?: boolean
  /** A restriction, for the coverage table. */
  readonly note?: string
}

/** The signatures of one file, by name. */
export type Family = Readonly<Record<string, Signature>>

/** A function that works on whole vectors: for speed, or because it evaluates an argument only for some rows. */
export function vectorized<const Kinds extends readonly Kind[], Result extends Kind>(
  kinds: Kinds,
  result: Result,
  bind: (call: Call<OperandsOf<Kinds>>) => Evaluate<Values[Result]>,
): Signature {
  return { result, kindsFor: count => (count === kinds.length ? kinds : undefined), bind: bind as Signature['bind'] }
}

/** A function of one row, which is NULL if any argument is NULL. */
export function strict<const Kinds extends readonly Kind[], Result extends Kind>(
  kinds: Kinds,
  result: Result,
  bind: (call: Call<OperandsOf<Kinds>>) => (...values: ValuesOf<Kinds>) => Values[Result] | null,
): Signature {
  return vectorized(kinds, result, call => strictRows(call, bind(call) as RowFunction<Values[Result]>))
}

/** A function of one row, which also receives NULL arguments. */
export function nullable<const Kinds extends readonly Kind[], Result extends Kind>(
  kinds: Kinds,
  result: Result,
  bind: (call: Call<OperandsOf<Kinds>>) => (...values: NullableOf<Kinds>) => Values[Result] | null,
): Signature {
  return vectorized(kinds, result, call => {
    const compute = bind(call) as RowFunction<Values[Result]>
    return eachRow(call, values => compute(...values))
  })
}

/** A function of one row with a variable number of arguments, which receives NULL arguments too. It must not keep the array. */
export function variadic<Result extends Kind>(
  kindsFor: Signature['kindsFor'],
  result: Result,
  bind: (call: Call) => (values: readonly unknown[]) => Values[Result] | null,
): Signature {
  return { result, kindsFor, bind: call => eachRow(call, bind(call)) }
}

/** Arguments of the `leading` kinds, followed by at least `timesMin` repetitions of `group`. */
export const repeating =
  (leading: readonly (Kind | 'any')[], group: readonly (Kind | 'any')[], timesMin = 1): Signature['kindsFor'] =>
  count => {
    const times = (count - leading.length) / group.length
    return Number.isInteger(times) && times >= timesMin
      ? [...leading, ...Array.from({ length: times }, () => group).flat()]
      : undefined
  }

/** Arguments of these kinds, of which all after the first `countMin` may be left out. */
export const optional =
  (kinds: readonly Kind[], countMin: number): Signature['kindsFor'] =>
  count =>
    count >= countMin && count <= kinds.length ? kinds.slice(0, count) : undefined

type RowFunction<T> = (...values: unknown[]) => T | null

function eachRow<T>({ context, args }: Call, compute: (values: unknown[]) => T | null): Evaluate<T> {
  const out = newVector<T>(context.batchRows)
  const values = new Array<unknown>(args.length)
  return (batch, selection) => {
    const inputs = args.map(arg => arg.evaluate(batch, selection))
    for (let at = 0; at < selection.count; at++) {
      const row = selection.rows[at]!
      for (let arg = 0; arg < inputs.length; arg++) values[arg] = valueAt(inputs[arg]!, row)
      setValue(out, row, compute(values))
    }
    return out
  }
}

function strictRows<T>(call: Call, compute: RowFunction<T>): Evaluate<T> {
  const { context, args } = call
  if (args.length === 0 || args.length > 2)
    return eachRow(call, values => (values.includes(null) ? null : compute(...values)))
  const out = newVector<T>(context.batchRows)
  const [first, second] = args as [Operand, Operand | undefined]
  return (batch, selection) => {
    const left = first.evaluate(batch, selection)
    const right = second?.evaluate(batch, selection) ?? left
    const { rows, count } = selection
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      setValue(
        out,
        row,
        (left.nulls[row]! | right.nulls[row]!) === 1 ? null : compute(left.values[row], right.values[row]),
      )
    }
    return out
  }
}
