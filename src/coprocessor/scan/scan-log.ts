/**
 * Lets a scan continue on another thread. The executors' state cannot move, so the first thread keeps the batches that it has read. The
 * second feeds them to new executors, and then reads on from the same position in the same snapshot.
 */
import { batchRowsMax } from '../expr/vector.js'
import type { BatchMemory } from './batch-memory.js'
import type { BatchReader } from './row-source.js'
import { usualScanLimits, type ScanLimits } from './scan-knobs.js'
import type { SnapshotReader } from './snapshot-reader.js'
import type { BatchSummary } from './summary.js'

/** A batch as plain data. */
export interface ScannedBatch {
  /** The size that the batch was asked for with. */
  readonly rowsMax: number
  readonly summary: Uint8Array
  /** The used part of each column's block, and then of the heap. It owns its buffer. */
  readonly cells: Uint8Array
}

/** The runs of bytes that a batch occupies (native/LAYOUT.md). */
function partsOf(memory: BatchMemory, columns: number, { rows, heapBytes }: BatchSummary): Uint8Array[] {
  if (rows === 0) return []
  const { blocks, heap } = memory
  const parts: Uint8Array[] = []
  for (let offset = 0; offset < columns; offset++) {
    const { numbers, words, nulls, hasWide } = memory.column(offset)
    for (const { byteOffset, byteLength } of [numbers, words, nulls])
      parts.push(blocks.subarray(byteOffset, byteOffset + (byteLength / batchRowsMax) * rows))
    parts.push(hasWide)
  }
  return [...parts, heap.subarray(0, heapBytes)]
}

/** Logs a batch just before the next one overwrites it, so a scan of one batch copies nothing. */
export class LoggingReader implements BatchReader {
  readonly #log: ScannedBatch[] = []
  #bytes = 0
  #last: { readonly rowsMax: number; readonly summary: BatchSummary; readonly memory: BatchMemory } | undefined

  constructor(
    readonly reader: SnapshotReader,
    readonly columns: number,
    readonly limits: ScanLimits = usualScanLimits,
  ) {}

  get resume(): Uint8Array | undefined {
    return this.reader.resume
  }
  get rangeCounts(): readonly number[] {
    return this.reader.rangeCounts
  }

  read(columns: Uint8Array, rowsMax: number, memory: BatchMemory): BatchSummary {
    this.#logLast()
    const summary = this.reader.read(columns, rowsMax, memory)
    this.#last = { rowsMax, summary, memory }
    return summary
  }

  /** The scan's first batches. Call it before the batch memory is released. */
  take(): readonly ScannedBatch[] {
    this.#logLast()
    return this.#log
  }

  #logLast(): void {
    const { loggedBytes, loggedBatches } = this.limits
    if (this.#last === undefined || this.#bytes > loggedBytes || this.#log.length === loggedBatches) return
    const { rowsMax, summary, memory } = this.#last
    this.#last = undefined
    const parts = partsOf(memory, this.columns, summary)
    const bytes = parts.reduce((sum, { length }) => sum + length, 0)
    if ((this.#bytes += bytes) > loggedBytes) return
    const cells = Buffer.allocUnsafeSlow(bytes)
    let at = 0
    for (const part of parts) {
      cells.set(part, at)
      at += part.length
    }
    this.#log.push({ rowsMax, summary: new Uint8Array(summary.bytes), cells })
  }
}

/** Delivers the logged batches, and then those of the engine. */
export class ContinuingReader implements BatchReader {
  #log: readonly ScannedBatch[]

  constructor(
    readonly reader: SnapshotReader,
    readonly columns: number,
    log: readonly ScannedBatch[],
  ) {
    this.#log = log
  }

  get resume(): Uint8Array | undefined {
    return this.reader.resume
  }
  get rangeCounts(): readonly number[] {
    return this.reader.rangeCounts
  }

  read(columns: Uint8Array, rowsMax: number, memory: BatchMemory): BatchSummary {
    const [batch, ...rest] = this.#log
    // A plan that depends on time or on randomness may ask for other batches than it did at first.
    if (batch?.rowsMax !== rowsMax) {
      this.#log = []
      return this.reader.read(columns, rowsMax, memory)
    }
    this.#log = rest
    const summary = this.reader.skip(batch.summary)
    let at = 0
    for (const part of partsOf(memory, this.columns, summary)) part.set(batch.cells.subarray(at, (at += part.length)))
    return summary
  }
}
