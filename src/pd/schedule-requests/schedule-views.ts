/** The scheduling status, explanations and metrics that PD's leader reports. */
import type { ServerError } from '../../common/errors.js'
import { regionId, storeId, type RegionId, type StoreId } from '../../common/ids.js'
import { obstacleLists, obstaclesOf } from '../../common/obstacles.js'
import { err, ok, type Result } from '../../common/result.js'
import {
  requestsOf,
  type DecisionRecord,
  type Explanation,
  type HotRegion,
  type OperatorRecord,
  type SchedulingStatus,
  type StoreStatus,
} from '../../wire/schedule-messages.js'
import type { Coordinator } from '../scheduling/coordinator.js'
import { problemOf, stopBars, type Finding } from '../core/findings.js'
import { pdQuorumObstacles, votersOnHostOf, type PdVoter } from '../core/member-hosts.js'
import { nodeStatuses } from '../core/stores/node-status.js'
import { noNodeText, type NodeView } from '../core/stores/nodes.js'
import type { Steps } from '../core/steps.js'
import { historyMax, noteOf, recordOf } from '../core/operators/operator-history.js'
import type { Decision } from '../core/schedule/decisions.js'
import { leaderTargetRefusal, moveDelay, replicaTargetRefusal } from '../core/schedule/filters.js'
import { copysetFacts } from '../core/schedule/regroup.js'
import { removalObstacles } from '../core/schedule/removal.js'
import type { Round } from '../core/schedule/round.js'
import { evictionOf } from '../core/schedule/scheduler-names.js'
import { validateStore } from '../core/schedule/scheduling-state.js'
import { plannedAbsence, stopObstacles } from '../core/schedule/stopping.js'
import type { StoreSums } from '../core/schedule/store-sums.js'
import { absentText, quoted } from '../core/schedule/scheduler-requests.js'
import type { Leadership } from '../leadership.js'
import { replicaFacts } from './replica-facts.js'

/** The most decisions and regions that one response lists. */
const decisionsMax = 20
const hotRegionsMax = 1_000
const leavingRegionsMax = 10

type Explained = Result<Explanation, ServerError>

const invalid = (reason: string): Explained => err({ kind: 'InvalidArgument', reason })

function storeStatus(coordinator: Coordinator, round: Round, store: StoreSums): StoreStatus {
  const { progress } = coordinator
  const { tree, conditions, limits } = round.cluster
  const {
    storeId: id,
    view: { meta, standing, regions, node },
    requests,
  } = store
  const state = progress.stateOf(meta)
  return {
    storeId: id,
    state,
    liveness: standing.liveness,
    leaders: tree.countsOf(id).leaders,
    regions,
    regionBytes: tree.byStore.bytesOn(id),
    requests,
    slowScore: conditions.of(id).slowScore,
    limit: limits.limitOf(id),
    leaderBar: leaderTargetRefusal(round, store) ?? '',
    progress: progress.progressOf(id, state, round.nowMs),
    silentMs: Math.round(coordinator.silentMs(id)),
    ...(node?.hasMaintenanceRecord === true && { isInMaintenance: true }),
  }
}

export function schedulingStatus({ coordinator, operators }: Leadership): SchedulingStatus {
  const round = coordinator.round()
  const counts = new Map<string | undefined, number>()
  for (const { by } of operators.all()) counts.set(by, (counts.get(by) ?? 0) + 1)
  return {
    isPaused: coordinator.cluster.settings().isPaused,
    unknown: coordinator.unknown() ?? '',
    schedulers: coordinator.running().map(({ entry, entry: { name, isPaused }, decisions }) => ({
      name,
      isPaused,
      operators: counts.get(name) ?? 0,
      verdict: coordinator.blockedReason(entry) ?? decisions.verdict,
    })),
    stores: [...round.stores.values()].map(store => storeStatus(coordinator, round, store)),
    hostParents: coordinator.hostParents,
  }
}

