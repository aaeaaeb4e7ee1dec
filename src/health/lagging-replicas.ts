/**
 * Finds replicas that lack committed entries and are not receiving them. PD cannot see a follower that was restored from a disk
 * snapshot: its leader still counts the entries that it acknowledged before.
 *
 * Each store names its suspect regions, and only those are compared. If there are too many, all replicas are compared once, and
 * after that only the stores of the regions that lag.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import pMap from 'p-map'
import { errorText, listText } from '../common/error-text.js'
import type { RegionId } from '../common/ids.js'
import type { Connection } from '../client/connect/connection.js'
import type { KnownProblem } from '../meta/problems.js'
import { attemptOf, storeRef } from '../transport/api.js'
import type { PeerInfo, Requests, StoreMeta } from '../wire/messages.js'

/** Each store's replicas by region id. A store that did not respond is absent. */
export type Sample = ReadonlyMap<number, ReadonlyMap<number, PeerInfo>>
export interface Lag {
  readonly storeId: number
  readonly regionId: number
  readonly has: number
  readonly needs: number
  /** The stores of all the region's replicas. */
  readonly storeIds: readonly number[]
}

const requestMsMax = 5_000
/** Full lists take long to decode, which must not count against the timeouts of other stores. */
const requestsAtOnce = 16
/** The most regions that one request names. A store's list of suspects is cut only above that. */
export const regionsMax = 4_096
const pollsMax = 6
const pollMs = 500

const lastIndexOf = (sample: Sample, storeId: number, regionId: number): number =>
  sample.get(storeId)?.get(regionId)?.lastIndex ?? 0

/** Each region's leader of the highest term. */
export function leadersOf(sample: Sample): ReadonlyMap<number, PeerInfo> {
  const leaders = new Map<number, PeerInfo>()
  for (const peers of sample.values()) {
    for (const [id, peer] of peers)
      if (peer.role === 'leader' && peer.term >= (leaders.get(id)?.term ?? 0)) leaders.set(id, peer)
  }
  return leaders
}

/** The replicas whose log ends before their leader's commit index. */
export function lagsOf(sample: Sample): Lag[] {
  return [...leadersOf(sample)].flatMap(([regionId, { region, committed }]) =>
    region.peers
      .filter(({ storeId, role }) => role !== 'learner' && sample.has(storeId))
      .map(({ storeId }) => ({ storeId, regionId, has: lastIndexOf(sample, storeId, regionId), needs: committed }))
      .filter(({ has, needs }) => has < needs)
      .map(lag => ({ ...lag, storeIds: region.peers.map(peer => peer.storeId) })),
  )
}

/** The lags of `before` whose replica is still behind and has received nothing since. Under load, a brief lag is normal. */
export function stuck(before: readonly Lag[], sample: Sample): Lag[] {
  const had = new Map(before.map(({ storeId, regionId, has }) => [`${storeId}/${regionId}`, has]))
  return lagsOf(sample).filter(({ storeId, regionId, has }) => had.get(`${storeId}/${regionId}`) === has)
}

type Filter = Omit<Requests['ListPeers'], 'regionId'>

/** Lists the replicas of stores. A store that fails once is not asked again. */
export class Sampler {
  readonly #connection: Pick<Connection, 'channel'>
  /** Why each store did not list its replicas. */
  readonly failures = new Map<number, string>()

  constructor(connection: Pick<Connection, 'channel'>) {
    this.#connection = connection
  }

  async sample(stores: readonly StoreMeta[], filters: Filter | ((storeId: number) => Filter)): Promise<Sample> {
    const sample = new Map<number, ReadonlyMap<number, PeerInfo>>()
    const left = stores.filter(({ storeId }) => !this.failures.has(storeId))
    const listPeers = async ({ storeId, address }: StoreMeta): Promise<void> => {
      const filter = typeof filters === 'function' ? filters(storeId) : filters
      const request = { regionId: 0 as RegionId, ...filter }
      const call = await this.#connection
        .channel(address, storeRef(storeId))
        .call('ListPeers', request, attemptOf(requestMsMax))
      if (!call.answered) this.failures.set(storeId, call.failure.reason)
      else if (!call.result.ok) this.failures.set(storeId, errorText(call.result.error))
      else sample.set(storeId, new Map(call.result.value.peers.map(peer => [peer.region.regionId, peer])))
    }
    await pMap(left, listPeers, { concurrency: requestsAtOnce })
    return sample
  }
}

const filterOf = (regionIds: readonly number[]): Filter => (regionIds.length <= regionsMax ? { regionIds } : {})

async function firstLags(sampler: Sampler, stores: readonly StoreMeta[]): Promise<Lag[]> {
  const suspects = await sampler.sample(stores, { suspectsMax: regionsMax + 1 })
  const regionIds = [...new Set([...suspects.values()].flatMap(peers => [...peers.keys()]))]
  return regionIds.length === 0 ? [] : lagsOf(await sampler.sample(stores, filterOf(regionIds)))
}

/** Reports each store that has replicas stuck behind their leader, and each store that cannot be checked. */
export async function laggingReplicas(
  connection: Pick<Connection, 'channel'>,
  stores: readonly StoreMeta[],
  timeLeftMs: () => number,
): Promise<KnownProblem[]> {
  const sampler = new Sampler(connection)
  let lags = await firstLags(sampler, stores)
  for (let poll = 0; poll < pollsMax && lags.length > 0 && timeLeftMs() > 2 * pollMs; poll++) {
    await sleep(pollMs)
    const regionIds = [...new Set(lags.map(lag => lag.regionId))]
    const storeIds = new Set(lags.flatMap(lag => lag.storeIds))
    const involved = stores.filter(({ storeId }) => storeIds.has(storeId))
    lags = stuck(lags, await sampler.sample(involved, filterOf(regionIds)))
  }
  return stores.flatMap(({ storeId, address }): KnownProblem[] => {
    const failure = sampler.failures.get(storeId)
    if (failure !== undefined) {
      const text = `store ${storeId} at ${address} did not list its replicas (${failure}), so they were not checked`
      return [{ kind: 'store-no-answer', subject: storeId, storeIds: [storeId], text }]
    }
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
