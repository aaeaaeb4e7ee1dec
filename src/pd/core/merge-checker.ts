import { peerId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { Operator } from '../../wire/messages.js'
import type { OperatorPlan } from './operators/operator-steps.js'
import { borderRefusal, type PlacementConfig } from './placement.js'
import type { RegionRecord } from './regions/region-record.js'
import { keyspaceIn, spaceOf } from '../../common/tenant.js'
import { keyBytes, keyText } from './key-text.js'

/** Names in backticks are the configuration keys, as in TiKV's PD. Sizes are in bytes. */
export interface MergeConfig {
  /** `enable-region-merge`: whether regions may be merged at all. */
  readonly enableRegionMerge: boolean
  /** `max-merge-region-size`: a larger region is not merged away. 0 disables automatic merges. */
  readonly maxMergeRegionBytes: number
  /** The setting `max-merge-region-keys`. */
  readonly maxMergeRegionKeys: number
  /** `split-merge-interval`: no automatic merge happens for this long after a split, or after a PD leader change. */
  readonly splitMergeIntervalMs: number
  /** `merge-schedule-limit`: the number of concurrent automatic merges. */
  readonly mergeScheduleLimit: number
}

/** As in TiKV's PD: a region larger than this is never a merge target, however small the source. */
const targetBytesMin = 500 << 20
const targetShare = 4

/** The limits beyond which a merged region would be split again. */
export interface MergeBounds {
  /** The stores' split size. Infinity if no store has reported one. */
  readonly bytes: number
  readonly keys: number
  /** The placement rules; undefined if the same rules apply to all keys. */
  readonly rules: PlacementConfig['rules']
  /** Whether a keyspace has a grant. Absent: none has. */
  readonly isGranted?: (keyspace: number) => boolean
  /** Whether a region's voters are in different copysets. Absent: there are no copysets. */
  readonly isOutsideCopysets?: (region: RegionRecord) => boolean
}

/** The length of the engine key at which a keyspace starts. */
const keyspaceBorderLength = 9

/** A region counts as small below 1/n of the split size. */
const smallShare = 4

export type MergeOperator = Extract<Operator, { kind: 'mergeRegion' }>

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
  return (
    others.every(({ role }) => role === 'learner') &&
    others.length <= learners &&
    peers.length - others.length >= voters
  )
}

/**
 * The reason why a merge, automatic or manual, is impossible now; undefined if it is possible.
 * @param isMoving  the source's replicas are being moved to the target's stores
 */
export function validateMerge(
  source: RegionRecord,
  target: RegionRecord | undefined,
  rules: MergeBounds['rules'],
  isMoving = false,
): string | undefined {
  if (target === undefined) return 'PD does not know the region to merge into'
  if (!touches(source, target) && !touches(target, source))
    return `region ${target.regionId} is not adjacent to region ${source.regionId}`
  const refusal = borderRefusal(source, target, rules === undefined ? {} : { rules })
  if (refusal !== undefined) return refusal
  // Only the target's leader knows whether every store has applied the split that created it. A store without a replica of the target
  // gives up its replica of the source, which the late split's child would need for the merge.
  if (target.term === 0) return `region ${target.regionId} has not reported yet`
  if (!isMoving) return illText(source, rules) ?? illText(target, rules)
  return source.down.length > 0 ? `a replica of region ${source.regionId} does not respond` : illText(target, rules)
}

/** The transactional keys of a keyspace with a grant share no region with other keys (tenancy/store/tenant-regions.ts). */
export function tenantRefusal(
  source: RegionRecord,
  target: RegionRecord,
  { isGranted }: MergeBounds,
): string | undefined {
  const border = touches(source, target) ? target.start : source.start
  if (isGranted === undefined || border.length !== keyspaceBorderLength) return undefined
  const above = keyspaceIn('txn', keyBytes(border))
  if (above === undefined || border !== keyText(spaceOf('txn', above).start)) return undefined
  const granted = [above - 1, above].find(isGranted)
  return granted === undefined
    ? undefined
    : `keyspace ${granted} has a grant, and shares no region with another keyspace`
}

