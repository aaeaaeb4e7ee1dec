import type { StoreId } from '../../common/ids.js'
import type { Sign } from '../../meta/condition-tracker.js'
import { conditionTable, DiskState } from '../../meta/conditions.js'
import { haveMajority, keepsVote, type PeerRef } from '../../common/cluster/region.js'
import type { HandOver } from '../leadership/hand-over.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'
import { slowSyncMs } from './detectors.js'
import { TargetProbes } from './target-probes.js'

type Shared = Pick<
  StoreShared,
  'activeLeaders' | 'conditions' | 'deps' | 'disks' | 'env' | 'guarded' | 'later' | 'neighbours' | 'peers'
>

/**
 * A round starts at most this many transfers. The target may not be connected to the other voters yet, and the transport
 * queues only a few vote requests until it is.
 */
const roundPeersMax = 64
const roundMs = 25
/** A target must sync, or run its timers, this many times faster. Single syncs of equally slow disks differ by less. */
const fasterFactor = 4
/** A target must be this many times nearer to its quorums. */
const nearerFactor = 2

/**
 * Transfers a store's leaders away while it has a condition with a `signal`. It needs neither PD nor a write to its own disk.
 *
 * A leader moves only to a store that has recently reported a strictly better state. If the cause is slowness, that store must also
 * have been measured as clearly better since the slowdown began. Leaders therefore never move in circles, and they stay where they
 * are if all machines slow down together.
 */
export class LeaderEviction {
  readonly #shared: Shared
  readonly #handOver: HandOver
  readonly #probes: TargetProbes
  readonly #queue = new Set<Peer>()
  #isRoundScheduled = false
  #signs: readonly Sign[] = []

  constructor(shared: Shared, handOver: HandOver, turn: Turn) {
    this.#shared = shared
    this.#handOver = handOver
    this.#probes = new TargetProbes(shared, turn, () => {
      this.#evictAll()
    })
  }

  /** Call it once per poll, after the conditions are updated. */
  poll(): void {
    const { conditions } = this.#shared
    this.#signs = conditions.evicting
    // Probes go on while a condition is held, because they are also writes with which this store measures its own disk.
    const probed = conditions.active.filter(({ kind }) => conditionTable[kind].comparedBy === 'sync')
    if (probed.length === 0) this.#probes.clear()
    else
      this.#probes.start(this.#leaders(), peer =>
        otherVoters(peer).filter(({ storeId }) => probed.some(sign => this.#reportsBetter(storeId, sign))),
      )
    this.#evictAll()
  }

  /** Regions with recent requests come first. */
  #leaders(): readonly Peer[] {
    const { activeLeaders, peers } = this.#shared
    return [...new Set([...activeLeaders, ...peers.values()])].filter(peer => peer.isLeader && peer.runsRaft)
  }

  #evictAll(): void {
    if (this.#signs.length === 0) return this.#queue.clear()
    for (const peer of this.#leaders()) this.#queue.add(peer)
    if (!this.#isRoundScheduled) this.#round()
  }

  /** Slowness does not override an operator's order to keep leaders off a store. */
  #reportsBetter(store: StoreId, { kind }: Sign): boolean {
    const { disks, deps } = this.#shared
    const { signal = DiskState.Healthy } = conditionTable[kind]
    return disks.of(store) < signal && !(signal === DiskState.Slow && deps.topology?.isBarred(store) === true)
  }

  #isMeasuredBetter(store: StoreId, { kind, ms = 0 }: Sign): boolean {
    const { comparedBy, signal, evictAfterMs } = conditionTable[kind]
    // The wait is of no use with a report from before it.
    if (evictAfterMs !== undefined && this.#shared.disks.ageOf(store) > 1) return false
    if (comparedBy === undefined) return true
    if (comparedBy === 'distance') return nearerFactor * this.#shared.disks.quorumRttMsOf(store) <= ms
    if (comparedBy === 'loop') return fasterFactor * this.#shared.disks.loopDelayMsOf(store) <= ms
    const syncMs = this.#probes.syncMsOf(store)
    return (signal === DiskState.Hung || (syncMs < slowSyncMs && ms >= slowSyncMs)) && fasterFactor * syncMs < ms
  }

  #isBetter(store: StoreId): boolean {
    return this.#signs.some(sign => this.#reportsBetter(store, sign) && this.#isMeasuredBetter(store, sign))
  }

  readonly #round = (): void => {
    let left = Math.min(roundPeersMax, this.#queue.size)
    for (const peer of this.#queue) {
      if (left-- === 0) break
      this.#queue.delete(peer)
      if (this.#evict(peer) === 'retry') this.#queue.add(peer)
    }
    this.#isRoundScheduled = this.#queue.size > 0
    if (this.#isRoundScheduled) this.#shared.later(roundMs, this.#round)
  }

  /** After 'done', the next poll queues the peer again if it still leads. */
  #evict(peer: Peer): 'done' | 'retry' {
    const { disks } = this.#shared
    if (!peer.isLeader || !peer.runsRaft || peer.isPreparingTransfer || peer.node.leadTransferee !== 0) return 'done'
    if (disks.blocksElection(peer.region?.peers ?? [])) return 'done'
    const voters = otherVoters(peer)
    const better = voters.filter(one => this.#isBetter(one.storeId) && this.#couldCommit(peer, one))
    if (better.length === 0) return 'done'
    const excluded = voters.filter(one => !better.includes(one) || disks.ageOf(one.storeId) === Infinity)
    if (excluded.length === voters.length) return 'retry'
    // A replica with damaged rows would transfer the leadership back.
    const orDamaged = disks.own === DiskState.Hung
    const target = this.#handOver.handOverToAny(peer, orDamaged, new Set(excluded.map(one => one.peerId)))
    return target === undefined ? 'retry' : 'done'
  }

  /**
   * Whether a quorum would accept entries from `target`. A leader on an exhausted disk still appends its own entries, so
   * it can commit deletes with one healthy follower. As a follower it would refuse them.
   */
  #couldCommit({ region }: Peer, target: PeerRef): boolean {
    const { disks } = this.#shared
    return (
      disks.own === DiskState.Hung ||
      haveMajority(region?.peers ?? [], one => one === target || disks.of(one.storeId) < DiskState.Exhausted)
    )
  }
}

const otherVoters = ({ region, peerId }: Peer): PeerRef[] =>
  region?.peers.filter(one => keepsVote(one) && one.peerId !== peerId) ?? []
