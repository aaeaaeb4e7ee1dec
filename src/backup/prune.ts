/**
 * Deletes the backups and log files that no point of a recent period needs.
 *
 * A location may be a copy that is under way, or have lost files that can be put back. So something is deleted only if a file that is
 * present shows it to be unneeded, and never because another one is absent.
 */
import { assert } from '../common/assert.js'
import { composeTs, physicalOf, type Ts } from '../common/ids.js'
import { laterTs, tsZero } from '../common/keys/ts-codec.js'
import { logFolders, numberedPath } from '../logbackup/format/continuous.js'
import { chainOf, listBackups, manifestPath, nameOf, planPath, type Summary } from './catalog.js'
import { Deleter } from './deleter.js'
import { BackupError, isArchived } from './errors.js'
import { checkOneCluster } from './location.js'
import {
  damageText,
  isRestorable,
  isUnlisted,
  logAt,
  logCheckFolder,
  readLogs,
  timeText,
  type Log,
} from './points/intervals.js'
import { pruneLog } from './log/prune-log.js'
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
  const backups = await listForPrune(storage, nowMs - keepMs)
  const logs = await readLogs(storage, backups)
  const complete = backups.filter(({ status }) => status === 'complete')
  if (complete.length === 0)
    throw new BackupError('NoBackup', `${storage.describe('')} has no complete backup, so nothing was deleted`)
  const warnings: string[] = []
  let newestTs = complete.map(tsOf).reduce(laterTs, tsZero)
  for (const log of logs.filter(isRestorable)) {
    const { intervals, problem } = await restorableOf({ ...log, bases: log.bases.slice(-1) })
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

  const held = backups.filter(({ name }, at) => {
    const next = backups[at + 1]
    return name < nameOf(cutTs) && next?.isArchived === true && next.ts === undefined && kept.has(next.name)
  })
  if (held.length > 0)
    warnings.push(
      `${held.length} backups from before the period are kept, because the next one's manifest is archived and may name them as ` +
        'its base. Let the bucket archive only objects that are older than --keep plus the time between full backups',
    )

  const deleter = new Deleter(storage, isDryRun)
  const deleted = { backups: [] as string[], logs: [] as string[] }
  for (let at = backups.length - 1; at >= 0; at--) {
    const { name } = backups[at]!
    // Without its plan, `create` does not take the rest of a backup for one to resume.
    if (!kept.has(name) && (await deleter.folder(name, [planPath, manifestPath]))) deleted.backups.unshift(name)
    // A backup that is locked stays restorable, and so do the points after it.
    else kept.add(name).add(neededBy(backups, at) ?? name)
  }
  const left = backups.filter(({ name }) => kept.has(name))
  for (const log of logs) {
    const { folder, checkpoint, bases } = log
    const isOver = hasEnded(log, state)
    const isUsed = left.some(one => one.log === folder.name || bases.some(({ name }) => name === one.name))
    // A store may still write to the newest log.
    if (isOver && !isUsed && log !== logs.at(-1)) {
      const last = [`${logFolders.checkpoints}/`, numberedPath(checkpoint?.number ?? 0)]
      if (await deleter.folder(folder.name, [], last)) deleted.logs.push(folder.name)
    } else if (checkpoint !== undefined) {
      const oldest = left.find(({ name }) => name >= nameOf(checkpoint.fromTs))
      const baseTs = oldest?.ts === undefined ? undefined : tsOf(oldest)
      // Without a base from before the period, one may be missing that needs the log's first files.
      if (baseTs !== undefined && (isOver || baseTs <= cutTs)) await pruneLog(deleter, folder, checkpoint, baseTs)
    }
  }
  const { count, refused, refusal } = deleter
  if (refusal !== undefined && count === 0) throw refusal
  if (refusal !== undefined)
    warnings.push(`${refused} files are locked or forbidden, and stay until a later prune: ${refusal.message}`)
  return { ...result, ...deleted, files: count, warnings }
}

/**
 * Lists the files of only those backups that decide what is deleted: the newest, and those that may be before the period.
 * @param latestCutMs  the period starts here or earlier
 */
async function listForPrune(storage: BackupStorage, latestCutMs: number): Promise<Summary[]> {
  const newest = await chainOf(storage, undefined).catch((error: unknown) => {
    if (!(error instanceof BackupError) || error.code.startsWith('Storage')) throw error
    return []
  })
  const newestMs = physicalOf(BigInt(newest.at(-1)?.manifest.ts ?? 0) as Ts)
  const lastOld = nameOf(composeTs(Math.max(0, Math.floor(Math.min(latestCutMs, newestMs))), 0))
  const isChecked = (name: string): boolean => name <= lastOld || newest.some(({ folder }) => folder.name === name)
  // Archived data is not lost, so it changes nothing about what the period needs.
  const options = { acceptsArchived: true }
  const backups = await listBackups(storage, isChecked, options)
  const complete = backups.findLast(({ status }) => status === 'complete')
  return complete === undefined || isChecked(complete.name) ? backups : await listBackups(storage, true, options)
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
    const needed = neededBy(backups, at)
    if (needed !== undefined && kept.has(backups[at]!.name)) kept.add(needed)
  }
  return kept
}

/** The backup that another one builds on. Without a readable manifest, it may be the last that was finished before it. */
const neededBy = (backups: readonly Summary[], at: number): string | undefined =>
  backups[at]!.ts === undefined ? backups[at - 1]?.name : backups[at]!.base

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
    ...logs.flatMap(({ problems }) => problems.filter(one => !isArchived(one)).map(({ message }) => message)),
    ...backups
      .filter(({ status }) => status === 'damaged')
      .filter(one => (kept.has(one.name) && one.ts === undefined && !one.isArchived) || isOnlyBase(one.name))
      .map(damageText),
  ]
}
