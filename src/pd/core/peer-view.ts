import type { StoreId } from '../../common/ids.js'
import { damagedDownSeconds, type PeerRef } from '../../common/cluster/region.js'
import type { RegionRecord } from './regions/region-record.js'
import type { StoreView } from './stores/store-view.js'

export interface PeerView {
  readonly peer: PeerRef
  /** The replica is lost or its store is being removed, so it must be replaced. A short silence does not count. */
  readonly isLost: boolean
  /** Whether the replica would respond now, as far as PD knows. */
  readonly isHealthy: boolean
  readonly isPending: boolean
  readonly isLeader: boolean
}

/**
 * Why a step should no longer wait for a replica: PD, or the region's leader, has had no message from it for `storeDisconnectMs`.
 * @returns undefined if both have heard from the replica
 */
export function silenceOf(
  { peerId, storeId }: PeerRef,
  region: RegionRecord,
  stores: ReadonlyMap<StoreId, StoreView>,
  config: { readonly storeDisconnectMs: number },
): string | undefined {
  const standing = stores.get(storeId)?.standing
  if (standing?.isSilent === true) return `store ${storeId} is ${standing.liveness}`
  const seconds = region.down.find(entry => entry.peerId === peerId)?.downSeconds ?? 0
  const isSilent = seconds !== damagedDownSeconds && 1_000 * seconds >= config.storeDisconnectMs
  return isSilent ? `store ${storeId} has not responded to the region's leader for ${seconds} s` : undefined
}

/** @param isReporting  the region's leader has just sent a heartbeat */
export function peerViewOf(
  peer: PeerRef,
  region: RegionRecord,
  stores: ReadonlyMap<StoreId, StoreView>,
  config: { readonly maxStoreDownMs: number },
  isReporting: boolean,
): PeerView {
  const store = stores.get(peer.storeId)
  const downSeconds = region.down.find(entry => entry.peerId === peer.peerId)?.downSeconds ?? 0
  const downMs = downSeconds * 1000
  const isLeader = isReporting && peer.peerId === region.leaderId
  const isLost =
    store === undefined ||
    store.meta.state !== 'up' ||
    (!isLeader && (store.standing.isDown || downMs >= config.maxStoreDownMs))
  // The leader counts as alive if it has just sent a region heartbeat, whatever its store's heartbeat says.
  const isAlive = store !== undefined && store.meta.state !== 'tombstone' && store.standing.isResponsive
  const isHealthy = isLeader || (isAlive && (downMs === 0 || downSeconds === damagedDownSeconds))
  return {
    peer,
    isLost,
    isHealthy,
    isPending: region.pending.includes(peer.peerId),
    isLeader: peer.peerId === region.leaderId,
  }
}
