/** Runs rows on clusters of karst and of a peer in turn: the procedure of `--vs tikv` and of `karst bench sql`. */
import { resolve } from 'node:path'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { newFolder, scoped, settingsOf, wait, withDefaults, type Bench } from '../harness/bench.js'
import { compare, warmUpCountOf } from '../harness/comparison.js'
import { BenchError, succeeded } from '../harness/figures.js'
import { untilQuiet } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { failedRuns, type Measurement } from '../harness/report.js'
import { asTable, fixed, type Table } from '../harness/section.js'
import type { Cell, RunSettings, System } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'
import { baselineClient, statementClient } from '../sql/driver.js'
import { profileDuring, profilingEnvironment, type LoopSamples } from '../sql/loop-profile.js'
import { buildGoLoader } from '../systems/go-load.js'
import { KarstCluster, newCertificate, unsplit } from '../systems/karst-cluster.js'
import { startTidb } from '../systems/tidb-system.js'
import { TikvCluster } from '../systems/tikv-cluster.js'
import { buildGoTpc, Tpcc } from '../systems/tpcc.js'
import { isTxn, warmUpOperationsOf } from '../workloads/workloads.js'
import { spreadLeaders } from './leaders.js'
import { findTikvRow, type TikvRow } from './rows.js'
import { goSide, sqlSide, type Cluster, type Side } from './sides.js'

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
  tableOf(outcomes: readonly Outcome[]): Table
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

/** Otherwise TiDB would answer a repeated scan from its own memory. */
const noCoprocessorCache = '[tikv-client.copr-cache]\ncapacity-mb = 0.0\n'

async function buildClients(rows: readonly TikvRow[], signal: AbortSignal): Promise<void> {
  const clients = new Set(rows.map(row => row.client))
  if ((clients.has('sysbench') || clients.has('mysql2')) && !hasCommand('sysbench'))
    throw new BenchError('the sysbench and statement rows need sysbench (Debian: sysbench)')
  if (clients.has('client-go')) await buildGoLoader(signal)
  if (clients.has('go-tpc')) await buildGoTpc(signal)
  if (rows.some(row => row.client !== 'client-go')) await tidbProgram()
}

async function startSystem(
  bench: Bench,
  name: SystemName,
  hasTls: boolean,
): Promise<{ cluster: Cluster; tls: CertificateFiles | undefined }> {
  const { tikvDir, vs, profile } = bench.options
  if (name === 'tikv') {
    const folder = newFolder(bench, name)
    const tls = hasTls ? newCertificate(folder) : undefined
    const cluster = await TikvCluster.start(resolve(tikvDir!), folder, bench.signal, tls)
    bench.teardown(() => cluster.stop())
    return { cluster, tls }
  }
  const plan = { name, hasTls, settings: [unsplit], checkout: name === 'before' ? vs : undefined }
  const cluster = await KarstCluster.start(bench, { ...plan, ...(profile && { environment: profilingEnvironment }) })
  return { cluster, tls: cluster.own!.tls }
}

export class Trial<Outcome> {
  readonly outcomes: Outcome[] = []
  readonly measurements: Measurement[] = []
  readonly problems: string[] = []
  readonly profiles: (LoopSamples & { readonly row: string; readonly inFlight: number; readonly system: string })[] = []

  constructor(
    readonly bench: Bench,
    readonly plan: TrialPlan<Outcome>,
  ) {}

  async run(names: readonly string[]): Promise<this> {
    const { signal } = this.bench
    const all = [...new Set(names)].map(name => findTikvRow(name)!)
    await buildClients(all, signal)
    this.bench.machine()
    for (const group of Object.keys(groupTitles) as Group[]) {
      const rows = all.filter(row => groupOf(row) === group)
      if (rows.length === 0 || signal.aborted) continue
      await scoped(this.bench, async inner => {
        const sides: Side[] = []
        for (const name of this.plan.systems) sides.push(await this.#start(inner, name, rows[0]!))
        for (const row of rows) await this.#compare(row, sides)
      }).catch((error: Error) => {
        if (!signal.aborted) this.problems.push(`not all ${groupTitles[group]} rows were measured: ${error.message}`)
      })
    }
    return this
  }

  /** With the row's own defaults. */
  #benchOf({ inFlight, seconds, records, regions }: TikvRow): Bench {
    return withDefaults(this.bench, { inFlight, seconds, ...(records && { records }), ...(regions && { regions }) })
  }

