// The sending side of log replication: appends, snapshots and heartbeats.
import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { withHorizon } from './horizon.js'
import { draft, entry, entryBytes, noEntries, payloadBytes } from './message.js'
import { asIndex, asTerm } from './numbers.js'
import { MessageType, type Entry, type NodeId } from './types.js'
import type { Raft } from './raft.js'
import type { Progress } from './tracker/progress.js'
import { isJoint } from './tracker/tracker.js'

/**
 * Sends the next append to one follower, unless its stream is paused. Falls back to a snapshot if the entries are compacted.
 * @param sendIfEmpty also send an append without entries, which carries the commit index and probes the follower's log
 * @returns whether a message was sent
 */
export function maybeSendAppend(raft: Raft, to: Progress, sendIfEmpty: boolean): boolean {
  if (to.paused || to.isWithheld || (!sendIfEmpty && to.next === raft.log.lastIndex() + 1)) return false
  const previous = to.next - 1
  const previousTerm = raft.log.term(previous)
  if (typeof previousTerm !== 'number') return maybeSendSnapshot(raft, to)
  // With a full window, send an empty append: it detects that all appends in flight were lost.
  const entries = to.state === 'replicate' && to.inflights.full ? noEntries : nextEntries(raft, to)
  to.awaitsPace = entries === 'paced'
  if (entries === 'paced') return false
  if (entries === 'compacted') return maybeSendSnapshot(raft, to)
  if (entries.length === 0 && !sendIfEmpty) return false
  const append = draft(MessageType.Append, raft.id, to.id, raft.term)
  append.index = asIndex(previous)
  append.logTerm = asTerm(previousTerm)
  append.entries = entries
  append.commit = asIndex(raft.log.committed)
  if (to.match === 0 || to.awaitsTiming) raft.timing?.announce(append, to)
  raft.post(withHorizon(append, raft.horizon.ms))
  to.sentEntries(entries.length, payloadBytes(entries))
  to.sentCommit = raft.log.committed
  if (to.next > raft.log.committed) to.isCatchingUp = false
  return true
}

function nextEntries({ log, config }: Raft, to: Progress): readonly Entry[] | 'compacted' | 'paced' {
  const { catchUp, maxSizePerMessage } = config
  if (to.state === 'probe') to.isCatchingUp = to.next <= log.committed
  if (catchUp === undefined || to.next > log.committed || !(to.isCatchingUp || isUncached(log, to.next)))
    return log.entriesFrom(to.next, maxSizePerMessage)
  return catchUp(to.id, to.state === 'probe', (bytesMax, entriesMax, loaded = noEntries) => {
    let bytesLeft = Math.min(bytesMax, maxSizePerMessage)
    // If the last entry is still in the log, so are those before it.
    const last = loaded.at(-1)
    if (last === undefined || loaded[0]!.index !== to.next || log.term(last.index) !== last.term)
      return log.slice(to.next, Math.min(to.next + entriesMax, log.lastIndex() + 1), bytesLeft)
    return loaded.filter((one, at) => (bytesLeft -= entryBytes(one)) >= 0 || at === 0)
  })
}

const isUncached = ({ unstable, storage }: Raft['log'], index: number): boolean =>
  index < unstable.offset && storage.isUncached?.(asIndex(index)) === true

export function sendAppend(raft: Raft, to: Progress): void {
  maybeSendAppend(raft, to, true)
}

/** Sends a snapshot only to a recently active follower, because one for a dead node is wasted work. */
export function maybeSendSnapshot(raft: Raft, to: Progress): boolean {
  if (!to.recentActive) return false
  const snapshot = raft.log.snapshot(to.id)
  if (snapshot === 'temporarilyUnavailable') return false
  assert(snapshot.meta.index > 0, 'storage gave an empty snapshot')
  raft.trace?.({ kind: 'snapshotSent', peer: to.id, index: snapshot.meta.index })
  to.becomeSnapshot(snapshot.meta.index)
  raft.send({ type: MessageType.Snapshot, to: to.id, snapshot }, raft.horizon.ms)
  return true
}

export function broadcastAppend(raft: Raft): void {
  for (const progress of raft.tracker.members) if (progress.id !== raft.id) sendAppend(raft, progress)
}

/** Sends the commit index to the followers for which it was deferred. */
export function sendCommit(raft: Raft): void {
  if (raft.role !== 'leader') return
  for (const to of raft.tracker.members)
    if (to.id !== raft.id && to.canBumpCommit(raft.log.committed)) sendAppend(raft, to)
}

/** Pauses appends to `ids`, but only if all other voters are replicating and no membership change or leader transfer is pending. */
export function withhold(raft: Raft, ids: readonly NodeId[]): void {
  const { members, config } = raft.tracker
  if (
    raft.role !== 'leader' ||
    raft.leadTransferee !== 0 ||
    raft.pendingConfIndex > raft.log.applied ||
    isJoint(config)
  )
    return
  for (const { id, isReplicating, isLearner, paused } of members)
    if (!isLearner && !ids.includes(id) && (!isReplicating || paused)) return
  for (const progress of members) if (progress.isReplicating && ids.includes(progress.id)) progress.isWithheld = true
}

export function sendWithheld(raft: Raft): void {
  for (const progress of raft.tracker.members) {
    if (!progress.isWithheld) continue
    progress.isWithheld = false
    while (maybeSendAppend(raft, progress, false)) continue
  }
}

/** Heartbeats carry a context only while reads are waiting for confirmation. */
export function broadcastHeartbeat(raft: Raft): void {
  const context = raft.readOnly.waiting === 0 ? emptyBytes : raft.readOnly.heartbeatContext()
  const horizonMs = Math.max(raft.horizon.ms, context.length === 0 ? 0 : raft.offeredHorizonMs)
  for (const progress of raft.tracker.members) {
    if (progress.id === raft.id) continue
    // Never send a commit index above the follower's match index: its log may differ there.
    const commit = Math.min(progress.match, raft.log.committed)
    const heartbeat = draft(MessageType.Heartbeat, raft.id, progress.id, raft.term)
    heartbeat.commit = asIndex(commit)
    heartbeat.context = context
    raft.timing?.announce(heartbeat, progress)
    raft.post(withHorizon(heartbeat, horizonMs))
    progress.sentCommit = commit
  }
}

/**
 * Appends to the leader's own log, assigning term and index. The leader's acknowledgement to itself, which counts it toward the
 * quorum, is delivered only when the entries are durable.
 * @returns false, without appending, if the limit on uncommitted bytes would be exceeded
 */
export function appendEntries(raft: Raft, proposed: readonly Entry[]): boolean {
  const bytes = payloadBytes(proposed)
  // A proposal of any size is accepted if nothing is uncommitted. Empty entries are always accepted.
  const held = raft.uncommittedBytes
  if (bytes > 0 && held > 0 && held + bytes > raft.maxUncommittedBytes) return false
  raft.uncommittedBytes = held + bytes
  const first = raft.log.lastIndex() + 1
  const entries = proposed.map(({ type, data }, at) => entry({ term: raft.term, index: first + at }, type, data))
  raft.acknowledge(raft.id, raft.log.append(entries))
  return true
}

/** @returns whether the commit index advanced, in which case the followers should be notified */
export function maybeCommit(raft: Raft): boolean {
  return raft.log.maybeCommit(raft.tracker.committed(), raft.term)
}
