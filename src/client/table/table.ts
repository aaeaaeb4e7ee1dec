import type { KarstClient } from '../client.js'
import { InvalidArgumentError } from '../errors.js'
import { readFields } from '../raw-client.js'
import type { ReadOptions } from '../raw-client.js'
import { toTxnKey } from '../txn/keys.js'
import { Snapshot } from '../txn/snapshot.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { Transaction } from '../txn/transaction.js'
import type { LockOptions } from '../txn/transaction.js'
import { lockFields, transactFields } from '../txn/txn-options.js'
import type { TransactOptions } from '../txn/txn-options.js'
import { optionNames } from '../warnings.js'
import type { Warnings } from '../warnings.js'
import { BuiltConditions } from './built-conditions.js'
import { checkDefinition, register } from './catalog.js'
import { layoutOf } from './keys.js'
import type { Layout } from './keys.js'
import { Query } from './query.js'
import { RowWrites } from './row-writes.js'
import type { RowChange } from './row-writes.js'
import type { Column, ColumnSpecs, NewRow, RowOf, TableDefinition } from './schema.js'
import { StoredRow } from './stored-row.js'
import { bytesOf, describe, isRecord, toCell, toValue } from './values.js'
import type { Cell } from './values.js'

const names = {
  open: optionNames<TransactOptions>('openTable', transactFields),
  insert: optionNames<LockOptions>('table.insert', lockFields),
  get: optionNames<ReadOptions>('table.get', readFields),
  getForUpdate: optionNames<LockOptions>('table.getForUpdate', lockFields),
  update: optionNames<LockOptions>('table.update', lockFields),
  delete: optionNames<LockOptions>('table.delete', lockFields),
  query: optionNames<object>('table.query', {}),
} as const

/**
 * Opens a table in the client's keyspace, and creates it if it does not exist. If it exists, the definition may differ from the stored
 * one only in nullable columns.
 */
export async function openTable<const Columns extends ColumnSpecs, const Key extends keyof Columns & string>(
  client: KarstClient,
  definition: TableDefinition<Columns, Key>,
  options: ReadOptions = {},
): Promise<Table<RowOf<Columns>, Key>> {
  const { warnings } = Snapshot.accessOf(client.snapshot())
  const declared = checkDefinition(definition as unknown as TableDefinition, warnings)
  const known = warnings.knownOptions(names.open, options)
  return new Table(client, layoutOf(await client.transact(txn => register(txn, declared), known)))
}

/** The last write of each transaction. The next one waits for it, so that it checks uniqueness against it. */
const lastWrites = new WeakMap<Transaction, Promise<unknown>>()

/** Typed rows with indexes, stored among the transactional keys. `openTable` returns one. */
export class Table<Row, Key extends keyof Row> {
  readonly #client: KarstClient
  readonly #layout: Layout
  readonly #columns: ReadonlyMap<string, Column>
  readonly #keyspace: number
  readonly #warnings: Warnings
  readonly #built: BuiltConditions

  constructor(client: KarstClient, layout: Layout) {
    this.#client = client
    this.#layout = layout
    this.#columns = new Map(layout.columns.map(column => [column.name, column]))
    const { keyspace, warnings } = Snapshot.accessOf(client.snapshot())
    this.#keyspace = keyspace
    this.#warnings = warnings
    this.#built = new BuiltConditions(warnings)
  }

  get name(): string {
    return this.#layout.name
  }

