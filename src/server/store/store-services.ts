import { grantLimits, grantsOf } from '../../meta/grants.js'
import { guardedSince, isGuarded } from '../../meta/guards.js'
import { keyspaceIn } from '../../common/tenant.js'
import { logging } from '../../common/containment.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import { err } from '../../common/result.js'
import { ClusterLink } from '../../backup/cluster-link.js'
import { guardDestructions } from '../../logbackup/store/destruction-guard.js'
import { DroppedRanges } from '../../logbackup/store/dropped-ranges.js'
import { LogBackup } from '../../logbackup/store/log-backup.js'
import { tidbCodecOf } from '../../logbackup/store/task-keys.js'
import type { TxnPages } from '../../logbackup/store/tidb-meta.js'
import type { HandlersOf, RpcChannel, RpcHandler } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { replayHandler } from '../../txn/ingest/replay.js'
import { openTxns, type Txns } from '../../txn/txn-service.js'
import type { FindDetector } from '../../txn/lock-wait/wait-reports.js'
import { hasFeature } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import type { ServedBy } from '../../wire/requests.js'
import { automaticChecks } from '../../recovery/automatic-checks.js'
import { BadRecords } from '../../recovery/bad-records.js'
import { keepingBreak } from '../../recovery/break-record.js'
import { containedEnv } from '../requests/contained-requests.js'
import { replayPdOf } from '../../backup/export/gc-pause.js'
import { historyStartOf, type HistoryStart } from '../../meta/histories.js'
import { keyspaceIdOf } from '../../meta/keyspaces.js'
import { compactRange } from './compact-range.js'
import { RegionChecks } from '../../recovery/region-checks.js'
import { surveyKeyspaces } from '../../tenancy/store/keyspace-survey.js'
import { StoreRestoreFence } from '../../tenancy/store/restore-fence.js'
import type { RegisteredStore } from './registered-store.js'
import type { Replication } from './replication.js'
import { storeHandlers } from './store-handlers.js'
import { subscriptionList } from './subscription-list.js'

/** What runs on top of a store's Raft groups. */
export interface StoreServices {
  readonly txns: Txns
  readonly checks: RegionChecks
  readonly logBackup: LogBackup | undefined
  /** Scans the cluster's rows as a client. */
  readonly txnPages: TxnPages
  readonly handlers: HandlersOf<ServedBy<'store'>>
}

/** The store must have started. */
export function openServices(registered: RegisteredStore, replication: Replication): StoreServices {
  const { place, pd, registry, v1, latencies } = registered
  const { store, adapter, clock } = replication
  const { env } = place
  const serviceEnv = containedEnv(env)
  const txnPages = clusterScans(registered, serviceEnv)
  const txns = openTransactions(registered, replication, serviceEnv)
  const checks = openChecks(registered, replication)
  const { logBackup, KvDeleteRange } = openLogBackup(registered, replication, serviceEnv, txns, txnPages)
  const refresh = (done: () => void): void => {
    adapter.refresh(done)
  }
  const own = { ...storeHandlers(store, serviceEnv, txns, clock), ...v1.watching(txns.handlers) }
  const afterPd = afterPdResponse(registered, replication, serviceEnv)
  const ingests = logBackup === undefined ? own : pacedByLog(logBackup, store, own)
  const unfenced = {
    ...own,
    KvIngest: afterPd<'KvIngest'>(ingests.KvIngest),
    IngestFiles: afterPd<'IngestFiles'>(ingests.IngestFiles),
    KvDeleteRange: afterPd<'KvDeleteRange'>(KvDeleteRange),
    KvSealRange: afterPd<'KvSealRange'>(own.KvSealRange),
    ...checks.handlers,
    KvReplay: afterPd<'KvReplay'>(
      replayHandler({ env: serviceEnv, store, ...txns.ingestGuards, ...replayPdOf(env, pd) }),
    ),
    StoreVitals: latencies.handler,
    ListSubscriptions: subscriptionList(() => txns.changes),
    SyncRegistry: keepingBreak(place.raftLog, refresh, registry.syncHandler(refresh)),
    SurveyKeyspaces: surveyKeyspaces({ engine: place.engine, store, changes: txns.changes }),
    CompactRange: compactRange(place.engine),
  } satisfies HandlersOf<Exclude<ServedBy<'store'>, 'DrainRestores'>>
  const handlers = { ...unfenced, ...new StoreRestoreFence({ env: serviceEnv, store, pd }).handlers(unfenced) }
  return { txns, checks, logBackup, txnPages, handlers }
}

/** It connects at the first scan. */
function clusterScans({ hello: ownHello, pd, closers }: RegisteredStore, env: Env): TxnPages {
  const hello = (): Hello => ({ ...ownHello(), role: 'client', nodeId: 0 })
  const open = (address: string): RpcChannel => openChannel({ env, address, hello })
  let link: ClusterLink | undefined
  closers.add(() => link?.close())
  return (range, ts) =>
    (link ??= new ClusterLink({ env, pd, timeoutMs: 10_000, openChannel: open })).txnPages(range, ts)
}

