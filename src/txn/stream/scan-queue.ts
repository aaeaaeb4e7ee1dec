import type { Env, Timer } from '../../common/env.js'
import type { BackgroundBudget } from '../../common/flow/background-budget.js'
import type { NewerPage } from '../../mvcc/packed-changes.js'
import type { StreamSettings } from './api.js'

/** The unused rate that may be spent at once. */
const burstMs = 50

/**
 * The cost of a page for the rate limit, apart from its changes' values: a fixed part, and one for each row that was read. An index
 * entry is only compared. A page may examine 65,536 of other ranges, because all regions share a memtable.
 * @param page  undefined if the read has failed
 */
export const pageCostBytes = (page: NewerPage | undefined): number =>
  1_024 + (page === undefined ? 0 : 64 * page.rowsRead + 4 * (page.examined - page.rowsRead))

/** A scan that needs a page. */
export interface PageReader {
  /** Reads a page, if it still can. @param done  called once, now or later, with the bytes that the read has cost */
  readPage(done: (bytes: number) => void): void
}

/**
 * Admits the reads of subscriptions that catch up. Each gets one page and then queues again, so a short scan never
 * waits for a long one, and a consumer that stops reading holds no slot.
 */
export class ScanQueue {
  readonly #env: Env
  readonly #settings: () => StreamSettings
  readonly #budget: BackgroundBudget | undefined
  readonly #waiting = new Set<PageReader>()
  #running = 0
  /** The time at which the bytes that were read so far are paid for. */
  #freeAtMs = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  #isScheduled = false

  /** @param budget  absent: the reads are no background work */
  constructor(env: Env, settings: () => StreamSettings, budget?: BackgroundBudget) {
    this.#env = env
    this.#settings = settings
    this.#budget = budget
  }

  add(reader: PageReader): void {
    this.#waiting.add(reader)
    this.#soon()
  }

  delete(reader: PageReader): void {
    this.#waiting.delete(reader)
  }

  /** Counts bytes that were read for a scan against the rate. */
  charge(bytes: number): void {
    const rate = this.#settings().scanBytesPerSecond
    this.#budget?.chargeBytes('scan', bytes)
    this.#freeAtMs = Math.max(this.#freeAtMs, this.#env.clock.monotonicMs() - burstMs) + (1_000 * bytes) / rate
  }

  /** Runs a step of a scan, and charges its time to the budget. */
  run<T>(step: () => T): T {
    return this.#budget === undefined ? step() : this.#budget.run('scan', step)
  }

  /** Forgets the debt, which was computed at the old rate. */
  onRateChanged(): void {
    this.#freeAtMs = Number.NEGATIVE_INFINITY
    this.#timer?.cancel()
    this.#timer = undefined
    this.#soon()
  }

  #soon(): void {
    if (this.#isScheduled || this.#timer !== undefined || this.#waiting.size === 0) return
    this.#isScheduled = true
    this.#env.defer(this.#admit)
  }

  readonly #admit = (): void => {
    this.#isScheduled = false
    // A read that ends at once frees its slot for a later iteration of the event loop.
    let slots = (this.#budget?.isContended === true ? 1 : this.#settings().scanConcurrency) - this.#running
    for (const reader of this.#waiting) {
      if (slots-- <= 0) return
      const waitMs = Math.max(this.#freeAtMs - this.#env.clock.monotonicMs(), this.#budget?.waitMs('scan') ?? 0)
      if (waitMs > 0) return this.#wait(waitMs)
      this.#waiting.delete(reader)
      this.#running++
      reader.readPage(bytes => {
        this.#running--
        this.charge(bytes)
        this.#soon()
      })
    }
  }

  #wait(ms: number): void {
    this.#timer ??= this.#env.setTimer(Math.ceil(ms), () => {
      this.#timer = undefined
      this.#soon()
    })
  }
}
