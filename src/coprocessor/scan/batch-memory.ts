import { batchRowsMax } from '../expr/vector.js'
import { usualScanLimits } from './scan-knobs.js'

/** Views of one column's block (native/LAYOUT.md). */
export interface ColumnBlock {
  readonly numbers: Float64Array
  /** Two words per row: the low and the high half of 64 bits, or the start and the end of a value in the heap. */
  readonly words: Uint32Array
  readonly nulls: Uint8Array
  /** A one-element array: 1 if an integer of the batch is not a safe integer. */
  readonly hasWide: Uint8Array
  /** For each row, the number of the batch in which it was last decoded. */
  readonly decodedIn: Float64Array
}

export const blockBytes = 17 * batchRowsMax + 8
/** Memory for up to this many columns is reused, so that a small request allocates none. */
const reusedColumns = 32
const reusedMax = 4

/** The memory that native code writes a batch into. */
export class BatchMemory {
  readonly blocks: Uint8Array
  heap: Buffer
  heapView: DataView
  /** Counts the batches that this memory has held. */
  batchNumber = 0
  readonly #columns: ColumnBlock[] = []

  constructor(
    readonly capacity: number,
    readonly initialHeapBytes = usualScanLimits.heapBytes,
  ) {
    this.heap = Buffer.allocUnsafeSlow(initialHeapBytes)
    this.heapView = new DataView(this.heap.buffer)
    this.blocks = new Uint8Array(capacity * blockBytes)
  }

  column(offset: number): ColumnBlock {
    const { buffer } = this.blocks
    const at = offset * blockBytes
    return (this.#columns[offset] ??= {
      numbers: new Float64Array(buffer, at, batchRowsMax),
      words: new Uint32Array(buffer, at + 8 * batchRowsMax, 2 * batchRowsMax),
      nulls: new Uint8Array(buffer, at + 16 * batchRowsMax, batchRowsMax),
      hasWide: new Uint8Array(buffer, at + 17 * batchRowsMax, 1),
      decodedIn: new Float64Array(batchRowsMax),
    })
  }

  growHeap(bytes: number): void {
    this.heap = Buffer.allocUnsafeSlow(Math.max(bytes, this.heap.length + this.initialHeapBytes))
    this.heapView = new DataView(this.heap.buffer)
  }
}

/** Reuses batch memory between the tasks of one worker. */
export class BatchMemoryPool {
  readonly #free: BatchMemory[] = []

  constructor(readonly heapBytes = usualScanLimits.heapBytes) {}

  take(columns: number): BatchMemory {
    return (
      (columns <= reusedColumns ? this.#free.pop() : undefined) ??
      new BatchMemory(Math.max(columns, reusedColumns), this.heapBytes)
    )
  }

  release(memory: BatchMemory): void {
    if (
      memory.capacity === reusedColumns &&
      memory.heap.length === memory.initialHeapBytes &&
      this.#free.length < reusedMax
    )
      this.#free.push(memory)
  }
}
