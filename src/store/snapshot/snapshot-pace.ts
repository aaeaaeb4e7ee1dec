import type { PeerId } from '../../common/ids.js'
import { votes } from '../../common/cluster/region.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'

type Shared = Pick<StoreShared, 'config' | 'env' | 'foreground'>

/** The bandwidth that non-urgent snapshots share: a fraction of the limit, but at least `bytesMin` bytes per second. */
const background = { share: 1 / 10, bytesMin: 10 << 20 } as const
/** Above this many written bytes per second, a region's log might outrun a slow snapshot, so the snapshot is urgent. */
const writtenBytesMax = 1 << 20
const votersMin = 3

interface Transfer {
  readonly peer: Peer
  readonly to: PeerId
  /** For a delegated transfer: the leader's verdict, because only it knows the state of the region's replicas. */
  readonly hasLeisure?: boolean | undefined
}

/** Rate-limits a store's outgoing Raft snapshots (`snap-io-max-bytes-per-sec`). Repairs get the full rate, and rebalancing a lower one. */
export class SnapshotPace {
  readonly #shared: Shared
  readonly #all: TokenBucket
  readonly #leisurely: TokenBucket

  constructor(shared: Shared) {
    const { config } = (this.#shared = shared)
    this.#all = new TokenBucket(() => config.snapshotBytesPerSecond)
    this.#leisurely = new TokenBucket(() =>
      Math.max(background.bytesMin, background.share * config.snapshotBytesPerSecond),
    )
  }

  /** The time until the transfer may read its next chunk. */
  waitMs(transfer: Transfer): number {
    const nowMs = this.#shared.env.clock.monotonicMs()
    return Math.ceil(Math.max(this.#all.waitMs(nowMs), this.#hasLeisure(transfer) ? this.#leisurely.waitMs(nowMs) : 0))
  }

  take(transfer: Transfer, bytes: number): void {
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#all.take(bytes, nowMs)
    if (this.#hasLeisure(transfer)) this.#leisurely.take(bytes, nowMs)
  }

  /** A transfer is not urgent if the store has client load that a burst would disturb, and the region is fully replicated. */
  #hasLeisure(transfer: Transfer): boolean {
    return this.#shared.foreground.hasClients && (transfer.hasLeisure ?? this.canWait(transfer))
  }

  /** On the leader: whether the region could wait for a slow transfer. */
  canWait({ peer, to }: Transfer): boolean {
    const { env, config } = this.#shared
    if ((peer.load?.flow.writtenBytes ?? 0) > writtenBytesMax || peer.isDamaged || peer.damagedMembers.size > 0)
      return false
    const voters = peer.region?.peers.filter(votes) ?? []
    const [nowMs, silentMsMax] = [env.clock.monotonicMs(), config.electionTicksMin * config.tickMs]
    return (
      voters.length >= votersMin &&
      voters.every(({ peerId }) => peerId !== to && peer.isAlive(peerId, nowMs, silentMsMax))
    )
  }
}
