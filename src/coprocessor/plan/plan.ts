import type { Session } from '../types/context.js'
import type { FieldType } from '../types/field-type.js'
import type { Expression } from './expression.js'
import type { IndexScan, TableScan } from './scan.js'

/** A query over the rows of one region, independent of the protocol that carried it. */
export interface Plan {
  readonly session: Session
  readonly scan: TableScan | IndexScan
  /** Each step reads the columns that the one before it produces. */
  readonly steps: readonly Step[]
  /** The columns of the last step that the response holds. They may repeat and be in any order. */
  readonly outputOffsets: readonly number[]
}

export type Step = FilterStep | ProjectionStep | AggregationStep | TopNStep | LimitStep

/** Keeps the rows for which every condition is true. */
export interface FilterStep {
  readonly step: 'filter'
  readonly conditions: readonly Expression[]
}

export interface ProjectionStep {
  readonly step: 'projection'
  readonly expressions: readonly Expression[]
}

/**
 * Produces the aggregates, then the group keys. No input gives no row, even without `groupBy`. A group may appear on several
 * pages, so the client must merge the partial results.
 */
export interface AggregationStep {
  readonly step: 'aggregation'
  readonly aggregates: readonly Aggregate[]
  readonly groupBy: readonly Expression[]
  /** The rows of a group are adjacent in the input. */
  readonly isInputGrouped: boolean
}

export interface Aggregate {
  /** `avg` produces two columns: the count, then the sum. */
  readonly name: 'count' | 'sum' | 'sumInt' | 'avg' | 'min' | 'max' | 'first' | 'bitAnd' | 'bitOr' | 'bitXor'
  readonly argument: Expression
  /** The type of the result. A `sum` is a decimal or a double, and a `sumInt` an integer. */
  readonly type: FieldType
}

export interface OrderItem {
  readonly expression: Expression
  readonly descending: boolean
}

/** Keeps the first rows in an order where NULL is smallest. Each page is sorted on its own, so the client must merge the pages. */
export interface TopNStep {
  readonly step: 'topN'
  readonly orderBy: readonly OrderItem[]
  readonly limit: number
  /** If not empty, the limit applies to each run of adjacent rows that are equal in these expressions. */
  readonly partitionBy: readonly Expression[]
}

export interface LimitStep {
  readonly step: 'limit'
  readonly limit: number
  readonly partitionBy: readonly Expression[]
  /** If not empty, the rows that follow the last one are kept while they equal it in these expressions. */
  readonly withTiesBy?: readonly Expression[]
}
