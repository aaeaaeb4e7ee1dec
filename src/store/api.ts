import type { BackgroundBudget } from '../common/flow/background-budget.js'
import { StorageError, type ServerError } from '../common/errors.js'
import type { RequestRange } from '../common/keys/request-range.js'
import type { Condition } from '../meta/conditions.js'
import type { Env } from '../common/env.js'
import { tsMax, tsZero } from '../common/keys/ts-codec.js'
import {
  physicalOf,
  type LogIndex,
  type PeerId,
  type RegionId,
  type StoreId,
  type Term,
  type Ts,
} from '../common/ids.js'
import type { IngestHistory } from '../meta/files/ingest-history.js'
import type { LedSummary } from '../meta/led-regions.js'
import type { PeerRef, Region } from '../common/cluster/region.js'
import type { RequestTrace } from '../common/metrics/request-trace.js'
import { err, type Result } from '../common/result.js'
import type { TrafficMeter } from '../common/cluster/traffic.js'
import type { RateBorrower } from '../common/flow/shared-rate.js'
import type {
  Cf,
  Engine,
  EngineReader,
  Hot,
  PendingRead,
  RaftLog,
  ReadDone,
  Row,
  SharedSnapshot,
} from '../engine/api.js'
import type { RaftLinks, RpcChannel, RpcHandler } from '../transport/api.js'
import type {
  PeerInfo,
  RaftEnvelope,
  ReceivedOperator,
  RegionBeat,
  RequestContext,
  SplitIds,
  StoreStats,
} from '../wire/messages.js'
import type { CheckOutcome } from '../wire/maintenance-messages.js'
import type { FileUpload, PreparedIngest, StoreIngests } from './ingest-api.js'
import type { StoreConfig } from './settings.js'
import type { Topology } from './topology.js'

export type { FileUpload, PreparedIngest, StoreConfig, StoreIngests, Topology }

/**
 * State machine operations that are evaluated at apply. The numbers follow those of `BatchOp` (engine/api.ts). The value of
 * `NoteIngest` is an `IngestNote` (meta/files/ingest-history.ts).
 */
export const ApplyOp = { Section: 16, CompareAndSwap: 17, PutTtl: 18, NoteIngest: 19 } as const

/**
 * Space for the entry header in front of packed records. Records from `allocateRecords` have it, which saves the store a copy. That
 * matters for large values.
 */
export const recordsHeadroomBytes = 20
export const allocateRecords = (bytes: number): Uint8Array =>
  new Uint8Array(recordsHeadroomBytes + bytes).subarray(recordsHeadroomBytes)

/** Evaluates one conditional operation at apply. It must be pure, so that every replica computes the same result. */
export interface ApplyEvaluator {
  /** True if the operation ignores the stored value, which is then not read. */
  isBlind(op: number): boolean
  /**
   * @param op       one of ApplyOp (not Section or NoteIngest)
   * @param current  the stored value of `key` as of all earlier operations; borrowed
   * @param nowMs    wall time that the proposing leader wrote into the entry
   * @returns        `put`: bytes to store; `delete`; or `keep`. `result` is handed to the proposer, opaque to store/
   */
  evaluate(
    op: number,
    key: Uint8Array,
    operand: Uint8Array,
    current: Uint8Array | undefined,
    nowMs: number,
  ): { readonly effect: 'put' | 'delete' | 'keep'; readonly bytes: Uint8Array; readonly result: Uint8Array }
}

/** Describes the rows of CF default that have a TTL, for the expiry sweeper. */
export interface ExpiringRows {
  /** All such rows are in [start, end). */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** The number of bytes at the end of a value that hold its expiry time. */
  readonly tailBytes: number
  /** @param row  its value may be cut to the last `tailBytes` */
  isExpired(row: Row, nowMs: number): boolean
}

