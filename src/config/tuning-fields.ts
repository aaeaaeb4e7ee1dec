/** The settings that apply to a store's whole process. */
import type { Field, Rule, Values } from './fields.js'
import type { ConfigValues } from './load.js'
import { formatBytes } from './units.js'

export interface Tuning {
  readonly heapGrowthPercent: number
  /** 0: only the percentage limits the growth. */
  readonly heapGrowthBytes: number
  readonly backgroundNice: number
}

const mib = 1 << 20
export const defaultTuning: Tuning = { heapGrowthPercent: 400, heapGrowthBytes: 128 * mib, backgroundNice: 10 }

export interface MemoryOptions {
  /** The store's memory; 0: that of its host or cgroup. */
  readonly limitBytes: number
  readonly semiSpaceBytes: number
  readonly mallocTrimBytes: number
  readonly releaseMs: number
}

export const memoryLimitKey = 'memory-usage-limit'
export const semiSpaceKey = 'server.semi-space-size'
export const mallocTrimKey = 'server.malloc-trim-threshold'
export const heapGrowthLimitKey = 'server.heap-growth-limit'
const cacheKey = 'storage.block-cache.capacity'
/** The lowest values of a store's limits fit three quarters of this. */
export const limitBytesMin = 640 * mib

/** A store with data starts despite a lower limit, but could then not serve the requests that clients send. 0: no limit is set. */
export function memoryLimitOf(values: Values): number {
  const bytes = values.number(memoryLimitKey)
  return bytes === 0 ? 0 : Math.max(bytes, limitBytesMin)
}

export const defaultMemoryOptions: MemoryOptions = {
  limitBytes: 0,
  semiSpaceBytes: 16 * mib,
  mallocTrimBytes: 16 * mib,
  releaseMs: 10_000,
}

export const tuningFields: readonly Field[] = [
  {
    key: memoryLimitKey,
    kind: 'size',
    default: defaultMemoryOptions.limitBytes,
    min: 0,
    wasIgnored: true,
    doc:
      "The store's memory, at least 640 MiB. The defaults of its caches, memory limits and heaps follow from it, and it frees unused " +
      'memory at once above three quarters of it. A lower cgroup limit takes precedence. 0: the memory of the host or the cgroup. ' +
      '"50%" is a share of that.',
  },
  {
    key: semiSpaceKey,
    kind: 'size',
    default: defaultMemoryOptions.semiSpaceBytes,
    min: mib,
    max: 256 * mib,
    mayBeZero: true,
    doc:
      "V8's --max-semi-space-size for the event loop. A push-down worker gets at most 2 MiB. A young generation takes up to " +
      'three times as much. A lower value saves memory, but causes more collections. 0: V8 decides.',
  },
  {
    key: mallocTrimKey,
    kind: 'size',
    default: defaultMemoryOptions.mallocTrimBytes,
    min: 256 << 10,
    max: 64 * mib,
    mayBeZero: true,
    doc:
      "The free memory that each of glibc's arenas may keep at its end. Blocks of half this size or more return to the kernel when they " +
      'are freed. A lower value saves memory, but causes more page faults. 0: glibc decides.',
  },
  {
    key: 'server.memory-release-interval',
    kind: 'duration',
    default: defaultMemoryOptions.releaseMs,
    min: 250,
    max: 3_600_000,
    mayBeZero: true,
    doc:
      "How often the store returns malloc's free pages to the kernel. After three idle intervals it also collects its garbage. 0: it " +
      'does neither, also not near memory-usage-limit.',
  },
  {
    key: 'server.heap-growth-percent',
    kind: 'integer',
    default: defaultTuning.heapGrowthPercent,
    min: 0,
    max: 1_000,
    doc:
      "How far the JavaScript heap of a store's process may grow beyond what survived the last full garbage collection. A lower " +
      'value saves memory, but large writes then cause more collections. 0: V8 decides.',
  },
  {
    key: heapGrowthLimitKey,
    kind: 'size',
    default: defaultTuning.heapGrowthBytes,
    min: 16 * mib,
    mayBeZero: true,
    doc:
      'The most that server.heap-growth-percent lets the heap grow. The store lowers the percentage for a large heap, down to 10. By ' +
      "default at most an eighth of the store's memory, or a sixteenth with memory-usage-limit. 0: no limit.",
  },
  {
    key: 'server.background-nice',
    kind: 'integer',
    default: defaultTuning.backgroundNice,
    min: 0,
    max: 19,
    doc:
      "Added to the process's nice value for the threads of compactions, long push-down requests, backups and background ingests. " +
      '0: they run at the priority of the event loop.',
  },
]

/** A store that has data starts despite a mistake in the limit, with a warning. */
export const memoryLimitRule: Rule = {
  keys: [memoryLimitKey, cacheKey],
  isForNewData: true,
  check: values => {
    const limitBytes = values.number(memoryLimitKey)
    const cacheBytes = values.number(cacheKey)
    const limit = `${memoryLimitKey} (${formatBytes(limitBytes)})`
    if (limitBytes === 0) return undefined
    if (limitBytes < limitBytesMin) return `${limit} must be 0, or at least ${formatBytes(limitBytesMin)}`
    return cacheBytes < limitBytes
      ? undefined
      : `${limit} must exceed ${cacheKey} (${formatBytes(cacheBytes)}). Remove that key, and the cache follows the limit`
  },
}

export const memoryOptionsOf = (values: ConfigValues): MemoryOptions => ({
  limitBytes: memoryLimitOf(values),
  semiSpaceBytes: values.number(semiSpaceKey),
  mallocTrimBytes: values.number(mallocTrimKey),
  releaseMs: values.number('server.memory-release-interval'),
})

export const tuningOf = (values: ConfigValues): Tuning => ({
  heapGrowthPercent: values.number('server.heap-growth-percent'),
  heapGrowthBytes: values.number(heapGrowthLimitKey),
  backgroundNice: values.number('server.background-nice'),
})
