/** Finds the logs of a location, and the points that they can restore. */
import { assert } from '../../common/assert.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { logCodec } from '../../engine/log-codec.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import { isLogFolder, mayBeBase, type LogCheckpoint } from '../../logbackup/format/continuous.js'
import { isoTimeOf, nameOf, type Summary } from '../catalog.js'
import { BackupError } from '../errors.js'
import type { BackupStorage } from '../storage/api.js'
import { LogFolder } from '../log/log-folder.js'
import { restorableOf, type Interval } from '../log/restorable.js'

export interface Base {
  readonly name: string
  readonly ts: Ts
}

export interface Log {
  readonly folder: LogFolder
  /** Undefined if the log has no usable checkpoint document. */
  readonly checkpoint: LogCheckpoint | undefined
  /** The complete backups that the log continues, oldest first. Its interval reaches from the first to the checkpoint. */
  readonly bases: readonly Base[]
  /** The backups in its interval that cannot be restored. */
  readonly damaged: readonly Summary[]
  /** Of its checkpoint documents. */
  readonly problems: readonly BackupError[]
}

export type RestorableLog = Log & { readonly checkpoint: LogCheckpoint }

export const isRestorable = (log: Log): log is RestorableLog => log.bases.length > 0

export const timeText = (ts: Ts): string => isoTimeOf(ts).replace('T', ' ')

export const logFoldersOf = async (
  storage: BackupStorage,
  codec: LogCodec = storage.codec ?? logCodec,
): Promise<LogFolder[]> =>
  (await storage.folders())
    .filter(isLogFolder)
    .sort()
    .map(name => new LogFolder(storage, name, codec))

/** The folder that `create --continuous` leaves in a location, from its check that the stores share it. */
export const logCheckFolder = 'log-check'

/** The logs of a location, oldest first. @param backups  as `listBackups` returns them */
export async function readLogs(storage: BackupStorage, backups: readonly Summary[], codec?: LogCodec): Promise<Log[]> {
  const logs: Log[] = []
  for (const folder of await logFoldersOf(storage, codec)) {
    const { checkpoint, problems } = await folder.readCheckpoint()
    const inInterval = backups.flatMap(({ name, status, clusterId, ts: text, log, isAheadOfLog }) => {
      if (isAheadOfLog === true) return []
      if (status !== 'complete' || checkpoint === undefined || clusterId !== checkpoint.clusterId) return []
      const ts = BigInt(text!) as Ts
      return ts >= checkpoint.fromTs && ts <= checkpoint.checkpointTs ? { name, ts, log } : []
    })
    // A backup that was not taken beside this log may be of a copy of the cluster. A manifest without the field `log` does not say.
    const bases = inInterval.flatMap(({ log, ...base }) =>
      log === undefined || (log === folder.name && mayBeBase(checkpoint?.bases, base.ts)) ? base : [],
    )
    const damaged = backups.filter(
      ({ name, status, log }) =>
        status === 'damaged' &&
        checkpoint !== undefined &&
        (log === undefined || log === folder.name) &&
        name >= nameOf(checkpoint.fromTs) &&
        name <= nameOf(checkpoint.checkpointTs),
    )
    logs.push({ folder, checkpoint, bases, damaged, problems })
  }
  return logs
}

/**
 * Whether the log has passed a backup that was taken beside it, and does not list it. Either the backup is of another cluster than the one
 * that has continued the log, or the checkpoint was written during the backup and the later ones are missing.
 */
export const isUnlisted = ({ log, ts, isAheadOfLog }: Summary, { folder, checkpoint }: Log): boolean =>
  log === folder.name &&
  isAheadOfLog !== true &&
  ts !== undefined &&
  BigInt(ts) <= (checkpoint?.checkpointTs ?? 0n) &&
  !mayBeBase(checkpoint?.bases, BigInt(ts) as Ts)

