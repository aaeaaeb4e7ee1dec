// The entry points for ticks and messages: term handling, then dispatch by role and message type.
import { emptyBytes } from '../common/encoding/bytes.js'
import { entriesBytes, entry, message, noNode, payloadBytes } from './message.js'
import { candidateHandlers, campaignByTimeout, handleVoteRequest, isGuardedAgainst } from './raft-election.js'
import { followerHandlers } from './raft-follower.js'
import { leaderHandlers, tickLeader } from './raft-leader.js'
import type { HandlerTable, Raft, StepResult } from './raft.js'
import { EntryType, MessageType, type Message, type RaftSnapshot, type Role } from './types.js'

const handlers: Readonly<Record<Role, HandlerTable>> = {
  follower: followerHandlers,
  preCandidate: candidateHandlers,
  candidate: candidateHandlers,
  leader: leaderHandlers,
}

/** Runs the timers that have expired. Each fires once, however many ticks have passed since the last call. */
export function tick(raft: Raft): void {
  raft.countTick()
  if (raft.role === 'leader') {
    tickLeader(raft)
    return
  }
  if (raft.promisedTerm !== 0) return
  if (!raft.awaitsVotes && raft.hasTimedOut(raft.randomizedElectionTicks)) campaignByTimeout(raft)
}

/** The next tick at which tick() has work to do, unless a message arrives first; Infinity if there is none. */
export function dueTick(raft: Raft): number {
  const since = raft.electionSince + raft.extraTicks
  if (raft.role === 'leader') return Math.min(raft.heartbeatTick, since + raft.config.electionTicks)
  return raft.promotable() && raft.promisedTerm === 0 ? since + raft.randomizedElectionTicks : Infinity
}

/** Handles any message. One from an older term is not processed, and one from a newer term makes this node a follower. */
export function step(raft: Raft, received: Message): StepResult {
  if (received.term !== 0 && received.term < raft.term) return stepOldTerm(raft, received)
  const isVote = received.type === MessageType.Vote || received.type === MessageType.PreVote
  if (isVote && isGuardedAgainst(raft, received)) {
    const { from, term } = received
    raft.trace?.({ kind: 'voteGuarded', from, term, ticksLeft: raft.guardTicksLeft })
    return 'ok'
  }
  if (received.term > raft.term) acceptNewTerm(raft, received)
  switch (received.type) {
    case MessageType.Vote:
    case MessageType.PreVote:
      return handleVoteRequest(raft, received)
    case MessageType.StorageAppendResponse:
      if (received.vote !== noNode) raft.onVoteDurable()
      if (received.index !== 0) raft.log.unstable.stableTo(received.index, received.logTerm)
      if (received.snapshot !== undefined) appliedSnapshot(raft, received.snapshot)
      return 'ok'
    case MessageType.StorageApplyResponse:
      applied(raft, received)
      return 'ok'
    default: {
      const handler = handlers[raft.role][received.type]
      return handler === undefined ? 'ok' : handler(raft, received)
    }
  }
}

function acceptNewTerm(raft: Raft, received: Message): void {
  const { type } = received
  // A pre-vote changes no term. A granted pre-vote carries the requested term, which this node has not entered yet.
  if (type === MessageType.PreVote || (type === MessageType.PreVoteResponse && !received.reject)) return
  const fromLeader = type === MessageType.Append || type === MessageType.Heartbeat || type === MessageType.Snapshot
  raft.becomeFollower(received.term, fromLeader ? received.from : noNode)
}

function stepOldTerm(raft: Raft, received: Message): StepResult {
  const { type } = received
  if (type === MessageType.Append || type === MessageType.Heartbeat) {
    // With checkQuorum or preVote, a vote request may not depose a stale leader. Respond with the newer term so that it steps
    // down. Otherwise a node that returns from a partition with a higher term could never rejoin.
    const { checkQuorum, preVote } = raft.config
    if (checkQuorum || preVote) raft.send({ type: MessageType.AppendResponse, to: received.from })
  } else if (type === MessageType.PreVote) {
    // Reject with the current term. Ignoring the request could deadlock a group in which only some nodes use pre-vote.
    raft.send({ type: MessageType.PreVoteResponse, to: received.from, term: raft.term, reject: true })
  } else if (type === MessageType.StorageAppendResponse) {
    // A write that is still in progress may replace these entries, so they are not stable. A snapshot is committed state, which
    // is valid in any term.
    if (received.snapshot !== undefined) appliedSnapshot(raft, received.snapshot)
  } else {
    raft.trace?.({ kind: 'ignored', type, from: received.from, term: received.term })
  }
  return 'ok'
}

function applied(raft: Raft, done: Message): void {
  const { entries } = done
  if (entries.length === 0) return
  appliedTo(raft, entries[entries.length - 1]!.index, entriesBytes(entries))
  raft.uncommittedBytes = Math.max(0, raft.uncommittedBytes - payloadBytes(entries))
}

export function appliedSnapshot(raft: Raft, snapshot: RaftSnapshot): void {
  raft.log.unstable.stableSnapshotTo(snapshot.meta.index)
  appliedTo(raft, snapshot.meta.index, 0)
}

/** Records that entries up to `index` are applied. The leader of an auto-leave joint configuration then proposes to leave it. */
export function appliedTo(raft: Raft, index: number, bytes: number): void {
  raft.log.appliedTo(Math.max(index, raft.log.applied), bytes)
  const { config } = raft.tracker
  if (!config.autoLeave || raft.role !== 'leader' || raft.log.applied < raft.pendingConfIndex) return
  // This proposal is dropped during a leader transfer. The next applied entry then retries it.
  const leave = entry({ term: 0, index: 0 }, EntryType.ConfChangeV2, emptyBytes)
  step(raft, message({ type: MessageType.Propose, entries: [leave] }))
}
