import type { StorageError } from '../common/errors.js'
import type { LogIndex, RegionId, Term, Ts } from '../common/ids.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import type { Result } from '../common/result.js'
import type { PackedRows, Row } from '../common/encoding/rows.js'
import type { BackupFile, StagedRowRules, WriteBatches, WrittenRows } from '../meta/files/staged-rows.js'
import type { TikvFile, TikvRange } from '../meta/files/tikv-file.js'
import type { Entry, GuardRecord, HardState } from '../raft/types.js'

/** Column families. `raft` holds each region's metadata and applied index, written in the same batch as its data. */
export const Cf = { Default: 0, Lock: 1, Write: 2, Raft: 3 } as const
export type Cf = (typeof Cf)[keyof typeof Cf]
export const cfNames = ['default', 'lock', 'write', 'raft'] as const

/**
 * The operations of a packed batch. Its records are little-endian (native/LAYOUT.md):
 *   u8 op, u8 cf, u16 0, u32 keyBytes, u32 valueBytes, key, value
 * For DeleteRange, key is the start and value the end (empty: unbounded). Ops from 16 on never reach an engine: they belong to
 * the state machine, and store/replica/apply resolves them to Put and Delete.
 */
export const BatchOp = { Put: 1, Delete: 2, DeleteRange: 3 } as const
export type BatchOp = (typeof BatchOp)[keyof typeof BatchOp]
export const batchRecordHeaderBytes = 12

export interface ScanOptions {
  readonly cf: Cf
  /** [start, end); an empty end is unbounded. A reverse scan covers the same range, starting from its end. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly rowsMax: number
  readonly bytesMax: number
  readonly reverse?: boolean
  /** Returns, and counts towards `bytesMax`, only this many bytes from the end of each value. 0: keys only. Default: whole values. */
  readonly valueTailBytes?: number
  /** `scanLater` only: do not fill the block cache. For an exception, see native/engine/checked_iterator.h. */
  readonly isOnce?: boolean
  /** `tryScan` only: the rows may point into a buffer that the next engine call overwrites. Use them immediately. */
  readonly isBorrowed?: boolean
  /** `tryScan` and `scanLater` of CF default: remember long runs of deleted keys, and seek past known ones. The rows are the same. */
  readonly usesEmptyRanges?: boolean
}

export type { Row }

/** The caller owns the rows. There is at least one unless the range is empty. `more`: the scan stopped at a limit. */
export interface ScanPage {
  readonly rows: readonly Row[]
  /** The same rows in one buffer, for forwarding. The caller may modify it, which invalidates `rows`. */
  readonly packed: PackedRows
  readonly more: boolean
  /**
   * `scanLater` only: set if the page, possibly empty, ended in a long run of deleted keys. The next page starts at this key instead of
   * after the last row. In a reverse scan it is the next page's exclusive end.
   */
  readonly resume: Uint8Array | undefined
}

/** The values of a prefix of the requested keys, in order: as many as fit into `bytesMax`, and at least one. */
export interface ValuesPage {
  readonly values: readonly (Uint8Array | undefined)[]
  readonly more: boolean
}

/** The result of a non-blocking read, or 'cold' if it would need the disk. */
export type Hot<T> = T | 'cold'

/**
 * The callback of an asynchronous read. Error codes: io, corruption, closed.
 * @param blocksRead  blocks read from files, if any
 * @param wasResident  they were few, all in the page cache and a plain get's, so the `try…` form could have read them
 */
export type ReadDone<T> = (result: Result<T, StorageError>, blocksRead?: number, wasResident?: boolean) => void

export interface PendingRead {
  /** Prevents `done` from running. Safe to call repeatedly, or after `done` has run. */
  cancel(): void
}

/**
 * Each read has three forms:
 *
 * - `get`, `multiGet` and `scan` may block on the disk. They are for start-up, recovery and tests.
 * - `try…` uses only the memtables, the caches and, in a plain get, a few blocks of the page cache. It skips a bounded number
 *   of deleted keys.
 * - `…Later` runs on a read thread, and sees the state at the time of the call (or of the snapshot). `done` runs once, in a later turn.
 *   The call returns undefined if the read queue is full.
 *
 * The caller owns the returned bytes. Limits are enforced while a result is built, so they also bound memory use.
 */
