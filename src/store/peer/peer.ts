import { emptyBytes } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import type { RegionError, ServerError } from '../../common/errors.js'
import { logIndex, term } from '../../common/ids.js'
import type { LogIndex, PeerId, RegionId, StoreId, Term } from '../../common/ids.js'
import { votes } from '../../common/region.js'
import type { PeerRef, Region } from '../../common/region.js'
import { err } from '../../common/result.js'
import type { RaftLog } from '../../engine/api.js'
import { Driver } from '../../raft/driver.js'
import type { RawNode } from '../../raft/raw-node.js'
import type { Ticks } from '../../raft/ticks.js'
import { MessageType } from '../../raft/types.js'
import type { Entry, HardState, Message, NodeId, RaftSnapshot } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { StoreConfig, TtlClock } from '../api.js'
import type { ApplyWork, ReplicaState } from '../apply/applier.js'
import { ApplyDeferral } from '../apply/apply-deferral.js'
import { AwaitingReads } from '../read/awaiting-reads.js'
import { storeLimits } from '../config.js'
import { endsEpoch } from '../apply/entry.js'
import { confStateOf, membersEntry } from '../membership/members.js'
import type { MemberChange } from '../membership/members.js'
import type { FollowerChoice } from './follower-choice.js'
import { LeaderPace } from './leader-pace.js'
import { PeerStorage } from './peer-storage.js'
import { encodeData, PendingProposals, takeEntry } from './proposals.js'
import type { AdminDone } from './proposals.js'
import type { RegionLoad } from '../split/region-load.js'
import { Removals } from '../membership/removals.js'
import type { Doomed } from '../apply/state-records.js'
import type { QueuedWrite, WriteLedger } from '../write/write-ledger.js'
import { isOvertaken } from '../write/write-watch.js'
import type { WriteWatch } from '../write/write-watch.js'

export interface PeerStart {
  readonly regionId: RegionId
  readonly self: PeerRef
  /** undefined: nothing is known of the region yet, a raft snapshot will tell. */
  readonly state: ReplicaState | undefined
  readonly hardState: HardState
  /** Without state: the `confVer` of the members that called it. */
  readonly invitedAt?: number
  /** A lease may have been granted in an earlier life: no vote, and no campaign, until it is over. */
  readonly guardVotes: boolean
}

export interface PeerContext {
  readonly env: Env
  readonly log: RaftLog
  readonly config: StoreConfig
  readonly ledger: WriteLedger
  readonly ticks: Ticks
  readonly ttlClock: TtlClock
  /** So much was written that it may have become too large. */
  readonly onGrown: (peer: Peer) => void
  readonly makeSnapshot: (peer: Peer, requestIndex: LogIndex, to: NodeId) => RaftSnapshot | 'temporarilyUnavailable'
}

