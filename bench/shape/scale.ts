/** The factor by which the store is scaled down, and the settings that follow from it. */
import { defaultStoreConfig } from '../../src/store/config.js'
import { backlogLimits } from '../../src/store/context/compaction-backlog.js'

/** 2 GiB stand for 1 TiB. */
export const scale = 512

export const regionBytes = defaultStoreConfig.regionSplitBytes / scale

/** The least size of the first level below level 0, which gives the most levels. Each further level is ten times as large. */
export const baseLevelBytes = (128 << 20) / scale

export type Settings = Readonly<Record<string, string | number>>

export const debtLimitKey = 'storage.flow-control.soft-pending-compaction-bytes-limit'

/** The memtables, files and levels have no setting this small. The engine divides them by its own `scale` option. */
export const sizesAt = (factor: number): Settings => ({
  'coprocessor.region-split-size': defaultStoreConfig.regionSplitBytes / factor,
  'coprocessor.region-split-keys': defaultStoreConfig.regionSplitKeys / factor,
  [debtLimitKey]: backlogLimits.debt.bytesMax / factor,
})

export const scaledSettings: Settings = {
  ...sizesAt(scale),
  'storage.block-cache.capacity': '8MiB',
  'storage.reserve-space': 0,
  // These two are at their minimum.
  'raft-engine.target-file-size': '1MiB',
  'raftstore.raft-log-gc-size-limit': '1MiB',
  'raftstore.consistency-check-interval': 0,
}

/** Brings forward the background work that a store would otherwise put off for up to ten minutes. */
export const fastTimers: Settings = {
  'gc.check-interval': '500ms',
  'storage.ttl-check-poll-interval': '1s',
  'raftstore.idle-flush-interval': '1s',
  'raftstore.pd-heartbeat-tick-interval': '100ms',
  'raftstore.pd-store-heartbeat-tick-interval': '500ms',
}

export const defaultTimers: Settings = {
  'gc.check-interval': `${defaultStoreConfig.gcCheckMs}ms`,
  'storage.ttl-check-poll-interval': `${defaultStoreConfig.ttlCheckMs}ms`,
  'raftstore.idle-flush-interval': `${defaultStoreConfig.idleFlushMs}ms`,
  'raftstore.pd-heartbeat-tick-interval': `${defaultStoreConfig.regionHeartbeatMs}ms`,
  'raftstore.pd-store-heartbeat-tick-interval': `${defaultStoreConfig.storeHeartbeatMs}ms`,
}

/**
 * The store has no work left once no table has changed for this long. That is above the longest delay under
 * `fastTimers`: 60 region heartbeats before a cleared range is compacted.
 */
export const quietMs = 10_000
