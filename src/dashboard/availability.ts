/** Which regions cannot serve, and how many have too few live replicas. */
import { haveMajority, keepsVote } from '../common/cluster/region.js'
import { afterAllKeys } from '../pd/core/key-text.js'
import { rulesOf } from '../pd/core/placement.js'
import type { RegionRecord } from '../pd/core/regions/region-record.js'
import type { Leadership } from '../pd/leadership.js'
import type { ClusterHealth } from '../wire/messages.js'
import type { UnavailableRange } from './api.js'

/** Up to this many regions are counted at each refresh while something is wrong. A larger cluster shows PD's last census. */
const recountRegionsMax = 10_000
const examplesMax = 3
const spansMax = 1_000

/** An unavailable range, with its keys in the string form of pd/core/key-text.ts. */
export type Span = Omit<UnavailableRange, 'start' | 'end'> & { readonly start: string; readonly end: string }

export interface Spans {
  /** In key order. */
  readonly spans: readonly Span[]
  readonly isComplete: boolean
}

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

/** Collects unavailable keys in ascending order, and joins adjacent regions. */
class SpanList implements Spans {
  readonly spans: Span[] = []
  isComplete = true

  addRegion(region: RegionRecord, silent: ReadonlySet<number>): void {
    const storeIds = region.peers().flatMap(({ storeId }) => (silent.has(storeId) ? [storeId] : []))
    this.#add({ start: region.start, end: region.end || afterAllKeys, regionId: region.regionId, regions: 1, storeIds })
  }

  addHole(start: string, end: string): void {
    if (start < end) this.#add({ start, end, regionId: 0, regions: 0, storeIds: [] })
  }

  #add(next: Span): void {
    const last = this.spans.at(-1)
    const isJoined = last?.end === next.start && last.regions > 0 && next.regions > 0
    if (!isJoined && this.spans.length === spansMax) return void (this.isComplete = false)
    const span = isJoined ? { ...this.spans.pop()!, end: next.end, regions: last.regions + 1 } : next
    const storeIds = [...new Set([...span.storeIds, ...next.storeIds])].sort((left, right) => left - right)
    this.spans.push({ ...span, storeIds })
  }
}

export function availabilityOf(
  leadership: Leadership,
  health: ClusterHealth,
  silent: ReadonlySet<number>,
): Availability & { readonly keys: Spans } {
  const { tree, config } = leadership
  const counted = Math.max(health.withMissingReplicas, health.withDownReplicas)
  const keys = new SpanList()
  if (tree.size > recountRegionsMax || silent.size + health.withoutLeader + health.holes + counted === 0) {
    const regions = leadership.health.leaderless().flatMap(id => tree.byId(id) ?? [])
    for (const region of regions) keys.addRegion(region, silent)
    keys.isComplete &&= regions.length >= health.withoutLeader && health.holes === 0
    const examples = regions.slice(0, examplesMax).map(region => region.regionId)
    return { unavailable: health.withoutLeader, underReplicated: counted, examples, keys }
  }
  const found = { unavailable: 0, underReplicated: 0, examples: [] as number[], keys }
  let coveredUntil = ''
  tree.walkAfter(undefined, region => {
    keys.addHole(coveredUntil, region.start)
    coveredUntil = region.end || afterAllKeys
    if (!isAvailable(leadership, region, silent)) {
      keys.addRegion(region, silent)
      if (++found.unavailable <= examplesMax) found.examples.push(region.regionId)
    }
    const wanted = rulesOf(config, region.peerCount).at(region.start).voters
    const isDown = (peerId: number): boolean => region.down.some(one => one.peerId === peerId)
    const live = region.peers().filter(peer => keepsVote(peer) && !silent.has(peer.storeId) && !isDown(peer.peerId))
    if (live.length < wanted) found.underReplicated++
    return true
  })
  if (health.holes > 0) keys.addHole(coveredUntil, afterAllKeys)
  return found
}
