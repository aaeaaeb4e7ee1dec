// A follower's message handlers.
import { noNode } from './message.js'
import { followLeader, handleAppend, handleHeartbeat, handleSnapshot } from './raft-append.js'
import { hup } from './raft-election.js'
import type { HandlerTable, Raft, StepResult } from './raft.js'
import { MessageType, type Message } from './types.js'

/** Forwards a request to the leader. */
function forward(raft: Raft, message: Message): StepResult {
  if (raft.lead === noNode) return 'dropped'
  const { type, from, entries, context } = message
  raft.send({ type, to: raft.lead, from, entries, context })
  return 'ok'
}

function onPropose(raft: Raft, message: Message): StepResult {
  if (raft.lead !== noNode && raft.config.forwardProposals !== false) return forward(raft, message)
  raft.trace?.({ kind: 'proposalDropped', reason: raft.lead === noNode ? 'noLeader' : 'notForwarding' })
  return 'dropped'
}

function onForgetLeader(raft: Raft): StepResult {
  // With lease-based reads, forgetting the leader would let this node vote while the leader still serves reads under its lease.
  if (raft.config.readOnly === 'leaseBased') return 'dropped'
  raft.lead = noNode
  return 'ok'
}

function onReadIndexResponse(raft: Raft, response: Message): StepResult {
  raft.readStates.push({ index: response.index, context: response.context })
  return 'ok'
}

export const followerHandlers: HandlerTable = {
  [MessageType.Hup]: raft => {
    hup(raft, raft.config.preVote ? 'preElection' : 'election')
    return 'ok'
  },
  [MessageType.Propose]: onPropose,
  [MessageType.Append]: (raft, message) => {
    followLeader(raft, message)
    return handleAppend(raft, message)
  },
  [MessageType.Heartbeat]: (raft, message) => {
    followLeader(raft, message)
    return handleHeartbeat(raft, message)
  },
  [MessageType.Snapshot]: (raft, message) => {
    followLeader(raft, message)
    return handleSnapshot(raft, message)
  },
  [MessageType.TransferLeader]: forward,
  [MessageType.ForgetLeader]: onForgetLeader,
  // A leader transfer: skip the pre-vote. The other voters exempt this campaign from their vote guard.
  [MessageType.TimeoutNow]: (raft, message) => {
    raft.transferFloorMs = message.horizonMs ?? 0
    hup(raft, 'transfer')
    return 'ok'
  },
  [MessageType.ReadIndex]: forward,
  [MessageType.ReadIndexResponse]: onReadIndexResponse,
}
