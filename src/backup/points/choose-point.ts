/** Chooses the log, the base and the timestamp of a restore to a point. `karst backup status` makes the same choice. */
import type { Ts } from '../../common/ids.js'
import type { RestoreRecord } from '../../meta/files/restore-record.js'
import { chainOf, listBackups, nameOf, type Summary } from '../catalog.js'
import { BackupError } from '../errors.js'
import { checkFiles, piecesOf } from '../pieces.js'
import type { BackupStorage } from '../storage/api.js'
import {
  damageText,
  findPoint,
  logAt,
  notLatest,
  readLogs,
  timeText,
  type Point,
  type WantedPoint,
} from './intervals.js'

export interface PointQuery {
  readonly to: WantedPoint
  /** The base. Default: the newest one before the point. */
  readonly name?: string | undefined
}

/** It lists the files of all backups only if the one that it would take is damaged, or if it finds none. */
export async function choosePoint(
  storage: BackupStorage,
  earlier: RestoreRecord | undefined,
  options: PointQuery,
): Promise<Point> {
  try {
    const point = await chooseAmong(await listBackups(storage, false), storage, earlier, options)
    const problem = await checkFiles((await chainOf(storage, point.base.name)).flatMap(piecesOf))
    if (problem !== undefined) throw problem
    return point
  } catch (error) {
    if (!(error instanceof BackupError) || error.code.startsWith('Storage')) throw error
    return await chooseAmong(await listBackups(storage), storage, earlier, options)
  }
}

/** The same command resumes its restore, even if the location has got a later point or a newer base since. */
export async function chooseAmong(
  backups: readonly Summary[],
  storage: BackupStorage,
  earlier: RestoreRecord | undefined,
  { to, name }: PointQuery,
): Promise<Point> {
  const logs = await readLogs(storage, backups)
  if (earlier?.point !== undefined && (name ?? earlier.name) === earlier.name) {
    const ts = BigInt(earlier.ts) as Ts
    const isWanted = to === 'latest' || (to.fromTs <= ts && ts <= to.toTs)
    const isHere = logs.some(
      ({ checkpoint, bases }) =>
        checkpoint?.clusterId === earlier.clusterId && bases.some(base => base.name === earlier.name),
    )
    if (isWanted && isHere) return findPoint(storage, logs, { fromTs: ts, toTs: ts }, earlier.name)
  }
  const point = findPoint(storage, logs, to, name)
  const newest = backups.findLast(({ status }) => status === 'complete')!
  if (to !== 'latest' || name !== undefined) return point
  if (BigInt(newest.ts!) <= point.toTs) {
    for (const later of backups.filter(one => one.name > nameOf(point.toTs))) {
      if (later.status === 'damaged') throw notLatest(damageText(later), point.toTs)
      // A base begins only once its log has a checkpoint.
      const log = logAt(logs, later.name)
      if (log !== undefined && log.checkpoint === undefined)
        throw notLatest(`${log.folder.name} has no checkpoint, and backup ${later.name} has no manifest`, point.toTs)
    }
    return point
  }
  const end = timeText(point.toTs)
  throw new BackupError(
    'PointUnavailable',
    `the log ends at ${end}, and backup ${newest.name} is newer. Restore that without --to, or the log's end with --to '${end}'`,
  )
}