/** The clock for setting and checking TTLs (server/store/cluster-clock.ts). */
export interface TtlClock {
  /** Whether another node's clock has been read. Until then, no row may be deleted or overwritten for being expired. */
  readonly isConfirmed: boolean
  /** Wall time in ms. A row has expired if its expiry time is not later. */
  nowMs(): number
  /** How far `nowMs` may be behind. It is added to each new TTL. */
  paddingSeconds(): number
}

/** Trusts the local wall clock. */
export const localTtlClock = ({ clock }: Env): TtlClock => ({
  isConfirmed: true,
  nowMs: () => clock.wallMs(),
  paddingSeconds: () => 0,
})

/** The GC rules for MVCC versions (mvcc/gc.ts). */
export interface VersionedRows {
  /** The range of CF write that holds a key's versions at or below the horizon. */
  versionsAt(engineKey: Uint8Array, horizon: Ts): { readonly start: Uint8Array; readonly end: Uint8Array }
  /**
   * @param isAll  whether `rows` is that whole range or only its beginning
   * @returns the rows that can be deleted, in one batch
   */
  garbageOf(rows: readonly Row[], horizon: Ts, isAll: boolean): readonly { readonly cf: Cf; readonly key: Uint8Array }[]
  /** Classifies commit records, which must come in key order. The classifier throws a StorageError for a bad record. */
  classifierAt(horizon: Ts): (row: Row) => 'keep' | 'drop' | 'end'
  /** The key of a record's value in CF default, if it has one there. */
  longValueKey(row: Row): Uint8Array | undefined
  isDelete(record: Uint8Array): boolean
}

/**
 * What a data service (rawkv, txn) needs from a store. An exception in a `done` callback, or in the callback of a cold read, never reaches
 * the store: it is logged, and the callback is called again with an error (common/containment.ts).
 */
