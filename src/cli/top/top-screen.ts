import { plural } from '../../common/plural.js'
import type { KeyLabel, Overview, RangeLabel, StoreRow } from '../../dashboard/api.js'
import {
  agoText,
  bytesText,
  clipped,
  countText,
  durationText,
  estimateText,
  isSilent,
  labelText,
  leadersOf,
  movingText,
  nodeRows,
  printable,
  rangeText,
  stagesText,
  storesByNode,
  troubledFirst,
  verdictOf,
} from '../../dashboard/format.js'
import { respelled } from '../../dashboard/key-label.js'
import { showKey } from '../bytes-text.js'
import { tableLines } from '../output.js'

const cellLengthMax = 64
const causesMax = 3

type Cells = readonly (string | number)[]

interface Section {
  readonly title: string
  readonly head: readonly string[]
  readonly rows: readonly Cells[]
}

const keyCell = (key: KeyLabel): string => labelText(respelled(key, showKey))
const rangeCell = ({ start, end }: RangeLabel): string =>
  rangeText({ start: respelled(start, showKey), end: respelled(end, showKey) })

/** The last figures of a store that does not respond are not current, and are left out. */
const storeCells = (one: StoreRow, leaders: number): Cells =>
  isSilent(one)
    ? ['–', one.regions, '–', '–', '–', '–', '–', '–']
    : [
        leaders,
        one.regions,
        countText(one.served?.ok),
        countText(one.served?.failed),
        one.slowScore || '–',
        estimateText(one.regionBytes),
        one.capacityBytes === 0 ? '–' : bytesText(one.availableBytes),
        movingText(one),
      ]

const nodeSections = (overview: Overview): readonly Section[] =>
  overview.nodes === undefined
    ? []
    : [
        {
          title: 'NODES',
          head: ['condition', 'stores up', 'leaders', 'regions', 'ok/s', 'fail/s', 'data', 'free'],
          rows: nodeRows(overview)
            .sort((left, right) => Number(left.condition === 'up') - Number(right.condition === 'up'))
            .map(one => [
              one.name,
              one.condition,
              `${one.storesUp}/${one.stores.length}`,
              one.storesUp === 0 ? '–' : one.leaders,
              one.regions,
              countText(one.served?.ok),
              countText(one.served?.failed),
              estimateText(one.regionBytes),
              one.capacityBytes === 0 ? '–' : bytesText(one.availableBytes),
            ]),
        },
      ]

const outageSections = ({ unavailable }: Overview): readonly Section[] =>
  unavailable === undefined
    ? []
    : [
        {
          title: 'UNAVAILABLE',
          head: ['regions', 'silent stores', 'keys'],
          rows: unavailable.ranges.map(one => [
            one.regionId === 0 ? 'no region' : `region ${one.regionId}`,
            one.regions,
            one.storeIds.join(', ') || '–',
            rangeCell(one),
          ]),
        },
      ]

const sectionsOf = (overview: Overview, { hottest, slowest, lockWaits } = overview): readonly Section[] => [
  ...outageSections(overview),
  ...nodeSections(overview),
  {
    title: 'STORES',
    head: ['condition', 'leaders', 'regions', 'ok/s', 'fail/s', 'slow', 'data', 'free', 'moving'],
    rows: troubledFirst(storesByNode(overview)).map(one => [
      `${one.node} store ${one.storeId}`.trimStart(),
      one.condition,
      ...storeCells(one, leadersOf(overview, one)),
    ]),
  },
  {
    title: 'HOTTEST',
    head: ['on', 'reads/s', 'writes/s', 'keys'],
    rows: hottest.map(one => [
      `region ${one.regionId}`,
      `store ${one.storeId}`,
      countText(one.reads),
      countText(one.writes),
      rangeCell(one),
    ]),
  },
  {
    title: 'SLOWEST',
    head: ['on', 'took', 'when', 'spent in', 'key'],
    rows: slowest.map(one => [
      one.kind,
      `store ${one.storeId}`,
      durationText(one.waterfall.totalMs),
      agoText(one.msAgo),
      stagesText(one),
      one.key === null ? '' : keyCell(one.key),
    ]),
  },
  {
    title: 'LOCK WAITS',
    head: ['waiting', 'longest', 'locked by', 'on'],
    rows: lockWaits.map(one => [
      keyCell(one.key),
      one.waiting,
      durationText(one.waitedMs),
      one.holder?.txn ?? '–',
      `store ${one.storeId}`,
    ]),
  },
]

