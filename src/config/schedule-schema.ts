import { defaultScheduleConfig as initial, storeLimitMax, type ScheduleConfig } from '../pd/core/schedule/config.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

const dayMs = 24 * 3_600_000

/** PD's balancing settings. The set of schedulers is not one of them: `karst ctl scheduler` changes it for the whole cluster. */
export const scheduleFields: readonly Field[] = [
  {
    key: 'schedule.leader-schedule-limit',
    kind: 'integer',
    default: initial.leaderScheduleLimit,
    min: 0,
    max: 10_000,
    doc: 'Maximum concurrent leader transfers to or from one store for balancing. 0 disables leader balancing.',
  },
  {
    key: 'schedule.region-schedule-limit',
    kind: 'integer',
    default: initial.regionScheduleLimit,
    min: 0,
    max: 100_000,
    doc: 'Maximum concurrent replica moves in the cluster for balancing. 0 disables replica balancing.',
  },
  {
    key: 'schedule.store-limit',
    kind: 'integer',
    default: initial.storeLimit,
    min: 1,
    max: storeLimitMax,
    doc:
      'Regions per minute that a store may receive, and that it may give up. Regions below 96 MiB count in proportion to their size. ' +
      'Repairs of lost replicas are not limited.',
  },
  {
    key: 'schedule.max-snapshot-count',
    kind: 'integer',
    default: initial.maxSnapshots,
    min: 1,
    max: 10_000,
    doc: 'Replica balancing skips a store that is sending or receiving this many snapshots.',
  },
  {
    key: 'schedule.tolerant-size-ratio',
    kind: 'integer',
    default: initial.tolerantRegions,
    min: 1,
    max: 1_000_000,
    doc: 'Balancing starts when two stores differ by more than 5% and by more than this many regions, divided by the stores per node.',
  },
  {
    key: 'schedule.high-space-ratio',
    kind: 'ratio',
    default: initial.highSpaceRatio,
    min: 0.01,
    max: 1,
    doc: 'Disk usage above which a store gets less than its share of replicas. The share shrinks as usage approaches low-space-ratio.',
  },
  {
    key: 'schedule.move-cooldown',
    kind: 'duration',
    default: initial.cooldownMs,
    min: 0,
    max: dayMs,
    doc:
      'How long balancing skips a leader or replica after it has moved, manually or automatically. After a split, at most half ' +
      'this time.',
  },
  {
    key: 'schedule.slow-store-recovery',
    kind: 'duration',
    default: initial.slowRecoveryMs,
    min: 1_000,
    max: dayMs,
    doc: 'How long a slow store must be healthy before leaders return to it. They return gradually over a second period of this length.',
  },
]

export function scheduleSettings(values: ConfigValues): ScheduleConfig {
  const of = (name: string): number => values.number(`schedule.${name}`)
  return {
    leaderScheduleLimit: of('leader-schedule-limit'),
    regionScheduleLimit: of('region-schedule-limit'),
    storeLimit: of('store-limit'),
    maxSnapshots: of('max-snapshot-count'),
    tolerantRegions: of('tolerant-size-ratio'),
    highSpaceRatio: of('high-space-ratio'),
    cooldownMs: of('move-cooldown'),
    slowRecoveryMs: of('slow-store-recovery'),
  }
}
