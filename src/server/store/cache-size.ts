import { totalmem } from 'node:os'

const mib = 1 << 20
/** Several stores may share a machine, and each has its own heap, memtables and log beside the cache. */
const partOfMemory = 10
const automaticMin = 64 * mib
const automaticMax = 1024 * mib

/** What this process may have: the machine's memory, or less where a control group says so. */
const memoryBytes = (): number => Math.min(totalmem(), process.constrainedMemory() || Infinity)

/** @param configured  `storage.block-cache.capacity`; 0: as the memory is. @returns bytes of the engine's caches */
export function cacheBytesOf(configured: number, memory = memoryBytes()): number {
  if (configured > 0) return Math.max(mib, configured)
  return Math.round(Math.min(automaticMax, Math.max(automaticMin, memory / partOfMemory)))
}