/** @param regionIds  empty for all regions */
export function operatorRecords(
  { coordinator, operators }: Leadership,
  regionIds: readonly RegionId[],
): readonly OperatorRecord[] {
  const { nowMs, scatterer, history } = coordinator
  const ids = new Set(regionIds)
  const isWanted = (one: { readonly regionId: RegionId }): boolean => ids.size === 0 || ids.has(one.regionId)
  const running = operators
    .all()
    .filter(({ operator }) => isWanted(operator))
    .slice(0, historyMax)
    .map(one => noteOf(one, 'running'))
  return [
    ...[...running, ...scatterer.waiting.filter(isWanted)].map(note => recordOf(note, nowMs)),
    ...history.list(isWanted, nowMs),
  ]
}

/** The busiest regions first. Reads include those that followers served, which the schedulers ignore: a leader transfer moves none. */
export function hotRegions({ coordinator, flows, routes }: Leadership): readonly HotRegion[] {
  const hot = new Map<RegionId, HotRegion>()
  coordinator.cluster.heat.each(coordinator.nowMs, (_region, { regionId: id, reads, writes, writtenBytes }, leader) => {
    hot.set(id, { regionId: id, storeId: leader, reads, writes, writtenBytes })
  })
  for (const id of flows.readRegions()) {
    const region = routes.tree.byId(id)
    const reads = region === undefined ? 0 : flows.followerReadsOf(region)
    if (reads === 0 || region?.leaderStore === undefined) continue
    const atLeader = hot.get(id) ?? { regionId: id, storeId: region.leaderStore, reads: 0, writes: 0, writtenBytes: 0 }
    hot.set(id, { ...atLeader, reads: atLeader.reads + reads })
  }
  return [...hot.values()].sort((left, right) => requestsOf(right) - requestsOf(left)).slice(0, hotRegionsMax)
}

/**
 * Run it with `Leadership.inSlices`.
 * @param voters  PD's own voters, which only the subjects `node-stop` and `member-stop` need
 * @param silent  stores that the caller has found unresponsive, before PD has missed their heartbeats
 */
export function* explain(
  leadership: Leadership,
  subject: string,
  name: string,
  voters: () => readonly PdVoter[] = () => [],
  silent: ReadonlySet<StoreId> = new Set(),
): Steps<Explained> {
  if (subject === 'scheduler') return explainScheduler(leadership, name)
  if (subject === 'node' || subject === 'node-stop') return yield* explainNode(leadership, name, subject, voters)
  if (subject === 'member-stop') return explainMemberStop(leadership, name, voters())
  if (subject !== 'region' && subject !== 'store' && subject !== 'store-stop') {
    return invalid(`cannot explain ${quoted(subject)}: use region, store, node, node-stop or scheduler`)
  }
  if (!/^[1-9]\d{0,14}$/.test(name))
    return invalid(`the id of a ${subject} must be a whole number from 1 up, not ${quoted(name)}`)
  if (subject === 'store-stop') return yield* explainStoreStop(leadership, storeId(Number(name)))
  return subject === 'region'
    ? explainRegion(leadership, regionId(Number(name)), silent)
    : yield* explainStore(leadership, storeId(Number(name)), silent)
}

function decisionsOf(coordinator: Coordinator, isWanted: (decision: Decision) => boolean): readonly DecisionRecord[] {
  return [...coordinator.running(), coordinator.scatterer]
    .flatMap(({ decisions }) => decisions.all.filter(isWanted))
    .reverse()
    .sort((left, right) => right.atMs - left.atMs)
    .slice(0, decisionsMax)
    .map(({ scheduler, atMs, text, rejected }) => ({
      scheduler,
      msAgo: Math.round(coordinator.nowMs - atMs),
      text,
      rejected,
    }))
}

