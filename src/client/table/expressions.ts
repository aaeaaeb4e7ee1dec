/** The typed expressions that `where`, `select` and `aggregate` build. */
import { shareClasses } from '../copies.js'
import { InvalidArgumentError } from '../errors.js'
import { hasSurplus, limitArguments } from '../surplus-arguments.js'
import type { BuiltConditions } from './built-conditions.js'
import { prefixEnd } from './keys.js'
import {
  asDouble,
  callTerm,
  checkType,
  comparable,
  constantTerm,
  isNullTerm,
  literal,
  typedCall,
  unified,
  type Term,
} from './term.js'
import { describe, toCell, type ColumnType } from './values.js'

/** A value, or another expression of the same type. */
export type Operand<T> = NonNullable<T> | Expr<T | null>
/** As in SQL, a comparison with a null value is null, and `where` keeps only the rows for which a condition is true. */
export type Condition = Expr<boolean | null>
/** The expression of each column of a row. */
export type Fields<Row> = { readonly [Name in keyof Row]: Expr<Row[Name]> }

type Numeric = Expr<number | null> | Expr<bigint | null>
type Textual = Expr<string | null> | Expr<Uint8Array | null>
type NullIn<Other> = Other extends Expr<infer T> ? Extract<T, null> : never

const numeric: readonly ColumnType[] = ['integer', 'bigint', 'double']
const backslash = 0x5c

/** A function of all rows of a group, with a result of type T. */
export class Aggregate<T> {
  /** Carries the value type for the compiler; it has no value at run time. */
  declare readonly valueType?: T

  constructor(
    readonly name: 'count' | 'sum' | 'avg' | 'min' | 'max',
    readonly argument: Term,
  ) {}
}

/** The number of rows. */
export function count(): Aggregate<number>
export function count(...surplus: unknown[]): Aggregate<number> {
  if (hasSurplus(surplus, 0))
    throw new InvalidArgumentError('count takes no arguments: to count the values of a column, write row.price.count()')
  return new Aggregate('count', constantTerm('integer', 1))
}

/** A value of type T that the stores compute for each row. */
export class Expr<T> {
  /** Carries the value type for the compiler; it has no value at run time. */
  declare readonly valueType?: T

  readonly #built: BuiltConditions

  constructor(
    readonly term: Term,
    built: BuiltConditions,
  ) {
    this.#built = built
  }

  eq(other: Operand<T>): Condition {
    return this.#compare('EQ', 'eq', [other])
  }
  ne(other: Operand<T>): Condition {
    return this.#compare('NE', 'ne', [other])
  }
  lt(other: Operand<T>): Condition {
    return this.#compare('LT', 'lt', [other])
  }
  lte(other: Operand<T>): Condition {
    return this.#compare('LE', 'lte', [other])
  }
  gt(other: Operand<T>): Condition {
    return this.#compare('GT', 'gt', [other])
  }
  gte(other: Operand<T>): Condition {
    return this.#compare('GE', 'gte', [other])
  }
  /** True for values in the range, including both ends. */
  between(low: Operand<T>, high: Operand<T>): Condition {
    return this.gte(low).and(this.lte(high))
  }

  in(values: readonly NonNullable<T>[]): Condition {
    if (!Array.isArray(values)) throw new InvalidArgumentError(`in needs an array, not ${describe(values)}`)
    if (values.length > 0) return this.#compare('In', 'in', values)
    this.#built.markUsed(this.term)
    return this.#derived(constantTerm('boolean', 0))
  }

  isNull(): Expr<boolean> {
    return this.#derived(isNullTerm(this.term))
  }
  isNotNull(): Expr<boolean> {
    return this.isNull().not()
  }

  and(this: Condition, other: Condition): Condition {
    return this.#derived(logical('LogicalAnd', 'and', this, other))
  }
  or(this: Condition, other: Condition): Condition {
    return this.#derived(logical('LogicalOr', 'or', this, other))
  }
  not(this: Condition): Expr<T> {
    return this.#derived(logical('UnaryNotInt', 'not', this))
  }

  /** Unlike `like`, it can use an index. */
  startsWith(this: Textual, prefix: NonNullable<T>): Condition {
    const { term } = this
    const start = toCell(checkType(term, ['text', 'bytes'], 'startsWith').type, prefix, 'the prefix') as string
    const bound = (operator: string, cell: string): Condition =>
      this.#derived(typedCall(operator, 'boolean', [term, constantTerm(term.type, cell)]))
    return prefixEnd(start) === '' ? bound('GE', start) : bound('GE', start).and(bound('LT', prefixEnd(start)))
  }

