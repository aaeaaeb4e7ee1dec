/** Names in backticks are the configuration keys under `schedule.`, which config/schedule-schema.ts documents. */
export interface ScheduleConfig {
  /**
   * `leader-schedule-limit`: concurrent transfers to or from one store. TiKV's limit is per cluster, which does not scale with its size.
   */
  readonly leaderScheduleLimit: number
  /** `region-schedule-limit`: concurrent replica moves in the cluster. */
  readonly regionScheduleLimit: number
  /** `store-limit`: regions per minute that may move into a store, and out of it. */
  readonly storeLimit: number
  /** The setting `max-snapshot-count`. */
  readonly maxSnapshots: number
  /** `tolerant-size-ratio`: stores may differ by this many average regions. */
  readonly tolerantRegions: number
  /** `high-space-ratio`: above this share of its disk, a store's data counts more in its score. */
  readonly highSpaceRatio: number
  /** The setting `move-cooldown`. */
  readonly cooldownMs: number
  /** The setting `slow-store-recovery`. */
  readonly slowRecoveryMs: number
}

export const defaultScheduleConfig: ScheduleConfig = {
  leaderScheduleLimit: 32,
  regionScheduleLimit: 2_048,
  storeLimit: 15,
  maxSnapshots: 64,
  tolerantRegions: 5,
  highSpaceRatio: 0.7,
  cooldownMs: 60_000,
  slowRecoveryMs: 5 * 60_000,
}

export const storeLimitMax = 1_000_000
