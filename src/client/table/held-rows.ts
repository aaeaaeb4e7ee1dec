/**
 * Finds the rows that other transactions hold, so that `skipLocked` need not try to lock each of them.
 *
 * It sends nothing until an attempt has failed. From then on it lists the locks of each candidate's region, once. A row that it does not
 * report is simply tried, which also removes the lock of a dead transaction.
 *
 * Only a transaction's primary lock is renewed, so its other locks look expired after one TTL. The primary locks of such holders are
 * listed too, which takes one request for each region that has any, instead of a status check for each holder.
 */
import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import { type KeyRange, afterKey, containsKey, earlierEnd } from '../../common/keys/key-range.js'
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

interface Holder {
  readonly startTs: bigint
  /** A wire key. */
  readonly primary: Uint8Array
}

export class HeldRows {
  readonly #run: Run
  readonly #ownTs: bigint | undefined
  readonly #staleAtMs: number
  /** The table's rows, and the parts whose locks are known, in engine keys. */
  readonly #rows: KeyRange
  readonly #listed: KeyRange[] = []
  /** The holder of each locked row, by its wire key. */
  readonly #holders = new Map<string, Holder>()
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
    await this.#cover(engineKeyOf(wire), () => this.#rows)
    const holder = this.#holders.get(textKey(wire))
    if (holder === undefined) return false
    if (!this.living.has(holder.startTs))
      await this.#cover(engineKeyOf(holder.primary), region => this.#primariesIn(region, holder))
    return this.living.has(holder.startTs)
  }

  #isListed(key: Uint8Array): boolean {
    return this.#listed.some(range => containsKey(range, key))
  }

  /** The span of the region's primary keys that are still to be listed. That of `wanted` is one of them. */
  #primariesIn(region: KeyRange, wanted: Holder): KeyRange {
    let first = wanted.primary
    let last = wanted.primary
    for (const { startTs, primary } of this.#holders.values()) {
      if (this.living.has(startTs)) continue
      const key = engineKeyOf(primary)
      if (!containsKey(region, key) || this.#isListed(key)) continue
      if (compareBytes(primary, first) < 0) first = primary
      if (compareBytes(primary, last) > 0) last = primary
    }
    return { start: engineKeyOf(first), end: engineKeyOf(afterKey(last)) }
  }

  /** Lists locks until it is known whether `key` has one. @param rangeOf  gives the keys of interest, which include `key` */
  async #cover(key: Uint8Array, rangeOf: (region: KeyRange) => KeyRange): Promise<void> {
    try {
      for (; this.#pagesLeft > 0 && !this.#isListed(key); this.#pagesLeft--) await this.#list(key, rangeOf)
    } catch (error) {
      if (!(error instanceof TimeoutError)) throw error
      this.#pagesLeft = 0
    }
  }

  /** The part of `wanted` that lies in the region, from its first key that is not listed. */
  #unlisted(wanted: KeyRange, region: KeyRange): KeyRange {
    let start = compareBytes(wanted.start, region.start) < 0 ? region.start : wanted.start
    while (this.#isListed(start)) start = this.#listed.find(range => containsKey(range, start))!.end
    return { start, end: earlierEnd(wanted.end, region.end) }
  }

  /** Lists the next page of locks in the region of `key`. */
  async #list(key: Uint8Array, rangeOf: (region: KeyRange) => KeyRange): Promise<void> {
    const { calls } = this.#run.reads
    const whole = this.#run.deadline()
    const deadline = calls.deadline(listMsMax, whole.signal, whole)
    const maxTs = (this.#maxTs ??= await calls.timestamp(deadline))
    let range = this.#rows
    const outcome = await calls.router.call(
      'KvScanLock',
      { key, isBefore: false },
      (context, { region }) => {
        const bounds = { start: region.startKey, end: region.endKey }
        range = this.#unlisted(rangeOf(bounds), bounds)
        return { context, ...range, maxTs, locksMax: pageLocks }
      },
      calls.settings('read', deadline),
    )
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    this.#listed.push({ start: range.start, end: outcome.value.resume ?? range.end })
    for (const lock of outcome.value.locks) {
      // A prewritten lock may belong to a transaction that has committed.
      if (lock.lockType !== 'PessimisticLock' || lock.lockVersion === this.#ownTs) continue
      if (containsKey(this.#rows, engineKeyOf(lock.key)))
        this.#holders.set(textKey(lock.key), { startTs: lock.lockVersion, primary: lock.primaryLock })
      if (!hasExpired(lock, maxTs)) this.living.add(lock.lockVersion)
    }
  }
}
