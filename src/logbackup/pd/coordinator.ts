import type { ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { EtcdError } from '../../pd/api.js'
import type { Leadership } from '../../pd/leadership.js'
import type { MemberNode } from '../../pd/member-node.js'
import { handlersOf } from '../../transport/api.js'
import type { RpcHandler, RpcHandlerContext } from '../../transport/api.js'
import { hasFeature } from '../../wire/features.js'
import type { HealthProblem, Requests, Responses } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { Advancer } from './advancer.js'
import { holdGc, releaseGc } from './barriers.js'
import { TaskRecord } from './task-record.js'

const noTask: Responses['SyncLogBackup'] = {
  task: undefined,
  flush: 0,
  head: '',
  wantedTs: tsZero,
  writesCheckpoint: false,
  isBackingUp: false,
}

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })

function errorOf(error: unknown): ServerError {
  const reason = (error as Error).message
  const isBrief = error instanceof EtcdError && error.status === 'UNAVAILABLE'
  return isBrief ? { kind: 'ServerIsBusy', reason, backoffMs: 100 } : { kind: 'OtherFailure', reason }
}

function problemsOf(advancer: Advancer | undefined): HealthProblem[] {
  if (advancer === undefined) return []
  const { task, problems } = advancer
  const report = (kind: string, state: string): HealthProblem[] => [
    { kind, subject: 0, text: `the log backup task ${task.name.slice(0, 100)} ${state}. See: karst backup status` },
  ]
  if (!task.isPaused)
    return problems.length === 0 ? [] : report('log-backup-stalled', `cannot advance (${problems[0]!})`)
  return task.failures.length > 0
    ? report('log-backup-failed', 'has failed, so new changes are not backed up')
    : report('log-backup-paused', 'is paused, so new changes are not backed up')
}

/** PD's part of log backup: it hands the task to the stores, and serves the commands. It has no timer: the stores' requests drive it. */
export class LogCoordinator {
  readonly #node: MemberNode
  #current: { readonly leadership: Leadership; readonly advancer: Advancer } | undefined

  constructor(node: MemberNode) {
    this.#node = node
  }

  /** @param storeHeartbeat  PD's handler, whose response gets the task's revision */
  handlers(storeHeartbeat: RpcHandler<'StoreHeartbeat'>) {
    return handlersOf({
      StoreHeartbeat: (request, respond, context) => {
        const reply: typeof respond = result => {
          const { leadership } = this.#node
          const task = result.ok && leadership !== undefined ? this.#advancerOf(leadership)?.task : undefined
          respond(result.ok && task !== undefined ? ok({ ...result.value, hasLogTask: true }) : result)
          if (result.ok && leadership !== undefined && task === undefined) void releaseGc(leadership.gc)
        }
        storeHeartbeat(request, reply, context)
      },
      SyncLogBackup: (request, respond, context) => {
        this.#serve(context, respond, leadership => this.#sync(leadership, context.nodeId as StoreId, request))
      },
      ControlLogBackup: (request, respond, context) => {
        this.#serve(context, respond, leadership => this.#control(leadership, request))
      },
    })
  }

  #serve<Response>(
    context: RpcHandlerContext,
    respond: (result: Result<Response, ServerError>) => void,
    run: (leadership: Leadership) => Promise<Result<Response, ServerError>>,
  ): void {
    this.#node.confirmLeadership(confirmed => {
      if (!confirmed.ok) return respond(confirmed)
      if (!confirmed.value.guard.isOpen) return respond(err(this.#node.notLeader()))
      run(confirmed.value).then(
        result => {
          // A store must not continue from a head that only an earlier leadership knew to be the last.
          respond(this.#node.leadership === confirmed.value ? result : err(this.#node.notLeader()))
        },
        (error: unknown) => {
          respond(err(errorOf(error)))
        },
      )
    }, context)
  }

  get #isEnabled(): boolean {
    return hasFeature(this.#node.state.features, 'logBackup')
  }

  /** @returns undefined if there is no task, or while a node of the cluster could not run it */
  #advancerOf(leadership: Leadership): Advancer | undefined {
    const { env, etcd } = this.#node
    const task = this.#isEnabled ? TaskRecord.current(etcd) : undefined
    if (task === undefined) this.#current = undefined
    else if (this.#current?.leadership !== leadership || this.#current.advancer.task.revision !== task.revision) {
      const storeIds = (): number[] =>
        [...this.#node.state.stores.values()].filter(one => one.state !== 'tombstone').map(one => one.storeId)
      const isLeading = (): boolean => this.#node.leadership === leadership
      this.#current = { leadership, advancer: new Advancer({ env, gc: leadership.gc, storeIds, isLeading }, task) }
      leadership.health.logBackupProblems = () => problemsOf(this.#advancerOf(leadership))
    }
    return this.#current?.advancer
  }

  async #sync(
    leadership: Leadership,
    storeId: StoreId,
    request: Requests['SyncLogBackup'],
  ): Promise<Result<Responses['SyncLogBackup'], ServerError>> {
    if (this.#node.state.incarnations.get(storeId) !== request.incarnation)
      return invalid(`store ${storeId} is now run by another process`)
    const advancer = this.#advancerOf(leadership)
    if (advancer !== undefined) return ok(await advancer.sync(storeId, request))
    await releaseGc(leadership.gc)
    return ok(noTask)
  }

  async #control(
    leadership: Leadership,
    request: Requests['ControlLogBackup'],
  ): Promise<Result<Responses['ControlLogBackup'], ServerError>> {
    const { action, revision, info, startTs, wantedTs } = request
    const task = this.#advancerOf(leadership)?.task
    // A change that does not apply has no effect. The caller sees that in the task of the response, so it may repeat a request.
    if (action === 'start') {
      if (!this.#isEnabled) return err({ kind: 'Unimplemented', what: 'log backup, until every node is upgraded' })
      if (await TaskRecord.create(this.#node.etcd, info))
        await holdGc(leadership.gc, continuousTaskName, startTs, tsZero)
    } else if (action === 'resume') {
      if (task?.revision === revision && task.isContinuous) await task.resume(info)
    } else if (action === 'stop') {
      if (task?.revision === revision && (await task.remove())) await releaseGc(leadership.gc)
    } else if (action !== 'status') return invalid(`there is no action "${action.slice(0, 40)}"`)
    const advancer = this.#advancerOf(leadership)
    advancer?.want(wantedTs)
    return ok({
      task: advancer?.describe(true),
      problems: advancer?.problems ?? [],
      failures: advancer?.task.failures ?? [],
    })
  }

  /** Undefined unless this member leads and the cluster has a task. `lagMs` is the age of the checkpoint in the storage. */
  get status(): { readonly lagMs: number; readonly isPaused: boolean; readonly hasCheckpoint: boolean } | undefined {
    const { leadership } = this.#node
    const advancer = leadership && this.#advancerOf(leadership)
    if (advancer === undefined) return undefined
    const { isPaused, progress } = advancer.task
    return { lagMs: advancer.lagMs, isPaused, hasCheckpoint: progress.checkpointTs !== tsZero }
  }

  /** Only the leader has them. Both are 0 without a task. */
  metrics(): Record<string, number> {
    const { leadership } = this.#node
    if (leadership === undefined) return {}
    const advancer = this.#advancerOf(leadership)
    return {
      pd_log_backup_lag_seconds: (advancer?.lagMs ?? 0) / 1_000,
      pd_log_backup_paused: Number(advancer?.task.isPaused === true),
    }
  }
}
