/**
 * Copies the rows of one table into an empty one, which is how a table becomes alterable.
 *
 * Until its end, nothing keeps other clients from writing the source, so the copy is compared with it before it counts as done.
 * The comparison takes many snapshots, so a watch of the source reports the writes to rows that it has passed.
 * The copy's state is stored in the target. A repeated call therefore resumes, and one after the end does nothing,
 * however the target has changed since.
 */
import { equalBytes, fromUtf8 } from '../../common/encoding/bytes.js'
import { InvalidArgumentError } from '../errors.js'
import { Snapshot } from '../txn/snapshot.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { Transaction } from '../txn/transaction.js'
import type { Watch } from '../txn/watch.js'
import type { Batch, Batches, BatchOptions } from './batches.js'
import { columnsOf } from './catalog.js'
import { clearMarks, setMark } from './copy-mark.js'
import { TableDroppedError, valuesText } from './errors.js'
import { expiryOf, isDue, timeOfDay } from './expiry.js'
import { copyKey, type Layout } from './keys.js'
import { probeAgeMsMax } from './presence.js'
import { RowWrites } from './row-writes.js'
import type { Column } from './schema.js'
import { namedValues, StoredRow } from './stored-row.js'
import { readTable } from './stored-table.js'
import { bytesOf, latin1Of } from './values.js'
import type { Source, TableVersions } from './versions.js'

export interface CopyOptions extends BatchOptions {
  /** The source stays in use, and accepts writes after the copy. They do not reach the target. Default false. */
  readonly keepWritable?: boolean
}

/** The state of a copy, stored as JSON. */
interface Progress {
  /** The key of the source's next row. Absent once all rows are copied. */
  readonly next?: string | undefined
  readonly rows: number
  readonly isChecked: boolean
}

/** How often the end of a copy checks whether its watch has caught up. */
const pollMs = 20

export class TableCopy {
  readonly #key: Uint8Array
  /** Each stored column of the source, with the target's column of that name. */
  #pairs: readonly (readonly [from: Column, to: Column])[] = []
  /** The first write to the source during this call, or the error of its watch. */
  #failure: Error | undefined

  constructor(
    readonly batches: Batches,
    readonly from: TableVersions,
    readonly to: TableVersions,
    readonly keepsWritable: boolean,
  ) {
    this.#key = bytesOf(copyKey(to.opened.id, from.opened.id))
  }

  /** @returns the number of rows that were copied, by this call and by earlier ones */
  async run(): Promise<number> {
    const { batches, from, to } = this
    const start = await Snapshot.accessOf(batches.client.snapshot()).reads(batches.each)
    const known = await batches.transact(async txn => {
      await to.forReads(Transaction.accessOf(txn))
      const progress = await this.#progress(txn)
      if (progress?.isChecked === true) return progress
      await from.forReads(Transaction.accessOf(txn))
      const source = await readTable(txn, from.opened.name)
      if (source?.id !== from.opened.id) throw new TableDroppedError(from.opened.name)
      this.#pairs = pairsOf(from.opened, columnsOf(source), to.opened)
      return progress
    })
    if (known?.isChecked === true) return known.rows
    const watch = batches.client.watch({
      prefix: bytesOf(from.opened.rows.prefix),
      from: start.ts,
      withOldValues: from.opened.expiresAt !== undefined,
    })
    void this.#observe(watch)
    try {
      return await this.#copy(watch)
    } finally {
      watch.close()
    }
  }

