/** `karst bench overload --open-loop`: capped stores under four times their capacity. docs/benchmarks.md describes the method. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { join, resolve } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import { electionsOf } from '../harness/memory-watch.js'
import { programOf } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { openCpuCaps, pinToCores, type CpuCaps } from '../scale-out/cpu-caps.js'
import { patientElections, type ScaleOutOptions } from '../scale-out/run.js'
import { buildGoProgram } from '../systems/go-load.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import { Loader, type LoadPlan } from './loader.js'
import {
  measuresOf,
  missesOf,
  rateOf,
  sectionOf,
  slotMs,
  type ClientName,
  type Round,
  type RowResult,
} from './measures.js'
import type { OverloadRow } from './rows.js'

const defaults = { seconds: 30, rounds: 1, warmUp: 5, records: 20_000, scanRows: 1_000 }
const timeoutMs = 3_000
/** Rates, as multiples of the capacity. */
const factors = { overload: 4, afterwards: 0.7, neighbour: 0.1 }
const afterwardsSeconds = 8
/** A closed loop is measured from `from` to `to` seconds after its start. */
const capacitySeconds = { from: 2, to: 7 }
/** The first region also holds all raw keys and the tables, and the last one the transactional keys of the second keyspace. */
const boundariesOf = (records: number): string[] => [
  keyOf(Math.floor(records / 3)),
  keyOf(Math.floor((2 * records) / 3)),
  'v',
]

interface Rig {
  readonly cluster: KarstCluster
  readonly storePids: readonly number[]
  readonly caps: CpuCaps
  readonly options: ScaleOutOptions
  /** client-go's program, and the address of PD's port for API V2. */
  readonly go: { readonly program: string | undefined; readonly address: string }
}

export async function runOpenLoop(
  rows: readonly OverloadRow[],
  given: ScaleOutOptions,
  context: RunContext,
): Promise<void> {
  const options: ScaleOutOptions = withDefaults(given, defaults, context)
  const { records, scanRows, set = [], vs, dir } = options
  if (records < Math.max(3, scanRows))
    throw new BenchError(`--records must be at least ${Math.max(3, scanRows)}, not ${records}`)
  const clients = (['TypeScript', 'Go'] as const).filter(
    name => given.client.length === 0 || given.client.includes(name),
  )
  const facts = describe(machineFacts(resolve(dir)))
  const go = {
    program: clients.includes('Go') ? await buildGoProgram('overload', context.signal) : undefined,
    address: `127.0.0.1:${(await freePorts(1))[0]}`,
  }
  const shares = rows.map(row => options.storeCpu ?? row.storeCpu)
  const caps = openCpuCaps(Math.min(...shares), given.capWith === 'none' ? undefined : given.capWith)
  // Splitting and moving hot regions would change the capacity during a round.
  const settings = [patientElections, 'split.qps-threshold=100000000', ...set]
  const cluster = await KarstCluster.open({
    pd: [],
    folder: join(resolve(dir), `karst-${process.pid}`),
    keyspace: 0,
    program: vs === undefined ? undefined : programOf(vs),
    flags: ['--grpc-addr', '127.0.0.1:0', ...settings.flatMap(setting => ['--set', setting])],
    pdFlags: ['--grpc-addr', go.address],
  })
  const storePids = cluster.named().flatMap(({ name, pid }) => (name.startsWith('store') ? [pid] : []))
  const results: RowResult[] = []
  try {
    await cluster.replicated('')
    await cluster.connection.pd.changeScheduling({ action: 'pause', scheduler: 'balance-hot-region' })
    await cluster.splitTxns(boundariesOf(records))
    pinToCores(storePids, 0)
    if (go.program !== undefined) await loadGateways(cluster)
    for (const row of rows) {
      for (const client of clients) {
        const result: RowResult = { row: row.name, client, rounds: [] }
        results.push(result)
        if (!context.signal.aborted) await runRow({ cluster, storePids, caps, options, go }, row, result)
      }
    }
  } finally {
    caps.set(storePids, undefined)
    printSection(
      sectionOf(
        results,
        `each store's share of a core: ${rows.map(({ name }, at) => `${name} ${shares[at]}`).join(', ')} (${caps.method})`,
      ),
      facts,
      options,
      context,
    )
    await cluster.stop()
    caps.close()
  }
  if (results.some(result => missesOf(result).length > 0)) process.exitCode = 1
}

