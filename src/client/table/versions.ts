/**
 * Finds a table's indexes as of a timestamp, and keeps a writer from committing with outdated ones.
 *
 * A transaction reads the catalog record at its snapshot. Snapshot isolation would let it commit after an index was added, with rows that
 * the index lacks. Locking the record would prevent that, but all writers would then contend for it. Instead, a writer reads the record
 * again at its commit timestamp, after all its prewrites, and rolls back if the indexes differ. So a writer either maintains a new index,
 * or commits below the index's creation and had its locks in place by then, where the build finds them. No lease is involved, so a writer
 * may pause anywhere for any time. In a one-phase commit, the leader checks instead that the record has not changed at all.
 * docs/design/table-changes.md has the whole argument.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { PdPath } from '../../pd/api.js'
import type { KarstClient } from '../client.js'
import type { ReadOptions } from '../raw-client.js'
import type { Deadline } from '../txn/calls.js'
import { toTxnKey } from '../txn/keys.js'
import type { Snapshot } from '../txn/snapshot.js'
import type { CommitCheck, ReadAccess, SnapshotReads } from '../txn/snapshot-reads.js'
import { Transaction } from '../txn/transaction.js'
import { columnsOf, schemaOf, type Registered } from './catalog.js'
import { CopyMark } from './copy-mark.js'
import { TableChangedError, TableDroppedError } from './errors.js'
import { catalogKey, layoutOf, tablePrefix, type Layout } from './keys.js'
import { Presence } from './presence.js'
import { decodeTable, readTable, writeTable, type StoredTable } from './stored-table.js'
import { keepId } from './table-ids.js'
import { bytesOf } from './values.js'

export type Source = Transaction | Snapshot

const indexIdsOf = ({ indexes }: Layout): string => indexes.map(({ id }) => id).join()

function isStoredAs(opened: Layout, stored: StoredTable): boolean {
  const all = columnsOf(stored)
  const shapeOf = ({ id, isAlterable, primaryKey, indexes, expiresAt }: Layout): string =>
    JSON.stringify([
      id,
      isAlterable,
      primaryKey,
      expiresAt,
      isAlterable ? [] : indexes.map(index => [index.id, index.isUnique, index.columns]),
    ])
  return (
    opened.columns.every(({ id, name, type }) => all[id - 1]?.name === name && all[id - 1]!.type === type) &&
    shapeOf(layoutOf(schemaOf(opened.name, stored, opened.columns))) === shapeOf(opened)
  )
}

const restored = 'is not the one that was opened, as after a restore or a rewind: call openTable again'
const destroyed = 'was destroyed after it was opened: call openTable again'

/** One per `Table`. Of a table that is not alterable, it only checks that the catalog still has it. */
export class TableVersions {
  /** The layout that `openTable` found. All later ones share its columns. */
  readonly opened: Layout
  readonly copyMark: CopyMark
  readonly #stored: StoredTable
  /** The table was created at or before this timestamp. */
  readonly #openedTs: bigint
  readonly #presence: Presence
  readonly #probes = new WeakMap<Transaction, Promise<boolean>>()
  /** The layout at the highest timestamp at which this object has read one. */
  latest: Layout
  #latestTs = 0n
  /** The record from which `latest` was built. */
  #record = ''
  /** The last record that was found to be this table's. */
  #ownRecord: string | undefined
  readonly #recordKey: Uint8Array
  readonly #client: KarstClient
  /** The history in which `opened` is known to be right (history.ts). */
  #historyMark: number
  readonly #path: PdPath | undefined
  readonly #ofReads = new WeakMap<SnapshotReads, Layout>()
  readonly #ofWriters = new WeakMap<Transaction, Layout>()

  /** @param reads  a snapshot from after the table's registration */
  constructor({ schema, stored }: Registered, reads: SnapshotReads, keyspace: number, client: KarstClient) {
    this.latest = this.opened = layoutOf(schema)
    this.#stored = stored
    this.#openedTs = reads.ts
    this.#presence = new Presence(reads, async (at, deadline) => this.#isOwn(await this.#recordAt(at, deadline)))
    this.#client = client
    this.#path = client.pd.path
    this.#historyMark = this.#presentMark
    this.#recordKey = toTxnKey(keyspace, bytesOf(catalogKey(schema.name)))
    this.copyMark = new CopyMark(keyspace, schema.name)
  }

