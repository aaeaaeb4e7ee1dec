import type { Driver } from '../../raft/driver.js'
import type { StoreConfig } from '../api.js'
import { storeLimits } from '../config.js'

/** Decides from a leader's recent reads and writes how often it sends heartbeats, and whether it renews its lease in advance. */
export class LeaderPace {
  readonly #driver: Driver
  readonly #config: StoreConfig
  /** The last log index and the commit index as of the previous tick. */
  #seenIndex = 0
  #seenCommit = 0
  #tickedAtMs = -Infinity
  #writtenAtMs = -Infinity
  /** Whether this peer leads and has had no reads or writes for `quietMs`. */
  #isQuiet = false

  constructor(driver: Driver, config: StoreConfig) {
    this.#driver = driver
    this.#config = config
  }

  /** Whether the leader needs every tick. */
  isActive(lastReadMs: number): boolean {
    return !this.#isQuiet || lastReadMs > this.#tickedAtMs || this.#driver.node.lastIndex !== this.#seenIndex
  }

  /** The time since the last read or write of a quiet leader; otherwise 0. */
  idleMs(nowMs: number, lastReadMs: number): number {
    return this.#driver.isLeader && this.#isQuiet ? nowMs - Math.max(lastReadMs, this.#writtenAtMs) : 0
  }

  /** Call it before each tick of Raft, in any role. */
  tick(nowMs: number, lastReadMs: number): void {
    const driver = this.#driver
    const { node } = driver
    this.#tickedAtMs = nowMs
    this.#isQuiet = false
    if (!driver.isLeader) return
    if (node.lastIndex !== this.#seenIndex) this.#writtenAtMs = nowMs
    const isRead = nowMs - lastReadMs < storeLimits.quietMs
    this.#isQuiet = !isRead && nowMs - this.#writtenAtMs > storeLimits.quietMs && node.committed === node.lastIndex
    // While a stream of writes commits, its appends do the work of heartbeats.
    const isStreaming = node.defersCommits && node.committed > this.#seenCommit
    this.#seenIndex = node.lastIndex
    this.#seenCommit = node.committed
    const { heartbeatTicks, leaseTicks, tickMs } = this.#config
    // The longer heartbeat interval is still short enough to keep the voters' vote guards active.
    node.setHeartbeatTicks(this.#isQuiet || isStreaming ? Math.max(heartbeatTicks, leaseTicks - 2) : heartbeatTicks)
    if (isRead && node.leadTransferee === 0) driver.keepLease(tickMs)
  }
}
