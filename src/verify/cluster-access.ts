import { compareBytes, concatBytes, equalBytes, utf8 } from '../common/encoding/bytes.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { RegionId, StoreId } from '../common/ids.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { userKey } from '../mvcc/keys.js'
import { engineKeyOf, wireKey } from '../rawkv/codec.js'
import { openConnection, type Connection } from '../client/connect/connection.js'
import { commandTls } from '../security/command-tls.js'
import { noLog } from '../runtime/process/logging.js'
import type { PeerInfo } from '../wire/messages.js'
import { isAlive, type NodeProcess, type ProcessCluster } from './process-cluster.js'
import { patienceMs, waitFor } from './waiting.js'

/** Replicas per region in the clusters that these runs start. */
export const replicas = 3
/** The keys of one split request. All its new regions hold their elections at once. */
const splitKeysMax = 128

export const engineKeyOfText = (key: string): Uint8Array => engineKeyOf(wireKey(0, utf8(key)))

export function connectTo(pdAddresses: readonly string[], timeoutMs: number): Connection {
  return openConnection({ name: 'verify', log: noLog, pdAddresses, timeoutMs, tls: commandTls() })
}

/** Waits until a write is acknowledged. @returns the time it took, in ms */
export async function waitServing(connection: Connection, timeoutMs: number, key = 'verify/serving'): Promise<number> {
  const startMs = performance.now()
  await waitFor('the first acknowledged write', timeoutMs, async () => {
    await connection.client.raw.put(key, 'yes', { timeoutMs: Math.min(timeoutMs, 5_000), retryUndetermined: true })
    return true
  })
  return performance.now() - startMs
}

/** The replicas that a store process reports; empty if it does not respond. */
export async function peersOn(
  connection: Connection,
  node: NodeProcess,
  regionId: RegionId | 0,
): Promise<readonly PeerInfo[]> {
  const response = await connection
    .channel(node.address)
    .call('ListPeers', { regionId: regionId as RegionId }, { timeoutMs: 3_000 })
  return response.answered && response.result.ok ? response.result.value.peers : []
}

/** The process that leads the region of `key`. It asks the stores, because PD learns of a new leader later. */
export async function leaderNode(
  cluster: ProcessCluster,
  connection: Connection,
  key: string | Uint8Array,
): Promise<NodeProcess | undefined> {
  const route = await connection.pd.getRegion(typeof key === 'string' ? engineKeyOfText(key) : key)
  if (route === undefined) return undefined
  let best: { readonly node: NodeProcess; readonly term: number } | undefined
  await Promise.all(
    cluster.stores.filter(isAlive).map(async node => {
      const [peer] = await peersOn(connection, node, route.region.regionId)
      if (peer?.role === 'leader' && peer.term > (best?.term ?? 0)) best = { node, term: peer.term }
    }),
  )
  return best?.node
}

/** Finds a process's store id by its address. */
export async function storeIdOf(connection: Connection, node: NodeProcess): Promise<StoreId | undefined> {
  return (await connection.pd.getStores()).find(store => store.address === node.address)?.storeId
}

/** Waits until the first region has at least `stores` voters and PD knows its leader. */
export async function waitReplicated(connection: Connection, stores: number, timeoutMs: number): Promise<void> {
  await waitFor(
    `${stores} replicas of the first region`,
    timeoutMs,
    async () => {
      const route = await connection.pd.getRegion(engineKeyOfText('verify'))
      const voters = route?.region.peers.filter(peer => peer.role === 'voter').length ?? 0
      return voters >= stores && route?.leader !== undefined ? true : undefined
    },
    50,
  )
}

/**
 * Splits a cluster's only region into `regions`. The boundaries come just after the workload's engine keys, in turn, so the keys are in
 * as many regions as possible, and the regions beyond their number get no requests.
 */
export function splitAround(connection: Connection, keys: readonly Uint8Array[], regions: number): Promise<void> {
  const boundaryOf = (at: number): Uint8Array =>
    encodeBytes(concatBytes(userKey(keys[at % keys.length]!), utf8(`#${at}`)))
  return splitAt(
    connection,
    Array.from({ length: regions - 1 }, (_, at) => boundaryOf(at)),
  )
}

/** Splits at the engine keys, and waits until PD knows the leader of each region that starts at one. */
export async function splitAt(connection: Connection, boundaries: readonly Uint8Array[]): Promise<void> {
  const sorted = boundaries.toSorted(compareBytes)
  for (const [at, key] of sorted.entries()) {
    await waitFor(`split ${at + 1} of ${sorted.length}`, patienceMs, async () => {
      const route = await connection.pd.getRegion(key)
      if (route?.leader === undefined) return undefined
      const { leader, region } = route
      if (equalBytes(region.startKey, key)) return true
      const store = (await connection.pd.getStores()).find(one => one.storeId === leader.storeId)
      const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 10_000 }
      const keys = sorted.slice(at, at + splitKeysMax).filter(one => isBeforeEnd(one, region.endKey))
      await connection.channel(store?.address ?? '').call('SplitRegion', { context, keys }, { timeoutMs: 10_000 })
      return undefined
    })
  }
}

/** Waits until every replica has applied what its leader had committed at the first poll. */
export async function waitCaughtUp(cluster: ProcessCluster, connection: Connection, timeoutMs: number): Promise<void> {
  // Under load a follower always lags slightly, so the target index is fixed once.
  const marks = new Map<RegionId, number>()
  await waitFor(
    'all replicas caught up',
    timeoutMs,
    async () => {
      const all = (await Promise.all(cluster.stores.map(node => peersOn(connection, node, 0)))).flat()
      for (const { role, region, committed } of all) {
        if (role === 'leader' && !marks.has(region.regionId)) marks.set(region.regionId, committed)
      }
      const isLevel = all.every(({ region }) => {
        const replicas = all.filter(peer => peer.region.regionId === region.regionId)
        const mark = marks.get(region.regionId)
        return (
          mark !== undefined && replicas.length === region.peers.length && replicas.every(peer => peer.applied >= mark)
        )
      })
      return all.length > 0 && isLevel ? true : undefined
    },
    50,
  )
}

/** Transfers the leadership of the region of `key` to `node`, and waits until it leads. */
export async function transferTo(
  connection: Connection,
  node: NodeProcess,
  key: string | Uint8Array,
  timeoutMs: number,
): Promise<void> {
  const toStoreId = await waitFor('the id of a store', timeoutMs, () => storeIdOf(connection, node))
  await waitFor(
    `${node.kind}-${node.index} leading`,
    timeoutMs,
    async () => {
      const route = await connection.pd.getRegion(typeof key === 'string' ? engineKeyOfText(key) : key)
      if (route?.leader === undefined) return undefined
      const { regionId, epoch } = route.region
      const [peer] = await peersOn(connection, node, regionId)
      if (peer?.role === 'leader') return true
      const from = (await connection.pd.getStores()).find(store => store.storeId === route.leader?.storeId)
      await connection
        .channel(from?.address ?? '')
        .call(
          'TransferLeader',
          { context: { regionId, epoch, peerId: route.leader.peerId, timeoutMs: 2_000 }, toStoreId },
          { timeoutMs: 2_000 },
        )
      return undefined
    },
    100,
  )
}
