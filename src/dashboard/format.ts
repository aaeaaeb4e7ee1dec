/** Formats figures and untrusted text, the same way on the page and in a terminal. */
import { bytesText, rounded, scaled } from '../common/metrics/number-text.js'
import { plural } from '../common/plural.js'
import type { KeyLabel, Overview, RangeLabel, SlowRow, StoreRow } from './api.js'

export { bytesText, rounded }

export const countText = (count: number | null = null): string =>
  count === null ? '–' : scaled(count, 1_000, ['', 'k', 'M', 'G'])

/** Below this, an estimate of regions' sizes says little: stores hardly count recent writes, and report small changes late. */
export const estimateBytesMin = 1 << 20
export const estimateText = (bytes: number): string => (bytes < estimateBytesMin ? '–' : bytesText(bytes))

export function durationText(ms: number | null = null): string {
  if (ms === null) return '–'
  if (ms < 1) return ms <= 0 ? '0' : `${Math.round(1_000 * ms)} µs`
  return ms < 1_000
    ? `${rounded(ms)} ms`
    : ms < 120_000
      ? `${Number((ms / 1_000).toFixed(1))} s`
      : `${Math.round(ms / 60_000)} min`
}

export const agoText = (ms: number): string => (ms < 1_000 ? 'now' : `${durationText(ms - (ms % 1_000))} ago`)

/** Escapes control characters, which a terminal would interpret, and format characters, which can reorder or hide text. */
export const printable = (text: string): string =>
  text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, sign => {
    const code = sign.codePointAt(0)!
    return code < 0x80 ? `\\x${code.toString(16).padStart(2, '0')}` : `\\u{${code.toString(16)}}`
  })

export const clipped = (text: string, lengthMax: number): string =>
  text.length <= lengthMax ? text : `${[...text].slice(0, lengthMax - 1).join('')}…`

export const labelText = ({ space, text }: KeyLabel): string => `${space} ${text}`.trim()
export const rangeText = ({ start, end }: RangeLabel): string =>
  `${labelText(start)} … ${end.space === start.space ? end.text : labelText(end)}`

export const stagesText = ({ waterfall }: SlowRow): string =>
  [...waterfall.stages]
    .sort((left, right) => right.ms - left.ms)
    .slice(0, 2)
    .map(one => `${one.name} ${durationText(one.ms)}`)
    .join(', ')

export function movingText({ state, progress, snapshots }: StoreRow): string {
  const left =
    progress !== undefined && progress.secondsLeft > 0 ? `${durationText(1_000 * progress.secondsLeft)} left` : ''
  const stateText =
    progress === undefined ? state : `${state === 'serving' ? 'repairing' : state} ${progress.percent} %`
  const parts = [stateText, left, snapshots > 0 ? plural(snapshots, 'snapshot') : '']
  return parts.filter(text => text !== '' && text !== 'serving').join(', ') || '–'
}

/** Whether the store is not responding. Its figures are then those of its last heartbeat, and must not be shown as current. */
export const isSilent = ({ condition }: Pick<StoreRow, 'condition'>): boolean =>
  ['no answer', 'disconnected', 'down'].includes(condition)

export const leadersOf = ({ unavailableRegions }: Overview, { leaders, reportedLeaders }: StoreRow): number =>
  unavailableRegions > 0 ? Math.min(leaders, reportedLeaders) : leaders

export const verdictOf = ({ causes }: Overview): 'Healthy' | 'Degraded' | 'Outage' =>
  causes.length === 0 ? 'Healthy' : causes.some(one => one.isOutage) ? 'Outage' : 'Degraded'

/** An overview that is older than this is no longer shown as current. */
export const staleAfterMs = ({ refreshMs }: Overview): number => 2 * refreshMs + 4_000

