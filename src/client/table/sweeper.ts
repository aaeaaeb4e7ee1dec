/**
 * Deletes expired rows, in ordinary transactions. PD's leader runs it (docs/design/expiry.md).
 *
 * It reads only the head of each keyspace's expiry queue, so a table without due rows costs nothing. It keeps no state that matters:
 * any number of sweepers may run at once, and stop anywhere.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { clockToleranceMs, expiryQueuePrefix } from '../../meta/expiry-queue.js'
import { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { ClientParts } from '../client.js'
import { openRouter } from '../routing/router.js'
import { RetryableTxnError } from '../txn/errors.js'
import { Transaction } from '../txn/transaction.js'
import { TxnClient } from '../txn-client.js'
import { Warnings } from '../warnings.js'
import { columnsOf, schemaOf } from './catalog.js'
import { expiryOf } from './expiry.js'
import { layoutOf, queueKey, rowKeyInQueue, type Layout } from './keys.js'
import { RowWrites } from './row-writes.js'
import { StoredRow } from './stored-row.js'
import { readTable } from './stored-table.js'
import { bytesOf, latin1Of } from './values.js'

const hourMs = 3_600_000
/** After a restore, the rows that are due within `dueWithinMs` stay for `forMs`, so that they can be rescued. */
export const restoreHold = { dueWithinMs: hourMs, forMs: 24 * hourMs } as const

const batchRowsMax = 512
/** The rows that are read at once. Each may have 8 MiB. */
const readRowsMax = 32
/** The batches in progress, in all keyspaces. */
const batchesAtOnce = 4
/** The pause after a pass over the due rows, and after one that found none. Many keyspaces lengthen the latter. */
const pauseMs = { busy: 1_000, idle: 5_000, idlePerKeyspace: 20 } as const
const timeoutMs = 10_000
/** A commit that waits for a program's lock holds up the keyspace's other rows. */
const commitMsMax = 3_000
const warningMsMin = 60_000

/**
 * One pass over a queue's due entries. A batch that fails is left to the next pass. Batches start with a single row and grow, so a row
 * that stays locked soon holds up no other.
 */
interface Pass {
  from: string
  batchRows: number
  hasDeleted: boolean
}

const newPass = (): Pass => ({ from: expiryQueuePrefix, batchRows: 1, hasDeleted: false })

/** The earliest expiry of the rows that may be deleted now. @param beganTs  of the keyspace's history; 0 if it was never restored */
export function firstSweptMs(
  beganTs: bigint,
  { ts, wallTimeMs }: { readonly ts: Ts; readonly wallTimeMs: number },
): number {
  // A timestamp is never earlier than its time of day. Only one that is still ahead of the present has certainly had PD's lead.
  const physicalMs = physicalOf(beganTs as Ts)
  const beganMs = physicalMs <= wallTimeMs ? physicalMs : physicalMs - (physicalOf(ts) - wallTimeMs)
  return wallTimeMs < beganMs + restoreHold.forMs ? beganMs + restoreHold.dueWithinMs : Number.MIN_SAFE_INTEGER
}

export class RowSweeper {
  readonly #parts: ClientParts
  readonly #routing: ReturnType<typeof openRouter>
  readonly #aborts = new AbortListeners()
  readonly #keyspaces = new Map<number, TxnClient>()
  /** The keyspaces that wait for their turn. */
  readonly #waiting: (() => void)[] = []
  #running = 0
  #warnedAtMs = -Infinity

  /** @param onDeleted  receives the number of rows of each committed batch */
  constructor(
    parts: ClientParts,
    readonly onDeleted: (rows: number) => void,
  ) {
    this.#parts = parts
    this.#routing = openRouter({ env: parts.env, pd: parts.pd, openChannel: parts.openChannel, aborts: this.#aborts })
  }

