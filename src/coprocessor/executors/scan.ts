import { firstRows } from '../expr/vector.js'
import type { RowSource } from '../plan/scan.js'
import type { FieldType } from '../types/field-type.js'
import type { Executor, Rows } from './executor.js'

/** The first executor. A page ends by ending the input early: the executors above then produce whatever they hold. */
export class ScanExecutor implements Executor {
  source: RowSource | undefined
  /** An executor wanted more rows after the page had ended. */
  wasInterrupted = false
  #isPageEnded = false

  constructor(
    readonly schema: readonly FieldType[],
    readonly batchRows: number,
  ) {}

  endPage(): void {
    this.#isPageEnded = true
  }

  next(rowsWanted: number): Rows | undefined {
    if (this.#isPageEnded) {
      this.wasInterrupted = true
      return undefined
    }
    const batch = this.source!.next(Math.min(rowsWanted, this.batchRows))
    return batch && { batch, selection: firstRows(batch.count) }
  }
}
