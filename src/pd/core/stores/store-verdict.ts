/**
 * PD's verdict on each store. It joins liveness, the store's own conditions, the comparison with other stores and an operator's
 * orders, by the rows of meta/conditions.ts. Schedulers and reports read only this, so they cannot disagree.
 */
import type { StoreId } from '../../../common/ids.js'
import {
  byRank,
  conditionTable,
  DiskState,
  groupOf,
  isUnrestartable,
  knownConditions,
  type Bar,
  type Condition,
  type ConditionKind,
  type ConditionRow,
} from '../../../meta/conditions.js'
import { stalledReplicasMax, type StalledReplica, type StoreMeta, type StoreStats } from '../../../wire/messages.js'
import type { Liveness } from './store-liveness.js'

/** A larger clock offset is a problem. Wall clocks decide TTLs, which are in seconds. */
const clockAheadMsMax = 2_000
const slowScoreMax = 100

export interface StoreFacts {
  readonly meta: Pick<StoreMeta, 'storeId' | 'state'>
  readonly liveness: Liveness
  readonly silentMs: number
  /** Its last heartbeat. */
  readonly stats: StoreStats | undefined
  readonly isLowSpace: boolean
  readonly clockAheadMs: number
  /** Its disk's latency relative to the other nodes': 1 to 100, or 0 if unknown. */
  readonly score: number
  /** The score has been at its maximum for long enough to rule out a slowdown of all stores. */
  readonly isSlower: boolean
  /** Whether evict-slow-store is on. If not, the comparison bars nothing. */
  readonly evictsSlow: boolean
  /** The store for whose slowness evict-slow-store keeps leaders off this one: itself, or another of its node. */
  readonly slowStore: StoreId | undefined
  /** An operator has ordered its leaders away. */
  readonly isEvicted: boolean
}

/**
 * The part of a verdict that depends on no other store. The checkers decide with it whether a replica is lost and whether a quorum
 * survives a change. It is therefore computed anew for each of their passes, while the rest of a verdict is cached for a moment.
 */
export interface Standing {
  /** The word for reports. Decisions use the fields below. */
  readonly liveness: Liveness
  /** It sends heartbeats, so its replicas count towards quorums. */
  readonly isResponsive: boolean
  /** It is responsive and not being removed, so it can be a target. */
  readonly isServing: boolean
  /** No operator should wait for it any longer. A store that this leader has not heard from yet is still waited for. */
  readonly isSilent: boolean
  /** It has been silent for so long that its replicas are rebuilt elsewhere. */
  readonly isDown: boolean
  /** It will not return. A store that is only down, or only being drained, may. */
  readonly isGone: boolean
  /** It is low on space or full, and gets no new replicas. */
  readonly isShortOfSpace: boolean
}

export const standingOf = ({
  meta: { state },
  liveness,
  isLowSpace,
}: Pick<StoreFacts, 'meta' | 'liveness' | 'isLowSpace'>): Standing => ({
  liveness,
  isResponsive: liveness === 'up',
  isServing: liveness === 'up' && state === 'up',
  isSilent: liveness === 'disconnected' || liveness === 'down',
  isDown: liveness === 'down',
  isGone: state === 'tombstone' || (state === 'offline' && liveness === 'down'),
  isShortOfSpace: isLowSpace,
})

export interface StoreVerdict {
  /** Worst first. */
  readonly conditions: readonly Condition[]
  /** Why the store is no target for anything: it is silent, or being removed. */
  readonly absence: string | undefined
  /** Why it should receive no leaders, even if it is present. */
  readonly leaderBar: string | undefined
  /** Why it should receive no new replicas, even if it is present. */
  readonly replicaBar: string | undefined
  /** Why it should take no part in a merge. */
  readonly trouble: string | undefined
  /** How slow it is, as a rank among stores; 0 if it is not. Infinity if it cannot lead, whatever the others do. */
  readonly handicap: number
  /** Whether another store that can lead is strictly better. */
  readonly isOutranked: boolean
  /** 1 to 100, or 0 if unknown. */
  readonly slowScore: number
}

/** The replicas that a store lists as unable to apply. If its disk has a condition, those that the disk stalls are left out. */
export function unexplainedStalls({ stalledReplicas = [], conditions }: StoreStats): readonly StalledReplica[] {
  const listed = stalledReplicas.slice(0, stalledReplicasMax)
  const hasBadDisk = knownConditions(conditions).some(({ kind }) => groupOf(kind).startsWith('disk-'))
  return hasBadDisk ? listed.filter(stall => stall.source !== 'disk') : listed
}

