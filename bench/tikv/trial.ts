/** Runs rows on clusters of karst and of a peer in turn: the procedure of `--vs tikv` and of `karst bench sql`. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { TidbProcess, tidbProgram } from '../../src/supervisor/tidb-process.js'
import { Comparison, secondsOf } from '../harness/comparison.js'
import { BenchError, succeeded } from '../harness/figures.js'
import { programOf, type BenchOptions } from '../harness/options.js'
import { untilQuiet } from '../harness/processes.js'
import { Progress } from '../harness/progress.js'
import { asTable, type Measurement } from '../harness/report.js'
import { warmUpCount, type RunContext } from '../harness/run-context.js'
import { unsplit } from '../harness/run.js'
import type { Section } from '../harness/section.js'
import type { Cell, RunSettings, System } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'
import { baselineClient, statementClient } from '../sql/driver.js'
import { profileDuring, profilingEnvironment, type LoopSamples } from '../sql/loop-profile.js'
import { buildGoLoader } from '../systems/go-load.js'
import { KarstCluster, withTls, type KarstOptions } from '../systems/karst-cluster.js'
import { TikvCluster } from '../systems/tikv-cluster.js'
import { buildGoTpc, Tpcc } from '../systems/tpcc.js'
import { stampOf } from '../workloads/templates.js'
import { isTxn, warmUpOperationsOf } from '../workloads/workloads.js'
import { spreadLeaders } from './leaders.js'
import type { TikvRow } from './rows.js'
import { GoSide, SqlSide, type Cluster, type Side } from './sides.js'

/** `before` is the checkout in `--vs`. */
type SystemName = 'karst' | 'tikv' | 'before'

export interface TrialPlan<Outcome> {
  readonly systems: readonly SystemName[]
  /**
   * Whether the statements' baselines run too. Every system runs them, although only karst's are reported: a baseline leaves background
   * work behind, such as a new region and code to compile again, which the next round of the statement pays for.
   */
  readonly hasBaselines: boolean
  /** Whether each row has its default warm-up by count. */
  readonly countsWarmUp: boolean
  /** @param measurements  of one row at one concurrency */
  outcomesOf(row: TikvRow, measurements: readonly Measurement[]): readonly Outcome[]
  tableOf(outcomes: readonly Outcome[]): Pick<Section, 'heads' | 'rows' | 'left'>
}

/** Each group of rows gets new clusters: raw keys and TiDB's cannot share one, and the statements change TiDB's settings. */
const groups = { 'client-go': 'go', sysbench: 'sql', 'go-tpc': 'sql', mysql2: 'statements' } as const
const groupTitles = {
  go: 'client-go',
  tls: 'TLS',
  'raw-spread': 'raw spread',
  'txn-spread': 'transactional spread',
  sql: 'SQL',
  statements: 'statement',
} as const
type Group = keyof typeof groupTitles

/** Raw and transactional keys lie in different ranges, so one cluster for both spread loads would have twice the regions. */
function groupOf(row: TikvRow): Group {
  if (row.regions !== undefined) return isTxn(row.work) ? 'txn-spread' : 'raw-spread'
  return row.hasTls ? 'tls' : groups[row.client]
}

/** After a spread load, the heartbeats of thousands of awake regions would take CPU time from the other system's run. */
const quiet = { coreShareMax: 0.15, msMax: 45_000 } as const

/** Loading TPC-C takes minutes, in which the system that loaded first is idle and returns memory. The last one gets time for that too. */
const afterTpccLoadMs = 45_000

/** Without it TiDB would answer a repeated scan from its own memory. @returns TiDB's flags */
function withoutCoprocessorCache(folder: string): string[] {
  mkdirSync(folder, { recursive: true })
  const path = join(folder, 'tidb.toml')
  writeFileSync(path, '[tikv-client.copr-cache]\ncapacity-mb = 0.0\n')
  return [`--config=${path}`]
}