  /** SQL's LIKE, case-sensitive: `%` matches any text and `_` one character. A backslash escapes them. */
  like(this: Expr<string | null>, pattern: string): Condition {
    const args = [
      checkType(this.term, ['text'], 'like'),
      literal(pattern, 'text', 'like'),
      constantTerm('integer', backslash),
    ]
    return this.#derived(callTerm('LikeSig', 'boolean', args))
  }

  plus<Other extends Operand<T>>(this: Numeric, other: Other): Expr<T | NullIn<Other>> {
    return this.#derived(computed('Plus', 'plus', this, other))
  }
  minus<Other extends Operand<T>>(this: Numeric, other: Other): Expr<T | NullIn<Other>> {
    return this.#derived(computed('Minus', 'minus', this, other))
  }
  times<Other extends Operand<T>>(this: Numeric, other: Other): Expr<T | NullIn<Other>> {
    return this.#derived(computed('Multiply', 'times', this, other))
  }

  /** Divides as doubles. A division by zero is null. */
  dividedBy(this: Numeric, other: Operand<T>): Expr<number | null> {
    const args = operandsOf(checkType(this.term, numeric, 'dividedBy'), [other], 'dividedBy')
    return this.#derived(typedCall('Divide', 'double', args.map(asDouble)))
  }

  /** The number of rows in which the value is not null. */
  count(): Aggregate<number> {
    return new Aggregate('count', this.term)
  }
  /** Aggregates skip null values, and are null if there is no other. Integers are summed exactly. */
  sum(this: Numeric): Aggregate<T | null> {
    return new Aggregate('sum', checkType(this.term, numeric, 'sum'))
  }
  avg(this: Numeric): Aggregate<number | null> {
    return new Aggregate('avg', checkType(this.term, numeric, 'avg'))
  }
  min(): Aggregate<T | null> {
    return new Aggregate('min', comparable(this.term, 'min'))
  }
  max(): Aggregate<T | null> {
    return new Aggregate('max', comparable(this.term, 'max'))
  }

  /** Refuses `row.id > 1`, `row.name + 'x'` and template strings, which would compute with the text "[object Object]". */
  [Symbol.toPrimitive](): never {
    throw new InvalidArgumentError(
      'a column or condition is not a plain value, because the stores compute it for each row: use its methods, such as ' +
        '.gt(), .eq() and .plus(), or compute with the rows that the query returns',
    )
  }

  #derived<Result>(term: Term): Expr<Result> {
    this.#built.add(term)
    return new Expr(term, this.#built)
  }

  #compare(operator: string, operation: string, others: readonly unknown[]): Condition {
    return this.#derived(
      typedCall(operator, 'boolean', operandsOf(comparable(this.term, operation), others, operation)),
    )
  }
}

/** @throws InvalidArgumentError */
export function termOf(given: unknown, operation: string): Term {
  if (given instanceof Expr) return given.term
  throw new InvalidArgumentError(`${operation} needs an expression such as row.price.gt(5), not ${describe(given)}`)
}

const operandsOf = (first: Term, others: readonly unknown[], operation: string): readonly Term[] =>
  unified(
    [
      first,
      ...Array.from(others, other => (other instanceof Expr ? other.term : literal(other, first.type, operation))),
    ],
    operation,
  )

const logical = (operator: string, operation: string, ...args: unknown[]): Term =>
  callTerm(
    operator,
    'boolean',
    args.map(arg => checkType(termOf(arg, operation), ['boolean'], operation)),
  )

function computed(operator: string, operation: string, { term }: Numeric, other: unknown): Term {
  const args = operandsOf(checkType(term, numeric, operation), [other], operation)
  return typedCall(operator, args[0]!.type, args)
}

limitArguments(Expr, 'throws', {
  eq: [1, 'for several values, write in([a, b])'],
  ne: [1, 'for several values, write in([a, b]).not()'],
  lt: 1,
  lte: 1,
  gt: 1,
  gte: 1,
  between: 2,
  in: [1, 'write in([a, b])'],
  isNull: 0,
  isNotNull: 0,
  and: [1, 'write a.and(b).and(c)'],
  or: [1, 'write a.or(b).or(c)'],
  not: [0, 'write a.and(b.not())'],
  startsWith: 1,
  like: 1,
  plus: 1,
  minus: 1,
  times: 1,
  dividedBy: 1,
  count: 0,
  sum: 0,
  avg: 0,
  min: 0,
  max: 0,
})
shareClasses({ Aggregate })
