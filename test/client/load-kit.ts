/** A simulated cluster with production settings whose stores take CPU time for each request, and ways to load it. */
import type { KarstClient } from '../../src/client/client.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { SimCluster, type SimClusterOptions } from './sim-cluster.js'

export interface LoadOptions extends SimClusterOptions {
  readonly requestMs: number
  /** The client's zone. Default: that of the region's leader. */
  readonly zone?: string
  readonly timeoutMs?: number
}

/** The number of failed calls, by the name of their error. */
export type Failures = Record<string, number>

function leaderZone({ world, stores }: SimCluster): string | undefined {
  const { region, peerId } = world.leaders()[0]!
  const { storeId } = region.peers.find(peer => peer.peerId === peerId)!
  return world.plan.geo?.stores[stores.findIndex(store => store.storeId === storeId)]
}

/** Runs `body` with a client that has its routes and connections. */
export async function underLoad<Value>(
  { requestMs, zone, timeoutMs, ...options }: LoadOptions,
  body: (client: KarstClient, cluster: SimCluster) => Promise<Value>,
): Promise<Value> {
  const cluster = await SimCluster.start(options)
  const { stackTraceLimit } = Error
  // Thousands of calls may fail, and tap maps every frame of their errors to its source.
  Error.stackTraceLimit = 0
  try {
    let value!: Value
    await cluster.run(async () => {
      const settings = { pdTimeoutMs: 10_000, ...(timeoutMs !== undefined && { timeoutMs }) }
      const client = connectFrom(cluster.machine(zone ?? leaderZone(cluster)), cluster.world.pdAddresses, settings)
      await client.raw.put('k', 'v', { timeoutMs: 10_000 })
      await client.transact(txn => txn.get('k'), { timeoutMs: 10_000 })
      for (const host of cluster.world.storeHosts) host.costs = { runMs: requestMs, readMs: 0 }
      value = await body(client, cluster)
    })
    return value
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

/** Starts all calls at once. */
export async function burst(count: number, call: (at: number) => Promise<unknown>): Promise<Failures> {
  const failures: Failures = {}
  for (const end of await Promise.allSettled(Array.from({ length: count }, (_, at) => call(at)))) {
    if (end.status === 'fulfilled') continue
    const { name } = end.reason as Error
    failures[name] = (failures[name] ?? 0) + 1
  }
  return failures
}

/** Starts a call every `everyMs`. */
export const paced = (
  cluster: SimCluster,
  { count, everyMs }: { readonly count: number; readonly everyMs: number },
  call: (at: number) => Promise<unknown>,
): Promise<Failures> => burst(count, at => cluster.pause(at * everyMs).then(() => call(at)))

/** Each worker makes one call after another, until the time is over or a call fails. */
export function closedLoop(
  cluster: SimCluster,
  { workers, ms }: { readonly workers: number; readonly ms: number },
  call: (worker: number) => Promise<unknown>,
): Promise<Failures> {
  const untilMs = cluster.nowMs + ms
  return burst(workers, async worker => {
    while (cluster.nowMs < untilMs) await call(worker)
  })
}

export const countOf = (failures: Failures): number => Object.values(failures).reduce((sum, count) => sum + count, 0)
