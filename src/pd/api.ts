import { errorJson } from '../common/error-json.js'
import { errorText } from '../common/error-text.js'
import type { DialRefusal, ServerError } from '../common/errors.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import type { EventList, EventQuery, EventReport } from '../wire/event-messages.js'
import type {
  ClusterHealth,
  GcStatus,
  LedRegions,
  Member,
  Operator,
  PdPosition,
  PlacementReport,
  RegionBeat,
  RegionRoute,
  Requests,
  Responses,
  SplitIds,
  StoreMeta,
  StoreStats,
} from '../wire/messages.js'
import type {
  Explanation,
  HotRegion,
  OperatorRecord,
  Rejection,
  SchedulingStatus,
  SchedulingRequest,
} from '../wire/schedule-messages.js'

/** How often a client refreshes the list of PD members, even when it is idle. */
export const memberRefreshMs = 5_000

/** PD was unreachable or did not respond in time. The request may or may not have taken effect. */
export class PdUnavailableError extends Error {
  override readonly name = 'PdUnavailableError'
  /** Set if the connection failed because of a certificate or the cluster secret. */
  declare readonly refusal?: DialRefusal

  constructor(message?: string, options?: ErrorOptions & { readonly refusal?: DialRefusal | undefined }) {
    super(message, options)
    if (options?.refusal !== undefined) this.refusal = options.refusal
  }

  toJSON(): Record<string, unknown> {
    return errorJson(this)
  }
}

/** PD rejected the request, and a retry will not help. Examples: an unknown store id, an address in use, a stale region epoch. */
export class PdRefusedError extends Error {
  override readonly name = 'PdRefusedError'
  constructor(
    readonly request: string,
    readonly error: ServerError,
  ) {
    super(`PD refuses ${request}: ${errorText(error)}`)
  }

  toJSON(): Record<string, unknown> {
    return errorJson(this)
  }
}

/** The incarnation of a store process, and the earlier incarnations of its data directory that PD may have on record. */
export interface StoreIncarnation {
  readonly incarnation: number
  readonly previous: readonly number[]
  /** The last position in PD's history that the store has seen. */
  readonly position?: PdPosition | undefined
}

export interface GcBarrierRequest {
  readonly owner: string
  readonly ts: Ts
  /** The TTL in whole milliseconds. */
  readonly ttlMs: number
  /** A reason that is shown to operators who check what holds back garbage collection. */
  readonly reason: string
}

/** A named keyspace. */
export interface KeyspaceInfo {
  readonly id: number
  readonly name: string
  /** `enabled`, `disabled`, `archived` or `tombstone`. Stores serve only an enabled keyspace. */
  readonly state: string
  /** Unix times in seconds. */
  readonly createdAt: number
  readonly stateChangedAt: number
  readonly config: Readonly<Record<string, string>>
}

export interface KeyspaceQuery {
  /** Only the keyspace of this name. */
  readonly name?: string | undefined
  /** The lowest number. Default 0. */
  readonly startId?: number | undefined
}

export interface KeyspaceChange {
  /** `create`, or the state to enter. */
  readonly action: string
  readonly name: string
  /** With `create`, the number to take even if it has data. Otherwise the number that the keyspace must have. */
  readonly id?: number | undefined
  /** For the steps of a removal, which are refused if a restore has changed the keyspace since the command chose it. */
  readonly incarnation?: string | undefined
}

/** The physical part of a timestamp, and the time of day at which PD issued it. */
export interface WallSample {
  readonly physicalMs: number
  readonly wallMs: number
  /** When the timestamp was requested, on the client's monotonic clock. */
  readonly sentAtMs: number
  /** The last time of day that came from PD, and when it arrived. */
  readonly confirmed: { readonly wallMs: number; readonly atMs: number }
}

/** What a client knows about its network path to the PD leader. */
export interface PdPath {
  /** The round-trip time to the leader; undefined until it has been measured. */
  readonly roundTripMs: number | undefined
  /** Why the leader has refused a request for overload in the last seconds; undefined if it has not. */
  readonly overload?: string | undefined
  /** The leader's last `history_mark`, which changes with every restore or rewind. */
  readonly historyMark?: number | undefined
  /** From the latest batch of timestamps. */
  readonly wallSample?: WallSample | undefined
  /** Why PD refuses this client's certificate; undefined if a member has responded since. */
  readonly certificateRefusal?: string | undefined
  /** How many requests went through another member. */
  readonly forwardedRequests: number
  /** The stores according to any member that responds, with or without a leader. Never rejects. */
  storesOfAnyMember(): Promise<readonly StoreMeta[] | undefined>
}

