/** Where the partial results of a query come from: key ranges, rows found through an index, and a transaction's own rows. */
import { compareBytes } from '../../common/encoding/bytes.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { Row } from '../../common/encoding/rows.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { engineKeyOf, wireKey } from '../../rawkv/codec.js'
import type { QueryPlan, ResultChunk } from '../../wire/query-messages.js'
import { nextKey } from '../arguments.js'
import { RefusedError } from '../errors.js'
import { inTxnMode } from '../txn/keys.js'
import type { OwnWrite } from '../txn/own-writes.js'
import type { AccessPath } from './access-path.js'
import { fanOut } from './fan-out.js'
import type { TextRange } from './keys.js'
import { pagesOf, regionParts, resultOfRows } from './region-pages.js'
import type { Run } from './region-pages.js'
import { isWhole, readChunk } from './result-chunks.js'
import type { Chunk } from './result-chunks.js'
import type { Column } from './schema.js'
import type { Statement } from './statement.js'
import { lookUpPlan } from './store-plan.js'
import { bytesOf } from './values.js'
import type { Cell, ColumnType } from './values.js'

type Pages = AsyncGenerator<readonly ResultChunk[], void>

/** The most index entries per page of an index lookup. */
const lookUpRowsMax = 4_096
const lookUpRowsMin = 64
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
    const ranges = path.ranges.map(range => this.#engineRange(range))
    if (path.looksUpRows) yield* this.#lookedUp(plan, ranges, stopsEarly)
    else yield* this.#scanned(this.#divisible(plan), without(ranges, this.#ownKeys), stopsEarly)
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

  #scanned(plan: QueryPlan, ranges: readonly KeyRange[], startsSmall: boolean): Pages {
    const { run, path } = this
    return fanOut(regionParts(run, ranges, plan.descending), part => pagesOf(run, plan, part), {
      concurrency: run.concurrency,
      keepsOrder: path.direction !== undefined,
      startsSmall,
    })
  }

  /** Reads the index one page ahead, and the rows of that page from their regions concurrently. */
  async *#lookedUp(plan: QueryPlan, ranges: readonly KeyRange[], stopsEarly: boolean): Pages {
    const { run, statement, path } = this
    const { primaryKey, rows } = statement.layout
    const scanRowsMax = stopsEarly ? Math.min(lookUpRowsMax, Math.max(lookUpRowsMin, statement.limit)) : lookUpRowsMax
    const wanted = this.onLookUp === undefined ? primaryKey : path.order.columns
    const indexPlan = { ...lookUpPlan(statement, path, wanted), scanRowsMax }
    const indexPages = fanOut(
      regionParts(run, ranges, indexPlan.descending),
      part => pagesOf(run, indexPlan, part, lookUpRowsMax),
      { concurrency: 1, keepsOrder: true, startsSmall: false },
    )
    for await (const entries of indexPages) {
      const cells = entries
        .map(chunk =>
          checkedChunk(
            chunk,
            wanted.map(({ type }) => type),
          ),
        )
        .flatMap(({ rows: length, columns }) =>
          Array.from({ length }, (_, row) => (column: Column) => columns[wanted.indexOf(column)]![row]!),
        )
      this.onLookUp?.(cells)
      const keys = cells.map(cellOf => rows.keyOf(cellOf))
      const points = without(
        keys.sort().map(key => this.#engineRange({ start: key, end: `${key}\0` })),
        this.#ownKeys,
      )
      const found = this.#scanned(plan, points, false)
      if (path.direction === undefined) {
        yield* found
      } else {
        const page: ResultChunk[] = []
        for await (const chunks of found) page.push(...chunks)
        yield page
      }
    }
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
