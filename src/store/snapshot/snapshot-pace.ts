import type { Clock } from '../../common/env.js'
import type { PeerId } from '../../common/ids.js'
import { votes } from '../../common/region.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'

/** What transfers without a hurry get together: a share of the limit, and so many bytes a second at least. */
const leisure = { share: 1 / 5, bytesMin: 20 << 20 } as const
/** Bytes a second into a region whose log might outrun a slow snapshot. */
const writtenBytesMax = 1 << 20
const votersMin = 3

interface Transfer {
  readonly peer: Peer
  readonly to: PeerId
}

/** How fast the raft snapshots of a store leave (`snap-io-max-bytes-per-sec`). A repair has all of that; a mere move makes no bursts. */
export class SnapshotPace {
  readonly #shared: StoreShared
  readonly #all: ByteBudget
  readonly #leisurely: ByteBudget

  constructor(shared: StoreShared) {
    const { env: { clock }, config } = this.#shared = shared
    this.#all = new ByteBudget(clock, config.snapshotBytesPerSecond)
    this.#leisurely = new ByteBudget(clock, Math.max(leisure.bytesMin, leisure.share * config.snapshotBytesPerSecond))
  }

  /** Until its next chunk may be read. */
  waitMs(transfer: Transfer): number { return Math.max(this.#all.waitMs, this.#hasLeisure(transfer) ? this.#leisurely.waitMs : 0) }

  take(transfer: Transfer, bytes: number): void {
    this.#all.take(bytes)
    if (this.#hasLeisure(transfer)) this.#leisurely.take(bytes)
  }

  /** There are clients who would feel a burst, and the region has its copies. */
  #hasLeisure({ peer, to }: Transfer): boolean {
    const { asked, env, config } = this.#shared
    if (asked.size === 0 || (peer.load?.flow.writtenBytes ?? 0) > writtenBytesMax || peer.isDamaged || peer.damaged.size > 0) return false
    const voters = peer.region?.peers.filter(votes) ?? []
    const [nowMs, silentMsMax] = [env.clock.monotonicMs(), config.electionTicksMin * config.tickMs]
    return voters.length >= votersMin && voters.every(({ peerId }) => peerId !== to && peer.answers(peerId, nowMs, silentMsMax))
  }
}

/** A token bucket that holds a tenth of a second. */
class ByteBudget {
  #bytes: number
  #atMs: number

  constructor(readonly clock: Clock, readonly bytesPerSecond: number) {
    this.#bytes = bytesPerSecond / 10
    this.#atMs = clock.monotonicMs()
  }

  /** Until nothing is owed. */
  get waitMs(): number {
    const perMs = this.bytesPerSecond / 1_000
    const now = this.clock.monotonicMs()
    this.#bytes = Math.min(perMs * 100, this.#bytes + (now - this.#atMs) * perMs)
    this.#atMs = now
    return Math.max(0, Math.ceil(-this.#bytes / perMs))
  }

  /** A chunk may be larger than what the bucket holds: it is owed. */
  take(bytes: number): void { this.#bytes -= bytes }
}
