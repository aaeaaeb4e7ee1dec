import type { Stats } from 'node:fs'

/**
 * Whether a secret file is closed to other users. Its owner may read it. So may its group if root owns it, which is how Kubernetes,
 * Docker and systemd hand a secret to a service.
 */
export function isPrivateMode({ mode, uid, gid }: Pick<Stats, 'mode' | 'uid' | 'gid'>): boolean {
  if ((mode & 0o077) === 0) return true
  // Refuse a writable file of root's own group: that results from a loose umask, and not from a deliberate choice.
  return uid === 0 && (mode & 0o037) === 0 && (gid !== 0 || (mode & 0o200) === 0)
}