/** A store loads its gRPC services at the first call. client-go calls a follower only under overload, when the cap makes that take 10 s. */
async function loadGateways({ connection: { pd } }: KarstCluster): Promise<void> {
  for (const { labels } of await pd.getStores()) {
    const session = connect(`http://${labels['karst-grpc']}`)
    const headers = { ':method': 'POST', ':path': '/grpc.health.v1.Health/Check', 'content-type': 'application/grpc' }
    const emptyMessage = new Uint8Array(5)
    await once(session.request(headers).end(emptyMessage).resume(), 'close')
    session.close()
  }
}

function loaderOf({ cluster, options, go }: Rig, row: OverloadRow, client: ClientName, keyspace: number): Loader {
  const { records, valueBytes, scanRows } = options
  const address = client === 'Go' ? go.address : cluster.pd[0]!
  const plan: LoadPlan = { address, row: row.name, keyspace, records, valueBytes, scanRows, timeoutMs, slotMs }
  return new Loader(plan, client === 'Go' ? go.program : undefined)
}

async function runRow(rig: Rig, row: OverloadRow, { client, rounds }: RowResult): Promise<void> {
  const { cluster, storePids, caps, options } = rig
  const [flood, neighbour] = [loaderOf(rig, row, client, 0), loaderOf(rig, row, 'TypeScript', 1)]
  const capacity = async (): Promise<number> => {
    const { from, to } = capacitySeconds
    const perSecond = rateOf(await flood.run({ kind: 'closed', inFlight: row.inFlight, seconds: to }), from, to)
    if (perSecond === 0) throw new BenchError(`the capped stores finish no ${row.name} in time; raise --store-cpu`)
    return perSecond
  }
  try {
    // Compiling takes seconds of CPU time, so the stores warm up without their caps.
    caps.set(storePids, undefined)
    await Promise.all([flood.run({ kind: 'fill' }), neighbour.run({ kind: 'fill' })])
    await cluster.dealLeaders([keyOf(0), ...boundariesOf(options.records)], 'txn')
    await Promise.all([
      flood.run({ kind: 'closed', inFlight: row.inFlight, seconds: options.warmUp }),
      neighbour.run({ kind: 'closed', inFlight: 2, seconds: options.warmUp }),
    ])
    // Under a cap on all threads, one job of V8's compiler stops the event loop for seconds. But scans run on other threads.
    caps.set(storePids, options.storeCpu ?? row.storeCpu, row.name !== 'scan')
    await capacity()
    for (let before = await capacity(); rounds.length < options.rounds; before = rounds.at(-1)!.capacities[1]) {
      const overloaded = await overload(rig, flood, neighbour, before)
      const round: Round = { ...overloaded, capacities: [before, await capacity()] }
      rounds.push(round)
      const ratio = measuresOf(round).goodput.toFixed(2)
      process.stderr.write(`${row.name}, ${client}, round ${rounds.length}: ${ratio} of the capacity in time\n`)
    }
  } finally {
    flood.close()
    neighbour.close()
  }
}

async function overload(
  { cluster, options: { seconds } }: Rig,
  floodLoader: Loader,
  neighbourLoader: Loader,
  capacity: number,
): Promise<Omit<Round, 'capacities'>> {
  const electionsBefore = await electionsOf(cluster)
  const phases = [
    { perSecond: factors.overload * capacity, seconds },
    { perSecond: factors.afterwards * capacity, seconds: afterwardsSeconds },
  ]
  const [flood, neighbour] = await Promise.all([
    floodLoader.run({ kind: 'open', phases }),
    neighbourLoader.run({ kind: 'open', phases: [{ perSecond: factors.neighbour * capacity, seconds }] }),
  ])
  return { overloadSeconds: seconds, flood, neighbour, elections: (await electionsOf(cluster)) - electionsBefore }
}
