/** Loads on real processes: those to which the charges are fitted, and those that check them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openConnection } from '../../../src/client/connect/connection.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { PdClient } from '../../../src/pd/api.js'
import { textOf } from '../../../src/runtime/process/cgroups.js'
import { noLog } from '../../../src/runtime/process/logging.js'
import { commandTls } from '../../../src/security/command-tls.js'
import { scoped, type Bench } from '../../harness/bench.js'
import { BenchError, sumOf } from '../../harness/figures.js'
import { cpuSeconds, eventLoopCpuMs, inParallel } from '../../harness/processes.js'
import { say, type ReportStep } from '../../harness/progress.js'
import { NodeCluster } from '../../systems/node-cluster.js'
import { LoadClient, type LoadJob } from '../clients.js'
import { quickMoves, regionsPerStore, splitAndScatter } from '../placement.js'
import type { Row } from '../rows.js'
import { countsBy, countsIn, type Counts, type Sample } from './charges.js'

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
export function fitSamples(rows: readonly Row[], bench: Bench): Promise<Sample[]> {
  return onCluster('fit', 3, rows, bench, async loads => {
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
  bench: Bench,
  onSample: (sample: Sample) => void,
): Promise<void> {
  for (const stores of checkedStores) {
    await onCluster('check', stores, rows, bench, async loads => {
      for (const row of rows) {
        await loads.warmUp(row)
        onSample(await loads.sample(row.name, loads.jobOf(row, checkShare)))
      }
    })
  }
}

/** `--seconds` is the length of a load, and `--warm-up` that of a workload's warm-up on three stores. */
function onCluster<T>(
  purpose: string,
  stores: number,
  rows: readonly Row[],
  outer: Bench,
  work: (loads: Loads) => Promise<T>,
): Promise<T> {
  const report: ReportStep = text => say(`${purpose}, ${stores} real stores: ${text}`)
  report('starting')
  return scoped(outer, async bench => {
    const cluster = await NodeCluster.start(bench, { ...quickMoves, storesPerNode: stores / 3 })
    const loads = new Loads(bench, cluster, report)
    for (const row of rows.filter(({ name }) => name !== 'get')) {
      await splitAndScatter(cluster, loads.jobOf(row, 1), report, bench.signal)
      await loads.client.send({ kind: 'fill', job: loads.jobOf(row, 1) })
    }
    // The stores compete for the cores, which PD would take for differences in load.
    await cluster.admin.schedule('pause', 'all')
    return await work(loads)
  })
}

async function metricsAt(address: string): Promise<(readonly [string, number])[]> {
  const page = await (await fetch(`http://${address}/metrics`)).text()
  return [...page.matchAll(/^karst_(.+) (\S+)$/gm)].map(([, series, value]) => [series!, Number(value)])
}

/** How often a process's main thread has slept. */
const sleepsOf = (pid: number): number =>
  Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(textOf(`/proc/${pid}/status`))?.[1] ?? 0)

class Loads {
  readonly client: LoadClient

  constructor(
    readonly bench: Bench,
    readonly cluster: NodeCluster,
    readonly report: ReportStep,
  ) {
    this.client = new LoadClient(bench, cluster.pd.address)
  }

  jobOf(row: Row, share: number): LoadJob {
    const { records } = this.bench.options
    const stores = this.cluster.stores.length
    return { row: row.name, records: records * stores, inFlight: Math.ceil(share * row.inFlight * stores) }
  }

  /** Every store must compile its code, and they share the cores, so the time grows with their number. */
  async warmUp(row: Row): Promise<void> {
    const seconds = (this.bench.options.warmUp * this.cluster.stores.length) / 3
    this.report(`${row.about}: warming up for ${seconds} s`)
    await this.#run(this.jobOf(row, 1), seconds)
  }

  sample(load: string, job: LoadJob): Promise<Sample> {
    return this.#measure(load, job.inFlight, () => this.#run(job, this.bench.options.seconds))
  }

  /** PD alone: clients that each send one request at a time, and none. */
  async pdSamples(): Promise<Sample[]> {
    const { options, signal } = this.bench
    const connections = Array.from({ length: pdClients }, () =>
      openConnection({ name: 'bench', log: noLog, pdAddresses: [this.cluster.pd.address], tls: commandTls() }),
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
    const before = await this.client.send({ kind: 'count' })
    await this.client.send({ kind: 'start', job })
    await sleep(1_000 * seconds, undefined, { signal: this.bench.signal })
    const { done, failed, firstError } = await this.client.send({ kind: 'stop' })
    this.cluster.checkStores()
    if (failed > 0) throw new BenchError(`${failed} operations failed on real stores, the first with: ${firstError}`)
    return done - before.done
  }

  /** The load starts and ends between the readings. Serving /metrics takes CPU time, so that is outside them. */
  async #measure(load: string, inFlight: number, run: () => Promise<number>): Promise<Sample> {
    const { storePids, pdPid } = this.cluster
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
    this.report(`${load}, ${inFlight} in flight: ${(operations / seconds).toFixed(0)} ops/s`)
    const processUs = after.processUs - before.processUs
    return { load, stores: storePids.length, inFlight, operations, counts, loopUs, processUs }
  }

  async #readCounts(): Promise<Counts> {
    const { stores, pd } = this.cluster
    const ofStores = countsIn('store', (await Promise.all(stores.map(one => metricsAt(one.statusAddress)))).flat())
    const ofPd = countsIn('pd', await metricsAt(pd.statusAddress))
    return {
      ...countsBy(work => ofStores[work] + ofPd[work]),
      clientMessage: (await this.client.send({ kind: 'count' })).storeMessages,
    }
  }
}
