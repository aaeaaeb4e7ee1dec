import { toHex } from '../../../common/encoding/bytes.js'
import type { StoreId } from '../../../common/ids.js'
import { err, ok, type Result } from '../../../common/result.js'
import { keyBytes } from '../key-text.js'
import type { StoreView } from '../stores/store-view.js'
import { Places } from './places.js'
import { compareRules, holding, isVoting, ruleLimits, ruleName, type PlacementRule, type RuleGroup } from './rule.js'

/** The rules for all keys from `start` to the start of the next KeyRules. */
export interface KeyRules {
  readonly start: string
  readonly rules: readonly PlacementRule[]
  /** The rules that cover `start` too, but are overridden there. */
  readonly overridden: readonly PlacementRule[]
  /** The location labels for the whole region: those of the first rule that has any, preferring voter rules. */
  readonly locationLabels: readonly string[]
  readonly voters: number
  readonly learners: number
  /** Whether any rule has a role other than `voter`. */
  readonly caresWhoLeads: boolean
  /** A cache key per rule, equal for rules with the same constraints and location labels. */
  readonly placeKeys: readonly string[]
}

const nameOf = (key: string): string => (key === '' ? 'the end' : `x'${toHex(keyBytes(key))}'`)
const rangeText = (start: string, end: string): string =>
  `keys from ${start === '' ? 'the first' : nameOf(start)} to ${nameOf(end)}`

/** The key space, divided into ranges with the same rules. It is immutable, except for a cache for the most recent set of stores. */
export class Layout {
  readonly #ranges: readonly KeyRules[]
  /** The rules that apply to at least one key, and depend on labels. */
  readonly labelled: readonly PlacementRule[]
  #stores: ReadonlyMap<StoreId, StoreView> | undefined
  readonly #places = new Map<string, Places>()

  private constructor(ranges: readonly KeyRules[]) {
    this.#ranges = ranges
    const inForce = new Set(ranges.flatMap(range => range.rules))
    this.labelled = [...inForce].filter(rule => rule.constraints.length > 0 || rule.isolationLevel !== '')
  }

  /** @returns the layout, or the reason why the rules are invalid */
  static of(rules: readonly PlacementRule[], groups: ReadonlyMap<string, RuleGroup>): Result<Layout, string> {
    const sorted = [...rules].sort((left, right) => compareRules(left, right, groups))
    const begins = new Map<string, PlacementRule[]>()
    const borders = new Set([''])
    for (const rule of sorted) {
      borders.add(rule.start).add(rule.end)
      const known = begins.get(rule.start)
      if (known === undefined) begins.set(rule.start, [rule])
      else known.push(rule)
    }
    const starts = [...borders].sort()
    const ranges: KeyRules[] = []
    let active: readonly PlacementRule[] = []
    for (const [at, start] of starts.entries()) {
      const added = begins.get(start) ?? []
      active = active.filter(rule => rule.end === '' || rule.end > start)
      if (added.length > 0) active = [...active, ...added].sort((left, right) => compareRules(left, right, groups))
      const end = starts[at + 1] ?? ''
      if (active.length > ruleLimits.rulesPerKeyMax) {
        return err(
          `${rangeText(start, end)} have ${active.length} rules; at most ${ruleLimits.rulesPerKeyMax} may apply to a key`,
        )
      }
      const held = holding(active, groups)
      const mistake = mistakeOf(held)
      if (mistake !== undefined) return err(`${rangeText(start, end)} ${mistake}`)
      const last = ranges.at(-1)
      if (last === undefined || !isSame(last.rules, held))
        ranges.push(
          keyRules(
            start,
            held,
            active.filter(rule => !held.includes(rule)),
          ),
        )
    }
    return ok(new Layout(ranges))
  }

  /**
   * Checks the limits on a region's replicas. The default rule's count is checked separately, because members may configure it differently.
   */
  excess(): string | undefined {
    const { replicasMax, votersMax } = ruleLimits
    for (const [at, { start, rules, voters }] of this.#ranges.entries()) {
      const range = rangeText(start, this.#ranges[at + 1]?.start ?? '')
      if (voters > votersMax) return `${range} would have ${voters} voters; at most ${votersMax} are allowed`
      const replicas = countOf(rules)
      if (replicas > replicasMax) return `${range} would have ${replicas} replicas; at most ${replicasMax} are allowed`
    }
    return undefined
  }

  get caresWhoLeads(): boolean {
    return this.#ranges.some(range => range.caresWhoLeads)
  }

  at(key: string): KeyRules {
    return this.#ranges[this.#indexOf(key)]!
  }

  /** The first `max` keys at which a region must be split, so that one set of rules applies to each part. */
  bordersIn(start: string, end: string, max: number): readonly string[] {
    const found: string[] = []
    for (let at = this.#indexOf(start) + 1; at < this.#ranges.length && found.length < max; at++) {
      const border = this.#ranges[at]!.start
      if (end !== '' && border >= end) break
      found.push(border)
    }
    return found
  }

  /** The locations that a rule allows. @param at  the rule's index in `of.rules` */
  places(of: KeyRules, at: number, stores: ReadonlyMap<StoreId, StoreView>): Places {
    if (this.#stores !== stores) {
      this.#places.clear()
      this.#stores = stores
    }
    const key = of.placeKeys[at]!
    let places = this.#places.get(key)
    if (places === undefined)
      this.#places.set(key, (places = new Places(stores, of.rules[at]!.constraints, of.locationLabels)))
    return places
  }

  #indexOf(key: string): number {
    let low = 0
    let high = this.#ranges.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if (this.#ranges[middle]!.start <= key) low = middle
      else high = middle
    }
    return low
  }
}

const isSame = (left: readonly PlacementRule[], right: readonly PlacementRule[]): boolean =>
  left.length === right.length && left.every((rule, at) => rule === right[at])

const countOf = (rules: readonly PlacementRule[]): number => rules.reduce((sum, rule) => sum + rule.count, 0)

function mistakeOf(rules: readonly PlacementRule[]): string | undefined {
  const leading = rules.filter(rule => rule.role === 'leader')
  if (leading.length > 1) {
    return `would have more than one leader, by ${leading.map(ruleName).join(' and ')}: only one rule may have the role leader`
  }
  if (!rules.some(rule => rule.role === 'voter' || rule.role === 'leader')) {
    return 'would have no replica that can lead: at least one rule must have the role voter or leader'
  }
  return undefined
}

export function keyRules(
  start: string,
  rules: readonly PlacementRule[],
  overridden: readonly PlacementRule[],
): KeyRules {
  const voting = rules.filter(isVoting)
  const labelled =
    voting.find(rule => rule.locationLabels.length > 0) ?? rules.find(rule => rule.locationLabels.length > 0)
  const locationLabels = labelled?.locationLabels ?? []
  return {
    start,
    rules,
    overridden,
    locationLabels,
    voters: countOf(voting),
    learners: countOf(rules) - countOf(voting),
    caresWhoLeads: rules.some(rule => rule.role !== 'voter'),
    placeKeys: rules.map(rule => JSON.stringify([rule.constraints, locationLabels])),
  }
}
