import { TokenBucket } from '../../common/token-bucket.js'
import type { StoreShared } from '../shared.js'
import { ingestLimits } from './limits.js'
import type { Priority } from './limits.js'

type Shared = Pick<StoreShared, 'backlog' | 'config' | 'env' | 'foreground' | 'later'>

/** The longest wait between two payments. It is below the bucket's burst, so that a late timer loses no tokens. */
const paymentMs = 50

interface Debt {
  /** The bytes that are not paid for yet. */
  bytes: number
  /** Its priority may rise while it waits. */
  readonly owner: { readonly priority: Priority }
  readonly go: () => void
}

/**
 * Rate-limits the rows that a store stages (`import.max-bytes-per-sec`), and serves the highest priority first.
 * Foreground requests and a compaction backlog lower the rate.
 */
export class IngestPace {
  readonly #shared: Shared
  readonly #debts: Debt[] = []
  readonly #bucket = new TokenBucket(() => this.bytesPerSecond)
  /** The number of the only timer that is still wanted. */
  #timer = 0

  constructor(shared: Shared) {
    this.#shared = shared
  }

  get bytesPerSecond(): number {
    const { config, backlog, foreground } = this.#shared
    return (
      (config.ingestBytesPerSecond / (foreground.isServing ? ingestLimits.busyShare : 1)) * (1 - 0.9 * backlog.level)
    )
  }

  /** Runs `go` once the rate allows for `bytes` more. */
  take(bytes: number, owner: Debt['owner'], go: () => void): void {
    this.#debts.push({ bytes, owner, go })
    this.#pay()
  }

  #pay(): void {
    const [debts, timer] = [this.#debts, ++this.#timer]
    debts.sort((left, right) => right.owner.priority - left.owner.priority)
    const paid: Debt[] = []
    const [bucket, nowMs, perMs] = [this.#bucket, this.#shared.env.clock.monotonicMs(), this.bytesPerSecond / 1_000]
    // A timer cannot wait for less than a millisecond, so that much is lent.
    while (debts.length > 0 && debts[0]!.bytes <= bucket.tokens(nowMs) + perMs) {
      bucket.take(debts[0]!.bytes, nowMs)
      paid.push(debts.shift()!)
    }
    const [next] = debts
    if (next !== undefined) {
      const part = bucket.tokens(nowMs)
      bucket.take(part, nowMs)
      next.bytes -= part
      // Wake up at intervals, because the priority of another debt may rise.
      this.#shared.later(Math.min(paymentMs, next.bytes / perMs), () => {
        if (timer === this.#timer) this.#pay()
      })
    }
    for (const { go } of paid) go()
  }
}
