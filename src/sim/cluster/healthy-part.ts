/** Decides which machines may be degraded: the others must hold a quorum of PD and of every region. */
import type { Region } from '../../common/cluster/region.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { SimRandom } from '../random.js'
import type { Machine } from './faults/degradations.js'
import { voterSets } from './hosts.js'
import type { ClusterWorld } from './world.js'

const isMajority = (count: number, of: number): boolean => 2 * count > of

/**
 * Picks groups of machines that fail together: one process, the stores of a host, or a zone.
 * It prefers PD's leader and the regions' leaders, whose degradation matters most.
 */
export function pickDegraded(world: ClusterWorld, random: SimRandom, countMax: number): (readonly Machine[])[] {
  const { storeHosts, pdHosts, geography } = world
  const machines = [...storeHosts, ...pdHosts.filter(host => !host.isSpare)]
  const leading = [world.leadingPd(), world.leading()]
  const around = (machine: (typeof machines)[number]): readonly Machine[] => {
    const zone = geography.zoneOf(machine.node.name)
    const nodeId = 'nodeId' in machine ? machine.nodeId : undefined
    if (world.plan.geo !== undefined && random.chance(0.4))
      return machines.filter(({ node }) => geography.zoneOf(node.name) === zone)
    return nodeId !== undefined && random.chance(0.6) ? storeHosts.filter(host => host.nodeId === nodeId) : [machine]
  }
  const first = machines.filter(({ node }) => leading.includes(node) && random.chance(0.8))
  const groups: (readonly Machine[])[] = []
  for (const machine of [...random.shuffled(first), ...random.shuffled(machines)]) {
    const taken = groups.flat()
    const group = around(machine)
    if (groups.length === countMax || group.some(one => taken.includes(one))) continue
    if (holdsQuorums(world, [...taken, ...group])) groups.push(group)
  }
  return groups
}

/** Whether the machines other than `degraded` hold a quorum of PD and of every region, in both halves of a joint configuration. */
export function holdsQuorums(world: ClusterWorld, degraded: readonly Machine[]): boolean {
  const healthyStores = world.storeHosts.filter(host => !degraded.includes(host)).map(host => host.identity?.storeId)
  const isHeld = ({ peers }: Region): boolean =>
    voterSets.every(roles => {
      const voters = peers.filter(peer => roles.includes(peer.role))
      return isMajority(voters.filter(peer => healthyStores.includes(peer.storeId)).length, voters.length)
    })
  return configurationsOf(world).every(isHeld) && holdsPdQuorum(world, degraded)
}

/** The configurations that a region's current members have applied. One that lags still votes by its older configuration. */
function configurationsOf(world: ClusterWorld): readonly Region[] {
  const infos = world.infos().map(({ info }) => info)
  const isMember = ({ region, peerId }: PeerInfo): boolean =>
    infos.every(
      other =>
        other.region.regionId !== region.regionId ||
        other.region.epoch.confVer <= region.epoch.confVer ||
        other.region.peers.some(peer => peer.peerId === peerId),
    )
  return infos.filter(info => info.region.peers.length > 0 && isMember(info)).map(info => info.region)
}

function holdsPdQuorum({ pdHosts }: ClusterWorld, degraded: readonly Machine[]): boolean {
  const healthy = pdHosts.filter(host => !host.isSpare && !degraded.includes(host))
  if (!pdHosts.some(host => degraded.includes(host))) return true
  const views = healthy.flatMap(({ pd }) => (pd === undefined ? [] : [pd.members()]))
  // A member that is leaving may or may not still vote, so it counts as a voter that is degraded.
  return (
    views.length > 0 &&
    views.every(members => {
      const voters = members.filter(({ role }) => role === 'voter' || role === 'leaving')
      const held = voters.filter(
        ({ role, memberId }) => role === 'voter' && healthy.some(host => host.memberId === memberId),
      )
      return isMajority(held.length, voters.length)
    })
  )
}
