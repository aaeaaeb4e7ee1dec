import { StorageError } from '../common/errors.js'
import type { ServerError } from '../common/errors.js'
import type { Env } from '../common/env.js'
import type { LogIndex, PeerId, RegionId, StoreId, Term, Ts } from '../common/ids.js'
import type { KeyRange } from '../common/key-range.js'
import type { LedSummary } from '../common/led-regions.js'
import type { PeerRef, Region } from '../common/region.js'
import type { RequestTrace } from '../common/request-trace.js'
import { err } from '../common/result.js'
import type { Result } from '../common/result.js'
import type { TrafficMeter } from '../common/traffic.js'
import type { Cf, Engine, EngineReader, PendingRead, RaftLog, ReadDone, Row } from '../engine/api.js'
import type { RaftLinks, RpcChannel, RpcHandler } from '../transport/api.js'
import type { Feature } from '../wire/features.js'
import type {
  PeerInfo, RaftEnvelope, ReceivedOperator, RegionBeat, RequestContext, SplitIds, StoreStats,
} from '../wire/messages.js'

/** Ops of the state machine that are resolved at apply; numbers continue engine/api BatchOp. */
export const ApplyOp = { Section: 16, CompareAndSwap: 17, PutTtl: 18 } as const

/**
 * Room in front of packed records: who allocates them with allocateRecords saves the store a copy, which it would make to
 * put the header of an entry there. Worth it for large values.
 */
export const recordsHeadroomBytes = 20
export const allocateRecords = (bytes: number): Uint8Array =>
  new Uint8Array(recordsHeadroomBytes + bytes).subarray(recordsHeadroomBytes)

/** Decides one conditional operation at apply. Pure and deterministic: same input, same output on every replica. */
export interface ApplyEvaluator {
  /** Does the operation not look at the stored value? Then it is not read. */
  isBlind(op: number): boolean
  /**
   * @param op       one of ApplyOp (not Section)
   * @param current  the stored value of `key` as of all earlier operations; borrowed
   * @param nowMs    wall time that the proposing leader wrote into the entry
   * @returns        `put`: bytes to store; `delete`; or `keep`. `result` is handed to the proposer, opaque to store/
   */
  evaluate(op: number, key: Uint8Array, operand: Uint8Array, current: Uint8Array | undefined, nowMs: number):
    { readonly effect: 'put' | 'delete' | 'keep'; readonly bytes: Uint8Array; readonly result: Uint8Array }
}

/** Which rows of CF default end by themselves, for whoever takes them away. */
export interface ExpiringRows {
  /** All of them are in [start, end). */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** So much of a value's end says when the row does. */
  readonly tailBytes: number
  /** @param row  its value may be cut to the last `tailBytes` */
  isExpired(row: Row, nowMs: number): boolean
}

/** The time by which TTLs begin and end (server/store/cluster-clock.ts). */
export interface TtlClock {
  /** Another node's clock has been read. Until then nothing may be deleted or overwritten because it has expired. */
  readonly isConfirmed: boolean
  /** Wall time in ms. A row has expired if its expiry time is not later. */
  nowMs(): number
  /** How far `nowMs` may be behind. It is added to each new TTL. */
  paddingSeconds(): number
}

/** Trusts the local wall clock. */
export const localTtlClock = ({ clock }: Env): TtlClock => ({ isConfirmed: true, nowMs: () => clock.wallMs(), paddingSeconds: () => 0 })

/** Rows with versions, of which old ones go (mvcc/gc.ts). */
export interface VersionedRows {
  /** Where CF write has the versions of a key at the horizon and below. */
  versionsAt(engineKey: Uint8Array, horizon: Ts): { readonly start: Uint8Array; readonly end: Uint8Array }
  /** @param isAll  these are all of them, or only the first @returns what may go of them, in one batch */
  garbageOf(rows: readonly Row[], horizon: Ts, isAll: boolean): readonly { readonly cf: Cf; readonly key: Uint8Array }[]
}

