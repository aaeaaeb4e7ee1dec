import { validateBoundary } from '../../../common/keys/boundary.js'
import { fromHex, toHex, utf8 } from '../../../common/encoding/bytes.js'
import { isObject, parseJson } from '../../../common/encoding/json.js'
import { err, ok, type Result } from '../../../common/result.js'
import { crc32c } from '../../../wire/crc32c.js'
import { keyBytes, keyText } from '../key-text.js'
import type { PlacementChange } from './placement-state.js'
import {
  compareRules,
  constraintOps,
  ruleLimits,
  ruleName,
  ruleRoles,
  type LabelConstraint,
  type PlacementRule,
  type RuleGroup,
} from './rule.js'

/** A rule in the JSON format of TiKV's PD. Keys are engine keys in hex, like region boundaries. */
export interface RuleJson {
  readonly group_id: string
  readonly id: string
  readonly index?: number
  readonly override?: boolean
  readonly start_key: string
  readonly end_key: string
  readonly role: string
  readonly is_witness: boolean
  readonly count: number
  readonly label_constraints?: readonly {
    readonly key: string
    readonly op: string
    readonly values?: readonly string[]
  }[]
  readonly location_labels?: readonly string[]
  readonly isolation_level?: string
}

/** A group and all of its rules. */
export interface BundleJson {
  readonly group_id: string
  readonly group_index: number
  readonly group_override: boolean
  readonly rules: readonly RuleJson[]
}

const hexKey = (text: string): string => toHex(keyBytes(text)).toUpperCase()

export function ruleJson(rule: PlacementRule): RuleJson {
  return {
    group_id: rule.group,
    id: rule.id,
    ...(rule.index > 0 && { index: rule.index }),
    ...(rule.isOverride && { override: true }),
    start_key: hexKey(rule.start),
    end_key: hexKey(rule.end),
    role: rule.role,
    is_witness: false,
    count: rule.count,
    ...(rule.constraints.length > 0 && {
      label_constraints: rule.constraints.map(({ key, op, values }) => ({
        key,
        op,
        ...(values.length > 0 && { values }),
      })),
    }),
    ...(rule.locationLabels.length > 0 && { location_labels: rule.locationLabels }),
    ...(rule.isolationLevel !== '' && { isolation_level: rule.isolationLevel }),
  }
}

/** The groups and their rules, in order of precedence, lowest first. */
export function bundlesJson(
  rules: readonly PlacementRule[],
  groups: ReadonlyMap<string, RuleGroup>,
): readonly BundleJson[] {
  const ids = [...new Set([...rules.map(rule => rule.group), ...groups.keys()])]
  const byGroup = new Map(ids.map((id): [string, RuleJson[]] => [id, []]))
  for (const rule of [...rules].sort((left, right) => compareRules(left, right, groups)))
    byGroup.get(rule.group)?.push(ruleJson(rule))
  const indexOf = (id: string): number => groups.get(id)?.index ?? 0
  return ids
    .sort((left, right) => indexOf(left) - indexOf(right) || (left < right ? -1 : 1))
    .map(id => ({
      group_id: id,
      group_index: indexOf(id),
      group_override: groups.get(id)?.isOverride ?? false,
      rules: byGroup.get(id) ?? [],
    }))
}

const namePattern = /^[!-~]+$/
const labelPattern = /^\$?[\w./-]+$/
const names = { pattern: namePattern, allowed: 'printable ASCII without spaces' }
const labels = { pattern: labelPattern, allowed: 'letters, digits and _ . / -' }
type Kind = typeof names

/** Reads the fields of one JSON object and collects all errors. The returned values are valid only if there were none. */
class Fields {
  readonly #value: Readonly<Record<string, unknown>>
  readonly #mistakes: string[]
  /** The object's description in error messages. */
  where: string

  constructor(value: Readonly<Record<string, unknown>>, where: string, mistakes: string[]) {
    this.#value = value
    this.where = where
    this.#mistakes = mistakes
  }

  wrong(text: string): void {
    this.#mistakes.push(`${this.where}: ${text}`)
  }

