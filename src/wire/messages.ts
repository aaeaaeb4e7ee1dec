/**
 * What travels between client, stores and PD, in our own types. Codecs to FlatBuffers live beside this file; nobody
 * outside wire/ sees a generated type. Byte fields of a decoded message are views into the received frame and are
 * owned by the receiver (the frame was copied once when it arrived).
 */
import type { ServerError } from '../common/errors.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { LedSummary } from '../common/led-regions.js'
import type { PackedKeys } from '../common/packed-keys.js'
import type { Epoch, PeerRef, Region } from '../common/region.js'
import type { Result } from '../common/result.js'
import type { Message } from '../raft/types.js'
import type { PackedRows } from '../common/rows.js'
import type { Traffic } from '../common/traffic.js'
import type { Explainable, RequestContext, RequestExtras } from './context.js'
import type { Member, MemberRequests, MemberResponses, SyncPosition } from './member-messages.js'
import type { GcBarrier, GcStatus, PdPosition } from './pd-state-messages.js'
import type { ScheduleRequests, ScheduleResponses, StoreLoad } from './schedule-messages.js'
import type { LockQueue, TxnRequests, TxnResponses } from './txn-messages.js'
import type { UpkeepRequests, UpkeepResponses } from './upkeep-messages.js'
import type { StoreVitals } from './vitals-messages.js'

export type { GcBarrier, GcStatus, LockQueue, Member, PdPosition, RequestContext, RequestExtras }

export interface Empty { readonly kind?: undefined }

/** Keys on the wire are API v2 keys (`r` + keyspace + user key); region boundaries are engine keys. */
export interface RawCasRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  /** undefined: expected to be absent (put-if-absent). */
  readonly expected: Uint8Array | undefined
  /** undefined: delete when it matches (compare-and-delete). */
  readonly value: Uint8Array | undefined
  readonly ttlSeconds: number
}

export interface RawScanRequest {
  readonly context: RequestContext
  /** [start, end); empty end = to the end of the region. Reverse walks downwards from end (exclusive). */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly rowsMax: number
  readonly keysOnly: boolean
  readonly reverse: boolean
}

export interface RawPair {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Seconds to live; 0: for ever. */
  readonly ttlSeconds: number
}

export interface StoreMeta {
  readonly storeId: StoreId
  /** Where clients and peers reach it. */
  readonly address: string
  readonly statusAddress: string
  readonly labels: Readonly<Record<string, string>>
  readonly version: string
  /** `other`: one of a later version. */
  readonly state: 'up' | 'offline' | 'tombstone' | 'other'
  readonly startedAtWallMs: number
}

/** The oldest lock of a transaction that is neither committed nor rolled back. */
export interface HoldingLock {
  readonly key: Uint8Array
  readonly primary: Uint8Array
  readonly startTs: Ts
}

export interface StoreStats {
  readonly storeId: StoreId
  readonly capacityBytes: number
  readonly availableBytes: number
  readonly usedBytes: number
  readonly regionCount: number
  readonly leaderCount: number
  readonly isBusy: boolean
  /** Raft snapshots under way, into this store and out of it. */
  readonly snapshotsReceiving: number
  readonly snapshotsSending: number
  /** Less than its reserve is free. */
  readonly isDiskFull: boolean
  readonly reserveBytes: number
  /** Its wall clock when it sent this; 0: not told. */
  readonly wallMs: number
  /** How often its leaders report, at least; 0: not told. */
  readonly regionHeartbeatMs: number
  /** What it cuts regions into; 0: not told. */
  readonly regionSplitBytes: number
  readonly regionSplitKeys: number
  /** Nothing is committed any more at this timestamp or below in what it leads; 0: not told. */
  readonly resolvedTs: Ts
  /** Why not later. */
  readonly heldBy: HoldingLock | undefined
  readonly load?: StoreLoad | undefined
  readonly traffic?: Traffic | undefined
}

export interface RegionBeat {
  readonly region: Region
  readonly leader: PeerRef
  readonly term: number
  /** Voters and learners the leader has not heard for a while. */
  /** Of a replica with damaged rows: damagedDownSeconds. */
  readonly downPeers: readonly { readonly peer: PeerRef; readonly downSeconds: number }[]
  /** Replicas that are not caught up (learners, snapshot under way). */
  readonly pendingPeers: readonly PeerRef[]
  readonly approximateBytes: number
  readonly approximateKeys: number
  /** Grows while the pending replicas get on: entries they have and snapshot bytes on their way to them. */
  readonly pendingProgress: number
  /** PD's last wish for it was of a kind that the store does not know. */
  readonly unknownOperator: boolean
  /** Of its leader, in the last second. */
  readonly requestsPerSecond: number
}

