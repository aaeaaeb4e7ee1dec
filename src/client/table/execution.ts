/** Runs a statement at its snapshot, records or locks what it reads, and delivers typed rows. */
import { checkOptions, checkSignal } from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { AbortedError } from '../errors.js'
import { newProgress } from '../progress.js'
import { isSnapshotRead, type SnapshotReadOption } from '../txn/get-options.js'
import type { RowCursor } from '../txn/plain-reads.js'
import { ScanHold } from '../txn/scan-holds.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { optionNames } from '../warnings.js'
import { choosePath } from './access-path.js'
import { wantsExpired, type ExpiredOption } from './expiry.js'
import { prefixEnd } from './keys.js'
import { untilFirstExpiry, withoutDueRows } from './live-rows.js'
import { lockedRows } from './locked-rows.js'
import { resultTypeOf } from './merging.js'
import { recordingReads } from './query-reads.js'
import { searchRows } from './search.js'
import { Sources, wireKeyOf } from './sources.js'
import type { Statement } from './statement.js'
import { toValue, whole, type Cell, type Value } from './values.js'

export interface QueryOptions extends SnapshotReadOption, ExpiredOption {
  /** The time limit for each request to a store, with its retries. Default: that of the transaction or the client. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
  /** The most regions that are read at once, from 1 to 64. Default 8. */
  readonly concurrency?: number
  /** The most groups, or rows to sort, that the client holds. With more, the query fails with LimitExceededError. Default 2,000,000. */
  readonly bufferRows?: number
  /** With false, the stores neither read nor fill their column cache. */
  readonly cache?: boolean
}

export const queryFields = {
  timeoutMs: true,
  signal: true,
  concurrency: true,
  bufferRows: true,
  cache: true,
  snapshot: true,
  withExpired: true,
} as const
const queryNames = optionNames<QueryOptions>('a query', queryFields)

const concurrencyMax = 64
/** The upper limit of the `bufferRows` option: about the most entries that a Map can hold. */
const bufferRowsMax = 16_000_000
const pageRows = 4_096

export async function* execute(
  given: Statement,
  open: () => ReadAccess,
  options: QueryOptions = {},
  hold = new ScanHold(),
  cursor: RowCursor = {},
): AsyncGenerator<Record<string, Value>[], void, undefined> {
  checkOptions(options)
  checkSignal(options.signal)
  const { timeoutMs, signal, concurrency = 8, bufferRows = 2_000_000, cache = true } = options
  whole('concurrency', concurrency, concurrencyMax)
  whole('bufferRows', bufferRows, bufferRowsMax)
  const withExpired = wantsExpired(options)
  const [access, left, { layout }] = [open(), new AbortController(), given]
  const either = signal === undefined ? left.signal : AbortSignal.any([signal, left.signal])
  const each = { ...(timeoutMs !== undefined && { timeoutMs }), signal: either }
  const { keyspace, warnings, plainReads, isPessimistic } = access
  const readSet = isSnapshotRead(options) ? undefined : access.readSet
  warnings.checkOptions(queryNames, options)
  const own = access.ownWrites(
    wireKeyOf(keyspace, layout.rows.prefix),
    wireKeyOf(keyspace, prefixEnd(layout.rows.prefix)),
  )
  const recording = plainReads && { reads: plainReads, open: plainReads.beginScan(cursor), isPessimistic }
  const progress = newProgress()
  try {
    const run = {
      reads: await access.reads(each),
      keyspace,
      deadline: () => {
        hold.touch()
        const deadline = access.deadline(each)
        return deadline.progress === undefined ? { ...deadline, progress } : deadline
      },
      concurrency,
      skipsCache: !cache,
      onFetched: given.onFetched,
    }
    hold.owner = access.owner
    hold.begin(run.reads)
    const current = given.versions.mayHaveChanged ? await given.versions.at(run.reads, run.deadline()) : layout
    const stored = { ...given, layout: current }
    const statement =
      withExpired || !current.expiresAt ? stored : withoutDueRows(stored, await run.reads.timeOfDay(run.deadline()))
    if (statement.limit === 0) return
    const sources = new Sources(run, statement, choosePath(statement, own.length > 0), own)
    const { locking } = statement
    const search = (from: Sources): AsyncGenerator<Cell[][], void> => searchRows(from, { readSet, bufferRows })
    let pages: AsyncIterable<Cell[][]>
    const reads = isPessimistic ? plainReads : undefined
    if (locking !== undefined)
      pages = untilFirstExpiry(sources, readSet, from =>
        lockedRows({ sources: from, locking, each, bufferRows, search, reads }),
      )
    else if (readSet !== undefined || recording === undefined) pages = search(sources)
    else pages = recordingReads(search(sources), sources, recording)
    for await (const page of access.pages(typedPages(statement, pages))) {
      if (signal?.aborted === true) throw new AbortedError({ cause: signal.reason })
      yield page
      hold.touch()
    }
  } catch (error) {
    throw withCallerStack(error)
  } finally {
    hold.end()
    // Without a reason, it would create an exception with a stack for every query.
    left.abort('the query has ended')
  }
}

/** Like `execute`, row by row. Each row that the program takes shows that the query is still being read. */
export async function* executeRows(
  statement: Statement,
  open: () => ReadAccess,
  options?: QueryOptions,
): AsyncGenerator<Record<string, Value>, void, undefined> {
  const hold = new ScanHold()
  const cursor: RowCursor = {}
  for await (const page of execute(statement, open, options, hold, cursor)) {
    for (const row of page) {
      hold.touch()
      cursor.onTake?.()
      yield row
    }
  }
}

/** Applies the limit, and turns cells into the program's objects. */
async function* typedPages(
  statement: Statement,
  pages: AsyncIterable<Cell[][]>,
): AsyncGenerator<Record<string, Value>[], void> {
  const columns = [
    ...[...statement.fields].map(([name, { type }]) => ({ name, type })),
    ...[...(statement.aggregation?.aggregates ?? [])].map(([name, aggregate]) => ({
      name,
      type: resultTypeOf(aggregate),
    })),
  ]
  const objectOf = (cells: readonly Cell[]): Record<string, Value> => {
    const row: Record<string, Value> = {}
    for (let at = 0; at < columns.length; at++) {
      const { name, type } = columns[at]!
      row[name] = toValue(type, cells[at]!, name)
    }
    return row
  }
  let wanted = statement.limit
  for await (const rows of pages) {
    const count = Math.min(rows.length, wanted)
    for (let from = 0; from < count; from += pageRows)
      yield rows.slice(from, Math.min(count, from + pageRows)).map(objectOf)
    if ((wanted -= count) === 0) return
  }
}
