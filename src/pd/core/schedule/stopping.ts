import type { StoreId } from '../../../common/ids.js'
import { haveMajority, votes, type PeerRef } from '../../../common/cluster/region.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import { lookupUnits, StepBudget, type Steps } from '../steps.js'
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

/** Why each store that is absent, or may be at any moment, does not count towards a quorum. */
function absencesIn({ cluster, views, nowMs }: Round): Map<StoreId, string> {
  const { conditions, liveness, settings } = cluster
  const absences = new Map<StoreId, string>()
  for (const [id, view] of views) {
    const isRemoved = view.meta.state === 'tombstone'
    const absence =
      isRemoved || !view.standing.isResponsive
        ? `store ${id} is ${isRemoved ? 'removed' : view.standing.liveness}`
        : liveness.isOverdue(id, nowMs)
          ? `store ${id} has missed a heartbeat`
          : conditions.has(id, 'stopping')
            ? `store ${id} is stopping`
            : view.node !== undefined && isInMaintenance(name => settings().isOn(name), view.node)
              ? `node ${view.node.name} is in maintenance`
              : undefined
    if (absence !== undefined) absences.set(id, absence)
  }
  return absences
}

/**
 * Why stopping these stores of one node would cost a region its quorum; empty if it would not. Another node that is stopping or in
 * maintenance counts as stopped, so that two nodes are never cleared for it at once. If a further store becomes absent during the
 * steps, they start again, so the result holds for the stores as they are in the last step.
 */
export function* stopObstacles(roundNow: () => Round, stores: readonly StoreId[]): Steps<readonly string[]> {
  const absences = new Map<StoreId, string>()
  for (let obstacles: readonly string[] | undefined; ;) {
    const round = roundNow()
    const before = absences.size
    for (const [id, absence] of absencesIn(round)) absences.set(id, absence)
    if (obstacles !== undefined && (obstacles.length > 0 || absences.size === before)) return obstacles
    obstacles = yield* quorumLosses(round.cluster.tree, new Set(stores), absences)
  }
}

/** A quick test for the usual region: three or more healthy voters, of which only one is on the given stores. */
function hasSpareVoter(region: RegionRecord, stopped: ReadonlySet<StoreId>): boolean {
  if (region.peerCount < 3 || !region.hasOnlyVoters || region.down.length + region.pending.length > 0) return false
  let count = 0
  for (let at = 0; at < region.peerCount; at++) if (stopped.has(region.storeAt(at))) count++
  return count <= 1
}

function* quorumLosses(
  tree: RegionTree,
  here: ReadonlySet<StoreId>,
  absences: ReadonlyMap<StoreId, string>,
): Steps<string[]> {
  const stopped = new Set([...here, ...absences.keys()])
  const isHere = ({ storeId }: PeerRef): boolean => here.has(storeId)
  const regionsByCause = new Map<string, Set<number>>()
  const budget = new StepBudget()
  for (const storeId of here) {
    // A copy, because the index reorders its regions between the steps.
    for (const id of [...tree.byStore.on(storeId)]) {
      if (budget.spend(lookupUnits)) yield
      const region = tree.byId(id)
      if (region === undefined || hasSpareVoter(region, stopped)) continue
      if (budget.spend()) yield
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
