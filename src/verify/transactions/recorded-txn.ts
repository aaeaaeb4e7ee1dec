import type { Ts } from '../../common/ids.js'
import type { CheckedTxn, Fate, TxnOptions, TxnSource } from './api.js'

/** Everything that a client saw of one transaction, for comparison with the stored versions. */
export interface TxnRecord {
  /** The start timestamp; 0 if the client library failed before it had one. */
  readonly startTs: Ts
  readonly mode: string
  /** The highest commit timestamp acknowledged to any client before this transaction began. */
  readonly floorTs: Ts
  readonly reads: { readonly key: string; readonly value: string | undefined; readonly isLocked: boolean }[]
  /** The written values by key; undefined for a delete. */
  readonly writes: Map<string, string | undefined>
  /** The outcome of the commit; undefined if the client crashed or only read. */
  fate: Fate | undefined
}

/** Records every transaction of the sources that it wraps. */
export class RecordBook {
  readonly records: TxnRecord[] = []
  #floorTs = 0n as Ts

  of(source: TxnSource): TxnSource {
    return { begin: options => this.#begin(source, options) }
  }

  async #begin(source: TxnSource, options: TxnOptions): Promise<CheckedTxn> {
    const floorTs = this.#floorTs
    const txn = await source.begin(options)
    const mode = `${options.isPessimistic ? 'pessimistic ' : ''}${options.mode}`
    const record: TxnRecord = {
      get startTs() {
        return txn.startTs
      },
      mode,
      floorTs,
      reads: [],
      writes: new Map(),
      fate: undefined,
    }
    this.records.push(record)
    return {
      get startTs() {
        return txn.startTs
      },
      get readTs() {
        return txn.readTs
      },
      get: async keys => {
        const values = await txn.get(keys)
        for (const key of keys) record.reads.push({ key, value: values.get(key), isLocked: false })
        return values
      },
      scan: async (start, end, isReverse) => {
        const rows = await txn.scan(start, end, isReverse)
        for (const [key, value] of rows) record.reads.push({ key, value, isLocked: false })
        return rows
      },
      getForUpdate: async key => {
        const value = await txn.getForUpdate(key)
        record.reads.push({ key, value, isLocked: true })
        return value
      },
      put: (key, value) => {
        record.writes.set(key, value)
        txn.put(key, value)
      },
      delete: key => {
        record.writes.set(key, undefined)
        txn.delete(key)
      },
      commit: async () => {
        const fate = (record.fate = await txn.commit())
        if (fate.kind === 'committed' && fate.commitTs > this.#floorTs) this.#floorTs = fate.commitTs
        return fate
      },
      rollback: async () => {
        record.fate = { kind: 'failed', reason: 'given up' }
        await txn.rollback()
      },
    }
  }
}
