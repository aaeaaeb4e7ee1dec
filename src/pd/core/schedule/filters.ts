/**
 * The schedulers' filters. Each returns why a region or store is not a candidate, or undefined if it is. A *refusal* is
 * lasting, and a *delay* ends when other moves finish.
 */
import type { StoreId } from '../../../common/ids.js'
import { conditionTable } from '../../../meta/conditions.js'
import { peerViewOf } from '../peer-view.js'
import { leaderRefusal, regionViolations, rulesOf } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { hasSpaceFor, isLowSpace, spaceText, type StoreSpace } from '../stores/store-space.js'
import type { Round } from './round.js'
import { meanOf, type StoreSums } from './store-sums.js'

export function leaderlessRefusal({ cluster }: Round, region: RegionRecord): string | undefined {
  return region.term > 0 && cluster.isLed(region) ? undefined : 'its leader has not reported'
}

export function busyRefusal(round: Round, region: RegionRecord): string | undefined {
  if (round.mergeTargets.has(region.regionId)) return 'a neighbour is being merged into it'
  const pending = round.cluster.operators.pendingOf(region.regionId)
  return pending === undefined
    ? leaderlessRefusal(round, region)
    : `${pending.name} is under way, by ${pending.by ?? pending.source}`
}

/** Without a size, a move would seem to cost nothing and to fit anywhere. Repairs do not wait for it. */
export const unmeasuredRefusal = (region: RegionRecord): string | undefined =>
  region.isMeasured ? undefined : 'its leader has not reported its size yet'

/** Balancers move replicas only of healthy regions that satisfy their rules. The replica checker handles the others. */
export function illRefusal({ cluster: { config }, views }: Round, region: RegionRecord): string | undefined {
  for (const peer of region.peers()) {
    const { isHealthy, isLost, isPending } = peerViewOf(peer, region, views, config, true)
    if (isLost || !isHealthy)
      return `its replica on store ${peer.storeId} ${isLost ? 'is to be replaced' : 'does not respond'}`
    if (isPending) return `its replica on store ${peer.storeId} has not caught up`
    if (peer.role !== 'voter' && peer.role !== 'learner') return 'its membership is changing'
  }
  return regionViolations(region, views, config, rulesOf(config, region.peerCount))[0]
}

// --- leaders -----------------------------------------------------------------------------------------------------

/** @param region  if given, only its voters count as alternatives to a slow store */
export function leaderTargetRefusal(round: Round, store: StoreSums, region?: RegionRecord): string | undefined {
  const { conditions } = round.cluster
  const { storeId } = store
  const { absence, leaderBar } = conditions.of(storeId)
  const refusal = absence ?? (region === undefined ? leaderBar : conditions.leaderBarIn(region, storeId))
  if (refusal !== undefined) return refusal
  const share = conditions.slow.shareOf(storeId, round.nowMs)
  const hasEnough = share < 1 && store.leaders >= share * meanOf(round.serving, one => one.leaders)
  return hasEnough ? `store ${storeId} was slow, and gets its leaders back gradually` : undefined
}

/** An election on a slow disk stops a region for several syncs, which better balance does not pay for. */
function electionRefusal({ cluster }: Round, store: StoreId): string | undefined {
  const isSlow = cluster.conditions
    .of(store)
    .conditions.some(({ kind }) => conditionTable[kind].slowsElections === true)
  return isSlow ? `an election on the slow disk of store ${store} would take too long` : undefined
}

/** Why this store could not take over the leadership now, regardless of the placement rules. */
export function transfereeRefusal(round: Round, region: RegionRecord, store: StoreSums): string | undefined {
  const { storeId } = store
  const peer = region.peerOn(storeId)
  if (peer?.role !== 'voter') return `store ${storeId} has no voter of this region`
  if (region.down.some(down => down.peerId === peer.peerId)) return `its replica on store ${storeId} does not respond`
  if (region.pending.includes(peer.peerId)) return `its replica on store ${storeId} has not caught up`
  const { conditions } = round.cluster
  const from = region.leaderStore
  const isEviction = from !== undefined && conditions.of(from).leaderBar !== undefined
  return (
    leaderTargetRefusal(round, store, isEviction ? region : undefined) ??
    (isEviction ? undefined : electionRefusal(round, storeId)) ??
    conditions.suspicionOf(storeId) ??
    conditions.refusals.refusal(from, storeId, round.nowMs, isEviction)
  )
}

