import { addressOf, memberAt } from '../client/pd-leader.js'
import { listText } from '../common/error-text.js'
import { type Obstacle, obstaclesOf } from '../common/obstacles.js'
import { pdVotersOf } from '../common/quorum.js'
import { pdQuorumObstacles, type PdVoter } from '../pd/core/member-hosts.js'
import { nodeStatuses } from '../pd/core/stores/node-status.js'
import { Nodes, type NodeView } from '../pd/core/stores/nodes.js'
import type { Connection } from '../client/connect/connection.js'
import { CommandError } from '../runtime/process/command-error.js'
import { attemptOf } from '../transport/api.js'
import type { Member } from '../wire/messages.js'

const probeMsMax = 1_500

/**
 * Why stopping a node's host, or some members, would cost PD its quorum. If PD's leader sees no such obstacle, this asks the members
 * directly: one may have failed too recently for the leader to know.
 * @param ofPd  all obstacles that the leader has reported
 * @param stopped  the names of members that stop, wherever they run
 */
export async function quorumObstacles(
  connection: Connection,
  node: NodeView | undefined,
  ofPd: readonly Obstacle[],
  stopped: readonly string[] = [],
): Promise<readonly Obstacle[]> {
  const { pd } = connection
  const [members, stores, scheduling] = await Promise.all([pd.getMembers(), pd.getStores(), pd.getScheduling()])
  const names = members.map(({ name }) => name)
  const unknown = stopped.find(name => !names.includes(name))
  if (unknown !== undefined)
    throw new CommandError('NotFound', `there is no PD member ${JSON.stringify(unknown)}; there are ${listText(names)}`)
  const known = ofPd.find(({ kind }) => kind === 'pd-quorum')
  if (known !== undefined) return [known]
  const voters = await Promise.all(pdVotersOf(members).map(member => probe(connection, members, member)))
  const nodes = new Nodes(stores, { hostParents: scheduling.hostParents })
  const absenceOf = (other: NodeView): string | undefined =>
    nodeStatuses([other], scheduling, [])[0]!.state === 'maintenance'
      ? `node ${other.name} is in maintenance`
      : undefined
  const own = node && (nodes.of(node.stores[0]!.storeId) ?? node)
  const texts = pdQuorumObstacles(own, nodes.all, voters, absenceOf, stopped)
  // Until its removal is committed, a member may still count in the old half of a joint configuration.
  const leaving = members.find(({ role }) => role === 'leaving')
  const isUnknown = texts.length === 0 && leaving !== undefined && stopped.some(name => name !== leaving.name)
  return obstaclesOf('pd-quorum', isUnknown ? [`PD is still removing its member ${leaving.name}`] : texts)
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
  // A member that knows no leader is still starting, or is cut off from the others.
  const isResponding =
    results.length === 0 ||
    results.some(call => call.answered && call.result.ok && call.result.value.members.some(one => one.isLeader))
  return { name, urls: [...peerUrls, ...clientUrls], machineNames: [], isResponding }
}
