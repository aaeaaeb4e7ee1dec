import type { Transaction } from '../txn/transaction.js'
import type { BuiltConditions } from './built-conditions.js'
import type { Aggregate } from './expressions.js'
import type { Layout } from './keys.js'
import type { Term } from './term.js'
import type { TableVersions } from './versions.js'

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

export interface Locking {
  readonly txn: Transaction
  readonly skipLocked: boolean | undefined
  readonly waitMs: number | undefined
}

/** A query as data. Its terms refer to the table's columns. */
export interface Statement {
  /** A run replaces it with the layout at its snapshot. */
  readonly layout: Layout
  readonly versions: TableVersions
  /** The transaction in which the query runs, if any. */
  readonly txn: Transaction | undefined
  /** Set if the query locks its rows. */
  readonly locking?: Locking
  /** Runs the callbacks that extend the statement. */
  readonly built: BuiltConditions
  readonly fields: ReadonlyMap<string, Term>
  /** The filter conditions, all of which a row must satisfy. */
  readonly conditions: readonly Term[]
  /**
   * Conditions that the client adds, such as a cursor's. A row must satisfy them too, and they narrow the ranges. But their ranges do
   * not count in the choice of the index, and a cursor does not depend on them.
   */
  readonly implicit: readonly Term[]
  /** The sort keys. Empty if there is an aggregation, which has its own. */
  readonly orderBy: readonly SortKey[]
  readonly limit: number
  readonly aggregation?: Aggregation
  /** The name of the index that the program chose, or `primary`. */
  readonly indexName?: string
  /** The program does not get all rows or fields of the result. */
  readonly hidesResults?: boolean
  /** `implicit` leaves out the rows that have expired. */
  readonly hidesDueRows?: boolean
  /** Gets the size of each result that a store returns, and throws to end the query. */
  readonly onFetched?: (bytes: number) => void
}

/** All conditions that a row must satisfy. */
export const filtersOf = ({ conditions, implicit }: Statement): Term[] => [...conditions, ...implicit]

export function termsOf(statement: Statement): Term[] {
  const { fields, orderBy, aggregation } = statement
  const aggregated = [...(aggregation?.aggregates.values() ?? [])].map(({ argument }) => argument)
  return [...fields.values(), ...filtersOf(statement), ...orderBy.map(({ term }) => term), ...aggregated]
}
