/** `karst bench coprocessor-gets`: the latency of point gets on a store that is idle, and on one with scans queued. */
import { resolve } from 'node:path'
import { BenchError, figuresOf, median } from '../harness/figures.js'
import type { LoadFigures } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import type { RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { filterSum } from './data.js'
import { LoadedStore, patient } from './loaded-store.js'

const scans = 8

async function timeGets(
  store: LoadedStore,
  rows: number,
  seconds: number,
  scanners: number,
): Promise<LoadFigures & { scansDone: number }> {
  const snapshot = store.cluster.connection.client.snapshot()
  let [isOver, scansDone] = [false, 0]
  const scanning = Array.from({ length: scanners }, async () => {
    while (!isOver) await filterSum.query(store.sales.query(), scansDone++).toArray({ ...patient, cache: false })
  })
  const microseconds: number[] = []
  const getting = async (): Promise<void> => {
    for (const untilMs = performance.now() + 1_000 * seconds; performance.now() < untilMs && !isOver; ) {
      const [id, startMs] = [(microseconds.length * 7_919) % rows, performance.now()]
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
  return {
    ...figuresOf(Float64Array.from(microseconds).sort(), {
      operations: microseconds.length,
      failed: 0,
      seconds,
      cpuSeconds: 0,
    }),
    scansDone,
  }
}

export async function runGets(options: BenchOptions, context: RunContext): Promise<void> {
  const { rows, seconds, rounds, warmUp, vs } = options
  if (vs !== undefined) throw new BenchError('coprocessor-gets compares karst only with itself; remove --vs')
  const facts = describe(machineFacts(resolve(options.dir)))
  await LoadedStore.use(options, { signal: context.signal, withIndex: false }, async store => {
    await timeGets(store, rows, warmUp, scans)
    const runs: (LoadFigures & { scansDone: number; scanners: number })[] = []
    for (let round = 0; round < rounds && !context.signal.aborted; round++) {
      for (const scanners of [0, scans]) runs.push({ ...(await timeGets(store, rows, seconds, scanners)), scanners })
    }
    const of = (scanners: number, figure: 'perSecond' | 'p50' | 'p99' | 'scansDone'): number =>
      median(runs.filter(run => run.scanners === scanners).map(run => run[figure]))
    const p99Ratio = of(scans, 'p99') / of(0, 'p99')
    printSection(
      {
        heads: ['scans queued', 'gets/s', 'p50 ms', 'p99 ms', 'scans run'],
        left: new Set(),
        figures: { p99Ratio, runs },
        rows: [0, scans].map(scanners => [
          String(scanners),
          of(scanners, 'perSecond').toFixed(0),
          of(scanners, 'p50').toFixed(3),
          of(scanners, 'p99').toFixed(3),
          String(of(scanners, 'scansDone')),
        ]),
        notes: [
          `p99 with ${scans} uncached scans of ${rows.toLocaleString('en')} rows is ${p99Ratio.toFixed(2)}× that of the idle store`,
        ],
      },
      facts,
      options,
      context,
    )
  })
}
