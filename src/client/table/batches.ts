/**
 * Work on a whole table, in short transactions. One long transaction would hold its locks against the writers, outgrow its size limit,
 * fall behind GC, and lose all its work when it is interrupted.
 */
import { checkOptions, checkSignal } from '../arguments.js'
import type { KarstClient } from '../client.js'
import { InvalidArgumentError } from '../errors.js'
import { readFields, type ReadOptions } from '../raw-client.js'
import { Snapshot } from '../txn/snapshot.js'
import { Transaction } from '../txn/transaction.js'
import { optionNames } from '../warnings.js'
import { prefixEnd } from './keys.js'
import { tableLimits } from './schema.js'
import { bytesOf, describe, latin1Of, whole } from './values.js'
import type { Source } from './versions.js'

export interface TableProgress {
  readonly phase: 'building' | 'deleting' | 'copying' | 'checking'
  /** The rows or keys that this phase has handled. For `building` and `copying`, it includes earlier and concurrent calls. */
  readonly done: number
}

export interface BatchOptions {
  /** The time limit for each request, with its retries. Default: 30 s, or the client's timeout if that is longer. */
  readonly timeoutMs?: number
  /** Interrupts the call. What it has done stays, and the same call resumes it. */
  readonly signal?: AbortSignal
  /** The most rows in one transaction, from 1 to 4,096. Default 256. */
  readonly batchRows?: number
  /** Called after each batch. The next batch waits for the promise that it returns, so it can slow the work down. */
  readonly onProgress?: (progress: TableProgress) => unknown
}

export interface Batch {
  readonly rows: readonly { readonly key: string; readonly value: Uint8Array }[]
  /** Where the next batch starts. Undefined after the last. */
  readonly next: string | undefined
}

const batchRowsDefault = 256
/** Longer than the 20 s for which the locks of a crashed process can remain by default. */
const timeoutMsDefault = 30_000
/** A batch that is retried takes pessimistic locks. If its process dies, they must expire before the table's writers time out. */
const lockTtlMs = 3_000

/** One call, such as `addIndex`. */
export class Batches {
  /** The options of each request. */
  readonly each: ReadOptions
  readonly #rowsMax: number
  readonly #onProgress: BatchOptions['onProgress']

  /** @throws InvalidArgumentError */
  constructor(
    readonly client: KarstClient,
    call: string,
    options: BatchOptions = {},
  ) {
    checkOptions(options)
    const names = optionNames<BatchOptions>(call, { ...readFields, batchRows: true, onProgress: true })
    const access = Snapshot.accessOf(client.snapshot())
    access.warnings.checkOptions({ ...names, writes: call !== 'table.check' }, options)
    const { timeoutMs = Math.max(timeoutMsDefault, access.deadline({}).timeoutMs) } = options
    const { signal, batchRows = batchRowsDefault, onProgress } = options
    checkSignal(signal)
    if (onProgress !== undefined && typeof onProgress !== 'function')
      throw new InvalidArgumentError(`onProgress must be a function, not ${describe(onProgress)}`)
    this.each = { timeoutMs, ...(signal !== undefined && { signal }) }
    this.#rowsMax = whole('batchRows', batchRows, tableLimits.batchRowsMax)
    this.#onProgress = onProgress
  }

  transact<T>(body: (txn: Transaction) => Promise<T> | T): Promise<T> {
    const { timeoutMs = 0 } = this.each
    // The default of `withinMs` would cut a longer timeout short.
    const within = timeoutMs > timeoutMsDefault && { withinMs: timeoutMs }
    return this.client.transact(body, { ...this.each, ...within, lockTtlMs, isolation: 'snapshot' })
  }

  async report(phase: TableProgress['phase'], done: number): Promise<void> {
    await this.#onProgress?.({ phase, done })
  }

  /** Reads the next keys with a prefix. Each retry of a transaction reads half as many, so that a batch gets past busy rows. */
  async read(source: Source, prefix: string, from = prefix): Promise<Batch> {
    const limit = Math.ceil(this.#rowsMax / 2 ** Math.min(16, source instanceof Transaction ? source.attempt - 1 : 0))
    const range = { start: bytesOf(from), end: bytesOf(prefixEnd(prefix)) }
    const rows: Batch['rows'][number][] = []
    let bytes = 0
    for await (const { key, value } of source.scan(range, { ...this.each, limit, pageRows: limit })) {
      rows.push({ key: latin1Of(key), value })
      bytes += key.length + value.length
      if (rows.length === limit || bytes >= tableLimits.batchBytes) return { rows, next: `${latin1Of(key)}\0` }
    }
    return { rows, next: undefined }
  }

  /**
   * Deletes the keys with these prefixes, which nobody writes any more. Older snapshots, backups and feeds stay correct.
   * @param companionOf  gives another key to delete with one of them
   */
  async deleteAll(
    prefixes: readonly string[],
    companionOf?: (row: Batch['rows'][number]) => string | undefined,
  ): Promise<void> {
    let done = 0
    for (const prefix of prefixes) {
      for (let from: string | undefined = prefix; from !== undefined;) {
        const start: string = from
        const { rows, next } = await this.transact(async txn => {
          const batch = await this.read(txn, prefix, start)
          for (const key of batch.rows.flatMap(row => [row.key, companionOf?.(row) ?? []].flat()))
            txn.delete(bytesOf(key))
          return batch
        })
        from = next
        if (rows.length > 0) await this.report('deleting', (done += rows.length))
      }
    }
  }
}