export interface EngineReader {
  get(cf: Cf, key: Uint8Array): Uint8Array | undefined
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage
  scan(options: ScanOptions): ScanPage
  /** @param tailBytes  return only this many bytes from the end of the value; default: all */
  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined>
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage>
  tryScan(options: ScanOptions): Hot<ScanPage>
  getLater(cf: Cf, key: Uint8Array, tailBytes: number, done: ReadDone<Uint8Array | undefined>): PendingRead | undefined
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined
  /** If undefined, the caller reads MVCC records with single gets and scans. */
  readonly records?: RecordReader | undefined
}

/**
 * Reads MVCC records for many keys, or a page of rows, in one call and from one state. It has the same three forms as `EngineReader`.
 * src/mvcc/LAYOUT.md defines the requests and responses.
 */
export interface RecordReader {
  read(request: Uint8Array): Uint8Array
  /** The non-blocking form of the read, which does a bounded amount of work. */
  tryRead(request: Uint8Array): Hot<Uint8Array>
  readLater(request: Uint8Array, done: ReadDone<Uint8Array>): PendingRead | undefined
}

/** The `tailBytes` that requests the whole value. */
export const wholeValue = 0x7fff_ffff

/** How another thread of the process finds a snapshot: the engine's folder, and the snapshot's number. */
export interface SharedSnapshot {
  readonly path: string
  readonly id: number
}

export interface EngineSnapshot extends EngineReader {
  /** The handle by which other threads read this snapshot; undefined if only this thread can read the engine. */
  readonly shared?: SharedSnapshot | undefined
  /** Idempotent. A later read fails an assertion. Asynchronous reads that have already started still complete. */
  release(): void
}

/** Bytes of table files that the engine has read and written in the background since it was opened. */
export interface TableBytes {
  readonly flushed: number
  readonly ingested: number
  readonly compactionRead: number
  readonly compactionWritten: number
  /** The largest input of one compaction. */
  readonly largestCompaction: number
}

/** Reads of table files by all engines of the process, including those of compactions, and the part that blocked the main thread. */
export interface TableReads {
  readonly count: number
  readonly bytes: number
  readonly countOnLoop: number
  readonly bytesOnLoop: number
  /** The reads that the page cache has served on the main thread, without blocking it. */
  readonly residentOnLoop: number
  /** The reads that did not wait, and found that the page cache lacked their block. `count` excludes them. */
  readonly misses: number
  /** The opened files whose file system does not support reads that do not wait. */
  readonly filesWithoutNoWait: number
}

export interface EngineStats {
  readonly diskBytes: number
  /** Like `diskBytes`, without the replaced files that readers still hold. Absent for the in-memory engine. */
  readonly liveTableBytes?: number
  /**
   * The part of `liveTableBytes` in files that overlap older ones. If they hold overwrites, compaction frees about as much. A new file
   * counts until the engine next lists its files. Absent for the in-memory engine.
   */
  readonly overlappingTableBytes?: number
  /** The part in level 0 and the base level. One compaction rewrites it, and needs as much free space. Absent for the in-memory engine. */
  readonly topTableBytes?: number
  readonly memtableBytes: number
  readonly pendingCompactionBytes: number
  /** The most level-0 files of any column family. 0 after disk damage, when writes no longer wait for compactions. */
  readonly level0Files?: number
  readonly stalled: boolean
  /** Asynchronous reads that are queued, or whose callback has not run yet. */
  readonly readsWaiting: number
  /** A number that identifies the oldest of those reads and its progress; undefined if there is none. */
  readonly oldestRead?: number | undefined
  /** Range tombstones in the active memtables. They are bounded, because each read sorts them. */
  readonly rangeTombstones: number
  /** The disk is full. Unflushed data stays in memory and is written when space is available. */
  readonly isOutOfSpace: boolean
  /** The number of range compactions that are queued or running, and of those that failed. Absent for the in-memory engine. */
  readonly rangeCompactions?: { readonly pending: number; readonly failed: number }
  /** Absent for the in-memory engine. */
  readonly tableBytes?: TableBytes
  /** Absent for the in-memory engine. */
  readonly tableReads?: TableReads
  /** A compaction of any kind is due or running, or the search of `tidy` or `reclaim` is. */
  readonly isCompacting?: boolean
  /** How often the engine has listed the files of a column family. That blocks flushes and compactions for a moment. */
  readonly fileListings?: number
  /** The work of native MVCC scans: one step for each record or tombstone that they pass, and eight for a seek. */
  readonly scanSteps?: number
  /** The ranges that scans remember as empty, their memory, and how often a scan has jumped over some. */
  readonly emptyRanges?: { readonly count: number; readonly bytes: number; readonly jumps: number }
  /** How long engine calls have blocked the event loop. Undefined for the in-memory engine. */
  readonly calls: EngineCalls | undefined
}

