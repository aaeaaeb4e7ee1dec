/** Combines the stores' partial results in the client. */
import { LimitExceededError } from '../errors.js'
import type { Aggregate } from './expressions.js'
import type { Chunk } from './result-chunks.js'
import { compareCells, narrowed, type Cell, type ColumnType } from './values.js'

export interface SortOffset {
  readonly offset: number
  readonly descending: boolean
}

export const comparatorOf =
  (keys: readonly SortOffset[]) =>
  (left: readonly Cell[], right: readonly Cell[]): number => {
    for (const { offset, descending } of keys) {
      const order = compareCells(left[offset]!, right[offset]!)
      if (order !== 0) return descending ? -order : order
    }
    return 0
  }

/** Collects rows, and keeps the first `limit` in an order. */
export class Sorter {
  readonly #rows: Cell[][] = []

  constructor(
    readonly keys: readonly SortOffset[],
    readonly limit: number,
    readonly rowsMax: number,
  ) {}

  add(rows: readonly Cell[][]): void {
    for (const row of rows) this.#rows.push(row)
    if (this.#rows.length > Math.min(2 * this.limit, this.rowsMax)) this.sorted()
    if (this.#rows.length > this.rowsMax) throw new LimitExceededError('bufferRows', this.#rows.length, this.rowsMax)
  }

  sorted(): Cell[][] {
    this.#rows.sort(comparatorOf(this.keys)).length = Math.min(this.#rows.length, this.limit)
    return this.#rows
  }
}

/** Merges sorted rows into a sorted stream, and reads that no faster than the consumer. */
export async function* mergedWith(
  pages: AsyncIterable<Cell[][]>,
  rows: readonly Cell[][],
  keys: readonly SortOffset[],
): AsyncGenerator<Cell[][], void> {
  const compare = comparatorOf(keys)
  let next = 0
  for await (const page of pages) {
    const last = page.at(-1)
    const from = next
    while (last !== undefined && next < rows.length && compare(rows[next]!, last) <= 0) next++
    yield next === from ? page : page.concat(rows.slice(from, next)).sort(compare)
  }
  yield rows.slice(next)
}

type Combine = (left: NonNullable<Cell>, right: NonNullable<Cell>) => Cell

const addDoubles: Combine = (left, right) => (left as number) + (right as number)
const addIntegers: Combine = (left, right) =>
  typeof left === 'number' && typeof right === 'number' && Number.isSafeInteger(left + right)
    ? left + right
    : narrowed(BigInt(left) + BigInt(right))

/** One column of the stores' partial aggregates. */
interface Part {
  readonly type: ColumnType
  readonly combine: Combine
  readonly cells: Cell[]
}

function partsOf({ name, argument: { type } }: Aggregate<unknown>): Part[] {
  const count: Part = { type: 'integer', combine: addIntegers, cells: [] }
  const sum: Part = { type, combine: type === 'double' ? addDoubles : addIntegers, cells: [] }
  if (name === 'min' || name === 'max') {
    return [{ type, combine: (left, right) => (left < right === (name === 'min') ? left : right), cells: [] }]
  }
  return name === 'avg' ? [sum, count] : [name === 'sum' ? sum : count]
}

export const resultTypeOf = ({ name, argument }: Aggregate<unknown>): ColumnType =>
  name === 'count' ? 'integer' : name === 'avg' ? 'double' : argument.type

/** Merges the partial aggregates of each group. */
export class GroupMerger {
  /** The types of the stores' columns. */
  readonly types: readonly ColumnType[]
  readonly #parts: readonly Part[][]
  readonly #keys: Cell[][]
  readonly #groups = new Map<Cell, number>()

  constructor(
    readonly aggregates: readonly Aggregate<unknown>[],
    keyTypes: readonly ColumnType[],
    readonly groupsMax: number,
  ) {
    this.#parts = aggregates.map(partsOf)
    this.#keys = keyTypes.map(() => [])
    this.types = [...this.#parts.flat().map(({ type }) => type), ...keyTypes]
    if (keyTypes.length === 0) this.#groups.set('', 0)
  }

  add({ rows, columns }: Chunk): void {
    const parts = this.#parts.flat()
    const keys = columns.slice(parts.length)
    for (let row = 0; row < rows; row++) {
      const group = this.#groupOf(keys, row)
      for (let at = 0; at < parts.length; at++) {
        const { cells, combine } = parts[at]!
        const known = cells[group] ?? null
        const cell = columns[at]![row]!
        cells[group] = known === null ? cell : cell === null ? known : combine(known, cell)
      }
    }
  }

  /** The group keys, then the aggregates. */
  rows(): Cell[][] {
    const columns = [
      ...this.#keys,
      ...this.aggregates.map(({ name }, at) => {
        const [{ cells }, counts] = this.#parts[at]! as [Part, Part?]
        return Array.from({ length: this.#groups.size }, (_, group): Cell => {
          const cell = cells[group] ?? null
          return name === 'count'
            ? (cell ?? 0)
            : counts === undefined || cell === null
              ? cell
              : Number(cell) / Number(counts.cells[group])
        })
      }),
    ]
    return Array.from({ length: this.#groups.size }, (_, group) => columns.map(cells => cells[group]!))
  }

  #groupOf(keys: readonly (readonly Cell[])[], row: number): number {
    const name = keys.length === 1 ? keys[0]![row]! : keys.map(cells => spelled(cells[row]!)).join()
    const known = this.#groups.get(name)
    if (known !== undefined) return known
    const group = this.#groups.size
    if (group === this.groupsMax) throw new LimitExceededError('bufferRows', group + 1, this.groupsMax)
    this.#groups.set(name, group)
    for (let at = 0; at < keys.length; at++) this.#keys[at]!.push(keys[at]![row]!)
    return group
  }
}

/** Encodes a cell as part of a group key. A string gets a length prefix, so it cannot be confused with adjacent cells or with null. */
const spelled = (cell: Cell): string => (typeof cell === 'string' ? `${cell.length}:${cell}` : String(cell))
