/** How many stores a machine gets, and how they share it. */
import type { RateLimit } from '../common/flow/shared-rate.js'
import { backgroundJobsFor } from '../config/background-jobs.js'
import type { Value } from '../config/fields.js'
import type { ConfigValues } from '../config/load.js'
import { shareDefaults, workersMax } from '../config/memory-budgets.js'
import { limitBytesMin, memoryLimitKey } from '../config/tuning-fields.js'
import { usableCores } from '../runtime/process/cpu-limit.js'
import { usableMemoryBytes } from '../runtime/process/memory-limit.js'
import { cacheBytesOf, dedicatedCacheBytes } from '../config/cache-size.js'
import { snapshotRateKey } from './messages.js'

export interface Resources {
  /** The number of usable cores, which may be fractional under a CPU quota. */
  readonly cores: number
  readonly memoryBytes: number
  /** The stores may fill this memory with their caches. Absent: they leave most of it to other programs. */
  readonly isDedicated?: boolean
}

const mib = 1 << 20
/** A store's event loop needs one core, and its syncs, compactions and scans about another. */
const coresPerStore = 2
/** The memory that a busy store needs for its heap, caches, memtables and request budgets. */
const memoryPerStore = 1_536 * mib
const automaticMax = 32

export const ownResources = (values: ConfigValues): Resources => ({
  cores: usableCores(),
  memoryBytes: Math.min(values.number(memoryLimitKey) || Infinity, usableMemoryBytes()),
})

/** @param disks  each gets a store, as far as the memory allows */
export function automaticCount({ cores, memoryBytes }: Resources, disks: number): number {
  const wanted = Math.max(Math.floor(cores / coresPerStore), disks)
  return Math.max(1, Math.min(wanted, Math.floor(memoryBytes / memoryPerStore), automaticMax))
}

export function shareOf(resources: Resources, count: number): Resources {
  return { ...resources, cores: resources.cores / count, memoryBytes: resources.memoryBytes / count }
}

const upTo =
  (part: number) =>
  (initial: number, { memoryBytes }: Resources): number =>
    Math.min(initial, memoryBytes * part)
const same = (initial: number): number => initial
const equalPart = (initial: number, _share: Resources, count: number): number => initial / count

/** The keys whose configured value is a total for the node. Each function gives a store's value when the key is not set, or is 0. */
const defaults: Readonly<Record<string, (initial: number, share: Resources, count: number) => number>> = {
  'storage.block-cache.capacity': (_initial, { memoryBytes, isDedicated }) =>
    isDedicated === true ? dedicatedCacheBytes(memoryBytes) : cacheBytesOf(0, memoryBytes),
  'coprocessor.column-cache-capacity': upTo(1 / 8),
  'rocksdb.write-buffer-size': upTo(1 / 8),
  'raft-engine.cache-size': upTo(1 / 8),
  'coprocessor.workers': (_initial, share) => Math.min(workersMax, Math.ceil(share.cores)),
  'rocksdb.max-background-jobs': (_initial, share) => backgroundJobsFor(share.cores),
  [snapshotRateKey]: equalPart,
  'backup.max-bytes-per-sec': equalPart,
  'import.max-bytes-per-sec': equalPart,
  'cdc.incremental-scan-speed-limit': equalPart,
  'import.max-staged-size': same,
  'server.concurrent-send-snap-limit': same,
  'server.request-memory': same,
  'server.waiting-request-memory': same,
  'server.answer-memory': same,
  'server.unfinished-frame-memory': same,
  'server.raft-queue-memory': same,
  'raft-engine.memory-limit': same,
  'raftstore.capacity': same,
}

/** The node's snapshot rate, and one store's part of it. */
export function snapshotRateLimit(values: ConfigValues, count: number): RateLimit {
  const { min = 1 } = values.schema.fields.find(({ key }) => key === snapshotRateKey)!
  const total = values.number(snapshotRateKey)
  return { total, part: Math.max(min, Math.floor(total / count)) }
}

/** One store's part of each divided key, and the default memory limits that are lowered to fit its share. */
export function dividedValues(values: ConfigValues, resources: Resources, count: number): Record<string, Value> {
  const statedBytes = values.number(memoryLimitKey)
  // A file from TiKV states the memory of one store. Divided by many, it could leave each too little for ordinary requests.
  const stated = { isDedicated: true, memoryBytes: Math.max(resources.memoryBytes, count * limitBytesMin) }
  const share = shareOf({ ...resources, ...(statedBytes > 0 && stated) }, count)
  const divided: Record<string, number> = Object.fromEntries(
    values.schema.fields
      .filter(({ key }) => key in defaults)
      .map(({ key, min = 0 }) => {
        const total = values.number(key)
        const part = values.isGiven(key) && total > 0 ? total / count : defaults[key]!(total, share, count)
        return [key, part === 0 ? 0 : Math.max(1, min, Math.floor(part))]
      }),
  )
  const limits = {
    get: (key: string) => divided[key] ?? values.number(key),
    isGiven: (key: string) => (key === memoryLimitKey ? statedBytes > 0 : values.isGiven(key)),
  }
  return { ...divided, ...shareDefaults(limits, share.memoryBytes), [memoryLimitKey]: Math.floor(share.memoryBytes) }
}
