/**
 * Serves KvCheckReads: finds a put or a delete in (readTs, commitTs] among the keys and ranges that a serializable transaction has read.
 *
 * The check is a read at commitTs, so a writer that prewrites later commits above it. It reads the locks no later than the commit records:
 * a lock that disappears in between has left its record. docs/design/serializable.md has the whole argument.
 *
 * A range is scanned again, which skips deleted rows, old versions and released locks as the transaction's own scan did. The indexes cost
 * as much as the store's recent writes, wherever those are, so they serve only what is left of a long range.
 */
import { assert } from '../../common/assert.js'
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { limits } from '../../common/flow/limits.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { rangeOfKeys, type RequestRange } from '../../common/keys/request-range.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../common/knobs.js'
import { err, ok, type Result } from '../../common/result.js'
import { noIngests } from '../../meta/files/ingest-history.js'
import { changeOf, type Change } from '../../mvcc/changes.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import { afterVersions, userKey, versionBound } from '../../mvcc/keys.js'
import type { OpenTxn } from '../../mvcc/lock-index.js'
import type { FoundLock } from '../../mvcc/lock-scan.js'
import { decodeLock } from '../../mvcc/lock.js'
import type { NewerPage } from '../../mvcc/packed-changes.js'
import { packedPrefetch, packedRows } from '../../mvcc/packed-read.js'
import type { KeyRead } from '../../mvcc/prefetch.js'
import type { Isolation, ReadAt } from '../../mvcc/read.js'
import { TsSet } from '../../mvcc/ts-set.js'
import { Reader } from '../../mvcc/visibility.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { readVersions } from '../actions/decide.js'
import { isAhead } from '../actions/key-errors.js'
import { checkBounds, checkedRangesMax, checkKeys } from '../limits.js'
import type { ResolvedTs } from '../resolved-ts/resolved-ts.js'
import { readNewer } from '../stream/stored-changes.js'
import { bulkWriteConflict } from './bulk-writes.js'
import { readPacked } from '../records.js'

type Request = Requests['KvCheckReads']
type Respond = (result: RpcResult<'KvCheckReads'>) => void

const knobs = {
  /** The pages of ranges that one request reads. The client then requests the rest. */
  pagesMax: knob('txn.read-check.pages', { usual: 64, least: 1 }),
  /** The keys that a page scans before it uses the indexes. That takes about as long as the longest search of a memtable. */
  keysMax: knob('txn.read-check.keys', { usual: 4_096, least: 1 }),
  /** The commit records that a page takes from the index. */
  rowsMax: knob('txn.read-check.rows', { usual: 256, least: 1 }),
}
/** The most transactions whose locks a response reports. */
const blockersMax = 64
/** The settings of a scan that returns only its first key. */
const withoutRows = {
  kind: 'scan',
  isReverse: false,
  keysOnly: true,
  sampleStep: 2 ** 31 - 1,
  rowsMax: 2,
  bytesMax: 1 << 20,
} as const

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })

/** Validates a request. @returns its ranges */
export function checkedRanges(request: Request): Result<readonly KeyRange[], ServerError> {
  const { keys, bounds, readTs, commitTs, passedLocks } = request
  if (readTs > commitTs || commitTs === tsMax) return invalid('commit_ts must be from PD, and not below read_ts')
  if (bounds.length > 2 * checkedRangesMax) return invalid(`more than ${checkedRangesMax} ranges`)
  if (passedLocks.length > limits.batchKeysMax) return invalid(`more than ${limits.batchKeysMax} passed locks`)
  const refusal = (keys.length === 0 && bounds.length > 0 ? undefined : checkKeys(keys)) ?? checkBounds(...bounds)
  if (refusal !== undefined) return err(refusal)
  const ranges: KeyRange[] = []
  for (let at = 0; at < bounds.length; at += 2) {
    const [start, end = emptyBytes] = [bounds[at]!, bounds[at + 1]]
    if (compareBytes(start, end) >= 0 || compareBytes(bounds[at - 1] ?? emptyBytes, start) > 0)
      return invalid('bounds must be the starts and ends of sorted ranges, none of them empty')
    ranges.push({ start, end })
  }
  return ok(ranges)
}

/** The region's record on its leader, with the index of its locks. */
type LedRegions = Pick<ResolvedTs, 'get'>

export class ReadChecks {
  readonly limits: KnobValues<typeof knobs>
  /** The commit records and index entries that checks of ranges have examined. */
  examined = 0

  constructor(
    readonly store: RegionStore,
    readonly concurrency: ConcurrencyManager,
    given: Knobs | undefined,
    readonly leaders: LedRegions,
  ) {
    this.limits = knobValues(knobs, given)
  }

