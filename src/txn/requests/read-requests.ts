import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import { isAhead } from '../actions/key-errors.js'
import type { RangeRead, RangeReadOutcomes } from '../api.js'
import type { ReplicaRead } from '../leader-queries.js'
import { destructionConflict } from '../read/bulk-writes.js'
import type { FreshReads } from '../read/fresh-reads.js'
import { readWaitMsMax, type ReadWaits } from '../read/read-waits.js'
import { type ReadChecks, checkedRanges } from '../read/read-checks.js'
import type { ReplicaReads } from '../read/replica-reads.js'
import type { Timestamps } from '../timestamps.js'
import { nothingRead, type TxnReads } from '../read/txn-reads.js'
import { deadlineOf } from './request-limits.js'
import type { Respond } from './responses.js'
import type { DelayedCommits } from '../commit/delayed-commits.js'

export interface ReadRequestPorts {
  readonly timestamps: Timestamps
  readonly delayed: DelayedCommits
  readonly reads: TxnReads
  readonly fresh: FreshReads
  readonly replicaReads: ReplicaReads
  readonly readWaits: ReadWaits
  readonly readChecks: ReadChecks
}

/** Routes reads to the leader or a replica, after the delayed commits of their keys and the check of their timestamp. */
export class ReadRequests {
  readonly #timestamps: Timestamps
  readonly #delayed: DelayedCommits
  readonly #reads: TxnReads
  readonly #fresh: FreshReads
  readonly #replicaReads: ReplicaReads
  readonly #readWaits: ReadWaits
  readonly #readChecks: ReadChecks

  constructor(ports: ReadRequestPorts) {
    this.#timestamps = ports.timestamps
    this.#delayed = ports.delayed
    this.#reads = ports.reads
    this.#fresh = ports.fresh
    this.#replicaReads = ports.replicaReads
    this.#readWaits = ports.readWaits
    this.#readChecks = ports.readChecks
  }

  get(request: Requests['KvGet'], respond: Respond<'KvGet'>, rpc: RpcHandlerContext): void {
    this.#delayed.beforeGet(request.context.regionId, request.keys, () => {
      this.#get(request, respond, rpc)
    })
  }

  #get(request: Requests['KvGet'], respond: Respond<'KvGet'>, rpc: RpcHandlerContext): void {
    const reads = this.#readsOf(request)
    if (request.obtainsTs === true) return (reads === this.#reads ? this.#fresh : reads).get(request, respond)
    this.#timestamps.whenReadable(latestOf(request.at), request.at, doubt => {
      if (doubt === 'unproven') return respond(notSynced)
      if (doubt === 'ahead') return respond(ok({ ...nothingRead, errors: aheadErrors(request), keysRead: 1 }))
      if (rpc.protocol !== 'kvproto' || reads !== this.#reads) return reads.get(request, respond)
      const waitMs = Math.min(readWaitMsMax, (deadlineOf(request.context, rpc) - rpc.arrivedAtMs) / 2)
      this.#readWaits.run(
        done => {
          reads.get(request, result => {
            done(result)
            // Start the locks' delayed commits, which may have arrived during the read.
            if (result.ok && result.value.errors.length > 0)
              this.#delayed.beforeCommand(request.context.regionId, request.keys)
          })
        },
        respond,
        rpc.arrivedAtMs + waitMs,
      )
    })
  }

  scan(request: Requests['KvScan'], respond: Respond<'KvScan'>): void {
    const reads = this.#readsOf(request)
    this.#delayed.beforeScan(
      request.context.regionId,
      () => [request],
      () => {
        if (request.obtainsTs === true) return (reads === this.#reads ? this.#fresh : reads).scan(request, respond)
        this.#timestamps.whenReadable(latestOf(request.at), request.at, doubt => {
          if (doubt === undefined) return reads.scan(request, respond)
          if (doubt === 'unproven') return respond(notSynced)
          const resume = request.isReverse ? request.end : request.start
          respond(ok({ ...nothingRead, errors: aheadErrors(request), resume }))
        })
      },
    )
  }

  openRanges(read: RangeRead, outcomes: RangeReadOutcomes): void {
    const seen: RangeReadOutcomes['seen'] = (view, at) => {
      const conflict = destructionConflict(this.#reads.historyOf(view), at, [], read.ranges)
      if (conflict === undefined) outcomes.seen(view, at)
      else outcomes.blocked([conflict])
    }
    this.#delayed.beforeScan(
      read.context.regionId,
      () => read.ranges,
      () => {
        this.#timestamps.whenReadable(latestOf(read.at), read.at, doubt => {
          if (doubt === undefined) this.#readsOf(read).openRanges(read, { ...outcomes, seen })
          else if (doubt === 'unproven') outcomes.refused(notSynced)
          else outcomes.blocked(aheadErrors(read))
        })
      },
    )
  }

  readIndex(request: Requests['KvReadIndex'], respond: Respond<'KvReadIndex'>): void {
    this.#delayed.beforeScan(
      request.context.regionId,
      () => request.reads.flatMap(rangesOf),
      () => {
        if (request.obtainsTs === true) return this.#fresh.readIndex(request, respond)
        // The sender has checked that PD has issued these timestamps.
        this.#timestamps.whenKnown(latestIn(request.reads), respond, () => {
          this.#reads.readIndex(request, respond)
        })
      },
    )
  }

  /** @param issuedTs  what the sender knows PD to have reached */
  checkReads(request: Requests['KvCheckReads'], respond: Respond<'KvCheckReads'>, issuedTs = request.commitTs): void {
    const ranges = checkedRanges(request)
    if (!ranges.ok) return respond(ranges)
    const { regionId } = request.context
    const check = (): void => {
      this.#timestamps.whenKnown(issuedTs, respond, () => {
        this.#readChecks.check(request, ranges.value, respond, issuedTs)
      })
    }
    this.#delayed.beforeGet(regionId, request.keys, () => {
      this.#delayed.beforeScan(regionId, () => ranges.value, check)
    })
  }

  scanLock(request: Requests['KvScanLock'], respond: Respond<'KvScanLock'>): void {
    this.#timestamps.whenKnown(request.maxTs, respond, () => {
      this.#reads.scanLock(request, respond)
    })
  }

  #readsOf({
    context: { extras },
  }: {
    readonly context: RequestContext
  }): Pick<TxnReads, 'get' | 'scan' | 'openRanges'> {
    return extras === undefined || extras.readMode === 'leader' ? this.#reads : this.#replicaReads
  }
}

const notSynced = err({ kind: 'MaxTimestampNotSynced' } as const)
const aheadErrors = ({ at }: { readonly at: ReadAt }): KeyError[] => [isAhead(at.ts, emptyBytes)]

const rangesOf = ({ keys, isRange }: ReplicaRead): RangeRead['ranges'] =>
  isRange
    ? [{ start: keys[0] ?? emptyBytes, end: keys[1] ?? emptyBytes }]
    : keys.map(key => ({ start: key, end: afterKey(key) }))

/** Read committed and a read of the latest version do not raise max_ts. */
const latestOf = ({ isolation, ts }: ReadAt): Ts => (isolation === 'RC' || ts === tsMax ? tsZero : ts)
const latestIn = (reads: readonly { readonly at: ReadAt }[]): Ts =>
  reads.reduce((ts, { at }) => laterTs(ts, latestOf(at)), tsZero)
