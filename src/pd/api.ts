import { errorText } from '../common/error-text.js'
import type { ServerError } from '../common/errors.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/region.js'
import type {
  ClusterHealth, GcStatus, LedRegions, Member, Operator, PdPosition, PlacementReport, RegionBeat, RegionRoute, Responses, SplitIds,
  StoreMeta, StoreStats,
} from '../wire/messages.js'
import type { Explanation, HotRegion, OperatorRecord, Rejection, SchedulingStatus, SchedulingWish } from '../wire/schedule-messages.js'

/** A client asks for PD's members so often, also while it has nothing else to ask. */
export const memberRefreshMs = 5_000

/** PD could not be asked or did not answer in time; nothing is known of the outcome unless the call is idempotent. */
export class PdUnavailableError extends Error {
  override readonly name = 'PdUnavailableError'
}

/** PD answered no, and would say so again: an unknown store id, a taken address, an operator for a stale epoch. */
export class PdRefusedError extends Error {
  override readonly name = 'PdRefusedError'
  constructor(readonly request: string, readonly error: ServerError) {
    super(`PD refuses ${request}: ${errorText(error)}`)
  }
}

/** This life of a store, and the lives of its folder before that PD may know it by. */
export interface StoreBearer {
  readonly incarnation: number
  readonly previous: readonly number[]
  /** The last position in PD's history that the store has seen. */
  readonly position?: PdPosition | undefined
}

export interface GcBarrierWish {
  readonly owner: string
  readonly ts: Ts
  /** Whole ms. */
  readonly ttlMs: number
  /** For people who ask what holds garbage collection back. */
  readonly reason: string
}

/**
 * What a client or a store asks PD. Implemented by client/pd-client.ts over RPC (finds the leader among the members,
 * retries with back-off until the deadline) and by tests in memory. All methods reject with PdUnavailableError, or with
 * PdRefusedError where PD says no.
 */
export interface PdClient {
  /** 0n until the first contact. */
  readonly clusterId: bigint
  getMembers(): Promise<readonly Member[]>
  /** PD is made anew: from now on none of a lower generation is listened to. */
  obey(generation: number): void
  /** Addresses of members of this cluster's PD that answer now, whether one leads or not. */
  answering(clusterId: bigint): Promise<readonly string[]>
  isBootstrapped(): Promise<boolean>
  /** @returns false when another store was faster. */
  bootstrap(store: StoreMeta, region: Region): Promise<boolean>
  /** @returns the first of `count` consecutive fresh ids. Unique over the whole cluster and all kinds of id. */
  allocIds(count: number): Promise<number>
  /** @param force  carries out a burial that loses replicas; takes an offline store back when it says `up` */
  putStore(store: StoreMeta, force?: boolean, bearer?: StoreBearer): Promise<void>
  getStores(): Promise<readonly StoreMeta[]>
  /** @returns all stores that are not tombstones, and whose disks are full. */
  /** @param incarnation  as it registered with; `tsoBoundMs`: the highest that an answer to this brought */
  storeHeartbeat(stats: StoreStats, incarnation?: number, tsoBoundMs?: number, position?: PdPosition): Promise<Responses['StoreHeartbeat']>
  /** @param led  a store has told all, with these: does PD know the same? */
  regionHeartbeat(beats: readonly RegionBeat[], led?: LedRegions): Promise<Responses['RegionHeartbeat']>
  /** For the regions that the asking store leads. */
  pollOperators(): Promise<Responses['PollOperators']>
  askSplit(region: Region, count: number): Promise<readonly SplitIds[]>
  reportSplit(regions: readonly Region[]): Promise<void>
  /** `key` is an engine key. */
  getRegion(key: Uint8Array): Promise<RegionRoute | undefined>
  /** The region that holds the greatest key < `key` (reverse scans). */
  getPreviousRegion(key: Uint8Array): Promise<RegionRoute | undefined>
  getRegionById(regionId: RegionId): Promise<RegionRoute | undefined>
  scanRegions(start: Uint8Array, end: Uint8Array, limit: number): Promise<readonly RegionRoute[]>
  /** `count` consecutive timestamps; the first is returned. Concurrent calls are batched. */
  tso(count: number): Promise<Ts>
  addOperator(operator: Operator): Promise<void>
  /** Those that have not ended, then the history from the newest on. @param regionIds  none: of all regions */
  getOperators(regionIds?: readonly RegionId[]): Promise<readonly OperatorRecord[]>
  getScheduling(): Promise<SchedulingStatus>
  changeScheduling(wish: Pick<SchedulingWish, 'action'> & Partial<SchedulingWish>): Promise<void>
  /** @param subject  region, store or scheduler; `name`: its id or name */
  explain(subject: string, name: string): Promise<Explanation>
  /** @returns the regions that were not accepted; getOperators tells what becomes of the others */
  scatterRegions(regionIds: readonly RegionId[], group?: string): Promise<readonly Rejection[]>
  getHotRegions(): Promise<readonly HotRegion[]>
  /** What the leader knows to be wrong now. */
  getHealth(): Promise<ClusterHealth>
  /** A lost PD member out, a new one awaited under its name. @returns the new member's id */
  replaceMember(name: string, peerUrls: readonly string[]): Promise<number>
  /** One more member is awaited; it votes when it has started and caught up. @returns its id */
  addMember(name: string): Promise<number>
  /** Resolves when it is out of the group and may be stopped. A leader hands over first. */
  removeMember(memberId: number): Promise<void>
  /** Resolves when that member leads. */
  transferPdLeader(memberId: number): Promise<void>
  /** @param isPoll  the caller checks its own reads against the safe point, so stores enforce a new one later */
  getGcStatus(isPoll?: boolean): Promise<GcStatus>
  /**
   * Keeps what can be read at `ts` and above, for `ttlMs` from now on: whoever needs it longer sets it again, before that is over.
   * `owner` has one barrier. Rejects with PdRefusedError `BelowSafePoint` when some of it may be gone.
   */
  setGcBarrier(barrier: GcBarrierWish): Promise<GcStatus>
  dropGcBarrier(owner: string): Promise<GcStatus>
  /** For external collectors. PD resolves older locks first. The safe point never goes back, nor past a barrier or a live transaction. */
  raiseSafePoint(safePoint: Ts): Promise<GcStatus>
  /** PD's JSON: all groups of placement rules. */
  getPlacement(): Promise<string>
  /** @param rules  PD's JSON: a rule, a group with all of its rules, a change of a batch, or a list of these */
  setPlacement(rules: string): Promise<void>
  /** What is not as the rules want it. */
  checkPlacement(): Promise<PlacementReport>
  /** @param labels  an empty value takes one away; those that are not named stay */
  setStoreLabels(storeId: StoreId, labels: Readonly<Record<string, string>>): Promise<void>
  close(): void
}

export type { PeerId, StoreId }
