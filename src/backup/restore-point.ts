/**
 * Restores a cluster to a point in time: a base backup, and then the log up to the point.
 *
 *   mark ─► close ─► destroy all transactional keys ─► pause GC ─► base ─► its destroyed ranges ─► log ─► check ─► unmark ─► resume GC
 *
 * Unlike in an ordinary restore, the rows get timestamps of the source, which order the base and the log. The target's own
 * older records would hide them, so those are destroyed first. Without its GC pause, a restore has to start again there.
 */
import { destroyRange } from '../client/destroy-range.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { gcPauseBarrier, gcPauseOwners, rebuildHoldOwner } from '../meta/files/gc-pause.js'
import type { PointRecord } from '../meta/files/restore-record.js'
import { keyspacesOf } from '../meta/keyspaces.js'
import { clusterPhaseOf, pointAfter, resumes } from '../meta/restore-machine.js'
import type { Ts } from '../common/ids.js'
import { chainOf } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { filledKeyspaces } from './contents.js'
import { BackupError } from './errors.js'
import { findChange } from './foreign-changes.js'
import { choosePoint } from './points/choose-point.js'
import { checkExact } from './points/exact-point.js'
import type { Destructions } from './log/destructions.js'
import { timeText, type Point, type WantedPoint } from './points/intervals.js'
import { inLanes } from './log/log-folder.js'
import { keyspacesOfLog, replayLog, surveyLog, type LogInterval, type ReplayPorts } from './log/replay.js'
import { restorableOf } from './log/restorable.js'
import { writeChanges } from './log/write-changes.js'
import { checkKeyView, Restore, type Restored, type RestoreOptions } from './restore.js'
import { RestoreState } from './restore-state.js'
import { destroyableRanges } from './spaces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks, type Progress, type WorkOptions } from './tasks.js'

export interface PointOptions extends Omit<RestoreOptions, 'keyspace'> {
  readonly to: WantedPoint
  /** Reports the progress of checking the log's files, and then of replaying them. */
  readonly onLogProgress?: (progress: Progress, step: 'checked' | 'replayed') => void
  readonly roundLimits?: ReplayPorts['limits']
}

/** `name`, `ts`, `rows` and `bytes` are the base's. `keys` counts the transactional keys at the point. */
export interface RestoredPoint extends Restored {
  readonly toTs: string
  /** The point and the base, as UTC times. */
  readonly to: string
  readonly baseTime: string
  /** The number of log files and of their changes that this run has replayed. */
  readonly logFiles: number
  readonly changes: number
  /** The time for checking and replaying them. */
  readonly replayMs: number
  /** The keyspaces and grants are those of the point. They are the base's if the log lacks their changes. */
  readonly isRegistryLogged: boolean
}

/**
 * Restores a point, or finishes its interrupted restore.
 * @throws BackupError, KarstError, PdUnavailableError, PdRefusedError
 */
export async function restorePoint(
  link: ClusterLink,
  storage: BackupStorage,
  options: PointOptions,
): Promise<RestoredPoint> {
  const state = new RestoreState(link)
  await state.reviveInPd()
  const { log, base, toTs } = await choosePoint(storage, await state.read(), options)
  const chain = await chainOf(storage, base.name)
  const restore = await Restore.open(link, chain, options, { log, base, toTs })
  await checkKeyView(link, chain.at(-1)!.manifest)
  const earlier = await restore.state.read()
  const isResumed = resumes(
    { clusterId: log.checkpoint.clusterId, name: base.name, ts: String(toTs), point: {} },
    earlier,
  )
  if (!isResumed) await restore.checkEmpty(earlier, true)

  const startedMs = link.router.nowMs
  const { interval, destructions } = await checkLog({ log, base, toTs }, options)
  const keyspaces = keyspacesOf(restore.registryAt.registry)
  const inexact = await checkExact({ log, base, toTs }, isResumed || options.to === 'latest', { keyspaces })
  await restore.registry.check(() => keyspacesOfLog(interval, destructions))
  const checkMs = link.router.nowMs - startedMs
  await restore.passSource(toTs)
  // Checking the log can take minutes, and the next steps destroy whatever a client has written meanwhile.
  if (!isResumed) {
    await restore.checkEmpty(earlier, true)
    await restore.displace(earlier, true)
  }

  const firstTs = String(base.ts - BigInt(chain.length - 1))
  const steps = new PointRestore(restore.state.fenced, restore, interval, options, point =>
    restore.claim(firstTs, { ts: String(toTs), point }),
  )
  const pauseTs = await restore.state.pauseTs()
  const isIntact = isResumed && pauseTs !== undefined && earlier!.point!.pauseTs === String(pauseTs)
  await steps.record(isIntact ? earlier!.point! : {})
  if (!isResumed) await restore.checkStillEmpty(true)
  return await restore.whileUnfinished(async () => {
    if (isResumed)
      await restore.closeAfter(() =>
        steps.checkUnchanged('the restore was interrupted', isIntact ? pauseTs : undefined),
      )
    await steps.prepare()
    const warnings = await steps.restoreBase(isResumed, destructions)
    const baseDoneMs = link.router.nowMs
    const replayed = await steps.replay(destructions)
    const replayMs = Math.round(checkMs + link.router.nowMs - baseDoneMs)
    const writtenTs = await link.pd.tso(1)
    const keys = await steps.checkUnchanged('it was being restored', BigInt(restore.record.point!.pauseTs!) as Ts)
    await steps.closeHistory()
    const keyspaceWarnings = await restore.registry.describe(await filledKeyspaces(link))
    const times = { toTs: String(toTs), to: timeText(toTs), baseTime: timeText(base.ts) }
    return {
      ...restore.totals,
      ...times,
      ...replayed,
      replayMs,
      keys,
      isResumed,
      isRegistryLogged: restore.registryAt.isComplete,
      warnings: [...inexact, ...warnings, ...keyspaceWarnings, ...(await restore.finish(writtenTs))],
    }
  })
}

