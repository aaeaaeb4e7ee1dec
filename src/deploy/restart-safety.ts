/**
 * Which of the cluster's problems hold up a stop, and which keep a command from calling the cluster healthy.
 *
 * A restart is often the cure, so a problem holds one up only if stopping these services on this host would make it worse. Quorums are
 * not guessed from the problems: PD's is counted here, and those of the regions when the node's maintenance begins. That leaves what such
 * a count cannot see: a store that responds but cannot commit, a process that could not start again, and a service that this command has
 * restarted and that has not come back.
 */
import { isMajority, pdVotersOf } from '../common/quorum.js'
import { problemKindsWith } from '../meta/conditions.js'
import { pdQuorumText } from '../pd/core/member-hosts.js'
import { instanceOf } from './layout.js'
import type { Service } from './layout.js'
import type { Health, LiveNode, Problem } from './live-cluster.js'

/** Waiting does not end these. PD replicates GC's holds and the log backup's progress, and new settings may be what a backup needs. */
const lastingKinds = [
  'versions',
  'gc-paused',
  'gc-hold-stale',
  'log-backup-stalled',
  'log-backup-paused',
  'log-backup-failed',
  'log-backup-lost',
  'restore-unfinished',
  'scheduling-paused',
  ...problemKindsWith('allowsRestarts'),
]
/** PD repairs these if it can, which may take hours. */
const repairedKinds = [
  'region-missing-replicas',
  'region-extra-replicas',
  'region-placement',
  'region-pending-replicas',
  'region-down-replicas',
]
const deadStoreKinds = ['store-down', 'store-disconnected']
const absentStoreKinds = [...deadStoreKinds, 'store-unheard', 'store-no-answer']
const absentMemberKinds = ['pd-member-down', 'pd-member-leaderless']
/** A quorum counts on the store, although it may not be able to commit or to lead. */
const faultKinds = ['store-disk-hangs', 'store-disk-full', 'store-cannot-apply', 'region-cannot-apply', 'store-behind']
const leaderlessKinds = ['region-without-leader', 'hole']

const storeOf = ({ kind, subject, text }: Problem): number =>
  Number(kind === 'region-cannot-apply' ? / on store (\d+),/.exec(text)?.[1] : subject)

const storeIdsOn = (nodes: readonly LiveNode[], address: string): number[] =>
  nodes.flatMap(node => node.stores).flatMap(store => (store.host === address ? store.id : []))

/** Whether the process that has this problem could not start again. */
export const barsStop = ({ kind }: Problem): boolean => problemKindsWith('barsStop').includes(kind)

/** Whether a store of the host has a problem that holds up other hosts, so that this one must come first. */
export const isAiling = (problems: readonly Problem[], nodes: readonly LiveNode[], address: string): boolean =>
  problems.some(
    one => [...faultKinds, ...absentStoreKinds].includes(one.kind) && storeIdsOn(nodes, address).includes(storeOf(one)),
  )

/** Whether no store of the node serves. PD must agree, because a firewall may hide the stores from this machine. */
export const isDead = ({ stores }: LiveNode, problems: readonly Problem[]): boolean =>
  stores.every(
    ({ id, responds }) =>
      !responds && problems.some(({ kind, subject }) => subject === id && deadStoreKinds.includes(kind)),
  )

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
  const isOwn = (one: Problem): boolean => stores.includes(storeOf(one))
  // Then the replicas here are of no more use to a quorum than those there. That must hold for each store of this node, because a
  // healthy one may complete a quorum. A store is behind only in some of its regions.
  const isShared = ({ kind, subject }: Problem): boolean =>
    kind === 'region-cannot-apply'
      ? details.some(one => one.kind === kind && one.subject === subject && isOwn(one))
      : kind !== 'store-behind' &&
        stores.every(id => details.some(one => one.subject === id && [kind, ...deadStoreKinds].includes(one.kind)))
  const isObstacle = (one: Problem): boolean => {
    const { kind, subject, text } = one
    if (lastingKinds.includes(kind) || repairedKinds.includes(kind)) return false
    if (barsStop(one))
      return text.startsWith('PD member ')
        ? stopsPd && text.startsWith(`PD member ${member} `)
        : stopsNode && isOwn(one)
    if (absentStoreKinds.includes(kind) || absentMemberKinds.includes(kind)) return restarted.has(subject)
    if (faultKinds.includes(kind)) return stopsNode && !isOwn(one) && !isShared(one)
    // While all stores are there, an election is under way, and a stop would prolong it.
    if (leaderlessKinds.includes(kind)) return stopsNode && !details.some(other => deadStoreKinds.includes(other.kind))
    // Maintenance could make the replica that differs the leader.
    if (kind === 'region-inconsistent') return stopsNode
    // `karst ctl status` counts learners too.
    return kind !== 'pd-without-quorum'
  }
  const voters = pdVotersOf(members)
  const others = voters.filter(
    ({ name }) => name !== member && !details.some(one => absentMemberKinds.includes(one.kind) && one.subject === name),
  )
  const losesQuorum = stopsPd && voters.some(({ name }) => name === member) && !isMajority(others.length, voters.length)
  return [...details.filter(isObstacle).map(one => one.text), ...(losesQuorum ? [pdQuorumText] : [])]
}

/** What a command waits for at its end: the problems that make it fail, and those that it only gives some time. */
export function outstanding(problems: readonly Problem[]): { readonly failures: string[]; readonly repairs: string[] } {
  const isRepaired = ({ kind, subject }: Problem): boolean =>
    repairedKinds.includes(kind) ||
    (absentStoreKinds.includes(kind) && problems.some(one => one.kind === 'store-offline' && one.subject === subject))
  const awaited = problems.filter(({ kind }) => !lastingKinds.includes(kind))
  return {
    failures: awaited.filter(one => !isRepaired(one)).map(one => one.text),
    repairs: awaited.filter(isRepaired).map(one => one.text),
  }
}
