import { AssertionError } from '../../common/assert.js'
import type { Region } from '../../common/cluster/region.js'
import { reportException } from '../../common/containment.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { destructionsAfter } from '../../meta/files/ingest-history.js'
import type { PdClient } from '../../pd/api.js'
import type { CheckpointSpan, LogTask } from '../../wire/log-backup-messages.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { packSpans, unpackedBytesMax, unpackedBytesOf } from '../packed-spans.js'
import { sleep, type FlushedCheckpoints, type RegionCheckpoint } from './api.js'
import { BackupStatus } from './backup-status.js'
import { IngestBudget } from './ingest-budget.js'
import type { RunPorts, TaskRun } from './task-run.js'

export interface LogBackupPorts
  extends Omit<RunPorts, 'led' | 'counters' | 'onFlushed' | 'onNews' | 'sync' | 'storeIds'> {
  readonly pd: Pick<PdClient, 'syncLogBackup' | 'tso' | 'getStores'>
  readonly incarnation: number
}

export const tickMs = 200
export const syncMs = 1_000
/** After a flush the store syncs on every tick for this long, to learn the checkpoint that the other stores' flushes complete. */
export const eagerMs = 700
const flushNowMsMax = 30_000
const problemLengthMax = 1_000
/** Leaves space for the request's other fields. */
const reportBytesMax = limits.frameBytesMax - (64 << 10)

/** Whether the store's next request should have the spans of a flush, by PD's last response. */
export const isWanted = (flush: number, last: Responses['SyncLogBackup'] | undefined): boolean =>
  last?.flush !== flush && last?.defersSpans !== true

type FlushReport = Pick<Requests['SyncLogBackup'], 'flush' | 'spans' | 'head' | 'packedFlush' | 'packedSpans'>

export const noFlush: FlushReport = { flush: 0, spans: [], head: '' }

/** A flush with its spans packed, as PD takes it. */
export const reportOf = ({ flush, spans, head }: FlushReport): FlushReport => ({
  ...noFlush,
  head,
  packedFlush: flush,
  packedSpans: packSpans(spans),
})

/**
 * A store's part of log backup. backup-status.ts lists its states.
 *
 * PD holds the task and the checkpoint, and never calls a store. So while the cluster has a task, the store polls: one request reports its
 * last flush and returns the task. Only one request is in flight, and its response is handled before the next is sent, so responses cannot
 * overtake each other. The store keeps nothing on disk. After a restart it continues from PD's checkpoint.
 */
export class LogBackup implements FlushedCheckpoints {
  readonly #ports: LogBackupPorts
  readonly #led = new Map<RegionId, Region>()
  readonly #listeners = new Set<() => void>()
  readonly #counters = { changes: 0, bytes: 0, files: 0, errors: 0 }
  /** While it is `running`, it has the task with its definition. */
  readonly #status = new BackupStatus<{ readonly task: LogTask; readonly run: TaskRun }>()
  /** The last flush. Its number keeps growing over all tasks, because PD ignores a report that is not newer. */
  #flush = { number: 0, revision: 0n, spans: [] as readonly CheckpointSpan[], head: '', atMs: Number.NEGATIVE_INFINITY }
  #syncing: Promise<boolean> | undefined
  #nextSync: Promise<boolean> | undefined
  #syncedAtMs = Number.NEGATIVE_INFINITY
  #wantedTs = tsZero
  /** Set while the spans are too large to report. */
  #sizeProblem = ''
  #ranges: LogTask['ranges'] = []
  /** Whether the tick's timer is set. It stops with the first tick after the task has ended. */
  #isTicking = false
  /** PD's latest response. */
  state: Responses['SyncLogBackup'] | undefined
  /** The range destructions that are under way without being recorded. A task starts only after them. */
  unrecordedDestructions = 0
  readonly ingests: IngestBudget

  constructor(ports: LogBackupPorts) {
    this.#ports = ports
    const feeds = () => (this.#writing?.problem === '' ? this.#writing.feeds : undefined)
    this.ingests = new IngestBudget({ clock: ports.env.clock, store: ports.store, feeds })
    ports.store.observe({
      onLeading: region => {
        this.#led.set(region.regionId, region)
      },
      onFollowing: regionId => {
        this.#led.delete(regionId)
      },
      onSplit: regions => {
        const parent = regions.at(-1)!
        if (this.#led.has(parent.regionId)) this.#led.set(parent.regionId, parent)
      },
      mergeObstacle: regionId => this.#mergeObstacle(regionId),
    })
  }

  /** The target's history could not keep the destructions of many regions exact. */
  #mergeObstacle(regionId: RegionId): string | undefined {
    const task = this.state?.task
    if (this.state !== undefined && task?.name !== continuousTaskName) return undefined
    const history = this.#ports.store.ingestHistory(regionId)
    if (destructionsAfter(history, task?.checkpointTs ?? tsZero).length === 0) return undefined
    if (this.state === undefined) void this.sync()
    return 'the continuous backup may not have logged a range destruction yet'
  }

  get #running(): { readonly task: LogTask; readonly run: TaskRun } | undefined {
    return this.#status.run
  }

