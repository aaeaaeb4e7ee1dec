/** The roles that a rule can require. A `voter` may be the leader or a follower. */
export const ruleRoles = ['voter', 'leader', 'follower', 'learner'] as const
export type RuleRole = (typeof ruleRoles)[number]

export const constraintOps = ['in', 'notIn', 'exists', 'notExists'] as const
export type ConstraintOp = (typeof constraintOps)[number]

/** A condition on a store's labels. `values` is for `in` and `notIn`. */
export interface LabelConstraint {
  readonly key: string
  readonly op: ConstraintOp
  readonly values: readonly string[]
}

/** Requires `count` replicas of one role, for a key range, on matching stores. `group` and `id` identify it. */
export interface PlacementRule {
  readonly group: string
  readonly id: string
  /** The order within the group. Ties are ordered by id. */
  readonly index: number
  /** Where this rule applies, the earlier rules of its group do not. */
  readonly isOverride: boolean
  /** Engine keys as text (core/key-text.ts). An empty end is unbounded. */
  readonly start: string
  readonly end: string
  readonly role: RuleRole
  readonly count: number
  readonly constraints: readonly LabelConstraint[]
  /** Replicas are spread over stores that differ in these, most general first. If empty, the range's other rules decide. */
  readonly locationLabels: readonly string[]
  /** One of `locationLabels`, whose value this rule's replicas must never share. If empty, they may when there is no better store. */
  readonly isolationLevel: string
  /** Never stored. While no store matches `constraints`, a new replica goes to a store that matches one of these (unmatched.ts). */
  readonly fallback?: readonly (readonly LabelConstraint[])[]
}

/** A group that is not defined has index 0 and overrides nothing. */
export interface RuleGroup {
  readonly id: string
  readonly index: number
  /** Where this group has a rule, those of earlier groups do not apply. */
  readonly isOverride: boolean
}

/** Limits on the rules that clients can make PD store, and evaluate for each region. */
export const ruleLimits = {
  rulesMax: 10_000,
  groupsMax: 1_024,
  /** The most rules that may cover one key, including overridden ones. */
  rulesPerKeyMax: 64,
  /** The encoded size of all rules in PD's state. */
  stateBytesMax: 2 << 20,
  /** The most replicas that the rules of one key may require together. */
  replicasMax: 32,
  votersMax: 15,
  constraintsMax: 32,
  valuesMax: 256,
  locationLabelsMax: 8,
  textLengthMax: 256,
  indexMax: 2 ** 31 - 1,
} as const

/** The name of the rule that `max-replicas` and `location-labels` define, as in TiKV's PD. */
export const defaultGroup = 'pd'
export const defaultRuleId = 'default'

export interface ReplicationDefaults {
  /** `max-replicas`: voters each region should have. */
  readonly maxReplicas: number
  /** `location-labels`, most general first: replicas prefer stores that differ in them. */
  readonly locationLabels: readonly string[]
  /** `isolation-level`: one of the location labels that no two replicas of a region may share. Empty: none. */
  readonly isolationLevel: string
}

export const defaultRule = ({ maxReplicas, locationLabels, isolationLevel }: ReplicationDefaults): PlacementRule => ({
  group: defaultGroup,
  id: defaultRuleId,
  index: 0,
  isOverride: false,
  start: '',
  end: '',
  role: 'voter',
  count: maxReplicas,
  constraints: [],
  locationLabels,
  isolationLevel,
})

export const ruleName = ({ group, id }: Pick<PlacementRule, 'group' | 'id'>): string => `${group}/${id}`
export const isVoting = ({ role }: PlacementRule): boolean => role !== 'learner'

const byText = (left: string, right: string): number => (left < right ? -1 : left > right ? 1 : 0)

/** The order of precedence: an overriding rule hides those that sort before it. */
export function compareRules(
  left: PlacementRule,
  right: PlacementRule,
  groups: ReadonlyMap<string, RuleGroup>,
): number {
  const indexOf = (rule: PlacementRule): number => groups.get(rule.group)?.index ?? 0
  return (
    indexOf(left) - indexOf(right) ||
    byText(left.group, right.group) ||
    left.index - right.index ||
    byText(left.id, right.id)
  )
}

/** Removes the overridden rules from the sorted rules of one key. */
export function holding(
  rules: readonly PlacementRule[],
  groups: ReadonlyMap<string, RuleGroup>,
): readonly PlacementRule[] {
  let before: PlacementRule[] = []
  let ofGroup: PlacementRule[] = []
  let group: string | undefined
  for (const rule of rules) {
    if (rule.group !== group) {
      before = groups.get(rule.group)?.isOverride === true ? [] : [...before, ...ofGroup]
      ofGroup = []
      group = rule.group
    }
    ofGroup = rule.isOverride ? [rule] : [...ofGroup, rule]
  }
  return [...before, ...ofGroup]
}
