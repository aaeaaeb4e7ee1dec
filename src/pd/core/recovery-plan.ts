import { peerId, type RegionId, type StoreId } from '../../common/ids.js'
import { epochIsStale, haveMajority, type Region } from '../../common/cluster/region.js'
import type { RegionRoute } from '../../wire/messages.js'
import type { ReplicaReport } from '../../wire/maintenance-messages.js'
import { allKeys, KeyCover, type Span } from './regions/key-cover.js'
import { RegionTree } from './regions/region-tree.js'

export interface Survivor extends ReplicaReport {
  readonly storeId: StoreId
}

export interface RecoverySurvey {
  readonly failed: ReadonlySet<StoreId>
  /** The replicas on all stores that have not failed. */
  readonly survivors: readonly Survivor[]
  /** The regions that PD knows, which may not include the lost ones. */
  readonly routes: readonly RegionRoute[]
}

/** A key range that has lost its quorum. */
export interface Loss extends Span {
  /** The replica to recover from; writes after the end of its log are lost. undefined if no replica is left, and all rows are lost. */
  readonly source: Survivor | undefined
  /** PD knows a later epoch than the source has applied. */
  readonly isBehind: boolean
}

export interface RecoveryStep {
  readonly action: 'replay' | 'drop' | 'refound' | 'fill'
  readonly replica: Survivor | undefined
  /** The key ranges that this step recovers. Each becomes a region. */
  readonly losses: readonly Loss[]
}

export interface RecoveryPlan {
  /** The steps that can run now, in any order. */
  readonly steps: readonly RecoveryStep[]
  /** The expected overall result, as far as it is known before logs are replayed. */
  readonly losses: readonly Loss[]
  /** Regions that still have a quorum but no leader. They are left to elect one. */
  readonly waiting: readonly RegionId[]
  /** Every key has a leader, PD's routes agree, and no replica of a lost region remains. */
  readonly isDone: boolean
  /** The epoch version for new regions. */
  readonly version: number
}

/** Added to the highest known version, because failed stores and clients may know of splits that no survivor does. */
const versionMargin = 1_000

const hasRows = ({ region }: Survivor): boolean => region.peers.length > 0
/** Orders replicas by Raft's rule for the most up-to-date log, with damaged ones last. */
const byLog = (left: Survivor, right: Survivor): number =>
  Number(left.isDamaged) - Number(right.isDamaged) ||
  right.lastTerm - left.lastTerm ||
  right.lastIndex - left.lastIndex ||
  left.storeId - right.storeId

/** Plans the next steps of unsafe recovery from the current state alone. The caller repeats it until `isDone`. */
export function planRecovery(survey: RecoverySurvey): RecoveryPlan {
  const { survivors, routes, failed } = survey
  const lost = lostRegions(survey)
  const isLost = ({ region }: { readonly region: Region }): boolean => lost.has(region.regionId)
  const served = new KeyCover(survivors.filter(one => one.isLeader && !isLost(one)).map(one => one.region))
  const isNeeded = ({ region }: { readonly region: Region }): boolean =>
    region.peers.length > 0 && served.gapsIn(region).length > 0
  const led = routes.filter(route => route.leader !== undefined && !failed.has(route.leader.storeId) && !isLost(route))
  const waiting = [...survivors.filter(one => !isLost(one)), ...led].filter(isNeeded).map(one => one.region)
  const remains = survivors.filter(isLost)
  const sources = remains.filter(isNeeded).sort(byLog)
  const best = new Set(new Map(sources.toReversed().map(one => [one.region.regionId, one])).values())
  const { refounds, losses, holes } = shareOut(sources, waiting, served, routes)
  const targets = new Set(remains.map(one => one.mergesInto))
  const mergeTargets = survivors.filter(one => targets.has(one.region.regionId))
  const step =
    (action: RecoveryStep['action']) =>
    (replica: Survivor): RecoveryStep => ({ action, replica, losses: [] })
  // Replays come first, because they may split and merge regions. Holes are filled last, when it is certain that they are holes.
  const replays = [...best].filter(one => one.hasTail).map(step('replay'))
  const steps =
    replays.length > 0
      ? replays
      : [
          ...refounds.map(one => (one.replica!.hasTail ? step('replay')(one.replica!) : one)),
          ...remains.filter(one => !isNeeded(one) && !isAwaited(one, mergeTargets, lost)).map(step('drop')),
          ...(sources.length > 0
            ? []
            : holes.map(hole => ({ action: 'fill', replica: undefined, losses: [hole] }) as const)),
        ]
  const isWhole = [served, new KeyCover(led.map(route => route.region))].every(
    cover => cover.gapsIn(allKeys).length === 0,
  )
  return {
    steps,
    losses: [...losses, ...holes],
    waiting: [...new Set(waiting.map(region => region.regionId))],
    isDone: isWhole && remains.length === 0,
    version:
      versionMargin + [...survivors, ...routes].reduce((most, { region }) => Math.max(most, region.epoch.version), 0),
  }
}

