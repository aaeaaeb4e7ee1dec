import { emptyBytes } from '../common/encoding/bytes.js'
import { failed, reportException } from '../common/containment.js'
import type { Env } from '../common/env.js'
import { StorageError } from '../common/errors.js'
import type { ServerError } from '../common/errors.js'
import type { EngineRange } from '../common/keys/key-codec.js'
import { err, ok } from '../common/result.js'
import type { ReadAt } from '../mvcc/read.js'
import type { Pin, RegionView } from '../store/api.js'
import type { RangeReads } from '../txn/api.js'
import { rangesMax } from './api.js'
import type { Coprocessor, CoprocessorRequest, CoprocessorResult, CoprocessorSettings } from './api.js'
import { CoprocessorMetrics } from './metrics.js'
import type { TaskData, TaskSpec } from './pool/messages.js'
import { WorkerPool } from './pool/worker-pool.js'
import type { PoolOutcome } from './pool/worker-pool.js'
import { ColumnCache } from './scan/column-cache.js'
import { areInRegion, normalizeRanges, packRanges } from './scan/ranges.js'
import { givenPage, readPage } from './scan/row-pages.js'
import type { PageRequest, RowPage } from './scan/row-pages.js'

export interface CoprocessorOptions {
  readonly env: Env
  readonly settings: CoprocessorSettings
  /** Returns the store's interface for range reads; undefined until the store is serving. */
  readonly reads: () => RangeReads | undefined
}

const busy = (reason: string): CoprocessorResult => err({ kind: 'ServerIsBusy', reason, backoffMs: 100 })
const late = err<ServerError>({ kind: 'DeadlineExceeded' })
const stopping = busy('the store is starting or stopping')

/** A request that has not been answered yet. */
interface Running {
  readonly request: CoprocessorRequest
  readonly ranges: readonly EngineRange[]
  readonly pagingSize: number
  readonly startMs: number
  /** Cleanup callbacks that run when the request ends. */
  readonly cleanups: (() => void)[]
  /** Completes the request. Only the first call counts. */
  readonly finish: (result: CoprocessorResult) => void
}

/** The store's side of push-down: admits a request as a transactional read, pins a snapshot, and passes it to a worker. */
export class CoprocessorService implements Coprocessor {
  readonly #options: CoprocessorOptions
  readonly #pool: WorkerPool
  readonly #cache: ColumnCache
  readonly #metrics = new CoprocessorMetrics()
  readonly #running = new Set<Running>()
  #isClosed = false

  constructor(options: CoprocessorOptions) {
    this.#options = options
    this.#pool = new WorkerPool(options.env, options.settings)
    this.#cache = new ColumnCache(options.settings.cacheBytes)
  }

