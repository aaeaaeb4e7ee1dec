/** The handlers of PD's HTTP routes for nodes. */
import { notFound } from '../../common/http/api-error.js'
import { nodeStatuses, type NodeStatus } from '../../pd/core/stores/node-status.js'
import { noNodeText, type NodeView } from '../../pd/core/stores/nodes.js'
import { schedulingStatus } from '../../pd/schedule-requests/schedule-views.js'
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

export const list: Handler = call => {
  const { all, keepsVotersApart, warning } = call.leader.nodes
  return { count: all.length, one_voter_per_node: keepsVotersApart, warning, nodes: statuses(call, all).map(nodeJson) }
}

export const one: Handler = async call => {
  const node = named(call)
  const status = statuses(call, [node])[0]!
  const { obstacles } = await call.rpc('Explain', { subject: 'node-stop', name: node.name })
  return { ...nodeJson(status), is_safe_to_stop: obstacles.length === 0, stop_obstacles: obstacles }
}

export const remove: Handler = async call => {
  const action = call.flag('force') ? 'force-remove-node' : 'remove-node'
  await call.changeNode(
    { action, scheduler: named(call).name },
    reason => `the node cannot be drained: ${reason}. With ?force=true PD moves what it can`,
  )
  return 'The stores of the node are offline and are being drained.'
}

export const beginMaintenance: Handler = async call => {
  const action = call.flag('force') ? 'force-maintenance' : 'begin-maintenance'
  await call.changeNode({ action, scheduler: named(call).name }, reason =>
    call.flag('force') ? reason : `the node is not safe to stop: ${reason}. With ?force=true PD moves its leaders`,
  )
  return 'The node is in maintenance, and its leaders are being moved.'
}

export const endMaintenance: Handler = async call => {
  await call.changeNode({ action: 'end-maintenance', scheduler: named(call).name }, reason => reason)
  return 'The node can lead regions again.'
}
