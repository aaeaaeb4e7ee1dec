import type { LogIndex } from '../../common/ids.js'
import { keepsVote } from '../../common/cluster/region.js'
import { stalledReplicasMax, type StalledReplica, type StoreStats } from '../../wire/messages.js'
import { isCommitMerge } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'applier' | 'backlog' | 'engine' | 'env' | 'peers'>

/** What IngestApply knows about a replica's current ingest. */
interface IngestProgress {
  lacksFile(peer: Peer): boolean
  obstacleOf(peer: Peer): string | undefined
}

/** A replica is stalled when it has committed entries to apply, and has applied none for this long. */
const stalledAfterMs = 30_000
/** The interval between two passes over all replicas. */
const sampleMs = 5_000
/** The engine counts as hung when it has confirmed none of its writes for this long. */
const hungAfterMs = 10_000
const reasonLengthMax = 400
const throttled = 'the store applies slowly until compaction catches up'

interface Waiting {
  readonly index: LogIndex
  readonly sinceMs: number
  isStalled: boolean
}

const isWaitingAt = ({ isRemoved, state, node }: Peer, index: LogIndex): boolean =>
  !isRemoved && state?.visibleIndex === index && index < node.committed

/**
 * Finds the replicas that cannot apply their log, for PD and the metrics. It watches only indexes, so it also finds a
 * stall whose cause it cannot name.
 */
export class ApplyMonitor {
  readonly #shared: Shared
  readonly #ingests: IngestProgress
  /** The replicas that were behind their commit index at a sample, and have applied nothing since. Oldest first. */
  readonly #waiting = new Map<Peer, Waiting>()
  #sampledAtMs = -Infinity
  /** The batch that the engine is writing, and the poll that first saw it. */
  #batch: object | undefined
  #batchSinceMs = 0

  constructor(shared: Shared, ingests: IngestProgress) {
    this.#shared = shared
    this.#ingests = ingests
  }

  /** @returns whether a stall has begun or ended */
  poll(nowMs: number): boolean {
    const batch = this.#shared.applier.oldestHanded
    if (batch !== this.#batch) this.#batchSinceMs = nowMs
    this.#batch = batch
    let hasChanged = false
    for (const [peer, waiting] of this.#waiting) {
      const isWaiting = isWaitingAt(peer, waiting.index)
      if (!isWaiting) this.#waiting.delete(peer)
      const isStalled = isWaiting && nowMs - waiting.sinceMs >= stalledAfterMs
      if (isStalled === waiting.isStalled) continue
      waiting.isStalled = isStalled
      hasChanged = true
      const fields = { region: peer.regionId, index: waiting.index + 1 }
      if (isStalled) this.#shared.env.log('warn', 'apply.stalled', { ...fields, ...this.#explain(peer) })
      else this.#shared.env.log('info', 'apply.resumed', fields)
    }
    if (nowMs - this.#sampledAtMs >= sampleMs) this.#sample(nowMs)
    return hasChanged
  }

  #sample(nowMs: number): void {
    this.#sampledAtMs = nowMs
    for (const peer of this.#shared.peers.values()) {
      const index = peer.state?.visibleIndex
      if (index !== undefined && isWaitingAt(peer, index) && !this.#waiting.has(peer))
        this.#waiting.set(peer, { index, sinceMs: nowMs, isStalled: false })
    }
  }

  get #stalled(): (readonly [Peer, Waiting])[] {
    return [...this.#waiting].filter(([peer, { isStalled, index }]) => isStalled && isWaitingAt(peer, index))
  }

  metrics(): Readonly<Record<string, number>> {
    return { store_peers_apply_stalled: this.#stalled.length }
  }

  /** The fields of a store heartbeat. */
  stats(): Pick<StoreStats, 'stalledReplicas' | 'stalledReplicaCount'> {
    const stalled = this.#stalled
    const nowMs = this.#shared.env.clock.monotonicMs()
    return {
      stalledReplicaCount: stalled.length,
      stalledReplicas: stalled.slice(0, stalledReplicasMax).map(([peer, { index, sinceMs }]) => ({
        regionId: peer.regionId,
        appliedIndex: index,
        commitIndex: peer.node.committed,
        stalledMs: Math.round(nowMs - sinceMs),
        ...this.#explain(peer),
      })),
    }
  }

  #explain(peer: Peer): Pick<StalledReplica, 'reason' | 'advice' | 'source'> {
    const [reason, repair, source = 'replica'] = this.#causeOf(peer)
    return {
      reason: reason.slice(0, reasonLengthMax),
      // A rebuilt replica would only add to the work of compaction.
      advice: reason === throttled ? repair : `${repair}. ${lastResortFor(peer)}`,
      source,
    }
  }

  #causeOf(peer: Peer): readonly [reason: string, repair: string, source?: 'disk'] {
    const { backlog, engine, env } = this.#shared
    const checkDisk = "Check the store's log and disk"
    if (peer.isStuck) return ['the entry needs rows that are damaged or missing on this store', checkDisk]
    const { isOutOfSpace, stalled } = engine.stats()
    if (isOutOfSpace === true) return ['the disk is full', 'Free some space', 'disk']
    if (peer.isInstalling) return ['a Raft snapshot is still being installed', checkDisk]
    if (this.#ingests.lacksFile(peer))
      return ['a file to ingest is lost here, and could not be fetched', "Start the region's stores that are down"]
    const obstacle = this.#ingests.obstacleOf(peer)
    if (obstacle !== undefined) return [obstacle, checkDisk]
    if (stalled) return ['the engine has stopped writes until compaction catches up', checkDisk, 'disk']
    const isHung = this.#batch !== undefined && env.clock.monotonicMs() - this.#batchSinceMs >= hungAfterMs
    // The throttle also delays the source of a merge, and the replicas that get no entries while the store's queue is full.
    if (backlog.slowsApplying && !isHung)
      return [throttled, 'Write less until karst_store_write_debt_bytes falls, or use a faster or larger disk', 'disk']
    const work = peer.applying[0]
    const entry = work?.entries[work.at]
    if (!isHung && entry !== undefined && isCommitMerge(entry))
      return ["a merge waits for this store's replica of the source region", 'Repair that replica first']
    return ['the engine is not responding', checkDisk, 'disk']
  }
}

function lastResortFor({ regionId, region, self, isLeader }: Peer): string {
  const other = region!.peers.find(one => one.peerId !== self.peerId && keepsVote(one))
  if (other === undefined) return 'This is the only voter: if that does not help, restore a backup into a new cluster'
  const steps = [
    ...(isLeader ? [`karst ctl region transfer-leader --region ${regionId} --to-store ${other.storeId}`] : []),
    `karst ctl region remove-peer --region ${regionId} --store ${self.storeId}`,
  ]
  return `If that does not help and the other replicas do apply, rebuild this one: ${steps.join(', then ')}`
}
