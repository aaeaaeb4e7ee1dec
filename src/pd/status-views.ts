/** What /status shows of a member. */
import type { PdNode } from './pd-node.js'

export function viewCluster(node: PdNode): object {
  return {
    id: node.clusterId.toString(),
    max_peer_count:
      node.state.scheduling.tuning.settings['maxReplicas'] ?? (node.leadership ?? node).config.maxReplicas,
    is_bootstrapped: node.state.isBootstrapped,
    region_count: node.leadership?.tree.size ?? 0,
    store_count: node.state.stores.size,
  }
}

export function viewStatus(node: PdNode): object {
  const raft = node.describe()
  const tso = node.leadership?.tso
  return {
    raft: { ...raft },
    is_leader: node.isLeader,
    has_lease: node.hasLease,
    tso:
      tso === undefined
        ? null
        : { physical_ms: tso.physicalMs, bound_ms: tso.boundMs, clock_ahead_ms: tso.forwardJumpMs },
  }
}
