/**
 * The messages between clients, stores and PD. Their FlatBuffers codecs are in this folder, and generated types never leave it. The
 * byte fields of a decoded message are views into the received frame, which the receiver owns.
 */
import type { ServerError } from '../common/errors.js'
import type { ReportedCondition } from '../meta/conditions.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { LedSummary } from '../meta/led-regions.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import type { Epoch, PeerRef, Region } from '../common/cluster/region.js'
import type { Result } from '../common/result.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type { Traffic } from '../common/cluster/traffic.js'
import type { Explainable, RequestContext, RequestExtras } from './context.js'
import type { SchemaRequests, SchemaResponses } from './generated/messages.js'
import type { Member, MemberRequests, MemberResponses, SyncPosition } from './member-messages.js'
import type { GcBarrier, GcStatus, PdPosition } from './pd-state-messages.js'
import type { QueryRequests, QueryResponses } from './query-messages.js'
import type { KeptLog, RaftEnvelope, SnapshotRequests, SnapshotResponses } from './raft-messages.js'
import type { ScheduleRequests, ScheduleResponses, StoreLoad } from './schedule-messages.js'
import type { BulkRequests, BulkResponses } from './bulk-messages.js'
import type { ResourceControl } from '../meta/resource-control.js'
import type { LogBackupRequests, LogBackupResponses } from './log-backup-messages.js'
import type { LockQueue, TxnRequests, TxnResponses } from './txn-messages.js'
import type { InconsistentReplica, MaintenanceRequests, MaintenanceResponses } from './maintenance-messages.js'
import type { SubscriptionList } from './feed-messages.js'
import type { EventList, EventQuery, EventReport } from './event-messages.js'
import type { StoreVitals } from './latency-messages.js'

export type { GcBarrier, GcStatus, LockQueue, Member, PdPosition, RequestContext, RequestExtras }

export interface Empty {
  readonly kind?: undefined
}

/** Keys on the wire are API v2 keys (`r` + keyspace + user key). Region boundaries are engine keys. */
export interface RawCasRequest {
  readonly context: RequestContext
  readonly key: Uint8Array
  /** The value that the key must have. If undefined, the key must not exist (put-if-absent). */
  readonly expected: Uint8Array | undefined
  /** The new value. If undefined, a matching key is deleted (compare-and-delete). */
  readonly value: Uint8Array | undefined
  readonly ttlSeconds: number
}

export interface RawScanRequest {
  readonly context: RequestContext
  /** [start, end). An empty end means the end of the region. A reverse scan starts just below `end`. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly rowsMax: number
  readonly keysOnly: boolean
  readonly reverse: boolean
}

export interface RawPair {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The time to live in seconds. 0: no expiry. */
  readonly ttlSeconds: number
}

export interface StoreMeta {
  readonly storeId: StoreId
  /** The address for clients and other stores. */
  readonly address: string
  readonly statusAddress: string
  readonly labels: Readonly<Record<string, string>>
  readonly version: string
  /** `other`: a state that only a newer version knows. */
  readonly state: 'up' | 'offline' | 'tombstone' | 'other'
  readonly startedAtWallMs: number
}

/** The oldest lock of a transaction that is neither committed nor rolled back. */
export interface HoldingLock {
  readonly key: Uint8Array
  readonly primary: Uint8Array
  readonly startTs: Ts
}

/** What a store has measured on the connections that it dialled to another store. Bytes count from the start of its process. */
export interface PeerLink {
  readonly storeId: StoreId
  /** The round-trip time: the lowest of the latest samples. 0: not measured yet. */
  readonly rttMs: number
  /** The bytes sent, after compression. */
  readonly sentBytes: number
  readonly receivedBytes: number
  /** How many more bytes would have been sent without compression. */
  readonly savedBytes: number
  readonly isConnected: boolean
}

