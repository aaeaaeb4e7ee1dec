import { defaultScheduleConfig as initial, storeLimitMax } from '../../pd/core/schedule/config.js'
import type { ScheduleConfig } from '../../pd/core/schedule/config.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

const dayMs = 24 * 3_600_000

/** Of PD. Which schedulers run is no setting: `karst ctl scheduler` changes it for the whole cluster. */
export const scheduleFields: readonly Field[] = [
  {
    key: 'schedule.leader-schedule-limit', kind: 'integer', default: initial.leaderScheduleLimit, min: 0, max: 10_000,
    doc: 'Leaderships on their way to or from one store at a time, for balance. 0: leaders are not balanced.',
  },
  {
    key: 'schedule.region-schedule-limit', kind: 'integer', default: initial.regionScheduleLimit, min: 0, max: 100_000,
    doc: 'Replicas that are moved at a time in the whole cluster, for balance. 0: replicas are not balanced.',
  },
  {
    key: 'schedule.store-limit', kind: 'integer', default: initial.storeLimit, min: 1, max: storeLimitMax,
    doc: 'Regions a minute that one store gets, and gives away; those below 96 MiB count by their size. Lost copies are not held back.',
  },
  {
    key: 'schedule.max-snapshot-count', kind: 'integer', default: initial.maxSnapshots, min: 1, max: 10_000,
    doc: 'A store that sends or receives so many raft snapshots takes no part in balancing replicas.',
  },
  {
    key: 'schedule.tolerant-size-ratio', kind: 'integer', default: initial.tolerantRegions, min: 1, max: 1_000_000,
    doc: 'Balancing begins when two stores differ by more than so many regions, and by more than 5 %.',
  },
  {
    key: 'schedule.high-space-ratio', kind: 'ratio', default: initial.highSpaceRatio, min: 0.01, max: 1,
    doc: 'From so full a disk on, a store gets less than its share: the less, the nearer it comes to low-space-ratio.',
  },
  {
    key: 'schedule.move-cooldown', kind: 'duration', default: initial.cooldownMs, min: 0, max: dayMs,
    doc: 'A leader or replica that has moved, by hand or not, is left alone by balance for so long; after a split at most half as long.',
  },
  {
    key: 'schedule.slow-store-recovery', kind: 'duration', default: initial.slowRecoveryMs, min: 1_000, max: dayMs,
    doc: 'A slow store has to be well for so long before leaders return; they do so gradually, over as long again.',
  },
]

export function scheduleSettings(values: ConfigValues): ScheduleConfig {
  const of = (name: string): number => values.number(`schedule.${name}`)
  return {
    leaderScheduleLimit: of('leader-schedule-limit'), regionScheduleLimit: of('region-schedule-limit'), storeLimit: of('store-limit'),
    maxSnapshots: of('max-snapshot-count'), tolerantRegions: of('tolerant-size-ratio'), highSpaceRatio: of('high-space-ratio'),
    cooldownMs: of('move-cooldown'), slowRecoveryMs: of('slow-store-recovery'),
  }
}
