/**
 * Each PD member has its own configuration file, and the leader's applies. For two settings that would destroy data as
 * soon as a member with a lower value is elected, so each member records its values in the replicated state, and the
 * leader uses the highest. The records are run-time settings with names of their own.
 */
import type { PdConfig } from './config.js'
import type { Setting } from './core/schedule/tuning.js'

const names = ['maxReplicas', 'gcLifeTimeMs'] as const
type Name = (typeof names)[number]
type Values = Pick<PdConfig, Name>
type Settings = Readonly<Record<string, Setting>>

const prefix = 'member:'
const recordName = (memberId: number, name: Name): string => `${prefix}${memberId}:${name}`

/** The highest of the leader's own values and those that members have recorded. A life time of 0 is unlimited. */
export function safestValues(own: Values, settings: Settings): Values {
  const valuesOf = (name: Name): number[] => [
    own[name],
    ...Object.entries(settings)
      .filter(([record]) => record.startsWith(prefix) && record.endsWith(`:${name}`))
      .map(([, value]) => Number(value)),
  ]
  const lifeTimesMs = valuesOf('gcLifeTimeMs')
  return {
    maxReplicas: Math.max(...valuesOf('maxReplicas')),
    gcLifeTimeMs: lifeTimesMs.includes(0) ? 0 : Math.max(...lifeTimesMs),
  }
}

/** The values that apply instead of this member's own, because another member has recorded higher ones. */
export function raisedValues(own: Values, settings: Settings): Partial<Values> {
  const safest = safestValues(own, settings)
  return Object.fromEntries(names.filter(name => safest[name] !== own[name]).map(name => [name, safest[name]]))
}

export interface RecordingMember {
  readonly memberId: number
  readonly config: Values
  /** All members of the Raft group. */
  readonly memberIds: readonly number[]
  /** Only a leader is sure to know all members, so only it deletes the records of the others. */
  readonly isLeader: boolean
}

/** @returns the changes that bring the records up to date; undefined if there are none. A sole member needs no record. */
export function recordChanges(
  { memberId, config, memberIds, isLeader }: RecordingMember,
  settings: Settings,
): Readonly<Record<string, Setting | null>> | undefined {
  const changes: Record<string, Setting | null> = {}
  const recorders = memberIds.length > 1 ? memberIds : []
  for (const name of recorders.includes(memberId) ? names : []) {
    if (settings[recordName(memberId, name)] !== config[name]) changes[recordName(memberId, name)] = config[name]
  }
  for (const record of isLeader ? Object.keys(settings) : []) {
    if (record.startsWith(prefix) && !recorders.some(id => record.startsWith(`${prefix}${id}:`))) changes[record] = null
  }
  return Object.keys(changes).length > 0 ? changes : undefined
}
