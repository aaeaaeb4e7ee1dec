import { emptyBytes } from '../common/encoding/bytes.js'
import type { Clock, Env } from '../common/env.js'
import { mergeMetrics } from '../common/metrics/merge-metrics.js'
import { Histogram } from '../common/metrics/histogram.js'
import type { StoreId } from '../common/ids.js'
import { Stage, stageNames, type RequestTrace, type Waterfall } from '../common/metrics/request-trace.js'
import { ok } from '../common/result.js'
import type { DiskTimes } from '../store/api.js'
import type { RpcHandler, RpcHandlerContext } from '../transport/api.js'
import type { RequestContext, Requests, RpcName, RpcResult } from '../wire/messages.js'
import { slowRequestsMax, worstOf, type StoreVitals } from '../wire/latency-messages.js'
import { rowOf } from '../wire/requests.js'
import { firstKeyOf } from './first-key.js'
import { RequestGroup } from './request-group.js'
import { keyErrorOf, RequestTimings } from './request-timings.js'
import { SlowLog, type SlowLogSettings } from './slow-log.js'

/** The minimum interval between log lines. */
const lineMsMin = { requests: 1_000, appends: 10_000 }

/** Times a store's requests. Reads and writes carry a trace in their context, which each module that they pass through updates. */
export class LatencyRecorder implements DiskTimes {
  readonly #clock: Clock
  readonly #storeId: () => StoreId
  readonly #startedAtMs: number
  readonly #timings: RequestTimings
  readonly #stages = stageNames.map(() => new Histogram())
  readonly #syncs = new Histogram()
  readonly #engineWrites = new Histogram()
  readonly #slow: SlowLog
  readonly #slowAppends: SlowLog
  #lastPuts: RequestGroup | undefined
  #queued = { count: 0, sumMs: 0 }
  /** `server.time-requests`. A change does not affect requests in progress. */
  isOn = true
  /** Returns the load of the process, the coprocessor and the change feeds. The node that owns them sets it. */
  load: () => Pick<StoreVitals, 'process' | 'coprocessor' | 'feeds'> = () => ({})

  constructor(env: Env, storeId: () => StoreId, settings: SlowLogSettings) {
    this.#clock = env.clock
    this.#storeId = storeId
    this.#startedAtMs = env.clock.monotonicMs()
    this.#timings = new RequestTimings(env.clock)
    this.#slow = new SlowLog(env, storeId, settings, lineMsMin.requests)
    this.#slowAppends = new SlowLog(env, storeId, settings, lineMsMin.appends)
  }

