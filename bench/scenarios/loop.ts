import { isPaused, type NodeProcess } from '../../src/verify/process-cluster.js'
import { settingsOf, type Bench } from '../harness/bench.js'
import { pause } from '../harness/processes.js'
import { fixed, latencyCells, printSection, tableOf } from '../harness/section.js'
import { metricsOf, type Metrics } from '../systems/karst-cluster.js'
import { KarstSystem } from '../systems/karst-system.js'
import { stampOf } from '../workloads/templates.js'
import { findWorkload, keyOf } from '../workloads/workloads.js'

const bytesPerSecond = 50_000_000
const recordsMax = 10_000
const sampleMs = 500
const inFlightMax = 1_024

/** 50 MB/s of writes in an open loop; then the same with a follower stopped, where memory must stay bounded. */
export async function runLoop(bench: Bench): Promise<void> {
  const { options } = bench
  const { valueBytes, seconds } = options
  const rate = options.rate > 0 ? options.rate : bytesPerSecond / valueBytes
  const { cluster, drivers } = await KarstSystem.start(bench)
  const { processes } = cluster
  const phase = async (name: string, length: number) => {
    const settings = settingsOf(bench, {
      records: Math.min(options.records, recordsMax),
      seconds: length,
      stamp: stampOf(1),
    })
    const load = drivers[0]!.run({ work: findWorkload('put')!, inFlight: inFlightMax, rate }, settings)
    const [figures, pages] = await Promise.all([load, sampleDuring(processes.stores, load)])
    return { name, figures, stores: pages.map(worstOf) }
  }
  await phase('warm-up', 3)
  const phases = [await phase('three stores', seconds)]
  const leader = await cluster.route(keyOf(0), keyOf(0))
  processes.pause(processes.stores.find(one => one.address !== leader.address)!)
  if (!bench.signal.aborted) phases.push(await phase('a follower stopped', seconds))
  const rows = phases.flatMap(({ name, figures, stores }) =>
    stores.map((store, at) => ({
      ...(at === 0 && {
        phase: name,
        'MB/s': fixed((figures.perSecond * valueBytes) / 1e6, 1),
        ...latencyCells(figures, 1),
        failed: figures.failed,
      }),
      store: store.store,
      'iterations > 5 ms CPU, %': fixed(store.turnsOver5Percent, 2),
      '> 50 ms': store.turnsOver50,
      'delay p99 ms': fixed(store.loopP99Ms, 1),
      'delay max ms': fixed(store.loopMaxMs, 1),
      'RSS max MiB': store.residentMaxMib,
    })),
  )
  const failures = phases.flatMap(({ name, figures }) =>
    figures.failed > 0 ? `${name}: the first failure was: ${figures.firstError}` : [],
  )
  const notes = [...failures, `values of ${valueBytes} bytes`]
  printSection(bench, { ...tableOf(rows), notes, figures: { load: { valueBytes, rate, seconds, options }, phases } })
}

/** @returns each store's pages of metrics. A stopped process has none. */
async function sampleDuring(stores: readonly NodeProcess[], load: Promise<unknown>): Promise<Metrics[][]> {
  const pages = stores.map((): Metrics[] => [])
  let isOver = false
  void Promise.allSettled([load]).then(() => (isOver = true))
  while (!isOver) {
    await pause(sampleMs)
    await Promise.allSettled(
      stores.map(async (store, at) => isPaused(store) || pages[at]!.push(await metricsOf(store))),
    )
  }
  return pages
}

function worstOf(pages: readonly Metrics[], index: number) {
  const most = (name: string, label?: string): number =>
    pages.length === 0 ? NaN : Math.max(...pages.map(page => page(name, label)))
  const turnsIn = (page: Metrics): number[] => [
    page('event_loop_turns_total'),
    ...['5', '50'].map(ms => page('event_loop_turns_over_total', `ms="${ms}"`)),
  ]
  const began = pages[0] && turnsIn(pages[0])
  const [all = NaN, over5 = NaN, over50 = NaN] = began?.map((count, at) => turnsIn(pages.at(-1)!)[at]! - count) ?? []
  return {
    store: `store ${index}`,
    loopP99Ms: 1e3 * most('event_loop_delay_seconds', 'quantile="0.99"'),
    loopMaxMs: 1e3 * most('event_loop_delay_seconds', 'quantile="1"'),
    turnsOver5Percent: (100 * over5) / all,
    turnsOver50: over50,
    residentMaxMib: most('process_resident_memory_bytes') / 2 ** 20,
    began,
  }
}