function explainScheduler(leadership: Leadership, name: string): Explained {
  const { coordinator } = leadership
  const status = schedulingStatus(leadership).schedulers.find(one => one.name === name)
  if (status === undefined) return invalid(absentText(name, coordinator.cluster.settings()))
  const facts = [status.verdict, `${status.operators} of its operators are under way`]
  return ok({ facts, obstacles: [], decisions: decisionsOf(coordinator, one => one.scheduler === name) })
}

function explainRegion(leadership: Leadership, id: RegionId, silent: ReadonlySet<StoreId>): Explained {
  const { coordinator, tree, routes, merger } = leadership
  // A region without a leader never reports to a new PD leader, which then has only its predecessor's record.
  const region = tree.byId(id) ?? routes.tree.byId(id)
  if (region === undefined) return err({ kind: 'RegionNotFound', regionId: id })
  const round = coordinator.round()
  const { outage, peers, repair } = replicaFacts(leadership, round, region, silent)
  const ofSchedulers = (): string[] =>
    coordinator.running().flatMap(({ entry, scheduler }) => {
      const blockedReason = coordinator.blockedReason(entry)
      const texts =
        scheduler.explain === undefined
          ? []
          : blockedReason === undefined
            ? scheduler.explain(round, region)
            : [blockedReason]
      return texts.map(text => `${entry.name}: ${text}`)
    })
  const operators = operatorRecords(leadership, [id])
    .slice(0, decisionsMax)
    .map(
      ({ name, by, status, detail, reason, startedMsAgo }) =>
        `operator ${name} by ${by}, ${Math.round(startedMsAgo / 1_000)} s ago (${reason}): ${status}${detail === '' ? '' : `, ${detail}`}`,
    )
  const facts =
    outage === undefined
      ? [peers, `replicas: ${repair}`, `merge: ${merger.explain(region)}`, ...ofSchedulers(), ...operators]
      : [`it is unavailable: ${outage}`, peers, `replicas: ${repair}`, ...operators]
  const decisions = decisionsOf(coordinator, one => [one, ...one.rejected].some(named => named.regionId === id))
  return ok({ facts, obstacles: [], decisions })
}

function* explainStore(leadership: Leadership, id: StoreId, silent: ReadonlySet<StoreId>): Steps<Explained> {
  const { coordinator, health, tree } = leadership
  const round = coordinator.round()
  const store = round.stores.get(id)
  if (store === undefined)
    return invalid(validateStore(id, new Map([...round.views].map(([one, { meta }]) => [one, meta]))) ?? '')
  const { state, liveness, leaders, regions, regionBytes, requests, slowScore, leaderBar } = storeStatus(
    coordinator,
    round,
    store,
  )
  if (state === 'removed') return ok({ facts: ['it is removed, and safe to stop'], obstacles: [], decisions: [] })
  const unknown = coordinator.unknown()
  const facts = [
    `it is ${state} and ${liveness === 'up' && silent.has(id) ? 'does not respond' : liveness}`,
    unknown === undefined
      ? `it leads ${leaders} of its ${regions} regions, which hold ${Math.round(regionBytes / 2 ** 20)} MiB`
      : `what it holds is not known: ${unknown}`,
    `it serves ${requests} requests/s; its slow score is ${slowScore === 0 ? 'not known' : `${slowScore} of 100`}`,
    ...health.findings().flatMap(one => (one.subject.storeId === id ? (problemOf(one)?.text ?? []) : [])),
    `leaders: ${leaderBar || 'it can receive more'}`,
    `replicas: ${replicaTargetRefusal(round, store) ?? moveDelay(round, store, 'add') ?? 'it can receive more'}`,
    ...copysetFacts(round, id),
  ]
  const leaving: string[] = []
  for (const one of state === 'removing' ? tree.byStore.on(id) : []) {
    const { repair } = replicaFacts(leadership, round, tree.byId(one)!, silent)
    if (leaving.push(`region ${one} is still here: ${repair}`) === leavingRegionsMax) break
  }
  const paused = coordinator.cluster.settings().isPaused && regions > 0 ? ['all scheduling is paused: resume it'] : []
  const decisions = decisionsOf(
    coordinator,
    one => one.storeIds.includes(id) || one.rejected.some(named => named.storeId === id),
  )
  const obstacles = [...paused, ...(yield* removalObstacles(round, [store]))]
  return ok({ facts: [...facts, ...leaving], obstacles, decisions })
}