/**
 * What a data service (rawkv, txn) needs from a store. An exception in a `done` callback, or in the callback of a cold read, never reaches
 * the store: it is logged, and the callback is called again with an error (common/containment.ts).
 */
export interface RegionStore {
  /**
   * Proposes packed records (engine BatchOp or ApplyOp, CF default) to one region. All keys must be inside
   * [start, end] given here: they are checked against the region now and again at apply.
   * `done` runs once, in a later turn: the results of the conditional operations in order, a RegionError (certainly not
   * applied), or Undetermined (leadership was lost while it was in flight, or it took too long).
   */
  write(context: RequestContext, range: KeyRange, records: Uint8Array,
    done: (result: Result<readonly Uint8Array[], ServerError>) => void, options?: WriteOptions): void
  /**
   * Deletes the rows of one kind from CF default, a page at a time, where a range tombstone would also delete the other kind.
   * After an error a part of the range may be deleted. Repeating the request deletes the rest.
   */
  deleteRows(job: RowDeletes, done: (result: Result<unknown, ServerError>) => void): void
  /**
   * Linearizable view of one region: by lease when it holds (then `done` runs before read returns), else after ReadIndex.
   * The reader is valid during `done` only; what it is asked for in there to be read later is read as of then.
   */
  read(context: RequestContext, range: KeyRange, done: (result: Result<RegionView, ServerError>) => void): void
  /**
   * A view of whatever replica is here, as soon as it has everything up to `index`: where a leader said so after the read began, it shows
   * what that leader would. One that is far behind refuses.
   */
  readReplica(context: RequestContext, range: KeyRange, index: LogIndex, done: (result: Result<RegionView, ServerError>) => void): void
  /** Who leads the region of a request that came here, as far as its replica here knows; undefined: this store does. */
  leaderOf(context: RequestContext, range: KeyRange): Result<PeerRef | undefined, ServerError>
  /** The newest term that the replica here has heard of; undefined: there is none. */
  termOf(regionId: RegionId): Term | undefined
  /** The region of which a replica here holds the key. */
  regionAt(engineKey: Uint8Array): Region | undefined
  /** Does every replica understand it? Whatever came with a feature is proposed only then. Once true, true for ever. */
  supports(feature: Feature): boolean
  /**
   * Of what was there at older timestamps some may have gone. To be looked at *after* something was read, and in the same turn: it is known
   * here before anything goes.
   */
  readonly safePoint: Ts
  /** Rough load figure for refusing early. */
  readonly isBusy: boolean
  /** Hears from now on what regions go through, and at once which ones are led here. */
  observe(observer: RegionObserver): void
}

export interface RowDeletes {
  readonly context: RequestContext
  /** Inside the region of the context. */
  readonly range: KeyRange
  readonly kind: 'raw' | 'txn'
  readonly options?: WriteOptions
  readonly isLate?: () => boolean
}

export type BeforeEvent = 'transfer' | 'stop' | 'split' | 'merge'

/**
 * For who keeps something in memory that belongs to the leader of a region: what becomes of it. All calls come from inside the
 * store's turn: whoever has something to ask of the store then does it later (`env.defer`).
 */
