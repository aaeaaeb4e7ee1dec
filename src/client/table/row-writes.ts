/** Changes rows together with their index entries. A change is checked in full before any of it is buffered. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { wireKey } from '../../rawkv/codec.js'
import { shareClasses } from '../copies.js'
import { LimitExceededError } from '../errors.js'
import { checkPut } from '../txn/entry-size.js'
import { KeyExistsError } from '../txn/errors.js'
import { inTxnMode, toTxnKey } from '../txn/keys.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { Transaction, type LockOptions } from '../txn/transaction.js'
import { entryOverheadBytes, txnBytesMax, type BlindWrite } from '../txn/write-buffer.js'
import { atRow, valuesText } from './errors.js'
import { expiryOf, isLive, isReplaceable } from './expiry.js'
import { queueKey, type KeyOrder, type Layout } from './keys.js'
import { namedValues, StoredRow } from './stored-row.js'
import { bytesOf, latin1Of } from './values.js'

/** A row would repeat a primary key, or the values of a unique index. Nothing of the call was written, and the transaction stays open. */
export class DuplicateRowError extends KeyExistsError {
  /** @param index  the name of the unique index, or `primary` */
  constructor(
    readonly table: string,
    readonly index: string,
    values: string,
    key: Uint8Array,
    note = '',
  ) {
    super(key)
    const which = index === 'primary' ? 'primary key' : `unique index ${index}`
    this.message = `table ${table} already has a row with ${values} (${which})${note}`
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
  /** The key, with one character for each byte. */
  readonly text: string
  readonly value: Uint8Array | undefined
  readonly isClaim: boolean
  readonly rowIndex: number | undefined
}
/** A key that must not exist yet. */
interface Claim {
  readonly text: string
  readonly order: KeyOrder
  readonly row: StoredRow
  readonly rowIndex: number | undefined
}

const clockIsBehind =
  ". It has expired by the cluster's time, but not by this machine's clock: check the time synchronisation of both"

/** TiDB's value of an index entry. */
export const present = Uint8Array.of(0x30)

/**
 * The value of a row's claim in a unique index. In an alterable table it names the row: while an index is built, two rows can have the
 * same values, and the one without the claim must not release it. So it does if rows expire: an insert must find the row to delete it.
 */
export const claimValueOf = ({ isAlterable, expiresAt }: Layout, rowKey: string): Uint8Array =>
  isAlterable || expiresAt !== undefined ? bytesOf(rowKey) : present

export class RowWrites {
  readonly #writes: Write[] = []
  readonly #claims = new Map<string, Claim>()
  /** The claims that rows give up. */
  readonly #released = new Set<string>()
  /** The same in indexes that are being built, where a claim may belong to another row. */
  readonly #doubtful: { readonly claim: string; readonly rowKey: string }[] = []
  /** The rows that the call updates or deletes, in a table whose rows expire. */
  readonly #changed = new Set<string>()
  /** That of the change that is being added. */
  #rowIndex: number | undefined

  constructor(readonly layout: Layout) {}

  /** @throws DuplicateRowError */
  add({ before, after, rowIndex }: RowChange): this {
    this.#rowIndex = rowIndex
    const { rows, entries } = this.layout
    const key = rows.keyOf((after ?? before)!.get)
    if (before === undefined) this.#claim(key, after!.encode(), rows, after!)
    else this.#write(key, after?.encode())
    if (this.layout.expiresAt !== undefined) this.#queue(key, before, after)
    for (const order of entries) {
      const was = before && order.keyOf(before.get)
      const is = after && order.keyOf(after.get)
      if (was === is) continue
      // A row from before an index may be too long to have an entry.
      if (was !== undefined && was.length <= limits.keyBytesMax) this.#remove(was, order, before!, key)
      if (is !== undefined) this.#write(is, present)
      const claimed = after && order.claimOf(after.get)
      if (claimed !== undefined) this.#claim(claimed, claimValueOf(this.layout, key), order, after!)
    }
    return this
  }