/**
 * An estimate of a range's expired rows (docs/design/apply.md), from table properties. It covers whole files, so it includes neighbouring
 * keys and excludes unflushed rows. A row may be counted up to an eighth of its TTL late, but never early.
 */
export interface ExpiryEstimate {
  /** All rows, expired or not. */
  readonly rows: number
  readonly bytes: number
  readonly deletions: number
  readonly expiredRows: number
  readonly expiredBytes: number
  /** Bytes that have expired since `sinceMs`. */
  readonly freshBytes: number
}

/** The rows of [start, end) in one column family; an empty end is unbounded. */
export interface FamilyRange {
  readonly cf: Cf
  readonly start: Uint8Array
  readonly end: Uint8Array
}

/** An estimate. It counts all versions and tombstones, and may miss data in memtables. */
export interface RangeSize {
  readonly bytes: number
  readonly rows: number
  /** The size without compression. It errs on the high side. */
  readonly rawBytes: number
}

/** An estimate of the older rows that a write hides. */
export interface HiddenSize {
  /** The position of the write's record in its batch. */
  readonly index: number
  readonly bytes: number
  /** 0 unless the write deletes a range. */
  readonly rows: number
}

/**
 * The lookups that the engine may still spend on keys whose files do not list their large values. The engine takes one for each that
 * finds no large value, and adds several for each that does.
 */
export interface LookupAllowance {
  left: number
}

/**
 * Reads for a store's background work. They run on a read thread, one at a time, so they leave the other threads to clients. They go
 * ahead of the clients' reads, and a full queue does not refuse them: callers limit what they have pending. Each sees a state between the
 * call and `done`, which runs in a later turn. The keys must not change until then.
 */
export interface BackgroundReader {
  /** One estimate for each range. It reads only index blocks. */
  estimateLater(ranges: readonly FamilyRange[], done: ReadDone<readonly RangeSize[]>): void
  /**
   * Like `estimateLater`, for the keys and ranges that a packed batch writes. It omits the records whose estimate is 0. It may also omit
   * a put whose key has no value above 16 KiB in the files, and then usually reads nothing for it. Once the allowance is spent, it omits
   * every put whose key no file lists.
   */
  estimateHiddenLater(batch: Uint8Array, allowance: LookupAllowance, done: ReadDone<readonly HiddenSize[]>): void
  /** Some key that splits the range's data in about two halves; undefined when it has too little data. */
  middleKeyLater(range: FamilyRange, done: ReadDone<Uint8Array | undefined>): void
  /** The values that would survive a crash. It is meant for a few hundred small rows. */
  getPersistedLater(cf: Cf, keys: readonly Uint8Array[], done: ReadDone<readonly (Uint8Array | undefined)[]>): void
}

export interface EngineDamage {
  readonly cf: Cf
  readonly file: string
  /** The smallest and largest key that the file may contain. */
  readonly smallest: Uint8Array
  readonly largest: Uint8Array
  readonly reason: string
}

