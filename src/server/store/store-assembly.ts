import { ignore } from '../../common/assert.js'
import type { Timer } from '../../common/env.js'
import type { Region } from '../../common/cluster/region.js'
import { mergeMetrics } from '../../common/metrics/merge-metrics.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { ok } from '../../common/result.js'
import { createPdClient } from '../../client/pd-client.js'
import { LogStateKind, type RaftLog } from '../../engine/api.js'
import type { LogBackup } from '../../logbackup/store/log-backup.js'
import type { TxnPages } from '../../logbackup/store/tidb-meta.js'
import type { PdClient } from '../../pd/api.js'
import type { SurveyedStore } from '../../recovery/store-survey.js'
import type { StoreApi } from '../../store/api.js'
import { flushFirstRegion } from '../../store/recovery/recovery.js'
import type { RpcHandlers } from '../../transport/api.js'
import { Incarnations } from '../../transport/auth/incarnations.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { listenRpc, type RpcServer } from '../../transport/incoming/rpc-server.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import type { Txns } from '../../txn/txn-service.js'
import { ownFeatures, spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import { type Endpoint, storeEndpoint } from '../requests/pipeline.js'
import { Closers } from '../../runtime/process/closers.js'
import { containedEnv } from '../requests/contained-requests.js'
import type { StoreIdentity } from '../../datadir/store-identity.js'
import { ClusterView } from './cluster-view.js'
import { KeyspaceGate } from '../../tenancy/store/keyspace-gate.js'
import { RegistryCopy } from '../../tenancy/store/registry-copy.js'
import { RequestAdmission } from '../requests/request-admission.js'
import { defaultSlowLogSettings } from '../../metrics/slow-log.js'
import type { RegisteredStore } from './registered-store.js'
import { type Replication, openReplication } from './replication.js'
import { RevertGuard } from '../reverts/revert-guard.js'
import { SyncWitness } from '../reverts/sync-witness.js'
import { joinCluster } from './store-join.js'
import type { StorePlace } from './store-place.js'
import { type StoreServices, openServices } from './store-services.js'
import { V1Transactions } from '../requests/v1-transactions.js'
import { LatencyRecorder } from '../../metrics/latency-recorder.js'

/** The timeout of a call to PD. It can be short, because heartbeats are repeated anyway. */
const pdDeadlineMs = 3_000
/** A restarted PD serves only after the stores have reported, so idle stores have to notice the restart soon. */
const pdReconnectMs = 500

const idleReportMs = 5_000

/** Assembles one store: its listener, its registration with PD, and its regions. Production and the simulator both use it. */
export class StoreAssembly {
  readonly #place: StorePlace
  readonly latencies: LatencyRecorder
  readonly admission: RequestAdmission
  readonly registry: RegistryCopy
  readonly gate: KeyspaceGate
  readonly cluster = new ClusterView()
  readonly #endpoint: Endpoint
  readonly #incarnations = new Incarnations()
  readonly #closers = new Closers()
  readonly #v1: V1Transactions
  readonly witness: SyncWitness
  readonly #guard: RevertGuard
  #reportTimer: Timer | undefined
  identity: StoreIdentity | undefined
  /** This process's incarnation, set once PD has accepted it. */
  #incarnation: number | undefined
  /** The current PD client: first the one for joining, then one with this store's identity. */
  pd: PdClient | undefined
  #running: (Replication & StoreServices) | undefined

  /** @throws StartupError if the folder's parts do not belong to one store */
  constructor(place: StorePlace) {
    this.#place = place
    this.identity = place.keeper.load()
    this.witness = new SyncWitness(place.env, place.raftLog)
    this.#guard = this.#openGuard()
    this.registry = new RegistryCopy(place.raftLog)
    this.gate = new KeyspaceGate(this.registry)
    this.#v1 = new V1Transactions(place.engine, () => {
      this.#running?.adapter.repeatHeartbeat()
    })
    this.latencies = new LatencyRecorder(
      place.env,
      () => this.hello().nodeId as StoreId,
      place.slowLog ?? defaultSlowLogSettings,
    )
    this.admission = new RequestAdmission(containedEnv(place.env), {
      control: () => this.cluster.resourceControl,
      leads: regionId => this.store?.leads(regionId) === true,
      redirect: regionId => this.store?.redirect(regionId) ?? 0,
      startsCold: true,
    })
    this.#endpoint = storeEndpoint({
      env: place.env,
      hasTls: place.hasTls === true,
      metered: place.metered,
      admission: this.admission,
      latencies: this.latencies,
      gate: this.gate,
      store: () => this.store,
    })
  }

  #openGuard(): RevertGuard {
    const { env, secret } = this.#place
    const guard = new RevertGuard({
      ...this.#place,
      waits: { atStart: { graceMs: 500, limitMs: 5_000 }, atNewLink: { graceMs: 0, limitMs: 1_000 } },
      openChannel: address => openChannel({ env, address, hello: this.hello, secret }),
      onSynced: () => guard.witnesses.notify(),
    })
    this.#closers.add(() => {
      this.#reportTimer?.cancel()
      guard.close()
      this.witness.close()
    })
    return guard
  }

  /** An idle store reports too, which checks it, and informs a witness that was away. */
  #reportRegularly(): void {
    const { witnesses } = this.#guard
    const report = (): void => {
      // A member that does not respond may have been removed.
      if (witnesses.isMemberAway)
        this.pd?.getMembers().then(
          members => witnesses.learnMembers(members),
          (error: unknown) => ignore(error, 'the next report asks again'),
        )
      witnesses.notify()
      this.#reportRegularly()
    }
    this.#reportTimer = this.#place.env.setTimer(idleReportMs, report, true)
  }

  readonly hello = (): Hello => ({
    ...spoken,
    features: ownFeatures,
    clusterId: this.identity?.clusterId ?? 0n,
    role: 'store',
    nodeId: this.identity?.storeId ?? 0,
    incarnation: this.#incarnation,
    pdGeneration: this.#place.keeper.pdGeneration,
  })

  listen(
    address: string,
    more: Partial<Pick<Parameters<typeof listenRpc>[0], 'handlers' | 'budgets'>> = {},
  ): Promise<RpcServer> {
    const { env, secret, compression } = this.#place
    return listenRpc({
      compression,
      isReplicating: () => this.#running?.links.isReplicating() === true,
      env,
      address,
      hello: this.hello,
      secret,
      incarnations: this.#incarnations,
      onRaft: envelope => {
        this.store?.onRaft(envelope)
      },
      forwardsTo: to => this.cluster.stores.some(one => one.address === to && one.storeId !== this.identity?.storeId),
      ...more,
      handlers: {
        ...this.#endpoint.handlers,
        ReportSynced: (report, respond, context) =>
          respond(ok({ ...this.witness.exchange(report, context), stores: [] })),
        ...more.handlers,
      },
    })
  }

  /** The request handlers, for callers in this process. */
  get handlers(): RpcHandlers {
    return this.#endpoint.handlers
  }

  /** The running store; undefined until it has started. */
  get store(): StoreApi | undefined {
    return this.#running?.store
  }
  get txns(): Txns | undefined {
    return this.#running?.txns
  }
  get logBackup(): LogBackup | undefined {
    return this.#running?.logBackup
  }
  /** The stream of committed changes. */
  get changes(): ChangeStream | undefined {
    return this.txns?.changes
  }
  get slowScore(): number {
    return this.cluster.slowScore
  }

  /** Scans the cluster's rows as a client. Use it only once the store serves requests. */
  readonly txnPages: TxnPages = (range, ts) => this.#running!.txnPages(range, ts)

  /** Joins the cluster and starts serving. @throws StartupError */
  async join(): Promise<void> {
    const { env, keeper, raftLog } = this.#place
    const { identity, incarnation, firstRegion } = await this.#register()
    const registered = this.#reconnectAs(identity, incarnation)
    const replication = openReplication(registered)
    this.#reportRegularly()
    if (firstRegion !== undefined) {
      if (!isWritten(raftLog, firstRegion.regionId)) await this.#writeFirstRegion(replication.store, firstRegion)
      env.failpoint('join.after-first-region')
    }
    replication.store.start()
    const services = openServices(registered, replication)
    this.#serve({ ...replication, ...services })
    // Clears the bootstrap intent. The log is durable in order, so this cannot become durable before the first region.
    if (firstRegion !== undefined) await keeper.save(identity, undefined)
  }

  #register(): ReturnType<typeof joinCluster> {
    // The Hello has no cluster id, so that a mismatch can be detected afterwards and explained to the operator.
    const pd = this.#openPd(() => ({ ...this.hello(), clusterId: 0n }))
    return joinCluster({ ...this.#place, pd, guard: this.#guard })
  }

  /** PD accepts heartbeats only on a connection whose Hello names the store and its cluster. */
  #reconnectAs(identity: StoreIdentity, incarnation: number): RegisteredStore {
    this.#place.onJoined?.()
    this.identity = identity
    this.#incarnation = incarnation
    this.pd?.close()
    return {
      place: this.#place,
      storeId: identity.storeId,
      clusterId: identity.clusterId,
      incarnation,
      hello: this.hello,
      pd: this.#openPd(this.hello),
      cluster: this.cluster,
      registry: this.registry,
      v1: this.#v1,
      admission: this.admission,
      latencies: this.latencies,
      incarnations: this.#incarnations,
      guard: this.#guard,
      closers: this.#closers,
      running: () => this.#running,
    }
  }

  async #writeFirstRegion(store: StoreApi, region: Region): Promise<void> {
    await new Promise<void>(resolve => {
      flushFirstRegion(this.#place.engine, region, resolve)
    })
    store.bootstrapRegion(region)
  }

  #serve(running: Replication & StoreServices): void {
    this.#running = running
    this.#endpoint.open(running.handlers)
    this.#place.onServing?.()
  }

  /** What the store reports for rebuilding PD; undefined before `join`. */
  surveyed(): SurveyedStore | undefined {
    const { env, keeper, engine, raftLog, metaOf } = this.#place
    const { pd, identity, cluster } = this
    if (pd === undefined) return undefined
    return {
      keeper,
      pd,
      engine,
      raftLog,
      identity,
      knownStores: cluster.stores,
      meta: metaOf((identity?.storeId ?? 0) as StoreId),
      incarnation: this.#incarnation ?? keeper.confirmedIncarnation ?? 0,
      timestampMs: this.#running?.adapter.timestampMs ?? env.clock.wallMs(),
      features: cluster.features,
      historySinceMs: cluster.historySinceMs,
    }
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
        this.#guard.witnesses.learnMemberAddresses(addresses)
        if (this.store !== undefined) void keeper.rememberPd(addresses.filter(one => !pdAddresses.includes(one)))
      },
      channelFor: address => openChannel({ env, address, hello, secret }),
      openTunnel: (address, forwardTo) =>
        openChannel({ env, address, secret, hello: () => ({ ...hello(), forwardTo }) }),
      isNode: true,
      onLeaderFound: () => {
        this.#running?.adapter.onLeaderFound()
        this.store?.onPdForgot()
      },
    }))
    this.#closers.add(() => {
      pd.close()
    })
    return pd
  }

  metrics(): Readonly<Record<string, number>> {
    return mergeMetrics(
      [
        this.store,
        this.txns,
        this.#running?.links,
        this.#running?.checks,
        this.logBackup,
        this.latencies,
        this.admission,
      ].map(part => part?.metrics()),
    )
  }

  /** Aborts a wait for PD. */
  giveUp(): void {
    this.pd?.close()
    this.#guard.close()
  }
  /** Closes what was opened here. The store itself must be stopped first, unless the process is ending. */
  close(): Promise<void> {
    return this.#closers.run()
  }
}

const isWritten = (raftLog: RaftLog, id: RegionId): boolean =>
  raftLog.region(id) !== undefined || raftLog.state(id, LogStateKind.Region) !== undefined
