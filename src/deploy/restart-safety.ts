/**
 * Which of the cluster's problems hold up a stop, and which keep a command from calling the cluster healthy.
 *
 * A restart is often the cure, so a problem holds one up only if stopping these services on this host would make it worse. Quorums are
 * not guessed from the problems: PD's is counted here, and those of the regions when the node's maintenance begins. That leaves what such
 * a count cannot see: a store that responds but cannot commit, a process that could not start again, and a service that this command has
 * restarted and that has not come back.
 */
import { isMajority, pdVotersOf } from '../common/quorum.js'
import { problemRowOf } from '../meta/problems.js'
import type { Impact, Problem } from '../meta/problems.js'
import { pdQuorumText } from '../pd/core/member-hosts.js'
import { instanceOf } from './layout.js'
import type { Service } from './layout.js'
import type { Health, LiveNode } from './live-cluster.js'

const has = ({ kind }: Problem, ...impacts: Impact[]): boolean => impacts.includes(problemRowOf(kind).impact)

const isOn = ({ storeIds = [] }: Problem, stores: readonly number[]): boolean =>
  storeIds.some(id => stores.includes(id))

const storeIdsOn = (nodes: readonly LiveNode[], address: string): number[] =>
  nodes.flatMap(node => node.stores).flatMap(store => (store.host === address ? store.id : []))

/** Whether the process that has this problem could not start again. */
export const barsStop = (problem: Problem): boolean => has(problem, 'unrestartable')

/** Whether a store of the host has a problem that holds up other hosts, so that this one must come first. */
export const isAiling = (problems: readonly Problem[], nodes: readonly LiveNode[], address: string): boolean =>
  problems.some(one => has(one, 'fault', 'absent', 'dead') && isOn(one, storeIdsOn(nodes, address)))

/** Whether no store of the node serves. PD must agree, because a firewall may hide the stores from this machine. */
export const isDead = ({ stores }: LiveNode, problems: readonly Problem[]): boolean =>
  stores.every(({ id, responds }) => !responds && problems.some(one => one.subject === id && has(one, 'dead')))

export interface StopRequest {
  readonly address: string
  readonly services: readonly Service[]
  /** The ids of the stores and the names of the PD members that this command has restarted. */
  readonly restarted: ReadonlySet<number | string>
}

/** Why the services must not stop yet. A kind of problem that this release does not know is a reason. */
export function stopObstacles(
  { details, members }: Health,
  nodes: readonly LiveNode[],
  { address, services, restarted }: StopRequest,
): string[] {
  const [stopsPd, stopsNode] = [services.includes('pd'), services.includes('node')]
  const [member, stores] = [instanceOf(address, 'pd'), storeIdsOn(nodes, address)]
  const isOwn = (one: Problem): boolean => isOn(one, stores)
  // Then the replicas here are of no more use to a quorum than those there. That must hold for each store of this node, because a
  // healthy one may complete a quorum. A store is behind only in some of its regions.
  const isShared = ({ kind, subject }: Problem): boolean =>
    kind === 'region-cannot-apply'
      ? details.some(one => one.kind === kind && one.subject === subject && isOwn(one))
      : kind !== 'store-behind' &&
        stores.every(id => details.some(one => one.subject === id && (one.kind === kind || has(one, 'dead'))))
  const isObstacle = (one: Problem): boolean => {
    switch (problemRowOf(one.kind).impact) {
      case 'lasting':
      case 'repaired':
        return false
      case 'unrestartable':
        return one.member === undefined
          ? stopsNode && stores.includes(Number(one.subject))
          : stopsPd && one.member === member
      case 'absent':
      case 'dead':
        return restarted.has(one.subject)
      case 'fault':
        return stopsNode && !isOwn(one) && !isShared(one)
      case 'leaderless':
        // While all stores are there, an election is under way, and a stop would prolong it.
        return stopsNode && !details.some(other => has(other, 'dead'))
      case 'divergent':
        return stopsNode
      case 'blocking':
        return true
    }
  }
  const voters = pdVotersOf(members)
  const others = voters.filter(
    ({ name }) => name !== member && !details.some(one => has(one, 'absent') && one.subject === name),
  )
  const losesQuorum = stopsPd && voters.some(({ name }) => name === member) && !isMajority(others.length, voters.length)
  return [...details.filter(isObstacle).map(one => one.text), ...(losesQuorum ? [pdQuorumText] : [])]
}

/** What a command waits for at its end: the problems that make it fail, and those that it only gives some time. */
export function outstanding(problems: readonly Problem[]): { readonly failures: string[]; readonly repairs: string[] } {
  const isRepaired = (problem: Problem): boolean =>
    has(problem, 'repaired') ||
    (has(problem, 'absent', 'dead') &&
      problems.some(one => one.kind === 'store-offline' && one.subject === problem.subject))
  const awaited = problems.filter(one => !has(one, 'lasting'))
  return {
    failures: awaited.filter(one => !isRepaired(one)).map(one => one.text),
    repairs: awaited.filter(isRepaired).map(one => one.text),
  }
}
