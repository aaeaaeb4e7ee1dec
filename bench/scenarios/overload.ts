import { ClientProcess, jobOf } from '../systems/client-process.js'
import { BenchError } from '../harness/figures.js'
import type { LoadFigures } from '../harness/figures.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { smallCache } from '../systems/karst-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import type { Section } from '../harness/section.js'
import { stampOf } from '../workloads/templates.js'
import { electionsOf, MemoryWatch } from '../harness/memory-watch.js'
import { findWorkload, keyOf } from '../workloads/workloads.js'

/** What is served best is among the first; the last are ten times as many and more. */
const inFlights = [64, 256, 1_024, 2_560, 10_240] as const
/** Enough of them that most transactions meet nobody. */
const recordsDefault = 100_000
const preloadBatch = 1_000
const workName = 'txn-2'

interface Phase {
  readonly inFlight: number
  readonly figures: LoadFigures
  readonly elections: number
  /** MiB, by process. */
  readonly peakMib: readonly number[]
}

/** Transactions of more and more clients, up to far more than are served best: what is still done, and what the others hear. */
export async function runOverload(options: BenchOptions, context: RunContext): Promise<void> {
  await onOwnCluster(options, context, smallCache, async cluster => {
    const records = context.isGiven('records') ? options.records : recordsDefault
    await preload(cluster, records, options.valueBytes)
    const client = await ClientProcess.start('karst', cluster.pd.join(','), options.keyspace)
    const phases: Phase[] = []
    const run = async (inFlight: number, seconds: number): Promise<Phase> =>
      await phase(cluster, client, { inFlight, records, seconds, options, signal: context.signal })
    try {
      await run(inFlights[0], options.warmUp)
      for (const inFlight of inFlights) if (!context.signal.aborted) phases.push(await run(inFlight, options.seconds))
    } finally {
      await client.close()
    }
    return sectionOf(
      phases,
      cluster.named().map(({ name }) => name),
    )
  })
}

async function preload({ connection: { client } }: KarstCluster, records: number, valueBytes: number): Promise<void> {
  for (let first = 0; first < records; first += preloadBatch) {
    await client.transact(txn => {
      for (let at = first; at < Math.min(records, first + preloadBatch); at++)
        txn.put(keyOf(at), new Uint8Array(valueBytes))
    })
  }
}

interface Run {
  readonly inFlight: number
  readonly records: number
  readonly seconds: number
  readonly options: BenchOptions
  readonly signal: AbortSignal
}

async function phase(
  cluster: KarstCluster,
  client: ClientProcess,
  { inFlight, records, seconds, options, signal }: Run,
): Promise<Phase> {
  const work = findWorkload(workName)
  if (work === undefined) throw new BenchError(`no workload ${workName}`)
  const { theta, seed, batchKeys, scanRows, valueBytes } = options
  const settings = { records, theta, seed, batchKeys, scanRows, valueBytes, seconds, stamp: stampOf(1), signal }
  const before = await electionsOf(cluster)
  const watch = new MemoryWatch(cluster.pids)
  try {
    const figures = await client.run(jobOf({ work, inFlight, rate: 0 }, settings), signal)
    return { inFlight, figures, elections: (await electionsOf(cluster)) - before, peakMib: watch.stop() }
  } finally {
    watch.stop()
  }
}

function sectionOf(phases: readonly Phase[], nodes: readonly string[]): Section {
  const best = Math.max(...phases.map(({ figures }) => figures.perSecond))
  const answers = ({ figures: { operations, errors = {} } }: Phase): string =>
    [`${operations} done`, ...Object.entries(errors).map(([name, count]) => `${count} ${name}`)].join(', ')
  return {
    heads: [
      'in flight',
      'txn/s',
      'of best rate',
      'p50 ms',
      'p99 ms',
      'client CPU',
      'answers',
      'elections',
      ...nodes.map(name => `${name} MiB`),
    ],
    rows: phases.map(one => [
      one.inFlight.toLocaleString('en'),
      one.figures.perSecond.toFixed(0),
      `${((100 * one.figures.perSecond) / best).toFixed(0)} %`,
      one.figures.p50.toFixed(1),
      one.figures.p99.toFixed(0),
      `${((one.figures.perSecond * one.figures.clientCpuUs) / 1e4).toFixed(0)} %`,
      answers(one),
      String(one.elections),
      ...one.peakMib.map(mib => mib.toFixed(0)),
    ]),
    left: new Set(['answers']),
    notes: [
      'target at ten times the saturating concurrency: no election, 70 % of the best rate, and a response to every request',
    ],
    figures: { phases },
  }
}
