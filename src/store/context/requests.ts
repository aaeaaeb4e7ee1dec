import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionError, ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { regionContains, regionCovers, type Region } from '../../common/cluster/region.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { RequestContext, RequestExtras } from '../../wire/messages.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from './shared.js'

/** The most neighbours that an EpochNotMatch error lists besides the requested region. A split creates its new regions on the left. */
const neighboursMax = 16

/** The key format that this cluster stores: kvproto's API V2, with key modes and keyspaces. */
const apiVersion = 2

/** What it takes to find and check the peer of a request. */
export type PeerLookup = Pick<StoreShared, 'deps' | 'elections' | 'peers' | 'table'>

/** Finds the leader peer for a request. It runs the checks of TiKV's `check_region_epoch` and related functions, in the same order. */
export const leaderFor = (
  shared: PeerLookup,
  context: RequestContext,
  range: RequestRange,
): Result<Peer, ServerError> => peerFor(shared, context, range, true)

/** Like leaderFor, for a read that any replica may serve. */
export const replicaFor = (
  shared: PeerLookup,
  context: RequestContext,
  range: RequestRange,
): Result<Peer, ServerError> => peerFor(shared, context, range, false)

function peerFor(
  shared: PeerLookup,
  context: RequestContext,
  range: RequestRange,
  mustLead: boolean,
): Result<Peer, ServerError> {
  const { extras } = context
  const misaddressed = extras === undefined ? undefined : validateAddress(extras, shared.deps.storeId)
  if (misaddressed !== undefined) return err(misaddressed)
  const peer = shared.peers.get(context.regionId)
  if (peer === undefined) return err({ kind: 'RegionNotFound', regionId: context.regionId })
  const { region } = peer
  if (context.peerId !== 0 && context.peerId !== peer.peerId) {
    return err({ kind: 'MismatchPeerId', requestPeerId: context.peerId, storePeerId: peer.peerId })
  }
  if (mustLead && !peer.isLeader) {
    shared.elections.prioritize(peer)
    return err(peer.notLeader())
  }
  // While a Raft snapshot is being installed, the rows are incomplete.
  if (region === undefined || peer.isInstalling)
    return err({ kind: 'RegionNotInitialized', regionId: context.regionId })
  if (extras !== undefined) {
    const isOtherTerm = extras.term !== 0 && extras.term !== peer.node.term
    if (isOtherTerm || context.permit?.isCancelled === true) return err({ kind: 'StaleCommand' })
  }
  if (context.epoch.version !== region.epoch.version) return err(epochNotMatch(shared, region, context.epoch.version))
  if (peer.isMerging) return err({ kind: 'ProposalInMergingMode', regionId: context.regionId })
  const wrong = keyOutside(region, range)
  if (wrong !== undefined) return err(wrong)
  return ok(peer)
}

/** Checks that the request's store id and API version match this store. */
function validateAddress(
  { storeId, apiVersion: requested }: RequestExtras,
  actualStoreId: StoreId,
): ServerError | undefined {
  if (storeId !== 0 && storeId !== actualStoreId)
    return { kind: 'StoreNotMatch', requestStoreId: storeId, actualStoreId }
  if (requested === 0 || requested === apiVersion) return undefined
  return { kind: 'InvalidArgument', reason: `this store uses API version ${apiVersion}, not ${requested}` }
}

/** Rejects a stale read with DataIsNotReady. The store tracks no safe timestamp, so it cannot know that an old state is complete. */
export function staleReadRefusal({ regionId, peerId, extras }: RequestContext): RegionError | undefined {
  return extras?.readMode === 'stale' ? { kind: 'DataIsNotReady', regionId, peerId, safeTs: tsZero } : undefined
}

export function epochNotMatch(shared: Pick<StoreShared, 'table'>, region: Region, requestVersion: number): RegionError {
  const splits = Math.min(neighboursMax, Math.max(0, region.epoch.version - requestVersion))
  return { kind: 'EpochNotMatch', currentRegions: [region, ...shared.table.leftNeighbours(region, splits)] }
}

function keyOutside(region: Region, range: RequestRange): RegionError | undefined {
  const { regionId, startKey, endKey } = region
  if (range.isWhole === true) return undefined
  const isInside = range.single ? regionContains(region, range.start) : regionCovers(region, range.start, range.end)
  if (isInside) return undefined
  const key = range.single || compareBytes(range.start, startKey) < 0 ? range.start : (range.last ?? range.end)
  return { kind: 'KeyNotInRegion', regionId, key, startKey, endKey }
}

export const stoppedError: ServerError = { kind: 'ServerIsBusy', reason: 'the store is shutting down', backoffMs: 100 }

export const stuckError: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'rows of this replica are damaged: waiting for another replica to lead',
  backoffMs: 200,
}
