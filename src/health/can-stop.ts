/**
 * The decision whether a node, a store or a PD member can stop. `/can-stop`, `karst ctl` and `karst cluster` all use it.
 *
 * PD's leader counts the quorums, because only it knows all regions. Its knowledge is some seconds old, so the stores and the members are
 * also asked directly. Whatever cannot be found out is an obstacle.
 */
import type { Connection } from '../client/connect/connection.js'
import { noStoreText } from '../common/error-text.js'
import { obstaclesOf, type Obstacle } from '../common/obstacles.js'
import { hasImpact, isKnownKind } from '../meta/problems.js'
import { PdUnavailableError } from '../pd/api.js'
import { Nodes, noNodeText } from '../pd/core/stores/nodes.js'
import { CommandError } from '../runtime/process/command-error.js'
import type { StoreMeta } from '../wire/messages.js'
import type { Explanation, SchedulingStatus } from '../wire/schedule-messages.js'
import { catchUpObstacles } from './catch-up.js'
import { quorumObstacles } from './pd-quorum.js'
import { silentStores } from './silent-stores.js'
import { holdingUp } from './stop-problems.js'

/** What stops: a node or a store, a PD member, or both. A node stands for its host, with the PD members there. */
export interface StopTarget {
  readonly node?: string | undefined
  readonly store?: number | undefined
  readonly member?: string | undefined
}

const problemsShownMax = 5

/** The obstacles in one of PD's explanations. */
export const obstaclesIn = ({ obstacles, obstacleKinds }: Explanation): Obstacle[] =>
  obstacles.map((text, at) => ({ kind: obstacleKinds?.[at] ?? 'other', text }))

/** Why the target cannot stop now; empty if it can. @throws CommandError NotFound if the cluster has no such target */
export async function obstaclesToStop(connection: Connection, target: StopTarget): Promise<readonly Obstacle[]> {
  try {
    // A process hands over its leaderships as it stops, which needs no scheduler.
    return (await obstaclesUnder('cluster', connection, target)).filter(({ kind }) => kind !== 'scheduling-paused')
  } catch (error) {
    if (!(error instanceof PdUnavailableError) || error.refusal === 'WrongSecret') throw error
    return obstaclesOf('other', [`no PD leader responds, so the state of the cluster is not known: ${error.message}`])
  }
}

/**
 * Like `obstaclesToStop`, but paused scheduling is an obstacle too, and the problems of other nodes matter only to the quorums of this
 * one's regions. Scripts rely on maintenance being possible despite a fault elsewhere. @throws PdUnavailableError
 */
export const obstaclesToMaintenance = (connection: Connection, target: StopTarget): Promise<readonly Obstacle[]> =>
  obstaclesUnder('quorums', connection, target)

/** @param rules  whether a problem holds up a stop wherever it is in the cluster, or only if a quorum depends on it */
async function obstaclesUnder(
  rules: 'cluster' | 'quorums',
  connection: Connection,
  target: StopTarget,
): Promise<readonly Obstacle[]> {
  const { pd } = connection
  const [all, scheduling, health] = await Promise.all([pd.getStores(), pd.getScheduling(), pd.getHealth()])
  const nodes = new Nodes(all, { hostParents: scheduling.hostParents })
  const node = target.node === undefined ? undefined : nodes.named(target.node)
  if (target.node !== undefined && node === undefined)
    throw new CommandError('NotFound', noNodeText(target.node, nodes))
  const store = all.find(({ storeId }) => storeId === target.store)
  if (target.store !== undefined && store === undefined)
    throw new CommandError('NotFound', noStoreText(target.store, all))
  const stores = node?.stores ?? (store === undefined || store.state === 'tombstone' ? [] : [store])

  const [ofStores, ofMember] = await Promise.all([
    node === undefined
      ? stores[0] && pd.explain('store-stop', String(stores[0].storeId))
      : pd.explain('node-stop', node.name),
    target.member === undefined ? undefined : pd.explain('member-stop', target.member),
  ])
  const members = [...new Set([...(ofStores?.stoppedMembers ?? []), target.member ?? []].flat())]
  const ofPd = [ofStores, ofMember].flatMap(one => (one === undefined ? [] : obstaclesIn(one)))
  const [ofQuorum, { silent, serving }] = await Promise.all([
    node === undefined && members.length === 0 ? [] : quorumObstacles(connection, node, ofPd, members),
    pollStores(connection, stores, all, scheduling),
  ])
  const storeIds = stores.map(({ storeId }) => storeId)
  // A later PD leader reports among its own obstacles what a kind of its release means for a stop.
  const known = health.problems.filter(({ kind }) => isKnownKind(kind))
  const problems = holdingUp(known, { storeIds, members })
  const ofProblems = problems
    .filter(one => rules === 'cluster' || hasImpact(one, 'unrestartable'))
    .map(one => one.text)
    .filter(problem => !ofPd.some(({ text }) => text.startsWith(problem)))
    .slice(0, problemsShownMax)
  // Only a region's leader knows which followers are behind, so a stopping store must respond while it leads any.
  const excused = storeIds.filter(id => !scheduling.stores.some(one => one.storeId === id && one.leaders > 0))
  const ofSilence = silent
    .filter(({ storeId }) => !excused.includes(storeId))
    .map(({ storeId, address }) =>
      storeIds.includes(storeId)
        ? `store ${storeId} does not respond at ${address}, and PD still counts it as a leader`
        : `store ${storeId} of another node does not respond at ${address}`,
    )
  const obstacles = [
    ...ofPd.filter(({ kind }) => kind !== 'pd-quorum'),
    ...ofQuorum,
    ...obstaclesOf('other', [...ofProblems, ...ofSilence]),
  ]
  // Comparing replicas is the only step whose cost in the stores grows with their regions.
  if (storeIds.length === 0 || obstacles.some(({ kind }) => kind === 'other')) return obstacles
  const faults = problems.filter(one => hasImpact(one, 'fault'))
  const ofCatchUp = await catchUpObstacles(connection, serving, { stopping: storeIds, excused, faults })
  return [...obstacles, ...obstaclesOf('other', ofCatchUp)]
}

/** Pings the stores that PD counts towards quorums, unless no store stops. */
async function pollStores(
  connection: Connection,
  stopping: readonly StoreMeta[],
  all: readonly StoreMeta[],
  { stores }: SchedulingStatus,
): Promise<{ readonly silent: readonly StoreMeta[]; readonly serving: readonly StoreMeta[] }> {
  const trusted = new Set<number>(
    stores.filter(one => one.liveness === 'up' && one.regions > 0).map(one => one.storeId),
  )
  const polled = stopping.length === 0 ? [] : all.filter(one => one.state !== 'tombstone' && trusted.has(one.storeId))
  const silent = await silentStores(connection, polled)
  return { silent, serving: polled.filter(one => !silent.includes(one)) }
}
