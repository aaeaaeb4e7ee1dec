import { peerId } from '../../common/ids.js'
import type { PeerRef } from '../../common/region.js'
import type { Operator } from '../../wire/messages.js'
import type { OperatorPlan } from './operator-steps.js'
import { borderRefusal } from './placement.js'
import type { PlacementConfig } from './placement.js'
import type { RegionRecord } from './region-record.js'

/** Outside names are PD's. Sizes in bytes. */
export interface MergeConfig {
  /** `enable-region-merge`: may regions be merged at all? */
  readonly enableRegionMerge: boolean
  /** `max-merge-region-size`: what holds more is large enough. 0: nothing is merged but by hand. */
  readonly maxMergeRegionBytes: number
  /** `max-merge-region-keys`. */
  readonly maxMergeRegionKeys: number
  /** `split-merge-interval`: for so long after a split, and after PD has a new leader, nothing is merged but by hand. */
  readonly splitMergeIntervalMs: number
  /** `merge-schedule-limit`: merges under way at a time, but by hand. */
  readonly mergeScheduleLimit: number
}

/** PD's: a region that holds more takes nobody, however small. */
const targetBytesMin = 500 << 20
const targetShare = 4

/** Where a region would be cut again. */
export interface MergeBounds {
  /** What stores cut regions into. Infinity: nobody has told. */
  readonly bytes: number
  readonly keys: number
  /** undefined: the same hold everywhere. */
  readonly rules: PlacementConfig['rules']
}

/** A region is small below this share (one in …) of what it would be cut into. */
const smallShare = 4

export type MergeWish = Extract<Operator, { kind: 'mergeRegion' }>

const touches = (left: RegionRecord, right: RegionRecord): boolean => left.end !== '' && left.end === right.start

function illText(region: RegionRecord, rules: MergeBounds['rules']): string | undefined {
  const { regionId } = region
  if (region.leaderId === 0) return `region ${regionId} has no leader`
  if (region.down.length > 0) return `a replica of region ${regionId} does not respond`
  if (region.pending.length > 0) return `a replica of region ${regionId} has not caught up`
  return hasSettledRoles(region, rules) ? undefined : `the membership of region ${regionId} is being changed`
}

/** All replicas vote, except learners that the placement rules ask for. Any other learner is about to be promoted or removed. */
function hasSettledRoles(region: RegionRecord, rules: MergeBounds['rules']): boolean {
  const peers = region.peers()
  const others = peers.filter(({ role }) => role !== 'voter')
  if (others.length === 0) return true
  const { voters = 0, learners = 0 } = rules?.at(region.start) ?? {}
  return others.every(({ role }) => role === 'learner') && others.length <= learners && peers.length - others.length >= voters
}

/**
 * Why a region does not become part of another one now, whoever wishes it; undefined: it can.
 * @param isMoving  its replicas are on their way to where the target's are
 */
export function mergeMistake(
  source: RegionRecord, target: RegionRecord | undefined, rules: MergeBounds['rules'], isMoving = false,
): string | undefined {
  if (target === undefined) return 'PD does not know the region to merge into'
  if (!touches(source, target) && !touches(target, source)) return `region ${target.regionId} is not adjacent to region ${source.regionId}`
  const refusal = borderRefusal(source, target, rules === undefined ? {} : { rules })
  if (refusal !== undefined) return refusal
  if (!isMoving) return illText(source, rules) ?? illText(target, rules)
  return source.down.length > 0 ? `a replica of region ${source.regionId} does not respond` : illText(target, rules)
}

/** Stores that have a replica of the target and none of the source. */
export function missingStores(source: RegionRecord, target: RegionRecord): readonly PeerRef[] {
  const there = new Set(source.peers().map(({ storeId }) => storeId))
  return target.peers().filter(({ storeId }) => !there.has(storeId))
}

/**
 * Moves the source's replicas to the target's stores, each in the role that the target has there, and then merges.
 * @param ids  of as many new peers as `missingStores` tells
 */
export function mergePlan(source: RegionRecord, target: RegionRecord, ids: readonly number[]): OperatorPlan {
  const place = { regionId: source.regionId, epoch: { confVer: source.confVer, version: source.version } }
  const merge: MergeWish = { kind: 'mergeRegion', ...place, target: target.regionId }
  const roles = new Map(target.peers().map(({ storeId, role }) => [storeId, role]))
  const added = missingStores(source, target).map(({ storeId }, at): PeerRef => ({ peerId: peerId(ids[at]!), storeId, role: 'learner' }))
  // A replica that has to go becomes a learner first.
  const asWanted = (peer: PeerRef): PeerRef => ({ ...peer, role: roles.get(peer.storeId) ?? 'learner' })
  const changed = [...added, ...source.peers()].filter(peer => asWanted(peer).role !== peer.role).map(asWanted)
  const removed = source.peers().filter(({ storeId }) => !roles.has(storeId)).map(asWanted)
  const steps: Operator[] = [
    ...added.map((peer): Operator => ({ kind: 'addLearner', ...place, peer })),
    ...changed.length === 0 ? [] : [{ kind: 'changePeers', ...place, peers: changed } as const],
    ...removed.map((peer): Operator => ({ kind: 'removePeer', ...place, peer })),
  ]
  const [first = merge, ...rest] = [...steps, merge]
  return { name: merge.kind, steps: [first, ...rest] }
}

/** Is it small enough that its neighbour should take it? */
export const isSmall = (region: RegionRecord, config: MergeConfig, { bytes, keys }: MergeBounds): boolean =>
  region.term > 0 && region.approximateBytes <= Math.min(config.maxMergeRegionBytes, bytes / smallShare)
    && region.approximateKeys <= Math.min(config.maxMergeRegionKeys, keys / smallShare)

/**
 * The smaller one of two neighbours takes a small region, unless it would be cut again.
 * @param neighbours  those that are known, without those that somebody is at work on
 * @returns who takes it, or why nobody does
 */
export function targetFor(
  source: RegionRecord, neighbours: readonly RegionRecord[], config: MergeConfig, bounds: MergeBounds,
): RegionRecord | string {
  const bytesMax = Math.min(Math.max(targetBytesMin, targetShare * config.maxMergeRegionBytes), bounds.bytes)
  const isTooLarge = (target: RegionRecord): boolean =>
    target.approximateBytes + source.approximateBytes > bytesMax || target.approximateKeys + source.approximateKeys > bounds.keys
  const reasons: string[] = []
  const able = neighbours.filter(target => {
    const reason = mergeMistake(source, target, bounds.rules)
      ?? (target.term === 0 ? `region ${target.regionId} has not reported yet` : undefined)
      ?? (isTooLarge(target) ? `region ${target.regionId} is too large to be the target` : undefined)
    if (reason !== undefined) reasons.push(reason)
    return reason === undefined
  })
  const [best] = able.sort((left, right) => left.approximateBytes - right.approximateBytes || left.regionId - right.regionId)
  return best ?? reasons[0] ?? 'its neighbours are busy'
}
