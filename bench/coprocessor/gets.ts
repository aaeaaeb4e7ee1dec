/** `karst bench coprocessor-gets`: the latency of point gets on a store that is idle, and on one with scans queued. */
import { eachRound, type Bench } from '../harness/bench.js'
import { BenchError, latencyFigures, median, type LoadFigures } from '../harness/figures.js'
import { fixed, latencyCells, printSection, tableOf } from '../harness/section.js'
import { filterSum } from './data.js'
import { LoadedStore, patient } from './loaded-store.js'

const scans = 8

async function timeGets(
  store: LoadedStore,
  rows: number,
  seconds: number,
  scanners: number,
): Promise<LoadFigures & { scansDone: number }> {
  const snapshot = store.cluster.client.snapshot()
  let isOver = false
  let scansDone = 0
  const scanning = Array.from({ length: scanners }, async () => {
    while (!isOver) await filterSum.query(store.sales.query(), scansDone++).toArray({ ...patient, cache: false })
  })
  const microseconds: number[] = []
  const getting = async (): Promise<void> => {
    for (const untilMs = performance.now() + 1_000 * seconds; performance.now() < untilMs && !isOver;) {
      const id = (microseconds.length * 7_919) % rows
      const startMs = performance.now()
      if ((await store.sales.get(snapshot, { id }, patient))?.id !== id) throw new BenchError(`row ${id} is missing`)
      microseconds.push(1_000 * (performance.now() - startMs))
    }
  }
  await Promise.all([
    getting().finally(() => {
      isOver = true
    }),
    ...scanning,
  ])
  return { ...latencyFigures(microseconds, seconds), scansDone }
}

export async function runGets(bench: Bench): Promise<void> {
  const { rows, seconds, warmUp } = bench.options
  const store = await LoadedStore.start(bench)
  await timeGets(store, rows, warmUp, scans)
  const runs: (LoadFigures & { scansDone: number; scanners: number })[] = []
  for (const _ of eachRound(bench, 'gets')) {
    for (const scanners of [0, scans]) runs.push({ ...(await timeGets(store, rows, seconds, scanners)), scanners })
  }
  const of = (scanners: number, figure: 'perSecond' | 'p50' | 'p99' | 'scansDone'): number =>
    median(runs.filter(run => run.scanners === scanners).map(run => run[figure]))
  const p99Ratio = of(scans, 'p99') / of(0, 'p99')
  const table = [0, scans].map(scanners => ({
    'scans queued': scanners,
    'gets/s': of(scanners, 'perSecond'),
    ...latencyCells({ p50: of(scanners, 'p50'), p99: of(scanners, 'p99') }, 3),
    'scans run': of(scanners, 'scansDone'),
  }))
  const notes = [
    `p99 with ${scans} uncached scans of ${fixed(rows)} rows is ${fixed(p99Ratio, 2)}× that of the idle store`,
  ]
  printSection(bench, { ...tableOf(table), notes, figures: { p99Ratio, runs } })
}
