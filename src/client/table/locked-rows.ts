/**
 * A query that locks its rows, as SQL's FOR UPDATE does.
 *
 * The stores cannot lock while they scan. So the client finds candidates in the snapshot and locks them one by one. A lock returns the
 * row's latest version, which may no longer match, so a store then evaluates the query on that version. It is not known in advance how
 * many candidates a limit needs: the search starts small, and is repeated on the same snapshot with four times as many, or with enough
 * to get past the rows that are known to be locked.
 */
import type { Row } from '../../common/encoding/rows.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import { LockTimeoutError } from '../txn/errors.js'
import type { PlainReads } from '../txn/plain-reads.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { notSerializable } from '../txn/txn-options.js'
import { choosePath } from './access-path.js'
import { HeldRows } from './held-rows.js'
import { hasAllColumns, rowKeysOf } from './query-reads.js'
import { checkedChunk, Sources, wireKeyOf } from './sources.js'
import { rowsOf } from './result-chunks.js'
import type { Locking, Statement } from './statement.js'
import { resultPlan } from './store-plan.js'
import { columnTerm } from './term.js'
import { bytesOf, type Cell } from './values.js'

export interface ForUpdateOptions {
  /**
   * Leave out the rows that other transactions have locked, instead of waiting. It needs a pessimistic transaction. The locks
   * protect the rows that it returns, and a serializable commit checks nothing else of the query.
   */
  readonly skipLocked?: boolean
  /** How long to wait for each row's lock, as in `getForUpdate`. */
  readonly waitMs?: number
}

/** Candidates beyond the limit in the first search. */
const spareRows = 16
/** Locked rows are evaluated and delivered in groups of up to this size. */
const groupRowsMax = 64
const groupBytesMax = 1 << 20

export interface LockingRun {
  readonly sources: Sources
  readonly locking: Locking
  /** The options of each request. */
  readonly each: ReadOptions
  readonly bufferRows: number
  /** Runs a query without locks. */
  readonly search: (sources: Sources) => AsyncIterable<Cell[][]>
  /** The unchecked reads of a pessimistic transaction. */
  readonly reads: PlainReads | undefined
}

export async function* lockedRows(given: LockingRun): AsyncGenerator<Cell[][], void> {
  const { statement, run } = given.sources
  let wanted = statement.limit
  let group = [] as Row[]
  let bytes = 0
  let held: HeldRows | undefined
  for await (const key of candidates(given, () => held?.size ?? 0)) {
    if (held?.isStale === true) held = undefined
    if ((await held?.has(key)) === true) continue
    const value = await lock(given, key)
    if (value instanceof LockTimeoutError) {
      held ??= new HeldRows(run, statement.layout.rows.prefix, given.locking.txn.startTs)
      held.living.add(value.heldBy)
      continue
    }
    if (value === undefined) continue
    group.push({ key: wireKeyOf(run.keyspace, key), value })
    bytes += value.length
    if (group.length < Math.min(wanted, groupRowsMax) && bytes < groupBytesMax) continue
    const rows = await evaluated(given, group)
    yield rows
    if ((wanted -= rows.length) === 0) return
    group = []
    bytes = 0
  }
  if (group.length > 0) yield await evaluated(given, group)
}

/** The keys of the rows that match in the snapshot, in the query's order, each once. */
async function* candidates(
  { sources, search, bufferRows }: LockingRun,
  heldCount: () => number,
): AsyncGenerator<string, void> {
  const { statement, run, own } = sources
  const { primaryKey, rows: order } = statement.layout
  const fields = new Map(primaryKey.map(column => [column.name, columnTerm(column)]))
  const seen = new Set<string>()
  for (let limit = statement.limit + spareRows; ; limit += Math.max(3 * limit, heldCount())) {
    const keys: Statement = { ...statement, fields, limit }
    let found = 0
    for await (const rows of search(new Sources(run, keys, choosePath(keys, own.length > 0), own))) {
      for (const row of rows.slice(0, limit - found)) {
        const key = order.keyOf(column => row[primaryKey.indexOf(column)]!)
        if (seen.has(key)) continue
        if (limit < Infinity && seen.add(key).size > bufferRows)
          throw new LimitExceededError('bufferRows', seen.size, bufferRows)
        yield key
      }
      if ((found += rows.length) >= limit) break
    }
    if (found < limit) return
  }
}

/** @returns the row; undefined if it has been deleted; the error if it is skipped */
async function lock(
  { sources, locking, each, reads }: LockingRun,
  key: string,
): Promise<Uint8Array | LockTimeoutError | undefined> {
  const { txn, skipLocked } = locking
  const waitMs = skipLocked === true ? 0 : locking.waitMs
  const wire = wireKeyOf(sources.run.keyspace, key)
  const wasStale = reads?.isStale(wire) === true
  try {
    const value = await txn.getForUpdate(bytesOf(key), { ...each, ...(waitMs !== undefined && { waitMs }) })
    // The program sees this value only if the row still matches, and only in the selected columns.
    if (wasStale && value !== undefined) reads.onUnseen(wire)
    return value
  } catch (error) {
    if (skipLocked === true && error instanceof LockTimeoutError) return error
    throw error
  }
}

/** The results for those rows that satisfy the conditions, in the given order. */
async function evaluated({ sources, reads }: LockingRun, rows: readonly Row[]): Promise<Cell[][]> {
  const { run, statement } = sources
  const plain: Statement = { ...statement, orderBy: [], limit: Infinity, indexName: 'primary' }
  const path = choosePath(plain, true)
  const types = [...plain.fields.values()].map(({ type }) => type)
  const result: Cell[][] = []
  for await (const chunks of new Sources(run, plain, path, rows).ownPages(resultPlan(plain, path, false)))
    result.push(...chunks.flatMap(chunk => rowsOf(checkedChunk(chunk, types))))
  if (reads === undefined || !hasAllColumns(statement)) return result
  for (const key of result.map(rowKeysOf(sources)!)) reads.onLockedRead(key)
  return result
}

/** @throws InvalidArgumentError */
export function checkLocking({ skipLocked, waitMs }: ForUpdateOptions, { isPessimistic, readSet }: ReadAccess): void {
  if (skipLocked !== undefined && typeof skipLocked !== 'boolean')
    throw new InvalidArgumentError('skipLocked must be true or false')
  if (skipLocked !== true) return
  if (waitMs !== undefined)
    throw new InvalidArgumentError('skipLocked never waits, so it cannot be combined with waitMs')
  if (readSet?.isRequested === true) throw notSerializable('a query with skipLocked')
  if (!isPessimistic)
    throw new InvalidArgumentError('skipLocked needs a transaction that takes locks: begin it with pessimistic: true')
}
