import { assert } from '../common/assert.js'
import { StorageError } from '../common/errors.js'
import { logIndex, type LogIndex, type RegionId, type Term } from '../common/ids.js'
import { err, ok } from '../common/result.js'
import type { Entry } from '../raft/types.js'
import type { LogBatch, LogSpace, LogStateKind, RaftLog, ReadDone, RegionLog } from './api.js'
import type { KeyRing } from './key-ring.js'
import { OpBatch } from './log-batch.js'
import { RecordWriter, decodeDump, decodeEntries } from './log-records.js'
import { addon, storageError } from './native.js'
import { RegionIndex, type IndexSizes } from './region-index.js'
import { realTime } from '../common/real-time.js'

export { LogCorruptionError } from './native.js'

export interface NativeRaftLogOptions {
  readonly dir: string
  /** The segment size. Segment files grow in steps up to it and are then recycled. Default 64 MiB. */
  readonly segmentBytes?: number
  /** The most freed segments that are kept for reuse. Default 2. */
  readonly sparesMax?: number
  /** All but one of them are deleted when they have been unused for this long. Default 60 s. */
  readonly spareMs?: number
  /** The size of the cache of recent entries, over all regions. Default 32 MiB. */
  readonly cacheBytesMax?: number
  /**
   * After this long without writes, the log records its durable end. Recovery can then tell damage to the last synced group
   * from a torn tail. 0 disables it; default 50.
   */
  readonly idleMarkMs?: number
  /** Called when a write or sync has failed. It should report the error and exit; two seconds later the addon exits by itself. */
  readonly onError?: ((error: Error) => void) | undefined
  /** The folder's data keys. The log is encrypted if the ring has a current key when the log opens. */
  readonly keys?: KeyRing | undefined
}

/**
 * Opens or creates a Raft log, reading all of it (about a second per GiB). A later write or sync error exits the process with
 * code 70 and one line on stderr, unless `onError` exits first.
 * @throws LogCorruptionError  data before the durable end is damaged
 * @throws StorageError        io, also if the folder is already in use
 */
export function openNativeRaftLog(options: NativeRaftLogOptions): NativeRaftLog {
  return new NativeRaftLog(options)
}

type NativeStats = Omit<NativeLogStats, keyof IndexSizes | 'waiting'>
/** The values that `addon.logStats` returns, in order. */
type RawStats = [number, number, number, number, number, number, number, number, number, number, number, number, number]

/** Sizes and counts. Any that keeps growing while truncation keeps up with appends indicates a leak. */
export interface NativeLogStats extends IndexSizes {
  readonly diskBytes: number
  readonly spareBytes: number
  readonly liveBytes: number
  readonly pinnedBytes: number
  readonly liveEntries: number
  readonly nativeRegions: number
  readonly segments: number
  /** Since the log was opened: bytes moved out of old segments, bytes of all written groups, zero-filled bytes, and syncs. */
  readonly rewrittenBytes: number
  readonly groupBytes: number
  readonly zeroBytes: number
  readonly syncs: number
  readonly bufferBytes: number
  readonly files: number
  /** Appends that are not durable. */
  readonly waiting: number
}

/** The RaftLog on the addon's segmented log. This class holds only the region index and the cache of recent entries. */
export class NativeRaftLog implements RaftLog {
  readonly #handle: number
  readonly #index: RegionIndex
  readonly #writer = new RecordWriter()
  /** The appends that are not durable yet, in order. */
  #waiting: { readonly sequence: number; readonly onDurable: () => void }[] = []
  /** The background reads and rewrites, by their tickets. */
  readonly #jobs = new Map<number, ReadDone<Uint8Array | number>>()
  #lastTicket = 0
  #closing: Promise<void> | undefined
  #appendedBytes = 0
  #isRewriting = false
  readonly segmentBytes: number
  #statsAtEnd: NativeLogStats | undefined

