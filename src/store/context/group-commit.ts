import type { Clock, Timer } from '../../common/env.js'
import type { StoreConfig } from '../api.js'

export const groupLimits = {
  /** A group is complete with this share of the writes that clients keep in flight. The rest are still on their way. */
  share: 0.75,
  /** A larger group saves little more. */
  writesMax: 48,
  bytesMax: 256 << 10,
  /** A group waits at most this many times as long as recent ones. Its clients may all be waiting in the groups of other stores. */
  patience: 1.6,
  /** The estimate of the writes in flight shrinks by this factor with each write that does not reach it. */
  decay: 0.995,
  /** Earlier writes are slow if they outlast a wait of this length, or the longest wait that the setting allows. */
  slowMs: 10,
  /** Writes wait only if another leader has sent entries within this time. Otherwise the cores would have little else to do. */
  othersMs: 100,
} as const

/** The weight of a group in the mean wait. */
const weight = 0.1

interface Member {
  readonly queue: readonly unknown[]
  awaitsGroup: boolean
}

interface Ports<Peer> {
  readonly clock: Pick<Clock, 'monotonicMs' | 'competesForCores'>
  readonly config: Pick<StoreConfig, 'groupCommitMs' | 'groupCommitMargin'>
  readonly ledger: { readonly count: number }
  later(delayMs: number, run: () => void): Timer
  /** The peer has writes to propose in the next turn. */
  resume(peer: Peer): void
}

/**
 * Lets the writes of all regions wait for each other while the store competes for cores. Each round of replication costs two syncs, two
 * frames and several context switches, whatever its size, so larger rounds leave more CPU time for requests. With a core to itself, a store
 * proposes at once: its rounds grow by themselves when it is busy.
 */
// Hot path: measure changes with bench client-go put.
export class GroupCommit<Peer extends Member> {
  readonly #ports: Ports<Peer>
  #waiting: Peer[] = []
  #writes = 0
  #bytes = 0
  #sinceMs = 0
  #meanWaitMs = 0
  /** The timer is set to the longest wait that the setting allows. */
  #isLongestWait = false
  /** The recent maximum of unsettled writes, without the slow ones. */
  #inFlight = 0
  /** The number of slow writes, such as those of a distant or stuck region. Their clients are not about to send more. */
  #slow = 0
  #isOpen = false
  #timer: Timer | undefined
  /** When entries from another store last arrived. */
  followedAtMs = -Infinity
  /** The number of groups that have waited, for /metrics. */
  count = 0

  constructor(ports: Ports<Peer>) {
    this.#ports = ports
  }

  get #wanted(): number {
    return Math.min(groupLimits.share * (this.#inFlight - this.#ports.config.groupCommitMargin), groupLimits.writesMax)
  }

  /** Call it for each write that was added to the peer's queue. */
  add(peer: Peer, bytes: number): void {
    const ports = this.#ports
    this.#slow = Math.max(0, Math.min(this.#slow, ports.ledger.count - this.#writes - 1))
    this.#inFlight = Math.max(ports.ledger.count - this.#slow, this.#inFlight * groupLimits.decay)
    if (!peer.awaitsGroup) {
      // Earlier writes of the queue have had their wait.
      if (!this.#isOpen || peer.queue.length > 1) return ports.resume(peer)
      peer.awaitsGroup = true
      this.#waiting.push(peer)
    }
    this.#bytes += bytes
    if (++this.#writes >= this.#wanted || this.#bytes >= groupLimits.bytesMax) return this.#close()
    if (this.#timer !== undefined) return
    this.#sinceMs = ports.clock.monotonicMs()
    const waitMs = Math.max(1, groupLimits.patience * this.#meanWaitMs)
    this.#isLongestWait = waitMs >= ports.config.groupCommitMs
    this.#timer = ports.later(Math.min(waitMs, ports.config.groupCommitMs), this.#onTimeout)
  }

  /** A group opens only between turns, so the writes that arrive together with its last one are proposed too. */
  onTurnEnd(): void {
    const { clock, config } = this.#ports
    // Ask about the cores last, so that a pause in the load does not count as a time without competition.
    this.#isOpen =
      this.#wanted > 1 &&
      config.groupCommitMs > 0 &&
      clock.monotonicMs() - this.followedAtMs < groupLimits.othersMs &&
      clock.competesForCores?.() === true
    if (!this.#isOpen && this.#waiting.length > 0) this.#close()
  }

  readonly #onTimeout = (): void => {
    const { clock, ledger } = this.#ports
    if (this.#isLongestWait || clock.monotonicMs() - this.#sinceMs >= groupLimits.slowMs)
      this.#slow = ledger.count - this.#writes
    this.#inFlight = ledger.count - this.#slow
    this.#close()
  }

  #close(): void {
    if (this.#timer !== undefined) {
      this.count++
      this.#meanWaitMs += weight * (this.#ports.clock.monotonicMs() - this.#sinceMs - this.#meanWaitMs)
      this.#timer.cancel()
      this.#timer = undefined
    }
    this.#isOpen = false
    this.#writes = this.#bytes = 0
    const waiting = this.#waiting
    this.#waiting = []
    for (const peer of waiting) {
      peer.awaitsGroup = false
      this.#ports.resume(peer)
    }
  }
}
