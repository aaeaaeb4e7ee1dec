import { grantLimits, grantsOf } from '../../meta/grants.js'
import { guardedSince, isGuarded } from '../../meta/guards.js'
import { keyspaceIn } from '../../common/tenant.js'
import { validateBoundary, boundaryOf, validateTxnBoundary, txnBoundaryOf } from '../../common/keys/boundary.js'
import { noResourceControl } from '../../meta/resource-control.js'
import type { ResourceControl } from '../../meta/resource-control.js'
import { gapsOfBounds } from '../../meta/tso-gaps.js'
import type { Rewinds } from '../../meta/tso-gaps.js'
import { logging } from '../../common/containment.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { mergeMetrics } from '../../common/metrics/merge-metrics.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { err } from '../../common/result.js'
import { ClusterLink } from '../../backup/cluster-link.js'
import { createPdClient } from '../../client/pd-client.js'
import { LogStateKind } from '../../engine/api.js'
import type { Engine, RaftLog } from '../../engine/api.js'
import type { LogBackupHost } from '../../logbackup/store/api.js'
import { guardDestructions } from '../../logbackup/store/destruction-guard.js'
import { DroppedRanges } from '../../logbackup/store/dropped-ranges.js'
import { LogBackup } from '../../logbackup/store/log-backup.js'
import { tidbCodecOf } from '../../logbackup/store/task-keys.js'
import type { TxnPages } from '../../logbackup/store/tidb-meta.js'
import { versionedRows } from '../../mvcc/gc.js'
import type { PdClient, PdRefusedError } from '../../pd/api.js'
import { rawExpiring } from '../../rawkv/codec.js'
import { rawEvaluator } from '../../rawkv/evaluator.js'
import type { StoreApi, StoreConfig, StoreDependencies } from '../../store/api.js'
import { flushFirstRegion } from '../../store/recovery/recovery.js'
import { createStore } from '../../store/store.js'
import type { HandlersOf, RaftLinks, RpcChannel, RpcHandler, RpcHandlers } from '../../transport/api.js'
import { Incarnations } from '../../transport/auth/incarnations.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { PeerPaths } from '../../transport/peers/peer-paths.js'
import { createRaftLinks } from '../../transport/peers/raft-links.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import type { Compression } from '../../transport/segments/compression.js'
import { listenRpc } from '../../transport/incoming/rpc-server.js'
import type { RpcServer } from '../../transport/incoming/rpc-server.js'
import type { LeaderLockLimits } from '../../txn/leader-locks.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import { replayHandler } from '../../txn/ingest/replay.js'
import { openTxns } from '../../txn/txn-service.js'
import type { Txns } from '../../txn/txn-service.js'
import type { FindDetector } from '../../txn/lock-wait/wait-reports.js'
import { spoken } from '../../wire/features.js'
import type { Feature } from '../../wire/features.js'
import type { Hello, Responses, RpcName, StoreMeta } from '../../wire/messages.js'
import { servedBy } from '../../wire/requests.js'
import type { ServedBy } from '../../wire/requests.js'
import { automaticChecks } from '../../recovery/automatic-checks.js'
import { BadRecords } from '../../recovery/bad-records.js'
import { ClockSources } from './clock-sources.js'
import { Closers } from '../../runtime/process/closers.js'
import { ClusterClock } from './cluster-clock.js'
import { containedEnv, containedHandler } from '../requests/contained-requests.js'
import { replayPdOf } from '../../backup/export/gc-pause.js'
import type { IdentityKeeper, StoreIdentity } from '../../datadir/store-identity.js'
import { savePdFacts } from '../../datadir/pd-facts.js'
import { compactRange } from './compact-range.js'
import { RegionChecks } from '../../recovery/region-checks.js'
import { KeyspaceGate } from '../../tenancy/store/keyspace-gate.js'
import { surveyKeyspaces } from '../../tenancy/store/keyspace-survey.js'
import { RegistryCopy } from '../../tenancy/store/registry-copy.js'
import { RequestAdmission } from '../requests/request-admission.js'
import { RpcEndpoint } from '../network/rpc-endpoint.js'
import { defaultSlowLogSettings } from '../../metrics/slow-log.js'
import type { SlowLogSettings } from '../../metrics/slow-log.js'
import { StoreDirectory } from './store-directory.js'
import { joinCluster } from './store-join.js'
import type { JoinOptions } from './store-join.js'
import { StorePdAdapter } from './store-pd.js'
import { storeHandlers } from './store-services.js'
import { StoreTopology } from './store-topology.js'
import { subscriptionList } from './subscription-list.js'
import { V1Transactions } from '../requests/v1-transactions.js'
import { LatencyRecorder } from '../../metrics/latency-recorder.js'