function unknownRegions({ coordinator, tree }: Leadership): string[] {
  const unknown = coordinator.unknown() ?? (tree.coversAllKeys() ? undefined : 'some regions have not reported')
  return unknown === undefined ? [] : [`PD does not know all regions yet: ${unknown}`]
}

/** What blocks stopping one store for a while, with the rest of its host running. */
function* explainStoreStop(leadership: Leadership, id: StoreId): Steps<Explained> {
  const { coordinator, health, nodes } = leadership
  if (nodes.of(id) === undefined) return invalid(`there is no store ${id} in service`)
  const unknown = unknownRegions(leadership)
  const ofRegions = yield* stopObstacles(() => coordinator.round(), [id])
  const bars = stopBars(health.findings().filter(({ subject }) => subject.storeId === id))
  return ok({ facts: [], ...obstacleLists(obstaclesOf('other', [...unknown, ...bars, ...ofRegions])), decisions: [] })
}

function explainMemberStop(
  { coordinator, health, nodes }: Leadership,
  name: string,
  voters: readonly PdVoter[],
): Explained {
  const round = coordinator.round()
  const ofQuorum = pdQuorumObstacles(undefined, nodes.all, voters, other => plannedAbsence(round, other), [name])
  const bars = stopBars(health.findings().filter(({ subject }) => subject.member?.name === name))
  const obstacles = [...obstaclesOf('other', bars), ...obstaclesOf('pd-quorum', ofQuorum)]
  return ok({ facts: [], ...obstacleLists(obstacles), decisions: [] })
}

/** Explains a node's state and what blocks its removal or, with `node-stop`, what blocks stopping it for a while. */
function* explainNode(
  leadership: Leadership,
  name: string,
  subject: 'node' | 'node-stop',
  votersNow: () => readonly PdVoter[],
): Steps<Explained> {
  const { coordinator, health } = leadership
  const storesOf = ({ stores }: Round, node: NodeView): StoreSums[] =>
    node.stores.map(({ storeId: id }) => stores.get(id)!)
  const checked = leadership.nodes.named(name)
  if (checked === undefined) return invalid(noNodeText(name, leadership.nodes))
  const unknown = unknownRegions(leadership)
  const first = coordinator.round()
  const ofRegions = yield* subject === 'node'
    ? removalObstacles(first, storesOf(first, checked))
    : stopObstacles(
        () => coordinator.round(),
        checked.stores.map(store => store.storeId),
      )
  // Those steps may have taken a while, so everything else is read afterwards.
  const [{ nodes }, round, voters] = [leadership, coordinator.round(), votersNow()]
  const node = nodes.named(name)
  if (node === undefined) return invalid(noNodeText(name, nodes))
  const stores = storesOf(round, node)
  const facts = stores.map(store => {
    const { storeId: id, state, liveness, leaders, regions, leaderBar } = storeStatus(coordinator, round, store)
    return `store ${id} is ${state} and ${liveness}, and leads ${leaders} of its ${regions} regions${leaderBar && `; ${leaderBar}`}`
  })
  const members = votersOnHostOf(node, nodes.all, voters)
  const isOnHost = ({ subject: { storeId: id, member } }: Finding): boolean =>
    node.stores.some(store => store.storeId === id) || members.some(voter => voter.name === member?.name)
  const obstacles = [
    ...obstaclesOf('other', unknown),
    ...obstaclesOf(
      'scheduling-paused',
      coordinator.cluster.settings().isPaused ? ['all scheduling is paused: resume it'] : [],
    ),
    ...(subject === 'node'
      ? obstaclesOf('other', ofRegions)
      : [
          ...obstaclesOf('other', stopBars(health.findings().filter(isOnHost))),
          ...obstaclesOf('other', ofRegions),
          ...obstaclesOf(
            'pd-quorum',
            pdQuorumObstacles(node, nodes.all, voters, other => plannedAbsence(round, other)),
          ),
        ]),
  ]
  const decisions = decisionsOf(coordinator, one => stores.some(store => one.storeIds.includes(store.storeId)))
  const stopped = subject === 'node-stop' && { stoppedMembers: members.map(voter => voter.name) }
  return ok({ facts, ...obstacleLists(obstacles), decisions, ...stopped })
}