/** One replica: its raft node, and what waits for it. It decides nothing about disks and sockets: store.ts does. */
export class Peer {
  readonly regionId: RegionId
  readonly peerId: PeerId
  readonly driver: Driver
  readonly node: RawNode
  readonly pending: PendingProposals
  readonly deferral: ApplyDeferral
  readonly awaiting = new AwaitingReads()
  state: ReplicaState | undefined
  /** Committed entries that raft handed out and the applier has not got yet. */
  readonly applying: ApplyWork[] = []
  /** The term in which this leader was found to know its region: an entry of its own is visible. */
  knownTerm: Term | undefined
  queue: QueuedWrite[] = []
  /** A raft snapshot is being written: log writes that raft asked for since wait in `held`, in order. */
  isInstalling = false
  readonly held: { readonly asked: Message; readonly mustSync: boolean }[] = []
  /** PD was told of replicas that are not caught up; it waits to hear that they are. */
  hasPendingReplicas = false
  /** Leadership is being given away, as soon as observers are ready. */
  isPreparing = false
  /** Voters are asked whether they answer, since others of them shall change. */
  isCountingVotes = false
  /** PD wished something that this version does not know, and has to hear so. */
  hasUnknownWish = false
  isRemoved = false
  /** Rows of this replica are damaged: the leader is told, and through it PD, who has another one built. */
  isDamaged = false
  /** So much so that a committed entry cannot be applied: it votes and keeps its log, and serves nobody. */
  isStuck = false
  /** By agreement with all others of the region: no tick does anything (hibernation.ts). */
  isAsleep = false
  /** The entry at which to sleep, or at which it does; 0: nobody asks for it. */
  restIndex = 0
  /** Of a leader: who sleeps there already. */
  readonly resting = new Set<PeerId>()
  /** Others who said so of themselves. */
  readonly damaged = new Set<PeerId>()
  /** Observers know of it. */
  toldTerm: Term
  /** The commit index moved and the log does not say so yet. */
  commitUnsaved = false
  /** Somebody reads rows to delete them, and has to know of writes since. */
  watch: WriteWatch | undefined
  /** The commit index that our log would know after a crash; at least. */
  provenIndex: LogIndex
  isProving = false
  /** Appends of this peer whose sync is under way. */
  syncsPending = 0
  readonly removals: Removals
  /** A split, or the beginning of a merge, is proposed here up to this index: until it is applied, others may have a part of our range. */
  shapeIndex = logIndex(0)
  /** It has taken its neighbour with this entry: until that is visible here, some of those rows are missing. */
  grownIndex = logIndex(0)
  /** It shall become part of its neighbour: writes wait until that has begun, or has failed. */
  isFreezing = false
  /** Another region has taken it. Raft has no more say in it: what is left to apply is known. */
  isTaken = false
  /** Others say that its region is part of another one, which may still come to that here. */
  isOver = false
  /** Peers whose rows go with those that the raft snapshot under way takes the place of. */
  swallowed: readonly Doomed[] = []
  /** The tick in which a leader was heard last, or PD was asked whether this peer is still a member. */
  heardTick: number
  lastReadMs = -Infinity
  /** What it is asked; absent: nothing lately. */
  load: RegionLoad | undefined
  followers: FollowerChoice | undefined
  /** Proposed here since its size was looked at. */
  writtenBytes = 0
  lastPatrolMs = -Infinity
  plannedTick = 0
  /** It is listed for the next turn. */
  isDirty = false
  lastTxnIndex = 0
  readonly heardFrom = new Map<PeerId, number>()
  /** Who wrote to us, for answers before the region is known. */
  readonly strangers = new Map<PeerId, PeerRef>()
  /** The last entry that is committed and ends an epoch. */
  #epochEnds = logIndex(0)
  readonly #pace: LeaderPace
  readonly #invitedAt: number
  readonly #context: PeerContext
  readonly #bornAs: PeerRef

  constructor(context: PeerContext, start: PeerStart) {
    const { config, env } = context
    this.#context = context
    this.pending = new PendingProposals(context.ledger)
    this.regionId = start.regionId
    this.peerId = start.self.peerId
    this.#bornAs = start.self
    this.state = start.state
    this.#invitedAt = start.invitedAt ?? 0
    this.provenIndex = start.hardState.commit
    this.toldTerm = start.hardState.term
    this.removals = new Removals(context.log)
    this.heardTick = context.ticks.now
    const confState = confStateOf(start.state?.region)
    const storage = new PeerStorage(start.regionId, context.log, { hardState: start.hardState, confState },
      (requestIndex, to) => context.makeSnapshot(this, requestIndex, to))
    this.driver = new Driver(env.clock, {
      id: start.self.peerId, electionTicks: config.electionTicksMin, heartbeatTicks: config.heartbeatTicks, storage,
      applied: start.state?.appliedIndex ?? logIndex(0),
      maxSizePerMessage: config.raftMessageBytesMax, maxCommittedSizePerReady: storeLimits.applyingBytesMax,
      maxUncommittedEntriesSize: config.uncommittedBytesMax, maxInflightMessages: config.raftInflightMessagesMax,
      maxInflightBytes: Math.max(config.raftMessageBytesMax, storeLimits.inflightBytesMax),
      random: env.random, ticks: context.ticks, forwardProposals: false,
      leaseTicks: config.leaseTicks, leaseMs: config.leaseMs, guardVotesAtStart: start.guardVotes,
    })
    this.node = this.driver.node
    this.#pace = new LeaderPace(this.driver, config)
    this.deferral = new ApplyDeferral(this.node)
  }