export async function buildClients(rows: readonly TikvRow[], signal: AbortSignal): Promise<void> {
  const clients = new Set(rows.map(row => row.client))
  if ((clients.has('sysbench') || clients.has('mysql2')) && !hasCommand('sysbench'))
    throw new BenchError('the sysbench and statement rows need sysbench (Debian: sysbench)')
  if (clients.has('client-go')) await buildGoLoader(signal)
  if (clients.has('go-tpc')) await buildGoTpc(signal)
}

export class Trial<Outcome> {
  readonly outcomes: Outcome[] = []
  readonly measurements: Measurement[] = []
  readonly problems: string[] = []
  /** What a reader should know about measurements that still count. */
  readonly caveats = new Set<string>()
  readonly profiles: (LoopSamples & { readonly row: string; readonly inFlight: number; readonly system: string })[] = []

  constructor(
    readonly options: BenchOptions,
    readonly context: RunContext,
    readonly plan: TrialPlan<Outcome>,
  ) {}

  async run(rows: readonly TikvRow[]): Promise<void> {
    for (const group of Object.keys(groupTitles) as Group[]) {
      await this.#measure(
        group,
        rows.filter(row => groupOf(row) === group),
      )
    }
  }

  /** Runs the rows on new clusters. */
  async #measure(kind: Group, rows: readonly TikvRow[]): Promise<void> {
    if (rows.length === 0 || this.context.signal.aborted) return
    const sides: Side[] = []
    try {
      for (const name of this.plan.systems) sides.push(await this.#start(kind, name, rows[0]!))
      for (const row of rows) await this.#compare(row, sides)
    } catch (error) {
      if (!this.context.signal.aborted)
        this.problems.push(`not all ${groupTitles[kind]} rows were measured: ${(error as Error).message}`)
    } finally {
      await Promise.all(sides.map(side => side.stop()))
    }
  }

  #regionsOf(row: TikvRow): number {
    return this.context.isGiven('regions') ? this.options.regions : (row.regions ?? this.options.regions)
  }

  /** @param row  any row of the group */
  async #start(kind: Group, name: SystemName, row: TikvRow): Promise<Side> {
    const { dir, tikvDir, vs, keyspace, set = [], warehouses } = this.options
    const { signal } = this.context
    const folder = join(resolve(dir), `${name}-${process.pid}-${kind}`)
    const program = row.client === 'client-go' ? undefined : await tidbProgram()
    const plain: KarstOptions = {
      pd: [],
      folder,
      keyspace,
      program: name === 'before' ? programOf(vs!) : undefined,
      ...(this.options.profile && { environment: profilingEnvironment(folder) }),
      flags: [...unsplit, ...set.flatMap(one => ['--set', one])],
    }
    const options = kind === 'tls' ? withTls(plain) : plain
    const { tls } = options
    const cluster: Cluster =
      name === 'tikv'
        ? await TikvCluster.start(resolve(tikvDir!), folder, signal, tls)
        : await KarstCluster.open(options)
    try {
      // Regions that split from the first one inherit its three replicas.
      await spreadLeaders(cluster.pd[0]!, signal, tls)
      if (program === undefined) return new GoSide(name, cluster, this.#regionsOf(row), tls)
      const flags = kind === 'statements' ? withoutCoprocessorCache(folder) : []
      const tidb = await TidbProcess.spawn({ program, folder: join(folder, 'tidb'), pd: cluster.pd, flags })
      return new SqlSide(name, cluster, tidb, new Tpcc(tidb.port, warehouses, signal), this.plan.hasBaselines)
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  async #profile(row: TikvRow, side: Side, cell: Cell, settings: RunSettings): Promise<void> {
    const { stores, folder } = (side.cluster as KarstCluster).processes!
    const driver = side.drivers.find(one => one.skips(cell) === undefined)!
    await driver.prepare?.(cell, settings)
    const pids = stores.map(store => store.child!.pid!)
    const samples = await profileDuring(pids, folder, async () => succeeded(await driver.run(cell, settings)))
    this.profiles.push({ row: row.name, inFlight: cell.inFlight, system: side.name, ...samples })
  }

  async #untilOthersAreQuiet(row: TikvRow, next: System, systems: readonly System[]): Promise<void> {
    for (const other of systems.filter(system => system !== next)) {
      if (await untilQuiet(other.serverPids(), quiet, this.context.signal)) continue
      this.caveats.add(
        `${row.name}: idle ${other.name} still used over ${quiet.coreShareMax} of a core when a run of ${next.name} began`,
      )
    }
  }

  async #compare(row: TikvRow, systems: readonly Side[]): Promise<void> {
    const { theta, seed, batchKeys, scanRows, valueBytes, rounds, warmUp } = this.options
    const { signal, isGiven } = this.context
    const { inFlight: inFlights } = isGiven('inFlight') ? this.options : row
    const { seconds } = isGiven('seconds') ? this.options : row
    const records = isGiven('records') ? this.options.records : (row.records ?? this.options.records)
    const settings = { records, theta, seed, batchKeys, scanRows, valueBytes, signal }
    const cells = inFlights.map(inFlight => ({ work: row.work, inFlight, rate: 0 }))
    for (const side of systems) {
      if (row.client === 'go-tpc') process.stderr.write(`${row.name}, ${side.name}: loading\n`)
      await side.prepare(cells[0]!, { ...settings, seconds: 0, stamp: stampOf(0) }).catch((error: Error) => {
        throw new BenchError(`${row.name}, ${side.name}: ${error.message}`)
      })
    }
    if (row.client === 'go-tpc' && systems.length > 1) await sleep(afterTpccLoadMs, undefined, { signal })
    const usualCount = this.plan.countsWarmUp ? (row.warmUpOperations ?? warmUpOperationsOf(row.work, settings)) : 0
    const isSpread = row.regions !== undefined
    // The highest concurrency runs first, because it warms up the servers' code fastest.
    const plan = {
      cells: cells.toSorted((left, right) => right.inFlight - left.inFlight),
      systems,
      rounds,
      seconds,
      warmUpSeconds: warmUp,
      warmUpOperations: () => warmUpCount(this.options, this.context, usualCount),
      ...(isSpread && { beforeRun: (next: System) => this.#untilOthersAreQuiet(row, next, systems) }),
      clients: ['Go', 'sysbench', 'go-tpc', statementClient, baselineClient],
    }
    const progress = new Progress(secondsOf(plan))
    const comparison = new Comparison(plan, settings, progress)
    await comparison.run().finally(() => {
      progress.close()
    })
    const { measurements, notes } = comparison
    this.measurements.push(...measurements)
    for (const text of comparison.shortWarmUps) this.caveats.add(text)
    const title = isSpread ? `${row.title}, ${this.#regionsOf(row).toLocaleString('en')} regions` : row.title
    const outcomes = inFlights.flatMap(inFlight =>
      this.plan.outcomesOf(
        { ...row, title },
        measurements.filter(one => one.inFlight === inFlight),
      ),
    )
    this.outcomes.push(...outcomes)
    // A forced exit skips the final report, so each row is also printed as it finishes.
    const { heads, rows, left } = this.plan.tableOf(outcomes)
    if (rows.length > 0) process.stderr.write(`${asTable(heads, rows, left)}\n`)
    this.problems.push(
      ...notes,
      ...measurements
        .filter(one => one.failed > 0)
        .map(
          one =>
            `${row.name} ×${one.inFlight}, ${one.system}: ${one.failed} failed in round ${one.round}: ${one.firstError}`,
        ),
    )
    // The profiler costs CPU time, so it gets its own run after the rounds.
    for (const cell of this.options.profile && !signal.aborted ? cells : []) {
      for (const side of systems) await this.#profile(row, side, cell, { ...settings, seconds, stamp: stampOf(0) })
    }
    for (const side of row.client === 'go-tpc' ? (systems as readonly SqlSide[]) : []) {
      const wrong = await side.tpcc.check()
      if (wrong !== undefined) this.problems.push(`tpcc, ${side.name}: the consistency check failed: ${wrong}`)
    }
  }
}
