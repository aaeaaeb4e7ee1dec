import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Clock } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { limits } from '../../common/flow/limits.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { endWithin, type Region } from '../../common/cluster/region.js'
import { rangeBetween, singleKey, wholeRegion, type RequestRange } from '../../common/keys/request-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { PackedRows } from '../../common/encoding/rows.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../common/knobs.js'
import { Cf } from '../../engine/api.js'
import type { IngestHistory } from '../../meta/files/ingest-history.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import { flushedKeys, readFlushed } from '../../mvcc/flushed.js'
import { afterVersions, versionKey } from '../../mvcc/keys.js'
import {
  lockScanKnobs,
  scanLocks,
  withUnwritten,
  type FoundLock,
  type LockPage,
  type LockScan,
} from '../../mvcc/lock-scan.js'
import { encodeLock, lockInfo } from '../../mvcc/lock.js'
import { packedRows } from '../../mvcc/packed-read.js'
import { getRead, type ReadAt, type ScanRead } from '../../mvcc/read.js'
import { Reader } from '../../mvcc/visibility.js'
import { confirmedRead, type ReadTimes, type RegionStore, type RegionView } from '../../store/api.js'
import type { RequestContext, Requests, RpcName, RpcResult } from '../../wire/messages.js'
import { isAhead } from '../actions/key-errors.js'
import type { RangeRead, RangeReadOutcomes } from '../api.js'
import type { ReplicaRead } from '../leader-queries.js'
import { checkBounds, checkKeys, checkRows, versionsBytesMax, versionsMax } from '../limits.js'
import { readRecords, serveRows, serveScan } from '../records.js'
import { destructionConflict } from './bulk-writes.js'

type Respond<N extends RpcName> = (result: RpcResult<N>) => void

/** Where a response ends. The client then requests the rest. */
const pageKnobs = {
  /** The keys that a scan examines, visible or not, and the size of its rows. */
  scanKeysMax: knob('txn.scan.keys', { usual: 512, least: 1 }),
  scanBytesMax: knob('txn.scan.bytes', { usual: 1 << 20, least: 1 }),
  /** The size of the rows of a batch get. */
  getBytesMax: knob('txn.get.bytes', { usual: limits.responseBytesMax, least: 1 }),
  locksMax: knob('txn.lock-page.locks', { usual: 256, least: 1 }),
  flushedKeysMax: flushedKeys,
  ...lockScanKnobs,
}
type PageLimits = KnobValues<typeof pageKnobs>

const noErrors: readonly KeyError[] = []
const noKeys: readonly Uint8Array[] = []
const noRanges: readonly KeyRange[] = []
const noRows = PackedRows.of([])
export const nothingRead = {
  rows: noRows,
  commitTs: [],
  statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 },
}

export type RegionLockScan = Omit<LockScan, 'start' | 'end'> & {
  readonly start: Uint8Array | undefined
  readonly end?: Uint8Array
}

/**
 * Serves transactional reads on the leader. Each raises max_ts, checks the memory locks and then reads the engine;
 * ConcurrencyManager explains the order. Reads that belong to no snapshot confirm the leadership.
 */
export class TxnReads {
  readonly #store: RegionStore
  readonly #concurrency: ConcurrencyManager
  readonly #clock: Clock | undefined
  readonly pageLimits: PageLimits

  /** Returns the in-memory pessimistic locks that match a scan. */
  unwritten: (view: RegionView, scan: LockScan) => readonly FoundLock[] = () => []

  constructor(store: RegionStore, concurrency: ConcurrencyManager, knobs?: Knobs, clock?: Clock) {
    this.#clock = clock
    this.pageLimits = knobValues(pageKnobs, knobs)
    this.#store = store
    this.#concurrency = concurrency
  }

