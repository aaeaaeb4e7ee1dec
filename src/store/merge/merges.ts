import { assert } from '../../common/assert.js'
import { type LogIndex, type RegionId, logIndex, plus } from '../../common/ids.js'
import { sameEpoch, type Epoch, type Region } from '../../common/cluster/region.js'
import type { Entry, HardState } from '../../raft/types.js'
import type { ReplicaState } from '../replica/apply/applier.js'
import type { AppliedMerge } from '../loop/apply-pump.js'
import { storeLimits } from '../config.js'
import type { HandOver } from '../leadership/hand-over.js'
import type { Lifecycle } from '../membership/lifecycle.js'
import {
  decodeCommitMerge,
  encodeCommitMerge,
  encodePrepareMerge,
  encodeRollbackMerge,
  hasTaken,
  prepareOf,
  type CommitMerge,
  type Merging,
} from '../replica/apply/merge-records.js'
import {
  mergeOutcome,
  mergeOutcomeAtSuccessor,
  takes,
  unequalText,
  type MergeOutcome,
} from '../replica/apply/merge-rules.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = Pick<
  StoreShared,
  'applier' | 'counters' | 'env' | 'guarded' | 'later' | 'log' | 'observers' | 'peers' | 'table' | 'timing'
>

export interface MergePorts {
  readonly lifecycle: Lifecycle
  readonly handOver: HandOver
  /** Schedules a region heartbeat to PD. */
  readonly changed: (peer: Peer) => void
}

/** Receives the reason why a merge was not started, or undefined if PrepareMerge was proposed. The merge may still be rolled back. */
type Begun = (reason: string | undefined) => void

interface Frozen {
  /** The log index of the attempt's PrepareMerge. */
  readonly index: LogIndex
  readonly sinceMs: number
  /** The term in which a local leader proposed the next step (commit or rollback); 0 if none is pending. */
  proposedIn: number
  /** This replica's term when it first saw that the attempt was decided with an unknown outcome. */
  decidedIn?: number
}

/**
 * Merges a region into its neighbour (docs/design/membership-and-merge.md). Both have replicas on the same stores, so no rows move:
 *
 *   source's leader   blocks writes ─► all replicas have all entries ─► PrepareMerge ─► frozen
 *   target's leader   sees a frozen local source ─► CommitMerge, which includes the PrepareMerge entry
 *   each store        target reaches CommitMerge ─► source catches up to PrepareMerge ─► one region
 *   source's leader   sees that the local target changed its epoch without merging ─► RollbackMerge ─► as before
 */
export class Merges {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #ports: MergePorts
  /** Frozen replicas on this store. */
  readonly #frozen = new Map<Peer, Frozen>()
  /** Source replicas that are catching up for a CommitMerge, mapped to their targets. */
  readonly #claimed = new Map<Peer, Peer>()
  #isWatching = false

