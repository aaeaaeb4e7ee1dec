import type { LogIndex, RegionId } from '../../common/ids.js'
import { logIndex, plus } from '../../common/ids.js'
import { sameEpoch } from '../../common/region.js'
import type { Epoch, Region } from '../../common/region.js'
import type { Entry, HardState } from '../../raft/types.js'
import type { ReplicaState } from '../apply/applier.js'
import type { AppliedMerge } from '../apply/apply-pump.js'
import { storeLimits } from '../config.js'
import type { HandOver } from '../peer/hand-over.js'
import type { Lifecycle } from '../membership/lifecycle.js'
import { decodeCommitMerge, encodeCommitMerge, encodePrepareMerge, encodeRollbackMerge, hasTaken, prepareOf } from './merge-records.js'
import type { CommitMerge, Merging } from './merge-records.js'
import { mergeFate, mergeFateOfHeir, takes, unequalText } from './merge-rules.js'
import type { MergeFate } from './merge-rules.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'
import type { Turn } from '../turn.js'

export interface MergePorts {
  readonly shared: StoreShared
  readonly turn: Turn
  readonly lifecycle: Lifecycle
  readonly handOver: HandOver
  /** PD has to hear of this region soon. */
  readonly changed: (peer: Peer) => void
}

/** Is told why it was given up; undefined: the region is frozen, and its neighbour will take it, or it goes on as before. */
type Begun = (mistake: string | undefined) => void

interface Frozen {
  readonly sinceMs: number
  /** The term in which this store's leader of one of the two regions has proposed what comes next; 0: in none. */
  askedIn: number
  /** This replica's term when it first saw that the attempt was decided with an unknown outcome. */
  decidedIn?: number
}

/**
 * Makes a region part of its neighbour (docs/design/membership-and-merge.md). Both have replicas on the same stores, so no rows move:
 *
 *   leader of the source    writes wait ─► all replicas have all entries ─► PrepareMerge ─► frozen
 *   leader of the target    has a frozen replica beside it ─► CommitMerge, with that entry in it
 *   each store              target comes to CommitMerge ─► its source is brought to PrepareMerge ─► one region
 *   leader of the source    the replica of the target beside it has moved on without it ─► RollbackMerge ─► as before
 */
export class Merges {
  readonly #ports: MergePorts
  /** Frozen replicas on this store. */
  readonly #frozen = new Map<Peer, Frozen>()
  /** Replicas that a merge waits for, with those that take them. */
  readonly #taken = new Map<Peer, Peer>()
  #isWatching = false

