/**
 * Keeps ingests from outrunning the log.
 *
 * An ingest adds rows much faster than the log can copy them, and the checkpoint of the whole cluster waits for that copy. So a store
 * admits only as many bytes as its log has lately copied in `targetMs`, and refuses further ingests until it has caught up.
 *
 * This only limits the lag. What may be published is decided by region-feeds.ts alone.
 */
import type { Clock } from '../../common/env.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { err } from '../../common/result.js'
import { isOpen, lastIngestTs } from '../../meta/files/ingest-history.js'
import type { RegionStore } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import type { RegionFeeds } from './region-feeds.js'

export const budgetLimits = {
  targetMs: 2_000,
  /** A larger ingest is admitted alone. */
  bytesMin: 8 << 20,
  bytesMax: 256 << 20,
  /** What an ingest counts at least. That bounds their number. */
  ingestBytesMin: 32 << 10,
  /** A log that has not copied an ingest in this time is stuck, and holding ingests would not help it. */
  stuckMs: 30_000,
  /** An ingest that has been held for this long goes before later ones. */
  overdueMs: 10_000,
  /** It loses that place if it is not repeated in this time. A client's longest back-off is 2 s. */
  abandonedMs: 3_000,
} as const

interface BudgetPorts {
  readonly clock: Clock
  readonly store: Pick<RegionStore, 'ingestHistory'>
  /** Undefined unless the log is running and can write. Nothing is held then. */
  readonly feeds: () => Pick<RegionFeeds, 'lacks'> | undefined
}

interface Unlogged {
  readonly regionId: RegionId
  readonly bytes: number
  /** With those of the ingests that were unlogged at its admission. */
  readonly queuedBytes: number
  /** Undefined while the ingest runs. */
  ended: { readonly atMs: number; readonly ts: Ts } | undefined
}

interface Waiter {
  readonly bytes: number
  readonly sinceMs: number
  readonly seenMs: number
}

const held = err({
  kind: 'ServerIsBusy',
  reason: 'the log backup is still copying earlier ingests',
  backoffMs: 100,
  code: 'IngestHeld',
} as const)

export class IngestBudget {
  readonly #ports: BudgetPorts
  readonly #unlogged = new Set<Unlogged>()
  #unloggedBytes = 0
  /** The held ingests, oldest first. A repeated request has the same region and size. */
  readonly #waiters = new Map<string, Waiter>()
  #bytesMax: number = budgetLimits.bytesMin
  #isStuck = false

  constructor(ports: BudgetPorts) {
    this.#ports = ports
  }

  /** @param bytesOf  the size of a request's transactional rows */
  guard<N extends 'IngestFiles' | 'KvIngest'>(
    handler: RpcHandler<N>,
    bytesOf: (request: Requests[N]) => number,
  ): RpcHandler<N> {
    const { clock, store, feeds } = this.#ports
    return (request, respond, rpc) => {
      const size = feeds() === undefined || this.#isStuck ? 0 : bytesOf(request)
      if (size === 0) return handler(request, respond, rpc)
      const bytes = Math.max(size, budgetLimits.ingestBytesMin)
      const queuedBytes = this.#unloggedBytes + bytes
      const { regionId } = request.context
      if (!this.#admits(`${regionId}/${size}`, bytes)) return respond(held)
      const ingest: Unlogged = { regionId, bytes, queuedBytes, ended: undefined }
      this.#unlogged.add(ingest)
      this.#unloggedBytes = queuedBytes
      const done: typeof respond = result => {
        const ts = lastIngestTs(store.ingestHistory(regionId).ranges.filter(range => !isOpen(range)))
        ingest.ended = { atMs: clock.monotonicMs(), ts }
        if (!result.ok || feeds()?.lacks(regionId, ts) !== true) this.#release(ingest)
        respond(result)
      }
      try {
        handler(request, done, rpc)
      } catch (error) {
        this.#release(ingest)
        throw error
      }
    }
  }

  /** Overdue ingests count as if they had been admitted. Otherwise small ones would never leave room for a large one. */
  #admits(key: string, bytes: number): boolean {
    const nowMs = this.#ports.clock.monotonicMs()
    let aheadBytes = this.#unloggedBytes
    for (const [other, waiter] of this.#waiters) {
      if (other === key || nowMs - waiter.sinceMs < budgetLimits.overdueMs || aheadBytes > this.#bytesMax) break
      aheadBytes += waiter.bytes
    }
    const fits = aheadBytes === 0 || aheadBytes + bytes <= this.#bytesMax
    if (fits) this.#waiters.delete(key)
    else this.#waiters.set(key, { bytes, sinceMs: this.#waiters.get(key)?.sinceMs ?? nowMs, seenMs: nowMs })
    return fits
  }

  /** Releases the ingests that the log has copied, and adapts the budget to the time that this took. */
  onTick(): void {
    const { targetMs, bytesMin, bytesMax, stuckMs, abandonedMs } = budgetLimits
    const feeds = this.#ports.feeds()
    const nowMs = this.#ports.clock.monotonicMs()
    for (const [key, { seenMs }] of this.#waiters) if (nowMs - seenMs >= abandonedMs) this.#waiters.delete(key)
    this.#isStuck = false
    for (const ingest of this.#unlogged) {
      const { regionId, queuedBytes, ended } = ingest
      if (ended === undefined) continue
      const tookMs = Math.max(1, nowMs - ended.atMs)
      if (feeds?.lacks(regionId, ended.ts) === true) {
        this.#isStuck ||= tookMs >= stuckMs
        continue
      }
      this.#release(ingest)
      // At most twice as much, because the log may be quick only since the region has left.
      const fitting = Math.min(2, targetMs / tookMs) * queuedBytes
      const next = tookMs > targetMs ? fitting : Math.max(fitting, this.#bytesMax)
      this.#bytesMax = Math.min(bytesMax, Math.max(bytesMin, next))
    }
  }

  #release(ingest: Unlogged): void {
    if (this.#unlogged.delete(ingest)) this.#unloggedBytes -= ingest.bytes
  }
}
