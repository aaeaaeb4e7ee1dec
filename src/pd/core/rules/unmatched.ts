/**
 * Rules that no store matches. PD refuses to set one, but labels can vanish later: a store is relabelled or removed. Obeying such a rule
 * would stop the repair of its regions, and ignoring it would delete replicas because of a mistyped label. So a voter rule keeps its count
 * and role. Its replicas stay where they are, and new ones go where the key's other rules allow. A learner rule is suspended, because no
 * quorum depends on it.
 */
import { labelOf, type Labels } from '../../../meta/labels.js'
import { listText } from '../../../common/error-text.js'
import type { StoreId } from '../../../common/ids.js'
import type { StoreView } from '../stores/store-view.js'
import { constraintsText, matches } from './constraints.js'
import { keyRules, type KeyRules } from './layout.js'
import { isVoting, ruleName, type PlacementRule } from './rule.js'

type Stores = ReadonlyMap<StoreId, StoreView>

function hasStore(stores: Stores, test: (labels: Labels) => boolean): boolean {
  for (const { meta, standing } of stores.values()) if (!standing.isGone && test(meta.labels)) return true
  return false
}

/** The part of a rule that no store matches, if any. Stores without the label of an isolation level all count as one place. */
function unmatchedPart(
  { constraints, isolationLevel }: PlacementRule,
  stores: Stores,
): 'constraints' | 'isolation' | undefined {
  if (stores.size === 0) return undefined
  if (constraints.length > 0 && !hasStore(stores, labels => matches(labels, constraints))) return 'constraints'
  return isolationLevel === '' ||
    hasStore(stores, labels => matches(labels, constraints) && labelOf(labels, isolationLevel) !== '')
    ? undefined
    : 'isolation'
}

/** The rules by which replicas are placed. @returns `of` itself if each of its rules matches a store */
export function relaxed(of: KeyRules, stores: Stores): KeyRules {
  if (of.rules.every(rule => unmatchedPart(rule, stores) === undefined)) return of
  const matched = (rules: readonly PlacementRule[]): readonly PlacementRule[] =>
    rules.filter(rule => isVoting(rule) && unmatchedPart(rule, stores) !== 'constraints')
  const others = [matched(of.rules), matched(of.overridden)].find(rules => rules.length > 0)
  const fallback = others?.map(rule => rule.constraints) ?? [[]]
  const rules = of.rules.flatMap((rule): PlacementRule[] => {
    const part = unmatchedPart(rule, stores)
    if (part === undefined) return [rule]
    if (part === 'isolation') return [{ ...rule, isolationLevel: '' }]
    return isVoting(rule) ? [{ ...rule, isolationLevel: '', fallback }] : []
  })
  return keyRules(of.start, rules, of.overridden)
}

/** The voters that the matched rules require; undefined if all rules are matched. */
export function matchedVoters(of: KeyRules, stores: Stores): number | undefined {
  const placed = relaxed(of, stores)
  if (placed === of) return undefined
  return placed.rules.reduce((sum, rule) => (isVoting(rule) && !rule.fallback ? sum + rule.count : sum), 0)
}

/** Describes all of these rules that no store matches, in one sentence; undefined if there are none. */
export function unmatchedText(rules: Iterable<PlacementRule>, stores: Stores): string | undefined {
  const found: string[] = []
  for (const rule of rules) {
    const part = unmatchedPart(rule, stores)
    const what = part === 'isolation' ? `isolation level ${rule.isolationLevel}` : constraintsText(rule.constraints)
    if (part !== undefined) found.push(`${ruleName(rule)} (${what})`)
  }
  if (found.length === 0) return undefined
  return `no store has the labels of placement rule${found.length === 1 ? '' : 's'} ${listText(found)}`
}

/** Why a rule cannot be set. As in TiKV's PD, one store that matches is enough, and a cluster without stores accepts any rule. */
export function unmatchedRefusal(rule: PlacementRule, stores: readonly Labels[]): string | undefined {
  if (stores.length === 0 || stores.some(labels => matches(labels, rule.constraints))) return undefined
  // The first part is the message of TiKV's PD, which tools and their users know.
  return (
    `rule '${rule.id}' from rule group '${rule.group}' can not match any store: it needs a store with ` +
    `${constraintsText(rule.constraints) || 'no reserving label'}. Correct the rule, or label a store first`
  )
}
