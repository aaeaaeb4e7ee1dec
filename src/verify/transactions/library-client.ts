import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { Transaction } from '../../client/txn/transaction.js'
import type { Isolation } from '../../client/txn/txn-options.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { ts, type Ts } from '../../common/ids.js'
import type { CheckedTxn, Fate, TxnSource } from './api.js'
import { certain } from './txn-tools.js'

/** Runs transactions through the client library. They share histories and keys with TxnClient, so each meets the other's locks. */
export const librarySource = (
  client: KarstClient,
  lockTtlMs: number,
  isolation: Isolation = 'snapshot',
): TxnSource => ({
  begin: ({ isPessimistic, mode }) =>
    Promise.resolve(
      new LibraryTxn(
        client.begin({
          pessimistic: isPessimistic,
          asyncCommit: mode !== '2pc',
          onePc: mode === '1pc',
          lockTtlMs,
          // The default is left to the client, so that a run checks what a program gets without options.
          ...(isolation !== 'serializable' && { isolation }),
        }),
      ),
    ),
})

class LibraryTxn implements CheckedTxn {
  constructor(readonly txn: Transaction) {}

  /** The start timestamp, which is known after the first read, lock or commit. */
  get startTs(): Ts {
    return ts(this.txn.startTs ?? 0n)
  }

  get readTs(): Ts | undefined {
    return Transaction.readTsOf(this.txn)
  }

  async get(keys: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const values = await certain(() => this.txn.batchGet(keys))
    return new Map(values.flatMap((value, at) => (value === undefined ? [] : [[keys[at]!, fromUtf8(value)]])))
  }

  async scan(start: string, end: string, isReverse: boolean): Promise<ReadonlyMap<string, string>> {
    const rows = await certain(() => this.txn[isReverse ? 'reverseScan' : 'scan']({ start, end }).toArray())
    return new Map(rows.map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]))
  }

  async getForUpdate(key: string): Promise<string | undefined> {
    const value = await certain(() => this.txn.getForUpdate(key))
    return value && fromUtf8(value)
  }

  /** Writes are buffered here: the library throws on a write once it knows that its locks are lost, and only `commit` may report that. */
  readonly #writes = new Map<string, string | undefined>()
  put(key: string, value: string): void {
    this.#writes.set(key, value)
  }
  delete(key: string): void {
    this.#writes.set(key, undefined)
  }

  async commit(): Promise<Fate> {
    try {
      for (const [key, value] of this.#writes) {
        if (value === undefined) this.txn.delete(key)
        else this.txn.put(key, value)
      }
      return { kind: 'committed', commitTs: ts(await this.txn.commit()) }
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      return { kind: error.isUndetermined ? 'unknown' : 'failed', reason: error.message }
    }
  }

  rollback(): Promise<void> {
    return this.txn.rollback()
  }
}