/** What a store needs from its host, which is a real process, a test or the simulator. */
export interface StorePlace
  extends Pick<JoinOptions, 'metaOf' | 'prepare' | 'signal' | 'registerAfter' | 'serveAfter' | 'probeIdentity'> {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly pdAddresses: readonly string[]
  readonly config: StoreConfig
  /** The limits of in-memory pessimistic locks. Absent: the defaults. */
  readonly leaderLocks?: LeaderLockLimits
  /** The memory for watches. Absent: the default. */
  readonly watchBytes?: number
  readonly advanceMs?: () => number
  readonly slowLog?: SlowLogSettings
  /** The features that this store announces. */
  readonly features: bigint
  readonly keeper: IdentityKeeper
  readonly engine: Engine
  readonly raftLog: RaftLog
  readonly checksum?: StoreDependencies['checksum']
  /** The compression for connections between zones. Absent: nothing is compressed. */
  readonly compression?: Compression | undefined
  /** The memory for Raft messages that wait to be sent. Absent: the default. */
  readonly raftQueueBytes?: number
  readonly diskSpace?: StoreDependencies['diskSpace']
  readonly detectConditions?: StoreDependencies['detectConditions']
  /** Absent: the store takes no part in log backup. */
  readonly logBackup?: LogBackupHost | undefined
  /** Only a cluster with TLS can have tenants. */
  readonly hasTls?: boolean | undefined
  readonly onFatal: (error: Error) => void
  /** Called when PD rejects this store. */
  readonly onRefused: (storeId: StoreId, error: PdRefusedError) => void
  /** Called when another process is using this store's id. */
  readonly onSuperseded: (storeId: StoreId) => void
  /** Called once the store has registered with PD. It throws to abort the start. */
  readonly onJoined?: () => void
  /** Called when the store starts serving requests. */
  readonly onServing?: () => void
  /** Lets the simulator add faults to the Raft links. */
  readonly worsen?: (links: RaftLinks) => RaftLinks
  /** Lets the simulator charge CPU time for the requests that run. */
  readonly metered?: (name: RpcName, handler: RpcHandler<RpcName>) => RpcHandler<RpcName>
}

/** The timeout of a call to PD. It can be short, because heartbeats are repeated anyway. */
const pdDeadlineMs = 3_000
/** A restarted PD serves only after the stores have reported, so idle stores have to notice the restart soon. */
const pdReconnectMs = 500

/** Assembles one store: its listener, its registration with PD, and its regions. Production and the simulator both use it. */
export class StoreAssembly {
  readonly #place: StorePlace
  readonly latencies: LatencyRecorder
  readonly admission: RequestAdmission
  readonly registry: RegistryCopy
  readonly gate: KeyspaceGate
  readonly #endpoint: RpcEndpoint
  readonly #incarnations = new Incarnations()
  readonly #paths = new PeerPaths()
  readonly #closers = new Closers()
  readonly #v1: V1Transactions
  #links: ReturnType<typeof createRaftLinks> | undefined
  #checks: RegionChecks | undefined
  #link: (() => ClusterLink) | undefined
  #pdSlowScore = 0
  identity: StoreIdentity | undefined
  /** This process's incarnation, set once PD has accepted it. */
  incarnation: number | undefined
  /** The current PD client: first the one for joining, then one with this store's identity. */
  pd: PdClient | undefined
  adapter: StorePdAdapter | undefined
  /** The running store; undefined until it has started. */
  store: StoreApi | undefined
  txns: Txns | undefined
  logBackup: LogBackup | undefined
  /** The stores from PD's latest heartbeat response. */
  knownStores: readonly StoreMeta[] = []
  clusterFeatures = 0n
  /** From PD's responses to heartbeats. */
  historySinceMs: number | undefined
  #rewinds: Rewinds | undefined
  /** As of PD's last heartbeat response. */
  resourceControl: ResourceControl = noResourceControl
  pdContactAtMs = Number.NEGATIVE_INFINITY

