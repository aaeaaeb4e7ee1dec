/** A store's request latencies. schemas/vitals.fbs describes each field. */
import type { Latencies } from '../common/metrics/histogram.js'
import type { RegionId, StoreId } from '../common/ids.js'
import type { Waterfall } from '../common/metrics/request-trace.js'

/** The most slow requests in one response, and how long they are kept. */
export const slowRequestsMax = 32
export const slowKeptMs = 3_600_000

export interface RequestLatencies extends Latencies {
  /** The name of the request, such as `RawPut`. */
  readonly kind: string
  /** How many of `count` returned a ServerError. */
  readonly errors: number
  /** The requests of `buckets` that failed, with a ServerError or a key error. */
  readonly failedBuckets?: readonly number[] | undefined
}

export interface ProcessLoad {
  readonly cpuMs: number
  readonly cores: number
  readonly residentBytes: number
  readonly memoryBytes: number
}

export interface CoprocessorLoad {
  readonly succeeded: number
  readonly failed: number
  readonly processMs: number
  readonly rows: number
  readonly tasks: number
}

export interface SlowRequest {
  /** The name of the request, or `RaftAppend` for a write to the Raft log (also on followers). */
  readonly kind: string
  readonly msAgo: number
  readonly regionId: RegionId | 0
  /** The beginning of its first key, as an API v2 key. Empty if it has no key or keys are redacted. */
  readonly key: Uint8Array
  readonly client: string
  /** `ok`, or the kind of its error. */
  readonly outcome: string
  readonly waterfall: Waterfall
}

export interface StoreVitals {
  readonly storeId: StoreId
  /** The time since counting began. */
  readonly uptimeMs: number
  readonly slowThresholdMs: number
  /** The kinds of request that were received at least once. */
  readonly requests: readonly RequestLatencies[]
  /** The slow requests, slowest first. */
  readonly slow: readonly SlowRequest[]
  readonly process?: ProcessLoad | undefined
  readonly coprocessor?: CoprocessorLoad | undefined
  /** The subscriptions of change feeds, and the longest delay among them. Absent if there are none. */
  readonly feeds?: { readonly subscriptions: number; readonly delayMs: number } | undefined
}

export const worstOf = <T extends SlowRequest>(requests: readonly T[], count: number): T[] =>
  [...requests].sort((left, right) => right.waterfall.totalMs - left.waterfall.totalMs).slice(0, count)
