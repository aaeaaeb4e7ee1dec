import type { Env } from '../../common/env.js'
import type { LogIndex, PeerId, Term } from '../../common/ids.js'
import type { RaftLog } from '../../engine/api.js'
import type { Locality } from '../../raft/driver.js'
import type { Message, Role } from '../../raft/types.js'
import type { RaftLinks } from '../../transport/api.js'
import type { PdConfig } from '../config.js'

/** The replicated state machine. It is called only from within the group's turn. */
export interface Machine {
  /** @returns whether the command shows that its term's leader has begun its work. One that a follower has forwarded does not. */
  apply(data: Uint8Array, term: Term): boolean
  encode(): Uint8Array
  restore(data: Uint8Array): void
}

export interface RaftGroupDependencies {
  readonly env: Env
  readonly memberId: number
  /** The founding members. Later members are recorded in the log. */
  readonly founderIds: readonly number[]
  readonly raftLog: RaftLog
  readonly links: RaftLinks
  readonly config: PdConfig
  readonly machine: Machine
  readonly locality: Locality
  /** Orders members by how suitable they are as the leader, best first. */
  readonly compare: (left: number, right: number) => number
  /** The leader, the term or the leader's readiness has changed. The state machine has applied everything up to that point. */
  readonly onChange: () => void
  readonly onTick: () => void
  /** A quorum has confirmed a round, or this member does not lead. Waiting requests may continue. */
  readonly onConfirmed: () => void
  /** Called when a write of Raft is durable, before it is acknowledged. It has any of a new term, a vote, a snapshot and entries. */
  readonly onSynced: (work: Message) => void
  readonly onFatal: (error: Error) => void
}

export interface RaftGroupStatus {
  readonly role: Role
  readonly term: Term
  readonly leader: PeerId
  readonly committed: LogIndex
  readonly applied: LogIndex
  readonly first: LogIndex
  readonly last: LogIndex
  readonly voters: readonly number[]
  readonly isJoint: boolean
}
