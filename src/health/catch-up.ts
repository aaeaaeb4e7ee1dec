/**
 * Finds the regions in which a stop would leave no majority that has the committed entries. PD learns of a lagging replica only with its
 * leader's next report, and never of one that was restored from a disk snapshot.
 *
 * Each store names its suspect regions, and only those with a voter on a stopping store are compared. A replica counts as caught up once it
 * has what its leader had committed at the first comparison, so a busy region passes although it always has entries in flight.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection } from '../client/connect/connection.js'
import { haveMajority, votes } from '../common/cluster/region.js'
import type { PeerRef, Region } from '../common/cluster/region.js'
import { listText } from '../common/error-text.js'
import type { PeerInfo, StoreMeta } from '../wire/messages.js'
import { leadersOf, regionsMax, Sampler } from './lagging-replicas.js'
import type { Sample } from './lagging-replicas.js'

/** Above the replicas of a full store, so that its list is cut only far beyond that. */
export const suspectsMax = 32_768
const [pollsMax, pollMs] = [5, 200]

/** A region that is not known to survive the stop. */
interface Doubt {
  readonly region: Region
  /** Its leader's commit index at the first comparison that found a leader. */
  readonly needs?: number | undefined
  readonly cause?: string
}

/**
 * @param stores  the stores that respond. The replicas on others count as missing.
 * @returns why the stores with these ids cannot stop; empty if they can
 */
export async function catchUpObstacles(
  connection: Pick<Connection, 'channel'>,
  stores: readonly StoreMeta[],
  stopping: readonly number[],
): Promise<string[]> {
  const sampler = new Sampler(connection)
  const suspects = await sampler.sample(stores, { suspectsMax })
  const [cut] = [...suspects].find(([id, peers]) => peers.size >= suspectsMax && !sampler.oldStores.has(id)) ?? []
  if (cut !== undefined) return [`store ${cut} has ${suspectsMax} or more regions with a replica that may be behind`]
  const regions = new Map<number, Region>()
  for (const peers of suspects.values())
    for (const [id, { region }] of peers) if (hasVoterOn(region, stopping)) regions.set(id, region)
  let doubts = [...regions.values()].map((region): Doubt => ({ region }))
  for (let poll = 0; poll < pollsMax && doubts.length > 0; poll++) {
    if (poll > 0) await sleep(pollMs)
    const sample = await sampleOf(sampler, stores, doubts)
    const leaders = leadersOf(sample)
    doubts = doubts.flatMap(doubt => remaining(doubt, leaders.get(doubt.region.regionId), sample, stopping) ?? [])
  }
  // A store that fails to list its replicas may lead regions that nobody else suspects.
  const failures = [...sampler.failures].filter(([id]) => !stopping.includes(id))
  if (failures.length > 0) return failures.map(([id, reason]) => `store ${id} did not list its replicas: ${reason}`)
  const byCause = new Map<string, number[]>()
  for (const { region, cause = '' } of doubts)
    if (byCause.get(cause)?.push(region.regionId) === undefined) byCause.set(cause, [region.regionId])
  return [...byCause].map(([cause, ids]) => `regions ${listText(ids)} ${cause}`)
}

const hasVoterOn = ({ peers }: Region, storeIds: readonly number[]): boolean =>
  peers.some(peer => votes(peer) && storeIds.includes(peer.storeId))

/** Asks each store only for those of the regions that it has. */
function sampleOf(sampler: Sampler, stores: readonly StoreMeta[], doubts: readonly Doubt[]): Promise<Sample> {
  const byStore = new Map<number, number[]>()
  for (const { region } of doubts) {
    for (const { storeId } of region.peers)
      if (byStore.get(storeId)?.push(region.regionId) === undefined) byStore.set(storeId, [region.regionId])
  }
  return sampler.sample(
    stores.filter(({ storeId }) => byStore.has(storeId)),
    storeId => {
      const regionIds = byStore.get(storeId)!
      return regionIds.length <= regionsMax ? { regionIds } : {}
    },
  )
}

/** @returns undefined if the region keeps a majority that has caught up */
function remaining(
  doubt: Doubt,
  leader: PeerInfo | undefined,
  sample: Sample,
  stopping: readonly number[],
): Doubt | undefined {
  if (leader === undefined) return { ...doubt, cause: 'have no leader at the moment' }
  const { region } = leader
  const needs = doubt.needs ?? leader.committed
  const stays = ({ storeId }: PeerRef): boolean => !stopping.includes(storeId)
  const hasCaughtUp = ({ storeId, peerId }: PeerRef): boolean => {
    const replica = sample.get(storeId)?.get(region.regionId)
    return replica?.peerId === peerId && replica.lastIndex >= needs
  }
  if (!hasVoterOn(region, stopping) || haveMajority(region.peers, peer => stays(peer) && hasCaughtUp(peer)))
    return undefined
  const behind = region.peers.find(peer => votes(peer) && stays(peer) && !hasCaughtUp(peer))
  const why =
    behind === undefined
      ? 'too few of their voters are on other nodes'
      : `their replicas on store ${behind.storeId} have not caught up`
  return { region, needs, cause: `would lose their quorum: ${why}` }
}
