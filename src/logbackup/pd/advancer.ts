import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { knob, knobValue } from '../../common/knobs.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { droppedStepTs, lastStepTs, stepsAfter } from '../../meta/registry-journal.js'
import type { Registry } from '../../meta/registry.js'
import { EtcdError } from '../../pd/api.js'
import type { Slices } from '../../pd/slices.js'
import type { LogTask } from '../../wire/log-backup-messages.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { mayBeBase } from '../format/continuous.js'
import { holdGc, isBackingUp, type Gc } from './barriers.js'
import { haveAllMoved, updatedHomes, type Homes } from './homes.js'
import { nextPublication, noPublication, withoutLists } from './publication.js'
import { ReportBuffer } from './report-buffer.js'
import { SpanSweep } from './span-sweep.js'
import type { EndCause, TaskRecord } from './task-record.js'

export interface AdvancerPorts {
  readonly env: Env
  readonly gc: Gc
  readonly slices: Pick<Slices, 'run'>
  /** The stores that are not tombstones. */
  readonly storeIds: () => readonly number[]
  /** Whether the advancer's leadership lasts. */
  readonly isLeading: () => boolean
  readonly registry: () => Registry
  /** Those of the members that are running. */
  readonly homes: () => Homes
  readonly memberIds: () => readonly number[]
}

/** A store's latest report. Its spans are durable once its head is. */
interface Report {
  incarnation: number
  atMs: number
  flush: number
  readonly spans: ReportBuffer
  spansAtMs?: number
  head: string
  storedTs: Ts
  problem: string
  flushIntervalMs?: number | undefined
}

/** A checkpoint, and the heads of the reports that it was computed from. */
interface Reached {
  readonly ts: Ts
  readonly heads: Readonly<Record<string, string>>
}

const spansPerSlice = knob('logbackup.spans-per-slice', { usual: 16_384, least: 1 })
/** The number of stores that copy the checkpoint to the storage. */
const checkpointWriters = 2
/** A store that has been silent for this long is not chosen for that. */
const silentMs = 3_000
/** With many regions, the checkpoint is computed less often than stores report, at this rate. It doubles while a caller waits. */
const spansPerSecond = knob('logbackup.spans-per-second', { usual: 50_000, least: 1_000 })
/** A store is asked for spans this long before that. It needs a request to learn of it, and another to send them. */
const collectMs = 3_000
/** The first checkpoint waits this long for a store that has not taken up the task. By then its earlier requests have timed out. */
const startWaitMs = 10_000
/** A log is stalled if it is this far behind, on top of one and a half flush intervals. That leaves time for an election or a restart. */
const stallMs = 30_000
/** The flush intervals of the default settings, for as long as no store has reported its own. */
const usualFlushMs = { continuous: 2_000, br: 144_000 }
const endReasonLengthMax = 1_000
/** The number of backups that a checkpoint lists. */
export const basesMax = 256

const unconfirmed =
  "PD's folders were copied or moved, so this cluster may be a clone, and uploads nothing. If the original is gone for good, run " +
  '`karst backup confirm`. In a clone, run `karst backup stop`, and give it a location of its own'

const changed = (): EtcdError =>
  new EtcdError({ status: 'UNAVAILABLE', message: "the log backup task or PD's leader has changed" })

/**
 * Computes the global checkpoint of one revision of a task, during one leadership of PD. It does not trust the checkpoint of TiDB's
 * advancer, whose inputs do not name their task. Stores repeat their reports for a new advancer.
 */
export class Advancer {
  readonly #ports: AdvancerPorts
  readonly #reports = new Map<number, Report>()
  readonly #sinceMs: number
  #startTs = tsZero
  #wantedTs = tsZero
  #storedRegistryTs = tsZero
  #saving: Promise<void> | undefined
  #fence: Promise<void> | undefined
  #hasNews = false
  /** The members' new homes are accepted, although the progress may not have them yet. */
  #isConfirmed = false
  /** A checkpoint that is being computed in slices, or waits for the next report to save it. */
  #sweep: { reached: Reached | undefined } | undefined
  #dueAtMs = Number.NEGATIVE_INFINITY
  /** The time from one computation to the next. */
  #periodMs = 0
  /** When a checkpoint that had stalled last moved. */
  #resumedAtMs = Number.NEGATIVE_INFINITY
  /** The timestamp for which the GC barrier was last set. */
  #heldTs = tsZero
  /** The checkpoint when this advancer began. It stands for the one in the storage until a store reports that. */
  readonly #inheritedTs: Ts

  constructor(
    ports: AdvancerPorts,
    readonly task: TaskRecord,
  ) {
    this.#ports = ports
    this.#sinceMs = ports.env.clock.monotonicMs()
    this.#inheritedTs = task.progress.checkpointTs
  }