/** An interval's bounds, as decimal timestamps and as UTC times. */
export type IntervalText = Readonly<Record<'fromTs' | 'toTs' | 'from' | 'to', string>>

/** Its own bounds are the oldest and the newest restorable point. */
export interface LogSummary extends Partial<IntervalText> {
  readonly name: string
  /** `damaged`: some points of the log may not be restorable. `incomplete`: the log has no base or no checkpoint. */
  readonly status: 'restorable' | 'incomplete' | 'damaged'
  readonly problem?: string
  /** The restorable points, oldest first. A missing file ends an interval, and the next base starts another. */
  readonly intervals?: readonly IntervalText[]
  /** A UTC time, if the files of the earlier points were not looked for. */
  readonly checkedFrom?: string
}

const textOf = ({ fromTs, toTs }: Interval): IntervalText => ({
  fromTs: String(fromTs),
  toTs: String(toTs),
  from: timeText(fromTs),
  to: timeText(toTs),
})

export const damageText = ({ name, problem, isArchived }: Summary): string =>
  `backup ${name} is ${isArchived ? 'archived' : 'damaged'}: ${problem!}`

/** `list` looks for the log's files after the bases of this period before the checkpoint, and at least after the newest base. */
const checkedMs = 48 * 3_600_000

export async function summarizeLog(log: Log, checksAll = false): Promise<LogSummary> {
  const { name } = log.folder
  // A damaged base costs no point if an earlier one is intact.
  const lostBase = log.damaged.find(backup => log.bases.every(base => base.name > backup.name))
  const damage = log.problems[0]?.message ?? (lostBase && damageText(lostBase))
  if (!isRestorable(log)) {
    if (damage !== undefined) return { name, status: 'damaged', problem: damage }
    const lack = log.checkpoint === undefined ? 'it has no checkpoint' : 'no complete backup lies in its interval'
    return { name, status: 'incomplete', problem: `${lack}: run \`karst backup create --continuous\`` }
  }
  const sinceMs = checksAll ? 0 : physicalOf(log.checkpoint.checkpointTs) - checkedMs
  const bases = log.bases.filter(base => physicalOf(base.ts) >= sinceMs || base === log.bases.at(-1))
  const { intervals: checked, problem: hole } = await restorableOf({ ...log, bases })
  const intervals = [{ ...checked[0]!, fromTs: log.bases[0]!.ts }, ...checked.slice(1)]
  const steps = await log.folder.registryFiles(log.checkpoint, log.bases[0]!.ts)
  const problem = hole?.message ?? steps.problems[0]?.message ?? damage
  return {
    name,
    ...(problem === undefined ? { status: 'restorable' } : { status: 'damaged', problem }),
    ...textOf({ fromTs: intervals[0]!.fromTs, toTs: intervals.at(-1)!.toTs }),
    intervals: intervals.map(textOf),
    ...(bases.length < log.bases.length && { checkedFrom: timeText(bases[0]!.ts) }),
  }
}

/** The last log that was started before a backup. */
export const logAt = (logs: readonly Log[], backupName: string): Log | undefined =>
  logs.findLast(({ folder }) => folder.name <= `log-${backupName}`)

export interface Point {
  readonly log: RestorableLog
  readonly base: Base
  readonly toTs: Ts
}

/** A time stands for all timestamps of its millisecond, and the latest restorable one of them is taken. */
export type WantedPoint = 'latest' | { readonly fromTs: Ts; readonly toTs: Ts }

/**
 * Chooses the log and the base for a point.
 * @param baseName  default: the newest base at or before the point
 * @throws BackupError if the point is outside every interval
 */
