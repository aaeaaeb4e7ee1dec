/**
 * The decision whether a node, a store or a PD member can stop. `/can-stop`, `karst ctl` and `karst cluster` all use it.
 *
 * PD's leader counts the quorums, because only it knows all regions. Its knowledge is some seconds old, so the stores and the members are
 * also asked directly. Whatever cannot be found out is an obstacle. The cluster may run older releases.
 */
import type { Connection } from '../client/connect/connection.js'
import { noStoreText } from '../common/error-text.js'
import { obstaclesOf } from '../common/obstacles.js'
import type { Obstacle } from '../common/obstacles.js'
import { obstaclesIn, withSubjects } from '../common/old-messages.js'
import { PdRefusedError, PdUnavailableError } from '../pd/api.js'
import type { PdClient } from '../pd/api.js'
import { Nodes, noNodeText } from '../pd/core/stores/nodes.js'
import type { NodeView } from '../pd/core/stores/nodes.js'
import { CommandError } from '../runtime/process/command-error.js'
import type { StoreMeta } from '../wire/messages.js'
import type { Explanation, SchedulingStatus } from '../wire/schedule-messages.js'
import { catchUpObstacles } from './catch-up.js'
import { quorumObstacles } from './pd-quorum.js'
import { silentStores } from './silent-stores.js'
import { problemsAgainstStop } from './stop-problems.js'

/** What stops: a node or a store, a PD member, or both. A node stands for its host, with the PD members there. */
export interface StopTarget {
  readonly node?: string | undefined
  readonly store?: number | undefined
  readonly member?: string | undefined
}

const problemsShownMax = 5

/** Why the target cannot stop now; empty if it can. @throws CommandError NotFound if the cluster has no such target */
export async function obstaclesToStop(connection: Connection, target: StopTarget): Promise<readonly Obstacle[]> {
  try {
    // A process hands over its leaderships as it stops, which needs no scheduler.
    return (await obstaclesToMaintenance(connection, target)).filter(({ kind }) => kind !== 'scheduling-paused')
  } catch (error) {
    if (!(error instanceof PdUnavailableError) || error.refusal === 'WrongSecret') throw error
    return obstaclesOf('other', [`no PD leader responds, so the state of the cluster is not known: ${error.message}`])
  }
}

/** Like `obstaclesToStop`, but paused scheduling is an obstacle too. @throws PdUnavailableError */
export async function obstaclesToMaintenance(connection: Connection, target: StopTarget): Promise<readonly Obstacle[]> {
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
    node === undefined ? explainStore(pd, store && nodes.of(store.storeId), store) : pd.explain('node-stop', node.name),
    target.member === undefined ? undefined : explainIfKnown(pd, 'member-stop', target.member),
  ])
  const members = [...new Set([...(ofStores?.stoppedMembers ?? []), target.member ?? []].flat())]
  const ofPd = [ofStores, ofMember].flatMap(one => (one === undefined ? [] : obstaclesIn(one)))
  const [ofQuorum, { silent, serving }] = await Promise.all([
    node === undefined && members.length === 0 ? [] : quorumObstacles(connection, node, ofPd, members),
    pollStores(connection, stores, all, scheduling),
  ])
  const storeIds = stores.map(({ storeId }) => storeId)
  const ofProblems = problemsAgainstStop(health.problems.map(withSubjects), { storeIds, members })
    .filter(problem => !ofPd.some(({ text }) => text.startsWith(problem)))
    .slice(0, problemsShownMax)
  const isOwn = ({ storeId }: StoreMeta): boolean => storeIds.includes(storeId)
  const ofSilence = silent
    .filter(one => !isOwn(one))
    .map(({ storeId, address }) => `store ${storeId} of another node does not respond at ${address}`)
  const obstacles = [
    ...ofPd.filter(({ kind }) => kind !== 'pd-quorum'),
    ...ofQuorum,
    ...obstaclesOf('other', [...ofProblems, ...ofSilence]),
  ]
  // Comparing replicas is the only step whose cost in the stores grows with their regions.
  if (storeIds.length === 0 || obstacles.some(({ kind }) => kind === 'other')) return obstacles
  return [...obstacles, ...obstaclesOf('other', await catchUpObstacles(connection, serving, storeIds))]
}

/** @returns undefined from a PD leader of release 0.7.0 or older, which does not know the subject */
const explainIfKnown = (pd: PdClient, subject: string, name: string): Promise<Explanation | undefined> =>
  pd.explain(subject, name).catch((error: unknown) => {
    if (error instanceof PdRefusedError && error.error.kind === 'InvalidArgument') return undefined
    throw error
  })

/** An older PD leader can only count the quorums without the store's whole node, which errs on the safe side. */
async function explainStore(pd: PdClient, node?: NodeView, store?: StoreMeta): Promise<Explanation | undefined> {
  if (node === undefined || store === undefined) return undefined
  return (await explainIfKnown(pd, 'store-stop', String(store.storeId))) ?? (await pd.explain('node-stop', node.name))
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
