import { InFlightSet } from '../common/flow/in-flight.js'
import { emptyBytes, hashBytes, utf8 } from '../common/encoding/bytes.js'
import { failed, reportException } from '../common/containment.js'
import { notStarted } from '../wire/context.js'
import type { Env, Timer } from '../common/env.js'
import { StorageError, type ServerError } from '../common/errors.js'
import type { Claim } from '../common/flow/claim.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { err, ok } from '../common/result.js'
import type { ReadAt } from '../mvcc/read.js'
import type { Pin, RegionView } from '../store/api.js'
import type { RangeReads } from '../txn/api.js'
import {
  rangesMax,
  type Coprocessor,
  type CoprocessorRequest,
  type CoprocessorResult,
  type CoprocessorSettings,
} from './api.js'
import { CoprocessorMetrics } from './metrics.js'
import type { TaskData, TaskSpec } from './pool/messages.js'
import { WorkerPool, type PoolOutcome } from './pool/worker-pool.js'
import { knobValues } from '../common/knobs.js'
import { ColumnCache } from './scan/column-cache.js'
import { scanKnobs, type ScanLimits } from './scan/scan-knobs.js'
import { areInRegion, normalizeRanges, packRanges } from './scan/ranges.js'
import { givenPage, readPage, type PageRequest, type RowPage } from './scan/row-pages.js'

export interface CoprocessorOptions {
  readonly env: Env
  readonly settings: CoprocessorSettings
  /** Returns the store's interface for range reads; undefined until the store is serving. */
  readonly reads: () => RangeReads | undefined
}

const busy = (reason: string): CoprocessorResult => err({ kind: 'ServerIsBusy', reason, backoffMs: 100 })
const late = err<ServerError>({ kind: 'DeadlineExceeded' })
const stopping = busy('the store is stopping')

/** A resource group's number is a hash above all keyspace ids. Two groups with the same hash would only share their time. */
const numbered = ({ share, weight, urgency }: Claim): TaskSpec['claim'] => ({
  share: typeof share === 'number' ? share : 2 ** 32 + hashBytes(utf8(share)),
  weight,
  urgency,
})

/** A request that has not been answered yet. */
interface Running {
  readonly request: CoprocessorRequest
  readonly done: (result: CoprocessorResult) => void
  readonly ranges: readonly KeyRange[]
  readonly pagingSize: number
  readonly startMs: number
  pin: Pin | undefined
  cancelTask: (() => void) | undefined
}

/** The store's side of push-down: admits a request as a transactional read, pins a snapshot, and passes it to a worker. */
export class CoprocessorService implements Coprocessor {
  readonly #options: CoprocessorOptions
  readonly #pool: WorkerPool
  readonly #cache: ColumnCache
  readonly #limits: ScanLimits
  readonly #metrics = new CoprocessorMetrics()
  readonly #running = new InFlightSet<Running>()
  #deadlineTimer: Timer | undefined
  #deadlineAtMs = Infinity
  #isClosed = false

  constructor(options: CoprocessorOptions) {
    this.#options = options
    this.#pool = new WorkerPool(options.env, options.settings)
    this.#limits = knobValues(scanKnobs, options.env.knobs)
    this.#cache = new ColumnCache(options.settings.cacheBytes, this.#limits.largeBatchSteps)
  }

  // Hot path: measure changes with bench sql.
  run(request: CoprocessorRequest, done: (result: CoprocessorResult) => void): () => void {
    const { ranges, wasOrdered } = normalizeRanges(request.ranges.length > rangesMax ? [] : request.ranges)
    const running: Running = {
      request,
      done,
      ranges,
      // Page only if the ranges were sorted, because the client finds the rest of a page by searching its own ranges.
      pagingSize: wasOrdered ? request.pagingSize : 0,
      startMs: this.#nowMs,
      pin: undefined,
      cancelTask: undefined,
    }
    this.#running.add(running)
    try {
      this.#admit(running)
    } catch (thrown) {
      this.#fail(running, thrown)
    }
    return () => {
      this.#finish(running, late)
    }
  }

  /** Whether new tasks would only wait for a worker. */
  get isBacklogged(): boolean {
    return this.#pool.isBacklogged
  }

  /** Fails the requests in progress. Await it before closing the engine. */
  close(): Promise<void> {
    this.#isClosed = true
    this.#deadlineTimer?.cancel()
    const closed = this.#pool.close()
    for (const running of this.#running) this.#finish(running, stopping)
    this.#cache.close()
    return closed
  }

  metrics(): Readonly<Record<string, number>> {
    return { ...this.#metrics.metrics(), ...this.#pool.metrics(), ...this.#cache.metrics() }
  }

  get #nowMs(): number {
    return this.#options.env.clock.monotonicMs()
  }

  /** Completes the request. Only the first call counts. */
  #finish(running: Running, result: CoprocessorResult): void {
    if (!this.#running.delete(running)) return
    running.cancelTask?.()
    running.pin?.release()
    this.#metrics.record(result, this.#nowMs - running.startMs)
    running.done(result)
  }

  #fail(running: Running, thrown: unknown): void {
    this.#finish(running, err(failed(reportException(this.#options.env, thrown))))
  }

  /** One timer serves all requests. Most have the same timeout and end long before it, so it is rarely set. */
  #watchDeadline(atMs: number, nowMs: number): void {
    if (atMs >= this.#deadlineAtMs) return
    this.#deadlineTimer?.cancel()
    this.#deadlineAtMs = atMs
    this.#deadlineTimer = this.#options.env.setTimer(atMs - nowMs, this.#expire)
  }

