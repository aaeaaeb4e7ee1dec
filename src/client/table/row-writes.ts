/** Changes rows together with their index entries. A change is checked in full before any of it is buffered. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { LimitExceededError } from '../errors.js'
import { checkPut } from '../txn/entry-size.js'
import { KeyExistsError } from '../txn/errors.js'
import { toTxnKey } from '../txn/keys.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import type { LockOptions, Transaction } from '../txn/transaction.js'
import { entryOverheadBytes, txnBytesMax } from '../txn/write-buffer.js'
import type { KeyOrder, Layout } from './keys.js'
import type { StoredRow } from './stored-row.js'
import { bytesOf, describe, toValue } from './values.js'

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
}

interface Write {
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
}
/** A key that must not exist yet. */
interface Claim {
  readonly key: Uint8Array
  readonly order: KeyOrder
  readonly row: StoredRow
}

/** TiDB's value of an index entry. */
export const present = Uint8Array.of(0x30)

export class RowWrites {
  readonly #writes: Write[] = []
  readonly #claims = new Map<string, Claim>()

  constructor(readonly layout: Layout) {}

  /** @throws DuplicateRowError */
  add({ before, after }: RowChange): this {
    const { rows, entries } = this.layout
    const key = rows.keyOf((after ?? before)!.get)
    const bytes = this.#write(key, after?.encode())
    if (before === undefined) this.#claim(key, bytes, rows, after!)
    for (const order of entries) {
      const [was, is] = [before && order.keyOf(before.get), after && order.keyOf(after.get)]
      if (was === is) continue
      if (was !== undefined) this.#write(was, undefined)
      if (is !== undefined) this.#write(is, present)
      const [released, claimed] = [before && order.claimOf(before.get), after && order.claimOf(after.get)]
      if (released !== undefined) this.#write(released, undefined)
      if (claimed !== undefined) this.#claim(claimed, this.#write(claimed, present), order, after!)
    }
    return this
  }

  /** @throws DuplicateRowError, LimitExceededError, and the errors of `Transaction.lock` */
  async apply(txn: Transaction, access: ReadAccess, options: LockOptions | undefined): Promise<void> {
    let bytes = 0
    for (const { key, value = emptyBytes } of this.#writes) {
      const wire = toTxnKey(access.keyspace, key)
      checkPut(wire, value.length)
      bytes += wire.length + value.length + entryOverheadBytes
    }
    const claims = [...this.#claims.values()]
    // Lock the keys, so that a pessimistic transaction reads the latest unique-index claims, and its commit does not fail on an entry
    // that changed after its start.
    await txn.lock(
      this.#writes.map(({ key }) => key),
      options,
    )
    const { waitMs: _, ...readOptions } = options ?? {}
    const taken = (
      await txn.batchGet(
        claims.map(({ key }) => key),
        readOptions,
      )
    ).findIndex(value => value !== undefined)
    if (taken >= 0) throw this.#duplicate(claims[taken]!)
    for (const { key } of claims) access.plainReads?.onLockedRead(toTxnKey(access.keyspace, key))
    bytes += access.bufferedBytes()
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax)
    for (const { key, value } of this.#writes) {
      if (value === undefined) txn.delete(key)
      else txn.put(key, value)
    }
  }

  #write(text: string, value: Uint8Array | undefined): Uint8Array {
    const key = bytesOf(text)
    this.#writes.push({ key, value })
    return key
  }

  #claim(text: string, key: Uint8Array, order: KeyOrder, row: StoredRow): void {
    if (this.#claims.has(text)) throw this.#duplicate({ key, order, row })
    this.#claims.set(text, { key, order, row })
  }

  #duplicate({ key, order, row }: Claim): DuplicateRowError {
    const values = (order.index?.columns ?? order.columns).map(
      one => `${one.name} ${describe(toValue(one.type, row.get(one), one.name))}`,
    )
    return new DuplicateRowError(this.layout.name, order.name, values.join(', '), new Uint8Array(key))
  }
}