const clockText = (ms: number): string => new Date(ms).toTimeString().substring(0, 8)

function headOf(overview: Overview): string[] {
  const {
    atMs,
    members,
    stores,
    regions,
    operatorsRunning,
    latest,
    causes,
    unavailableRegions,
    underReplicatedRegions,
  } = overview
  const nodes = overview.nodes === undefined ? [] : [plural(overview.nodes.length, 'node')]
  const counts = [
    ...nodes,
    plural(stores.length, 'store'),
    plural(regions, 'region'),
    plural(operatorsRunning, 'operator'),
  ]
  const rates = (ok: number | null, failed: number | null): string =>
    `${countText(ok)} ok/s, ${countText(failed)} failed/s`
  const more = causes.length > causesMax ? `; ${plural(causes.length - causesMax, 'more problem')} not shown` : ''
  return [
    `karst ${clockText(atMs)}  ${counts.join(', ')}; ${members.find(one => one.role === 'leader')?.name} leads PD`,
    `reads  ${rates(latest.readsOk, latest.readsFailed)}, p99 ${durationText(latest.readOkP99)}   TSO p99 ${durationText(latest.tsoP99)}`,
    `writes ${rates(latest.writesOk, latest.writesFailed)}, p99 ${durationText(latest.writeOkP99)}`,
    ...(latest.coprocessorOk || latest.coprocessorFailed
      ? [
          `coprocessor ${rates(latest.coprocessorOk, latest.coprocessorFailed)}, ${countText(latest.coprocessorRows)} rows/s`,
        ]
      : []),
    causes.length === 0
      ? 'healthy'
      : `! ${verdictOf(overview).toUpperCase()}  regions: ${countText(unavailableRegions)} unavailable, ` +
        `${countText(underReplicatedRegions)} under-replicated${more}`,
    ...causes.slice(0, causesMax).map(one => `! ${one.text}`),
  ]
}

/** Replaces the whole screen while PD does not respond, because none of the last figures is known to be true. */
export const staleScreenOf = ({ atMs }: Overview, reason: string): string[] => [
  `! NO CURRENT DATA  PD last responded at ${clockText(atMs)}`,
  `! ${printable(reason)}`,
]

/** Renders one screen, without control characters. If it is too tall, the longest table is shortened first. */
export function screenOf(
  overview: Overview,
  { columns, rows: height }: { readonly columns: number; readonly rows: number },
): string[] {
  const top = headOf(overview).map(printable)
  const sections = sectionsOf(overview)
  const shown = sections.map(({ rows }) => rows.length)
  for (
    let over = shown.reduce((sum, count) => sum + count + 2, top.length - height);
    over > 0 && Math.max(...shown) > 1;
    over--
  ) {
    shown[shown.lastIndexOf(Math.max(...shown))]!--
  }
  const tables = sections.flatMap(({ title, head, rows }, at) => {
    const cells = rows.slice(0, shown[at]).map(row => row.map(cell => clipped(printable(String(cell)), cellLengthMax)))
    const name = cells.length < rows.length ? `${title} ${cells.length}/${rows.length}` : title
    return ['', ...(rows.length === 0 ? [`${title}  none`] : tableLines([name, ...head], cells))]
  })
  return [...top, ...tables].slice(0, height).map(line => clipped(line, columns))
}
