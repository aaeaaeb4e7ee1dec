/** Loads on real processes: those to which the charges are fitted, and those that check them. */
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { openConnection } from '../../../src/client/connect/connection.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { PdClient } from '../../../src/pd/api.js'
import { textOf } from '../../../src/runtime/process/cgroups.js'
import { noLog } from '../../../src/runtime/process/logging.js'
import { commandTls } from '../../../src/security/command-tls.js'
import { BenchError } from '../../harness/figures.js'
import type { BenchOptions } from '../../harness/options.js'
import { cpuSeconds, inParallel } from '../../harness/processes.js'
import type { LoadJob } from '../clients.js'
import { eventLoopCpuMs } from '../cpu-caps.js'
import { NodeCluster } from '../node-cluster.js'
import { quickMoves, regionsPerStore, splitAndScatter } from '../placement.js'
import type { Row } from '../rows.js'
import { patientElections } from '../run.js'
import type { ReportStep } from '../steps.js'
import { countsBy, countsIn, sumOf, type Counts, type Sample } from './charges.js'

export interface RealSetting {
  /** `seconds` is the length of a load, and `warmUp` that of a workload's warm-up on three stores. */
  readonly options: BenchOptions
  readonly report: ReportStep
  readonly signal: AbortSignal
}

/** The fit's requests in flight, as shares of a row's usual number. Smaller batches need more messages, frames and syncs. */
const fitShares = [1, 1 / 8, 1 / 32]
/** The check uses a share that the fit does not. */
const checkShare = 1 / 2
const checkedStores = [3, 12]
const pdClients = 64
const pdLoads = new Map<string, (pd: PdClient) => Promise<unknown>>([
  ['timestamps', pd => pd.tso(1)],
  ['routes', pd => pd.getRegion(emptyBytes)],
])

/** Runs the loads of the fit on three stores. */
export function fitSamples(rows: readonly Row[], setting: RealSetting): Promise<Sample[]> {
  return onCluster('fit', 3, rows, setting, async loads => {
    const samples: Sample[] = []
    for (const row of rows) {
      await loads.warmUp(row)
      for (const share of fitShares) samples.push(await loads.sample(row.name, loads.jobOf(row, share)))
      if (row.name !== 'put') continue
      // With one region a frame has one message, which separates their charges.
      for (const share of fitShares.slice(1)) {
        const job = loads.jobOf(row, share)
        const records = Math.floor(job.records / 3 / regionsPerStore)
        samples.push(await loads.sample('put, one region', { ...job, records }))
      }
    }
    return [...samples, ...(await loads.pdSamples())]
  })
}

/** Runs each workload on new clusters. @param onSample  gets each sample as soon as it is complete */
export async function checkSamples(
  rows: readonly Row[],
  setting: RealSetting,
  onSample: (sample: Sample) => void,
): Promise<void> {
  for (const stores of checkedStores) {
    await onCluster('check', stores, rows, setting, async loads => {
      for (const row of rows) {
        await loads.warmUp(row)
        onSample(await loads.sample(row.name, loads.jobOf(row, checkShare)))
      }
    })
  }
}

async function onCluster<T>(
  purpose: string,
  stores: number,
  rows: readonly Row[],
  { options, report: reportStep, signal }: RealSetting,
  work: (loads: Loads) => Promise<T>,
): Promise<T> {
  const { dir, set = [], keyspace, seed, valueBytes } = options
  const report: ReportStep = text => {
    reportStep(`${purpose}, ${stores} real stores: ${text}`)
  }
  report('starting')
  const cluster = await NodeCluster.start({
    folder: join(resolve(dir), `karst-${process.pid}-${purpose}-${stores}`),
    storesPerNode: stores / 3,
    settings: [patientElections, ...quickMoves.nodes, ...set],
    pdSettings: quickMoves.pd,
    keyspace,
    seed,
    valueBytes,
    clients: 1,
  })
  try {
    const loads = new Loads(cluster, { options, report, signal })
    for (const row of rows.filter(({ name }) => name !== 'get')) {
      await splitAndScatter(cluster, loads.jobOf(row, 1), report, signal)
      await cluster.clients.fill(loads.jobOf(row, 1))
    }
    // The stores compete for the cores, which PD would take for differences in load.
    await cluster.admin.connection.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
    return await work(loads)
  } finally {
    await cluster.stop()
  }
}

async function metricsAt(address: string): Promise<(readonly [string, number])[]> {
  const page = await (await fetch(`http://${address}/metrics`)).text()
  return [...page.matchAll(/^karst_(.+) (\S+)$/gm)].map(([, series, value]) => [series!, Number(value)])
}

/** How often a process's main thread has slept. */
const sleepsOf = (pid: number): number =>
  Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(textOf(`/proc/${pid}/status`))?.[1] ?? 0)

