import { burstMsDefault, TokenBucket } from '../../common/flow/token-bucket.js'
import type { StoreShared } from '../context/shared.js'
import { Priority } from './limits.js'

type Shared = Pick<StoreShared, 'backlog' | 'budget' | 'config' | 'env' | 'later'>

/** The longest wait between two payments. */
const paymentMs = 100

interface Debt {
  /** The time that its bytes take at the rate of its arrival, less what is paid. */
  ms: number
  readonly bytes: number
  /** Its priority may rise while it waits. */
  readonly owner: { readonly priority: Priority }
  readonly go: () => void
}

/** A region's writes wait for a committed ingest. */
const jobOf = ({ owner }: Debt) => (owner.priority === Priority.Committed ? 'urgent' : 'ingest')

/**
 * Rate-limits the rows that a store stages (`import.max-bytes-per-sec`), and serves the highest priority first.
 * The store's budget and a compaction backlog lower the rate.
 */
export class IngestPace {
  readonly #shared: Shared
  readonly #debts: Debt[] = []
  /** Its tokens are milliseconds. While a debt waits, all time counts, so that a late timer does not lower the rate. */
  readonly #time = new TokenBucket(
    () => 1_000,
    () => (this.#isWaiting ? Infinity : burstMsDefault),
  )
  #isWaiting = false
  /** The number of the only timer that is still wanted. */
  #timer = 0

  constructor(shared: Shared) {
    this.#shared = shared
  }

  /** Runs `go` once the rate allows for `bytes` more. */
  take(bytes: number, owner: Debt['owner'], go: () => void): void {
    const { config, backlog, budget } = this.#shared
    const bytesPerSecond = config.ingestBytesPerSecond * budget.bandwidth('ingest') * (1 - 0.9 * backlog.level)
    this.#debts.push({ ms: (1_000 * bytes) / bytesPerSecond, bytes, owner, go })
    this.#pay()
  }

  #pay(): void {
    const [{ budget }, debts, timer] = [this.#shared, this.#debts, ++this.#timer]
    debts.sort((left, right) => right.owner.priority - left.owner.priority)
    const paid: Debt[] = []
    const time = this.#time
    const nowMs = this.#shared.env.clock.monotonicMs()
    // A timer cannot wait for less than a millisecond, so that much is lent.
    while (debts.length > 0 && debts[0]!.ms <= time.tokens(nowMs) + 1 && budget.waitMs(jobOf(debts[0]!)) === 0) {
      budget.chargeBytes(jobOf(debts[0]!), debts[0]!.bytes)
      time.take(debts[0]!.ms, nowMs)
      paid.push(debts.shift()!)
    }
    const [next] = debts
    if (next !== undefined) {
      const paidMs = time.tokens(nowMs)
      time.take(paidMs, nowMs)
      next.ms = Math.max(0, next.ms - paidMs)
      // Wake up at intervals, because the priority of another debt may rise.
      this.#shared.later(Math.min(paymentMs, Math.max(next.ms, budget.waitMs(jobOf(next)))), () => {
        if (timer === this.#timer) this.#pay()
      })
    }
    this.#isWaiting = next !== undefined
    for (const debt of paid) budget.run(jobOf(debt), debt.go)
  }
}
