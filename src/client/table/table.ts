import { equalBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { checkOptions } from '../arguments.js'
import { inCaller } from '../caller-stack.js'
import { KarstClient } from '../client.js'
import { foreignFunction, shareFunction } from '../copies.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import { readFields, type ReadOptions } from '../raw-client.js'
import { hasSurplus, limitArguments } from '../surplus-arguments.js'
import { toTxnKey } from '../txn/keys.js'
import { Snapshot } from '../txn/snapshot.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { Transaction, type LockOptions } from '../txn/transaction.js'
import {
  lockFields,
  transactFields,
  txnReadFields,
  type TransactOptions,
  type TxnReadOptions,
} from '../txn/txn-options.js'
import type { Watch } from '../txn/watch.js'
import { isPlainObject, tagOf } from '../values/json-text.js'
import { optionNames, writeOptionNames, type Warnings } from '../warnings.js'
import { addIndex, dropIndex } from './alter.js'
import { Batches, type BatchOptions } from './batches.js'
import { BuiltConditions } from './built-conditions.js'
import {
  checkDefinition,
  checkIndex,
  checkName,
  definitionOf,
  findTable,
  register,
  storedDefinitions,
} from './catalog.js'
import { TableChecker, type TableCheck } from './check.js'
import { ClaimReads, sharingRowsMax, type ClaimedKey } from './claim-reads.js'
import { TableCopy, type CopyOptions } from './copy.js'
import { atRow, valuesText } from './errors.js'
import { isLive, wantsExpired, type ExpiredOption } from './expiry.js'
import type { Layout } from './keys.js'
import { Query } from './query.js'
import { watchRows, type TableChange, type TableWatchOptions } from './row-watch.js'
import { RowWrites, type RowChange } from './row-writes.js'
import type { Column, ColumnSpecs, IndexDefinition, NewRow, RowOf, TableDefinition } from './schema.js'
import { namedValues, StoredRow } from './stored-row.js'
import { bytesOf, describe, isRecord, toCell, type Cell, type Value } from './values.js'
import { TableVersions } from './versions.js'

export interface RowReadOptions extends TxnReadOptions, ExpiredOption {}

const names = {
  open: optionNames<TransactOptions>('openTable', transactFields),
  list: optionNames<ReadOptions>('listTables', readFields),
  insert: writeOptionNames<LockOptions>('table.insert', lockFields),
  upsert: writeOptionNames<LockOptions>('table.upsert', lockFields),
  get: optionNames<RowReadOptions>('table.get', { ...txnReadFields, withExpired: true }),
  getForUpdate: optionNames<LockOptions>('table.getForUpdate', lockFields),
  update: writeOptionNames<LockOptions>('table.update', lockFields),
  delete: writeOptionNames<LockOptions>('table.delete', lockFields),
  indexes: optionNames<ReadOptions>('table.indexes', readFields),
  watch: optionNames<TableWatchOptions>('table.watch', {
    from: true,
    withState: true,
    withOldValues: true,
    onProgress: true,
    signal: true,
  }),
  query: optionNames<object>('table.query', {}),
} as const

/**
 * Opens an existing table of the client's keyspace with its stored definition. It writes nothing.
 * @throws InvalidArgumentError if there is no such table
 */
export function openTable(
  client: KarstClient,
  name: string,
  options?: ReadOptions,
): Promise<Table<Record<string, Value>, string>>
/**
 * Opens a table in the client's keyspace, and creates it if it does not exist. If it exists, the definition may differ from the stored
 * one only in nullable columns. That of an alterable table may also leave out indexes.
 */
export function openTable<const Columns extends ColumnSpecs, const Key extends keyof Columns & string>(
  client: KarstClient,
  definition: TableDefinition<Columns, Key>,
  options?: ReadOptions,
): Promise<Table<RowOf<Columns>, Key>>
export async function openTable<const Columns extends ColumnSpecs, const Key extends keyof Columns & string>(
  client: KarstClient,
  definition: TableDefinition<Columns, Key> | string,
  options: ReadOptions = {},
  ...surplus: unknown[]
): Promise<Table<RowOf<Columns>, Key>> {
  if (hasSurplus(surplus, 0)) throw new InvalidArgumentError('openTable takes at most 3 arguments: remove the rest')
  const foreign = foreignFunction(client, 'openTable', openTable)
  if (foreign !== undefined) return await foreign(client, definition as TableDefinition<Columns, Key>, options)
  const access = Snapshot.accessOf(client.snapshot())
  const { warnings, keyspace } = access
  const wanted =
    typeof definition === 'string'
      ? checkName(definition, 'a table')
      : checkDefinition(definition as unknown as TableDefinition, warnings)
  const known = warnings.knownOptions(names.open, options)
  const registered = await client.transact(
    txn => (typeof wanted === 'string' ? findTable(txn, wanted) : register(txn, wanted, warnings)),
    { isolation: 'snapshot', ...known },
  )
  return new Table(client, new TableVersions(registered, await access.reads(known), keyspace, client))
}

shareFunction(KarstClient.prototype, 'openTable', openTable)

/** The definitions of the tables in the client's keyspace, ordered by name. Each has the table's complete indexes. */
export async function listTables(client: KarstClient, options: ReadOptions = {}): Promise<TableDefinition[]> {
  const foreign = foreignFunction(client, 'listTables', listTables)
  if (foreign !== undefined) return await foreign(client, options)
  const snapshot = client.snapshot()
  return await storedDefinitions(snapshot, Snapshot.accessOf(snapshot).warnings.knownOptions(names.list, options))
}

shareFunction(KarstClient.prototype, 'listTables', listTables)

/** An index as the table has it now. */
export interface IndexInfo {
  readonly name: string
  readonly columns: readonly string[]
  readonly unique: boolean
  /** False while it is being built, or if its build was interrupted. Writers maintain it, and queries do not use it yet. */
  readonly isReady: boolean
}

type Insertion = RowChange & { readonly after: StoredRow }

/** The last write of each transaction. The next one waits for it, so that it checks uniqueness against it. */
const lastWrites = new WeakMap<Transaction, Promise<unknown>>()
const claimReads = new WeakMap<Transaction, ClaimReads>()

/** Typed rows with indexes, stored among the transactional keys. `openTable` returns one. */
export class Table<Row, Key extends keyof Row> {
  readonly #client: KarstClient
  /** The columns and the rows' keys, which never change. Take the indexes from `#versions`. */
  readonly #layout: Layout
  readonly #versions: TableVersions
  readonly #columns: ReadonlyMap<string, Column>
  readonly #keyspace: number
  readonly #warnings: Warnings
  readonly #built = new BuiltConditions()

  constructor(client: KarstClient, versions: TableVersions) {
    this.#client = client
    this.#layout = versions.opened
    this.#columns = new Map(this.#layout.columns.map(column => [column.name, column]))
    const { keyspace, warnings } = Snapshot.accessOf(client.snapshot())
    this.#keyspace = keyspace
    this.#versions = versions
    this.#warnings = warnings
  }

  get name(): string {
    return this.#layout.name
  }

  /** The columns that this object was opened with, and the complete indexes that it has last seen. */
  get definition(): TableDefinition {
    return definitionOf(this.#versions.latest)
  }

  /** Adds one row or many. If any of them is invalid or a duplicate (DuplicateRowError), none is added. The error has `rowIndex`. */
  insert(txn: Transaction, rows: NewRow<Row> | readonly NewRow<Row>[], options?: LockOptions): Promise<void> {
    return tracked(txn, () => this.#insert(txn, rows, this.#warningsOf(txn).knownOptions(names.insert, options)))
  }

  async #insert(txn: Transaction, rows: unknown, options: LockOptions | undefined): Promise<void> {
    const access = this.#writable(txn)
    const changes = this.#newRows(rows)
    this.#versions.expectWrite(txn, options)
    const readAhead = this.#expectClaims(txn, access, changes, options)
    await inTurn(txn, async () => {
      await readAhead()
      await this.#apply(txn, access, changes, options)
    })
  }

  /** The indexes that this object has last seen are a guess, which only decides what is read ahead. */
  #expectClaims(
    txn: Transaction,
    access: ReadAccess,
    rows: readonly Insertion[],
    options: LockOptions | undefined,
  ): () => Promise<void> {
    if (rows.length > sharingRowsMax) return () => Promise.resolve()
    const claimsOf = (): ClaimedKey[] => {
      const { rows: order, entries } = this.#versions.latest
      return rows.flatMap(({ after: { get } }) => [
        { key: order.keyOf(get), prefix: order.prefix },
        ...entries.flatMap(index => {
          const key = index.claimOf(get)
          return key === undefined ? [] : [{ key, prefix: index.prefixOf('u') }]
        }),
      ])
    }
    if (!claimReads.has(txn)) claimReads.set(txn, new ClaimReads())
    return claimReads.get(txn)!.expect(access, claimsOf, options)
  }

  /** @internal Inserts rows as the only writes of an optimistic transaction, without reading. See `RowWrites.load`. */
  static async load<Row, Key extends keyof Row>(
    table: Table<Row, Key>,
    txn: Transaction,
    rows: readonly Row[],
  ): Promise<void> {
    const access = table.#writable(txn)
    const versions = table.#versions
    versions.expectWrite(txn)
    // With a snapshot, the commit conflicts with a destruction of the table after its check.
    await access.reads({})
    const layout = await versions.forWrites(txn)
    await versions.confirmWrite(txn)
    await versions.copyMark.checkWrite(txn)
    const writes = new RowWrites(layout)
    for (const change of table.#newRows(rows)) writes.add(change)
    writes.load(txn, access.keyspace)
  }

  /**
   * Like `insert`, but a row replaces the one with its primary key. A nullable column that is left out becomes null, and the columns
   * that this program does not declare are kept.
   */
  upsert(txn: Transaction, rows: NewRow<Row> | readonly NewRow<Row>[], options?: LockOptions): Promise<void> {
    return tracked(txn, () => this.#upsert(txn, rows, this.#warningsOf(txn).knownOptions(names.upsert, options)))
  }

  async #upsert(txn: Transaction, rows: unknown, options: LockOptions | undefined): Promise<void> {
    const access = this.#writable(txn)
    const { columns, primaryKey, expiresAt, rows: order } = this.#layout
    const given = new Map<string, Insertion>()
    for (const insertion of this.#newRows(rows)) {
      const { after, rowIndex } = insertion
      const key = order.keyOf(after.get)
      if (given.has(key)) {
        const values = valuesText(namedValues(primaryKey, after.get))
        throw atRow(new InvalidArgumentError(`upsert has two rows with ${values}`), rowIndex)
      }
      if (key.length > limits.keyBytesMax)
        throw atRow(new LimitExceededError('keyBytesMax', key.length, limits.keyBytesMax, bytesOf(key)), rowIndex)
      given.set(key, insertion)
    }
    const keys = Array.from(given.keys(), bytesOf)
    this.#versions.expectWrite(txn, options)
    const readAhead = this.#expectClaims(txn, access, [...given.values()], options)
    await inTurn(txn, async () => {
      await readAhead()
      // As in `#change`, this read is not the program's.
      for (const key of keys) access.plainReads?.onWrite(toTxnKey(this.#keyspace, key))
      await txn.lock(keys, options)
      const { waitMs: _, ...readOptions } = options ?? {}
      const found = await txn.batchGet(keys, readOptions)
      const changes: RowChange[] = []
      for (const [at, { after: row, rowIndex }] of [...given.values()].entries()) {
        const stored = found[at]
        const before = stored && StoredRow.decode(stored)
        // An expired row is deleted whole, as by an insert.
        if (before === undefined || (expiresAt && !(await isLive(this.#layout, before, access, readOptions)))) {
          changes.push({ after: row, rowIndex })
          continue
        }
        const after = StoredRow.decode(stored!)
        for (const column of columns) after.set(column, row.get(column))
        changes.push({ before, after, rowIndex })
      }
      await this.#apply(txn, access, changes, options)
    })
  }

  #newRows(rows: unknown): Insertion[] {
    return Array.from((Array.isArray(rows) ? rows : [rows]) as unknown[], (given, at) => {
      const rowIndex = Array.isArray(rows) ? at : undefined
      try {
        const values = this.#known(given, 'a row')
        const after = new StoredRow()
        for (const column of this.#layout.columns) after.set(column, this.#cellOf(column, values))
        return { after, rowIndex }
      } catch (error) {
        throw atRow(error, rowIndex)
      }
    })
  }

  /** @returns undefined if no row has this primary key */
  async get(source: Transaction | Snapshot, key: Pick<Row, Key>, options?: RowReadOptions): Promise<Row | undefined> {
    const access = this.#accessOf(source)
    const given = this.#warningsOf(source).knownOptions(names.get, options)
    checkOptions(given)
    const { withExpired: _, ...known } = given ?? {}
    const isAnyRow = wantsExpired(given) || this.#layout.expiresAt === undefined
    const rowKey = this.#keyOf(key)
    const stored = await source.get(rowKey, known)
    if (this.#versions.mayHaveChanged) await tracked(source, () => this.#versions.forReads(access, known))
    if (stored === undefined) return undefined
    if (isAnyRow) return this.#rowOf(StoredRow.decode(stored))
    return await tracked(source, () => this.#ifLive(source, access, rowKey, stored, known))
  }

  async #ifLive(
    source: Transaction | Snapshot,
    access: ReadAccess,
    rowKey: Uint8Array,
    stored: Uint8Array,
    options: TxnReadOptions,
  ): Promise<Row | undefined> {
    const row = StoredRow.decode(stored)
    if (await isLive(this.#layout, row, access, options)) return this.#rowOf(row)
    // With read committed, that was judged at a later timestamp than the read's. The row may have been renewed in between.
    const isReadCommitted = source instanceof Transaction && access.plainReads === undefined
    const latest = isReadCommitted ? await source.get(rowKey, options) : undefined
    if (latest === undefined || equalBytes(latest, stored)) return undefined
    return await this.#ifLive(source, access, rowKey, latest, options)
  }

  /** Like `get`, and protects the row from other writers as `Transaction.getForUpdate` does. */
  getForUpdate(txn: Transaction, key: Pick<Row, Key>, options?: LockOptions): Promise<Row | undefined> {
    return tracked(txn, async () => {
      const access = this.#writable(txn)
      const known = this.#warningsOf(txn).knownOptions(names.getForUpdate, options)
      const stored = await this.#lockLive(txn, access, this.#keyOf(key), known)
      if (this.#versions.mayHaveChanged) await this.#versions.forReads(access, known)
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
    return tracked(txn, () =>
      this.#update(txn, key, changes, this.#warningsOf(txn).knownOptions(names.update, options)),
    )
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
      const before = StoredRow.decode(stored)
      const after = StoredRow.decode(stored)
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
      const known = this.#warningsOf(txn).knownOptions(names.delete, options)
      return (await this.#change(txn, key, known, stored => ({ before: StoredRow.decode(stored) }))) !== undefined
    })
  }

  /**
   * Starts a query. In a transaction it sees the snapshot, plus the writes that the transaction made before the query began to run.
   * @param source  default: a new snapshot for each run
   */
  query(source?: Transaction | Snapshot): Query<Row>
  query(source?: Transaction | Snapshot, options?: unknown): Query<Row> {
    this.#warningsOf(source).checkOptions(names.query, options)
    const access = source === undefined ? undefined : this.#accessOf(source)
    const txn = source instanceof Transaction ? source : undefined
    return Query.of(this.#versions, this.#built, txn, () => access ?? Snapshot.accessOf(this.#client.snapshot()))
  }

  /** Streams the changes of the rows, as `client.watch` does for keys. It ends with TableDroppedError when the table is dropped. */
  watch(options: TableWatchOptions = {}): Watch<TableChange<Row, Key>> {
    return watchRows(this.#client, this.#versions, this.#warnings.knownOptions(names.watch, options))
  }

  /**
   * Builds an index of an alterable table while other transactions write, and resolves when queries can use it. If the table has this
   * index already, it finishes an interrupted build or does nothing.
   * @throws IndexBuildError if a unique index meets duplicates, which the error names
   */
  async addIndex(name: string, index: IndexDefinition<keyof Row & string>, options?: BatchOptions): Promise<void> {
    const columns = Object.fromEntries(this.#layout.columns.map(column => [column.name, column.type]))
    const wanted = checkIndex({ name: this.name, columns }, name, index, this.#warnings)
    const batches = new Batches(this.#client, 'table.addIndex', options)
    await addIndex(batches, this.#versions, wanted)
    await this.indexes(batches.each)
  }

  /**
   * Drops an index of an alterable table, complete or not, and deletes its entries. Repeat an interrupted call to delete the rest.
   * @returns false if the table has no such index
   */
  async dropIndex(name: string, options?: BatchOptions): Promise<boolean> {
    if (checkName(name, 'an index') === 'primary') throw new InvalidArgumentError('the primary key cannot be dropped')
    const batches = new Batches(this.#client, 'table.dropIndex', options)
    const existed = await dropIndex(batches, this.#layout, name)
    await this.indexes(batches.each)
    return existed
  }

  /** Reads which indexes the table has now. `explain` uses them from then on. */
  async indexes(options?: ReadOptions): Promise<IndexInfo[]> {
    const known = this.#warnings.knownOptions(names.indexes, options)
    const { indexes } = await this.#versions.forReads(Snapshot.accessOf(this.#client.snapshot()), known)
    return indexes.map(({ name, columns, isUnique, isReady }) => ({
      name,
      columns: columns.map(column => column.name),
      unique: isUnique,
      isReady,
    }))
  }

  /** Compares the rows with the complete indexes, in both directions. It changes nothing, and writers may continue. */
  async check(options?: BatchOptions): Promise<TableCheck> {
    return await inCaller(new TableChecker(new Batches(this.#client, 'table.check', options), this.#versions).run())
  }

  /**
   * Copies all rows of another table into this one, which must be alterable and empty, and then compares the two. Nobody may write either
   * table meanwhile. Repeating the call resumes an interrupted copy, and does nothing after a finished one. Afterwards the source
   * refuses inserts and updates with InvalidArgumentError, for as long as this table exists.
   * @returns the number of rows
   */
  async copyFrom<Other, OtherKey extends keyof Other>(
    source: Table<Other, OtherKey>,
    options: CopyOptions = {},
  ): Promise<number> {
    if (!(source instanceof Table)) throw new InvalidArgumentError(`copyFrom needs a Table, not ${describe(source)}`)
    source.#accessOf(this.#client.snapshot())
    checkOptions(options)
    const { keepWritable = false, ...batchOptions } = options
    if (typeof keepWritable !== 'boolean')
      throw new InvalidArgumentError(`keepWritable must be true or false, not ${describe(keepWritable)}`)
    const batches = new Batches(this.#client, 'table.copyFrom', batchOptions)
    return await new TableCopy(batches, source.#versions, this.#versions, keepWritable).run()
  }

  #change(
    txn: Transaction,
    key: unknown,
    options: LockOptions | undefined,
    changeOf: (stored: Uint8Array) => RowChange,
  ): Promise<RowChange | undefined> {
    const access = this.#writable(txn)
    const rowKey = this.#keyOf(key)
    this.#versions.expectWrite(txn, options)
    return inTurn(txn, async () => {
      // This read is not the program's, whose changes may come from an earlier one without a lock.
      access.plainReads?.onWrite(toTxnKey(this.#keyspace, rowKey))
      const stored = await this.#lockLive(txn, access, rowKey, options)
      const change = stored && changeOf(stored)
      if (change !== undefined) await this.#apply(txn, access, [change], options)
      else await this.#versions.forReads(access, options)
      return change
    })
  }

  /** @returns undefined if the row does not exist, or has expired */
  async #lockLive(
    txn: Transaction,
    access: ReadAccess,
    rowKey: Uint8Array,
    options: LockOptions | undefined,
  ): Promise<Uint8Array | undefined> {
    const stored = await txn.getForUpdate(rowKey, options)
    if (stored === undefined || this.#layout.expiresAt === undefined) return stored
    return (await isLive(this.#layout, StoredRow.decode(stored), access, options)) ? stored : undefined
  }

  async #apply(
    txn: Transaction,
    access: ReadAccess,
    changes: readonly RowChange[],
    options: LockOptions | undefined,
  ): Promise<void> {
    const writes = new RowWrites(await this.#versions.forWrites(txn, options))
    for (const change of changes) writes.add(change)
    await writes.apply(txn, access, options, async () => {
      await this.#versions.confirmWrite(txn, options)
      if (changes.some(({ after }) => after !== undefined)) await this.#versions.copyMark.checkWrite(txn, options)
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

  #warningsOf(source: unknown): Warnings {
    return source instanceof Transaction ? Transaction.accessOf(source).warnings : this.#warnings
  }

  #writable(txn: unknown): ReadAccess {
    if (txn instanceof Transaction) return this.#accessOf(txn)
    throw new InvalidArgumentError('the first argument must be a Transaction from begin or transact')
  }

  #known(values: unknown, what: string): Readonly<Record<string, unknown>> {
    if (!isRecord(values)) throw new InvalidArgumentError(`${what} must be an object, not ${describe(values)}`)
    const unknown = Object.keys(values).find(name => !this.#columns.has(name))
    if (unknown !== undefined) throw new InvalidArgumentError(`table ${this.name} has no column ${describe(unknown)}`)
    if (isPlainObject(values)) return values
    // Only own properties are read, so these would be lost.
    const inherited = this.#layout.columns.find(
      ({ name }) => name in values && !Object.hasOwn(values, name) && !(name in Object.prototype),
    )
    if (inherited !== undefined || tagOf(values) !== 'Object')
      throw new InvalidArgumentError(`${what} must have each column as an own property: copy them into a plain object`)
    return values
  }

  #cellOf({ name, type, isNullable }: Column, values: Readonly<Record<string, unknown>>): Cell {
    const value = ownValue(values, name)
    return isNullable && (value === null || value === undefined) ? null : toCell(type, value, name)
  }

  #keyOf(key: unknown): Uint8Array {
    if (!isRecord(key))
      throw new InvalidArgumentError(`a primary key must be an object of its columns, not ${describe(key)}`)
    const bytes = bytesOf(this.#layout.rows.keyOf(column => this.#cellOf(column, key)))
    if (Object.keys(key).length > this.#layout.primaryKey.length) this.#checkWholeRow(key)
    return bytes
  }

  /**
   * A row may stand for its key, but a key with a few other columns looks like a condition. A row from another definition of the table
   * can have more or fewer nullable columns, so those count only if there are no others.
   */
  #checkWholeRow(key: Readonly<Record<string, unknown>>): void {
    const { columns, primaryKey } = this.#layout
    const keyNames = primaryKey.map(({ name }) => name)
    const extra = Object.keys(key).find(name => key[name] !== undefined && !keyNames.includes(name))
    const others = columns.filter(({ name }) => !keyNames.includes(name))
    const required = others.some(column => !column.isNullable) ? others.filter(column => !column.isNullable) : others
    if (extra === undefined || required.every(({ name }) => ownValue(key, name) !== undefined)) return
    throw new InvalidArgumentError(
      `${describe(extra)} is not in the primary key of table ${this.name}, and would be ignored: pass { ${keyNames.join(', ')} } ` +
        'or a whole row. To match other columns, use a query',
    )
  }

  #rowOf(row: StoredRow): Row {
    return namedValues(this.#layout.columns, row.get) as Row
  }
}

limitArguments(Table, 'throws', { query: 2, watch: 1 })
limitArguments(Table, 'rejects', {
  insert: [3, 'pass several rows as an array'],
  upsert: [3, 'pass several rows as an array'],
  get: 3,
  getForUpdate: 3,
  update: 4,
  delete: 3,
  addIndex: 3,
  dropIndex: 2,
  copyFrom: 2,
})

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
