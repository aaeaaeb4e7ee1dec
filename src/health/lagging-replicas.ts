/**
 * Finds replicas that lack committed entries and are not receiving them. PD cannot see a follower that was restored from a disk
 * snapshot: its leader still counts the entries that it acknowledged before.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { listText } from '../common/error-text.js'
import type { RegionId } from '../common/ids.js'
import type { Connection } from '../client/connect/connection.js'
import type { KnownProblem } from '../meta/problems.js'
import { attemptOf } from '../transport/api.js'
import type { PeerInfo, StoreMeta } from '../wire/messages.js'

/** Each store's replicas by region id. A store that did not respond is absent. */
export type Sample = ReadonlyMap<number, ReadonlyMap<number, PeerInfo>>
export interface Lag {
  readonly storeId: number
  readonly regionId: number
  readonly has: number
  readonly needs: number
}

const requestMsMax = 3_000
const [pollsMax, pollMs] = [6, 500]

const lastIndexOf = (sample: Sample, storeId: number, regionId: number): number =>
  sample.get(storeId)?.get(regionId)?.lastIndex ?? 0

/** The replicas whose log ends before their leader's commit index. */
export function lagsOf(sample: Sample): Lag[] {
  const leaders = new Map<number, PeerInfo>()
  for (const peers of sample.values()) {
    for (const [id, peer] of peers)
      if (peer.role === 'leader' && peer.term >= (leaders.get(id)?.term ?? 0)) leaders.set(id, peer)
  }
  return [...leaders].flatMap(([regionId, { region, committed }]) =>
    region.peers
      .filter(({ storeId, role }) => role !== 'learner' && sample.has(storeId))
      .map(({ storeId }) => ({ storeId, regionId, has: lastIndexOf(sample, storeId, regionId), needs: committed }))
      .filter(({ has, needs }) => has < needs),
  )
}

/** The lags of `before` whose replica is still behind and has received nothing since. Under load, a brief lag is normal. */
export function stuck(before: readonly Lag[], sample: Sample): Lag[] {
  const had = new Map(before.map(({ storeId, regionId, has }) => [`${storeId}/${regionId}`, has]))
  return lagsOf(sample).filter(({ storeId, regionId, has }) => had.get(`${storeId}/${regionId}`) === has)
}

async function sampleOf(connection: Connection, stores: readonly StoreMeta[]): Promise<Sample> {
  const responses = await Promise.all(
    stores.map(async ({ storeId, address }) => {
      const response = await connection
        .channel(address)
        .call('ListPeers', { regionId: 0 as RegionId }, attemptOf(requestMsMax))
      if (!response.answered || !response.result.ok) return []
      return [[storeId, new Map(response.result.value.peers.map(peer => [peer.region.regionId, peer]))] as const]
    }),
  )
  return new Map(responses.flat())
}

/** Finds the replicas that are stuck behind their leader, and reports one problem per store. */
export async function laggingReplicas(
  connection: Connection,
  stores: readonly StoreMeta[],
  timeLeftMs: () => number,
): Promise<KnownProblem[]> {
  let lags = lagsOf(await sampleOf(connection, stores))
  for (let poll = 0; poll < pollsMax && lags.length > 0 && timeLeftMs() > 2 * pollMs; poll++) {
    await sleep(pollMs)
    lags = stuck(lags, await sampleOf(connection, stores))
  }
  return stores.flatMap(({ storeId }) => {
    const own = lags.filter(lag => lag.storeId === storeId)
    if (own[0] === undefined) return []
    const { regionId, has, needs } = own[0]
    const text =
      `store ${storeId} is behind and not catching up in regions ${listText(own.map(lag => lag.regionId))} (region ${regionId}: ` +
      `entry ${has} of ${needs}). If this lasts, as after a restore from a disk snapshot, rebuild each replica. For the first, ` +
      `run: karst ctl region remove-peer --region ${regionId} --store ${storeId}`
    return [{ kind: 'store-behind', subject: storeId, storeIds: [storeId], text }]
  })
}
