/** The form in which conditions are reported: as problems, events, metrics, and obstacles to a stop. */
import {
  adviceFor,
  conditionTable,
  conditionText,
  groupOf,
  isUnrestartable,
  type Condition,
  type Subject,
} from '../../meta/conditions.js'
import { type KnownProblem, type Problem, problemRowOf } from '../../meta/problems.js'

export interface Finding extends Condition {
  readonly subject: Subject
}

/** A cause is named once: of each group, only the worst condition counts. @param conditions  worst first */
export const findingsOf = (subject: Subject, conditions: readonly Condition[]): Finding[] =>
  conditions
    .filter(({ kind }, at) => conditions.findIndex(one => groupOf(one.kind) === groupOf(kind)) === at)
    .map(condition => ({ ...condition, subject }))

/** Plaintext is a fault only beside encryption, and encryption is none. */
export function withEncryptionCompared(findings: readonly Finding[]): readonly Finding[] {
  const dropped = findings.some(({ kind }) => kind === 'encrypted') ? 'encrypted' : 'plaintext'
  return findings.filter(({ kind }) => kind !== dropped)
}

export function problemOf(finding: Finding): KnownProblem | undefined {
  const { problem: kind, advice } = conditionTable[finding.kind]
  const { subject } = finding
  if (kind === undefined) return undefined
  return {
    kind,
    subject: subject.storeId ?? subject.member?.memberId ?? 0,
    text: conditionText(finding, subject),
    ...(advice !== undefined && { advice: adviceFor(advice, subject) }),
    ...(subject.storeId !== undefined && { storeIds: [subject.storeId] }),
    ...(subject.member !== undefined && { member: subject.member.name }),
  }
}

/**
 * Shortens a list of problems. Every process may have one that allows restarts, and `karst cluster` must still see those that make a
 * restart unsafe. The former keep up to half of the list, because a slow disk may be the cause of hundreds of lagging regions.
 */
export function firstProblems<One extends Problem>(problems: readonly One[], max: number): readonly One[] {
  if (problems.length <= max) return problems
  // The cluster's own problems are few, and programs look for them.
  const isMinor = ({ kind, subject }: Problem): boolean => problemRowOf(kind).impact === 'lasting' && subject !== 0
  const serious = problems.filter(one => !isMinor(one))
  const minor = problems.filter(isMinor).slice(0, Math.max(max - serious.length, max / 2))
  return [...serious.slice(0, max - minor.length), ...minor]
}

/** Why the subjects of these findings must not be stopped, each with its advice. */
export const stopBars = (findings: readonly Finding[]): string[] =>
  findings.filter(isUnrestartable).map(finding => {
    const { advice } = conditionTable[finding.kind]
    const text = conditionText(finding, finding.subject)
    return advice === undefined ? text : `${text}; ${adviceFor(advice, finding.subject)}`
  })

export function findingMetrics(findings: readonly Finding[]): Record<string, number> {
  const labelOf = ({ storeId, member }: Subject): string =>
    storeId !== undefined ? `,store="${storeId}"` : member !== undefined ? `,member="${member.memberId}"` : ''
  return Object.fromEntries(findings.map(({ kind, subject }) => [`pd_condition{kind="${kind}"${labelOf(subject)}}`, 1]))
}
