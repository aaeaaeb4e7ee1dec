import { addonExports } from '#first-use'
import { StorageError } from '../common/errors.js'
import type { RegionId } from '../common/ids.js'
import type { KnobValues } from '../common/knobs.js'
import type { EngineCaches, engineKnobs } from './engine-knobs.js'

/** Completed reads as a flat list, with five fields each: id, result, error, blocks read, and 1 if those were resident. */
export type ReadField = number | Uint8Array | Error | undefined

/** The addon's functions, documented in native/. Handles and counts are numbers, and errors carry a `code`. */
export interface Addon {
  bindArena(bytes: Uint8Array): void
  takeSpill(): Uint8Array
  bootTimeMs(): number
  lockFile(path: string): number
  diskFreeBytes(path: string): number
  endWithParent(): void
  replaceProcess(words: string, keptDescriptor: number): never
  setMallocThresholds(mmapBytes: number, trimBytes: number): void
  trimMalloc(): void
  setBackgroundNice(steps: number): void
  lowerThreadPriority(): void
  turnCpu(): number[]
  threadCpuMs(): number
  notify(address: string, message: string): number

  engineOpen(
    path: string,
    memtableBytes: number,
    blockCacheBytes: number,
    backgroundJobs: number,
    onDone: (applied: number, flushed: number, error: Error | undefined) => void,
    onRead: (fields: readonly ReadField[]) => void,
    onStaged: (errors: readonly (Error | undefined)[]) => void,
    scale: number,
    knobs: KnobValues<typeof engineKnobs>,
    caches: EngineCaches,
    keyRing: object | undefined,
    fillsCacheOnFlush: 0 | 1,
    opensDamaged: 0 | 1,
    baseLevelBytes: number,
    defaultCompression: number,
    writeCompression: number,
  ): number
  rocksdbVersion(): string
  engineClose(engine: number): void
  engineWrite(engine: number, batch: Uint8Array): void
  engineTryWrite(engine: number, batch: Uint8Array): number
  engineSubmit(engine: number, batch: Uint8Array, lead?: Uint8Array): number
  engineStage(engine: number, kind: number, id: number, first: Uint8Array, second: Uint8Array): void
  engineFlush(engine: number): number
  engineGet(engine: number, snapshot: number, cf: number, keyBytes: number, tier: number, tailBytes: number): number
  engineMultiGet(
    engine: number,
    snapshot: number,
    cf: number,
    count: number,
    requestBytes: number,
    bytesMax: number,
    tier: number,
  ): number
  engineReadLater(
    engine: number,
    snapshot: number,
    cf: number,
    kind: number,
    firstBytes: number,
    secondBytes: number,
    count: number,
    flags: number,
    rowsMax: number,
    bytesMax: number,
    tailBytes: number,
    hiddenMax: number,
  ): number
  recordsRead(engine: number, snapshot: number, requestBytes: number, tier: number): number
  scanColumns(
    engine: number,
    snapshot: number,
    read: Uint8Array,
    columns: Uint8Array,
    ranges: Uint8Array,
    previous: Uint8Array,
    rowsMax: number,
    blocks: Uint8Array,
    heap: Uint8Array,
    cancelled: Uint8Array,
    cache: number,
  ): Uint8Array
  exportOpen(
    layout: number,
    compression: number,
    level: number,
    flags: number,
    timestamps: Uint8Array,
    nowSeconds: number,
    bytesMax: number,
  ): object
  exportStep(
    handle: object,
    path: string,
    snapshot: number,
    start: Uint8Array,
    end: Uint8Array,
    stepBytes: number,
    isLast: number,
  ): Promise<Buffer[]>
  exportClose(handle: object): void
  sstRows(file: Uint8Array, bytesMax: number): Promise<Buffer[]>
  zstdCompress(plain: Uint8Array): Promise<Buffer[]>
  zstdDecompress(frames: Uint8Array, bytesMax: number): Promise<Buffer[]>
  columnCacheOpen(bytesMax: number, largeSteps: number): number
  columnCacheClose(cache: number): void
  columnCacheFigures(cache: number): Uint8Array
  decodeColumns(
    columns: Uint8Array,
    rows: Uint8Array,
    rowsMax: number,
    blocks: Uint8Array,
    heap: Uint8Array,
  ): Uint8Array
  engineReadWake(engine: number): void
  engineReadCancel(engine: number, read: number): void
  engineReadProgress(handle: number, read: number): number
  tableReads(): [
    count: number,
    bytes: number,
    countOnLoop: number,
    bytesOnLoop: number,
    residentOnLoop: number,
    misses: number,
    filesWithoutNoWait: number,
  ]
  engineCalls(engine: number): number[]
  engineSnapshot(engine: number): number
  engineRelease(engine: number, snapshot: number): void
  engineDamages(engine: number): (string | Uint8Array)[]
  dropFiles(engine: number, cf: number, start: Uint8Array, end: Uint8Array): void
  engineStats(engine: number): number[]
  scan(
    engine: number,
    snapshot: number,
    cf: number,
    flags: number,
    startBytes: number,
    endBytes: number,
    rowsMax: number,
    bytesMax: number,
    tailBytes: number,
    tier: number,
    cancelToken: number,
  ): number
  cursorOpen(
    engine: number,
    snapshot: number,
    cf: number,
    flags: number,
    startBytes: number,
    endBytes: number,
    tailBytes: number,
  ): number
  cursorNext(engine: number, cursor: number, rowsMax: number, bytesMax: number, cancelToken: number): number
  cursorClose(engine: number, cursor: number): void
  cancelToken(): number
  cancel(token: number): void
  cancelRelease(token: number): void
  approximateBytes(engine: number, cf: number, start: Uint8Array, end: Uint8Array): number
  approximateRows(engine: number, cf: number, start: Uint8Array, end: Uint8Array): number
  middleKey(engine: number, cf: number, start: Uint8Array, end: Uint8Array): Uint8Array | undefined
  fileStamp(engine: number, cf: number, start: Uint8Array, end: Uint8Array): number
  estimateExpired(
    engine: number,
    cf: number,
    start: Uint8Array,
    end: Uint8Array,
    since: number,
    until: number,
  ): number[]
  compact(engine: number, cf: number, start: Uint8Array, end: Uint8Array): number
  versionsHorizon(engine: number, ts: Uint8Array): void
  versionsGarbage(engine: number): Uint8Array | undefined
  tidy(engine: number, horizonMs: number, restSeconds: number): number
  reclaim(engine: number, restSeconds: number): number

