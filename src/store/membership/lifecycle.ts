import { assert } from '../../common/assert.js'
import { copyBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { PeerId, RegionId } from '../../common/ids.js'
import type { IngestHistory } from '../../meta/files/ingest-history.js'
import { isJoint, peerOnStore, type PeerRef, type Region } from '../../common/cluster/region.js'
import { LogStateKind } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { message as raftMessage } from '../../raft/message.js'
import { MessageType } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { deleteRecords, type Applied, type ChildAction } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import { StalePeers } from './stale-peers.js'
import { changeText } from '../replica/apply/members.js'
import { freshHardState, Peer, type PeerContext } from '../replica/peer.js'
import { hasLogSinceSplit, initialHardState } from '../replica/peer-storage.js'
import type { StoreShared } from '../context/shared.js'
import { decodeLogRecord, encodeLogRecord, type DestroyedPeer, type LogRecord } from '../replica/apply/state-records.js'
import type { Turn } from '../loop/turn.js'
import { failWrites } from '../replica/propose/stale-writes.js'

type Shared = Pick<
  StoreShared,
  | 'adopt'
  | 'applier'
  | 'counters'
  | 'deps'
  | 'env'
  | 'flushes'
  | 'guarded'
  | 'leaving'
  | 'ledger'
  | 'log'
  | 'observers'
  | 'peers'
  | 'pins'
  | 'table'
  | 'timetable'
  | 'timing'
>

export interface LifecyclePorts {
  readonly onChanged: (peer: Peer) => void
  /** An older region that overlaps `wanted` and whose Raft snapshot is being received, if any. */
  readonly arrivingIn: (wanted: Omit<Region, 'peers'>) => Region | undefined
  /** Runs `run` when no ingest is in progress. */
  readonly afterIngests: (run: () => void) => void
}

/** The message types that create a peer when they arrive for a region that this store does not have. */
const creatingTypes: ReadonlySet<MessageType> = new Set<MessageType>([
  MessageType.Append,
  MessageType.Heartbeat,
  MessageType.Snapshot,
  MessageType.Vote,
  MessageType.PreVote,
])
/** Vote requests that are buffered per region. */
const parkedPerRegionMax = 8
const votes: ReadonlySet<MessageType> = new Set<MessageType>([MessageType.Vote, MessageType.PreVote])

/** Creates and destroys peers. A split or a message from a leader or candidate creates one; a removal or a merge destroys it. */
export class Lifecycle {
  readonly #shared: Shared
  readonly #context: PeerContext
  readonly #turn: Turn
  readonly #ports: LifecyclePorts
  /** Replicas with unreadable metadata. They send nothing, so that they cannot break an earlier promise, until they are replaced. */
  readonly lost = new Map<RegionId, PeerId>()
  /** Buffered vote requests for regions whose split is not applied here yet. */
  readonly #parked = new Map<RegionId, { readonly envelope: RaftEnvelope; readonly atMs: number }[]>()
  #parkedCount = 0
  /** The regions of peers that messages created. Those that have since been initialized are pruned when the set is full. */
  readonly #uninitialized = new Set<RegionId>()
  readonly #stalePeers: StalePeers
  /** When PD was last asked about each replica that is in the way of a new one. */
  readonly #checkedTicks = new WeakMap<Peer, number>()
  /** The peers that are destroyed when their Raft snapshot is installed, with the reasons. */
  readonly #deferredDestroys = new WeakMap<Peer, string>()

  constructor(shared: Shared, context: PeerContext, turn: Turn, ports: LifecyclePorts) {
    this.#shared = shared
    this.#context = context
    this.#turn = turn
    this.#ports = ports
    this.#stalePeers = new StalePeers(shared, turn)
  }

  /** The tombstone of the region's last local peer, if any. `into` is the region that it was merged into. */
  tombstoneOf(id: RegionId): Extract<LogRecord, { state: 'tombstone' }> | undefined {
    const record = decodeLogRecord(this.#shared.log.state(id, LogStateKind.Region))
    return record?.state === 'tombstone' ? record : undefined
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /**
   * Routes a Raft message, and creates or destroys a peer if the message calls for it.
   * @param isFree  skip the overlap check, because all overlapping replicas are about to be destroyed
   * @returns the peer that should step the message; undefined if it was dropped, or stepped on the steady path
   */
  receiver(envelope: RaftEnvelope, isFree = false): Peer | undefined {
    if (envelope.isSteady === true && this.#turn.onSteady(envelope)) return undefined
    const { regionId, to } = envelope
    const { peers, leaving, deps } = this.#shared
    if (to.storeId !== deps.storeId) return undefined
    const peer = peers.get(regionId)
    if (envelope.isTombstone) {
      if (peer !== undefined) this.#onTombstone(peer, envelope)
      return undefined
    }
    if (this.lost.has(regionId)) return this.#succeedLost(envelope)
    if (peer === undefined)
      return leaving.has(regionId) ? this.#expediteDestruction(envelope) : this.#createUninitialized(envelope, isFree)
    if (!peer.runsRaft) return undefined
    if (to.peerId === peer.peerId) return this.#isFromNonMember(peer, envelope) ? undefined : peer
    // The region has a newer peer on this store, so the local one was removed, even if it never learned of that.
    if (to.peerId > peer.peerId && !peer.isInstalling && creatingTypes.has(envelope.message.type)) {
      this.destroy(peer, 'replaced by a newer peer')
    }
    return undefined
  }

  /** Speeds up a destruction if a newer peer is waiting for it, or a candidate that needs to learn the region's fate. */
  #expediteDestruction({ regionId, to, message }: RaftEnvelope): undefined {
    if (votes.has(message.type) || to.peerId > (this.tombstoneOf(regionId)?.peerId ?? 0))
      this.#shared.flushes.expedite()
  }

  /** If the message is for a newer peer, destroys the remains of the replica with unreadable metadata, so that it can be replaced. */
  #succeedLost({ regionId, to }: RaftEnvelope): undefined {
    const { leaving } = this.#shared
    const peerId = this.lost.get(regionId)!
    if (to.peerId <= peerId) return
    this.lost.delete(regionId)
    leaving.add(regionId)
    this.tombstone({ regionId, peerId, region: undefined })
  }

  /** A removed peer that missed its removal would campaign forever. Respond to its vote requests with a tombstone message. */
  #isFromNonMember(peer: Peer, envelope: RaftEnvelope): boolean {
    const { region } = peer
    const { from, epoch, message } = envelope
    if (region === undefined) return false
    if (region.peers.some(one => one.peerId === from.peerId) || epoch.confVer >= region.epoch.confVer) return false
    if (!votes.has(message.type)) return false
    this.#notifyRemoved(peer, from, { ...message, context: emptyBytes })
    return true
  }

  #notifyRemoved(
    peer: Peer,
    to: PeerRef,
    message = raftMessage({
      type: MessageType.Heartbeat,
      from: peer.peerId,
      to: to.peerId,
      term: peer.node.term,
    }),
  ): void {
    this.#shared.deps.links.send(to.storeId, { ...peer.envelope(message, to), isTombstone: true })
    this.#turn.schedule()
  }

  #onTombstone(peer: Peer, envelope: RaftEnvelope): void {
    if (envelope.to.peerId !== peer.peerId || peer.isInstalling || envelope.epoch.confVer <= peer.confVerKnown) return
    const { context } = envelope.message
    // A tombstone message with a context reports a merge.
    if (context.length === 0) this.destroy(peer, 'another peer reported that it was removed')
    else if (this.#stalePeers.isFree(peer, context))
      this.destroy(peer, 'another peer reported that its region was merged')
  }

  #createUninitialized(envelope: RaftEnvelope, isFree: boolean): Peer | undefined {
    const {
      regionId,
      to,
      message,
      startKey,
      endKey,
      epoch: { confVer },
    } = envelope
    const tombstone = this.tombstoneOf(regionId)
    const inTheWay = this.#shared.table.overlapping(startKey, endKey)
    if (this.#stalePeers.reportMerge(envelope, tombstone?.into, inTheWay)) return undefined
    if (tombstone !== undefined && to.peerId <= tombstone.peerId) return undefined
    if (!creatingTypes.has(message.type)) return undefined
    if (!isFree && (inTheWay.length > 0 || this.#ports.arrivingIn(envelope) !== undefined)) {
      // Most likely a split is not applied here yet. Applying it will create this peer.
      if (votes.has(message.type)) this.#park(envelope)
      for (const region of inTheWay) this.#checkObstacle(this.#shared.peers.get(region.regionId))
      return undefined
    }
    if (!this.#canAddUninitialized()) return undefined
    this.#uninitialized.add(regionId)
    const batch = this.#shared.log.batch()
    batch.state(regionId, LogStateKind.Region, encodeLogRecord({ state: 'invited', peerId: to.peerId, confVer }))
    this.#shared.log.append(batch, false, () => {})
    const hardState = this.#shared.log.region(regionId)?.hardState ?? freshHardState
    const peer = new Peer(this.#context, {
      regionId,
      self: to,
      state: undefined,
      invitedAt: confVer,
      hardState,
      guardVotes: false,
    })
    this.#shared.adopt(peer)
    this.#shared.env.log('info', 'peer.created', { region: regionId, peer: to.peerId, by: envelope.from.storeId })
    return peer
  }

  /** A replica that has missed its removal keeps new ones out of its range, so PD is asked long before `peerStaleMs` has passed. */
  #checkObstacle(peer: Peer | undefined): void {
    if (peer === undefined || peer.isLeader) return
    const {
      timetable: { ticks },
      timing,
    } = this.#shared
    const sinceTick = Math.max(peer.leaderContactTick, this.#checkedTicks.get(peer) ?? -Infinity)
    if ((ticks.now - sinceTick) * timing.tickMs < storeLimits.obstacleMs) return
    this.#checkedTicks.set(peer, ticks.now)
    this.checkMembership(peer)
  }

  #park(envelope: RaftEnvelope): void {
    if (this.#parkedCount >= storeLimits.parkedMessagesMax) return
    const { env } = this.#shared
    const { message } = envelope
    // Copy or drop all byte fields, because they point into the received frame.
    const kept = {
      ...envelope,
      startKey: emptyBytes,
      endKey: emptyBytes,
      message: { ...message, context: copyBytes(message.context) },
    }
    const one = { envelope: kept, atMs: env.clock.monotonicMs() }
    const parked = this.#parked.get(envelope.regionId)
    if (parked === undefined) this.#parked.set(envelope.regionId, [one])
    else if (parked.length < parkedPerRegionMax) parked.push(one)
    else return
    this.#parkedCount++
  }

  get parkedCount(): number {
    return this.#parkedCount
  }

  /** Drops old buffered vote requests. Their senders have retried or given up. */
  poll(nowMs: number): void {
    for (const [id, parked] of this.#parked) {
      const left = parked.filter(one => nowMs - one.atMs < storeLimits.parkedMsMax)
      this.#parkedCount -= parked.length - left.length
      if (left.length === 0) this.#parked.delete(id)
      else if (left.length < parked.length) this.#parked.set(id, left)
    }
  }

  #canAddUninitialized(): boolean {
    if (this.#uninitialized.size < storeLimits.uninitializedMax) return true
    for (const id of this.#uninitialized) {
      const peer = this.#shared.peers.get(id)
      if (peer === undefined || peer.state !== undefined) this.#uninitialized.delete(id)
    }
    return this.#uninitialized.size < storeLimits.uninitializedMax
  }

  #takeParked(id: RegionId): readonly RaftEnvelope[] {
    const parked = this.#parked.get(id) ?? []
    this.#parked.delete(id)
    this.#parkedCount -= parked.length
    return parked.map(one => one.envelope)
  }

  // --- split --------------------------------------------------------------------------------------------------------

  onSplit(parent: Peer, regions: readonly Region[], ingests: IngestHistory): void {
    const { table, env, counters } = this.#shared
    counters.splits++
    const shrunk = regions[regions.length - 1]
    assert(shrunk?.regionId === parent.regionId, 'the old region keeps the rightmost part')
    table.set(shrunk)
    for (const region of regions.slice(0, -1)) {
      env.log('info', 'region.split', { region: parent.regionId, new: region.regionId, version: region.epoch.version })
      const self = peerOnStore(region, this.#shared.deps.storeId)
      if (self !== undefined && this.childAction(region, false) === 'create')
        this.#createRegion(parent, region, self, ingests)
    }
    this.#ports.onChanged(parent)
  }

  /** Whether a split should create its child on this store. Not if the child's peer was destroyed or replaced by a newer one. */
  childAction(child: Region, isReplay: boolean): ChildAction {
    const self = peerOnStore(child, this.#shared.deps.storeId)
    if (self === undefined) return 'gone'
    const tombstone = this.tombstoneOf(child.regionId)
    if (isReplay && tombstone?.peerId === self.peerId && hasLogSinceSplit(this.#shared.log, child.regionId))
      return 'create'
    // A peer that was merged must be created again: a replay of this split will also replay the merge, which needs its rows.
    const destroyedId = tombstone === undefined || tombstone.into !== undefined ? 0 : tombstone.peerId
    const later = Math.max(destroyedId, (this.#shared.peers.get(child.regionId)?.peerId ?? 1) - 1)
    return self.peerId <= later ? 'gone' : 'create'
  }

  #createRegion(parent: Peer, region: Region, self: PeerRef, ingests: IngestHistory): void {
    const { log, table } = this.#shared
    const { regionId } = region
    const replaced = this.#replaceUninitialized(regionId)?.node
    const batch = log.batch()
    const hardState = initialHardState(log, batch, region, self.peerId)
    const register = this.#turn.createRegion(batch)
    const state = this.#shared.applier.createRegion(region, parent.state!.merge, ingests)
    const guardVotes = replaced !== undefined && replaced.guardTicksLeft > 0
    const peer = new Peer(this.#context, { regionId, self, state, hardState, guardVotes })
    peer.node.raiseHorizon(replaced?.horizonMs ?? 0)
    register(peer)
    table.set(region)
    this.#shared.adopt(peer)
    // The parent's leader campaigns for the child at once. The other replicas campaign only if that fails.
    if (parent.isLeader) peer.node.campaign()
    for (const envelope of this.#takeParked(regionId)) {
      if (envelope.to.peerId === self.peerId) peer.step(envelope)
    }
    this.#ports.onChanged(peer)
    this.#turn.markDirty(peer)
  }

  /**
   * Removes an uninitialized peer that a message created before the split was applied. Its vote is in the log. Its vote guard
   * and its horizon must pass to the new peer, because a leader's lease may rely on them.
   */
  #replaceUninitialized(id: RegionId): Peer | undefined {
    const uninitialized = this.#shared.peers.get(id)
    if (uninitialized === undefined) return undefined
    assert(
      uninitialized.state === undefined && !uninitialized.isInstalling,
      () => `region ${id} exists before its split`,
    )
    uninitialized.markRemoved()
    this.#shared.peers.delete(id)
    this.abandon(uninitialized, 'replaced')
    return uninitialized
  }

  // --- merge --------------------------------------------------------------------------------------------------------

  /**
   * Destroys the source peer of a merge, whose rows now belong to `by`. As with a removal, the log is deleted last, after an
   * engine flush, because replaying it restores the rows that the target takes over.
   */
  onTaken(id: RegionId, by: Peer): void {
    const { table, applier, log } = this.#shared
    const { peerId } = this.detach(id)
    table.set(by.region!)
    const batch = log.batch()
    batch.state(id, LogStateKind.Region, encodeLogRecord({ state: 'tombstone', peerId, into: by.regionId }))
    log.append(batch, true, () => {})
    applier.whenVisible(() => {
      this.#forgetLog(id)
    })
    this.#ports.onChanged(by)
  }

  /** Removes the peer of a merged region, whose range a Raft snapshot of `into` is about to replace; see SnapshotInstaller. */
  absorb(id: RegionId, into: RegionId): DestroyedPeer {
    const { peerId, region } = this.detach(id)
    return { regionId: id, peerId, region, into }
  }

  /** Removes a peer from memory. The caller deals with its rows and its log. */
  detach(id: RegionId): Peer {
    const { peers, leaving, table, observers } = this.#shared
    const peer = peers.get(id)
    // The caller gives the rows to another region. An installation in progress would delete or overwrite them afterwards.
    assert(peer?.hasRowsInPlace === true, () => `region ${id} gives away rows that it does not have in place`)
    peer.markRemoved()
    peers.delete(id)
    leaving.add(id)
    table.delete(id)
    this.abandon(peer, 'the region was merged')
    observers.destroyed(id)
    return peer
  }

  /** Deletes the logs of the peers that a snapshot replaced. The snapshot is flushed, and their tombstones are durable. */
  onAbsorbed(peer: Peer): void {
    for (const { regionId } of peer.takeAbsorbed()) this.#forgetLog(regionId)
  }

  // --- members ------------------------------------------------------------------------------------------------------

  onConfChange(peer: Peer, { change, peers }: Extract<Applied, { kind: 'conf' }>): void {
    if (change === undefined) return
    const { region } = peer
    assert(region !== undefined, 'a change of members is applied to a region')
    const wasLeader = peer.isLeader
    peer.node.applyConfChange(change)
    this.#shared.table.set(region)
    this.#shared.env.log('info', 'region.members', {
      region: peer.regionId,
      change: changeText(change, peers),
      confVer: region.epoch.confVer,
      joint: isJoint(region.peers),
    })
    if (isJoint(region.peers)) this.#shared.env.failpoint('store.joint-entered')
    peer.onMembers()
    this.#shared.timetable.plan(peer)
    for (const [at, { type }] of change.changes.entries()) {
      if (type === 'removeNode') this.#onRemoved(peer, peers[at]!, wasLeader)
      else peer.noteAlive(peers[at]!.peerId, this.#shared.env.clock.monotonicMs())
    }
    this.#ports.onChanged(peer)
  }

  /**
   * A leader that applies its own removal, which an earlier leader proposed, may be the only peer that knows of the commit. The
   * others still need its vote, so it stays until the next leader or PD reports that it was removed.
   */
  #onRemoved(peer: Peer, removed: PeerRef, wasLeader: boolean): void {
    if (removed.peerId === peer.peerId) {
      if (wasLeader) this.#shared.env.log('info', 'peer.removed-itself', { region: peer.regionId, peer: peer.peerId })
      else
        this.#shared.applier.whenVisible(() => {
          this.destroy(peer, 'removed')
        })
      // Raft sends nothing more to a removed peer, so notify it explicitly.
    } else if (peer.isLeader) this.#notifyRemoved(peer, removed)
  }

  /** Asks PD whether a peer that has not had a leader for a long time is still a member, and destroys it if not. */
  checkMembership(peer: Peer): void {
    this.#shared.deps.pd.getRegionById(peer.regionId, region => {
      this.#shared.guarded(() => {
        this.#onPdRegion(peer, region)
      })
    })
  }

  #onPdRegion(peer: Peer, current: Region | undefined): void {
    if (!peer.hasRowsInPlace) return
    if (current === undefined) return this.#stalePeers.probe(peer)
    const isMember = current.peers.some(one => one.peerId === peer.peerId)
    // PD's view may be older than the peer's own.
    if (!isMember && current.epoch.confVer > peer.confVerKnown)
      this.destroy(peer, 'PD reports that it is no longer a member')
  }

  // --- destruction --------------------------------------------------------------------------------------------------

  /**
   * Destroys a peer. The tombstone is made durable first. The log is deleted last, after an engine flush: after an earlier
   * crash, replaying it must recreate the children of its splits, whose own logs start from there.
   *
   * A peer that is installing a Raft snapshot is destroyed afterwards. The installation cannot be cancelled, and would overwrite
   * the tombstone and write rows to a range that has been released. After a crash the peer finds out again that it is stale.
   */
  destroy(peer: Peer, reason: string): void {
    if (peer.isRemoved) return
    if (peer.isInstalling) {
      this.#deferredDestroys.set(peer, reason)
      return
    }
    const { peers, leaving, env } = this.#shared
    env.log('info', 'peer.destroyed', { region: peer.regionId, peer: peer.peerId, reason })
    // A merge has stored the commit index and term of the source that it claimed; see Turn.saveCommit.
    const ownsLog = peer.runsRaft
    peer.markRemoved()
    peers.delete(peer.regionId)
    leaving.add(peer.regionId)
    this.abandon(peer, 'this peer was removed')
    this.#shared.observers.destroyed(peer.regionId)
    if (ownsLog && peer.logProgress.isCommitUnsaved && peer.state !== undefined) this.#turn.saveCommit(peer)
    this.tombstone(peer)
    // Also destroy the merged peers that a snapshot was about to replace, since it will not be installed.
    for (const one of peer.absorbed) this.tombstone(one)
  }

  /** Call it when an installation has ended, before the peer sends its responses. */
  onInstallEnded(peer: Peer): void {
    const reason = this.#deferredDestroys.get(peer)
    if (reason !== undefined) this.destroy(peer, reason)
  }

  /** Writes a tombstone and then deletes the rows. Also used after a restart, to finish an interrupted destruction. */
  tombstone({ regionId, peerId, region, into }: DestroyedPeer): void {
    const { log } = this.#shared
    const batch = log.batch()
    batch.state(regionId, LogStateKind.Region, encodeLogRecord({ state: 'tombstone', peerId, into }))
    log.append(batch, true, () => {
      this.#shared.guarded(() => {
        this.#ports.afterIngests(() => this.#deleteData(regionId, region))
      })
    })
  }

  #deleteData(id: RegionId, region: Region | undefined): void {
    const { applier, env, table } = this.#shared
    env.failpoint('store.tombstone-durable')
    const forget = (): void => {
      this.#forgetLog(id)
    }
    if (region === undefined) applier.whenVisible(forget)
    else {
      this.#shared.pins.end({ start: region.startKey, end: region.endKey }, { kind: 'RegionNotFound', regionId: id })
      const writer = new BatchWriter()
      applier.deleteRows(writer, region)
      deleteRecords(writer, id)
      applier.write(writer.finish(), forget)
    }
    // The range can be reused now, because later writes are ordered after the batch that clears it.
    table.delete(id)
    applier.flush()
  }

  #forgetLog(id: RegionId): void {
    const { flushes, log, leaving } = this.#shared
    flushes.soon(() => {
      // Only now may a new peer of the region be created. Earlier, it would mistake this log for its own.
      leaving.delete(id)
      if (this.#shared.peers.has(id)) return // A split has recreated the region, with its own log.
      const batch = log.batch()
      batch.remove(id)
      log.append(batch, false, () => {})
    })
  }

  /** Fails all requests that are waiting for this peer. */
  abandon(peer: Peer, reason: string): void {
    peer.pending.giveUp(reason, this.#turn.callbacks)
    const error = { kind: 'RegionNotFound', regionId: peer.regionId } as const
    failWrites(peer.queue.splice(0), error, this.#shared.ledger, this.#turn.callbacks)
    this.#turn.refuseReads(peer)
  }
}
