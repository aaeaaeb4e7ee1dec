/** Deletes the backups and log files that no point of a recent period needs. */
import { assert } from '../common/assert.js'
import { composeTs, physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import { laterTs, tsZero } from '../common/keys/ts-codec.js'
import { parseMetaName, prunableFiles, reachOf } from '../logbackup/format/continuous.js'
import type { LogCheckpoint, MetaFile } from '../logbackup/format/continuous.js'
import { listBackups, manifestPath, nameOf, planPath } from './catalog.js'
import type { Summary } from './catalog.js'
import { BackupError } from './errors.js'
import { checkOneCluster } from './location.js'
import { isRestorable, readLogs, timeText } from './log/intervals.js'
import type { Log } from './log/intervals.js'
import type { LogFolder } from './log/log-folder.js'
import type { BackupStorage } from './storage/api.js'

export interface PruneOptions {
  /** The length of the period, which ends at the newest restorable point. */
  readonly keepMs: number
  readonly isDryRun: boolean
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
  /** Why nothing was deleted, if damage is the reason. */
  readonly warnings: readonly string[]
}

const batchFiles = 4_096

const tsOf = ({ ts }: Summary): Ts => BigInt(ts!) as Ts

/**
 * It deletes in an order that leaves every listed point restorable, wherever it is interrupted: backups before the log
 * files that continue them, an incremental backup before its base, and the document that publishes files before those.
 * @throws BackupError
 */
export async function prune(storage: BackupStorage, { keepMs, isDryRun }: PruneOptions): Promise<Pruned> {
  await checkOneCluster(storage)
  const backups = await listBackups(storage)
  const logs = await readLogs(storage, backups)
  const complete = backups.filter(({ status }) => status === 'complete')
  if (complete.length === 0)
    throw new BackupError('NoBackup', `${storage.describe('')} has no complete backup, so nothing was deleted`)
  const ends = [...complete.map(tsOf), ...logs.filter(isRestorable).map(({ checkpoint }) => checkpoint.checkpointTs)]
  const newestTs = ends.reduce(laterTs, tsZero)
  const cutTs = composeTs(Math.max(0, Math.floor(physicalOf(newestTs) - keepMs)), 0)
  const kept = keptBackups(backups, logs, cutTs)
  assert(kept.has(complete.at(-1)!.name), 'the newest complete backup is never pruned')
  const result = { keptFrom: timeText(cutTs), newest: timeText(newestTs), isDryRun }
  const warnings = blockingDamage(backups, logs, kept, cutTs).map(damage => `nothing can be deleted: ${damage}`)
  if (warnings.length > 0) return { ...result, backups: [], logs: [], files: 0, warnings }
  const keptTimes = backups.filter(({ name, ts }) => kept.has(name) && ts !== undefined).map(tsOf)

  const deleter = new Deleter(storage, isDryRun)
  const deleted = { backups: backups.map(({ name }) => name).filter(name => !kept.has(name)), logs: [] as string[] }
  // Without its plan, `create` does not take the rest of a backup for one to resume.
  for (const name of [...deleted.backups].reverse()) await deleter.folder(name, [planPath, manifestPath])
  for (const { folder, checkpoint } of logs) {
    // The task may still write to the newest log, and so reach backups that are beyond its checkpoint now.
    const mayGrow = folder === logs.at(-1)!.folder || (checkpoint?.checkpointTs ?? tsZero) >= cutTs
    const baseTs =
      checkpoint && keptTimes.find(ts => ts >= checkpoint.fromTs && (mayGrow || ts <= checkpoint.checkpointTs))
    if (baseTs !== undefined) await deleter.paths(await obsoleteFiles(folder, checkpoint!, baseTs))
    else if (!mayGrow && folder.name < `log-${nameOf(cutTs)}`) {
      const documents: string[] = []
      for await (const name of folder.files('checkpoints')) documents.push(`checkpoints/${name}`)
      await deleter.folder(folder.name, documents)
      deleted.logs.push(folder.name)
    }
  }
  return { ...result, ...deleted, files: deleter.count, warnings }
}

/** The names of the backups that are in the period, or that a point of it needs. */
function keptBackups(backups: readonly Summary[], logs: readonly Log[], cutTs: Ts): Set<string> {
  const newest = backups.findLast(({ status }) => status === 'complete')!.name
  // A backup after the newest complete one may still be running.
  const kept = new Set(backups.map(({ name }) => name).filter(name => name >= nameOf(cutTs) || name >= newest))
  for (const { checkpoint, bases } of logs) {
    const base = bases.findLast(({ ts }) => ts <= cutTs)
    if (base !== undefined && checkpoint!.checkpointTs >= cutTs) kept.add(base.name)
  }
  for (const { name, base } of [...backups].reverse()) if (base !== undefined && kept.has(name)) kept.add(base)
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
        bases.every(({ ts }) => ts > cutTs),
    )
  return [
    ...logs.flatMap(({ problems }) => problems.map(({ message }) => message)),
    ...backups
      .filter(({ name, status, ts }) => status === 'damaged' && (kept.has(name) ? ts === undefined : isOnlyBase(name)))
      .map(({ name, problem }) => `backup ${name} is damaged: ${problem!}`),
  ]
}

/** The paths of the log's files that no restore from a base at or after `baseTs` reads. */
async function obsoleteFiles(folder: LogFolder, checkpoint: LogCheckpoint, baseTs: Ts): Promise<string[]> {
  const oldNames: string[] = []
  /** Each store's first file that is needed. The later ones are not held in memory. */
  const firstKept = new Map<number, MetaFile>()
  for await (const name of folder.files('meta')) {
    const file = parseMetaName(name)
    if (file === undefined) continue
    if (reachOf(file) <= baseTs) oldNames.push(name)
    else if (file.sequence < (firstKept.get(file.storeId)?.sequence ?? Infinity)) firstKept.set(file.storeId, file)
  }
  // If the file before one of them is needed and lost, its data file stays, so that putting it back repairs the log.
  if ([...firstKept.values()].some(({ earlierMaxTs }) => earlierMaxTs > baseTs)) return []
  const bounds = [...firstKept.values()].map(({ name }) => name)
  const batches = [prunableFiles(checkpoint, [...bounds, ...oldNames], [], baseTs)]
  const dataNames: string[] = []
  for await (const name of folder.files('data'))
    if (dataNames.push(name) === batchFiles)
      batches.push(prunableFiles(checkpoint, bounds, dataNames.splice(0), baseTs))
  batches.push(prunableFiles(checkpoint, bounds, dataNames, baseTs))
  return batches.flat().map(path => `${folder.name}/${path}`)
}

class Deleter {
  count = 0

  constructor(
    readonly storage: BackupStorage,
    readonly isDryRun: boolean,
  ) {}

  async paths(paths: readonly string[]): Promise<void> {
    if (!this.isDryRun) await this.storage.delete(paths)
    this.count += paths.length
  }

  /** @param first  the files to delete before the others, in this order */
  async folder(name: string, first: readonly string[]): Promise<void> {
    const rest = new Set<string>()
    for await (const path of this.storage.files(name)) rest.add(path)
    for (const path of first) if (rest.delete(path)) await this.paths([`${name}/${path}`])
    await this.paths([...rest].map(path => `${name}/${path}`))
    if (!this.isDryRun) await this.storage.removeFolder?.(name)
  }
}
