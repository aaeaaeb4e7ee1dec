import { concatBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { StorageError } from '../common/errors.js'
import { afterKey } from '../common/keys/key-range.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import { err, ok } from '../common/result.js'
import {
  BatchOp,
  Cf,
  wholeValue,
  type Engine,
  type EngineDamage,
  type EngineSnapshot,
  type EngineStats,
  type ExpiryEstimate,
  type FamilyRange,
  type HiddenSize,
  type Hot,
  type LookupAllowance,
  type PendingRead,
  type RangeSize,
  type ReadDone,
  type ScanOptions,
  type ScanPage,
  type StagedRows,
  type StageDone,
  type ValuesPage,
} from './api.js'
import { isBatch, readBatch, type BatchRecord } from './batch-writer.js'
import { CowTree, type TreeView, type Visit } from './cow-tree.js'
import { MemIngestFiles } from './mem-ingest-files.js'
import { MemStagedRows } from './mem-staging.js'
import { MemVersions, without, type VersionRules } from './mem-versions.js'
import { MemReader, readOne, type ReadPort } from './mem-reader.js'

export interface MemEngineOptions {
  /** Runs `run` in a later event-loop iteration. Each call delivers one completion, in submit order whatever the order of the runs. */
  readonly defer: (run: () => void) => void
  /** Like `defer`, for flushes, which may take longer. Default: `defer`. */
  readonly deferFlush?: (run: () => void) => void
  /** The largest batch that is applied inline. A larger one, and all queued behind it, are deferred to simulate the apply thread. */
  readonly inlineBytesMax?: number
  /** Simulates a cache miss: if it returns true, a `try…` read returns 'cold'. Default: never. */
  readonly isCold?: () => boolean
  /** Schedules an asynchronous read. Default: `defer`. */
  readonly deferRead?: (run: () => void) => void
  /** Schedules the response to a probe of the disk. Default: it responds at once. */
  readonly deferProbe?: (run: () => void) => void
  /** Called for each row that is written. The bytes never change afterwards. */
  readonly onPut?: (cf: Cf, key: Uint8Array, value: Uint8Array) => void
  /** Called with one key of staged files, just before they are ingested. */
  readonly onIngest?: (key: Uint8Array) => void
  /** The MVCC GC rules. Without them, all versions are kept. */
  readonly versions?: VersionRules
  /** Decides per record whether it is in the files that a compaction covers. Default: all are. */
  readonly isCompacted?: () => boolean
}

const rawMode = 0x72
const hasExpiry = 1

/** The expiry time of a raw row (docs/design/apply.md). It mirrors native/engine/expiry.cc. */
function expiryMs(key: Uint8Array, value: Uint8Array): number | undefined {
  const at = value.length - 9
  if (key[0] !== rawMode || at < 0 || (value[at + 8]! & hasExpiry) === 0) return undefined
  return Number(new DataView(value.buffer, value.byteOffset + at, 8).getBigUint64(0)) * 1000
}

interface Submit {
  readonly ordinal: number
  readonly onDone: () => void
  /** The batch's bytes; undefined once it is applied. */
  batch: Uint8Array | undefined
}

interface Flush {
  readonly covers: number
  readonly onDone: () => void
  views: readonly TreeView[] | undefined
  /** The number of batches that `views` includes. */
  at: number
}

const families = 4

/**
 * A deterministic in-memory engine for the simulator and in-memory clusters. It also simulates the disk: `crash` reverts to
 * what was flushed, which is an exact prefix of the write order, plus what was ingested.
 */
export class MemEngine implements Engine {
  readonly #trees = Array.from({ length: families }, () => new CowTree())
  #flushed: readonly TreeView[]
  /** The number of batches applied so far, and that number at the last flush. */
  #applied = 0
  #flushedAt = 0
  #changes = 0
  #options: MemEngineOptions
  #submits: Submit[] = []
  #flushes: Flush[] = []
  #submitted = 0
  /** Submits whose batch is still to be applied. */
  #unapplied = 0
  #hasExpiring = false
  /** Incremented by a crash or close, which cancels the deferred runs from before it. */
  #incarnation = 0
  #closed = false
  #versions: MemVersions | undefined
  /** The snapshots that compactions must update. A compaction also removes the released ones. */
  readonly #snapshots = new Set<MemReader>()
  readonly #staged = new Set<StagedRows>()
  /** The asynchronous reads in progress, and their numbers. */
  readonly #reads = new Map<ReadDone<never>, number>()
  #readCount = 0
  readonly #readPort: ReadPort = {
    isCold: () => this.#options.isCold?.() ?? false,
    later: (read, done) => this.#readLater(read, done),
  }
  readonly #reader = new MemReader(this.#trees, this.#readPort, () => this.#freeze())
  readonly ingestFiles = new MemIngestFiles({
    later: run => {
      this.#later(this.#options.deferFlush ?? this.#options.defer, run)
    },
    ingest: rows => {
      this.#options.onIngest?.(rows[0]!.key)
      this.#ingest(rows)
    },
  })

  constructor(options: MemEngineOptions) {
    this.#options = options
    this.#flushed = this.#freeze()
    this.#versions = options.versions && new MemVersions(options.versions)
  }

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.#now.get(cf, key)
  }
  getPersisted(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    this.#assertOpen()
    return readOne(this.#flushed[cf]!, key, wholeValue)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.#now.multiGet(cf, keys, bytesMax)
  }
  scan(options: ScanOptions): ScanPage {
    return this.#now.scan(options)
  }
  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined> {
    return this.#now.tryGet(cf, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.#now.tryMultiGet(cf, keys, bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    return this.#now.tryScan(options)
  }
  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    return this.#now.getLater(cf, key, tailBytes, done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    return this.#now.multiGetLater(cf, keys, bytesMax, done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.#now.scanLater(options, done)
  }

  snapshot(): EngineSnapshot {
    this.#assertOpen()
    const snapshot = new MemReader(this.#freeze(), this.#readPort)
    if ((this.#versions?.horizon ?? tsZero) !== tsZero) this.#snapshots.add(snapshot)
    return snapshot
  }

  write(batch: Uint8Array): void {
    this.#assertOpen()
    if (this.#unapplied > 0) throw new StorageError('invalid', 'write while submits are pending')
    this.#apply(batch)
  }

  tryWrite(batch: Uint8Array): boolean {
    this.#assertOpen()
    if (this.#unapplied > 0 || batch.length > this.#inlineBytesMax) return false
    this.#apply(batch)
    return true
  }

  get #inlineBytesMax(): number {
    return this.#options.inlineBytesMax ?? 64 << 10
  }

  submit(records: Uint8Array, onDone: () => void, lead?: Uint8Array): void {
    this.#assertOpen()
    const batch = lead === undefined ? records : concatBytes(lead, records)
    const inline = this.#unapplied === 0 && batch.length <= this.#inlineBytesMax
    if (inline) this.#apply(batch)
    else this.#unapplied++
    this.#submits.push({ ordinal: ++this.#submitted, onDone, batch: inline ? undefined : copyBytes(batch) })
    this.#later(this.#options.defer, () => {
      const submit = this.#submits[0]
      if (submit === undefined) return
      this.#applyThrough(submit.ordinal)
      this.#submits.shift()
      submit.onDone()
    })
  }

  flush(onDone: () => void): void {
    this.#assertOpen()
    const views = this.#unapplied > 0 ? undefined : this.#freeze()
    this.#flushes.push({ covers: this.#submitted, onDone, views, at: this.#applied })
    this.#later(this.#options.deferFlush ?? this.#options.defer, () => {
      const flush = this.#flushes.shift()
      if (flush === undefined) return
      this.#applyThrough(flush.covers)
      // An automatic flush may have persisted a newer state in the meantime.
      if (flush.views === undefined) this.persist()
      else if (flush.at > this.#flushedAt) this.#settle(flush.views, flush.at)
      flush.onDone()
    })
  }

  stage(start: Uint8Array, end: Uint8Array): StagedRows {
    this.#assertOpen()
    const staged: StagedRows = new MemStagedRows(
      {
        later: run => {
          this.#later(this.#options.defer, run)
        },
        ingest: rows => {
          this.#ingest(rows)
        },
        onGone: () => {
          this.#staged.delete(staged)
        },
      },
      start,
      end,
    )
    this.#staged.add(staged)
    return staged
  }

  /** Sets of staged rows that are neither ingested nor discarded. */
  get stagedCount(): number {
    return this.#staged.size
  }

  /** Simulates the worst case that the contract allows: the rows are durable at once, but no earlier write is. */
  #ingest(rows: readonly BatchRecord[]): void {
    const withRows = (views: readonly TreeView[]): readonly TreeView[] =>
      views.map((view, cf) => {
        const tree = new CowTree()
        tree.restore(view)
        for (const row of rows.filter(one => one.cf === cf)) {
          if (row.op === BatchOp.Put) tree.set(row.key, row.value)
          else tree.delete(row.key)
        }
        return tree.freeze()
      })
    this.#changes++
    this.#flushed = withRows(this.#flushed)
    for (const flush of this.#flushes) flush.views = flush.views && withRows(flush.views)
    for (const { op, cf, key, value } of rows) {
      if (op === BatchOp.Put) this.#put(cf, key, value)
      else this.#trees[cf]!.delete(key)
    }
  }

  /** Makes everything applied so far durable, like the automatic flush of a full memtable. */
  persist(): void {
    this.#settle(this.#freeze(), this.#applied)
  }

  #settle(views: readonly TreeView[], at: number): void {
    this.#flushed = views
    this.#flushedAt = at
  }

  /** What would survive a crash now. */
  get flushed(): readonly TreeView[] {
    return this.#flushed
  }

  /**
   * Simulates a power failure: reverts to the flushed state, and drops all pending callbacks. The engine stays usable; see `reopen`.
   * @param found  replaces the flushed state
   */
  crash(found = this.#flushed): void {
    this.#flushed = found
    this.#incarnation++
    this.#changes++
    this.#submits = []
    this.#flushes = []
    this.#unapplied = 0
    this.#reads.clear()
    this.#staged.clear()
    this.ingestFiles.dropJobs()
    this.#trees.forEach((tree, cf) => tree.restore(this.#flushed[cf]!))
    this.#applied = this.#flushedAt
    this.#closed = false
  }

  /** Simulates opening the same disk again, after a crash or close. */
  reopen(options: MemEngineOptions): void {
    this.#options = options
    this.#closed = false
    // The reads of a killed process never return, and the next one must not take them for hung.
    this.#reads.clear()
    this.#versions = options.versions && new MemVersions(options.versions)
  }

  /** A counter that grows with every change, so equal values mean equal contents. */
  get changes(): number {
    return this.#changes
  }

  /** A cheap ascending scan for checkers that often read everything. The bytes are borrowed. */
  walk(cf: Cf, start: Uint8Array, end: Uint8Array, visit: Visit): void {
    this.#trees[cf]!.walk(start, end, false, visit)
  }

  approximateBytes(cf: Cf, start: Uint8Array, end: Uint8Array): number {
    this.#assertOpen()
    const tree = this.#trees[cf]!
    return Math.max(0, tree.bytesBefore(end, true) - tree.bytesBefore(start, false))
  }

  approximateRows(cf: Cf, start: Uint8Array, end: Uint8Array): number {
    let rows = 0
    this.walk(cf, start, end, () => ++rows > 0)
    return rows
  }

  middleKey(cf: Cf, start: Uint8Array, end: Uint8Array): Uint8Array | undefined {
    this.#assertOpen()
    const tree = this.#trees[cf]!
    const from = tree.bytesBefore(start, false)
    const bytes = tree.bytesBefore(end, true) - from
    const ends: Uint8Array[] = []
    tree.walk(start, end, false, key => ends.push(key) < 2)
    if (ends.length < 2 || bytes <= 0) return undefined
    tree.walk(start, end, true, key => ends.push(key) < 3)
    const half = tree.keyBehind(from + bytes / 2)!
    // Clamp the split key between the range's second row and its last.
    let middle: Uint8Array | undefined
    tree.walk(half, end, false, key => {
      middle = key
      return false
    })
    const chosen = middle ?? ends[2]!
    return copyBytes(tree.bytesBefore(chosen, false) > from ? chosen : ends[1]!)
  }

  fileStamp({ cf, start, end }: FamilyRange): number {
    return this.approximateBytes(cf, start, end)
  }

  estimateLater(ranges: readonly FamilyRange[], done: ReadDone<readonly RangeSize[]>): void {
    const sizes = ranges.map(({ cf, start, end }) => {
      const bytes = this.approximateBytes(cf, start, end)
      return { bytes, rows: this.approximateRows(cf, start, end), rawBytes: bytes }
    })
    this.#respondLater(sizes, done)
  }
  estimateHiddenLater(batch: Uint8Array, _allowance: LookupAllowance, done: ReadDone<readonly HiddenSize[]>): void {
    const sizes = [...readBatch(batch)].map(({ op, cf, key, value }, index) =>
      op === BatchOp.DeleteRange
        ? { index, bytes: this.approximateBytes(cf, key, value), rows: this.approximateRows(cf, key, value) }
        : { index, bytes: this.approximateBytes(cf, key, afterKey(key)), rows: 0 },
    )
    const hiding = sizes.filter(({ bytes }) => bytes > 0)
    this.#respondLater(hiding, done)
  }
  middleKeyLater({ cf, start, end }: FamilyRange, done: ReadDone<Uint8Array | undefined>): void {
    this.#respondLater(this.middleKey(cf, start, end), done)
  }
  getPersistedLater(cf: Cf, keys: readonly Uint8Array[], done: ReadDone<readonly (Uint8Array | undefined)[]>): void {
    const values = keys.map(key => this.getPersisted(cf, key))
    this.#respondLater(values, done)
  }

  #respondLater<T>(value: T, done: ReadDone<T>): void {
    this.#later(this.#options.deferRead ?? this.#options.defer, () => {
      done(ok(value))
    })
  }

  /** Returns an exact count, because it scans the whole range once any row with a TTL has been written. */
  estimateExpired(start: Uint8Array, end: Uint8Array, sinceMs: number, untilMs: number): ExpiryEstimate {
    this.#assertOpen()
    const sum = { rows: 0, bytes: 0, deletions: 0, expiredRows: 0, expiredBytes: 0, freshBytes: 0 }
    if (!this.#hasExpiring) return sum
    this.#trees[Cf.Default]!.walk(start, end, false, (key, value) => {
      const bytes = key.length + value.length
      const atMs = expiryMs(key, value)
      sum.rows++
      sum.bytes += bytes
      if (atMs === undefined || atMs > untilMs) return true
      sum.expiredRows++
      sum.expiredBytes += bytes
      if (sinceMs === 0 || atMs > sinceMs) sum.freshBytes += bytes
      return true
    })
    return sum
  }

  compact(): boolean {
    return true
  }

  setHorizon(horizon: Ts): void {
    if (this.#versions !== undefined) this.#versions.horizon = horizon
  }
  takeGarbage(): readonly Uint8Array[] {
    return this.#versions?.take() ?? []
  }

  tidy(): boolean {
    const versions = this.#versions
    if (versions === undefined || versions.horizon === tsZero) return false
    this.#later(this.#options.deferFlush ?? this.#options.defer, () => {
      this.#compactVersions(versions)
    })
    return true
  }

  /** Rows that a compaction drops disappear from the current state, all snapshots and the flushed state. */
  #compactVersions(versions: MemVersions): void {
    const gone = versions.compact(this.#flushed[Cf.Write]!, this.#options.isCompacted ?? (() => true))
    for (const snapshot of this.#snapshots) if (snapshot.isReleased) this.#snapshots.delete(snapshot)
    if (gone.length === 0) return
    const strip = (views: readonly TreeView[]): readonly TreeView[] =>
      views.map((view, cf) => (cf === Cf.Write ? without(view, gone) : view))
    this.#flushed = strip(this.#flushed)
    for (const flush of this.#flushes) flush.views = flush.views && strip(flush.views)
    for (const snapshot of this.#snapshots) snapshot.replace(strip)
    const tree = this.#trees[Cf.Write]!
    for (const { key, value } of gone) if (tree.get(key) === value) tree.delete(key)
    this.#changes++
  }

  stats(): EngineStats {
    let diskBytes = 0
    for (const view of this.#flushed) diskBytes += view.bytes
    let bytes = 0
    for (const tree of this.#trees) bytes += tree.bytes
    return {
      diskBytes,
      memtableBytes: Math.max(0, bytes - diskBytes),
      pendingCompactionBytes: 0,
      stalled: false,
      readsWaiting: this.#reads.size,
      oldestRead: this.#reads.values().next().value,
      rangeTombstones: 0,
      isOutOfSpace: false,
      calls: undefined,
    }
  }

  probeDisk(done: () => void): void {
    if (this.#options.deferProbe === undefined) done()
    else this.#options.deferProbe(done)
  }

  damages(): readonly EngineDamage[] {
    return []
  }

  dropDamagedLater(_cf: Cf, first: Uint8Array, last: Uint8Array, done: StageDone): void {
    this.dropFilesLater(first, last, done)
  }

  dropFilesLater(_start: Uint8Array, _end: Uint8Array, done: StageDone): void {
    this.#later(this.#options.defer, () => {
      done(undefined)
    })
  }

  close(): Promise<void> {
    if (!this.#closed) {
      this.#applyThrough(this.#submitted)
      this.#flushed = this.#freeze()
      const submits = this.#submits
      const flushes = this.#flushes
      this.#submits = []
      this.#flushes = []
      this.#incarnation++
      this.#closed = true
      this.#staged.clear()
      this.ingestFiles.dropJobs()
      for (const { onDone } of [...submits, ...flushes]) onDone()
      const reads = [...this.#reads.keys()]
      this.#reads.clear()
      for (const done of reads) done(err(new StorageError('closed', 'engine is closed')))
    }
    return Promise.resolve()
  }

  get #now(): MemReader {
    this.#assertOpen()
    return this.#reader
  }

  #readLater<T>(read: () => T, done: ReadDone<T>): PendingRead {
    this.#reads.set(done, ++this.#readCount)
    this.#later(this.#options.deferRead ?? this.#options.defer, () => {
      if (this.#reads.delete(done)) done(ok(read()))
    })
    return {
      cancel: () => {
        this.#reads.delete(done)
      },
    }
  }

  #assertOpen(): void {
    if (this.#closed) throw new StorageError('closed', 'engine is closed')
  }

  #later(defer: (run: () => void) => void, run: () => void): void {
    const incarnation = this.#incarnation
    defer(() => {
      if (this.#incarnation === incarnation) run()
    })
  }

  #applyThrough(ordinal: number): void {
    for (const submit of this.#submits) {
      if (submit.ordinal > ordinal) return
      if (submit.batch === undefined) continue
      this.#apply(submit.batch)
      submit.batch = undefined
      this.#unapplied--
    }
  }

  #freeze(): readonly TreeView[] {
    return this.#trees.map(tree => tree.freeze())
  }

  #apply(batch: Uint8Array): void {
    this.#applied++
    this.#changes++
    if (!isBatch(batch)) throw new StorageError('invalid', 'batch is malformed')
    for (const { op } of readBatch(batch)) {
      if (op < BatchOp.Put || op > BatchOp.DeleteRange) throw new StorageError('invalid', `batch: unknown op ${op}`)
    }
    for (const { op, cf, key, value } of readBatch(batch)) {
      const tree = this.#trees[cf]!
      if (op === BatchOp.Put) this.#put(cf, copyBytes(key), value.length === 0 ? emptyBytes : copyBytes(value))
      else if (op === BatchOp.Delete) tree.delete(key)
      else tree.deleteRange(key, value)
    }
  }

  /** Stores the bytes without copying them. */
  #put(cf: Cf, key: Uint8Array, value: Uint8Array): void {
    this.#trees[cf]!.set(key, value)
    this.#options.onPut?.(cf, key, value)
    if (cf === Cf.Default && !this.#hasExpiring) this.#hasExpiring = expiryMs(key, value) !== undefined
  }
}