  get #presentMark(): number {
    return this.#path?.historyMark ?? 0
  }

  /** Whether a read needs `at` or `forReads`. */
  get mayHaveChanged(): boolean {
    return this.opened.isAlterable || this.#historyMark !== this.#presentMark || this.#presence.isDue
  }

  async #recordAt(reads: SnapshotReads, deadline: Deadline): Promise<Uint8Array | undefined> {
    return (await reads.get(this.#recordKey, deadline)).value
  }

  #isOwn(record: Uint8Array | undefined): boolean {
    if (record === undefined) return false
    const text = fromUtf8(record)
    if (text === this.#ownRecord) return true
    const stored = decodeTable(this.opened.name, record)
    if (!isStoredAs(this.opened, stored)) return false
    this.copyMark.observe(stored)
    this.#ownRecord = text
    return true
  }

  /** After a restore or a rewind, the ids of this table and of its columns may belong to others. @throws TableDroppedError */
  async #checkHistory({ timeoutMs, signal }: Deadline): Promise<void> {
    const mark = this.#presentMark
    const { name } = this.opened
    const record = await this.#client
      .snapshot()
      .get(bytesOf(catalogKey(name)), { timeoutMs, ...(signal && { signal }) })
    if (!this.#isOwn(record)) throw new TableDroppedError(name, restored)
    this.#historyMark = mark
  }

  /**
   * A table that is not alterable goes on after a destruction of all its keys, as an empty one, unless its name has been taken.
   * A writer first stores its record again, so that the next `openTable` finds the rows.
   * @throws TableDroppedError
   */
  async #checkDestroyed({ timeoutMs, signal }: Deadline, isWriter: boolean): Promise<void> {
    const { name, id } = this.opened
    const check = async (txn: Transaction): Promise<void> => {
      const found = await readTable(txn, name)
      if (found !== undefined && isStoredAs(this.opened, found)) return
      if (this.#historyMark !== this.#presentMark) throw new TableDroppedError(name, restored)
      // Keys that have survived may lack their index entries, or have columns that this record lacks.
      const survivors = await txn.scan({ prefix: bytesOf(tablePrefix(id)) }, { limit: 1, keysOnly: true }).toArray()
      if (found !== undefined || survivors.length > 0) throw new TableDroppedError(name, destroyed)
      if (!isWriter) return
      await keepId(txn, id)
      writeTable(txn, name, this.#stored)
    }
    await this.#client.transact(check, { isolation: 'snapshot', timeoutMs, ...(signal && { signal }) })
  }

  /** Starts the check of `confirmWrite`, so that it overlaps the writer's own requests. */
  expectWrite(txn: Transaction, options: ReadOptions = {}): void {
    if (this.opened.isAlterable || this.#probes.has(txn)) return
    this.#probes.set(txn, this.#presence.probe(Transaction.accessOf(txn).deadline(options)))
  }

  /** Resolves if the catalog has this table. `forWrites` checks that for an alterable one. @throws TableDroppedError */
  async confirmWrite(txn: Transaction, options: ReadOptions = {}): Promise<void> {
    if (this.opened.isAlterable || (await this.#probes.get(txn))) return
    const access = Transaction.accessOf(txn)
    const deadline = access.deadline(options)
    if (!(await this.#presence.findAt(await access.reads(options), deadline)))
      await this.#checkDestroyed(deadline, true)
    this.#probes.set(txn, Promise.resolve(true))
  }

  async #confirmRead(reads: SnapshotReads, deadline: Deadline): Promise<void> {
    // The check goes to the reader's own replica, so a stale read stays in its zone. An earlier snapshot may lack the record.
    if (reads.ts < this.#openedTs || (await this.#presence.find(reads, deadline))) return
    await this.#checkDestroyed(deadline, false)
    this.#presence.trust()
  }

  /** The layout for reads. At a snapshot from before its creation the table is empty, so any layout will do. @throws TableDroppedError */
  async at(reads: SnapshotReads, deadline: Deadline): Promise<Layout> {
    if (this.#historyMark !== this.#presentMark) await this.#checkHistory(deadline)
    if (this.opened.isAlterable) return (await this.#read(reads, deadline)) ?? this.opened
    if (this.#presence.isDue) await this.#confirmRead(reads, deadline)
    return this.opened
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
    const snapshot = await access.reads(options)
    const layout = await this.#read(snapshot, access.deadline(options))
    if (layout === undefined) throw new TableChangedError(this.opened.name)
    this.#ofWriters.set(txn, layout)
    const check: CommitCheck = async (reads, deadline) => {
      if (indexIdsOf(await this.at(reads, deadline)) !== indexIdsOf(layout)) throw new TableChangedError(layout.name)
      await this.copyMark.checkCommit(txn, reads, deadline)
    }
    Transaction.checkAtCommit(txn, Object.assign(check, { premise: { key: this.#recordKey, readTs: snapshot.ts } }))
    return layout
  }

  /** @returns undefined if the table was created after this snapshot */
  async #read(reads: SnapshotReads, deadline: Deadline): Promise<Layout | undefined> {
    const known = this.#ofReads.get(reads)
    if (known !== undefined) return known
    const record = await this.#recordAt(reads, deadline)
    const layout = record && this.#layoutOf(record, reads.ts)
    if (layout !== undefined) {
      this.#ofReads.set(reads, layout)
      return layout
    }
    if (reads.ts < this.#openedTs) return undefined
    throw new TableDroppedError(this.opened.name)
  }

  /** @returns undefined if the record is that of a dropped table, or of another one with this name */
  #layoutOf(record: Uint8Array, ts: bigint): Layout | undefined {
    const { name, id, columns } = this.opened
    const text = fromUtf8(record)
    let layout = this.latest
    if (text !== this.#record) {
      const stored = decodeTable(name, record)
      if (stored.id !== id || stored.isDropped) return undefined
      // After a destruction, another client may have stored the record again as it knew it, without the columns that were added since.
      if (ts >= this.#openedTs && !isStoredAs(this.opened, stored)) return undefined
      this.copyMark.observe(stored)
      layout = layoutOf(schemaOf(name, stored, columns))
    }
    if (ts >= this.#latestTs) [this.latest, this.#latestTs, this.#record] = [layout, ts, text]
    return layout
  }
}
