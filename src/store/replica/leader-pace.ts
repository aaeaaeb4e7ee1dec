import type { Driver } from '../../raft/driver.js'
import type { Ticks } from '../../raft/ticks.js'
import type { VoteGuard } from '../../raft/vote-guard.js'
import { busyPercentMin } from '../../wire/schedule-messages.js'
import { storeLimits } from '../config.js'

export interface PaceContext {
  readonly voteGuard: VoteGuard
  readonly ticks: Ticks
  /** The event loop's utilization; see BusyMonitor. */
  readonly busy: { readonly percent: number | undefined }
}

/** Decides from a leader's recent reads and writes how often it sends heartbeats, and whether it renews its lease in advance. */
export class LeaderPace {
  readonly #driver: Driver
  readonly #context: PaceContext
  /** The last log index and the commit index as of the previous tick. */
  #seenIndex = 0
  #seenCommit = 0
  #tickedAtMs = -Infinity
  #writtenAtMs = -Infinity
  /** Whether this peer leads and has had no reads or writes for `quietMs`. */
  #isIdle = false

  constructor(driver: Driver, context: PaceContext) {
    this.#driver = driver
    this.#context = context
  }

  /** Whether the leader needs every tick. */
  isActive(lastReadMs: number): boolean {
    return !this.#isIdle || lastReadMs > this.#tickedAtMs || this.#driver.node.lastIndex !== this.#seenIndex
  }

  /** Call it before each tick of Raft, in any role. */
  tick(nowMs: number, lastReadMs: number): void {
    const driver = this.#driver
    const { node } = driver
    this.#tickedAtMs = nowMs
    this.#isIdle = false
    if (!driver.isLeader) return
    if (node.lastIndex !== this.#seenIndex) this.#writtenAtMs = nowMs
    const isRead = nowMs - lastReadMs < storeLimits.quietMs
    const isUnwritten = nowMs - this.#writtenAtMs > storeLimits.quietMs && node.committed === node.lastIndex
    this.#isIdle = !isRead && isUnwritten
    // On a busy store, the rounds that renew the lease do the work of heartbeats. With many stores, each needs its own frames.
    const isRenewing = isRead && isUnwritten && (this.#context.busy.percent ?? 0) >= busyPercentMin
    // While a stream of writes commits, its appends do the work of heartbeats.
    const isStreaming = node.defersCommits && node.committed > this.#seenCommit
    this.#seenIndex = node.lastIndex
    this.#seenCommit = node.committed
    const { heartbeatTicks, idleHeartbeatTicks } = this.#context.voteGuard.timing
    const isSlow = this.#isIdle || isStreaming || isRenewing
    node.setHeartbeatTicks(isSlow ? idleHeartbeatTicks : heartbeatTicks, isRenewing)
    if (isRead && node.leadTransferee === 0) driver.keepLease(this.#context.ticks.lag)
  }
}
