import type { RequestError, ServerError } from '../../common/errors.js'
import { err, type Result } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { RegionView } from '../../store/api.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import { latestTsOf, type Action } from '../actions/decide.js'
import { checkKeys } from '../limits.js'
import type { LatchOrder, Scheduler } from '../scheduler.js'
import type { Timestamps } from '../timestamps.js'
import { deadlineOf, keysMaxOf } from './request-limits.js'
import { replyErrors, type Done, type RespondErrors } from './responses.js'
import type { DelayedCommits } from '../commit/delayed-commits.js'

/** Adjusts or rejects a request according to the leadership under which its command runs. */
export type Adapt<Request> = (request: Request, view: RegionView) => Result<Request, ServerError>

/** Every client that meets a lock checks and resolves it, so a hot key gets as many such commands as it has waiters. */
export const ofWaiter: LatchOrder = { kind: 'contender', startTs: tsZero }

export interface CommandRunnerPorts {
  readonly timestamps: Timestamps
  readonly delayed: DelayedCommits
  readonly scheduler: Scheduler
}

/** Validates a command's keys and timestamps, starts the delayed commits of its keys, and schedules it. */
export class CommandRunner {
  readonly #timestamps: Timestamps
  readonly #delayed: DelayedCommits
  readonly #scheduler: Scheduler

  constructor(ports: CommandRunnerPorts) {
    this.#timestamps = ports.timestamps
    this.#delayed = ports.delayed
    this.#scheduler = ports.scheduler
  }

  run<Request extends { readonly context: RequestContext }, Value>(
    action: Action<Request, Value>,
    request: Request,
    keys: readonly Uint8Array[],
    rpc: RpcHandlerContext,
    done: Done<Value>,
    mayUseReserve = false,
    adapt?: Adapt<Request>,
    order?: LatchOrder,
  ): void {
    const refusal: RequestError | undefined = checkKeys(keys, keysMaxOf(rpc))
    if (refusal !== undefined) return done(err(refusal))
    const { context } = request
    this.#timestamps.whenKnown(latestTsOf(action, request), done, () => {
      this.#delayed.beforeCommand(context.regionId, keys)
      this.#scheduler.run({
        action,
        request,
        context,
        rpc: 'mutations' in request ? rpc : undefined,
        untilMs: deadlineOf(context, rpc),
        mayUseReserve,
        order,
        done,
        adapt,
      })
    })
  }

  /** Runs a command whose response holds only key errors. */
  plain<Request extends { readonly context: RequestContext }>(
    action: Action<Request, undefined>,
    request: Request,
    keys: readonly Uint8Array[],
    respond: RespondErrors,
    rpc: RpcHandlerContext,
    mayUseReserve = false,
  ): void {
    this.run(action, request, keys, rpc, replyErrors(respond), mayUseReserve)
  }
}