  /** Sweeps these keyspaces from now on, and no others. */
  sweep(keyspaces: readonly number[]): void {
    const { env, pd } = this.#parts
    const wanted = new Set(keyspaces)
    for (const [keyspace, client] of this.#keyspaces) {
      if (wanted.delete(keyspace)) continue
      this.#keyspaces.delete(keyspace)
      void client.close()
    }
    for (const keyspace of wanted) {
      const parts = { env, pd, router: this.#routing.router, aborts: this.#aborts }
      const client = new TxnClient(parts, { keyspace, timeoutMs, labels: {}, warnings: new Warnings() })
      this.#keyspaces.set(keyspace, client)
      void this.#follow(keyspace, client)
    }
  }

  close(): void {
    this.sweep([])
    this.#routing.pool.close()
    this.#parts.pd.close()
  }

  async #follow(keyspace: number, client: TxnClient): Promise<void> {
    const isWanted = (): boolean => this.#keyspaces.get(keyspace) === client
    const batches = new Set<Promise<unknown>>()
    for (let pass = newPass(); isWanted();) {
      const { from } = pass
      if (this.#running === batchesAtOnce) await new Promise<void>(resolve => this.#waiting.push(resolve))
      else this.#running++
      const backlog = Promise.withResolvers<void>()
      const batch: Promise<unknown> = this.#runBatch(keyspace, client, pass, backlog.resolve).then(() =>
        batches.delete(batch),
      )
      batches.add(batch)
      await Promise.race([batch, backlog.promise])
      if (pass.from !== from) continue
      // The next pass would conflict with them.
      await Promise.all(batches)
      const idleMs = Math.max(pauseMs.idle, pauseMs.idlePerKeyspace * this.#keyspaces.size)
      await new Promise<void>(resolve => this.#parts.env.setTimer(pass.hasDeleted ? pauseMs.busy : idleMs, resolve))
      pass = newPass()
    }
  }

  /** Frees its slot when it ends. Never rejects. */
  async #runBatch(keyspace: number, client: TxnClient, pass: Pass, onBacklog: () => void): Promise<void> {
    await deleteBatch(client, pass, onBacklog).then(this.onDeleted, (error: unknown) => {
      pass.batchRows = 1
      if (this.#keyspaces.get(keyspace) === client && !(error instanceof RetryableTxnError)) this.#warn(keyspace, error)
    })
    const next = this.#waiting.shift()
    if (next === undefined) this.#running--
    else next()
  }

  #warn(keyspace: number, error: unknown): void {
    const { env } = this.#parts
    if (env.clock.monotonicMs() - this.#warnedAtMs < warningMsMin) return
    this.#warnedAtMs = env.clock.monotonicMs()
    env.log('warn', 'pd.expiry-waits', { keyspace, reason: error instanceof Error ? error.message : String(error) })
  }
}

/**
 * Deletes the next due rows. It moves the pass on, unless the pass is over. The transaction is serializable, so it commits only with the
 * indexes that it has read in the catalog.
 * @param onBacklog  is called once a full batch has been found. The next batch can then start, so that a busy store's latency does not
 * limit the sweeper to fewer rows than many writers insert.
 * @returns the number of rows
 */
async function deleteBatch(client: TxnClient, pass: Pass, onBacklog: () => void): Promise<number> {
  await using txn = client.begin({ isolation: 'serializable', priority: 'low' })
  const access = Transaction.accessOf(txn)
  const reads = await access.reads({})
  const { calls, ts } = reads
  const wallTimeMs = await reads.timeOfDay(access.deadline({}))
  const { historyMark } = calls
  const { beganTs } = await calls.history(access.keyspace, access.deadline({}))
  // PD's clock may be ahead of the other hosts' by the tolerance.
  const lastMs = Math.min(wallTimeMs, calls.env.clock.wallMs()) - clockToleranceMs
  const first = queueKey(firstSweptMs(beganTs, { ts, wallTimeMs }), '')!
  const end = queueKey(lastMs, '')!
  const start = pass.from > first ? pass.from : first
  if (start >= end) return 0
  const { batchRows } = pass
  const options = { limit: batchRows, pageRows: batchRows, snapshot: true }
  const entries = await txn.scan({ start: bytesOf(start), end: bytesOf(end) }, options).toArray()
  if (entries.length === 0) return 0
  pass.from = `${latin1Of(entries.at(-1)!.key)}\0`
  if (entries.length === batchRowsMax) onBacklog()
  let rows = 0
  for (const [name, own] of Map.groupBy(entries, ({ value }) => fromUtf8(value))) {
    const stored = await readTable(txn, name)
    const layout = stored?.isDropped === false ? layoutOf(schemaOf(name, stored, columnsOf(stored))) : undefined
    const keys = own.map(({ key }) => latin1Of(key))
    if (layout !== undefined) rows += await deleteRows(txn, layout, keys)
    // An entry without its row remains if only a part of the keys was destroyed.
    for (const key of keys) txn.delete(bytesOf(key))
  }
  // A restore that has ended since the history was read may have brought these rows.
  await calls.timestamp(access.deadline({}))
  if (calls.historyMark !== historyMark) return 0
  await txn.commit({ timeoutMs: commitMsMax })
  pass.hasDeleted = true
  pass.batchRows = Math.min(batchRowsMax, 4 * batchRows)
  return rows
}

/** Deletes the rows that still have these entries of the queue. @returns their number */
async function deleteRows(txn: Transaction, layout: Layout, all: readonly string[]): Promise<number> {
  const entries = all.filter(entry => rowKeyInQueue(entry).startsWith(layout.rows.prefix))
  const writes = new RowWrites(layout)
  let rows = 0
  for (let from = 0; from < entries.length; from += readRowsMax) {
    const part = entries.slice(from, from + readRowsMax)
    const values = await txn.batchGet(part.map(entry => bytesOf(rowKeyInQueue(entry))))
    for (const [at, entry] of part.entries()) {
      const before = values[at] && StoredRow.decode(values[at])
      if (before === undefined || queueKey(expiryOf(layout, before), rowKeyInQueue(entry)) !== entry) continue
      writes.add({ before })
      rows++
    }
  }
  await writes.apply(txn, Transaction.accessOf(txn), undefined)
  return rows
}
