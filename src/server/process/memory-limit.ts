import { readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { join } from 'node:path'

function textOf(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    // Not Linux, or this level of the hierarchy has no such file.
    return ''
  }
}

/**
 * The lowest memory limit of this process's cgroup and its ancestors, such as a systemd slice or a Kubernetes pod. Node's
 * `process.constrainedMemory()` reads only the process's own cgroup.
 * @returns bytes; Infinity without a limit
 */
export function cgroupMemoryLimit(root = '/'): number {
  let limit = Infinity
  for (const [, controllers = '', path = ''] of textOf(join(root, 'proc/self/cgroup')).matchAll(/^\d+:([^:\n]*):(.*)$/gm)) {
    const files = controllers === '' ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes']
    if (controllers !== '' && !controllers.split(',').includes('memory')) continue
    const names = path.split('/')
    for (let depth = 1; depth <= names.length; depth++) {
      const folder = join(root, 'sys/fs/cgroup', controllers, ...names.slice(0, depth))
      for (const file of files) limit = Math.min(limit, Number(textOf(join(folder, file))) || Infinity)
    }
  }
  // Version 1 writes "no limit" as a number near 2^63.
  return limit > Number.MAX_SAFE_INTEGER ? Infinity : limit
}

/** What this process may use: the machine's memory, or less where a cgroup limits it. */
export const usableMemoryBytes = (): number => Math.min(totalmem(), cgroupMemoryLimit())
