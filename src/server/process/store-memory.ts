/** Applies a store's memory options to its process. All of them are set once, before the store starts. */
import { statSync } from 'node:fs'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'
import { ignore } from '../../common/assert.js'
import { addon } from '../../engine/native.js'
import type { ConfigValues } from '../../config/load.js'
import { memoryOptionsOf } from '../../config/tuning-fields.js'
import type { MemoryOptions } from '../../config/tuning-fields.js'
import { usableMemoryBytes } from '../../runtime/process/memory-limit.js'
import { MemoryRelease, releaseCheckMs } from '../../runtime/process/memory-release.js'
import type { ReleasePort } from '../../runtime/process/memory-release.js'
import { missingNodeFlags } from './nodejs-flags.js'

/** A pipe can be read only once, and the new program inherits only the standard streams. */
const canBeReadAgain = (values: ConfigValues): boolean =>
  values.files.every(path => statSync(path, { throwIfNoEntry: false })?.isFile() === true) &&
  !/\/(dev|proc\/[^/]+)\/fd\/\d/.test(JSON.stringify([values.files, values.all()]))

/**
 * Starts this command again if Node lacks a flag, and then does not return. The new program replaces this one, so systemd, container
 * runtimes and shells see one process with one id. Call it before the store has opened or printed anything.
 * @param isInPlayground  the playground sends nothing before the store is ready, and uses Node's default serialization
 * @returns warnings, if the store has to run without the flag
 */
export function restartWithNodeFlags(values: ConfigValues, isInPlayground: boolean): string[] {
  const flags = missingNodeFlags(memoryOptionsOf(values).semiSpaceBytes)
  if (flags.length === 0 || !isMainThread) return []
  const warning = (reason: string): string[] => [
    `server.semi-space-size has no effect, because ${reason}. Start the store with NODE_OPTIONS=${flags.join(' ')}`,
  ]
  if (!canBeReadAgain(values)) return warning('the configuration names a pipe or a file descriptor')
  // Node has already consumed the channel's settings, and perhaps its first messages.
  if (process.channel !== undefined && !isInPlayground)
    return warning('the parent process has an IPC channel to the store')
  if ([...process.execArgv, process.env['NODE_OPTIONS']].join(' ').includes('--inspect'))
    return warning('a restart would disconnect the debugger')
  const words = [process.execPath, ...flags, ...process.execArgv, ...process.argv.slice(1)]
  // Node removes the variable that names the channel to the parent process.
  const channel = (process.channel as { readonly fd?: number } | undefined)?.fd
  if (channel !== undefined) process.env['NODE_CHANNEL_FD'] = String(channel)
  try {
    return addon.replaceProcess(words.map(word => `${word}\0`).join(''), channel ?? -1)
  } catch (error) {
    delete process.env['NODE_CHANNEL_FD']
    return warning(`the store cannot start Node again (${(error as Error).message})`)
  }
}

/** Sets malloc's thresholds unless glibc's own variables do, and returns unused memory from now on. */
export function limitStoreMemory({ limitBytes, mallocTrimBytes, releaseMs }: MemoryOptions): void {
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