  readonly timed = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    const { work } = rowOf(name)
    if (work === 'data' || work === 'command') return this.#traced(name, handler)
    const timed = this.#timings.timed(name, handler)
    return (request, respond, rpc) => {
      ;(this.isOn ? timed : handler)(request, respond, rpc)
    }
  }

  // Hot path: measure changes with bench put, bench get.
  #traced(name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
    const record = this.#timings.recorder(name)
    const { sharesTrace = false } = rowOf(name)
    return (request, respond, rpc) => {
      if (!this.isOn) return handler(request, respond, rpc)
      const withContext = request as { context: RequestContext }
      const party = sharesTrace
        ? this.#partyOfPut(withContext.context, rpc)
        : new RequestGroup(this.#clock, withContext.context, rpc.arrivedAtMs)
      withContext.context = party.context
      handler(
        request,
        result => {
          const nowMs = this.#clock.monotonicMs()
          const totalMs = nowMs - rpc.arrivedAtMs - party.trace.skippedMs
          record(totalMs, result)
          if (++party.answered === party.size) this.#end(party, nowMs)
          if (totalMs >= this.#slow.settings.thresholdMs) this.#onSlow(name, request, result, rpc, nowMs)
          const isExplained = party.context.extras?.explain === true && result.ok
          respond(isExplained ? ok({ ...result.value, waterfall: waterfallOf(party.trace, result) }) : result)
        },
        rpc,
      )
    }
  }

  #partyOfPut(context: RequestContext, { arrivedAtMs }: RpcHandlerContext): RequestGroup {
    if (this.#lastPuts?.admit(context, arrivedAtMs) !== true)
      this.#lastPuts = new RequestGroup(this.#clock, context, arrivedAtMs)
    return this.#lastPuts
  }

  #end({ trace, size }: RequestGroup, nowMs: number): void {
    trace.end(nowMs)
    const { spentMs } = trace
    for (let stage = 0; stage < spentMs.length; stage++)
      if (spentMs[stage]! > 0) this.#stages[stage]!.observe(spentMs[stage]!, size)
  }

  #onSlow(
    kind: RpcName,
    request: Requests[RpcName],
    result: RpcResult<RpcName>,
    rpc: RpcHandlerContext,
    nowMs: number,
  ): void {
    const { regionId, trace } = (request as Requests['RawGet']).context
    trace!.end(nowMs)
    this.#slow.add(nowMs - rpc.arrivedAtMs - trace!.skippedMs, () => ({
      kind,
      regionId,
      key: firstKeyOf(kind, request),
      client: rpc.remote,
      waterfall: waterfallOf(trace!, result),
      outcome: result.ok ? (keyErrorOf(result.value)?.kind ?? 'ok') : result.error.kind,
    }))
  }

  /** The mean wait for the event loop of the requests since the last call; undefined if none was timed. */
  takeQueueMs(): number | undefined {
    const before = this.#queued
    const now = this.#stages[Stage.queue]!.read()
    this.#queued = now
    return now.count === before.count ? undefined : (now.sumMs - before.sumMs) / (now.count - before.count)
  }

  onEngineWrite(): (() => void) | undefined {
    if (!this.isOn) return undefined
    const fromMs = this.#clock.monotonicMs()
    return () => {
      this.#engineWrites.observe(this.#clock.monotonicMs() - fromMs)
    }
  }

  /** Slow syncs are logged too, because a store without leaders has no client requests that would reveal its slow disk. */
  onLogSynced(ms: number, isDiskSlow: boolean): void {
    if (!this.isOn) return
    this.#syncs.observe(ms)
    if (!isDiskSlow && ms < this.#slow.settings.thresholdMs) return
    const waterfall = { totalMs: ms, stages: [{ name: 'append', ms }], blocksRead: 0, versionsSkipped: 0 }
    this.#slowAppends.add(ms, () => ({
      kind: 'RaftAppend',
      regionId: 0,
      key: emptyBytes,
      client: '',
      outcome: 'ok',
      waterfall,
    }))
  }

  readonly handler: RpcHandler<'StoreVitals'> = ({ slowMax, slowWithinMs }, respond) => {
    // Keep only one slow append, which is enough to point to the disk. More would displace the requests that waited for them.
    const slow = [...this.#slow.within(slowWithinMs), ...worstOf(this.#slowAppends.within(slowWithinMs), 1)]
    respond(
      ok({
        storeId: this.#storeId(),
        uptimeMs: Math.round(this.#clock.monotonicMs() - this.#startedAtMs),
        slowThresholdMs: this.#slow.settings.thresholdMs,
        requests: this.#timings.read(),
        slow: worstOf(slow, Math.min(slowMax, slowRequestsMax)),
        ...this.load(),
      }),
    )
  }

  metrics(): Record<string, number> {
    return mergeMetrics([
      this.#timings.metrics(),
      { slow_requests_total: this.#slow.count },
      this.#syncs.metrics('raft_log_sync_seconds'),
      this.#engineWrites.metrics('engine_write_seconds'),
      ...stageNames.map((name, at) => this.#stages[at]!.metrics('request_stage_seconds', `stage="${name}"`)),
    ])
  }
}

function waterfallOf(trace: RequestTrace, result: RpcResult<RpcName>): Waterfall {
  const read = result.ok && 'statistics' in result.value ? result.value.statistics : undefined
  return trace.waterfall(read === undefined ? 0 : Math.max(0, read.totalVersions - read.processedVersions))
}
