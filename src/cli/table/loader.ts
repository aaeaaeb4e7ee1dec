/**
 * Writes the rows of an import in short transactions, several at a time.
 *
 * It stores no position. A row that the table already has with the same values is skipped, so a repeated import continues an interrupted
 * one. Two rows with the same primary key are never in flight together, so the later line of a file always meets the earlier one.
 */
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { rowPrefix } from '../../client/table/errors.js'
import { DuplicateRowError } from '../../client/table/row-writes.js'
import type { Column } from '../../client/table/schema.js'
import { textOf } from '../../client/table/text-forms.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { BadRow } from './bad-row.js'
import type { FileRow } from './file-rows.js'
import type { AnyTable, Row, Shape } from './shape.js'

/** A batch ends with the row that reaches one of these. With 64 indexes, it still fits into a transaction. */
const batchRowsMax = 1_000
const batchChars = 512 << 10
const batchesInFlightMax = 4
/** A repeated import waits this long for the locks of a killed one. */
const lockTtlMs = 3_000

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
  /** By the text of their primary keys. */
  readonly rows: Map<string, FileRow>
  chars: number
}

const cellText = ({ name, type }: Column, row: Row): string | null =>
  row[name] === null ? null : textOf(type, row[name]!)

export class Loader {
  readonly counts = { written: 0, unchanged: 0 }
  #table: Promise<AnyTable> | undefined
  #next: Batch = { rows: new Map(), chars: 0 }
  /** Each promise resolves when its batch has ended, also after a failure. */
  readonly #inFlight = new Map<Batch, Promise<void>>()
  #failure: { readonly error: unknown } | undefined

  constructor(
    readonly client: KarstClient,
    readonly shape: Shape,
    readonly options: LoaderOptions,
  ) {}

  /** Resolves when there is capacity for more rows. @throws the failure of an earlier batch */
  async add(fileRow: FileRow): Promise<void> {
    const key = JSON.stringify(this.shape.primaryKey.map(column => cellText(column, fileRow.row)))
    if (this.#next.rows.has(key)) await this.#send()
    for (const [batch, ended] of this.#inFlight) if (batch.rows.has(key)) await ended
    this.#next.rows.set(key, fileRow)
    this.#next.chars += fileRow.chars
    if (this.#next.rows.size >= batchRowsMax || this.#next.chars >= batchChars) await this.#send()
  }

  /** Writes the last rows. A file without rows still creates its table. */
  async finish(): Promise<void> {
    await this.#send()
    await this.settle()
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /** Waits for the batches in flight, after which the counts are final. */
  async settle(): Promise<void> {
    await Promise.all(this.#inFlight.values())
  }

  async #send(): Promise<void> {
    if (this.#inFlight.size >= batchesInFlightMax) await Promise.race(this.#inFlight.values())
    if (this.#failure !== undefined) throw this.#failure.error
    const batch = this.#next
    this.#next = { rows: new Map(), chars: 0 }
    const ended = this.#write([...batch.rows.values()])
      .catch((error: unknown) => {
        this.#failure ??= { error }
      })
      .finally(() => this.#inFlight.delete(batch))
    this.#inFlight.set(batch, ended)
  }

  async #write(given: readonly FileRow[]): Promise<void> {
    const table = await (this.#table ??= this.options.open())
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

  async #transact(body: (txn: Transaction) => Promise<number>): Promise<number> {
    const options = { isolation: 'snapshot', lockTtlMs } as const
    if (!this.options.isCheck) return await this.client.transact(body, options)
    const txn = this.client.begin(options)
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
        await write(rest)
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
