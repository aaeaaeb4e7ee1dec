import { knob, type KnobValues } from '../../common/knobs.js'
import { batchRowsMax } from '../expr/vector.js'
import type { Host } from '../types/context.js'
import type { OpenSource } from './scan.js'

export const taskKnobs = {
  /** The most rows in a batch. A large plan gets fewer. */
  batchRows: knob('coprocessor.batch-rows', { usual: batchRowsMax, least: 1 }),
  /** The fewest tuples of an `IN` list for which a hash lookup is used. A shorter list is as fast as an ordinary expression. */
  tuplesMin: knob('coprocessor.tuple-list.tuples', { usual: 16, least: 2 }),
  /** The largest plan for the short lane. Decoding a larger one would use up that lane's time budget. */
  shortPlanBytesMax: knob('coprocessor.short-lane.plan-bytes', { usual: 512 << 10, least: 0 }),
  /** A buffer of a response to TiDB takes no further chunks beyond this size. */
  responsePartBytes: knob('coprocessor.response-part-bytes', { usual: 32 << 10, least: 1 }),
  /** A page of a typed table's query ends when its result has this size. */
  queryPageBytes: knob('coprocessor.query-page-bytes', { usual: 1 << 20, least: 1 }),
}

/** What a task gets from the worker that runs it. */
export interface TaskEnvironment {
  readonly openSource: OpenSource
  readonly limits: KnobValues<typeof taskKnobs>
  /** The task supplies `allocate` itself, from `memoryBytesMax`. */
  readonly host: Omit<Host, 'allocate'>
  /** A monotonic clock, for execution summaries. */
  readonly nowMs: () => number
  /** The limit on the current batch, the executors' state and the response together. */
  readonly memoryBytesMax: number
  /** If positive, the task may stop once it has produced this many rows, or when memory runs low. */
  readonly pagingSize: number
  /** Memory in which the task may build its response, to save a copy. */
  readonly responseMemory?: Buffer | undefined
  /** Keys that divide the task's range into parts for several workers, if that pays. */
  readonly splitKeys?: (partsMax: number) => readonly Uint8Array[]
  /** The task is known to read much. This may throw, to move the task to another worker. */
  readonly expectLongScan?: () => void
}

export interface TaskResult {
  /** The encoded response. It is the start of `responseMemory`, or else owns its `ArrayBuffer`, so that it can be transferred. */
  readonly data: Uint8Array
  /** If false, `data` covers exactly the rows that the source delivered, and the client resumes after the last of them. */
  readonly isComplete: boolean
  /** Whether the response depends only on the rows, so that it may be cached. */
  readonly isCacheable: boolean
}

/** Yields after each batch, so that a worker can interleave tasks. A task holds nothing that needs closing and may be dropped. */
export type Task<Result = TaskResult> = Generator<void, Result, void>
