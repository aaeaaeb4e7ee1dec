/** `karst bench scale-out`. bench/README.md describes the method. */
import { readFileSync } from 'node:fs'
import { loadConfig, mistakeText } from '../../../src/config/load.js'
import { storeSchema, storeSettings } from '../../../src/config/store-schema.js'
import type { StoreConfig } from '../../../src/store/api.js'
import type { Bench } from '../../harness/bench.js'
import { BenchError } from '../../harness/figures.js'
import { say, type ReportStep } from '../../harness/progress.js'
import { printSection, saveFigures } from '../../harness/section.js'
import { regionsPerStore } from '../placement.js'
import { rows, type Row, type RowName } from '../rows.js'
import { placeRegions } from './balancing.js'
import { fitCharges, works, type Charges } from './charges.js'
import { clientPlan, SimulatedCluster } from './cluster.js'
import { measureLoad } from './load.js'
import { checkSamples, fitSamples } from './real-loads.js'
import { chargesSection, simulatedSection, type SimulatedResults } from './report.js'

const defaultStores = [3, 6, 12, 24, 48, 96]
/** In virtual time. A round of writes is a whole number of the intervals of lazy appends. */
const times: Readonly<Record<RowName, { readonly warmUpMs: number; readonly roundMs: number }>> = {
  put: { warmUpMs: 100, roundMs: 50 },
  get: { warmUpMs: 50, roundMs: 10 },
  txn: { warmUpMs: 150, roundMs: 50 },
}
/** A cluster with fewer stores has longer rounds, so that they cover as many operations. */
const shortRoundsStoresMin = 12

export async function runSimulated(bench: Bench, parts: readonly string[]): Promise<void> {
  if (bench.options.records < regionsPerStore)
    throw new BenchError(`a store has ${regionsPerStore} regions: use --records ${regionsPerStore} or more`)
  const run = new Simulation(bench)
  try {
    await run.run(parts)
  } finally {
    const own = simulatedSection(run.results)
    const charges = chargesSection(run.results)
    printSection(bench, { ...own, more: [charges], notes: [...own.notes, ...charges.notes] })
  }
}

/** Reads the `--json` file of an earlier run. @throws BenchError */
export function readCharges(path: string): Pick<SimulatedResults, 'fit' | 'check'> & { readonly charges: Charges } {
  try {
    const { charges, fit = [], check = [] } = JSON.parse(readFileSync(path, 'utf8')) as Partial<SimulatedResults>
    const missing = works.find(work => !(Number.isFinite(charges?.[work]) && charges![work] >= 0))
    if (missing !== undefined) throw new Error(`charges.${missing} is not a number of 0 or more`)
    if (![...fit, ...check].every(sample => sample.counts !== undefined && sample.loopUs !== undefined))
      throw new Error('a load of its fit or check is incomplete')
    return { charges: charges!, fit, check }
  } catch (error) {
    throw new BenchError(
      `cannot read charges from ${path} (${(error as Error).message}); pass the file that karst bench scale-out fit --json wrote`,
    )
  }
}

/** A store's default settings, with those of `--set`. @throws BenchError */
export function storeConfigOf(settings: readonly string[]): StoreConfig {
  const keys = Object.fromEntries(settings.map(text => [text.split('=', 1)[0]!, text.slice(text.indexOf('=') + 1)]))
  const loaded = loadConfig(storeSchema, { flags: {}, keys })
  if (!loaded.ok) throw new BenchError(`--set: ${loaded.mistakes.map(mistakeText).join('; ')}`)
  return storeSettings(loaded.values).raft
}

class Simulation {
  readonly results: SimulatedResults
  readonly #config: StoreConfig

  constructor(readonly bench: Bench) {
    const { options } = bench
    this.#config = storeConfigOf(options.set ?? [])
    const saved = options.charges === undefined ? { fit: [], check: [] } : readCharges(options.charges)
    this.results = { ...saved, rows: [] }
  }

  async run(parts: readonly string[]): Promise<void> {
    const { results } = this
    if (results.charges === undefined) {
      results.fit = await fitSamples(rows, this.bench)
      results.charges = fitCharges(results.fit)
      this.#save()
    }
    // The check follows the fit at once, because a machine's speed drifts.
    if (parts.includes('check')) {
      results.check = []
      await checkSamples(rows, this.bench, sample => {
        results.check.push(sample)
        this.#save()
      })
    }
    const chosen = rows.filter(row => parts.includes(row.name))
    // Raw keys and those of transactions are in different regions, so each kind has its own cluster.
    const groups = [chosen.filter(row => row.name !== 'txn'), chosen.filter(row => row.name === 'txn')]
    for (const stores of [...new Set(this.bench.options.stores ?? defaultStores)].sort((left, right) => left - right))
      for (const group of groups) if (group.length > 0) await this.#simulate(stores, group, results.charges)
  }

  async #simulate(stores: number, group: readonly Row[], charges: Charges): Promise<void> {
    const { keyspace, seed, valueBytes, rounds, inFlight } = this.bench.options
    const records = this.bench.options.records * stores
    const reportOn =
      (about: string): ReportStep =>
      text =>
        say(`${stores} simulated stores, ${about}: ${text}`)
    const isTxn = group[0]!.name === 'txn'
    const clients = isTxn ? clientPlan.txn : clientPlan.raw
    const plan = { stores, clients, charges, keyspace, seed, config: this.#config }
    const cluster = new SimulatedCluster(plan, this.bench.signal)
    await cluster.start()
    const placement = await placeRegions(cluster, { records, isTxn }, reportOn('placement'))
    for (const row of group) {
      const { warmUpMs, roundMs } = times[row.name]
      const load = {
        row: row.name,
        records,
        valueBytes,
        rounds,
        warmUpMs,
        roundMs: roundMs * Math.ceil(shortRoundsStoresMin / stores),
        inFlight: stores * (this.bench.isGiven('inFlight') ? inFlight[0]! : row.inFlight),
      }
      const size = await measureLoad(cluster, placement, load, reportOn(row.about))
      const known = this.results.rows.find(result => result.row === row)
      if (known === undefined) this.results.rows.push({ row, sizes: [size] })
      else known.sizes.push(size)
      this.#save()
    }
  }

  #save(): void {
    saveFigures(this.bench, simulatedSection(this.results).figures)
  }
}
