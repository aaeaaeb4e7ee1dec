import { ignore } from '../../common/assert.js'
import type { KnownProblem, ProblemKind } from '../../meta/problems.js'
import { boundsOfGaps } from '../../meta/tso-gaps.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf, type StoreId, type Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import { unbackedRawText } from '../../meta/keyspace-restores.js'
import type { Registry } from '../../meta/registry.js'
import { EtcdError } from '../../pd/api.js'
import { historyBreaksOf, recordBreaks, type HistoryBreaks } from '../../pd/core/history-breaks.js'
import type { Leadership } from '../../pd/leadership.js'
import type { MemberNode } from '../../pd/member-node.js'
import { handlersOf, type RpcHandler, type RpcHandlerContext } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { Advancer } from './advancer.js'
import { holdGc, releaseGc } from './barriers.js'
import { homeAmong, type Homes } from './homes.js'
import { isTsText, TaskRecord } from './task-record.js'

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

const recovered = 'an unsafe recovery may have lost writes, so the log ends at the last consistent point before it'
const lost =
  "the log backup task was lost with PD's data, so new changes are not backed up. Start a new one with " +
  '`karst backup create --continuous` or `br log start`, or do without by running `karst backup stop`'

function problemsOf(advancer: Advancer): KnownProblem[] {
  const { task, problems } = advancer
  const report = (kind: ProblemKind, state: string): KnownProblem[] => [
    { kind, subject: 0, text: `the log backup task ${task.name.slice(0, 100)} ${state}. See: karst backup status` },
  ]
  const { endReason } = task.progress
  if (endReason !== undefined)
    return report('log-backup-failed', `has ended, so new changes are not backed up (${endReason})`)
  if (advancer.isUnconfirmed) return report('log-backup-paused', `is paused (${problems[0]!})`)
  if (!task.isPaused)
    return problems.length === 0 ? [] : report('log-backup-stalled', `cannot advance (${problems[0]!})`)
  return task.failures.length > 0
    ? report('log-backup-failed', 'has failed, so new changes are not backed up')
    : report('log-backup-paused', 'is paused, so new changes are not backed up')
}

/** A log restores nothing without a base. From an old one a restore takes long, and loses the raw keys that were written since. */
function baseProblemsOf(
  { task, hasRegistryHole }: Advancer,
  { config, timestamps }: Leadership,
  registry: Registry,
): KnownProblem[] {
  if (!task.isContinuous || task.hasEnded) return []
  const { baseTs } = task.progress
  const advice = 'Unless a backup is running, take one with `karst backup create LOCATION --continuous`'
  if (baseTs === tsZero) {
    const text = `the continuous backup has no complete base, so its log cannot be restored. ${advice}`
    return [{ kind: 'backup-without-base', subject: 0, text }]
  }
  if (hasRegistryHole) {
    const text = `the continuous backup's log lacks changes of keyspaces or grants, so it needs a new base. ${advice}`
    return [{ kind: 'backup-without-base', subject: 0, text }]
  }
  const unbacked = unbackedRawText(registry, baseTs)
  if (unbacked !== undefined) return [{ kind: 'backup-base-old', subject: 0, text: `${unbacked}. ${advice}` }]
  const ageMs = timestamps.clockMs - physicalOf(baseTs)
  if (config.baseAgeMsMax === 0 || ageMs <= config.baseAgeMsMax) return []
  const hours = (ms: number): string => `${Number((ms / 3_600_000).toFixed(1))} h`
  const text = `the continuous backup's newest base is ${hours(ageMs)} old, and log-backup.max-base-age is ${hours(config.baseAgeMsMax)}`
  return [{ kind: 'backup-base-old', subject: 0, text: `${text}. ${advice}` }]
}

/**
 * Whether a store's report shows that this cluster was started from a copy: another cluster has continued the log, and this one has not
 * since it was last down. An original that meets its clone's writes while it runs has lost nothing.
 */
function provesCopy(report: Requests['SyncLogBackup'], task: TaskRecord, { tsoGaps }: Leadership): boolean {
  const { revision, startTs, endReason = '' } = report
  if (endReason === '' || revision !== task.revision) return false
  const reachedMs = physicalOf(laterTs(task.progress.checkpointTs, startTs))
  return tsoGaps.gaps.some(({ toMs }) => toMs > reachedMs)
}

/** PD's part of log backup: it hands the task to the stores, and serves the commands. It has no timer: the stores' requests drive it. */
export class LogCoordinator {
  readonly #node: MemberNode
  #current: { readonly leadership: Leadership; readonly advancer: Advancer } | undefined

