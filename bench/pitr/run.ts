/** `karst bench pitr`: the age, the cost and the replay rate of a continuous backup. bench/README.md describes the method. */
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { programPath } from '#package'
import { physicalOf } from '../../src/common/ids.js'
import type { RestoredPoint } from '../../src/backup/restore-point.js'
import { destroyableRanges } from '../../src/backup/spaces.js'
import { logCodec } from '../../src/engine/log-codec.js'
import { decodeCheckpoint, isLogFolder, logFolders } from '../../src/logbackup/format/continuous.js'
import { decodeMetadata } from '../../src/logbackup/format/metadata.js'
import { BenchError, median } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { pause, temporaryFolder } from '../harness/processes.js'
import { unsplit } from '../harness/run.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { isMet, sectionOf, type Measure } from '../harness/verdicts.js'
import { buildGoLoader } from '../systems/go-load.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { run } from '../systems/native-load.js'
import { costOf, type Cost } from '../tikv/cost.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { GoSide } from '../tikv/sides.js'
import { findWorkload } from '../workloads/workloads.js'

/**
 * A round is a multiple of the flush interval, so that it has its share of the flushes. The CPU time of a transaction
 * halves while V8 compiles, in the first 30 s of load.
 */
const defaults = { rounds: 9, seconds: 4, warmUp: 30, regions: 16, records: 50_000, inFlight: [64] }
const work = findWorkload('txn-2')!
const commandSecondsMax = 300
const sampleMs = 50
/** The length of the load whose log is replayed. */
const loggedSeconds = 40

class Trial {
  #checkpointMs = 0

  readonly #folder: string
  readonly location: string
  readonly close: () => void

