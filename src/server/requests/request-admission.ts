import type { Condition } from '../../meta/conditions.js'
import { claimOf, noResourceControl, trustedHints, type ResourceControl } from '../../meta/resource-control.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { AdmissionQueue, expired } from '../../common/flow/admission-queue.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import { SlowWrites } from '../../common/flow/admission/slow-writes.js'
import { asHeartbeat, ticketOf, type History, type Ticket } from '../../common/flow/admission/ticket.js'
import { TransactionAges } from '../../common/flow/admission/transaction-ages.js'
import { backgroundClaim, type Claim } from '../../common/flow/claim.js'
import {
  transactionMsOf,
  type BacklogCounts,
  type DatedRequest,
  type EarlyAdmission,
  type Placement,
  type Refusal,
  type WaitingRequest,
} from '../../common/flow/waiting-request.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { keyspaceShareOf } from '../../common/keys/keyspace-share.js'
import type { Coprocessor, CoprocessorRequest, CoprocessorResult } from '../../coprocessor/api.js'
import type { RpcHandler, RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext, Requests, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf } from '../../wire/request-keys.js'
import { rowOf, type NamedRow } from '../../wire/requests.js'
import { CallLimits, extendAttempt, extendTtl, limitMsOf, readyAtOf } from './call-limits.js'
import { QueuedLocks } from './queued-locks.js'

/** What a store knows and PD does not. */
export interface AdmissionPorts {
  readonly control?: () => ResourceControl
  readonly leads?: (regionId: RegionId) => boolean
  readonly redirect?: (regionId: RegionId) => number
  /** See `admissionLimits.warmUp`. */
  readonly startsCold?: boolean
}

/** The fields by which requests of different kinds are admitted. */
interface Admitted {
  readonly context?: RequestContext
  readonly at?: { readonly ts: Ts }
  readonly startTs?: Ts
  readonly forUpdateTs?: Ts
  readonly mutations?: unknown
  readonly isFirstLock?: boolean
  lockTtl?: bigint
  adviseLockTtl?: bigint
}

const hasWaited = ({ hints }: RpcHandlerContext): boolean => hints?.isAdmitted === true || hints?.hasStarted === true

const isAbandoned = ({ isClosed, call }: RpcHandlerContext): boolean => isClosed?.() === true || call?.isEnded === true

/**
 * Puts a server's requests through admission (common/flow/admission-queue.ts), by the priority in their rows. It wraps the handlers,
 * which both protocols call, and works out a request's priority and share only if it has to wait.
 */
export class RequestAdmission implements EarlyAdmission {
  readonly #env: Env
  readonly #ports: AdmissionPorts
  readonly #loop: AdmissionQueue
  readonly #workers: AdmissionQueue
  readonly #queues: readonly AdmissionQueue[]
  #areWorkersBusy = (): boolean => false
  readonly #history: History
  readonly #locks = new QueuedLocks()
  #polled = { slowPeriods: 0, refused: 0 }

