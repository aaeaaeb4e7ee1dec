import { ByteWriter, type ByteReader } from '../../../common/encoding/byte-codec.js'
import type { RequestError } from '../../../common/errors.js'
import { err, ok, type Result } from '../../../common/result.js'
import { Layout } from './layout.js'
import {
  constraintOps,
  defaultGroup,
  defaultRule,
  defaultRuleId,
  ruleLimits,
  ruleRoles,
  type LabelConstraint,
  type PlacementRule,
  type ReplicationDefaults,
  type RuleGroup,
} from './rule.js'

export type PlacementChange =
  | { readonly kind: 'putRule'; readonly rule: PlacementRule }
  | { readonly kind: 'removeRule'; readonly group: string; readonly id: string }
  | { readonly kind: 'putGroup'; readonly group: RuleGroup }
  /** Removes a rule group with all of its rules. */
  | { readonly kind: 'removeGroup'; readonly id: string }

const changeKinds = [
  'putRule',
  'removeRule',
  'putGroup',
  'removeGroup',
] as const satisfies readonly PlacementChange['kind'][]
const noDefaults: ReplicationDefaults = { maxReplicas: 0, locationLabels: [], isolationLevel: '' }
/** A rule's unique key. Display names (`ruleName`) can collide. */
const keyOf = ({ group, id }: Pick<PlacementRule, 'group' | 'id'>): string => `${group}\n${id}`
const defaultKey = keyOf({ group: defaultGroup, id: defaultRuleId })

/**
 * The placement rules that operators have set; part of PD's replicated state. It is immutable: a batch of changes produces a
 * new state or is rejected as a whole. The default rule follows the configuration until it is set or removed here.
 */
export class PlacementState {
  static readonly empty = new PlacementState(new Map(), new Map(), false)

  private constructor(
    /** The rules, indexed by group and id. */
    readonly rules: ReadonlyMap<string, PlacementRule>,
    readonly groups: ReadonlyMap<string, RuleGroup>,
    readonly isDefaultRemoved: boolean,
  ) {}

  get isEmpty(): boolean {
    return this.rules.size + this.groups.size === 0 && !this.isDefaultRemoved
  }

  rule(group: string, id: string): PlacementRule | undefined {
    return this.rules.get(keyOf({ group, id }))
  }

  /** The rules in force, including the default rule. @param defaults  from this member's configuration */
  effective(defaults: ReplicationDefaults): readonly PlacementRule[] {
    const isSet = this.rules.has(defaultKey) || this.isDefaultRemoved
    return isSet ? [...this.rules.values()] : [defaultRule(defaults), ...this.rules.values()]
  }

  /**
   * Applies a batch of changes. Validation ignores the default rule's count, because all members must agree and their
   * configurations may differ.
   */
  changed(changes: readonly PlacementChange[]): Result<PlacementState, RequestError> {
    const rules = new Map(this.rules)
    const groups = new Map(this.groups)
    let { isDefaultRemoved } = this
    for (const change of changes) {
      if (change.kind === 'putRule') rules.set(keyOf(change.rule), change.rule)
      else if (change.kind === 'putGroup') groups.set(change.group.id, change.group)
      else if (change.kind === 'removeRule') rules.delete(keyOf(change))
      else {
        groups.delete(change.id)
        for (const [name, rule] of rules) if (rule.group === change.id) rules.delete(name)
      }
      if (change.kind === 'removeRule' && keyOf(change) === defaultKey) isDefaultRemoved = true
      if (change.kind === 'removeGroup' && change.id === defaultGroup) isDefaultRemoved = true
    }
    if (rules.has(defaultKey)) isDefaultRemoved = false
    const next = new PlacementState(rules, groups, isDefaultRemoved)
    const { rulesMax, groupsMax, stateBytesMax } = ruleLimits
    if (rules.size > rulesMax)
      return err({ kind: 'LimitExceeded', limit: 'rulesMax', actual: rules.size, max: rulesMax })
    if (groups.size > groupsMax)
      return err({ kind: 'LimitExceeded', limit: 'groupsMax', actual: groups.size, max: groupsMax })
    const writer = new ByteWriter('varint')
    next.write(writer)
    const bytes = writer.finish().length
    if (bytes > stateBytesMax)
      return err({ kind: 'LimitExceeded', limit: 'stateBytesMax', actual: bytes, max: stateBytesMax })
    const layout = Layout.of(next.effective(noDefaults), groups)
    const mistake = layout.ok ? layout.value.excess() : layout.error
    return mistake === undefined ? ok(next) : err({ kind: 'InvalidArgument', reason: `with these rules ${mistake}` })
  }

