/** Like rig.ts, for the light load. The stores have no cap, so each rate comes with the CPU time that the leader has used for it. */
import { scoped, type Bench } from '../harness/bench.js'
import { cpuSeconds, msOf, pause } from '../harness/processes.js'
import { keyOf } from '../workloads/workloads.js'
import { Loader } from './loader.js'
import { rateOf } from './measures.js'
import { offer, startOverloaded, type Rig } from './rig.js'
import type { OverloadRow } from './rows.js'

/** Two full messages on each connection. With fewer, smaller batches would understate the capacity. */
const inFlight = 1_024
const capacitySeconds = { leadIn: 0.5, measured: 2 }
/** At four times the capacity and a limit of 3 s, even a store without admission finishes calls in time for the first 4 s. */
const leadInSeconds = 5

/** Starts the processes, loads the data, and warms the stores up. */
export async function startLightRig(bench: Bench, row: OverloadRow, program: string): Promise<Rig> {
  const { records, warmUp } = bench.options
  const cluster = await startOverloaded(bench)
  await cluster.schedule('pause', 'balance-leader')
  const { address, storeId, context } = await cluster.route(keyOf(0), keyOf(records))
  const leader = cluster.processAt(address)
  const { labels } = await cluster.storeOf(leader)
  const { regionId, peerId, epoch } = context
  const route = { clusterId: String(cluster.connection.pd.clusterId), regionId, peerId, storeId, ...epoch }
  const loaderOf = async (keyspace: number): Promise<Loader> => {
    const plan = { row: row.name, keyspace }
    await scoped(bench, inner => new Loader(inner, { ...plan, address: cluster.pd[0]! }).run({ kind: 'fill' }))
    return new Loader(bench, { ...plan, address: labels['karst-grpc']!, route }, program)
  }
  const [flood, neighbour] = [await loaderOf(0), await loaderOf(1)]
  await Promise.all([flood, neighbour].map(loader => loader.run({ kind: 'closed', inFlight, seconds: warmUp })))
  /** The leader's CPU seconds a second between two times, in seconds from now. */
  const coresOf = async (from: number, to: number): Promise<number> => {
    await pause(1_000 * from)
    const before = cpuSeconds(leader.child!.pid!)
    const ms = await msOf(() => pause(1_000 * (to - from)))
    return (1_000 * (cpuSeconds(leader.child!.pid!) - before)) / ms
  }
  return {
    async capacity() {
      const { leadIn, measured } = capacitySeconds
      const seconds = leadIn + measured
      const [account, cores] = await Promise.all([
        flood.run({ kind: 'closed', inFlight, seconds }),
        coresOf(leadIn, seconds),
      ])
      return { perSecond: rateOf(account, leadIn, seconds), cores }
    },
    async overload(_client, capacity, seconds) {
      const before = await cluster.elections()
      const [offered, overloadCores] = await Promise.all([
        offer(flood, neighbour, capacity, leadInSeconds + seconds),
        coresOf(leadInSeconds, leadInSeconds + seconds),
      ])
      return { ...offered, leadInSeconds, overloadCores, elections: (await cluster.elections()) - before }
    },
  }
}