export interface RegionObserver {
  /**
   * This store leads the region, and knows all that earlier leaders wrote. A new term of the same leader is another leadership, and so is
   * one in the same term over a region that has taken its neighbour.
   * @param applied  entries up to there are not told by `onApplied`
   */
  onLeading?(region: Region, term: Term, applied: LogIndex): void
  /** That leadership is over; another may follow at once. What only it knew is lost to the region. */
  onFollowing?(regionId: RegionId): void
  /**
   * Of a region that is led here: an entry is committed and on its way to the engine, in order, before anybody hears that it is visible.
   * @param records  packed (engine/api.ts), as they were proposed: of CF default some may be conditional (ApplyOp); borrowed
   */
  onApplied?(regionId: RegionId, index: LogIndex, records: Uint8Array): void
  /**
   * Left to right; the last has the id of the region that was cut. Told by every replica. A child's leader is elected after this.
   * @param index  of the entry, in the log of the region that was cut
   */
  onSplit?(regions: readonly Region[], index: LogIndex): void
  /** Of a region that is led here: a split, or the beginning of its merge, is in the log and not applied. It may come to nothing. */
  onReshaping?(regionId: RegionId, index: LogIndex): void
  /** Others are members of the region, or in other roles. Told by every replica. */
  onMembers?(region: Region): void
  /** The replica here has heard of a newer term, and has told nobody yet. */
  onTerm?(regionId: RegionId, term: Term): void
  /** A raft snapshot has taken the place of all rows. */
  onInstalled?(region: Region): void
  /** The replica is gone, and its rows go. */
  onDestroyed?(regionId: RegionId): void
  /**
   * A leader is about to give its region away, to stop, to cut it, or to make it one with its neighbour: what the next leader must know
   * goes through raft now. The event waits for `ready`, for a bounded time. It may fail, and the leadership go on.
   */
  before?(event: BeforeEvent, region: Region, term: Term, ready: () => void): void
}

/** Which entry of a region's log a write went into. Of two with one index, that of the higher term is there. */
export interface EntryPlace {
  readonly index: LogIndex
  readonly term: Term
}

/**
 * A write goes through three stages: it is *proposed*, *committed*, and *visible*, of which `done` tells. Who need not wait for all of
 * them is told of the others, from inside the store's turn: whoever has something to ask of the store then does it later (`env.defer`).
 */
export interface WriteOptions {
  /**
   * The leader's log has it: this leadership applies it behind all that was proposed before, and before all that will be. Another
   * leader may never have heard of it.
   */
  readonly onProposed?: ((at: EntryPlace) => void) | undefined
  /**
   * A majority has it: it is applied on every replica, whoever leads, whatever `done` says (a store that stops says Undetermined).
   * Those who read may not see it yet. Of a conditional operation only `done` tells the outcome.
   */
  readonly onCommitted?: ((at: EntryPlace) => void) | undefined
  /**
   * Runs once a write that was let in can no longer be applied by this leader: before `done`, or, after an Undetermined, when
   * its entry is applied after all or another term leads. What belongs to the write is not free before. Of a write that was not let in only
   * `done` is heard.
   */
  readonly onSettled?: (() => void) | undefined
  /** Of the view on which it was decided: a leadership that was lost and won again in between is StaleCommand. */
  readonly term?: Term
  /**
   * Together with `term`: the write fails with StaleCommand if a transaction's write follows this index in the region's log. A
   * transaction's write is one that has `term` and lacks this option.
   */
  readonly noTxnWriteAfter?: LogIndex
  /** It ends something that takes up space, or keeps others waiting: also an almost full disk takes it. */
  readonly isRelief?: boolean
}

export type { KeyRange }

export interface RegionView {
  readonly reader: EngineReader
  /**
   * What the engine has now, for who asks it more than one question, or later. To be asked for as long as the reader is valid, and
   * released when the last answer is there.
   */
  pin(wish: PinWish): Result<Pin, ServerError>
  /**
   * To be asked when a read that left the event loop has its answer: the rows may have gone meanwhile in a way that does not look
   * at readers. @returns what the caller is told instead
   */
  ended(readTs?: Ts): ServerError | undefined
  /** A client's read is answered with so many bytes: for the heat map. */
  countRead(bytes: number): void
  /** `visibleIndex`, for a follower that will wait for it: followers hear of commits at once from now on. */
  indexForReplica(): LogIndex
  readonly region: Region
  /** The reader has everything up to this entry; perhaps some more. */
  readonly visibleIndex: LogIndex
  /** Of this leadership, for what is written in the light of what was read. */
  readonly term: Term
  /** Of the request that reads. */
  readonly trace?: RequestTrace | undefined
  /** `TtlClock.nowMs`, by which this read treats rows as expired. */
  readonly nowMs: number
  /** The reader failed, at once or later: the store acts on it. @returns what the caller is told */
  failed(regionId: RegionId, error: StorageError): ServerError
}

