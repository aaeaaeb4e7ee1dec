import { totalmem } from 'node:os'
import { join } from 'node:path'
import { cgroupFolders, textOf } from './cgroups.js'

/**
 * The lowest memory limit of this process's cgroup and its ancestors, such as a systemd slice or a Kubernetes pod. Node's
 * `process.constrainedMemory()` reads only the process's own cgroup.
 * @returns bytes; Infinity without a limit
 */
export function cgroupMemoryLimit(root = '/'): number {
  const limit = Math.min(
    ...cgroupFolders('memory', root).flatMap(folder =>
      ['memory.max', 'memory.high', 'memory.limit_in_bytes'].map(
        file => Number(textOf(join(folder, file))) || Infinity,
      ),
    ),
  )
  // Version 1 writes "no limit" as a number near 2^63.
  return limit > Number.MAX_SAFE_INTEGER ? Infinity : limit
}

/** What this process may use: the machine's memory, or less where a cgroup limits it. */
export const usableMemoryBytes = (): number => Math.min(totalmem(), cgroupMemoryLimit())