  /**
   * @param ranges  from `checkedRanges`
   * @param issuedTs  the timestamp that max_ts is raised to. PD must have reached it
   */
  check(request: Request, ranges: readonly KeyRange[], respond: Respond, issuedTs: Ts): void {
    new ReadCheck(this, request, ranges, respond, issuedTs).start()
  }

  metrics(): Record<string, number> {
    return { txn_read_check_records_total: this.examined }
  }
}

/** Continues a range at a key. Without one, the range has passed. */
type Continue = (resume: Uint8Array | undefined) => void

const readAt = (ts: Ts, isolation: Isolation, resolvedLocks: readonly Ts[]): ReadAt => ({
  ts,
  isolation,
  resolvedLocks,
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
})

/** One request. Each step takes a new view, and the first one that finds an obstacle responds. */
class ReadCheck {
  readonly #reader: Reader
  readonly #keyReads: readonly KeyRead[]
  #pagesLeft: number
  /** The transactions whose locks do not matter: those of the request, and those that have turned out to begin after commitTs. */
  #passed: readonly Ts[]
  /** The ingest history that all keys and ranges have passed. */
  #history = noIngests

  constructor(
    readonly parts: ReadChecks,
    readonly request: Request,
    readonly ranges: readonly KeyRange[],
    readonly respond: Respond,
    readonly issuedTs: Ts,
  ) {
    this.#pagesLeft = parts.limits.pagesMax
    this.#passed = request.passedLocks
    this.#keyReads = request.keys.map(key => readVersions(key, request.readTs))
    this.#reader = new Reader(readAt(request.commitTs, 'SI', request.passedLocks))
  }

  start(): void {
    this.#checkKeys(this.#keyReads, () => this.#checkRange(0))
  }