export function grantRefusal({ cluster }: Round, { leaderStore: store }: RegionRecord): string | undefined {
  return store !== undefined && cluster.conditions.isGranted(store)
    ? `leaders are granted to store ${store}`
    : undefined
}

export const unstableRefusal = ({ cluster }: Round, region: RegionRecord, to: StoreId): string | undefined =>
  cluster.liveness.instability(region.leaderStore, to)

export function transferRefusal(round: Round, region: RegionRecord, to: StoreSums): string | undefined {
  return (
    transfereeRefusal(round, region, to) ??
    grantRefusal(round, region) ??
    unstableRefusal(round, region, to.storeId) ??
    leaderRefusal(region, region.peerOn(to.storeId)!, round.views, round.cluster.config)
  )
}

export function transferDelay(
  { cluster: { config, conditions } }: Round,
  { storeId, transfers }: StoreSums,
): string | undefined {
  return transfers < config.leaderScheduleLimit
    ? conditions.suspicionOf(storeId)
    : `store ${storeId} has ${transfers} transfers under way (leader-schedule-limit)`
}

// --- replicas ----------------------------------------------------------------------------------------------------

/** A store's expected space after the moves since its last report, those in progress, and `bytes` more. */
export function spaceAfter(
  { cluster }: Round,
  { storeId, view: { space }, weight }: StoreSums,
  bytes: number,
): StoreSpace {
  const { capacityBytes, availableBytes, reserveBytes, isDiskFull, storesOnDisk = 1 } = space
  const coming = weight - cluster.reportedWeight(storeId) + bytes
  return { capacityBytes, availableBytes: availableBytes - coming, reserveBytes, isDiskFull, storesOnDisk }
}

export function replicaTargetRefusal(round: Round, store: StoreSums, bytes = 0): string | undefined {
  const { storeId, view } = store
  const { conditions, config } = round.cluster
  const space = spaceAfter(round, store, bytes)
  const isShort = isLowSpace(space, view.regions, config) || !hasSpaceFor(space, 0)
  const { absence, replicaBar } = conditions.of(storeId)
  return (
    absence ??
    (isShort ? `store ${storeId} is short of space: ${spaceText(view.space)}` : replicaBar) ??
    conditions.failedTargets.reason(storeId, round.nowMs)
  )
}

export function moveDelay(round: Round, store: StoreSums, way: 'add' | 'remove'): string | undefined {
  const {
    cluster: { config },
    moving,
  } = round
  return moving < config.regionScheduleLimit
    ? storeDelay(round, store, way)
    : `${moving} replicas are being moved (region-schedule-limit)`
}

export function storeDelay({ cluster, nowMs }: Round, store: StoreSums, way: 'add' | 'remove'): string | undefined {
  const { config, limits, liveness, priority, conditions, joiningOn } = cluster
  const { storeId } = store
  if (way === 'add' && store.view.isBusy) return `store ${storeId} is busy`
  const moves = way === 'add' ? store.incoming + joiningOn(storeId) : store.outgoing
  if (moves >= config.maxPendingPeers) return `store ${storeId} has ${moves} moves under way (max-pending-peer-count)`
  const stats = liveness.statsOf(storeId)
  const snapshots = Math.max(stats?.snapshotsReceiving ?? 0, stats?.snapshotsSending ?? 0)
  if (snapshots >= config.maxSnapshots)
    return `store ${storeId} has ${snapshots} raft snapshots under way (max-snapshot-count)`
  return conditions.suspicionOf(storeId) ?? priority.refusal(0, nowMs) ?? limits.refusal(storeId, way, nowMs)
}