  async sync(storeId: number, request: Requests['SyncLogBackup']): Promise<Responses['SyncLogBackup']> {
    await (this.#fence ??= this.#fenceOut().catch((error: unknown) => {
      this.#fence = undefined
      throw error
    }))
    const isCurrent = request.revision === this.task.revision
    // The stores of a clone have all been restarted, and none of them has been allowed to run the task.
    if (isCurrent && request.isOnlyChecking !== true) this.#isConfirmed = true
    if (isCurrent) await this.#take(storeId, request)
    const report = this.#reports.get(storeId)
    const task = this.describe(!isCurrent)
    const writesCheckpoint = this.#writers().includes(storeId)
    return {
      task: writesCheckpoint ? this.#forWriter(task) : task,
      flush: report?.incarnation === request.incarnation ? report.flush : 0,
      head: report?.head || (this.task.progress.heads[storeId] ?? ''),
      wantedTs: this.#wantedTs,
      writesCheckpoint,
      isBackingUp: isBackingUp(this.#ports.gc),
      defersSpans: this.#defersSpans(storeId) || undefined,
      // Without this, a store of 0.8.0 would not pack them.
      takesPackedSpans: true,
    }
  }

  /** Whether the cluster may be a clone (homes.ts). */
  get isUnconfirmed(): boolean {
    return !this.#isConfirmed && !this.task.hasEnded && haveAllMoved(this.task.progress.homes, this.#ports.homes())
  }

  get isPaused(): boolean {
    return this.task.isPaused || this.isUnconfirmed
  }

  /** Records the members' present homes as those of the log's cluster. */
  async confirm(): Promise<void> {
    const { homes: running, memberIds } = this.#ports
    while (this.#mayWrite()) {
      const homes = updatedHomes(this.task.progress.homes, running(), memberIds())
      if (homes === undefined) return
      await this.task.saveProgress({ ...this.task.progress, homes })
    }
  }

  #forWriter(task: LogTask): LogTask {
    const registry = this.#registry
    const steps = registry && { registrySteps: stepsAfter(registry, this.storedRegistryTs!) }
    return { ...task, ...steps, publication: this.task.progress.publication ?? task.publication }
  }

  /** With many regions each store sends one report for each checkpoint, unless a caller is waiting for the checkpoint. */
  #defersSpans(storeId: number): boolean {
    if (this.#periodMs <= collectMs || this.#isWaitedFor) return false
    const fromMs = this.#dueAtMs - collectMs
    return this.#ports.env.clock.monotonicMs() < fromMs || (this.#reports.get(storeId)?.spansAtMs ?? -Infinity) > fromMs
  }

  /** A backup or a range destruction is waiting for the checkpoint, the latter for only 10 s. */
  get #isWaitedFor(): boolean {
    return this.#wantedTs > this.task.progress.checkpointTs
  }

  get #registry(): Registry | undefined {
    return this.task.isContinuous && !this.task.hasEnded ? this.#ports.registry() : undefined
  }

  /** The storage has the registry's journal up to here, or does not need it. Undefined if this task does not log the registry. */
  get storedRegistryTs(): Ts | undefined {
    return this.#registry && laterTs(this.#storedRegistryTs, this.#startTs)
  }

  /** Whether the registry's journal has overflowed since the newest base. */
  get hasRegistryHole(): boolean {
    const registry = this.#registry
    return registry !== undefined && droppedStepTs(registry) > this.task.progress.baseTs
  }

  /** Rewrites the progress, so that a write of an earlier PD leader that is still on its way fails. It may name other heads. */
  async #fenceOut(): Promise<void> {
    while (this.#mayWrite()) if (await this.task.saveProgress(this.task.progress)) return
    throw changed()
  }

  #mayWrite(): boolean {
    return this.#ports.isLeading() && this.task.isCurrent && !this.task.hasEnded
  }

  /** Ends the log at its saved checkpoint. A write of the progress that is on its way either comes first or fails. */
  async end(reason: string, cause?: EndCause): Promise<void> {
    const { env, isLeading } = this.#ports
    while (!this.task.hasEnded || !this.task.hasPauseKey) {
      if (!isLeading() || !this.task.isCurrent) throw changed()
      await this.task.end(reason, cause, env.clock.wallMs())
    }
  }

  /** Lists a backup in all later checkpoints. A clone's checkpoints lack it, so it never becomes a base of the clone's changes. */
  async addBase(ts: Ts, { isPending }: { readonly isPending: boolean }): Promise<void> {
    while (this.#mayWrite()) {
      const { progress } = this.task
      const isListed = mayBeBase(progress.bases, ts)
      const isUsable = !isPending && progress.fromTs !== tsZero && ts >= progress.fromTs
      const baseTs = isUsable ? laterTs(progress.baseTs, ts) : progress.baseTs
      if (isListed && baseTs === progress.baseTs) return
      const bases = [...progress.bases, ...(isListed ? [] : [String(ts)])].sort((left, right) =>
        Number(BigInt(left) - BigInt(right)),
      )
      await this.task.saveProgress({ ...progress, bases: bases.slice(-basesMax), baseTs })
    }
  }

  async #take(storeId: number, request: Requests['SyncLogBackup']): Promise<void> {
    const {
      incarnation,
      packedFlush: flush = 0,
      packedSpans,
      head,
      storedTs,
      problem,
      failure,
      flushIntervalMs,
      endReason = '',
    } = request
    // This comes first, so that no checkpoint is computed from the report.
    if (endReason !== '') return await this.end(`store ${storeId}: ${endReason.slice(0, endReasonLengthMax)}`, 'copy')
    if (request.isOnlyChecking === true) return
    const atMs = this.#ports.env.clock.monotonicMs()
    const report: Report = this.#reports.get(storeId) ?? {
      incarnation,
      atMs,
      flush: 0,
      spans: new ReportBuffer(),
      head: '',
      storedTs: tsZero,
      problem,
    }
    this.#reports.set(storeId, report)
    if (report.incarnation !== incarnation) report.flush = 0
    const isStored = storedTs > report.storedTs
    Object.assign(report, { incarnation, atMs, problem, flushIntervalMs, storedTs: laterTs(storedTs, report.storedTs) })
    // A request that timed out can arrive after its successor.
    if (flush > report.flush && packedSpans !== undefined) {
      report.spans.replace(packedSpans)
      Object.assign(report, { flush, spansAtMs: atMs, head })
      this.#hasNews = true
    }
    this.#startTs = request.startTs
    this.#storedRegistryTs = laterTs(this.#storedRegistryTs, request.storedRegistryTs ?? tsZero)
    this.want(request.wantedTs)
    if (failure.length > 0) await this.task.pause(storeId, failure)
    if (isStored && !this.task.isContinuous) await this.task.saveStoredTs(storeId, storedTs)
    await (this.#saving ??= this.#advance().finally(() => {
      this.#saving = undefined
    }))
  }

  /** Asks the stores to flush once they have reached the timestamp. */
  want(ts: Ts): void {
    const isIssued = physicalOf(ts) <= physicalOf(this.#ports.gc.status().now) + 1_000
    if (isIssued) this.#wantedTs = laterTs(this.#wantedTs, ts)
  }

  async #advance(): Promise<void> {
    const { env, gc } = this.#ports
    await this.confirm()
    while (this.#mayWrite() && this.#mayPublish()) {
      const reached = this.#nextCheckpoint()
      const { checkpointTs, fromTs, heads } = this.task.progress
      if (reached === undefined || reached.ts <= laterTs(checkpointTs, this.#startTs) || reached.ts === tsMax) break
      if (checkpointTs !== tsZero && this.#ageMs(checkpointTs) > this.#lagMsMax)
        this.#resumedAtMs = env.clock.monotonicMs()
      await this.task
        .saveProgress({
          ...this.task.progress,
          checkpointTs: reached.ts,
          fromTs: fromTs === tsZero ? gc.status().now : fromTs,
          heads: { ...heads, ...reached.heads },
        })
        .catch((error: unknown) => {
          ignore(error, 'the next report repeats it')
        })
    }
    if (this.task.isWriteOnce && this.#mayWrite()) await this.#publish()
    const heldTs = laterTs(this.task.progress.checkpointTs, this.#startTs)
    // A barrier that has expired is not set again without progress.
    if (heldTs === this.#heldTs || !this.#mayWrite()) return
    this.#heldTs = heldTs
    await holdGc(gc, this.task.name, heldTs, this.#startTs)
  }

  async #publish(): Promise<void> {
    const publication = nextPublication(this.describe(false), this.#wantedTs, this.#ports.env.random)
    if (publication === undefined) return
    await this.task.saveProgress({ ...this.task.progress, publication }).catch((error: unknown) => {
      ignore(error, 'the next report repeats it')
    })
  }

  /** @returns undefined if no report is new, or while the spans of a large cluster are merged in the background */
  #nextCheckpoint(): Reached | undefined {
    const { env, slices } = this.#ports
    if (this.#sweep !== undefined) {
      const { reached } = this.#sweep
      if (reached !== undefined) this.#sweep = undefined
      return reached
    }
    const dueAtMs = this.#dueAtMs - (this.#isWaitedFor ? this.#periodMs / 2 : 0)
    if (!this.#hasNews || env.clock.monotonicMs() < dueAtMs) return undefined
    this.#hasNews = false
    const reports = [...this.#reports]
    const sweep = new SpanSweep(reports.map(([, { spans }]) => spans.lend()))
    this.#periodMs = Math.floor((1_000 * sweep.count) / knobValue(spansPerSecond, env.knobs))
    this.#dueAtMs = env.clock.monotonicMs() + this.#periodMs
    const heads = Object.fromEntries(reports.flatMap(([id, { head }]) => (head === '' ? [] : [[id, head] as const])))
    const step = (): Reached | undefined => {
      const ts = sweep.step(knobValue(spansPerSlice, env.knobs))
      return ts === undefined ? undefined : { ts, heads }
    }
    const first = step()
    if (first !== undefined) return first
    const pending: { reached: Reached | undefined } = (this.#sweep = { reached: undefined })
    slices.run(() => (pending.reached = step()) === undefined)
    return undefined
  }

  /** A store records range destructions only once it knows of the task, so `fromTs` must be later than that. */
  #mayPublish(): boolean {
    const { env, storeIds } = this.#ports
    if (!this.task.isContinuous || this.task.progress.fromTs !== tsZero) return true
    return env.clock.monotonicMs() - this.#sinceMs >= startWaitMs || storeIds().every(id => this.#reports.has(id))
  }

  #writers(): number[] {
    const nowMs = this.#ports.env.clock.monotonicMs()
    return [...this.#reports]
      .filter(([, { atMs }]) => nowMs - atMs < silentMs)
      .sort(([left, one], [right, other]) => Number(one.problem !== '') - Number(other.problem !== '') || left - right)
      .slice(0, checkpointWriters)
      .map(([storeId]) => storeId)
  }

  /** The problems that the stores have reported lately. If they know of none, a log that is behind is a problem by itself. */
  get problems(): string[] {
    if (this.task.hasEnded) return []
    if (this.isUnconfirmed) return [unconfirmed]
    const nowMs = this.#ports.env.clock.monotonicMs()
    const reported = [...this.#reports]
      .filter(([, { atMs, problem }]) => problem !== '' && nowMs - atMs < startWaitMs)
      .map(([storeId, { problem }]) => `store ${storeId}: ${problem}`)
    if (reported.length > 0 || this.task.isPaused || !this.#isBehind(nowMs)) return reported
    const silent = this.#ports.storeIds().filter(id => nowMs - (this.#reports.get(id)?.atMs ?? -Infinity) >= silentMs)
    const cause =
      silent.length > 0
        ? `there is no report from store ${silent.join(', ')}`
        : 'a region has no leader, a transaction holds it back (`karst ctl resolved`), or the storage is slow'
    return [`its log is ${Math.round(this.lagMs / 1_000)} s behind: ${cause}`]
  }

  /** The lag beyond which the log counts as stalled. */
  get #lagMsMax(): number {
    const intervals = [...this.#reports.values()].flatMap(({ flushIntervalMs }) => flushIntervalMs ?? [])
    const usualMs = usualFlushMs[this.task.isContinuous ? 'continuous' : 'br']
    return stallMs + this.#periodMs + 1.5 * (intervals.length === 0 ? usualMs : Math.max(...intervals))
  }

  #isBehind(nowMs: number): boolean {
    if (this.#reports.size === 0 && nowMs - this.#sinceMs < silentMs) return false
    // When a stall ends, the stores need a moment to copy the new checkpoint and to report that.
    const isCopying = nowMs - this.#resumedAtMs < silentMs
    return (isCopying ? this.#ageMs(this.task.progress.checkpointTs) : this.lagMs) > this.#lagMsMax
  }

  #ageMs(ts: Ts): number {
    return Math.max(0, physicalOf(this.#ports.gc.status().now) - physicalOf(ts))
  }

  /** The age of the checkpoint in the storage, as far as it is known. */
  get lagMs(): number {
    const knownTs = this.describe(false).storedTs || this.#inheritedTs || this.#startTs
    return knownTs === tsZero ? this.#ports.env.clock.monotonicMs() - this.#sinceMs : this.#ageMs(knownTs)
  }

  describe(withDefinition: boolean): LogTask {
    const { revision, name, progress } = this.task
    const registry = this.#registry
    return {
      revision,
      name,
      info: withDefinition ? this.task.info : new Uint8Array(),
      ranges: withDefinition ? this.task.ranges : [],
      isPaused: this.isPaused,
      isUnconfirmed: this.isUnconfirmed || undefined,
      checkpointTs: progress.checkpointTs,
      fromTs: progress.fromTs,
      storedTs: [...this.#reports.values()].reduce((latest, { storedTs }) => laterTs(latest, storedTs), tsZero),
      heads: Object.values(progress.heads),
      endReason: progress.endReason,
      bases: progress.bases,
      baseTs: this.hasRegistryHole ? tsZero : progress.baseTs,
      endCause: progress.endCause,
      registryTs: registry && lastStepTs(registry),
      publication: this.task.isWriteOnce ? withoutLists(progress.publication ?? noPublication) : undefined,
    }
  }
}
