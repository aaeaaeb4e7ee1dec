/**
 * Serves KvCheckReads: finds a put or a delete in (readTs, commitTs] among the keys and ranges that a serializable transaction has read.
 *
 * The check is a read at commitTs, so a writer that prewrites later commits above it. It reads the locks no later than the commit records:
 * a lock that disappears in between has left its record. docs/design/serializable.md has the whole argument.
 */
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { limits } from '../../common/flow/limits.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { Knobs, KnobValues } from '../../common/knobs.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { changeOf } from '../../mvcc/changes.js'
import type { Change } from '../../mvcc/changes.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import { userKey, versionBound } from '../../mvcc/keys.js'
import { scanLocks } from '../../mvcc/lock-scan.js'
import type { FoundLock } from '../../mvcc/lock-scan.js'
import { decodeLock } from '../../mvcc/lock.js'
import { packedPrefetch } from '../../mvcc/packed-read.js'
import { Reader } from '../../mvcc/visibility.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { readVersions } from '../actions/decide.js'
import { isAhead } from '../actions/key-errors.js'
import { checkBounds, checkedRangesMax, checkKeys } from '../limits.js'
import { readNewer } from '../stream/stored-changes.js'
import { readPacked, readRecords } from './records.js'
import { engineRangeOf } from './txn-reads.js'

type Request = Requests['KvCheckReads']
type Respond = (result: RpcResult<'KvCheckReads'>) => void

const knobs = {
  /** The pages of ranges that one request reads. The client then requests the rest. */
  pagesMax: knob('txn.read-check.pages', { usual: 64, least: 1 }),
  /** The locks, and the commit records, of one page. */
  rowsMax: knob('txn.read-check.rows', { usual: 256, least: 1 }),
}
/** The most transactions whose locks a response reports. */
const blockersMax = 64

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

export class ReadChecks {
  readonly limits: KnobValues<typeof knobs>

  constructor(
    readonly store: RegionStore,
    readonly concurrency: ConcurrencyManager,
    given: Knobs | undefined,
  ) {
    this.limits = knobValues(knobs, given)
  }

  /**
   * @param ranges  from `checkedRanges`
   * @param issuedTs  the timestamp that max_ts is raised to. PD must have reached it
   */
  check(request: Request, ranges: readonly KeyRange[], respond: Respond, issuedTs = request.commitTs): void {
    new ReadCheck(this, request, ranges, respond, issuedTs).start()
  }
}

/** One request. Each step takes a new view, and the first one that finds an obstacle responds. */
class ReadCheck {
  readonly #reader: Reader
  #pagesLeft: number

  constructor(
    readonly parts: ReadChecks,
    readonly request: Request,
    readonly ranges: readonly KeyRange[],
    readonly respond: Respond,
    readonly issuedTs: Ts,
  ) {
    this.#pagesLeft = parts.limits.pagesMax
    this.#reader = new Reader({
      ts: request.commitTs,
      isolation: 'SI',
      resolvedLocks: request.passedLocks,
      committedLocks: [],
      isReplicaRead: false,
      needCommitTs: false,
    })
  }

  start(): void {
    const { keys, readTs } = this.request
    if (keys.length === 0) return this.#checkRange(0)
    const reads = keys.map(key => readVersions(key, readTs))
    this.#view(engineRangeOf(keys), view => {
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
          if (lock !== undefined) locks.push({ key: keys[at]!, lock: decodeLock(lock) })
        }
        if (this.#passes(changes, locks)) this.#checkRange(0)
      })
    })
  }

  /** Checks the ranges from the one at index `at`. @param from  where that one continues */
  #checkRange(at: number, from?: Uint8Array): void {
    if (at === this.ranges.length) return this.#end([])
    const { end } = this.ranges[at]!
    const start = from ?? this.ranges[at]!.start
    if (this.#pagesLeft-- === 0) return this.#end([], start)
    const { readTs, commitTs } = this.request
    const { rowsMax } = this.parts.limits
    const range = { start, end, single: false }
    this.#view(range, view => {
      const blocker = this.parts.concurrency.blockingIn(this.#reader, start, end)
      if (blocker !== undefined) return this.#end([blocker])
      const scan = { start, end, maxTs: commitTs, startTs: undefined, forUpdateTsMax: undefined, locksMax: rowsMax }
      readRecords(
        view,
        false,
        source => scanLocks(source, scan),
        locked => {
          if (!locked.ok) return this.respond(locked)
          const newer = { start, end: locked.value.resume ?? versionBound(end), afterTs: readTs, rowsMax }
          this.#view(range, later => {
            readNewer(later, newer, page => {
              if (!page.ok) return this.respond(page)
              if (!this.#passes(page.value.changes, locked.value.locks)) return
              const resume = page.value.resume ?? locked.value.resume
              if (resume === undefined || compareBytes(resume, end) >= 0) this.#checkRange(at + 1)
              else this.#checkRange(at, resume)
            })
          })
        },
      )
    })
  }

  #view(range: RequestRange, then: (view: RegionView) => void): void {
    const { context, commitTs } = this.request
    this.parts.store.readAt(context, range, { ts: commitTs }, viewed => {
      if (!viewed.ok) this.respond(viewed)
      else if (!this.parts.concurrency.raiseMaxTs(this.issuedTs)) this.#end([isAhead(commitTs, emptyBytes)])
      else then(viewed.value)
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
    const errors = change === undefined ? this.#blockersIn(locks) : [conflictOf(change, readTs)]
    if (errors.length > 0) this.#end(errors)
    return errors.length === 0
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