/** All regions that a store leads, in two numbers: see common/led-regions.ts. */
export interface LedRegions extends LedSummary { readonly storeId: StoreId }

/** PD's wish for one region; the leader's store carries it out if the epoch still matches. */
export type Operator =
  | {
    readonly kind: 'addLearner' | 'promoteLearner' | 'removePeer' | 'transferLeader'
    readonly regionId: RegionId
    readonly epoch: Epoch
    readonly peer: PeerRef
    /** By hand, with `--force`: also where it costs the quorum. */
    readonly isForced?: boolean
  }
  | {
    /** Learners become voters and voters learners, all at once: `role` is what each is to be. */
    readonly kind: 'changePeers'
    readonly regionId: RegionId
    readonly epoch: Epoch
    readonly peers: readonly PeerRef[]
    readonly isForced?: boolean
  }
  | { readonly kind: 'splitRegion'; readonly regionId: RegionId; readonly epoch: Epoch; readonly keys: readonly Uint8Array[] }
  /** It becomes part of `target`, its neighbour, which has a replica on each of the same stores. */
  | { readonly kind: 'mergeRegion'; readonly regionId: RegionId; readonly epoch: Epoch; readonly target: RegionId }

/** `other`: a wish of a later version, which nobody here can carry out. */
export type ReceivedOperator = Operator | { readonly kind: 'other'; readonly regionId: RegionId }

export interface RegionRoute {
  readonly region: Region
  /** undefined: nobody is believed to lead it now. */
  readonly leader: PeerRef | undefined
  /** What PD heard last, whether it is still believed or not. Not everybody tells. */
  readonly heard?: { readonly storeId: StoreId; readonly msAgo: number }
}

export interface StoreHealth {
  readonly storeId: StoreId
  /** up, unheard, disconnected or down */
  readonly liveness: string
  readonly silentMs: number
  readonly isLowSpace: boolean
  /** Its wall clock against PD's. */
  readonly clockAheadMs: number
  /** As last heard; zeroes: never. */
  readonly stats: StoreStats
}

/** One sentence about one thing; `kind` is a word for machines, `subject` an id or 0. */
export interface HealthProblem {
  readonly kind: string
  readonly subject: number
  readonly text: string
}

/** What PD's leader knows to be wrong now. */
export interface ClusterHealth {
  readonly regions: number
  readonly withoutLeader: number
  readonly withMissingReplicas: number
  readonly withPendingReplicas: number
  readonly withDownReplicas: number
  readonly withExtraReplicas: number
  readonly learners: number
  /** Stretches of keys that PD knows no region of. */
  readonly holes: number
  /** How old the figures of regions are. */
  readonly countedMsAgo: number
  readonly stores: readonly StoreHealth[]
  /** The first hundred of `problemCount`. */
  readonly problems: readonly HealthProblem[]
  readonly problemCount: number
}

/** What is not as the placement rules want it. */
export interface PlacementReport {
  readonly regions: number
  /** Stretches of keys that PD knows no region of: nothing is known of them. */
  readonly holes: number
  readonly countedMsAgo: number
  /** The first thousand of `violationCount`; `subject`: the region. */
  readonly violations: readonly HealthProblem[]
  readonly violationCount: number
}

export interface SplitIds {
  readonly regionId: RegionId
  /** One per peer of the split region, in the order of its peers. */
  readonly peerIds: readonly PeerId[]
}

/** Diagnostic row of one peer on a store. */
export interface PeerInfo {
  readonly region: Region
  readonly peerId: PeerId
  readonly role: string
  readonly leaderId: PeerId
  readonly term: number
  readonly committed: number
  readonly applied: number
  readonly firstIndex: number
  readonly lastIndex: number
  readonly leaseValid: boolean
}

/** What a store knows of its cluster. Regions come in pages; all else is of the whole store. */
export interface StoreSurvey {
  readonly clusterId: bigint
  readonly store: StoreMeta
  /** The life that PD knows it by; 0: none. */
  readonly incarnation: number
  /** The highest generation of PD that it has obeyed. */
  readonly generation: number
  /** Members of PD that answer it now. */
  readonly pdAnswers: readonly string[]
  /** All stores but tombstones, as PD told last; empty: not since this store started. */
  readonly knownStores: readonly StoreMeta[]
  /** The highest id of any kind that it has seen. */
  readonly idMax: number
  /** No timestamp that it knows of is above this, by milliseconds. */
  readonly timestampMs: number
  /** The GC safe point that it enforces. */
  readonly safePoint: Ts
  readonly regions: readonly Region[]
  readonly more: boolean
  /** Those that are on in the cluster, as PD told last. */
  readonly features: bigint
}