  /** @throws StartupError if the folder's parts do not belong to one store */
  constructor(place: StorePlace) {
    this.#place = place
    this.identity = place.keeper.load()
    this.registry = new RegistryCopy(place.raftLog)
    this.gate = new KeyspaceGate(this.registry)
    this.#v1 = new V1Transactions(place.engine, () => {
      this.adapter?.repeatHeartbeat()
    })
    this.latencies = new LatencyRecorder(
      place.env,
      () => this.hello().nodeId as StoreId,
      place.slowLog ?? defaultSlowLogSettings,
    )
    this.admission = new RequestAdmission(containedEnv(place.env), {
      control: () => this.resourceControl,
      leads: regionId => this.store?.leads(regionId) === true,
    })
    this.#endpoint = new RpcEndpoint(servedBy('store'), (name, handler) => {
      const timed = this.latencies.timed(name, containedHandler(place.env, name, handler))
      return this.admission.admitted(name, place.metered?.(name, timed) ?? timed)
    })
  }

  readonly hello = (): Hello => ({
    ...spoken,
    features: this.#place.features,
    clusterId: this.identity?.clusterId ?? 0n,
    role: 'store',
    nodeId: this.identity?.storeId ?? 0,
    incarnation: this.incarnation,
    pdGeneration: this.#place.keeper.pdGeneration,
  })

  listen(
    address: string,
    more: Partial<Pick<Parameters<typeof listenRpc>[0], 'handlers' | 'budgets'>> = {},
  ): Promise<RpcServer> {
    const { env, secret, compression } = this.#place
    return listenRpc({
      compression,
      isReplicating: () => this.#links?.isReplicating() === true,
      env,
      address,
      hello: this.hello,
      secret,
      incarnations: this.#incarnations,
      onRaft: envelope => {
        this.store?.onRaft(envelope)
      },
      forwardsTo: to => this.knownStores.some(one => one.address === to && one.storeId !== this.identity?.storeId),
      ...more,
      handlers: { ...this.#endpoint.handlers, ...more.handlers },
    })
  }

  /** The request handlers, for callers in this process. */
  get handlers(): RpcHandlers {
    return this.#endpoint.handlers
  }

  /** The slow score in PD's last verdict on this store, from 1 to 100. */
  get slowScore(): number {
    return Math.max(1, this.#pdSlowScore)
  }

  /** The stream of committed changes; undefined until the store has started. */
  get changes(): ChangeStream | undefined {
    return this.txns?.changes
  }

  /** Scans the cluster's rows as a client. Use it only once the store serves requests. */
  readonly txnPages: TxnPages = (range, ts) => this.#link!().txnPages(range, ts)

  /** Joins the cluster and starts serving. @throws StartupError */
  async join(): Promise<void> {
    const { env, secret, keeper, raftLog, leaderLocks, advanceMs, onJoined, onServing } = this.#place
    // The Hello has no cluster id, so that a mismatch can be detected afterwards and explained to the operator.
    const joining = this.#openPd(() => ({ ...this.hello(), clusterId: 0n }))
    const { identity, firstRegion, incarnation } = await joinCluster({ ...this.#place, pd: joining })
    onJoined?.()
    this.identity = identity
    this.incarnation = incarnation
    // Reconnect with the store's and cluster's ids, because PD accepts heartbeats only from the store itself.
    joining.close()
    const pd = this.#openPd(this.hello)
    const directory = new StoreDirectory({
      env,
      pd,
      openChannel: (address, to) =>
        openChannel({
          env,
          address,
          hello: this.hello,
          secret,
          path: this.#paths.to(to),
          compression: this.#place.compression,
        }),
    })
    this.#closers.add(() => {
      directory.close()
    })
    const clock = this.#openClock(identity.storeId, directory)
    const store = this.#create(identity.storeId, incarnation, pd, directory, clock)
    if (firstRegion !== undefined) {
      if (!isWritten(raftLog, firstRegion.regionId)) {
        await new Promise<void>(resolve => {
          flushFirstRegion(this.#place.engine, firstRegion, resolve)
        })
        store.bootstrapRegion(firstRegion)
      }
      env.failpoint('join.after-first-region')
    }
    store.start()
    this.store = store
    const serviceEnv = containedEnv(env)
    this.#link = this.#lazyLink(serviceEnv, pd)
    const keyspaceOf = (key: Uint8Array): number => keyspaceIn('txn', key) ?? -1
    // Until PD has responded, the store cannot know which keyspaces were guarded before it joined.
    const mayBeGuarded = (keyspace: number): boolean =>
      this.#place.hasTls === true && !this.registry.isCurrent
        ? keyspace >= 0 && keyspace <= grantLimits.keyspaceMax
        : isGuarded(this.registry.registry, keyspace)
    this.txns = openTxns({
      store,
      env: serviceEnv,
      storeId: identity.storeId,
      claimOf: (context, key, rpc) => this.admission.claimOf(context, key, rpc),
      requestTimestamp: done => {
        this.adapter!.timestamp(logging(env, done))
      },
      findDetector: done => {
        this.#findDetector(identity.storeId, directory, logging(env, done))
      },
      channelTo: to => directory.requestChannel(to),
      findRoute: (engineKey, done) => {
        this.adapter!.route(engineKey, logging(env, done))
      },
      isSaturated: () => store.foreground.isSaturated || store.foreground.isOverloaded,
      historySinceMs: () => this.historySinceMs,
      rewinds: () => this.#rewinds,
      isGranted: key => grantsOf(this.registry.registry).accessTo(keyspaceOf(key)) !== undefined,
      guards: {
        covers: key => mayBeGuarded(keyspaceOf(key)),
        since: key => guardedSince(this.registry.registry, keyspaceOf(key)),
      },
      watchBytes: this.#place.watchBytes,
      ...(leaderLocks !== undefined && { leaderLocks }),
      ...(advanceMs !== undefined && { advanceMs }),
    })
    const checks = this.#openChecks(identity.storeId, store, directory)
    const handlers = {
      ...storeHandlers(store, serviceEnv, this.txns, clock),
      ...this.#v1.watching(this.txns.handlers),
      ...this.#openLogBackup(serviceEnv, store, this.txns, pd),
      ...checks.handlers,
      KvReplay: this.#knowing(
        serviceEnv,
        'logReplay',
        replayHandler({ env: serviceEnv, store, ...this.txns.ingestGuards, ...replayPdOf(env, pd) }),
      ),
      StoreVitals: this.latencies.handler,
      ListSubscriptions: subscriptionList(() => this.changes),
      SyncRegistry: this.registry.syncHandler(done => {
        this.adapter!.refresh(done)
      }),
      SurveyKeyspaces: surveyKeyspaces({
        env: serviceEnv,
        engine: this.#place.engine,
        store,
        changes: this.txns.changes,
      }),
      CompactRange: compactRange(this.#place.engine),
    } satisfies HandlersOf<ServedBy<'store'>>
    this.#endpoint.open(this.gate.handlers(handlers))
    onServing?.()
    // Clears the bootstrap intent. The log is durable in order, so this cannot become durable before the first region.
    if (firstRegion !== undefined) await keeper.save(identity, undefined)
  }

  #openChecks(storeId: StoreId, store: StoreApi, directory: StoreDirectory): RegionChecks {
    const { env } = this.#place
    const checks = (this.#checks = new RegionChecks({
      env,
      storeId,
      checks: store.checks,
      channelTo: to => directory.requestChannel(to),
    }))
    this.#closers.add(() => {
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

  #lazyLink(env: Env, pd: PdClient): () => ClusterLink {
    const hello = (): Hello => ({ ...this.hello(), role: 'client', nodeId: 0 })
    const open = (address: string): RpcChannel => openChannel({ env, address, hello })
    let link: ClusterLink | undefined
    this.#closers.add(() => link?.close())
    return () => (link ??= new ClusterLink({ env, pd, timeoutMs: 10_000, openChannel: open }))
  }

  /** @returns the handlers that it replaces */
  #openLogBackup(
    env: Env,
    store: StoreApi,
    { changes, handlers, destructions }: Txns,
    pd: PdClient,
  ): HandlersOf<'KvDeleteRange'> {
    const host = this.#place.logBackup
    if (host === undefined) return { KvDeleteRange: handlers.KvDeleteRange }
    const { storeId, clusterId } = this.identity!
    const log = new LogBackup({ env, host, storeId, clusterId, incarnation: this.incarnation!, store, changes, pd })
    this.logBackup = log
    const dropped = new DroppedRanges({ env, pd, codec: () => tidbCodecOf(host.isV1()), pages: this.txnPages })
    this.#closers.add(() => log.close())
    const guard = { env, store, pd, log, dropped, destructions, isV1: host.isV1 }
    return { KvDeleteRange: this.#knowing(env, 'logBackup', guardDestructions(guard, handlers.KvDeleteRange)) }
  }

  /**
   * For a handler that acts on whether a feature is enabled. A store learns the features from its heartbeats, so it knows none after a
   * restart, and learns up to one interval late that PD has enabled one. Before it takes the feature for disabled, it asks PD again.
   */
  #knowing<N extends 'KvDeleteRange' | 'KvReplay'>(env: Env, feature: Feature, handler: RpcHandler<N>): RpcHandler<N> {
    return (request, respond, context) => {
      if (this.store!.supports(feature)) return handler(request, respond, context)
      this.adapter!.refresh(isFresh => {
        if (isFresh) env.defer(() => handler(request, respond, context))
        else respond(err({ kind: 'ServerIsBusy', reason: "PD has not sent the cluster's features", backoffMs: 100 }))
      })
    }
  }

  #openClock(ownId: StoreId, directory: StoreDirectory): ClusterClock {
    const { env, secret, keeper, pdAddresses } = this.#place
    const sources = new ClockSources({
      pdAddresses: () => [...pdAddresses, ...keeper.pdAddresses],
      openChannel: address => openChannel({ env, address, hello: this.hello, secret }),
      timestamp: done => {
        this.adapter!.timestamp(done)
      },
      otherStores: () =>
        this.knownStores.filter(one => one.storeId !== ownId && one.state !== 'tombstone').map(one => one.storeId),
      channelTo: to => directory.requestChannel(to),
    })
    const clock = new ClusterClock(env, () => sources.list())
    this.#closers.add(() => {
      clock.close()
      sources.close()
    })
    return clock
  }

  #findDetector(ownId: StoreId, directory: StoreDirectory, done: Parameters<FindDetector>[0]): void {
    this.adapter!.route(emptyBytes, route => {
      const leader = route?.leader?.storeId
      const channel = leader === undefined || leader === ownId ? undefined : directory.requestChannel(leader)
      done(route && channel && { regionId: route.region.regionId, channel })
    })
  }

  #openPd(hello: () => Hello): PdClient {
    const { env, secret, keeper, pdAddresses } = this.#place
    const pd = (this.pd = createPdClient({
      env,
      addresses: pdAddresses,
      deadlineMs: pdDeadlineMs,
      reconnectMs: pdReconnectMs,
      generation: keeper.pdGeneration,
      onGeneration: generation => {
        void keeper.obeyPd(generation)
      },
      remembered: this.identity && { clusterId: this.identity.clusterId, addresses: keeper.pdAddresses },
      onMembers: addresses => {
        if (this.store !== undefined) void keeper.rememberPd(addresses.filter(one => !pdAddresses.includes(one)))
      },
      channelFor: address => openChannel({ env, address, hello, secret }),
      openTunnel: (address, forwardTo) =>
        openChannel({ env, address, secret, hello: () => ({ ...hello(), forwardTo }) }),
      isNode: true,
      onLeaderFound: () => {
        this.adapter?.onLeaderFound()
        this.store?.onPdForgot()
      },
    }))
    this.#closers.add(() => {
      pd.close()
    })
    return pd
  }

  #onPdResponse(response: Responses['StoreHeartbeat']): void {
    // A PD that was rebuilt without this store may report an earlier time.
    this.historySinceMs = Math.max(this.historySinceMs ?? 0, response.historySinceMs ?? 0)
    this.#rewinds = { tsoGaps: gapsOfBounds(response.tsoGapsMs), rewoundMs: response.rewoundMs ?? 0 }
    this.resourceControl = response.resourceControl ?? noResourceControl
    savePdFacts(this.#place.raftLog, response)
    this.registry.learn(response.registry)
    this.#pdSlowScore = response.slowScore ?? 0
    if (response.hasLogTask === true) this.logBackup?.onTaskExists()
  }

  #create(
    storeId: StoreId,
    incarnation: number,
    pd: PdClient,
    directory: StoreDirectory,
    clock: ClusterClock,
  ): StoreApi {
    const { env, secret, config, engine, raftLog, checksum, diskSpace, onFatal, onRefused, onSuperseded, worsen } =
      this.#place
    const topology = new StoreTopology(pd, this.#paths)
    const adapter = (this.adapter = new StorePdAdapter({
      env,
      pd,
      storeId,
      incarnation,
      raftLog,
      v1Transactions: this.#v1,
      registryRevision: () => this.registry.reported,
      onNewStore: () => {
        this.store?.onPdForgot()
      },
      onStores: stores => {
        this.pdContactAtMs = env.clock.monotonicMs()
        directory.learn(stores)
        if (stores.length !== this.knownStores.length) clock.refresh()
        this.knownStores = stores
      },
      onResponse: response => {
        topology.learn(response)
        topology.locatePaths(storeId)
        this.#onPdResponse(response)
      },
      resolved: () => this.txns?.resolved(),
      takeQueueMs: () => this.latencies.takeQueueMs(),
      takeTraffic: () => this.store?.traffic.take(env.clock.monotonicMs()),
      links: () => this.#paths.report(),
      onShortOfSpace: (full, low) => {
        this.store?.onShortOfSpace(full, low)
      },
      onSafePoint: safePoint => {
        this.store?.onSafePoint(safePoint)
      },
      onFeatures: features => {
        this.clusterFeatures = features
        this.store?.onFeatures(features)
      },
      onRefused: error => {
        onRefused(storeId, error)
      },
    }))
    const links = (this.#links = createRaftLinks({
      env,
      hello: this.hello,
      secret,
      incarnations: this.#incarnations,
      paths: this.#paths,
      queueBytesMax: this.#place.raftQueueBytes,
      addressOf: to => directory.addressOf(to),
      compression: this.#place.compression,
      onSuperseded: () => {
        onSuperseded(storeId)
      },
      onUp: to => {
        this.store?.onLinkUp(to)
      },
      onDown: to => {
        this.store?.onLinkDown(to)
      },
    }))
    this.#closers.add(() => {
      adapter.close()
      this.#v1.close()
      links.close()
    })
    const allowsTidb = (): boolean => this.store?.supports('tidbBoundaries') === true
    return createStore({
      env,
      storeId,
      engine,
      raftLog,
      links: worsen?.(links) ?? links,
      pd: adapter,
      topology,
      detectConditions: () => [...this.admission.poll(), ...(this.#place.detectConditions?.() ?? [])],
      checksum,
      bulkChannel: to => directory.bulkChannel(to),
      evaluator: rawEvaluator,
      expiring: rawExpiring,
      ttlClock: clock,
      versions: versionedRows,
      config,
      onFatal,
      validateBoundary: key => validateBoundary(key, allowsTidb()),
      validateSplitKey: key => (this.#v1.exist ? validateTxnBoundary(key) : undefined),
      boundaryOf: row => {
        const key = boundaryOf(row, allowsTidb())
        return key !== undefined && this.#v1.exist ? txnBoundaryOf(key) : key
      },
      diskTimes: this.latencies,
      ...(diskSpace !== undefined && { diskSpace }),
    })
  }

  metrics(): Readonly<Record<string, number>> {
    return mergeMetrics(
      [this.store, this.txns, this.#links, this.#checks, this.logBackup, this.latencies, this.admission].map(part =>
        part?.metrics(),
      ),
    )
  }

  /** Aborts a wait for PD. */
  giveUp(): void {
    this.pd?.close()
  }
  /** Closes what was opened here. The store itself must be stopped first, unless the process is ending. */
  close(): Promise<void> {
    return this.#closers.run()
  }
}

const isWritten = (raftLog: RaftLog, id: RegionId): boolean =>
  raftLog.region(id) !== undefined || raftLog.state(id, LogStateKind.Region) !== undefined
