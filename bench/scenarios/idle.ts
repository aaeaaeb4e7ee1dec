import { eachRound, type Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import { cpuSecondsOf, msOf, pause } from '../harness/processes.js'
import { printSection, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'

const settleMs = 15_000
/** As good as never. */
const silent = 'resolved-ts.advance-ts-interval=1h'

/** What regions in which nothing happens cost for being readable in the past: two clusters beside each other, one of which does not see to it. */
export async function runIdle(bench: Bench): Promise<void> {
  const { regions, seconds } = bench.options
  const sides: { readonly name: string; readonly pids: readonly number[]; readonly percents: number[] }[] = []
  for (const [name, settings] of Object.entries({ 'every 900 ms': [], never: [silent] })) {
    const cluster = await KarstCluster.start(bench, { settings })
    await cluster.splitInto(regions)
    sides.push({ name, pids: cluster.pids, percents: [] })
  }
  await pause(settleMs)
  for (const _ of eachRound(bench, 'idle')) {
    const before = sides.map(({ pids }) => cpuSecondsOf(pids))
    const ms = await msOf(() => pause(1_000 * seconds))
    for (const [at, { pids, percents }] of sides.entries())
      percents.push(((cpuSecondsOf(pids) - before[at]!) * 1e5) / ms)
  }
  const rows = sides.map(({ name, percents }) => ({
    'safe timestamps': name,
    regions: String(regions),
    'PD and 3 stores, % of a core': median(percents).toFixed(2),
    'all rounds': percents.map(one => one.toFixed(2)).join(' '),
  }))
  printSection(bench, { ...tableOf(rows), notes: [], figures: { report: bench.lines } })
}
