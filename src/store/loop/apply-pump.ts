import type { ServerError, StorageError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { EntryType, type Entry, type Message } from '../../raft/types.js'
import type { Applied, ApplyWork, ReplicaState } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import { EntryKind } from '../replica/apply/entry.js'
import { isIngest } from '../replica/apply/ingest-entry.js'
import { isCommitMerge } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import { epochNotMatch } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import { backlogLimits } from '../context/compaction-backlog.js'

const knobs = {
  /** Bytes of entries applied in one turn, over all regions. The rest waits for the next turn. */
  turnBytes: knob('store.apply.turn-bytes', { usual: 2 << 20, least: 1 }),
}

type Shared = Pick<StoreShared, 'applier' | 'backlog' | 'config' | 'env' | 'observers' | 'pins' | 'safePoint' | 'table'>

const staleCommand: ServerError = { kind: 'StaleCommand' }
const versionsRestored: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'old versions were restored during the read',
  backoffMs: 20,
}

/** The outcome of a merge entry that took effect. */
export type AppliedMerge = Extract<Applied, { kind: 'frozen' | 'thawed' | 'grown' }>

export interface PumpEvents {
  /** The source state for a CommitMerge. `wait`: the local source replica is still catching up to its PrepareMerge. */
  sourceOf(peer: Peer, entry: Entry): ReplicaState | undefined | 'wait'
  onMerge(peer: Peer, applied: AppliedMerge): void
  /** A data entry was applied, on a replica of any role. */
  onWritten(peer: Peer, data: Uint8Array): void
  /** A split was applied. The regions are in key order, and the current engine batch has their metadata. */
  onSplit(peer: Peer, applied: Extract<Applied, { kind: 'split' }>): void
  onConfChange(peer: Peer, applied: Extract<Applied, { kind: 'conf' }>): void
  /** Whether ingests allow an entry that is not a client write to be applied now. If not, a turn is scheduled once they do. */
  admits(peer: Peer, entry: Entry): boolean
  onIngest(peer: Peer): void
  /** The entry of a consistency check is being applied. */
  onCheckPoint(region: Region, entry: Entry): void
  /** Persists the commit index, because the effects of the next entry must not be durable before its commit is. */
  saveCommit(peer: Peer): void
  /** An entry needs rows that cannot be read, so this replica stops applying. The handler marks it as stuck. */
  onUnreadable(peer: Peer, error: StorageError): void
  /** The entries of one StorageApply are visible, and its responses can be delivered. */
  onVisible(peer: Peer, responses: readonly Message[]): void
}

/**
 * Feeds committed entries from Raft to the applier, in order for each region. It limits the work per turn over all regions, and the bytes
 * that wait for the engine. A conditional entry waits until the earlier entries of its region are visible, and blocks only that region.
 */
export class ApplyPump {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #events: PumpEvents
  #peers = new Set<Peer>()
  #waitingBytes = 0
  #hasBacklog = false

