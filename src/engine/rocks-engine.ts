import { assert } from '../common/assert.js'
import { physicalOf, type Ts } from '../common/ids.js'
import { tsBytes, tsZero, writeTs } from '../common/keys/ts-codec.js'
import { knobValues, type Knobs } from '../common/knobs.js'
import { StorageError } from '../common/errors.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import {
  Cf,
  cfNames,
  wholeValue,
  type Engine,
  type EngineCalls,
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
  type RecordReader,
  type ScanOptions,
  type ScanPage,
  type SharedSnapshot,
  type StagedRows,
  type StageDone,
  type TableReads,
  type ValuesPage,
} from './api.js'
import { DiskProbe } from './disk-probe.js'
import { allCaches, engineKnobs, type EngineCaches } from './engine-knobs.js'
import type { KeyRing } from './key-ring.js'
import { addon, storageError } from './native.js'
import { RocksIngestFiles } from './rocks-ingest-files.js'
import { RocksReads } from './rocks-reads.js'
import { RocksStaging } from './rocks-staging.js'
import { RocksBackgroundReader } from './rocks-background-reader.js'
import { baseLevelBytesMin, baseLevelBytesWithin, compressions, type LastLevelCompression } from './table-layout.js'
import { realTime } from '../common/real-time.js'

export interface RocksEngineOptions {
  readonly path: string
  /** The total over all column families. It bounds how much a restart must replay. */
  readonly memtableBytes?: number
  readonly blockCacheBytes?: number
  readonly backgroundJobs?: number
  /** The limit on the first level below level 0, before `scale` divides it. Default: 128 MiB. */
  readonly baseLevelBytes?: number
  /** Default: zstd. */
  readonly compression?: LastLevelCompression | undefined
  /** Whether a flush puts the blocks that it writes into the block cache. Default: true. */
  readonly fillsCacheOnFlush?: boolean | undefined
  /** Whether the engine opens although RocksDB cannot read some tables, and reports them as damaged. Default: true. */
  readonly opensDamaged?: boolean
  /** For tests: divides the sizes of files and levels, so that little data has the shape of a large store. */
  readonly scale?: number
  /** `env.knobs`, which only tests have. */
  readonly knobs?: Knobs | undefined
  /** Default: all are on. */
  readonly caches?: EngineCaches | undefined
  /** Called when a background write or flush fails. No later submit is acknowledged. Default: the error is thrown asynchronously. */
  readonly onError?: (error: StorageError) => void
  /** The folder's data keys, which the first opener must pass. */
  readonly keys?: KeyRing | undefined
}

const now = 0
const closePatienceMs = 250

type DamageFields = [family: string, file: string, smallest: Uint8Array, largest: Uint8Array, reason: string]

interface Waiting {
  /** The operation is complete when the addon's counter reaches this. 0: already complete. */
  readonly ordinal: number
  readonly onDone: () => void
  /** Keeps alive the records that the apply thread reads in place. */
  readonly lead?: Uint8Array | undefined
}

/**
 * Opens or creates an engine. All openers and threads of a process share one RocksDB per path: the first opener's options
 * apply, and the last close closes it.
 * @throws StorageError
 */
export function openRocksEngine(options: RocksEngineOptions): RocksEngine {
  return new RocksEngine(options)
}

/** Engine on RocksDB through the addon. See engine/api.ts for the contract. */
export class RocksEngine implements Engine {
  readonly #handle: number
  readonly path: string
  /** This thread's reads, of the current state and of snapshots. */
  readonly reads: RocksReads
  readonly records: RecordReader
  readonly ingestFiles: RocksIngestFiles
  readonly #staging: RocksStaging
  readonly #background: RocksBackgroundReader
  readonly #onError: ((error: StorageError) => void) | undefined
  #submits: Waiting[] = []
  #flushes: Waiting[] = []
  #queued = 0
  #applied = 0
  #flushed = 0
  #drainScheduled = false
  #failed = false
  #closing: Promise<void> | undefined
  #horizon = tsZero
  /** The size that was last requested; undefined if that failed. */
  #baseLevelBytes: number | undefined
  #baseLevelBytesMax = Infinity
  readonly #scale: number
  #probe: DiskProbe | undefined