  constructor(env: Env, ports: AdmissionPorts = {}) {
    this.#env = env
    this.#ports = ports
    this.#loop = new AdmissionQueue(env)
    this.#workers = new AdmissionQueue(env, () => this.#areWorkersBusy())
    this.#history = {
      ages: new TransactionAges(),
      rawWrites: new SlowWrites(env.clock),
      prewrites: new SlowWrites(env.clock),
      isWarmingUp: () => ports.startsCold === true && this.#loop.queued < admissionLimits.warmUp.requests,
    }
    this.#queues = [this.#loop, this.#workers]
  }

  // Hot path: measure changes with bench get, bench put.
  admitted(name: RpcName, given: RpcHandler<RpcName>): RpcHandler<RpcName> {
    const row = rowOf(name)
    const isRawWrite = row.writes && row.priority === 'new' && row.api === 'raw'
    const isTransactional = row.api === 'txn'
    const { rawWrites, prewrites } = this.#history
    const writes = isRawWrite ? rawWrites : row.pacesTransactions === true ? prewrites : undefined
    const handler = writes === undefined ? given : this.#timed(writes, given)
    if (row.pessimisticLocks === 'releases')
      return (request, respond, rpc) => {
        this.#locks.start((request as Admitted).startTs!)
        handler(request, respond, rpc)
      }
    const { isKeepAlive = false } = row
    if ((row.priority === 'finishing' && !isKeepAlive) || row.priority === 'exempt') return handler
    const limits = new CallLimits(this.#env.clock)
    const loop = this.#loop
    const [keyField] = isKeepAlive
      ? keyFieldsOf(name, 'lock')
      : row.server.includes('pd')
        ? []
        : keyFieldsOf(name, 'data', 'start', 'engineStart')
    const keyOf = (request: Requests[RpcName]): Uint8Array =>
      keyField === undefined ? emptyBytes : keyAt(request, keyField)
    const enqueue: RpcHandler<RpcName> = (request, respond, rpc) => {
      const admitted = request as Admitted
      const run = (): void => {
        // A write of a closed connection would otherwise replace what its client has written since, on a new one.
        if (isAbandoned(rpc)) return respond(expired)
        const { context } = request as Admitted
        const nowMs = this.#env.clock.monotonicMs()
        const waitedMs = nowMs - readyAtOf(rpc)
        if (isTransactional && row.writes && rpc.protocol !== 'kvproto') extendTtl(request as Admitted, waitedMs)
        extendAttempt(context, limits.extraMsOf(context, waitedMs))
        handler(request, limits.reporting(context, rpc, nowMs, respond), rpc)
      }
      const own = { run, refuse: respond }
      const ends = row.pessimisticLocks === 'takes' ? this.#locks.add(admitted.startTs!, own) : own
      const ticket = this.#ticket(
        waitingOf(row, admitted, keyOf(request), rpc, ends),
        limits.reserveMsOf(admitted.context),
      )
      loop.add(isKeepAlive ? asHeartbeat(ticket) : ticket)
    }
    return (request, respond, rpc) => {
      // TiKV's clients send heartbeats only for transactions that last many seconds.
      if (isKeepAlive && rpc.protocol === 'kvproto') return handler(request, respond, rpc)
      const admitted = request as Admitted
      // The queue decides on these even if the event loop has time for their handlers, which are the smaller part of their work.
      const mustQueue = isRawWrite
        ? rawWrites.isSlow(admitted.context!.regionId)
        : isTransactional && rpc.protocol === 'kvproto' && this.#rationsTransactions(admitted)
      if ((!mustQueue && loop.mayRun(readyAtOf(rpc), limitMsOf(admitted.context))) || this.#passes(admitted, rpc))
        handler(request, respond, rpc)
      else enqueue(request, respond, rpc)
    }
  }

  #rationsTransactions({ context }: Admitted): boolean {
    return this.#loop.isOverloaded || (context !== undefined && this.#history.prewrites.hasBeenSlow(context.regionId))
  }

  /** Writes are timed only while requests wait. */
  #timed(writes: SlowWrites, handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
    return (request, respond, rpc) => {
      if (!this.#loop.isActive) return handler(request, respond, rpc)
      const { regionId } = (request as Admitted).context!
      if (!writes.begin(regionId)) return handler(request, respond, rpc)
      const finish: typeof respond = result => {
        writes.end(regionId)
        respond(result)
      }
      handler(request, finish, rpc)
    }
  }

  /**
   * Push-down requests wait for the event loop, and then for the workers.
   * @param isBacklogged  whether tasks are already waiting for a worker
   */
  scans(service: Coprocessor, isBacklogged: () => boolean): Coprocessor {
    this.#areWorkersBusy = isBacklogged
    const limits = new CallLimits(this.#env.clock)
    const start = (request: CoprocessorRequest, done: (result: CoprocessorResult) => void): (() => void) =>
      service.run(request, result => {
        this.#workers.wake()
        done(result)
      })
    return {
      run: (given, done, rpc) => {
        const request = { ...given, claim: this.claimOf(given.context, given.codec.space.start, rpc) }
        if (rpc === undefined || (this.#loop.mayRun(readyAtOf(rpc), limitMsOf(request.context)) && this.#hasFreeWorker))
          return start(request, done)
        if (hasWaited(rpc) || this.#isMisrouted(request)) return start(request, done)
        let stop: (() => void) | undefined
        let isOver = false
        const refuse = (refusal: Refusal): void => {
          if (isOver) return
          isOver = true
          done(refusal)
        }
        const run = (): void => {
          if (isOver) return
          const nowMs = this.#env.clock.monotonicMs()
          const extraMs = limits.extraMsOf(request.context, nowMs - readyAtOf(rpc))
          const current = extraMs === 0 ? request : { ...request, deadlineAtMs: request.deadlineAtMs + extraMs }
          stop = start(current, limits.reporting(request.context, rpc, nowMs, done))
        }
        const waiting = waitingOf(rowOf('Query'), request, request.codec.space.start, rpc, { run, refuse })
        this.#addScan(this.#ticket(waiting, limits.reserveMsOf(request.context)))
        return () => (stop === undefined ? refuse(expired) : stop())
      },
    }
  }

  /** A request's claim on what it waits for after its admission. */
  claimOf(context: RequestContext, key: Uint8Array, rpc: RpcHandlerContext | undefined): Claim {
    const control = this.#ports.control?.() ?? noResourceControl
    return claimOf(control, keyspaceShareOf(key), rpc && trustedHints(control, rpc), context.extras?.priority)
  }

  get #hasFreeWorker(): boolean {
    return this.#workers.length === 0 && !this.#areWorkersBusy()
  }

  #addScan(ticket: Ticket): void {
    this.#loop.add({ ...ticket, run: () => (this.#hasFreeWorker ? ticket.run() : this.#workers.add(ticket)) })
  }

  /** Other nodes' requests pass. So do those of a gRPC command that has been admitted, or whose earlier requests may have written. */
  #passes(request: Admitted, rpc: RpcHandlerContext): boolean {
    return rpc.role !== 'client' || hasWaited(rpc) || this.#isMisrouted(request)
  }

  /** A redirection is as cheap as a refusal, after which the client would only come back to the wrong store. */
  #isMisrouted({ context }: Admitted): boolean {
    const needsLeader = context !== undefined && (context.extras?.readMode ?? 'leader') === 'leader'
    return needsLeader && !this.leads(context.regionId)
  }

  isBacklogged(isScan: boolean): boolean {
    return this.#loop.length > 0 || this.#loop.isOverloaded || (isScan && this.#workers.length > 0)
  }

  leads(regionId: RegionId): boolean {
    return this.#ports.leads?.(regionId) !== false
  }

  redirect(regionId: RegionId): number {
    return this.#ports.redirect?.(regionId) ?? 0
  }

  isOld(request: DatedRequest): boolean {
    return this.#history.ages.isOld(request)
  }

  enqueue(request: WaitingRequest, isScan: boolean): Placement {
    const ticket = this.#ticket(request)
    if (!isScan) this.#loop.add(ticket)
    else if (this.#loop.length === 0 && !this.#hasFreeWorker) this.#workers.add(ticket)
    else this.#addScan(ticket)
    return { share: ticket.share, priority: ticket.priority, isScan }
  }

  isOverloaded({ share, isScan }: Placement): boolean {
    return this.#loop.hasOverload(share) || (isScan && this.#workers.hasOverload(share))
  }

  /** Held scans will wait in both queues. Their refusals count for the one that is overloaded. */
  report(placement: Placement, counts: BacklogCounts): void {
    if (!placement.isScan) return this.#loop.report(placement, counts)
    const refusing = this.#workers.hasOverload(placement.share) ? this.#workers : this.#loop
    for (const queue of this.#queues)
      queue.report(
        placement,
        queue === refusing ? counts : { heldChange: counts.heldChange, repeated: counts.repeated, refused: 0 },
      )
  }

  #ticket(request: WaitingRequest, reserveMs?: number): Ticket {
    const control = this.#ports.control?.() ?? noResourceControl
    const hints = trustedHints(control, request)
    const { priority, keyspace, urgency } = request
    const claim = priority === 'background' ? backgroundClaim : claimOf(control, keyspace, hints, urgency)
    return ticketOf(this.#history, request, claim, hints, reserveMs)
  }

  /** The sign of overload since the last call. A client that adapts its window is never refused, so a standing queue counts too. */
  poll(): Condition[] {
    const before = this.#polled
    const refused = this.#sum(queue => queue.refused.new + queue.refused.continuing + queue.expired)
    this.#polled = { slowPeriods: this.#sum(queue => queue.slowPeriods), refused }
    if (this.#polled.slowPeriods - before.slowPeriods < 2) return []
    const refusals = refused > before.refused ? ', and some are refused' : ''
    return [{ kind: 'overloaded', detail: `requests wait 100 ms or more${refusals}` }]
  }

  #sum(of: (queue: AdmissionQueue) => number): number {
    return this.#queues.reduce((sum, queue) => sum + of(queue), 0)
  }

  metrics(): Record<string, number> {
    return {
      admission_waiting_requests: this.#sum(queue => queue.length),
      admission_wait_seconds: Math.max(...this.#queues.map(({ length, waitMs }) => (length > 0 ? waitMs : 0))) / 1_000,
      admission_queued_total: this.#sum(queue => queue.queued),
      admission_expired_total: this.#sum(queue => queue.expired),
      ...Object.fromEntries(
        (['background', 'new', 'continuing'] as const).map(priority => [
          `admission_refused_total{priority="${priority}"}`,
          this.#sum(queue => queue.refused[priority]),
        ]),
      ),
    }
  }
}

/** Whether the request says that its transaction has been served before: a pessimistic one holds locks from its first request on. */
const continues = ({ context, isFirstLock, mutations, forUpdateTs }: Admitted): boolean =>
  context?.extras?.continues === true || isFirstLock === false || (mutations !== undefined && (forUpdateTs ?? 0n) > 0n)

function waitingOf(
  { priority, writes, api }: NamedRow,
  request: Admitted,
  key: Uint8Array,
  rpc: RpcHandlerContext,
  { run, refuse }: Pick<WaitingRequest, 'run' | 'refuse'>,
): WaitingRequest {
  return {
    priority: priority !== 'background' && continues(request) ? 'continuing' : priority,
    urgency: request.context?.extras?.priority,
    writes,
    keyspace: keyspaceShareOf(key),
    regionId: request.context?.regionId,
    startMs: rpc.hints === undefined ? 0 : transactionMsOf(request.startTs ?? request.at?.ts),
    arrivedAtMs: readyAtOf(rpc),
    timeoutMs: limitMsOf(request.context),
    remote: rpc.remote,
    identity: rpc.identity,
    isKvproto: rpc.protocol === 'kvproto',
    isTransactional: api === 'txn',
    hints: rpc.hints,
    run,
    refuse,
  }
}
