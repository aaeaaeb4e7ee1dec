/** The terms on which a request waits: its priority, its share, and how long a wait is too long. */
import { backgroundClaim, waitingShareOf, type Claim } from '../claim.js'
import type { Priority } from '../priority.js'
import type { ReadHints, Refusal, WaitingRequest } from '../waiting-request.js'
import { admissionLimits } from './limits.js'
import type { SlowWrites } from './slow-writes.js'
import type { TransactionAges } from './transaction-ages.js'

const { reserve, headStart, patientMs, kvprotoPatienceMs, warmUp } = admissionLimits

/** A request that waits to be admitted. Exactly one of `run` and `refuse` is called. */
export interface Ticket {
  readonly priority: Priority
  /** The keyspace or resource group that it counts for, and that one's weight. */
  readonly share: string | number
  readonly weight: number
  /** The share of the same owner's more urgent work. While that has waiting requests, this one has an eighth of its weight. */
  readonly yieldsTo?: string | number | undefined
  /** Its connection. */
  readonly client: string
  readonly arrivedAtMs: number
  /** Its time limit, from its arrival. */
  readonly timeoutMs: number
  /** The time that it needs once it runs, if that is known. */
  readonly reserveMs?: number | undefined
  /** A longer wait is a sign of overload, if the queue does not shrink. */
  readonly patienceMs: number
  /** After this wait it is refused, whether or not the server is overloaded. */
  readonly waitMsMax: number
  /** Whether the work that follows its handler has a backlog. If so, an overloaded share refuses it when its turn comes. */
  readonly isBehind?: (() => boolean) | undefined
  /** Whether it leads to further requests, of which there is a backlog. If so, a saturated server counts their work in advance. */
  readonly addsToBacklog?: (() => boolean) | undefined
  /** It is repeated after a long back-off, so its caller may give up before the further requests have finished. */
  readonly isLateRetry?: boolean
  /** The requests behind it on its connection are reported as `BacklogCounts`, so none waits unseen. */
  readonly reportsBacklog?: boolean
  readonly run: () => void
  readonly refuse: (refusal: Refusal) => void
  /** The next request of the same connection. Only the queue uses it. */
  next: Ticket | undefined
}

/** What a server knows of its recent requests. */
export interface History {
  readonly ages: TransactionAges
  readonly rawWrites: SlowWrites
  readonly prewrites: SlowWrites
  /** Whether it has just started, and few requests have waited yet. */
  isWarmingUp(): boolean
}

/**
 * @param hints  those of the request that its sender may give
 * @param reserveMs  known only if the request has its call's limit
 */
// Hot path: measure changes with bench overload --open-loop.
export function ticketOf(
  history: History,
  request: WaitingRequest,
  claim: Claim,
  hints: ReadHints | undefined,
  reserveMs: number | undefined,
): Ticket {
  const { ages, rawWrites, prewrites } = history
  const { priority, regionId } = request
  const isLow = claim.urgency === 'low'
  // The lanes of a BatchCommands stream bound their own writes in progress.
  const isFromLane = request.isStarted !== undefined
  const wasServed = request.isStarted ?? (hints !== undefined && ages.isOld(request) && !hints.isRetry)
  const isStarted = wasServed || claim.urgency === 'high'
  const isFirst = priority === 'new' && !isStarted
  // Only requests of TiKV's clients have a `startMs`. karst's client limits its transactions itself.
  const beginsTransaction = isFirst && request.startMs !== 0
  const thresholdMs = request.writes ? 0 : (hints?.busyThresholdMs ?? 0)
  return {
    priority: isLow || claim === backgroundClaim ? 'background' : isStarted ? 'continuing' : priority,
    share: waitingShareOf(claim),
    weight: claim.weight,
    yieldsTo: isLow ? claim.share : undefined,
    client: request.remote,
    arrivedAtMs: request.arrivedAtMs,
    timeoutMs: request.timeoutMs,
    reserveMs,
    patienceMs: patienceMsOf(history, request, reserveMs !== undefined),
    waitMsMax: thresholdMs > 0 ? thresholdMs : Infinity,
    isBehind:
      isFirst && request.writes && !isFromLane && regionId !== undefined ? () => rawWrites.isSlow(regionId) : undefined,
    addsToBacklog: beginsTransaction && regionId !== undefined ? () => prewrites.hasBeenSlow(regionId) : undefined,
    // The other parts of a repeated prewrite may already hold locks.
    isLateRetry: beginsTransaction && !request.writes && hints?.isRetry === true && ages.ageMsOf(request) < patientMs,
    reportsBacklog: isFromLane,
    run: request.run,
    refuse: request.refuse,
    next: undefined,
  }
}

function patienceMsOf(history: History, request: WaitingRequest, hasCallLimit: boolean): number {
  const { timeoutMs } = request
  // A client that sends its call's limit narrows its window itself. Earlier ones send only an attempt's limit for a transaction's
  // requests, and retry each refusal. For both, the store steps in only when requests are about to fail.
  if (!request.isKvproto) return timeoutMs * (hasCallLimit || request.isTransactional === true ? 0.75 : 0.25)
  // A transaction that is started late may end undetermined, so it has no more patience on a cold store. Nor has a call with a deadline.
  const mayWait = request.isStarted !== undefined && request.startMs === 0 && request.hasDeadline !== true
  const isCold = mayWait && history.isWarmingUp()
  return Math.min(timeoutMs / 4, isCold ? warmUp.patienceMs : kvprotoPatienceMs)
}

/**
 * The longer transactions wait, the more heartbeats they send. If those passed the queue, a store would end up serving nothing else. In
 * a share of their own, a few run at once, and many get a quarter of their keyspace's time.
 */
export const asHeartbeat = (ticket: Ticket): Ticket => ({
  ...ticket,
  share: `heartbeats/${ticket.share}`,
  weight: ticket.weight / 4,
  // A heartbeat's time limit is its lock's TTL. Limits of different magnitude take turns, so a short one is not stuck behind long ones.
  client: `${ticket.client}/${Math.ceil(Math.log2(ticket.timeoutMs))}`,
  priority: 'finishing',
  patienceMs: Infinity,
})

/** The wait after which a request is no longer started. */
export const lastStartMs = ({ timeoutMs, waitMsMax, reserveMs = Infinity }: Ticket): number =>
  Math.min(waitMsMax, timeoutMs - Math.min(reserveMs, reserve.share * timeoutMs, reserve.ms))

/** Whether the later step goes first: with its head start, it has arrived earlier or has the earlier deadline. */
export function goesFirst(started: Ticket, fresh: Ticket): boolean {
  const laterMs = started.arrivedAtMs - fresh.arrivedAtMs - Math.min(headStart.ms, headStart.share * fresh.timeoutMs)
  return laterMs <= 0 || laterMs + started.timeoutMs <= fresh.timeoutMs
}