/** Durations of calls on the event loop since the engine was opened. `counts[i]`: calls of [2^(i-1), 2^i) µs. */
export interface EngineCalls {
  readonly counts: readonly number[]
  /** Reads that ran on a read thread. */
  readonly reads: number
  readonly sumMs: number
  readonly maxMs: number
}

/** Error codes: invalid (malformed or misplaced rows), noSpace, io. */
export type StageDone = (error: StorageError | undefined) => void

/**
 * Rows of one range that a background thread writes to SST files, which are then ingested without passing through a memtable. Each `done`
 * runs in a later turn, in call order, unless the engine closes. Rows that were not ingested are lost at a restart.
 */
export interface StagedRows {
  /**
   * After a failure, all later calls fail. The caller must limit the number of pending calls.
   * @param batch  copied and validated: packed puts within the range, not for CF raft, ascending by column family and key across all
   *   batches
   */
  add(batch: Uint8Array, done: StageDone): void
  /** Finishes the files. After this the rows need no more disk space. */
  seal(done: StageDone): void
  /**
   * Adds the sealed rows to all column families atomically, over existing rows. **An ingest is outside the write order**: it may survive a
   * crash that earlier writes do not. It is certainly durable after the next flush. It can be retried after a failure.
   */
  ingest(done: StageDone): void
  /** Drops the rows instead of ingesting them. Idempotent. */
  discard(): void
}

/** Error codes: invalid (malformed rows, or a staged file that is missing or damaged), noSpace, io, corruption. */
export type FileDone<T> = (result: Result<T, StorageError>) => void

/** Sorted rows beside the engine, which survive a restart. Equal rows give an equal size and checksum, however they were written. */
export interface StagedFile {
  /** Caller-defined metadata that is stored with the file. */
  readonly label: Uint8Array
  /** The size of the rows as packed records. */
  readonly bytes: number
  readonly checksum: number
  /** The first and the last key of any column family. */
  readonly smallest: Uint8Array
  readonly largest: Uint8Array
  /** The commit timestamps of the rows in CF write; 0 if there are none. */
  readonly oldestTs: Ts
  readonly newestTs: Ts
}

/** The result of one step of a conversion. Sizes are those of the whole staged file, as packed records. */
export type ConversionStep<T> =
  | { readonly isComplete: true; readonly fileBytes: number; readonly value: T }
  /** The next row needs a limit of `neededBytes`. Repeat the call to continue with it. */
  | { readonly isComplete: false; readonly fileBytes: number; readonly neededBytes: number }

/** Writes a staged file on a background thread. After a failure all later calls fail. End it with `seal` or `discard`. */
export interface StagedFileWriter {
  /** A path for the input of `convert`, which the engine deletes. Undefined for the in-memory engine, which only has `add`. */
  readonly scratchPath: string | undefined
  /** Like `scratchPath`, for the long values of `addBackup`. */
  readonly valuesScratchPath: string | undefined
  /** @param batch  copied and validated: puts in CF default, deletes in CF default and puts in CF write, each kind ascending */
  add(batch: Uint8Array, done: FileDone<undefined>): void
  /**
   * Adds the rows of the SST file at `scratchPath`, while the file stays within `bytesMax`. The last step deletes it.
   */
  convert(file: TikvFile, bytesMax: number, done: FileDone<ConversionStep<TikvRange>>): void
  /** Adds the rows of ImportSST write batches: all of them, or none if the file might exceed `bytesMax`. */
  addBatches(
    input: WriteBatches,
    rules: StagedRowRules,
    bytesMax: number,
    done: FileDone<ConversionStep<WrittenRows>>,
  ): void
  /** Like `convert`, for both scratch paths. The result is their first engine key beyond the range, if there is one. */
  addBackup(
    file: BackupFile,
    rules: StagedRowRules,
    bytesMax: number,
    done: FileDone<ConversionStep<Uint8Array | undefined>>,
  ): void
  /** The file is durable when `done` runs. */
  seal(label: Uint8Array, done: FileDone<StagedFile>): void
  /** @param onDeleted  runs when its files are gone */
  discard(onDeleted?: () => void): void
}

