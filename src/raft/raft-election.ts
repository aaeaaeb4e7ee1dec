// Elections: campaigns, votes, the vote guard that protects leader leases, and a candidate's message handlers.
import { campaignTransferContext, entry, isTransferCampaign, noNode } from './message.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { assert } from '../common/assert.js'
import { EntryType, MessageType, type Message } from './types.js'
import type { HandlerTable, Raft, StepResult } from './raft.js'
import type { CampaignKind, CampaignRefusal } from './trace.js'
import { followLeader, handleAppend, handleHeartbeat, handleSnapshot } from './raft-append.js'
import { appendEntries, broadcastAppend } from './raft-replication.js'

/**
 * Whether this node must refuse votes to protect a leader's lease.
 * - etcd's rule: checkQuorum is on, and the leader sent a message within electionTicks.
 * - Strict rule: for leaseTicks after a message from any leader, or after startup. Neither a campaign nor forgetting the leader ends it.
 */
export function guardsVotes(raft: Raft): boolean {
  if (!raft.strictGuard) {
    return raft.config.checkQuorum && raft.lead !== noNode && raft.electionElapsed < raft.config.electionTicks
  }
  // A leader refuses until its quorum check fails, however far the extensions of its timer postpone that.
  return raft.role === 'leader' ? raft.config.checkQuorum : raft.guardTicksLeft > 0
}

/**
 * Whether the vote guard makes this node ignore a (pre-)vote request. That includes requests of the current term: another message of the
 * new term may have overtaken the request, and the old leader's lease still relies on this node. Two requests are exempt: one from a
 * transfer target, because the leader has given up its lease, and a repeat from the candidate that already has this node's vote.
 */
export function isGuardedAgainst(raft: Raft, request: Message): boolean {
  if (isTransferCampaign(request)) return false
  if (request.term > raft.term) return guardsVotes(raft)
  return raft.guardTicksLeft > 0 && !(request.type === MessageType.Vote && raft.vote === request.from)
}

/** Called when the election timeout expires. */
export function campaignByTimeout(raft: Raft): void {
  if (!raft.promotable()) return
  raft.electionSince = raft.ticks.now
  hup(raft, raft.config.preVote ? 'preElection' : 'election')
}

/** Starts an election, unless this node may not campaign now. */
export function hup(raft: Raft, kind: CampaignKind): void {
  const refusal = campaignRefusal(raft, kind)
  if (refusal !== undefined) {
    raft.trace?.({ kind: 'campaignRefused', reason: refusal })
    return
  }
  campaign(raft, kind)
}

function campaignRefusal(raft: Raft, kind: CampaignKind): CampaignRefusal | undefined {
  if (raft.role === 'leader') return 'alreadyLeader'
  if (!raft.promotable()) return 'notPromotable'
  if (hasUnappliedConfChange(raft)) return 'unappliedConfChange'
  // A node's vote for itself would break a lease like any other vote. A sole voter has granted no lease.
  if (raft.guardTicksLeft > 0 && kind !== 'transfer' && !raft.tracker.isSingleton()) return 'guarded'
  return undefined
}

/**
 * Re-elects the leader in a new term after a failed transfer. The TimeoutNow may arrive hours late, and the campaign that it starts
 * bypasses every vote guard. A new term invalidates it. The leader's own campaign may bypass the guards, which protect only its lease.
 */
export function renewTerm(raft: Raft): void {
  assert(raft.role === 'leader', 'only a leader has a term to renew')
  if (!raft.promotable() || hasUnappliedConfChange(raft)) return
  raft.becomeFollower(raft.term, noNode)
  campaign(raft, 'transfer')
}

/** A node that has not applied a committed configuration change must not campaign: it could win with an obsolete majority. */
function hasUnappliedConfChange(raft: Raft): boolean {
  const pageBytes = Math.max(1 << 20, raft.config.maxSizePerMessage)
  for (let low = raft.log.applied + 1; low <= raft.log.committed;) {
    const page = raft.log.slice(low, raft.log.committed + 1, pageBytes)
    assert(
      page !== 'compacted' && page.length > 0,
      () =>
        `entry ${low} is gone, unapplied: applied ${raft.log.applied}, committed ${raft.log.committed}, first ${raft.log.firstIndex()}`,
    )
    for (const one of page) if (one.type !== EntryType.Normal) return true
    low += page.length
  }
  return false
}

function campaign(raft: Raft, kind: CampaignKind): void {
  const pre = kind === 'preElection'
  if (pre) raft.becomePreCandidate()
  else raft.becomeCandidate()
  if (kind === 'election') raft.transferFloorMs = undefined
  raft.trace?.({ kind: 'campaign', campaign: kind, term: raft.term })
  // A pre-vote carries the term that a real campaign would use.
  const term = pre ? raft.term + 1 : raft.term
  const context = kind === 'transfer' ? campaignTransferContext : emptyBytes
  const index = raft.log.lastIndex()
  const logTerm = raft.log.lastTerm()
  for (const id of raft.tracker.voterIds()) {
    if (id === raft.id) {
      // The node's own vote counts only once it is durable, so it is sent as a response to itself.
      raft.send({ type: pre ? MessageType.PreVoteResponse : MessageType.VoteResponse, to: id, term })
    } else {
      raft.send({ type: pre ? MessageType.PreVote : MessageType.Vote, to: id, term, index, logTerm, context })
    }
  }
}