/**
 * The requests that clients and stores send to PD. client/pd-client.ts implements it over RPC: it finds the leader and retries with
 * back-off until the deadline. Methods reject with PdUnavailableError, or with PdRefusedError if PD rejects the request.
 */
export interface PdClient {
  /** The cluster id; 0n until PD first responds. */
  readonly clusterId: bigint
  readonly path?: PdPath
  getMembers(): Promise<readonly Member[]>
  /** Ignores every PD of a lower generation from now on. The generation increases when PD is rebuilt from the stores. */
  obey(generation: number): void
  /** The addresses of this cluster's PD members that respond now, with or without a leader. */
  answering(clusterId: bigint): Promise<readonly string[]>
  isBootstrapped(): Promise<boolean>
  /** @returns false if another store bootstrapped the cluster first */
  bootstrap(store: StoreMeta, region: Region): Promise<boolean>
  /** @returns the first of `count` consecutive new ids, which are unique across the cluster and across all kinds of id */
  allocIds(count: number): Promise<number>
  /** @param force  tombstone a store even if that loses replicas; with state `up`, bring an offline store back */
  putStore(store: StoreMeta, force?: boolean, instance?: StoreIncarnation): Promise<void>
  /** @param isJoining  for a store that cannot start without the list. The time limit then grows, as for its registration */
  getStores(isJoining?: boolean): Promise<readonly StoreMeta[]>
  /** One store, if it exists. */
  getStore(storeId: number): Promise<Responses['GetStores']>
  /**
   * @param incarnation  the one that the store registered with
   * @param tsoBoundMs  the highest bound from earlier heartbeat responses
   * @returns all stores except tombstones, and the ids of those whose disks are full
   */
  storeHeartbeat(
    stats: StoreStats,
    incarnation?: number,
    tsoBoundMs?: number,
    position?: PdPosition,
    registryRevision?: number,
    storesDigest?: number,
  ): Promise<Responses['StoreHeartbeat']>
  /** @param led  a summary of the regions that the store leads, sent once all are reported, for PD to compare with its own */
  regionHeartbeat(beats: readonly RegionBeat[], led?: LedRegions): Promise<Responses['RegionHeartbeat']>
  /** Reports the calling store's progress with the log backup task, and gets that task. */
  syncLogBackup(report: Requests['SyncLogBackup']): Promise<Responses['SyncLogBackup']>
  /** Shows or changes the log backup task. */
  controlLogBackup(
    request: Partial<Omit<Requests['ControlLogBackup'], 'restoreRun'>>,
  ): Promise<Responses['ControlLogBackup']>
  /** Requests tokens of resource groups for a TiDB server. It needs the rights of an administrator. */
  acquireTokens(request: Requests['AcquireTokens']): Promise<Responses['AcquireTokens']>
  /** Fetches the operators for the regions that the calling store leads. */
  pollOperators(): Promise<Responses['PollOperators']>
  askSplit(region: Region, count: number): Promise<readonly SplitIds[]>
  reportSplit(regions: readonly Region[], isAutomatic?: boolean): Promise<void>
  /** The region that contains the engine key `key`. */
  getRegion(key: Uint8Array): Promise<RegionRoute | undefined>
  /** The region that contains the greatest key below `key`, for reverse scans. */
  getPreviousRegion(key: Uint8Array): Promise<RegionRoute | undefined>
  getRegionById(regionId: RegionId): Promise<RegionRoute | undefined>
  scanRegions(start: Uint8Array, end: Uint8Array, limit: number): Promise<readonly RegionRoute[]>
  /** Allocates `count` consecutive timestamps and returns the first. Concurrent calls are batched. */
  tso(count: number): Promise<Ts>
  addOperator(operator: Operator): Promise<void>
  /** Unfinished operators, then finished ones, newest first. @param regionIds  default: all regions */
  getOperators(regionIds?: readonly RegionId[]): Promise<readonly OperatorRecord[]>
  getScheduling(): Promise<SchedulingStatus>
  changeScheduling(request: Pick<SchedulingRequest, 'action'> & Partial<SchedulingRequest>): Promise<void>
  /** Explains scheduling decisions. @param subject  `region`, `store` or `scheduler` @param name  its id or name */
  explain(subject: string, name: string): Promise<Explanation>
  /**
   * @param holder  for an admin that asks on behalf of a client below admin: the name under which that client's quota is kept
   * @returns the regions that PD rejected; `getOperators` shows the progress of the others
   */
  scatterRegions(regionIds: readonly RegionId[], group?: string, holder?: string): Promise<readonly Rejection[]>
  getHotRegions(): Promise<readonly HotRegion[]>
  /** The cluster's current problems, as the PD leader sees them. */
  getHealth(): Promise<ClusterHealth>
  /** Reads the cluster's event history. */
  getEvents(query: EventQuery): Promise<EventList>
  /** Adds events to the history. It needs the rights of an administrator. */
  reportEvents(report: EventReport): Promise<void>
  /** Removes a lost PD member and reserves its name for a replacement. @returns the new member's id */
  replaceMember(name: string, peerUrls: readonly string[]): Promise<number>
  /** Registers a new PD member, which becomes a voter once it has started and caught up. @returns its id */
  addMember(name: string): Promise<number>
  /** Resolves when the member has left the group and may be stopped. A leader transfers its leadership first. */
  removeMember(memberId: number): Promise<void>
  /** Resolves when that member is the leader. */
  transferPdLeader(memberId: number): Promise<void>
  /** The available member with the highest priority leads PD. It is a signed 32-bit integer, and 0 by default. */
  setLeaderPriority(memberId: number, priority: number): Promise<void>
  /** @param isPoll  the caller checks its own reads against the safe point, so stores enforce a new one later */
  getGcStatus(isPoll?: boolean): Promise<GcStatus>
  /**
   * Keeps the versions that reads at `ts` or later need, for `ttlMs` from now. To extend the barrier, set it again before it expires.
   * Each `owner` has one barrier. Rejects with PdRefusedError (`BelowSafePoint`) if GC may already have passed `ts`.
   */
  setGcBarrier(barrier: GcBarrierRequest): Promise<GcStatus>
  dropGcBarrier(owner: string): Promise<GcStatus>
  /**
   * Raises the GC safe point, for external collectors. PD resolves older locks first. The safe point never goes back, and never passes
   * a barrier or a live transaction.
   */
  raiseSafePoint(safePoint: Ts): Promise<GcStatus>
  /** Forgets `requestedAgeMs`, so that automatic GC follows `gc.life-time` alone. */
  resetGcAge(): Promise<GcStatus>
  /** Makes the leader move its timestamps above `afterTs`, by at most 24 hours. A new leader may not know of that. */
  advanceTso(afterTs: Ts): Promise<void>
  /** For stores. PD refuses it unless the command with this run has a restore. */
  checkRestore(restoreRun: number): Promise<void>
  /** Up to 1,000 named keyspaces, in the order of their numbers. `nextId` is the `startId` of the next page. */
  listKeyspaces(
    query?: KeyspaceQuery,
  ): Promise<{ readonly keyspaces: readonly KeyspaceInfo[]; readonly nextId?: number | undefined }>
  /** Creates a keyspace or changes its state. The stores in `unconfirmedStoreIds` may not enforce that yet. */
  changeKeyspace(change: KeyspaceChange): Promise<{
    readonly keyspace: KeyspaceInfo
    readonly unconfirmedStoreIds: readonly number[]
  }>
  /** Changes PD's settings for all members. @param changes  a JSON object of keys and values; `{}` only reads */
  configure(changes: string): Promise<Responses['Configure']>
  /** @returns all placement rule groups, in PD's JSON format */
  getPlacement(): Promise<string>
  /** @param rules  JSON in PD's format: a rule, a group with all its rules, a batch operation, or a list of these */
  setPlacement(rules: string): Promise<void>
  /** The violations of the placement rules. */
  checkPlacement(): Promise<PlacementReport>
  /** @param labels  an empty value removes a label; labels that are not listed stay unchanged */
  setStoreLabels(storeId: StoreId, labels: Readonly<Record<string, string>>): Promise<void>
  /** @returns the stores that have not confirmed the change */
  setGrants(
    changes: Requests['SetGrants']['changes'],
    options?: { readonly despiteRoles?: boolean },
  ): Promise<readonly number[]>
  /** When the present history of a keyspace began. */
  getHistory(
    keyspace: number,
  ): Promise<{ readonly beganTs: bigint; readonly pointTs: bigint; readonly tokensFromTs: bigint }>
  /** The encoded registry (meta/registry.ts), which has the keyspaces and the grants. */
  getRegistry(): Promise<Uint8Array>
  close(): void
}

export type { PeerId, StoreId }

// The etcd store is not behind an RPC: the gateway of a member uses that member's replica.
export type { EtcdMember } from './etcd/etcd-replica.js'
export { EtcdError } from './etcd/etcd-error.js'
export { isInSpan, liveOf, sizeOf, spanOf } from './core/etcd/key-history.js'
export type { Span, Version } from './core/etcd/key-history.js'
export * from './core/etcd/types.js'
export * from './etcd/operations.js'
