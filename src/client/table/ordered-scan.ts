/**
 * Reads rows or index entries in key order for a query with a limit, and hardly more of them than its caller takes.
 *
 * It merges several parts, each of which is in order. Nobody knows in advance which parts have the first rows, so each part gets a
 * small share at first, and a part that runs out gets twice as many. All parts together hold about as many rows as are being taken.
 */
import type { KeyRange } from '../../common/keys/key-range.js'
import type { QueryPlan, ResultChunk } from '../../wire/query-messages.js'
import { RangeQueue } from '../routing/range-queue.js'
import { fanOut } from './fan-out.js'
import { pagesOf, type Run } from './region-pages.js'
import type { Cell } from './values.js'

/** A request costs more than a few rows, so the parts read this many further rows in total, and at least `partRowsMin` each. */
const spareRows = 64
const partRowsMin = 4

/** The rows that a plan produces. */
export interface KeyedRows {
  readonly plan: QueryPlan
  readonly decode: (chunk: ResultChunk) => Cell[][]
  /** The range of engine keys that holds just this row. */
  readonly rangeOf: (row: readonly Cell[]) => KeyRange
  /** Compares rows of different parts in scan order. */
  readonly compare: (left: readonly Cell[], right: readonly Cell[]) => number
}

interface Part {
  /** What has not been read. Undefined once the part has no further rows. */
  unread: RangeQueue | undefined
  /** The rows that have been read and not taken. The next one is last. */
  rows: Cell[][]
  /** How many rows were last requested. */
  batch: number
}

export class OrderedScan {
  #parts: Part[]

  constructor(
    readonly run: Run,
    readonly source: KeyedRows,
    parts: readonly (readonly KeyRange[])[],
  ) {
    this.#parts = parts
      .filter(ranges => ranges.length > 0)
      .map(ranges => ({ unread: new RangeQueue(ranges, source.plan.descending), rows: [], batch: 0 }))
  }

  /** @returns the next rows; fewer than `count` only if there are no more */
  async take(count: number): Promise<Cell[][]> {
    const taken: Cell[][] = []
    while (taken.length < count) {
      if (this.#parts.some(({ rows }) => rows.length === 0)) await this.#refill(count, count - taken.length)
      let first = this.#parts[0]
      if (first === undefined) break
      for (const part of this.#parts)
        if (part !== first && this.source.compare(part.rows.at(-1)!, first.rows.at(-1)!) < 0) first = part
      taken.push(first.rows.pop()!)
    }
    return taken
  }

  /** Afterwards, each remaining part has a row. */
  async #refill(count: number, missing: number): Promise<void> {
    const parts = this.#parts
    const share = Math.ceil((count / 2 + spareRows) / parts.length)
    const capacity = count + spareRows - parts.reduce((sum, { rows }) => sum + rows.length, 0)
    const empty = parts.filter(({ rows, unread }) => rows.length === 0 && unread !== undefined)
    for (const part of empty) {
      const grown = Math.max(partRowsMin, Math.min(capacity, Math.max(share, 2 * part.batch)))
      part.batch = parts.length === 1 ? missing : Math.min(missing, grown)
    }
    const settings = { concurrency: this.run.concurrency, keepsOrder: false, startsSmall: false }
    for await (const { part, rows } of fanOut(empty.values(), one => this.#read(one), settings))
      part.rows = rows.reverse()
    this.#parts = parts.filter(({ rows }) => rows.length > 0)
  }

  async *#read(part: Part): AsyncGenerator<{ part: Part; rows: Cell[][] }, void> {
    const { plan, decode, rangeOf } = this.source
    const unread = part.unread!
    const limit = { kind: 'limit', expressions: [], aggregates: [], limit: part.batch } as const
    const rows: Cell[][] = []
    for await (const chunks of pagesOf(this.run, { ...plan, steps: [...plan.steps, limit] }, unread.rest))
      rows.push(...chunks.flatMap(decode))
    if (rows.length < part.batch) part.unread = undefined
    else unread.drop([rangeOf(rows.at(-1)!)])
    yield { part, rows }
  }
}
