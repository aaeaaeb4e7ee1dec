// A leader's tick and message handlers.
import { entry, noNode } from './message.js'
import { EntryType, MessageType, type Entry, type Message } from './types.js'
import type { Handler, HandlerTable, Raft, StepResult } from './raft.js'
import type { DropReason } from './trace.js'
import type { Progress } from './tracker/progress.js'
import { renewTerm } from './raft-election.js'
import { withCheckedConfChanges } from './raft-confchange.js'
import { serveRead, serveConfirmedReads, onReadIndex } from './raft-reads.js'
import {
  appendEntries,
  broadcastAppend,
  broadcastHeartbeat,
  maybeCommit,
  maybeSendAppend,
  sendAppend,
  sendWithheld,
} from './raft-replication.js'

/** The most election timeouts that a transfer waits for slow disks. */
const transferTimeoutsMax = 10

export function tickLeader(raft: Raft): void {
  if (raft.hasTimedOut(raft.config.electionTicks)) {
    raft.electionSince = raft.ticks.now
    if (raft.config.checkQuorum) checkQuorum(raft)
    // A transfer is abandoned after one election timeout. If TimeoutNow was sent, leases are safe again only in a new term.
    if (!isTransferSlow(raft)) raft.leadTransferee = noNode
    if (raft.role === 'leader' && raft.timeoutNowSent && raft.strictGuard) renewTerm(raft)
  }
  if (raft.role !== 'leader' || raft.ticks.now < raft.heartbeatTick) return
  raft.heartbeatSince = raft.clockTick
  broadcastHeartbeat(raft)
}

/**
 * Whether the target of a transfer gets more time to catch up, because a quorum has not synced the last entry either. New
 * proposals would wait for the same disks, and on slow ones a busy leader could otherwise never hand over.
 */
function isTransferSlow({ slowVotes, timeoutNowSent, log, ticks, transferSince, config }: Raft): boolean {
  if (slowVotes === undefined || timeoutNowSent || log.committed === log.lastIndex()) return false
  return ticks.now - transferSince < transferTimeoutsMax * config.electionTicks
}

function checkQuorum(raft: Raft): StepResult {
  if (!raft.tracker.quorumActive()) {
    raft.trace?.({ kind: 'quorumLost', term: raft.term })
    raft.becomeFollower(raft.term, noNode)
  }
  for (const progress of raft.tracker.members) if (progress.id !== raft.id) progress.recentActive = false
  return 'ok'
}

function dropReason(raft: Raft): DropReason | undefined {
  // The leader was removed from the group, so its own log no longer counts toward a quorum.
  if (raft.tracker.get(raft.id) === undefined) return 'removed'
  return raft.leadTransferee === noNode ? undefined : 'transferring'
}

function onPropose(raft: Raft, request: Message): StepResult {
  const reason = dropReason(raft)
  if (reason !== undefined) return dropped(raft, reason)
  const { entries, refused } = withCheckedConfChanges(raft, request.entries)
  const result = replicate(raft, entries)
  return refused && result === 'ok' ? 'refused' : result
}

/** Handles a leader's own proposal of one normal entry, which needs no message and no check for configuration changes. */
// Hot path: measure changes with bench put --regions 100.
export function proposeData(raft: Raft, data: Uint8Array): 'ok' | 'dropped' {
  const reason = dropReason(raft)
  return reason === undefined
    ? replicate(raft, [entry({ term: 0, index: 0 }, EntryType.Normal, data)])
    : dropped(raft, reason)
}

function replicate(raft: Raft, entries: readonly Entry[]): 'ok' | 'dropped' {
  if (!appendEntries(raft, entries)) return dropped(raft, 'uncommittedLimit')
  broadcastAppend(raft)
  return 'ok'
}

function dropped(raft: Raft, reason: DropReason): 'dropped' {
  raft.trace?.({ kind: 'proposalDropped', reason })
  return 'dropped'
}

/** Looks up the sender's Progress for a handler. Messages from non-members are ignored. */
function withProgress(handle: (raft: Raft, response: Message, from: Progress) => void): Handler {
  return (raft, response) => {
    const from = raft.tracker.get(response.from)
    if (from !== undefined) handle(raft, response, from)
    return 'ok'
  }
}

function recordGuard(raft: Raft, response: Message, from: Progress): void {
  if (raft.timing?.onResponse(from, response) === true) raft.reviewTiming()
}

