import { conditionTable } from '../meta/conditions.js'
import { keyspacesOf } from '../meta/keyspaces.js'
import { zoneNameOf } from '../meta/nodes.js'
import { nodeStatuses } from '../pd/core/stores/node-status.js'
import { noteOf, recordOf } from '../pd/core/operators/operator-history.js'
import type { Leadership } from '../pd/leadership.js'
import { hotRegions, schedulingStatus } from '../pd/schedule-requests/schedule-views.js'
import type { StoreHealth } from '../wire/messages.js'
import type { OperatorRecord, StoreStatus } from '../wire/schedule-messages.js'
import type { Overview, StoreRow, TransactionRow } from './api.js'
import { availabilityOf, isAvailable } from './availability.js'
import { causesOf } from './causes.js'
import { rounded } from './format.js'
import { allEvents, countsByStore } from './history.js'
import { keyLabel, rangeLabel } from './key-label.js'
import { ageOf, rowsMax } from './store-probe.js'
import type { DashboardPort, Survey } from './survey.js'
import { tidbServersOf } from './tidb-servers.js'
import { unavailableOf } from './unavailable-keys.js'

const operatorsMax = 20

const top = <T>(all: readonly T[], by: (one: T) => number): T[] =>
  [...all].sort((left, right) => by(right) - by(left)).slice(0, rowsMax)

/** The cluster as it is now, from the sources of `karst ctl`. */
export function overviewOf(port: DashboardPort, survey: Survey): Omit<Overview, 'refreshMs' | 'latest'> {
  const {
    leadership,
    leadership: { heat, tree, operators },
  } = survey
  const health = leadership.health.asCounted()
  const scheduling = schedulingStatus(leadership)
  const statuses = new Map(scheduling.stores.map(status => [status.storeId, status]))
  const { events } = port.events(leadership, { ...allEvents, kind: 'store-' })
  const restarts = countsByStore(events, 'store-restarted')
  const crashes = countsByStore(events, 'store-crashed')
  const stores = health.stores.map(one => ({
    ...storeRow(port, survey, one, statuses.get(one.storeId)!),
    restarts: restarts.get(one.storeId) ?? 0,
    crashes: crashes.get(one.storeId) ?? 0,
  }))
  const nodes = nodeStatuses(leadership.nodes.all, scheduling, health.stores)
  const members = port.members()
  const silent = [
    ...members.filter(one => !one.answers).map(one => `PD member ${one.name} does not answer`),
    ...stores
      .filter(one => one.condition === 'no answer')
      .map(one => `store ${one.storeId} does not answer at ${one.address}`),
  ]
  const silentStores = survey.silentStores()
  const availability = availabilityOf(leadership, health, silentStores)
  stores.sort((left, right) => left.storeId - right.storeId)
  return {
    clusterId: String(port.pd.state.clusterId),
    atMs: heat.nowMs,
    heatUntilMs: heat.history.untilMs,
    regions: tree.size,
    problems: [...silent, ...health.problems.map(one => one.text)].slice(0, rowsMax),
    problemCount: silent.length + health.problemCount,
    causes: causesOf({ health, availability, stores, members }),
    unavailableRegions: availability.unavailable,
    unavailable: unavailableOf(availability.keys, keyspacesOf(port.pd.state.registry).all),
    underReplicatedRegions: availability.underReplicated,
    members,
    stores,
    tidbServers: tidbServersOf(port.pd.state.etcd.history),
    hottest: hottest(leadership, silentStores),
    ...(leadership.nodes.hasIds && { nodes }),
    maintenance: nodes.filter(({ state }) => state === 'maintenance').map(({ name }) => name),
    logBackup: port.logBackup(),
    feeds: feedsOf(survey),
    schedulers: scheduling.schedulers,
    operatorsRunning: operators.size,
    operators: operatorsOf(leadership),
    zoneLinks: survey.zoneTraffic.rows,
    storesAsked: survey.storesAsked,
    lockWaits: top(survey.lockWaits, one => one.waiting),
    transactions: oldestTransactions(
      survey,
      health.stores.filter(one => !silentStores.has(one.storeId)),
    ),
    slowest: top(
      [...survey.probes.values()].flatMap(probe => probe.slowest),
      one => one.waterfall.totalMs,
    ),
  }
}

