/**
 * Finds the rows that other transactions hold, so that `skipLocked` need not try to lock each of them.
 *
 * It sends nothing until an attempt has failed. From then on it lists the locks of each candidate's region, once. A row that it does not
 * report is simply tried, which also removes the lock of a dead transaction.
 */
import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import type { Ts } from '../../common/ids.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { TimeoutError } from '../errors.js'
import { outcomeError } from '../raw-scan.js'
import { hasExpired } from '../txn/lock-resolver.js'
import { prefixEnd } from './keys.js'
import type { Run } from './region-pages.js'
import { wireKeyOf } from './sources.js'

const pageLocks = 1_024
/** Bounds the memory and the requests. Further rows are tried one by one. */
const pagesMax = 64
/** Stores list locks as background work, for which a query must not wait long. */
const listMsMax = 1_000
/** After this time the lists are dropped, because their rows may have been released. */
const ageMsMax = 2_000

export class HeldRows {
  readonly #run: Run
  readonly #ownTs: bigint | undefined
  readonly #staleAtMs: number
  /** The table's rows, and the parts whose locks are known, in engine keys. */
  readonly #rows: KeyRange
  readonly #listed: KeyRange[] = []
  /** The start timestamp of the transaction that holds each wire key. */
  readonly #holders = new Map<string, bigint>()
  /** Only a primary lock is renewed, so one sign of life counts for all locks of a transaction. */
  readonly living = new Set<bigint>()
  #pagesLeft = pagesMax
  #maxTs: Ts | undefined

  /** @param prefix  of the table's rows @param ownTs  the start timestamp of the query's transaction */
  constructor(run: Run, prefix: string, ownTs: bigint | undefined) {
    this.#run = run
    this.#ownTs = ownTs
    this.#staleAtMs = run.reads.calls.nowMs + ageMsMax
    this.#rows = {
      start: engineKeyOf(wireKeyOf(run.keyspace, prefix)),
      end: engineKeyOf(wireKeyOf(run.keyspace, prefixEnd(prefix))),
    }
  }

  get size(): number {
    return this.#holders.size
  }
  get isStale(): boolean {
    return this.#run.reads.calls.nowMs >= this.#staleAtMs
  }

  async has(rowKey: string): Promise<boolean> {
    const wire = wireKeyOf(this.#run.keyspace, rowKey)
    const key = engineKeyOf(wire)
    const covers = ({ start, end }: KeyRange): boolean => compareBytes(start, key) <= 0 && isBeforeEnd(key, end)
    try {
      for (; this.#pagesLeft > 0 && !this.#listed.some(covers); this.#pagesLeft--) await this.#list(key)
    } catch (error) {
      if (!(error instanceof TimeoutError)) throw error
      this.#pagesLeft = 0
    }
    const holder = this.#holders.get(textKey(wire))
    return holder !== undefined && this.living.has(holder)
  }

  /** Lists the next page of locks in the region of `key`. */
  async #list(key: Uint8Array): Promise<void> {
    const { calls } = this.#run.reads
    const whole = this.#run.deadline()
    const deadline = calls.deadline(listMsMax, whole.signal, whole)
    const maxTs = (this.#maxTs ??= await calls.timestamp(deadline))
    let { start } = this.#rows
    const outcome = await calls.router.call(
      'KvScanLock',
      { key, isBefore: false },
      (context, { region }) => {
        for (const bound of [region.startKey, ...this.#listed.map(({ end }) => end)])
          if (compareBytes(start, bound) < 0 && compareBytes(bound, key) <= 0) start = bound
        return { context, start, end: this.#rows.end, maxTs, locksMax: pageLocks }
      },
      calls.settings('read', deadline),
    )
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    this.#listed.push({ start, end: outcome.value.resume ?? outcome.route.region.endKey })
    for (const lock of outcome.value.locks) {
      // A prewritten lock may belong to a transaction that has committed.
      if (lock.lockType !== 'PessimisticLock' || lock.lockVersion === this.#ownTs) continue
      this.#holders.set(textKey(lock.key), lock.lockVersion)
      if (!hasExpired(lock, maxTs)) this.living.add(lock.lockVersion)
    }
  }
}
