import type { Clock } from '../common/env.js'
import { bucketsSince, mergeBuckets } from '../common/histogram.js'
import { composeTs, physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import { afterKey } from '../common/key-range.js'
import { encodeBytes } from '../common/memcomparable.js'
import type { Leadership } from '../pd/leadership.js'
import type { RpcChannel } from '../transport/api.js'
import type { Requests, Responses, RpcName, StoreMeta } from '../wire/messages.js'
import type { StoreVitals } from '../wire/vitals-messages.js'
import type { LockWaitRow, SlowRow, TxnAge } from './api.js'
import { keyLabel } from './key-label.js'

export type StoreChannel = Pick<RpcChannel, 'call' | 'close'>

/** Of each list on the page. */
export const rowsMax = 8
/** As `karst ctl status` has it. */
const answerMsMax = 1_500
export const slowWithinMs = 300_000

/** Requests that may wait for a lock are in neither: their time says nothing of the store. */
const kinds = { reads: /^(Raw|Kv).*(Get|GetTtl|Scan)$/, writes: /^Raw.*(Put|Delete|DeleteRange|Cas)$|^Kv(Prewrite|Commit|Flush)$/ }
type Pair<T> = { readonly reads: T; readonly writes: T }
const both = <T>(of: (kind: keyof typeof kinds) => T): Pair<T> => ({ reads: of('reads'), writes: of('writes') })

export const ageOf = (txn: Ts, nowMs: number): TxnAge => ({ txn: String(txn), ageMs: Math.max(0, nowMs - physicalOf(txn)) })

/** Asks one store for what its heartbeats do not tell, and keeps the last answer. */
export class StoreProbe {
  readonly #clock: Clock
  readonly #open: () => StoreChannel
  #channel: StoreChannel | undefined
  #last: { readonly buckets: Pair<readonly number[]>; readonly uptimeMs: number; atMs: number } | undefined
  #slowest: { readonly rows: readonly SlowRow[]; readonly atMs: number } = { rows: [], atMs: 0 }
  /** On the clock of timestamps; for who takes turns. */
  askedAtMs = -Infinity
  answers = true
  /** Per second, between its last two answers. */
  rates = both(() => 0)

  constructor(clock: Clock, readonly store: Pick<StoreMeta, 'storeId' | 'address'>, open: (address: string) => StoreChannel) {
    this.#clock = clock
    this.#open = () => open(store.address)
  }

  get slowest(): readonly SlowRow[] {
    const sinceMs = Math.round(this.#clock.monotonicMs() - this.#slowest.atMs)
    return this.#slowest.rows.map(row => ({ ...row, msAgo: row.msAgo + sinceMs })).filter(row => row.msAgo <= slowWithinMs)
  }

  /** @returns the buckets of what it has served since its last answer; undefined: not known */
  async askVitals(): Promise<Pair<readonly number[]> | undefined> {
    const vitals = await this.#ask('StoreVitals', { slowMax: rowsMax, slowWithinMs })
    this.rates = both(() => 0)
    if (vitals === undefined) return undefined
    const [before, atMs] = [this.#last, this.#clock.monotonicMs()]
    const buckets = both(of => mergeBuckets(vitals.requests.filter(({ kind }) => kinds[of].test(kind)).map(one => one.buckets)))
    this.#last = { buckets, uptimeMs: vitals.uptimeMs, atMs }
    this.#slowest = { rows: slowRows(this.store.storeId, vitals), atMs }
    if (before === undefined) return undefined
    const added = vitals.uptimeMs < before.uptimeMs ? buckets : both(of => bucketsSince(buckets[of], before.buckets[of]))
    this.rates = both(of => 1_000 * added[of].reduce((sum, count) => sum + count, 0) / Math.max(1, atMs - before.atMs))
    return added
  }

  /** In place of a question: by its heartbeats it has served nothing. */
  noteIdle(): void {
    this.rates = both(() => 0)
    if (this.#last !== undefined) this.#last.atMs = this.#clock.monotonicMs()
  }

  async askLockWaits(leadership: Leadership): Promise<LockWaitRow[]> {
    const { queues = [] } = await this.#ask('ListLockWaits', { queuesMax: rowsMax, waitersMax: rowsMax }) ?? {}
    return await Promise.all(queues.slice(0, rowsMax).map(async ({ key, waiting, waiters }) => ({
      storeId: this.store.storeId, key: keyLabel(key), waiting,
      waitedMs: Math.round(waiters.reduce((most, { waitedMs }) => Math.max(most, waitedMs), 0)),
      holder: await this.#askHolder(leadership, key),
    })))
  }

  async #askHolder(leadership: Leadership, key: Uint8Array): Promise<TxnAge | null> {
    const [start, end] = [encodeBytes(key), encodeBytes(afterKey(key))]
    const region = leadership.tree.byKey(start)
    const maxTs = await new Promise<Ts | undefined>(resolve => {
      leadership.tsoBatch(1, now => { resolve(now.ok ? composeTs(now.value.physicalMs, now.value.logical) : undefined) })
    })
    if (region === undefined || maxTs === undefined || this.#channel === undefined) return null
    const context = { regionId: region.regionId, epoch: region.region().epoch, peerId: region.leaderId, timeoutMs: answerMsMax }
    const lock = (await this.#ask('KvScanLock', { context, start, end, maxTs, locksMax: 1 }))?.locks[0]
    return lock === undefined ? null : ageOf(lock.lockVersion, physicalOf(maxTs))
  }

  /** A refusal, as by a store of an older version, is a sign of life too. */
  async #ask<N extends RpcName>(name: N, request: Requests[N]): Promise<Responses[N] | undefined> {
    const answer = await (this.#channel ??= this.#open()).call(name, request, { timeoutMs: answerMsMax })
    this.answers = answer.answered
    return answer.answered && answer.result.ok ? answer.result.value : undefined
  }

  /** The next question dials anew. */
  hangUp(): void {
    this.#channel?.close()
    this.#channel = undefined
  }
}

const slowRows = (storeId: number, { slow }: StoreVitals): readonly SlowRow[] =>
  slow.slice(0, rowsMax).map(({ kind, msAgo, key, outcome, waterfall }) =>
    ({ storeId, kind, msAgo, key: key.length === 0 ? null : keyLabel(key), outcome, waterfall }))