  #queue(key: string, before: StoredRow | undefined, after: StoredRow | undefined): void {
    if (before !== undefined) this.#changed.add(key)
    const [was, is] = [before, after].map(row => row && queueKey(expiryOf(this.layout, row), key))
    if (was === is) return
    if (was !== undefined) this.#write(was, undefined)
    if (is !== undefined) this.#write(is, Buffer.from(this.layout.name))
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
    const releases = [...Array.from(this.#released, bytesOf), ...doubtful].map(key => ({
      key,
      value: undefined,
      rowIndex: undefined,
    }))
    const writes = this.#writes.map(({ text, value, rowIndex }) => ({ key: bytesOf(text), value, rowIndex }))
    const all = [...writes, ...releases]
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
    const found = await txn.batchGet([...claims.map(({ text }) => bytesOf(text)), ...doubtful], readOptions)
    await confirm?.()
    for (const [at, { claim, rowKey }] of this.#doubtful.entries()) {
      const owner = found[claims.length + at]
      if (owner !== undefined && latin1Of(owner) === rowKey) this.#released.add(claim)
    }
    const taken = claims.flatMap((claim, at) =>
      found[at] === undefined || this.#released.has(claim.text)
        ? []
        : [{ claim, owner: claim.order.index === undefined ? bytesOf(claim.text) : found[at] }],
    )
    if (taken.length > 0) {
      await this.#displace(taken, txn, access, options)
      return await this.apply(txn, access, options)
    }
    bytes += access.bufferedBytes()
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax)
    // One row may claim what another releases, so the releases come first.
    for (const claim of this.#released) txn.delete(bytesOf(claim))
    for (const { key, value } of writes) {
      if (value === undefined) txn.delete(key)
      else txn.put(key, value)
    }
  }

  /**
   * Adds the deletion of the expired rows that have the claimed keys, ahead of the other changes.
   * @throws DuplicateRowError if any of those rows must stay
   */
  async #displace(
    taken: readonly { readonly claim: Claim; readonly owner: Uint8Array }[],
    txn: Transaction,
    access: ReadAccess,
    options: LockOptions | undefined,
  ): Promise<void> {
    const { layout } = this
    if (layout.expiresAt === undefined) throw this.#duplicate(taken[0]!.claim)
    const owners = taken.map(({ owner }) => owner)
    // These reads are not the program's.
    for (const key of owners) access.plainReads?.onWrite(toTxnKey(access.keyspace, key))
    await txn.lock(owners, options)
    const { waitMs: _, ...readOptions } = options ?? {}
    const values = await txn.batchGet(owners, readOptions)
    const expired = new Map<string, StoredRow>()
    for (const [at, { claim, owner }] of taken.entries()) {
      const key = latin1Of(owner)
      const row = values[at] && StoredRow.decode(values[at])
      if (row === undefined || this.#changed.has(key) || (await isLive(layout, row, access, readOptions)))
        throw this.#duplicate(claim)
      if (!(await isReplaceable(layout, row, access, readOptions))) throw this.#duplicate(claim, clockIsBehind)
      expired.set(key, row)
    }
    const others = this.#writes.splice(0)
    for (const [key, before] of expired) this.add({ before }).#released.add(key)
    for (const write of others) this.#writes.push(write)
  }

  /**
   * Like `apply`, for the insertions that are the only writes of an optimistic transaction. It reads nothing: the prewrite checks the
   * claims, and the commit fails with a KeyExistsError that names no row.
   * @throws LimitExceededError
   */
  // Hot path: measure changes with bench postgres.
  load(txn: Transaction, keyspace: number): void {
    // Routing and the store both need the keys in order, and strings sort faster than bytes.
    const writes = this.#writes.sort((left, right) => (left.text < right.text ? -1 : 1))
    const prefix = latin1Of(inTxnMode(wireKey(keyspace, emptyBytes)))
    const { buffer, byteOffset } = bytesOf(prefix + writes.map(({ text }) => text).join(prefix))
    let at = byteOffset
    const blind = writes.map(({ text, value = emptyBytes, isClaim, rowIndex }): BlindWrite => {
      const key = new Uint8Array(buffer, at, prefix.length + text.length)
      at += key.length
      try {
        checkPut(key.length > limits.keyBytesMax ? toTxnKey(keyspace, bytesOf(text)) : key, value.length)
      } catch (error) {
        throw atRow(error, rowIndex)
      }
      return { key, value, isInsert: isClaim }
    })
    Transaction.load(txn, blind)
  }

  #write(text: string, value: Uint8Array | undefined, isClaim = false): void {
    this.#writes.push({ text, value, isClaim, rowIndex: this.#rowIndex })
  }

  #claim(text: string, value: Uint8Array, order: KeyOrder, row: StoredRow): void {
    const claim = { text, order, row, rowIndex: this.#rowIndex }
    if (this.#claims.has(text)) throw this.#duplicate(claim)
    this.#claims.set(text, claim)
    this.#write(text, value, true)
  }

  #duplicate({ text, order, row, rowIndex }: Claim, note = ''): DuplicateRowError {
    const values = valuesText(namedValues(order.index?.columns ?? order.columns, row.get))
    return atRow(
      new DuplicateRowError(this.layout.name, order.name, values, new Uint8Array(bytesOf(text)), note),
      rowIndex,
    )
  }
}

shareClasses({ DuplicateRowError })
