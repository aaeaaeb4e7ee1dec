import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { cgroupFolders, textOf } from './cgroups.js'

/** The cores that this process may use: those of its affinity mask, or fewer where a cgroup has a CPU quota. */
export function usableCores(root = '/'): number {
  const quotas = cgroupFolders('cpu', root).map(folder => {
    const [quota, period] = (
      textOf(join(folder, 'cpu.max')) ||
      ['quota', 'period'].map(part => textOf(join(folder, `cpu.cfs_${part}_us`))).join(' ')
    )
      .trim()
      .split(/\s+/)
      .map(Number)
    return quota! / period!
  })
  return Math.min(availableParallelism(), ...quotas.filter(cores => cores > 0))
}
