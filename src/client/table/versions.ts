/**
 * Finds a table's indexes as of a timestamp, and keeps a writer from committing with outdated ones.
 *
 * A transaction reads the catalog record at its snapshot. Snapshot isolation would let it commit after an index was added, with rows that
 * the index lacks. Locking the record would prevent that, but all writers would then contend for it. Instead, a writer reads the record
 * again at its commit timestamp, after all its prewrites, and rolls back if the indexes differ. So a writer either maintains a new index,
 * or commits below the index's creation and had its locks in place by then, where the build finds them. No lease is involved, so a writer
 * may pause anywhere for any time. docs/design/table-changes.md has the whole argument.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { PdPath } from '../../pd/api.js'
import type { KarstClient } from '../client.js'
import type { ReadOptions } from '../raw-client.js'
import type { Deadline } from '../txn/calls.js'
import { toTxnKey } from '../txn/keys.js'
import type { Snapshot } from '../txn/snapshot.js'
import type { ReadAccess, SnapshotReads } from '../txn/snapshot-reads.js'
import { Transaction } from '../txn/transaction.js'
import { columnsOf, schemaOf } from './catalog.js'
import { TableChangedError, TableDroppedError } from './errors.js'
import { catalogKey, lastTableIdKey, layoutOf } from './keys.js'
import type { Layout } from './keys.js'
import { decodeTable } from './stored-table.js'
import type { StoredTable } from './stored-table.js'
import { bytesOf } from './values.js'

export type Source = Transaction | Snapshot

const indexIdsOf = ({ indexes }: Layout): string => indexes.map(({ id }) => id).join()

function isStoredAs(opened: Layout, stored: StoredTable): boolean {
  const all = columnsOf(stored)
  const shapeOf = ({ id, isAlterable, primaryKey, indexes }: Layout): string =>
    JSON.stringify([
      id,
      isAlterable,
      primaryKey,
      isAlterable ? [] : indexes.map(index => [index.id, index.isUnique, index.columns]),
    ])
  return (
    opened.columns.every(({ id, name, type }) => all[id - 1]?.name === name && all[id - 1]!.type === type) &&
    shapeOf(layoutOf(schemaOf(opened.name, stored, opened.columns))) === shapeOf(opened)
  )
}

/** One per `Table`. For a table that is not alterable it reads nothing, except once after a restore or a rewind. */
export class TableVersions {
  /** The layout at the highest timestamp at which this object has read one. */
  latest: Layout
  #latestTs = 0n
  /** The record from which `latest` was built. */
  #record = ''
  readonly #keyspace: number
  readonly #client: KarstClient
  /** The history in which `opened` is known to be right (history.ts). */
  #historyMark: number
  readonly #path: PdPath | undefined
  readonly #ofReads = new WeakMap<SnapshotReads, Layout>()
  readonly #ofWriters = new WeakMap<Transaction, Layout>()

  /** @param opened  the layout that `openTable` found. All later ones share its columns */
  constructor(
    readonly opened: Layout,
    keyspace: number,
    client: KarstClient,
  ) {
    this.#client = client
    this.#path = client.pd.path
    this.#historyMark = this.#presentMark
    this.latest = opened
    this.#keyspace = keyspace
  }

  get #presentMark(): number {
    return this.#path?.historyMark ?? 0
  }

  /** Whether a read needs `at` or `forReads`. */
  get mayHaveChanged(): boolean {
    return this.opened.isAlterable || this.#historyMark !== this.#presentMark
  }

  /** After a restore or a rewind, the ids of this table and of its columns may belong to others. @throws TableDroppedError */
  async #checkHistory({ timeoutMs, signal }: Deadline): Promise<void> {
    const mark = this.#presentMark
    const { name } = this.opened
    const record = await this.#client
      .snapshot()
      .get(bytesOf(catalogKey(name)), { timeoutMs, ...(signal && { signal }) })
    if (record === undefined || !isStoredAs(this.opened, decodeTable(name, record)))
      throw new TableDroppedError(
        name,
        'is not the one that was opened, as after a restore or a rewind: call openTable again',
      )
    this.#historyMark = mark
  }

  /** The layout for reads. At a snapshot from before its creation the table is empty, so any layout will do. @throws TableDroppedError */
  async at(reads: SnapshotReads, deadline: Deadline): Promise<Layout> {
    if (this.#historyMark !== this.#presentMark) await this.#checkHistory(deadline)
    return (this.opened.isAlterable ? await this.#read(reads, deadline) : undefined) ?? this.opened
  }

  /** Like `at`, for the next read of a transaction or a snapshot. */
  async forReads(access: ReadAccess, options: ReadOptions = {}): Promise<Layout> {
    return this.mayHaveChanged ? await this.at(await access.reads(options), access.deadline(options)) : this.opened
  }

  /** The layout for all writes of the transaction, which then commits only if that has the table's indexes. Calls must not overlap. */
  async forWrites(txn: Transaction, options: ReadOptions = {}): Promise<Layout> {
    if (this.#historyMark !== this.#presentMark) await this.#checkHistory(Transaction.accessOf(txn).deadline(options))
    const known = this.opened.isAlterable ? this.#ofWriters.get(txn) : this.opened
    if (known !== undefined) return known
    const access = Transaction.accessOf(txn)
    const layout = await this.#read(await access.reads(options), access.deadline(options))
    if (layout === undefined) throw new TableChangedError(this.opened.name)
    this.#ofWriters.set(txn, layout)
    Transaction.checkAtCommit(txn, async (reads, deadline) => {
      if (indexIdsOf(await this.at(reads, deadline)) !== indexIdsOf(layout)) throw new TableChangedError(layout.name)
    })
    return layout
  }

  /** @returns undefined if the table was created after this snapshot */
  async #read(reads: SnapshotReads, deadline: Deadline): Promise<Layout | undefined> {
    const known = this.#ofReads.get(reads)
    if (known !== undefined) return known
    const { name, id } = this.opened
    const get = async (key: string): Promise<Uint8Array | undefined> =>
      (await reads.get(toTxnKey(this.#keyspace, bytesOf(key)), deadline)).value
    const record = await get(catalogKey(name))
    const layout = record && this.#layoutOf(record, reads.ts)
    if (layout !== undefined) {
      this.#ofReads.set(reads, layout)
      return layout
    }
    // Table ids only grow, so the last one shows whether this table has existed yet.
    const lastId = await get(lastTableIdKey)
    if (lastId === undefined || Number(fromUtf8(lastId)) < id) return undefined
    throw new TableDroppedError(name)
  }

  /** @returns undefined if the record is that of a dropped table, or of another one with this name */
  #layoutOf(record: Uint8Array, ts: bigint): Layout | undefined {
    const { name, id, columns } = this.opened
    const text = fromUtf8(record)
    let layout = this.latest
    if (text !== this.#record) {
      const stored = decodeTable(name, record)
      if (stored.id !== id || stored.isDropped) return undefined
      layout = layoutOf(schemaOf(name, stored, columns))
    }
    if (ts >= this.#latestTs) [this.latest, this.#latestTs, this.#record] = [layout, ts, text]
    return layout
  }
}