  /** @param row  any row of the group */
  async #start(bench: Bench, name: SystemName, row: TikvRow): Promise<Side> {
    const { options, signal } = bench
    const { cluster, tls } = await startSystem(bench, name, row.hasTls === true)
    // Regions that split from the first one inherit its three replicas.
    await spreadLeaders(cluster.pd[0]!, signal, tls)
    if (row.client === 'client-go') return goSide(name, cluster, this.#benchOf(row).options.regions, tls)
    const tidb = await startTidb(bench, { pd: cluster.pd }, row.client === 'mysql2' ? noCoprocessorCache : undefined)
    return sqlSide(name, cluster, tidb, new Tpcc(tidb.port, options.warehouses, signal), this.plan.hasBaselines)
  }

  async #profile(row: TikvRow, side: Side, cell: Cell, settings: RunSettings): Promise<void> {
    const { storePids, processes } = side.cluster as KarstCluster
    const driver = side.drivers.find(one => one.skips(cell) === undefined)!
    await driver.prepare?.(cell, settings)
    const samples = await profileDuring(storePids, processes.folder, async () =>
      succeeded(await driver.run(cell, settings)),
    )
    this.profiles.push({ row: row.name, inFlight: cell.inFlight, system: side.name, ...samples })
  }

  async #untilOthersAreQuiet(row: TikvRow, next: System, systems: readonly System[]): Promise<void> {
    for (const other of systems.filter(system => system !== next)) {
      if (await untilQuiet(other.serverPids(), quiet, this.bench.signal)) continue
      this.bench.caveats.add(
        `${row.name}: idle ${other.name} still used over ${quiet.coreShareMax} of a core when a run of ${next.name} began`,
      )
    }
  }

  async #compare(row: TikvRow, systems: readonly Side[]): Promise<void> {
    const bench = this.#benchOf(row)
    const [{ options, signal }, settings] = [bench, settingsOf(bench)]
    const cells = options.inFlight.map(inFlight => ({ work: row.work, inFlight, rate: 0 }))
    for (const side of systems) {
      say(`${row.name}, ${side.name}: loading`)
      await side.prepare(cells[0]!, settings).catch((error: Error) => {
        throw new BenchError(`${row.name}, ${side.name}: ${error.message}`)
      })
    }
    if (row.client === 'go-tpc' && systems.length > 1) await wait(bench, afterTpccLoadMs)
    const usualCount = this.plan.countsWarmUp ? (row.warmUpOperations ?? warmUpOperationsOf(row.work, settings)) : 0
    const isSpread = row.regions !== undefined
    const { measurements, notes } = await compare(bench, {
      // The highest concurrency runs first, because it warms up the servers' code fastest.
      cells: cells.toSorted((left, right) => right.inFlight - left.inFlight),
      systems,
      warmUpCount: () => warmUpCountOf(bench, usualCount),
      ...(isSpread && { beforeRun: (next: System) => this.#untilOthersAreQuiet(row, next, systems) }),
      clients: ['Go', 'sysbench', 'go-tpc', statementClient, baselineClient],
    })
    this.measurements.push(...measurements)
    const title = isSpread ? `${row.title}, ${fixed(options.regions)} regions` : row.title
    const outcomes = options.inFlight.flatMap(inFlight =>
      this.plan.outcomesOf(
        { ...row, title },
        measurements.filter(one => one.inFlight === inFlight),
      ),
    )
    this.outcomes.push(...outcomes)
    // A forced exit skips the final report, so each row is also printed as it finishes.
    if (outcomes.length > 0) process.stderr.write(`${asTable(this.plan.tableOf(outcomes))}\n`)
    this.problems.push(...notes, ...failedRuns(measurements))
    // The profiler costs CPU time, so it gets its own run after the rounds.
    for (const cell of options.profile && !signal.aborted ? cells : []) {
      for (const side of systems) await this.#profile(row, side, cell, settings)
    }
    for (const side of row.client === 'go-tpc' ? systems : []) {
      const wrong = await side.tpcc!.check()
      if (wrong !== undefined) this.problems.push(`tpcc, ${side.name}: the consistency check failed: ${wrong}`)
    }
  }
}
