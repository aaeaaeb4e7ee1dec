/** What passes between the store's thread and a worker. It is all plain data. */
import type { StorageError } from '../../common/errors.js'
import type { Claim } from '../../common/flow/claim.js'
import type { KeyLayout } from '../../common/keys/key-codec.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { SharedSnapshot } from '../../engine/api.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { Program, Resume } from '../api.js'
import type { PageRequest, RowPage } from '../scan/row-pages.js'
import type { ScannedBatch } from '../scan/scan-log.js'
import type { WorkerLimits } from './limits.js'

export type LaneName = 'short' | 'long'

export interface WorkerData {
  readonly lane: LaneName
  readonly limits: WorkerLimits
  /** The URL of a module that exports `createPrograms`. */
  readonly programsUrl: string
  /** The memory of the worker's `Mailbox`. */
  readonly memory: SharedArrayBuffer
}

/** A task as it is sent to a worker. A new field must be added to mailbox.ts. */
export interface TaskSpec {
  readonly program: Program
  readonly at: ReadAt
  readonly layout: KeyLayout
  /** The key ranges, as `packRanges` encodes them. */
  readonly ranges: Uint8Array
  /** The engine snapshot to scan. Undefined for the in-memory engine. */
  readonly snapshot: SharedSnapshot | undefined
  /** From `ColumnCache.open`. If 0 or undefined, the scan bypasses the cache. */
  readonly cache?: number | undefined
  readonly pagingSize: number
  /** The most parts that the store would scan at once. */
  readonly partsMax?: number
  readonly memoryBytesMax: number
  /** Default: `usualClaim`. A worker tells shares apart by numbers. */
  readonly claim?: (Claim & { readonly share: number }) | undefined
  /** What the task has read in the short lane. */
  readonly scanned?: readonly ScannedBatch[] | undefined
}

/** The messages at a worker's port carry what does not fit the mailbox, and the in-memory engine's pages. */
export type ToWorker =
  { readonly slot: number; readonly spec: TaskSpec } | { readonly slot: number; readonly page: RowPage }

/** 0: the mailbox has results. */
export type FromWorker =
  | 0
  | { readonly slot: number; readonly outcome: TaskOutcome }
  | { readonly slot: number; readonly pageRequest: PageRequest }

export interface TaskData {
  readonly kind: 'data'
  readonly data: Uint8Array
  readonly resume: Resume | undefined
  readonly isCacheable: boolean
  /** The visible rows that were read, their bytes, and the versions that were examined to find them. */
  readonly rows: number
  readonly bytes: number
  readonly versions: number
  readonly processMs: number
}

export type TaskOutcome =
  | TaskData
  | { readonly kind: 'blocked'; readonly error: KeyError }
  /** The plan is invalid, or it failed on a corrupt row. */
  | { readonly kind: 'invalid' | 'failed'; readonly reason: string }
  /** The task has reached its memory limit. */
  | { readonly kind: 'tooLarge'; readonly reason: string }
  | { readonly kind: 'storageError'; readonly code: StorageError['code']; readonly reason: string }
  /** A bug, or the death of the worker. */
  | { readonly kind: 'exception'; readonly reason: string; readonly stack: string }
  | { readonly kind: 'cancelled' }
  /** The task has used up the short lane's budget. */
  | { readonly kind: 'tooLong'; readonly scanned: readonly ScannedBatch[] }
