/** Where the partial results of a query come from: key ranges, rows found through an index, and a transaction's own rows. */
import { compareBytes } from '../../common/encoding/bytes.js'
import { PackedRows, type Row } from '../../common/encoding/rows.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { engineKeyOf, wireKey } from '../../rawkv/codec.js'
import type { QueryPlan, ResultChunk } from '../../wire/query-messages.js'
import { nextKey } from '../arguments.js'
import { RefusedError } from '../errors.js'
import { inTxnMode } from '../txn/keys.js'
import type { OwnWrite } from '../txn/own-writes.js'
import { sortedPartsOf, type AccessPath } from './access-path.js'
import { fanOut } from './fan-out.js'
import type { TextRange } from './keys.js'
import { comparatorOf } from './merging.js'
import { OrderedScan, type KeyedRows } from './ordered-scan.js'
import { pagesOf, regionParts, resultOfRows, rowCountOf, type Run } from './region-pages.js'
import { isWhole, readChunk, rowsOf, type Chunk } from './result-chunks.js'
import type { Column } from './schema.js'
import type { Statement } from './statement.js'
import { scanPlan } from './store-plan.js'
import { columnTerm, type Term } from './term.js'
import { bytesOf, type Cell, type ColumnType } from './values.js'

type Pages = AsyncGenerator<readonly ResultChunk[], void>

/** The most index entries that are looked up at once, and the most rows of a merge's page. */
const batchRowsMax = 4_096
/** After look-ups that did not fill a limit, the next batch has at least this many entries to spare. */
const spareLookUps = 16
/** The largest top-n limit for which a store may divide a region's scan among its workers. */
const partRowsMax = 1_024
/** The most uncommitted rows of a transaction that one request carries. */
const ownRowsMax = 1_024
const ownBytesMax = 1 << 20

export const wireKeyOf = (keyspace: number, key: string): Uint8Array => inTxnMode(wireKey(keyspace, bytesOf(key)))

export function checkedChunk(chunk: ResultChunk, types: readonly ColumnType[]): Chunk {
  if (!isWhole(chunk, types.length)) throw new RefusedError('its result does not have the columns of the query')
  return readChunk(chunk, types)
}

/** Cuts the ranges of single keys out of the ranges. Both are sorted. */
function without(ranges: readonly KeyRange[], keys: readonly KeyRange[]): readonly KeyRange[] {
  const kept: KeyRange[] = []
  let at = 0
  for (const { start: first, end } of ranges) {
    let start = first
    for (; at < keys.length && compareBytes(keys[at]!.start, end) < 0; at++) {
      if (compareBytes(keys[at]!.start, start) < 0) continue
      kept.push({ start, end: keys[at]!.start })
      start = keys[at]!.end
    }
    kept.push({ start, end })
  }
  return kept.filter(({ start, end }) => compareBytes(start, end) < 0)
}

/** Receives a page of index entries before their rows are read. Each function returns the cells of one entry. */
export type OnLookUp = (entries: readonly ((column: Column) => Cell)[]) => void

export class Sources {
  readonly #ownKeys: readonly KeyRange[]

  /** @param own  the transaction's versions of the table's rows, in key order */
  constructor(
    readonly run: Run,
    readonly statement: Statement,
    readonly path: AccessPath,
    readonly own: readonly OwnWrite[],
    readonly onLookUp?: OnLookUp,
  ) {
    this.#ownKeys = own.map(({ key }) => ({ start: engineKeyOf(key), end: engineKeyOf(nextKey(key)) }))
  }

  async *pages(plan: QueryPlan): Pages {
    yield* this.ownPages(plan)
    yield* this.storedPages(plan)
  }

  /** If the path has a direction, each page comes before all later ones in that order. Rows that were looked up are unsorted in a page. */
  async *storedPages(plan: QueryPlan): Pages {
    const {
      path,
      statement: { limit, aggregation, orderBy },
    } = this
    const stopsEarly =
      limit < Infinity && aggregation === undefined && (orderBy.length === 0 || path.direction !== undefined)
    if (!path.looksUpRows) yield* this.#scanned(this.#divisible(plan), this.#storedRanges(path.ranges), stopsEarly)
    else if (stopsEarly) yield* this.#firstLookedUp(plan)
    else yield* this.#allLookedUp(plan)
  }

  /** The stored rows of a merge that looks up none, in order. Each starts with these terms. */
  async *mergedRows(terms: readonly Term[]): AsyncGenerator<Cell[][], void> {
    const scan = this.#orderedScan(terms)
    for (let missing = this.statement.limit; missing > 0; missing -= batchRowsMax) {
      const count = Math.min(missing, batchRowsMax)
      const rows = await scan.take(count)
      yield rows
      if (rows.length < count) return
    }
  }

