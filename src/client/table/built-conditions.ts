/**
 * Refuses a query's callback that drops a condition.
 *
 * JavaScript cannot overload its operators. A condition is an object, so `a && b` is just `b`, and the query would return rows that `a`
 * excludes. The trace is that `a` was built and is not part of the result, also if a helper function built it.
 */
import { InvalidArgumentError } from '../errors.js'
import { CallbackSource } from './callback-source.js'
import type { Term } from './term.js'

const sourceCharsMax = 200

/** One per table, because a callback may use the columns that an earlier one received. */
export class BuiltConditions {
  /** What the running callback has built. Undefined outside callbacks, where a condition can be built for later. */
  #running: { readonly built: Term[]; readonly used: Set<Term> } | undefined

  add(term: Term): void {
    if (term.type === 'boolean') this.#running?.built.push(term)
  }

  /** For an operand that its operator does not need, as in `in([])`. */
  markUsed(term: Term): void {
    this.#running?.used.add(term)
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
    const columnNames = fields.map(([name]) => name)
    const parsed = (): CallbackSource =>
      new CallbackSource(source, columnNames, operation === 'where' ? 'condition' : 'expression')
    const operator = /\|\||&&|\?|[=!]=|\bif\b/.test(source) ? parsed().misusedOperator : undefined
    if (operator !== undefined)
      throw refusal(
        operation,
        `applies ${operator} to a condition or a column, where the query needs an expression`,
        source,
      )
    // A boolean column is a condition that needs no building, so reading it counts. A spread reads all columns, and says nothing.
    const read = new Map<string, Term>()
    let isSpread = false as boolean
    const row = new Proxy(Object.fromEntries(fields), {
      get(columns, name: string) {
        if (Object.hasOwn(columns, name) && columns[name]!.term.type === 'boolean') read.set(name, columns[name]!.term)
        return columns[name]
      },
      ownKeys(columns) {
        isSpread = true
        return Reflect.ownKeys(columns)
      },
    })
    const outer = this.#running
    const { built, used } = (this.#running = { built: [] as Term[], used: new Set<Term>() })
    let result: unknown
    let terms: readonly Term[]
    try {
      terms = termsOf((result = callback(row)))
    } finally {
      this.#running = outer
    }
    // The caller rejects a result without expressions.
    if (terms.length === 0) return result
    for (const term of terms) used.add(term)
    for (const term of used) if (term.kind === 'call') for (const argument of term.args) used.add(argument)
    if (built.some(term => !used.has(term)))
      throw refusal(operation, 'builds a condition that is not part of its result', source)
    for (const [name, term] of isSpread ? [] : read) {
      if (!used.has(term) && !parsed().setAside.has(name))
        throw refusal(operation, `reads the boolean column ${name}, which is not part of its result`, source)
    }
    return result
  }
}

const refusal = (operation: string, mistake: string, source: string): InvalidArgumentError =>
  new InvalidArgumentError(
    `the function of ${operation} ${mistake}. JavaScript's &&, ||, ! and ?: do not work on conditions: use .and(), .or() and ` +
      '.not(), and .eq() or .isNull() to test a column. To choose, test a plain value with if or ?: before you read a column or ' +
      "build a condition. To give an optional condition a default, use ??. To ask whether a column exists, use 'name' in row. " +
      'The function: ' +
      source.replace(/\s+/g, ' ').slice(0, sourceCharsMax),
  )
