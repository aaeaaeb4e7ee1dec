import type { Condition } from '../../common/cluster/conditions.js'
import { isBackground, noResourceControl, weightOf } from '../../common/cluster/resource-control.js'
import type { ResourceControl } from '../../common/cluster/resource-control.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { AdmissionQueue, backgroundShare, usualWeight } from '../../common/flow/admission-queue.js'
import type { Priority } from '../../common/flow/priority.js'
import type { Ticket } from '../../common/flow/waiting-share.js'
import { physicalOf } from '../../common/ids.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { keyspaceShareOf } from '../../common/keys/keyspace-share.js'
import { err } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type { Coprocessor, CoprocessorRequest, CoprocessorResult } from '../../coprocessor/api.js'
import type { RpcHandler, RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext, Requests, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf } from '../../wire/request-keys.js'
import { rowOf } from '../../wire/requests.js'

/** The time limit of a request that states none, as in the store's services. */
const timeoutMsDefault = 10_000
/** TiKV's clients send a fixed time limit of 20 s or more, and not the deadline of their caller, who rarely waits that long. */
const kvprotoPatienceMs = 1_000
/** A transaction whose timestamp is this much older than those that are arriving has already waited for some response. */
const startedMs = 100
/** The newest timestamp is forgotten after this long, so that one from the future does not count for ever. */
const newestForMs = 1_000
const cancelled = err<ServerError>({ kind: 'DeadlineExceeded' })

/** What a store knows and PD does not. */
export interface AdmissionPorts {
  readonly control?: () => ResourceControl
  readonly leads?: (regionId: RegionId) => boolean
}

/** The fields by which requests of different kinds are admitted. */
interface Admitted {
  readonly context?: RequestContext
  readonly at?: { readonly ts: Ts }
  readonly startTs?: Ts
  readonly forUpdateTs?: Ts
  readonly mutations?: unknown
  readonly isFirstLock?: boolean
}

/** What admission knows about one kind of request. */
interface Kind {
  readonly priority: Priority
  readonly writes: boolean
}

const timeoutOf = ({ context }: Admitted): number =>
  context === undefined || context.timeoutMs === 0 ? timeoutMsDefault : context.timeoutMs

const readyAtOf = (rpc: RpcHandlerContext): number => rpc.readyAtMs ?? rpc.arrivedAtMs

/**
 * Puts a server's requests through admission (common/flow/admission-queue.ts), by the priority in their rows. It wraps the handlers,
 * which both protocols call, and works out a request's priority and share only if it has to wait.
 */
export class RequestAdmission {
  readonly #env: Env
  readonly #ports: AdmissionPorts
  readonly #loop: AdmissionQueue
  readonly #queues: AdmissionQueue[]
  #newest = { physicalMs: 0, seenAtMs: -Infinity }
  #polled = { slowPeriods: 0, refused: 0 }

  constructor(env: Env, ports: AdmissionPorts = {}) {
    this.#env = env
    this.#ports = ports
    this.#loop = new AdmissionQueue(env)
    this.#queues = [this.#loop]
  }

