/**
 * Restores placement rules. The voters of a region are the sum of the *voter rules*: the default rule, and those that add to it or stand
 * in for it. They make sense only together, so the target gets either the backup's or keeps its own. Overriding and learner rules are
 * restored if a store of the target matches them.
 */
import { listText } from '../common/error-text.js'
import { PdRefusedError } from '../pd/api.js'
import { matches } from '../pd/core/rules/constraints.js'
import type { BundleJson, RuleJson } from '../pd/core/rules/placement-json.js'
import { defaultGroup, defaultRuleId, type ConstraintOp } from '../pd/core/rules/rule.js'
import type { StoreMeta } from '../wire/messages.js'
import type { ClusterLink } from './cluster-link.js'

export interface PlacementPlan {
  /** The changes for one SetPlacement request. */
  readonly changes: readonly object[]
  readonly warnings: readonly string[]
}

type Store = Pick<StoreMeta, 'labels'>

const nameOf = (rule: RuleJson): string => `${rule.group_id}/${rule.id}`
const isDefault = (rule: RuleJson): boolean => rule.group_id === defaultGroup && rule.id === defaultRuleId
const isSame = (left: unknown, right: unknown): boolean => JSON.stringify(left) === JSON.stringify(right)

const voterRules = (groups: readonly BundleJson[]): RuleJson[] =>
  groups.flatMap(group =>
    group.rules.filter(
      rule =>
        isDefault(rule) ||
        (rule.role !== 'learner' && !(group.group_id === defaultGroup ? rule.override : group.group_override)),
    ),
  )

/** Whether the rules only set a number of replicas, as the configuration does. */
const isPlain = ([rule, other]: readonly RuleJson[]): boolean =>
  rule !== undefined &&
  other === undefined &&
  isDefault(rule) &&
  rule.start_key + rule.end_key === '' &&
  rule.role === 'voter' &&
  rule.label_constraints === undefined

function storesFor({ label_constraints: given = [] }: RuleJson, stores: readonly Store[]): number {
  const constraints = given.map(({ key, op, values = [] }) => ({ key, op: op as ConstraintOp, values }))
  return stores.filter(({ labels }) => matches(labels, constraints)).length
}

function hasStoresFor(rules: readonly RuleJson[], stores: readonly Store[]): boolean {
  return rules.every(own => {
    const { count, start_key: start } = own
    const together = rules.filter(rule => rule.start_key <= start && (rule.end_key === '' || start < rule.end_key))
    return count <= storesFor(own, stores) && together.reduce((sum, rule) => sum + rule.count, 0) <= stores.length
  })
}

/** The overriding and learner rules that PD would refuse. An overriding group is of no use without one of its voter rules. */
function unmatchedRules(groups: readonly BundleJson[], stores: readonly Store[]): readonly RuleJson[] {
  const voters = new Set(voterRules(groups))
  return groups.flatMap(({ group_id: id, rules }) => {
    const unmatched = rules.filter(rule => !voters.has(rule) && storesFor(rule, stores) === 0)
    return id !== defaultGroup && unmatched.some(({ role }) => role !== 'learner') ? rules : unmatched
  })
}

/** @param stores  those of the target that are up */
export function planPlacement(
  source: readonly BundleJson[],
  target: readonly BundleJson[],
  stores: readonly Store[],
): PlacementPlan {
  const wanted = voterRules(source)
  const present = voterRules(target)
  const names = wanted.map(nameOf).join(', ') || 'none'
  const changesDefault = !isPlain(wanted) && !isSame(wanted.find(isDefault), present.find(isDefault))
  const obstacle =
    isPlain(wanted) || isSame(wanted, present)
      ? undefined
      : !isPlain(present)
        ? 'the target has voter rules of its own'
        : (changesDefault ? !hasStoresFor(wanted, stores) : wanted.some(rule => storesFor(rule, stores) === 0))
          ? 'the target has too few stores that match them'
          : undefined
  const setsDefault = changesDefault && obstacle === undefined
  const unmatched = unmatchedRules(source, stores)
  const skipped = new Set([
    ...unmatched,
    ...(obstacle !== undefined ? wanted : setsDefault ? [] : wanted.filter(isDefault)),
  ])
  // A group in a request replaces the target's group of that name, so it has to repeat the rules that stay.
  const kept = new Set(obstacle !== undefined || isPlain(wanted) ? present : [])
  const changes = source
    .filter(({ group_id: id }) => id !== defaultGroup)
    .map((group): object => {
      const own = [...kept].filter(rule => rule.group_id === group.group_id)
      return {
        ...group,
        rules: [...group.rules.filter(rule => !skipped.has(rule) && !own.some(({ id }) => id === rule.id)), ...own],
      }
    })
  const { rules, ...settings } = source.find(({ group_id: id }) => id === defaultGroup) ?? {
    group_id: defaultGroup,
    rules: [],
  }
  if (setsDefault) changes.push({ ...settings, rules: rules.filter(rule => !skipped.has(rule)) })
  else {
    // A default rule that is not set explicitly keeps following `max-replicas`.
    changes.push(...rules.filter(rule => !skipped.has(rule)))
    if ('group_index' in settings && (settings.group_index > 0 || settings.group_override))
      changes.push({ action: 'group', ...settings })
  }
  const warnings =
    obstacle !== undefined
      ? [`the backup's voter rules (${names}) were not restored, because ${obstacle}`]
      : setsDefault
        ? [`the backup's voter rules (${names}) have replaced the target's default placement rule`]
        : []
  if (unmatched.length > 0)
    warnings.push(
      `the backup's placement rules ${listText(unmatched.map(nameOf))} were not restored, because no store of the target has their labels`,
    )
  return { changes, warnings }
}

/** @param placement  the rule groups in PD's JSON format @returns warnings */
export async function restorePlacement(link: ClusterLink, placement: string): Promise<readonly string[]> {
  const { pd } = link
  const groupsOf = (json: string): BundleJson[] => JSON.parse(json) as BundleJson[]
  const stores = (await pd.getStores()).filter(({ state }) => state === 'up')
  const { changes, warnings } = planPlacement(groupsOf(placement), groupsOf(await pd.getPlacement()), stores)
  try {
    // One request, so that no region is scheduled by a part of the rules.
    if (changes.length > 0) await link.pdWrites.setPlacement(JSON.stringify(changes))
    return warnings
  } catch (error) {
    if (!(error instanceof PdRefusedError)) throw error
    return [`placement rules were not restored: ${error.message}`]
  }
}
