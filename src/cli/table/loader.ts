/**
 * Writes the rows of an import in short transactions, several at a time.
 *
 * It stores no position. A row that the table already has with the same values is skipped, so a repeated import continues an interrupted
 * one. Two rows with the same primary key are never in flight together, so the later line of a file always meets the earlier one.
 *
 * Most rows are new, so a batch is first committed without reading anything, which takes one request if its keys lie in one region. If a
 * key exists, the batch is written again with the reads that tell which row has it, and so are the next ones.
 */
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { rowPrefix } from '../../client/table/errors.js'
import { DuplicateRowError } from '../../client/table/row-writes.js'
import type { Column } from '../../client/table/schema.js'
import { Table } from '../../client/table/table.js'
import { textOf } from '../../client/table/text-forms.js'
import type { Value } from '../../client/table/values.js'
import { KeyExistsError, RetryableTxnError } from '../../client/txn/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { BadRow } from './bad-row.js'
import type { FileRow } from './file-rows.js'
import type { AnyTable, Row, Shape } from './shape.js'

/**
 * The keys of a batch. From 1,024 on they would need several requests, and a store would scan a region's locks to see that the transaction
 * has ended.
 */
const batchKeysMax = 1_000
/** A batch also ends with the row that reaches this length. */
const batchChars = 128 << 10
const batchesInFlightMax = 4
/** After a batch has met an existing key, this many read before they write. */
const readingBatches = 32
/** A repeated import waits this long for the locks of a killed one. */
const txnOptions = { isolation: 'snapshot', lockTtlMs: 3_000 } as const

export interface LoaderOptions {
  /** Opens or creates the table. It is called once, for the first batch. */
  readonly open: () => Promise<AnyTable>
  /** Overwrite rows that have other values. */
  readonly replaces: boolean
  /** Try each batch, and roll it back. */
  readonly isCheck: boolean
  /** Receives a row that the table has refused. It throws to stop the import. */
  readonly onBadRow: (bad: BadRow) => void
}

interface Batch {
  readonly rows: FileRow[]
  /** Their primary keys, as `keyOf` gives them. */
  readonly keys: Set<Value>
  chars: number
  /** Set when the batch is sent. It resolves when the batch has ended, also after a failure. */
  ended?: Promise<void>
}

const newBatch = (): Batch => ({ rows: [], keys: new Set(), chars: 0 })

const cellText = ({ name, type }: Column, row: Row): string | null =>
  row[name] === null ? null : textOf(type, row[name]!)

/** A primitive value that is equal for the rows with the same primary key. */
function keyOf(primaryKey: readonly Column[], row: Row): Value {
  const first = row[primaryKey[0]!.name]!
  if (primaryKey.length === 1 && typeof first !== 'object') return first
  return JSON.stringify(primaryKey.map(column => cellText(column, row)))
}

export class Loader {
  readonly counts = { written: 0, unchanged: 0 }
  #table: Promise<AnyTable> | undefined
  #next = newBatch()
  /** Not a Map, whose old tables would keep the rows of ended batches until a full garbage collection (see in-flight.ts). */
  #inFlight: Batch[] = []
  #readingBatches = 0
  #failure: { readonly error: unknown } | undefined

  constructor(
    readonly client: KarstClient,
    readonly shape: Shape,
    readonly options: LoaderOptions,
  ) {}

  /** @returns a promise if the next row has to wait. It rejects with the failure of an earlier batch */
  add(fileRow: FileRow): Promise<void> | undefined {
    const key = keyOf(this.shape.primaryKey, fileRow.row)
    const batch = this.#next
    const earlier = batch.keys.has(key) ? batch : this.#inFlight.find(({ keys }) => keys.has(key))
    if (earlier !== undefined) return this.#waitFor(earlier).then(() => this.add(fileRow))
    batch.keys.add(key)
    batch.rows.push(fileRow)
    batch.chars += fileRow.chars
    const isFull = (batch.rows.length + 1) * this.shape.keysPerRow > batchKeysMax || batch.chars >= batchChars
    return isFull ? this.#send() : undefined
  }

  async #waitFor(batch: Batch): Promise<void> {
    if (batch === this.#next) await this.#send()
    await batch.ended
  }