export interface PinWish {
  /** What is read of the region, in engine keys. Absent: all of it. */
  readonly range?: { readonly start: Uint8Array; readonly end: Uint8Array }
  /** Versions that a reader at this timestamp needs stay, as long as the pin stands. Absent: what has no versions is read. */
  readonly readTs?: Ts
  /** At most storeLimits.pinMsMax. Absent: as long as the request has time. */
  readonly forMs?: number
}

/**
 * A state of the engine that stays as it is while somebody reads in it. It ends by itself when its time is over, and before rows that
 * it covers are taken away without regard to readers: from then on every read fails with PinEndedError (thrown, or as its answer), those
 * under way as well.
 */
export interface Pin extends EngineReader {
  readonly region: Region
  /** Everything up to this entry of the region is in it; perhaps some more. */
  readonly visibleIndex: LogIndex
  /** It gets on: its time begins anew. */
  renew(forMs?: number): void
  /** Idempotent. */
  release(): void
}

/** A read failed for a reason that says nothing about the disk. `refusal` is the error for the client. */
export class RefusedReadError extends StorageError {
  constructor(readonly refusal: ServerError, message = `a read was refused: ${refusal.kind}`) { super('closed', message) }
}

/** A pinned state was released during a read. */
export class PinEndedError extends RefusedReadError {
  constructor(refusal: ServerError) { super(refusal, `a pinned state was let go: ${refusal.kind}`) }
}

/** Reports a failed read to the store. @returns the error for the client @throws what is no StorageError */
export function readFailure(view: RegionView, thrown: unknown): ServerError {
  if (thrown instanceof RefusedReadError) return thrown.refusal
  if (!(thrown instanceof StorageError)) throw thrown
  return view.failed(view.region.regionId, thrown)
}

/** Runs a cold read of a view on a read thread. @param start  returns undefined when the read pool is full */
export function readLater<T>(view: RegionView, start: (done: ReadDone<T>) => PendingRead | undefined,
  take: (value: T) => void, fail: (result: Result<never, ServerError>) => void): void {
  const pending = start((result, blocks) => {
    view.trace?.addBlocks(blocks)
    const ended = view.ended()
    if (ended !== undefined) fail(err(ended))
    else if (result.ok) take(result.value)
    else fail(err(readFailure(view, result.error)))
  })
  if (pending === undefined) fail(err({ kind: 'ServerIsBusy', reason: 'too many reads wait for the disk', backoffMs: 20 }))
}

export type BeatsDone = (operators: readonly ReceivedOperator[], isKnown: boolean | undefined) => void

/** What a store asks of PD. Fire and forget with callbacks in later turns; undefined = PD not reachable. */
export interface StorePd {
  allocIds(count: number, done: (first: number | undefined) => void): void
  askSplit(region: Region, count: number, done: (ids: readonly SplitIds[] | undefined) => void): void
  reportSplit(regions: readonly Region[]): void
  /**
   * @param led  of a store that has told of all regions it leads: asked for when the last of `beats` leaves
   * @param done  isKnown: is that what PD knows? undefined: nobody asked it
   */
  regionHeartbeat(beats: readonly RegionBeat[], done: BeatsDone, led?: () => LedSummary): void
  storeHeartbeat(stats: StoreStats): void
  /** Is this peer still a member, as far as PD knows? For stale-peer cleanup. */
  getRegionById(regionId: RegionId, done: (region: Region | undefined) => void): void
  /** Who has this key now? */
  getRegion(engineKey: Uint8Array, done: (region: Region | undefined) => void): void
}

/** CRC-32C. @param before  that of the bytes before these; 0 at the start */
export type Checksum = (bytes: Uint8Array, before: number) => number

export interface DiskTimes {
  /** A synced append to the raft log has ended. @param isDiskSlow  all of them are slow, for seconds now */
  onLogSynced(ms: number, isDiskSlow: boolean): void
  /** A batch goes to the engine. @returns to be called when the engine has it */
  onEngineWrite(): (() => void) | undefined
}