export interface IngestFailure {
  readonly file: StagedFile
  readonly error: StorageError
}

/** The engine's staged files. Each `done` runs in a later event-loop iteration, unless the engine closes. */
export interface IngestFiles {
  /** The sealed files, oldest first. Call it once, before anything else: it deletes unfinished files, and may block on the disk. */
  list(): readonly StagedFile[]
  /** @param priority  0 (default) to 2. Each priority has its own threads. */
  create(priority?: 0 | 1 | 2): StagedFileWriter
  /** A page of packed records, with at least one. CF default comes before CF write. @param position  empty, or the last page's `next` */
  read(
    file: StagedFile,
    position: Uint8Array,
    bytesMax: number,
    done: FileDone<{ readonly records: Uint8Array; readonly next: Uint8Array | undefined }>,
  ): void
  /**
   * Finds out whether `ingest` can take these non-empty files, and changes nothing. It reads them once, on a background thread.
   * The error `invalid` is about the failure's `file`, and `corruption` about the engine's own files.
   */
  check(files: readonly StagedFile[], done: (failure: IngestFailure | undefined) => void): void
  /** Adds the rows of non-empty files atomically, and keeps the files. Like `StagedRows.ingest`, **it is outside the write order**. */
  ingest(files: readonly StagedFile[], done: FileDone<undefined>): void
  /** Deletes a staged file. The deletion is not durable: the file may reappear after a crash. */
  remove(file: StagedFile): void
}

/**
 * An ordered key-value store with four column families. It has no WAL, because the Raft log serves as one: a crash loses unflushed writes,
 * and leaves a *prefix of the write order* across all column families (atomic flush). RocksEngine and MemEngine pass the same contract
 * tests.
 */
