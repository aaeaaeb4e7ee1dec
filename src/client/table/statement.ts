import type { BuiltConditions } from './built-conditions.js'
import type { Aggregate } from './expressions.js'
import type { Layout } from './keys.js'
import type { Term } from './term.js'

export interface SortKey {
  readonly term: Term
  readonly descending: boolean
}

export interface Aggregation {
  /** The aggregates, by name. In the result they follow the group keys, which are the statement's fields. */
  readonly aggregates: ReadonlyMap<string, Aggregate<unknown>>
  /** The sort keys, each identified by its offset in the result. */
  readonly orderBy: readonly { readonly offset: number; readonly descending: boolean }[]
}

/** A query as data. Its terms refer to the table's columns. */
export interface Statement {
  readonly layout: Layout
  /** Runs the callbacks that extend the statement. */
  readonly built: BuiltConditions
  readonly fields: ReadonlyMap<string, Term>
  /** The filter conditions, all of which a row must satisfy. */
  readonly conditions: readonly Term[]
  /** The sort keys. Empty if there is an aggregation, which has its own. */
  readonly orderBy: readonly SortKey[]
  readonly limit: number
  readonly aggregation?: Aggregation
  /** The name of the index that the program chose, or `primary`. */
  readonly indexName?: string
}
