/** `karst bench soak`: TPC-C through TiDB on nodes, with TLS and GC. bench/README.md describes the method. */
import { readdirSync } from 'node:fs'
import { commandTls } from '../../src/security/command-tls.js'
import { untilSettled } from '../../src/server/settled.js'
import { tidbProgram, type TidbProcess } from '../../src/supervisor/tidb-process.js'
import type { Bench } from '../harness/bench.js'
import { fetchPage } from '../harness/fetch-page.js'
import { BenchError, metric, type LoadFigures } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { residentMib } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, printSection, type Section } from '../harness/section.js'
import { NodeCluster } from '../systems/node-cluster.js'
import { querySql } from '../systems/sql-query.js'
import { startTidb } from '../systems/tidb-system.js'
import { buildGoTpc, Tpcc, tpccTables } from '../systems/tpcc.js'
import { tidbName, trendsOf, type Sample, type Usage } from './level.js'

const settleMsMax = 300_000
const sampleCount = 120
const intervalSecondsMin = 2
/** TiDB collects every ten minutes, and keeps ten minutes of versions. Its safe point may stay before the start of a shorter run. */
const gcMinutesMin = 25
/** The caches must be full after the warm-up, or their filling would look like a leak. The capacity keeps PD from seeing a full disk. */
const settings = [
  'storage.block-cache.capacity=64MiB',
  'coprocessor.column-cache-capacity=16MiB',
  'raftstore.capacity=64GiB',
]

export async function runSoak(bench: Bench): Promise<void> {
  const { options, signal } = bench
  await tidbProgram()
  await buildGoTpc(signal)
  const cluster = await NodeCluster.start(bench, { settings, hasTls: true, keepsDiskLimits: true })
  const { pd, own, connection } = cluster.admin
  await untilSettled(connection.pd, cluster.nodes.length, settleMsMax)
  const soak = new Soak(cluster, await startTidb(bench, { pd, tls: own!.tls }), options)
  await soak.run(options.inFlight[0]!, signal).catch((error: Error) => {
    soak.problems.push(signal.aborted ? 'the run was interrupted' : error.message)
  })
  printSection(bench, soak.section())
  if (!soak.hasPassed) throw new BenchError('the soak failed; see above')
}

const usageOf = (pid: number): Usage => ({ mib: residentMib(pid), files: readdirSync(`/proc/${pid}/fd`).length })

class Soak {
  readonly problems: string[] = []
  readonly #notes: string[] = []
  readonly #samples: Sample[] = []
  readonly #seconds: number
  #figures: LoadFigures | undefined

  constructor(
    readonly cluster: NodeCluster,
    readonly tidb: TidbProcess,
    readonly options: BenchOptions,
  ) {
    this.#seconds = 60 * options.minutes
  }

  get hasPassed(): boolean {
    return this.problems.length === 0 && trendsOf(this.#samples, this.#seconds).every(trend => trend.isLevel)
  }

  async run(threads: number, signal: AbortSignal): Promise<void> {
    const { port } = await this.tidb.ready()
    const tpcc = new Tpcc(port, this.options.warehouses, signal)
    await tpcc.load()
    await querySql(port, `analyze table ${tpccTables.join()}`, signal)
    const startedMs = Date.now()
    await this.#load(tpcc, threads)
    await this.#checkGc(startedMs)
    const wrong = await tpcc.check()
    if (wrong !== undefined) throw new BenchError(`the consistency check: ${wrong}`)
    await querySql(port, `admin check table ${tpccTables.join()}`, signal)
    this.#notes.push("TPC-C's consistency conditions hold, and ADMIN CHECK TABLE passes.")
  }

  /** A store that restarts gets another pid, so the next sample fails the run. */
  async #load(tpcc: Tpcc, threads: number): Promise<void> {
    const { cluster } = this
    const pids = Object.entries<number>({
      PD: cluster.pdPid,
      ...Object.fromEntries(cluster.nodes.map(({ pid }, at) => [`node ${at + 1}`, pid!])),
      ...Object.fromEntries(cluster.stores.map(({ storeId, pid }) => [`store ${storeId}`, pid])),
      [tidbName]: this.tidb.pid!,
    })
    const interval = Math.max(intervalSecondsMin, this.#seconds / sampleCount)
    const startedMs = performance.now()
    const figures = (this.#figures = await tpcc.run(threads, this.#seconds, {
      seconds: interval,
      report: ({ perSecond, p99 }) => {
        cluster.admin.throwIfCrashed()
        cluster.checkStores()
        const processes = Object.fromEntries(pids.map(([name, pid]) => [name, usageOf(pid)]))
        const sample = { seconds: (performance.now() - startedMs) / 1_000, perSecond, p99, processes }
        this.#samples.push(sample)
        say(lineOf(sample))
      },
    }))
    this.#notes.push(
      `${this.options.minutes} minutes, ${this.options.warehouses} warehouses, ${threads} threads: ` +
        `${figures.operations.toLocaleString('en')} new orders, ${Math.round(60 * figures.perSecond).toLocaleString('en')} tpmC, p99 ${figures.p99} ms.`,
    )
    if (figures.failed > 0)
      this.problems.push(`${figures.failed} transactions failed, the first with: ${figures.firstError}`)
    // go-tpc prints nothing for an interval without a new order, and may not print the last interval.
    const silent = Math.floor(this.#seconds / interval) - 1 - this.#samples.length
    if (silent > 0) this.problems.push(`${silent} intervals of ${interval} s had no new order`)
  }

  async #checkGc(startedMs: number): Promise<void> {
    const tls = commandTls(this.cluster.admin.own!.tls)
    const pages = await Promise.all(this.cluster.stores.map(store => fetchPage(store.statusAddress, '/metrics', tls)))
    const safePoint = Math.min(...pages.map(page => metric(page, 'karst_gc_safe_point_seconds', '') ?? NaN))
    const minutes = (safePoint - startedMs / 1_000) / 60
    if (minutes > 0) this.#notes.push(`Every store's GC safe point reached minute ${minutes.toFixed(0)} of the run.`)
    else if (this.options.minutes < gcMinutesMin)
      this.#notes.push(`GC was not tested: that takes ${gcMinutesMin} minutes.`)
    else this.problems.push(`a store's GC safe point is ${safePoint} s, which is before the run began`)
  }

  section(): Section {
    const trends = trendsOf(this.#samples, this.#seconds)
    return {
      heads: ['figure', 'second quarter', 'last quarter', 'limit', 'level'],
      rows: trends.map(({ name, early, late, limit, isLevel }) => [
        name,
        fixed(early),
        fixed(late),
        fixed(limit),
        isLevel ? 'yes' : 'NO',
      ]),
      notes: [...this.#notes, ...this.problems.map(problem => `FAILED: ${problem}`)],
      figures: {
        hasPassed: this.hasPassed,
        problems: this.problems,
        trends,
        load: this.#figures,
        samples: this.#samples,
      },
    }
  }
}

function lineOf({ perSecond, p99, processes }: Sample): string {
  const usage = Object.entries(processes)
    .filter(([name]) => !name.startsWith('node'))
    .map(([name, { mib, files }]) => `${name} ${Math.round(mib)} MiB, ${files} files`)
  return `${Math.round(60 * perSecond)} tpmC, p99 ${p99} ms; ${usage.join('; ')}`
}
