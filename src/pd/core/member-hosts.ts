/** Which of PD's members run on the hosts of which nodes, and whether PD keeps its quorum when such a host stops. */
import { listText } from '../../common/error-text.js'
import { isMajority } from '../../common/quorum.js'
import { hostNameOf } from '../../meta/host-name.js'
import { labelOf } from '../../meta/labels.js'
import { diskLabel } from '../../meta/nodes.js'
import type { NodeView } from './stores/nodes.js'

/** A voter of PD's Raft group, as the leader sees it. */
export interface PdVoter {
  readonly name: string
  /** Its peer and client URLs. */
  readonly urls: readonly string[]
  /** The boot id, host name and interface addresses of its machine. Empty if it has not reported them. */
  readonly machineNames: readonly string[]
  /** False also if its disk stalls, because it then acknowledges no entry. */
  readonly isResponding: boolean
  /** It lacks many committed entries, as after a long absence. */
  readonly isBehind?: boolean
}

/** How every obstacle that concerns PD's quorum begins. */
export const pdQuorumText = 'PD would lose its quorum'

/** The hosts in a node's addresses, and the boot id with which its disk labels begin. */
const machineNamesOf = ({ stores }: NodeView): readonly (readonly string[])[] => [
  stores.map(store => hostNameOf(store.address)),
  stores.flatMap(store => /^(.+)\.\d+$/.exec(labelOf(store.labels, diskLabel))?.[1] ?? []),
]

/**
 * The nodes on whose hosts each voter runs. A name that all nodes share says nothing: such a cluster runs on one machine, as
 * the playground does, and there a node stops without its host.
 */
function nodesOfVoters(nodes: readonly NodeView[], voters: readonly PdVoter[]): readonly (readonly NodeView[])[] {
  const names = nodes.map(machineNamesOf)
  const isCommon = (kind: number): boolean => {
    const known = names.map(ofNode => ofNode[kind]!).filter(ofKind => ofKind.length > 0)
    return known.length > 1 && new Set(known.flat()).size === 1
  }
  const kinds = isCommon(0) ? [] : isCommon(1) ? [0] : [0, 1]
  return voters.map(({ urls, machineNames }) => {
    const own = new Set([...machineNames, ...[...urls, ...machineNames].map(hostNameOf)])
    return nodes.filter((_node, at) => kinds.some(kind => names[at]![kind]!.some(name => own.has(name))))
  })
}

/** The voters that run on a node's host. */
export function votersOnHostOf(
  node: NodeView,
  nodes: readonly NodeView[],
  voters: readonly PdVoter[],
): readonly PdVoter[] {
  const hosts = nodesOfVoters(nodes, voters)
  return voters.filter((_voter, at) => hosts[at]!.includes(node))
}

/**
 * Why stopping a node's host would cost PD its quorum; empty if it would not.
 * @param absenceOf  why another node counts as stopped
 * @param stopped  the names of members that stop, wherever they run
 */
export function pdQuorumObstacles(
  node: NodeView | undefined,
  nodes: readonly NodeView[],
  voters: readonly PdVoter[],
  absenceOf: (node: NodeView) => string | undefined,
  stopped: readonly string[] = [],
): readonly string[] {
  const hosts = nodesOfVoters(nodes, voters)
  const here = voters.filter(({ name }, at) => stopped.includes(name) || hosts[at]!.some(host => host === node))
  const absences = voters.flatMap((voter, at) => {
    if (here.includes(voter)) return []
    if (!voter.isResponding) return `${voter.name} does not respond`
    if (voter.isBehind === true) return `${voter.name} has not caught up`
    const [absence] = hosts[at]!.flatMap(host => absenceOf(host) ?? [])
    return absence === undefined ? [] : `${voter.name} counts as stopped because ${absence}`
  })
  const left = voters.length - here.length - absences.length
  if (here.length === 0 || isMajority(left, voters.length)) return []
  const names = listText(here.map(voter => voter.name))
  const causes = [node === undefined ? `${names} would stop` : `this host runs ${names}`, ...absences].join(', and ')
  return [`${pdQuorumText}, with ${left} of ${voters.length} voters left: ${causes}`]
}
