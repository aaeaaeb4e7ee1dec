import type { Clock } from '../common/env.js'
import { mergeMetrics } from '../common/metrics/merge-metrics.js'
import type { KeyError } from '../common/keys/key-error.js'
import { Histogram } from '../common/metrics/histogram.js'
import type { RpcHandler } from '../transport/api.js'
import { Counters } from '../transport/counters.js'
import { hasKeyErrors } from '../wire/codec.js'
import type { RpcName, RpcResult } from '../wire/messages.js'
import type { RequestLatencies } from '../wire/latency-messages.js'

/** The first transactional error in a response. */
export const keyErrorOf = (response: object): KeyError | undefined =>
  (response as { readonly errors?: readonly KeyError[] }).errors?.[0]

const byError = (name: string, counters: Counters): Record<string, number> =>
  Object.fromEntries(Object.entries(counters.read()).map(([kind, count]) => [`${name}{error="${kind}"}`, count]))

/** A node's request latencies, from arrival to response, and errors, by kind of request. */
export class RequestTimings {
  readonly #clock: Clock
  readonly #kinds = new Map<RpcName, { readonly histogram: Histogram; readonly failed: Histogram; errors: number }>()
  /** By kind of error. */
  readonly #errors = new Counters()
  readonly #keyErrors = new Counters()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** @returns a function that records one response of this kind */
  recorder(name: RpcName): (ms: number, result: RpcResult<RpcName>) => void {
    const kind = this.#kinds.get(name) ?? { histogram: new Histogram(), failed: new Histogram(), errors: 0 }
    this.#kinds.set(name, kind)
    const isTransactional = hasKeyErrors(name)
    return (ms, result) => {
      kind.histogram.observe(ms)
      if (!result.ok) {
        kind.errors++
        kind.failed.observe(ms)
        this.#errors.add(result.error.kind)
      } else if (isTransactional) {
        const error = keyErrorOf(result.value)
        if (error === undefined) return
        kind.failed.observe(ms)
        this.#keyErrors.add(error.kind)
      }
    }
  }

  readonly timed = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    const record = this.recorder(name)
    return (request, respond, rpc) => {
      handler(
        request,
        result => {
          record(this.#clock.monotonicMs() - rpc.arrivedAtMs, result)
          respond(result)
        },
        rpc,
      )
    }
  }

  /** The latencies of the request kinds that have been requested at least once. */
  read(): RequestLatencies[] {
    return Array.from(this.#kinds, ([kind, { histogram, failed, errors }]) => ({
      kind,
      ...histogram.read(),
      errors,
      failedBuckets: failed.read().buckets,
    })).filter(one => one.count > 0)
  }

  metrics(): Record<string, number> {
    const ofKinds = Array.from(this.#kinds, ([kind, { histogram }]) =>
      histogram.metrics('request_seconds', `kind="${kind}"`),
    )
    return mergeMetrics([
      byError('request_errors_total', this.#errors),
      byError('txn_errors_total', this.#keyErrors),
      ...ofKinds,
    ])
  }
}
