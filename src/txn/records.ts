import { failed } from '../common/containment.js'
import { toHex } from '../common/encoding/bytes.js'
import { StorageError, type ServerError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import type { RequestTrace } from '../common/metrics/request-trace.js'
import { err, ok, type Result } from '../common/result.js'
import type { PackedRows } from '../common/encoding/rows.js'
import {
  wholeValue,
  type Cf,
  type EngineReader,
  type Hot,
  type PendingRead,
  type ScanOptions,
  type ScanPage,
  type ValuesPage,
} from '../engine/api.js'
import { packedRows, type PackedRead, type RowsResult } from '../mvcc/packed-read.js'
import type { ScanRead } from '../mvcc/read.js'
import { isProgress, scanMovedBack } from '../mvcc/scan-progress.js'
import type { RecordSource } from '../mvcc/source.js'
import { readFailure, type RegionView } from '../store/api.js'

const { frameBytesMax } = limits
/** The error for a result that does not fit into a frame. The client can request fewer keys. */
const tooLarge: ServerError = {
  kind: 'LimitExceeded',
  limit: 'frameBytesMax',
  actual: frameBytesMax + 1,
  max: frameBytesMax,
}

type FetchResult = Uint8Array | undefined | ScanPage
const overloaded = {
  kind: 'ServerIsBusy',
  reason: 'too many reads are waiting for the disk',
  backoffMs: 20,
} as const satisfies ServerError

/** Like ReadDone. `overloaded`: the read pool was full when the read had to continue. */
type Fetched<T> = (result: Result<T, StorageError> | typeof overloaded, blocksRead?: number) => void

/** Thrown when a read misses the caches. `fetch` reads the data on a read thread. Not an Error, which would capture a stack. */
class Cold {
  constructor(
    readonly question: string,
    readonly fetch: (done: Fetched<FetchResult>) => PendingRead | undefined,
  ) {}
}

/**
 * Serves a read from the caches, or from what an earlier attempt fetched for the same query. Two attempts may make different
 * queries, because GC can remove from a pinned state the old versions that its reader does not need (mvcc/gc.ts).
 */
class HotRecords implements RecordSource {
  constructor(
    readonly reader: EngineReader,
    readonly fetched: ReadonlyMap<string, FetchResult>,
  ) {}

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    const question = (): string => `${cf} ${toHex(key)}`
    if (this.fetched.size > 0 && this.fetched.has(question()))
      return this.fetched.get(question()) as Uint8Array | undefined
    const found = this.reader.tryGet(cf, key, wholeValue)
    if (found === 'cold') throw new Cold(question(), done => this.reader.getLater(cf, key, wholeValue, done))
    return found
  }

  scan(options: ScanOptions): ScanPage {
    const { cf, start, end, rowsMax, bytesMax, reverse, valueTailBytes } = options
    const question = (): string => [cf, toHex(start), toHex(end), rowsMax, bytesMax, reverse, valueTailBytes].join(' ')
    const known = this.fetched.size === 0 ? undefined : this.fetched.get(question())
    if (known !== undefined) return known as ScanPage
    const page = this.reader.tryScan(options)
    if (page === 'cold') throw new Cold(question(), done => scanOn(this.reader, options, done))
    return page
  }
}

/** Scans until it finds a row or the range ends. The engine may return an empty page among tombstones, which callers take for the end. */
function scanOn(
  reader: EngineReader,
  options: ScanOptions,
  done: Fetched<ScanPage>,
  blocksBefore = 0,
): PendingRead | undefined {
  return reader.scanLater(options, (result, blocksRead = 0) => {
    const blocks = blocksBefore + blocksRead
    const resume = result.ok && result.value.rows.length === 0 ? result.value.resume : undefined
    if (resume === undefined) return done(result, blocks)
    const rest = scanOn(
      reader,
      options.reverse === true ? { ...options, end: resume } : { ...options, start: resume },
      done,
      blocks,
    )
    if (rest === undefined) done(overloaded, blocks)
  })
}

type Read<T> = (source: RecordSource) => T
const nothingFetched: ReadonlyMap<string, FetchResult> = new Map()

/**
 * Runs a pure read of MVCC records on the region's current state without blocking the event loop. Data that misses the caches
 * is fetched on a read thread, and `read` then runs again on the same state.
 *
 * @param isOneState  all of its queries must see one snapshot, even while other threads write
 * @param done  called now or in a later turn, with the result as of now
 */
export function readRecords<T>(
  view: RegionView,
  isOneState: boolean,
  read: Read<T>,
  done: (result: Result<T, ServerError>) => void,
  readTs?: Ts,
): void {
  if (!isOneState) {
    const found = attempt(view.reader, nothingFetched, read)
    if (!(found instanceof Cold)) return done(settle(view, found))
  }
  const pinned = view.pin(readTs === undefined ? {} : { readTs })
  if (!pinned.ok) return done(pinned)
  const pin = pinned.value
  readOn(pin, view.trace, new Map(), read, found => {
    pin.release()
    done('reason' in found ? err(found) : settle(view, found))
  })
}