function openTransactions(
  { place, storeId, cluster, registry, admission }: RegisteredStore,
  replication: Replication,
  serviceEnv: Env,
): Txns {
  const { env, leaderLocks, advanceMs } = place
  const { store, adapter, directory } = replication
  const keyspaceOf = (key: Uint8Array): number => keyspaceIn('txn', key) ?? -1
  const restoreOf = (key: Uint8Array): HistoryStart => historyStartOf(registry.registry, keyspaceIdOf(key))
  // Until PD has responded, the store cannot know which keyspaces were guarded before it joined.
  const mayBeGuarded = (keyspace: number): boolean =>
    place.hasTls === true && !registry.isCurrent
      ? keyspace >= 0 && keyspace <= grantLimits.keyspaceMax
      : isGuarded(registry.registry, keyspace)
  return openTxns({
    store,
    env: serviceEnv,
    storeId,
    claimOf: (context, key, rpc) => admission.claimOf(context, key, rpc),
    requestTimestamp: done => {
      adapter.timestamp(logging(env, done))
    },
    findDetector: done => {
      findDetector(storeId, replication, logging(env, done))
    },
    channelTo: to => directory.requestChannel(to),
    findRoute: (engineKey, done) => {
      adapter.route(engineKey, logging(env, done))
    },
    budget: store.budget,
    historySinceMs: () => cluster.historySinceMs,
    hasSeals: () => hasFeature(cluster.features, 'rangeSeals'),
    hasIngestBounds: () => hasFeature(cluster.features, 'ingestBounds'),
    rewinds: () => cluster.rewinds && { ...cluster.rewinds, restoreOf },
    isGranted: key => grantsOf(registry.registry).accessTo(keyspaceOf(key)) !== undefined,
    guards: {
      covers: key => mayBeGuarded(keyspaceOf(key)),
      since: key => guardedSince(registry.registry, keyspaceOf(key)),
    },
    watchBytes: place.watchBytes,
    ...(leaderLocks !== undefined && { leaderLocks }),
    ...(advanceMs !== undefined && { advanceMs }),
  })
}

function findDetector(ownId: StoreId, { adapter, directory }: Replication, done: Parameters<FindDetector>[0]): void {
  adapter.route(emptyBytes, route => {
    const leader = route?.leader?.storeId
    const channel = leader === undefined || leader === ownId ? undefined : directory.requestChannel(leader)
    done(route && channel && { regionId: route.region.regionId, channel })
  })
}

function openChecks(
  { place: { env }, storeId, closers }: RegisteredStore,
  { store, directory }: Replication,
): RegionChecks {
  const checks = new RegionChecks({
    env,
    storeId,
    checks: store.checks,
    channelTo: to => directory.requestChannel(to),
  })
  closers.add(() => {
    checks.close()
  })
  const badRecords = new BadRecords({
    env,
    storeId,
    store,
    channelTo: to => directory.requestChannel(to),
  })
  store.checks.onPending(
    automaticChecks({ env, store, digests: checks, channelTo: to => directory.requestChannel(to) }),
  )
  store.checks.onBadRecord(suspect => {
    badRecords.examine(suspect)
  })
  return checks
}

const pacedByLog = (
  { ingests: budget }: LogBackup,
  store: Replication['store'],
  { KvIngest, IngestFiles }: HandlersOf<'KvIngest' | 'IngestFiles'>,
): HandlersOf<'KvIngest' | 'IngestFiles'> => ({
  KvIngest: budget.guard<'KvIngest'>(KvIngest, ({ rows, deletes }) =>
    deletes.reduce((bytes, key) => bytes + key.length, rows.bytes.length),
  ),
  IngestFiles: budget.guard<'IngestFiles'>(IngestFiles, ({ fileIds }) => store.ingests.versionBytesOf(fileIds)),
})

/** With log backup, range deletes get a guard. */
function openLogBackup(
  { place, storeId, clusterId, incarnation, pd, closers }: RegisteredStore,
  replication: Replication,
  env: Env,
  { changes, handlers, destructions }: Txns,
  txnPages: TxnPages,
): HandlersOf<'KvDeleteRange'> & { readonly logBackup?: LogBackup } {
  const host = place.logBackup
  if (host === undefined) return { KvDeleteRange: handlers.KvDeleteRange }
  const { store } = replication
  const log = new LogBackup({ env, host, storeId, clusterId, incarnation, store, changes, pd })
  const dropped = new DroppedRanges({ env, pd, codec: () => tidbCodecOf(host.isV1()), pages: txnPages })
  closers.add(() => log.close())
  const guard = { env, store, pd, log, dropped, destructions, isV1: host.isV1 }
  return { logBackup: log, KvDeleteRange: guardDestructions(guard, handlers.KvDeleteRange) }
}

/**
 * Wraps the handlers of bulk writes, which depend on what PD sends in its responses to heartbeats: the GC safe point, the registry, and
 * whether a log backup runs. A store that has had no response since its start sends a heartbeat first.
 */
const afterPdResponse =
  ({ cluster }: RegisteredStore, { adapter }: Replication, env: Env) =>
  <N extends 'IngestFiles' | 'KvDeleteRange' | 'KvIngest' | 'KvReplay' | 'KvSealRange'>(
    handler: RpcHandler<N>,
  ): RpcHandler<N> =>
  (request, respond, context) => {
    if (cluster.hasPdResponded) return handler(request, respond, context)
    adapter.refresh(isFresh => {
      if (isFresh) env.defer(() => handler(request, respond, context))
      else
        respond(err({ kind: 'ServerIsBusy', reason: 'PD has not responded since the store started', backoffMs: 100 }))
    })
  }
