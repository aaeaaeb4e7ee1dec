/** The most rows in one batch. */
export const batchRowsMax = 1024

/** One column of a batch, indexed by row. A value is undefined under a null flag and outside the rows that were asked for. */
export interface Vector<T> {
  /** An array, or a `Float64Array` for reals and for integers that are all safe. */
  readonly values: { [row: number]: T }
  /** One flag per row: 1 for NULL. */
  readonly nulls: Uint8Array
}

/** Row numbers in ascending order. Only the first `count` are valid. */
export interface Selection {
  readonly rows: Uint16Array
  count: number
}

/** Columns of up to `batchRowsMax` rows. They are valid until their producer is asked for the next batch. */
export interface Batch {
  /** A scan decodes a column when it is first asked for, and possibly only the selected rows of it. */
  column(offset: number, selection: Selection): Vector<unknown>
  /** A `string` column as the scan stored it, if this batch has that. Copying from there saves building each value. */
  storedStrings?(offset: number): StoredStrings | undefined
}

export interface StoredStrings {
  readonly heap: DataView
  /** For each row, the start and the end of its value in the heap. */
  readonly bounds: Uint32Array
  readonly nulls: Uint8Array
}

/** Some columns of another batch, in any order. */
export class PickedColumns implements Batch {
  constructor(
    readonly batch: Batch,
    readonly offsets: readonly number[],
  ) {}

  column(offset: number, selection: Selection): Vector<unknown> {
    return this.batch.column(this.offsets[offset]!, selection)
  }

  storedStrings(offset: number): StoredStrings | undefined {
    return this.batch.storedStrings?.(this.offsets[offset]!)
  }
}

// A function passes `context.batchRows`, because a plan may have hundreds of thousands of calls.
export const newVector = <T>(rows = batchRowsMax): Vector<T> => ({
  values: new Array<T>(rows),
  nulls: new Uint8Array(rows),
})
export const newNumberVector = (rows: number): Vector<number> => ({
  values: new Float64Array(rows),
  nulls: new Uint8Array(rows),
})
export const newSelection = (rows = batchRowsMax): Selection => ({ rows: new Uint16Array(rows), count: 0 })

const everyRow = Uint16Array.from({ length: batchRowsMax }, (_, row) => row)
/** Selects the first `count` rows. The `rows` array is shared and must not be written. */
export const firstRows = (count: number): Selection => ({ rows: everyRow, count })

export const valueAt = <T>(vector: Vector<T>, row: number): T | null =>
  vector.nulls[row] === 1 ? null : vector.values[row]!

export function setValue<T>(vector: Vector<T>, row: number, value: T | null): void {
  if (value === null) {
    vector.nulls[row] = 1
  } else {
    vector.nulls[row] = 0
    vector.values[row] = value
  }
}
