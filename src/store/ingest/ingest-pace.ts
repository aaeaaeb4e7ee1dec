import type { StoreShared } from '../shared.js'
import { ingestLimits } from './limits.js'
import type { Priority } from './limits.js'

/** The unused time that is saved. */
const savedMsMax = 100

interface Debt {
  /** The time that its bytes take at the rate. */
  ms: number
  /** Its priority may rise while it waits. */
  readonly owner: { readonly priority: Priority }
  readonly go: () => void
}

/**
 * Rate-limits the rows that a store stages (`import.max-bytes-per-sec`), with a token bucket that serves the highest
 * priority first. Foreground requests and a compaction backlog lower the rate.
 */
export class IngestPace {
  readonly #shared: StoreShared
  readonly #debts: Debt[] = []
  #credit = { atMs: -Infinity, ms: 0 }
  /** The number of the only timer that is still wanted. */
  #timer = 0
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

  /** Runs `go` once the rate allows for `bytes` more. */
  take(bytes: number, owner: Debt['owner'], go: () => void): void {
    this.#accrue()
    this.#debts.push({ ms: (1_000 * bytes) / this.bytesPerSecond, owner, go })
    this.#pay()
  }

  #accrue(): void {
    const atMs = this.#shared.env.clock.monotonicMs()
    const ms = this.#credit.ms + atMs - this.#credit.atMs
    this.#credit = { atMs, ms: this.#debts.length > 0 ? ms : Math.min(ms, savedMsMax) }
  }

  #pay(): void {
    const [debts, timer] = [this.#debts, ++this.#timer]
    debts.sort((left, right) => right.owner.priority - left.owner.priority)
    const paid: Debt[] = []
    // A timer cannot wait for less than a millisecond, so that much is lent.
    while (debts.length > 0 && debts[0]!.ms <= this.#credit.ms + 1) {
      this.#credit.ms -= debts[0]!.ms
      paid.push(debts.shift()!)
    }
    const [next] = debts
    if (next !== undefined) {
      next.ms -= this.#credit.ms
      this.#credit.ms = 0
      // Wake up at intervals, because the priority of another debt may rise.
      this.#shared.later(Math.min(savedMsMax, next.ms), () => {
        if (timer !== this.#timer) return
        this.#accrue()
        this.#pay()
      })
    }
    for (const { go } of paid) go()
  }
}
