/** Region label rules in PD's JSON. They are stored with engine keys (pd/core/regions/region-labels.ts). */
import { utf8 } from '../../common/encoding/bytes.js'
import { ApiError, invalid, notFound } from '../../common/http/api-error.js'
import type { Input } from '../../common/http/input.js'
import { deleteOp, EtcdError, etcdLimits, putOp } from '../../pd/api.js'
import { afterAllKeys } from '../../pd/core/key-text.js'
import { labelRuleKey, type LabelRule, type RegionLabel } from '../../pd/core/regions/region-labels.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import type { Call, Handler } from './call.js'

/** A TiDB table has up to 8,192 partitions, each with a rule of its own and a range in the table's rule. */
export const labelLimits = { rulesMax: 10_000, rangesMax: 10_000, labelsMax: 64, textLengthMax: 1_024 } as const

const unitMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
}
const durationPart = /(\d{1,12}(?:\.\d{1,12})?)(ns|us|µs|ms|s|m|h)/gy

function name(input: Input): string {
  const text = input.text()
  if (text !== '' && text.length <= labelLimits.textLengthMax && !/\p{Surrogate}/u.test(text)) return text
  throw input.wrong(`a text of 1 to ${labelLimits.textLengthMax} characters`)
}

function durationMs(input: Input): number {
  const parts = [...name(input).matchAll(durationPart)]
  if (parts.map(([part]) => part).join('') !== input.text()) throw input.wrong('a duration such as "90s" or "1h30m"')
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * unitMs[unit!]!, 0)
}

/** Go's `time.UnixDate`. */
function unixDate(ms: number): string {
  const [weekday, day, month, year, time] = new Date(ms).toUTCString().replace(',', '').split(' ')
  return `${weekday} ${month} ${day!.replace(/^0/, ' ')} ${time} UTC ${year}`
}

function labelOf(input: Input, nowMs: number): RegionLabel {
  const label = { key: name(input.field('key')), value: name(input.field('value')) }
  const ttl = input.field('ttl').or('')
  const startAt = input.field('start_at').or('')
  if (ttl.text() === '') return label
  const startMs = startAt.text() === '' ? nowMs : Date.parse(name(startAt))
  if (Number.isNaN(startMs)) throw startAt.wrong(`a time such as "${unixDate(nowMs)}"`)
  return {
    ...label,
    ttl: ttl.text(),
    startAt: startAt.text() || unixDate(nowMs),
    expiresAtMs: startMs + durationMs(ttl),
  }
}

function ruleOf(call: Call, input: Input): LabelRule {
  const id = name(input.field('id'))
  const nowMs = call.wallMs
  input.field('rule_type').choice(['key-range'])
  const labels = input
    .field('labels')
    .list(labelLimits.labelsMax)
    .map(label => labelOf(label, nowMs))
    .filter(({ expiresAtMs = Infinity }) => expiresAtMs > nowMs)
  if (labels.length === 0) throw invalid(`rule ${quoted(id)} needs a label that has not expired`)
  const ranges = input
    .field('data')
    .list(labelLimits.rangesMax)
    .map(range => call.keys.range(range.field('start_key').hex(), range.field('end_key').hex()))
  if (ranges.length === 0) throw invalid(`rule ${quoted(id)} needs a key range in "data"`)
  if (ranges.some(({ start, end }) => end !== '' && end <= start))
    throw invalid(`rule ${quoted(id)}: end_key must be above start_key`)
  return {
    id,
    index: input
      .field('index')
      .or(0)
      .integer(-(2 ** 31), 2 ** 31 - 1),
    labels,
    ranges,
  }
}

const ruleJson = (call: Call, { id, index, labels, ranges }: LabelRule): object => ({
  id,
  index,
  labels: labels.map(({ key, value, ttl, startAt }) => ({ key, value, ttl, start_at: startAt })),
  rule_type: 'key-range',
  data: ranges
    .filter(range => call.shows(range))
    .map(range => call.keys.hex(range))
    .map(([start, end]) => ({ start_key: start.toLowerCase(), end_key: end.toLowerCase() })),
})