export interface RegionStore {
  /**
   * Proposes packed records (`BatchOp` or `ApplyOp`) to one region. All keys must be inside `range`, which is checked against the region
   * now and again at apply.
   * `done` runs once, in a later turn, with one of:
   * - the results of the conditional operations, in order;
   * - a region error: the write was certainly not applied;
   * - `Undetermined`: leadership was lost while the write was in flight, or it timed out.
   */
  write(
    context: RequestContext,
    range: RequestRange,
    records: Uint8Array,
    done: (result: Result<readonly Uint8Array[], ServerError>) => void,
    options?: WriteOptions,
  ): void
  /**
   * Deletes the rows of one kind from CF default, a page at a time, where a range tombstone would also delete the other kind.
   * After an error a part of the range may be deleted. Repeating the request deletes the rest.
   */
  deleteRows(job: RowDeletes, done: (result: Result<unknown, ServerError>) => void): void
  /**
   * Gets a linearizable view of one region, once a quorum has confirmed the leader (docs/design/pauses.md). `done` runs before `read`
   * returns if no confirmation is needed, as for a sole voter. The view's reader is valid only during `done`. An asynchronous read that
   * starts there sees the state at that moment.
   */
  read(context: RequestContext, range: RequestRange, done: (result: Result<RegionView, ServerError>) => void): void
  /** Like `read`, but it reads during the confirmation, and holds back the response. */
  readPoint<T>(context: RequestContext, range: RequestRange, read: PointRead<T>): void
  /** Like `read`, for a transaction. A timestamp below the lease's horizon needs no confirmation. */
  readAt(
    context: RequestContext,
    range: RequestRange,
    times: ReadTimes,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void
  /**
   * Gets a view of the local replica once it has applied `index`. The view is linearizable if the leader supplied `index` after the read
   * began. A replica that is far behind returns an error.
   */
  readReplica(
    context: RequestContext,
    range: RequestRange,
    index: LogIndex,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void
  /** The leader of the request's region, as far as the local replica knows. Undefined if this store is the leader. */
  leaderOf(context: RequestContext, range: RequestRange): Result<PeerRef | undefined, ServerError>
  /** The latest term that the local replica has seen. Undefined if there is no local replica. */
  termOf(regionId: RegionId): Term | undefined
  /** Where versions were ingested into the local replica, as of its applied index. Empty if there is no initialized replica. */
  ingestHistory(regionId: RegionId): IngestHistory
  /** The region of the local replica that contains the key. */
  regionAt(engineKey: Uint8Array): Region | undefined
  /**
   * The GC safe point: older versions may have been deleted. Check it *after* a read, in the same turn. It advances before any version is
   * deleted.
   */
  readonly safePoint: Ts
  /** A rough overload signal, for rejecting requests early. Reject only where the store `leads`, or clients never learn of the leader. */
  readonly isBusy: boolean
  /** The limit that makes it busy, in words for a client. */
  readonly busyReason?: string | undefined
  leads(regionId: RegionId): boolean
  /** For a request that is redirected without a handler. @returns the peer id of the leader that NotLeader would name now, or 0 */
  redirect(regionId: RegionId): number
  /** Registers an observer, and immediately calls its `onLeading` for the regions that this store leads. */
  observe(observer: RegionObserver): void
  /** Lets the leases end at timestamps. Call it before the store handles any message. */
  useTime(time: PdTime): void
}

/** A read of a few keys at their latest version. */
export interface PointRead<T> {
  /** Reads from the view. It may run twice, so it must change nothing, and its result must own its bytes. */
  readonly serve: (view: RegionView, respond: (result: Result<T, ServerError>) => void) => void
  /** The size of a result, for the limit on those that are held back. With Infinity, the read runs again once it is confirmed. */
  readonly bytesOf: (value: T) => number
  readonly respond: (result: Result<T, ServerError>) => void
}

/** The timestamps of a transactional request. */
export interface ReadTimes {
  /** The view must have everything that commits at or below this timestamp. Absent for a read of the latest version. */
  readonly ts?: Ts | undefined
  /**
   * Set if the caller goes on to add or remove versions, which commit above this timestamp. If an earlier leader may still serve reads
   * there, the read waits until PD has passed them. It fails with `MaxTimestampNotSynced` if that takes too long.
   */
  readonly commitsAbove?: Ts | undefined
}

/** For a result that must be current, although no timestamp says so. It is above every horizon, so it takes a ReadIndex round. */
export const confirmedRead: ReadTimes = { ts: tsMax }
/** For a further page of a request whose first view was confirmed. The replica has only advanced since, so the lease is enough. */
export const furtherPage: ReadTimes = { ts: tsZero }
/** For an ingest or a range delete, which changes what is visible at any timestamp. */
export const beforeBulkWrite: ReadTimes = { commitsAbove: tsZero }

/** Whether a commit just above `ts` could land where an earlier leader still serves reads. */
export const isBelowFloor = (ts: Ts, { floorMs }: { readonly floorMs: number }): boolean =>
  floorMs !== 0 && physicalOf(ts) < floorMs

/**
 * How far a lease's horizon may be ahead of a timestamp that PD has issued. It is part of the protocol: a restarted store relies on it
 * for the horizons that it has forgotten.
 */
export const horizonLeadMsMax = 1_500

/** A store's knowledge of PD's time, as the physical parts of timestamps. */
export interface PdTime {
  /** PD has issued a timestamp at this time, and calculated commit timestamps are above that. 0 if none is known. */
  readonly issuedMs: number
  readonly estimateMs: number
  /** Updates the times with a request that is sent after this call. @param then  gets false if PD does not respond */
  fetch(then: (isFetched: boolean) => void): void
}

export interface RowDeletes {
  readonly context: RequestContext
  /** The pinned range, which lies inside the region of the context. */
  readonly range: RequestRange
  readonly kind: 'raw' | 'txn'
  readonly options?: WriteOptions
  readonly isLate?: () => boolean
}

export type BeforeEvent = 'transfer' | 'stop' | 'split' | 'merge'

/**
 * Region events, for services that keep leader-only state in memory. All calls come from inside the store's turn, so an observer must
 * defer its own calls to the store (`env.defer`).
 */
export interface RegionObserver {
  /**
   * This store leads the region and has applied all writes of earlier leaders. It is called again for a new term of the same leader, and
   * after the region has absorbed a neighbour.
   * @param applied  `onApplied` reports only entries after this index
   */
  onLeading?(region: Region, term: Term, applied: LogIndex): void
  /** The leadership has ended, and its in-memory state is lost. A new one may begin immediately. */
  onFollowing?(regionId: RegionId): void
  /**
   * Leader only: a committed entry is being written to the engine. Called in log order, before the entry is reported as visible.
   * @param records  packed records (engine/api.ts) as proposed, including conditional operations (`ApplyOp`); borrowed
   */
  onApplied?(regionId: RegionId, index: LogIndex, records: Uint8Array): void
  /** Leader only: staged files were ingested by the entry at `index`. `onApplied` does not report their rows. */
  onIngested?(regionId: RegionId, index: LogIndex): void
  /**
   * Called on every replica, before the new regions elect leaders. The regions are in key order, and the last keeps the parent's id.
   * @param index  of the split entry in the parent's log
   */
  onSplit?(regions: readonly Region[], index: LogIndex): void
  /** Leader only: a split or PrepareMerge is in the log but not yet applied. It may never take effect. */
  onReshaping?(regionId: RegionId, index: LogIndex): void
  /** The region's peers or their roles have changed. Called on every replica. */
  onMembers?(region: Region): void
  /** The local replica has seen a newer term. Called before it sends any message in that term. */
  onTerm?(regionId: RegionId, term: Term): void
  /** A Raft snapshot has replaced all rows of the replica. */
  onInstalled?(region: Region): void
  /** The replica was destroyed, and its rows are being deleted. */
  onDestroyed?(regionId: RegionId): void
  /**
   * The leader is about to transfer leadership, stop, split or merge. The observer should replicate what the next leader needs, and then
   * call `ready`. The store waits for a bounded time. The event may still fail, in which case the leadership continues.
   */
  before?(event: BeforeEvent, region: Region, term: Term, ready: () => void): void
  /** Leader only. @returns why the region must not be merged into another one now */
  mergeObstacle?(regionId: RegionId): string | undefined
}

/** The log position of a write. If two have the same index, the one with the higher term has replaced the other. */
export interface EntryPlace {
  readonly index: LogIndex
  readonly term: Term
}

/**
 * A write is first *proposed*, then *committed*, then *visible*. `done` reports the last stage, and these callbacks the earlier ones. They
 * run inside the store's turn, so they must defer their own calls to the store (`env.defer`).
 */
export interface WriteOptions {
  /** The write is in the leader's log, and this leader applies its log in order. A later leader may not have the write. */
  readonly onProposed?: ((at: EntryPlace) => void) | undefined
  /**
   * A majority has the write, so every replica will apply it, even if `done` reports `Undetermined` because the store stops. Readers may
   * not see it yet. Only `done` reports the result of a conditional operation.
   */
  readonly onCommitted?: ((at: EntryPlace) => void) | undefined
  /**
   * Runs when an admitted write is visible or can no longer be applied by this leader. That is before `done`, except after `Undetermined`:
   * then it is when the entry is applied or a new term begins. Hold the write's latches and other resources until then. It does not run
   * for a write that was rejected at admission.
   */
  readonly onSettled?: (() => void) | undefined
  /** The term of the view that the write was computed from. In any other term the write fails with `StaleCommand`. */
  readonly term?: Term
  /**
   * Together with `term`: the write fails with StaleCommand if a transaction's write follows this index in the region's log. A
   * transaction's write is one that has `term` and lacks this option.
   */
  readonly noTxnWriteAfter?: LogIndex
  /** The write frees space or unblocks other requests, so it may use the disk reserve. */
  readonly mayUseReserve?: boolean
}

export interface RegionView {
  readonly reader: EngineReader
  /**
   * Pins the engine's current state, for several reads or for reads in later turns. Call it while `reader` is valid, and release the pin
   * after the last read.
   */
  pin(request: PinRequest): Result<Pin, ServerError>
  /**
   * Call it when an asynchronous read completes: its rows may meanwhile have been removed in a way that ignores engine snapshots.
   * @returns the error to send instead of the result
   */
  ended(readTs?: Ts): ServerError | undefined
  /** Records the size of a client's read, for the heat map. */
  countRead(bytes: number): void
  /** Runs a client's read on the caches. While the region's reads keep missing them, it may return `cold` without running it. */
  tryCaches<T>(read: () => Hot<T>): Hot<T>
  /** Call it when a read thread has served a read, with the arguments of its `ReadDone`. */
  countColdRead(blocksRead: number | undefined, wasResident?: boolean): void
  /** Returns `visibleIndex` for a follower read. From then on the leader sends new commit indexes to followers without delay. */
  indexForReplica(): LogIndex
  readonly region: Region
  /** The reader sees all entries up to this index, and possibly later ones. */
  readonly visibleIndex: LogIndex
  /** The leader's term. Pass it as `WriteOptions.term` with a write that depends on this read. */
  readonly term: Term
  /** The time below which an earlier leader may still serve reads, so that nothing may commit there; 0 once PD has passed it. */
  readonly floorMs: number
  /** The trace of the request. */
  readonly trace?: RequestTrace | undefined
  /** `TtlClock.nowMs`, by which this read treats rows as expired. */
  readonly nowMs: number
  /** Reports a read failure to the store. @returns the error for the client */
  failed(regionId: RegionId, error: StorageError): ServerError
}

export interface PinRequest {
  /** The part of the region that is read, in engine keys. Default: the whole region. */
  readonly range?: { readonly start: Uint8Array; readonly end: Uint8Array }
  /** GC keeps the versions that a read at this timestamp needs while the pin is held. Omit it for unversioned rows. */
  readonly readTs?: Ts
  /** The pin's duration: at most `storeLimits.pinMsMax`. Default: the request's remaining time. */
  readonly forMs?: number
}

/**
 * A stable view of the engine. The store ends a pin when it times out, and before it removes the pin's rows in a way that ignores engine
 * snapshots. All reads, including those in progress, then fail with `PinEndedError` (thrown, or passed to the callback).
 */
export interface Pin extends EngineReader {
  readonly region: Region
  /** The pin includes all entries of the region up to this index, and possibly later ones. */
  readonly visibleIndex: LogIndex
  /** The snapshot for reading on another thread. Check `RegionView.ended` after such a read. */
  readonly shared?: SharedSnapshot | undefined
  /** Restarts the pin's timeout. */
  renew(forMs?: number): void
  /** Releases the pin. Idempotent. */
  release(): void
}

/** A read failed for a reason that says nothing about the disk. `refusal` is the error for the client. */
export class RefusedReadError extends StorageError {
  constructor(
    readonly refusal: ServerError,
    message = `a read was refused: ${refusal.kind}`,
  ) {
    super('closed', message)
  }
}

/** A pinned state was released during a read. */
export class PinEndedError extends RefusedReadError {
  constructor(refusal: ServerError) {
    super(refusal, `the engine snapshot of a read was released: ${refusal.kind}`)
  }
}

/** Reports a failed read to the store. @returns the error for the client @throws `thrown`, if it is not a StorageError */
export function readFailure(view: RegionView, thrown: unknown): ServerError {
  if (thrown instanceof RefusedReadError) return thrown.refusal
  if (!(thrown instanceof StorageError)) throw thrown
  return view.failed(view.region.regionId, thrown)
}

/** Runs a cold read of a view on a read thread. @param start  returns undefined when the read pool is full */
export function readLater<T>(
  view: RegionView,
  start: (done: ReadDone<T>) => PendingRead | undefined,
  take: (value: T) => void,
  fail: (result: Result<never, ServerError>) => void,
): void {
  const pending = start((result, blocks, wasResident) => {
    view.countColdRead(blocks, wasResident)
    const ended = view.ended()
    if (ended !== undefined) fail(err(ended))
    else if (result.ok) take(result.value)
    else fail(err(readFailure(view, result.error)))
  })
  if (pending === undefined)
    fail(err({ kind: 'ServerIsBusy', reason: 'too many reads are waiting for the disk', backoffMs: 20 }))
}

/** @param failed  the heartbeats of a request that has failed */
export type HeartbeatsDone = (
  operators: readonly ReceivedOperator[],
  isKnown: boolean | undefined,
  failed?: readonly RegionBeat[],
) => void

/** The store's requests to PD. Callbacks run in a later turn, and get undefined if PD is unreachable. */
export interface StorePd {
  allocIds(count: number, done: (first: number | undefined) => void): void
  /**
   * Has PD end the log backup, before an unsafe recovery creates regions.
   * @param done  gets a timestamp from after that; undefined if it has failed
   */
  announceRecovery(done: (now: Ts | undefined) => void): void
  askSplit(region: Region, count: number, done: (ids: readonly SplitIds[] | undefined) => void): void
  reportSplit(regions: readonly Region[], isAutomatic: boolean): void
  /**
   * @param led  summarizes the regions that this store leads, once all have been reported; called when the last of `beats` is sent
   * @param done  `isKnown` is whether the summary matches PD's state; undefined if none was compared
   */
  regionHeartbeat(beats: readonly RegionBeat[], done: HeartbeatsDone, led?: () => LedSummary): void
  storeHeartbeat(stats: StoreStats): void
  /** For stale peer cleanup: PD's view of the region, which shows whether a peer is still a member. */
  getRegionById(regionId: RegionId, done: (region: Region | undefined) => void): void
  /** The region that currently contains the key. */
  getRegion(engineKey: Uint8Array, done: (region: Region | undefined) => void): void
  /** The stores in PD's latest heartbeat response, except tombstones. Sends no request; empty before the first response. */
  storeIds(): readonly StoreId[]
  /** Whether the latest request to PD got no response. */
  readonly isUnreachable?: boolean
}

/** CRC-32C. @param before  the checksum of the preceding bytes; 0 at the start */
export type Checksum = (bytes: Uint8Array, before: number) => number

export interface DiskTimes {
  /** A synced append to the Raft log has completed. @param isDiskSlow  all syncs have been slow for several seconds */
  onLogSynced(ms: number, isDiskSlow: boolean): void
  /** A batch is sent to the engine. @returns a function to call when it has been written */
  onEngineWrite(): (() => void) | undefined
}

export interface StoreDependencies {
  readonly env: Env
  readonly storeId: StoreId
  readonly engine: Engine
  readonly raftLog: RaftLog
  /** The same log, without the count of its syncs. A store that forgets a safe point has broken no promise. Default: `raftLog`. */
  readonly safePointLog?: RaftLog
  readonly links: RaftLinks
  /** A bulk connection to another store (snapshots), undefined while its address is unknown. */
  readonly bulkChannel: (to: StoreId) => RpcChannel | undefined
  /** The store's share of its node's snapshot rate. If omitted, `config.snapshotBytesPerSecond` always applies. */
  readonly snapshotRate?: RateBorrower | undefined
  readonly pd: StorePd
  /** The locations of the other stores. If omitted, all count as near, stable and equally fit to lead. */
  readonly topology?: Topology
  /** Whether a store has been silent for so long that PD replaces its replicas. No Raft entries are kept for it then. */
  readonly isStoreDown?: (storeId: StoreId) => boolean
  /** The detectors of the store's host, polled once a second. */
  readonly detectConditions?: (() => readonly Condition[]) | undefined
  /** The checksum for Raft snapshots. Default: wire/crc32c.ts, which is several times slower than the addon's. */
  readonly checksum?: Checksum | undefined
  readonly evaluator: ApplyEvaluator
  /** Describes the rows that have a TTL. If omitted, expired rows are not swept. */
  readonly expiring?: ExpiringRows
  /** The clock by which raw keys expire. Default: `localTtlClock`. */
  readonly ttlClock?: TtlClock
  /** The MVCC GC rules. If omitted, old versions are not collected. */
  readonly versions?: VersionedRows
  readonly config: StoreConfig
  /** Called for a broken invariant or a disk failure. The process must exit: the store does not resume. */
  readonly onFatal: (error: Error) => void
  /** Records disk latencies. If omitted, they are not measured. */
  readonly diskTimes?: DiskTimes | undefined
  /**
   * The space on the store's disk, polled about once a second. If omitted, the disk is never considered full.
   * @param isFresh  a cached sample will not do
   */
  readonly diskSpace?: (isFresh?: boolean) => {
    readonly capacityBytes: number
    readonly availableBytes: number
    readonly heldBackBytes?: number
    /** With `raftstore.capacity`: what the engine and the Raft log leave of it. */
    readonly quotaBytes?: number
    readonly raftLog?: { readonly capacityBytes: number; readonly availableBytes: number }
    /** This store's part of a disk that several stores use. It is reported instead of the whole. */
    readonly share?: { readonly capacityBytes: number; readonly availableBytes: number }
  }
  /** Returns why a key is not a valid region boundary. Default: every key is valid. */
  readonly validateBoundary?: (key: Uint8Array) => string | undefined
  /** Returns why a valid boundary may not be created now. Unsafe recovery, which keeps existing boundaries, does not call it. */
  readonly validateSplitKey?: (key: Uint8Array) => string | undefined
  /** Converts a row's key to a region boundary by removing its timestamp; undefined if it cannot be one. Default: the key itself. */
  readonly boundaryOf?: (row: Uint8Array) => Uint8Array | undefined
}

/** A replica at the entry of a consistency check. */
export interface CheckPoint {
  readonly region: Region
  readonly index: LogIndex
  /** Versions that are visible only below this timestamp are not compared, nor are rows that have expired by `wallMs`. */
  readonly horizon: Ts
  readonly wallMs: number
  /** The replica's rows at exactly that entry, or the reason why they cannot be compared. The listener must release the pin. */
  readonly pin: Result<Pin, ServerError>
}

/** A local replica in which a read found a bad record. */
export interface SuspectReplica {
  readonly region: Region
  readonly peerId: PeerId
  /** The store of the region's leader, if known. */
  readonly leader: StoreId | undefined
  readonly reason: string
}

/** A region whose automatic consistency check is due. */
export interface DueCheck {
  readonly region: Region
  readonly leader: StoreId
}

export interface StoreChecks {
  /** Registers the function that starts automatic checks. It is called about once a second while any is pending. */
  onPending(listener: () => void): void
  /** The check that has been due for longest. It comes due again unless `conclude` reports it as complete. */
  takeDue(): DueCheck | undefined
  /** Records the outcome of the check at an entry. */
  conclude(regionId: RegionId, index: LogIndex, outcome: CheckOutcome): void
  /** Proposes a consistency check on the leader. `done` runs after the local listener has received the check point. */
  propose(
    context: RequestContext,
    safePoint: Ts,
    done: (result: Result<Pick<CheckPoint, 'region' | 'index'>, ServerError>) => void,
  ): void
  /** Registers the listener for check entries applied on this store. Entries replayed at restart or skipped by a snapshot are omitted. */
  listen(listener: (point: CheckPoint) => void): void
  /** Registers the listener for reads that found a bad record. It may compare the replicas and call `markDamaged`. */
  onBadRecord(listener: (suspect: SuspectReplica) => void): void
  /** Marks the local replica as damaged, so that PD replaces it. Call it only if the other replicas are intact. */
  markDamaged(suspect: SuspectReplica): void
}

/** The store's interface for server/ and sim/. */
export interface StoreApi extends RegionStore {
  /** Recovers from the engine and the Raft log, and starts ticking. Synchronous. @throws StorageError */
  start(): void
  /** Creates a new cluster's first region, with this store as its only voter. Call it before `start`. */
  bootstrapRegion(region: Region): void
  onRaft(envelope: RaftEnvelope): void
  onLinkDown(storeId: StoreId): void
  onLinkUp(storeId: StoreId): void
  /** PD's list of stores whose disks are full or nearly full. */
  onShortOfSpace(full: readonly StoreId[], low: readonly StoreId[]): void
  /** PD has a new leader or a new store. The store reports the regions that it leads again, gradually if PD already knows them. */
  onPdForgot(): void
  /** Call it after changing the store's `config` in place. */
  onConfigChanged(): void
  /** PD's current GC safe point. */
  onSafePoint(safePoint: Ts): void
  /** Before a leader transfer to this replica: loads the entries from `fromIndex` on, which a follower lacks, into the log cache. */
  warmLog(regionId: RegionId, fromIndex: number, done: () => void): void
  /** For each region that this store leads, the first log index that a member still needs; 0 for any other. */
  logNeeds(regionIds: readonly RegionId[]): readonly number[]
  /** Incoming raft snapshot stream (handlers of the Snapshot* RPCs). */
  readonly snapshots: {
    begin(
      snapshotId: string,
      envelope: RaftEnvelope,
      totalBytes: number,
      done: (error: ServerError | undefined) => void,
    ): void
    chunk(
      snapshotId: string,
      sequence: number,
      rows: Uint8Array,
      crc32c: number,
      done: (error: ServerError | undefined) => void,
    ): void
    end(snapshotId: string, chunks: number, crc32c: number, done: (error: ServerError | undefined) => void): void
    /** Sends a snapshot on behalf of a region's leader. */
    readonly delegate: RpcHandler<'DelegateSnapshot'>
  }
  /**
   * Splits a region. As with writes, a region error means that the split will not happen, and `Undetermined` that it may.
   * @param keys  ascending engine keys, each the end of a new region; if empty, the region is split roughly in half
   */
  splitRegion(
    context: RequestContext,
    keys: readonly Uint8Array[],
    done: (result: Result<readonly Region[], ServerError>) => void,
  ): void
  transferLeader(context: RequestContext, to: StoreId, done: (error: ServerError | undefined) => void): void
  readonly checks: StoreChecks
  readonly ingests: StoreIngests
  /** The handlers of unsafe recovery. */
  readonly unsafeRecovery: { readonly survey: RpcHandler<'SurveyReplicas'>; readonly carryOut: RpcHandler<'Salvage'> }
  peers(regionId: RegionId | 0): readonly PeerInfo[]
  /** Up to `countMax` replicas whose region may have a voter that is stuck behind its leader. */
  lagSuspects(countMax: number): readonly PeerInfo[]
  /** The regions that this store would read under a lease now. It changes nothing: the simulator calls it after each event. */
  leasedRegions(): readonly Region[]
  /** The regions that wait for a check of their size, which may split them. The simulator waits for these. */
  queuedSizeChecks(): number
  /** Whether a merge's target has taken this source over, so that `peers` reports the commit index that the merge proves. */
  isClaimedByMerge(regionId: RegionId): boolean
  /** The region of the local replica that contains the greatest key below this one. The empty key means the end of the key space. */
  regionBefore(engineKey: Uint8Array): Region | undefined
  stats(): StoreStats
  readonly traffic: TrafficMeter
  readonly budget: BackgroundBudget
  /** Transfers leaders for at most `timeoutMs`, then stops ticking and drains applies. The engine and the log stay open. */
  stop(timeoutMs: number, done: () => void): void
  /** Counters and gauges for /metrics, by metric name. */
  metrics(): Readonly<Record<string, number>>
}
