/** Changes rows together with their index entries. A change is checked in full before any of it is buffered. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { shareClasses } from '../copies.js'
import { LimitExceededError } from '../errors.js'
import { checkPut } from '../txn/entry-size.js'
import { KeyExistsError } from '../txn/errors.js'
import { toTxnKey } from '../txn/keys.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import type { LockOptions, Transaction } from '../txn/transaction.js'
import { entryOverheadBytes, txnBytesMax } from '../txn/write-buffer.js'
import { atRow, valuesText } from './errors.js'
import type { KeyOrder, Layout } from './keys.js'
import { namedValues } from './stored-row.js'
import type { StoredRow } from './stored-row.js'
import { bytesOf, latin1Of } from './values.js'

/** A row would repeat a primary key, or the values of a unique index. Nothing of the call was written, and the transaction stays open. */
export class DuplicateRowError extends KeyExistsError {
  /** @param index  the name of the unique index, or `primary` */
  constructor(
    readonly table: string,
    readonly index: string,
    values: string,
    key: Uint8Array,
  ) {
    super(key)
    this.message = `table ${table} already has a row with ${values} (${index === 'primary' ? 'primary key' : `unique index ${index}`})`
  }
}

/** An insert has no `before`, and a delete no `after`. Both have the same primary key. */
export interface RowChange {
  readonly before?: StoredRow
  readonly after?: StoredRow
  /** The row's index in the array that the program has passed, for errors. */
  readonly rowIndex?: number | undefined
}

interface Write {
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
  readonly rowIndex?: number | undefined
}
/** A key that must not exist yet. */
interface Claim {
  readonly key: Uint8Array
  readonly order: KeyOrder
  readonly row: StoredRow
  readonly rowIndex: number | undefined
}

/** TiDB's value of an index entry. */
export const present = Uint8Array.of(0x30)

/**
 * The value of a row's claim in a unique index. In an alterable table it names the row: while an index is built, two rows can have the
 * same values, and the one without the claim must not release it.
 */
export const claimValueOf = ({ isAlterable }: Layout, rowKey: string): Uint8Array =>
  isAlterable ? bytesOf(rowKey) : present

export class RowWrites {
  readonly #writes: Write[] = []
  readonly #claims = new Map<string, Claim>()
  /** The claims that rows give up. */
  readonly #released = new Set<string>()
  /** The same in indexes that are being built, where a claim may belong to another row. */
  readonly #doubtful: { readonly claim: string; readonly rowKey: string }[] = []
  /** That of the change that is being added. */
  #rowIndex: number | undefined

  constructor(readonly layout: Layout) {}

  /** @throws DuplicateRowError */
  add({ before, after, rowIndex }: RowChange): this {
    this.#rowIndex = rowIndex
    const { rows, entries } = this.layout
    const key = rows.keyOf((after ?? before)!.get)
    const bytes = this.#write(key, after?.encode())
    if (before === undefined) this.#claim(key, bytes, rows, after!)
    for (const order of entries) {
      const [was, is] = [before && order.keyOf(before.get), after && order.keyOf(after.get)]
      if (was === is) continue
      // A row from before an index may be too long to have an entry.
      if (was !== undefined && was.length <= limits.keyBytesMax) this.#remove(was, order, before!, key)
      if (is !== undefined) this.#write(is, present)
      const claimed = after && order.claimOf(after.get)
      if (claimed !== undefined)
        this.#claim(claimed, this.#write(claimed, claimValueOf(this.layout, key)), order, after!)
    }
    return this
  }

  /** Deletes an entry even if a build has not written it yet, so that this transaction conflicts with the batch that does. */
  #remove(entry: string, order: KeyOrder, row: StoredRow, rowKey: string): void {
    this.#write(entry, undefined)
    const claim = order.claimOf(row.get)
    if (claim === undefined) return
    if (order.index!.isReady) this.#released.add(claim)
    else this.#doubtful.push({ claim, rowKey })
  }

  /**
   * @param confirm  runs after the reads, and rejects to buffer nothing
   * @throws DuplicateRowError, LimitExceededError, and the errors of `Transaction.lock`
   */
  async apply(
    txn: Transaction,
    access: ReadAccess,
    options: LockOptions | undefined,
    confirm?: () => Promise<void>,
  ): Promise<void> {
    const doubtful = this.#doubtful.map(({ claim }) => bytesOf(claim))
    const releases = [...Array.from(this.#released, bytesOf), ...doubtful].map(key => ({ key, value: undefined }))
    const all: Write[] = [...this.#writes, ...releases]
    let bytes = 0
    for (const { key, value = emptyBytes, rowIndex } of all) {
      try {
        const wire = toTxnKey(access.keyspace, key)
        checkPut(wire, value.length)
        bytes += wire.length + value.length + entryOverheadBytes
      } catch (error) {
        throw atRow(error, rowIndex)
      }
    }
    const claims = [...this.#claims.values()]
    // Lock the keys, so that a pessimistic transaction reads the latest unique-index claims, and its commit does not fail on an entry
    // that changed after its start.
    await txn.lock(
      all.map(({ key }) => key),
      options,
    )
    const { waitMs: _, ...readOptions } = options ?? {}
    const found = await txn.batchGet([...claims.map(({ key }) => key), ...doubtful], readOptions)
    await confirm?.()
    for (const [at, { claim, rowKey }] of this.#doubtful.entries()) {
      const owner = found[claims.length + at]
      if (owner !== undefined && latin1Of(owner) === rowKey) this.#released.add(claim)
    }
    const taken = claims.find(({ key }, at) => found[at] !== undefined && !this.#released.has(latin1Of(key)))
    if (taken !== undefined) throw this.#duplicate(taken)
    bytes += access.bufferedBytes()
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax)
    // One row may claim what another releases, so the releases come first.
    for (const claim of this.#released) txn.delete(bytesOf(claim))
    for (const { key, value } of this.#writes) {
      if (value === undefined) txn.delete(key)
      else txn.put(key, value)
    }
  }

  #write(text: string, value: Uint8Array | undefined): Uint8Array {
    const key = bytesOf(text)
    this.#writes.push({ key, value, rowIndex: this.#rowIndex })
    return key
  }

  #claim(text: string, key: Uint8Array, order: KeyOrder, row: StoredRow): void {
    const claim = { key, order, row, rowIndex: this.#rowIndex }
    if (this.#claims.has(text)) throw this.#duplicate(claim)
    this.#claims.set(text, claim)
  }

  #duplicate({ key, order, row, rowIndex }: Claim): DuplicateRowError {
    const values = valuesText(namedValues(order.index?.columns ?? order.columns, row.get))
    return atRow(new DuplicateRowError(this.layout.name, order.name, values, new Uint8Array(key)), rowIndex)
  }
}

shareClasses({ DuplicateRowError })
