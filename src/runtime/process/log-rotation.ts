/**
 * Rotates a log file by size, and deletes its old copies. A node and its stores append to one file, which the rotation libraries
 * do not support. So one process renames the file, and every process reopens it when it finds another file under its name.
 */
import { lstat, readdir, rename, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isCode } from '../files/files.js'

/** Each limit is 0 for none. */
export interface RotationLimits {
  readonly bytesMax: number
  readonly daysMax: number
  readonly copiesMax: number
}

export interface RotatedLog {
  readonly file: string
  readonly limits: RotationLimits
  /** The inode of the file that this process writes to. */
  readonly inode: number
  /** False in the stores of `karst node`, which leave the renaming and deleting to it. */
  readonly isOwner: boolean
  readonly reopen: () => void
}

const checkMs = 1_000
const pruneMs = 3_600_000
const dayMs = 86_400_000
/** The suffix of a copy: the time of its rotation in UTC, as in `karst.log.2027-01-05T13-03-07.123`. */
const copySuffix = /^\.\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}$/

const unlessMissing = (error: unknown): undefined => {
  if (isCode(error, 'ENOENT')) return undefined
  throw error
}

/** Deletes the copies beyond the limits. It leaves every other file alone, such as the copies that logrotate has made. */
export async function pruneCopies(file: string, { daysMax, copiesMax }: RotationLimits, nowMs: number): Promise<void> {
  const folder = dirname(file)
  const own = basename(file)
  const names = (await readdir(folder)).filter(name => name.startsWith(own) && copySuffix.test(name.slice(own.length)))
  for (const [newer, name] of names.sort().reverse().entries()) {
    const stats = await lstat(join(folder, name)).catch(unlessMissing)
    if (stats?.isFile() !== true) continue
    const isSurplus = copiesMax > 0 && newer >= copiesMax
    if (isSurplus || (daysMax > 0 && nowMs - stats.mtimeMs > daysMax * dayMs))
      await rm(join(folder, name), { force: true })
  }
}

/** Rotates the file if it is due, and reopens it if it has been renamed. @returns whether it was reopened */
export async function rotateIfDue(
  { file, limits, inode, isOwner, reopen }: RotatedLog,
  nowMs: number,
): Promise<boolean> {
  const stats = await lstat(file).catch(unlessMissing)
  // A pipe, a device or a link such as /dev/stderr is not this log's to rename.
  if (limits.bytesMax === 0 || stats?.isFile() === false) return false
  if (stats?.ino === inode) {
    if (!isOwner || stats.size < limits.bytesMax) return false
    await rename(file, `${file}.${new Date(nowMs).toISOString().slice(0, -1).replaceAll(':', '-')}`)
  }
  reopen()
  return true
}

/**
 * Checks a log once a second, without blocking on its disk.
 * @param current  returns the log as it is open now, or undefined if it is no file or has no limits
 * @param onFailure  called when a check fails after one that did not
 */
export function keepRotating(current: () => RotatedLog | undefined, onFailure: (reason: string) => void): void {
  let isChecking = false
  let hasFailed = false
  let pruned = { atMs: 0, settings: '' }
  const check = async (log: RotatedLog): Promise<void> => {
    const nowMs = Date.now()
    const settings = JSON.stringify([log.file, log.limits])
    const isRotated = await rotateIfDue(log, nowMs)
    if (!log.isOwner || !(isRotated || settings !== pruned.settings || nowMs - pruned.atMs >= pruneMs)) return
    pruned = { atMs: nowMs, settings }
    await pruneCopies(log.file, log.limits, nowMs)
  }
  setInterval(() => {
    const log = current()
    if (log === undefined || isChecking) return
    isChecking = true
    void check(log)
      .then(
        () => {
          hasFailed = false
        },
        (error: unknown) => {
          if (!hasFailed) onFailure((error as Error).message)
          hasFailed = true
        },
      )
      .finally(() => {
        isChecking = false
      })
  }, checkMs).unref()
}