/** Request of each RPC. A response frame has the same request id and answers Result<Responses[N], ServerError>. */
export interface Requests extends TxnRequests, MemberRequests, UpkeepRequests, ScheduleRequests {
  // store: raw keys
  RawGet: { readonly context: RequestContext; readonly key: Uint8Array }
  RawPut: { readonly context: RequestContext; readonly key: Uint8Array; readonly value: Uint8Array; readonly ttlSeconds: number }
  RawDelete: { readonly context: RequestContext; readonly key: Uint8Array }
  RawBatchGet: { readonly context: RequestContext; readonly keys: PackedKeys; readonly prefixWelcome: boolean }
  RawBatchPut: { readonly context: RequestContext; readonly pairs: readonly RawPair[] }
  RawBatchDelete: { readonly context: RequestContext; readonly keys: readonly Uint8Array[] }
  RawScan: RawScanRequest
  /** Deletes [start, end) of one region. Empty end = to the end of the region. */
  RawDeleteRange: { readonly context: RequestContext; readonly start: Uint8Array; readonly end: Uint8Array }
  RawCas: RawCasRequest
  RawGetTtl: { readonly context: RequestContext; readonly key: Uint8Array }
  // store: operations
  SplitRegion: { readonly context: RequestContext; readonly keys: readonly Uint8Array[] }
  TransferLeader: { readonly context: RequestContext; readonly toStoreId: StoreId }
  ListPeers: { readonly regionId: RegionId }
  /** slowWithinMs 0: the last hour. */
  StoreVitals: { readonly slowMax: number; readonly slowWithinMs: number }
  // store to store, own connection
  SnapshotBegin: { readonly regionId: RegionId; readonly envelope: RaftEnvelope; readonly snapshotId: string; readonly totalBytes: number }
  SnapshotChunk: { readonly snapshotId: string; readonly sequence: number; readonly rows: Uint8Array; readonly crc32c: number }
  SnapshotEnd: { readonly snapshotId: string; readonly chunks: number; readonly crc32c: number }
  WarmLog: { readonly regionId: RegionId; readonly fromIndex: number }
  // PD
  GetMembers: Empty
  IsBootstrapped: Empty
  Bootstrap: { readonly store: StoreMeta; readonly region: Region }
  AllocId: { readonly count: number }
  /** force: a burial that loses replicas is refused without it; with `up`, an operator takes an offline store back. */
  PutStore: {
    readonly store: StoreMeta; readonly force: boolean; readonly incarnation: number; readonly previous: readonly number[]
    readonly position?: PdPosition | undefined
  }
  GetStores: Empty
  /** tsoBoundMs, position: the latest that the store was sent. A PD that is behind them was restored from an old copy. */
  StoreHeartbeat: {
    readonly stats: StoreStats; readonly incarnation: number; readonly tsoBoundMs: number; readonly position?: PdPosition | undefined
  }
  /** led: of a store that has told of all regions it leads, with these beats; without: it has more to tell. */
  RegionHeartbeat: { readonly beats: readonly RegionBeat[]; readonly led?: LedRegions | undefined }
  PollOperators: Empty
  AskSplit: { readonly region: Region; readonly count: number }
  ReportSplit: { readonly regions: readonly Region[] }
  GetRegion: { readonly key: Uint8Array }
  GetPreviousRegion: { readonly key: Uint8Array }
  GetRegionById: { readonly regionId: RegionId }
  ScanRegions: { readonly start: Uint8Array; readonly end: Uint8Array; readonly limit: number }
  Tso: { readonly count: number }
  AddOperator: { readonly operator: ReceivedOperator }
  GetHealth: Empty
  SyncRegions: SyncPosition
  /** isPoll: the caller checks its own reads against the safe point, so stores enforce a new one later. */
  GetGcStatus: { readonly isPoll?: boolean }
  /** ttlMs 0: the owner's barrier goes. */
  SetGcBarrier: { readonly owner: string; readonly ts: Ts; readonly reason: string; readonly ttlMs: number }
  RaiseSafePoint: { readonly safePoint: Ts }
  GetPlacement: Empty
  /** PD's JSON (pd/core/rules/placement-json.ts). */
  SetPlacement: { readonly rules: string }
  CheckPlacement: Empty
  /** '' takes a label away. */
  SetStoreLabels: { readonly storeId: StoreId; readonly labels: Readonly<Record<string, string>> }
  // a new PD to stores; generation 0: it only looks
  SurveyStore: { readonly generation: number; readonly afterRegionId: RegionId | 0 }
  // anyone
  Ping: { readonly sentAtMs: number }
}

