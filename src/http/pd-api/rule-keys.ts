/** The keys of placement rules. The standard port uses its key view. The other ports use engine keys, as they always have. */
import { fromHex } from '../../common/encoding/bytes.js'
import { isObject } from '../../common/encoding/json.js'
import { keyText } from '../../pd/core/key-text.js'
import type { RuleJson } from '../../pd/core/rules/placement-json.js'
import { defaultGroup } from '../../pd/core/rules/rule.js'
import type { Call } from './call.js'
import { hexOf } from './keys.js'

const translates = (call: Call): boolean => call.port === 'standard' && call.keys.isTranslated

export const ruleKey = (call: Call, key: Uint8Array): string =>
  keyText(translates(call) ? call.keys.engineKey(key) : key)

/** A rule, or a bundle of rules, with engine keys. What is malformed stays as it is, for SetPlacement to explain. */
export function withEngineKeys(call: Call, change: unknown): unknown {
  if (!translates(call) || !isObject(change)) return change
  if (Array.isArray(change['rules']))
    return { ...change, rules: change['rules'].map(rule => withEngineKeys(call, rule)) }
  const [startKey, endKey] = [change['start_key'] ?? '', change['end_key'] ?? ''].map(key =>
    typeof key === 'string' ? fromHex(key) : undefined,
  )
  if (!('role' in change) || startKey === undefined || endKey === undefined) return change
  // The default group has to cover the keys of all views.
  if (change['group_id'] === defaultGroup && startKey.length + endKey.length === 0) return change
  const { start, end } = call.keys.range(startKey, endKey)
  return { ...change, start_key: hexOf(start), end_key: hexOf(end) }
}

/** Leaves out the rules that apply to other views only. */
export function withClientKeys(call: Call, rules: readonly RuleJson[]): readonly RuleJson[] {
  if (!translates(call)) return rules
  return rules.flatMap(rule => {
    const range = { start: keyText(fromHex(rule.start_key)!), end: keyText(fromHex(rule.end_key)!) }
    const [start, end] = call.keys.hex(range)
    return call.keys.isVisible(range) ? { ...rule, start_key: start, end_key: end } : []
  })
}
