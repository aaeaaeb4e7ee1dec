/** Region label rules: labels on key ranges. Each rule is a JSON value in the etcd store. */
import * as v from 'valibot'
import { utf8 } from '../../../common/encoding/bytes.js'
import { parseJsonAs, type JsonOf } from '../../../common/encoding/json-shape.js'
import type { KeyHistory } from '../etcd/key-history.js'
import type { KeyValue } from '../etcd/types.js'
import { afterAllKeys, keyText } from '../key-text.js'

const regionLabel = v.object({
  key: v.string(),
  value: v.string(),
  /** The strings that the client sent. */
  ttl: v.exactOptional(v.string()),
  startAt: v.exactOptional(v.string()),
  /** Wall-clock time. Absent if the label does not expire. */
  expiresAtMs: v.exactOptional(v.number()),
})
export type RegionLabel = JsonOf<typeof regionLabel>

/** Engine keys as text. Empty end: no bound. */
const keyRange = v.object({ start: v.string(), end: v.string() })
type Range = JsonOf<typeof keyRange>

const labelRule = v.object({
  id: v.string(),
  /** Where rules overlap, the label of the higher index wins. */
  index: v.number(),
  labels: v.array(regionLabel),
  ranges: v.array(keyRange),
})
export type LabelRule = JsonOf<typeof labelRule>

const prefix = '/karst/region-label/'
const span = { start: prefix, end: prefix + afterAllKeys }
export const labelRuleKey = (id: string): Uint8Array => utf8(prefix + id)

/** Any etcd client can write these keys. A value that is not a rule is ignored. */
function ruleOf({ key, value }: KeyValue): LabelRule | undefined {
  const parsed = parseJsonAs(labelRule, new TextDecoder().decode(value))
  return parsed.ok && keyText(labelRuleKey(parsed.value.id)) === keyText(key) ? parsed.value : undefined
}

/** The value of one label key throughout the key space. */
class LabelValues {
  /** Sorted. `#values[at]` holds from `#borders[at]` to the next border. */
  readonly #borders: readonly string[]
  readonly #values: (string | undefined)[] = []

  constructor(rules: readonly LabelRule[], key: string) {
    const spans = rules
      .toSorted((left, right) => right.index - left.index)
      .flatMap(({ labels, ranges }) => {
        const value = labels.find(label => label.key === key)?.value
        return value === undefined ? [] : ranges.map(({ start, end }) => ({ start, end: end || afterAllKeys, value }))
      })
    this.#borders = [...new Set(['', ...spans.flatMap(({ start, end }) => [start, end])])].sort()
    // Skips the segments that have a value, so that many overlapping rules do not take quadratic time.
    const next = Array.from({ length: this.#borders.length + 1 }, (_, at) => at)
    const firstFree = (from: number): number => {
      let at = from
      while (next[at] !== at) at = next[at] = next[next[at]!]!
      return at
    }
    for (const { start, end, value } of spans) {
      for (let at = firstFree(this.#segmentOf(start)), last = this.#segmentOf(end); at < last; at = firstFree(at)) {
        this.#values[at] = value
        next[at] = at + 1
      }
    }
  }

  #segmentOf(key: string): number {
    let low = 0
    let high = this.#borders.length - 1
    while (low < high) {
      const middle = (low + high + 1) >>> 1
      if (this.#borders[middle]! <= key) low = middle
      else high = middle - 1
    }
    return low
  }

  isDeniedIn({ start, end }: Range): boolean {
    for (
      let at = this.#segmentOf(start);
      at < this.#borders.length && this.#borders[at]! < (end || afterAllKeys);
      at++
    ) {
      if (this.#values[at] === 'deny') return true
    }
    return false
  }
}

interface View {
  readonly rules: ReadonlyMap<string, LabelRule>
  readonly expiredIds: readonly string[]
  readonly untilMs: number
  readonly schedule: LabelValues
  readonly merge: LabelValues
}

/** The label rules in force, kept up to date with the etcd store and the clock. */
export class RegionLabels {
  readonly #history: () => KeyHistory
  readonly #wallMs: () => number
  #revision = 0n
  #stored = new Map<KeyValue, LabelRule | undefined>()
  #view: View | undefined

  constructor(history: () => KeyHistory, wallMs: () => number) {
    this.#history = history
    this.#wallMs = wallMs
  }

  /** Indexed and sorted by id, without expired labels. */
  get rules(): ReadonlyMap<string, LabelRule> {
    return this.#current.rules
  }
  /** Rules that are still stored although all their labels have expired. */
  get expiredIds(): readonly string[] {
    return this.#current.expiredIds
  }

  /** Regions are not split at the ends of a rule, so a rule holds for every region that it overlaps. */
  scheduleRefusal(region: Range): string | undefined {
    return this.#current.schedule.isDeniedIn(region) ? 'it has the region label schedule=deny' : undefined
  }

  mergeRefusal(region: Range): string | undefined {
    return this.#current.merge.isDeniedIn(region)
      ? 'it has the region label merge_option=deny'
      : this.scheduleRefusal(region)
  }

  get #current(): View {
    const history = this.#history()
    const nowMs = this.#wallMs()
    if (history.revision !== this.#revision) {
      this.#revision = history.revision
      const known = this.#stored
      const kvs = history.range(span)
      if (kvs.length !== known.size || kvs.some(kv => !known.has(kv))) {
        this.#stored = new Map(kvs.map(kv => [kv, known.has(kv) ? known.get(kv) : ruleOf(kv)]))
        this.#view = undefined
      }
    }
    if (this.#view === undefined || nowMs >= this.#view.untilMs) this.#view = viewOf([...this.#stored.values()], nowMs)
    return this.#view
  }
}

function viewOf(stored: readonly (LabelRule | undefined)[], nowMs: number): View {
  const all = stored
    .filter(rule => rule !== undefined)
    .map(rule => ({ ...rule, labels: rule.labels.filter(({ expiresAtMs = Infinity }) => expiresAtMs > nowMs) }))
  const live = all.filter(({ labels }) => labels.length > 0)
  return {
    rules: new Map(live.map(rule => [rule.id, rule])),
    expiredIds: all.filter(({ labels }) => labels.length === 0).map(({ id }) => id),
    untilMs: live
      .flatMap(({ labels }) => labels)
      .reduce((first, { expiresAtMs = Infinity }) => Math.min(first, expiresAtMs), Infinity),
    schedule: new LabelValues(live, 'schedule'),
    merge: new LabelValues(live, 'merge_option'),
  }
}