export interface Engine extends EngineReader, BackgroundReader {
  /** @param isForApply  the read goes ahead of those of clients, and a full queue does not refuse it. A region may have one pending. */
  multiGetLater(
    cf: Cf,
    keys: PackedKeys,
    bytesMax: number,
    done: ReadDone<ValuesPage>,
    isForApply?: boolean,
  ): PendingRead | undefined
  /** Applies one packed batch atomically, on the calling thread. Must not be used while submits are pending. */
  write(batch: Uint8Array): void
  /**
   * Applies a small batch atomically during the call, if nothing is queued and it would wait for neither a stall nor the disk.
   * @returns false if nothing was written; use `submit` then
   */
  tryWrite(batch: Uint8Array): boolean
  /**
   * Copies a batch and applies it in call order: a small one inline, a large one on the apply thread. `onDone` runs in a later turn, in
   * call order.
   * @param lead  records that precede `batch` in the same atomic write. They are not copied, and must never change. With them, `batch` may
   *              only put rows of Cf.Raft.
   */
  submit(batch: Uint8Array, onDone: () => void, lead?: Uint8Array): void
  snapshot(): EngineSnapshot
  /** Starts staging rows for [start, end); an empty end is unbounded. */
  stage(start: Uint8Array, end: Uint8Array): StagedRows
  readonly ingestFiles: IngestFiles
  /** Makes everything written or submitted so far survive a crash. `onDone` runs in a later turn. */
  flush(onDone: () => void): void
  /** Like `getPersistedLater`. It may block on the disk, as may the next three: they are for start-up, worker threads and tests. */
  getPersisted(cf: Cf, key: Uint8Array): Uint8Array | undefined
  approximateBytes(cf: Cf, start: Uint8Array, end: Uint8Array): number
  approximateRows(cf: Cf, start: Uint8Array, end: Uint8Array): number
  /** Keeps an ordinary compaction of level 0 well below this many pending compaction bytes. */
  limitDebt?(bytes: number): void
  middleKey(cf: Cf, start: Uint8Array, end: Uint8Array): Uint8Array | undefined
  /** A number from memory that changes soon after a flush or a compaction may have changed the range's estimate. */
  fileStamp(range: FamilyRange): number
  /** Estimates the rows of CF default that have expired by `untilMs`, and since `sinceMs` (0: at any time). Both are wall times. */
  estimateExpired(start: Uint8Array, end: Uint8Array, sinceMs: number, untilMs: number): ExpiryEstimate
  /**
   * Queues a background compaction of a range, to reclaim the space of deleted rows. Ranges are compacted one at a time.
   * @returns false if the queue is full
   */
  compact(cf: Cf, start: Uint8Array, end: Uint8Array): boolean
  /**
   * Allows compactions to drop commit records that no read at or above `horizon` needs (mvcc/gc.ts), regardless of engine snapshots. Reads
   * below it must already be refused. The horizon never decreases, and is unset after the engine is reopened.
   */
  setHorizon(horizon: Ts): void
  /**
   * The engine keys in which compactions have found garbage since the last call, and could not remove it: a Delete, or an obsolete long
   * value. The keys may have changed since, so read them again. Garbage that the caller does not delete is found again.
   */
  takeGarbage(): readonly Uint8Array[]
  /**
   * Starts a background search for old versions. It compacts files where that pays, and reports other keys to `takeGarbage`.
   * @param restMs  files younger than this are skipped
   * @returns false if the previous run is still in progress
   */
  tidy(restMs: number): boolean
  /**
   * Like `tidy`, for the rows under range tombstones and raw tombstones. It needs no horizon, and finds its work in the files.
   * @param restMs  files younger than this are skipped, unless they are from before the engine was opened
   */
  reclaim?(restMs: number): boolean
  /** Later compactions end their files before these keys, unless a file would be tiny. They ascend, and replace the earlier ones. */
  cutFilesAt?(borders: PackedKeys): void
  stats(): EngineStats
  /** Reads a block from the disk, without the read threads. `done` runs when the disk has responded, possibly at once. */
  probeDisk(done: () => void): void
  /** Call it regularly while a probe runs. Whether it waits for the disk, and not for a thread. If absent, it always does. */
  checkProbeStuck?(): boolean
  /** Files found damaged since the last call. Reads of their rows fail with `corruption`; other reads are not affected. */
  damages(): readonly EngineDamage[]
  /**
   * Deletes the files that lie entirely in [first, last], including damaged ones, and fails while a damaged one remains. No replica may
   * have rows there. It runs on the thread of `StagedRows`, so rows that are ingested after the call are safe.
   */
  dropDamagedLater(cf: Cf, first: Uint8Array, last: Uint8Array, done: StageDone): void
  /**
   * Deletes, on a background thread, the files of values and commit records that lie entirely in [start, end); an empty end is unbounded.
   * It is durable at once, and ignores engine snapshots. Any deleted row of the range may reappear. No replica may have rows there.
   */
  dropFilesLater(start: Uint8Array, end: Uint8Array, done: StageDone): void
  /** Drains submits, flushes, closes. Idempotent. */
  close(): Promise<void>
}

/** Kinds of small state records, which are written in the same group commit as entries. */
export const LogStateKind = {
  Region: 1,
  Store: 2,
  SafePoint: 3,
  PdPosition: 4,
  Checks: 5,
  PdFacts: 7,
  VoteGuard: 9,
  Registry: 10,
  RegistryTail: 11,
  SyncCount: 12,
  Witnessed: 13,
} as const
export type LogStateKind = (typeof LogStateKind)[keyof typeof LogStateKind]

/** The log's state for one region. It has the entries (truncatedIndex, lastIndex]. */
export interface RegionLog {
  readonly regionId: RegionId
  readonly truncatedIndex: LogIndex
  readonly truncatedTerm: Term
  /** Equal to truncatedIndex if there are no entries. */
  readonly lastIndex: LogIndex
  readonly hardState: HardState | undefined
}

