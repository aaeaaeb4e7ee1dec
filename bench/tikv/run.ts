/** `karst bench --vs tikv`: one table of karst beside TiKV. bench/README.md describes the method. */
import { join, resolve } from 'node:path'
import { TidbProcess, tidbProgram } from '../../src/server/tidb/tidb-process.js'
import { Comparison, secondsOf } from '../harness/comparison.js'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { Progress } from '../harness/progress.js'
import { asTable, type Measurement } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { unsplit } from '../harness/run.js'
import { printSection } from '../harness/section.js'
import { hasCommand } from '../harness/tools.js'
import { buildGoLoader } from '../systems/go-load.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { run } from '../systems/native-load.js'
import { TikvCluster } from '../systems/tikv-cluster.js'
import { buildGoTpc, Tpcc } from '../systems/tpcc.js'
import { stampOf } from '../workloads/templates.js'
import { readCurves, writeChart } from './chart-files.js'
import { spreadLeaders } from './leaders.js'
import type { TikvRow } from './rows.js'
import { GoSide, SqlSide, type Cluster, type Side } from './sides.js'
import { outcomeOf, tableOf, type Outcome } from './table.js'

const defaults = { warmUp: 4, rounds: 5, records: 50_000, regions: 16 } as const

/** What has been measured is reported even if a later row fails or is interrupted. */
export async function runBesideTikv(rows: readonly TikvRow[], given: BenchOptions, context: RunContext): Promise<void> {
  const unset = Object.entries(defaults).filter(([name]) => !context.isGiven(name as keyof typeof defaults))
  const options: BenchOptions = { ...given, ...Object.fromEntries(unset) }
  const curves = options.scaleOut === undefined ? [] : readCurves(options.scaleOut)
  await buildClients(rows, context.signal)
  const version = /Release Version:\s*(\S+)/.exec(
    await run(join(resolve(options.tikvDir!), 'tikv-server'), ['--version'], 60),
  )?.[1]
  const machine = machineFacts(resolve(options.dir))
  const trial = new Trial(options, context)
  // Raw keys and TiDB's do not share a cluster.
  await trial.measure(
    'go',
    rows.filter(row => row.client === 'client-go'),
  )
  await trial.measure(
    'sql',
    rows.filter(row => row.client !== 'client-go'),
  )
  const { outcomes, measurements, problems } = trial
  const peer = `TiKV ${version ?? '(unknown version)'}`
  const notes = [
    `${peer}. Medians of ${options.rounds} interleaved rounds. CPU and resident memory are the sums over PD and three stores.`,
    ...problems,
  ]
  const subject = `${peer}, three stores each, on one machine with ${machine.cores} cores`
  printSection(
    { ...tableOf(outcomes), notes, figures: { machine, options, subject, outcomes, notes, measurements } },
    describe(machine),
    options,
    context,
  )
  if (options.svg !== undefined && outcomes.length > 0) writeChart(options.svg, { subject, outcomes, curves })
  if (problems.length > 0) throw new BenchError('the comparison is incomplete or had failures; see the notes above')
}

async function buildClients(rows: readonly TikvRow[], signal: AbortSignal): Promise<void> {
  const clients = new Set(rows.map(row => row.client))
  if (clients.has('sysbench') && !hasCommand('sysbench'))
    throw new BenchError('the sysbench rows need sysbench (Debian: sysbench)')
  if (clients.has('client-go')) await buildGoLoader(signal)
  if (clients.has('go-tpc')) await buildGoTpc(signal)
}

class Trial {
  readonly outcomes: Outcome[] = []
  readonly measurements: Measurement[] = []
  readonly problems: string[] = []

  constructor(
    readonly options: BenchOptions,
    readonly context: RunContext,
  ) {}

  /** Runs the rows on a new pair of clusters. */
  async measure(kind: 'go' | 'sql', rows: readonly TikvRow[]): Promise<void> {
    if (rows.length === 0 || this.context.signal.aborted) return
    const sides: Side[] = []
    try {
      for (const name of ['karst', 'tikv'] as const) sides.push(await this.#start(kind, name))
      for (const row of rows) await this.#compare(row, sides)
    } catch (error) {
      if (!this.context.signal.aborted)
        this.problems.push(
          `not all ${kind === 'go' ? 'client-go' : 'SQL'} rows were measured: ${(error as Error).message}`,
        )
    } finally {
      await Promise.all(sides.map(side => side.stop()))
    }
  }

  async #start(kind: 'go' | 'sql', name: 'karst' | 'tikv'): Promise<Side> {
    const { dir, tikvDir, keyspace, set = [], regions, warehouses } = this.options
    const { signal } = this.context
    const folder = join(resolve(dir), `${name}-${process.pid}-${kind}`)
    const program = kind === 'sql' ? await tidbProgram() : undefined
    const cluster: Cluster =
      name === 'tikv'
        ? await TikvCluster.start(resolve(tikvDir!), folder, signal)
        : await KarstCluster.open({
            pd: [],
            folder,
            keyspace,
            flags: [...unsplit, ...set.flatMap(one => ['--set', one])],
          })
    try {
      // Regions that split from the first one inherit its three replicas.
      await spreadLeaders(cluster.pd[0]!, signal)
      if (program === undefined) return new GoSide(name, cluster, regions)
      const tidb = await TidbProcess.spawn({ program, folder: join(folder, 'tidb'), pd: cluster.pd })
      return new SqlSide(name, cluster, tidb, new Tpcc(tidb.port, warehouses, signal))
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  async #compare(row: TikvRow, systems: readonly Side[]): Promise<void> {
    const { records, theta, seed, batchKeys, scanRows, valueBytes, rounds, warmUp } = this.options
    const { signal, isGiven } = this.context
    const { inFlight: inFlights } = isGiven('inFlight') ? this.options : row
    const { seconds } = isGiven('seconds') ? this.options : row
    const settings = { records, theta, seed, batchKeys, scanRows, valueBytes, signal }
    const cells = inFlights.map(inFlight => ({ work: row.work, inFlight, rate: 0 }))
    for (const side of systems) {
      await side.prepare(cells[0]!, { ...settings, seconds: 0, stamp: stampOf(0) }).catch((error: Error) => {
        throw new BenchError(`${row.name}, ${side.name}: ${error.message}`)
      })
    }
    // The highest concurrency runs first, because it warms up the servers' code fastest.
    const plan = {
      cells: cells.toSorted((left, right) => right.inFlight - left.inFlight),
      systems,
      rounds,
      seconds,
      warmUpSeconds: warmUp,
      clients: ['Go', 'sysbench', 'go-tpc'],
    }
    const progress = new Progress(secondsOf(plan))
    const comparison = new Comparison(plan, settings, progress)
    await comparison.run().finally(() => {
      progress.close()
    })
    const { measurements, notes } = comparison
    this.measurements.push(...measurements)
    const outcomes = inFlights.flatMap(
      inFlight =>
        outcomeOf(
          row.title,
          measurements.filter(one => one.inFlight === inFlight),
        ) ?? [],
    )
    this.outcomes.push(...outcomes)
    // A forced exit skips the final report, so each row is also printed as it finishes.
    const { heads, rows, left } = tableOf(outcomes)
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
    for (const side of row.client === 'go-tpc' ? (systems as readonly SqlSide[]) : []) {
      const wrong = await side.tpcc.check()
      if (wrong !== undefined) this.problems.push(`tpcc, ${side.name}: the consistency check failed: ${wrong}`)
    }
  }
}