/**
 * Runs a batch get, scan or prefetch on one snapshot, in a single native call if the engine supports that.
 * @param isClientRead  it may skip the caches (`RegionView.tryCaches`)
 */
// Hot path: measure changes with bench txn.
export function readPacked<T>(
  view: RegionView,
  read: PackedRead<T>,
  done: (result: Result<T, ServerError>) => void,
  isClientRead = false,
): void {
  const { records } = view.reader
  // An engine without a record reader is in memory, so no other thread writes during the read.
  if (records === undefined) return readRecords(view, false, read.reference, done, read.readTs)
  const request = read.request()
  const tryRead = (): Hot<Uint8Array> => records.tryRead(request)
  const found = read.isLarge === true ? 'cold' : decoded(isClientRead ? () => view.tryCaches(tryRead) : tryRead, read)
  if (found !== 'cold') return done(settle(view, found))
  const pending = records.readLater(request, (output, blocks, wasResident) => {
    view.countColdRead(blocks, wasResident)
    const ended = view.ended(read.readTs)
    if (ended !== undefined) return done(err(ended))
    done(settle(view, output.ok ? (decoded(() => output.value, read) as Found<T>) : { thrown: output.error }))
  })
  if (pending === undefined) done(err(overloaded))
}

/** The values of a prefix of the keys, as many as fit into `bytesMax` and at least one, in one read of the engine. */
export function readValues(
  view: RegionView,
  cf: Cf,
  keys: readonly Uint8Array[],
  bytesMax: number,
  done: (result: Result<ValuesPage, ServerError>) => void,
): void {
  const pending = view.reader.multiGetLater(cf, PackedKeys.of(keys), bytesMax, (output, blocks, wasResident) => {
    view.countColdRead(blocks, wasResident)
    const ended = view.ended()
    done(ended !== undefined ? err(ended) : settle(view, output.ok ? output : { thrown: output.error }))
  })
  if (pending === undefined) done(err(overloaded))
}

/** Like readPacked, for rows that are sent to a client. It also records their size for the heat map. */
export function serveRows<T extends { readonly rows: PackedRows }>(
  view: RegionView,
  read: PackedRead<T>,
  done: (result: Result<T, ServerError>) => void,
): void {
  const count = (result: Result<T, ServerError>): void => {
    if (result.ok) view.countRead(result.value.rows.bytes.length)
    done(result)
  }
  readPacked(view, read, count, true)
}

/** Like serveRows, for a page of a scan. It fails the request if the next page would repeat rows. */
export function serveScan(
  view: RegionView,
  read: ScanRead,
  done: (result: Result<RowsResult, ServerError>) => void,
): void {
  const { start, end, isReverse } = read
  serveRows(view, packedRows(read), result => {
    if (!result.ok) return done(result)
    const { rows, resume } = result.value
    const isValid = resume === undefined || isProgress(isReverse ? end : start, resume, rows.length, isReverse)
    done(isValid ? result : err(failed(scanMovedBack)))
  })
}

function decoded<T>(output: () => Hot<Uint8Array>, read: PackedRead<T>): Found<T> | 'cold' {
  try {
    const bytes = output()
    return bytes === 'cold' ? bytes : { value: read.decode(bytes) }
  } catch (thrown) {
    return { thrown }
  }
}

type Found<T> = { readonly value: T } | { readonly thrown: unknown }

function attempt<T>(reader: EngineReader, fetched: ReadonlyMap<string, FetchResult>, read: Read<T>): Found<T> | Cold {
  try {
    return { value: read(new HotRecords(reader, fetched)) }
  } catch (thrown) {
    return thrown instanceof Cold ? thrown : { thrown }
  }
}

function settle<T>(view: RegionView, found: Found<T>): Result<T, ServerError> {
  if ('value' in found) return ok(found.value)
  const { thrown } = found
  return err(thrown instanceof StorageError && thrown.code === 'tooLarge' ? tooLarge : readFailure(view, thrown))
}

function readOn<T>(
  pin: EngineReader,
  trace: RequestTrace | undefined,
  fetched: Map<string, FetchResult>,
  read: Read<T>,
  done: (found: Found<T> | typeof overloaded) => void,
): void {
  const found = attempt(pin, fetched, read)
  if (!(found instanceof Cold)) return done(found)
  const pending = found.fetch((output, blocks) => {
    trace?.addBlocks(blocks)
    if ('reason' in output) return done(output)
    if (!output.ok) return done({ thrown: output.error })
    fetched.set(found.question, output.value)
    readOn(pin, trace, fetched, read, done)
  })
  if (pending === undefined) done(overloaded)
}