  constructor(options: RocksEngineOptions) {
    this.path = options.path
    this.#onError = options.onError
    this.#scale = options.scale ?? 1
    this.#baseLevelBytes = options.baseLevelBytes ?? baseLevelBytesMin
    try {
      this.#handle = addon.engineOpen(
        options.path,
        options.memtableBytes ?? 32 << 20,
        options.blockCacheBytes ?? 64 << 20,
        options.backgroundJobs ?? 2,
        (applied, flushed, error) => this.#onProgress(applied, flushed, error),
        fields => this.reads.onRead(fields),
        errors => this.#staging.onDone(errors),
        options.scale ?? 1,
        knobValues(engineKnobs, options.knobs),
        options.caches ?? allCaches,
        options.keys?.handle,
        options.fillsCacheOnFlush === false ? 0 : 1,
        options.opensDamaged === false ? 0 : 1,
        this.#baseLevelBytes,
        compressions.indexOf(options.compression?.default ?? 'zstd'),
        compressions.indexOf(options.compression?.write ?? 'zstd'),
      )
    } catch (error) {
      throw storageError(error)
    }
    this.reads = new RocksReads(this.#handle)
    this.ingestFiles = new RocksIngestFiles(options.path, options.keys)
    this.#staging = new RocksStaging(this.#handle)
    this.#background = new RocksBackgroundReader(this.reads)
    this.records = this.reads.recordsAt(now)
  }

