import { addressOf, memberAt } from '../client/pd-leader.js'
import type { Obstacle } from '../common/obstacles.js'
import { obstaclesOf } from '../common/obstacles.js'
import { pdVotersOf } from '../common/quorum.js'
import { pdQuorumObstacles } from '../pd/core/member-hosts.js'
import type { PdVoter } from '../pd/core/member-hosts.js'
import { nodeStatuses } from '../pd/core/stores/node-status.js'
import { Nodes } from '../pd/core/stores/nodes.js'
import type { NodeView } from '../pd/core/stores/nodes.js'
import type { Connection } from '../client/connect/connection.js'
import { attemptOf } from '../transport/api.js'
import type { Member } from '../wire/messages.js'

const probeMsMax = 1_500

/**
 * Why stopping a node's host would cost PD its quorum. If PD's leader sees no such obstacle, this asks the members directly: one
 * may have failed too recently for the leader to know, and a leader of release 0.4.0 does not check at all.
 * @param ofPd  all obstacles that the leader has reported
 */
export async function quorumObstacles(
  connection: Connection,
  node: NodeView,
  ofPd: readonly Obstacle[],
): Promise<readonly Obstacle[]> {
  const known = ofPd.filter(({ kind }) => kind === 'pd-quorum')
  if (known.length > 0) return known
  const { pd } = connection
  const [members, stores, scheduling] = await Promise.all([pd.getMembers(), pd.getStores(), pd.getScheduling()])
  const voters = await Promise.all(pdVotersOf(members).map(member => probe(connection, members, member)))
  const nodes = new Nodes(stores, { hostParents: scheduling.hostParents })
  const texts = pdQuorumObstacles(nodes.of(node.stores[0]!.storeId) ?? node, nodes.all, voters, other =>
    nodeStatuses([other], scheduling, [])[0]!.state === 'maintenance'
      ? `node ${other.name} is in maintenance`
      : undefined,
  )
  return obstaclesOf('pd-quorum', texts)
}

async function probe(
  connection: Connection,
  members: readonly Member[],
  { name, peerUrls, clientUrls, isLeader }: Member,
): Promise<PdVoter> {
  const results = await Promise.all(
    (isLeader ? [] : clientUrls).map(url =>
      connection
        .channel(addressOf(url), memberAt(members, addressOf(url)))
        .call('GetMembers', {}, attemptOf(probeMsMax)),
    ),
  )
  const isResponding = results.length === 0 || results.some(result => result.answered)
  return { name, urls: [...peerUrls, ...clientUrls], machineNames: [], isResponding }
}