/** Checks that the log has every file between the base and the point. @throws BackupError */
export async function checkLog(
  { log, base, toTs }: Point,
  options: Omit<PointOptions, 'to'>,
): Promise<{ readonly interval: LogInterval; readonly destructions: Destructions }> {
  const checking = new Tasks({ ...options, onProgress: undefined }, 0)
  const { files, missing } = await log.folder.select(log.checkpoint, base.ts, toTs)
  if (missing.length > 0) await failAtHole(log, missing[0]!)
  const interval = { log: log.folder, files, baseTs: base.ts, toTs }
  let done = 0
  const destructions = await surveyLog(interval, () => {
    options.onLogProgress?.({ done: ++done, total: files.length, bytes: 0 }, 'checked')
    return checking.pace(0)
  }).catch((error: unknown) => failAtHole(log, error))
  return { interval, destructions }
}

/** Adds to the error of a missing file what can be restored instead. */
async function failAtHole(log: Point['log'], error: unknown): Promise<never> {
  if (!(error instanceof BackupError && error.code === 'FileMissing')) throw error
  const { intervals, problem } = await restorableOf(log)
  if (problem === undefined) throw error
  const texts = intervals.map(({ fromTs, toTs }) => `${timeText(fromTs)} to ${timeText(toTs)} (--to ${toTs})`)
  throw new BackupError(error.code, `${error.message}. The log can restore ${texts.join(', and ')}`, { cause: error })
}

/** The owner of the barrier that PD sets for a client that raises the safe point. */
const externalCollector = 'gc_worker'

class PointRestore {
  constructor(
    readonly link: ClusterLink,
    readonly restore: Restore,
    readonly interval: LogInterval,
    readonly options: PointOptions,
    /** Stores the progress in the target. It fails if another command has taken the restore over. */
    readonly record: (point: PointRecord) => Promise<void>,
  ) {}

  get #point(): PointRecord {
    return this.restore.record.point!
  }

  async prepare(): Promise<void> {
    if (clusterPhaseOf(this.#point) !== 'clearing') return
    await this.#destroy(destroyableRanges)
    const pauseTs = await this.link.pd.tso(1)
    await this.link.pdWrites.setGcBarrier(gcPauseBarrier(gcPauseOwners.karst, pauseTs))
    await this.record(pointAfter(this.#point, { pauseTs }))
  }

  /** Restores the base without the ranges that were destroyed after it, unless that is done. @returns warnings */
  async restoreBase(isResumed: boolean, destructions: Destructions): Promise<readonly string[]> {
    if (clusterPhaseOf(this.#point) !== 'base') return []
    const { warnings } = await this.restore.restoreData(isResumed)
    await this.#destroy(destroyableRanges.flatMap(range => destructions.within(range)))
    await this.record(pointAfter(this.#point, { nextTs: tsZero }))
    return warnings
  }

  async replay(destructions: Destructions): Promise<Pick<RestoredPoint, 'logFiles' | 'changes'>> {
    const { link, options } = this
    const doneTs = BigInt(this.#point.nextTs!)
    const files = this.interval.files.from(doneTs)
    let done = 0
    const report: WorkOptions['onProgress'] = ({ bytes }) => {
      options.onLogProgress?.({ done, total: files.length, bytes }, 'replayed')
    }
    const stores = (await link.pd.getStores()).filter(({ state }) => state === 'up').length
    const tasks = new Tasks({ ...options, onProgress: report }, 0, stores)
    const changes = await replayLog({ ...this.interval, files }, destructions, {
      write: round => writeChanges(link, round, { lanes: tasks.lanes, pace: size => tasks.pace(size) }),
      onRound: async ({ files: count, nextTs }) => {
        if (nextTs !== undefined) await this.record(pointAfter(this.#point, { nextTs }))
        done = count
        await tasks.pace(0)
      },
      ...(options.roundLimits && { limits: options.roundLimits }),
    })
    return { logFiles: files.length, changes }
  }

  /** Fails if a client has written to the target. @returns the number of its transactional keys */
  async checkUnchanged(period: string, pauseTs: Ts | undefined): Promise<number> {
    const work = { ...this.options, onProgress: this.options.onCompareProgress }
    const { change, keys } = await findChange(this.link, this.interval.toTs, pauseTs, work)
    if (change !== undefined)
      throw new BackupError('TargetMismatch', `the target was changed while ${period}: ${change}`)
    return keys
  }

  /** The target has only some of the versions before the point, so it must refuse reads there. */
  async closeHistory(): Promise<void> {
    const { pdWrites } = this.link
    await pdWrites.dropGcBarrier(rebuildHoldOwner)
    const { barriers } = await pdWrites.raiseSafePoint(this.interval.toTs)
    // PD takes the caller for an external collector, and would leave GC to it and keep versions of that age.
    await pdWrites.resetGcAge()
    if (barriers.some(({ owner, unmovedMs }) => owner === externalCollector && unmovedMs === undefined))
      await pdWrites.dropGcBarrier(externalCollector)
  }

  /** A destruction has no timestamp, so neither it nor an earlier ingest may take effect out of turn. */
  async #destroy(ranges: readonly KeyRange[]): Promise<void> {
    if (ranges.length === 0) return
    const { router, pd, timeoutMs } = this.link
    await this.restore.state.seal()
    await inLanes(ranges.values(), this.options.concurrency, range => destroyRange(router, pd, range, timeoutMs))
    await this.restore.state.seal()
  }
}
