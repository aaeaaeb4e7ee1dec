/** The untyped form of expressions. Calls name the stores' functions. */
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import { tableLimits, type Column } from './schema.js'
import { isString, toCell, type Cell, type ColumnType } from './values.js'

interface Typed {
  readonly type: ColumnType
  readonly size: number
  readonly depth: number
}
export type Term = Typed &
  (
    | { readonly kind: 'column'; readonly column: Column }
    | { readonly kind: 'constant'; readonly cell: Cell }
    /** `operator` is the function's name without its type, such as `EQ`. */
    | { readonly kind: 'call'; readonly operator: string; readonly signature: string; readonly args: readonly Term[] }
  )

export const columnTerm = (column: Column): Term => ({ kind: 'column', type: column.type, column, size: 1, depth: 1 })
export const constantTerm = (type: ColumnType, cell: Cell): Term => ({
  kind: 'constant',
  type,
  cell,
  size: 1,
  depth: 1,
})

/** @throws LimitExceededError */
export function callTerm(operator: string, type: ColumnType, args: readonly Term[], signature = operator): Term {
  const { expressionSizeMax, expressionDepthMax } = tableLimits
  const size = args.reduce((sum, arg) => sum + arg.size, 1)
  const depth = 1 + args.reduce((deepest, arg) => Math.max(deepest, arg.depth), 0)
  if (size > expressionSizeMax) throw new LimitExceededError('expressionSizeMax', size, expressionSizeMax)
  if (depth > expressionDepthMax) throw new LimitExceededError('expressionDepthMax', depth, expressionDepthMax)
  return { kind: 'call', type, operator, signature, args, size, depth }
}

const kindName = (type: ColumnType): string => (type === 'double' ? 'Real' : isString(type) ? 'String' : 'Int')

/** A call of the variant of `operator` for the type of the first argument. */
export const typedCall = (operator: string, type: ColumnType, args: readonly Term[]): Term =>
  callTerm(operator, type, args, operator + kindName(args[0]!.type))

export const both = (left: Term, right: Term): Term => callTerm('LogicalAnd', 'boolean', [left, right])
export const either = (left: Term, right: Term): Term => callTerm('LogicalOr', 'boolean', [left, right])
export const isNullTerm = (term: Term): Term => callTerm('IsNull', 'boolean', [term], `${kindName(term.type)}IsNull`)
export const isNotNullTerm = (term: Term): Term => callTerm('UnaryNotInt', 'boolean', [isNullTerm(term)])

export function asDouble(term: Term): Term {
  if (term.type === 'double') return term
  return term.kind === 'constant'
    ? constantTerm('double', Number(term.cell))
    : callTerm('CastIntAsReal', 'double', [term])
}

/** A program's value as an operand next to a term of this type. Any number may stand next to an integer. */
export function literal(value: unknown, beside: ColumnType, operation: string): Term {
  if (value === null)
    throw new InvalidArgumentError(`${operation} with null is never true: use isNull() or isNotNull()`)
  const type = beside === 'integer' && typeof value === 'number' && !Number.isSafeInteger(value) ? 'double' : beside
  return constantTerm(type, toCell(type, value, `the operand of ${operation}`))
}

/** Brings operands to one type. @throws InvalidArgumentError */
export function unified(terms: readonly Term[], operation: string): readonly Term[] {
  const types = [...new Set(terms.map(({ type }) => type))]
  if (types.length === 1) return terms
  if (types.every(type => type === 'integer' || type === 'double')) return terms.map(asDouble)
  throw new InvalidArgumentError(`${operation} cannot combine the types ${types.join(' and ')}`)
}

export function checkType(term: Term, types: readonly ColumnType[], operation: string): Term {
  if (types.includes(term.type)) return term
  throw new InvalidArgumentError(`${operation} needs an expression of type ${types.join(' or ')}, not ${term.type}`)
}

/** Equal JSON values can have different texts, so the stores cannot compare them. @throws InvalidArgumentError */
export function comparable(term: Term, operation: string): Term {
  if (term.type !== 'json') return term
  throw new InvalidArgumentError(
    `${operation} cannot compare JSON values: keep what you compare in a column of its own`,
  )
}

export const conjunctsOf = (term: Term): Term[] =>
  term.kind === 'call' && term.operator === 'LogicalAnd' ? term.args.flatMap(conjunctsOf) : [term]

export const disjunctsOf = (term: Term): Term[] =>
  term.kind === 'call' && term.operator === 'LogicalOr' ? term.args.flatMap(disjunctsOf) : [term]

export const columnsIn = (term: Term): Column[] =>
  term.kind === 'column' ? [term.column] : term.kind === 'call' ? term.args.flatMap(columnsIn) : []