  constructor(shared: Shared, turn: Turn, ports: MergePorts) {
    this.#shared = shared
    this.#turn = turn
    this.#ports = ports
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  // --- source: prepare ----------------------------------------------------------------------------------------------

  begin(source: Peer, target: RegionId, done: Begun): void {
    const { epoch } = source.region!
    // Do not block writes to wait for a replica that is not responding.
    const isSilent = source.region!.peers.some(
      one => !source.isAlive(one.peerId, this.#nowMs, this.#ports.handOver.silentMsMax),
    )
    if (isSilent) return done('a replica is not responding')
    // Nor for one that lags: PD repeats the operator, so the region would be blocked again and again until the replica catches up.
    const { committed } = source.node
    const isCaughtUp = (): boolean => source.region!.peers.every(({ peerId }) => source.hasEntry(peerId, committed))
    this.#awaitReplicas(source, target, epoch, isCaughtUp, reason => {
      if (reason !== undefined) return done(reason)
      this.#shared.observers.before('merge', source, () => {
        this.#freeze(source, target, epoch, done)
      })
    })
  }

  /** Polls until `isReady`. `done` receives a reason if the merge becomes invalid or the time runs out first. */
  #awaitReplicas(source: Peer, target: RegionId, epoch: Epoch, isReady: () => boolean, done: Begun): void {
    const deadlineMs =
      this.#nowMs + storeLimits.mergeFreezeMsMax + source.driver.slackTicks * this.#shared.timing.tickMs
    const poll = (): void => {
      const reason =
        this.#validate(source, target, epoch) ?? (this.#nowMs >= deadlineMs ? 'a replica is lagging' : undefined)
      if (reason !== undefined || isReady()) done(reason)
      else this.#shared.later(storeLimits.mergePollMs, poll)
    }
    poll()
  }

  #validate(source: Peer, targetId: RegionId, epoch: Epoch): string | undefined {
    const target = this.#shared.peers.get(targetId)
    if (!source.isLiveLeader || !sameEpoch(source.region!.epoch, epoch)) return 'the region has changed'
    if (target?.region === undefined || target.isInstalling) return `region ${targetId} has no replica on this store`
    if (source.isMerging || target.isMerging) return 'one of the two regions is already being merged'
    if (this.isAwaited(source)) return 'the region is the target of another merge'
    if (source.isDamaged || target.isDamaged || source.damagedMembers.size > 0) return 'rows of a replica are damaged'
    if (source.floorMs !== 0) return "PD's time has not passed the previous leader's lease"
    if (source.isChanging) return 'a split, merge or membership change is in progress'
    return unequalText(source.region!, target.region) ?? this.#shared.observers.mergeObstacle(source.regionId)
  }

  /** Blocks proposals until all replicas have the whole log. A replica can then lack only PrepareMerge, which CommitMerge includes. */
  #freeze(source: Peer, target: RegionId, epoch: Epoch, done: Begun): void {
    const hasAll = (): boolean => hasAllEverywhere(source)
    source.beginFreeze()
    this.#awaitReplicas(source, target, epoch, hasAll, reason => {
      const refusal = reason ?? this.#prepare(source, target)
      if (refusal !== undefined) this.#thaw(source)
      done(refusal)
    })
  }

  #prepare(source: Peer, targetId: RegionId): string | undefined {
    const { peers, env, observers } = this.#shared
    const proposal = { target: targetId, epoch: peers.get(targetId)!.region!.epoch }
    const data = encodePrepareMerge(proposal, source.region!.epoch, Math.floor(env.clock.wallMs()))
    if (
      !source.proposeShape(data, () => {
        this.#thaw(source)
      })
    )
      return 'the leader is not accepting proposals'
    observers.reshaping(source)
    env.log('info', 'merge.prepare', { region: source.regionId, target: targetId })
    this.#turn.markDirty(source)
    return undefined
  }

  /** Unblocks the queued writes, which are then proposed or fail with the new epoch. */
  #thaw(source: Peer): void {
    source.endFreeze()
    if (!source.isRemoved) this.#turn.markDirty(source)
  }

  // --- both: applied entries ----------------------------------------------------------------------------------------

  onApplied(peer: Peer, applied: AppliedMerge): void {
    const { table, observers, env, applier, counters } = this.#shared
    const { lifecycle, changed } = this.#ports
    const region = peer.region!
    env.log('info', `merge.${applied.kind}`, { region: region.regionId, version: region.epoch.version })
    observers.following(region.regionId)
    if (applied.kind === 'grown') {
      counters.merges++
      peer.holdReadsUntil(peer.state!.appliedIndex)
      lifecycle.onTaken(applied.taken, peer)
    } else {
      table.set(region)
      this.#thaw(peer)
    }
    // Observers see a new leadership begin, with the region's new range and epoch.
    applier.whenVisible(() => {
      if (peer.isEstablishedLeader) observers.leading(peer)
    })
    this.track(peer)
    changed(peer)
    // A target that is waiting for this source can continue.
    this.#turn.schedule()
  }

  // --- target: commit -----------------------------------------------------------------------------------------------

  /** Whether a frozen region is waiting to be merged into this one. */
  isAwaited(target: Peer): boolean {
    for (const source of this.#frozen.keys()) {
      const merging = mergingOf(source)
      if (merging?.target === target.regionId && this.#outcomeOf(source, merging) === 'open') return true
    }
    return false
  }

  /** The replica whose CommitMerge waits for `source` to catch up. */
  mergeTargetOf(source: Peer): Peer | undefined {
    return this.#claimed.get(source)
  }

  /** Implements PumpEvents.sourceOf. The CommitMerge is final by now, so the local source will be destroyed, however far it lags. */
  sourceOf(target: Peer, entry: Entry): ReplicaState | undefined | 'wait' {
    if (!takes(target.state!, entry)) return undefined
    const commit = decodeCommitMerge(entry.data)
    const source = this.#shared.peers.get(commit.source)
    if (source?.isInstalling === true) return 'wait'
    if (source?.state === undefined || source.state.appliedIndex >= commit.prepare.index || source.isStuck)
      return source?.state
    return source.isClaimed || this.#catchUp(source, target, commit) ? 'wait' : undefined
  }

  /** Starts to catch the source up to its PrepareMerge. @returns false if its log lacks entries that it had when the merge began */
  #catchUp(source: Peer, target: Peer, { prepare }: CommitMerge): boolean {
    const { log, env } = this.#shared
    const { regionId, handedOutIndex } = source
    const known = log.region(regionId)
    if (known === undefined || known.truncatedIndex > handedOutIndex || known.lastIndex + 1 < prepare.index)
      return false
    source.claimForMerge()
    this.#claimed.set(source, target)
    this.#watch()
    env.log('info', 'merge.catch-up', { region: regionId, from: handedOutIndex, to: prepare.index })
    const batch = log.batch()
    if (log.term(regionId, prepare.index) !== prepare.term) batch.entries(regionId, [prepare])
    batch.hardState(regionId, hardStateAt(source, prepare))
    log.append(batch, true, () => {
      this.#shared.guarded(() => {
        this.#applyRest(source, handedOutIndex, prepare.index)
      })
    })
    return true
  }

  /** Applies the source's remaining entries, now that their commit index is durable. */
  #applyRest(source: Peer, from: LogIndex, to: LogIndex): void {
    const { log } = this.#shared
    if (source.isRemoved) return
    // If Raft were still running, it would hand out the same entries again.
    assert(source.isClaimed, 'only a claimed source is given entries that bypass its Raft node')
    source.logProgress.onProvenByMerge(to)
    if (from < to)
      this.#turn.pump.take(source, {
        entries: log.entries(source.regionId, plus(from, 1), plus(to, 1), Infinity),
        responses: [],
      })
    this.#turn.schedule()
  }

  // --- driving merges to their end ----------------------------------------------------------------------------------

  /** Call it for every replica that may have become frozen. */
  track(peer: Peer): void {
    const index = mergingOf(peer)?.index
    if (index === undefined || this.#frozen.get(peer)?.index === index) return
    this.#frozen.set(peer, { index, sinceMs: this.#nowMs, proposedIn: 0 })
    this.#watch()
  }

  #watch(): void {
    if (this.#isWatching) return
    this.#isWatching = true
    this.#shared.later(0, this.#run)
  }

  readonly #run = (): void => {
    this.#isWatching = false
    for (const [source, frozen] of this.#frozen) {
      const merging = mergingOf(source)
      if (merging === undefined) this.#frozen.delete(source)
      else if (merging.index !== frozen.index) this.track(source)
      else if (!source.isClaimed) this.#drive(source, merging, frozen)
    }
    for (const [source, target] of this.#claimed) {
      if (source.isRemoved) this.#claimed.delete(source)
      // The target was destroyed, or a Raft snapshot took it past the merge.
      else if (target.isRemoved || (target.state !== undefined && hasTaken(target.state.merge, source.regionId)))
        this.#destroy(source)
    }
    if (this.#frozen.size + this.#claimed.size === 0) return
    const isFresh = [...this.#frozen.values()].some(({ sinceMs }) => this.#nowMs - sinceMs < storeLimits.mergeFreshMs)
    this.#isWatching = true
    this.#shared.later(isFresh ? storeLimits.mergePollMs : storeLimits.mergeFreshMs, this.#run)
  }

  #destroy(source: Peer): void {
    this.#ports.lifecycle.destroy(source, 'its region was merged')
  }

  #drive(source: Peer, merging: Merging, frozen: Frozen): void {
    const outcome = this.#outcomeOf(source, merging)
    if (outcome === 'unknown') frozen.decidedIn ??= source.node.term
    if (outcome === 'taken') this.#destroy(source)
    else if (outcome === 'open') this.#commit(source, merging, frozen)
    else if (outcome === 'void' || hasSurvivedEverywhere(source, frozen)) this.#rollBack(source, merging, frozen)
    // Transfer leadership, because another store may know more about the target, and a new term can prove that the source has survived.
    else if (source.isLeader && this.#nowMs - frozen.sinceMs > storeLimits.mergeFreshMs)
      this.#ports.handOver.handOverToAny(source)
  }

  /**
   * The merge's outcome according to the local replica of the target, or of the region that absorbed it. undefined: this store has no
   * trace of either.
   */
  #outcomeOf({ regionId, region, self }: Peer, merging: Merging): MergeOutcome | undefined {
    const { peers } = this.#shared
    const target = peers.get(merging.target)?.state
    if (target !== undefined) return mergeOutcome(merging, regionId, target)
    const end = this.#ports.lifecycle.tombstoneOf(merging.target)
    for (const id of [end?.into ?? [], this.#neighbours(region!).map(neighbour => neighbour.regionId)].flat()) {
      const state = peers.get(id)?.state
      const outcome = state && mergeOutcomeAtSuccessor(merging, regionId, state)
      if (outcome !== undefined) return outcome
    }
    // In the attempt's epoch the target had a voter wherever the source has one. A voter is created before it is promoted, and destroyed
    // only after a merge or a membership change, so its tombstone proves that the epoch has ended. A learner's may be a predecessor's.
    return end !== undefined && self.role === 'voter' ? 'unknown' : undefined
  }

  #neighbours(region: Region): readonly Region[] {
    const { table } = this.#shared
    const right = region.endKey.length === 0 ? undefined : table.at(region.endKey)
    return [...table.leftNeighbours(region, 1), ...(right === undefined ? [] : [right])]
  }

  #commit(source: Peer, merging: Merging, frozen: Frozen): void {
    const { peers, observers } = this.#shared
    const target = peers.get(merging.target)
    if (
      target?.isLeader !== true ||
      frozen.proposedIn === target.node.term ||
      !sameEpoch(target.region!.epoch, merging.epoch)
    )
      return
    frozen.proposedIn = target.node.term
    // The merge resets leader-only state, so observers replicate theirs first.
    observers.before('merge', target, () => {
      if (!this.#proposeCommit(source, target, merging, frozen)) frozen.proposedIn = 0
    })
  }

  #proposeCommit(source: Peer, target: Peer, merging: Merging, frozen: Frozen): boolean {
    const { env } = this.#shared
    if (!source.runsRaft || target.isRemoved || mergingOf(source)?.index !== merging.index) return false
    const prepare = prepareOf(merging, source.region!.epoch)
    const data = encodeCommitMerge({ source: source.regionId, prepare }, merging.epoch, Math.floor(env.clock.wallMs()))
    if (!this.#proposeStep(target, data, frozen)) return false
    env.log('info', 'merge.commit', { region: target.regionId, source: source.regionId })
    return true
  }

  #rollBack(source: Peer, { index }: Merging, frozen: Frozen): void {
    const { env } = this.#shared
    if (!source.isLeader || frozen.proposedIn === source.node.term) return
    const data = encodeRollbackMerge(index, source.region!.epoch, Math.floor(env.clock.wallMs()))
    if (!this.#proposeStep(source, data, frozen)) return
    frozen.proposedIn = source.node.term
    env.log('info', 'merge.rollback', { region: source.regionId })
  }

  /** Proposes a commit or a rollback. Whatever its outcome, the next step may be proposed afterwards. */
  #proposeStep(leader: Peer, data: Uint8Array, frozen: Frozen): boolean {
    const isProposed = leader.proposeAdmin(data, () => {
      frozen.proposedIn = 0
    })
    if (isProposed) this.#turn.markDirty(leader)
    return isProposed
  }
}

const mergingOf = ({ isRemoved, state }: Peer): Merging | undefined => (isRemoved ? undefined : state?.merge.merging)

/**
 * Whether the whole log is committed and durable on every replica, including learners and the leader itself. Its followers can commit
 * entries that the leader has not synced yet.
 */
function hasAllEverywhere({ node, region }: Peer): boolean {
  const { lastIndex, committed } = node
  return committed === lastIndex && region!.peers.every(({ peerId }) => node.matchOf(peerId) >= lastIndex)
}

/**
 * Proves that an attempt with an unknown outcome failed. Some store has applied the target's log past the attempt, and would have
 * destroyed its replica of the source if the merge had been committed. Yet every replica has acknowledged an entry of a later term.
 */
const hasSurvivedEverywhere = (source: Peer, { decidedIn = Infinity }: Frozen): boolean =>
  source.isLeader && source.node.term > decidedIn && hasAllEverywhere(source)

function hardStateAt({ node }: Peer, { index, term }: Entry): HardState {
  const isVoteKept = node.term >= term
  return {
    term: isVoteKept ? node.term : term,
    vote: isVoteKept ? node.vote : (0 as HardState['vote']),
    commit: logIndex(index),
  }
}
