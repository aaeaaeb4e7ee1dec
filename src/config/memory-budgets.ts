/** Fits the defaults of a store's memory limits, heaps and allocator into its share of the memory. */
import { availableParallelism } from 'node:os'
import { cacheBytesOf, dedicatedCacheBytes } from './cache-size.js'
import type { Values } from './fields.js'
import { heapGrowthLimitKey, mallocTrimKey, memoryLimitKey, memoryLimitOf, semiSpaceKey } from './tuning-fields.js'

const mib = 1 << 20
/** The limits may take this part of a store's share. The rest is for its heap, its threads and oversized messages. */
const budgetsShare = 3 / 4

/** The keys whose defaults shrink with the share, and the least value with which a store still takes the largest request. */
const leastBytes: Readonly<Record<string, number>> = {
  'server.unfinished-frame-memory': 18 * mib,
  'server.waiting-request-memory': 32 * mib,
  'server.request-memory': 32 * mib,
  'server.answer-memory': 16 * mib,
  'server.raft-queue-memory': 32 * mib,
  'server.grpc-request-memory': 32 * mib,
  'server.grpc-response-memory': 64 * mib,
  'server.watch-memory': 48 * mib,
  'cdc.sink-memory-quota': 4 * mib,
  'pessimistic-txn.in-memory-instance-size-limit': 4 * mib,
  'coprocessor.plan-memory-limit': 16 * mib,
  'storage.scheduler-pending-write-threshold': 16 * mib,
  'raftstore.apply-pending-size-limit': 16 * mib,
  'raft-engine.cache-size': 4 * mib,
  'storage.flow-control.memtables-size-limit': 16 * mib,
  'coprocessor.column-cache-capacity': mib,
  'coprocessor.task-memory-limit': 16 * mib,
}
const taskKey = 'coprocessor.task-memory-limit'
const oversizedKey = 'coprocessor.oversized-task-memory-limit'
const workersKey = 'coprocessor.workers'
const cacheKey = 'storage.block-cache.capacity'
const growthKey = 'server.heap-growth-percent'
const writeBufferKey = 'rocksdb.write-buffer-size'
const memtablesKey = 'storage.flow-control.memtables-size-limit'
/** Memtables that wait for a flush count towards their limit, so it has to be a multiple of the write buffer. */
const writeBuffersPerLimit = 4
/** Larger memtables only save compactions, so they get only the memory that the other limits leave. */
const modestMemtableBytes = 128 * mib
/** The most workers that a store starts by default. */
export const workersMax = 8
/** A push-down worker keeps its rows in reused buffers, and needs only a small young generation. */
export const workerSemiSpaceBytes = 2 * mib

export interface StoreLimits {
  /** A store's value of a key, before it is fitted. */
  get(key: string): number
  isGiven(key: string): boolean
}

/** @returns the new values of the keys that are not given, if the limits together exceed their part of `memoryBytes` */
function fittedLimits(limits: StoreLimits, memoryBytes: number): Record<string, number> {
  const budgets = Object.entries(leastBytes).map(([key, least]) => {
    const needed =
      key === memtablesKey && limits.isGiven(writeBufferKey) ? writeBuffersPerLimit * limits.get(writeBufferKey) : 0
    const isModest = key === memtablesKey && !limits.isGiven(key)
    const most = Math.min(limits.get(key), isModest ? Math.max(modestMemtableBytes, needed) : Infinity)
    // Each worker may run a task of the largest size.
    const count = key === taskKey ? limits.get(workersKey) : 1
    return { key, most, count, least: limits.isGiven(key) ? most : Math.min(most, Math.max(least, needed)) }
  })
  const total = (bound: 'least' | 'most'): number =>
    budgets.reduce((sum, budget) => sum + budget.count * budget[bound], 0)
  const availableBytes = budgetsShare * memoryBytes - limits.get(cacheKey)
  const spareBytes = availableBytes - total('most')
  const factor = Math.max(0, availableBytes - total('least')) / Math.max(1, total('most') - total('least'))
  const fitted: Record<string, number> = {}
  for (const { key, least, most } of budgets) {
    const bytes = Math.floor(spareBytes < 0 ? least + factor * (most - least) : most + spareBytes)
    if (bytes < limits.get(key)) fitted[key] = bytes
  }
  const writeBufferBytes = Math.floor((fitted[memtablesKey] ?? limits.get(memtablesKey)) / writeBuffersPerLimit)
  if (!limits.isGiven(writeBufferKey) && writeBufferBytes < limits.get(writeBufferKey))
    fitted[writeBufferKey] = writeBufferBytes
  // TiDB may request a whole region in one response, and does not retry with less. So the oversized task keeps its limit.
  if (taskKey in fitted && !limits.isGiven(oversizedKey)) fitted[oversizedKey] = 4 * limits.get(taskKey)
  return fitted
}