  // Hot path: measure changes with bench txn.
  get({ context, at, keys: requested }: Requests['KvGet'], respond: Respond<'KvGet'>): void {
    const refusal = checkKeys(requested)
    if (refusal !== undefined) return respond(err(refusal))
    if (at.ts === tsMax) {
      return this.#store.readPoint(context, engineRangeOf(requested), {
        serve: (view, done) => this.#getFrom(view, at, requested, done),
        // A lock may be released during the confirmation. The caller would then wait for that release, or resolve the lock in vain.
        bytesOf: ({ rows, errors }) => (errors.length > 0 ? Infinity : rows.bytes.length),
        respond,
      })
    }
    this.#store.readAt(context, engineRangeOf(requested), timesOf(at), viewed => {
      if (!viewed.ok) return respond(viewed)
      this.#getFrom(viewed.value, at, requested, respond)
    })
  }

  #getFrom(view: RegionView, at: ReadAt, requested: readonly Uint8Array[], respond: Respond<'KvGet'>): void {
    const tooOld = this.tooOld(at)
    if (tooOld !== undefined) return respond(tooOld)
    let keys = requested
    const blocked = this.#arrive(at, reader => {
      const engineKeys = requested.map(encodeBytes)
      // Return only the keys before the first memory lock, because a key without a row or an error counts as absent.
      const free = engineKeys.findIndex(key => this.#concurrency.blocking(reader, key) !== undefined)
      if (free > 0) keys = requested.slice(0, free)
      return free === 0 ? this.#concurrency.blocking(reader, engineKeys[0]!)! : []
    })
    if (blocked.length > 0) {
      return respond(ok({ ...nothingRead, errors: blocked, keysRead: 1 }))
    }
    this.serveGet(view, at, keys, respond)
  }

  /** Reads the keys of an admitted get. It measures the time, which TiDB charges to a resource group, without the wait for a thread. */
  serveGet(view: RegionView, at: ReadAt, keys: readonly Uint8Array[], respond: Respond<'KvGet'>): void {
    const conflict = destructionConflict(this.historyOf(view), at, keys, noRanges)
    if (conflict !== undefined) return respond(ok({ ...nothingRead, errors: [conflict], keysRead: 1 }))
    const read = packedRows(getRead(at, keys, this.pageLimits.getBytesMax))
    const clock = this.#clock
    if (clock === undefined) return serveRows(view, read, respond)
    const startMs = clock.monotonicMs()
    let processMs: number | undefined
    serveRows(view, read, result => {
      processMs ??= clock.monotonicMs() - startMs
      if (result.ok && processMs > 0) Object.assign(result.value.statistics, { processMs })
      respond(result)
    })
    processMs ??= clock.monotonicMs() - startMs
  }

  scan(request: Requests['KvScan'], respond: Respond<'KvScan'>): void {
    const { context, at, start, isReverse } = request
    const refusal = checkBounds(start, request.end) ?? checkRows(request.rowsMax)
    if (refusal !== undefined) return respond(err(refusal))
    this.#store.readAt(context, singleKey(start), timesOf(at), viewed => {
      if (!viewed.ok) return respond(viewed)
      const tooOld = this.tooOld(at)
      if (tooOld !== undefined) return respond(tooOld)
      const end = endWithin(request.end, viewed.value.region)
      const blocked = this.#arrive(at, reader => this.#concurrency.blockingIn(reader, start, end) ?? [])
      if (blocked.length > 0) return respond(ok({ ...nothingRead, errors: blocked, resume: isReverse ? end : start }))
      this.serveScan(viewed.value, at, request, respond)
    })
  }

  /** Reads one page of an admitted scan. */
  serveScan(view: RegionView, at: ReadAt, request: Requests['KvScan'], respond: Respond<'KvScan'>): void {
    const [{ start, isReverse }, end] = [request, endWithin(request.end, view.region)]
    const history = this.historyOf(view)
    serveScan(view, scanRead(request, at, end, this.pageLimits), result => {
      if (!result.ok) return respond(result)
      const { resume } = result.value
      const page = isReverse ? { start: resume ?? start, end } : { start, end: resume ?? end }
      const conflict = destructionConflict(history, at, noKeys, [page])
      if (conflict === undefined) respond(result)
      else respond(ok({ ...nothingRead, errors: [conflict], resume: isReverse ? end : start }))
    })
  }

  historyOf({ region }: RegionView): IngestHistory {
    return this.#store.ingestHistory(region.regionId)
  }

  /** Admits a read that the caller carries out itself. */
  openRanges({ context, at, ranges }: RangeRead, { refused, blocked, seen }: RangeReadOutcomes): void {
    this.#store.readAt(context, wholeRegion, timesOf(at), viewed => {
      if (!viewed.ok) return refused(viewed)
      const tooOld = this.tooOld(at)
      if (tooOld !== undefined) return refused(tooOld)
      const errors = this.#arrive(at, reader => {
        for (const { start, end } of ranges) {
          const error = this.#concurrency.blockingIn(reader, start, end)
          if (error !== undefined) return error
        }
        return []
      })
      if (errors.length > 0) blocked(errors)
      else seen(viewed.value, at)
    })
  }

  /** Raises max_ts and checks the memory locks for a read that another replica serves. @returns the errors that block it */
  #blockedFor({ at, keys, isRange }: ReplicaRead, region: Region): readonly KeyError[] {
    return this.#arrive(at, reader => {
      const [start = emptyBytes, end = emptyBytes] = keys
      if (isRange) return this.#concurrency.blockingIn(reader, start, endWithin(end, region)) ?? []
      for (const key of keys) {
        const error = this.#concurrency.blocking(reader, key)
        if (error !== undefined) return error
      }
      return []
    })
  }

  /** Serves KvReadIndex: returns the index that a follower must apply before it serves these reads. */
  readIndex({ context, reads }: Requests['KvReadIndex'], respond: Respond<'KvReadIndex'>): void {
    this.#store.readAt(context, wholeRegion, timesOfAll(reads), viewed => {
      if (!viewed.ok) return respond(viewed)
      const blocked = reads
        .map((read, at) => ({ at, errors: this.#blockedFor(read, viewed.value.region) }))
        .filter(({ errors }) => errors.length > 0)
      respond(ok({ index: viewed.value.indexForReplica(), blocked }))
    })
  }

  /**
   * Checks the GC safe point. Call it after obtaining the view: GC deletes only in a later turn, and the view then reports that
   * to a read on another thread (RegionView.ended).
   */
  tooOld({ ts, isolation }: ReadAt): Result<never, ServerError> | undefined {
    const { safePoint } = this.#store
    return isolation !== 'RC' && ts < safePoint ? err({ kind: 'BelowSafePoint', safeTs: safePoint }) : undefined
  }

  /** Raises max_ts and checks the memory locks. @returns the errors that end the read before it reaches the engine */
  #arrive(at: ReadAt, blocking: (reader: Reader) => KeyError | readonly KeyError[]): readonly KeyError[] {
    if (at.isolation === 'RC') return []
    if (!this.#concurrency.raiseMaxTs(at.ts)) return [isAhead(at.ts, emptyBytes)]
    if (this.#concurrency.memoryLocks === 0) return noErrors
    const blocked = blocking(new Reader(at))
    return 'kind' in blocked ? [blocked] : blocked
  }

  scanLock({ context, start, end, maxTs, locksMax }: Requests['KvScanLock'], respond: Respond<'KvScanLock'>): void {
    const refusal = checkBounds(start, end) ?? checkRows(locksMax)
    if (refusal !== undefined) return respond(err(refusal))
    // Async commits that start from now on commit above maxTs. One that is in flight is reported as an error.
    const at: ReadAt = {
      ts: maxTs,
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: true,
      needCommitTs: false,
    }
    const blocked = this.#arrive(at, reader => this.#concurrency.blockingIn(reader, start, end) ?? [])
    const [error] = blocked
    if (error !== undefined && error.kind !== 'Locked')
      return respond(ok({ errors: blocked, locks: [], resume: undefined }))
    const scan = { start, end, maxTs, startTs: undefined, forUpdateTsMax: undefined, locksMax }
    this.locks(context, scan, found => {
      if (!found.ok) return respond(found)
      const locks = found.value.locks.map(({ key, lock }) => lockInfo(key, lock))
      // Return the page together with the error, because an empty page would look like the end of the region.
      const { resume } = found.value
      const isInPage =
        error !== undefined && (resume === undefined || compareBytes(encodeBytes(error.lock.key), resume) < 0)
      respond(ok({ errors: isInPage ? blocked : [], locks, resume }))
    })
  }

  /** Reads one page of a region's locks. @param scan  without `start`, it begins at the region's start */
  locks(context: RequestContext, scan: RegionLockScan, done: (page: Result<LockPage, ServerError>) => void): void {
    const { start, end = emptyBytes } = scan
    this.#store.readAt(context, start === undefined ? wholeRegion : singleKey(start), { ts: scan.maxTs }, viewed => {
      if (!viewed.ok) return done(viewed)
      const { region } = viewed.value
      const locksMax = Math.min(scan.locksMax, this.pageLimits.locksMax)
      const read = { ...scan, start: start ?? region.startKey, end: endWithin(end, region), locksMax }
      const unwritten = this.unwritten(viewed.value, read)
      readRecords(
        viewed.value,
        true,
        source => withUnwritten(scanLocks(source, read, this.pageLimits), unwritten, read.locksMax),
        done,
      )
    })
  }

  bufferGet({ context, keys, startTs }: Requests['KvBufferGet'], respond: Respond<'KvBufferGet'>): void {
    const refusal = checkKeys(keys)
    if (refusal !== undefined) return respond(err(refusal))
    this.#store.readAt(context, engineRangeOf(keys), confirmedRead, viewed => {
      if (!viewed.ok) return respond(viewed)
      readRecords(
        viewed.value,
        false,
        source => readFlushed(source, keys, startTs, this.pageLimits.flushedKeysMax),
        found => {
          respond(found.ok ? ok({ rows: PackedRows.of(found.value.rows), keysRead: found.value.keysRead }) : found)
        },
      )
    })
  }

  /** Returns a key's records undecoded. The client decodes them. */
  inspect({ context, key, ...requested }: Requests['KvInspect'], respond: Respond<'KvInspect'>): void {
    if (requested.span !== undefined) return this.#commitRecords(context, requested.span, respond)
    const refusal = checkKeys([key])
    if (refusal !== undefined) return respond(err(refusal))
    const engineKey = encodeBytes(key)
    const rowsMax = Math.max(1, Math.min(requested.versionsMax, versionsMax))
    const range = {
      start: versionKey(engineKey, requested.latestTs ?? tsMax),
      end: afterVersions(engineKey),
      rowsMax,
      bytesMax: versionsBytesMax,
    }
    this.#store.readAt(context, singleKey(engineKey), confirmedRead, viewed => {
      if (!viewed.ok) return respond(viewed)
      const { start, end } = { start: engineKey, end: afterVersions(engineKey) }
      const anyLock = { start, end, maxTs: tsMax, startTs: undefined, forUpdateTsMax: undefined, locksMax: 1 }
      const [unwritten] = this.unwritten(viewed.value, anyLock)
      readRecords(
        viewed.value,
        true,
        source => {
          const writes = source.scan({ cf: Cf.Write, ...range })
          const values = source.scan({ cf: Cf.Default, ...range })
          const lock = source.get(Cf.Lock, engineKey) ?? (unwritten && encodeLock(unwritten.lock))
          return { lock, writes: writes.packed, values: values.packed, more: writes.more || values.more }
        },
        respond,
      )
    })
  }

  #commitRecords(
    context: RequestContext,
    span: NonNullable<Requests['KvInspect']['span']>,
    respond: Respond<'KvInspect'>,
  ): void {
    this.#store.readAt(context, wholeRegion, confirmedRead, viewed => {
      if (!viewed.ok) return respond(viewed)
      readRecords(
        viewed.value,
        true,
        source => {
          const { packed, more } = source.scan({
            cf: Cf.Write,
            ...span,
            rowsMax: versionsMax,
            bytesMax: versionsBytesMax,
          })
          return { lock: undefined, writes: packed, values: noRows, more }
        },
        respond,
      )
    })
  }
}