  logOpen(
    dir: string,
    segmentBytes: number,
    idleMarkMs: number,
    onDurable: (sequence: number, error?: Error) => void,
    reportsFailure?: number,
    keyRing?: object,
    sparesMax?: number,
    spareMs?: number,
  ): number
  logClose(log: number): void
  logAppend(log: number, records: Uint8Array, length: number, sync: number, gap?: Uint8Array, gapAt?: number): number
  logRead(log: number, region: number, low: number, high: number, bytesMax: number): Uint8Array
  logReadLater(log: number, ticket: number, region: number, low: number, high: number, bytesMax: number): void
  logTakeFinished(log: number): [ticket: number, outcome: Error | Uint8Array | number] | undefined
  logDump(log: number): Uint8Array
  logOldest(log: number, limit: number): number[]
  logEntryBytes(log: number, region: number): number
  logRewriteLater(log: number, ticket: number, region: number): void
  logRewriteOnlyOnce(log: number): void
  logStats(log: number): number[]
  logBytesByKey(log: number): Uint8Array
  logRewrite(log: number, isFirstStep: number): number
  logWaitsMs(): number
  crc32c(bytes: Uint8Array, seed?: number): number

  /**
   * Registers the HTTP/2 event callback, once for each thread. The events lie between `start` and `end` of the last buffer that was
   * passed.
   */
  http2Start(onEvents: (start: number, end: number, buffer: Buffer | undefined) => void): void
  /** @param fd  is duplicated. -1: use http2Receive, `output` events and http2Drained. @returns a connection; 0: `fd` cannot be used */
  http2Open(fd: number, windowBytes: number, streamsMax: number): number
  http2Receive(connection: number, bytes: Uint8Array): void
  http2Drained(connection: number): void
  http2Respond(connection: number, stream: number, fields: string, isLast: 0 | 1): void
  /** @returns 1: the bytes are queued, and a `written` event follows unless the stream closes first */
  http2Write(connection: number, stream: number, bytes: Uint8Array, flags: number): number
  http2End(connection: number, stream: number, trailers: string): void
  http2Consume(connection: number, stream: number, bytes: number): void
  http2Ping(connection: number): void
  http2BytesRead(connection: number): number
  http2BytesWritten(connection: number): number
  http2Close(connection: number): void

