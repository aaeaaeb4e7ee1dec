import { emptyBytes } from '../../common/encoding/bytes.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import { readU32 } from '../../common/encoding/u32.js'
import { addon, storageError } from '../../engine/native.js'
import { blockedRead, packedRows } from '../../mvcc/packed-read.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { BatchMemory } from './batch-memory.js'
import { assertProgress } from './progress.js'
import { rangeAt, rangeCountOf } from './ranges.js'
import { BlockedError, type BatchReader } from './row-source.js'
import { usualScanLimits } from './scan-knobs.js'
import { BatchStatus, BatchSummary } from './summary.js'

export interface SnapshotRead {
  /** This thread's handle of the engine. */
  readonly engine: number
  readonly snapshot: number
  readonly at: ReadAt
  /** The key ranges, as `packRanges` encodes them. */
  readonly ranges: Uint8Array
  readonly descending: boolean
  /** The cancellation flag: one shared byte, which another thread may set to 1. */
  readonly cancelled: Uint8Array
  /** From `ColumnCache.open`. Without it, the scan bypasses the column cache. */
  readonly cache?: number | undefined
  /** `ScanLimits.batchSteps`. */
  readonly stepsMax?: number | undefined
}

/** Scans a RocksDB snapshot in native code. */
export class SnapshotReader implements BatchReader {
  readonly rangeCounts: number[]
  resume: Uint8Array | undefined
  readonly #read: SnapshotRead
  readonly #request: Uint8Array
  #previous: Uint8Array = emptyBytes
  #rangesDone = 0

  constructor(read: SnapshotRead) {
    const { ts, isolation, resolvedLocks, committedLocks, isReplicaRead, isOnce } = read.at
    this.#read = read
    this.#request = packedRows({
      ts,
      isolation,
      resolvedLocks,
      committedLocks,
      isReplicaRead,
      needCommitTs: false,
      isOnce,
      kind: 'scan',
      start: emptyBytes,
      end: emptyBytes,
      isReverse: read.descending,
      rowsMax: 1,
      bytesMax: 0,
      keysMax: read.stepsMax ?? usualScanLimits.batchSteps,
      keysOnly: false,
      sampleStep: 0,
    }).request()
    this.rangeCounts = new Array<number>(rangeCountOf(read.ranges)).fill(0)
    this.resume = this.#isDone ? undefined : rangeAt(read.ranges, this.#range)[read.descending ? 'end' : 'start']
  }

  read(columns: Uint8Array, rowsMax: number, { blocks, heap }: BatchMemory): BatchSummary {
    const { engine, snapshot, at, ranges, cancelled, cache = 0 } = this.#read
    try {
      this.#previous = addon.scanColumns(
        engine,
        snapshot,
        this.#request,
        columns,
        ranges,
        this.#previous,
        rowsMax,
        blocks,
        heap,
        cancelled,
        cache,
      )
    } catch (error) {
      throw storageError(error)
    }
    const summary = new BatchSummary(this.#previous)
    if (summary.status === BatchStatus.locked || summary.status === BatchStatus.newer) {
      throw new BlockedError(
        blockedRead(at, decodeBytes(summary.stopKey)?.plain ?? summary.stopKey, summary.stopReason),
      )
    }
    this.#advance(summary)
    return summary
  }

  /** Moves past a batch that another reader of the same scan has read at this position. */
  skip(summaryBytes: Uint8Array): BatchSummary {
    const summary = new BatchSummary((this.#previous = summaryBytes))
    this.#advance(summary)
    return summary
  }

  #advance({ rows, rangeEnds, position }: BatchSummary): void {
    let counted = 0
    for (let at = 0; at < rangeEnds.length; at += 4, this.#rangesDone++) {
      this.rangeCounts[this.#range]! += readU32(rangeEnds, at) - counted
      counted = readU32(rangeEnds, at)
    }
    if (rows > counted) this.rangeCounts[this.#range]! += rows - counted
    const resume = this.#isDone ? undefined : position
    assertProgress(this.resume, resume, { rows, descending: this.#read.descending })
    this.resume = resume
  }

  get #range(): number {
    return this.#read.descending ? this.rangeCounts.length - 1 - this.#rangesDone : this.#rangesDone
  }

  get #isDone(): boolean {
    return this.#rangesDone === this.rangeCounts.length
  }
}
