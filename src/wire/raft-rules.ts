import type { ConfState, Entry, Message, MessageType, RaftSnapshot } from '../raft/types.js'
import { BodyDamage } from './body-reader.js'
import { isLeaseEnvelope, leaseContextBytesMax } from './lease-heartbeat.js'
import type { RaftEnvelope } from './messages.js'

/**
 * Validates Raft messages as they are decoded. Raft trusts its input and stops the process on an impossible message, so one
 * that no correct node could have sent is rejected as a damaged frame before it is stepped.
 */

/** The message types that may be sent over the network, with the numbers of raft/types.ts. */
const types = {
  Propose: 2,
  Append: 3,
  AppendResponse: 4,
  Vote: 5,
  VoteResponse: 6,
  Snapshot: 7,
  Heartbeat: 8,
  HeartbeatResponse: 9,
  TimeoutNow: 14,
  PreVote: 17,
  PreVoteResponse: 18,
} as const satisfies Partial<Record<keyof typeof MessageType, number>>
type WireType = (typeof types)[keyof typeof types]

export const isAppend = ({ type }: Message): boolean => type === types.Append

const between: readonly WireType[] = [
  types.Append,
  types.AppendResponse,
  types.Vote,
  types.VoteResponse,
  types.Heartbeat,
  types.HeartbeatResponse,
  types.TimeoutNow,
  types.PreVote,
  types.PreVoteResponse,
]
/**
 * The types that each kind of node accepts in a Raft frame. Stores receive snapshots only with their rows (SnapshotBegin), and
 * do not forward proposals. PD members send both in Raft frames.
 */
export const raftTypesOf: Readonly<Record<'store' | 'pd', ReadonlySet<number>>> = {
  store: new Set<number>(between),
  pd: new Set<number>([...between, types.Propose, types.Snapshot]),
}
const travelling: ReadonlySet<number> = new Set<number>(Object.values(types))

/** The largest accepted term or index. It leaves headroom below 2^53. */
const numberMax = 2 ** 52
/** The largest peer id. The two highest safe integers are reserved. */
const peerIdMax = Number.MAX_SAFE_INTEGER - 2
const contextBytesMax = 1_024
/** A generous bound for the engine key of the longest user key. */
const boundaryBytesMax = 16 << 10
const membersMax = 1_024

function must(isGood: boolean, path: string): void {
  if (!isGood) throw new BodyDamage(path)
}

/** Call it before the rest of the record is decoded. */
export function checkMessageType(type: number): void {
  must(travelling.has(type), 'envelope.type')
}

/** @throws BodyDamage */
export function checkEnvelope(envelope: RaftEnvelope): void {
  const { from, to, message, startKey, endKey, isTombstone } = envelope
  must(startKey.length <= boundaryBytesMax && endKey.length <= boundaryBytesMax, 'envelope.keys')
  must(from.peerId <= peerIdMax && to.peerId <= peerIdMax, 'envelope.peer')
  // A tombstone notice may echo the message that it responds to, so the addresses can differ.
  if (!isTombstone) must(message.from === from.peerId && message.to === to.peerId, 'envelope.from')
  checkMessage(message)
  must(
    message.context.length <= (isLeaseEnvelope(envelope) ? leaseContextBytesMax : contextBytesMax),
    'message.context',
  )
}

function checkMessage(message: Message): void {
  const { type, term, logTerm, index, commit, rejectHint, entries, snapshot } = message
  must(message.from > 0 && message.from <= peerIdMax && message.to > 0 && message.to <= peerIdMax, 'message.from')
  must(term <= numberMax && logTerm <= numberMax && message.vote <= peerIdMax, 'message.term')
  must(index <= numberMax && commit <= numberMax && rejectHint <= numberMax, 'message.index')
  must((message.horizonMs ?? 0) <= numberMax, 'message.horizon')
  must((snapshot !== undefined) === (type === types.Snapshot), 'message.snapshot')
  // Only a forwarded proposal has no term.
  must((term === 0) === (type === types.Propose), 'message.term')
  if (entries.length > 0) checkEntries(message, entries)
  if (snapshot !== undefined) checkSnapshot(snapshot, term)
}

function checkEntries({ type, term, logTerm, index }: Message, entries: readonly Entry[]): void {
  if (type === types.Propose) return
  must(type === types.Append, 'message.entries')
  let before: number = logTerm
  for (let i = 0; i < entries.length; i++) {
    const entry = entries[i]!
    if (entry.index !== index + 1 + i || entry.index > numberMax) throw new BodyDamage(`entries[${i}].index`)
    if (entry.term < before || entry.term > term || entry.term === 0) throw new BodyDamage(`entries[${i}].term`)
    before = entry.term
  }
}

function checkSnapshot({ meta }: RaftSnapshot, term: number): void {
  must(meta.index > 0 && meta.index <= numberMax && meta.term > 0 && meta.term <= term, 'snapshot.meta')
  checkConfState(meta.confState)
}

/** There must be voters, no learner may vote, and `learnersNext` must be outgoing voters (checkInvariants in etcd's confchange). */
function checkConfState({ voters, learners, votersOutgoing, learnersNext, autoLeave }: ConfState): void {
  const all = voters.length + learners.length + votersOutgoing.length + learnersNext.length
  must(voters.length > 0 && all <= membersMax, 'snapshot.voters')
  const voting = new Set([...voters, ...votersOutgoing])
  const outgoing = new Set(votersOutgoing)
  for (const id of [...voters, ...learners, ...votersOutgoing]) must(id > 0 && id <= peerIdMax, 'snapshot.voters')
  must(new Set(voters).size === voters.length && outgoing.size === votersOutgoing.length, 'snapshot.voters')
  must(new Set(learners).size === learners.length && learners.every(id => !voting.has(id)), 'snapshot.learners')
  must(
    learnersNext.every(id => outgoing.has(id) && !voters.includes(id)),
    'snapshot.learnersNext',
  )
  must(!autoLeave || votersOutgoing.length > 0, 'snapshot.autoLeave')
}
