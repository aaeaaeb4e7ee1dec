import { assert } from '../../common/assert.js'
import type { StoreShared } from '../context/shared.js'
import type { Peer } from '../replica/peer.js'

type Replicas = Pick<StoreShared, 'peers' | 'table'>

/**
 * Checks the rules between a peer's states (peer-status.ts), its Raft node and the store's tables. They hold at the end of
 * every turn. The simulator and the store's tests check the peers of each turn; see `StoreConfig.checksInvariants`.
 */
export function checkInvariants(replicas: Replicas, peer: Peer): void {
  const broken = brokenInvariant(replicas, peer)
  assert(broken === undefined, () => `region ${peer.regionId} (${peer.statusText}) breaks an invariant: ${broken}`)
}

function brokenInvariant({ peers, table }: Replicas, peer: Peer): string | undefined {
  const { state, node } = peer
  if ((peers.get(peer.regionId) === peer) === peer.isRemoved)
    return 'the store lists exactly the peers that are not removed'
  if (peer.isRemoved) return peer.queue.length > 0 ? 'a removed peer has no queued writes' : undefined
  const awaitsSnapshot = peer.isInstalling || node.pendingSnapshotIndex > 0
  if (peer.absorbed.length > 0 && !awaitsSnapshot) return 'only a Raft snapshot replaces other peers'
  const hasEntriesToApply = peer.applying.some(work => work.entries.length > 0)
  if (peer.isStuck && hasEntriesToApply) return 'a stuck peer has nothing to apply'
  if (state === undefined) {
    const needsRegion = peer.isLeader || peer.isClaimed || peer.isFreezing || peer.isStuck
    return needsRegion ? 'an uninitialized peer only follows' : undefined
  }
  if (peer.isInstalling && hasEntriesToApply) return 'no entry is applied to rows that a snapshot is replacing'
  if (state.visibleIndex > state.appliedIndex) return 'only applied entries are visible'
  if (peer.runsRaft && state.appliedIndex > node.committed) return 'only committed entries are applied'
  // An accepted snapshot reserves its own range at once.
  if (!awaitsSnapshot && table.get(peer.regionId)?.epoch.version !== state.region.epoch.version)
    return 'the region table has the range of each initialized peer'
  return undefined
}
