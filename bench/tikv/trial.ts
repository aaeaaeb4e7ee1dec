/** Runs rows on clusters of karst and of a peer in turn: the procedure of `--vs tikv` and of `karst bench sql`. */
import { copyFileSync, mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { scoped, settingsOf, withDefaults, type Bench } from '../harness/bench.js'
import { compare, warmUpCountOf } from '../harness/comparison.js'
import { BenchError, succeeded } from '../harness/figures.js'
import { untilQuiet } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { failedRuns, type Measurement } from '../harness/report.js'
import { asTable, fixed } from '../harness/section.js'
import type { Cell, RunSettings, System } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'
import { baselineClient } from '../sql/driver.js'
import { importTable, tableBytesOf, tableRowBytes } from '../sql/large-table.js'
import { findStatement } from '../sql/statements.js'
import { keyBytes } from '../systems/go-client.js'
import { buildGoProgram } from '../systems/go-load.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { startTidb } from '../systems/tidb-system.js'
import { usualCacheMib } from '../systems/tikv-cluster.js'
import { buildGoTpc, Tpcc } from '../systems/tpcc.js'
import { isTxn, warmUpOperationsOf } from '../workloads/workloads.js'
import { enterVariant, evictTables, newDisk, overwrite } from './large.js'
import { spreadLeaders } from './leaders.js'
import { profileDuring, profilePathOf } from './loop-profile.js'
import { findTikvRow, largeDefaults, loadOf, tikvRows, type TikvRow } from './rows.js'
import { settingsText, startServers, type Servers, type ServersPlan, type SystemName } from './servers.js'
import { driverOf, goSide, sqlSide, type Side } from './sides.js'
import { aloneOutcomeOf, aloneTableOf, besideTableOf, outcomeOf, type AloneOutcome, type Outcome } from './table.js'
import { usageOf } from './usage.js'

interface TrialPlan {
  /**
   * Whether the statements' baselines run too. Every system runs them, although only karst's are reported: a baseline leaves background
   * work behind, such as a new region and code to compile again, which the next round of the statement pays for.
   */
  readonly hasBaselines: boolean
  /** Whether each row has its default warm-up by count. */
  readonly countsWarmUp: boolean
}

/** Each group of rows gets new clusters: raw keys and TiDB's cannot share one, and the statements change TiDB's settings. */
const groups = { 'client-go': 'go', sysbench: 'sql', 'go-tpc': 'sql', mysql2: 'statements' } as const
const groupTitles = {
  go: 'client-go',
  tls: 'TLS',
  'raw-spread': 'raw spread',
  'txn-spread': 'transactional spread',
  'go-large': 'large client-go',
  sql: 'SQL',
  statements: 'statement',
  'sql-large': 'large SQL',
} as const
type Group = keyof typeof groupTitles

/** Raw and transactional keys lie in different ranges, so one cluster for both spread loads would have twice the regions. */
function groupOf(row: TikvRow): Group {
  if (row.size === 'spread') return isTxn(row.work) ? 'txn-spread' : 'raw-spread'
  if (row.size === 'large') return row.client === 'client-go' ? 'go-large' : 'sql-large'
  return row.hasTls ? 'tls' : groups[row.client]
}

/**
 * The heartbeats of thousands of awake regions, or a compaction, would take CPU time from the other system's run. TiKV uses almost 0.2
 * of a core even when 10,000 regions hibernate.
 */
const quiet = { coreShareMax: 0.25, msMax: 60_000 } as const

/**
 * A region of TiKV hibernates 10 to 20 s after its last request, and wakes once more to truncate its log. A wait for that after every
 * round would take longer than the rounds, and V8 would meanwhile discard karst's optimized code.
 */
const spreadRoundsPerTurn = 3

/** Otherwise TiDB would answer a repeated scan from its own memory. */
const noCoprocessorCache = 'tikv-client.copr-cache.capacity-mb=0.0'

async function buildClients(rows: readonly TikvRow[], signal: AbortSignal): Promise<void> {
  const clients = new Set(rows.map(row => row.client))
  if ((clients.has('sysbench') || clients.has('mysql2')) && !hasCommand('sysbench'))
    throw new BenchError('the sysbench and statement rows need sysbench (Debian: sysbench)')
  if (rows.some(row => row.size === 'large') && !hasCommand('fincore'))
    throw new BenchError('the -large rows need fincore (Debian: util-linux-extra)')
  if (clients.has('client-go')) await buildGoProgram('load', signal)
  if (clients.has('go-tpc')) await buildGoTpc(signal)
  if (rows.some(row => row.client !== 'client-go')) await tidbProgram()
}

/** A side, and the servers behind it. */
type Contender = Side & { readonly servers: Servers }

/** Works on all systems at the same time. It waits for all even after a failure, so that none starts a process during the teardown. */
async function onEach<T extends { readonly name: string }, Result>(
  what: string,
  all: readonly T[],
  work: (one: T) => Promise<Result>,
): Promise<Result[]> {
  say(what)
  const results = await Promise.allSettled(all.map(work))
  return results.map((result, at) => {
    if (result.status === 'fulfilled') return result.value
    throw new BenchError(`${what}, ${all[at]!.name}: ${(result.reason as Error).message}`)
  })
}

const isBaseline = ({ client }: Measurement): boolean => client === baselineClient

/** Compares karst with the other system, and with the statement's baseline. @param all  the runs of one row at one concurrency */
export function outcomesOf({ title, work }: TikvRow, all: readonly Measurement[]): Outcome[] {
  const runs = all.filter(one => !isBaseline(one))
  const own = all
    .filter(one => one.system === 'karst')
    .map(one => (isBaseline(one) ? { ...one, system: baselineClient } : one))
  const baseline = findStatement(work.name)?.baseline
  return [outcomeOf(title, runs), baseline && outcomeOf(`${title} / ${baseline.title}`, own)].filter(
    one => one !== undefined,
  )
}

export class Trial {
  readonly outcomes: Outcome[] = []
  readonly alone: AloneOutcome[] = []
  readonly measurements: Measurement[] = []
  readonly problems: string[] = []
  /** What belongs beside the table: the changed settings, the size of the data and the elections. */
  readonly remarks = new Set<string>()

  constructor(
    readonly bench: Bench,
    readonly plan: TrialPlan = { hasBaselines: false, countsWarmUp: true },
  ) {}

  get #hasTikv(): boolean {
    return this.bench.options.vs === 'tikv'
  }

  get #systems(): readonly SystemName[] {
    return this.bench.options.vs === undefined ? ['karst'] : ['karst', this.#hasTikv ? 'tikv' : 'before']
  }

  async run(names: readonly string[]): Promise<this> {
    const { signal } = this.bench
    const all = [...new Set(names)].map(name => findTikvRow(name)!)
    await buildClients(all, signal)
    this.bench.machine()
    for (const group of Object.keys(groupTitles) as Group[]) {
      const named = all.filter(row => groupOf(row) === group)
      const [first] = named
      if (first === undefined || signal.aborted) continue
      const rows = first.size === 'large' ? tikvRows.filter(row => named.includes(row)) : named
      await scoped(this.#benchOf(first), async inner => {
        const disk = rows.some(row => row.variant === 'disk') ? newDisk(inner) : undefined
        const sides = await this.#start(inner, first, disk)
        if (first.size === 'large') await this.#loadLarge(inner, rows, sides)
        for (const row of rows) {
          const leave = await enterVariant(row, sides, disk)
          await this.#compare(row, sides)
          await leave()
        }
      }).catch((error: Error) => {
        if (!signal.aborted) this.problems.push(`not all ${groupTitles[group]} rows were measured: ${error.message}`)
      })
    }
    return this
  }

  /** With the row's own defaults. */
  #benchOf(row: TikvRow): Bench {
    const { client, size, records, regions, scanRows } = row
    const { mib, valueBytes, short } = this.bench.options
    const recordBytes = client === 'client-go' ? keyBytes + valueBytes : tableRowBytes
    return withDefaults(this.bench, {
      ...loadOf(row, short === true),
      ...(records && { records }),
      ...(regions && { regions }),
      ...(scanRows && { scanRows }),
      ...(size === 'large' && { records: Math.ceil((mib * 2 ** 20) / recordBytes) }),
    })
  }

  /** @returns undefined if karst keeps its defaults */
  #cacheMibOf({ size }: TikvRow): number | undefined {
    const usual = this.#hasTikv ? usualCacheMib : undefined
    return this.bench.options.cacheMib ?? (size === 'large' ? largeDefaults.cacheMib : usual)
  }

  /** @param row  any row of the group */
  async #start(bench: Bench, row: TikvRow, environment: ServersPlan['environment']): Promise<Contender[]> {
    const plan = {
      environment,
      hasTls: row.hasTls === true,
      isSpread: row.size === 'spread',
      cacheMib: this.#cacheMibOf(row),
    }
    const all: Servers[] = []
    for (const name of this.#systems) all.push(await startServers(bench, name, plan))
    for (const { name, settings } of all) this.#remarkOnSettings(name, row, settings)
    return await onEach(`${row.name}: starting`, all, async servers => ({
      ...(await this.#sideOf(bench, servers, row)),
      servers,
      isPrecompiled: servers.name === 'tikv',
      usage: () => usageOf(servers.cluster.pids, servers.storeFolders, row.size === 'large'),
    }))
  }

  #remarkOnSettings(name: string, { size }: TikvRow, settings: readonly string[]): void {
    const list = settingsText(settings)
    this.remarks.add(
      `Changed settings of ${name === 'tikv' ? 'TiKV' : name}${size ? ` in the ${size} rows` : ''}: ${list}`,
    )
  }

  async #sideOf(bench: Bench, { name, cluster, tls }: Servers, row: TikvRow): Promise<Side> {
    const { options, signal } = bench
    // Regions that split from the first one inherit its three replicas.
    await spreadLeaders(cluster.pd[0]!, signal, tls)
    if (row.client === 'client-go') return goSide(name, cluster, options.regions, tls)
    const settings = row.client === 'mysql2' || row.size === 'large' ? [noCoprocessorCache] : []
    this.#remarkOnSettings('TiDB', row, ['tidb_enable_auto_analyze=off', ...settings])
    const tidb = await startTidb(bench, { pd: cluster.pd }, settings[0])
    const tpcc = new Tpcc(tidb.port, options.warehouses, signal)
    const loadTable = row.size === 'large' ? () => importTable(bench, tidb.port) : undefined
    return sqlSide(name, cluster, tidb, tpcc, this.plan.hasBaselines, loadTable)
  }

  async #loadLarge(bench: Bench, rows: readonly TikvRow[], sides: readonly Contender[]): Promise<void> {
    const { records, valueBytes, minutes } = bench.options
    const row = rows[0]!
    await onEach(`${row.name}: loading`, sides, async side => {
      for (const { work } of rows) await side.prepare({ work, inFlight: 1 }, settingsOf(bench))
    })
    await onEach(`${row.name}: overwriting for ${minutes} minutes`, sides, side => overwrite(bench, rows, side))
    const { sqlPort } = sides[0]!
    const bytes = sqlPort === undefined ? records * (keyBytes + valueBytes) : await tableBytesOf(sqlPort, bench.signal)
    const mib = bytes / 2 ** 20
    const cacheMib = this.#cacheMibOf(row)!
    this.remarks.add(
      `The ${fixed(records)} ${sqlPort === undefined ? 'rows of each kind of key' : 'SQL rows'} have ${fixed(mib)} MiB of keys and values in each store, ` +
        `which is ${fixed(mib / cacheMib)} times its ${fixed(cacheMib)} MiB of caches. ` +
        `They were overwritten for ${minutes} minutes`,
    )
  }

  async #profile(row: TikvRow, side: Side, karst: KarstCluster, cell: Cell, settings: RunSettings): Promise<void> {
    const { storePids, processes } = karst
    const driver = driverOf(side, cell)
    await driver.prepare?.(cell, settings)
    await profileDuring(storePids, processes.folder, async () => succeeded(await driver.run(cell, settings)))
    const folder = resolve(this.bench.options.dir, 'profiles')
    const pathOf = (store: number): string =>
      join(folder, `${row.name}-${cell.inFlight}-${side.name}-${store}.cpuprofile`)
    mkdirSync(folder, { recursive: true })
    for (const [at, pid] of storePids.entries()) copyFileSync(profilePathOf(processes.folder, pid), pathOf(at))
    this.remarks.add(`The profiles are in ${folder}`)
  }

  async #untilOthersAreQuiet(row: TikvRow, next: System, systems: readonly System[]): Promise<void> {
    for (const other of row.size === undefined ? [] : systems.filter(system => system !== next)) {
      if (await untilQuiet(other.serverPids(), quiet, this.bench.signal)) continue
      this.bench.caveats.add(
        `${row.name}: idle ${other.name} still used over ${quiet.coreShareMax} of a core when a run of ${next.name} began`,
      )
    }
  }

  /** @returns what remarks on the elections that karst's stores have won since this call */
  async #watchElections(row: TikvRow, sides: readonly Contender[]): Promise<() => Promise<void>> {
    const watched = sides.filter(({ servers }) => row.size === 'spread' && servers.karst !== undefined)
    const count = (): Promise<number[]> => Promise.all(watched.map(({ servers }) => servers.karst!.elections()))
    const before = await count()
    return async () => {
      const counts = (await count()).map((after, at) => `${fixed(after - before[at]!)} in ${watched[at]!.name}`)
      if (counts.length > 0) this.remarks.add(`Elections during the rounds of ${row.name}: ${counts.join(', ')}`)
    }
  }

  /** @param all  the runs of one row at one concurrency */
  #record(row: TikvRow, all: readonly Measurement[]): void {
    const outcomes = outcomesOf(row, all)
    const runs = all.filter(one => !isBaseline(one))
    const alone = this.#systems.length === 1 && runs.length > 0 ? [aloneOutcomeOf(row.title, runs)] : []
    this.outcomes.push(...outcomes)
    this.alone.push(...alone)
    // A forced exit skips the final report, so each row is also printed as it finishes.
    for (const table of [aloneTableOf(alone), besideTableOf(outcomes)])
      if (table.rows.length > 0) process.stderr.write(`${asTable(table)}\n`)
  }

  async #compare(row: TikvRow, systems: readonly Contender[]): Promise<void> {
    const bench = this.#benchOf(row)
    const [{ options, signal }, settings] = [bench, settingsOf(bench)]
    const cells = options.inFlight.map(inFlight => ({ work: row.work, inFlight }))
    await onEach(`${row.name}: loading`, systems, side => side.prepare(cells[0]!, settings))
    const usualCount = this.plan.countsWarmUp ? (row.warmUpOperations ?? warmUpOperationsOf(row.work, settings)) : 0
    const isSpread = row.size === 'spread'
    let last: System | undefined
    let remarkOnElections: (() => Promise<void>) | undefined
    const { measurements, notes } = await compare(bench, {
      // The highest concurrency runs first, because it warms up the servers' code fastest.
      cells: cells.toSorted((left, right) => right.inFlight - left.inFlight),
      systems,
      warmUpCount: () => warmUpCountOf(bench, usualCount),
      roundsPerTurn: isSpread && this.#hasTikv ? spreadRoundsPerTurn : 1,
      beforeRun: async next => {
        remarkOnElections ??= await this.#watchElections(row, systems)
        if (next !== last) await this.#untilOthersAreQuiet(row, next, systems)
        last = next
        if (row.variant === 'evicted') evictTables(systems.find(one => one === next)!.servers)
      },
    })
    this.measurements.push(...measurements)
    const sizes = { spread: `${fixed(options.regions)} regions`, large: `${fixed(options.records)} rows` }
    const title = row.size === undefined ? row.title : `${row.title}, ${sizes[row.size]}`
    for (const inFlight of options.inFlight) {
      const runs = measurements.filter(one => one.inFlight === inFlight)
      this.#record({ ...row, title }, runs)
    }
    this.problems.push(...notes, ...failedRuns(measurements))
    await remarkOnElections?.()
    // The profiler costs CPU time, so it gets its own run after the rounds.
    for (const cell of options.profile && !signal.aborted ? cells : []) {
      for (const side of systems) {
        if (side.servers.karst === undefined) continue
        await this.#untilOthersAreQuiet(row, side, systems)
        await this.#profile(row, side, side.servers.karst, cell, settings)
      }
    }
    if (row.client !== 'go-tpc') return
    await onEach('tpcc: checking', systems, async side => {
      const wrong = await side.tpcc!.check()
      if (wrong !== undefined) this.problems.push(`tpcc, ${side.name}: the consistency check failed: ${wrong}`)
    })
  }
}