export function uptimeText(ms: number): string {
  const [days = 0, hours = 0, minutes = 0] = [ms / 86_400_000, (ms / 3_600_000) % 24, (ms / 60_000) % 60].map(
    Math.floor,
  )
  if (days + hours > 0) return days > 0 ? `${days} d ${hours} h` : `${hours} h ${minutes} min`
  return minutes > 0 ? `${minutes} min` : `${Math.floor(ms / 1_000)} s`
}

const troubleOf = ({ condition, state }: StoreRow): number => (condition !== 'up' ? 2 : state !== 'serving' ? 1 : 0)

/** Sorts stores with problems first, so that they are shown when the list is cut short. */
export const troubledFirst = <Row extends StoreRow>(stores: readonly Row[]): Row[] =>
  [...stores].sort((left, right) => troubleOf(right) - troubleOf(left))

/** A node with the sums of its stores. Leaders, rates and disk space count only the stores that respond. */
export interface NodeRow {
  readonly name: string
  /** The condition of all its stores if they agree, or else `degraded`; `maintenance` or `removing` instead of `up`. */
  readonly condition: string
  readonly stores: readonly StoreRow[]
  readonly storesUp: number
  readonly leaders: number
  readonly regions: number
  readonly regionBytes: number
  readonly served: StoreRow['served']
  readonly capacityBytes: number
  readonly availableBytes: number
}

/** The rows of the nodes, sorted by name; empty for a cluster of plain stores. */
export function nodeRows(overview: Overview): NodeRow[] {
  const byId = new Map<number, StoreRow>(overview.stores.map(store => [store.storeId, store]))
  return (overview.nodes ?? [])
    .map(({ name, state, storeIds, regions, regionBytes }) => {
      const stores = storeIds.flatMap(id => byId.get(id) ?? [])
      const responding = stores.filter(store => !isSilent(store))
      const sum = (of: (store: StoreRow) => number): number => responding.reduce((total, store) => total + of(store), 0)
      const [first = 'up', ...others] = new Set(stores.map(store => store.condition))
      const condition =
        responding.length > 0 && others.length > 0 ? 'degraded' : first === 'up' && state !== 'serving' ? state : first
      return {
        name,
        condition,
        stores,
        storesUp: responding.length,
        leaders: sum(store => leadersOf(overview, store)),
        regions,
        regionBytes,
        served: responding.some(store => store.served !== null)
          ? { ok: sum(store => store.served?.ok ?? 0), failed: sum(store => store.served?.failed ?? 0) }
          : null,
        capacityBytes: sum(store => store.capacityBytes),
        availableBytes: sum(store => store.availableBytes),
      }
    })
    .sort((left, right) => left.name.localeCompare(right.name, 'en', { numeric: true }))
}

/** Orders stores by node, and gives each the name of its node: '' in a cluster of plain stores. */
export function storesByNode(overview: Overview): (StoreRow & { readonly node: string })[] {
  if (overview.nodes === undefined) return overview.stores.map(store => ({ ...store, node: '' }))
  return nodeRows(overview).flatMap(({ name, stores }) => stores.map(store => ({ ...store, node: name })))
}

/** The stores on one machine. `condition` is that of its node. */
export type Host = Pick<NodeRow, 'name' | 'stores'> & Partial<Pick<NodeRow, 'condition'>>

/** What the page calls the machine of a store outside `karst node`. */
export const plainHostOf = ({ labels, address }: StoreRow): string =>
  labels['host'] === undefined
    ? address.replace(/:\d+$/, '')
    : [labels['rack'], labels['host']].filter(Boolean).join('/')

/** The nodes. In a cluster of plain stores, the stores with one host in one zone, as `HOST@ZONE`. */
export function hostsOf(overview: Overview): readonly Host[] {
  if (overview.nodes !== undefined) return nodeRows(overview)
  const hosts = new Map<string, StoreRow[]>()
  for (const store of overview.stores) {
    const name = [plainHostOf(store), store.zone ?? store.labels['zone']].filter(Boolean).join('@')
    if (hosts.get(name)?.push(store) === undefined) hosts.set(name, [store])
  }
  return [...hosts].map(([name, stores]) => ({ name, stores }))
}