export interface StoreDependencies {
  readonly env: Env
  readonly storeId: StoreId
  readonly engine: Engine
  readonly raftLog: RaftLog
  readonly links: RaftLinks
  /** A bulk connection to another store (snapshots), undefined while its address is unknown. */
  readonly bulkChannel: (to: StoreId) => RpcChannel | undefined
  readonly pd: StorePd
  /** Of raft snapshots. Absent: wire/crc32c.ts, which is several times slower. */
  readonly checksum?: Checksum | undefined
  readonly evaluator: ApplyEvaluator
  /** Absent: every row stays until it is deleted. */
  readonly expiring?: ExpiringRows
  /** Absent: `localTtlClock`. */
  readonly ttlClock?: TtlClock
  /** Absent: versions stay for ever. */
  readonly versions?: VersionedRows
  readonly config: StoreConfig
  /** The process must end: a broken invariant or a broken disk. Never returns to normal work. */
  readonly onFatal: (error: Error) => void
  /** Absent: the disk's work is not timed. */
  readonly diskTimes?: DiskTimes | undefined
  /** Of the disk the store writes to; asked about once a second. Absent: nobody knows, and it is never full. */
  readonly diskSpace?: () => { readonly capacityBytes: number; readonly availableBytes: number; readonly heldBackBytes?: number }
  /** What is wrong with a key as a boundary of regions? Absent: any key will do. */
  readonly boundaryMistake?: (key: Uint8Array) => string | undefined
  /** The key of a row, as a boundary: without what stands behind it. undefined: there can be none. Absent: as it is. */
  readonly boundaryOf?: (row: Uint8Array) => Uint8Array | undefined
}

/** Outside names are TiKV's (`raftstore.*`); times in ms, sizes in bytes. Defaults in store/config.ts. */
export interface StoreConfig {
  readonly tickMs: number
  readonly heartbeatTicks: number
  readonly electionTicksMin: number
  /** Vote guard, see ARCHITECTURE.md "Time". */
  readonly leaseTicks: number
  readonly leaseMs: number
  readonly raftMessageBytesMax: number
  readonly raftInflightMessagesMax: number
  readonly uncommittedBytesMax: number
  readonly proposalsPendingMax: number
  /** Committed bytes, over all regions, that the engine has not got yet; beyond it raft hands out no more. */
  readonly applyPendingBytesMax: number
  /** Bytes, over all regions, of client writes that may still be applied: beyond it, writes get ServerIsBusy. */
  readonly writesPendingBytesMax: number
  /** At so much in memtables, or in debt to compaction, the engine is behind: writes get ServerIsBusy. */
  readonly memtableBytesMax: number
  readonly compactionBytesMax: number
  readonly logGcTickMs: number
  /** Entries kept for slow followers before they need a snapshot. */
  readonly logGcCountLimit: number
  readonly logGcBytesLimit: number
  /** A quiet engine is flushed after this time, so that no region pins the log. */
  readonly idleFlushMs: number
  readonly snapshotChunkBytes: number
  readonly snapshotBytesPerSecond: number
  readonly snapshotConcurrencyMax: number
  readonly regionHeartbeatMs: number
  readonly storeHeartbeatMs: number
  readonly peerStaleMs: number
  /** A region that nobody reads or writes for so long sleeps, replicas and all (hibernation.ts). */
  readonly hibernateAfterMs: number
  /** A store that stops stays until no request for another store has come for so long. */
  readonly stopQuietMs: number
  readonly reserveDiskBytes: number
  /** A region that holds more than `Max` of either is cut into parts of about `Split` (split-checker.ts). */
  readonly regionSplitBytes: number
  readonly regionMaxBytes: number
  readonly regionSplitKeys: number
  readonly regionMaxKeys: number
  readonly splitCheckMs: number
  /** A region that gets so many requests a second, for so many seconds, is cut where half of them go (load-splits.ts). */
  readonly splitRequestsMin: number
  readonly splitDetectSeconds: number
  /** How often a store looks for expired rows whose space is worth having back. */
  readonly ttlCheckMs: number
  /** How often a store sees to old versions that may go. */
  readonly gcCheckMs: number
}