  /** Writes the last rows. A file without rows still creates its table. */
  async finish(): Promise<void> {
    await this.#send()
    await this.settle()
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /** Waits for the batches in flight, after which the counts are final. */
  async settle(): Promise<void> {
    await Promise.all(this.#inFlight.map(({ ended }) => ended!))
  }

  async #send(): Promise<void> {
    if (this.#inFlight.length >= batchesInFlightMax) await Promise.race(this.#inFlight.map(({ ended }) => ended!))
    if (this.#failure !== undefined) throw this.#failure.error
    const batch = this.#next
    this.#next = newBatch()
    this.#inFlight.push(batch)
    batch.ended = this.#write(batch.rows)
      .catch((error: unknown) => {
        this.#failure ??= { error }
      })
      .finally(() => {
        this.#inFlight = this.#inFlight.filter(other => other !== batch)
      })
  }

  async #write(given: readonly FileRow[]): Promise<void> {
    const table = await (this.#table ??= this.options.open())
    if (given.length === 0) return
    if (!this.options.isCheck && this.#readingBatches-- <= 0 && (await this.#load(table, given))) return
    for (let rows = given; ;) {
      try {
        const written = await this.#transact(txn => this.#put(table, txn, rows))
        this.counts.written += written
        this.counts.unchanged += rows.length - written
        return
      } catch (error) {
        if (!(error instanceof BadRow)) throw error
        this.options.onBadRow(error)
        rows = rows.filter(({ line }) => line !== error.place.line)
      }
    }
  }

  /** @returns false if nothing was written, because of a row or a conflict that `#put` can name or overcome */
  async #load(table: AnyTable, rows: readonly FileRow[]): Promise<boolean> {
    await using txn = this.client.begin(txnOptions)
    try {
      await Table.load(
        table,
        txn,
        rows.map(({ row }) => row),
      )
      await txn.commit()
      this.counts.written += rows.length
      return true
    } catch (error) {
      const isOfRow = error instanceof KarstError && error.rowIndex !== undefined
      if (!(isOfRow || error instanceof KeyExistsError || error instanceof RetryableTxnError)) throw error
      this.#readingBatches = readingBatches
      return false
    }
  }

  async #transact(body: (txn: Transaction) => Promise<number>): Promise<number> {
    if (!this.options.isCheck) return await this.client.transact(body, txnOptions)
    const txn = this.client.begin(txnOptions)
    try {
      return await body(txn)
    } finally {
      await txn.rollback()
    }
  }

  /** @returns the number of rows that it has written @throws BadRow */
  async #put(table: AnyTable, txn: Transaction, rows: readonly FileRow[]): Promise<number> {
    const write = async (some: readonly FileRow[]): Promise<void> => {
      const values = some.map(({ row }) => row)
      await (this.options.replaces ? table.upsert(txn, values) : table.insert(txn, values))
    }
    let rest = rows
    try {
      await write(rows).catch(async (error: unknown) => {
        if (this.options.replaces || !(error instanceof DuplicateRowError)) throw error
        rest = await this.#absent(table, txn, rows)
        // A commit would lock the keys that the failed insert has guarded.
        await (rest.length === 0 ? txn.rollback() : write(rest))
      })
      return rest.length
    } catch (error) {
      if (!(error instanceof KarstError) || error.rowIndex === undefined) throw error
      const index = error instanceof DuplicateRowError ? table.definition.indexes?.[error.index] : undefined
      const place = { line: rest[error.rowIndex]!.line, column: index?.columns.join(', ') }
      throw new BadRow(place, error.message.slice(rowPrefix(error.rowIndex).length))
    }
  }

  /** The rows that the table lacks. @throws BadRow if it has one with other values */
  async #absent(table: AnyTable, txn: Transaction, rows: readonly FileRow[]): Promise<FileRow[]> {
    const found = await Promise.all(rows.map(({ row }) => table.get(txn, this.shape.keyOf(row))))
    return rows.filter(({ line, row }, at) => {
      const stored = found[at]
      const differing = stored && this.shape.columns.find(one => cellText(one, stored) !== cellText(one, row))
      if (differing === undefined) return stored === undefined
      throw new BadRow(
        { line, column: differing.name },
        'the table, or an earlier line, has a row with this primary key and another value. Pass --replace to overwrite it',
      )
    })
  }
}
