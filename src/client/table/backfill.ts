/**
 * Gives the existing rows their entries in a new index, which writers already maintain.
 *
 * A batch locks no rows. A writer that changes a row's indexed values deletes its old entry, whether or not that exists, so it conflicts
 * with a batch that writes the entry from an older snapshot. The build's position is one key that each batch updates. That makes the build
 * resumable, and lets several processes run it at once without losing a finding.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { Transaction } from '../txn/transaction.js'
import type { Batch, Batches } from './batches.js'
import { IndexBuildError, valuesText, type Duplicate } from './errors.js'
import { isReplaceable } from './expiry.js'
import type { KeyOrder, Layout } from './keys.js'
import { present, RowWrites } from './row-writes.js'
import { tableLimits } from './schema.js'
import { namedValues, StoredRow } from './stored-row.js'
import { bytesOf, latin1Of } from './values.js'
import type { TableVersions } from './versions.js'

/** The state of a build, stored as JSON. */
interface Progress {
  /** The key of the next row. Absent once the build has ended. */
  next?: string | undefined
  rows: number
  /** The entry that a row cannot get, and the key of the row that has the same values. */
  readonly duplicates: [entry: string, rival: string][]
  /** The key of a row whose entry would be too long, and that length. */
  oversized?: [row: string, bytes: number]
}

/** How many duplicates an error's message shows. */
const shownMax = 3
/** How many rows of findings are read at once. Each may have 8 MiB. */
const recheckRows = 8

/** @returns the reason why the index cannot be completed, or undefined once every row has its entry */
export async function backfill(
  batches: Batches,
  versions: TableVersions,
  index: { readonly id: number; readonly name: string },
): Promise<IndexBuildError | undefined> {
  for (;;) {
    const step = await batches.transact(async txn => {
      const layout = await versions.forWrites(txn)
      const order = layout.entries.find(one => one.index!.id === index.id)
      return order && { layout, order, progress: await advance(batches, txn, layout, order) }
    })
    if (step === undefined) return droppedMeanwhile(versions.opened.name, index.name)
    await batches.report('building', step.progress.rows)
    if (step.progress.next === undefined) return failureOf(step.layout, step.order, step.progress)
  }
}

export const droppedMeanwhile = (table: string, index: string): IndexBuildError =>
  new IndexBuildError(table, index, 'another call has dropped it, or has found that it cannot be built')

async function advance(batches: Batches, txn: Transaction, layout: Layout, order: KeyOrder): Promise<Progress> {
  const key = bytesOf(order.prefixOf('p'))
  const stored = await txn.get(key)
  const { prefix } = layout.rows
  const progress: Progress =
    stored === undefined ? { next: prefix, rows: 0, duplicates: [] } : (JSON.parse(fromUtf8(stored)) as Progress)
  const hasEarlierFindings = hasFindings(progress)
  if (progress.next === undefined && !hasEarlierFindings) return progress
  if (progress.next !== undefined) {
    const { rows, next } = await batches.read(txn, prefix, progress.next)
    await addEntries(txn, layout, order, rows, progress)
    const hasFailed = progress.oversized !== undefined || progress.duplicates.length >= tableLimits.findingsMax
    progress.next = hasFailed ? undefined : next
    progress.rows += rows.length
  }
  const result =
    progress.next === undefined && hasEarlierFindings ? await recheck(txn, layout, order, progress) : progress
  txn.put(key, JSON.stringify(result))
  return result
}

const hasFindings = ({ duplicates, oversized }: Progress): boolean => duplicates.length > 0 || oversized !== undefined

/**
 * Tries the rows of the findings again, which may have been corrected since. If none is left, the build makes another pass, because it
 * may have skipped rows that it had no space to record. That pass writes only the missing entries.
 */
async function recheck(txn: Transaction, layout: Layout, order: KeyOrder, found: Progress): Promise<Progress> {
  const keys = found.duplicates.map(([entry]) => layout.rows.keyOf(order.cellsOf(entry)))
  if (found.oversized !== undefined) keys.push(found.oversized[0])
  const progress: Progress = { rows: found.rows, duplicates: [] }
  for (let from = 0; from < keys.length; from += recheckRows) {
    const part = keys.slice(from, from + recheckRows)
    const values = await txn.batchGet(part.map(bytesOf))
    const rows = values.flatMap((value, at) => (value === undefined ? [] : [{ key: part[at]!, value }]))
    await addEntries(txn, layout, order, rows, progress)
  }
  return hasFindings(progress) ? progress : { ...progress, next: layout.rows.prefix }
}

