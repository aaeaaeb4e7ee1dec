import type { Clock } from '../common/env.js'
import { physicalOf, type Ts } from '../common/ids.js'
import { afterKey } from '../common/keys/key-range.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { Result } from '../common/result.js'
import type { Leadership } from '../pd/leadership.js'
import { ownTimestamp, type MemberNode } from '../pd/member-node.js'
import { attemptOf, expecting, storeRef, type RpcChannel } from '../transport/api.js'
import type { Requests, Responses, RpcName, StoreMeta } from '../wire/messages.js'
import type { StoreVitals } from '../wire/latency-messages.js'
import { requestRows } from '../wire/requests.js'
import {
  coprocessorRates,
  outcomesSince,
  perSecond,
  type CoprocessorRates,
  type Outcomes,
  type Sample,
} from './activity.js'
import type { LockWaitRow, SlowRow, StoreRow, TxnAge } from './api.js'
import { rounded } from './format.js'
import { keyLabel } from './key-label.js'

export type StoreChannel = Pick<RpcChannel, 'call' | 'close' | 'expects'>

/** Maximum number of rows in each list on the page. */
export const rowsMax = 8
/** How long to wait for a store's response, as in `karst ctl status`. */
export const responseMsMax = 1_500
export const slowWithinMs = 300_000
/** CPU and memory use count as current if both of their samples are this recent. */
const processMsMax = 60_000

/** By the name of a request. A store of a later release may report names that have no row here. */
const trafficOf = new Map<string, string | undefined>(requestRows.map(({ name, traffic }) => [name, traffic]))

type Pair<T> = { readonly reads: T; readonly writes: T }
const both = <T>(of: (kind: keyof Pair<unknown>) => T): Pair<T> => ({ reads: of('reads'), writes: of('writes') })

/** A store's rates, per second. */
export interface Rates
  extends CoprocessorRates,
    Readonly<Record<`${keyof Pair<unknown>}${'' | 'Ok' | 'Failed'}`, number>> {}

export const ageOf = (txn: Ts, nowMs: number): TxnAge => ({
  txn: String(txn),
  ageMs: Math.max(0, nowMs - physicalOf(txn)),
})

/** Polls one store for what its heartbeats do not include, and keeps the last response. */
export class StoreProbe {
  readonly #clock: Clock
  readonly #open: () => StoreChannel
  #channel: StoreChannel | undefined
  #last: { readonly sample: Sample; readonly atMs: number; idleAtMs: number } | undefined
  #slowest: { readonly rows: readonly SlowRow[]; readonly atMs: number } = { rows: [], atMs: 0 }
  #process: { readonly use: StoreRow['process']; readonly sinceMs: number } | undefined
  /** When the store was last polled, on the timestamp clock. It orders the polling rotation. */
  polledAtMs = -Infinity
  isResponsive = true
  /** The store's request rates between its last two responses. Undefined if unknown, or if the store was idle. */
  rates: Rates | undefined
  /** The store's change feeds as of its last poll. */
  feeds: StoreVitals['feeds']

  constructor(
    clock: Clock,
    readonly store: Pick<StoreMeta, 'storeId' | 'address'>,
    open: (address: string) => StoreChannel,
  ) {
    this.#clock = clock
    this.#open = () => expecting(storeRef(store.storeId), open(store.address))
  }