export function findPoint(storage: BackupStorage, logs: readonly Log[], wanted: WantedPoint, baseName?: string): Point {
  const restorable = logs.filter(isRestorable)
  for (const log of [...restorable].reverse()) {
    const { checkpointTs } = log.checkpoint
    if (wanted !== 'latest' && wanted.fromTs > checkpointTs) continue
    const toTs = wanted === 'latest' || wanted.toTs > checkpointTs ? checkpointTs : wanted.toTs
    const base = log.bases.findLast(({ name, ts }) => ts <= toTs && (baseName ?? name) === name)
    if (base === undefined) continue
    if (wanted === 'latest' && baseName === undefined) checkIsNewest(logs, log)
    if (baseName === undefined) checkOneHistory(logs, { log, base, toTs }, wanted)
    assert(log.checkpoint.fromTs <= base.ts && toTs <= checkpointTs, "a restore stays within its log's interval")
    return { log, base, toTs }
  }
  const problems = logs
    .flatMap(log => [...log.problems.map(({ message }) => message), ...log.damaged.map(damageText)])
    .map(text => `\n${text}`)
    .join('')
  if (restorable.length === 0) {
    const advice = '`karst backup list` shows what it has, and `karst backup create --continuous` starts a log'
    throw new BackupError(
      'NoBackup',
      `${storage.describe('')} has no log with a complete base backup. ${advice}${problems}`,
    )
  }
  const intervals = restorable.map(
    ({ bases, checkpoint }) => `${timeText(bases[0]!.ts)} to ${timeText(checkpoint.checkpointTs)}`,
  )
  const what = wanted === 'latest' ? 'the latest point' : timeText(wanted.toTs)
  throw new BackupError(
    'PointUnavailable',
    `${what} cannot be restored${baseName === undefined ? '' : ` from backup ${baseName}`}. Nothing was written. The ` +
      `restorable ${intervals.length === 1 ? 'interval is' : 'intervals are'} ${intervals.join(', and ')}${problems}`,
  )
}

/** Logs that overlap in time are of a cluster and its copy, which have different data at the same timestamps. */
function checkOneHistory(logs: readonly Log[], { log, base, toTs }: Point, wanted: WantedPoint): void {
  const fromTs = wanted === 'latest' ? log.checkpoint.fromTs : toTs
  for (const { folder, checkpoint, bases, damaged } of logs) {
    const other = [...damaged, ...bases].findLast(({ name }) => wanted === 'latest' || name <= nameOf(toTs))
    if (folder === log.folder || other === undefined || checkpoint!.checkpointTs < fromTs) continue
    throw new BackupError(
      'LocationMismatch',
      `${log.folder.name} and ${folder.name} overlap in time, as the logs of a cluster and of its copy do. Nothing was written. ` +
        `Give the name of a base after the location: ${base.name} for the first, or ${other.name} for the second`,
    )
  }
}

/** A damaged checkpoint may be the newest, and a later log may have lost its base. Each is an error, and not a reason to restore less. */
function checkIsNewest(logs: readonly Log[], chosen: RestorableLog): void {
  const { checkpointTs } = chosen.checkpoint
  const known = timeText(checkpointTs)
  const [problem] = logs.slice(logs.indexOf(chosen)).flatMap(({ problems }) => problems)
  if (problem !== undefined)
    throw new BackupError(problem.code, `the latest point is not known: ${problem.message}, such as '${known}'`)
  const later = logs.findLast(
    ({ bases, checkpoint }) => bases.length === 0 && (checkpoint?.checkpointTs ?? 0n) > checkpointTs,
  )
  if (later === undefined) return
  const lack = later.damaged.map(damageText).at(-1) ?? 'its base is unfinished or missing'
  throw notLatest(`${later.folder.name} reaches ${timeText(later.checkpoint!.checkpointTs)}, but ${lack}`, checkpointTs)
}

export const notLatest = (reason: string, restorableTs: Ts): BackupError =>
  new BackupError(
    'PointUnavailable',
    `the latest point cannot be restored: ${reason}. Nothing was written. To accept the loss of all changes after ` +
      `${timeText(restorableTs)}, pass --to ${restorableTs}`,
  )