/**
 * Handles a (pre-)vote request in any role. Learners vote too: this node may be a voter in a configuration that it has not seen
 * yet, and without its vote the group could be stuck forever.
 */
export function handleVoteRequest(raft: Raft, request: Message): StepResult {
  const pre = request.type === MessageType.PreVote
  if (pre && request.term > raft.term && raft.awaitsVotes) return 'ok'
  const type = pre ? MessageType.PreVoteResponse : MessageType.VoteResponse
  const free =
    raft.vote === request.from || (raft.vote === noNode && raft.lead === noNode) || (pre && request.term > raft.term)
  const granted = free && raft.log.isUpToDate(request.index, request.logTerm)
  raft.trace?.({ kind: 'vote', pre, to: request.from, term: request.term, granted })
  if (!granted) {
    raft.send({ type, to: request.from, term: raft.term, reject: true, ...commitHint(raft, request) })
    return 'ok'
  }
  // The target of a transfer has its leader's floor, and need not wait for a lease that was given up.
  const horizonMs = pre || isTransferCampaign(request) ? 0 : raft.horizon.ms
  // A grant carries the requested term, because a pre-candidate would ignore a response with this node's older term.
  raft.send({ type, to: request.from, term: request.term }, horizonMs)
  if (!pre) {
    raft.electionSince = raft.ticks.now
    raft.castVote(request.from)
  }
  return 'ok'
}

/**
 * The commit index to include in a vote rejection (as raft-rs does). A demoted leader may be the only node that knows that its
 * demotion is committed. The others then still need its vote, which it refuses because its log is longer, and it cannot lead
 * itself. Only applied entries are reported, because a restart cannot forget that they are committed.
 */
function commitHint(raft: Raft, request: Message): { readonly commit: number; readonly logTerm: number } | undefined {
  if (raft.promotable()) return undefined
  const commit = Math.min(raft.log.applied, request.index)
  return { commit, logTerm: raft.log.termOrZero(commit) }
}

function onVoteResponse(raft: Raft, response: Message): StepResult {
  if (response.type === MessageType.VoteResponse && !response.reject) raft.resumeCandidacy()
  // A candidate may still receive responses to its pre-vote, and a pre-candidate responses to an earlier vote.
  const mine = raft.role === 'preCandidate' ? MessageType.PreVoteResponse : MessageType.VoteResponse
  if (response.type !== mine) return 'ok'
  if (response.reject && raft.log.maybeCommit(response.commit, response.logTerm) && hasUnappliedConfChange(raft)) {
    // The rejection revealed a committed configuration change, so this election would count an obsolete set of voters.
    raft.becomeFollower(raft.term, noNode)
    return 'ok'
  }
  raft.horizon.raise(response.horizonMs)
  raft.tracker.recordVote(response.from, !response.reject)
  const result = raft.tracker.voteResult()
  if (result === 'lost') {
    // Keep the current term: a pre-vote response may carry the next one.
    raft.becomeFollower(raft.term, noNode)
  } else if (result === 'won' && raft.role === 'preCandidate') {
    campaign(raft, 'election')
  } else if (result === 'won' && raft.tracker.votes.has(raft.id)) {
    // The node's vote for itself proves that the term is durable. Otherwise it could crash and win the same term again, with other entries.
    startLeading(raft)
    broadcastAppend(raft)
  }
  return 'ok'
}

export function startLeading(raft: Raft): void {
  raft.becomeLeader()
  // A sole voter has no floor: the leader that removed the other voters had waited for its own. That spares it the wait after a restart.
  if (raft.transferFloorMs !== undefined || raft.tracker.isSingleton()) raft.horizon.clear()
  raft.horizon.raise(raft.transferFloorMs)
  raft.transferFloorMs = undefined
  // Entries of earlier terms commit only together with an entry of the leader's own term (Ongaro §3.6.2).
  const accepted = appendEntries(raft, [entry({ term: 0, index: 0 }, EntryType.Normal, emptyBytes)])
  assert(accepted, 'the empty entry of a new leader is never refused')
}

/** Steps down because another node has won this term. */
function concede(raft: Raft, request: Message): void {
  raft.becomeFollower(request.term, request.from)
  followLeader(raft, request)
}

/** Handlers of candidates and pre-candidates, which ignore TimeoutNow, TransferLeader and ForgetLeader, and drop ReadIndex. */
export const candidateHandlers: HandlerTable = {
  [MessageType.Hup]: raft => {
    hup(raft, raft.config.preVote ? 'preElection' : 'election')
    return 'ok'
  },
  [MessageType.Propose]: raft => {
    raft.trace?.({ kind: 'proposalDropped', reason: 'noLeader' })
    return 'dropped'
  },
  [MessageType.ReadIndex]: () => 'dropped',
  [MessageType.Append]: (raft, request) => {
    concede(raft, request)
    return handleAppend(raft, request)
  },
  [MessageType.Heartbeat]: (raft, request) => {
    concede(raft, request)
    return handleHeartbeat(raft, request)
  },
  [MessageType.Snapshot]: (raft, request) => {
    concede(raft, request)
    return handleSnapshot(raft, request)
  },
  [MessageType.VoteResponse]: onVoteResponse,
  [MessageType.PreVoteResponse]: onVoteResponse,
}