  /** The engine's handle for this thread's calls to the addon. */
  get handle(): number {
    return this.#handle
  }

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.reads.getAt(now, cf, key)
  }
  getPersisted(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.reads.getPersisted(cf, key)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.reads.multiGetAt(now, cf, keys, bytesMax)
  }
  scan(options: ScanOptions): ScanPage {
    return this.reads.scanAt(now, options, 0)
  }
  tryGet(cf: Cf, key: Uint8Array, tailBytes = wholeValue): Hot<Uint8Array | undefined> {
    return this.reads.tryGetAt(now, cf, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.reads.tryMultiGetAt(now, cf, keys, bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    return this.reads.tryScanAt(now, options)
  }
  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    return this.reads.getLaterAt(now, cf, key, tailBytes, done)
  }
  multiGetLater(
    cf: Cf,
    keys: PackedKeys,
    bytesMax: number,
    done: ReadDone<ValuesPage>,
    isForApply = false,
  ): PendingRead | undefined {
    return this.reads.multiGetLaterAt(now, cf, keys, bytesMax, done, isForApply)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.reads.scanLaterAt(now, options, done)
  }

  /** @param snapshot a RocksSnapshot.id, which may come from another thread; 0 for the current state */
  getAt(snapshot: number, cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.reads.getAt(snapshot, cf, key)
  }
  multiGetAt(snapshot: number, cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.reads.multiGetAt(snapshot, cf, keys, bytesMax)
  }
  /** @param cancelToken from `takeCancelToken`; 0 = cannot be cancelled */
  scanAt(snapshot: number, options: ScanOptions, cancelToken = 0): ScanPage {
    return this.reads.scanAt(snapshot, options, cancelToken)
  }

  /** Whether submitted batches are pending. It uses only progress reported to the event loop, so thread timing affects no result. */
  get #hasQueued(): boolean {
    return this.#queued > this.#applied && !this.#failed
  }

  write(batch: Uint8Array): void {
    if (this.#hasQueued) throw new StorageError('invalid', 'write while submits are pending')
    try {
      addon.engineWrite(this.#handle, batch)
    } catch (error) {
      throw storageError(error)
    }
  }

  tryWrite(batch: Uint8Array): boolean {
    if (this.#hasQueued) return false
    try {
      return addon.engineTryWrite(this.#handle, batch) !== 0
    } catch (error) {
      throw storageError(error)
    }
  }

  submit(batch: Uint8Array, onDone: () => void, lead?: Uint8Array): void {
    this.#assertOpen()
    let ordinal: number
    try {
      ordinal = addon.engineSubmit(this.#handle, batch, lead)
    } catch (error) {
      throw storageError(error)
    }
    this.#submits.push({ ordinal, onDone, lead })
    if (ordinal === 0) this.#scheduleDrain()
    else this.#queued = ordinal
  }

  flush(onDone: () => void): void {
    this.#assertOpen()
    this.#flush(onDone)
  }

  stage(start: Uint8Array, end: Uint8Array): StagedRows {
    return this.#staging.stage(start, end)
  }
  dropFilesLater(start: Uint8Array, end: Uint8Array, done: StageDone): void {
    this.#staging.dropFiles(start, end, done)
  }
  cutFilesAt(borders: PackedKeys): void {
    this.#staging.setBorders(borders)
  }

  /** Takes effect at the next `setBaseLevel`. */
  limitDebt(bytes: number): void {
    this.#baseLevelBytesMax = baseLevelBytesWithin(bytes * this.#scale)
  }

  /** Changes the option `baseLevelBytes` in the background. That fails on a full disk, so call it periodically. */
  setBaseLevel(wantedBytes: number): void {
    const bytes = Math.min(wantedBytes, this.#baseLevelBytesMax)
    if (bytes === this.#baseLevelBytes || this.#closing !== undefined) return
    this.#baseLevelBytes = bytes
    this.#staging.setBaseLevel(bytes, error => {
      if (error !== undefined) this.#baseLevelBytes = undefined
    })
  }

  dropDamagedLater(cf: Cf, first: Uint8Array, last: Uint8Array, done: StageDone): void {
    this.#staging.dropDamaged(cf, first, last, done)
  }

  estimateLater(ranges: readonly FamilyRange[], done: ReadDone<readonly RangeSize[]>): void {
    this.#background.estimateLater(ranges, done)
  }
  estimateHiddenLater(batch: Uint8Array, allowance: LookupAllowance, done: ReadDone<readonly HiddenSize[]>): void {
    this.#background.estimateHiddenLater(batch, allowance, done)
  }
  middleKeyLater(range: FamilyRange, done: ReadDone<Uint8Array | undefined>): void {
    this.#background.middleKeyLater(range, done)
  }
  getPersistedLater(cf: Cf, keys: readonly Uint8Array[], done: ReadDone<readonly (Uint8Array | undefined)[]>): void {
    this.#background.getPersistedLater(cf, keys, done)
  }

  fileStamp({ cf, start, end }: FamilyRange): number {
    try {
      return addon.fileStamp(this.#handle, cf, start, end)
    } catch (error) {
      throw storageError(error)
    }
  }

  snapshot(): RocksSnapshot {
    try {
      return new RocksSnapshot(this, addon.engineSnapshot(this.#handle))
    } catch (error) {
      throw storageError(error)
    }
  }

  approximateBytes(cf: Cf, start: Uint8Array, end: Uint8Array): number {
    try {
      return addon.approximateBytes(this.#handle, cf, start, end)
    } catch (error) {
      throw storageError(error)
    }
  }

  approximateRows(cf: Cf, start: Uint8Array, end: Uint8Array): number {
    try {
      return addon.approximateRows(this.#handle, cf, start, end)
    } catch (error) {
      throw storageError(error)
    }
  }

  middleKey(cf: Cf, start: Uint8Array, end: Uint8Array): Uint8Array | undefined {
    try {
      return addon.middleKey(this.#handle, cf, start, end)
    } catch (error) {
      throw storageError(error)
    }
  }

  estimateExpired(start: Uint8Array, end: Uint8Array, sinceMs: number, untilMs: number): ExpiryEstimate {
    const seconds = (ms: number): number => Math.max(0, Math.floor(ms / 1000))
    try {
      const estimate = addon.estimateExpired(this.#handle, Cf.Default, start, end, seconds(sinceMs), seconds(untilMs))
      const [rows, bytes, deletions, expiredRows, expiredBytes, freshBytes] = estimate as [
        number,
        number,
        number,
        number,
        number,
        number,
      ]
      return { rows, bytes, deletions, expiredRows, expiredBytes, freshBytes }
    } catch (error) {
      throw storageError(error)
    }
  }

  compact(cf: Cf, start: Uint8Array, end: Uint8Array): boolean {
    try {
      return addon.compact(this.#handle, cf, start, end) !== 0
    } catch (error) {
      throw storageError(error)
    }
  }

  setHorizon(horizon: Ts): void {
    this.#horizon = horizon
    const bytes = new Uint8Array(tsBytes)
    writeTs(bytes, 0, horizon)
    addon.versionsHorizon(this.#handle, bytes)
  }

  takeGarbage(): readonly Uint8Array[] {
    const found = addon.versionsGarbage(this.#handle)
    return found === undefined ? [] : lengthPrefixed(found)
  }

  tidy(restMs: number): boolean {
    return (
      this.#horizon !== tsZero && addon.tidy(this.#handle, physicalOf(this.#horizon), Math.ceil(restMs / 1_000)) !== 0
    )
  }

  reclaim(restMs: number): boolean {
    return addon.reclaim(this.#handle, Math.ceil(restMs / 1_000)) !== 0
  }

  probeDisk(done: () => void): void {
    void (this.#probe ??= new DiskProbe(this.path)).read().then(done)
  }

  checkProbeStuck(): boolean {
    return this.#probe?.checkStuck() === true
  }

  stats(): EngineStats {
    try {
      const [
        diskBytes,
        memtableBytes,
        pendingCompactionBytes,
        stalled,
        ,
        ,
        rangeTombstones,
        outOfSpace,
        pending,
        failed,
        level0Files,
        flushed,
        ingested,
        compactionRead,
        compactionWritten,
        largestCompaction,
        compacting,
        fileListings,
        scanSteps,
        emptyRanges,
        emptyRangeBytes,
        emptyRangeJumps,
        liveTableBytes,
        bottomTableBytes,
        belowBaseBytes,
      ] = addon.engineStats(this.#handle)
      return {
        diskBytes: diskBytes!,
        liveTableBytes: liveTableBytes!,
        overlappingTableBytes: Math.max(0, liveTableBytes! - bottomTableBytes!),
        topTableBytes: Math.max(0, liveTableBytes! - belowBaseBytes!),
        memtableBytes: memtableBytes!,
        pendingCompactionBytes: pendingCompactionBytes!,
        level0Files: level0Files!,
        stalled: stalled !== 0,
        readsWaiting: this.reads.waiting,
        oldestRead: this.reads.oldest,
        rangeTombstones: rangeTombstones!,
        isOutOfSpace: outOfSpace !== 0,
        rangeCompactions: { pending: pending!, failed: failed! },
        isCompacting: compacting !== 0,
        fileListings: fileListings!,
        scanSteps: scanSteps!,
        emptyRanges: { count: emptyRanges!, bytes: emptyRangeBytes!, jumps: emptyRangeJumps! },
        tableBytes: {
          flushed: flushed!,
          ingested: ingested!,
          compactionRead: compactionRead!,
          compactionWritten: compactionWritten!,
          largestCompaction: largestCompaction!,
        },
        tableReads: tableReads(),
        calls: callsOf(addon.engineCalls(this.#handle), this.reads.left),
      }
    } catch (error) {
      throw storageError(error)
    }
  }

  damages(): readonly EngineDamage[] {
    const fields = addon.engineDamages(this.#handle)
    return Array.from({ length: fields.length / 5 }, (_, i) => {
      const [family, file, smallest, largest, reason] = fields.slice(5 * i, 5 * i + 5) as DamageFields
      return { cf: cfNames.findIndex(name => name === family) as Cf, file, smallest, largest, reason }
    })
  }

  /** The blocking form of `dropDamagedLater`. */
  dropFiles(cf: Cf, start: Uint8Array, end: Uint8Array): void {
    try {
      addon.dropFiles(this.#handle, cf, start, end)
    } catch (error) {
      throw storageError(error)
    }
  }

  close(): Promise<void> {
    this.#closing ??= new Promise((resolve, reject) => {
      this.ingestFiles.close()
      if (this.#failed) {
        addon.engineClose(this.#handle)
        this.reads.end()
        resolve()
        return
      }
      // Do not wait for space on a full disk. The Raft log has everything that is not flushed.
      const patience = realTime.setInterval(() => {
        if (this.stats().isOutOfSpace) end()
      }, closePatienceMs)
      const end = (): void => {
        realTime.clearInterval(patience)
        this.#failed = true
        addon.engineClose(this.#handle)
        this.reads.end()
        resolve()
      }
      try {
        this.#flush(() => {
          this.#drain(this.#submits.length)
          end()
        })
      } catch (error) {
        realTime.clearInterval(patience)
        reject(error as Error)
      }
    })
    return this.#closing
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw new StorageError('closed', 'engine is closed')
  }

  #flush(onDone: () => void): void {
    try {
      this.#flushes.push({ ordinal: addon.engineFlush(this.#handle), onDone })
    } catch (error) {
      throw storageError(error)
    }
  }

  #onProgress(applied: number, flushed: number, error: Error | undefined): void {
    if (error !== undefined) this.#fail(storageError(error) as StorageError)
    if (this.#failed) return
    this.#applied = applied
    this.#flushed = flushed
    this.#drain(this.#submits.length)
    let done = 0
    while (done < this.#flushes.length && this.#flushes[done]!.ordinal <= this.#flushed) done++
    for (const waiting of this.#flushes.splice(0, done)) waiting.onDone()
  }

  #scheduleDrain(): void {
    if (this.#drainScheduled) return
    this.#drainScheduled = true
    realTime.setImmediate(() => {
      this.#drainScheduled = false
      this.#drain(this.#submits.length)
    })
  }

  /** Runs the callbacks of completed submits, in order. Submits that these callbacks make complete in a later iteration. */
  #drain(countMax: number): void {
    if (this.#failed) return
    let done = 0
    while (done < countMax && this.#submits[done]!.ordinal <= this.#applied) done++
    if (done === 0) return
    const finished = this.#submits.splice(0, done)
    for (let i = 0; i < finished.length; i++) finished[i]!.onDone()
  }

  #fail(error: StorageError): void {
    // The submits stay listed, because the apply thread may still read their records. None of their callbacks runs.
    this.#failed = true
    this.#flushes = []
    if (this.#onError === undefined) throw error
    this.#onError(error)
  }
}

/** A RocksDB snapshot. Its `id` is valid process-wide: a worker that opened the same path passes it to getAt, multiGetAt or scanAt. */
export class RocksSnapshot implements EngineSnapshot {
  #released = false

  constructor(
    readonly engine: RocksEngine,
    readonly id: number,
  ) {}

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.#reads.getAt(this.id, cf, key)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.#reads.multiGetAt(this.id, cf, keys, bytesMax)
  }
  scan(options: ScanOptions): ScanPage {
    return this.#reads.scanAt(this.id, options, 0)
  }
  tryGet(cf: Cf, key: Uint8Array, tailBytes = wholeValue): Hot<Uint8Array | undefined> {
    return this.#reads.tryGetAt(this.id, cf, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.#reads.tryMultiGetAt(this.id, cf, keys, bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    return this.#reads.tryScanAt(this.id, options)
  }
  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    return this.#reads.getLaterAt(this.id, cf, key, tailBytes, done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    return this.#reads.multiGetLaterAt(this.id, cf, keys, bytesMax, done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.#reads.scanLaterAt(this.id, options, done)
  }

  get records(): RecordReader {
    return this.#reads.recordsAt(this.id)
  }
  get shared(): SharedSnapshot {
    return { path: this.engine.path, id: this.id }
  }

  release(): void {
    if (this.#released) return
    this.#released = true
    addon.engineRelease(this.engine.handle, this.id)
  }

  get #reads(): RocksReads {
    assert(!this.#released, 'engine snapshot is released')
    return this.engine.reads
  }
}

/** Splits a sequence of length-prefixed byte strings into views. */
function lengthPrefixed(bytes: Uint8Array): Uint8Array[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const found: Uint8Array[] = []
  for (let at = 0; at < bytes.length;) {
    const end = at + 4 + view.getUint32(at, true)
    found.push(bytes.subarray(at + 4, end))
    at = end
  }
  return found
}

function callsOf([sumNs, maxNs, ...counts]: readonly number[], reads: number): EngineCalls {
  return { counts, reads, sumMs: sumNs! / 1e6, maxMs: maxNs! / 1e6 }
}

export function tableReads(): TableReads {
  const [count, bytes, countOnLoop, bytesOnLoop, residentOnLoop, misses, filesWithoutNoWait] = addon.tableReads()
  return { count, bytes, countOnLoop, bytesOnLoop, residentOnLoop, misses, filesWithoutNoWait }
}

export const takeCancelToken = (): number => addon.cancelToken()
/** Running and later scans with the token fail with StorageError `closed`, on whichever thread they run. */
export const cancelScans = (token: number): void => addon.cancel(token)
export const releaseCancelToken = (token: number): void => addon.cancelRelease(token)