/** Scripts may parse the problems about space, which have had this unit in every release. */
const mebibytesText = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`

function conditionsOf(facts: StoreFacts): Condition[] {
  const { meta, liveness, silentMs, stats, clockAheadMs, slowStore } = facts
  const { isResponsive, isShortOfSpace } = standingOf(facts)
  // A silent store's report is out of date. What would keep it from starting again still holds.
  const all = knownConditions(stats?.conditions).filter(one => isResponsive || isUnrestartable(one))
  const add = (kind: ConditionKind, detail = ''): void => {
    const at = all.findIndex(one => one.kind === kind)
    all[at < 0 ? all.length : at] = { kind, detail }
  }
  const silence = `${Math.round(silentMs / 1_000)} s`
  if (liveness !== 'up') add(liveness, liveness === 'unheard' ? `${silence} ago` : `no heartbeat for ${silence}`)
  if (meta.state === 'offline') add('offline')
  if (facts.isEvicted) add('evicted')
  if (slowStore !== undefined) add('was-slow')
  if (stats === undefined) return all.sort(byRank)
  if (stats.load?.isStopping === true) add('stopping')
  if (stats.isDiskFull || isShortOfSpace)
    add(
      stats.isDiskFull ? 'disk-full' : 'disk-low',
      `${mebibytesText(stats.availableBytes)} of ${mebibytesText(stats.capacityBytes)} are free`,
    )
  if (facts.isSlower && isResponsive) {
    const { syncMs = 0, applyMs = 0 } = stats.load ?? {}
    add('disk-slower', `${Math.round(syncMs)} ms for a sync of its log, ${Math.round(applyMs)} ms for its engine`)
  }
  const [stall] = isResponsive ? unexplainedStalls(stats) : []
  if (stall !== undefined) add('apply-stalled', `in region ${stall.regionId}, ${stall.reason}`)
  if (Math.abs(clockAheadMs) > clockAheadMsMax)
    add('clock', `${Math.abs(clockAheadMs / 1_000).toFixed(1)} s ${clockAheadMs > 0 ? 'ahead of' : 'behind'} PD's`)
  return all.sort(byRank)
}

/** The conditions that bar the store. PD's comparison counts from its first sign, because it is cheap to avoid a target. */
function barringOf({ evictsSlow, score }: StoreFacts, conditions: readonly Condition[]): readonly ConditionKind[] {
  const kinds = conditions.map(({ kind }) => kind).filter(kind => kind !== 'disk-slower')
  return evictsSlow && score === slowScoreMax ? ['disk-slower', ...kinds] : kinds
}

/**
 * Stores compare by their signal. Among equals, the one that PD measures as much slower is worse. That a store was slow earlier
 * counts only against healthy stores.
 */
function handicapOf({ meta }: StoreFacts, kinds: readonly ConditionKind[]): number {
  const rows = kinds.map(kind => conditionTable[kind])
  if (meta.state !== 'up' || rows.some(row => row.isAbsence === true || row.barsLeaders === 'always')) return Infinity
  const signal = Math.max(DiskState.Healthy, ...rows.map(row => row.signal ?? DiskState.Healthy))
  const isWorse = kinds.includes('disk-slower') || (signal === DiskState.Healthy && kinds.includes('was-slow'))
  return 2 * signal + Number(isWorse)
}

/** Whether the store itself has found its disk or its links slow or hung. */
const isMeasuredSlowness = ({ signal }: ConditionRow): boolean => signal === DiskState.Slow || signal === DiskState.Hung

function refusalText(
  { meta: { storeId }, slowStore }: StoreFacts,
  kind: ConditionKind | undefined,
): string | undefined {
  if (kind === undefined) return undefined
  if (kind === 'evicted') return `the leaders of store ${storeId} are evicted`
  if (kind === 'was-slow' && slowStore !== storeId)
    return `store ${storeId} is on the node of the slow store ${slowStore}`
  return `store ${storeId} ${conditionTable[kind].refusal ?? conditionTable[kind].text}`
}

/** Slowness bars a store only while a strictly better one can lead. Lack of space and an order do not depend on other stores. */
export function verdictsOf(stores: readonly StoreFacts[]): ReadonlyMap<StoreId, StoreVerdict> {
  const rated = stores.map(facts => {
    const conditions = conditionsOf(facts)
    const kinds = barringOf(facts, conditions)
    return { facts, conditions, kinds, handicap: handicapOf(facts, kinds) }
  })
  const best = rated.reduce((least, { handicap }) => Math.min(least, handicap), Infinity)
  return new Map(
    rated.map(({ facts, conditions, kinds, handicap }) => {
      const { storeId, state } = facts.meta
      const barOf = (column: (kind: ConditionKind) => Bar | undefined): string | undefined =>
        refusalText(
          facts,
          kinds.findLast(kind => column(kind) === 'always') ??
            (handicap > best ? kinds.find(kind => column(kind) === 'relative') : undefined),
        )
      const absence = kinds.findLast(kind => conditionTable[kind].isAbsence === true)
      const isSlow = kinds.some(kind => isMeasuredSlowness(conditionTable[kind]))
      const verdict: StoreVerdict = {
        conditions,
        absence: state === 'tombstone' ? `store ${storeId} is tombstone` : refusalText(facts, absence),
        leaderBar: barOf(kind => conditionTable[kind].barsLeaders),
        replicaBar: barOf(kind => conditionTable[kind].barsReplicas),
        trouble: refusalText(
          facts,
          kinds.find(
            kind => conditionTable[kind].barsLeaders !== undefined && conditionTable[kind].barsReplicas !== undefined,
          ),
        ),
        handicap,
        isOutranked: handicap > best,
        slowScore: isSlow ? slowScoreMax : facts.score,
      }
      return [storeId, verdict]
    }),
  )
}

/** `leaderBar` for one region, which only the stores of its voters can lead. */
export const leaderBarAmong = (verdict: StoreVerdict, voters: readonly StoreVerdict[]): string | undefined =>
  verdict.handicap === Infinity || voters.some(other => other.handicap < verdict.handicap)
    ? verdict.leaderBar
    : undefined