/** A read of the latest version has no timestamp. RcCheckTs reports the versions above its timestamp, so it needs them all. */
const timesOf = ({ ts, isolation }: ReadAt): ReadTimes =>
  ts === tsMax ? {} : isolation === 'RcCheckTs' ? confirmedRead : { ts }

/** The times that suit all reads of a query. No timestamp covers a read of the latest version, so it is confirmed with the others. */
function timesOfAll(reads: readonly ReplicaRead[]): ReadTimes {
  const ts = reads.reduce((latest, { at }) => laterTs(latest, timesOf(at).ts ?? tsZero), tsZero)
  if (ts === tsZero) return {}
  return reads.some(({ at }) => at.ts === tsMax) ? confirmedRead : { ts }
}

/** The engine key range that covers the keys. Encoding preserves order, so only the smallest and the largest key are encoded. */
function engineRangeOf(keys: readonly Uint8Array[]): RequestRange {
  let smallest = keys[0]!
  let largest = smallest
  for (const key of keys) {
    if (compareBytes(key, smallest) < 0) smallest = key
    else if (compareBytes(key, largest) > 0) largest = key
  }
  if (smallest === largest) return singleKey(encodeBytes(smallest))
  return rangeBetween(encodeBytes(smallest), encodeBytes(largest), () => keys.map(key => encodeBytes(key)))
}

/** @param end  the request's end, clipped to the region */
const scanRead = (
  { start, isReverse, rowsMax, keysOnly, sampleStep }: Requests['KvScan'],
  at: ReadAt,
  end: Uint8Array,
  { scanBytesMax, scanKeysMax }: PageLimits,
): ScanRead => ({
  ...at,
  kind: 'scan',
  start,
  end,
  isReverse,
  rowsMax,
  bytesMax: scanBytesMax,
  keysMax: scanKeysMax,
  keysOnly,
  sampleStep,
})