  /** Either table may be the one whose rows expire. */
  #timeOfDay(access: ReadAccess): Promise<number> {
    const { opened } = this.from.opened.expiresAt === undefined ? this.to : this.from
    return timeOfDay(opened, access, this.batches.each)
  }

  async #observe(watch: Watch): Promise<void> {
    const { name, rows } = this.from.opened
    try {
      for await (const { key, value, oldValue, commitTs } of watch) {
        if (value === undefined && oldValue !== undefined) {
          const wallTimeMs = await this.#timeOfDay(Snapshot.accessOf(this.batches.client.snapshot(commitTs)))
          if (this.#liveRow(oldValue, wallTimeMs) === undefined) continue
        }
        const suffix = latin1Of(key).slice(rows.prefix.length)
        this.#failure = suffix === '' ? new TableDroppedError(name) : this.#difference(suffix)
        return
      }
    } catch (error) {
      this.#failure = error as Error
    }
  }

  /** Waits until the watch has seen everything that is committed now, or has found a write. */
  async #catchUp(watch: Watch): Promise<void> {
    const access = Snapshot.accessOf(this.batches.client.snapshot())
    const { ts, calls } = await access.reads(this.batches.each)
    const deadline = access.deadline(this.batches.each)
    while (this.#failure === undefined && watch.resolvedTs < ts)
      await calls.pause(pollMs, deadline, `the watch of table ${this.from.opened.name} has not caught up`)
  }

  async #copy(watch: Watch): Promise<number> {
    const { batches, from, to } = this
    let progress: Progress
    do {
      progress = await batches.transact(txn => this.#advance(txn))
      await batches.report('copying', progress.rows)
    } while (progress.next !== undefined)
    await this.#compare()
    if (this.#failure === undefined) await this.#mark()
    await this.#catchUp(watch)
    const failure = await batches.transact(async txn => {
      await to.forWrites(txn)
      // Once another process has finished, the source may be emptied.
      if ((await this.#progress(txn))?.isChecked === true) return undefined
      if (this.#failure === undefined) txn.put(this.#key, JSON.stringify({ ...progress, isChecked: true }))
      return this.#failure
    })
    if (failure === undefined) return progress.rows
    // The source is still in use, and its writers must not be sent to a table that lacks rows.
    await this.#unlessChecked(txn => setMark(txn, from.opened, to.opened, false))
    throw failure
  }

  /** Runs a transaction, unless another process has finished the copy. */
  #unlessChecked(body: (txn: Transaction) => Promise<void>): Promise<void> {
    return this.batches.transact(async txn => {
      if ((await this.#progress(txn))?.isChecked !== true) await body(txn)
    })
  }

  /** Resolves when every write that begins sees the mark. The watch reports those that commit until then. */
  async #mark(): Promise<void> {
    const { batches, from, to } = this
    await this.#unlessChecked(async txn => {
      await setMark(txn, from.opened, to.opened, !this.keepsWritable)
      await clearMarks(txn, to.opened)
    })
    if (this.keepsWritable || from.opened.isAlterable) return
    const { calls } = await Snapshot.accessOf(batches.client.snapshot()).reads(batches.each)
    // The margin is for clocks that run at different rates.
    await calls.router.sleep(1.1 * probeAgeMsMax, batches.each.signal)
  }

  async #progress(source: Source): Promise<Progress | undefined> {
    const stored = await source.get(this.#key, this.batches.each)
    return stored && (JSON.parse(fromUtf8(stored)) as Progress)
  }

  async #advance(txn: Transaction): Promise<Progress> {
    const access = Transaction.accessOf(txn)
    const source = await this.from.forReads(access)
    const target = await this.to.forWrites(txn)
    const before = await this.#progress(txn)
    if (before !== undefined && before.next === undefined) return before
    if (before === undefined && (await this.batches.read(txn, target.rows.prefix)).rows.length > 0)
      throw new InvalidArgumentError(`copyFrom needs an empty table, and ${target.name} has rows`)
    const { rows, next } = await this.batches.read(txn, source.rows.prefix, before?.next)
    const writes = new RowWrites(target)
    const wallTimeMs = await this.#timeOfDay(access)
    const live = rows.flatMap(({ value }) => this.#liveRow(value, wallTimeMs) ?? [])
    for (const after of live) writes.add({ after })
    await writes.apply(txn, access, undefined)
    const after = { next, rows: (before?.rows ?? 0) + live.length, isChecked: false }
    txn.put(this.#key, JSON.stringify(after))
    return after
  }

  /** Converts a row of the source. @returns undefined if it has expired by the target's definition, so that it may be deleted any time */
  #liveRow(value: Uint8Array, timeMs: number): StoredRow | undefined {
    const given = StoredRow.decode(value)
    const row = new StoredRow()
    for (const [from, to] of this.#pairs) row.set(to, given.get(from))
    return isDue(expiryOf(this.to.opened, row), timeMs) ? undefined : row
  }

  /** Walks both tables in step. They have the same primary key, so their row keys differ only in the prefix. */
  async #compare(): Promise<void> {
    const { batches } = this
    const source = this.from.opened
    const target = this.to.opened
    const suffixOf = (key: string): string => key.slice(source.rows.prefix.length)
    for (let [from, done] = ['', 0]; ;) {
      const snapshot = batches.client.snapshot()
      // Another process has finished, and may have begun to use the target.
      if ((await this.#progress(snapshot))?.isChecked === true) return
      for (const versions of [this.from, this.to]) await versions.forReads(Snapshot.accessOf(snapshot), batches.each)
      const left = await batches.read(snapshot, source.rows.prefix, source.rows.prefix + from)
      const right = await batches.read(snapshot, target.rows.prefix, target.rows.prefix + from)
      const [end] = [left, right].flatMap(({ next }) => (next === undefined ? [] : suffixOf(next))).sort()
      const isRead = ({ key }: Batch['rows'][number]): boolean => end === undefined || suffixOf(key) < end
      const wallTimeMs = await this.#timeOfDay(Snapshot.accessOf(snapshot))
      const wanted = left.rows.filter(isRead).flatMap(({ key, value }) => {
        const row = this.#liveRow(value, wallTimeMs)
        return row === undefined ? [] : { key, value: row.encode() }
      })
      const isLive = ({ value }: Batch['rows'][number]): boolean =>
        target.expiresAt === undefined || !isDue(expiryOf(target, StoredRow.decode(value)), wallTimeMs)
      const found = right.rows.filter(isRead).filter(isLive)
      for (let at = 0; at < Math.max(wanted.length, found.length); at++) {
        const one = wanted[at]
        const other = found[at]
        if (one === undefined || other === undefined || !equalBytes(one.value, other.value))
          throw this.#difference([one, other].flatMap(row => (row === undefined ? [] : suffixOf(row.key))).sort()[0]!)
      }
      await batches.report('checking', (done += wanted.length))
      if (end === undefined) return
      from = end
    }
  }

  #difference(keySuffix: string): Error {
    const { name, primaryKey, rows } = this.to.opened
    const row = valuesText(namedValues(primaryKey, rows.cellsOf(rows.prefix + keySuffix)))
    return new InvalidArgumentError(
      `the row with ${row} changed while table ${this.from.opened.name} was copied to ${name}: ` +
        `stop the writers of both tables, drop ${name}, and copy again`,
    )
  }
}

/** @param stored  all columns of the source, including those that its program does not declare */
function pairsOf(source: Layout, stored: readonly Column[], target: Layout): (readonly [Column, Column])[] {
  const refuse = (reason: string): never => {
    throw new InvalidArgumentError(`table ${source.name} cannot be copied to ${target.name}: ${reason}`)
  }
  const keyOf = ({ primaryKey }: Layout): string => JSON.stringify(primaryKey.map(({ name }) => name))
  if (source.id === target.id) refuse('they are the same table')
  if (!target.isAlterable) refuse('create the target with alterable: true')
  if (keyOf(source) !== keyOf(target)) refuse(`the target needs the primary key ${keyOf(source)}`)
  if (source.expiresAt !== undefined && source.expiresAt.name !== target.expiresAt?.name)
    refuse(`the target needs expiresAt: '${source.expiresAt.name}'`)
  const added = target.columns.find(({ name, isNullable }) => !isNullable && !stored.some(one => one.name === name))
  if (added !== undefined) refuse(`the source has no column ${added.name}, so that must be nullable`)
  return stored.map(from => [
    from,
    target.columns.find(to => to.name === from.name && to.type === from.type && (to.isNullable || !from.isNullable)) ??
      refuse(`the target needs the column ${from.name} of type ${from.type}${from.isNullable ? '?' : ''}`),
  ])
}