  /** Adds one row or many. If any of them is invalid or a duplicate (DuplicateRowError), none is added. */
  insert(txn: Transaction, rows: NewRow<Row> | readonly NewRow<Row>[], options?: LockOptions): Promise<void> {
    return tracked(txn, () => this.#insert(txn, rows, this.#warnings.knownOptions(names.insert, options)))
  }

  async #insert(txn: Transaction, rows: unknown, options: LockOptions | undefined): Promise<void> {
    const access = this.#writable(txn)
    const writes = new RowWrites(this.#layout)
    for (const given of (Array.isArray(rows) ? rows : [rows]) as unknown[]) {
      const values = this.#known(given, 'a row')
      const after = new StoredRow()
      for (const column of this.#layout.columns) after.set(column, this.#cellOf(column, values))
      writes.add({ after })
    }
    await inTurn(txn, () => writes.apply(txn, access, options))
  }

  /** @returns undefined if no row has this primary key */
  async get(source: Transaction | Snapshot, key: Pick<Row, Key>, options?: ReadOptions): Promise<Row | undefined> {
    this.#accessOf(source)
    const stored = await source.get(this.#keyOf(key), this.#warnings.knownOptions(names.get, options))
    return stored && this.#rowOf(StoredRow.decode(stored))
  }

  /** Like `get`, and protects the row from other writers as `Transaction.getForUpdate` does. */
  getForUpdate(txn: Transaction, key: Pick<Row, Key>, options?: LockOptions): Promise<Row | undefined> {
    return tracked(txn, async () => {
      this.#writable(txn)
      const stored = await txn.getForUpdate(this.#keyOf(key), this.#warnings.knownOptions(names.getForUpdate, options))
      return stored && this.#rowOf(StoredRow.decode(stored))
    })
  }

  /**
   * Sets the given columns of a row. The primary key cannot change.
   * @returns the new row, or undefined if no row has this primary key
   */
  update(
    txn: Transaction,
    key: Pick<Row, Key>,
    changes: Partial<Omit<Row, Key>>,
    options?: LockOptions,
  ): Promise<Row | undefined> {
    return tracked(txn, () => this.#update(txn, key, changes, this.#warnings.knownOptions(names.update, options)))
  }

  async #update(
    txn: Transaction,
    key: unknown,
    changes: unknown,
    options: LockOptions | undefined,
  ): Promise<Row | undefined> {
    const values = this.#known(changes, 'the changes')
    const cells = this.#layout.columns
      .filter(({ name }) => ownValue(values, name) !== undefined)
      .map(column => [column, this.#cellOf(column, values)] as const)
    const change = await this.#change(txn, key, options, stored => {
      const [before, after] = [StoredRow.decode(stored), StoredRow.decode(stored)]
      for (const [column, cell] of cells) {
        if (this.#layout.primaryKey.includes(column) && cell !== before.get(column)) {
          throw new InvalidArgumentError(
            `${column.name} is in the primary key of table ${this.name}: delete the row and insert a new one`,
          )
        }
        after.set(column, cell)
      }
      return { before, after }
    })
    return change?.after && this.#rowOf(change.after)
  }

  /** @returns false if no row has this primary key */
  delete(txn: Transaction, key: Pick<Row, Key>, options?: LockOptions): Promise<boolean> {
    return tracked(txn, async () => {
      const known = this.#warnings.knownOptions(names.delete, options)
      return (await this.#change(txn, key, known, stored => ({ before: StoredRow.decode(stored) }))) !== undefined
    })
  }

  /**
   * Starts a query. In a transaction it sees the snapshot, plus the writes that the transaction made before the query began to run.
   * @param source  default: a new snapshot for each run
   */
  query(source?: Transaction | Snapshot): Query<Row>
  query(source?: Transaction | Snapshot, options?: unknown): Query<Row> {
    this.#warnings.checkOptions(names.query, options)
    const access = source === undefined ? undefined : this.#accessOf(source)
    return Query.of(this.#layout, this.#built, () => access ?? Snapshot.accessOf(this.#client.snapshot()))
  }

  #change(
    txn: Transaction,
    key: unknown,
    options: LockOptions | undefined,
    changeOf: (stored: Uint8Array) => RowChange,
  ): Promise<RowChange | undefined> {
    const [access, rowKey] = [this.#writable(txn), this.#keyOf(key)]
    return inTurn(txn, async () => {
      // This read is not the program's, whose changes may come from an earlier one without a lock.
      access.plainReads?.onWrite(toTxnKey(this.#keyspace, rowKey))
      const stored = await txn.getForUpdate(rowKey, options)
      const change = stored && changeOf(stored)
      if (change !== undefined) await new RowWrites(this.#layout).add(change).apply(txn, access, options)
      return change
    })
  }

  #accessOf(source: unknown): ReadAccess {
    const access =
      source instanceof Transaction
        ? Transaction.accessOf(source)
        : source instanceof Snapshot && Snapshot.accessOf(source)
    if (access === false) throw new InvalidArgumentError('the first argument must be a Transaction or a Snapshot')
    if (access.keyspace !== this.#keyspace) {
      throw new InvalidArgumentError(
        `table ${this.name} was opened in keyspace ${this.#keyspace}, not in keyspace ${access.keyspace}`,
      )
    }
    return access
  }

  #writable(txn: unknown): ReadAccess {
    if (txn instanceof Transaction) return this.#accessOf(txn)
    throw new InvalidArgumentError('the first argument must be a Transaction from begin or transact')
  }

  #known(values: unknown, what: string): Readonly<Record<string, unknown>> {
    if (!isRecord(values)) throw new InvalidArgumentError(`${what} must be an object, not ${describe(values)}`)
    const unknown = Object.keys(values).find(name => !this.#columns.has(name))
    if (unknown !== undefined) throw new InvalidArgumentError(`table ${this.name} has no column ${describe(unknown)}`)
    return values
  }

  #cellOf({ name, type, isNullable }: Column, values: Readonly<Record<string, unknown>>): Cell {
    const value = ownValue(values, name)
    return isNullable && (value === null || value === undefined) ? null : toCell(type, value, name)
  }

  #keyOf(key: unknown): Uint8Array {
    if (!isRecord(key))
      throw new InvalidArgumentError(`a primary key must be an object of its columns, not ${describe(key)}`)
    return bytesOf(this.#layout.rows.keyOf(column => this.#cellOf(column, key)))
  }

  #rowOf(row: StoredRow): Row {
    return Object.fromEntries(
      this.#layout.columns.map(column => [column.name, toValue(column.type, row.get(column), column.name)]),
    ) as Row
  }
}

/** Reads a column's value, ignoring inherited properties, because a column may have a name such as `constructor`. */
const ownValue = (values: Readonly<Record<string, unknown>>, name: string): unknown =>
  Object.hasOwn(values, name) ? values[name] : undefined

/** Makes the commit wait for a call. The call itself rejects a first argument that is not a transaction. */
const tracked = <T>(txn: unknown, call: () => Promise<T>): Promise<T> =>
  txn instanceof Transaction ? Transaction.track(txn, call) : call()

function inTurn<T>(txn: Transaction, write: () => Promise<T>): Promise<T> {
  const result = (lastWrites.get(txn) ?? Promise.resolve()).then(write, write)
  lastWrites.set(txn, result)
  return result
}
