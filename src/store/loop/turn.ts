import type { LogIndex } from '../../common/ids.js'
import { Stage } from '../../common/metrics/request-trace.js'
import type { LogBatch } from '../../engine/api.js'
import { localAppendThread, localApplyThread } from '../../raft/message.js'
import { MessageType, type Message } from '../../raft/types.js'
import type { Ready, SteadyReady } from '../../raft/raw-node.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { slowMsMin } from '../../wire/schedule-messages.js'
import { ApplyPump, type PumpEvents } from './apply-pump.js'
import { checkInvariants } from './invariants.js'
import { LazyFollowers } from './lazy-followers.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { coalesced } from '../context/guard.js'

type Shared = Pick<
  StoreShared,
  | 'applier'
  | 'backlog'
  | 'config'
  | 'counters'
  | 'deps'
  | 'disks'
  | 'env'
  | 'group'
  | 'grown'
  | 'guarded'
  | 'later'
  | 'log'
  | 'neighbours'
  | 'observers'
  | 'pins'
  | 'safePoint'
  | 'peers'
  | 'syncLatency'
  | 'table'
  | 'timetable'
  | 'warmedLogs'
>

/** The events that a turn reports to the rest of the store. All calls come from inside the turn. */
export interface TurnEvents extends Omit<PumpEvents, 'saveCommit' | 'onVisible'> {
  onRole(peer: Peer): void
  /** A leader has applied an entry of its own term, so its view of the region is now current. */
  onLeading(peer: Peer): void
  /** Raft accepted a snapshot. The handler installs it and then calls `Turn.finish`. */
  onInstall(peer: Peer, work: Message): void
  onSnapshotMessage(peer: Peer, message: Message): void
}

interface Responses {
  readonly peer: Peer
  readonly messages: readonly Message[]
}

interface Gathered {
  readonly batch: LogBatch
  sync: boolean
  /** The Raft responses to deliver when the log batch is durable. */
  readonly after: Responses[]
  /** The Raft responses to deliver at once, because the state that they depend on is already durable. */
  readonly now: Responses[]
}

/**
 * The store's main loop. Every event marks its peer dirty. At the end of the event-loop iteration, one *turn* handles the
 * Readys of all dirty peers together:
 *
 *   propose → Ready ─┬─ entries, votes of all peers ─► one log append, one sync ─► durable: acknowledge, next turn
 *                    ├─ messages ─► one frame per store, while the sync runs (Ongaro §10.2.1)
 *                    └─ committed entries of all peers ─► ApplyPump ─► engine batches ─► visible: responses, reads
 */
export class Turn {
  readonly #shared: Shared
  readonly #events: TurnEvents
  #dirty: Peer[] = []
  /** The responses that wait for each log sync in progress, oldest first. */
  readonly #syncing: Responses[][] = []
  #callbacks: (() => void)[] = []
  /** While set, the current turn will itself respond to whatever becomes visible, so no other needs to be scheduled. */
  #isGathering = false
  readonly schedule: () => void
  readonly pump: ApplyPump
  readonly lazyFollowers: LazyFollowers
  /** The peers whose committed entries are held back because the pump is full. */
  readonly #held = new Set<Peer>()
  /** The time of the first steady message since the last turn; 0 if there was none. */
  #arrivalMs = 0

