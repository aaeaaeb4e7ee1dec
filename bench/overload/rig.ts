/** One workload's cluster with its load programs, and the steps of a round on it. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import type { Bench } from '../harness/bench.js'
import { machineTicks, pinToCores, type CpuCaps } from '../scale-out/cpu-caps.js'
import { KarstCluster, patientElections, unsplit, type ClusterPlan } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import { Loader, type Account } from './loader.js'
import { factors, rateOf, type Capacity, type ClientName, type Round } from './measures.js'
import type { OverloadRow } from './rows.js'

/** The longest recovery that passes, and two seconds that show it. */
export const afterwardsSeconds = 7
/** A closed loop is measured after its lead-in, which is longer if the stores were idle or served the other client. */
export const capacitySeconds = { leadIn: 2, coldLeadIn: 5, measured: 4 }

/** Part of the warm-up runs under this multiple of the cap, so that requests queue, and the stores compile the code for that. */
export const warmUpCapFactor = 5
/** A store stops its push-down workers after an idle minute. Starting them again under the cap would take longer than a measurement. */
const idleMsMax = 50_000

export interface RigPlan {
  readonly row: OverloadRow
  readonly clients: readonly ClientName[]
  readonly caps: CpuCaps
  /** The path of client-go's load program, if that client runs. */
  readonly goProgram: string | undefined
  /** Spreads the stores of several clusters over the cores. */
  readonly firstCore: number
}

export interface Rig {
  /** @returns the operations a second that a closed loop finishes in time */
  capacity(client: ClientName, isCold: boolean): Promise<Capacity>
  overload(client: ClientName, capacity: number, seconds: number): Promise<Omit<Round, 'capacities'>>
}

/**
 * Starts the processes, loads the data, warms the stores up, and caps them. Each workload has its own cluster for the whole run, on which
 * the clients take turns. Its stores then keep one cap, and the code that they have compiled, which would take them minutes under the cap.
 */
export async function startRig(bench: Bench, { row, clients, caps, goProgram, firstCore }: RigPlan): Promise<Rig> {
  const { records, warmUp, storeCpu = row.storeCpu } = bench.options
  const cluster = await startOverloaded(bench)
  const { storePids } = cluster
  const plan = { row: row.name, address: cluster.pd[0]!, keyspace: 0 }
  const loaderOf = (client: ClientName): Loader =>
    client === 'Go'
      ? new Loader(bench, { ...plan, address: cluster.own!.grpcAddress! }, goProgram)
      : new Loader(bench, plan)
  const floods = new Map(clients.map(client => [client, loaderOf(client)]))
  const neighbour = new Loader(bench, { ...plan, keyspace: 1 })
  /** Under a cap on all threads, one job of V8's compiler stops the event loop for seconds. But scans run on other threads. */
  const cap = (factor: number | undefined): void =>
    caps.set(storePids, factor && factor * storeCpu, row.name !== 'scan')
  bench.teardown(() => cap(undefined))
  const closed = (flood: Loader, seconds: number): Promise<Account> =>
    flood.run({ kind: 'closed', inFlight: row.inFlight, seconds })
  let [elections, usedAtMs] = [0, performance.now()]
  /** The elections since the last call. The caps are lifted for it, because a page of metrics would stall a capped store. */
  const newElections = async (): Promise<number> => {
    const before = elections
    cap(undefined)
    elections = await cluster.elections()
    cap(1)
    return elections - before
  }
  if (row.name === 'txn') {
    // The fourth region holds the second keyspace. The other workloads have one region for both keyspaces.
    const boundaries = [keyOf(Math.floor(records / 3)), keyOf(Math.floor((2 * records) / 3)), 'v']
    await cluster.splitTxns(boundaries)
    await cluster.dealLeaders([keyOf(0), ...boundaries], 'txn')
  }
  if (goProgram !== undefined) await loadGateways(cluster)
  for (const loader of [neighbour, ...floods.values()]) await loader.run({ kind: 'fill' })
  await newElections()
  // Compiling takes seconds of CPU time, which would be minutes under the cap.
  for (const factor of [undefined, warmUpCapFactor]) {
    cap(factor)
    for (const flood of floods.values())
      await Promise.all([closed(flood, warmUp), neighbour.run({ kind: 'closed', inFlight: 2, seconds: warmUp })])
  }
  pinToCores(storePids, firstCore)
  cap(1)
  return {
    async capacity(client, isCold) {
      const from = isCold ? capacitySeconds.coldLeadIn : capacitySeconds.leadIn
      const seconds = from + capacitySeconds.measured
      if (isCold && row.name === 'scan' && performance.now() - usedAtMs > idleMsMax) {
        cap(warmUpCapFactor)
        await closed(floods.get(client)!, warmUp)
        cap(1)
      }
      const account = await closed(floods.get(client)!, seconds)
      usedAtMs = performance.now()
      return { perSecond: rateOf(account, from, seconds) }
    },
    async overload(client, capacity, seconds) {
      return { ...(await offer(floods.get(client)!, neighbour, capacity, seconds)), elections: await newElections() }
    },
  }
}

/** Splitting and moving hot regions would change the capacity during a round. */
export async function startOverloaded(
  bench: Bench,
  environment: ClusterPlan['environment'] = () => ({}),
): Promise<KarstCluster> {
  const cluster = await KarstCluster.start(bench, {
    checkout: bench.options.vs,
    environment,
    hasGrpc: true,
    settings: [patientElections, unsplit],
  })
  await cluster.schedule('pause', 'balance-hot-region')
  return cluster
}

/** Runs the open loops of a round. */
export async function offer(
  loader: Loader,
  second: Loader | undefined,
  capacity: number,
  seconds: number,
): Promise<Omit<Round, 'capacities' | 'elections'>> {
  const [ticksBefore, cpuBefore] = [machineTicks(), loader.cpuSeconds]
  const phases = [
    { perSecond: factors.overload * capacity, seconds },
    { perSecond: factors.afterwards * capacity, seconds: afterwardsSeconds },
  ]
  const [flood, neighbour] = await Promise.all([
    loader.run({ kind: 'open', phases }),
    second?.run({ kind: 'open', phases: [{ perSecond: factors.neighbour * capacity, seconds }] }),
  ])
  const ticks = machineTicks()
  return {
    plannedCapacity: capacity,
    overloadSeconds: seconds,
    flood,
    neighbour,
    loadCpuSeconds: loader.cpuSeconds - cpuBefore,
    machineIdle: (ticks.idle - ticksBefore.idle) / (ticks.all - ticksBefore.all),
  }
}

/** A store loads its gRPC services at the first call. client-go calls a follower only under overload, when the cap makes that take 10 s. */
export async function loadGateways({ connection: { pd } }: KarstCluster): Promise<void> {
  for (const { labels } of await pd.getStores()) {
    const session = connect(`http://${labels['karst-grpc'] ?? labels['karst-grpc-standard']}`)
    const headers = { ':method': 'POST', ':path': '/grpc.health.v1.Health/Check', 'content-type': 'application/grpc' }
    const emptyMessage = new Uint8Array(5)
    await once(session.request(headers).end(emptyMessage).resume(), 'close')
    session.close()
  }
}
