import {
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { fileMode, makePrivateFolder } from './private-files.js'

/** Writes a file atomically and durably: temporary file, fsync, rename, fsync of the folder. */
export function writeFileDurably(path: string, text: string, mode = fileMode): void {
  const temporary = `${path}.new`
  // Remove a leftover temporary file first. It may be a link, whose target must not be overwritten.
  removeFile(temporary)
  const fd = openSync(temporary, 'wx', mode)
  try {
    // On a nearly full disk a single write may be short. writeFileSync continues, and so gets the error.
    writeFileSync(fd, text)
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
  renameSync(temporary, path)
  syncFolder(dirname(path))
}

export function syncFolder(path: string): void {
  const fd = openSync(path, 'r')
  try {
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
}

export function readFileIfThere(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (isCode(error, 'ENOENT')) return undefined
    throw error
  }
}

export const isCode = (error: unknown, code: string): boolean =>
  error instanceof Error && (error as NodeJS.ErrnoException).code === code

export function ensureFolder(...parts: readonly string[]): string {
  const path = join(...parts)
  makePrivateFolder(path)
  return path
}

export const removeFile = (path: string): void => {
  rmSync(path, { force: true })
}

export interface DiskSpace {
  readonly capacityBytes: number
  readonly availableBytes: number
  /** The file system can create almost no more files. `availableBytes` is then 0. */
  readonly isOutOfInodes?: boolean
  /** The part of the available bytes that came from releasing the placeholder file. It is not for new writes. */
  readonly heldBackBytes?: number
  /** With `raftstore.capacity`: what the engine and the Raft log leave of it, even if the disk has less. */
  readonly quotaBytes?: number
  /** The Raft log's volume, if it has one of its own. */
  readonly raftLog?: DiskSpace
  /** This store's part of a disk that several stores use. */
  readonly share?: Pick<DiskSpace, 'capacityBytes' | 'availableBytes'>
}

/** The device that holds a path, following links. undefined: the path does not exist or cannot be read. */
export function deviceOf(path: string): number | undefined {
  try {
    return statSync(path).dev
  } catch (error) {
    ignore(error, 'opening the path reports what is wrong with it')
    return undefined
  }
}

/**
 * A name for the file system of a path. All processes of a machine get the same one until it reboots, also in different containers.
 * @param machine  stands for the machine if the kernel's boot id cannot be read
 */
export function diskIdOf(path: string, machine: string): string {
  return `${bootId() ?? machine}.${deviceOf(path) ?? 0}`
}

/** Identifies the running kernel, and so the machine until it reboots. */
export function bootId(): string | undefined {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  } catch (error) {
    ignore(error, 'only Linux has a boot id')
    return undefined
  }
}

/** Whether an error means that the disk, its inodes or the user's quota are used up. */
export const isNoSpace = (error: unknown): boolean => isCode(error, 'ENOSPC') || isCode(error, 'EDQUOT')

/**
 * Writes a temporary file. Unlike statfs, this respects quotas and the blocks that are reserved for root.
 * @throws the error of the system call that failed
 */
export function probeSpace(folder: string, bytes: number): void {
  const path = join(folder, 'space-probe.new')
  removeFile(path)
  try {
    writeFileSync(path, new Uint8Array(bytes), { flag: 'wx', mode: fileMode })
  } finally {
    removeFile(path)
  }
}

/** A flush or a compaction needs several new files. With fewer free inodes than this, a disk counts as full. */
const freeInodesMin = 32

/** Some file systems have no inode limit and report 0 free inodes, so that figure needs confirmation. */
function canCreateFile(folder: string): boolean {
  try {
    probeSpace(folder, 0)
    return true
  } catch (error) {
    return !isNoSpace(error)
  }
}

export function diskSpace(path: string): DiskSpace {
  const { blocks, bavail, bsize, files, ffree } = statfsSync(path)
  if (files > 0 && ffree < freeInodesMin && (ffree > 0 || !canCreateFile(path)))
    return { capacityBytes: blocks * bsize, availableBytes: 0, isOutOfInodes: true }
  return { capacityBytes: blocks * bsize, availableBytes: bavail * bsize }
}
