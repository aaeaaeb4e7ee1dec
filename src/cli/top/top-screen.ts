import type { Overview } from '../../dashboard/api.js'
import {
  agoText, bytesText, clipped, countText, durationText, labelText, movingText, plural, printable, rangeText, stagesText, troubledFirst,
} from '../../dashboard/format.js'
import { tableLines } from '../output.js'

const cellLengthMax = 64

interface Section {
  readonly title: string
  readonly head: readonly string[]
  readonly rows: readonly (readonly (string | number)[])[]
}

const sectionsOf = ({ stores, hottest, slowest, lockWaits }: Overview): readonly Section[] => [{
  title: 'STORES', head: ['condition', 'leaders', 'regions', 'req/s', 'slow', 'data', 'free', 'moving'],
  rows: troubledFirst(stores).map(one => [`store ${one.storeId}`, one.condition, one.leaders, one.regions, countText(one.requests),
    one.slowScore || '–', bytesText(one.regionBytes), one.capacityBytes === 0 ? '–' : bytesText(one.availableBytes), movingText(one)]),
}, {
  title: 'HOTTEST', head: ['on', 'reads/s', 'writes/s', 'keys'],
  rows: hottest.map(one => [`region ${one.regionId}`, `store ${one.storeId}`, countText(one.reads), countText(one.writes), rangeText(one)]),
}, {
  title: 'SLOWEST', head: ['on', 'took', 'when', 'spent in', 'key'],
  rows: slowest.map(one => [one.kind, `store ${one.storeId}`, durationText(one.waterfall.totalMs), agoText(one.msAgo), stagesText(one),
    one.key === null ? '' : labelText(one.key)]),
}, {
  title: 'LOCK WAITS', head: ['waiting', 'longest', 'locked by'],
  rows: lockWaits.map(one => [labelText(one.key), one.waiting, durationText(one.waitedMs), one.holder?.txn ?? '–']),
}]

function headOf({ atMs, members, stores, regions, operatorsRunning, latest, problems, problemCount }: Overview): string[] {
  const time = new Date(atMs).toTimeString().substring(0, 8)
  const counts = [plural(stores.length, 'store'), plural(regions, 'region'), plural(operatorsRunning, 'operator')]
  return [
    `karst ${time}  ${counts.join(', ')}; ${members.find(one => one.role === 'leader')?.name} leads PD`,
    `reads ${countText(latest.reads)}/s, p99 ${durationText(latest.readP99)}   writes ${countText(latest.writes)}/s, `
      + `p99 ${durationText(latest.writeP99)}   TSO p99 ${durationText(latest.tsoP99)}`,
    problemCount === 0 ? 'healthy' : `! ${problems[0]}${problemCount > 1 ? ` (and ${problemCount - 1} more)` : ''}`,
  ]
}

/** One screen, without any control character. Where it is too low, the longest table gives way. */
export function screenOf(overview: Overview, { columns, rows: height }: { readonly columns: number; readonly rows: number }): string[] {
  const [top, sections] = [headOf(overview).map(printable), sectionsOf(overview)]
  const shown = sections.map(({ rows }) => rows.length)
  for (let over = shown.reduce((sum, count) => sum + count + 2, top.length - height); over > 0 && Math.max(...shown) > 1; over--) {
    shown[shown.lastIndexOf(Math.max(...shown))]!--
  }
  const tables = sections.flatMap(({ title, head, rows }, at) => {
    const cells = rows.slice(0, shown[at]).map(row => row.map(cell => clipped(printable(String(cell)), cellLengthMax)))
    const name = cells.length < rows.length ? `${title} ${cells.length}/${rows.length}` : title
    return ['', ...rows.length === 0 ? [`${title}  none`] : tableLines([name, ...head], cells)]
  })
  return [...top, ...tables].slice(0, height).map(line => clipped(line, columns))
}
