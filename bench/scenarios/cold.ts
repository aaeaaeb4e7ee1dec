import { settingsOf, type Bench } from '../harness/bench.js'
import { preload } from '../harness/comparison.js'
import type { LoadFigures } from '../harness/figures.js'
import { dropPageCache } from '../harness/page-cache.js'
import { say } from '../harness/progress.js'
import { latencyCells, printSection, tableOf } from '../harness/section.js'
import { metricsOf, smallCache } from '../systems/karst-cluster.js'
import { KarstSystem } from '../systems/karst-system.js'
import { stampOf } from '../workloads/templates.js'
import { findWorkload } from '../workloads/workloads.js'

const dataBytesDefault = 5 * 2 ** 30
const writesPerSecond = 50_000_000
const writtenRecordsMax = 10_000
const getsInFlight = 64
/** The first leaves processors free: what takes long then is the disk, or us, and not the others who want to run. */
const phaseKinds = [
  { name: 'cold gets, 1,000 a second', getsPerSecond: 1_000, isWritten: false },
  { name: 'cold gets, as many as can be', getsPerSecond: 0, isWritten: false },
  { name: 'cold gets under 50 MB/s of writes', getsPerSecond: 0, isWritten: true },
] as const
/** By their heads. */
const counters = {
  'engine calls': 'engine_loop_calls_total',
  '> 1 ms': 'engine_loop_calls_over_1ms_total',
  '> 4 ms': 'engine_loop_calls_over_4ms_total',
  '> 33 ms': 'engine_loop_calls_over_33ms_total',
  'cold reads': 'store_cold_reads_total',
  elections: 'raft_elections_total',
}

/**
 * More data than any cache of ours, the kernel's cache emptied, random gets; then the same under 50 MB/s of writes. What
 * counts is how long calls into the engine kept the event loop: bounds of buckets are powers of two of a microsecond.
 */
export async function runCold(bench: Bench): Promise<void> {
  const { valueBytes } = bench.options
  const records = bench.isGiven('records') ? bench.options.records : Math.ceil(dataBytesDefault / valueBytes)
  const settings = settingsOf(bench, { records, stamp: stampOf(1) })
  const system = await KarstSystem.start(bench, { settings: [smallCache] })
  const [{ processes }, [writer, reader]] = [system.cluster, system.drivers]
  await preload(system, settings)
  const phases: { name: string; gets: LoadFigures; stores: Record<string, number>[] }[] = []
  for (const { name, getsPerSecond, isWritten } of phaseKinds) {
    if (bench.signal.aborted) break
    say(`${name}: ${dropPageCache(processes.folder)} files out of the page cache`)
    const before = await Promise.all(processes.stores.map(metricsOf))
    const puts = { work: findWorkload('put')!, inFlight: 1_024, rate: writesPerSecond / valueBytes }
    const [gets] = await Promise.all([
      reader!.run({ work: findWorkload('get')!, inFlight: getsInFlight, rate: getsPerSecond }, settings),
      isWritten ? writer!.run(puts, { ...settings, records: Math.min(records, writtenRecordsMax) }) : undefined,
    ])
    system.cluster.throwIfCrashed()
    const stores = (await Promise.all(processes.stores.map(metricsOf))).map((after, at) =>
      Object.fromEntries(Object.values(counters).map(counter => [counter, after(counter) - before[at]!(counter)])),
    )
    phases.push({ name, gets, stores })
  }
  const rows = phases.flatMap(({ name, gets, stores }) =>
    stores.map((store, at) => ({
      ...(at === 0 && { phase: name, 'gets/s': gets.perSecond, ...latencyCells(gets, 1), failed: gets.failed }),
      store: at + 1,
      ...Object.fromEntries(Object.entries(counters).map(([head, counter]) => [head, store[counter]!])),
    })),
  )
  printSection(bench, { ...tableOf(rows), notes: [], figures: { phases } })
}
