/** Splits the keys on the first three stores of a simulated cluster, and lets PD's balancers spread the regions. */
import { toTxnKey } from '../../../src/client/txn/keys.js'
import { emptyBytes, equalBytes } from '../../../src/common/encoding/bytes.js'
import type { StoreId } from '../../../src/common/ids.js'
import { engineKeyOf, wireKeyOfText } from '../../../src/rawkv/codec.js'
import { channelsFrom } from '../../../src/sim/cluster/connect-from.js'
import { BenchError } from '../../harness/figures.js'
import type { ReportStep } from '../../harness/progress.js'
import { keyOf } from '../../workloads/workloads.js'
import { regionsPerStore } from '../placement.js'
import { nodes, type SimulatedCluster } from './cluster.js'

export interface Placement {
  /** The first key of each region. */
  readonly keys: readonly string[]
  /** The number of regions that each store leads, in the order of the cluster's stores. */
  readonly leaders: readonly number[]
  /** The mean number of other stores with which a store shares a region. */
  readonly peers: number
}

const splitKeysMax = 512
const pollMs = 100
/** In virtual time. A balancer may wait 10 s for the reports of all regions, or after a failed move, so the rest is longer. */
const seconds = { rest: 15, report: 10, max: 1_200 }

/** @param records  of the whole cluster */
export async function placeRegions(
  cluster: SimulatedCluster,
  { records, isTxn }: { readonly records: number; readonly isTxn: boolean },
  report: ReportStep,
): Promise<Placement> {
  const { stores, keyspace } = cluster.plan
  const { pd } = cluster.clients[0]!.client
  const count = regionsPerStore * stores
  const keys = Array.from({ length: count }, (_, at) => keyOf(Math.floor((at * records) / count)))
  const borders = keys.map(key => engineKeyOf(isTxn ? toTxnKey(keyspace, key) : wireKeyOfText(keyspace, key)))
  const schedule = (action: string): Promise<unknown> =>
    cluster.complete(() => pd.changeScheduling({ action, scheduler: 'all' }))
  await cluster.complete(() => awaitReplicas(cluster))
  let movedSeconds = 0
  for (const step of splitSteps(borders, stores > nodes)) {
    // A split fails if its region moves meanwhile.
    await schedule('pause')
    await cluster.complete(() => Promise.all(step.map(some => split(cluster, some))))
    await schedule('resume')
    movedSeconds += await awaitRest(cluster, report)
  }
  const found = await cluster.complete(() => pd.scanRegions(emptyBytes, emptyBytes, count))
  const ledBy = (id: StoreId | undefined): number => found.filter(({ leader }) => leader?.storeId === id).length
  const leaders = cluster.stores.map(({ assembly }) => ledBy(assembly.identity?.storeId))
  const pairs = found.flatMap(({ region: { peers } }) =>
    peers.flatMap(one => peers.flatMap(other => (one === other ? [] : `${one.storeId} ${other.storeId}`))),
  )
  report(`a store leads ${Math.min(...leaders)} to ${Math.max(...leaders)} regions, after ${movedSeconds} virtual s`)
  return { keys, leaders, peers: new Set(pairs).size / stores }
}

/**
 * Spreading one region for each store first saves most moves. The result is the same, because the copysets fix each store's peers.
 *
 * @param borders  the start of each region
 * @returns for each step, the keys at which each of its regions is split
 */
function splitSteps(borders: readonly Uint8Array[], isCoarseFirst: boolean): (readonly Uint8Array[])[][] {
  if (!isCoarseFirst) return [[borders.slice(1)]]
  const parts = Array.from({ length: borders.length / regionsPerStore }, (_, at) =>
    borders.slice(at * regionsPerStore, (at + 1) * regionsPerStore),
  )
  return [[parts.slice(1).map(part => part[0]!)], parts.map(part => part.slice(1))]
}

async function poll({ clients }: SimulatedCluster, isSo: () => Promise<boolean>): Promise<void> {
  while (!(await isSo())) await new Promise<void>(resolve => clients[0]!.env.setTimer(pollMs, resolve))
}

function awaitReplicas(cluster: SimulatedCluster): Promise<void> {
  return poll(cluster, async () => {
    const peers = (await cluster.clients[0]!.client.pd.getRegion(emptyBytes))?.region.peers ?? []
    return peers.length === 3 && peers.every(peer => peer.role === 'voter') && (await runningOperators(cluster)) === 0
  })
}

async function split(cluster: SimulatedCluster, borders: readonly Uint8Array[]): Promise<void> {
  const { env, client } = cluster.clients[0]!
  const channelTo = channelsFrom(env)
  for (let at = 0; at < borders.length; at += splitKeysMax) {
    const keys = borders.slice(at, at + splitKeysMax)
    const { region, leader } = (await client.pd.getRegion(keys[0]!))!
    const { address } = (await client.pd.getStores()).find(store => store.storeId === leader?.storeId)!
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 10_000 }
    const response = await channelTo(address).call('SplitRegion', { context, keys }, context)
    if (!response.answered) throw new BenchError(`a simulated split failed: ${response.failure.reason}`)
    if (!response.result.ok) throw new BenchError(`a simulated split failed: ${response.result.error.kind}`)
    await poll(cluster, async () => {
      const last = await client.pd.getRegion(keys.at(-1)!)
      return last?.leader !== undefined && equalBytes(last.region.startKey, keys.at(-1)!)
    })
  }
}

async function runningOperators({ clients }: SimulatedCluster): Promise<number> {
  const operators = await clients[0]!.client.pd.getOperators([])
  return operators.filter(({ status }) => status === 'running' || status === 'waiting').length
}

/** Waits until PD has no operators, and no store has gained or lost a replica or a leader. @returns the seconds before that */
async function awaitRest(cluster: SimulatedCluster, report: ReportStep): Promise<number> {
  let last = { layout: '', seconds: 0 }
  for (let passed = 1; passed <= seconds.max; passed++) {
    await cluster.advance(1_000)
    const operators = await cluster.complete(() => runningOperators(cluster))
    const stats = cluster.stores.map(({ assembly }) => assembly.store!.stats())
    const layout = stats.map(({ regionCount, leaderCount }) => `${regionCount}/${leaderCount}`).join()
    if (operators > 0 || layout !== last.layout) last = { layout, seconds: passed }
    if (passed - last.seconds >= seconds.rest) return last.seconds
    if (passed % seconds.report === 0) report(`PD has ${operators} operators after ${passed} virtual s`)
  }
  throw new BenchError(`PD still moves regions after ${seconds.max} virtual s`)
}
