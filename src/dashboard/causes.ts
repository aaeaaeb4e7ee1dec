/** The cluster's problems, grouped by cause and ordered worst first. */
import { plural } from '../common/plural.js'
import { problemKinds, problemRowOf } from '../meta/problems.js'
import type { ClusterHealth } from '../wire/messages.js'
import type { Cause, MemberRow, StoreRow } from './api.js'
import type { Availability } from './availability.js'
import { isSilent } from './format.js'

const namesMax = 8

/** These causes come first, and then the others in the order of the table of problems. */
const order = [
  'regions-unavailable',
  'hole',
  'stores-silent',
  'members-silent',
  'store-disk-full',
  'region-cannot-apply',
  'regions-under-replicated',
]

const listed = (names: readonly (string | number)[]): string =>
  names.slice(0, namesMax).join(', ') + (names.length > namesMax ? ` and ${names.length - namesMax} more` : '')
const regionsAre = (count: number): string => `${plural(count, 'region')} ${count === 1 ? 'is' : 'are'}`

interface Facts {
  readonly health: ClusterHealth
  readonly availability: Availability
  readonly stores: readonly StoreRow[]
  readonly members: readonly MemberRow[]
}

export function causesOf({
  health,
  availability: { unavailable, underReplicated, examples },
  stores,
  members,
}: Facts): Cause[] {
  const silent = stores.filter(isSilent).map(one => one.storeId)
  const absent = members.filter(one => !one.answers).map(one => one.name)
  const cause = (kind: string, count: number, text: string, isOutage = false): Cause => ({
    kind,
    count,
    text,
    isOutage,
    regionIds: [],
  })
  const because = silent.length === 0 ? '' : ` without ${silent.length === 1 ? 'store' : 'stores'} ${listed(silent)}`
  const notResponding = (names: readonly (string | number)[], noun: string, total: number): string =>
    names.length === 1
      ? `${noun} ${names[0]} does not respond`
      : `${names.length} of ${total} ${noun}s do not respond: ${listed(names)}`
  const unavailableText = `${regionsAre(unavailable)} unavailable${because || ': no leader'}`
  const causes = [
    { ...cause('regions-unavailable', unavailable, unavailableText, true), regionIds: examples },
    cause('hole', health.holes, `PD knows no region for ${plural(health.holes, 'key range')}`, true),
    cause('stores-silent', silent.length, notResponding(silent, 'store', stores.length)),
    cause('members-silent', absent.length, notResponding(absent, 'PD member', members.length)),
    cause('regions-under-replicated', underReplicated, `${regionsAre(underReplicated)} under-replicated${because}`),
    ...otherCauses(health, new Set(silent)).map(([kind, count, text]) => cause(kind, count, text)),
  ]
  const ranks = [...order, ...problemKinds]
  const rankOf = ({ kind }: Cause): number => (ranks.includes(kind) ? ranks.indexOf(kind) : ranks.length)
  return causes.filter(one => one.count > 0).sort((left, right) => rankOf(left) - rankOf(right))
}

function otherCauses(
  health: ClusterHealth,
  silent: ReadonlySet<number>,
): (readonly [kind: string, count: number, text: string])[] {
  // Drop the problems of an unresponsive store's disk, clock and replicas, because the last report may be out of date.
  const isStale = ({ kind, storeIds = [] }: ClusterHealth['problems'][number]): boolean => {
    const row = problemRowOf(kind)
    if (row.plural !== undefined) return storeIds.some(id => silent.has(id))
    return row.total !== undefined && storeIds.length > 0 && storeIds.every(id => silent.has(id))
  }
  const problems = health.problems.filter(one => !problemRowOf(one.kind).isSummarized && !isStale(one))
  return [...new Set(problems.map(one => one.kind))].map(kind => {
    const row = problemRowOf(kind)
    const ofKind = problems.filter(one => one.kind === kind)
    // PD lists only the first problems, so the stale ones cannot be subtracted from its total.
    const hasStale = health.problems.some(one => one.kind === kind && isStale(one))
    const count = row.total === undefined || hasStale ? ofKind.length : health[row.total]
    const first = ofKind[0]!.text
    if (hasStale && row.total !== undefined && health.problemCount > health.problems.length)
      return [kind, count, `${first} (and possibly more like it)`]
    if (count <= 1) return [kind, 1, first]
    if (row.plural === undefined) return [kind, count, `${first} (and ${count - 1} more like it)`]
    const noun = ofKind.some(one => one.member !== undefined) ? 'processes' : 'stores'
    return [kind, count, `${count} ${noun} ${row.plural}: ${listed(ofKind.map(one => one.member ?? one.subject))}`]
  })
}
