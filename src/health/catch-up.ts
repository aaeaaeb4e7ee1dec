/**
 * Finds the regions in which a stop would leave no majority that has the committed entries. PD learns of a lagging replica only with its
 * leader's next report, and never of one that was restored from a disk snapshot.
 *
 * Each store names its suspect regions, and only those with a voter on a stopping store are compared. A replica counts as caught up once it
 * has what its leader had committed at the first comparison, so a busy region passes although it always has entries in flight.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import pMap from 'p-map'
import type { Connection } from '../client/connect/connection.js'
import { haveMajority, votes, type PeerRef, type Region } from '../common/cluster/region.js'
import { listText } from '../common/error-text.js'
import type { Problem } from '../meta/problems.js'
import type { PdClient } from '../pd/api.js'
import type { PeerInfo, StoreMeta } from '../wire/messages.js'
import { leadersOf, regionsMax, Sampler, type Sample } from './lagging-replicas.js'

/** Above the replicas of a full store, so that its list is cut only far beyond that. */
export const suspectsMax = 32_768
const pollsMax = 5
const pollMs = 200
/** PD is asked about at most this many regions whose leader was not found. */
const lookupsMax = 256
const lookupsAtOnce = 16

interface Stop {
  readonly stopping: readonly number[]
  /** The stopping stores that need not list their replicas. */
  readonly excused: readonly number[]
  /** The replicas that these problems are about count as missing. */
  readonly faults: readonly Problem[]
}

/** A region that is not known to survive the stop. */
interface Doubt {
  readonly region: Region
  /** Its leader's commit index at the first comparison that found a leader. */
  readonly needs?: number | undefined
  readonly cause?: string
}

/**
 * @param stores  the stores that respond. The replicas on others count as missing.
 * @returns why the stores cannot stop; empty if they can
 */
export async function catchUpObstacles(
  connection: Pick<Connection, 'channel' | 'pd'>,
  stores: readonly StoreMeta[],
  stop: Stop,
): Promise<string[]> {
  const { stopping, excused, faults } = stop
  const sampler = new Sampler(connection)
  const suspects = await sampler.sample(stores, { suspectsMax })
  const [cut] = [...suspects].find(([, peers]) => peers.size >= suspectsMax) ?? []
  if (cut !== undefined) return [`store ${cut} has ${suspectsMax} or more regions with a replica that may be behind`]
  const regions = new Map<number, Region>()
  for (const peers of suspects.values())
    for (const [id, { region }] of peers) if (hasVoterOn(region, stopping)) regions.set(id, region)
  // An idle region is no suspect, although a faulty store could not commit its next write.
  const faulty = stores.filter(({ storeId }) => faults.some(one => one.storeIds?.includes(storeId) === true))
  for (const peers of (await sampler.sample(faulty, {})).values()) {
    for (const [id, { region }] of peers)
      if (hasVoterOn(region, stopping) && region.peers.some(peer => faultOf(faults, region, peer) !== undefined))
        regions.set(id, region)
  }
  let doubts = [...regions.values()].map((region): Doubt => ({ region }))
  for (let poll = 0; poll < pollsMax && doubts.length > 0; poll++) {
    if (poll > 0) await sleep(pollMs)
    const sample = await sampleOf(sampler, stores, doubts)
    const leaders = leadersOf(sample)
    doubts = doubts.flatMap(doubt => remaining(doubt, leaders.get(doubt.region.regionId), sample, stop) ?? [])
    if (poll === 0) doubts = await withoutStale(connection.pd, doubts, stopping)
    // Comparing so many again would take the stores' full lists again.
    if (doubts.length > regionsMax) break
  }
  // A store that fails to list its replicas may lead regions that nobody else suspects.
  const failures = [...sampler.failures].filter(([id]) => !excused.includes(id))
  if (failures.length > 0) return failures.map(([id, reason]) => `store ${id} did not list its replicas: ${reason}`)
  const byCause = new Map<string, number[]>()
  for (const { region, cause = '' } of doubts)
    if (byCause.get(cause)?.push(region.regionId) === undefined) byCause.set(cause, [region.regionId])
  return [...byCause].map(([cause, ids]) => `regions ${listText(ids)} ${cause}`)
}

const hasVoterOn = ({ peers }: Region, storeIds: readonly number[]): boolean =>
  peers.some(peer => votes(peer) && storeIds.includes(peer.storeId))

const faultOf = (faults: readonly Problem[], { regionId }: Region, { storeId }: PeerRef): Problem | undefined =>
  faults.find(
    ({ kind, subject, storeIds = [] }) =>
      storeIds.includes(storeId) && (kind !== 'region-cannot-apply' || subject === regionId),
  )

/** A removed replica that is not destroyed yet names former peers, or a region that was merged away. PD knows the current ones. */
async function withoutStale(pd: PdClient, doubts: readonly Doubt[], stopping: readonly number[]): Promise<Doubt[]> {
  const current = new Map<Doubt, Doubt[]>()
  const leaderless = doubts.filter(({ needs }) => needs === undefined).slice(0, lookupsMax)
  const lookUp = async (doubt: Doubt): Promise<void> => {
    const { regionId, epoch, startKey } = doubt.region
    const region = ((await pd.getRegionById(regionId)) ?? (await pd.getRegion(startKey)))?.region
    if (region === undefined) return
    if (region.regionId !== regionId) {
      if (region.epoch.version > epoch.version) current.set(doubt, [])
    } else if (region.epoch.confVer > epoch.confVer) {
      current.set(doubt, hasVoterOn(region, stopping) ? [{ ...doubt, region }] : [])
    }
  }
  await pMap(leaderless, lookUp, { concurrency: lookupsAtOnce })
  return doubts.flatMap(doubt => current.get(doubt) ?? doubt)
}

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
  { stopping, faults }: Stop,
): Doubt | undefined {
  if (leader === undefined) return { ...doubt, cause: 'have no leader at the moment' }
  const { region } = leader
  const needs = doubt.needs ?? leader.committed
  const stays = ({ storeId }: PeerRef): boolean => !stopping.includes(storeId)
  const hasCaughtUp = ({ storeId, peerId }: PeerRef): boolean => {
    const replica = sample.get(storeId)?.get(region.regionId)
    return replica?.peerId === peerId && replica.lastIndex >= needs
  }
  const counts = (peer: PeerRef): boolean => hasCaughtUp(peer) && faultOf(faults, region, peer) === undefined
  if (!hasVoterOn(region, stopping) || haveMajority(region.peers, peer => stays(peer) && counts(peer))) return undefined
  const missing = region.peers.find(peer => votes(peer) && stays(peer) && !counts(peer))
  const why =
    missing === undefined
      ? 'too few of their voters are on other nodes'
      : (faultOf(faults, region, missing)?.text ?? `their replicas on store ${missing.storeId} have not caught up`)
  return { region, needs, cause: `would lose their quorum: ${why}` }
}
