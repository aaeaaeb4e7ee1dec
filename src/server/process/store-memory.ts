/** Applies a store's memory options to its process. All of them are set once, before the store starts. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { ignore } from '../../common/assert.js'
import { addon } from '../../engine/native.js'
import type { MemoryOptions } from '../../config/tuning-fields.js'
import { usableMemoryBytes } from '../../runtime/process/memory-limit.js'
import { MemoryRelease, releaseCheckMs, type ReleasePort } from '../../runtime/process/memory-release.js'
import { workerNodeFlags } from './nodejs-flags.js'

/** Sizes the workers' heaps, sets malloc's thresholds unless glibc's own variables do, and returns unused memory from now on. */
export function limitStoreMemory({ limitBytes, semiSpaceBytes, mallocTrimBytes, releaseMs }: MemoryOptions): void {
  for (const flag of workerNodeFlags(semiSpaceBytes)) setFlagsFromString(flag)
  const { MALLOC_TRIM_THRESHOLD_: trim, MALLOC_MMAP_THRESHOLD_: mmap, GLIBC_TUNABLES: tunables = '' } = process.env
  const isTuned = trim !== undefined || mmap !== undefined || /malloc\.(trim|mmap)_threshold/.test(tunables)
  // The same ratio as between glibc's own thresholds. With a lower one, freeing a single block would shrink the arena each time.
  if (mallocTrimBytes > 0 && !isTuned) addon.setMallocThresholds(mallocTrimBytes / 2, mallocTrimBytes)
  if (releaseMs === 0) return
  const release = new MemoryRelease(processPort(), Math.min(limitBytes || Infinity, usableMemoryBytes()), releaseMs)
  setInterval(() => {
    release.check()
  }, releaseCheckMs).unref()
}

function processPort(): ReleasePort {
  // Only contexts that are created while the flag is on get the function.
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  setFlagsFromString('--no-expose-gc')
  let before = performance.eventLoopUtilization()
  return {
    nowMs: () => performance.now(),
    residentBytes: () => {
      try {
        return process.memoryUsage.rss()
      } catch (error) {
        ignore(error, 'the process has no free file descriptor, and the next check tries again')
        return 0
      }
    },
    heapBytes: () => {
      const heap = getHeapStatistics()
      return heap.total_physical_size + heap.external_memory
    },
    utilization: () => {
      const earlier = before
      before = performance.eventLoopUtilization()
      return performance.eventLoopUtilization(before, earlier).utilization
    },
    collect,
    trim: () => {
      addon.trimMalloc()
    },
  }
}
