import { batchRowsMax, type Batch, type Selection } from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'

/** The selected rows of a batch. They are valid until their executor is called again. */
export interface Rows {
  readonly batch: Batch
  readonly selection: Selection
}

export interface Executor {
  readonly schema: readonly FieldType[]
  /**
   * Reads at most one batch of the scan, so that the task can yield between calls.
   * @param rowsWanted  a hint, 1 to `batchRowsMax`
   * @returns rows, possibly none, or undefined at the end
   */
  next(rowsWanted: number): Rows | undefined
}

export const noRows: Rows = {
  batch: { column: () => ({ values: [], nulls: new Uint8Array(0) }) },
  selection: { rows: new Uint16Array(0), count: 0 },
}

/**
 * The next input batch size of an executor that cannot know how much input an output row takes. It starts at the rows wanted, and
 * doubles.
 */
export const grownBatchSize = (previous: number, rowsWanted: number): number =>
  Math.min(batchRowsMax, Math.max(rowsWanted, 2 * previous))
