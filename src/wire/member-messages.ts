/** Messages about PD's own Raft group. schemas/pd_members.fbs describes each field. */
import type { StoreId } from '../common/ids.js'
import type { ReportedCondition } from '../meta/conditions.js'

export interface Member {
  readonly name: string
  readonly memberId: number
  readonly clientUrls: readonly string[]
  readonly peerUrls: readonly string[]
  readonly isLeader: boolean
  /** The member's role: voter, learner, awaited or leaving. */
  readonly role?: string | undefined
  /** The available member with the highest priority leads. Absent: 0. */
  readonly leaderPriority?: number | undefined
}

/** A PD follower's position in the leader's stream of regions. */
export interface SyncPosition {
  readonly term: number
  readonly sequence: number
  readonly copyFrom: Uint8Array | undefined
}

interface Done {
  readonly kind?: undefined
}

export interface MemberRequests {
  JoinMember: {
    readonly name: string
    readonly token: number
    readonly clientUrls: readonly string[]
    readonly peerUrls: readonly string[]
    readonly isJoining: boolean
  }
  ReplaceMember: { readonly name: string; readonly peerUrls: readonly string[] }
  ForwardHttp: Readonly<Record<'method' | 'path' | 'search' | 'body' | 'trust' | 'cursor', string>> & {
    readonly sender?: string | undefined
  }
  AddMember: { readonly name: string }
  RemoveMember: { readonly memberId: number }
  TransferPdLeader: { readonly memberId: number }
  SetLeaderPriority: { readonly memberId: number; readonly priority: number }
  GreetMember: { readonly peerUrls: readonly string[]; readonly searchingStoreIds: readonly StoreId[] }
  SyncHeat: { readonly untilMs: number }
}

export interface MemberResponses {
  /** `verdict` is a JoinVerdict. A member that receives an unknown verdict waits. */
  JoinMember: {
    readonly verdict: string
    readonly reason: string
    readonly name: string
    readonly token: number
    readonly memberId: number
    readonly members: readonly Member[]
    readonly founders: readonly number[]
  }
  ReplaceMember: { readonly memberId: number }
  AddMember: { readonly memberId: number }
  ForwardHttp: {
    readonly code: number
    readonly contentType: string
    readonly body: Uint8Array
    readonly cursor: string
  }
  RemoveMember: Done
  TransferPdLeader: Done
  SetLeaderPriority: Done
  GreetMember: {
    readonly memberId: number
    readonly members: readonly Member[]
    readonly isRemoved: boolean
    readonly majorityRttMs?: number | undefined
    readonly isUnfit?: boolean | undefined
    /** How the responder is degraded, for an operator. */
    readonly degradation?: string | undefined
    /** How long the responder's log syncs take, and how late its event loop runs. */
    readonly syncMs?: number | undefined
    readonly loopDelayMs?: number | undefined
    /** The responder's round-trip time to a majority in the last seconds. */
    readonly recentRttMs?: number | undefined
    readonly machineNames?: readonly string[] | undefined
    readonly conditions?: readonly ReportedCondition[] | undefined
  }
  SyncHeat: { readonly column: Uint8Array | undefined }
}
