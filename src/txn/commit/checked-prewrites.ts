/**
 * Prewrites that carry the reads of a serializable transaction. The leader commits one in a single phase if the reads pass the check of
 * KvCheckReads at the leaders of their regions, and otherwise writes ordinary locks. docs/design/serializable.md has the safety argument.
 */
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsNext, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import { type Requests, type Responses, carriedRegionsMax } from '../../wire/messages.js'
import type { Action } from '../actions/decide.js'
import { inTwoPhases, prewrite, type PrewriteOutcome } from '../actions/prewrite.js'
import type { ObtainedTimestamps } from '../obtained-timestamps.js'
import { checkedRanges, type ReadChecks } from '../read/read-checks.js'
import type { LeaderCalls } from '../leader-calls.js'
import type { Timestamps } from '../timestamps.js'
import type { DelayedCommits } from './delayed-commits.js'

type Prewrite = Requests['KvPrewrite']

type Check = Requests['KvCheckReads']

/** The reads in one region. `check.commitTs` is set once the leader has calculated it. */
interface Part {
  readonly check: Check
  readonly ranges: readonly KeyRange[]
  /** The store of the region's leader; undefined for the region of the writes. */
  readonly storeId: StoreId | undefined
}

/** A one-phase prewrite with validated reads. */
type Checked = Prewrite & { readonly parts: readonly Part[]; readonly rpc: RpcHandlerContext }

export interface CheckedPrewritePorts {
  readonly env: Env
  readonly timestamps: Timestamps
  readonly obtained: ObtainedTimestamps
  readonly delayed: DelayedCommits
  readonly readChecks: ReadChecks
  readonly calls: LeaderCalls
}

/** How long a commit holds its latches and memory locks for the checks in other regions. Then it takes two phases. */
const otherRegionsMsMax = 500
/** How long commits take two phases at once if they have read from a store that has missed that limit. */
const avoidedMs = 10_000

export const carriesReads = ({ readTs, readKeys, readBounds, readRegions }: Prewrite): boolean =>
  readTs !== undefined || readKeys !== undefined || readBounds !== undefined || (readRegions?.length ?? 0) > 0

const malformed = err<ServerError>({
  kind: 'InvalidArgument',
  reason: 'a prewrite with reads must set read_ts, and neither try_one_pc nor secondaries',
})

const miscounted = err<ServerError>({
  kind: 'InvalidArgument',
  reason: `read_regions may list ${carriedRegionsMax} regions, each with a read, and their counts must add up to read_keys and read_bounds`,
})

/** Validates the reads, and divides them by region. */
function partsOf(request: Prewrite, readTs: Ts): Result<readonly Part[], ServerError> {
  const { context, startTs, readKeys: keys = [], readBounds: bounds = [], readRegions = [] } = request
  const all = { context, readTs, commitTs: readTs, keys, bounds, passedLocks: [startTs] }
  const ranges = checkedRanges(all)
  if (!ranges.ok) return ranges
  if (readRegions.length === 0) return ok([{ check: all, ranges: ranges.value, storeId: undefined }])
  if (readRegions.length > carriedRegionsMax) return miscounted
  const parts: Part[] = []
  let keysAt = 0
  let rangesAt = 0
  for (const { regionId, epoch, peerId, storeId, ...counts } of readRegions) {
    if (counts.keys + counts.ranges === 0) return miscounted
    const isOwn = regionId === context.regionId
    const check = {
      ...all,
      // The call outlasts the commit's own limit, whose expiry tells a silent store from a refusal.
      context: isOwn ? context : { regionId, epoch, peerId, timeoutMs: 2 * otherRegionsMsMax },
      keys: keys.slice(keysAt, keysAt + counts.keys),
      bounds: bounds.slice(2 * rangesAt, 2 * (rangesAt + counts.ranges)),
    }
    parts.push({
      check,
      ranges: ranges.value.slice(rangesAt, rangesAt + counts.ranges),
      storeId: isOwn ? undefined : storeId,
    })
    keysAt += counts.keys
    rangesAt += counts.ranges
  }
  return keysAt === keys.length && rangesAt === ranges.value.length ? ok(parts) : miscounted
}

export class CheckedPrewrites {
  readonly #ports: CheckedPrewritePorts
  /** The stores that have recently been too slow, or out of this store's reach. */
  readonly #avoided = new Set<StoreId>()
  #passed = 0
  #fellBack = 0