  constructor(node: MemberNode) {
    this.#node = node
  }

  get #breaks(): HistoryBreaks {
    return historyBreaksOf(this.#node.state.scheduling.tuning)
  }

  /** @throws EtcdError if the outcome is unknown */
  async #record(breaks: Partial<HistoryBreaks>): Promise<void> {
    const result = await new Promise(resolve => {
      this.#node.propose(recordBreaks(breaks), resolve)
    })
    if (result === undefined) throw new EtcdError({ status: 'UNAVAILABLE', message: "PD's leader has changed" })
  }

  /**
   * Begins a new history after a start from a copy of the folders. A consumer whose position was kept in the cluster has gone back with it,
   * and has been advancing since, so the start's own time would not stop it. The bound lies ahead instead, by as long as a connected store
   * can take to learn of it. So no consumer passes it first.
   */
  #recordRewind({ timestamps, config }: Leadership): Promise<void> {
    const nowMs = Math.floor(timestamps.clockMs)
    const rewoundMs = Math.max(this.#breaks.rewoundMs ?? 0, nowMs + config.storeDisconnectMs)
    return this.#record({ recoveredMs: nowMs, rewoundMs })
  }

  #problems(leadership: Leadership): KnownProblem[] {
    const advancer = this.#advancerOf(leadership)
    if (advancer !== undefined)
      return [...problemsOf(advancer), ...baseProblemsOf(advancer, leadership, this.#node.state.registry)]
    return this.#breaks.logTaskLostMs === 0 ? [] : [{ kind: 'log-backup-lost', subject: 0, text: lost }]
  }

  /** Brings the GC barriers and the records into line with the task. */
  async #tidy(leadership: Leadership): Promise<void> {
    const advancer = this.#advancerOf(leadership)
    const endReason = advancer?.task.progress.endReason
    if (advancer !== undefined && this.#breaks.logTaskLostMs > 0) await this.#record({ logTaskLostMs: 0 })
    // After `br log resume`, this shows BR the failure again.
    if (endReason !== undefined) await advancer?.end(endReason)
    if (this.#advancerOf(leadership)?.task.hasEnded !== false) await releaseGc(leadership.gc)
  }

  /** @param storeHeartbeat  PD's handler, whose response gets the task's state and the last rewind and recovery */
  handlers(storeHeartbeat: RpcHandler<'StoreHeartbeat'>) {
    return handlersOf({
      StoreHeartbeat: (request, respond, context) => {
        const reply: typeof respond = result => {
          const { leadership } = this.#node
          if (!result.ok || leadership === undefined) return respond(result.ok ? err(this.#node.notLeader()) : result)
          const task = this.#advancerOf(leadership)?.task
          const hasEnded = task?.hasEnded ?? this.#breaks.logTaskLostMs > 0
          const { rewoundMs, recoveredMs } = this.#breaks
          const response = {
            ...result.value,
            ...(rewoundMs !== undefined && { rewoundMs }),
            ...(recoveredMs > 0 && { recoveredMs }),
          }
          if (hasEnded) respond(ok({ ...response, hasEndedLogTask: true }))
          else respond(ok(task === undefined ? response : { ...response, hasLogTask: true }))
          this.#tidy(leadership).catch((error: unknown) => {
            ignore(error, 'the next heartbeat repeats it')
          })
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

  #homes(): Homes {
    const { group, directory } = this.#node
    return Object.fromEntries(
      group.voterIds.flatMap(id => {
        const home = group.isAlive(id) ? homeAmong(directory.machineNames.get(id)) : undefined
        return home === undefined ? [] : [[id, home]]
      }),
    )
  }

  /** @returns undefined if there is no task */
  #advancerOf(leadership: Leadership): Advancer | undefined {
    const { env, etcd } = this.#node
    leadership.health.logBackupProblems = () => this.#problems(leadership)
    const task = TaskRecord.current(etcd)
    if (task === undefined) this.#current = undefined
    else if (this.#current?.leadership !== leadership || this.#current.advancer.task.revision !== task.revision) {
      const storeIds = (): number[] =>
        [...this.#node.state.stores.values()].filter(one => one.state !== 'tombstone').map(one => one.storeId)
      const isLeading = (): boolean => this.#node.leadership === leadership
      const registry = (): Registry => this.#node.state.registry
      this.#current = {
        leadership,
        advancer: new Advancer(
          {
            env,
            gc: leadership.gc,
            slices: leadership.slices,
            storeIds,
            isLeading,
            registry,
            homes: () => this.#homes(),
            memberIds: () => this.#node.group.voterIds,
          },
          task,
        ),
      }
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
    if (advancer?.task.hasEnded === false) {
      // This comes first, because the store repeats its report only until the task has ended.
      if (provesCopy(request, advancer.task, leadership)) await this.#recordRewind(leadership)
      return ok(await advancer.sync(storeId, request))
    }
    await releaseGc(leadership.gc)
    return ok(noTask)
  }

  async #control(
    leadership: Leadership,
    request: Requests['ControlLogBackup'],
  ): Promise<Result<Responses['ControlLogBackup'], ServerError>> {
    const { action, revision, info, startTs, wantedTs, baseTs } = request
    const task = this.#advancerOf(leadership)?.task
    // A change that does not apply has no effect. The caller sees that in the task of the response, so it may repeat a request.
    if (action === 'start') {
      if (await TaskRecord.create(this.#node.etcd, info, request.isWriteOnce === true))
        await holdGc(leadership.gc, continuousTaskName, startTs, tsZero)
    } else if (action === 'resume') {
      if (task?.revision === revision && task.isContinuous && !task.hasEnded) await task.resume(info)
    } else if (action === 'confirm') {
      if (task?.revision === revision) await this.#advancerOf(leadership)?.confirm()
    } else if (action === 'stop') {
      if (task?.revision === revision && (await task.remove())) await releaseGc(leadership.gc)
    } else if (action === 'recover') {
      await this.#advancerOf(leadership)?.end(recovered, 'recovery')
      await this.#record({ recoveredMs: Math.floor(leadership.timestamps.clockMs) })
    } else if (action === 'rewind') await this.#recordRewind(leadership)
    else if (action !== 'status') return invalid(`there is no action "${action.slice(0, 40)}"`)
    if ((action === 'start' || action === 'stop') && this.#breaks.logTaskLostMs > 0)
      await this.#record({ logTaskLostMs: 0 })
    if (isTsText(baseTs) && task?.revision === revision)
      await this.#advancerOf(leadership)?.addBase(BigInt(baseTs) as Ts, { isPending: request.isBasePending === true })
    const advancer = this.#advancerOf(leadership)
    advancer?.want(wantedTs)
    return ok({
      task: advancer?.describe(true),
      problems: advancer?.problems ?? this.#problems(leadership).map(({ text }) => text),
      baseProblem: advancer && baseProblemsOf(advancer, leadership, this.#node.state.registry)[0]?.text,
      failures: advancer?.task.failures ?? [],
      recoveredMs: this.#breaks.recoveredMs,
      rewoundMs: this.#breaks.rewoundMs,
      tsoGapsMs: boundsOfGaps(leadership.tsoGaps.gaps),
      homes: Object.entries(this.#homes()).map(([id, home]) => `${id}=${home}`),
    })
  }

  /** See `Advancer.storedRegistryTs`. */
  get storedRegistryTs(): Ts | undefined {
    const { leadership } = this.#node
    return leadership && this.#advancerOf(leadership)?.storedRegistryTs
  }

  /** Undefined unless this member leads and the cluster has a task. `lagMs` is the age of the checkpoint in the storage. */
  get status(): { readonly lagMs: number; readonly isPaused: boolean; readonly hasCheckpoint: boolean } | undefined {
    const { leadership } = this.#node
    const advancer = leadership && this.#advancerOf(leadership)
    if (advancer === undefined) return undefined
    const { lagMs, isPaused, task } = advancer
    return { lagMs, isPaused, hasCheckpoint: task.progress.checkpointTs !== tsZero }
  }

  /** Only the leader has them. Both are 0 without a task, unless one was lost with PD's data: that counts as paused since the rebuild. */
  metrics(): Record<string, number> {
    const { leadership } = this.#node
    if (leadership === undefined) return {}
    const advancer = this.#advancerOf(leadership)
    const { logTaskLostMs } = this.#breaks
    const lostForMs = logTaskLostMs === 0 ? 0 : Math.max(0, leadership.timestamps.clockMs - logTaskLostMs)
    return {
      pd_log_backup_lag_seconds: (advancer?.lagMs ?? lostForMs) / 1_000,
      pd_log_backup_paused: Number(advancer?.isPaused ?? logTaskLostMs > 0),
    }
  }
}
