import { labelOf, placeOf, type Labels } from '../../../meta/labels.js'
import type { LabelConstraint, PlacementRule } from './rule.js'

/** A store with such a label is reserved for rules that name it. As in TiKV's PD, these are `$…`, `engine` and `exclusive`. */
const isReserving = (key: string): boolean => key.startsWith('$') || key === 'engine' || key === 'exclusive'

function holds({ key, op, values }: LabelConstraint, labels: Labels): boolean {
  const value = labelOf(labels, key)
  switch (op) {
    case 'in':
      return value !== '' && values.includes(value)
    case 'notIn':
      return value === '' || !values.includes(value)
    case 'exists':
      return value !== ''
    case 'notExists':
      return value === ''
  }
}

/** Whether a store with these labels satisfies the constraints. A label with an empty value counts as absent. */
export function matches(labels: Labels, constraints: readonly LabelConstraint[]): boolean {
  for (const key in labels) {
    if (isReserving(key) && labelOf(labels, key) !== '' && !constraints.some(one => one.key === key)) return false
  }
  return constraints.every(constraint => holds(constraint, labels))
}

/** Whether a store with these labels may get a new replica of the rule. */
export const allows = ({ constraints, fallback }: PlacementRule, labels: Labels): boolean =>
  fallback?.some(other => matches(labels, other)) ?? matches(labels, constraints)

/** The number of a rule's constraints that a store fails. Only a store that the rule's fallback allows can fail any. */
export const failedConstraints = ({ constraints, fallback }: PlacementRule, labels: Labels): number =>
  fallback === undefined ? 0 : constraints.filter(constraint => !holds(constraint, labels)).length

/** Formats constraints as `zone in dc1 dc2, disk exists`. */
export const constraintsText = (constraints: readonly LabelConstraint[]): string =>
  constraints.map(({ key, op, values }) => [key, op, ...values].join(' ')).join(', ')

/** Whether two stores share their location down to the rule's isolation level. Stores without those labels count as sharing it. */
export function isTogether(left: Labels, right: Labels, { locationLabels, isolationLevel }: PlacementRule): boolean {
  const depth = locationLabels.indexOf(isolationLevel) + 1
  return depth > 0 && locationLabels.slice(0, depth).every(label => placeOf(left, label) === placeOf(right, label))
}