  readonly action: Action<Checked, PrewriteOutcome> = {
    ...prewrite,
    precondition: {
      check: (request, { onePcCommitTs }, done) => {
        if (onePcCommitTs === tsZero) return done(true)
        this.#check(request, onePcCommitTs, passes => {
          if (passes) this.#passed++
          else this.#fellBack++
          done(passes)
        })
      },
      otherwise: { ...prewrite, run: (request, ...rest) => prewrite.run(inTwoPhases(request), ...rest) },
    },
  }

  constructor(ports: CheckedPrewritePorts) {
    this.#ports = ports
  }

  metrics(): Record<string, number> {
    return {
      'txn_one_phase_checks_total{outcome="passed"}': this.#passed,
      'txn_one_phase_checks_total{outcome="two_phases"}': this.#fellBack,
    }
  }

  /** Validates the reads, and starts the delayed commits whose locks they would meet. @param then  gets the request for `action` */
  admit(request: Prewrite, rpc: RpcHandlerContext, then: (admitted: Result<Checked, ServerError>) => void): void {
    const { context, readTs } = request
    if (readTs === undefined || request.tryOnePc || request.secondaries !== undefined) return then(malformed)
    const parts = partsOf(request, readTs)
    if (!parts.ok) return then(parts)
    const { delayed } = this.#ports
    const minCommitTs = laterTs(request.minCommitTs, tsNext(readTs))
    // CheckNotExists leaves no record, by which a repeated request could find its commit.
    const tryOnePc = request.mutations.every(({ op }) => op !== 'CheckNotExists')
    const admitted = ok({ ...request, minCommitTs, tryOnePc, parts: parts.value, rpc })
    const own = parts.value.find(({ storeId }) => storeId === undefined)
    if (own === undefined) return then(admitted)
    delayed.beforeGet(context.regionId, own.check.keys, () => {
      if (own.ranges.length === 0) return then(admitted)
      delayed.beforeScan(
        context.regionId,
        () => own.ranges,
        () => then(admitted),
      )
    })
  }

  /** Runs while the written keys have their memory locks. */
  #check({ parts, minCommitTs, rpc }: Checked, commitTs: Ts, done: (passes: boolean) => void): void {
    const { timestamps, obtained } = this.#ports
    timestamps.vouch(tsPrevious(minCommitTs), rpc)
    const issuedTs = tsPrevious(commitTs)
    const run = (): void => this.#checkParts(parts, commitTs, done)
    // Unless PD has reached `issuedTs`, a later writer of the reads could get a commit timestamp below this one.
    if (commitTs === minCommitTs || timestamps.isReached(issuedTs)) return run()
    obtained.obtain(() => {
      if (timestamps.isReached(issuedTs)) run()
      else done(false)
    })
  }

  #checkParts(parts: readonly Part[], commitTs: Ts, done: (passes: boolean) => void): void {
    const { env, readChecks, calls } = this.#ports
    if (parts.some(({ storeId }) => storeId !== undefined && this.#avoided.has(storeId))) return done(false)
    const unchecked = new Set(parts)
    const finish = (passes: boolean): void => {
      unchecked.clear()
      timer?.cancel()
      done(passes)
    }
    const isAllOwn = parts.every(({ storeId }) => storeId === undefined)
    const giveUp = (): void => {
      for (const { storeId } of unchecked) if (storeId !== undefined) this.#avoid(storeId)
      finish(false)
    }
    const timer = isAllOwn ? undefined : env.setTimer(otherRegionsMsMax, giveUp)
    for (const part of parts) {
      const onResponse = (response: Responses['KvCheckReads'] | undefined): void => {
        // The outcome is already known, or the store calls back a second time after an exception.
        if (!unchecked.delete(part)) return
        const passes = response?.errors.length === 0 && response.resume === undefined
        if (!passes || unchecked.size === 0) finish(passes)
      }
      const { check, ranges, storeId } = part
      const request = { ...check, commitTs }
      if (storeId !== undefined) calls.send('KvCheckCarriedReads', storeId, request, onResponse)
      else
        readChecks.check(
          request,
          ranges,
          result => onResponse(result.ok ? result.value : undefined),
          tsPrevious(commitTs),
        )
    }
  }

  #avoid(storeId: StoreId): void {
    if (this.#avoided.has(storeId)) return
    this.#avoided.add(storeId)
    this.#ports.env.setTimer(avoidedMs, () => this.#avoided.delete(storeId))
  }
}
