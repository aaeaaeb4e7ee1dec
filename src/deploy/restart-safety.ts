/** What the cluster's problems mean for the order and the end of a command. Whether a host can stop is decided in health/can-stop.ts. */
import { hasImpact as has, isAboutStores, type Problem } from '../meta/problems.js'
import type { LiveNode } from './live-cluster.js'

const storeIdsOn = (nodes: readonly LiveNode[], address: string): number[] =>
  nodes.flatMap(node => node.stores).flatMap(store => (store.host === address ? store.id : []))

/** Whether the process that has this problem could not start again. */
export const barsStop = (problem: Problem): boolean => has(problem, 'unrestartable')

/** Whether a store of the host has a problem that holds up other hosts, so that this one must come first. */
export const isAiling = (problems: readonly Problem[], nodes: readonly LiveNode[], address: string): boolean =>
  problems.some(one => has(one, 'fault', 'absent', 'dead') && isAboutStores(one, storeIdsOn(nodes, address)))

/** Whether no store of the node serves. PD must agree, because a firewall may hide the stores from this machine. */
export const isDead = ({ stores }: LiveNode, problems: readonly Problem[]): boolean =>
  stores.every(({ id, responds }) => !responds && problems.some(one => one.subject === id && has(one, 'dead')))

/**
 * The services that a command has restarted, and that have not come back. A quorum may do without one, but the same change could break
 * the next.
 * @param restarted  ids of stores, and names of PD members
 */
export const stillAway = (problems: readonly Problem[], restarted: ReadonlySet<number | string>): string[] =>
  problems.filter(one => has(one, 'absent', 'dead') && restarted.has(one.subject)).map(one => one.text)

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
