import type { Operand } from '../expr/signature.js'
import { batchRowsMax, type Vector } from '../expr/vector.js'
import { hashKeyOf, type HashKey } from '../types/order.js'
import type { Rows } from './executor.js'

/** Finds the runs of adjacent rows that have equal keys, across batches. */
export class Runs {
  readonly #starts = new Uint8Array(batchRowsMax)
  readonly #hashKeys: readonly ((value: unknown) => HashKey)[]
  readonly #previous: (HashKey | null | undefined)[] = []

  constructor(readonly operands: readonly Operand[]) {
    this.#hashKeys = operands.map(({ type, kind }) => hashKeyOf(type, kind))
  }

  /** @returns the keys, and a 1 for each position in the selection where a run starts */
  find({ batch, selection }: Rows): { readonly keys: readonly Vector<unknown>[]; readonly starts: Uint8Array } {
    const starts = this.#starts.fill(0, 0, selection.count)
    const keys = this.operands.map(operand => operand.evaluate(batch, selection))
    keys.forEach(({ values, nulls }, column) => {
      const hashKey = this.#hashKeys[column]!
      let previous = this.#previous[column]
      for (let at = 0; at < selection.count; at++) {
        const row = selection.rows[at]!
        const key = nulls[row] === 1 ? null : hashKey(values[row])
        if (key !== previous) starts[at] = 1
        previous = key
      }
      this.#previous[column] = previous
    })
    return { keys, starts }
  }
}
