/** Outside names are in `…`, under `schedule.`; server/config/schedule-schema.ts explains them to people. */
export interface ScheduleConfig {
  /** `leader-schedule-limit`: transfers under way to or from one store. TiKV counts those of the cluster, which does not scale with it. */
  readonly leaderScheduleLimit: number
  /** `region-schedule-limit`: moves of replicas under way in the cluster. */
  readonly regionScheduleLimit: number
  /** `store-limit`: regions a minute into a store, and out of it. */
  readonly storeLimit: number
  /** `max-snapshot-count`. */
  readonly maxSnapshots: number
  /** `tolerant-size-ratio`: stores may differ by so many average regions. */
  readonly tolerantRegions: number
  /** `high-space-ratio`: from this share of its disk on, a store's data weighs more. */
  readonly highSpaceRatio: number
  /** `move-cooldown`. */
  readonly cooldownMs: number
  /** `slow-store-recovery`. */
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