/** The regions without a majority in their newest known membership, and those frozen for a merge into such a region. */
function lostRegions({ failed, survivors, routes }: RecoverySurvey): ReadonlySet<RegionId> {
  const newest = new Map<RegionId, Survivor>()
  const isNewer = ({ regionId, epoch }: Region): boolean =>
    !newest.has(regionId) || epochIsStale(newest.get(regionId)!.region.epoch, epoch)
  for (const one of survivors) if (hasRows(one) && isNewer(one.region)) newest.set(one.region.regionId, one)
  const lost = new Set<RegionId>()
  for (const { region } of [...newest.values(), ...routes.filter(route => isNewer(route.region))]) {
    if (!haveMajority(region.peers, peer => !failed.has(peer.storeId))) lost.add(region.regionId)
  }
  for (const [id, { mergesInto }] of newest)
    if (mergesInto !== 0 && (lost.has(mergesInto) || !newest.has(mergesInto))) lost.add(id)
  return lost
}

/** Whether a live region's replica on the same store has yet to apply the merge that absorbs this one. */
const isAwaited = (
  { mergesInto, storeId }: Survivor,
  survivors: readonly Survivor[],
  lost: ReadonlySet<RegionId>,
): boolean =>
  mergesInto !== 0 &&
  !lost.has(mergesInto) &&
  survivors.some(one => one.storeId === storeId && one.region.regionId === mergesInto)

/**
 * Assigns each unserved key to the region with the highest version that covers it. Recreating regions from a replica (`refound`)
 * deletes its other rows, so that step waits until all higher-version regions that cover them are serving.
 * @param sources  sorted with the best log first
 */
function shareOut(
  sources: readonly Survivor[],
  waiting: readonly Region[],
  served: KeyCover,
  routes: readonly RegionRoute[],
): { readonly refounds: readonly RecoveryStep[]; readonly losses: readonly Loss[]; readonly holes: readonly Loss[] } {
  const known = new RegionTree()
  const recovered = new KeyCover(sources.map(({ region }) => region))
  for (const { region } of routes) if (recovered.overlaps(region)) known.putRegion(region, peerId(0))
  const claims = [
    ...waiting.map(region => ({ region, source: undefined })),
    ...sources.map(source => ({ region: source.region, source })),
  ]
  const claimed = new KeyCover()
  const refounds: RecoveryStep[] = []
  const losses: Loss[] = []
  for (const { region, source } of claims.sort(
    (left, right) => right.region.epoch.version - left.region.epoch.version,
  )) {
    const open = served.gapsIn(region)
    if (source !== undefined) {
      const own = open
        .flatMap(span => claimed.gapsIn(span))
        .map(span => ({
          ...span,
          source,
          isBehind: known.scan(span.startKey, span.endKey, Infinity).some(other => epochIsStale(region.epoch, other)),
        }))
      losses.push(...own)
      if (!open.some(span => claimed.overlaps(span))) refounds.push({ action: 'refound', replica: source, losses: own })
    }
    claimed.add(region)
  }
  const holes = served
    .gapsIn(allKeys)
    .flatMap(span => claimed.gapsIn(span))
    .map(span => ({ ...span, source: undefined, isBehind: false }))
  return { refounds, losses, holes }
}
