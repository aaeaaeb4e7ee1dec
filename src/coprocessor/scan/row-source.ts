import { toHex } from '../../common/encoding/bytes.js'
import { KeyCodec, type KeyLayout } from '../../common/keys/key-codec.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import type { RowSource, Scan, ScanBatch } from '../plan/scan.js'
import type { Context } from '../types/context.js'
import { DecodeError } from '../types/errors.js'
import { bytesOf } from '../types/values.js'
import type { BatchMemory, BatchMemoryPool } from './batch-memory.js'
import { ColumnBatch } from './column-batch.js'
import { columnListOf, columnsOf } from './column-list.js'
import { BatchStatus, type BatchSummary } from './summary.js'

/** A lock, or under RcCheckTs a newer version, is in the scan's way. */
export class BlockedError extends Error {
  override readonly name = 'BlockedError'
  constructor(readonly keyError: KeyError) {
    super(keyError.kind)
  }
}

/** Reads the visible rows of one engine into batch memory. */
export interface BatchReader {
  /**
   * @param columns  the encoded column list
   * @returns undefined if rows have to arrive first; see `pending`
   * @throws BlockedError, StorageError
   */
  read(columns: Uint8Array, rowsMax: number, memory: BatchMemory): BatchSummary | undefined
  /** The engine position of the rows that are left: their start, or in a descending scan their end. Undefined if none are. */
  readonly resume: Uint8Array | undefined
  /** Rows delivered from each range, in key order. */
  readonly rangeCounts: readonly number[]
  /** Resolves when `read` can continue. */
  readonly pending?: Promise<void> | undefined
}

export interface ScanStatistics {
  rows: number
  bytes: number
  versions: number
  /** A measure of work: about one per key, and one per 512 bytes. */
  steps: number
  /** A read at a later timestamp might return other rows, even if the region does not change. */
  hasMetNewer: boolean
}

/** How much of a key an error message shows. */
const shownKeyBytes = 64

/** The row source of a plan: turns the batches that a BatchReader decodes into columns. */
export class ScanSource implements RowSource {
  readonly statistics: ScanStatistics = { rows: 0, bytes: 0, versions: 0, steps: 0, hasMetNewer: false }
  readonly #columns: Uint8Array
  readonly #memory: BatchMemory
  readonly #batch: ColumnBatch

  /** @throws PlanError */
  constructor(
    readonly scan: Scan,
    readonly context: Context,
    readonly layout: KeyLayout,
    readonly reader: BatchReader,
    readonly pool: BatchMemoryPool,
  ) {
    this.#columns = columnListOf(scan, layout)
    this.#memory = pool.take(columnsOf(scan).length)
    this.#batch = new ColumnBatch(columnsOf(scan), this.#memory, context.session)
  }

  next(rowsMax: number): ScanBatch | undefined {
    if (this.reader.resume === undefined) return undefined
    const { host } = this.context
    host.checkpoint()
    const summary = this.reader.read(this.#columns, rowsMax, this.#memory)
    if (summary?.status === BatchStatus.heapTooSmall) {
      host.allocate(summary.heapBytes)
      this.#memory.growHeap(summary.heapBytes)
      return this.next(rowsMax)
    }
    if (summary?.status === BatchStatus.corrupt) throw this.#corrupt(summary)
    this.#batch.reset(summary?.rows ?? 0, summary?.heapBytes ?? 0)
    if (summary === undefined) return this.#batch
    host.allocate(this.#memory.blocks.length + Math.min(summary.heapBytes, this.#memory.heap.length))
    this.#count(summary)
    return summary.rows === 0 && summary.status === BatchStatus.done ? undefined : this.#batch
  }

  rangeCounts(): readonly number[] {
    return this.reader.rangeCounts
  }

  close(): void {
    this.pool.release(this.#memory)
  }

  #count(summary: BatchSummary): void {
    const { statistics } = this
    statistics.rows += summary.rows
    statistics.bytes += summary.processedBytes
    statistics.versions += summary.totalVersions
    statistics.steps += summary.steps
    statistics.hasMetNewer ||= summary.hasMetNewer
  }

  #corrupt({ stopKey, stopReason }: BatchSummary): DecodeError {
    const key = new KeyCodec(this.layout).toLogical(decodeBytes(stopKey)?.plain ?? stopKey)
    return new DecodeError(
      `cannot decode the value of key ${toHex(key.subarray(0, shownKeyBytes))}: ${bytesOf(stopReason)}`,
    )
  }
}