  /** Its rows have these terms, and then the columns of the path's `sequence`. */
  #orderedScan(leading: readonly Term[]): OrderedScan {
    const { run, statement, path } = this
    const { order, sequence } = path
    const terms = [...leading, ...sequence.map(columnTerm)]
    const types = terms.map(({ type }) => type)
    const plan = scanPlan(statement, path, terms)
    const source: KeyedRows = {
      plan,
      decode: chunk => rowsOf(checkedChunk(chunk, types)),
      rangeOf: row => this.#pointRange(order.keyOf(column => row[leading.length + sequence.indexOf(column)]!)),
      compare: comparatorOf(sequence.map((_, at) => ({ offset: leading.length + at, descending: plan.descending }))),
    }
    return new OrderedScan(
      run,
      source,
      sortedPartsOf(path).map(({ ranges }) => this.#storedRanges(ranges)),
    )
  }

  /** Lets stores divide a region among their workers. Each part has a result of its own, so that result must be small. */
  #divisible(plan: QueryPlan): QueryPlan {
    const last = plan.steps.at(-1)
    const isSmall =
      last?.kind === 'aggregation' ? last.expressions.length === 0 : last?.kind === 'topN' && last.limit <= partRowsMax
    return isSmall && this.path.direction === undefined ? { ...plan, partsMax: this.run.concurrency } : plan
  }

  #engineRange({ start, end }: TextRange): KeyRange {
    return {
      start: engineKeyOf(wireKeyOf(this.run.keyspace, start)),
      end: engineKeyOf(wireKeyOf(this.run.keyspace, end)),
    }
  }

  #pointRange(key: string): KeyRange {
    return this.#engineRange({ start: key, end: `${key}\0` })
  }

  /** The ranges in engine keys, without the transaction's own rows. */
  #storedRanges(ranges: readonly TextRange[]): readonly KeyRange[] {
    return without(
      ranges.map(range => this.#engineRange(range)),
      this.#ownKeys,
    )
  }

  #scanned(plan: QueryPlan, ranges: readonly KeyRange[], startsSmall: boolean): Pages {
    const { run, path } = this
    return fanOut(regionParts(run, ranges, plan.descending), part => pagesOf(run, plan, part), {
      concurrency: run.concurrency,
      keepsOrder: path.direction !== undefined,
      startsSmall,
    })
  }

  /** Reads only as many entries as the limit needs. The more of their rows do not match, the more entries the next batch has. */
  async *#firstLookedUp(plan: QueryPlan): Pages {
    const scan = this.#orderedScan([])
    let missing = this.statement.limit
    for (let misses = 0; missing > 0;) {
      const count = Math.min(batchRowsMax, missing + (misses === 0 ? 0 : spareLookUps + 2 * misses))
      const entries = await scan.take(count)
      let found = 0
      for await (const chunks of this.#lookedUp(plan, entries, this.path.sequence)) {
        found += rowCountOf(chunks)
        yield chunks
      }
      if (entries.length < count) return
      missing -= found
      misses += count - found
    }
  }

  /** Reads the index one page ahead. */
  async *#allLookedUp(plan: QueryPlan): Pages {
    const { run, statement, path } = this
    const columns = this.onLookUp === undefined ? statement.layout.primaryKey : path.order.columns
    const types = columns.map(({ type }) => type)
    const indexPlan = { ...scanPlan(statement, path, columns.map(columnTerm)), scanRowsMax: batchRowsMax }
    const indexPages = fanOut(
      regionParts(run, this.#storedRanges(path.ranges), indexPlan.descending),
      part => pagesOf(run, indexPlan, part),
      { concurrency: 1, keepsOrder: true, startsSmall: false },
    )
    for await (const chunks of indexPages) {
      const entries = chunks.flatMap(chunk => rowsOf(checkedChunk(chunk, types)))
      yield* this.#lookedUp(plan, entries, columns)
    }
  }

  /** Reads the rows of index entries from their regions concurrently. @param columns  those of the entries */
  async *#lookedUp(plan: QueryPlan, entries: readonly Cell[][], columns: readonly Column[]): Pages {
    const cells = entries.map(entry => (column: Column) => entry[columns.indexOf(column)]!)
    this.onLookUp?.(cells)
    const keys = cells.map(cellOf => this.statement.layout.rows.keyOf(cellOf))
    const points = keys.sort().map(key => this.#pointRange(key))
    const found = this.#scanned(plan, without(points, this.#ownKeys), false)
    if (this.path.direction === undefined) return yield* found
    const page: ResultChunk[] = []
    for await (const chunks of found) page.push(...chunks)
    yield page
  }

  /** The stores evaluate the plan for own rows too, so that expressions have a single implementation. */
  async *ownPages(plan: QueryPlan): Pages {
    const rows = this.own.filter((write): write is Row => write.value !== undefined)
    for (let from = 0, to = 0; from < rows.length; from = to) {
      for (let bytes = 0; to < rows.length && to - from < ownRowsMax && bytes < ownBytesMax; to++) {
        bytes += rows[to]!.key.length + rows[to]!.value.length
      }
      yield await resultOfRows(
        this.run,
        plan,
        { key: engineKeyOf(rows[from]!.key), isBefore: false },
        PackedRows.of(rows.slice(from, to)),
      )
    }
  }
}
