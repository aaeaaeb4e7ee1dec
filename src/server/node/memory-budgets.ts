/** Fits the default memory limits of a store into its share of the node's memory. */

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
const writeBufferKey = 'rocksdb.write-buffer-size'
const memtablesKey = 'storage.flow-control.memtables-size-limit'
/** Memtables that wait for a flush count towards their limit, so it has to be a multiple of the write buffer. */
const writeBuffersPerLimit = 4

export interface StoreLimits {
  /** A store's value of a key, before it is fitted. */
  get(key: string): number
  isGiven(key: string): boolean
}

/** @returns the new values of the keys that are not given, if the limits together exceed their part of `memoryBytes` */
export function fittedLimits(limits: StoreLimits, memoryBytes: number): Record<string, number> {
  const budgets = Object.entries(leastBytes).map(([key, least]) => {
    const most = limits.get(key)
    const needed =
      key === memtablesKey && limits.isGiven(writeBufferKey) ? writeBuffersPerLimit * limits.get(writeBufferKey) : 0
    // Each worker may run a task of the largest size.
    const count = key === taskKey ? limits.get('coprocessor.workers') : 1
    return { key, most, count, least: limits.isGiven(key) ? most : Math.min(most, Math.max(least, needed)) }
  })
  const total = (bound: 'least' | 'most'): number =>
    budgets.reduce((sum, budget) => sum + budget.count * budget[bound], 0)
  const availableBytes = budgetsShare * memoryBytes - limits.get('storage.block-cache.capacity')
  if (total('most') <= availableBytes) return {}
  const factor = Math.max(0, availableBytes - total('least')) / Math.max(1, total('most') - total('least'))
  const fitted: Record<string, number> = {}
  for (const { key, least, most } of budgets)
    if (least < most) fitted[key] = Math.floor(least + factor * (most - least))
  const memtableBytes = fitted[memtablesKey]
  if (memtableBytes !== undefined && !limits.isGiven(writeBufferKey))
    fitted[writeBufferKey] = Math.min(limits.get(writeBufferKey), Math.floor(memtableBytes / writeBuffersPerLimit))
  // TiDB may request a whole region in one response, and does not retry with less. So the oversized task keeps its limit.
  if (taskKey in fitted && !limits.isGiven(oversizedKey)) fitted[oversizedKey] = 4 * limits.get(taskKey)
  return fitted
}
