/** Function calls with the results of TiDB's own evaluation. `npm run compat -- tidb record` writes them. */
import type { FieldType } from '../../src/coprocessor/types/field-type.js'

export const recordingsFolder = new URL('../../../test/coprocessor/recordings/', import.meta.url)

/** TiDB sends no sql_mode, so a pushed SELECT behaves as in this one: the default without the rules for zero dates. */
export const selectMode = 'STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO'

export type RecordedProblem = readonly [code: number, message?: string]

/** Values are as the text protocol sends them, one character per byte. */
export interface RecordedCase extends RecordedOutcome {
  readonly args: readonly (string | null)[]
  /** The outcome when TiDB evaluates batches, if it differs from that for single rows. Either is right. */
  readonly inBatch?: RecordedOutcome
}

export interface RecordedOutcome {
  readonly value?: string | null
  readonly error?: RecordedProblem
  readonly warnings?: readonly RecordedProblem[]
  /** If there are warnings: the error code in a strict INSERT, or 0. */
  readonly strictError?: number
}

export interface Recording {
  /** A TIME that is cast to a date takes the day of the recording. */
  readonly wallMs: number
  readonly calls: readonly RecordedCall[]
}

export interface RecordedCall {
  readonly signature: string
  /** The SQL expression and the types of its columns. */
  readonly title: string
  readonly args: readonly FieldType[]
  readonly result: FieldType
  /** The last argument, after those of the case. */
  readonly constant?: string | number | undefined
  readonly zone?: string | undefined
  readonly cases: readonly RecordedCase[]
}
