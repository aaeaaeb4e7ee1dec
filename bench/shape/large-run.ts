/** What `shape full` and `shape miniature` share: the load, and measures that are printed as they come. */
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { printSection, saveFigures } from '../harness/section.js'
import { isMet, sectionOf, type Measure } from '../harness/verdicts.js'
import type { Data } from './data.js'
import { loadLevels, loadRows, type Selection } from './load.js'
import { count } from './report.js'
import type { Settings } from './scale.js'
import { pdSettings, ShapeCluster } from './shape-cluster.js'

export interface LargeStore {
  readonly data: Data
  /** Newer versions, which are loaded last, and uncompressed like a flush. */
  readonly updates: readonly Selection[]
  readonly settings: Settings
}

export interface Reporter {
  /** A value that is not finite could not be measured, and misses its requirement. */
  readonly record: (measure: Omit<Measure, 'rounds'>, value: number) => void
  readonly notes: string[]
}

export const settingsText = (settings: Settings): string =>
  Object.entries(settings)
    .map(([key, value]) => `${key}=${value}`)
    .join(', ')

/** Creates the regions, stops the store, and ingests the rows. */
async function load(cluster: ShapeCluster, { data, updates }: LargeStore): Promise<void> {
  say(`creating ${count(data.raw.regions + data.txn.regions)} regions`)
  await cluster.start({ txn: 0, raw: 0 })
  const commitTs = await cluster.pd.tso(1)
  const updateTs = await cluster.pd.tso(1)
  await cluster.store.stop('SIGTERM')
  const startedMs = performance.now()
  const cpuBefore = process.cpuUsage()
  let loaded = 0
  const onIngested = (rows: number): void => {
    loaded += rows
    const { user, system } = process.cpuUsage(cpuBefore)
    const rate = count((1_000 * loaded) / (performance.now() - startedMs))
    say(`loaded ${count(loaded)} rows: ${rate} a second, ${((user + system) / loaded).toFixed(1)} µs of CPU each`)
  }
  const common = { path: cluster.store.path, data, signal: cluster.signal, onIngested }
  for (const levels of ['lowest', 'upper'] as const) await loadLevels({ ...common, levels, commitTs })
  if (updates.length > 0) await loadRows({ ...common, levels: 'upper', commitTs: updateTs }, updates, 'no')
}

/** @param measure  gets the loaded cluster, whose store is stopped */
export async function runLarge(
  large: LargeStore,
  bench: Bench,
  measure: (cluster: ShapeCluster, reporter: Reporter) => Promise<void>,
): Promise<void> {
  const results: Measure[] = []
  const reporter: Reporter = {
    record: (one, value) => {
      const result = { ...one, rounds: Number.isFinite(value) ? [value] : [] }
      results.push(result)
      say(`${one.name}: ${value.toFixed(2)} ${one.unit} ${isMet(result) ? 'met' : 'MISSED'}; ${one.note}`)
      saveFigures(bench, { results })
    },
    notes: [`Changed in the store: ${settingsText(large.settings)}.`, `Changed in PD: ${pdSettings.join(', ')}.`],
  }
  const cluster = await ShapeCluster.prepare(bench, large.data)
  try {
    cluster.store.settings = large.settings
    await load(cluster, large)
    await measure(cluster, reporter)
  } finally {
    const section = sectionOf(results)
    if (results.length > 0) printSection(bench, { ...section, notes: [...section.notes, ...reporter.notes] })
  }
  const missed = results.filter(result => !isMet(result)).map(({ name }) => name)
  if (missed.length > 0) throw new BenchError(`these measures miss their required values: ${missed.join('; ')}`)
}