/** Beside the route: who said last that it leads, and how long ago. */
export interface RouteAnswer {
  readonly route: RegionRoute | undefined
  readonly heardStoreId: StoreId | 0
  readonly heardMsAgo: number
}

export interface Responses extends TxnResponses, MemberResponses, UpkeepResponses, ScheduleResponses {
  RawGet: Explainable & { readonly value: Uint8Array | undefined }
  RawPut: Explainable
  RawDelete: Empty
  /** Same order as keys; undefined = absent. */
  /** `more`: the values of the first keys, because all are too much for one answer (and the request welcomes that). */
  RawBatchGet: { readonly values: (Uint8Array | undefined)[]; readonly more: boolean }
  RawBatchPut: Empty
  RawBatchDelete: Empty
  /** Keys are API v2 keys. `more`: stopped at rowsMax or at a byte limit inside the region. */
  RawScan: { readonly rows: PackedRows; readonly more: boolean }
  RawDeleteRange: Empty
  RawCas: { readonly swapped: boolean; readonly previous: Uint8Array | undefined }
  /** ttlSeconds 0 = no expiry; undefined = absent. */
  RawGetTtl: { readonly ttlSeconds: number | undefined }
  SplitRegion: { readonly regions: readonly Region[] }
  TransferLeader: Empty
  ListPeers: { readonly peers: readonly PeerInfo[] }
  StoreVitals: StoreVitals
  SnapshotBegin: Empty
  SnapshotChunk: Empty
  SnapshotEnd: Empty
  WarmLog: Empty
  /** `generation`: higher each time that PD was made anew from what the stores knew. */
  GetMembers: { readonly clusterId: bigint; readonly members: readonly Member[]; readonly generation: number }
  IsBootstrapped: { readonly bootstrapped: boolean }
  /** `bootstrapped: false`: somebody was faster; fetch the stores and join. */
  Bootstrap: { readonly bootstrapped: boolean }
  /** The ids first .. first + count - 1 are the caller's. */
  AllocId: { readonly first: number }
  PutStore: Empty
  GetStores: { readonly stores: readonly StoreMeta[] }
  /** full: too little is free to store another write; low: that may come soon. */
  StoreHeartbeat: {
    readonly stores: readonly StoreMeta[]
    readonly fullStoreIds: readonly StoreId[]
    readonly lowStoreIds: readonly StoreId[]
    /** Those that are on in the cluster (wire/features.ts). */
    readonly features: bigint
    /** Timestamps that were issued so far are below this, by milliseconds. */
    readonly tsoBoundMs: number
    readonly safePoint: Ts
    /** Regions are being moved: the store shall poll for operators after so long. 0: no need. */
    readonly pollMs: number
    readonly position?: PdPosition | undefined
  }
  PollOperators: { readonly operators: readonly ReceivedOperator[]; readonly pollMs: number }
  /** knowsAll: regions that have not changed may be silent. A PD that knows no digests never says so. */
  RegionHeartbeat: { readonly operators: readonly ReceivedOperator[]; readonly knowsAll: boolean }
  AskSplit: { readonly ids: readonly SplitIds[] }
  ReportSplit: Empty
  GetRegion: RouteAnswer
  GetPreviousRegion: RouteAnswer
  GetRegionById: RouteAnswer
  /** heard…: as in RouteAnswer, one for each route. */
  ScanRegions: {
    readonly routes: readonly RegionRoute[]
    readonly heardStoreIds: readonly StoreId[]
    readonly heardMsAgo: readonly number[]
  }
  /** The timestamps are (physical, logical - count + 1 .. logical). */
  Tso: { readonly physicalMs: number; readonly logical: number; readonly count: number }
  AddOperator: Empty
  GetHealth: ClusterHealth
  SyncRegions: SyncPosition & { readonly behind: number; readonly beats: readonly RegionBeat[] }
  GetGcStatus: GcStatus
  SetGcBarrier: GcStatus
  RaiseSafePoint: GcStatus
  GetPlacement: { readonly rules: string }
  SetPlacement: Empty
  CheckPlacement: PlacementReport
  SetStoreLabels: Empty
  SurveyStore: StoreSurvey
  Ping: { readonly sentAtMs: number; readonly wallMs?: number | undefined }
}

export type RpcName = keyof Requests & keyof Responses
export type RpcResult<N extends RpcName> = Result<Responses[N], ServerError>

