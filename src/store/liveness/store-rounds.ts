import type { Region } from '../../common/cluster/region.js'
import { knob, knobValue, type Knobs } from '../../common/knobs.js'
import type { Peer } from '../replica/peer.js'
import type { LeaderPromises } from '../replica/promises/leader-promises.js'

/** A read that waits until other stores have confirmed that its replica still leads. */
export interface RoundRead {
  readonly peer: Peer
  /** The peer's region and promises when the read arrived. */
  readonly region: Region
  readonly promises: LeaderPromises
  /** Called once, with false if the read must use ReadIndex instead. */
  readonly resume: (isConfirmed: boolean) => void
}

const groupLimits = {
  /** A group is complete with this share of the reads that clients keep in flight. The rest are still on their way. */
  share: 0.75,
  /** The estimate of the reads in flight shrinks by this factor with each read that does not reach it. */
  decay: 0.995,
  /** Reads that have waited this long are slow, as on a long link. Their clients are not about to send more. */
  slowMs: 10,
} as const

/** With fewer reads in flight, a wait would cost more time than it saves. */
const busyKnob = knob('store.round.busy-reads', { usual: 8, least: 1 })

/** The reads that arrived between two heartbeats. */
interface Batch {
  /** The sequence number of the store's last heartbeat before them. Only later ones confirm them. */
  readonly after: number
  readonly sinceMs: number
  reads: RoundRead[]
}

/**
 * The end of a leader's lease between stores; -Infinity if anything voids it, and Infinity for a sole voter. Until then a round can
 * probably confirm its reads. The safety of a round does not depend on that time.
 */
export const roundsUntilMs = (peer: Peer): number =>
  peer.promises !== undefined && peer.hasCurrentRows && peer.driver.leadsAlone(true)
    ? peer.promises.untilMs()
    : -Infinity

/**
 * The reads that wait for a round of lease heartbeats (docs/design/pauses.md). A store numbers its heartbeats to all other stores in one
 * sequence, so one number says which of them were sent after a read arrived.
 */
// Hot path: measure changes with bench get, bench regions spread.
export class StoreRounds {
  #sequence = 0
  #batches: Batch[] = []
  /** The recent maximum of the waiting reads, without the slow ones. */
  #inFlight = 0
  readonly #busyReads: number

  constructor(knobs: Knobs | undefined) {
    this.#busyReads = knobValue(busyKnob, knobs)
  }

  get isEmpty(): boolean {
    return this.#batches.length === 0
  }

  /** Whether clients are probably about to send many more reads, which could share the next round. */
  get expectsMore(): boolean {
    const last = this.#batches[this.#batches.length - 1]
    if (last?.after !== this.#sequence || this.#inFlight < this.#busyReads) return false
    return last.reads.length < groupLimits.share * this.#inFlight
  }

  readonly nextSequence = (): number => ++this.#sequence

  add(read: RoundRead, nowMs: number): void {
    const batches = this.#batches
    let last = batches[batches.length - 1]
    if (last?.after !== this.#sequence) batches.push((last = { after: this.#sequence, sinceMs: nowMs, reads: [] }))
    last.reads.push(read)
    let recent = 0
    for (let at = batches.length - 1; at >= 0 && nowMs - batches[at]!.sinceMs < groupLimits.slowMs; at--)
      recent += batches[at]!.reads.length
    this.#inFlight = Math.max(recent, this.#inFlight * groupLimits.decay)
  }

  /** Call it when a group has waited in vain. If the load has fallen, the next reads must not wait for it too. */
  onGroupTimeout(): void {
    this.#inFlight = Math.min(this.#inFlight, 2 * (this.#batches.at(-1)?.reads.length ?? 0))
  }

  /**
   * Resumes the reads that are confirmed, and those that no round will confirm.
   * @param from, to  check only the reads that a store has confirmed by responding to heartbeat `to`, but had not with `from`
   */
  settle(nowMs: number, from = 0, to = Infinity): void {
    const confirmed: RoundRead[] = []
    const failed: RoundRead[] = []
    for (const batch of this.#batches) {
      if (batch.after < from || batch.after >= to) continue
      const waiting: RoundRead[] = []
      for (const read of batch.reads) {
        const { peer, region, promises } = read
        if (peer.region !== region || peer.promises !== promises) failed.push(read)
        else if (promises.confirmedSequence > batch.after) confirmed.push(read)
        else if (nowMs < roundsUntilMs(peer)) waiting.push(read)
        else failed.push(read)
      }
      batch.reads = waiting
    }
    if (confirmed.length === 0 && failed.length === 0) return
    // A read that resumes may add another.
    this.#batches = this.#batches.filter(({ reads }) => reads.length > 0)
    for (const read of confirmed) read.resume(true)
    for (const read of failed) read.resume(false)
  }

  /** Gives up all reads. */
  abandon(): void {
    for (const { reads } of this.#batches.splice(0)) for (const read of reads) read.resume(false)
  }
}