/**
 * Deletes the expired rows that would make the build fail: those whose entry is too long, and those that share their unique values with
 * another row. Other expired rows get their entries, like any row that is still stored.
 * @returns the remaining rows of the batch
 */
async function withoutExpiredRivals(
  txn: Transaction,
  layout: Layout,
  order: KeyOrder,
  rows: Batch['rows'],
): Promise<Batch['rows']> {
  const suspects = new Set(rows.filter(row => isOversized(order, row)).map(({ key }) => key))
  const byClaim = Map.groupBy(
    rows.filter(({ key }) => !suspects.has(key)),
    ({ value }) => order.claimOf(StoredRow.decode(value).get),
  )
  const claims = [...byClaim.keys()].filter(claim => claim !== undefined)
  for (const [at, owner] of (await txn.batchGet(claims.map(bytesOf))).entries()) {
    const rivals = new Set(byClaim.get(claims[at])!.map(({ key }) => key))
    if (owner !== undefined) rivals.add(latin1Of(owner))
    if (rivals.size > 1) for (const key of rivals) suspects.add(key)
  }
  const access = Transaction.accessOf(txn)
  const writes = new RowWrites(layout)
  const deleted = new Set<string>()
  for (const key of suspects) {
    const stored = await txn.get(bytesOf(key))
    const before = stored && StoredRow.decode(stored)
    if (before === undefined || !(await isReplaceable(layout, before, access))) continue
    writes.add({ before })
    deleted.add(key)
  }
  await writes.apply(txn, access, undefined)
  return rows.filter(({ key }) => !deleted.has(key))
}

const isOversized = (order: KeyOrder, { value }: Batch['rows'][number]): boolean =>
  order.keyOf(StoredRow.decode(value).get).length > limits.keyBytesMax

async function addEntries(
  txn: Transaction,
  layout: Layout,
  order: KeyOrder,
  batch: Batch['rows'],
  progress: Progress,
): Promise<void> {
  const rows = layout.expiresAt === undefined ? batch : await withoutExpiredRivals(txn, layout, order, batch)
  const wanted = rows.map(({ key, value }) => {
    const { get } = StoredRow.decode(value)
    return { row: key, entry: order.keyOf(get), claim: order.claimOf(get) }
  })
  const oversized = wanted.find(({ entry }) => entry.length > limits.keyBytesMax)
  if (oversized !== undefined) {
    progress.oversized = [oversized.row, oversized.entry.length]
    return
  }
  const keys = wanted.flatMap(({ entry, claim }) => (claim === undefined ? [entry] : [entry, claim]))
  const found = await txn.batchGet(keys.map(bytesOf))
  const values = new Map(keys.map((key, at) => [key, found[at] && latin1Of(found[at])]))
  for (const { row, entry, claim } of wanted) {
    // A writer has been here first. Writing the entry again would only conflict with the row's next change.
    if (values.get(entry) !== undefined) continue
    if (claim !== undefined) {
      const rival = values.get(claim)
      if (rival !== undefined) {
        if (progress.duplicates.length < tableLimits.findingsMax) progress.duplicates.push([entry, rival])
        continue
      }
      values.set(claim, row)
      txn.put(bytesOf(claim), bytesOf(row))
    }
    txn.put(bytesOf(entry), present)
  }
}

function failureOf(layout: Layout, order: KeyOrder, { duplicates, oversized }: Progress): IndexBuildError | undefined {
  const { name, primaryKey, rows } = layout
  if (oversized !== undefined) {
    const row = valuesText(namedValues(primaryKey, rows.cellsOf(oversized[0])))
    const reason = `the entry of the row with ${row} would have ${oversized[1]} bytes, and the limit is ${limits.keyBytesMax}`
    return new IndexBuildError(name, order.name, `${reason}. Shorten its values, and call addIndex again`)
  }
  if (duplicates.length === 0) return undefined
  const named = duplicates.map(([entry, rival]): Duplicate => {
    const cellOf = order.cellsOf(entry)
    return {
      values: namedValues(order.index!.columns, cellOf),
      keys: [namedValues(primaryKey, rows.cellsOf(rival)), namedValues(primaryKey, cellOf)],
    }
  })
  const shown = named
    .slice(0, shownMax)
    .map(
      ({ values, keys }) => `the rows with ${keys.map(valuesText).join(' and with ')} both have ${valuesText(values)}`,
    )
  const more = named.length > shownMax ? `; the error's duplicates list ${named.length - shownMax} more` : ''
  const reason = `${shown.join('; ')}${more}. Change or delete such rows, and call addIndex again`
  return new IndexBuildError(name, order.name, reason, named)
}