function onAppendResponse(raft: Raft, response: Message, from: Progress): void {
  from.recentActive = true
  if (response.reject) {
    onAppendRejected(raft, response, from)
    return
  }
  recordGuard(raft, response, from)
  // A probed follower may acknowledge an index that is already matched. That still shows that it is reachable again.
  const confirmsProbe = from.state === 'probe' && from.match === response.index
  if (!from.maybeUpdate(response.index) && !confirmsProbe) return
  if (from.state === 'probe') {
    from.becomeReplicate()
  } else if (from.state === 'replicate') {
    from.inflights.freeUpTo(response.index)
  } else if (from.match + 1 >= raft.log.firstIndex()) {
    // The follower's log now connects to the leader's, whichever snapshot it installed, so replication can resume.
    from.becomeProbe()
    from.becomeReplicate()
  }
  const other = from.id !== raft.id
  if (response.index > raft.log.committed && maybeCommit(raft)) {
    releasePendingReads(raft)
    if (!raft.defersCommits) broadcastAppend(raft)
  } else if (other && !raft.defersCommits && from.canBumpCommit(raft.log.committed)) {
    sendAppend(raft, from)
  }
  if (!other) return
  // The acknowledgement may have freed several slots of the in-flight window.
  while (from.next <= raft.log.lastIndex() && maybeSendAppend(raft, from, false)) continue
  if (from.id === raft.leadTransferee && from.match === raft.log.lastIndex()) sendTimeoutNow(raft, from)
}

/**
 * Handles a follower that lacks the entry before an append. Its hint says that it has term `logTerm` at `rejectHint`. The
 * leader's entries with a greater term cannot match at or below that index, so the next probe skips them.
 *
 *   index           1 2 3 4 5 6 7 8 9
 *   leader terms    1 3 3 3 5 5 5 5 5      rejected at 9, hint (6, term 2): entries 6 … 2 have terms > 2,
 *   follower terms  1 1 1 1 2 2            so the next probe is at 1: one round trip per term, not per entry
 */
function onAppendRejected(raft: Raft, response: Message, from: Progress): void {
  const probe =
    response.logTerm > 0 ? raft.log.findConflictByTerm(response.rejectHint, response.logTerm) : response.rejectHint
  if (!from.maybeDecrease(response.index, probe)) return
  if (from.state === 'replicate') from.becomeProbe()
  sendAppend(raft, from)
}

function onHeartbeatResponse(raft: Raft, response: Message, from: Progress): void {
  from.recentActive = true
  recordGuard(raft, response, from)
  if (raft.config.resendsOncePerTick !== true || from.resumedTick !== raft.ticks.now) resumeStream(raft, from)
  if (response.context.length > 0) serveConfirmedReads(raft, response)
}

function resumeStream(raft: Raft, from: Progress): void {
  if (from.isStalled) return
  from.resumedTick = raft.ticks.now
  from.flowPaused = false
  // This append also detects lost appends, and returns a probed follower that has caught up to the replicate state.
  if (from.match < raft.log.lastIndex() || from.state === 'probe') sendAppend(raft, from)
  // Writes wait during a transfer. The target may have missed TimeoutNow, or ignored it until it had applied a configuration change.
  else if (from.id === raft.leadTransferee) sendTimeoutNow(raft, from)
}

function onSnapshotStatus(_raft: Raft, response: Message, from: Progress): void {
  if (from.state !== 'snapshot') return
  // The snapshot failed, so probing must not start from its index.
  if (response.reject) from.pendingSnapshot = 0
  from.becomeProbe()
  // After a success, wait for the follower's append response. After a failure, retry after the next heartbeat.
  from.flowPaused = true
}

function onUnreachable(raft: Raft, _response: Message, from: Progress): void {
  // The appends in flight are probably lost.
  if (from.state === 'replicate') from.becomeProbe()
  sendWithheld(raft)
}

/** Starts a leader transfer (Ongaro §3.10). The message's `from` is the transfer target. */
function onTransferLeader(raft: Raft, _message: Message, to: Progress): void {
  if (to.isLearner || to.id === raft.leadTransferee) return
  raft.leadTransferee = noNode
  if (to.id === raft.id) return
  raft.electionSince = raft.transferSince = raft.ticks.now
  raft.leadTransferee = to.id
  sendWithheld(raft)
  if (to.match === raft.log.lastIndex()) sendTimeoutNow(raft, to)
  else sendAppend(raft, to)
}

function sendTimeoutNow(raft: Raft, to: Progress): void {
  raft.timeoutNowSent = true
  raft.send({ type: MessageType.TimeoutNow, to: to.id }, raft.horizon.ms)
}

function releasePendingReads(raft: Raft): void {
  if (raft.pendingReads.length === 0) return
  const released = raft.pendingReads
  raft.pendingReads = []
  for (const request of released) serveRead(raft, request)
}

/** A leader ignores ForgetLeader and Hup. */
export const leaderHandlers: HandlerTable = {
  [MessageType.Beat]: raft => {
    broadcastHeartbeat(raft)
    return 'ok'
  },
  [MessageType.CheckQuorum]: checkQuorum,
  [MessageType.Propose]: onPropose,
  [MessageType.ReadIndex]: onReadIndex,
  [MessageType.AppendResponse]: withProgress(onAppendResponse),
  [MessageType.HeartbeatResponse]: withProgress(onHeartbeatResponse),
  [MessageType.SnapshotStatus]: withProgress(onSnapshotStatus),
  [MessageType.Unreachable]: withProgress(onUnreachable),
  [MessageType.TransferLeader]: withProgress(onTransferLeader),
}