  only(allowed: readonly string[]): void {
    for (const key of Object.keys(this.#value)) {
      if (!allowed.includes(key)) this.wrong(`unknown field ${describe(key)}; the fields are ${allowed.join(', ')}`)
    }
  }

  text(key: string, { pattern, allowed }: Kind, isNeeded = true): string {
    const value = this.#value[key] ?? ''
    if (value === '' && !isNeeded) return ''
    if (typeof value === 'string' && pattern.test(value) && value.length <= ruleLimits.textLengthMax) return value
    this.wrong(
      `${key} must be a string of 1 to ${ruleLimits.textLengthMax} characters (${allowed}), not ${describe(this.#value[key])}`,
    )
    return ''
  }

  texts(key: string, most: number): readonly string[] {
    const value = this.#value[key] ?? []
    const isRight =
      Array.isArray(value) &&
      value.length <= most &&
      value.every(one => typeof one === 'string' && labelPattern.test(one) && one.length <= ruleLimits.textLengthMax)
    if (isRight && new Set(value).size === value.length) return value as string[]
    this.wrong(`${key} must be a list of up to ${most} distinct strings (${labels.allowed}), not ${describe(value)}`)
    return []
  }

  whole(key: string, least: number, most: number, otherwise?: number): number {
    const value = this.#value[key] ?? otherwise
    if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= most) return value
    this.wrong(`${key} must be a whole number from ${least} to ${most}, not ${describe(value)}`)
    return least
  }

  flag(key: string): boolean {
    const value = this.#value[key] ?? false
    if (typeof value !== 'boolean') this.wrong(`${key} must be true or false, not ${describe(value)}`)
    return value === true
  }

