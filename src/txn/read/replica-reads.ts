import { equalBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { rangeOfKeys, singleKey, wholeRegion, type RequestRange } from '../../common/keys/request-range.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../common/result.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { RequestContext, Requests, RpcName, RpcResult } from '../../wire/messages.js'
import type { RangeRead, RangeReadOutcomes } from '../api.js'
import { noGet, noScan, withReadTs, type FreshReads } from './fresh-reads.js'
import type { LeaderQueries, ReadEnds, ReplicaRead } from '../leader-queries.js'
import { checkBounds, checkKeys, checkRows } from '../limits.js'
import type { SafeTs } from '../resolved-ts/safe-ts.js'
import { nothingRead, type TxnReads } from './txn-reads.js'

type Respond<N extends RpcName> = (result: RpcResult<N>) => void

/**
 * A follower may still have a lock that the leader has committed, so a read of the latest version must not ignore it.
 * This store has checked the timestamp, so the leader need not ask PD again.
 */
const ofReplica = (at: ReadAt): ReadAt => ({ ...at, isReplicaRead: true, isIssued: true })
/** At or below the safe timestamp, locks can be ignored, because their transactions will commit above it. */
const ofSafe = (at: ReadAt): ReadAt => (at.isolation === 'SI' ? { ...at, isolation: 'RC' } : at)

/** For a read that sets `obtainsTs`: adds the timestamp to its response, or responds with `nothing` if the leader obtains none. */
function stamping<Value extends object>(
  { obtainsTs }: Requests['KvGet' | 'KvScan'],
  reply: (result: Result<Value, ServerError>) => void,
  nothing: NoInfer<Value>,
): { readonly respond: typeof reply; readonly obtained: ReadEnds['obtained'] } {
  if (obtainsTs !== true) return { respond: reply, obtained: undefined }
  let readTs: Ts | undefined
  const obtained = (ts: Ts | undefined): void => {
    readTs = ts
    if (ts === undefined) reply(ok(nothing))
  }
  return { respond: withReadTs(reply, () => readTs), obtained }
}

interface ReadRequest {
  readonly range: RequestRange
  readonly read: ReplicaRead
  readonly refused: ReadEnds['refused']
  readonly blocked: ReadEnds['blocked']
  readonly serve: (view: RegionView, at: ReadAt) => void
  readonly obtained?: ReadEnds['obtained']
}

/**
 * Serves follower and stale reads. Below its safe timestamp (safe-ts.ts) a replica reads on its own. Otherwise it queries the
 * leader, or rejects the read if it is a stale read. On the leader, such reads take the ordinary path.
 */
export class ReplicaReads {
  readonly #store: RegionStore
  readonly #reads: TxnReads
  readonly #fresh: FreshReads
  readonly #safe: SafeTs
  readonly #leader: LeaderQueries

  constructor(store: RegionStore, reads: TxnReads, fresh: FreshReads, safe: SafeTs, leader: LeaderQueries) {
    this.#store = store
    this.#reads = reads
    this.#fresh = fresh
    this.#safe = safe
    this.#leader = leader
  }

  /** @returns false if this store is the leader, and the caller should serve an ordinary read */
  #serve(context: RequestContext, { range, read, refused, blocked, serve, obtained }: ReadRequest): boolean {
    if (obtained !== undefined) return this.#serveFresh(context, { range, read, refused, blocked, serve }, obtained)
    const { regionId, peerId, extras } = context
    const seen = (view: RegionView, at: ReadAt): void => {
      const tooOld = this.#reads.tooOld(read.at)
      if (tooOld === undefined) serve(view, at)
      else refused(tooOld)
    }
    const index = this.#safe.indexFor(context, read.at.ts)
    if (index !== undefined) {
      this.#store.readReplica(context, range, index, viewed => {
        if (viewed.ok) seen(viewed.value, ofSafe(read.at))
        else refused(viewed)
      })
      return true
    }
    if (extras?.readMode === 'stale') {
      refused(err({ kind: 'DataIsNotReady', regionId, peerId, safeTs: this.#safe.of(context).ts }))
      return true
    }
    context.trace?.enter(Stage.confirm)
    return this.#leader.query(context, range, read, {
      refused,
      blocked,
      seen: view => {
        seen(view, read.at)
      },
    })
  }

  /** The leader obtains the timestamp together with the read index, so the read takes one round trip to it. */
  #serveFresh(
    context: RequestContext,
    { range, read, refused, blocked, serve }: ReadRequest,
    obtained: (ts: Ts | undefined) => void,
  ): boolean {
    let { at } = read
    context.trace?.enter(Stage.confirm)
    return this.#leader.query(context, range, read, {
      refused,
      blocked,
      obtained: ts => {
        if (ts !== undefined) at = { ...at, ts }
        obtained(ts)
      },
      seen: view => {
        const tooOld = this.#reads.tooOld(at)
        if (tooOld === undefined) serve(view, at)
        else refused(tooOld)
      },
    })
  }

  get(request: Requests['KvGet'], reply: Respond<'KvGet'>): void {
    const { respond, obtained } = stamping(request, reply, noGet)
    const { context, keys } = request
    const refusal = checkKeys(keys)
    if (refusal !== undefined) return respond(err(refusal))
    const engineKeys = keys.map(encodeBytes)
    const at = ofReplica(request.at)
    const isServed = this.#serve(context, {
      range: rangeOfKeys(engineKeys),
      read: { at, keys: engineKeys, isRange: false },
      refused: respond,
      obtained,
      blocked: errors => {
        // Return only the keys before the first locked one, because a key without a row or an error counts as absent.
        const [error] = errors
        const free = error?.kind === 'Locked' ? keys.findIndex(key => equalBytes(key, error.lock.key)) : 0
        if (free > 0) this.get({ ...request, keys: keys.slice(0, free) }, reply)
        else respond(ok({ ...nothingRead, errors, keysRead: 1 }))
      },
      serve: (view, seenAt) => {
        this.#reads.serveGet(view, seenAt, keys, respond)
      },
    })
    if (!isServed) (obtained === undefined ? this.#reads : this.#fresh).get(request, reply)
  }

  scan(request: Requests['KvScan'], reply: Respond<'KvScan'>): void {
    const { respond, obtained } = stamping(request, reply, noScan)
    const { context, start, end, isReverse, rowsMax } = request
    const refusal = checkBounds(start, end) ?? checkRows(rowsMax)
    if (refusal !== undefined) return respond(err(refusal))
    const isServed = this.#serve(context, {
      range: singleKey(start),
      read: { at: ofReplica(request.at), keys: [start, end], isRange: true },
      refused: respond,
      obtained,
      blocked: errors => {
        respond(ok({ ...nothingRead, errors, resume: isReverse ? end : start }))
      },
      serve: (view, seenAt) => {
        this.#reads.serveScan(view, seenAt, request, respond)
      },
    })
    if (!isServed) (obtained === undefined ? this.#reads : this.#fresh).scan(request, reply)
  }

  /** The leader checks its memory locks from the start of the first range to the end of the last. */
  openRanges(request: RangeRead, outcomes: RangeReadOutcomes): void {
    const { context, at, ranges } = request
    const read = {
      at: ofReplica(at),
      keys: ranges.length === 0 ? [] : [ranges[0]!.start, ranges.at(-1)!.end],
      isRange: ranges.length > 0,
    }
    const { refused, blocked, seen: serve } = outcomes
    if (!this.#serve(context, { range: wholeRegion, read, refused, blocked, serve }))
      this.#reads.openRanges(request, outcomes)
  }
}