function feedsOf({ probes }: Survey): Overview['feeds'] {
  const all = [...probes.values()].flatMap(({ feeds }) => feeds ?? [])
  if (all.length === 0) return undefined
  return {
    subscriptions: all.reduce((sum, { subscriptions }) => sum + subscriptions, 0),
    delayMs: Math.round(Math.max(...all.map(({ delayMs }) => delayMs))),
  }
}

function storeRow(
  { pd }: DashboardPort,
  survey: Survey,
  health: StoreHealth,
  status: StoreStatus,
): Omit<StoreRow, 'restarts' | 'crashes'> {
  const { address, labels, version, startedAtWallMs } = pd.state.stores.get(status.storeId)!
  const zone = zoneNameOf(labels, pd.state.hostParents)
  const { capacityBytes, availableBytes, snapshotsReceiving, snapshotsSending } = health.stats
  const condition = conditionOf(survey, health)
  const rates = survey.probes.get(status.storeId)?.rates
  const served = rates && {
    ok: rounded(rates.readsOk + rates.writesOk),
    failed: rounded(rates.readsFailed + rates.writesFailed),
  }
  return {
    ...status,
    address,
    labels,
    version,
    startedAtMs: startedAtWallMs,
    ...(zone !== (labels['zone'] ?? '') && { zone }),
    condition,
    capacityBytes,
    availableBytes,
    snapshots: snapshotsReceiving + snapshotsSending,
    silentMs: health.silentMs,
    reportedLeaders: health.stats.leaderCount,
    served: served ?? null,
    process: survey.probes.get(status.storeId)?.process,
    encryption: encryptionOf(health),
  }
}

function encryptionOf({ stats: { conditions = [] } }: StoreHealth): StoreRow['encryption'] {
  const has = (kind: string): boolean => conditions.some(one => one.kind === kind)
  return has('plaintext-left') ? 'partly' : has('encrypted') ? 'on' : has('plaintext') ? 'off' : undefined
}

function conditionOf({ leadership, probes }: Survey, { storeId, liveness }: StoreHealth): string {
  if (liveness === 'down' || liveness === 'disconnected') return liveness
  if (probes.get(storeId)?.isResponsive === false) return 'no answer'
  const { conditions } = leadership.coordinator.cluster.conditions.of(storeId)
  return conditions.flatMap(({ kind }) => conditionTable[kind].label ?? [])[0] ?? liveness
}

/** The last rates of a region that has stopped serving are not current. */
function hottest(leadership: Leadership, silent: ReadonlySet<number>): Overview['hottest'] {
  return hotRegions(leadership)
    .filter(flow => !silent.has(flow.storeId))
    .slice(0, 4 * rowsMax)
    .flatMap(flow => {
      const region = leadership.routes.tree.byId(flow.regionId)
      return region === undefined || !isAvailable(leadership, region, silent) ? [] : { ...flow, ...rangeLabel(region) }
    })
    .slice(0, rowsMax)
}

function operatorsOf({ operators, coordinator: { history, nowMs } }: Leadership): readonly OperatorRecord[] {
  const running = operators
    .all()
    .slice(0, operatorsMax)
    .map(one => recordOf(noteOf(one, 'running'), nowMs))
  return [...running, ...history.list(() => true, nowMs, operatorsMax)]
}

/** For each store, the transaction that holds back its resolved timestamp, and those that others wait for. */
function oldestTransactions(
  {
    leadership: {
      heat: { nowMs },
    },
    lockWaits,
  }: Survey,
  stores: readonly StoreHealth[],
): TransactionRow[] {
  const rows = [
    ...stores.flatMap(({ storeId, liveness, silentMs, stats: { heldBy } }) =>
      // Use its age at the time of the store's report, because it may have ended since.
      heldBy === undefined || liveness !== 'up'
        ? []
        : { storeId, key: keyLabel(heldBy.key), ...ageOf(heldBy.startTs, nowMs - silentMs) },
    ),
    ...lockWaits.flatMap(({ storeId, key, holder }) => (holder === null ? [] : { storeId, key, ...holder })),
  ]
  return top([...new Map(rows.map(row => [row.txn, row])).values()], row => row.ageMs)
}
