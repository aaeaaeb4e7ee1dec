// The leader's side of ReadIndex (Ongaro §6.4).
import { MessageType, type Message } from './types.js'
import type { Raft, StepResult } from './raft.js'
import { broadcastHeartbeat } from './raft-replication.js'
import { noNode } from './message.js'
import { asIndex } from './numbers.js'

/** Maximum ReadIndex requests waiting on one leader; more are dropped. Callers batch their reads, so they stay far below it. */
const readsWaitingMax = 1 << 16

/** Until a leader commits an entry of its own term, its commit index may be behind writes that were already acknowledged. */
function hasCommittedInTerm(raft: Raft): boolean {
  return raft.log.termOrZero(raft.log.committed) === raft.term
}

/** Handles a ReadIndex request from the leader itself (`from` is 0 or its own id) or from a follower. */
export function onReadIndex(raft: Raft, request: Message): StepResult {
  if (raft.pendingReads.length + raft.readOnly.waiting >= readsWaitingMax) {
    raft.trace?.({ kind: 'proposalDropped', reason: 'readLimit' })
    return 'dropped'
  }
  if (hasCommittedInTerm(raft)) serveRead(raft, request)
  else raft.pendingReads.push(request)
  return 'ok'
}

export function serveRead(raft: Raft, request: Message): void {
  if (raft.config.readOnly === 'leaseBased' || raft.tracker.isSingleton()) {
    respond(raft, request, raft.log.committed)
    return
  }
  raft.readOnly.add(request, raft.log.committed)
  raft.readOnly.acknowledgeOwn(raft.id)
  if (raft.countsReadRounds) raft.heartbeatSince = raft.clockTick
  broadcastHeartbeat(raft)
}

export function serveConfirmedReads(raft: Raft, response: Message): void {
  if (raft.config.readOnly !== 'safe') return
  raft.readOnly.acknowledge(response.from, response.context)
  for (const read of raft.readOnly.takeConfirmed(raft.tracker.config)) respond(raft, read.request, read.index)
}

function respond(raft: Raft, request: Message, index: number): void {
  if (request.from === noNode || request.from === raft.id) {
    raft.readStates.push({ index: asIndex(index), context: request.context })
  } else {
    raft.send({ type: MessageType.ReadIndexResponse, to: request.from, index, context: request.context })
  }
}