  choice<T extends string>(key: string, choices: readonly T[]): T {
    const found = choices.find(one => one === this.#value[key])
    if (found === undefined)
      this.wrong(`${key} must be one of ${choices.join(', ')}, not ${describe(this.#value[key])}`)
    return found ?? choices[0]!
  }

  /** Reads a region boundary; empty means unbounded. Stores split among TiDB's keys only once all nodes support that. */
  key(key: string): string {
    const value = this.#value[key] ?? ''
    const bytes = typeof value === 'string' ? fromHex(value) : undefined
    const mistake = bytes === undefined ? 'it is not hex' : bytes.length === 0 ? undefined : validateBoundary(bytes)
    if (mistake !== undefined)
      this.wrong(`${key} must be a region boundary in hex, as PD lists it, not ${describe(value)}: ${mistake}`)
    return bytes === undefined ? '' : keyText(bytes)
  }

  list(key: string, most: number): readonly Readonly<Record<string, unknown>>[] {
    const value = this.#value[key] ?? []
    if (Array.isArray(value) && value.length <= most && value.every(isObject)) return value
    this.wrong(`${key} must be a list of up to ${most} objects, not ${describe(value)}`)
    return []
  }
}

function describe(value: unknown): string {
  const text = value === undefined ? 'nothing' : JSON.stringify(value)
  return text.length > 80 ? `${text.substring(0, 80)}…` : text
}

const ruleFields = [
  'group_id',
  'id',
  'index',
  'override',
  'start_key',
  'end_key',
  'role',
  'is_witness',
  'count',
  'label_constraints',
  'location_labels',
  'isolation_level',
  'version',
  'create_timestamp',
]

function constraintOf(value: Readonly<Record<string, unknown>>, where: string, mistakes: string[]): LabelConstraint {
  const fields = new Fields(value, `${where}, label_constraints`, mistakes)
  fields.only(['key', 'op', 'values'])
  const constraint = {
    key: fields.text('key', labels),
    op: fields.choice('op', constraintOps),
    values: fields.texts('values', ruleLimits.valuesMax),
  }
  const isList = constraint.op === 'in' || constraint.op === 'notIn'
  if (isList !== constraint.values.length > 0)
    fields.wrong(`${constraint.op} takes ${isList ? 'at least one of' : 'no'} values`)
  return constraint
}

/** @param group  the id of the enclosing bundle, if any */
function ruleOf(
  value: Readonly<Record<string, unknown>>,
  group: string | undefined,
  mistakes: string[],
): PlacementRule {
  const fields = new Fields(group === undefined ? value : { group_id: group, ...value }, 'a rule', mistakes)
  const name = { group: fields.text('group_id', names), id: fields.text('id', names) }
  fields.where = `rule ${ruleName(name)}`
  fields.only(ruleFields)
  const { votersMax, indexMax, constraintsMax, locationLabelsMax } = ruleLimits
  const rule: PlacementRule = {
    ...name,
    index: fields.whole('index', 0, indexMax, 0),
    isOverride: fields.flag('override'),
    start: fields.key('start_key'),
    end: fields.key('end_key'),
    role: fields.choice('role', ruleRoles),
    count: fields.whole('count', 1, votersMax),
    constraints: fields.list('label_constraints', constraintsMax).map(one => constraintOf(one, fields.where, mistakes)),
    locationLabels: fields.texts('location_labels', locationLabelsMax),
    isolationLevel: fields.text('isolation_level', labels, false),
  }
  if (group && rule.group !== group) fields.wrong(`it is listed in group ${group}, but its group_id is ${rule.group}`)
  if (rule.end !== '' && rule.end <= rule.start)
    fields.wrong('end_key must be above start_key, or empty for no upper bound')
  if (rule.role === 'leader' && rule.count > 1)
    fields.wrong(`a region has one leader, not ${rule.count}: count must be 1`)
  if (fields.flag('is_witness')) fields.wrong('is_witness must be false: karst has no witness replicas')
  if (rule.isolationLevel !== '' && !rule.locationLabels.includes(rule.isolationLevel)) {
    const allowed = rule.locationLabels.join(', ') || 'there are none'
    fields.wrong(`isolation_level must be one of location_labels (${allowed}), not ${rule.isolationLevel}`)
  }
  return rule
}

function groupOf(fields: Fields): RuleGroup {
  const id = fields.text('group_id', names)
  fields.where = `group ${id}`
  return {
    id,
    index: fields.whole('group_index', 0, ruleLimits.indexMax, 0),
    isOverride: fields.flag('group_override'),
  }
}

function bundleOf(value: Readonly<Record<string, unknown>>, mistakes: string[]): PlacementChange[] {
  const fields = new Fields(value, 'a group of rules', mistakes)
  fields.only(['group_id', 'group_index', 'group_override', 'rules'])
  const group = groupOf(fields)
  const { id } = group
  const rules = fields.list('rules', ruleLimits.rulesMax).map(one => ruleOf(one, id, mistakes))
  const isPlain = group.index === 0 && !group.isOverride
  return [
    { kind: 'removeGroup', id },
    ...(isPlain ? [] : [{ kind: 'putGroup', group } as const]),
    ...rules.map(rule => ({ kind: 'putRule', rule }) as const),
  ]
}

/**
 * Parses a batch operation as in TiKV's PD: `{"group_id": …, "id": …, "action": "del"}`, or "add" with a rule. "group" sets only a group.
 */
function actionOf({ action, ...value }: Readonly<Record<string, unknown>>, mistakes: string[]): PlacementChange {
  const fields = new Fields({ action, ...value }, 'a change', mistakes)
  if (action === 'group') return { kind: 'putGroup', group: groupOf(fields) }
  if (fields.choice('action', ['add', 'del']) === 'add')
    return { kind: 'putRule', rule: ruleOf(value, undefined, mistakes) }
  return { kind: 'removeRule', group: fields.text('group_id', names), id: fields.text('id', names) }
}

function changesOf(value: unknown, mistakes: string[]): readonly PlacementChange[] {
  if (!isObject(value)) {
    mistakes.push(`a rule or a group of rules must be an object, not ${describe(value)}`)
    return []
  }
  if ('action' in value) return [actionOf(value, mistakes)]
  if ('rules' in value || 'group_index' in value || 'group_override' in value) return bundleOf(value, mistakes)
  return [{ kind: 'putRule', rule: ruleOf(value, undefined, mistakes) }]
}

const mistakesShownMax = 10

/**
 * Parses placement JSON: a rule, a group with all its rules (which replace the group's current ones), a batch operation, or a
 * list of these. @returns the changes, or the errors as one message
 */
export function parsePlacement(text: string): Result<readonly PlacementChange[], string> {
  const parsed = parseJson(text)
  if (!parsed.ok) return err(`invalid JSON: ${parsed.error}`)
  const { value } = parsed
  const mistakes: string[] = []
  const changes = (Array.isArray(value) ? value : [value]).flatMap(one => changesOf(one, mistakes))
  if (changes.length === 0 && mistakes.length === 0) mistakes.push('the input contains no rule')
  if (mistakes.length === 0) return ok(changes)
  const more = mistakes.length > mistakesShownMax ? `; and ${mistakes.length - mistakesShownMax} more` : ''
  return err(`${mistakes.slice(0, mistakesShownMax).join('; ')}${more}`)
}

/** A checksum of the JSON of all placement rules. It is never 0. */
export const placementDigest = (text: string): number => crc32c(utf8(text)) || 1
