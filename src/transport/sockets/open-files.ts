import { readdirSync, statSync } from 'node:fs'

const folder = '/proc/self/fd'

/** The number of files and sockets that this process has open, or 0 if unknown. Linux 6.2 reports a count; older kernels need a listing. */
export function openFiles(): number {
  try {
    return statSync(folder).size || readdirSync(folder).length
  } catch {
    return 0
  }
}