function shownRule(call: Call, id: string): LabelRule | undefined {
  const rule = call.leader.labels.rules.get(id)
  return rule?.ranges.some(range => call.shows(range)) === true ? rule : undefined
}

const rulesJson = (call: Call, ids: Iterable<string>): object[] =>
  [...ids].flatMap(id => shownRule(call, id) ?? []).map(rule => ruleJson(call, rule))

/** Applies the changes, and deletes expired rules. As in PD, a change of more than 128 rules takes several transactions. */
async function change(call: Call, sets: readonly LabelRule[], deletes: readonly string[]): Promise<void> {
  const { rules, expiredIds } = call.leader.labels
  const added = new Map(sets.map(rule => [rule.id, rule]))
  const removed = new Set(
    [...deletes.filter(id => shownRule(call, id) !== undefined), ...expiredIds].filter(id => !added.has(id)),
  )
  const count = new Set([...rules.keys(), ...added.keys()].filter(id => !removed.has(id))).size
  if (count > Math.max(labelLimits.rulesMax, rules.size)) {
    throw invalid(`there would be ${count} region label rules, and the limit is ${labelLimits.rulesMax}: delete some`)
  }
  // Set rules before deleting others, so that a rename that fails halfway leaves both rules.
  const ops = [
    ...[...added.values()].map(rule => putOp({ key: labelRuleKey(rule.id), value: utf8(JSON.stringify(rule)) })),
    ...[...removed].map(id => deleteOp({ key: labelRuleKey(id) })),
  ]
  try {
    while (ops.length > 0)
      await call.node.etcd.txn({ compare: [], success: ops.splice(0, etcdLimits.txnListMax), failure: [] })
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error
    throw new ApiError(
      error.status === 'UNAVAILABLE' ? 'Unavailable' : 'InvalidArgument',
      `cannot store the rules: ${error.message}`,
    )
  }
}

function knownRule(call: Call): LabelRule {
  const id = call.param('id').text()
  const rule = shownRule(call, id)
  if (rule === undefined) throw notFound(`there is no region label rule ${quoted(id)}`)
  return rule
}

const idsOf = (input: Input): string[] =>
  input
    .or([])
    .list(2 * labelLimits.rulesMax)
    .map(id => id.text())

export const all: Handler = call => rulesJson(call, call.leader.labels.rules.keys())
export const one: Handler = call => ruleJson(call, knownRule(call))

export const byIds: Handler = call => {
  if (call.request.trust === 'none') {
    throw new ApiError('PermissionDenied', 'a GET with a body is accepted from loopback and security.tidb-hosts only')
  }
  return rulesJson(call, new Set(idsOf(call.body)))
}

export const set: Handler = async call => {
  await change(call, [ruleOf(call, call.body)], [])
  return 'Update region label rule successfully.'
}

export const patch: Handler = async call => {
  const sets = call.body
    .field('sets')
    .or([])
    .list(labelLimits.rulesMax)
    .map(rule => ruleOf(call, rule))
  await change(call, sets, idsOf(call.body.field('deletes')))
  return 'Update region label rules successfully.'
}

export const remove: Handler = async call => {
  await change(call, [], [knownRule(call).id])
  return 'Delete rule successfully.'
}

/** The labels of the rules that contain the whole region. */
export const ofRegion: Handler = call => {
  const region = call.region()
  const labels = [...call.leader.labels.rules.values()]
    .sort((left, right) => left.index - right.index)
    .filter(({ ranges }) =>
      ranges.some(({ start, end }) => start <= region.start && (region.end || afterAllKeys) <= (end || afterAllKeys)),
    )
    .flatMap(rule => rule.labels)
  return [...new Map(labels.map(({ key, value }) => [key, { key, value }])).values()]
}