  get region(): Region | undefined { return this.state?.region }
  /** As the region has it now: a learner may have become a voter. */
  get self(): PeerRef { return this.region?.peers.find(peer => peer.peerId === this.peerId) ?? this.#bornAs }
  /** This peer was a member then. Who knows of older members only cannot say that it is gone. */
  get confVerKnown(): number {
    if (this.region === undefined) return this.#invitedAt
    return this.region.epoch.confVer - (this.region.peers.some(one => one.peerId === this.peerId) ? 0 : 1)
  }
  get isLeader(): boolean { return this.node.role === 'leader' }
  /** Raft takes no proposals meanwhile. */
  get isHandingOver(): boolean { return this.isLeader && (this.node.leadTransferee !== 0 || this.isFreezing) }
  /** Nobody reads or writes here: another region may have these rows already. */
  get isMerging(): boolean { return this.state?.merge.merging !== undefined }
  /** An entry is on its way that changes its range or its members. */
  get isChanging(): boolean { return Math.max(this.shapeIndex, this.node.pendingConfIndex) > (this.state?.appliedIndex ?? 0) }
  get isSoleVoter(): boolean {
    const voters = this.region?.peers.filter(votes)
    return voters?.length === 1 && voters[0]?.peerId === this.peerId
  }
  get hasWork(): boolean {
    if (this.isRemoved || this.isTaken) return false
    return (this.queue.length > 0 && !this.isHandingOver) || this.driver.rounds.hasQueued || this.node.hasReady() ||
      (this.held.length > 0 && !this.isInstalling)
  }
  get hardState(): HardState { return { term: this.node.term, vote: this.node.vote, commit: this.node.committed } }

  /** The last entry that raft has handed out. */
  get handedOutIndex(): LogIndex {
    let last = this.state?.appliedIndex ?? logIndex(0)
    for (const { entries } of this.applying) last = entries[entries.length - 1]?.index ?? last
    return last
  }

  peerRef(id: PeerId): PeerRef | undefined {
    return this.region?.peers.find(peer => peer.peerId === id) ?? this.strangers.get(id)
  }

  get leaderRef(): PeerRef | undefined { return this.node.lead === 0 ? undefined : this.peerRef(this.node.lead) }

  notLeader(): RegionError {
    const leader = this.isLeader ? undefined : this.leaderRef
    return { kind: 'NotLeader', regionId: this.regionId, leader }
  }

  envelope(message: Message, to: PeerRef): RaftEnvelope {
    const region = this.region
    return {
      regionId: this.regionId, epoch: region?.epoch ?? { confVer: 0, version: 0 }, from: this.self, to, message,
      startKey: region?.startKey ?? emptyBytes, endKey: region?.endKey ?? emptyBytes, isTombstone: false,
    }
  }

  // --- time ---------------------------------------------------------------------------------------------------------

  /** When the store has to look at it again (timetable.ts): a busy one in each tick, another when something is due. */
  get dueTick(): number {
    if (this.isRemoved || this.isTaken) return Infinity
    if (this.#isBusy) return 0
    if (this.isAsleep) return Infinity
    return this.isLeader ? this.driver.dueTick : Math.min(this.driver.dueTick, this.#staleTick)
  }

  get #staleTick(): number { return this.heardTick + Math.ceil(this.#context.config.peerStaleMs / this.#context.config.tickMs) }
  /** It follows nobody, for so long that it may have been removed without hearing of it. */
  get isStale(): boolean { return !this.isLeader && this.#context.ticks.now >= this.#staleTick }

  get #hasRequests(): boolean {
    return this.queue.length > 0 || !this.pending.isEmpty || !this.driver.rounds.isEmpty || !this.awaiting.isEmpty
  }

  get #isBusy(): boolean {
    if (this.#hasRequests || this.isStuck || (this.isDamaged && this.isAsleep)) return true
    if (!this.isLeader) return false
    return this.#pace.isActive(this.lastReadMs) || this.hasPendingReplicas || this.node.leadTransferee !== 0
  }

  /** Is there something that must not wait until somebody wakes it? */
  get isUnsettled(): boolean {
    return this.#hasRequests || this.isRemoved || this.isInstalling || this.isDamaged || this.isStuck || this.damaged.size > 0
      || this.isPreparing || this.isFreezing || this.isMerging || this.isCountingVotes || this.hasPendingReplicas
      || this.node.leadTransferee !== 0
  }

  /** How long nobody has read or written here; 0: somebody does, or it does not lead. */
  idleMs(now: number): number { return this.#pace.idleMs(now, this.lastReadMs) }

  /** Goes on as if the others had been heard just now. Plan it afterwards. */
  wake(): void {
    if (!this.isAsleep) return
    this.isAsleep = false
    this.restIndex = 0
    this.node.resume()
    this.heardTick = this.#context.ticks.now
    const now = this.#context.env.clock.monotonicMs()
    for (const id of this.heardFrom.keys()) this.heardFrom.set(id, now)
  }

  tick(now: number): void {
    this.wake()
    this.#pace.tick(now, this.lastReadMs)
    this.driver.tick(this.isDamaged)
  }

  // --- writes -------------------------------------------------------------------------------------------------------

  /** While the region changes hands, writes wait for the outcome: it is a matter of milliseconds, and of an election's time at most. */
  proposeQueued(answers: (() => void)[]): void {
    if (this.isHandingOver && !this.isRemoved) return
    const { ledger } = this.#context
    for (let bytes = 0; this.queue.length > 0 && bytes < storeLimits.proposeTurnBytes;) {
      const region = this.region
      if (!this.isLeader || region === undefined || this.isRemoved) return this.#refuseQueue(answers)
      const { writes: taken, isConditional } = takeEntry(this.queue)
      const writes = taken.filter(write => {
        const isStale = isOvertaken(this, write.options)
        if (write.version === region.epoch.version && !isStale) return true
        answers.push(() => ledger.end(write, err(isStale ? { kind: 'StaleCommand' } : { kind: 'EpochNotMatch', currentRegions: [region] })))
        return false
      })
      if (writes.length === 0) continue
      this.watch?.note(writes)
      const isShortLived = this.node.lastIndex - this.node.unneededIndex <= storeLimits.withheldProposalsMax
      const data = encodeData({ writes, isConditional }, region.epoch, this.#context.ttlClock.nowMs(), isShortLived)
      bytes += data.length
      this.#count(data.length)
      for (const write of writes) write.records = emptyBytes
      if (!this.#propose(() => this.node.propose(data), writes, undefined)) {
        const error = this.dropReason()
        for (const write of writes) answers.push(() => ledger.end(write, err(error)))
      }
    }
  }

  #count(bytes: number): void {
    this.writtenBytes += bytes
    if (this.writtenBytes < this.#context.config.regionSplitBytes / storeLimits.splitCheckShare) return
    this.writtenBytes = 0
    this.#context.onGrown(this)
  }

  /**
   * Plain records behind all that was proposed so far, at once: what `watch` has not seen cannot come between.
   * @returns false: not proposed, and `write.done` will not run
   */
  proposeWatched(watch: WriteWatch, write: QueuedWrite): boolean {
    const { region } = this
    if (region === undefined || this.isRemoved || this.isMerging) return false
    if (!watch.isGoodFor(this) || write.version !== region.epoch.version) return false
    const data = encodeData({ writes: [write], isConditional: false }, region.epoch, this.#context.ttlClock.nowMs())
    if (!this.#propose(() => this.node.propose(data), [write], undefined)) return false
    this.#context.ledger.begin(write)
    return true
  }

  /** @returns false: the leader takes no proposals now */
  proposeAdmin(data: Uint8Array, done: AdminDone): boolean { return this.#propose(() => this.node.propose(data), [], done) }

  /** The same of what takes a part of the range away, or all of it. */
  proposeShape(data: Uint8Array, done: AdminDone): boolean {
    if (!this.proposeAdmin(data, done)) return false
    this.shapeIndex = this.node.lastIndex
    return true
  }

  /** @returns false: not now. Another one may be on its way, or the node may not lead. */
  proposeMembers(changes: readonly MemberChange[]): boolean {
    const { region } = this
    if (region === undefined || !this.isLeader || this.isMerging) return false
    const change = membersEntry(changes, region.epoch.confVer)
    if (this.node.confChangeRefusal(change) !== undefined) return false
    return this.#propose(() => this.node.proposeConfChange(change), [], undefined)
  }

  /** An entry without content, for who wants to know who takes entries. @returns undefined: none are taken now */
  proposeMark(): LogIndex | undefined {
    return this.#propose(() => this.node.propose(emptyBytes), [], undefined) ? this.node.lastIndex : undefined
  }

  /** Who leads knows. */
  hasEntry(id: PeerId, index: LogIndex): boolean { return id === this.peerId || this.node.matchOf(id) >= index }

  dropReason(): ServerError {
    if (!this.isLeader) return this.notLeader()
    const reason = this.node.leadTransferee !== 0 ? 'a leader transfer is in progress' : 'too many bytes are not committed yet'
    return { kind: 'ServerIsBusy', reason, backoffMs: 20 }
  }

  #propose(run: () => 'ok' | 'dropped' | 'refused', writes: readonly QueuedWrite[], admin: AdminDone | undefined): boolean {
    if (writes.length === 0) this.node.deferCommits(false)
    const before = this.node.lastIndex
    if (run() !== 'ok' || this.node.lastIndex !== before + 1) return false
    const proposedAtMs = this.driver.now()
    const place = { index: this.node.lastIndex, term: this.node.term }
    this.pending.add({ index: place.index, term: place.term, proposedAtMs, writes, admin })
    for (const { options } of writes) options.onProposed?.(place)
    return true
  }

  #refuseQueue(answers: (() => void)[]): void {
    const error = this.notLeader()
    for (const write of this.queue) answers.push(() => this.#context.ledger.end(write, err(error)))
    this.queue = []
  }

  // --- reads --------------------------------------------------------------------------------------------------------

  /** May this leader read its engine right now? */
  canReadLocally(): boolean {
    if (!this.isLeader || this.state === undefined || this.isMerging) return false
    if (this.state.visibleTerm !== this.node.term) return false
    if (this.state.visibleIndex < Math.max(this.shapeIndex, this.grownIndex)) return false
    return this.driver.leadsAlone(this.isSoleVoter)
  }

  /**
   * Raft has handed out an entry: whoever waits for that hears so, if nothing can make it void. Where the epoch has not ended yet,
   * applying tells (`PendingProposals.applied`).
   */
  onHandedOut(entry: Entry): void {
    if (endsEpoch(entry)) this.#epochEnds = entry.index
    else if (this.pending.isWatched && this.#epochEnds <= (this.state?.appliedIndex ?? 0)) this.pending.committed(entry)
  }

  /** What it proposed may be cut from the log, and who lags is another's affair: neither may keep it from sleep. */
  onDeposed(): void {
    this.driver.endLease()
    this.shapeIndex = logIndex(0)
    this.hasPendingReplicas = false
  }

  /** A committed entry of our own term: a quorum has answered what was sent when it was proposed. */
  onCommitted(index: LogIndex, entryTerm: Term): void {
    if (!this.isLeader || entryTerm !== this.node.term) return
    const sentAt = this.pending.proposedAt(index, entryTerm)
    if (sentAt !== undefined) this.driver.renewLease(entryTerm, sentAt)
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  /** @returns why the message cannot be from a peer that keeps the rules: then it had no effect */
  step(envelope: RaftEnvelope): string | undefined {
    const now = this.#context.env.clock.monotonicMs()
    const { from, message } = envelope
    const mistake = this.node.receive(this.#isAmnesic(message) ? { ...message, commit: logIndex(0) } : message)
    if (mistake !== undefined) return mistake
    this.deferral.onMessage(message, !this.awaiting.isEmpty)
    if (message.type === MessageType.HeartbeatResponse) this.#hearHealth(from.peerId, message.reject)
    if (this.region?.peers.some(peer => peer.peerId === from.peerId) === true) this.heardFrom.set(from.peerId, now)
    else this.#meet(from)
    if (message.type === MessageType.Append || message.type === MessageType.Heartbeat) this.heardTick = this.#context.ticks.now
    return undefined
  }

  /** Raft refuses no heartbeat: a replica that says no has damaged rows. */
  #hearHealth(id: PeerId, isDamaged: boolean): void {
    if (isDamaged) this.damaged.add(id)
    else if (this.damaged.size > 0) this.damaged.delete(id)
  }

  /** Answers to a stranger go where it wrote from. Only the last few are known: whoever still asks, asks again. */
  #meet(from: PeerRef): void {
    this.strangers.delete(from.peerId)
    this.strangers.set(from.peerId, from)
    if (this.strangers.size <= storeLimits.strangersMax) return
    for (const id of this.strangers.keys()) {
      if (id !== this.node.lead) this.strangers.delete(id)
      if (this.strangers.size <= storeLimits.strangersMax) return
    }
  }

  /** The region has other members now: nothing is kept of those who are none. */
  onMembers(): void {
    const isMember = (id: PeerId): boolean => this.region?.peers.some(peer => peer.peerId === id) === true
    for (const id of this.heardFrom.keys()) if (!isMember(id)) this.heardFrom.delete(id)
    for (const id of this.damaged) if (!isMember(id)) this.damaged.delete(id)
    for (const id of this.strangers.keys()) if (isMember(id)) this.strangers.delete(id)
  }

  /**
   * A raft snapshot that a crash cut short took the log with it (recovery.ts). Until the leader finds out, its heartbeats
   * speak of entries that we acknowledged before; another snapshot brings what they stood for.
   */
  #isAmnesic(message: Message): boolean {
    return this.state === undefined && message.type === MessageType.Heartbeat && message.commit > this.node.lastIndex
  }

  /** Was it heard within silentMsMax? Who leads answers. */
  answers(id: PeerId, nowMs: number, silentMsMax: number): boolean {
    return id === this.peerId || this.isAsleep || nowMs - (this.heardFrom.get(id) ?? -Infinity) <= silentMsMax
  }

  /** As it leaves: where the group may sleep, heartbeats ask for it, and who does says so in its answer. */
  worded(message: Message): Message {
    const { type, context } = message
    if (type === MessageType.HeartbeatResponse && this.isDamaged) return { ...message, reject: true }
    const isLullaby = context.length === 0 && this.restIndex > 0 &&
      (this.isLeader ? type === MessageType.Heartbeat : type === MessageType.HeartbeatResponse && this.isAsleep)
    return isLullaby ? { ...message, index: logIndex(this.restIndex) } : message
  }

  isOn(storeId: StoreId, id: PeerId): boolean { return this.peerRef(id)?.storeId === storeId }
}

export const freshHardState: HardState = { term: term(0), vote: 0 as PeerId, commit: logIndex(0) }
