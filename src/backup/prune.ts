/**
 * Deletes the backups and log files that no point of a recent period needs.
 *
 * A location may be a copy that is under way, or have lost files that can be put back. So something is deleted only if a file that is
 * present shows it to be unneeded, and never because another one is absent.
 */
import { assert } from '../common/assert.js'
import { composeTs, physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import { laterTs, tsMax, tsZero } from '../common/keys/ts-codec.js'
import {
  groupFolder,
  groupOf,
  groupSize,
  logFolders,
  parseMetaName,
  parseStepName,
  placeOf,
  prunableFiles,
  reachOf,
} from '../logbackup/format/continuous.js'
import type { LogCheckpoint, MetaFile } from '../logbackup/format/continuous.js'
import { listBackups, manifestPath, nameOf, planPath } from './catalog.js'
import type { Summary } from './catalog.js'
import { BackupError } from './errors.js'
import { checkOneCluster } from './location.js'
import { isRestorable, isUnlisted, logAt, logCheckFolder, readLogs, timeText } from './log/intervals.js'
import type { Log } from './log/intervals.js'
import type { LogFolder } from './log/log-folder.js'
import { restorableOf } from './log/restorable.js'
import type { BackupStorage } from './storage/api.js'

export interface PruneOptions {
  /** The length of the period, which ends at the newest restorable point, or at `nowMs` if that is earlier. */
  readonly keepMs: number
  readonly isDryRun: boolean
  /** Default: this machine's clock. */
  readonly nowMs?: number
}

export interface Pruned {
  /** The start and the end of the period, as UTC times. */
  readonly keptFrom: string
  readonly newest: string
  /** The names of the backups and logs that were deleted whole. */
  readonly backups: readonly string[]
  readonly logs: readonly string[]
  /** The number of all deleted files. */
  readonly files: number
  readonly isDryRun: boolean
  /** Why less was deleted than usual, or nothing. */
  readonly warnings: readonly string[]
}

const batchFiles = 4_096
/** The clocks of two machines may differ by this much without a warning. */
const clockSlackMs = 60_000

const tsOf = ({ ts }: Summary): Ts => BigInt(ts!) as Ts

/**
 * It deletes in an order that leaves every listed point restorable, wherever it is interrupted: backups before the log
 * files that continue them, an incremental backup before its base, and a log's checkpoints last, as they show its age.
 * @throws BackupError
 */
export async function prune(storage: BackupStorage, options: PruneOptions): Promise<Pruned> {
  const { keepMs, isDryRun, nowMs = Date.now() } = options
  await checkOneCluster(storage)
  const backups = await listBackups(storage)
  const logs = await readLogs(storage, backups)
  const complete = backups.filter(({ status }) => status === 'complete')
  if (complete.length === 0)
    throw new BackupError('NoBackup', `${storage.describe('')} has no complete backup, so nothing was deleted`)
  const warnings: string[] = []
  let newestTs = complete.map(tsOf).reduce(laterTs, tsZero)
  for (const log of logs.filter(isRestorable)) {
    const { intervals, problem } = await restorableOf(log)
    newestTs = laterTs(newestTs, intervals.at(-1)!.toTs)
    if (problem !== undefined)
      warnings.push(`${log.folder.name} keeps the files that a repair needs: ${problem.message}`)
  }
  // Either clock may be ahead: PD's timestamps stay so after one start with a wrong clock.
  const cutTs = composeTs(Math.max(0, Math.floor(Math.min(physicalOf(newestTs), nowMs) - keepMs)), 0)
  if (physicalOf(newestTs) - nowMs > clockSlackMs)
    warnings.push("the newest point is ahead of this machine's clock, so the period was counted back from the clock")
  const state = { backups, logs, cutTs, hasHadLog: (await storage.folders()).includes(logCheckFolder) }
  const kept = keptBackups(state)
  assert(kept.has(complete.at(-1)!.name), 'the newest complete backup is never pruned')
  const result = { keptFrom: timeText(cutTs), newest: timeText(newestTs), isDryRun }
  const blocking = blockingDamage(backups, logs, kept, cutTs).map(damage => `nothing can be deleted: ${damage}`)
  if (blocking.length > 0) return { ...result, backups: [], logs: [], files: 0, warnings: blocking }

  const deleter = new Deleter(storage, isDryRun)
  const deleted = { backups: backups.map(({ name }) => name).filter(name => !kept.has(name)), logs: [] as string[] }
  // Without its plan, `create` does not take the rest of a backup for one to resume.
  for (const name of [...deleted.backups].reverse()) await deleter.folder(name, [planPath, manifestPath])
  const left = backups.filter(({ name }) => kept.has(name))
  for (const log of logs) {
    const { folder, checkpoint, bases } = log
    const isOver = hasEnded(log, state)
    const isUsed = left.some(one => one.log === folder.name || bases.some(({ name }) => name === one.name))
    // A store may still write to the newest log.
    if (isOver && !isUsed && log !== logs.at(-1)) {
      await deleter.folder(folder.name, [], `${logFolders.checkpoints}/`)
      deleted.logs.push(folder.name)
    } else if (checkpoint !== undefined) {
      const oldest = left.find(({ name }) => name >= nameOf(checkpoint.fromTs))
      const baseTs = oldest?.ts === undefined ? undefined : tsOf(oldest)
      // Without a base from before the period, one may be missing that needs the log's first files.
      if (baseTs !== undefined && (isOver || baseTs <= cutTs))
        await deleter.logFiles(folder.name, obsoleteFiles(folder, checkpoint, baseTs))
    }
  }
  return { ...result, ...deleted, files: deleter.count, warnings }
}

interface LocationState {
  readonly backups: readonly Summary[]
  readonly logs: readonly Log[]
  /** The start of the period. */
  readonly cutTs: Ts
  /** A continuous backup was once started here. */
  readonly hasHadLog: boolean
}

/**
 * Whether a log is known to end before the period. Its checkpoint alone does not show that, because a later one may be missing. So
 * another log must have begun by then, or a backup have been taken without it.
 */
function hasEnded(log: Log, { backups, logs, cutTs }: LocationState): boolean {
  const { checkpoint, folder } = log
  if (checkpoint !== undefined && checkpoint.checkpointTs >= cutTs) return false
  const isWithoutIt = (backup: Summary): boolean =>
    backup.log !== undefined &&
    backup.log !== folder.name &&
    tsOf(backup) <= cutTs &&
    tsOf(backup) > checkpoint!.checkpointTs
  return (
    logs.some(({ folder: { name } }) => name > folder.name && name < `log-${nameOf(cutTs)}`) ||
    (checkpoint !== undefined && backups.some(isWithoutIt))
  )
}

/** Whether a log may lead from a backup into the period, also one that the location does not show now. */
function mayBeContinued({ name, log: named }: Summary, state: LocationState): boolean {
  if (named === null) return false
  const { logs, hasHadLog } = state
  const log = named === undefined ? logAt(logs, name) : logs.find(({ folder }) => folder.name === named)
  return log === undefined ? named !== undefined || hasHadLog : !hasEnded(log, state)
}

/** The names of the backups that are in the period, or that a point of it may need. */
function keptBackups(state: LocationState): Set<string> {
  const { backups, logs, cutTs } = state
  const newest = backups.findLast(({ status }) => status === 'complete')!.name
  // A backup after the newest complete one may still be running.
  const kept = new Set(backups.map(({ name }) => name).filter(name => name >= nameOf(cutTs) || name >= newest))
  for (const { checkpoint, bases } of logs) {
    const base = bases.findLast(({ ts }) => ts <= cutTs)
    if (base !== undefined && checkpoint!.checkpointTs >= cutTs) kept.add(base.name)
  }
  for (const backup of backups.filter(({ name }) => name < nameOf(cutTs)).reverse()) {
    // It is no base, so the log needs an earlier backup once it advances again.
    if (backup.isAheadOfLog === true) continue
    if (mayBeContinued(backup, state)) kept.add(backup.name)
    // An unlisted backup is kept together with an earlier one, because only a missing checkpoint file could tell which is the base.
    if (backup.status === 'complete' && !logs.some(log => isUnlisted(backup, log))) break
  }
  for (let at = backups.length - 1; at > 0; at--) {
    const { name, status, base } = backups[at]!
    // Without its manifest, a backup may be an incremental one, which builds on the last that was finished before it.
    const needed = status === 'incomplete' ? backups[at - 1]!.name : base
    if (needed !== undefined && kept.has(name)) kept.add(needed)
  }
  return kept
}

/**
 * The damage that hides what the period needs: a checkpoint, whose log may reach further than is known; the manifest of
 * a kept backup, which names its base; or the only backup that the first points of the period could start from.
 */
function blockingDamage(
  backups: readonly Summary[],
  logs: readonly Log[],
  kept: ReadonlySet<string>,
  cutTs: Ts,
): string[] {
  const isOnlyBase = (name: string): boolean =>
    logs.some(
      ({ checkpoint, bases }) =>
        checkpoint !== undefined &&
        checkpoint.checkpointTs >= cutTs &&
        name >= nameOf(checkpoint.fromTs) &&
        name < nameOf(cutTs) &&
        bases.every(({ ts }) => ts > cutTs),
    )
  return [
    ...logs.flatMap(({ problems }) => problems.map(({ message }) => message)),
    ...backups
      .filter(
        ({ name, status, ts }) => status === 'damaged' && ((kept.has(name) && ts === undefined) || isOnlyBase(name)),
      )
      .map(({ name, problem }) => `backup ${name} is damaged: ${problem!}`),
  ]
}

async function* batchesOf(names: AsyncIterable<string>): AsyncGenerator<string[], void> {
  const batch: string[] = []
  for await (const name of names) if (batch.push(name) === batchFiles) yield batch.splice(0)
  if (batch.length > 0) yield batch
}

/** The paths, inside the log's folder, of the files that no restore from a base at or after `baseTs` reads, in batches. */
async function* obsoleteFiles(
  folder: LogFolder,
  checkpoint: LogCheckpoint,
  baseTs: Ts,
): AsyncGenerator<string[], void> {
  /** Each store's first file that is needed. No other name is held in memory, so the folder is listed twice. */
  const firstKept = new Map<number, MetaFile>()
  for await (const name of folder.files('meta')) {
    const file = parseMetaName(name)
    if (file === undefined || reachOf(file) <= baseTs) continue
    if (file.sequence < (firstKept.get(file.storeId)?.sequence ?? Infinity)) firstKept.set(file.storeId, file)
  }
  const bounds = [...firstKept.values()].map(({ name }) => name)
  const isOld = (name: string): boolean => {
    const file = parseMetaName(name)
    return file !== undefined && reachOf(file) <= baseTs
  }
  for await (const names of batchesOf(folder.files('meta')))
    yield prunableFiles(checkpoint, [...bounds, ...names.filter(isOld)], [], baseTs)
  for await (const names of batchesOf(folder.files('data'))) yield prunableFiles(checkpoint, bounds, names, baseTs)
  for await (const names of batchesOf(folder.files('registry')))
    yield names
      .filter(name => (parseStepName(name)?.ts ?? tsMax) <= baseTs)
      .map(name => `${logFolders.registry}/${name}`)
}

class Deleter {
  count = 0

  constructor(
    readonly storage: BackupStorage,
    readonly isDryRun: boolean,
  ) {}

  async paths(paths: readonly string[]): Promise<void> {
    if (!this.isDryRun && paths.length > 0) await this.storage.delete(paths)
    this.count += paths.length
  }

  /** It also removes the folders of the groups whose last file is among them. */
  async logFiles(log: string, batches: AsyncIterable<readonly string[]>): Promise<void> {
    /** By store. It has one number for each emptied group, which is `groupSize` files. */
    const emptied = new Map<number, Set<number>>()
    for await (const paths of batches) {
      await this.paths(paths.map(path => `${log}/${path}`))
      for (const { storeId, sequence } of this.isDryRun ? [] : paths.flatMap(path => placeOf(path) ?? []))
        if ((sequence + 1) % groupSize === 0)
          emptied.set(storeId, (emptied.get(storeId) ?? new Set<number>()).add(groupOf(sequence)))
    }
    for (const [storeId, groups] of emptied)
      for (const group of groups)
        for (const folder of [logFolders.data, logFolders.meta])
          await this.storage.removeFolder?.(`${log}/${folder}/${groupFolder(storeId, group)}`)
  }

  /**
   * It deletes while it lists, because a backup can have tens of millions of files.
   * @param first  the files at the top to delete before the others, in this order
   * @param last  the prefix of the few to delete after them
   */
  async folder(name: string, first: readonly string[], last?: string): Promise<void> {
    const inFolder = (path: string): string => `${name}/${path}`
    const isLast = (path: string): boolean => last !== undefined && path.startsWith(last)
    const top = first.length === 0 ? undefined : await this.storage.sizes(name)
    for (const path of first) if (top?.has(path) === true) await this.paths([inFolder(path)])
    const lastPaths: string[] = []
    for await (const paths of batchesOf(this.storage.files(name))) {
      lastPaths.push(...paths.filter(isLast))
      await this.paths(paths.filter(path => !isLast(path) && !first.includes(path)).map(inFolder))
    }
    await this.paths(lastPaths.map(inFolder))
    if (!this.isDryRun) await this.storage.removeFolder?.(name)
  }
}
