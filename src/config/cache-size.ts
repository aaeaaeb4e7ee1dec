import { usableMemoryBytes } from '../runtime/process/memory-limit.js'

const mib = 1 << 20
/** The cache gets only a tenth of the memory: several stores may share a machine, and each also has a heap, memtables and a log. */
const partOfMemory = 10
const automaticMin = 64 * mib
const automaticMax = 1024 * mib

/** @param configured  `storage.block-cache.capacity`; 0: sized from the memory. @returns bytes of the engine's caches */
export function cacheBytesOf(configured: number, memory = usableMemoryBytes()): number {
  if (configured > 0) return Math.max(mib, configured)
  return Math.round(Math.min(automaticMax, memory / 4, Math.max(automaticMin, memory / partOfMemory)))
}

/** A store's heaps and its default memory limits fit into this. */
const workingBytes = 4096 * mib

/**
 * The cache of a store that has `memory` to itself. What the store does not need is divided equally between this cache and the kernel's,
 * which holds the compressed files.
 */
export const dedicatedCacheBytes = (memory: number): number =>
  Math.max(cacheBytesOf(0, memory), Math.floor((memory - workingBytes) / 2))