/** Changes that become durable together, in order. A batch is appended once and never reused. */
export interface LogBatch {
  /** Consecutive entries. The first may be at or below lastIndex: everything from it on is replaced. */
  entries(regionId: RegionId, entries: readonly Entry[]): void
  hardState(regionId: RegionId, hardState: HardState): void
  /** A small record of a region (or of the store: regionId 0). Empty bytes remove it. */
  state(regionId: RegionId, kind: LogStateKind, bytes: Uint8Array): void
  /** Discards the entries up to and including `index` (log GC). */
  compact(regionId: RegionId, index: LogIndex, term: Term): void
  /** Restarts the log after a snapshot: all entries are dropped, and the next one is index + 1. */
  reset(regionId: RegionId, index: LogIndex, term: Term): void
  /** All entries, the HardState and truncation of a region are dropped; `state` records stay. */
  remove(regionId: RegionId): void
  readonly isEmpty: boolean
  readonly bytes: number
}

/** The log's disk usage. */
export interface LogSpace {
  /** The size of all log files, including preallocated space and spare segments. */
  readonly diskBytes: number
  /** Entries, HardStates and state records that are still needed, as they are on disk. */
  readonly liveBytes: number
  /** Bytes in closed segments that live records still pin. Log GC can free at most this much. */
  readonly pinnedBytes: number
  /** Bytes appended since the log was opened, as counted by `LogBatch.bytes`. */
  readonly appendedBytes: number
  /** Old segments are to be freed, because they are not under the current encryption key. */
  readonly isRewriting?: boolean
}

/**
 * The append-only log of all regions of a store. Batches become durable in append order: if batch n survives a crash, so do all earlier
 * ones. A write or sync error stops the process (`onError`) and is never retried.
 */
export interface RaftLog {
  batch(): LogBatch
  /**
   * The batch is readable immediately, and durable when `onDurable` runs (in a later turn, in order).
   * @param sync  if false, the batch becomes durable with the next one that is synced
   */
  append(batch: LogBatch, sync: boolean, onDurable: () => void): void
  regions(): readonly RegionLog[]
  region(regionId: RegionId): RegionLog | undefined
  state(regionId: RegionId, kind: LogStateKind): Uint8Array | undefined
  /** Term of an entry in [truncatedIndex, lastIndex]. */
  term(regionId: RegionId, index: LogIndex): Term | undefined
  /** [low, high): at least one entry, then while they fit into bytesMax. All must be present. It may wait for the disk. */
  entries(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number): Entry[]
  /**
   * Like `entries`, but another thread reads the files. The result is what the log held at this call: the entries may have been
   * truncated or replaced since. `done` never runs after `close`.
   */
  entriesLater(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number, done: ReadDone<Entry[]>): void
  /** The first index from which `entries` needs no file read. The region must have a log. */
  firstCached(regionId: RegionId): LogIndex
  /** Adds consecutive entries to the cache, if they are still in the log and reach up to `firstCached`. */
  cache(regionId: RegionId, entries: readonly Entry[]): void
  /** Drops the region's entries up to `index` from the cache. They stay in the log. */
  uncache(regionId: RegionId, index: LogIndex): void
  /** Regions whose entries keep the oldest segments alive, oldest first: for log GC. */
  oldestRegions(limit: number): readonly RegionId[]
  /** The size of a region's entries on disk. */
  entryBytes(regionId: RegionId): number
  /**
   * Moves a region's records to the end of the log, so that they no longer pin old segments. Another thread reads them first.
   * The copy becomes durable with the next sync. `done` never runs after `close`.
   * @param done  gets false if nothing was moved, because the region has grown meanwhile. Try again later.
   */
  rewrite(regionId: RegionId, done: ReadDone<boolean>): void
  /** The log rewrites short logs in old segments by itself. After this call it does so only once between two truncations. */
  rewriteOnlyOnce(): void
  readonly space: LogSpace
  close(): Promise<void>
}

/** The record in which a store or PD member keeps its vote guard (raft/vote-guard.ts). */
export const guardRecordIn = (log: RaftLog): GuardRecord => ({
  stored: log.state(0 as RegionId, LogStateKind.VoteGuard),
  write: (bytes, onDurable) => {
    const batch = log.batch()
    batch.state(0 as RegionId, LogStateKind.VoteGuard, bytes)
    log.append(batch, true, onDurable)
  },
})