/** One raft message with what the receiver must know to route it, or a note that the receiver's peer is long gone. */
export interface RaftEnvelope {
  readonly regionId: RegionId
  readonly epoch: Epoch
  readonly from: PeerRef
  readonly to: PeerRef
  readonly message: Message
  /** The sender's region range: lets a store create an uninitialised peer without overlapping another. */
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  /** The receiver's peer was removed (its id is not in the configuration of `epoch`): it may destroy itself. */
  readonly isTombstone: boolean
}

/** First frame in both directions of every connection. */
export interface Hello {
  /** The lowest version that the sender speaks. */
  readonly protocolVersion: number
  /** The highest; undefined: the lowest is the only one. */
  readonly protocolVersionMax?: number | undefined
  /** 0n: not known yet (a client or a store before its first PD contact). Both known and different: connection refused. */
  readonly clusterId: bigint
  readonly role: 'client' | 'store' | 'pd'
  /** Store id of a store, member id of a PD member, 0 of a client. */
  readonly nodeId: number
  /** Bits of wire/features.ts; undefined: none. */
  readonly features?: bigint | undefined
  /** Challenge of a store or member of PD, and of a server that answers one. */
  readonly nonce?: Uint8Array | undefined
  /** The server's answer to a challenge. */
  readonly proof?: Uint8Array | undefined
  /** Of a store or member of PD: this life of it, higher than all before; undefined: it does not bear its id yet. */
  readonly incarnation?: number | undefined
  /** The server's answer to an older life of a node: the newest that it has heard of. */
  readonly newerIncarnation?: number | undefined
  /** Higher each time that PD was made anew. Of PD: its own; of a store: the highest that it has obeyed; undefined: 0. */
  readonly pdGeneration?: number | undefined
}

/** kind numbers of frames; a response is the request's kind with the top bit (0x80) set. */
export const FrameKind = {
  Hello: 1, Raft: 2, ProtocolError: 3, Cancel: 4, Proof: 5,
  RawGet: 16, RawPut: 17, RawDelete: 18, RawBatchGet: 19, RawBatchPut: 20, RawBatchDelete: 21, RawScan: 22,
  RawDeleteRange: 23, RawCas: 24, RawGetTtl: 25,
  SplitRegion: 32, TransferLeader: 33, ListPeers: 34, SnapshotBegin: 40, SnapshotChunk: 41, SnapshotEnd: 42, WarmLog: 43, SurveyStore: 48,
  CheckRegion: 35, GetDigest: 36, SurveyReplicas: 37, Salvage: 38, StoreVitals: 49,
  PollOperators: 57, GetScheduling: 58, ChangeScheduling: 59, GetOperators: 60, Explain: 61, ScatterRegions: 62, GetHotRegions: 63,
  GetMembers: 64, IsBootstrapped: 65, Bootstrap: 66, AllocId: 67, PutStore: 68, GetStores: 69, StoreHeartbeat: 70,
  RegionHeartbeat: 71, AskSplit: 72, ReportSplit: 73, GetRegion: 74, GetPreviousRegion: 75, GetRegionById: 76,
  ScanRegions: 77, Tso: 78, AddOperator: 79, GetHealth: 80,
  JoinMember: 81, ReplaceMember: 82, AddMember: 83, RemoveMember: 84, TransferPdLeader: 85, GreetMember: 86, SyncRegions: 87,
  SyncHeat: 91,
  GetGcStatus: 88, SetGcBarrier: 89, RaiseSafePoint: 90,
  GetPlacement: 92, SetPlacement: 93, CheckPlacement: 94, SetStoreLabels: 95,
  Ping: 96, ForwardHttp: 97,
  KvGet: 100, KvScan: 101, KvPrewrite: 102, KvPessimisticLock: 103, KvPessimisticRollback: 104, KvTxnHeartBeat: 105, KvCheckTxnStatus: 106,
  KvCheckSecondaryLocks: 107, KvCommit: 108, KvCleanup: 109, KvBatchRollback: 110, KvScanLock: 111, KvResolveLock: 112, KvFlush: 113,
  KvBufferGet: 114, KvInspect: 115, ReportWaits: 116, ListLockWaits: 117, KvDeleteRange: 118, SurveyLocks: 120,
  TellSafeTs: 119, GetSafeTs: 121, KvWatch: 122, KvReadIndex: 123,
} as const satisfies Record<RpcName | 'Hello' | 'Raft' | 'ProtocolError' | 'Cancel' | 'Proof', number>
export const responseBit = 0x80
export const protocolVersion = 1
