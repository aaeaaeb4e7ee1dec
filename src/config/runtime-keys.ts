import type { PdConfig } from '../pd/config.js'
import type { Setting } from '../pd/core/schedule/tuning.js'
import type { Field, Value } from './fields.js'
import { written } from './load.js'
import { pdSchema } from './pd-schema.js'

/** List only settings that PD's leader rereads on each use. */
const properties = {
  'schedule.leader-schedule-limit': 'leaderScheduleLimit',
  'schedule.region-schedule-limit': 'regionScheduleLimit',
  'schedule.replica-schedule-limit': 'replicaScheduleLimit',
  'schedule.merge-schedule-limit': 'mergeScheduleLimit',
  'schedule.max-snapshot-count': 'maxSnapshots',
  'schedule.max-pending-peer-count': 'maxPendingPeers',
  'schedule.store-limit': 'storeLimit',
  'schedule.enable-region-merge': 'enableRegionMerge',
  'schedule.max-merge-region-size': 'maxMergeRegionBytes',
  'schedule.max-merge-region-keys': 'maxMergeRegionKeys',
  'schedule.split-merge-interval': 'splitMergeIntervalMs',
  'schedule.max-store-down-time': 'maxStoreDownMs',
  'schedule.learner-timeout': 'learnerTimeoutMs',
  'schedule.patrol-region-interval': 'patrolMs',
  'schedule.tolerant-size-ratio': 'tolerantRegions',
  'schedule.low-space-ratio': 'lowSpaceRatio',
  'schedule.high-space-ratio': 'highSpaceRatio',
  'replication.max-replicas': 'maxReplicas',
  'replication.location-labels': 'locationLabels',
  'replication.isolation-level': 'isolationLevel',
  'replication.strictly-match-label': 'strictlyMatchLabel',
  'replication.copysets': 'copysets',
  'replication.copyset-width': 'copysetWidth',
  'gc.life-time': 'gcLifeTimeMs',
  'resource-control.enforce': 'resourceControl',
  'leadership.confirm-by': 'confirmBy',
  'log.level': 'logLevel',
} as const satisfies Record<string, keyof PdConfig>

export interface RuntimeField extends Field {
  readonly property: (typeof properties)[keyof typeof properties]
}

/** The PD settings that can be changed for the whole cluster at run time. */
export const runtimeFields: readonly RuntimeField[] = Object.entries(properties).map(([key, property]) => ({
  ...pdSchema.fields.find(field => field.key === key)!,
  property,
}))

/** The settings changed at run time, formatted as in a file. */
export const runtimeValues = (settings: Readonly<Record<string, Setting>>): Record<string, Value> =>
  Object.fromEntries(
    runtimeFields.flatMap(field => {
      const value = settings[field.property]
      return value === undefined ? [] : [[field.key, written(field, value)]]
    }),
  )
