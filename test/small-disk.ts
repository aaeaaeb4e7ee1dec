// A small tmpfs in a user and mount namespace of its own, for tests with a disk that is really full.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync, statfsSync, writeFileSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Test } from 'tap'
import { isNoSpace } from '../src/runtime/files/files.js'

/** The options of a test that needs a SmallDisk. */
export const needsMounts = { skip: spawnSync('unshare', ['-rm', 'true']).status !== 0 && 'needs user namespaces' }

/** Uses up the bytes or the inodes of the file system of `folder`, but for `spare` bytes or inodes. */
export function fillDisk(folder: string, what: 'bytes' | 'inodes', spare = 0): void {
  const filler = join(folder, 'filler')
  mkdirSync(filler, { recursive: true })
  if (what === 'inodes') {
    for (let left = statfsSync(folder).ffree; left > spare; left--) writeFileSync(join(filler, String(left)), '')
    return
  }
  const fd = openSync(join(filler, 'bytes'), 'a')
  try {
    const { bavail, bsize } = statfsSync(folder)
    writeSync(fd, new Uint8Array(Math.max(0, bavail * bsize - spare)))
  } catch (error) {
    // Another process has taken the last bytes.
    if (!isNoSpace(error)) throw error
  } finally {
    closeSync(fd)
  }
}

export function freeDisk(folder: string): void {
  rmSync(join(folder, 'filler'), { recursive: true, force: true })
}

export class SmallDisk {
  private constructor(
    /** The mount point, for the programs that `command` starts. */
    readonly path: string,
    readonly holderPid: number,
  ) {}

  static async mount(t: Test, mebibytes: number, inodes = 500): Promise<SmallDisk> {
    const path = mkdtempSync(join(tmpdir(), 'karst-small-disk-'))
    const script = `mount -t tmpfs -o size=${mebibytes}m,nr_inodes=${inodes} none "$0" && echo && exec cat`
    const holder = spawn('unshare', ['-rm', 'sh', '-c', script, path])
    t.teardown(async () => {
      holder.stdin.end()
      await once(holder, 'exit')
      rmSync(path, { recursive: true })
    })
    await once(holder.stdout, 'data')
    return new SmallDisk(path, holder.pid!)
  }

  /** The mount point, for this process. */
  get outside(): string {
    return `/proc/${this.holderPid}/root${this.path}`
  }

  /** The arguments of `spawn` that run a program where the disk is mounted. */
  command(...words: readonly string[]): [string, string[]] {
    return ['nsenter', ['-t', String(this.holderPid), '-U', '-m', '--preserve-credentials', ...words]]
  }

  remount(mode: 'ro' | 'rw'): void {
    execFileSync(...this.command('mount', '-o', `remount,bind,${mode}`, this.path))
  }
}
