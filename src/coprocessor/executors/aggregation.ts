import type { Operand } from '../expr/signature.js'
import { batchRowsMax, type Vector } from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'
import type { CompiledAggregate } from './aggregates.js'
import { grownBatchSize, noRows, type Executor, type Rows } from './executor.js'
import { GroupIds } from './group-ids.js'
import { Groups } from './groups.js'
import type { TaskMemory } from './memory.js'
import { Runs } from './runs.js'

export interface Aggregation {
  readonly aggregates: readonly CompiledAggregate[]
  readonly keys: readonly Operand[]
  readonly memory: TaskMemory
}

/** The group of each selected row. It is filled and used within one step, so all executors share it. */
const ids = new Int32Array(batchRowsMax)
const zeros = new Int32Array(batchRowsMax)

const schemaOf = ({ aggregates, keys }: Aggregation): FieldType[] => [
  ...aggregates.flatMap(({ outputs }) => outputs),
  ...keys.map(key => key.type),
]
const newGroups = ({ aggregates, keys, memory }: Aggregation): Groups => new Groups(aggregates, keys.length, memory)

/** Reads all its input, then produces the groups. Without keys, all rows are in group 0. */
export class HashAggregationExecutor implements Executor {
  readonly schema: readonly FieldType[]
  readonly #groups: Groups
  readonly #groupIds: GroupIds
  #isInputEnded = false

  constructor(
    readonly input: Executor,
    readonly aggregation: Aggregation,
  ) {
    this.schema = schemaOf(aggregation)
    this.#groups = newGroups(aggregation)
    this.#groupIds = new GroupIds(aggregation.keys, this.#groups.held)
  }

  next(): Rows | undefined {
    const rows = this.#isInputEnded ? undefined : this.input.next(batchRowsMax)
    if (rows === undefined) {
      this.#isInputEnded = true
      return this.#groups.take()
    }
    if (rows.selection.count === 0) return noRows
    const keys = this.aggregation.keys.map(key => key.evaluate(rows.batch, rows.selection))
    this.#groupIds.assign(keys, rows.selection, ids)
    this.#groups.add(rows, keys, keys.length === 0 ? zeros : ids)
    return noRows
  }
}

/** Produces each group once the next one has started. */
export class StreamAggregationExecutor implements Executor {
  readonly schema: readonly FieldType[]
  readonly #runs: Runs
  /** Holds at most one group between calls. */
  #open: Groups
  #closed: Groups | undefined
  #isInputEnded = false
  #batchSize = 0

  constructor(
    readonly input: Executor,
    readonly aggregation: Aggregation,
  ) {
    this.schema = schemaOf(aggregation)
    this.#runs = new Runs(aggregation.keys)
    this.#open = newGroups(aggregation)
  }

  next(rowsWanted: number): Rows | undefined {
    const closedRows = this.#closed?.take()
    if (closedRows !== undefined) return closedRows
    const rows = this.#isInputEnded
      ? undefined
      : this.input.next((this.#batchSize = grownBatchSize(this.#batchSize, rowsWanted)))
    if (rows === undefined) {
      this.#isInputEnded = true
      return this.#open.take()
    }
    if (rows.selection.count === 0) return noRows
    const { keys, starts } = this.#runs.find(rows)
    const lastStart = starts.lastIndexOf(1, rows.selection.count - 1)
    if (lastStart >= 0) {
      this.#add(rows, keys, starts, 0, lastStart)
      this.#closed = this.#open
      this.#open = newGroups(this.aggregation)
    }
    this.#add(rows, keys, starts, Math.max(lastStart, 0), rows.selection.count)
    return this.#closed?.take() ?? noRows
  }

  #add(
    { batch, selection }: Rows,
    keys: readonly Vector<unknown>[],
    starts: Uint8Array,
    from: number,
    to: number,
  ): void {
    for (let at = from, group = this.#open.count - 1; at < to; at++) ids[at - from] = group += starts[at]!
    this.#open.add({ batch, selection: { rows: selection.rows.subarray(from), count: to - from } }, keys, ids)
  }
}