  constructor(shared: Shared, events: TurnEvents) {
    this.#shared = shared
    this.#events = events
    this.schedule = coalesced(shared, this.#turn)
    this.pump = new ApplyPump(shared, {
      ...events,
      saveCommit: peer => this.saveCommit(peer),
      onVisible: (peer, responses) => this.#onVisible(peer, responses),
    })
    this.lazyFollowers = new LazyFollowers(shared, peer => {
      this.markDirty(peer)
    })
  }

  /** The applier has results to deliver, or can continue. */
  onApplierProgress(): void {
    if (!this.#isGathering) this.schedule()
  }

  markDirty(peer: Peer): void {
    if (!peer.isDirty) this.#dirty.push(peer)
    peer.isDirty = true
    this.schedule()
  }

  /**
   * The fast path for a steady message. One for an unknown peer is dropped: the leader's heartbeats create peers.
   * @returns false if the general path has to step it
   */
  // Hot path: measure changes with bench put --regions 100.
  onSteady(envelope: RaftEnvelope): boolean {
    const shared = this.#shared
    const { regionId, to, message } = envelope
    const peer = shared.peers.get(regionId)
    if (peer === undefined || peer.peerId !== message.to || !peer.runsRaft || to.storeId !== shared.deps.storeId)
      return true
    if (this.#arrivalMs === 0) {
      this.#arrivalMs = shared.env.clock.monotonicMs()
      this.schedule()
    }
    if (!peer.stepSteady(envelope, this.#arrivalMs)) return false
    if (message.type === MessageType.AppendResponse) this.lazyFollowers.onMessage(peer, message)
    else if (message.entries.length > 0) shared.group.followedAtMs = this.#arrivalMs
    if (!peer.isDirty && peer.hasWork) this.markDirty(peer)
    return true
  }

  get isSyncing(): boolean {
    return this.#syncing.length > 0
  }
  /** What runs at the end of the turn. Code outside a turn that adds a callback must also call `schedule`. */
  get callbacks(): (() => void)[] {
    return this.#callbacks
  }

  // Hot path: measure changes with bench put, bench get.
  readonly #turn = (): void => {
    const shared = this.#shared
    shared.counters.turns++
    this.#arrivalMs = 0
    const dirty = this.#dirty
    this.#dirty = []
    for (const peer of dirty) peer.isDirty = false
    this.#isGathering = true
    const work: Gathered = { batch: shared.log.batch(), sync: false, after: [], now: [] }
    for (const peer of dirty) if (peer.runsRaft) this.#gather(peer, work)
    this.#append(work)
    for (const responses of work.now) this.#deliver(responses)
    shared.deps.links.flush()
    this.pump.run()
    this.#isGathering = false
    this.#runCallbacks()
    if (this.#held.size > 0 && !this.pump.isFull) this.#release()
    for (const peer of dirty) {
      if (peer.hasWork) this.markDirty(peer)
      shared.timetable.plan(peer)
    }
    if (this.pump.hasBacklog) this.schedule()
    shared.backlog.onTurnEnd()
    shared.group.onTurnEnd()
    if (shared.config.checksInvariants === true) for (const peer of dirty) checkInvariants(shared, peer)
  }

  #release(): void {
    for (const peer of this.#held) {
      peer.node.holdApply(false)
      this.markDirty(peer)
    }
    this.#held.clear()
  }

  #runCallbacks(): void {
    for (const run of this.#shared.applier.takeVisible()) run()
    if (this.#callbacks.length === 0) return
    const callbacks = this.#callbacks
    this.#callbacks = []
    for (let at = 0; at < callbacks.length; at++) callbacks[at]!()
  }

  #gather(peer: Peer, work: Gathered): void {
    if (peer.queue.length > 0 && !peer.awaitsGroup) {
      this.lazyFollowers.beforeProposing(peer)
      peer.proposeQueued(this.#callbacks)
    }
    if (peer.driver.rounds.hasQueued) this.#startReads(peer)
    while (peer.held.length > 0 && !peer.isInstalling) {
      const { request, mustSync } = peer.held.shift()!
      this.#store(peer, request, mustSync, request.commit, work)
    }
    if (this.pump.isFull) {
      // The queue of a slowed store drains slowly, so a leader whose clients wait may exceed it by one batch.
      const isAwaited = this.#shared.backlog.slowsApplying && !peer.pending.isEmpty && peer.applying.length === 0
      peer.node.holdApply(!isAwaited)
      this.#held.add(peer)
    }
    const steady = peer.isInstalling ? undefined : peer.node.steadyReady()
    if (steady !== undefined) this.#carryOutSteady(peer, steady, work)
    else if (peer.node.hasReady()) this.#gatherReady(peer, work)
  }

  /** The fast path of #carryOut: processes a Ready of a peer whose term, vote and role have not changed. */
  // Hot path: measure changes with bench put --regions 100.
  #carryOutSteady(peer: Peer, { messages, entries, responses, isCommitNew, apply }: SteadyReady, work: Gathered): void {
    for (let at = 0; at < messages.length; at++) this.#send(peer, messages[at]!)
    if (isCommitNew) peer.logProgress.onCommitAdvanced()
    if (entries.length > 0) {
      work.batch.entries(peer.regionId, entries)
      this.#shared.grown.add(peer)
      if (peer.logProgress.takeSteadySave(peer.node.committed)) work.batch.hardState(peer.regionId, peer.hardState)
      peer.logProgress.beginSync()
      work.sync = true
      work.after.push({ peer, messages: responses })
    }
    if (apply !== undefined) this.pump.take(peer, apply)
  }

  #gatherReady(peer: Peer, work: Gathered): void {
    const ready = peer.node.ready()
    if (ready.softState !== undefined) this.#events.onRole(peer)
    if (ready.readStates.length > 0) peer.driver.confirm(ready.readStates)
    for (const message of ready.messages) this.#carryOut(peer, message, ready, work)
    if (ready.readStates.length > 0 && ready.committedEntries.length === 0) this.#serveReads(peer)
  }

  #startReads(peer: Peer): void {
    if (peer.isLeader) peer.driver.startReadRound()
    else this.refuseReads(peer)
  }

  /** Fails the waiting reads that this peer cannot serve. Their callers repeat the checks, and so learn the new leader. */
  refuseReads(peer: Peer, startedBeforeMs?: number): void {
    for (const read of [...peer.driver.rounds.drop(startedBeforeMs), ...peer.awaiting.drop(startedBeforeMs)]) {
      this.#callbacks.push(() => {
        read.resume(false)
      })
    }
    this.schedule()
  }

  #carryOut(peer: Peer, message: Message, ready: Ready, work: Gathered): void {
    if (message.to === localAppendThread) this.#store(peer, message, ready.mustSync, peer.node.committed, work)
    else if (message.to === localApplyThread) this.pump.take(peer, message)
    else this.#send(peer, message)
  }

  /**
   * A new commit index needs no write of its own: it is stored with the next write, or before anything that depends on it.
   * @param commit the commit index when raft asked for this write. After a held write, raft may have accepted entries or a snapshot
   *   that the log does not have yet, so its current commit index must not be stored.
   */
  #store(peer: Peer, request: Message, mustSync: boolean, commit: LogIndex, work: Gathered): void {
    if (peer.takeNewTerm(request.term)) this.#shared.observers.term(peer.regionId, request.term)
    if (peer.isInstalling) {
      peer.held.push({ request: { ...request, commit }, mustSync })
      return
    }
    if (request.snapshot !== undefined) {
      for (const response of this.pump.drop(peer)) peer.node.step(response)
      this.#events.onInstall(peer, request)
      return
    }
    if (request.term !== 0) peer.logProgress.onCommitAdvanced()
    if (request.entries.length > 0) {
      work.batch.entries(peer.regionId, request.entries)
      this.#shared.grown.add(peer)
    }
    if (mustSync) {
      if (peer.logProgress.isCommitUnsaved) work.batch.hardState(peer.regionId, { ...peer.hardState, commit })
      peer.logProgress.onCommitSaved()
      peer.logProgress.beginSync()
      work.sync = true
      work.after.push({ peer, messages: request.responses })
      return
    }
    if (request.responses.length === 0) return
    // Nothing new is written, but the responses may depend on an earlier write that is still syncing or is part of this turn's batch.
    const isWriting = work.after[work.after.length - 1]?.peer === peer
    const last = isWriting ? work.after : this.#syncing[this.#syncing.length - 1]
    if (peer.logProgress.isSyncing && last !== undefined) {
      peer.logProgress.beginSync()
      last.push({ peer, messages: request.responses })
    } else {
      work.now.push({ peer, messages: request.responses })
    }
  }

  #append(work: Gathered): void {
    const shared = this.#shared
    if (!work.sync) return
    shared.env.failpoint('store.before-append')
    shared.counters.appends++
    this.#sync(work.batch, work.after)
    shared.env.failpoint('store.after-append')
  }

  /**
   * Writes a new replica's initial log records.
   * @returns a function to call with the new peer. Its responses then wait for this write, because a crash may undo its split.
   */
  createRegion(batch: LogBatch): (peer: Peer) => void {
    const after: Responses[] = []
    this.#sync(batch, after)
    return peer => {
      peer.logProgress.beginSync()
      after.push({ peer, messages: [] })
    }
  }

  #sync(batch: LogBatch, after: Responses[]): void {
    const shared = this.#shared
    shared.syncLatency.begin()
    this.#syncing.push(after)
    shared.log.append(batch, true, () => {
      shared.guarded(() => {
        this.#durable(after)
      })
    })
  }

  #durable(after: Responses[]): void {
    const shared = this.#shared
    shared.env.failpoint('store.durable')
    shared.counters.syncs++
    const syncMs = shared.syncLatency.end()
    shared.deps.diskTimes?.onLogSynced(syncMs, syncMs >= slowMsMin.syncMs && shared.syncLatency.ms >= slowMsMin.syncMs)
    this.#syncing.splice(this.#syncing.indexOf(after), 1)
    for (const responses of after) {
      responses.peer.logProgress.endSync()
      this.#deliver(responses)
    }
    this.schedule()
  }

  #deliver({ peer, messages }: Responses): void {
    if (peer.isRemoved) return
    for (const message of messages) {
      // A leader acknowledges its own entries to itself, when its log has them.
      if (message.to === peer.peerId && message.type === MessageType.AppendResponse) {
        peer.pending.reach(Stage.replicate, message.index, this.#shared.env.clock)
      }
      if (message.to === peer.peerId) peer.node.step(message)
      else this.#send(peer, message)
    }
    if (peer.hasWork) this.markDirty(peer)
    else this.#shared.timetable.plan(peer)
  }

  /** Delivers the responses of completed storage work. */
  finish(peer: Peer, messages: readonly Message[]): void {
    this.#deliver({ peer, messages })
    this.markDirty(peer)
  }

  #send(peer: Peer, message: Message): void {
    if (message.type === MessageType.Snapshot) {
      this.#events.onSnapshotMessage(peer, message)
      return
    }
    const to = peer.peerRef(message.to)
    if (to === undefined) return
    this.#shared.counters.messagesOut++
    const isSteady = isSteadyMessage(peer, message)
    const allowed = peer.removals.withheld(peer, message)
    // The signals come last, because they reuse fields that mean something else to Raft.
    const sent = isSteady ? allowed : this.#shared.disks.marked(peer.withSignals(allowed))
    this.#shared.deps.links.send(to.storeId, peer.envelope(sent, to, isSteady))
  }

  // --- apply --------------------------------------------------------------------------------------------------------

  /** Called when applied entries are in the engine. Reports that to Raft, and serves the reads that waited for them. */
  #onVisible(peer: Peer, responses: readonly Message[]): void {
    if (peer.isRemoved) return
    for (const response of responses) peer.node.step(response)
    // Evict applied entries from the cache early, so that they never reach the old generation of V8's heap.
    if (!this.#shared.warmedLogs.has(peer.regionId)) this.#shared.log.uncache(peer.regionId, peer.node.unneededIndex)
    if (peer.establishLeader()) this.#events.onLeading(peer)
    this.#serveReads(peer)
    if (peer.hasWork) this.markDirty(peer)
  }

  /**
   * Persists the commit index. The effects of a committed split or membership change must not reach the log before the
   * HardState that proves the commit (docs/design/recovery.md), and the log becomes durable in order. The write is also synced:
   * a removed voter is soon destroyed, and the leader of a two-voter group that forgot the commit would need its vote.
   */
  saveCommit(peer: Peer): void {
    // The merge has stored its commit index and term. Raft's older values must not overwrite them.
    if (peer.isClaimed) return
    const batch = this.#shared.log.batch()
    const { hardState } = peer
    // The commit index may cover entries that this turn has not written yet. The stored one must never exceed the end of the log.
    const last = this.#shared.log.region(peer.regionId)?.lastIndex ?? hardState.commit
    const commit = hardState.commit < last ? hardState.commit : last
    batch.hardState(peer.regionId, { ...hardState, commit })
    peer.logProgress.beginProof(commit < hardState.commit)
    this.#shared.log.append(batch, true, () => {
      peer.logProgress.endProof(commit)
      this.schedule()
    })
  }

  #serveReads(peer: Peer): void {
    if (peer.state === undefined || (peer.driver.rounds.isEmpty && peer.awaiting.isEmpty)) return
    const { visibleIndex } = peer.state
    const ready = [...peer.driver.rounds.ready(visibleIndex), ...peer.awaiting.ready(visibleIndex)]
    for (const read of ready)
      this.#callbacks.push(() => {
        read.resume(true)
      })
    if (ready.length > 0) this.schedule()
  }
}

/** Whether an outgoing message qualifies for `RaftEnvelope.isSteady`. */
function isSteadyMessage({ node }: Peer, message: Message): boolean {
  const { type, to, term, logTerm, index, reject, rejectHint, horizonMs } = message
  // A steady frame has no space for the timing or the horizon that a message may carry (raft/group-timing.ts, raft/horizon.ts).
  if (rejectHint !== 0 || horizonMs !== undefined) return false
  if (type === MessageType.Append) return logTerm === term && node.matchOf(to) > 0
  return type === MessageType.AppendResponse && !reject && index > 0
}
