import { lagMetrics } from '../pd/lag-metrics.js'
import type { Leadership } from '../pd/leadership.js'
import type { PdNode } from '../pd/pd-node.js'
import { scheduleMetrics } from '../pd/schedule-requests/schedule-views.js'
import { viewCluster, viewStatus } from '../pd/status-views.js'
import type { SocketLibraryStatus } from '../transport/sockets/server-library.js'
import type { NodeMetrics } from '../metrics/metrics.js'
import type { Value } from '../config/fields.js'
import { withSections } from './config-page.js'
import type { PdApi } from './pd-api/api.js'
import type { ApiHost } from './pd-api/call.js'
import type { NodeState, ReadyCheck, StatusPages } from './status-http.js'
import { karstVersion } from '../runtime/version.js'

/** The data behind a member's status pages. */
export interface PdPageSource extends ApiHost {
  readonly name: string
  readonly state: NodeState
  readonly clientAddresses: readonly string[]
  /** The start time, on the monotonic clock, because the wall clock may step back. */
  readonly startedAtMs: number
  readonly config: () => Readonly<Record<string, Value>>
  readonly sockets: SocketLibraryStatus
}

export function pdPages(source: PdPageSource, metrics: NodeMetrics): StatusPages {
  metrics.add(() => pdMetrics(source.node))
  let api: Promise<PdApi> | undefined
  const loadApi = (): Promise<PdApi> => (api ??= import('./pd-api/api.js').then(({ PdApi }) => new PdApi(source)))
  return {
    metrics,
    status: () => pdStatus(source),
    ready: () => pdReady(source),
    live: () => [{ name: 'state', ok: source.state !== 'stopping', detail: source.state }],
    config: () => withSections(source.config()),
    page: async request => {
      const path = request.path === '/config' ? '/pd/api/v1/config' : request.path
      return path.startsWith('/pd/') ? await (await loadApi()).handle({ ...request, path }) : undefined
    },
  }
}

function pdStatus(source: PdPageSource): Record<string, unknown> {
  const { env, node } = source
  return {
    role: 'pd',
    name: source.name,
    version: karstVersion(),
    pid: process.pid,
    state: source.state,
    clusterId: node.clusterId,
    addresses: source.clientAddresses,
    startedAt: new Date(source.startedAtWallMs).toISOString(),
    uptimeSeconds: Math.round((env.clock.monotonicMs() - source.startedAtMs) / 1000),
    pd: viewStatus(node),
    cluster: viewCluster(node),
    sockets: source.sockets,
  }
}

function pdReady({ node, state }: PdPageSource): readonly ReadyCheck[] {
  const leader = node.members().find(member => member.isLeader)
  const checks: ReadyCheck[] = [
    { name: 'state', ok: state === 'serving', detail: state },
    { name: 'leader', ok: leader !== undefined, detail: leader?.name ?? 'none' },
  ]
  if (node.isLeader)
    checks.push({ name: 'lease', ok: true, detail: node.hasLease ? 'held' : 'not held: requests wait for a quorum' })
  return checks
}

/** A learner never campaigns, and so remembers a leader that it no longer hears. */
const leaderSilenceMsMax = 10_000

export function pdMetrics(node: PdNode): Record<string, number> {
  const raft = node.describe()
  const { leadership } = node
  return {
    pd_is_leader: node.isLeader ? 1 : 0,
    pd_has_lease: node.hasLease ? 1 : 0,
    pd_has_leader: Number(node.hasLease || node.group.leaderSilenceMs < leaderSilenceMsMax),
    pd_raft_term: raft.term,
    pd_raft_committed_index: raft.committed,
    pd_raft_applied_index: raft.applied,
    pd_raft_log_entries: raft.last - raft.first + 1,
    ...node.preference.metrics(),
    pd_raft_lease_waits_total: node.leaseWaits,
    pd_raft_rounds_total: node.group.confirmedRound,
    pd_raft_election_slack_seconds: node.group.slackMs / 1_000,
    pd_disk_stalled_seconds: node.group.stalledMs / 1_000,
    pd_region_sync_regions: node.regions.size,
    pd_region_sync_lag_seconds: node.regions.lagMs / 1_000,
    // Only the leader reports cluster-wide metrics, so that sums over all members are correct.
    ...(leadership && {
      pd_confirms_by_quorum: Number(leadership.confirmBy === 'quorum'),
      pd_stores: node.state.stores.size,
      pd_ids_given: node.state.idBound,
      ...memberMetrics(node, leadership),
      pd_regions_unconfirmed: leadership.routes.unconfirmed,
      pd_tso_clock_ahead_seconds: leadership.tso.forwardJumpMs / 1_000,
      ...regionMetrics(leadership),
      ...storeMetrics(node, leadership),
      ...scheduleMetrics(leadership),
      ...lagMetrics(leadership),
    }),
  }
}

function memberMetrics(node: PdNode, { lockout }: Leadership): Record<string, number> {
  const members = node.members()
  return {
    ...Object.fromEntries(
      ['voter', 'learner', 'awaited', 'leaving'].map(role => [
        `pd_members{role="${role}"}`,
        members.filter(member => member.role === role).length,
      ]),
    ),
    pd_members_silent: members.filter(member => !node.group.isAlive(member.memberId)).length,
    pd_stores_locked_out: lockout.count(node.env.clock.monotonicMs()),
  }
}

function regionMetrics({ health, tree, operators, scheduler }: Leadership): Record<string, number> {
  const { counts } = health
  const metrics: Record<string, number> = {
    pd_regions: tree.size,
    pd_regions_without_leader: counts.withoutLeader,
    pd_regions_with_missing_replicas: counts.withMissingReplicas,
    pd_regions_with_pending_replicas: counts.withPendingReplicas,
    pd_regions_with_down_replicas: counts.withDownReplicas,
    pd_regions_with_extra_replicas: counts.withExtraReplicas,
    pd_region_holes: counts.holes,
    pd_regions_misplaced: counts.misplaced,
    pd_learners: counts.learners,
    pd_learners_joining: scheduler.learners.size,
    pd_operators: operators.size,
    pd_regions_counted_seconds_ago: health.countedMsAgo / 1_000,
  }
  for (const [name, count] of operators.outcomes) {
    const [kind = '', outcome = ''] = name.split('/')
    metrics[`pd_operator_events_total{kind="${kind}",outcome="${outcome}"}`] = count
  }
  return metrics
}

const storeStates = ['up', 'unheard', 'disconnected', 'down', 'offline', 'tombstone'] as const

function storeMetrics(node: PdNode, { health }: Leadership): Record<string, number> {
  const counts = new Map<string, number>(storeStates.map(state => [state, 0]))
  const add = (state: string): void => {
    counts.set(state, (counts.get(state) ?? 0) + 1)
  }
  const stores = health.stores()
  for (const { storeId, liveness } of stores) {
    const { state } = node.state.stores.get(storeId) ?? { state: 'up' }
    add(state === 'up' ? liveness : state)
  }
  for (const { state } of node.state.stores.values()) if (state === 'tombstone') add(state)
  return {
    ...Object.fromEntries([...counts].map(([state, count]) => [`pd_stores_by_state{state="${state}"}`, count])),
    pd_stores_low_space: stores.filter(store => store.isLowSpace).length,
    pd_stores_disk_full: stores.filter(store => store.stats.isDiskFull).length,
  }
}