/** The target's peers on stores that have no replica of the source. */
export function missingStores(source: RegionRecord, target: RegionRecord): readonly PeerRef[] {
  const there = new Set(source.peers().map(({ storeId }) => storeId))
  return target.peers().filter(({ storeId }) => !there.has(storeId))
}

/**
 * Moves the source's replicas to the target's stores, each in the role that the target has there, and then merges.
 * @param ids  one new peer id for each of `missingStores`
 */
export function mergePlan(source: RegionRecord, target: RegionRecord, ids: readonly number[]): OperatorPlan {
  const place = { regionId: source.regionId, epoch: { confVer: source.confVer, version: source.version } }
  const merge: MergeOperator = { kind: 'mergeRegion', ...place, target: target.regionId }
  const roles = new Map(target.peers().map(({ storeId, role }) => [storeId, role]))
  const added = missingStores(source, target).map(
    ({ storeId }, at): PeerRef => ({ peerId: peerId(ids[at]!), storeId, role: 'learner' }),
  )
  // A replica that must be removed is demoted to a learner first.
  const asWanted = (peer: PeerRef): PeerRef => ({ ...peer, role: roles.get(peer.storeId) ?? 'learner' })
  const changed = [...added, ...source.peers()].filter(peer => asWanted(peer).role !== peer.role).map(asWanted)
  const removed = source
    .peers()
    .filter(({ storeId }) => !roles.has(storeId))
    .map(asWanted)
  const steps: Operator[] = [
    ...added.map((peer): Operator => ({ kind: 'addLearner', ...place, peer })),
    ...(changed.length === 0 ? [] : [{ kind: 'changePeers', ...place, peers: changed } as const]),
    ...removed.map((peer): Operator => ({ kind: 'removePeer', ...place, peer })),
  ]
  const [first = merge, ...rest] = [...steps, merge]
  return { name: merge.kind, steps: [first, ...rest] }
}

/** Whether a region is small enough to be merged into a neighbour. */
export const isSmall = (region: RegionRecord, config: MergeConfig, { bytes, keys }: MergeBounds): boolean =>
  region.isMeasured &&
  region.approximateBytes <= Math.min(config.maxMergeRegionBytes, bytes / smallShare) &&
  region.approximateKeys <= Math.min(config.maxMergeRegionKeys, keys / smallShare)

/**
 * Chooses the smaller neighbour as the merge target, unless the result would be split again. The result stays on the target's stores, so a
 * neighbour within a copyset comes first.
 * @param neighbours  the known neighbours that have no operator in progress
 * @returns the target, or the reason why there is none
 */
export function targetFor(
  source: RegionRecord,
  neighbours: readonly RegionRecord[],
  config: MergeConfig,
  bounds: MergeBounds,
): RegionRecord | string {
  const bytesMax = Math.min(Math.max(targetBytesMin, targetShare * config.maxMergeRegionBytes), bounds.bytes)
  const isTooLarge = (target: RegionRecord): boolean =>
    target.approximateBytes + source.approximateBytes > bytesMax ||
    target.approximateKeys + source.approximateKeys > bounds.keys
  const reasons: string[] = []
  const able = neighbours.filter(target => {
    const reason =
      validateMerge(source, target, bounds.rules) ??
      tenantRefusal(source, target, bounds) ??
      (target.isMeasured ? undefined : `region ${target.regionId} has not reported its size yet`) ??
      (isTooLarge(target) ? `region ${target.regionId} is too large to be the target` : undefined)
    if (reason !== undefined) reasons.push(reason)
    return reason === undefined
  })
  const outside = (region: RegionRecord): number => Number(bounds.isOutsideCopysets?.(region) === true)
  const [best] = able.sort(
    (left, right) =>
      outside(left) - outside(right) ||
      left.approximateBytes - right.approximateBytes ||
      left.regionId - right.regionId,
  )
  return best ?? reasons[0] ?? 'its neighbours are busy'
}