  constructor(shared: Shared, events: PumpEvents) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#events = events
  }

  /** Committed bytes that are not visible yet. */
  get pendingBytes(): number {
    return this.#waitingBytes + this.#shared.applier.handedBytes
  }
  /** Whether Raft should stop handing out committed entries for now. */
  get isFull(): boolean {
    return this.pendingBytes >= this.#shared.config.applyPendingBytesMax
  }
  /** Whether the last turn ran out of budget with entries left to apply. */
  get hasBacklog(): boolean {
    return this.#hasBacklog
  }

  take(peer: Peer, { entries, responses }: Pick<Message, 'entries' | 'responses'>): void {
    const last = entries[entries.length - 1]
    if (last !== undefined) peer.onCommitted(last.index, last.term)
    if (last !== undefined) peer.pending.reach(Stage.apply, last.index, this.#shared.env.clock)
    if (peer.isStuck) {
      peer.applying.push({ entries: [], responses, bytes: 0, at: 0 })
      return
    }
    let bytes = 0
    for (let at = 0; at < entries.length; at++) {
      const entry = entries[at]!
      bytes += entry.data.length
      peer.onHandedOut(entry)
    }
    this.#waitingBytes += bytes
    peer.applying.push({ entries, responses, bytes, at: 0 })
    this.#peers.add(peer)
  }

  /** Discards a peer's unapplied entries, as when a Raft snapshot replaces them. @returns their responses, which Raft still needs */
  drop(peer: Peer): readonly Message[] {
    const responses = peer.applying.flatMap(work => work.responses)
    for (const work of peer.applying.splice(0)) this.#waitingBytes -= work.bytes
    this.#peers.delete(peer)
    return responses
  }

  // Hot path: measure changes with bench put.
  run(): void {
    this.#hasBacklog = false
    const { applier, backlog, env } = this.#shared
    const turn = {
      bytes: 0,
      bytesMax: Math.min(this.#limits.turnBytes, backlog.slowsApplying ? backlogLimits.apply.turnBytes : Infinity),
      deadlineMs: this.#peers.size === 0 ? 0 : env.clock.monotonicMs() + storeLimits.applyTurnMs,
    }
    for (const peer of backlog.delaysApplying ? [] : this.#peers) {
      const isSpent = turn.bytes >= turn.bytesMax
      const isDone = this.#apply(peer, turn)
      if (isDone) this.#peers.delete(peer)
      else if (this.#hasBacklog) {
        // A slowed store has few turns, so a peer that got nothing of this one keeps its place.
        if (isSpent && backlog.slowsApplying) break
        // Move this peer to the back, so that the others go first in the next turn.
        this.#peers.delete(peer)
        this.#peers.add(peer)
        break
      }
    }
    // A set that has reached V8's old generation allocates there whenever it grows or shrinks.
    if (turn.bytes > 0 && this.#peers.size === 0) this.#peers = new Set()
    backlog.onApplied(turn.bytes)
    if (!applier.isDirty) return applier.flush()
    env.failpoint('store.before-apply')
    applier.flush()
    env.failpoint('store.after-apply')
  }

  /** @returns whether the peer has nothing left to apply */
  #apply(peer: Peer, turn: Budget): boolean {
    for (let work = peer.applying[0]; work !== undefined; work = peer.applying[0]) {
      if (peer.isRemoved || peer.state === undefined) {
        this.drop(peer)
        return true
      }
      if (!this.#applyWork(peer, work, turn)) return false
      peer.applying.shift()
      this.#waitingBytes -= work.bytes
      const { responses } = work
      this.#shared.applier.whenVisible(() => {
        this.#events.onVisible(peer, responses)
      })
    }
    return true
  }

  #applyWork(peer: Peer, work: ApplyWork, turn: Budget): boolean {
    const { applier, env } = this.#shared
    const { entries } = work
    for (; work.at < entries.length; work.at++) {
      const { state } = peer
      if (peer.isRemoved || state === undefined) return true
      if (turn.bytes >= turn.bytesMax) return this.#stop()
      if (applier.handedBytes >= this.#shared.config.applyPendingBytesMax) return false
      const entry = entries[work.at]!
      const isMerge = isCommitMerge(entry)
      if (isAdmin(entry) && !this.#admits(peer, entry, isMerge)) return false
      const source = isMerge ? this.#events.sourceOf(peer, entry) : undefined
      if (source === 'wait') return false
      const applied = applier.apply(state, entry, source)
      if (applied === undefined) return false
      if (applied.kind === 'unreadable') return this.#giveUp(peer, applied.error)
      turn.bytes += entry.data.length
      this.#applied(peer, entry, applied)
      if (applied.kind === 'data' && applied.results !== undefined && env.clock.monotonicMs() > turn.deadlineMs) {
        work.at++
        return work.at === entries.length || this.#stop()
      }
    }
    return true
  }

  /** Whether an entry that is not a client write can be applied now. */
  #admits(peer: Peer, entry: Entry, isMerge: boolean): boolean {
    if ((entry.type !== EntryType.Normal || isMerge || isIngest(entry)) && !this.#isProven(peer, entry)) return false
    if (!this.#events.admits(peer, entry)) return false
    if (peer.logProgress.isCommitUnsaved) this.#events.saveCommit(peer)
    return true
  }

  /**
   * A membership change is applied only when its commit index is durable in the local log. Once others learn of the change, directly or
   * through PD, they destroy peers permanently. The same holds for a CommitMerge, which destroys the local source peer, and
   * for an ingest, whose rows are durable at once.
   */
  #isProven(peer: Peer, { index }: Entry): boolean {
    if (peer.logProgress.isProven(index)) return true
    if (!peer.logProgress.isProving) this.#events.saveCommit(peer)
    return false
  }

  /** Stops applying. The entries remain in the log, and Raft gets their responses when a snapshot has replaced the rows. */
  #giveUp(peer: Peer, error: StorageError): false {
    const responses = this.drop(peer)
    peer.applying.push({ entries: [], responses, bytes: 0, at: 0 })
    this.#events.onUnreadable(peer, error)
    return false
  }

  #stop(): false {
    this.#hasBacklog = true
    return false
  }

  #applied(peer: Peer, entry: Entry, applied: Applied): void {
    if (applied.kind === 'split') this.#events.onSplit(peer, applied)
    else if (applied.kind === 'conf') this.#events.onConfChange(peer, applied)
    else if (applied.kind === 'data') {
      this.#shared.observers.applied(peer.regionId, entry)
      this.#events.onWritten(peer, entry.data)
      if (applied.replayedTs !== undefined) this.#endReads(peer, applied.replayedTs)
    } else if (applied.kind === 'frozen' || applied.kind === 'thawed' || applied.kind === 'grown')
      this.#events.onMerge(peer, applied)
    else if (applied.kind === 'check') this.#events.onCheckPoint(applied.region, entry)
    else if (applied.kind === 'ingest') this.#events.onIngest(peer)
    if (peer.pending.isEmpty) return
    const refusal = applied.kind === 'stale' ? this.#refusal(peer) : staleCommand
    const respond = peer.pending.applied(entry.index, entry.term, applied, refusal)
    if (respond !== undefined) this.#shared.applier.whenVisible(respond)
  }

  /** A compaction may at once drop what an old version hides, even from the engine snapshots that lack that version. */
  #endReads(peer: Peer, fromTs: Ts): void {
    const { applier, pins, safePoint } = this.#shared
    const { startKey: start, endKey: end } = peer.state!.region
    applier.whenVisible(() => {
      if (fromTs <= safePoint.ts) pins.end({ start, end, fromTs }, versionsRestored)
    })
  }

  #refusal(peer: Peer): ServerError {
    const { region } = peer
    return region === undefined ? peer.notLeader() : epochNotMatch(this.#shared, region, region.epoch.version - 1)
  }
}

interface Budget {
  bytes: number
  readonly bytesMax: number
  readonly deadlineMs: number
}

function isAdmin(entry: Entry): boolean {
  return entry.type !== EntryType.Normal || (entry.data.length > 0 && entry.data[0] !== EntryKind.Data)
}
