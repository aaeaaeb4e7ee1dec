/**
 * Compares a table with its indexes, in both directions. Every snapshot must show them in agreement, so each batch takes a new one. The
 * check of a large table then neither falls behind GC nor reports what writers change meanwhile.
 */
import { equalBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { Snapshot } from '../txn/snapshot.js'
import type { Batch, Batches } from './batches.js'
import type { NamedValues } from './errors.js'
import { expiryOf, isDue, timeOfDay } from './expiry.js'
import { prefixEnd, queueKey, type KeyOrder, type Layout } from './keys.js'
import { claimValueOf } from './row-writes.js'
import { tableLimits } from './schema.js'
import { namedValues, StoredRow } from './stored-row.js'
import { bytesOf, latin1Of } from './values.js'
import type { TableVersions } from './versions.js'

export interface TableProblem {
  /** The index's name, or `(expiry)` for the queue from which the cluster deletes expired rows. */
  readonly index: string
  /**
   * - `missingEntry`: the index lacks a row. `staleEntry`: it has an entry that matches no row.
   * - `missingClaim`: a unique index does not reserve a row's values for it. `staleClaim`: it reserves values that no entry has.
   * - `duplicate`: several entries of a unique index have the same values.
   */
  readonly kind: 'missingEntry' | 'staleEntry' | 'missingClaim' | 'staleClaim' | 'duplicate'
  /** The index's columns and, if the problem is that of one row, its primary key. */
  readonly values: NamedValues
}

export interface TableCheck {
  readonly isConsistent: boolean
  /** Rows that have expired are checked, but not counted. */
  readonly rows: number
  /** The indexes that were checked: those that were complete from the start of the check to its end. */
  readonly indexes: readonly string[]
  /** The first 100 problems. */
  readonly problems: readonly TableProblem[]
}

/** The rows that are looked up together. Each may have 8 MiB. */
const lookUpRowsMax = 16

type Visit = (snapshot: Snapshot, rows: Batch['rows']) => Promise<void>

export class TableChecker {
  readonly #problems: TableProblem[] = []
  readonly #layout: Layout
  /** The indexes that have been complete at every snapshot so far. */
  #orders: readonly KeyOrder[] | undefined
  #done = 0
  #expired = 0

  constructor(
    readonly batches: Batches,
    readonly versions: TableVersions,
  ) {
    this.#layout = versions.opened
  }

  async run(): Promise<TableCheck> {
    await this.#walk(this.#layout.rows.prefix, undefined, (snapshot, batch) => this.#checkRows(snapshot, batch))
    const rows = this.#done - this.#expired
    for (const order of this.#orders!) {
      await this.#walk(order.prefix, order, (snapshot, batch) => this.#checkEntries(snapshot, order, batch))
      if (order.index!.isUnique)
        await this.#walk(order.prefixOf('u'), order, (snapshot, batch) => this.#checkClaims(snapshot, order, batch))
    }
    const problems = this.#problems
    return { isConsistent: problems.length === 0, rows, indexes: this.#orders!.map(({ name }) => name), problems }
  }

  /** @param order  the index to which the keys belong. The walk ends if that is dropped */
  async #walk(prefix: string, order: KeyOrder | undefined, visit: Visit): Promise<void> {
    const { batches } = this
    for (let from: string | undefined = prefix; from !== undefined;) {
      const snapshot = batches.client.snapshot()
      const { entries } = await this.versions.forReads(Snapshot.accessOf(snapshot), batches.each)
      const ready = entries.filter(({ index }) => index!.isReady)
      this.#orders = this.#orders?.filter(one => ready.some(other => other.prefix === one.prefix)) ?? ready
      if (order !== undefined && !this.#orders.includes(order)) return
      const { rows, next }: Batch = await batches.read(snapshot, prefix, from)
      if (rows.length > 0) await visit(snapshot, rows)
      await batches.report('checking', (this.#done += rows.length))
      from = next
    }
  }

  #found(order: Pick<KeyOrder, 'name'>, kind: TableProblem['kind'], values: NamedValues): void {
    if (this.#problems.length < tableLimits.findingsMax) this.#problems.push({ index: order.name, kind, values })
  }

  /** A key that is too long cannot exist. */
  async #get(snapshot: Snapshot, keys: readonly string[]): Promise<Map<string, Uint8Array | undefined>> {
    const valid = keys.filter(key => key.length <= limits.keyBytesMax)
    const values = await snapshot.batchGet(valid.map(bytesOf), this.batches.each)
    return new Map(valid.map((key, at) => [key, values[at]]))
  }

  async #checkRows(snapshot: Snapshot, batch: Batch['rows']): Promise<void> {
    const rows = batch.map(({ key, value }) => ({ key, cellOf: StoredRow.decode(value).get }))
    if (this.#layout.expiresAt !== undefined) await this.#checkQueue(snapshot, rows)
    for (const order of this.#orders!) {
      const wanted = rows.map(row => ({ ...row, entry: order.keyOf(row.cellOf), claim: order.claimOf(row.cellOf) }))
      const found = await this.#get(
        snapshot,
        wanted.flatMap(({ entry, claim }) => (claim === undefined ? [entry] : [entry, claim])),
      )
      for (const { key, cellOf, entry, claim } of wanted) {
        if (found.get(entry) === undefined) this.#found(order, 'missingEntry', namedValues(order.columns, cellOf))
        if (claim === undefined) continue
        const owner = found.get(claim)
        if (owner === undefined || !equalBytes(owner, claimValueOf(this.#layout, key)))
          this.#found(order, 'missingClaim', namedValues(order.columns, cellOf))
      }
    }
  }

  /** An entry of the queue without a row is no problem: the sweeper removes it. */
  async #checkQueue(snapshot: Snapshot, rows: readonly { key: string; cellOf: StoredRow['get'] }[]): Promise<void> {
    const wallTimeMs = await timeOfDay(this.#layout, Snapshot.accessOf(snapshot), this.batches.each)
    const wanted = rows.flatMap(({ key, cellOf }) => {
      const expiryMs = expiryOf(this.#layout, { get: cellOf })
      if (isDue(expiryMs, wallTimeMs)) this.#expired++
      const entry = queueKey(expiryMs, key)
      return entry === undefined ? [] : [{ entry, cellOf }]
    })
    const found = await this.#get(
      snapshot,
      wanted.map(({ entry }) => entry),
    )
    for (const { entry, cellOf } of wanted) {
      if (found.get(entry) === undefined)
        this.#found({ name: '(expiry)' }, 'missingEntry', namedValues(this.#layout.primaryKey, cellOf))
    }
  }

  async #checkEntries(snapshot: Snapshot, order: KeyOrder, batch: Batch['rows']): Promise<void> {
    for (let at = 0; at < batch.length; at += lookUpRowsMax) {
      const entries = batch.slice(at, at + lookUpRowsMax).map(({ key }) => {
        const cellOf = order.cellsOf(key)
        return { key, cellOf, rowKey: this.#layout.rows.keyOf(cellOf) }
      })
      const found = await this.#get(
        snapshot,
        entries.map(({ rowKey }) => rowKey),
      )
      for (const { key, cellOf, rowKey } of entries) {
        const row = found.get(rowKey)
        if (row === undefined || order.keyOf(StoredRow.decode(row).get) !== key)
          this.#found(order, 'staleEntry', namedValues(order.columns, cellOf))
      }
    }
  }

  /** Claims sort like entries, so one scan finds the entries of a batch of claims. */
  async #checkClaims(snapshot: Snapshot, order: KeyOrder, claims: Batch['rows']): Promise<void> {
    const entryPrefixOf = (claim: string): string => order.prefix + claim.slice(order.prefix.length)
    const start = entryPrefixOf(claims[0]!.key)
    const end = prefixEnd(entryPrefixOf(claims.at(-1)!.key))
    const counts = new Map(claims.map(({ key }) => [key, 0]))
    const entries = snapshot.scan(
      { start: bytesOf(start), end: bytesOf(end) },
      { ...this.batches.each, keysOnly: true },
    )
    for await (const { key } of entries) {
      const claim = order.claimOf(order.cellsOf(latin1Of(key))) ?? ''
      if (counts.has(claim)) counts.set(claim, counts.get(claim)! + 1)
    }
    const { columns } = order.index!
    for (const [claim, count] of counts) {
      if (count === 1) continue
      this.#found(order, count === 0 ? 'staleClaim' : 'duplicate', namedValues(columns, order.cellsOf(claim, columns)))
    }
  }
}
