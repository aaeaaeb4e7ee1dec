import { firstRows, type Vector } from '../expr/vector.js'
import { First, type Accumulator } from './accumulators.js'
import type { CompiledAggregate } from './aggregates.js'
import type { Rows } from './executor.js'
import { HeldValues, vectorOf } from './held-values.js'
import type { TaskMemory } from './memory.js'

/** The keys and the aggregates of numbered groups. It is filled, then read once. */
export class Groups {
  readonly held: HeldValues
  count = 0
  #taken = 0
  readonly #accumulators: readonly Accumulator[]
  readonly #keys: readonly Accumulator[]

  constructor(
    readonly aggregates: readonly CompiledAggregate[],
    keyCount: number,
    memory: TaskMemory,
  ) {
    this.held = new HeldValues(memory)
    this.#accumulators = aggregates.map(({ newAccumulator }) => newAccumulator(this.held))
    this.#keys = Array.from({ length: keyCount }, () => new First(this.held))
  }

  /** @param ids  the group of each position in the selection; new groups continue the numbering in order */
  add({ batch, selection }: Rows, keys: readonly Vector<unknown>[], ids: Int32Array): void {
    if (selection.count === 0) return
    let last = this.count - 1
    if (keys.length === 0) last = 0
    else for (let at = 0; at < selection.count; at++) if (ids[at]! > last) last = ids[at]!
    this.count = last + 1
    this.#keys.forEach((key, column) => key.add(keys[column]!, selection, ids, this.count))
    this.#accumulators.forEach((accumulator, at) =>
      accumulator.add(this.aggregates[at]!.argument.evaluate(batch, selection), selection, ids, this.count),
    )
  }

  /** @returns the next groups, or undefined after the last */
  take(): Rows | undefined {
    const first = this.#taken
    const count = Math.min(this.held.memory.batchRows, this.count - first)
    if (count === 0) {
      this.held.clear()
      return undefined
    }
    this.#taken += count
    const columnOf = (accumulator: Accumulator, part: number): Vector<unknown> =>
      vectorOf(count, row => accumulator.result(first + row, part))
    const columns = [
      ...this.#accumulators.flatMap((accumulator, at) =>
        this.aggregates[at]!.outputs.map((_, part) => columnOf(accumulator, part)),
      ),
      ...this.#keys.map(key => columnOf(key, 0)),
    ]
    return { batch: { column: offset => columns[offset]! }, selection: firstRows(count) }
  }
}