/** A replica that has committed entries to apply, and has applied none for 30 s. */
export interface StalledReplica {
  readonly regionId: RegionId
  readonly appliedIndex: number
  readonly commitIndex: number
  readonly stalledMs: number
  /** The cause, and what an operator can do. Both are for people. */
  readonly reason: string
  readonly advice: string
  /** Where the cause lies: `disk` (the store's disk or engine), or `replica`. */
  readonly source?: string | undefined
}

/** The most stalled replicas that a store heartbeat lists. */
export const stalledReplicasMax = 16
/** The most regions whose reads a prewrite may carry. */
export const carriedRegionsMax = 16

export interface StoreStats {
  readonly storeId: StoreId
  readonly capacityBytes: number
  readonly availableBytes: number
  readonly usedBytes: number
  readonly regionCount: number
  readonly leaderCount: number
  readonly isBusy: boolean
  /** The numbers of Raft snapshots that this store is receiving and sending. */
  readonly snapshotsReceiving: number
  readonly snapshotsSending: number
  /** The free space is below the store's reserve. */
  readonly isDiskFull: boolean
  readonly reserveBytes: number
  /** The store's wall clock when it sent this. 0: not reported. */
  readonly wallMs: number
  /** The longest interval between its region heartbeats. 0: not reported. */
  readonly regionHeartbeatMs: number
  /** The target size of a region after a split. 0: not reported. */
  readonly regionSplitBytes: number
  readonly regionSplitKeys: number
  /** No further commit can happen at or below this timestamp in the regions that it leads. 0: not reported. */
  readonly resolvedTs: Ts
  /** The lock that holds back `resolvedTs`. */
  readonly heldBy: HoldingLock | undefined
  readonly load?: StoreLoad | undefined
  readonly traffic?: Traffic | undefined
  /** The store has a lock or a commit record in the V1 key view. */
  readonly hasV1Transactions?: boolean
  readonly links?: readonly PeerLink[] | undefined
  /** The stores whose connection to this one was interrupted recently. */
  readonly unstableStoreIds?: readonly StoreId[] | undefined
  /** The first of `stalledReplicaCount` replicas, the longest stall first. */
  readonly stalledReplicas?: readonly StalledReplica[] | undefined
  readonly stalledReplicaCount?: number | undefined
  /** The replicas that differed in the last consistency check of a region on this store. */
  readonly inconsistentReplicas?: readonly InconsistentReplica[] | undefined
  /** The conditions that the store has detected itself. */
  readonly conditions?: readonly ReportedCondition[] | undefined
  readonly keptLog?: KeptLog | undefined
}

export interface RegionBeat {
  readonly region: Region
  readonly leader: PeerRef
  readonly term: number
  /** Replicas that have not responded to the leader for a while. One with damaged data has `damagedDownSeconds`. */
  readonly downPeers: readonly { readonly peer: PeerRef; readonly downSeconds: number }[]
  /** Replicas that have not caught up, such as new learners and those that are receiving a snapshot. */
  readonly pendingPeers: readonly PeerRef[]
  readonly approximateBytes: number
  readonly approximateKeys: number
  /** The leader has yet to estimate the size in this term and key range, and the two figures above mean nothing. */
  readonly isSizeUnknown?: boolean | undefined
  /** Increases while the pending replicas make progress: their log entries plus the snapshot bytes sent to them. */
  readonly pendingProgress: number
  /** The store did not recognize the kind of PD's last operator for this region. */
  readonly unknownOperator: boolean
  /** The requests that its leader served in the last second. */
  readonly requestsPerSecond: number
}

/** A count and a digest of the regions that a store leads (meta/led-regions.ts). */
export interface LedRegions extends LedSummary {
  readonly storeId: StoreId
}

