/** The handlers of PD's HTTP routes for nodes. */
import { invalid, notFound } from '../../../common/http/api-error.js'
import { nodeStatuses } from '../../../pd/core/node-status.js'
import type { NodeStatus } from '../../../pd/core/node-status.js'
import { noNodeText } from '../../../pd/core/nodes.js'
import type { NodeView } from '../../../pd/core/nodes.js'
import { schedulingStatus } from '../../../pd/scheduling/schedule-views.js'
import type { Call, Handler } from './call.js'

function named(call: Call): NodeView {
  const [{ nodes }, name] = [call.leader, call.param('name').text()]
  const node = nodes.named(name)
  if (node === undefined) throw notFound(noNodeText(name, nodes))
  return node
}

const statuses = ({ leader }: Call, nodes: readonly NodeView[]): readonly NodeStatus[] =>
  nodeStatuses(nodes, schedulingStatus(leader), leader.health.stores())

const nodeJson = (node: NodeStatus): object => ({
  name: node.name,
  node_ids: node.nodeIds,
  state: node.state,
  liveness: node.liveness,
  store_ids: node.storeIds,
  stores_up: node.storesUp,
  leader_count: node.leaders,
  region_count: node.regions,
  region_bytes: node.regionBytes,
  requests: node.requests,
  capacity_bytes: node.capacityBytes,
  available_bytes: node.availableBytes,
})

const obstaclesOf = async (call: Call, subject: 'node' | 'node-stop', { name }: NodeView): Promise<readonly string[]> =>
  (await call.ask('Explain', { subject, name })).obstacles

export const list: Handler = call => {
  const { all, keepsVotersApart, warning } = call.leader.nodes
  return { count: all.length, one_voter_per_node: keepsVotersApart, warning, nodes: statuses(call, all).map(nodeJson) }
}

export const one: Handler = async call => {
  const node = named(call)
  const status = statuses(call, [node])[0]!
  const obstacles = await obstaclesOf(call, 'node-stop', node)
  return { ...nodeJson(status), is_safe_to_stop: obstacles.length === 0, stop_obstacles: obstacles }
}

export const remove: Handler = async call => {
  const node = named(call)
  const obstacles = call.flag('force') ? [] : await obstaclesOf(call, 'node', node)
  if (obstacles.length > 0)
    throw invalid(`the node cannot be drained: ${obstacles.join('; ')}. With ?force=true PD moves what it can`)
  await Promise.all(
    node.stores
      .filter(store => store.state === 'up')
      .map(store =>
        call.ask('PutStore', { store: { ...store, state: 'offline' }, force: false, incarnation: 0, previous: [] }),
      ),
  )
  return 'The stores of the node are offline and are being drained.'
}

export const beginMaintenance: Handler = async call => {
  const node = named(call)
  const obstacles = call.flag('force') ? [] : await obstaclesOf(call, 'node-stop', node)
  if (obstacles.length > 0)
    throw invalid(`the node is not safe to stop: ${obstacles.join('; ')}. With ?force=true PD moves its leaders`)
  await call.change(
    ...node.stores.map(
      ({ storeId }) => ({ kind: 'add', name: `evict-leader-${storeId}`, start: '', end: '' }) as const,
    ),
  )
  return 'The node is in maintenance, and its leaders are being moved.'
}

export const endMaintenance: Handler = async call => {
  await call.change(
    ...named(call).stores.map(({ storeId }) => ({ kind: 'remove', name: `evict-leader-${storeId}` }) as const),
  )
  return 'The node can lead regions again.'
}
