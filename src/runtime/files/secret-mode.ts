import { statSync } from 'node:fs'
import type { Stats } from 'node:fs'
import { ignore } from '../../common/assert.js'
import { shellWord } from '../../common/shell.js'

/**
 * Whether a secret file is closed to other users. Its owner may read it. So may its group if root owns it, which is how Kubernetes,
 * Docker and systemd hand a secret to a service.
 */
export function isPrivateMode({ mode, uid, gid }: Pick<Stats, 'mode' | 'uid' | 'gid'>): boolean {
  if ((mode & 0o077) === 0) return true
  // Refuse a writable file of root's own group: that results from a loose umask, and not from a deliberate choice.
  return uid === 0 && (mode & 0o037) === 0 && (gid !== 0 || (mode & 0o200) === 0)
}

/** @returns the rest of a sentence that begins with the file's name; undefined if the file is private */
export function exposureOf(path: string, found: Stats): string | undefined {
  if (process.platform === 'win32' || !found.isFile() || isPrivateMode(found)) return undefined
  const mode = (found.mode & 0o777).toString(8)
  return `can be read or written by other users (mode ${mode}); run: chmod 600 ${shellWord(path)}`
}

/** Like `exposureOf`, for a file that has not been opened. */
export function exposureAt(path: string): string | undefined {
  try {
    return exposureOf(path, statSync(path))
  } catch (error) {
    ignore(error, 'reading the file reports what is wrong with it')
    return undefined
  }
}
