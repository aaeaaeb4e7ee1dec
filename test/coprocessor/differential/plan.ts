/**
 * What a seed draws, as plain JSON. Steps name rows by number and timestamps by age, so any subset of a plan's steps is a valid plan.
 * The shrinker relies on that.
 */

export interface Plan {
  readonly setup: Setup
  readonly view: View
  readonly tables: readonly TableShape[]
  readonly steps: readonly Step[]
}

/** What is fixed when a store starts. Plans with an equal setup can share a store. */
export interface Setup {
  /** The seed of the internal limits; null for those of production. */
  readonly limits: number | null
  /** Divides the sizes of RocksDB's memtables, files and levels. */
  readonly scale: number
  readonly settings: Readonly<Record<string, unknown>>
}

/** Where the tables' keys are: in the API V1 view, without a prefix, or in the keyspace of this number. */
export type View = 'v1' | 'unprefixed' | number

export interface TableShape {
  /** `['id']` gives integer handles, and the others a clustered key. */
  readonly primaryKey: readonly ('id' | 'name')[]
  /** Row n has the id `firstId + n * idStep`. */
  readonly firstId: number
  readonly idStep: number
  readonly rowCount: number
  /** The table has an index on `kind`. */
  readonly isIndexed: boolean
}

/** The columns of every table, as the client's typed tables declare them. A column's id is its position plus one. */
export const columnTypes = {
  id: 'integer',
  name: 'text',
  kind: 'integer',
  price: 'double',
  wide: 'bigint',
  body: 'text',
} as const
export type Column = keyof typeof columnTypes
export const allColumns = Object.keys(columnTypes) as Column[]
/** The values of `kind` are below this. */
export const kindCount = 8

/** [from, to) */
export type Range = readonly [from: number, to: number]
export const numbersIn = ([from, to]: Range): number[] => Array.from({ length: to - from }, (_, at) => from + at)

export interface Query {
  readonly table: number
  readonly usesIndex: boolean
  /** Ascending and disjoint: of row numbers, or in the index of `kind`. Absent: the whole table or index. */
  readonly ranges?: readonly Range[] | undefined
  readonly columns: readonly Column[]
  /** On one of `columns`. */
  readonly filter?: { readonly column: Column; readonly op: 'lt' | 'gte'; readonly value: number | string } | undefined
  /** `top` sorts by all columns, in the direction of the read. `aggregate` is described by `aggregateOf`. */
  readonly result: 'rows' | 'top' | 'aggregate' | 'groups'
  /** For `rows` and `top`. */
  readonly limit?: number | undefined
}

/** An aggregate query returns the number of rows, this aggregate of each column, and for `groups` its first column as the key. */
export const aggregateOf = { id: 'max', name: 'min', kind: 'max', price: 'sum', wide: 'min', body: 'count' } as const

/** The interfaces that read rows. Those for keys return the stored keys and values of a query's ranges, up to its limit. */
export const queryFronts = ['tipb-batch', 'tipb-unary', 'table'] as const
export const keyFronts = ['grpc-scan', 'grpc-get', 'client-scan', 'client-get'] as const
export type Front = (typeof queryFronts)[number] | (typeof keyFronts)[number]

export interface Read {
  readonly op: 'read'
  readonly front: Front
  readonly query: Query
  /** 0 reads at a new timestamp. Otherwise it counts back among the timestamps that earlier steps have used. */
  readonly ago: number
  readonly descending: boolean
  /** The rows of a page, or the keys of a batch get. 0: no paging. */
  readonly page: number
  /** How many copies of the read run at once. */
  readonly copies: number
  /** The next steps start before the read has ended. */
  readonly overlaps: boolean
  /** For tipb: the response has chunks and not datums, and the client has TiDB's cache of responses. */
  readonly usesChunks: boolean
  readonly cachesResponses: boolean
}

/** New contents of rows. Each row takes one of `sizes` for its body. */
export interface Contents {
  readonly salt: number
  readonly sizes: readonly number[]
  readonly format: 1 | 2
}

/** It skips the rows that an open transaction has locked. */
export interface Write {
  readonly op: 'write'
  readonly table: number
  readonly rows: Range
  /** 1 changes every row of the range, 2 every other one, and so on. */
  readonly every: number
  readonly change: Contents | 'delete' | 'lock'
  /** `prewrite`, `commit-primary` and `pessimistic-lock` leave the transaction open, until a `settle`. */
  readonly how: 'commit' | 'one-phase' | 'rollback' | 'prewrite' | 'commit-primary' | 'pessimistic-lock'
  /** More than 1 makes a chain of versions. */
  readonly times: number
}

export interface Ingest extends Pick<Write, 'table' | 'rows' | 'every'> {
  readonly op: 'ingest'
  readonly change: Contents | 'delete'
  /** Above 0, the rows appear below timestamps that were already read. It then skips the rows that have changed since. */
  readonly ago: number
}

export type RawStep =
  | { readonly op: 'raw-put'; readonly keys: Range; readonly contents: Contents }
  | { readonly op: 'raw-delete'; readonly keys: Range; readonly asRange: boolean }
  | { readonly op: 'raw-read'; readonly keys: Range; readonly how: 'get' | 'batch-get' | 'scan' | 'reverse-scan' }

export type Step =
  | Read
  | Write
  | Ingest
  | RawStep
  /** Ends the oldest open transaction. One whose primary key is committed always commits. */
  | { readonly op: 'settle'; readonly commits: boolean }
  /** Removes rows with all their versions. A table with an index loses all its rows. */
  | { readonly op: 'destroy'; readonly table: number; readonly rows: Range }
  /** At the key of a row or of a value of the index, or just behind that key. */
  | {
      readonly op: 'split'
      readonly table: number
      readonly inIndex: boolean
      readonly at: number
      readonly isBehind: boolean
    }
  /** Merges the region of the table's last row into the one before it. */
  | { readonly op: 'merge'; readonly table: number }
  | { readonly op: 'gc'; readonly ago: number }
  | { readonly op: 'flush' }
  | { readonly op: 'compact'; readonly table: number; readonly waits: boolean }
