/** The events of the conditions in meta/conditions.ts. */
import {
  conditionKinds,
  conditionTable,
  conditionText,
  groupOf,
  subjectText,
  type ConditionKind,
  type Subject,
} from '../../meta/conditions.js'
import type { StoreId } from '../../common/ids.js'
import { bytesText } from '../../common/metrics/number-text.js'
import type { Finding } from '../../pd/core/findings.js'
import type { ClusterView, EventMonitor } from './event-monitor.js'

const keyOf = ({ storeId, member }: Subject): string =>
  member === undefined ? String(storeId ?? '') : `pd-${member.memberId}`

/** The value that PD stores for a condition. Conditions with one event have one value, and those of disks have no prefix. */
const valueOf = (kind: ConditionKind): string => conditionTable[kind].event![1].replace(/^disk-/, '')

/** What all these monitors read. It is gathered once for each view. */
const surveys = new WeakMap<ClusterView, Survey>()

interface Survey {
  readonly findings: readonly Finding[]
  /** Every subject, with whether PD has a current report from it. */
  readonly subjects: readonly (readonly [Subject, boolean])[]
}

function surveyOf(view: ClusterView): Survey {
  const {
    node,
    leadership: { health },
  } = view
  const survey = surveys.get(view) ?? {
    findings: health.findings(),
    subjects: [
      [{}, true],
      ...health.stores().map(({ storeId, liveness }) => [{ storeId }, liveness === 'up'] as const),
      ...node.members().map(member => [{ member }, node.directory.conditions.has(member.memberId)] as const),
    ],
  }
  surveys.set(view, survey)
  return survey
}

/** The events about space give the free bytes, also when the condition ends. Unlike the problems, they scale the unit. */
function freeSpaceText({ leadership }: ClusterView, { storeId }: Subject): string {
  const { availableBytes = 0, capacityBytes = 0 } = leadership.liveness.statsOf(storeId as StoreId) ?? {}
  return `${bytesText(availableBytes)} of ${bytesText(capacityBytes)} are free`
}

function monitorOf(name: string): EventMonitor {
  const kinds = conditionKinds.filter(kind => groupOf(kind) === name && conditionTable[kind].event !== undefined)
  return {
    name,
    read(view) {
      const found = surveyOf(view).findings.filter(({ kind }) => kinds.includes(kind))
      const values = new Map(found.map(({ kind, subject }) => [keyOf(subject), valueOf(kind)]))
      return surveyOf(view).subjects.map(([subject, isCurrent]) => {
        const key = keyOf(subject)
        const well = view.isSettled ? '' : undefined
        return [key, isCurrent ? (values.get(key) ?? well) : undefined]
      })
    },
    describe({ subject: key, before }, view) {
      const subject = surveyOf(view).subjects.find(([one]) => keyOf(one) === key)?.[0]
      if (subject === undefined) return undefined
      const finding = surveyOf(view).findings.find(one => kinds.includes(one.kind) && keyOf(one.subject) === key)
      const free = name === groupOf('disk-full') ? freeSpaceText(view, subject) : undefined
      if (finding !== undefined) {
        const [level, kind] = conditionTable[finding.kind].event!
        const text = conditionText({ ...finding, detail: free ?? finding.detail }, subject)
        return { level, kind, storeId: subject.storeId, text }
      }
      const ended = kinds.find(kind => valueOf(kind) === before)
      const [kind, text] = (ended && conditionTable[ended].endEvent) ?? []
      if (kind === undefined) return undefined
      const detail = free === undefined ? '' : `: ${free}`
      return { level: 'info', kind, storeId: subject.storeId, text: `${subjectText(subject)} ${text}${detail}` }
    },
  }
}

export const conditionMonitors: readonly EventMonitor[] = [
  ...new Set(conditionKinds.filter(kind => conditionTable[kind].event !== undefined).map(groupOf)),
].map(monitorOf)