  constructor(ports: MergePorts) { this.#ports = ports }

  get #nowMs(): number { return this.#ports.shared.env.clock.monotonicMs() }

  // --- source: prepare ----------------------------------------------------------------------------------------------

  begin(source: Peer, target: RegionId, done: Begun): void {
    const { epoch } = source.region!
    // Writes do not wait for somebody who will not answer.
    const isSilent = source.region!.peers.some(one => !source.answers(one.peerId, this.#nowMs, this.#ports.handOver.silentMsMax))
    const mistake = isSilent ? 'a replica is not responding' : this.#mistake(source, target, epoch)
    if (mistake !== undefined) return done(mistake)
    this.#ports.shared.observers.before('merge', source, () => { this.#freeze(source, target, epoch, done) })
  }

  #mistake(source: Peer, targetId: RegionId, epoch: Epoch): string | undefined {
    const { shared } = this.#ports
    const target = shared.peers.get(targetId)
    if (!shared.supports('merge')) return 'not every node supports merges'
    if (source.isRemoved || !source.isLeader || !sameEpoch(source.region!.epoch, epoch)) return 'the region has changed'
    if (target?.region === undefined || target.isInstalling) return `region ${targetId} has no replica on this store`
    if (source.isMerging || target.isMerging) return 'one of the two regions is already being merged'
    if (this.isAwaited(source)) return 'the region is the target of another merge'
    if (source.isDamaged || target.isDamaged || source.damaged.size > 0) return 'rows of a replica are damaged'
    if (source.isChanging) return 'a split, merge or membership change is in progress'
    return unequalText(source.region!, target.region)
  }

  /** Nothing new is proposed meanwhile. So the one entry that a replica can lack afterwards is the next, and the commit brings it along. */
  #freeze(source: Peer, target: RegionId, epoch: Epoch, done: Begun): void {
    const { shared } = this.#ports
    const deadlineMs = this.#nowMs + storeLimits.mergeFreezeMsMax
    source.isFreezing = true
    const look = (): void => {
      const mistake = this.#mistake(source, target, epoch)
      const isLate = this.#nowMs >= deadlineMs
      if (mistake === undefined && !isLate && !hasAllEverywhere(source)) return shared.later(storeLimits.mergePollMs, look)
      const refusal = mistake ?? (isLate ? 'a replica is lagging' : this.#prepare(source, target))
      if (refusal !== undefined) this.#thaw(source)
      done(refusal)
    }
    look()
  }

  #prepare(source: Peer, targetId: RegionId): string | undefined {
    const { shared: { peers, env, observers }, turn } = this.#ports
    const wish = { target: targetId, epoch: peers.get(targetId)!.region!.epoch }
    const data = encodePrepareMerge(wish, source.region!.epoch, Math.floor(env.clock.wallMs()))
    if (!source.proposeShape(data, () => { this.#thaw(source) })) return 'the leader is not accepting proposals'
    observers.reshaping(source)
    env.log('info', 'merge.prepare', { region: source.regionId, target: targetId })
    turn.markDirty(source)
    return undefined
  }

  /** Writes that have waited are proposed, or hear of the new epoch. */
  #thaw(source: Peer): void {
    source.isFreezing = false
    if (!source.isRemoved) this.#ports.turn.markDirty(source)
  }

  // --- both: what was applied ---------------------------------------------------------------------------------------

  onApplied(peer: Peer, applied: AppliedMerge): void {
    const { shared: { table, observers, env, applier, counters }, lifecycle, changed, turn } = this.#ports
    const region = peer.region!
    env.log('info', `merge.${applied.kind}`, { region: region.regionId, version: region.epoch.version })
    observers.following(region.regionId)
    if (applied.kind === 'grown') {
      counters.merges++
      peer.grownIndex = peer.state!.appliedIndex
      lifecycle.onTaken(applied.taken, peer)
    } else {
      table.set(region)
      this.#thaw(peer)
    }
    // A leadership that was announced begins anew, over what the region is now.
    applier.whenVisible(() => { if (peer.isLeader && peer.knownTerm === peer.node.term) observers.leading(peer) })
    this.look(peer)
    changed(peer)
    // Whoever waits to take it goes on.
    turn.schedule()
  }

  // --- target: take -------------------------------------------------------------------------------------------------

  /** Does a region wait for this one to take it? */
  isAwaited(target: Peer): boolean {
    for (const source of this.#frozen.keys()) {
      const merging = mergingOf(source)
      if (merging?.target === target.regionId && this.#fateOf(source, merging) === 'open') return true
    }
    return false
  }

  /** See PumpEvents. What the log says of the target is certain by now, so the source here dies, however far it has come. */
  sourceOf(target: Peer, entry: Entry): ReplicaState | undefined | 'wait' {
    if (!takes(target.state!, entry)) return undefined
    const commit = decodeCommitMerge(entry.data)
    const source = this.#ports.shared.peers.get(commit.source)
    if (source?.isInstalling === true) return 'wait'
    if (source?.state === undefined || source.state.appliedIndex >= commit.prepare.index || source.isStuck) return source?.state
    return source.isTaken || this.#bring(source, target, commit) ? 'wait' : undefined
  }

  /** @returns false: its log does not have what it had when the merge began */
  #bring(source: Peer, target: Peer, { prepare }: CommitMerge): boolean {
    const { shared } = this.#ports
    const { log, env } = shared
    const { regionId, handedOutIndex } = source
    const known = log.region(regionId)
    if (known === undefined || known.truncatedIndex > handedOutIndex || known.lastIndex + 1 < prepare.index) return false
    source.isTaken = true
    this.#taken.set(source, target)
    this.#watch()
    env.log('info', 'merge.catch-up', { region: regionId, from: handedOutIndex, to: prepare.index })
    const batch = log.batch()
    if (log.term(regionId, prepare.index) !== prepare.term) batch.entries(regionId, [prepare])
    batch.hardState(regionId, hardStateAt(source, prepare))
    log.append(batch, true, () => { shared.guarded(() => { this.#applyRest(source, handedOutIndex, prepare.index) }) })
    return true
  }

  /** Its log proves the commit now. */
  #applyRest(source: Peer, from: LogIndex, to: LogIndex): void {
    const { shared: { log }, turn } = this.#ports
    if (source.isRemoved) return
    source.provenIndex = to
    if (from < to) turn.pump.take(source, { entries: log.entries(source.regionId, plus(from, 1), plus(to, 1), Infinity), responses: [] })
    turn.schedule()
  }

  // --- what comes next ----------------------------------------------------------------------------------------------

  /** To be told of each replica that may be frozen. */
  look(peer: Peer): void {
    if (!peer.isMerging || this.#frozen.has(peer)) return
    this.#frozen.set(peer, { sinceMs: this.#nowMs, askedIn: 0 })
    this.#watch()
  }

  #watch(): void {
    if (this.#isWatching) return
    this.#isWatching = true
    this.#ports.shared.later(0, this.#run)
  }

  readonly #run = (): void => {
    this.#isWatching = false
    for (const [source, frozen] of this.#frozen) {
      const merging = mergingOf(source)
      if (merging === undefined) this.#frozen.delete(source)
      else if (!source.isTaken) this.#drive(source, merging, frozen)
    }
    for (const [source, target] of this.#taken) {
      if (source.isRemoved) this.#taken.delete(source)
      // Who was to take it has gone, or has come further by a raft snapshot.
      else if (target.isRemoved || (target.state !== undefined && hasTaken(target.state.merge, source.regionId))) this.#bury(source)
    }
    if (this.#frozen.size + this.#taken.size === 0) return
    const isFresh = [...this.#frozen.values()].some(({ sinceMs }) => this.#nowMs - sinceMs < storeLimits.mergeFreshMs)
    this.#isWatching = true
    this.#ports.shared.later(isFresh ? storeLimits.mergePollMs : storeLimits.mergeFreshMs, this.#run)
  }

  #bury(source: Peer): void { this.#ports.lifecycle.destroy(source, 'its region was merged') }

  #drive(source: Peer, merging: Merging, frozen: Frozen): void {
    const fate = this.#fateOf(source, merging)
    if (fate === 'unknown') frozen.decidedIn ??= source.node.term
    if (fate === 'taken') this.#bury(source)
    else if (fate === 'open') this.#commit(source, merging, frozen)
    else if (fate === 'void' || hasSurvivedEverywhere(source, frozen)) this.#rollBack(source, merging, frozen)
    // Another store may know more about the target, and a new term can prove that the source has survived.
    else if (source.isLeader && this.#nowMs - frozen.sinceMs > storeLimits.mergeFreshMs) this.#ports.handOver.handOverToAny(source)
  }

  /** From the local replica of the target, or of the region that absorbed it. undefined: this store has neither. */
  #fateOf({ regionId, region }: Peer, merging: Merging): MergeFate | undefined {
    const { peers } = this.#ports.shared
    const target = peers.get(merging.target)?.state
    if (target !== undefined) return mergeFate(merging, regionId, target)
    for (const neighbour of this.#neighbours(region!)) {
      const state = peers.get(neighbour.regionId)?.state
      const fate = state && mergeFateOfHeir(merging, regionId, state)
      if (fate !== undefined) return fate
    }
    return undefined
  }

  #neighbours(region: Region): readonly Region[] {
    const { table } = this.#ports.shared
    const right = region.endKey.length === 0 ? undefined : table.at(region.endKey)
    return [...table.leftNeighbours(region, 1), ...right === undefined ? [] : [right]]
  }

  #commit(source: Peer, merging: Merging, frozen: Frozen): void {
    const { shared: { peers, observers } } = this.#ports
    const target = peers.get(merging.target)
    if (target?.isLeader !== true || frozen.askedIn === target.node.term || !sameEpoch(target.region!.epoch, merging.epoch)) return
    frozen.askedIn = target.node.term
    // Its leadership begins anew over the larger region: what only it knows goes through raft first.
    observers.before('merge', target, () => { if (!this.#proposeCommit(source, target, merging, frozen)) frozen.askedIn = 0 })
  }

  #proposeCommit(source: Peer, target: Peer, merging: Merging, frozen: Frozen): boolean {
    const { shared: { env }, turn } = this.#ports
    if (source.isRemoved || source.isTaken || target.isRemoved || mergingOf(source)?.index !== merging.index) return false
    const prepare = prepareOf(merging, source.region!.epoch)
    const data = encodeCommitMerge({ source: source.regionId, prepare }, merging.epoch, Math.floor(env.clock.wallMs()))
    if (!target.proposeAdmin(data, () => { frozen.askedIn = 0 })) return false
    env.log('info', 'merge.commit', { region: target.regionId, source: source.regionId })
    turn.markDirty(target)
    return true
  }

  #rollBack(source: Peer, { index }: Merging, frozen: Frozen): void {
    const { shared: { env }, turn } = this.#ports
    if (!source.isLeader || frozen.askedIn === source.node.term) return
    const data = encodeRollbackMerge(index, source.region!.epoch, Math.floor(env.clock.wallMs()))
    if (!source.proposeAdmin(data, () => { frozen.askedIn = 0 })) return
    frozen.askedIn = source.node.term
    env.log('info', 'merge.rollback', { region: source.regionId })
    turn.markDirty(source)
  }
}

const mergingOf = ({ isRemoved, state }: Peer): Merging | undefined => isRemoved ? undefined : state?.merge.merging

/** On all disks, also where nobody's vote counts. */
function hasAllEverywhere(peer: Peer): boolean {
  const { lastIndex, committed } = peer.node
  return committed === lastIndex && peer.region!.peers.every(({ peerId }) => peer.hasEntry(peerId, lastIndex))
}

/**
 * Proves that an attempt with an unknown outcome failed. Some store has applied the target's log past the attempt, and would have
 * destroyed its replica of the source if the merge had been committed. Yet every replica has acknowledged an entry of a later term.
 */
const hasSurvivedEverywhere = (source: Peer, { decidedIn = Infinity }: Frozen): boolean =>
  source.isLeader && source.node.term > decidedIn && hasAllEverywhere(source)

function hardStateAt({ node }: Peer, { index, term }: Entry): HardState {
  const isVoteKept = node.term >= term
  return { term: isVoteKept ? node.term : term, vote: isVoteKept ? node.vote : 0 as HardState['vote'], commit: logIndex(index) }
}
