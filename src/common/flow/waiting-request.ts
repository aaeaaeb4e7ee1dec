import type { ServerError } from '../errors.js'
import { physicalOf } from '../ids.js'
import type { RegionId, Ts } from '../ids.js'
import type { Identity } from '../roles.js'
import type { Urgency } from './claim.js'
import type { Priority } from './priority.js'

export interface Refusal {
  readonly ok: false
  readonly error: ServerError
}

/** What one of TiKV's clients says about a request, for the case that it has to wait. */
export interface ReadHints {
  readonly isRetry: boolean
  /** The wait beyond which the client would rather read from another replica; 0 if it has no such limit. */
  readonly busyThresholdMs: number
  readonly group: string
  /** The group's priority; 0 if unknown. */
  readonly priority: number
  readonly source: string
  readonly urgency?: Urgency
}

/** The facts from which admission works out a request's priority and share. Exactly one of `run` and `refuse` is called. */
export interface WaitingRequest {
  /** The priority that the request has by its own fields. */
  readonly priority: Priority
  /** TiKV's clients send theirs in the hints. */
  readonly urgency?: Urgency | undefined
  readonly writes: boolean
  readonly keyspace: number
  readonly regionId: RegionId | undefined
  /** See `transactionMsOf`. */
  readonly startMs: number
  readonly arrivedAtMs: number
  readonly timeoutMs: number
  readonly remote: string
  readonly identity: Identity | undefined
  readonly isKvproto: boolean
  readonly hints: { read(withGroup: boolean): ReadHints } | undefined
  readonly run: () => void
  readonly refuse: (refusal: Refusal) => void
}

/** When a request's transaction began; 0 if it has none. TiDB reads single rows at the highest timestamp, without a transaction. */
export const transactionMsOf = (ts: Ts | undefined): number =>
  ts === undefined || ts >= 1n << 62n ? 0 : physicalOf(ts)

/** Admission for a protocol that queues a request before it has parsed it. */
export interface EarlyAdmission {
  /** Whether requests are waiting, so that a new one would wait too. @param isScan  it also needs a push-down worker */
  isBacklogged(isScan: boolean): boolean
  /** See `AdmissionQueue.refusalOnArrival`. */
  refusalOnArrival(keyspace: number, remote: string): Refusal | undefined
  /** @returns false: the store does not lead the region, so the request should get its redirection at once */
  enqueue(request: WaitingRequest, isScan: boolean): boolean
}
