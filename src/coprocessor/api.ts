import type { ServerError } from '../common/errors.js'
import type { KeyCodec } from '../common/keys/key-codec.js'
import type { KeyError } from '../common/keys/key-error.js'
import type { Client } from '../common/flow/quota.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { Result } from '../common/result.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type { Claim } from '../common/flow/claim.js'
import type { ReadAt } from '../mvcc/read.js'
import type { RpcHandlerContext } from '../transport/api.js'
import type { RequestContext } from '../wire/messages.js'

/** An encoded plan. Only a worker decodes it (pool/programs.ts). */
export interface Program {
  readonly format: 'tipb' | 'query'
  /** The kind of request, in the format's own numbering. */
  readonly type: number
  readonly bytes: Uint8Array
}

export interface CoprocessorRequest {
  /** The client whose quota the request counts against, if any. */
  readonly client?: Client | undefined
  /** Its claim on the workers, which admission adds. Default: `usualClaim`. */
  readonly claim?: Claim | undefined
  readonly context: RequestContext
  readonly at: ReadAt
  readonly codec: KeyCodec
  /**
   * The key ranges to read, which must lie in the region. Ranges that are out of order or overlap are read as their union, without
   * paging.
   */
  readonly ranges: readonly KeyRange[]
  readonly program: Program
  /** Rows with stored keys, which the plan reads instead of the ranges: a transaction's uncommitted writes. */
  readonly givenRows?: PackedRows | undefined
  /** The scan neither reads nor fills the column cache. */
  readonly skipsCache?: boolean
  /** If positive, the response may end after about this many rows. */
  readonly pagingSize: number
  /** The `dataVersion` of a response to the same request that the client has cached. */
  readonly cachedVersion: number | undefined
  /** The deadline, in monotonic time. */
  readonly deadlineAtMs: number
}

/** The rows that a response does not cover: those from the engine position `key` on, or in a descending scan those below it. */
export interface Resume {
  readonly key: Uint8Array
  readonly descending: boolean
}

export interface ExecutionDetails {
  readonly waitMs: number
  readonly processMs: number
  /** The visible rows that were read, their bytes, and the versions that were examined to find them. */
  readonly rows: number
  readonly bytes: number
  readonly versions: number
}

export interface CoprocessorData {
  readonly kind: 'data'
  readonly data: Uint8Array
  readonly resume: Resume | undefined
  /** Set if every later read gets the same response for as long as the region has this version. */
  readonly dataVersion: number | undefined
  readonly details: ExecutionDetails
}

export type CoprocessorResponse =
  | CoprocessorData
  | { readonly kind: 'blocked'; readonly error: KeyError }
  | { readonly kind: 'cacheHit'; readonly dataVersion: number }

export type CoprocessorResult = Result<CoprocessorResponse, ServerError>

export interface Coprocessor {
  /**
   * @param done  runs once, possibly before this call returns
   * @param rpc  the sender, by which the store admits the request
   * @returns a function that cancels the request, which then fails with DeadlineExceeded
   */
  run(request: CoprocessorRequest, done: (result: CoprocessorResult) => void, rpc?: RpcHandlerContext): () => void
}

export interface CoprocessorSettings {
  /** Threads for long tasks. 0: one per core, up to 8. */
  readonly workers: number
  /** Tasks that may be queued or running. */
  readonly tasksMax: number
  readonly taskMemoryBytesMax: number
  /** The limit of the one task at a time that runs again with more memory, if that is above four times the usual limit. */
  readonly oversizedBytesMax?: number
  /** The limit on the plans and key ranges of all tasks together. */
  readonly planBytesMax?: number
  /** The capacity of the column cache. 0 turns the cache off. */
  readonly cacheBytes: number
  /** Whether a worker keeps the plans that it has decoded. Default true. */
  readonly cachesPlans?: boolean
}

export const planBytesDefault = 128 << 20

export const defaultCoprocessorSettings: CoprocessorSettings = {
  workers: 0,
  tasksMax: 1_024,
  taskMemoryBytesMax: 256 << 20,
  cacheBytes: 64 << 20,
}

/** Key ranges in one request. TiDB sends at most 25,000. */
export const rangesMax = 100_000