/** A scheduling step for one region. The leader's store executes it if the epoch still matches. */
export type Operator =
  | {
      readonly kind: 'addLearner' | 'promoteLearner' | 'removePeer' | 'transferLeader'
      readonly regionId: RegionId
      readonly epoch: Epoch
      readonly peer: PeerRef
      /** Set by `--force`: execute it even if the region would lose its quorum. */
      readonly isForced?: boolean
    }
  | {
      /** Promotes learners and demotes voters in one change. Each peer's `role` is its new role. */
      readonly kind: 'changePeers'
      readonly regionId: RegionId
      readonly epoch: Epoch
      readonly peers: readonly PeerRef[]
      readonly isForced?: boolean
    }
  | {
      readonly kind: 'splitRegion'
      readonly regionId: RegionId
      readonly epoch: Epoch
      readonly keys: readonly Uint8Array[]
      /** Instead of keys: the leader chooses keys that divide the region's requests in these proportions, if there are any. */
      readonly loadShares?: readonly number[]
    }
  /** Merges the region into `target`, an adjacent region with replicas on the same stores. */
  | { readonly kind: 'mergeRegion'; readonly regionId: RegionId; readonly epoch: Epoch; readonly target: RegionId }

/** `other`: an operator from a newer version, which this version cannot execute. */
export type ReceivedOperator = Operator | { readonly kind: 'other'; readonly regionId: RegionId }

export interface RegionRoute {
  readonly region: Region
  /** undefined if no current leader is known. */
  readonly leader: PeerRef | undefined
  /** The store that last reported as leader, even if that report is now too old to trust. Not always present. */
  readonly heard?: { readonly storeId: StoreId; readonly msAgo: number }
}

export interface StoreHealth {
  readonly storeId: StoreId
  /** The store's liveness: up, unheard, disconnected or down. */
  readonly liveness: string
  readonly silentMs: number
  readonly isLowSpace: boolean
  /** How far its wall clock is ahead of PD's. */
  readonly clockAheadMs: number
  /** The store's statistics, from its last heartbeat. All zero if there has been none. */
  readonly stats: StoreStats
}

/** One problem. `kind` is machine-readable, `subject` is an id or 0, and `text` is a sentence for people. */
export interface HealthProblem {
  readonly kind: string
  readonly subject: number
  readonly text: string
  /** What an operator should do, if the text does not say it. */
  readonly advice?: string | undefined
  /** The stores that it is about: the subject itself, or those of a region's affected replicas. */
  readonly storeIds?: readonly number[] | undefined
  /** The name of the PD member that it is about. */
  readonly member?: string | undefined
}

/** The cluster's current problems, as the PD leader sees them. */
export interface ClusterHealth {
  readonly regions: number
  readonly withoutLeader: number
  readonly withMissingReplicas: number
  readonly withPendingReplicas: number
  readonly withDownReplicas: number
  readonly withExtraReplicas: number
  readonly learners: number
  /** The number of key ranges for which PD knows no region. */
  readonly holes: number
  /** The age of the region counts. */
  readonly countedMsAgo: number
  readonly stores: readonly StoreHealth[]
  /** The first 100 of `problemCount` problems. */
  readonly problems: readonly HealthProblem[]
  readonly problemCount: number
}

/** The violations of the placement rules. */
export interface PlacementReport {
  readonly regions: number
  /** The number of key ranges for which PD knows no region. */
  readonly holes: number
  readonly countedMsAgo: number
  /** The first 1,000 of `violationCount` violations. `subject` is the region id. */
  readonly violations: readonly HealthProblem[]
  readonly violationCount: number
}

export interface SplitIds {
  readonly regionId: RegionId
  /** One per peer of the split region, in the order of its peers. */
  readonly peerIds: readonly PeerId[]
}

/** Diagnostics of one peer on a store. */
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