  run(request: CoprocessorRequest, done: (result: CoprocessorResult) => void): () => void {
    const { clock } = this.#options.env
    const { ranges, wasOrdered } = normalizeRanges(request.ranges.length > rangesMax ? [] : request.ranges)
    const running: Running = {
      // Page only if the ranges were sorted, because the client finds the rest of a page by searching its own ranges.
      request,
      ranges,
      pagingSize: wasOrdered ? request.pagingSize : 0,
      startMs: clock.monotonicMs(),
      cleanups: [],
      finish: result => {
        if (!this.#running.delete(running)) return
        for (const cleanup of running.cleanups) cleanup()
        this.#metrics.record(result, clock.monotonicMs() - running.startMs)
        done(result)
      },
    }
    this.#running.add(running)
    this.#contained(running, () => {
      this.#admit(running)
    })
    return () => {
      running.finish(late)
    }
  }

  /** Fails the requests in progress. Await it before closing the engine. */
  close(): Promise<void> {
    this.#isClosed = true
    const closed = this.#pool.close()
    for (const { finish } of this.#running) finish(stopping)
    this.#cache.close()
    return closed
  }

  metrics(): Readonly<Record<string, number>> {
    return { ...this.#metrics.metrics(), ...this.#pool.metrics(), ...this.#cache.metrics() }
  }

  #contained(running: Running, step: () => void): void {
    try {
      step()
    } catch (thrown) {
      running.finish(err(failed(reportException(this.#options.env, thrown))))
    }
  }

  #admit(running: Running): void {
    const {
      request: { context, at, deadlineAtMs, ranges: given },
      ranges,
      startMs,
      finish,
    } = running
    const reads = this.#options.reads()
    if (reads === undefined || this.#isClosed) return finish(stopping)
    if (given.length > rangesMax)
      return finish(err({ kind: 'LimitExceeded', limit: 'rangesMax', actual: given.length, max: rangesMax }))
    if (deadlineAtMs <= startMs) return finish(late)
    const timer = this.#options.env.setTimer(deadlineAtMs - startMs, () => {
      finish(late)
    })
    running.cleanups.push(() => {
      timer.cancel()
    })
    reads.openRanges(
      { context, at, ranges },
      {
        refused: finish,
        blocked: ([error]) => {
          finish(ok({ kind: 'blocked', error: error! }))
        },
        seen: (view, seenAt) => {
          if (this.#running.has(running))
            this.#contained(running, () => {
              this.#submit(running, view, seenAt)
            })
        },
      },
    )
  }

  #submit(running: Running, view: RegionView, at: ReadAt): void {
    const { ranges, pagingSize, cleanups, finish } = running
    const { codec, program, cachedVersion, deadlineAtMs, givenRows, skipsCache } = running.request
    if (!areInRegion(ranges, view.region, codec)) {
      return finish(
        err({
          kind: 'InvalidArgument',
          reason: `a key range is outside region ${view.region.regionId}: split it by region`,
        }),
      )
    }
    if (cachedVersion === view.visibleIndex) return finish(ok({ kind: 'cacheHit', dataVersion: cachedVersion }))
    const pinned = view.pin({ readTs: at.ts, forMs: deadlineAtMs - running.startMs })
    if (!pinned.ok) return finish(pinned)
    const pin = pinned.value
    const snapshot = givenRows === undefined ? pin.shared : undefined
    const spec: TaskSpec = {
      program: { ...program, bytes: new Uint8Array(program.bytes) },
      at,
      layout: codec.layout,
      snapshot,
      pagingSize,
      partsMax: this.#pool.workersMax,
      ranges: packRanges(givenRows === undefined ? ranges : [codec.space]),
      memoryBytesMax: this.#options.settings.taskMemoryBytesMax,
      cached:
        snapshot === undefined || skipsCache === true
          ? undefined
          : this.#cache.of(pin.region.regionId, pin.visibleIndex),
    }
    const pageOf = (request: PageRequest): RowPage =>
      givenRows ? givenPage(givenRows) : this.#readPage(running, view, pin, at, request)
    cleanups.push(() => {
      pin.release()
    })
    const cancel = this.#pool.submit({
      spec,
      client: running.request.client,
      readPage: snapshot === undefined ? pageOf : undefined,
      done: outcome => {
        this.#contained(running, () => {
          finish(this.#resultOf(running, outcome, view, pin))
        })
      },
    })
    if (cancel === undefined) finish(busy('the coprocessor queue is full'))
    else cleanups.unshift(cancel)
  }

  /** If the read fails, the request ends here, and the worker gets a last page whose result nobody uses. */
  #readPage(running: Running, view: RegionView, pin: Pin, at: ReadAt, request: PageRequest): RowPage {
    let page: RowPage = {
      rows: emptyBytes,
      rowRanges: [],
      next: { rangesDone: running.ranges.length, key: undefined },
      blocked: undefined,
    }
    this.#contained(running, () => {
      try {
        page = readPage(pin, at, running.ranges, request)
      } catch (thrown) {
        if (!(thrown instanceof StorageError)) throw thrown
        running.finish(
          this.#resultOf(running, { kind: 'storageError', code: thrown.code, reason: thrown.message }, view, pin),
        )
      }
    })
    return page
  }

  #resultOf(running: Running, outcome: PoolOutcome, view: RegionView, pin: Pin): CoprocessorResult {
    const ended = view.ended(running.request.at.ts)
    if (ended !== undefined) return err(ended)
    switch (outcome.kind) {
      case 'data':
        view.countRead(outcome.statistics.bytes)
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
    { data, resume, isCacheable, statistics, processMs }: TaskData,
    pin: Pin,
  ): CoprocessorResult {
    const { rows, bytes, versions } = statistics
    const waitMs = Math.max(0, this.#options.env.clock.monotonicMs() - startMs - processMs)
    const dataVersion = isCacheable ? pin.visibleIndex : undefined
    return ok({ kind: 'data', data, resume, dataVersion, details: { waitMs, processMs, rows, bytes, versions } })
  }
}
