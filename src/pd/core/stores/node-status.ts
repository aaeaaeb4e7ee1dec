/** The status of each node, summed from that of its stores. `karst ctl node`, the HTTP API, the metrics and the dashboard share it. */
import { labelOf } from '../../../meta/labels.js'
import { nodeLabel } from '../../../meta/nodes.js'
import type { StoreHealth } from '../../../wire/messages.js'
import type { SchedulingStatus, StoreStatus } from '../../../wire/schedule-messages.js'
import type { NodeView } from './nodes.js'
import { isInMaintenance } from '../schedule/stopping.js'

export interface NodeStatus {
  readonly name: string
  /** The node ids of this node's stores: several if a `host` label groups nodes into one, and none for a store outside `karst node`. */
  readonly nodeIds: readonly string[]
  readonly state: 'serving' | 'maintenance' | 'removing'
  /** `degraded`: only some of its stores send heartbeats. */
  readonly liveness: 'up' | 'degraded' | 'down'
  readonly storeIds: readonly number[]
  readonly storesUp: number
  readonly leaders: number
  /** The number of replicas. */
  readonly regions: number
  readonly regionBytes: number
  /** Requests per second to the region leaders on this node. */
  readonly requests: number
  /** The node's disk capacity. A disk that several stores use counts once. */
  readonly capacityBytes: number
  readonly availableBytes: number
}

export function nodeStatuses(
  nodes: readonly NodeView[],
  { schedulers, stores }: SchedulingStatus,
  health: readonly StoreHealth[],
): readonly NodeStatus[] {
  const running = new Set(schedulers.filter(one => !one.isPaused).map(one => one.name))
  const statuses = new Map<number, StoreStatus>(stores.map(one => [one.storeId, one]))
  const spaces = new Map<number, StoreHealth['stats']>(health.map(one => [one.storeId, one.stats]))
  return nodes.map((node): NodeStatus => {
    const storeIds = node.stores.map(store => store.storeId)
    const sum = <Field extends string>(all: ReadonlyMap<number, Record<Field, number>>, field: Field): number =>
      storeIds.reduce<number>((total, id) => total + (all.get(id)?.[field] ?? 0), 0)
    // A store that has not reported to a new PD leader yet counts as up.
    const storesUp = storeIds.filter(id => ['up', 'unheard'].includes(statuses.get(id)?.liveness ?? '')).length
    return {
      name: node.name,
      nodeIds: [...new Set(node.stores.map(store => labelOf(store.labels, nodeLabel)))].filter(Boolean),
      state: node.stores.every(store => store.state === 'offline')
        ? 'removing'
        : storeIds.some(id => statuses.get(id)?.isInMaintenance) || isInMaintenance(name => running.has(name), node)
          ? 'maintenance'
          : 'serving',
      liveness: storesUp === storeIds.length ? 'up' : storesUp === 0 ? 'down' : 'degraded',
      storeIds,
      storesUp,
      leaders: sum(statuses, 'leaders'),
      regions: sum(statuses, 'regions'),
      regionBytes: sum(statuses, 'regionBytes'),
      requests: sum(statuses, 'requests'),
      capacityBytes: sum(spaces, 'capacityBytes'),
      availableBytes: sum(spaces, 'availableBytes'),
    }
  })
}