  constructor(
    readonly options: BenchOptions,
    readonly signal: AbortSignal,
  ) {
    this.#folder = join(resolve(options.dir), `karst-${process.pid}`)
    this.location = join(this.#folder, 'backup')
    mkdirSync(this.#folder, { recursive: true })
    const data = temporaryFolder(this.#folder)
    this.close = () => {
      data.remove()
    }
  }

  async onCluster<T>(name: string, use: (cluster: KarstCluster) => Promise<T>): Promise<T> {
    const { keyspace, set = [] } = this.options
    const flags = [...unsplit, ...set.flatMap(one => ['--set', one])]
    const cluster = await KarstCluster.open({ pd: [], folder: join(this.#folder, name), keyspace, flags })
    try {
      return await use(cluster)
    } finally {
      await cluster.stop()
    }
  }

  backup({ pd }: KarstCluster, ...args: string[]): Promise<string> {
    return run(process.execPath, [programPath, 'backup', ...args, '--pd', pd.join()], commandSecondsMax, this.signal)
  }

  /** Writes the workload's keys. */
  async sideOf(cluster: KarstCluster): Promise<GoSide> {
    const side = new GoSide('karst', cluster, this.options.regions)
    await spreadLeaders(cluster.pd[0]!, this.signal)
    await side.prepare({ work, inFlight: 1, rate: 0 }, { ...this.options, stamp: '', signal: this.signal })
    return side
  }

  load(side: GoSide, seconds: number): Promise<Cost> {
    const cell = { work, inFlight: this.options.inFlight[0]!, rate: 0 }
    return costOf(side, cell, { ...this.options, seconds, stamp: '', signal: this.signal })
  }

  /** The contents of the files in a folder of the log. */
  read(folder: string, suffix: string): Buffer[] {
    const path = join(this.location, readdirSync(this.location).find(isLogFolder)!, folder)
    return readdirSync(path, { recursive: true, encoding: 'utf8' }).flatMap(name =>
      name.endsWith(suffix) ? readFileSync(join(path, name)) : [],
    )
  }

  /** The age of the newest point that the location can restore. All processes share this machine's clock. */
  get ageMs(): number {
    const lastIn = (folder: string): string =>
      join(
        folder,
        readdirSync(folder)
          .filter(name => /^\d+(\.json)?$/.test(name))
          .sort()
          .at(-1) ?? '',
      )
    const newest = lastIn(
      lastIn(join(this.location, readdirSync(this.location).find(isLogFolder)!, logFolders.numbered)),
    )
    // A new group's folder is empty for a moment.
    if (newest.endsWith('.json'))
      this.#checkpointMs = physicalOf(decodeCheckpoint(readFileSync(newest), logCodec).checkpointTs)
    return Date.now() - this.#checkpointMs
  }
}

async function measureCpu(trial: Trial, logged: GoSide, plain: GoSide): Promise<[Measure, number]> {
  const { rounds, seconds, warmUp } = trial.options
  const costs: [number[], number[]] = [[], []]
  let operations = 0
  for (let round = warmUp > 0 ? -1 : 0; round < rounds; round++) {
    process.stderr.write(round < 0 ? 'warming up\n' : `CPU time: round ${round + 1} of ${rounds}\n`)
    for (const at of round % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      const cost = await trial.load(at === 0 ? logged : plain, round < 0 ? warmUp : seconds)
      if (at === 0) operations += cost.operations
      if (round >= 0) costs[at].push(cost.cpuUs)
    }
  }
  const [withUs, withoutUs] = costs.map(side => median(side).toFixed(0))
  const note = `${withUs} µs for each transaction, and ${withoutUs} µs without a task.`
  const ratios = costs[0].map((cost, at) => cost / costs[1][at]!)
  return [
    { name: 'server CPU time with a task ÷ without', unit: '×', rounds: ratios, required: 1.25, note },
    operations,
  ]
}

/** Samples the age during one steady load, and takes the 99th percentile of each round. */
async function measureAge(trial: Trial, side: GoSide): Promise<[Measure, number]> {
  const { rounds, seconds } = trial.options
  process.stderr.write('the age of the restorable point\n')
  const sample = async (): Promise<number[][]> => {
    // An idle log writes its checkpoint less often, so the first round begins after a flush.
    await pause(1_000 * seconds)
    const samples: number[][] = []
    while (samples.length < rounds) {
      const ages: number[] = []
      for (const untilMs = performance.now() + 1_000 * seconds; performance.now() < untilMs; await pause(sampleMs))
        ages.push(trial.ageMs / 1_000)
      samples.push(ages)
    }
    return samples
  }
  const [{ operations }, samples] = await Promise.all([trial.load(side, (rounds + 1) * seconds + 1), sample()])
  const p99 = (ages: readonly number[]): number =>
    ages.toSorted((left, right) => left - right)[Math.floor(0.99 * ages.length)]!
  const all = samples.flat()
  const note = `over all ${all.length} samples, the median is ${median(all).toFixed(2)} s, and the p99 ${p99(all).toFixed(2)} s.`
  return [
    { name: 'age of the restorable point, p99', unit: 's', rounds: samples.map(p99), required: 15, note },
    operations,
  ]
}

/** Restores the log into an emptied cluster in each round. The rounds alternate with transactions on the source, without a task. */
async function measureReplay(trial: Trial, source: GoSide, target: KarstCluster, logged: number): Promise<Measure> {
  const { rounds, seconds, records } = trial.options
  const { client } = target.connection
  const [txnRates, replayRates, wholeSeconds]: [number[], number[], number[]] = [[], [], []]
  for (let round = 0; round < rounds; round++) {
    process.stderr.write(`replay: round ${round + 1} of ${rounds}\n`)
    txnRates.push((await trial.load(source, seconds)).operations / seconds)
    await client.raw.deleteRange({ prefix: '' })
    for (const range of destroyableRanges) await client.destroyRange(range)
    const startedMs = performance.now()
    const output = await trial.backup(target, 'restore', trial.location, '--to', 'latest', '--json')
    wholeSeconds.push((performance.now() - startedMs) / 1_000)
    const { changes, keys, replayMs } = JSON.parse(output) as RestoredPoint
    if (changes < 2 * logged || keys !== records)
      throw new BenchError(`the restore has ${keys} of ${records} keys, and ${changes} of ${2 * logged} changes`)
    replayRates.push((1_000 * logged) / replayMs)
  }
  const [replayed, committed] = [replayRates, txnRates].map(rates => median(rates).toFixed(0))
  return {
    name: 'rate of replay ÷ rate of transactions',
    unit: '×',
    rounds: replayRates.map((rate, at) => rate / txnRates[at]!),
    required: 3,
    isRate: true,
    note:
      `${replayed} and ${committed} transactions per second. The log has ${logged} transactions on ${records} keys, ` +
      `and the whole restore, with its base, takes ${median(wholeSeconds).toFixed(1)} s.`,
  }
}

function checkLog(trial: Trial, transactions: number): void {
  const records = trial
    .read(logFolders.meta, '.meta')
    .flatMap(bytes => decodeMetadata(bytes).fileGroups.flatMap(group => group.dataFilesInfo))
    .reduce((sum, { cf, numberOfEntries }) => sum + (cf === 'write' ? Number(numberOfEntries) : 0), 0)
  if (records < 2 * transactions)
    throw new BenchError(`the log has ${records} rows, but ${2 * transactions} were written`)
}

export async function runPitr(parts: readonly string[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  const facts = describe(machineFacts(resolve(options.dir)))
  await buildGoLoader(context.signal)
  const trial = new Trial(options, context.signal)
  const results: Measure[] = []
  try {
    await trial.onCluster('logged', async cluster => {
      const logged = await trial.sideOf(cluster)
      await trial.backup(cluster, 'create', trial.location, '--continuous')
      let transactions = 0
      const take = ([result, operations]: readonly [Measure, number]): void => {
        results.push(result)
        transactions += operations
      }
      if (parts.includes('cpu'))
        take(await trial.onCluster('plain', async plain => measureCpu(trial, logged, await trial.sideOf(plain))))
      if (parts.includes('age')) take(await measureAge(trial, logged))
      if (transactions === 0) transactions = (await trial.load(logged, loggedSeconds)).operations
      await trial.backup(cluster, 'stop')
      checkLog(trial, transactions)
      if (parts.includes('replay'))
        results.push(await trial.onCluster('target', target => measureReplay(trial, logged, target, transactions)))
    })
  } finally {
    // The measures that have finished are reported even if a later one fails or is interrupted.
    printSection(sectionOf(results), facts, options, context)
    trial.close()
  }
  if (!results.every(isMet)) process.exitCode = 1
}
