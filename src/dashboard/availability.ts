/** How many regions cannot serve, and how many have too few live replicas. */
import { haveMajority, keepsVote } from '../common/cluster/region.js'
import { rulesOf } from '../pd/core/placement.js'
import type { RegionRecord } from '../pd/core/regions/region-record.js'
import type { Leadership } from '../pd/leadership.js'
import type { ClusterHealth } from '../wire/messages.js'

/** Up to this many regions are counted at each refresh while something is wrong. A larger cluster shows PD's last census. */
const recountRegionsMax = 10_000
const examplesMax = 3

export interface Availability {
  readonly unavailable: number
  readonly underReplicated: number
  /** The first unavailable regions. */
  readonly examples: readonly number[]
}

/**
 * A region serves if its leader and a majority of its voters respond.
 * @param silent  the stores that do not respond, which the dashboard knows some seconds before missing heartbeats show it
 */
export function isAvailable({ health }: Leadership, region: RegionRecord, silent: ReadonlySet<number>): boolean {
  const leader = health.leaderOf(region)
  return (
    leader !== undefined &&
    !silent.has(leader.storeId) &&
    haveMajority(region.peers(), peer => !silent.has(peer.storeId))
  )
}

export function availabilityOf(
  leadership: Leadership,
  health: ClusterHealth,
  silent: ReadonlySet<number>,
): Availability {
  const { tree, config } = leadership
  const counted = Math.max(health.withMissingReplicas, health.withDownReplicas)
  if (tree.size > recountRegionsMax || silent.size + health.withoutLeader + counted === 0) {
    const examples = health.problems
      .filter(one => one.kind === 'region-without-leader')
      .slice(0, examplesMax)
      .map(one => one.subject)
    return { unavailable: health.withoutLeader, underReplicated: counted, examples }
  }
  const found = { unavailable: 0, underReplicated: 0, examples: [] as number[] }
  tree.walkAfter(undefined, region => {
    if (!isAvailable(leadership, region, silent) && ++found.unavailable <= examplesMax)
      found.examples.push(region.regionId)
    const wanted = rulesOf(config, region.peerCount).at(region.start).voters
    const isDown = (peerId: number): boolean => region.down.some(one => one.peerId === peerId)
    const live = region.peers().filter(peer => keepsVote(peer) && !silent.has(peer.storeId) && !isDown(peer.peerId))
    if (live.length < wanted) found.underReplicated++
    return true
  })
  return found
}
