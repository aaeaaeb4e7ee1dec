import { assert } from '../common/assert.js'
import { restoreMembership, sameConfState } from './confchange/restore.js'
import { draft } from './message.js'
import { switchTo } from './raft-confchange.js'
import type { Raft, StepResult } from './raft.js'
import { MessageType, type ConfState, type Message, type NodeId, type RaftSnapshot } from './types.js'

// Handlers for appends, heartbeats and snapshots from the current leader. Used by followers, and by candidates that step down.

/** Records a message from the current leader, which restarts the election timer and the vote guard. */
export function followLeader(raft: Raft, message: Message): void {
  raft.electionSince = raft.ticks.now
  raft.lead = message.from
  if (message.term > raft.promisedTerm) raft.promisedTerm = 0
  raft.horizon.raise(message.horizonMs)
  raft.timing?.onLeader(message)
  raft.slowVotes?.reset()
  raft.restartGuard()
}

export function handleAppend(raft: Raft, message: Message): StepResult {
  const { log } = raft
  if (message.index < log.committed) {
    // A late or duplicate append: the logs are known to match up to the commit index.
    raft.acknowledge(message.from, log.committed)
    return 'ok'
  }
  const last = log.maybeAppend(message.index, message.logTerm, message.entries, message.commit)
  if (last !== undefined) {
    raft.acknowledge(message.from, last)
    return 'ok'
  }
  // Hint where the logs may still match: the last index whose term is not above the one that the leader expected.
  const hint = log.findConflictByTerm(Math.min(message.index, log.lastIndex()), message.logTerm)
  raft.trace?.({ kind: 'rejected', from: message.from, index: message.index, hint })
  raft.send({
    type: MessageType.AppendResponse,
    to: message.from,
    index: message.index,
    reject: true,
    rejectHint: hint,
    logTerm: log.termOrZero(hint),
  })
  return 'ok'
}

export function handleHeartbeat(raft: Raft, message: Message): StepResult {
  raft.log.commitTo(message.commit)
  const response = draft(MessageType.HeartbeatResponse, raft.id, message.from, raft.term)
  response.context = message.context
  if (raft.timing?.report(response) !== false) raft.post(response)
  return 'ok'
}

/** Always sends an append response: with the snapshot's index if it was restored, otherwise with the commit index. */
export function handleSnapshot(raft: Raft, message: Message): StepResult {
  const { snapshot } = message
  const restored = snapshot !== undefined && restore(raft, snapshot)
  raft.trace?.({
    kind: restored ? 'snapshotRestored' : 'snapshotIgnored',
    peer: message.from,
    index: snapshot?.meta.index ?? 0,
  })
  const index = restored ? raft.log.lastIndex() : raft.log.committed
  raft.acknowledge(message.from, index)
  return 'ok'
}

/** @returns false if the snapshot is ignored, because this node already has its state or is not in its configuration */
function restore(raft: Raft, snapshot: RaftSnapshot): boolean {
  const { index, term, confState } = snapshot.meta
  if (index <= raft.log.committed) return false
  assert(raft.role === 'follower', 'only a follower takes a snapshot')
  if (!isMember(confState, raft.id)) return false
  if (raft.log.matchTerm(index, term)) {
    // The log already has the snapshot's last entry, which is now known to be committed.
    raft.log.commitTo(index)
    return false
  }
  raft.log.restore(snapshot)
  const restored = restoreMembership(confState, raft.log.lastIndex(), raft.tracker.limits)
  assert(restored.ok, 'the configuration of a snapshot is not a valid one')
  const state = switchTo(raft, restored.value)
  assert(sameConfState(state, confState), 'the configuration of a snapshot was not restored as it is')
  return true
}

function isMember(state: ConfState, id: NodeId): boolean {
  return state.voters.includes(id) || state.learners.includes(id) || state.votersOutgoing.includes(id)
}