  // Hot path: measure changes with bench get, bench put.
  admitted(name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
    const row = rowOf(name)
    if (row.priority === 'finishing' || row.priority === 'exempt') return handler
    const loop = this.#loop
    const [keyField] = row.server.includes('pd') ? [] : keyFieldsOf(name, 'data', 'start', 'engineStart')
    const keyOf = (request: Requests[RpcName]): Uint8Array =>
      keyField === undefined ? emptyBytes : keyAt(request, keyField)
    return (request, respond, rpc) => {
      const admitted = request as Admitted
      if (loop.mayRun(readyAtOf(rpc), timeoutOf(admitted)) || this.#passes(admitted, rpc))
        return handler(request, respond, rpc)
      // A write of a closed connection would otherwise replace what its client has written since, on a new one.
      const run = (): void => (rpc.isClosed?.() === true ? respond(cancelled) : handler(request, respond, rpc))
      loop.add(this.#ticket(row, admitted, keyOf(request), rpc, run, respond))
    }
  }

  /**
   * Push-down requests wait for the event loop, and then for the workers.
   * @param isBacklogged  whether tasks are already waiting for a worker
   */
  scans(service: Coprocessor, isBacklogged: () => boolean): Coprocessor {
    const workers = new AdmissionQueue(this.#env, isBacklogged)
    this.#queues.push(workers)
    const isFree = (): boolean => workers.length === 0 && !isBacklogged()
    const start = (request: CoprocessorRequest, done: (result: CoprocessorResult) => void): (() => void) =>
      service.run(request, result => {
        workers.wake()
        done(result)
      })
    return {
      run: (request, done, rpc) => {
        if (rpc === undefined || (this.#loop.mayRun(readyAtOf(rpc), timeoutOf(request)) && isFree()))
          return start(request, done)
        if (this.#isMisrouted(request)) return start(request, done)
        let stop: (() => void) | undefined
        let isOver = false
        const refuse = (refusal: Result<never, ServerError>): void => {
          if (isOver) return
          isOver = true
          done(refusal)
        }
        const run = (): void => {
          if (!isOver) stop = start(request, done)
        }
        const ticket = this.#ticket(rowOf('Query'), request, request.codec.space.start, rpc, run, refuse)
        this.#loop.add({ ...ticket, run: () => (isFree() ? run() : workers.add(ticket)) })
        return () => (stop === undefined ? refuse(cancelled) : stop())
      },
    }
  }

  /** Other nodes' requests pass, and so do the later requests of a gRPC command, whose earlier ones may have written. */
  #passes(request: Admitted, { role, hints }: RpcHandlerContext): boolean {
    return role !== 'client' || hints?.hasStarted === true || this.#isMisrouted(request)
  }

  /** A redirection is as cheap as a refusal, after which the client would only come back to the wrong store. */
  #isMisrouted({ context }: Admitted): boolean {
    const needsLeader = context !== undefined && (context.extras?.readMode ?? 'leader') === 'leader'
    return needsLeader && this.#ports.leads?.(context.regionId) === false
  }

  #ticket(
    kind: Kind,
    request: Admitted,
    key: Uint8Array,
    rpc: RpcHandlerContext,
    run: Ticket['run'],
    refuse: Ticket['refuse'],
  ): Ticket {
    const control = this.#ports.control?.() ?? noResourceControl
    // TiDB has an admin certificate. Any other client could multiply its share by inventing groups, or claim the highest priority.
    const hints = rpc.hints?.read(control.isEnforced && (rpc.identity?.role ?? 'admin') === 'admin')
    const group = hints?.group ?? ''
    const isLow =
      kind.priority === 'background' ||
      request.context?.extras?.priority === 'low' ||
      (hints !== undefined && isBackground(control, group, hints.source))
    const isStarted = continues(request) || (hints !== undefined && this.#isOld(request, rpc) && !hints.isRetry)
    const keyspace = keyspaceShareOf(key)
    const timeoutMs = timeoutOf(request)
    const thresholdMs = kind.writes ? 0 : (hints?.busyThresholdMs ?? 0)
    return {
      priority: isLow ? 'background' : isStarted ? 'continuing' : kind.priority,
      share: isLow ? backgroundShare.share : group === '' ? keyspace : `${keyspace} ${group}`,
      weight: isLow ? backgroundShare.weight : hints === undefined ? usualWeight : weightOf(control, hints.priority),
      client: rpc.remote,
      arrivedAtMs: readyAtOf(rpc),
      timeoutMs,
      patienceMs: Math.min(timeoutMs / 4, rpc.protocol === 'kvproto' ? kvprotoPatienceMs : Infinity),
      waitMsMax: thresholdMs > 0 ? thresholdMs : Infinity,
      run,
      refuse,
      next: undefined,
    }
  }

  /** TiKV's clients do not say whether a transaction has been served before, perhaps by another store. Its age shows it. */
  #isOld({ at, startTs = at?.ts }: Admitted, { arrivedAtMs }: RpcHandlerContext): boolean {
    // TiDB reads single rows at the highest timestamp.
    if (startTs === undefined || startTs >= 1n << 62n) return false
    const physicalMs = physicalOf(startTs)
    if (physicalMs > this.#newest.physicalMs || arrivedAtMs - this.#newest.seenAtMs > newestForMs)
      this.#newest = { physicalMs, seenAtMs: arrivedAtMs }
    return this.#newest.physicalMs - physicalMs > startedMs
  }

  /** The sign of overload since the last call. A client that adapts its window is never refused, so a standing queue counts too. */
  poll(): Condition[] {
    const before = this.#polled
    const refused = this.#sum(({ refused: of, expired }) => of.new + of.continuing + expired)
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
