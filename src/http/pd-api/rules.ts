/** Placement rules. Each change becomes one SetPlacement request, which validates it and applies it atomically. */
import { listText } from '../../common/error-text.js'
import { bundlesJson, ruleJson, type BundleJson } from '../../pd/core/rules/placement-json.js'
import { ruleLimits, ruleName, type PlacementRule } from '../../pd/core/rules/rule.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import type { Call, Handler } from './call.js'
import { ruleKey, withClientKeys, withEngineKeys } from './rule-keys.js'
import { invalid, notFound } from '../../common/http/api-error.js'
import type { Input } from '../../common/http/input.js'

const allRules = ({ node, leader }: Call): readonly PlacementRule[] => node.state.placement.effective(leader.config)
const rulesOf = (call: Call): readonly PlacementRule[] => allRules(call).filter(rule => call.shows(rule))
const emptyBundle = (id: string): BundleJson => ({ group_id: id, group_index: 0, group_override: false, rules: [] })
const groupJson = (of: BundleJson): object => ({ id: of.group_id, index: of.group_index, override: of.group_override })
const removal = ({ group, id }: PlacementRule): object => ({ action: 'del', group_id: group, id })
const addition = (rule: Input): object => ({ ...rule.object(), action: 'add', delete_by_id_prefix: undefined })

/** Leaves out the groups that have rules for other key views only. */
export const bundles = (call: Call): readonly BundleJson[] =>
  bundlesJson(allRules(call), call.node.state.placement.groups).flatMap(one => {
    const rules = withClientKeys(call, one.rules)
    return rules.length === 0 && one.rules.length > 0 ? [] : { ...one, rules }
  })

export function bundle(call: Call): BundleJson {
  const id = call.param('group').text()
  return bundles(call).find(one => one.group_id === id) ?? emptyBundle(id)
}

function knownBundle(call: Call): BundleJson {
  const id = call.param('group').text()
  const ids = bundles(call).map(one => one.group_id)
  if (!ids.includes(id)) throw notFound(`there is no group ${quoted(id)}; there are ${listText(ids)}`)
  return bundle(call)
}

function knownRule(call: Call): PlacementRule {
  const name = { group: call.param('group').text(), id: call.param('id').text() }
  const found = allRules(call).find(({ group, id }) => group === name.group && id === name.id)
  if (found === undefined)
    throw notFound(`there is no rule ${quoted(ruleName(name))}; there are ${listText(rulesOf(call).map(ruleName))}`)
  if (!call.shows(found)) throw notFound("the rule applies to keys that this port does not serve: use PD's status port")
  return found
}

export const all: Handler = call => bundles(call).flatMap(({ rules }) => rules)
export const one: Handler = call => withClientKeys(call, [ruleJson(knownRule(call))])[0]
export const ofGroup: Handler = call => bundle(call).rules
export const ofRegion: Handler = call =>
  withClientKeys(call, call.leader.placement.rules.at(call.region().start).rules.map(ruleJson))
export const ofKey: Handler = call =>
  withClientKeys(call, call.leader.placement.rules.at(ruleKey(call, call.param('key').hex())).rules.map(ruleJson))
export const groups: Handler = call => bundles(call).map(groupJson)
export const group: Handler = call => groupJson(knownBundle(call))

async function apply(call: Call, changes: readonly object[]): Promise<string> {
  // Keep the rules of other key views. A bundle replaces its whole group, and its sender has not seen them.
  const replaced = new Set(changes.flatMap(one => ('rules' in one && 'group_id' in one ? [one.group_id] : [])))
  const kept = allRules(call)
    .filter(rule => replaced.has(rule.group) && !call.shows(rule))
    .map(ruleJson)
  const rules = JSON.stringify([...changes.map(one => withEngineKeys(call, one)), ...kept])
  if (changes.length > 0) await call.rpc('SetPlacement', { rules })
  return 'The rules are updated.'
}

export const set: Handler = call => apply(call, [addition(call.body)])
export const setMany: Handler = call => apply(call, call.body.list(ruleLimits.rulesMax).map(addition))
export const remove: Handler = call => apply(call, [removal(knownRule(call))])

export const batch: Handler = call => {
  const left = new Set(rulesOf(call))
  return apply(
    call,
    call.body.list(ruleLimits.groupsMax).flatMap(change => {
      if (change.field('action').choice(['add', 'del']) === 'add') return addition(change)
      const ofGroup = change.field('group_id').text()
      const id = change.field('id').text()
      const isPrefix = change.field('delete_by_id_prefix').value === true
      const gone = [...left].filter(
        rule => rule.group === ofGroup && (isPrefix ? rule.id.startsWith(id) : rule.id === id),
      )
      for (const rule of gone) left.delete(rule)
      return gone.map(removal)
    }),
  )
}

export const setGroup: Handler = call => {
  const { id, index, override } = call.body.object()
  return apply(call, [{ action: 'group', group_id: id, group_index: index, group_override: override }])
}

export const resetGroup: Handler = call => apply(call, [{ action: 'group', group_id: knownBundle(call).group_id }])

export const setBundles: Handler = call => {
  const dropped = call.flag('partial') ? [] : bundles(call).map(({ group_id: id }) => emptyBundle(id))
  return apply(call, [
    ...dropped,
    ...call.body.list(ruleLimits.groupsMax).map(given => ({ rules: [], ...given.object() })),
  ])
}

export const setBundle: Handler = call => {
  const id = call.param('group').text()
  call.body.field('group_id').or(id).choice([id])
  return apply(call, [{ ...emptyBundle(id), ...call.body.object() }])
}

export const removeBundle: Handler = call => {
  if (call.flag('regexp')) throw invalid('groups are removed by name, one at a time: omit regexp')
  return apply(call, [emptyBundle(call.param('group').text())])
}