  /** @returns the context of one stream */
  zstdOpen(isCompressor: 0 | 1): object
  /** @returns the bytes written to `output`; -1: the input is damaged, or `output` is too small */
  zstdRun(context: object, input: Uint8Array, output: Uint8Array): number
  zstdClose(context: object): void
}

/** Importing this module compiles the addon if no build exists yet, so client code must never import it. */
export const addon = addonExports() as Addon

/** Locks a file. @returns a descriptor that holds the lock until it is closed; undefined if it is taken @throws StorageError */
export function lockFile(path: string): number | undefined {
  try {
    const fd = addon.lockFile(path)
    return fd < 0 ? undefined : fd
  } catch (error) {
    throw storageError(error)
  }
}

/** CRC-32C using the CPU's instruction. @param before  the checksum of the preceding bytes */
export const fastCrc32c = (bytes: Uint8Array, before: number): number => addon.crc32c(bytes, before)

/** Sends one datagram to a Unix socket: `/path`, or `@name` in the abstract namespace. @returns 0, or the errno */
export const notify = (address: string, message: string): number => addon.notify(address, message)

/** The longest time that any Raft log of this thread has been waiting for its disk; 0 if none has pending writes. */
export const logWaitsMs = (): number => addon.logWaitsMs()

/** Bytes that may still be written on the file system of `path`. @throws StorageError */
export function diskFreeBytes(path: string): number {
  try {
    return addon.diskFreeBytes(path)
  } catch (error) {
    throw storageError(error)
  }
}

/**
 * The Raft log is damaged before its durable end, so acknowledged data is lost. The replicas of `regions` (with `everyRegion`,
 * all of the store's) must neither vote nor lead, and are rebuilt from their peers.
 */
export class LogCorruptionError extends StorageError {
  constructor(
    message: string,
    readonly regions: readonly RegionId[],
    readonly everyRegion: boolean,
    readonly segment: number,
    readonly offset: number,
    options?: ErrorOptions,
  ) {
    super('corruption', message, options)
  }
}

interface NativeError extends Error {
  readonly code?: StorageError['code']
  readonly regions?: readonly RegionId[]
  readonly everyRegion?: boolean
  readonly segment?: number
  readonly offset?: number
}

/** Converts an error from the addon to a StorageError. Other errors pass through unchanged. */
export function storageError(thrown: unknown): unknown {
  if (!(thrown instanceof Error) || thrown instanceof StorageError) return thrown
  const error = thrown as NativeError
  if (error.regions !== undefined) {
    return new LogCorruptionError(
      error.message,
      error.regions,
      error.everyRegion === true,
      error.segment ?? 0,
      error.offset ?? 0,
      { cause: error },
    )
  }
  return error.code === undefined ? error : new StorageError(error.code, error.message, { cause: error })
}

const arenaBytesMin = 256 << 10
/** The largest scratch buffer that is kept for reuse. A larger one is released at the next small request. */
const arenaBytesKept = 4 << 20
let arena = new Uint8Array(0)

/**
 * Returns this thread's scratch buffer, which it shares with the addon. Requests are written and results read at offset 0, and
 * are valid until the next call into the addon. It is module-level state because the addon has one arena per thread.
 */
export function arenaFor(bytes: number): Uint8Array {
  if (bytes > arena.length || arena.length === 0 || (arena.length > arenaBytesKept && bytes <= arenaBytesMin)) {
    arena = new Uint8Array(Math.max(arenaBytesMin, 2 ** Math.ceil(Math.log2(bytes + 1))))
    addon.bindArena(arena)
  }
  return arena
}