  constructor(options: NativeRaftLogOptions) {
    this.segmentBytes = options.segmentBytes ?? 64 << 20
    this.#index = new RegionIndex(options.cacheBytesMax ?? 32 << 20)
    try {
      this.#handle = addon.logOpen(
        options.dir,
        this.segmentBytes,
        options.idleMarkMs ?? 50,
        (sequence, error) => {
          if (error !== undefined) return options.onError?.(storageError(error) as Error)
          this.#onDurable(sequence)
          this.#finishJobs()
        },
        Number(options.onError !== undefined),
        options.keys?.handle,
        options.sparesMax,
        options.spareMs,
      )
      this.#index.load(decodeDump(addon.logDump(this.#handle)))
    } catch (error) {
      throw storageError(error)
    }
  }

  get space(): LogSpace {
    const { diskBytes, liveBytes, pinnedBytes } = this.#statsAtEnd ?? this.#nativeStats()
    return {
      diskBytes,
      liveBytes,
      pinnedBytes,
      appendedBytes: this.#appendedBytes,
      ...(this.#isRewriting && { isRewriting: true }),
    }
  }

  /** The bytes of the log's files by key id. 0 counts every file that may have plaintext. */
  bytesByKey(): Map<number, number> {
    this.#assertOpen()
    const pairs = Array.from(new BigUint64Array(addon.logBytesByKey(this.#handle).buffer), Number)
    return new Map(pairs.flatMap((keyId, at) => (at % 2 === 0 ? [[keyId, pairs[at + 1]!] as const] : [])))
  }

  /**
   * Takes one step towards freeing the segments that are not wholly under the current key. It moves short logs itself. A region's log
   * of more than 32 MiB must be truncated, which `space.isRewriting` requests.
   * @param isFirstStep  counts all present segments and spares as outdated, because a recycled file may hold data under any earlier key
   * @returns the bytes that it has begun to move; undefined if no such segment is left
   */
  rewriteOutdated(isFirstStep = false): number | undefined {
    this.#assertOpen()
    try {
      const bytes = addon.logRewrite(this.#handle, Number(isFirstStep))
      this.#isRewriting = bytes >= 0
      return bytes < 0 ? undefined : bytes
    } catch (error) {
      throw storageError(error)
    }
  }

  stopRewriting(): void {
    this.#isRewriting = false
  }

  /** The sizes of all long-lived state. After `close`, their final values. */
  stats(): NativeLogStats {
    return this.#statsAtEnd ?? { ...this.#nativeStats(), ...this.#index.sizes(), waiting: this.#waiting.length }
  }

  #nativeStats(): NativeStats {
    const [
      diskBytes,
      spareBytes,
      liveBytes,
      pinnedBytes,
      liveEntries,
      nativeRegions,
      segments,
      rewrittenBytes,
      groupBytes,
      zeroBytes,
      syncs,
      bufferBytes,
      files,
    ] = addon.logStats(this.#handle) as RawStats
    return {
      diskBytes,
      spareBytes,
      liveBytes,
      pinnedBytes,
      liveEntries,
      nativeRegions,
      segments,
      rewrittenBytes,
      groupBytes,
      zeroBytes,
      syncs,
      bufferBytes,
      files,
    }
  }

  batch(): LogBatch {
    return new OpBatch()
  }

  append(batch: LogBatch, sync: boolean, onDurable: () => void): void {
    this.#assertOpen()
    assert(batch instanceof OpBatch, 'a batch comes from this log')
    const ops = batch.take()
    this.#index.apply(ops)
    this.#writer.encode(ops, batch.bytes)
    try {
      const { bytes, length, gap, gapAt } = this.#writer
      const sequence =
        gap.length === 0
          ? addon.logAppend(this.#handle, bytes, length, sync ? 1 : 0)
          : addon.logAppend(this.#handle, bytes, length, sync ? 1 : 0, gap, gapAt)
      this.#waiting.push({ sequence, onDurable })
      this.#appendedBytes += batch.bytes
    } catch (error) {
      throw storageError(error)
    }
  }

  regions(): readonly RegionLog[] {
    return this.#index.regions()
  }
  region(regionId: RegionId): RegionLog | undefined {
    return this.#index.region(regionId)
  }
  state(regionId: RegionId, kind: LogStateKind): Uint8Array | undefined {
    return this.#index.state(regionId, kind)
  }
  term(regionId: RegionId, index: LogIndex): Term | undefined {
    return this.#index.term(regionId, index)
  }

  entries(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number): Entry[] {
    this.#assertOpen()
    return this.#index.cached(regionId, low, high, bytesMax) ?? this.#storedEntries(regionId, low, high, bytesMax)
  }

  #storedEntries(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number): Entry[] {
    this.#index.assertHas(regionId, low, high)
    const firstCached = this.#index.firstCached(regionId)
    const entries: Entry[] = []
    let bytes = 0
    if (low < firstCached) {
      const end = Math.min(high, firstCached)
      for (const entry of this.#read(regionId, low, end, bytesMax)) {
        entries.push(entry)
        bytes += entry.data.length
      }
      if (low + entries.length < end) return entries
    }
    this.#index.takeCached(regionId, low + entries.length, high, bytesMax, entries, bytes)
    return entries
  }

  entriesLater(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number, done: ReadDone<Entry[]>): void {
    this.#assertOpen()
    this.#index.assertHas(regionId, low, high)
    addon.logReadLater(
      this.#handle,
      ++this.#lastTicket,
      regionId,
      low,
      high,
      Math.min(bytesMax, Number.MAX_SAFE_INTEGER),
    )
    this.#jobs.set(this.#lastTicket, result => {
      done(result.ok ? ok(decodeEntries(result.value as Uint8Array)) : result)
    })
  }

  #finishJobs(): void {
    // The count is fixed, because a callback may start another job. Its end is signalled again.
    for (let left = this.#jobs.size; left > 0 && this.#closing === undefined; left--) {
      const finished = addon.logTakeFinished(this.#handle)
      if (finished === undefined) return
      const [ticket, outcome] = finished
      const done = this.#jobs.get(ticket)!
      this.#jobs.delete(ticket)
      done(
        typeof outcome === 'number' || outcome instanceof Uint8Array
          ? ok(outcome)
          : err(storageError(outcome) as StorageError),
      )
    }
  }

  firstCached(regionId: RegionId): LogIndex {
    return logIndex(this.#index.firstCached(regionId))
  }
  cache(regionId: RegionId, entries: readonly Entry[]): void {
    this.#index.cache(regionId, entries)
  }
  uncache(regionId: RegionId, index: LogIndex): void {
    this.#index.uncache(regionId, index)
  }

  oldestRegions(limit: number): readonly RegionId[] {
    this.#assertOpen()
    return addon.logOldest(this.#handle, limit) as RegionId[]
  }

  entryBytes(regionId: RegionId): number {
    this.#assertOpen()
    return addon.logEntryBytes(this.#handle, regionId)
  }

  rewrite(regionId: RegionId, done: ReadDone<boolean>): void {
    this.#assertOpen()
    addon.logRewriteLater(this.#handle, ++this.#lastTicket, regionId)
    this.#jobs.set(this.#lastTicket, result => {
      done(result.ok ? ok(result.value === 1) : result)
    })
  }

  rewriteOnlyOnce(): void {
    this.#assertOpen()
    addon.logRewriteOnlyOnce(this.#handle)
  }

  /** Writes and syncs all queued appends, and marks the end of the log. It blocks for that one sync. */
  close(): Promise<void> {
    this.#closing ??= new Promise(resolve => {
      this.#statsAtEnd = this.stats()
      addon.logClose(this.#handle)
      realTime.setImmediate(() => {
        this.#onDurable(Number.MAX_SAFE_INTEGER)
        resolve()
      })
    })
    return this.#closing
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw new StorageError('closed', 'raft log is closed')
  }

  #read(regionId: RegionId, low: number, high: number, bytesMax: number): Entry[] {
    try {
      const limit = Math.min(bytesMax, Number.MAX_SAFE_INTEGER)
      return decodeEntries(addon.logRead(this.#handle, regionId, low, high, limit))
    } catch (error) {
      throw storageError(error)
    }
  }

  #onDurable(sequence: number): void {
    let done = 0
    while (done < this.#waiting.length && this.#waiting[done]!.sequence <= sequence) done++
    const finished = this.#waiting.splice(0, done)
    for (let i = 0; i < finished.length; i++) finished[i]!.onDurable()
  }
}
