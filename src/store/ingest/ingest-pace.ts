import type { StoreShared } from '../shared.js'
import { ingestLimits } from './limits.js'

/** Rate-limits the rows that a store stages (`import.max-bytes-per-sec`). Foreground requests and a compaction backlog lower the rate. */
export class IngestPace {
  readonly #shared: StoreShared
  /** The earliest time at which the rate limit admits more bytes. */
  #freeAtMs = -Infinity
  #sample = { atMs: -Infinity, work: 0 }
  #isBusy = false

  constructor(shared: StoreShared) {
    this.#shared = shared
  }

  /** Updates the rate from the foreground load. Call it about once a second. */
  patrol(nowMs: number): void {
    const {
      counters: { writes, leaseReads, indexReads, replicaReads },
      applier,
    } = this.#shared
    const work = Math.max(writes, applier.entriesApplied) + leaseReads + indexReads + replicaReads
    this.#isBusy = (work - this.#sample.work) * 1_000 >= ingestLimits.busyPerSecond * (nowMs - this.#sample.atMs)
    this.#sample = { atMs: nowMs, work }
  }

  get bytesPerSecond(): number {
    const { config, backlog } = this.#shared
    return (config.ingestBytesPerSecond / (this.#isBusy ? ingestLimits.busyShare : 1)) * (1 - 0.9 * backlog.level)
  }

  /** Runs `go` once the rate allows for `bytes` more. Up to a tenth of a second of unused rate is saved. */
  take(bytes: number, go: () => void): void {
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs - 100) + (1_000 * bytes) / this.bytesPerSecond
    if (this.#freeAtMs <= nowMs + 1) go()
    else this.#shared.later(this.#freeAtMs - nowMs, go)
  }
}