  readonly #expire = (): void => {
    const nowMs = this.#nowMs
    let nextMs = (this.#deadlineAtMs = Infinity)
    for (const running of this.#running) {
      const { deadlineAtMs } = running.request
      if (deadlineAtMs <= nowMs) this.#finish(running, late)
      else nextMs = Math.min(nextMs, deadlineAtMs)
    }
    this.#watchDeadline(nextMs, nowMs)
  }

  #admit(running: Running): void {
    const { context, at, deadlineAtMs, ranges: given } = running.request
    const reads = this.#options.reads()
    if (this.#isClosed) return this.#finish(running, stopping)
    if (reads === undefined) return this.#finish(running, err(notStarted(context)))
    if (given.length > rangesMax)
      return this.#finish(
        running,
        err({ kind: 'LimitExceeded', limit: 'rangesMax', actual: given.length, max: rangesMax }),
      )
    if (deadlineAtMs <= running.startMs) return this.#finish(running, late)
    this.#watchDeadline(deadlineAtMs, running.startMs)
    reads.openRanges(
      { context, at, ranges: running.ranges },
      {
        refused: refusal => {
          this.#finish(running, refusal)
        },
        blocked: ([error]) => {
          this.#finish(running, ok({ kind: 'blocked', error: error! }))
        },
        seen: (view, seenAt) => {
          try {
            const result = this.#running.has(running) ? this.#submit(running, view, seenAt) : undefined
            if (result !== undefined) this.#finish(running, result)
          } catch (thrown) {
            this.#fail(running, thrown)
          }
        },
      },
    )
  }

  /** @returns the result, if the request ends without a task */
  #submit(running: Running, view: RegionView, at: ReadAt): CoprocessorResult | undefined {
    const { ranges, pagingSize } = running
    const { client, claim, codec, program, cachedVersion, deadlineAtMs, givenRows, skipsCache } = running.request
    if (!areInRegion(ranges, view.region, codec)) {
      const reason = `a key range is outside region ${view.region.regionId}: split it by region`
      return err({ kind: 'InvalidArgument', reason })
    }
    if (cachedVersion === view.visibleIndex) return ok({ kind: 'cacheHit', dataVersion: cachedVersion })
    const pinned = view.pin({ readTs: at.ts, forMs: deadlineAtMs - running.startMs })
    if (!pinned.ok) return pinned
    const pin = (running.pin = pinned.value)
    const snapshot = givenRows === undefined ? pin.shared : undefined
    const spec: TaskSpec = {
      program,
      at,
      layout: codec.layout,
      snapshot,
      pagingSize,
      claim: claim && numbered(claim),
      partsMax: this.#pool.workersMax,
      ranges: packRanges(givenRows === undefined ? ranges : [codec.space]),
      memoryBytesMax: this.#options.settings.taskMemoryBytesMax,
      cache: snapshot === undefined || skipsCache === true ? 0 : this.#cache.open(),
    }
    running.cancelTask = this.#pool.submit({
      spec,
      client,
      readPage:
        snapshot === undefined
          ? request => (givenRows ? givenPage(givenRows) : this.#readPage(running, view, pin, at, request))
          : undefined,
      done: outcome => {
        running.cancelTask = undefined
        this.#conclude(running, outcome, view, pin)
      },
    })
    return running.cancelTask === undefined ? busy('the coprocessor queue is full') : undefined
  }

  #conclude(running: Running, outcome: PoolOutcome, view: RegionView, pin: Pin): void {
    try {
      this.#finish(running, this.#resultOf(running, outcome, view, pin))
    } catch (thrown) {
      this.#fail(running, thrown)
    }
  }

  /** If the read fails, the request ends here, and the worker gets a last page whose result nobody uses. */
  #readPage(running: Running, view: RegionView, pin: Pin, at: ReadAt, request: PageRequest): RowPage {
    try {
      if (this.#running.has(running)) return readPage(pin, at, running.ranges, request, this.#limits)
    } catch (thrown) {
      if (thrown instanceof StorageError)
        this.#conclude(running, { kind: 'storageError', code: thrown.code, reason: thrown.message }, view, pin)
      else this.#fail(running, thrown)
    }
    return {
      rows: emptyBytes,
      rowRanges: [],
      next: { rangesDone: running.ranges.length, key: undefined },
      blocked: undefined,
    }
  }

  #resultOf(running: Running, outcome: PoolOutcome, view: RegionView, pin: Pin): CoprocessorResult {
    const ended = view.ended(running.request.at.ts)
    if (ended !== undefined) return err(ended)
    switch (outcome.kind) {
      case 'data':
        view.countRead(outcome.bytes)
        return this.#dataOf(running, outcome, pin)
      case 'blocked':
        return ok(outcome)
      case 'invalid':
        return err({ kind: 'InvalidArgument', reason: outcome.reason })
      case 'failed':
        return err({ kind: 'OtherFailure', reason: outcome.reason })
      // If the snapshot is closed and the store did not end it, it has timed out.
      case 'storageError':
        return outcome.code === 'closed'
          ? late
          : err(view.failed(view.region.regionId, new StorageError(outcome.code, outcome.reason)))
      case 'exception':
        throw Object.assign(new Error(outcome.reason), { stack: outcome.stack })
    }
  }

  #dataOf(
    { startMs }: Running,
    { data, resume, isCacheable, rows, bytes, versions, processMs }: TaskData,
    pin: Pin,
  ): CoprocessorResult {
    const waitMs = Math.max(0, this.#nowMs - startMs - processMs)
    const dataVersion = isCacheable ? pin.visibleIndex : undefined
    return ok({ kind: 'data', data, resume, dataVersion, details: { waitMs, processMs, rows, bytes, versions } })
  }
}