/** What a store knows about its cluster. `regions` is paged; the other fields describe the whole store. */
export interface StoreSurvey {
  readonly clusterId: bigint
  readonly store: StoreMeta
  /** The incarnation that PD has on record for the store. 0: none. */
  readonly incarnation: number
  /** The highest PD generation that it has accepted. */
  readonly generation: number
  /** The PD members that currently respond to the store. */
  readonly pdAnswers: readonly string[]
  /** All stores except tombstones, as PD last reported them. Empty if PD has not responded since this store started. */
  readonly knownStores: readonly StoreMeta[]
  /** The highest id of any kind that it has seen. */
  readonly idMax: number
  /** An upper bound, in milliseconds, of all timestamps that it has seen. */
  readonly timestampMs: number
  /** The GC safe point that it enforces. */
  readonly safePoint: Ts
  readonly regions: readonly Region[]
  readonly more: boolean
  /** The features enabled in the cluster, as PD last reported them. */
  readonly features: bigint
  /** Ingests before this time may be missing from the regions' histories. Absent if PD has not responded since this store started. */
  readonly historySinceMs?: number | undefined
  /** These are from PD's last response to a heartbeat, also across restarts. */
  readonly tsoGapsMs?: readonly number[] | undefined
  readonly rewoundMs?: number | undefined
  readonly recoveredMs?: number | undefined
  readonly hadLogTask?: boolean | undefined
  readonly tsoBoundMs?: number | undefined
  /** Its copy of the registry, in the first page. */
  readonly registry?: Uint8Array | undefined
}

/** The requests whose types say more than their schemas can, such as that a number is a region's id. */
interface NarrowedRequests
  extends TxnRequests,
    BulkRequests,
    LogBackupRequests,
    MemberRequests,
    MaintenanceRequests,
    ScheduleRequests,
    QueryRequests,
    SnapshotRequests {
  // Requests to a store: raw keys.
  RawGet: { readonly context: RequestContext; readonly key: Uint8Array }
  RawPut: {
    readonly context: RequestContext
    readonly key: Uint8Array
    readonly value: Uint8Array
    readonly ttlSeconds: number
  }
  RawDelete: { readonly context: RequestContext; readonly key: Uint8Array }
  RawBatchGet: { readonly context: RequestContext; readonly keys: PackedKeys; readonly prefixWelcome: boolean }
  RawBatchPut: { readonly context: RequestContext; readonly pairs: readonly RawPair[] }
  RawBatchDelete: { readonly context: RequestContext; readonly keys: readonly Uint8Array[] }
  RawScan: RawScanRequest
  /** Deletes [start, end) in one region. An empty end means the end of the region. */
  RawDeleteRange: { readonly context: RequestContext; readonly start: Uint8Array; readonly end: Uint8Array }
  RawCas: RawCasRequest
  RawGetTtl: { readonly context: RequestContext; readonly key: Uint8Array }
  // Requests to a store: administration.
  SplitRegion: { readonly context: RequestContext; readonly keys: readonly Uint8Array[] }
  TransferLeader: { readonly context: RequestContext; readonly toStoreId: StoreId }
  /** Region 0: all replicas, unless a filter is set. */
  ListPeers: {
    readonly regionId: RegionId
    /** Only the replicas of these regions. */
    readonly regionIds?: readonly number[] | undefined
    /** Only up to this many replicas whose region may have a voter that is stuck behind its leader. */
    readonly suspectsMax?: number | undefined
  }
  GetEvents: EventQuery
  ReportEvents: EventReport
  /** Returns a store's request latencies and slow requests. `slowWithinMs` 0 means the last hour. */
  StoreVitals: { readonly slowMax: number; readonly slowWithinMs: number }
  // Requests to PD.
  GetMembers: Empty
  IsBootstrapped: Empty
  Bootstrap: { readonly store: StoreMeta; readonly region: Region }
  AllocId: { readonly count: number }
  /** `force`: tombstone a store even if that loses replicas; with state `up`, bring an offline store back. */
  PutStore: {
    readonly store: StoreMeta
    readonly force: boolean
    readonly incarnation: number
    readonly previous: readonly number[]
    readonly position?: PdPosition | undefined
  }
  /** `allowsFollower`: a member that does not lead responds from its own copy. */
  /** storeId: only this store. */
  GetStores: { readonly allowsFollower?: boolean | undefined; readonly storeId?: number | undefined }
  /** tsoBoundMs, position: the latest that the store was sent. A PD that is behind them was restored from an old copy. */
  StoreHeartbeat: {
    readonly stats: StoreStats
    readonly incarnation: number
    readonly tsoBoundMs: number
    readonly position?: PdPosition | undefined
    readonly registryRevision?: number | undefined
    /** Of the last response, whose list of stores the store has kept. Absent: it needs the list. */
    readonly storesDigest?: number | undefined
  }
  /** `led` is set when, with these beats, the store has reported all regions that it leads. */
  RegionHeartbeat: { readonly beats: readonly RegionBeat[]; readonly led?: LedRegions | undefined }
  PollOperators: Empty
  AskSplit: { readonly region: Region; readonly count: number }
  /** isAutomatic: the store split the region because of its size or load, not on request. */
  ReportSplit: { readonly regions: readonly Region[]; readonly isAutomatic?: boolean }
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
  /** ttlMs 0 removes the owner's barrier. */
  SetGcBarrier: {
    readonly owner: string
    readonly ts: Ts
    readonly reason: string
    readonly ttlMs: number
    readonly restoreRun?: number | undefined
  }
  RaiseSafePoint: {
    readonly safePoint: Ts
    readonly resetsAge?: boolean | undefined
    readonly restoreRun?: number | undefined
  }
  GetPlacement: Empty
  /** Sets the placement rules, given as JSON in PD's format (pd/core/rules/placement-json.ts). */
  SetPlacement: { readonly rules: string; readonly restoreRun?: number | undefined }
  CheckPlacement: Empty
  /** Sets labels of a store. An empty value removes the label. */
  SetStoreLabels: { readonly storeId: StoreId; readonly labels: Readonly<Record<string, string>> }
  // Collects what a store knows, to rebuild a lost PD. With generation 0 it changes nothing.
  SurveyStore: { readonly generation: number; readonly afterRegionId: RegionId | 0 }
  // Served by any node.
  Ping: { readonly sentAtMs: number }
}