/** A replica at the entry of a consistency check. */
export interface CheckPoint {
  readonly region: Region
  readonly index: LogIndex
  /** What only a reader below this timestamp would see is not compared, nor what has expired by `wallMs`. */
  readonly horizon: Ts
  readonly wallMs: number
  /** Its rows at exactly that entry, for the listener to release; or why they cannot be compared. */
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

export interface StoreChecks {
  /** At the leader. `done` runs when its own listener has had the point. */
  propose(context: RequestContext, safePoint: Ts, done: (result: Result<Pick<CheckPoint, 'region' | 'index'>, ServerError>) => void): void
  /** Of each such entry that is applied here; not of those that a restart replays or a raft snapshot passes. */
  listen(listener: (point: CheckPoint) => void): void
  /** Registers the listener for reads that found a bad record. It may compare the replicas and call `markDamaged`. */
  onBadRecord(listener: (suspect: SuspectReplica) => void): void
  /** The other replicas are intact and this one is not: PD replaces it. */
  markDamaged(suspect: SuspectReplica): void
}

/** The public face of a store for server/ and sim/. */
export interface StoreApi extends RegionStore {
  /** Recovers from engine and log (replay), then ticks. Synchronous; throws StorageError. */
  start(): void
  /** First store of a fresh cluster: writes the first region with this store as its only voter. Before start(). */
  bootstrapRegion(region: Region): void
  onRaft(envelope: RaftEnvelope): void
  onLinkDown(storeId: StoreId): void
  onLinkUp(storeId: StoreId): void
  /** PD tells whose disks are full, and whose may soon be. */
  onShortOfSpace(full: readonly StoreId[], low: readonly StoreId[]): void
  /** PD has a new leader, or a new store: it hears again of the regions that are led here, by and by if it knows them. */
  onPdForgot(): void
  /** PD tells up to where old versions may go. */
  onSafePoint(safePoint: Ts): void
  /** PD tells what every node of the cluster understands. */
  onFeatures(features: bigint): void
  /** This replica is about to lead, and a follower lacks its entries from `fromIndex` on: they are read into memory, within a limit. */
  warmLog(regionId: RegionId, fromIndex: number, done: () => void): void
  /** Incoming raft snapshot stream (handlers of the Snapshot* RPCs). */
  readonly snapshots: {
    begin(snapshotId: string, envelope: RaftEnvelope, totalBytes: number, done: (error: ServerError | undefined) => void): void
    chunk(snapshotId: string, sequence: number, rows: Uint8Array, crc32c: number, done: (error: ServerError | undefined) => void): void
    end(snapshotId: string, chunks: number, crc32c: number, done: (error: ServerError | undefined) => void): void
  }
  /**
   * Here as with writes: a RegionError is certainly not done, now or later; Undetermined may be.
   * @param keys  engine keys, ascending, each the end of a new region; none: in about two halves
   */
  splitRegion(context: RequestContext, keys: readonly Uint8Array[], done: (result: Result<readonly Region[], ServerError>) => void): void
  transferLeader(context: RequestContext, to: StoreId, done: (error: ServerError | undefined) => void): void
  readonly checks: StoreChecks
  /** Unsafe recovery. */
  readonly salvage: { readonly survey: RpcHandler<'SurveyReplicas'>; readonly carryOut: RpcHandler<'Salvage'> }
  peers(regionId: RegionId | 0): readonly PeerInfo[]
  stats(): StoreStats
  readonly traffic: TrafficMeter
  /** Hands leaderships over, at most for timeoutMs; then stops ticking, drains applies. The engine and log stay open. */
  stop(timeoutMs: number, done: () => void): void
  /** Figures for /metrics: plain counters and gauges by metric name. */
  metrics(): Readonly<Record<string, number>>
}
