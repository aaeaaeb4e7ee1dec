/** `karst bench coprocessor-scale`: the time and the store's memory for a scan of a tenth of the rows, and of all of them. */
import type { Bench } from '../harness/bench.js'
import { medianOf } from '../harness/figures.js'
import { peakMibDuring } from '../harness/memory-watch.js'
import { printSection, tableOf, type Cells } from '../harness/section.js'
import { processCpuMs } from '../scale-out/cpu-caps.js'
import { filterSum } from './data.js'
import { LoadedStore, patient } from './loaded-store.js'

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
  const [serverBefore, startMs] = [processCpuMs(store.pid), performance.now()]
  const query = filterSum.query(
    store.sales.query().where(row => row.id.lt(rows)),
    run,
  )
  // One region at a time, so that more regions do not mean more threads.
  const [peakMib] = await peakMibDuring(
    [store.pid],
    () => query.toArray({ ...patient, cache: false, concurrency: 1 }),
    sampleMs,
  )
  return {
    rows,
    ms: performance.now() - startMs,
    serverMs: processCpuMs(store.pid) - serverBefore,
    peakBytes: peakMib! * 2 ** 20,
  }
}

export async function runScale(bench: Bench): Promise<void> {
  const { rows, rounds } = bench.options
  const store = await LoadedStore.start(bench, { settings: [smallCache] })
  const [runs, table]: [Run[], Cells[]] = [[], []]
  // The small scans come first: memory that a large one had left resident would count for them too.
  for (const size of [Math.ceil(rows / 10), rows]) {
    const own: Run[] = []
    for (let round = -2; round < rounds && !bench.signal.aborted; round++) {
      const run = await scan(store, size, round + 2)
      if (round >= 0) own.push(run)
    }
    runs.push(...own)
    table.push({
      rows: size,
      ms: medianOf(own, 'ms'),
      'ns per row': (medianOf(own, 'ms') * 1e6) / size,
      'server CPU ms': medianOf(own, 'serverMs'),
      'peak resident MiB': Math.max(...own.map(run => run.peakBytes)) / 2 ** 20,
    })
  }
  const notes = [`filter + sum without the column cache, one region at a time, with ${smallCache}`]
  printSection(bench, { ...tableOf(table), notes, figures: { runs } })
}
