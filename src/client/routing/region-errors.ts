import { ignore, unreachable } from '../../common/assert.js'
import type { RegionError } from '../../common/errors.js'
import { epochIsStale, peerOnStore, type PeerRef } from '../../common/cluster/region.js'
import type { BackoffKind } from '../flow/backoff.js'
import { LimitExceededError, type KarstError } from '../errors.js'
import type { RegionCache } from './region-cache.js'
import type { Route } from './route.js'
import type { RouteFinder } from './route-finder.js'
import type { StorePool } from './store-pool.js'

/** What a call does next. `hop` retries at once, and backs off only after several in a row. */
export type Reaction =
  | { readonly then: 'hop'; readonly pause: BackoffKind; readonly reason: string }
  | { readonly then: 'wait'; readonly pause: BackoffKind; readonly reason: string; readonly leastMs: number }
  | { readonly then: 'fail'; readonly error: KarstError }

interface Knowledge {
  readonly cache: RegionCache
  readonly finder: RouteFinder
  readonly pool: StorePool
}

const hop = (pause: BackoffKind, reason: string): Reaction => ({ then: 'hop', pause, reason })
const wait = (pause: BackoffKind, reason: string, leastMs = 0): Reaction => ({ then: 'wait', pause, reason, leastMs })

/** After this many responses with an older epoch than the cached one, the route is fetched from PD. */
const olderEpochsMax = 4

type Of<Kind extends RegionError['kind']> = Extract<RegionError, { kind: Kind }>

/**
 * Updates the cache from a region error, and decides how to continue, as client-go does (region_request.go). None of these
 * errors leaves a write's outcome unknown, so all except RaftEntryTooLarge are retried.
 */
export function reactTo(
  error: RegionError,
  route: Route,
  peer: PeerRef,
  known: Knowledge,
  isReplicaRead = false,
): Reaction {
  const reason = `${error.kind} at store ${peer.storeId}, region ${route.region.regionId}`
  switch (error.kind) {
    case 'NotLeader':
      return onNotLeader(error, route, peer, known, reason)
    case 'EpochNotMatch':
      return onEpochNotMatch(error, route, isReplicaRead ? route.leader : peer, known, reason)
    case 'RegionNotFound':
    case 'MismatchPeerId':
      return onReplicaGone(route, known, reason)
    // For an unknown region error, fetch the route again, which may help whatever the cause.
    case 'OtherRegionError':
    case 'KeyNotInRegion':
    case 'IsWitness':
    case 'BucketVersionNotMatch':
      known.cache.invalidate(route)
      return wait('regionMiss', reason)
    case 'StoreNotMatch':
      known.cache.invalidate(route)
      known.pool.refresh().catch(failure => ignore(failure, 'the pause and the next answer bring us back here'))
      return wait('regionMiss', reason)
    case 'ServerIsBusy':
      return wait('busy', `${reason}: ${error.reason}`, error.backoffMs)
    case 'StaleCommand':
      return wait('stale', reason)
    case 'ReadIndexNotReady':
      return wait('readIndex', `${reason}: ${error.reason}`)
    case 'DataIsNotReady':
    case 'MaxTimestampNotSynced':
    case 'ProposalInMergingMode':
      return wait('readIndex', reason)
    case 'RecoveryInProgress':
    case 'FlashbackInProgress':
    case 'FlashbackNotPrepared':
      return wait('busy', reason)
    case 'RegionNotInitialized':
      return wait('notInitialized', reason)
    case 'DiskFull':
      return wait('diskFull', `${reason}: ${error.reason}`)
    case 'RaftEntryTooLarge':
      return { then: 'fail', error: new LimitExceededError('entryBytesMax', error.entryBytes, error.limitBytes) }
    default:
      return unreachable(error, 'region error')
  }
}

function onNotLeader(error: Of<'NotLeader'>, route: Route, peer: PeerRef, known: Knowledge, reason: string): Reaction {
  const { leader } = error
  if (leader === undefined || leader.peerId === peer.peerId) {
    return leaderless(route, known, `${reason}, which knows no leader`)
  }
  const isMember = peerOnStore(route.region, leader.storeId)?.peerId === leader.peerId
  if (!isMember && known.cache.doubt(route))
    return hop('regionMiss', `${reason}: its leader is not in the client's cached route`)
  // Followers keep naming a dead leader until they have elected another.
  if (known.pool.isSuspect(leader.storeId))
    return leaderless(route, known, `${reason}: store ${leader.storeId} is unreachable`)
  if (!known.cache.switchLeader(route, leader)) route.setLeader(leader)
  return hop('noLeader', reason)
}

/** If PD's route is as stale as the cached one, tries the other replicas while refreshing it, because the whole region may be gone. */
function onReplicaGone(route: Route, known: Knowledge, reason: string): Reaction {
  if (!known.cache.doubt(route)) {
    route.setLeader(undefined)
    known.finder.refresh(route)
  }
  return wait('regionMiss', reason)
}

/** Tries the other peers in turn, and refreshes the route from PD after several rounds. */
function leaderless(route: Route, known: Knowledge, reason: string): Reaction {
  route.setLeader(undefined)
  if (route.missed()) known.finder.refresh(route)
  return wait('noLeader', reason)
}

function onEpochNotMatch(
  error: Of<'EpochNotMatch'>,
  route: Route,
  leader: PeerRef | undefined,
  { cache, finder }: Knowledge,
  reason: string,
): Reaction {
  const theirs = error.currentRegions.find(region => region.regionId === route.region.regionId)
  if (theirs !== undefined && epochIsStale(theirs.epoch, route.region.epoch)) {
    // The peer has not applied the newer epoch yet, or no longer leads. The other peers know which.
    route.setLeader(undefined)
    // If that goes on, the epoch may be gone for good, because the cluster was started from an older copy of its folders.
    if (++route.olderEpochs % olderEpochsMax === 0) finder.refresh(route)
    return wait('epochBehind', `${reason}: the store is behind`)
  }
  for (const region of error.currentRegions) cache.insert(region, leader && peerOnStore(region, leader.storeId))
  // The response did not replace this route, so fetch it from PD.
  if (route.isCurrent) cache.invalidate(route)
  return error.currentRegions.length === 0 ? wait('regionMiss', reason) : hop('regionMiss', reason)
}
