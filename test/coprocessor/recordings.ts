/** Function calls with the results of TiDB's own evaluation. `npm run compat -- tidb record` writes them. */
import type { FieldType } from '../../src/coprocessor/types/field-type.js'

export const recordingsFolder = new URL('../../../test/coprocessor/recordings/', import.meta.url)

export type RecordedProblem = readonly [code: number, message?: string]

/** Values are as the text protocol sends them, one character per byte. */
export interface RecordedCase {
  readonly args: readonly (string | null)[]
  readonly value?: string | null
  readonly error?: RecordedProblem
  readonly warnings?: readonly RecordedProblem[]
  /** If there are warnings: the error code in a strict INSERT, or 0. */
  readonly strictError?: number
}

export interface RecordedCall {
  readonly signature: string
  readonly sql: string
  readonly args: readonly FieldType[]
  readonly result: FieldType
  readonly cases: readonly RecordedCase[]
}