/** The defaults of V8, malloc and the Raft log's index that a small share lowers. None of them is a limit at which an allocation fails. */
function processBudgets(limits: StoreLimits, memoryBytes: number): Record<string, number> {
  const workers = limits.get(workersKey)
  // The pool has a quarter as many workers again for short tasks.
  const workersBytes = (workers + Math.ceil(workers / 4)) * workerSemiSpaceBytes
  // The young generations get an eighth of the share. Each has three semi-spaces, whose size V8 rounds up to a power of two.
  const semiSpaceBytes = Math.max(workerSemiSpaceBytes, memoryBytes / 8 / 3 - workersBytes)
  const isStated = limits.isGiven(memoryLimitKey)
  const budgets = {
    [semiSpaceKey]: 2 ** Math.floor(Math.log2(semiSpaceBytes)),
    [mallocTrimKey]: Math.max(2, Math.floor(memoryBytes / 128 / mib)) * mib,
    'raft-engine.memory-limit': Math.max(1, Math.floor(memoryBytes / 16 / mib)) * mib,
    // A host's memory is divided only nominally, and a store may borrow from the others. A stated limit has to hold for garbage too.
    [heapGrowthLimitKey]: Math.max(16, Math.floor(memoryBytes / (isStated ? 16 : 8) / mib)) * mib,
    ...(isStated && { [growthKey]: Math.max(100, Math.floor(memoryBytes / (5 * mib))) }),
  }
  return Object.fromEntries(
    Object.entries(budgets).filter(([key, value]) => !limits.isGiven(key) && value < limits.get(key)),
  )
}

/** @returns the lowered defaults of a store whose share is `memoryBytes` */
export function shareDefaults(limits: StoreLimits, memoryBytes: number): Record<string, number> {
  const fitted = fittedLimits(limits, memoryBytes)
  const oversizedBytes = fitted[oversizedKey]
  // Under a stated limit, it is better that a huge query fails than that the kernel kills the store.
  if (oversizedBytes !== undefined && limits.isGiven(memoryLimitKey))
    fitted[oversizedKey] = Math.max(16 * mib, Math.min(oversizedBytes, Math.floor(memoryBytes / 4)))
  return { ...fitted, ...processBudgets(limits, memoryBytes) }
}

/** `Schema.memoryDefaults` of a store that runs without a node. */
export function storeDefaults(values: Values, usableBytes: number, ownsProcess: boolean): Record<string, number> {
  const statedBytes = memoryLimitOf(values)
  if (statedBytes === 0 && !ownsProcess) return {}
  const memoryBytes = Math.min(statedBytes || Infinity, usableBytes)
  const cache = statedBytes > 0 && values.number(cacheKey) === 0 ? { [cacheKey]: dedicatedCacheBytes(memoryBytes) } : {}
  const resolved: Record<string, number> = {
    [cacheKey]: cacheBytesOf(values.number(cacheKey), memoryBytes),
    [workersKey]: values.number(workersKey) || Math.min(availableParallelism(), workersMax),
    ...cache,
  }
  const limits = {
    get: (key: string) => resolved[key] ?? values.number(key),
    isGiven: (key: string) => (key === memoryLimitKey ? statedBytes > 0 : values.isGiven(key)),
  }
  return { ...cache, ...shareDefaults(limits, memoryBytes) }
}
