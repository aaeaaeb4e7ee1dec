import type { Clock } from '../../common/env.js'
import type { PeerId } from '../../common/ids.js'
import { votes } from '../../common/cluster/region.js'
import type { BackgroundBudget, Job } from '../../common/flow/background-budget.js'
import type { RateBorrower } from '../../common/flow/shared-rate.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { Peer } from '../replica/peer.js'
import type { StoreConfig } from '../settings.js'
import type { StoreShared } from '../context/shared.js'

export interface PacePorts {
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly config: Pick<StoreConfig, 'snapshotBytesPerSecond' | 'snapshotConcurrencyMax'>
  readonly budget: BackgroundBudget
  /** Absent: the store is not part of a node. */
  readonly nodeRate: RateBorrower | undefined
}

/** Above this many written bytes per second, a region's log might outrun a slow snapshot, so the snapshot is urgent. */
const writtenBytesMax = 1 << 20
const votersMin = 3
/** An urgent snapshot that found no free slot counts as waiting for this long. Raft requests it again with each heartbeat. */
const waitingMs = 1_000

export interface Transfer {
  /** False if the snapshot is urgent; see `canWait`. */
  readonly canWait: boolean
}

/** On the leader: whether the region could wait for a slow transfer, because it is fully replicated without it. */
export function canWait({ env, config }: Pick<StoreShared, 'config' | 'env'>, peer: Peer, to: PeerId): boolean {
  if ((peer.load?.flow.writtenBytes ?? 0) > writtenBytesMax || peer.isDamaged || peer.damagedMembers.size > 0)
    return false
  const voters = peer.region?.peers.filter(votes) ?? []
  const nowMs = env.clock.monotonicMs()
  const silentMsMax = config.electionTicksMin * config.tickMs
  return (
    voters.length >= votersMin &&
    voters.every(({ peerId }) => peerId !== to && peer.isAlive(peerId, nowMs, silentMsMax))
  )
}

/**
 * Limits the number and the rate of a store's outgoing Raft snapshots. Repairs get the full rate, and rebalancing a lower one. While a
 * repair waits for a slot, no other snapshot starts, and those that hold the slots finish at the repair's rate.
 */
export class SnapshotPace {
  readonly #ports: PacePorts
  readonly #all: TokenBucket
  readonly #leisurely: TokenBucket
  #repairWaitedAtMs = -Infinity

  constructor(ports: PacePorts) {
    const { config, budget, nodeRate } = (this.#ports = ports)
    this.#all = new TokenBucket(() => nodeRate?.bytesPerSecond ?? config.snapshotBytesPerSecond)
    this.#leisurely = new TokenBucket(() => budget.replicationRate('snapshot', config.snapshotBytesPerSecond))
  }

  get #isRepairWaiting(): boolean {
    return this.#ports.clock.monotonicMs() - this.#repairWaitedAtMs < waitingMs
  }

  /** Whether another transfer may start. @param running  the number of transfers that hold a slot */
  admits(transfer: Transfer, running: number): boolean {
    const { config, clock, nodeRate } = this.#ports
    const isUrgent = !transfer.canWait
    const hasSlot = running < config.snapshotConcurrencyMax && (isUrgent || !this.#isRepairWaiting)
    if (isUrgent && !hasSlot) this.#repairWaitedAtMs = clock.monotonicMs()
    if (isUrgent || hasSlot) nodeRate?.raise(isUrgent ? 'urgent' : 'normal')
    return hasSlot
  }

  /** Renews the store's share of its node's rate. Call it once a second. */
  poll(running: readonly Transfer[]): void {
    const isUrgent = this.#isRepairWaiting || running.some(transfer => !transfer.canWait)
    this.#ports.nodeRate?.renew(isUrgent ? 'urgent' : running.length > 0 ? 'normal' : 'none')
  }

  /** The time until the transfer may send its next chunk. */
  waitMs(transfer: Transfer): number {
    const nowMs = this.#ports.clock.monotonicMs()
    const job = this.jobOf(transfer)
    const shareMs = this.#ports.budget.bandwidth(job) < 1 ? this.#leisurely.waitMs(nowMs) : 0
    return Math.ceil(Math.max(this.#all.waitMs(nowMs), shareMs, this.#ports.budget.waitMs(job)))
  }

  take(transfer: Transfer, bytes: number): void {
    const [{ clock, budget, nodeRate }, job] = [this.#ports, this.jobOf(transfer)]
    this.#all.take(bytes, clock.monotonicMs())
    nodeRate?.onUsed(bytes)
    budget.chargeBytes(job, bytes)
    if (budget.bandwidth(job) < 1) this.#leisurely.take(bytes, clock.monotonicMs())
  }

  jobOf(transfer: Transfer): Job {
    return transfer.canWait && !this.#isRepairWaiting ? 'snapshot' : 'urgent'
  }
}