  /** The run, unless it only checks the location. Such a run finds out whether the original of a clone has gone on, and writes nothing. */
  get #writing(): TaskRun | undefined {
    return this.#running?.task.isUnconfirmed === true ? undefined : this.#running?.run
  }

  /** The task's ranges, in the keys of TiDB. */
  get ranges(): LogTask['ranges'] {
    return this.#ranges
  }

  /** The number of changes that this process has logged. */
  get changes(): number {
    return this.#counters.changes
  }

  /** PD's response to a heartbeat says that there is a task. */
  onTaskExists(): void {
    if (!this.#isTicking) void this.sync()
  }

  /** Makes all stores flush as soon as they have reached the timestamp. */
  want(ts: Ts): void {
    this.#wantedTs = laterTs(this.#wantedTs, ts)
  }

  /** Updates `state` with a request that is sent after this call. @returns false if PD did not respond */
  sync(): Promise<boolean> {
    if (this.#syncing === undefined) {
      return (this.#syncing = this.#syncOnce().finally(() => {
        this.#syncing = undefined
      }))
    }
    return (this.#nextSync ??= this.#syncing.then(() => {
      this.#nextSync = undefined
      return this.sync()
    }))
  }

  async #syncOnce(): Promise<boolean> {
    const { env, pd, incarnation } = this.#ports
    const { task, run } = this.#running ?? {}
    this.#syncedAtMs = env.clock.monotonicMs()
    try {
      const response = await pd.syncLogBackup({
        incarnation,
        revision: task?.revision ?? 0n,
        startTs: run?.startTs ?? tsZero,
        ...this.#nextReport(),
        storedTs: run?.storedTs ?? tsZero,
        storedRegistryTs: run?.storedRegistryTs,
        wantedTs: this.#wantedTs,
        problem: run?.problem.slice(0, problemLengthMax) || this.#sizeProblem,
        failure: run?.failure ?? emptyBytes,
        flushIntervalMs: run?.flushIntervalMs,
        isOnlyChecking: task?.isUnconfirmed,
        ...(run?.endReason !== undefined && { endReason: run.endReason }),
      })
      await this.#follow(response)
      return true
    } catch (error) {
      if (error instanceof AssertionError) reportException(env, error)
      else env.log('debug', 'log-backup.sync-failed', { reason: (error as Error).message })
      return false
    }
  }

  /** Leaves out spans that are too large, so that the request still reaches PD and says why the checkpoint has stopped. */
  #nextReport(): FlushReport {
    const { number, spans, head } = this.#flush
    if (spans.length === 0) this.#sizeProblem = ''
    if (spans.length === 0 || !isWanted(number, this.state)) return noFlush
    const bytes = unpackedBytesOf(spans)
    const report = bytes > unpackedBytesMax ? undefined : reportOf({ flush: number, spans, head })
    if (report !== undefined && report.packedSpans!.length <= reportBytesMax) {
      this.#sizeProblem = ''
      return report
    }
    const reason =
      `the checkpoint cannot advance, because the boundary keys of the regions that this store leads take ${bytes} bytes. ` +
      `A report holds ${unpackedBytesMax} bytes, and ${reportBytesMax} after prefix compression. Add stores or merge regions`
    if (this.#sizeProblem === '') this.#ports.env.log('warn', 'log-backup.report-too-large', { reason })
    this.#sizeProblem = reason
    return noFlush
  }

  async #follow(response: Responses['SyncLogBackup']): Promise<void> {
    const { changes } = this.#ports
    const { task } = response
    if (this.#isClosed()) return
    this.state = response
    changes.configure({ recordsDestructions: task?.name === continuousTaskName })
    const isIdle = task?.isPaused === true && task.isUnconfirmed !== true
    const before = this.#running?.task
    if (isIdle || task?.revision !== before?.revision || task?.isUnconfirmed !== before?.isUnconfirmed) this.#endRun()
    if (task === undefined) return this.#status.forgetTask()
    if (this.#running === undefined) this.#status.awaitTask()
    if (task.info.length > 0) this.#ranges = task.ranges
    if (!this.#isTicking) this.#tick()
    if (this.#running !== undefined) return this.#writing?.onSynced(task, response)
    if (isIdle || task.info.length === 0 || this.unrecordedDestructions > 0) return
    this.#status.beginLoading()
    try {
      const loaded = await this.#ports.host.load()
      if (!this.#isClosed()) this.#startRun(loaded.TaskRun, task, response)
    } finally {
      if (this.#status.name === 'loading') this.#status.failLoading()
    }
  }

  #startRun(Run: typeof TaskRun, task: LogTask, response: Responses['SyncLogBackup']): void {
    const { env } = this.#ports
    const onNews = (): void => {
      this.#syncedAtMs = Number.NEGATIVE_INFINITY
    }
    const onFlushed: RunPorts['onFlushed'] = (spans, head) => {
      this.#flush = {
        number: this.#flush.number + 1,
        revision: task.revision,
        spans,
        head,
        atMs: env.clock.monotonicMs(),
      }
      void this.sync()
      for (const listener of this.#listeners) listener()
    }
    const ports = {
      ...this.#ports,
      led: this.#led,
      counters: this.#counters,
      onFlushed,
      onNews,
      sync: () => this.sync(),
      storeIds: async () => (await this.#ports.pd.getStores()).map(({ storeId }) => storeId),
    }
    env.log('info', 'log-backup.started', { task: task.name, checkpoint: task.checkpointTs })
    // After a pause, PD may still get the report of the last flush, so the chain continues from that.
    const head = this.#flush.revision === task.revision ? this.#flush.head : response.head
    const run = new Run(ports, task, head)
    this.#status.start({ task, run })
    run.want(response.wantedTs)
    onNews()
  }

  #isClosed(): boolean {
    return this.#status.name === 'closed'
  }

  #endRun(): void {
    if (this.#running === undefined) return
    this.#ports.env.log('info', 'log-backup.ended', { task: this.#running.task.name })
    this.#running.run.close()
    this.#status.endRun()
    this.#flush = { ...this.#flush, spans: [] }
    this.#sizeProblem = ''
  }

  #tick(): void {
    const { env } = this.#ports
    this.ingests.onTick()
    this.#isTicking = this.#status.hasTask
    if (!this.#isTicking) return
    env.setTimer(tickMs, () => {
      this.#tick()
    })
    this.#writing?.onTick()
    const nowMs = env.clock.monotonicMs()
    const isEager = this.state?.writesCheckpoint === true && nowMs - this.#flush.atMs < eagerMs
    if (this.#syncing === undefined && (isEager || nowMs - this.#syncedAtMs >= syncMs)) void this.sync()
  }

  get spans(): readonly CheckpointSpan[] {
    return this.#flush.spans
  }

  checkpointOf(regionId: RegionId, version: number): RegionCheckpoint {
    const feed = this.#running?.run.feeds?.get(regionId)
    if (feed === undefined) return { error: 'notLeader' }
    return feed.region.epoch.version === version ? { ts: feed.position.flushedTs } : { error: 'epochNotMatch' }
  }

  onFlush(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => {
      this.#listeners.delete(listener)
    }
  }

  async flushNow(): ReturnType<FlushedCheckpoints['flushNow']> {
    const { env, pd } = this.#ports
    if (this.#running === undefined) await this.sync()
    const name = this.state?.task?.name
    if (name === undefined) return undefined
    const ts = await pd.tso(1)
    for (const untilMs = env.clock.monotonicMs() + flushNowMsMax; env.clock.monotonicMs() < untilMs;) {
      const run = this.#writing
      if (run?.feeds === undefined) return { name, failure: 'the task is not running' }
      run.feeds.update()
      if ([...run.feeds.all].every(({ position }) => position.flushedTs >= ts)) return { name, failure: '' }
      run.want(ts)
      await sleep(env, tickMs)
    }
    return { name, failure: this.#running?.run.problem || `a region did not catch up within ${flushNowMsMax} ms` }
  }

  metrics(): Record<string, number> {
    const { bytes, files, errors } = this.#counters
    return {
      log_backup_written_bytes_total: bytes,
      log_backup_written_files_total: files,
      log_backup_write_errors_total: errors,
      log_backup_buffered_bytes: this.#running?.run.bufferedBytes ?? 0,
    }
  }

  close(): void {
    this.#endRun()
    this.#status.close()
  }
}
