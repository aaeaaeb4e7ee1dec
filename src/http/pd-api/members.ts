import { listText } from '../../common/error-text.js'
import { priorityMax, priorityMin } from '../../pd/core/records.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import type { Member } from '../../wire/messages.js'
import type { Call, Handler } from './call.js'
import { apiErrorOf, invalid, notFound } from '../../common/http/api-error.js'

/** The members, with the URLs that gRPC returns on this port. */
async function membersOf({ host, node, port }: Call): Promise<readonly Member[]> {
  const urls = port === 'extra' ? await host.grpcUrls?.() : undefined
  return node.members().map(member => {
    const url = urls?.get(member.name)
    return url === undefined ? member : { ...member, clientUrls: [url] }
  })
}

const memberJson = ({ name, memberId, peerUrls, clientUrls, leaderPriority }: Member): object => ({
  name,
  member_id: memberId,
  peer_urls: peerUrls,
  client_urls: clientUrls,
  leader_priority: leaderPriority,
})

export const list: Handler = async call => {
  const members = await membersOf(call)
  const [leader] = members.filter(member => member.isLeader).map(memberJson)
  return { header: { cluster_id: call.node.clusterId }, members: members.map(memberJson), leader, etcd_leader: leader }
}

export const leader: Handler = async call =>
  (await membersOf(call)).filter(one => one.memberId === call.node.memberId).map(memberJson)[0]

export const health: Handler = async call =>
  (await membersOf(call)).map(member => ({ ...memberJson(member), health: call.node.group.isAlive(member.memberId) }))

function idOf(call: Call): number {
  if (call.param('id').isGiven) return call.param('id').id()
  const name = call.param('name').text()
  const members = call.node.members()
  const found = members.find(member => member.name === name)
  if (found === undefined)
    throw notFound(`PD has no member ${quoted(name)}; it has ${listText(members.map(member => member.name))}`)
  return found.memberId
}

export const remove: Handler = async call => {
  await call.rpc('RemoveMember', { memberId: idOf(call) })
  return 'The member is removed.'
}

export const setProperties: Handler = async call => {
  const memberId = idOf(call)
  const priority = call.body.field('leader-priority')
  if (!priority.isGiven) throw invalid('the body must have a leader-priority, such as {"leader-priority": 5}')
  await call.rpc('SetLeaderPriority', { memberId, priority: priority.integer(priorityMin, priorityMax) })
  return 'success'
}

export const transfer: Handler = async call => {
  await call.rpc('TransferPdLeader', { memberId: idOf(call) })
  return 'The member is now the leader.'
}

export const resign: Handler = async call => {
  const { node } = call
  const [transferee] = node
    .members()
    .filter(({ isLeader, role, memberId }) => !isLeader && role === 'voter' && node.group.isAlive(memberId))
    .sort((left, right) => node.preference.compare(left.memberId, right.memberId))
  if (transferee === undefined) throw invalid('no other voter of PD is responding: start or add one first')
  const result = await call.attempt('TransferPdLeader', { memberId: transferee.memberId })
  // NotLeader means success here. Forwarding the request would make the next leader resign too.
  if (!result.ok && result.error.kind !== 'NotLeader') throw apiErrorOf(result.error)
  return `Leadership is being transferred to ${transferee.name}.`
}