  #checkKeys(reads: readonly KeyRead[], then: () => void): void {
    if (reads.length === 0) return then()
    this.#view(rangeOfKeys(reads.map(read => read.engineKey)), view => {
      for (const { engineKey } of reads) {
        const blocker = this.parts.concurrency.blocking(this.#reader, engineKey)
        if (blocker !== undefined) return this.#end([blocker])
      }
      readPacked(view, packedPrefetch(reads), fetched => {
        if (!fetched.ok) return this.respond(fetched)
        const [changes, locks]: [Change[], FoundLock[]] = [[], []]
        for (const [at, { lock, versions }] of fetched.value.entries()) {
          const oldest = versions!.dataAfterStart
          if (oldest !== undefined) changes.push(changeOf(oldest.key, oldest.value)!)
          if (lock !== undefined) locks.push({ key: reads[at]!.key, lock: decodeLock(lock) })
        }
        if (this.#passes(changes, locks)) then()
      })
    })
  }

  /** Checks the ranges from the one at index `at`. @param from  where that one continues */
  #checkRange(at: number, from?: Uint8Array): void {
    if (at === this.ranges.length) return this.#end([])
    const { end } = this.ranges[at]!
    const start = from ?? this.ranges[at]!.start
    if (this.#pagesLeft-- === 0) return this.#end([], start)
    this.#scan({ start, end }, resume => {
      if (resume === undefined || compareBytes(resume, end) >= 0) this.#checkRange(at + 1)
      else this.#checkRange(at, resume)
    })
  }

  /** Repeats the start of the read, up to the first key with a lock or a record above readTs. That key is then checked by itself. */
  #scan({ start, end }: KeyRange, next: Continue): void {
    const { readTs, commitTs } = this.request
    const { concurrency, limits: own } = this.parts
    this.#view({ start, end, single: false }, view => {
      const blocker = concurrency.blockingIn(this.#reader, start, end)
      if (blocker !== undefined) return this.#end([blocker])
      const at = readAt(readTs, 'RcCheckTs', this.#passed)
      const scan = packedRows({ ...at, ...withoutRows, start, end, keysMax: own.keysMax })
      readPacked(view, scan, page => {
        if (!page.ok) return this.respond(page)
        const { errors, resume, statistics } = page.value
        const [error] = errors
        this.parts.examined += statistics.totalVersions
        if (!this.#passes([], [])) return
        if (error === undefined)
          return resume === undefined || compareBytes(resume, end) >= 0
            ? next(undefined)
            : this.#search({ start: resume, end }, next)
        assert(error.kind === 'WriteConflict', 'such a scan reports locks as conflicts')
        if (error.conflictTs > commitTs && !this.#passed.includes(error.conflictTs))
          this.#passed = [...this.#passed, error.conflictTs]
        const read = readVersions(error.key, readTs)
        this.#checkKeys([read], () => next(afterVersions(read.engineKey)))
      })
    })
  }

  /** Checks the rest of a long range through the indexes of locks and of recent versions. It leaves to `#scan` what they cannot tell. */
  #search({ start, end }: KeyRange, next: Continue): void {
    const { context, readTs, commitTs } = this.request
    const { store, leaders, limits: own } = this.parts
    const range = { start, end, single: false }
    this.#view(range, view => {
      const blocker = this.parts.concurrency.blockingIn(this.#reader, start, end)
      if (blocker !== undefined) return this.#end([blocker])
      const led = leaders.get(context.regionId)
      const passed = new TsSet(this.#passed)
      const matters = ({ startTs }: OpenTxn): boolean => startTs <= commitTs && !passed.has(startTs)
      const isCheap = led?.term === view.term && led.locks.size <= own.keysMax
      const locked = isCheap ? led.locks.keysIn(range, matters) : undefined
      if (led === undefined || locked === undefined) return next(start)
      const onPage = (page: Result<NewerPage, ServerError>): void => {
        if (!page.ok) return this.respond(page)
        const { changes, resume, examined } = page.value
        this.parts.examined += examined
        if (!this.#passes(changes, [])) return
        const reads = locked.map(engineKey => readVersions(userKey(engineKey), readTs))
        this.#checkKeys(reads, () => next(resume && keyBoundOf(resume, start)))
      }
      // The index forgets a lock when its commit is applied, which may be before the engine shows that.
      store.readReplica(context, range, led.index, later => {
        if (later.ok)
          readNewer(later.value, { start, end: versionBound(end), afterTs: readTs, rowsMax: own.rowsMax }, onPage)
        else this.respond(later)
      })
    })
  }

  #view(range: RequestRange, then: (view: RegionView) => void): void {
    const { context, commitTs } = this.request
    this.parts.store.readAt(context, range, { ts: commitTs }, viewed => {
      if (!viewed.ok) this.respond(viewed)
      else if (!this.parts.concurrency.raiseMaxTs(this.issuedTs)) this.#end([isAhead(commitTs, emptyBytes)])
      // A split during the step's read could take a part of the ingest history away.
      else if (this.#passes([], [])) then(viewed.value)
    })
  }

  /** Responds unless the records that a step has read allow the commit. @param changes  all are above readTs */
  #passes(changes: readonly Change[], locks: readonly FoundLock[]): boolean {
    const { readTs, commitTs } = this.request
    // GC drops a delete together with all that it hides, so below the safe point a changed key can look untouched.
    const { safePoint } = this.parts.store
    if (readTs < safePoint) {
      this.respond(err({ kind: 'BelowSafePoint', safeTs: safePoint }))
      return false
    }
    const change = changes.find(one => one.commitTs <= commitTs)
    const conflict = change === undefined ? this.#bulkWrite() : conflictOf(change, readTs)
    const errors = conflict === undefined ? this.#blockersIn(locks) : [conflict]
    if (errors.length > 0) this.#end(errors)
    return errors.length === 0
  }

  #bulkWrite(): KeyError | undefined {
    const { context, readTs } = this.request
    const history = this.parts.store.ingestHistory(context.regionId)
    if (history === this.#history) return undefined
    this.#history = history
    const engineKeys = this.#keyReads.map(read => read.engineKey)
    return bulkWriteConflict(history, readTs, engineKeys, this.ranges)
  }

  /** One lock of each transaction that may still commit a change at or below commitTs. */
  #blockersIn(locks: readonly FoundLock[]): KeyError[] {
    const blockers = new Map<Ts, KeyError>()
    for (const { key, lock } of locks) {
      const met = blockers.has(lock.startTs) ? 'pass' : this.#reader.meets(key, lock)
      if (typeof met !== 'string' && blockers.set(lock.startTs, met).size === blockersMax) break
    }
    return [...blockers.values()]
  }

  #end(errors: readonly KeyError[], resume?: Uint8Array): void {
    this.respond(ok({ errors, resume }))
  }
}

const conflictOf = ({ engineKey, startTs, commitTs }: Change, readTs: Ts): KeyError => ({
  kind: 'WriteConflict',
  startTs: readTs,
  conflictTs: startTs,
  conflictCommitTs: commitTs,
  key: userKey(engineKey),
  primary: emptyBytes,
  reason: 'Optimistic',
})

/** The engine key of a place among its versions, where a scan can start, but at least `least`. */
function keyBoundOf(place: Uint8Array, least: Uint8Array): Uint8Array {
  const groupBytes = 9
  let length = groupBytes
  while (place[length - 1] === 0xff) length += groupBytes
  const engineKey = place.subarray(0, length)
  return compareBytes(engineKey, least) > 0 ? engineKey : least
}