/** A route, with the store that last reported as its leader and the age of that report. */
export interface RouteAnswer {
  readonly route: RegionRoute | undefined
  readonly heardStoreId: StoreId | 0
  readonly heardMsAgo: number
}

interface NarrowedResponses
  extends TxnResponses,
    BulkResponses,
    LogBackupResponses,
    MemberResponses,
    MaintenanceResponses,
    ScheduleResponses,
    QueryResponses,
    SnapshotResponses {
  RawGet: Explainable & { readonly value: Uint8Array | undefined }
  RawPut: Explainable
  RawDelete: Empty
  /**
   * `values` are in the order of the keys, undefined for a missing key. `more`: only the first values fit into the response, which
   * requires `prefixWelcome`.
   */
  RawBatchGet: { readonly values: (Uint8Array | undefined)[]; readonly more: boolean }
  RawBatchPut: Empty
  RawBatchDelete: Empty
  /** Keys are API v2 keys. `more`: the scan stopped inside the region, at `rowsMax` or at a byte limit. */
  RawScan: { readonly rows: PackedRows; readonly more: boolean }
  RawDeleteRange: Empty
  RawCas: { readonly swapped: boolean; readonly previous: Uint8Array | undefined }
  /** ttlSeconds is 0 if the key does not expire, and undefined if it does not exist. */
  RawGetTtl: { readonly ttlSeconds: number | undefined }
  SplitRegion: { readonly regions: readonly Region[] }
  TransferLeader: Empty
  ListPeers: { readonly peers: readonly PeerInfo[]; readonly isFiltered?: boolean | undefined }
  ListSubscriptions: SubscriptionList
  GetEvents: EventList
  ReportEvents: Empty
  StoreVitals: StoreVitals
  /** `generation` increases each time PD is rebuilt from the stores. */
  GetMembers: {
    readonly clusterId: bigint
    readonly members: readonly Member[]
    readonly generation: number
    readonly historyMark?: number | undefined
  }
  IsBootstrapped: { readonly bootstrapped: boolean }
  /** `bootstrapped: false`: another store bootstrapped the cluster first. Fetch the stores and join. */
  Bootstrap: { readonly bootstrapped: boolean }
  /** The caller owns the ids from `first` to `first + count - 1`. */
  AllocId: { readonly first: number }
  PutStore: Empty
  GetStores: {
    readonly stores: readonly StoreMeta[]
    /** For one store, from the leader: as in its StoreStatus. */
    readonly silentMs?: number | undefined
    readonly isPreparing?: boolean | undefined
  }
  /** Full stores have too little free space for another write. Low stores are close to that. */
  StoreHeartbeat: {
    readonly stores: readonly StoreMeta[]
    /** A checksum of the list of stores. If the request had the same, `stores` is empty. */
    readonly storesDigest?: number | undefined
    /** Beside its busiest regions, the store's traffic needs only a sample of this many rows. Absent: PD wants all. */
    readonly sampledRowsMax?: number | undefined
    readonly fullStoreIds: readonly StoreId[]
    readonly lowStoreIds: readonly StoreId[]
    /** The features enabled in the cluster (wire/features.ts). */
    readonly features: bigint
    /** An upper bound, in milliseconds, of all timestamps issued so far. */
    readonly tsoBoundMs: number
    readonly safePoint: Ts
    /** While regions are being moved: the delay after which the store should poll for operators. 0: no need to poll. */
    readonly pollMs: number
    /** A checksum of the placement rules. 0 or absent: no rule restricts where leaders are. */
    readonly placementDigest?: number | undefined
    /** Stores that should receive no leaders. */
    readonly barredStoreIds?: readonly StoreId[] | undefined
    /** Stores that have been silent for `max-store-down-time`. No Raft entries are kept for them. */
    readonly downStoreIds?: readonly StoreId[] | undefined
    /** The leader keeps the registry's closure up to date (meta/closure.ts). Absent: the store ignores it. */
    readonly keepsClosure?: boolean | undefined
    /** The slow score in PD's verdict on this store, from 1 to 100. 0 or absent: not known. */
    readonly slowScore?: number | undefined
    /** The labels above `host` by which PD groups stores into nodes. */
    readonly hostParents?: readonly string[] | undefined
    /** The cluster has a log backup task, which the store gets with SyncLogBackup. */
    readonly hasLogTask?: boolean | undefined
    /** A log backup task has ended or was lost, and no operator has acted on that yet. */
    readonly hasEndedLogTask?: boolean | undefined
    /** Times whose timestamps this history of the cluster has skipped (meta/tso-gaps.ts): from, to, from, to … */
    readonly tsoGapsMs?: readonly number[] | undefined
    /** The cluster was started from a copy of its folders: feeds and watches from before this time must fail. */
    readonly rewoundMs?: number | undefined
    /** The time of the last unsafe recovery, which the store keeps for a rebuild of PD. */
    readonly recoveredMs?: number | undefined
    /** Absent: resource groups are not enforced. */
    readonly resourceControl?: ResourceControl | undefined
    /** Ingests before this time may be missing from the regions' histories. 0 or absent: none is. */
    readonly historySinceMs?: number | undefined
    readonly position?: PdPosition | undefined
    /** An update for the store's copy of the registry (meta/registry.ts). Absent: the copy is current. */
    readonly registry?: Uint8Array | undefined
    /** Some store has reported transactional data in the V1 key view. */
    readonly hasV1Transactions?: boolean
  }
  PollOperators: { readonly operators: readonly ReceivedOperator[]; readonly pollMs: number }
  /** `knowsAll`: PD's digest matches, so unchanged regions may skip heartbeats. A PD without digest support never sets it. */
  RegionHeartbeat: { readonly operators: readonly ReceivedOperator[]; readonly knowsAll: boolean }
  AskSplit: { readonly ids: readonly SplitIds[] }
  ReportSplit: Empty
  GetRegion: RouteAnswer
  GetPreviousRegion: RouteAnswer
  GetRegionById: RouteAnswer
  /** `heardStoreIds`, `heardMsAgo`: as in RouteAnswer, one per route. */
  ScanRegions: {
    readonly routes: readonly RegionRoute[]
    readonly heardStoreIds: readonly StoreId[]
    readonly heardMsAgo: readonly number[]
  }
  /** The timestamps are (physical, logical - count + 1 .. logical). */
  Tso: {
    readonly physicalMs: number
    readonly logical: number
    readonly count: number
    readonly historyMark?: number | undefined
    /** The time by the wall clocks of most hosts. Absent while the leader knows only its own. */
    readonly wallMs?: number | undefined
  }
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
  Ping: {
    readonly sentAtMs: number
    readonly wallMs?: number | undefined
    /** A store's estimate of PD's time. It is not a unique timestamp. */
    readonly pdTime?: Ts | undefined
    /** A store's round-trip time to PD's leader. Absent: it cannot obtain timestamps for clients. */
    readonly pdRoundTripMs?: number | undefined
  }
}

