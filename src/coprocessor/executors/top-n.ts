import type { Operand } from '../expr/signature.js'
import {
  batchRowsMax,
  firstRows,
  newSelection,
  valueAt,
  type Batch,
  type Selection,
  type Vector,
} from '../expr/vector.js'
import type { FieldType } from '../types/field-type.js'
import { comparatorOf, type Comparator } from '../types/order.js'
import { noRows, type Executor, type Rows } from './executor.js'
import { HeldValues, vectorOf } from './held-values.js'
import type { TaskMemory } from './memory.js'
import type { Runs } from './runs.js'

/** `sign` is 1 for ascending order and -1 for descending order. */
export interface SortKey {
  readonly operand: Operand
  readonly sign: number
}

interface Entry {
  keys: unknown[]
  /** The position in the input, which breaks ties. */
  readonly sequence: number
  readonly row: number
  /** The row's values, copied only if the entry survives its batch. */
  values: unknown[] | undefined
}

const entryBytes = 128

/** Collects candidates, and sorts and trims them whenever there are twice as many as the limit. */
export class TopNExecutor implements Executor {
  readonly schema: readonly FieldType[]
  readonly #held: HeldValues
  readonly #comparators: readonly Comparator<unknown>[]
  readonly #scratch = newSelection()
  #candidates: Entry[] = []
  /** A row must come before this entry to be a candidate. */
  #bound: Entry | undefined
  /** Sorted rows of finished partitions. */
  #ready: Entry[] = []
  #readyAt = 0
  #sequence = 0
  #isInputEnded: boolean

  constructor(
    readonly input: Executor,
    readonly sortKeys: readonly SortKey[],
    readonly limit: number,
    readonly partitions: Runs | undefined,
    memory: TaskMemory,
  ) {
    this.schema = input.schema
    this.#held = new HeldValues(memory)
    this.#comparators = sortKeys.map(({ operand }) => comparatorOf(operand.type, operand.kind))
    this.#isInputEnded = limit === 0
  }

  next(): Rows | undefined {
    if (this.#readyAt < this.#ready.length) return this.#takeReady()
    if (this.#isInputEnded) return undefined
    this.#ready = []
    this.#readyAt = 0
    const rows = this.input.next(batchRowsMax)
    if (rows === undefined) {
      this.#isInputEnded = true
      this.#finishPartition()
    } else if (rows.selection.count > 0) {
      const keys = this.sortKeys.map(({ operand }) => operand.evaluate(rows.batch, rows.selection))
      if (this.partitions === undefined) this.#addRows(keys, rows.selection)
      else this.#addPartitions(keys, rows.selection, this.partitions.find(rows).starts)
      this.#copyNewEntries(rows.batch)
      this.#sequence += batchRowsMax
    }
    return noRows
  }

  #addRows(keys: readonly Vector<unknown>[], selection: Selection): void {
    const { rows, count } = this.#withinBound(keys[0], selection)
    if (count === 0) return
    // Add the batch in reverse if it is sorted the wrong way. Otherwise every row would displace the one before it.
    const first = this.#entry(keys, rows[0]!)
    if (this.#precedes(keys, rows[count - 1]!, first))
      for (let at = count - 1; at >= 0; at--) this.#add(keys, rows[at]!)
    else for (let at = 0; at < count; at++) this.#add(keys, rows[at]!)
  }

  #addPartitions(keys: readonly Vector<unknown>[], { rows, count }: Selection, starts: Uint8Array): void {
    for (let at = 0; at < count; at++) {
      if (starts[at] === 1) this.#finishPartition()
      this.#add(keys, rows[at]!)
    }
  }

  /** Drops the rows that a numeric first key alone rules out. */
  #withinBound(key: Vector<unknown> | undefined, selection: Selection): Selection {
    const bound = this.#bound?.keys[0]
    if (typeof bound !== 'number' || !(key?.values instanceof Float64Array)) return selection
    const { values, nulls } = key
    const { sign } = this.sortKeys[0]!
    const kept = this.#scratch.rows
    let count = 0
    for (let at = 0; at < selection.count; at++) {
      const row = selection.rows[at]!
      if (sign * values[row]! <= sign * bound || nulls[row] === 1) kept[count++] = row
    }
    return { rows: kept, count }
  }

  #add(keys: readonly Vector<unknown>[], row: number): void {
    if (this.#bound !== undefined && !this.#precedes(keys, row, this.#bound)) return
    if (this.#candidates.push(this.#entry(keys, row)) >= 2 * this.limit) this.#trim()
  }

  #entry(keys: readonly Vector<unknown>[], row: number): Entry {
    return { keys: keys.map(key => valueAt(key, row)), sequence: this.#sequence + row, row, values: undefined }
  }

  #precedes(keys: readonly Vector<unknown>[], row: number, entry: Entry): boolean {
    for (let column = 0; column < keys.length; column++) {
      const order = this.#compareKey(column, valueAt(keys[column]!, row), entry.keys[column])
      if (order !== 0) return order < 0
    }
    return this.#sequence + row < entry.sequence
  }

  #compareKey(column: number, left: unknown, right: unknown): number {
    const order =
      left === null || right === null ? +(right === null) - +(left === null) : this.#comparators[column]!(left, right)
    return this.sortKeys[column]!.sign * order
  }

  #trim(): void {
    this.#candidates.sort((left, right) => {
      for (let column = 0; column < left.keys.length; column++) {
        const order = this.#compareKey(column, left.keys[column], right.keys[column])
        if (order !== 0) return order
      }
      return left.sequence - right.sequence
    })
    for (const entry of this.#candidates.splice(this.limit)) this.#release(entry)
    this.#bound = this.#candidates[this.limit - 1]
  }

  #finishPartition(): void {
    this.#trim()
    for (const entry of this.#candidates) this.#ready.push(entry)
    this.#candidates = []
    this.#bound = undefined
  }

  #copyNewEntries(batch: Batch): void {
    const isNew = (entry: Entry): boolean => entry.values === undefined
    const entries = [...this.#ready.filter(isNew), ...this.#candidates.filter(isNew)].sort(
      (left, right) => left.row - right.row,
    )
    if (entries.length === 0) return
    entries.forEach(({ row }, at) => {
      this.#scratch.rows[at] = row
    })
    const columns = this.schema.map((_, offset) =>
      batch.column(offset, { rows: this.#scratch.rows, count: entries.length }),
    )
    this.#held.add(entryBytes * entries.length)
    for (const entry of entries) {
      entry.keys = entry.keys.map(key => this.#held.hold(key))
      entry.values = columns.map(column => this.#held.hold(valueAt(column, entry.row)))
    }
  }

  #release({ keys, values }: Entry): void {
    if (values === undefined) return
    this.#held.add(-entryBytes)
    for (const value of [...keys, ...values]) this.#held.drop(value)
  }

  #takeReady(): Rows {
    const entries = this.#ready.slice(this.#readyAt, (this.#readyAt += this.#held.memory.batchRows))
    const columns = this.schema.map((_, offset) => vectorOf(entries.length, row => entries[row]!.values![offset]))
    for (const entry of entries) this.#release(entry)
    return { batch: { column: offset => columns[offset]! }, selection: firstRows(entries.length) }
  }
}
