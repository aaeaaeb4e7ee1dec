/**
 * Finds the conditions that a query's callback builds and then drops.
 *
 * JavaScript cannot overload its operators. A condition is an object, so `a && b` is just `b`, and the query would return rows that `a`
 * excludes. The only trace is that `a` was built and is not part of the result. A program may also drop a condition on purpose, by
 * choosing one of several, so that is an error only if the callback's source has `&&`. In `a || b`, `b` is never built.
 */
import { InvalidArgumentError } from '../errors.js'
import type { Warnings } from '../warnings.js'
import type { Term } from './term.js'

const sourceCharsMax = 200

/** One per table, because a callback may use the columns that an earlier one received. */
export class BuiltConditions {
  readonly #warnings: Warnings
  /** What the running callback has built. Undefined outside callbacks, where a condition can be built for later. */
  #built: Term[] | undefined

  constructor(warnings: Warnings) {
    this.#warnings = warnings
  }

  add(term: Term): void {
    if (term.type === 'boolean') this.#built?.push(term)
  }

  /**
   * Runs a callback.
   * @param fields  the columns of its row, each as the expression that the callback receives
   * @param termsOf  returns the expressions in the callback's result
   * @throws InvalidArgumentError
   */
  run(
    operation: string,
    callback: (row: object) => unknown,
    fields: readonly (readonly [name: string, expression: { readonly term: Term }])[],
    termsOf: (result: unknown) => readonly Term[],
  ): unknown {
    const source = Function.prototype.toString.call(callback)
    const row = Object.fromEntries(fields)
    // A column needs no building, so one that stands before an operator is recorded when the callback reads it.
    const read: Term[] = []
    const suspects = namesBeforeOperators(source)
    for (const [name, expression] of fields) {
      if (!suspects.has(name)) continue
      const get = (): unknown => {
        read.push(expression.term)
        return expression
      }
      Object.defineProperty(row, name, { get })
    }
    const outer = this.#built
    const built = (this.#built = [] as Term[])
    let result: unknown
    try {
      result = callback(row)
    } finally {
      this.#built = outer
    }
    const used = new Set(termsOf(result))
    // The caller rejects a result without expressions.
    if (used.size === 0) return result
    for (const term of used) if (term.kind === 'call') for (const argument of term.args) used.add(argument)
    if ([...built, ...read].some(term => !used.has(term))) this.#report(operation, source)
    return result
  }

  #report(operation: string, source: string): void {
    const shown = source.replace(/\s+/g, ' ').slice(0, sourceCharsMax)
    const text =
      `the function of ${operation} builds a condition that is not part of its result. JavaScript's &&, ||, ! and ?: do not work ` +
      `on conditions: use .and(), .or() and .not(). The function: ${shown}`
    if (source.includes('&&')) throw new InvalidArgumentError(text)
    this.#warnings.warn('KARST_DROPPED_CONDITION', text)
  }
}

/**
 * The names that stand directly before `&&` or `?:`, as a field of the callback's parameter or destructured: `old` in `row.old && …`
 * and in `({ old }) => old && …`. Any other name is the program's own variable, even if a column has that name too.
 */
function namesBeforeOperators(source: string): ReadonlySet<string> {
  const parameter = /^(?:function[^(]*)?\(?\s*([\w$]+)/.exec(source)?.[1]
  const destructured = new Set(Array.from(source.matchAll(/[{,]\s*([\w$]+)\s*(?=[,}])/g), ([, name]) => name))
  const names = new Set<string>()
  for (const [, owner, name] of source.matchAll(/(?<![\w$.])(?:([\w$]+)\.)?([\w$]+)\s*(?:&&|\?(?![.?]))/g))
    if (owner === undefined ? destructured.has(name) : owner === parameter) names.add(name!)
  return names
}