/** The label is `host`, because every series has a `node` label already: the address of the process that serves it. */
function nodeMetrics({ nodes, health }: Leadership, status: SchedulingStatus): Record<string, number> {
  if (!nodes.hasIds) return {}
  const metrics: Record<string, number> = { pd_nodes: nodes.inService }
  for (const node of nodeStatuses(nodes.all, status, health.stores())) {
    const host = `host="${node.name.replace(/["\\\p{C}\p{Z}]/gu, '_')}"`
    const ofNode = {
      pd_node_stores: node.storeIds.length,
      pd_node_stores_up: node.storesUp,
      pd_node_maintenance: Number(node.state === 'maintenance'),
      pd_node_capacity_bytes: node.capacityBytes,
      pd_node_available_bytes: node.availableBytes,
      pd_node_requests_per_second: node.requests,
      ...(status.unknown === '' && { pd_node_leaders: node.leaders, pd_node_regions: node.regions }),
    }
    for (const [name, value] of Object.entries(ofNode)) metrics[`${name}{${host}}`] = value
    for (const id of node.storeIds) metrics[`pd_store_node{store="${id}",${host}}`] = 1
  }
  return metrics
}

/** For /metrics. Unknown values and removed stores have no series. */
export function scheduleMetrics(leadership: Leadership): Record<string, number> {
  const status = schedulingStatus(leadership)
  const { isPaused, unknown, schedulers, stores } = status
  const metrics: Record<string, number> = {
    pd_scheduling_paused: Number(isPaused),
    pd_scheduling_knows_regions: Number(unknown === ''),
    pd_regions_to_scatter: leadership.coordinator.scatterer.size,
    ...nodeMetrics(leadership, status),
  }
  for (const one of schedulers) {
    metrics[`pd_scheduler_paused{name="${one.name}"}`] = Number(one.isPaused)
    metrics[`pd_scheduler_operators{name="${one.name}"}`] = one.operators
  }
  const evictions = new Set(schedulers.filter(one => !one.isPaused).map(one => one.name))
  for (const {
    storeId: id,
    state,
    leaders,
    regions,
    regionBytes,
    requests,
    slowScore,
    leaderBar,
    progress,
    isInMaintenance,
  } of stores) {
    if (state === 'removed') continue
    const ofStore = {
      pd_store_requests_per_second: requests,
      pd_store_leaders_barred: Number(leaderBar !== ''),
      pd_store_leaders_evicted: Number(evictions.has(evictionOf(id)) || isInMaintenance === true),
      ...(unknown === '' && {
        pd_store_leaders: leaders,
        pd_store_regions: regions,
        pd_store_region_bytes: regionBytes,
      }),
      ...(slowScore > 0 && { pd_store_slow_score: slowScore }),
      ...(progress && { pd_store_progress_ratio: progress.percent / 100 }),
      ...(progress && progress.secondsLeft >= 0 && { pd_store_progress_seconds_left: progress.secondsLeft }),
    }
    for (const [name, value] of Object.entries(ofStore)) metrics[`${name}{store="${id}"}`] = value
  }
  return metrics
}
