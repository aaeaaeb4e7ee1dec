/**
 * Each PD member has its own configuration file, and the leader's applies. For two settings that would destroy data as
 * soon as a member with a lower value is elected, so each member records its values in the replicated state, and the
 * leader uses the highest. The records are run-time settings with names of their own.
 */
import { defaultPdConfig, type PdConfig } from './config.js'
import type { Setting } from './core/schedule/tuning.js'

const names = ['maxReplicas', 'gcLifeTimeMs'] as const
type Name = (typeof names)[number]
type Values = Pick<PdConfig, Name>
type FileValues = Values & Partial<Pick<PdConfig, 'isGcLifeTimeSet'>>
type Settings = Readonly<Record<string, Setting>>

const prefix = 'member:'
const recordName = (memberId: number, name: string): string => `${prefix}${memberId}:${name}`
/** The record of a life time that the member's file gives. A member whose file has none has no such record. */
const givenLifeTime = 'gcRetentionMs'

const recordedValues = (settings: Settings, name: string): number[] =>
  Object.entries(settings)
    .filter(([record]) => record.startsWith(prefix) && record.endsWith(`:${name}`))
    .map(([, value]) => Number(value))

/** The highest of the leader's own values and those that members have recorded. A life time of 0 is unlimited. */
export function safestValues(own: Values, settings: Settings): Values {
  const valuesOf = (name: Name): number[] => [own[name], ...recordedValues(settings, name)]
  const lifeTimesMs = valuesOf('gcLifeTimeMs')
  return {
    maxReplicas: Math.max(...valuesOf('maxReplicas')),
    gcLifeTimeMs: lifeTimesMs.includes(0) ? 0 : Math.max(...lifeTimesMs),
  }
}

/**
 * The life time that the operator has set, online or else in any member's file; 0 if there is none. A value above the default
 * was set, whether or not its member has recorded that.
 */
export function retentionMsOf(own: FileValues, settings: Settings): number {
  if (settings['gcLifeTimeMs'] !== undefined) return Number(settings['gcLifeTimeMs'])
  const lifeTimesMs = [own.gcLifeTimeMs, ...recordedValues(settings, 'gcLifeTimeMs')]
  return Math.max(
    own.isGcLifeTimeSet === true ? own.gcLifeTimeMs : 0,
    ...recordedValues(settings, givenLifeTime),
    ...lifeTimesMs.filter(ms => ms > defaultPdConfig.gcLifeTimeMs),
  )
}

/** The values that apply instead of this member's own, because another member has recorded higher ones. */
export function raisedValues(own: Values, settings: Settings): Partial<Values> {
  const safest = safestValues(own, settings)
  return Object.fromEntries(names.filter(name => safest[name] !== own[name]).map(name => [name, safest[name]]))
}

export interface RecordingMember {
  readonly memberId: number
  readonly config: FileValues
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
  const own = [
    ...names.map(name => [name, config[name]] as const),
    [givenLifeTime, config.isGcLifeTimeSet === true ? config.gcLifeTimeMs : null] as const,
  ]
  for (const [name, value] of recorders.includes(memberId) ? own : []) {
    if ((settings[recordName(memberId, name)] ?? null) !== value) changes[recordName(memberId, name)] = value
  }
  for (const record of isLeader ? Object.keys(settings) : []) {
    if (record.startsWith(prefix) && !recorders.some(id => record.startsWith(`${prefix}${id}:`))) changes[record] = null
  }
  return Object.keys(changes).length > 0 ? changes : undefined
}
