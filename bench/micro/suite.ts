import type { Bench } from '../harness/bench.js'

export interface MicroCase {
  readonly name: string
  /** How many one call of `run` does. The figures are for one operation. */
  readonly operations: number
  /** Its result is kept, so that V8 cannot optimize the work away. */
  readonly run: () => unknown
}

/** Opens what its cases need. The `Bench` closes that. */
export type MicroSuite = (bench: Bench) => readonly MicroCase[] | Promise<readonly MicroCase[]>