class Loads {
  readonly #cluster: NodeCluster
  readonly #setting: RealSetting

  constructor(cluster: NodeCluster, setting: RealSetting) {
    this.#cluster = cluster
    this.#setting = setting
  }

  jobOf(row: Row, share: number): LoadJob {
    const { keyspace, records } = this.#setting.options
    const stores = this.#cluster.stores.length
    return { row: row.name, keyspace, records: records * stores, inFlight: Math.ceil(share * row.inFlight * stores) }
  }

  /** Every store must compile its code, and they share the cores, so the time grows with their number. */
  async warmUp(row: Row): Promise<void> {
    const seconds = (this.#setting.options.warmUp * this.#cluster.stores.length) / 3
    this.#setting.report(`${row.about}: warming up for ${seconds} s`)
    await this.#run(this.jobOf(row, 1), seconds)
  }

  sample(load: string, job: LoadJob): Promise<Sample> {
    return this.#measure(load, job.inFlight, () => this.#run(job, this.#setting.options.seconds))
  }

  /** PD alone: clients that each send one request at a time, and none. */
  async pdSamples(): Promise<Sample[]> {
    const { options, signal } = this.#setting
    const connections = Array.from({ length: pdClients }, () =>
      openConnection({ name: 'bench', log: noLog, pdAddresses: [this.#cluster.pdAddress], tls: commandTls() }),
    )
    const repeat = async (clients: number, request: (pd: PdClient) => Promise<unknown>): Promise<number> => {
      const untilMs = performance.now() + 1_000 * options.seconds
      let done = 0
      await inParallel(clients, clients, async at => {
        for (; performance.now() < untilMs && !signal.aborted; done++) await request(connections[at]!.pd)
      })
      signal.throwIfAborted()
      return done
    }
    const samples: Sample[] = []
    try {
      for (const [load, request] of pdLoads) {
        await repeat(pdClients, request)
        for (const clients of [pdClients, 1])
          samples.push(await this.#measure(load, clients, () => repeat(clients, request)))
      }
    } finally {
      for (const connection of connections) connection.close()
    }
    return [...samples, await this.#measure('none', 0, () => sleep(1_000 * options.seconds, 0, { signal }))]
  }

  /** @returns the number of operations @throws BenchError if one fails */
  async #run(job: LoadJob, seconds: number): Promise<number> {
    const { clients } = this.#cluster
    const before = await clients.count()
    await clients.start(job)
    await sleep(1_000 * seconds, undefined, { signal: this.#setting.signal })
    const { done, failed, firstError } = await clients.stop()
    this.#cluster.checkStores()
    if (failed > 0) throw new BenchError(`${failed} operations failed on real stores, the first with: ${firstError}`)
    return done - before.done
  }

  /** The load starts and ends between the readings. Serving /metrics takes CPU time, so that is outside them. */
  async #measure(load: string, inFlight: number, run: () => Promise<number>): Promise<Sample> {
    const { storePids, pdPid } = this.#cluster
    const readTimes = () => ({
      seconds: performance.now() / 1_000,
      storeUs: 1_000 * sumOf(storePids.map(eventLoopCpuMs)),
      pdUs: 1_000 * eventLoopCpuMs(pdPid),
      pdWakes: sleepsOf(pdPid),
      processUs: 1e6 * sumOf(storePids.map(cpuSeconds)),
    })
    const countsBefore = await this.#readCounts()
    const before = readTimes()
    const operations = await run()
    const after = readTimes()
    const countsAfter = await this.#readCounts()
    const seconds = after.seconds - before.seconds
    const counts = {
      ...countsBy(work => countsAfter[work] - countsBefore[work]),
      storeSecond: seconds * storePids.length,
      pdWake: after.pdWakes - before.pdWakes,
      pdSecond: seconds,
    }
    const loopUs = { store: after.storeUs - before.storeUs, pd: after.pdUs - before.pdUs }
    if (!(loopUs.store > 0))
      throw new BenchError('the fit needs /proc/PID/schedstat; pass --charges from another machine')
    this.#setting.report(`${load}, ${inFlight} in flight: ${(operations / seconds).toFixed(0)} ops/s`)
    const processUs = after.processUs - before.processUs
    return { load, stores: storePids.length, inFlight, operations, counts, loopUs, processUs }
  }

  async #readCounts(): Promise<Counts> {
    const { stores, pdStatusAddress, clients } = this.#cluster
    const ofStores = countsIn('store', (await Promise.all(stores.map(one => metricsAt(one.statusAddress)))).flat())
    const ofPd = countsIn('pd', await metricsAt(pdStatusAddress))
    return { ...countsBy(work => ofStores[work] + ofPd[work]), clientMessage: (await clients.count()).storeMessages }
  }
}
