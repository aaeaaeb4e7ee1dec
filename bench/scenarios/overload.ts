import { settingsOf, type Bench } from '../harness/bench.js'
import { memoryCells, peakMibDuring } from '../harness/memory-watch.js'
import { latencyCells, percent, printSection, tableOf } from '../harness/section.js'
import { jobOf } from '../systems/client-process.js'
import { KarstCluster, smallCache } from '../systems/karst-cluster.js'
import { startClient } from '../systems/karst-system.js'
import { stampOf } from '../workloads/templates.js'
import { findWorkload, keyOf } from '../workloads/workloads.js'

/** What is served best is among the first; the last are ten times as many and more. */
const inFlights = [64, 256, 1_024, 2_560, 10_240] as const
const preloadBatch = 1_000

/** Transactions of more and more clients, up to far more than are served best: what is still done, and what the others hear. */
export async function runOverload(bench: Bench): Promise<void> {
  const { options, signal } = bench
  const { records, valueBytes } = options
  const cluster = await KarstCluster.start(bench, { settings: [smallCache] })
  for (let first = 0; first < records; first += preloadBatch) {
    await cluster.client.transact(txn => {
      for (let at = first; at < Math.min(records, first + preloadBatch); at++)
        txn.put(keyOf(at), new Uint8Array(valueBytes))
    })
  }
  const client = await startClient(cluster)
  const phase = async (inFlight: number, seconds: number) => {
    const before = await cluster.elections()
    const job = jobOf(
      { work: findWorkload('txn-2')!, inFlight, rate: 0 },
      settingsOf(bench, { seconds, stamp: stampOf(1) }),
    )
    const load = client.run(job, signal)
    const peakMib = await peakMibDuring(cluster.pids, () => load)
    return { inFlight, figures: await load, elections: (await cluster.elections()) - before, peakMib }
  }
  await phase(inFlights[0], options.warmUp)
  const phases: Awaited<ReturnType<typeof phase>>[] = []
  for (const inFlight of inFlights) if (!signal.aborted) phases.push(await phase(inFlight, options.seconds))
  const best = Math.max(...phases.map(({ figures }) => figures.perSecond))
  const rows = phases.map(({ inFlight, figures, elections, peakMib }) => ({
    'in flight': inFlight,
    'txn/s': figures.perSecond,
    'of best rate': percent(figures.perSecond / best),
    ...latencyCells(figures, 1),
    'client CPU': percent((figures.perSecond * figures.clientCpuUs) / 1e6),
    answers: Object.entries({ done: figures.operations, ...figures.errors })
      .map(([name, count]) => `${count} ${name}`)
      .join(', '),
    elections,
    ...memoryCells(cluster.names, peakMib),
  }))
  const notes = [
    'target at ten times the saturating concurrency: no election, 70 % of the best rate, and a response to every request',
  ]
  printSection(bench, { ...tableOf(rows), notes, figures: { phases } })
}
