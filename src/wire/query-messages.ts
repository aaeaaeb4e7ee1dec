/** Push-down queries. schemas/query.fbs describes the fields. */
import type { KeyError } from '../common/keys/key-error.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type { ReadAt } from '../mvcc/read.js'
import type { RequestContext } from './context.js'

export type ValueType = 'integer' | 'real' | 'decimal' | 'text' | 'bytes'

export interface PlanColumn {
  readonly id: number
  readonly type: ValueType
  readonly isHandle: boolean
}

export interface PlanNode {
  readonly kind: 'column' | 'constant' | 'call'
  readonly type: ValueType
  readonly number: number
  readonly signature?: string | undefined
  readonly value?: Uint8Array | undefined
}

export interface PlanExpression {
  readonly nodes: readonly PlanNode[]
  readonly aggregate?: string | undefined
  readonly descending: boolean
}

export interface PlanStep {
  readonly kind: 'filter' | 'projection' | 'aggregation' | 'topN' | 'limit'
  readonly expressions: readonly PlanExpression[]
  readonly aggregates: readonly PlanExpression[]
  readonly limit: number
}

export interface QueryPlan {
  readonly isIndex: boolean
  readonly descending: boolean
  readonly columns: readonly PlanColumn[]
  readonly steps: readonly PlanStep[]
  readonly scanRowsMax: number
  readonly partsMax?: number | undefined
  readonly isPart?: boolean | undefined
}

export interface ResultColumn {
  readonly numbers?: Uint8Array | undefined
  readonly ends: Uint8Array
  readonly data: Uint8Array
}
export interface ResultChunk {
  readonly rows: number
  readonly columns: readonly ResultColumn[]
}

export interface QueryResult {
  readonly chunks: readonly ResultChunk[]
  readonly failure?: string | undefined
  readonly tooLargeAt?: number | undefined
  readonly splitKeys?: readonly Uint8Array[] | undefined
}

/** Marks a NULL value in `ResultColumn.ends`. */
export const nullEndBit = 2 ** 31
/** The limit on a query result, which leaves space for the rest of the frame. */
export const resultBytesMax = 12 << 20

export interface QueryRequests {
  Query: {
    readonly context: RequestContext
    readonly at: ReadAt
    readonly keyspace: number
    readonly bounds: readonly Uint8Array[]
    readonly plan: Uint8Array
    readonly rows: PackedRows
    readonly skipsCache: boolean
  }
}

export interface QueryResponses {
  Query: { readonly errors: readonly KeyError[]; readonly result: Uint8Array; readonly resume: Uint8Array | undefined }
}
