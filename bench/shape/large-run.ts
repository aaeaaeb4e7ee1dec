/** What `shape full` and `shape miniature` share: a load that can be kept, and measures that are printed as they come. */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import type { RunContext } from '../harness/run-context.js'
import { printSection, saveFigures } from '../harness/section.js'
import { isMet, sectionOf, type Measure } from '../harness/verdicts.js'
import type { Data } from './data.js'
import { loadLevels, loadRows, type Selection } from './load.js'
import { count } from './report.js'
import type { Settings } from './scale.js'
import { pdSettings, ShapeCluster } from './shape-cluster.js'

export interface LargeStore {
  /** Names the kept load, so it includes the size. */
  readonly name: string
  readonly data: Data
  /** Newer versions, which are loaded last, and uncompressed like a flush. */
  readonly updates: readonly Selection[]
  readonly settings: Settings
}

export interface Reporter {
  readonly progress: (text: string) => void
  /** A value that is not finite could not be measured, and misses its requirement. */
  readonly record: (measure: Omit<Measure, 'rounds'>, value: number) => void
  readonly notes: string[]
}

export const settingsText = (settings: Settings): string =>
  Object.entries(settings)
    .map(([key, value]) => `${key}=${value}`)
    .join(', ')

/** Creates the regions, stops the store, and ingests the rows. */
async function load(cluster: ShapeCluster, { data, updates }: LargeStore, { progress }: Reporter): Promise<void> {
  progress(`creating ${count(data.raw.regions + data.txn.regions)} regions`)
  await cluster.start({ txn: 0, raw: 0 })
  const [commitTs, updateTs] = [await cluster.pd.tso(1), await cluster.pd.tso(1)]
  await cluster.store.stop('SIGTERM')
  const [startedMs, cpuBefore] = [performance.now(), process.cpuUsage()]
  let loaded = 0
  const onIngested = (rows: number): void => {
    loaded += rows
    const { user, system } = process.cpuUsage(cpuBefore)
    const rate = count((1_000 * loaded) / (performance.now() - startedMs))
    progress(`loaded ${count(loaded)} rows: ${rate} a second, ${((user + system) / loaded).toFixed(1)} µs of CPU each`)
  }
  const common = { path: cluster.store.path, data, signal: cluster.signal, onIngested }
  for (const levels of ['lowest', 'upper'] as const) await loadLevels({ ...common, levels, commitTs })
  if (updates.length > 0) await loadRows({ ...common, levels: 'upper', commitTs: updateTs }, updates, 'no')
}

/** @param measure  gets the loaded cluster, whose store is stopped */
export async function runLarge(
  large: LargeStore,
  options: BenchOptions,
  context: RunContext,
  measure: (cluster: ShapeCluster, reporter: Reporter) => Promise<void>,
): Promise<void> {
  const folder = resolve(options.dir)
  const facts = describe(machineFacts(folder))
  const kept = join(folder, `shape-${large.name}-seed-${options.seed}`)
  const isReused = options.keep === true && existsSync(kept)
  const results: Measure[] = []
  const startedMs = performance.now()
  const reporter: Reporter = {
    progress: text => {
      process.stderr.write(`${((performance.now() - startedMs) / 1_000).toFixed(0).padStart(4)} s  ${text}\n`)
    },
    record: (one, value) => {
      const result = { ...one, rounds: Number.isFinite(value) ? [value] : [] }
      results.push(result)
      reporter.progress(`${one.name}: ${value.toFixed(2)} ${one.unit} ${isMet(result) ? 'met' : 'MISSED'}; ${one.note}`)
      saveFigures({ results }, facts, options, context)
    },
    notes: [`Changed in the store: ${settingsText(large.settings)}.`, `Changed in PD: ${pdSettings.join(', ')}.`],
  }
  const own = join(folder, `shape-${process.pid}`)
  const cluster = await ShapeCluster.prepare(own, large.data, context.signal, isReused ? kept : undefined)
  try {
    cluster.store.settings = large.settings
    if (!isReused) await load(cluster, large, reporter)
    if (!isReused && options.keep === true) await cluster.keep(kept)
    if (options.keep === true) reporter.progress(`the load is kept in ${kept}`)
    await measure(cluster, reporter)
  } finally {
    const section = sectionOf(results)
    if (results.length > 0)
      printSection({ ...section, notes: [...section.notes, ...reporter.notes] }, facts, options, context)
    await cluster.close()
  }
  const missed = results.filter(result => !isMet(result)).map(({ name }) => name)
  if (missed.length > 0) throw new BenchError(`these measures miss their required values: ${missed.join('; ')}`)
}
