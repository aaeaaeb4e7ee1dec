import type { ServerError } from '../errors.js'
import { physicalOf, type RegionId, type Ts } from '../ids.js'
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
  /** Whether it belongs to the transactional API. It matters only on karst's protocol. */
  readonly isTransactional?: boolean
  /** Only for `EarlyAdmission`: whether its transaction has been served before. That is decided on arrival, before it is held. */
  readonly isStarted?: boolean
  /** Only for `EarlyAdmission`: its caller is known to have a deadline. */
  readonly hasDeadline?: boolean
  readonly hints: { read(withGroup: boolean): ReadHints } | undefined
  readonly run: () => void
  readonly refuse: (refusal: Refusal) => void
}

/** When a request's transaction began; 0 if it has none. TiDB reads single rows at the highest timestamp, without a transaction. */
export const transactionMsOf = (ts: Ts | undefined): number =>
  ts === undefined || ts >= 1n << 62n ? 0 : physicalOf(ts)

/** The facts that show the age of a request's transaction. */
export type DatedRequest = Pick<WaitingRequest, 'keyspace' | 'startMs' | 'arrivedAtMs' | 'remote' | 'identity'>

/** Where a request waits. */
export interface Placement {
  readonly share: string | number
  readonly priority: Priority
  /** It also needs a push-down worker. */
  readonly isScan: boolean
}

/** What has happened to requests that belong to a share's queue, but are not in it. */
export interface BacklogCounts {
  /** The change of the number that their protocol holds. */
  readonly heldChange: number
  readonly refused: number
  /** Retries after a lack of memory. They are no new demand: a closed loop that exceeds the memory sends them too. */
  readonly repeated: number
}

/** Admission for a protocol that queues requests before it has parsed them, and itself holds those behind the first few. */
export interface EarlyAdmission {
  /** Whether requests are waiting or some share is overloaded, so that a new one has to be enqueued. */
  isBacklogged(isScan: boolean): boolean
  leads(regionId: RegionId): boolean
  /** @returns the peer id of the region's leader on another store, or 0 */
  redirect(regionId: RegionId): number
  /** Records the request's timestamp. @returns whether its transaction is clearly older than others */
  isOld(request: DatedRequest): boolean
  enqueue(request: WaitingRequest, isScan: boolean): Placement
  isOverloaded(placement: Placement): boolean
  report(placement: Placement, counts: BacklogCounts): void
}
