import { restoreMembership, sameConfState } from './confchange/restore.js'
import { isLocalTarget } from './message.js'
import type { Raft } from './raft.js'
import { MessageType, type Entry, type Message, type RaftSnapshot } from './types.js'

/** The largest accepted term or index. It leaves headroom below Number.MAX_SAFE_INTEGER. */
const numberMax = 2 ** 52
/** The largest accepted term increase. An election adds one, and a single message must not exhaust the range of terms. */
const termJumpMax = 2 ** 32

const travelling: ReadonlySet<MessageType> = new Set<MessageType>([
  MessageType.Append,
  MessageType.AppendResponse,
  MessageType.Vote,
  MessageType.VoteResponse,
  MessageType.Snapshot,
  MessageType.Heartbeat,
  MessageType.HeartbeatResponse,
  MessageType.TimeoutNow,
  MessageType.PreVote,
  MessageType.PreVoteResponse,
])
/** Requests that a follower forwards to its leader, and their responses. */
const forwarded: ReadonlySet<MessageType> = new Set<MessageType>([
  MessageType.Propose,
  MessageType.ReadIndex,
  MessageType.ReadIndexResponse,
  MessageType.TransferLeader,
])

/**
 * Validates a message from another process against this node's state. Raft trusts its input and asserts on impossible values,
 * so a message that no correct node could have sent must not be stepped.
 * @returns the reason if the message is invalid
 */
export function implausibility(raft: Raft, message: Message): string | undefined {
  const { type, from, to } = message
  const isForwarded = forwarded.has(type) && raft.config.forwardProposals !== false
  if (!travelling.has(type) && !isForwarded) return 'of a type that stays inside of a node'
  if (to !== raft.id || from === raft.id || from <= 0 || isLocalTarget(from)) return 'not from another node to this one'
  if (!areNumbers(message)) return 'with numbers that no node counts to'
  const isTermless = type === MessageType.Propose || type === MessageType.ReadIndex
  if ((message.term === 0) !== isTermless) return 'with a term where there is none, or none where there is one'
  if (message.term > raft.term + termJumpMax) return 'of a term that is out of reach'
  return defectOf(raft, message)
}

/**
 * Whether an append or acknowledgement continues the current leader's replication, so that `implausibility` would accept it. The caller
 * must have checked its form: numbers in range, and consecutive entries that have the message's term, as the entry before them does.
 */
export function isPlausibleSteady({ id, term, role, lead, log }: Raft, message: Message): boolean {
  if (message.term !== term || message.to !== id || message.from === id || message.index > log.lastIndex()) return false
  if (message.type === MessageType.Append) return role === 'follower' && message.from === lead
  return message.type === MessageType.AppendResponse && role === 'leader'
}

function areNumbers({ from, term, logTerm, index, commit, vote, rejectHint, horizonMs }: Message): boolean {
  return (
    isCount(from) &&
    isCount(term) &&
    isCount(logTerm) &&
    isCount(index) &&
    isCount(commit) &&
    isCount(vote) &&
    isCount(rejectHint) &&
    (horizonMs === undefined || isCount(horizonMs))
  )
}

const isCount = (value: number): boolean => Number.isInteger(value) && value >= 0 && value <= numberMax

function defectOf(raft: Raft, message: Message): string | undefined {
  const isNow = message.term === raft.term
  switch (message.type) {
    case MessageType.Append:
      return validateLeader(raft, message) ?? validateEntries(message)
    case MessageType.Heartbeat:
      // A heartbeat from an older term is exempt: Raft ignores its contents and responds with the current term.
      if (message.term >= raft.term && message.commit > raft.log.lastIndex())
        return 'that commits what is not in our log: was it lost?'
      return validateLeader(raft, message)
    case MessageType.Snapshot:
      return validateLeader(raft, message) ?? validateSnapshot(message.snapshot, message.term)
    case MessageType.TimeoutNow:
      return raft.lead !== 0 && isNow && raft.lead !== message.from ? 'from somebody who does not lead' : undefined
    case MessageType.AppendResponse:
      if (!isNow || raft.role !== 'leader' || message.reject || message.index <= raft.log.lastIndex()) return undefined
      return 'that acknowledges what was never sent'
    default:
      return undefined
  }
}

/** Rejects a message from a second leader of the current term. */
function validateLeader(raft: Raft, { term, from }: Message): string | undefined {
  return term === raft.term && raft.lead !== 0 && raft.lead !== from ? 'from a second leader of one term' : undefined
}

function validateEntries({ term, logTerm, index, entries }: Message): string | undefined {
  let before: number = logTerm
  for (let i = 0; i < entries.length; i++) {
    const entry: Entry = entries[i]!
    if (entry.index !== index + 1 + i || entry.index > numberMax) return 'with a hole between its entries'
    if (!Number.isInteger(entry.term) || entry.term < Math.max(before, 1) || entry.term > term)
      return 'with terms out of order'
    if (entry.type < 0 || entry.type > 2) return 'with an entry of an unknown type'
    before = entry.term
  }
  return logTerm > term ? 'with a term behind its own' : undefined
}

function validateSnapshot(snapshot: RaftSnapshot | undefined, term: number): string | undefined {
  if (snapshot === undefined) return 'without the snapshot'
  const { index, term: snapshotTerm, confState } = snapshot.meta
  if (!isCount(index) || !isCount(snapshotTerm) || index === 0 || snapshotTerm === 0 || snapshotTerm > term)
    return 'of an impossible place'
  const restored = restoreMembership(confState, index, { maxInflightMessages: 1, maxInflightBytes: 0 })
  if (!restored.ok || confState.voters.length === 0) return 'with members that cannot be'
  const { incoming, outgoing, learners, learnersNext, autoLeave } = restored.value.config
  const state = {
    voters: incoming.ids,
    learners: learners.ids,
    votersOutgoing: outgoing.ids,
    learnersNext: learnersNext.ids,
    autoLeave,
  }
  return sameConfState(state, confState) ? undefined : 'with members that cannot be'
}