  get slowest(): readonly SlowRow[] {
    const sinceMs = Math.round(this.#clock.monotonicMs() - this.#slowest.atMs)
    return this.#slowest.rows
      .map(row => ({ ...row, msAgo: row.msAgo + sinceMs }))
      .filter(row => row.msAgo <= slowWithinMs)
  }

  get process(): StoreRow['process'] {
    return this.#process && this.#clock.monotonicMs() - this.#process.sinceMs <= processMsMax
      ? this.#process.use
      : undefined
  }

  /** @returns what the store has served since its last response, or undefined if that is unknown */
  async pollLatencies(): Promise<Pair<Outcomes> | undefined> {
    const sample = await this.#call('StoreVitals', { slowMax: rowsMax, slowWithinMs })
    const last = this.#last
    const atMs = this.#clock.monotonicMs()
    this.feeds = sample?.feeds
    this.rates = undefined
    this.#process = sample && last && { use: processUse(sample, last.sample), sinceMs: last.atMs }
    // Restart from this sample. After a gap, the difference would be an average over the gap and not a current rate.
    this.#last = sample && { sample, atMs, idleAtMs: atMs }
    if (sample === undefined) return undefined
    this.#slowest = { rows: slowRows(this.store.storeId, sample), atMs }
    if (last === undefined) return undefined
    const before = sample.uptimeMs < last.sample.uptimeMs ? undefined : last.sample
    const added = both(of => outcomesSince(sample, before, kind => trafficOf.get(kind) === of))
    // Heartbeats show that nothing succeeded while the store was idle, but they say nothing about failures.
    const ok = both(of => perSecond(added[of].okCount, atMs - last.idleAtMs))
    const failed = both(of => perSecond(added[of].failedCount, atMs - last.atMs))
    this.rates = {
      reads: ok.reads + failed.reads,
      writes: ok.writes + failed.writes,
      readsOk: ok.reads,
      writesOk: ok.writes,
      readsFailed: failed.reads,
      writesFailed: failed.writes,
      ...coprocessorRates(sample.coprocessor, before?.coprocessor, atMs - last.idleAtMs),
    }
    return added
  }

  get isFailing(): boolean {
    return this.rates !== undefined && this.rates.readsFailed + this.rates.writesFailed > 0
  }

  /** Called instead of a poll when the store's heartbeats show that it has served nothing. */
  noteIdle(): void {
    this.rates = undefined
    if (this.#last !== undefined) this.#last.idleAtMs = this.#clock.monotonicMs()
  }

  async pollLockWaits(leadership: Leadership, pd: Pick<MemberNode, 'confirmLeadership'>): Promise<LockWaitRow[]> {
    const { queues = [] } = (await this.#call('ListLockWaits', { queuesMax: rowsMax, waitersMax: rowsMax })) ?? {}
    return await Promise.all(
      queues.slice(0, rowsMax).map(async ({ key, waiting, waiters }) => ({
        storeId: this.store.storeId,
        key: keyLabel(key),
        waiting,
        waitedMs: Math.round(waiters.reduce((most, { waitedMs }) => Math.max(most, waitedMs), 0)),
        holder: await this.#fetchHolder(leadership, key, await ownTimestamp(pd, 'dashboard')),
      })),
    )
  }

  async #fetchHolder(leadership: Leadership, key: Uint8Array, now: Result<Ts, unknown>): Promise<TxnAge | null> {
    const start = encodeBytes(key)
    const end = encodeBytes(afterKey(key))
    const region = leadership.tree.byKey(start)
    if (region === undefined || !now.ok || this.#channel === undefined) return null
    const maxTs = now.value
    const context = {
      regionId: region.regionId,
      epoch: region.region().epoch,
      peerId: region.leaderId,
      timeoutMs: responseMsMax,
    }
    const lock = (await this.#call('KvScanLock', { context, start, end, maxTs, locksMax: 1 }))?.locks[0]
    return lock === undefined ? null : ageOf(lock.lockVersion, physicalOf(maxTs))
  }

  /** An error response also shows that the store is alive. */
  async #call<N extends RpcName>(name: N, request: Requests[N]): Promise<Responses[N] | undefined> {
    const response = await (this.#channel ??= this.#open()).call(name, request, {
      ...attemptOf(responseMsMax),
      countsLookUp: true,
    })
    this.isResponsive = response.answered
    return response.answered && response.result.ok ? response.result.value : undefined
  }

  /** Closes the connection. The next poll opens a new one. */
  disconnect(): void {
    this.#channel?.close()
    this.#channel = undefined
  }
}

function processUse({ process, uptimeMs }: Sample, before: Sample): StoreRow['process'] {
  if (process === undefined || before.process === undefined || uptimeMs <= before.uptimeMs) return undefined
  const { cores, residentBytes, memoryBytes, cpuMs } = process
  return {
    cores,
    residentBytes,
    memoryBytes,
    coresBusy: rounded(Math.max(0, cpuMs - before.process.cpuMs) / (uptimeMs - before.uptimeMs)),
  }
}

export const slowRows = (storeId: number, { slow }: StoreVitals): readonly SlowRow[] =>
  slow.slice(0, rowsMax).map(({ kind, msAgo, key, outcome, waterfall }) => ({
    storeId,
    kind,
    msAgo,
    key: key.length === 0 ? null : keyLabel(key),
    outcome,
    waterfall,
  }))