/** The request of each RPC. Its response frame has the same request id and carries Result<Responses[N], ServerError>. */
export interface Requests extends NarrowedRequests, Omit<SchemaRequests, keyof NarrowedRequests> {}
export interface Responses extends NarrowedResponses, Omit<SchemaResponses, keyof NarrowedResponses> {}

export type RpcName = keyof SchemaRequests
export type RpcResult<N extends RpcName> = Result<Responses[N], ServerError>

export type { RaftEnvelope }

/** First frame in both directions of every connection. */
export interface Hello {
  /** The lowest protocol version that the sender supports. */
  readonly protocolVersion: number
  /** The highest protocol version that it supports; undefined if it equals the lowest. */
  readonly protocolVersionMax?: number | undefined
  /** The cluster id; 0n before a client's or store's first contact with PD. The connection is refused if two known ids differ. */
  readonly clusterId: bigint
  readonly role: 'client' | 'store' | 'pd'
  /** Store id of a store, member id of a PD member, 0 of a client. */
  readonly nodeId: number
  /** Bits of wire/features.ts; undefined: none. */
  readonly features?: bigint | undefined
  /** Bits of `Framing` in wire/segments.ts; undefined: none. */
  readonly framing?: number | undefined
  /** The authentication challenge, sent by a store or PD member and by the server that responds to one. */
  readonly nonce?: Uint8Array | undefined
  /** The server's response to the challenge. */
  readonly proof?: Uint8Array | undefined
  /** The incarnation of a store or PD member, which is higher at each start. undefined if the process does not own its id yet. */
  readonly incarnation?: number | undefined
  /** In the server's response to an outdated incarnation: the newest one that it knows. */
  readonly newerIncarnation?: number | undefined
  /** Increases each time PD is rebuilt. PD sends its own, and a store the highest that it has accepted. undefined means 0. */
  readonly pdGeneration?: number | undefined
  /** From a client: the address of another node, to which the server relays the connection (transport/incoming/tunnel.ts). */
  readonly forwardTo?: string | undefined
  /** From a node that relays a connection: the client's role and certificate name, or '' without TLS. The server repeats it. */
  readonly forwardedFor?: string | undefined
}

/** The kinds of control frames. Kinds 6 and 7 are in segments.ts, 8 is in steady-frame.ts, and those of requests are in requests.ts. */
export const FrameKind = { Hello: 1, Raft: 2, ProtocolError: 3, Cancel: 4, Proof: 5 } as const
/** A response has its request's kind with this bit set. */
export const responseBit = 0x80
export const protocolVersion = 1
