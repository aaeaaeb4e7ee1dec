/** What passes between the store's thread and a worker. It is all plain data. */
import type { MessagePort } from 'node:worker_threads'
import type { StorageError } from '../../common/errors.js'
import type { KeyLayout } from '../../common/keys/key-codec.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { SharedSnapshot } from '../../engine/api.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { Program, Resume } from '../api.js'
import type { CachedRegion } from '../scan/column-cache.js'
import type { ScanStatistics } from '../scan/row-source.js'

/** A worker interleaves up to this many tasks. Each has a slot, which is a byte of `WorkerData.flags`: 1 cancels the task. */
export const slotsPerWorker = 16
/** The byte of `WorkerData.flags` that holds 1 + the slot of the task that is executing, or 0. */
export const runningFlag = slotsPerWorker

export type LaneName = 'short' | 'long'

export interface WorkerData {
  readonly lane: LaneName
  /** The URL of a module that exports `programs`. */
  readonly programsUrl: string
  /** Flags in memory that is shared with the worker. */
  readonly flags: Uint8Array
}

/** A task as it is sent to a worker. Each byte array owns its buffer, because sending a view would clone the whole buffer. */
export interface TaskSpec {
  readonly program: Program
  readonly at: ReadAt
  readonly layout: KeyLayout
  /** The key ranges, as `packRanges` encodes them. */
  readonly ranges: Uint8Array
  /** The engine snapshot to scan. Undefined for the in-memory engine. */
  readonly snapshot: SharedSnapshot | undefined
  /** The region's entry in the column cache. If undefined, the scan bypasses the cache. */
  readonly cached?: CachedRegion | undefined
  readonly pagingSize: number
  /** The most parts that the store would scan at once. */
  readonly partsMax?: number
  readonly memoryBytesMax: number
}

export interface TaskMessage {
  readonly spec: TaskSpec
  readonly slot: number
  /** Without a snapshot: the worker sends a `PageRequest` here, and receives a `RowPage`. */
  readonly pages: MessagePort | undefined
}

export interface TaskData {
  readonly kind: 'data'
  readonly data: Uint8Array
  readonly resume: Resume | undefined
  readonly isCacheable: boolean
  readonly statistics: ScanStatistics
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
  | { readonly kind: 'tooLong' }
