import { statSync, type Stats } from 'node:fs'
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
export function exposureOf(path: string, found: Stats, isPrivate = isPrivateMode(found)): string | undefined {
  if (process.platform === 'win32' || !found.isFile() || isPrivate) return undefined
  const mode = (found.mode & 0o777).toString(8)
  return `can be read or written by other users (mode ${mode}); run: chmod 600 ${shellWord(path)}`
}

/** A key's group may read it, whoever owns it, because keys are often handed to a service that way. */
export const exposingKeyBits = 0o026

/** Like `exposureOf`, for a key. */
export function keyExposureAt(path: string): string | undefined {
  try {
    const found = statSync(path)
    return exposureOf(path, found, (found.mode & exposingKeyBits) === 0)
  } catch (error) {
    ignore(error, 'reading the file reports what is wrong with it')
    return undefined
  }
}
