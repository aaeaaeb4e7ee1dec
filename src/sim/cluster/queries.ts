/**
 * Serves the queries of typed tables in a simulated store.
 *
 * A real store decodes rows in the addon and runs plans on worker threads, and a simulation has neither. Here the store's own admission
 * and executors run in one event, on rows that the client's decoder reads. The executors are slow to load, so only the runs that need
 * queries import this file.
 */
import { indexPrefix, readDatums } from '../../client/table/keys.js'
import { notStarted } from '../../wire/context.js'
import type { Column } from '../../client/table/schema.js'
import { StoredRow } from '../../client/table/stored-row.js'
import { latin1Of, type Cell } from '../../client/table/values.js'
import { PackedRows, type Row } from '../../common/encoding/rows.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { knobValues } from '../../common/knobs.js'
import { err, ok } from '../../common/result.js'
import type { CoprocessorRequest, CoprocessorResult } from '../../coprocessor/api.js'
import { newVector, setValue } from '../../coprocessor/expr/vector.js'
import type { IndexScan, RowSource, ScanBatch, TableScan } from '../../coprocessor/plan/scan.js'
import { taskKnobs } from '../../coprocessor/plan/task.js'
import { queryHandler } from '../../coprocessor/query/handler.js'
import { runQuery } from '../../coprocessor/query/run.js'
import { areInRegion } from '../../coprocessor/scan/ranges.js'
import { readPage, type PagePosition, type RowPage } from '../../coprocessor/scan/row-pages.js'
import { PlanError } from '../../coprocessor/types/errors.js'
import { kindOf } from '../../coprocessor/types/field-type.js'
import type { ReadAt } from '../../mvcc/read.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import type { RegionView } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RangeReads } from '../../txn/api.js'

const memoryBytesMax = 256 << 20
const entryPrefixBytes = wirePrefixBytes + indexPrefix(0, 'i', 0).length
const limits = knobValues(taskKnobs, undefined)
/** A plan of a typed table has no function of the time or of chance. */
const host = {
  checkpoint: (): void => undefined,
  wallMs: () => 0,
  randomBytes: (count: number) => new Uint8Array(count),
}

/** @param reads  undefined until the store is serving */
export const simulatedQueries = (reads: () => RangeReads | undefined): RpcHandler<'Query'> =>
  queryHandler({
    run: (request, done) => {
      const store = reads()
      if (store === undefined) done(err(notStarted(request.context)))
      store?.openRanges(request, {
        refused: done,
        blocked: ([error]) => {
          done(ok({ kind: 'blocked', error: error! }))
        },
        seen: (view, at) => {
          done(resultOf(request, view, at))
        },
      })
      return () => undefined
    },
  })

function resultOf(request: CoprocessorRequest, view: RegionView, at: ReadAt): CoprocessorResult {
  const { ranges, codec, program, pagingSize } = request
  if (!areInRegion(ranges, view.region, codec))
    return err({ kind: 'InvalidArgument', reason: `a key range is outside region ${view.region.regionId}` })
  const sources: PageSource[] = []
  const task = runQuery(program.type, program.bytes, {
    openSource: scan => (sources[0] = new PageSource(scan as TableScan | IndexScan, request, view, at)),
    nowMs: () => 0,
    ...{ limits, host, memoryBytesMax, pagingSize },
  })
  try {
    let step = task.next()
    while (step.done !== true) step = task.next()
    const [source] = sources
    if (source?.blocked !== undefined) return ok({ kind: 'blocked', error: source.blocked })
    const key = step.value.isComplete ? undefined : source?.resume
    return ok({
      kind: 'data',
      data: step.value.data,
      resume: key && { key, descending: source!.scan.descending },
      dataVersion: undefined,
      details: { waitMs: 0, processMs: 0, rows: 0, bytes: 0, versions: 0 },
    })
  } catch (error) {
    if (error instanceof PlanError) return err({ kind: 'InvalidArgument', reason: error.message })
    throw error
  }
}

class PageSource implements RowSource {
  /** The lock at which the scan has ended. */
  blocked: KeyError | undefined
  #from: PagePosition = { rangesDone: 0, key: undefined }
  readonly #given: Row[] | undefined
  readonly #columns: readonly Column[]

  constructor(
    readonly scan: TableScan | IndexScan,
    readonly request: CoprocessorRequest,
    readonly view: RegionView,
    readonly at: ReadAt,
  ) {
    this.#given = request.givenRows?.unpack()
    this.#columns = scan.columns.map(({ id, type }): Column => {
      const kind = kindOf(type)
      return { name: '', id, type: kind === 'int' ? 'bigint' : kind === 'real' ? 'double' : 'bytes', isNullable: true }
    })
  }

  /** Where the rest of the ranges starts, or in a descending scan ends. */
  get resume(): Uint8Array | undefined {
    const { rangesDone, key } = this.#from
    const { ranges } = this.request
    return key ?? (this.scan.descending ? ranges[ranges.length - 1 - rangesDone]?.end : ranges[rangesDone]?.start)
  }

  rangeCounts(): readonly number[] {
    return []
  }

  next(rowsMax: number): ScanBatch | undefined {
    const rows = this.#given === undefined ? this.#read(rowsMax) : this.#given.splice(0, rowsMax)
    if (rows === undefined || (rows.length === 0 && this.#given !== undefined)) return undefined
    const cells = rows.map(row => this.#cellsOf(row))
    const vectors = this.#columns.map(column => {
      const vector = newVector<Cell>(rows.length)
      for (const [row, cellOf] of cells.entries()) setValue(vector, row, cellOf(column))
      return vector
    })
    return { count: rows.length, column: offset => vectors[offset]! }
  }

  #read(rowsMax: number): Row[] | undefined {
    if (this.resume === undefined || this.blocked !== undefined) return undefined
    const { descending } = this.scan
    const read = (count: number): RowPage =>
      readPage(this.view.reader, this.at, this.request.ranges, { from: this.#from, descending, rowsMax: count })
    let page = read(rowsMax)
    // The rows before a lock come first, because they may satisfy a limit.
    if (page.blocked !== undefined && page.rowRanges.length > 0) page = read(page.rowRanges.length)
    this.blocked = page.blocked
    this.#from = page.next
    return new PackedRows(page.rows, page.rowRanges.length).unpack()
  }

  #cellsOf({ key, value }: Row): (column: Column) => Cell {
    if (this.scan.kind === 'table') return StoredRow.decode(value).get
    return readDatums(latin1Of(key.subarray(entryPrefixBytes)), this.#columns)
  }
}