  write(writer: ByteWriter): void {
    const sorted = <T>(map: ReadonlyMap<string, T>): T[] =>
      [...map].sort(([left], [right]) => (left < right ? -1 : 1)).map(([, one]) => one)
    writer.u8(this.isDefaultRemoved ? 1 : 0).uint(this.groups.size)
    for (const group of sorted(this.groups)) writeGroup(writer, group)
    writer.uint(this.rules.size)
    for (const rule of sorted(this.rules)) writeRule(writer, rule)
  }

  /** @throws StorageError('corruption') */
  static read(reader: ByteReader): PlacementState {
    const isDefaultRemoved = reader.u8() === 1
    const groups = Array.from({ length: reader.uint() }, () => readGroup(reader))
    const rules = Array.from({ length: reader.uint() }, () => readRule(reader))
    return new PlacementState(
      new Map(rules.map(rule => [keyOf(rule), rule])),
      new Map(groups.map(one => [one.id, one])),
      isDefaultRemoved,
    )
  }
}

export function writeChange(writer: ByteWriter, change: PlacementChange): void {
  writer.u8(changeKinds.indexOf(change.kind))
  if (change.kind === 'putRule') writeRule(writer, change.rule)
  else if (change.kind === 'putGroup') writeGroup(writer, change.group)
  else if (change.kind === 'removeRule') writer.text(change.group).text(change.id)
  else writer.text(change.id)
}

export function readChange(reader: ByteReader): PlacementChange {
  const kind = reader.choice(changeKinds)
  switch (kind) {
    case 'putRule':
      return { kind, rule: readRule(reader) }
    case 'putGroup':
      return { kind, group: readGroup(reader) }
    case 'removeRule':
      return { kind, group: reader.text(), id: reader.text() }
    case 'removeGroup':
      return { kind, id: reader.text() }
  }
}

function writeGroup(writer: ByteWriter, { id, index, isOverride }: RuleGroup): void {
  writer
    .text(id)
    .uint(index)
    .u8(isOverride ? 1 : 0)
}

const readGroup = (reader: ByteReader): RuleGroup => ({
  id: reader.text(),
  index: reader.uint(),
  isOverride: reader.u8() === 1,
})

function writeTexts(writer: ByteWriter, texts: readonly string[]): void {
  writer.uint(texts.length)
  for (const text of texts) writer.text(text)
}

const readTexts = (reader: ByteReader): string[] => Array.from({ length: reader.uint() }, () => reader.text())

function writeRule(writer: ByteWriter, rule: PlacementRule): void {
  writer
    .text(rule.group)
    .text(rule.id)
    .uint(rule.index)
    .u8(rule.isOverride ? 1 : 0)
    .text(rule.start)
    .text(rule.end)
  writer.u8(ruleRoles.indexOf(rule.role)).uint(rule.count).uint(rule.constraints.length)
  for (const { key, op, values } of rule.constraints) writeTexts(writer.text(key).u8(constraintOps.indexOf(op)), values)
  writeTexts(writer, rule.locationLabels)
  writer.text(rule.isolationLevel)
}

function readRule(reader: ByteReader): PlacementRule {
  const group = reader.text()
  const id = reader.text()
  const index = reader.uint()
  const isOverride = reader.u8() === 1
  const start = reader.text()
  const end = reader.text()
  const role = reader.choice(ruleRoles)
  const count = reader.uint()
  const constraints = Array.from(
    { length: reader.uint() },
    (): LabelConstraint => ({ key: reader.text(), op: reader.choice(constraintOps), values: readTexts(reader) }),
  )
  const locationLabels = readTexts(reader)
  return {
    group,
    id,
    index,
    isOverride,
    start,
    end,
    role,
    count,
    constraints,
    locationLabels,
    isolationLevel: reader.text(),
  }
}
