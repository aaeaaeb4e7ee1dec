import type { StoreId } from '../../../common/ids.js'
import { haveMajority, votes } from '../../../common/cluster/region.js'
import type { PeerRef } from '../../../common/cluster/region.js'
import type { NodeView } from '../stores/nodes.js'
import type { Round } from './round.js'
import { evictionOf } from './scheduler-names.js'

const namedMax = 5

/** Whether a node is recorded as in maintenance, or the leaders of all its stores are evicted, as older tools do it. */
export const isInMaintenance = (isOn: (scheduler: string) => boolean, node: NodeView): boolean =>
  node.hasMaintenanceRecord || node.stores.every(({ storeId }) => isOn(evictionOf(storeId)))

/** Why a node's host may stop at any moment, although it still responds. */
export function plannedAbsence({ cluster: { conditions, settings } }: Round, node: NodeView): string | undefined {
  if (isInMaintenance(name => settings().isOn(name), node)) return `node ${node.name} is in maintenance`
  return node.stores.every(({ storeId }) => conditions.has(storeId, 'stopping'))
    ? `node ${node.name} is stopping`
    : undefined
}

/**
 * Why stopping all stores of a node would cost a region its quorum; empty if it would not. Another node that is stopping or in
 * maintenance counts as stopped, so that two nodes are never cleared for it at once.
 */
export function stopObstacles({ cluster, views, nowMs }: Round, node: NodeView): readonly string[] {
  const { tree, conditions, liveness, settings } = cluster
  const absences = new Map<StoreId, string>()
  for (const [id, view] of views) {
    const absence = !view.standing.isResponsive
      ? `store ${id} is ${view.standing.liveness}`
      : liveness.isOverdue(id, nowMs)
        ? `store ${id} has missed a heartbeat`
        : conditions.has(id, 'stopping')
          ? `store ${id} is stopping`
          : view.node !== undefined && isInMaintenance(name => settings().isOn(name), view.node)
            ? `node ${view.node.name} is in maintenance`
            : undefined
    if (absence !== undefined) absences.set(id, absence)
  }
  const isHere = ({ storeId }: PeerRef): boolean => views.get(storeId)?.node === node
  const regionsByCause = new Map<string, Set<number>>()
  for (const { storeId } of node.stores) {
    for (const id of tree.byStore.on(storeId)) {
      const region = tree.byId(id)!
      const voters = region.peers().filter(votes)
      const absenceOf = ({ peerId, storeId: store }: PeerRef): string | undefined =>
        absences.get(store) ??
        (region.down.some(down => down.peerId === peerId)
          ? `their replicas on store ${store} do not respond`
          : region.pending.includes(peerId)
            ? `their replicas on store ${store} have not caught up`
            : undefined)
      if (!voters.some(isHere) || haveMajority(voters, peer => !isHere(peer) && absenceOf(peer) === undefined)) continue
      const [cause = 'too few of their voters are on other nodes'] = voters.flatMap(peer =>
        isHere(peer) ? [] : (absenceOf(peer) ?? []),
      )
      regionsByCause.set(cause, (regionsByCause.get(cause) ?? new Set<number>()).add(id))
    }
  }
  return [...regionsByCause].map(([cause, ids]) => {
    const named = [...ids].slice(0, namedMax).join(', ')
    return `regions ${named}${ids.size > namedMax ? ` and ${ids.size - namedMax} more` : ''} would lose their quorum: ${cause}`
  })
}
