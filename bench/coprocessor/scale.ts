/** `karst bench coprocessor-scale`: the time and the store's memory for a scan of a tenth of the rows, and of all of them. */
import { resolve } from 'node:path'
import { BenchError, median } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { residentBytes } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { filterSum } from './data.js'
import { cpuMs, LoadedStore, patient } from './loaded-store.js'

/** Neither part of a large table fits in it. A cache that is still filling would hide the scan's own memory. */
const smallCache = 'storage.block-cache.capacity=32MiB'
const sampleMs = 20

interface Run {
  readonly rows: number
  readonly ms: number
  readonly serverMs: number
  readonly peakBytes: number
}

async function scan(store: LoadedStore, rows: number, run: number): Promise<Run> {
  const [serverBefore, startMs] = [cpuMs(store.pid), performance.now()]
  let peakBytes = residentBytes(store.pid)
  const sampling = setInterval(() => {
    peakBytes = Math.max(peakBytes, residentBytes(store.pid))
  }, sampleMs)
  // One region at a time, so that more regions do not mean more threads.
  await filterSum
    .query(
      store.sales.query().where(row => row.id.lt(rows)),
      run,
    )
    .toArray({ ...patient, cache: false, concurrency: 1 })
    .finally(() => {
      clearInterval(sampling)
    })
  return { rows, ms: performance.now() - startMs, serverMs: cpuMs(store.pid) - serverBefore, peakBytes }
}

export async function runScale(options: BenchOptions, context: RunContext): Promise<void> {
  const { rows, rounds, vs, set = [] } = options
  if (vs !== undefined) throw new BenchError('coprocessor-scale compares karst only with itself; remove --vs')
  const facts = describe(machineFacts(resolve(options.dir)))
  await LoadedStore.use(
    { ...options, set: [smallCache, ...set] },
    { signal: context.signal, withIndex: false },
    async store => {
      const sizes = [Math.ceil(rows / 10), rows]
      const runs: Run[] = []
      // The small scans come first: memory that a large one had left resident would count for them too.
      for (const size of sizes) {
        for (let round = -2; round < rounds && !context.signal.aborted; round++) {
          const run = await scan(store, size, round + 2)
          if (round >= 0) runs.push(run)
        }
      }
      printSection(
        {
          heads: ['rows', 'ms', 'ns per row', 'server CPU ms', 'peak resident MiB'],
          left: new Set(),
          figures: { runs },
          rows: sizes.map(size => {
            const own = runs.filter(run => run.rows === size)
            const [ms, peakBytes] = [median(own.map(run => run.ms)), Math.max(...own.map(run => run.peakBytes))]
            const figures = [ms, (ms * 1e6) / size, median(own.map(run => run.serverMs)), peakBytes / 2 ** 20]
            return [size.toLocaleString('en'), ...figures.map(figure => figure.toFixed(0))]
          }),
          notes: [`filter + sum without the column cache, one region at a time, with ${smallCache}`],
        },
        facts,
        options,
        context,
      )
    },
  )
}
