import type { LogIndex, PeerId, Term } from '../common/ids.js'

/** A Raft node id is a peer id. 0 means none. */
export type NodeId = PeerId

export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const
export type EntryType = (typeof EntryType)[keyof typeof EntryType]

/** `data` is opaque to raft. For ConfChange and ConfChangeV2 it is encodeConfChange / encodeConfChangeV2. */
export interface Entry {
  readonly term: Term
  readonly index: LogIndex
  readonly type: EntryType
  readonly data: Uint8Array
}

/** Must be durable before any message that depends on it is sent (Raft paper, figure 2, "persistent state"). */
export interface HardState {
  readonly term: Term
  readonly vote: NodeId
  readonly commit: LogIndex
}

export interface ConfState {
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  readonly votersOutgoing: readonly NodeId[]
  readonly learnersNext: readonly NodeId[]
  readonly autoLeave: boolean
}

export interface RaftSnapshotMeta {
  readonly index: LogIndex
  readonly term: Term
  readonly confState: ConfState
}

/** `data` is opaque to Raft. A store uses it to identify a snapshot stream; it does not hold the rows. */
export interface RaftSnapshot {
  readonly meta: RaftSnapshotMeta
  readonly data: Uint8Array
}

/** The numbers are those of etcd's raftpb.MessageType, so that etcd's data-driven tests print the same output. */
export const MessageType = {
  Hup: 0,
  Beat: 1,
  Propose: 2,
  Append: 3,
  AppendResponse: 4,
  Vote: 5,
  VoteResponse: 6,
  Snapshot: 7,
  Heartbeat: 8,
  HeartbeatResponse: 9,
  Unreachable: 10,
  SnapshotStatus: 11,
  CheckQuorum: 12,
  TransferLeader: 13,
  TimeoutNow: 14,
  ReadIndex: 15,
  ReadIndexResponse: 16,
  PreVote: 17,
  PreVoteResponse: 18,
  StorageAppend: 19,
  StorageAppendResponse: 20,
  StorageApply: 21,
  StorageApplyResponse: 22,
  ForgetLeader: 23,
} as const
export type MessageType = (typeof MessageType)[keyof typeof MessageType]

/** One flat shape for all types: V8 sees one hidden class. Build with `message()` in raft/message.ts. */
export interface Message {
  readonly type: MessageType
  readonly to: NodeId
  readonly from: NodeId
  readonly term: Term
  /** Append: term of the entry before `entries`. Vote: last log term. AppendResponse with reject: hint's term. */
  readonly logTerm: Term
  readonly index: LogIndex
  readonly entries: readonly Entry[]
  readonly commit: LogIndex
  readonly vote: NodeId
  readonly reject: boolean
  readonly rejectHint: LogIndex
  /** ReadIndex and Heartbeat context; campaign kind for votes. */
  readonly context: Uint8Array
  readonly snapshot: RaftSnapshot | undefined
  /** StorageAppend and StorageApply only: the messages to deliver when the work completes. Never sent over the network. */
  readonly responses: readonly Message[]
  /** In a leader's messages and in granted votes: the highest horizon of a lease (horizon.ts), if PD has not passed it. */
  readonly horizonMs?: number
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/** Raft's read access to the durable log. It is synchronous, because entries are in memory or in the page cache. */
export interface RaftStorage {
  initialState(): { readonly hardState: HardState; readonly confState: ConfState }
  /** Index of the first entry that is available; entries before it are in the snapshot. */
  firstIndex(): LogIndex
  lastIndex(): LogIndex
  /** Term of [firstIndex-1, lastIndex]; 'compacted' below, 'unavailable' above. */
  term(index: LogIndex): Term | 'compacted' | 'unavailable'
  /** The entries in [low, high) that fit into bytesMax; at least one. */
  entries(low: LogIndex, high: LogIndex, bytesMax: number): readonly Entry[] | 'compacted' | 'unavailable'
  /** Whether `entries` would read this entry from a file. Default: never. */
  isUncached?(index: LogIndex): boolean
  /** A snapshot for the follower `to`, or 'temporarilyUnavailable' while one is being prepared. */
  snapshot(requestIndex: LogIndex, to: NodeId): RaftSnapshot | 'temporarilyUnavailable'
}

/** The durable record of a VoteGuard. */
export interface GuardRecord {
  /** The record as an earlier process left it; undefined if there is none. */
  readonly stored: Uint8Array | undefined
  write(bytes: Uint8Array, onDurable: () => void): void
}
