import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { codeOf } from '../../common/old-messages.js'
import type { Labels } from '../../meta/labels.js'
import { diskLabel, nodeLabel } from '../../meta/nodes.js'
import { queryHandler } from '../../coprocessor/query/handler.js'
import { CoprocessorService } from '../../coprocessor/service.js'
import { FeedConsumers } from '../../gateway/cdc/feed-consumers.js'
import { logCodec } from '../../engine/log-codec.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import type { StoreApi } from '../../store/api.js'
import type { HandlersOf } from '../../transport/api.js'
import type { ServedBy } from '../../wire/requests.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { probeIdentity } from '../../transport/auth/identity-probe.js'
import type { RpcServer } from '../../transport/incoming/rpc-server.js'
import { ownFeatures } from '../../wire/features.js'
import type { StoreMeta } from '../../wire/messages.js'
import { advertised } from '../../runtime/network/advertise.js'
import { Closers } from '../../runtime/process/closers.js'
import type { TlsSettings } from '../../config/security-fields.js'
import { encryptionSettings } from '../../config/encryption-fields.js'
import type { LiveConfig } from '../../config/live.js'
import { updateStoreSettings } from '../../config/store-schema.js'
import type { StoreSettings } from '../../config/store-schema.js'
import { RecentLog } from '../../health/diagnostics/recent-log.js'
import { securityConditions } from '../../security/security-conditions.js'
import { withEncryption } from '../../security/encryption/encryption-handler.js'
import { ProcessEvents, sendAsStore } from '../../health/events/process-events.js'
import { exportHandler } from '../../backup/export/export-handler.js'
import { Exporter } from '../../backup/export/exporter.js'
import { stageBackupHandler } from '../../backup/export/stage-backup.js'
import { storeStorages } from '../../backup/external/store-storages.js'
import { tidbHostsOf } from '../../backup/external/tidb-hosts.js'
import { warnIfExposed } from '../../security/node-tls.js'
import type { NodeTls } from '../../security/node-tls.js'
import { StoreGrpc } from '../network/store-grpc.js'
import { zstd } from '../../runtime/network/zstd.js'
import { IdentityKeeper } from '../../datadir/store-identity.js'
import type { Knobs } from '../../common/knobs.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { NodeMetrics } from '../../metrics/metrics.js'
import { coprocessorLoad, processLoad } from '../../metrics/node-load.js'
import { openNodeEnv } from '../process/node-env.js'
import { checkOpenFiles, connectionLimits, openFilesMax } from '../../runtime/process/open-files.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import { StatusServer } from '../../http/status-http.js'
import type { NodeState, StatusPages } from '../../http/status-http.js'
import { diskIdOf } from '../../runtime/files/files.js'
import { startupErrorOf } from '../../runtime/files/folder-errors.js'
import type { StoreStorage } from '../../datadir/storage.js'
import { unimplemented } from '../network/rpc-endpoint.js'
import { checkGrants } from '../../security/grant-checks.js'
import { gatedChanges } from '../../tenancy/store/keyspace-feeds.js'
import { withRoleLimits } from '../../tenancy/store/role-limits.js'
import { withTenantRegions } from '../../tenancy/store/tenant-regions.js'
import { BrGcPause } from '../../backup/export/gc-pause.js'
import { StoreAssembly } from './store-assembly.js'
import { configureHandler, onlineFileIn } from '../../config/store-config.js'
import type { StoreFaults } from '../process/store-faults.js'
import { supersededError, tombstoneError } from './store-join.js'
import { feedLoad } from './subscription-list.js'
import { surveyHandler } from '../../recovery/store-survey.js'
import type { SurveyedStore } from '../../recovery/store-survey.js'
import { storePages } from '../../http/store-pages.js'
import type { StorePageSource } from '../../http/store-pages.js'
import { karstVersion } from '../../runtime/version.js'

export interface StoreNodeOptions {
  /** The name in log lines until the store has an id, after which it is `store-ID`. */
  readonly name: string
  readonly settings: StoreSettings
  readonly log: LogSink
  readonly secret: ClusterSecret
  /** The store's TLS settings. Without them it serves plaintext. */
  readonly tls?: TlsSettings | undefined
  readonly openStorage: (env: Env, onDiskError: (error: Error) => void) => Promise<StoreStorage>
  /** Called on a failed invariant, a disk error or a rejection by PD. The process must exit; nothing has been closed. */
  readonly onFatal: (error: Error) => void
  readonly failpoints?: readonly string[]
  /** The store's share of its node's cores. Default: all that the process may use. */
  readonly cores?: number | undefined
  /** `karst node` has reported the end of the store's previous process to PD. */
  readonly isCrashReported?: boolean
  /** The fault injector, which only a playground sets. */
  readonly faults?: StoreFaults | undefined
  /** The features to announce, for tests of mixed-version clusters. Default: all that this build supports. */
  readonly features?: bigint
  /** For tests only. */
  readonly knobs?: Knobs | undefined
  /** Where `settings` came from. Absent: they cannot be shown or changed. */
  readonly config?: LiveConfig
  /** Aborts a start that is still waiting for PD. */
  readonly signal?: AbortSignal
}

const diskSpaceMs = 1_000

function nodeLabelsOf(nodeId: string, folder: string | undefined): Labels {
  if (nodeId === '') return {}
  return { [nodeLabel]: nodeId, ...(folder !== undefined && { [diskLabel]: diskIdOf(join(folder, 'db'), nodeId) }) }
}

/** A running store, with its folder, log, engine, listeners, cluster membership and status pages. */
export class StoreNode implements StorePageSource {
  readonly #options: StoreNodeOptions
  readonly #closers = new Closers()
  readonly #wait = new AbortController()
  readonly #closeEnv: () => void
  readonly #socketMetrics: () => Record<string, number>
  readonly #tls: NodeTls | undefined
  readonly #recentLog: RecentLog
  /** Undefined only while the constructor runs, which already logs. */
  readonly #events: ProcessEvents | undefined
  readonly env: Env
  readonly startedAtWallMs: number
  /** When the store started, on the monotonic clock, because the wall clock may step back. */
  readonly startedAtMs: number
  /** The store's status pages, set once the status address listens. */
  pages: StatusPages | undefined
  #state: NodeState = 'starting'
  #server: RpcServer | undefined
  #grpc: StoreGrpc | undefined
  #status: StatusServer | undefined
  #storage: StoreStorage | undefined
  #keeper: IdentityKeeper | undefined
  #assembly: StoreAssembly | undefined
  #external: ExternalStorages | undefined
  #space: ReturnType<NonNullable<StoreStorage['diskSpace']>> & { readonly atMs: number } = {
    atMs: Number.NEGATIVE_INFINITY,
    capacityBytes: 0,
    availableBytes: 0,
  }
  /** The labels that name the store's node and disk; empty for a store outside `karst node`. */
  #nodeLabels: Labels = {}
  #starting: Promise<void> | undefined
  #stopping: Promise<void> | undefined

  constructor(options: StoreNodeOptions) {
    this.#options = options
    const { sink } = (this.#recentLog = new RecentLog(options.log, () => options.config?.logLevel ?? 'info'))
    const { env, tls, metrics, close } = openNodeEnv({
      ...options,
      connections: connectionLimits(options.settings.connections, openFilesMax()),
      log: (_node, level, event, fields) => {
        sink(this.name, level, event, fields)
        this.#events?.onLog(event, fields)
      },
    })
    this.env = env
    this.#events = new ProcessEvents(
      env,
      'store',
      options.config,
      async report => this.isServing && (await sendAsStore(this.#assembly!.pd!, this.storeId, report)),
    )
    this.#tls = tls
    this.#closeEnv = close
    this.#socketMetrics = metrics
    this.#closers.add(close)
    this.startedAtWallMs = env.clock.wallMs()
    this.startedAtMs = env.clock.monotonicMs()
    options.signal?.addEventListener(
      'abort',
      () => {
        this.#wait.abort()
      },
      { once: true },
    )
  }

  /** `store-ID` once the store has an id. */
  get name(): string {
    return this.storeId === 0 ? this.#options.name : `store-${this.storeId}`
  }
  get settings(): StoreSettings {
    return this.#options.settings
  }
  get state(): NodeState {
    return this.#state
  }
  get clusterId(): bigint {
    return this.#assembly?.identity?.clusterId ?? 0n
  }
  get storeId(): StoreId | 0 {
    return this.#assembly?.identity?.storeId ?? 0
  }
  get store(): StoreApi | undefined {
    return this.#assembly?.store
  }
  get pdContactAtMs(): number {
    return this.#assembly?.pdContactAtMs ?? Number.NEGATIVE_INFINITY
  }
  /** The advertised address. */
  get address(): string {
    return advertised(this.settings.advertiseAddress, this.listenAddress)
  }
  get listenAddress(): string {
    return this.#server?.address ?? this.settings.address
  }
  get statusAddress(): string {
    return advertised(this.settings.advertiseStatusAddress, this.#status?.address ?? '')
  }
  /** The advertised `--grpc-addr`; '': none. */
  get grpcAddress(): string {
    return this.#grpc?.addresses.extra ?? ''
  }
  get standardGrpcAddress(): string {
    return this.#grpc?.addresses.standard ?? ''
  }
  get freeBytes(): number | undefined {
    return this.#storage?.diskSpace === undefined ? undefined : this.#diskSpace(this.#storage.diskSpace).availableBytes
  }
  get config(): LiveConfig | undefined {
    return this.#options.config
  }

  get isServing(): boolean {
    return this.#state === 'serving'
  }
  /** The status line for `systemctl status`. */
  get statusLine(): string {
    if (this.#state === 'stopping') return 'stopping: transferring leaders, then closing the data'
    const store = this.store
    if (store === undefined) {
      return this.#server === undefined
        ? 'opening its data'
        : `registering with PD at ${this.settings.pdAddresses.join(', ')}`
    }
    const { regionCount, leaderCount, isDiskFull } = store.stats()
    const disk = isDiskFull ? '; the disk is full, writes are refused' : ''
    return `store ${this.storeId} serves at ${this.address}: ${regionCount} regions, leads ${leaderCount}${disk}`
  }

  noteFailure(reason: string): void {
    this.#events?.onFailure(reason)
  }

  /** @throws StartupError, after closing everything again */
  start(): Promise<void> {
    this.#starting = this.#assemble().catch(async (error: unknown) => {
      await this.#closers.run().catch((after: unknown) => {
        ignore(after, 'the start failed before')
      })
      throw startupErrorOf(error, this.#storage?.folder ?? this.settings.dataDir)
    })
    return this.#starting
  }

  /** Aborts the start if `stop` has been called. `start` then closes what was opened. */
  #goOn(): void {
    if (this.#wait.signal.aborted) throw new StartupError('stopped', `${this.name} was stopped while it started`)
  }

  async #assemble(): Promise<void> {
    const { env } = this
    checkOpenFiles(env, this.settings.connections, openFilesMax())
    await this.#tls?.start()
    const storage = await this.#options.openStorage(env, this.#options.onFatal)
    this.#closers.add(() => storage.close())
    this.#storage = storage
    storage.encryption?.start(env.log.bind(env))
    this.#nodeLabels = nodeLabelsOf(this.settings.nodeId, storage.folder)
    if (this.config !== undefined) this.#follow(this.config, storage)
    this.#goOn()
    const raftLog = this.#options.faults?.raftLog(storage.raftLog, env) ?? storage.raftLog
    const assembly = (this.#assembly = this.#assemblyOn({ ...storage, raftLog }))
    await this.#listen(assembly)
    this.#closers.add(() => assembly.close())
    this.#goOn()
    this.#wait.signal.addEventListener(
      'abort',
      () => {
        if (this.#state === 'starting') assembly.giveUp()
      },
      { once: true },
    )
    await assembly.join()
    this.#events?.onStarted(storage.folder, this.#options.isCrashReported)
    env.log('info', 'store.ready', {
      store: this.storeId,
      cluster: this.clusterId,
      addr: this.address,
      status: this.statusAddress,
      version: karstVersion(),
      grpc: this.standardGrpcAddress,
      grpcApi: this.#grpc!.view('standard'),
    })
  }

  #follow(config: LiveConfig, { folder, onlineFile, encryption }: StoreStorage): void {
    config.onReload = values => encryption?.follow(encryptionSettings(values))
    config.onChange = values => {
      updateStoreSettings(this.settings, values)
      if (this.#assembly !== undefined) this.#assembly.latencies.isOn = this.settings.isTimed
      this.#assembly?.changes?.configure(this.settings.cdc)
      this.store?.onConfigChanged()
    }
    const file = folder === undefined ? onlineFile : onlineFileIn(folder)
    for (const text of file === undefined ? [] : config.restore(file)) this.env.log('warn', 'config.warning', { text })
    if (config.onlineKeys.length > 0) this.env.log('info', 'config.restored', { keys: config.onlineKeys.join(',') })
  }

  #assemblyOn(storage: StoreStorage): StoreAssembly {
    const { env, settings } = this
    const { secret, onFatal, features } = this.#options
    const { engine, raftLog, checksum, diskSpace } = storage
    const keeper = (this.#keeper = new IdentityKeeper(storage))
    const assembly: StoreAssembly = new StoreAssembly({
      env,
      secret,
      pdAddresses: settings.pdAddresses,
      config: settings.raft,
      leaderLocks: settings.leaderLocks,
      watchBytes: settings.watchBytes,
      advanceMs: () => settings.advanceMs,
      features: features ?? ownFeatures,
      hasTls: this.#tls !== undefined,
      keeper,
      engine,
      raftLog,
      checksum,
      signal: this.#wait.signal,
      registerAfter: settings.registerAfter,
      serveAfter: settings.serveAfter,
      slowLog: settings.slowLog,
      raftQueueBytes: settings.raftQueueBytes,
      compression: settings.compressesZones ? zstd : undefined,
      logBackup: {
        settings: () => settings.backup.log,
        codec: logCodec,
        openStorage: (location, retryMs) => this.#external!.open(location, retryMs),
        ciphers: () => this.#external!.logCiphers,
        isV1: () => this.#grpc!.view('standard') !== '2',
        load: () => import('../../logbackup/store/task-run.js'),
      },
      detectConditions: () => securityConditions(this.#storage?.encryption?.findings, this.#tls, env.clock.wallMs()),
      metaOf: storeId => this.#meta(storeId),
      onJoined: () => {
        this.#goOn()
      },
      onServing: () => {
        assembly.changes?.configure(settings.cdc)
        this.#state = 'serving'
      },
      prepare: async stores => {
        await this.#grpc!.prepare(stores)
        if (stores.length > 0) await keeper.rememberStandardView(this.#grpc!.recordedView)
      },
      probeIdentity: address =>
        probeIdentity({ env, address, secret, hello: () => ({ ...assembly.hello(), nodeId: 0 }) }),
      onFatal,
      onSuperseded: storeId => {
        onFatal(supersededError(storeId))
      },
      onRefused: (storeId, error) => {
        if (codeOf(error.error) === 'StoreTombstone') onFatal(tombstoneError(storeId, error))
        else
          onFatal(
            new StartupError('storeRefused', `PD no longer accepts store ${storeId}: ${error.message}`, {
              cause: error,
            }),
          )
      },
      ...(diskSpace !== undefined && { diskSpace: (isFresh?: boolean) => this.#diskSpace(diskSpace, isFresh) }),
    })
    assembly.latencies.isOn = settings.isTimed
    return assembly
  }

  async #listen(assembly: StoreAssembly): Promise<void> {
    const { settings } = this
    if (!this.#tls) this.#warnIfExposed()
    const coprocessor = new CoprocessorService({
      env: this.env,
      settings: settings.coprocessor,
      reads: () => assembly.txns,
    })
    this.#closers.add(() => coprocessor.close())
    const scans = assembly.admission.scans(assembly.gate.coprocessor(coprocessor), () => coprocessor.isBacklogged)
    assembly.latencies.load = () => ({
      process: processLoad(),
      coprocessor: coprocessorLoad(coprocessor.metrics()),
      feeds: feedLoad(assembly.changes),
    })
    const folder = this.#storage?.folder
    const exports = new Exporter({
      knobs: this.env.knobs,
      settings: settings.backup,
      importBytesPerSecond: () => settings.raft.ingestBytesPerSecond,
      store: () => assembly.store,
      reads: () => assembly.txns,
    })
    this.#closers.add(() => exports.close())
    const tidbHosts = tidbHostsOf(this.env.clock, () => assembly.pd)
    const external = (this.#external = storeStorages(
      settings.backup,
      folder,
      tidbHosts,
      this.#storage?.encryption?.ring,
    ))
    this.#tls?.followGrants(assembly.registry)
    const handlers =
      this.#tls === undefined
        ? assembly.handlers
        : withRoleLimits(withTenantRegions(assembly.handlers, () => assembly.store))
    this.#server = await assembly
      .listen(settings.address, {
        budgets: settings.budgets,
        handlers: { ...handlers, ...this.#processHandlers(assembly, scans, exports, external) },
      })
      .catch((error: unknown) => {
        throw new StartupError(
          'addressInUse',
          `${(error as Error).message}. If another store runs here, give this one its own --addr ` +
            '(port 0 takes any free one).',
          { cause: error },
        )
      })
    const server = this.#server
    this.#closers.add(() => server.close())
    const consumers = new FeedConsumers()
    const grpc = (this.#grpc = new StoreGrpc(
      {
        env: this.env,
        handlers,
        admission: assembly.admission,
        storeId: () => this.storeId,
        slowScore: () => this.#assembly?.slowScore ?? 1,
        clusterId: () => this.clusterId,
        name: this.#options.name,
        log: this.#options.log,
        settings,
        address: this.address,
        coprocessor: scans,
        tls: this.#tls,
        folder,
        exports,
        external,
        feed: {
          changes: () => assembly.changes && gatedChanges(this.env, assembly.registry, assembly.changes),
          consumers,
        },
        staging: () => this.store?.ingests,
        txnPages: assembly.txnPages,
        logBackup: () => assembly.logBackup,
        diagnosed: {
          folder,
          adminHosts: settings.adminHosts,
          recentLog: this.#recentLog,
          logFile: () => this.config?.ownLogFile ?? '',
        },
      },
      this.#keeper?.standardView,
    ))
    this.#closers.add(() => {
      grpc.close()
    })
    await grpc.openExtra()
    if (settings.statusAddress === '') return
    const metrics = new NodeMetrics({ node: settings.address }, () =>
      this.storeId === 0 ? {} : { store: String(this.storeId) },
    )
    metrics.add(() => server.metrics())
    metrics.add(this.#socketMetrics)
    metrics.add(() => assembly.metrics())
    metrics.add(() => coprocessor.metrics())
    metrics.add(() => exports.metrics())
    metrics.add(() => consumers.metrics())
    metrics.addCoresQuota(this.#options.cores)
    metrics.addLoggedChanges(() => assembly.logBackup?.changes ?? 0)
    await this.#listenStatus(storePages(this, metrics, () => grpc.view('standard'), this.#restorePorts(external)))
  }

  #restorePorts(external: ReturnType<typeof storeStorages>): Parameters<typeof storePages>[3] {
    const gcPause = new BrGcPause(this.env, () => this.#assembly?.store && this.#assembly.pd)
    return { gcPause, isTidbHost: address => external.isTidbHost(address) }
  }

  #warnIfExposed(): void {
    const { address, statusAddress, grpcAddress, standardGrpc } = this.settings
    warnIfExposed(this.env, [address, statusAddress, grpcAddress, standardGrpc.isEnabled ? standardGrpc.address : ''])
  }

  #processHandlers(
    assembly: StoreAssembly,
    coprocessor: Parameters<typeof queryHandler>[0],
    exports: Exporter,
    external: ExternalStorages,
  ): HandlersOf<ServedBy<'storeProcess'>> {
    const isInMemory = this.#storage?.folder === undefined
    return {
      CheckGrants: checkGrants(this.#tls),
      SurveyStore: surveyHandler(() => this.#surveyed()),
      Query: queryHandler(coprocessor),
      Export: exportHandler({ env: this.env, exports, external, storeId: () => this.storeId, isInMemory }),
      StageBackup: stageBackupHandler({ env: this.env, external, ingests: () => assembly.store?.ingests, isInMemory }),
      Configure:
        this.config === undefined
          ? unimplemented('Configure')
          : withEncryption(this.#storage?.encryption, configureHandler(this.env, this.config)),
    }
  }

  async #listenStatus(pages: ReturnType<typeof storePages>): Promise<void> {
    const { statusAddress, adminHosts } = this.settings
    this.pages = pages
    const status = await StatusServer.listen(statusAddress, pages, undefined, [], this.#tls?.acceptor, adminHosts)
    this.#status = status
    this.#closers.add(() => {
      status.close()
    })
  }

  /** The disk's space. It is cached, because querying the file system can be slow. */
  #diskSpace(read: NonNullable<StoreStorage['diskSpace']>, isFresh = false): ReturnType<typeof read> {
    const nowMs = this.env.clock.monotonicMs()
    if (isFresh || nowMs - this.#space.atMs >= diskSpaceMs) this.#space = { atMs: nowMs, ...read(this.#storesOnDisk()) }
    return this.#space
  }

  #storesOnDisk(): number {
    const disk = this.#nodeLabels[diskLabel]
    const stores = disk === undefined ? [] : (this.#assembly?.knownStores ?? [])
    return 1 + stores.filter(store => store.storeId !== this.storeId && store.labels[diskLabel] === disk).length
  }

  /** What the store reports for rebuilding PD; undefined early in the startup. */
  #surveyed(): SurveyedStore | undefined {
    const [keeper, storage, assembly] = [this.#keeper, this.#storage, this.#assembly]
    if (keeper === undefined || storage === undefined || assembly?.pd === undefined) return undefined
    const { pd, knownStores, identity, incarnation, adapter, clusterFeatures } = assembly
    return {
      keeper,
      pd,
      engine: storage.engine,
      raftLog: storage.raftLog,
      knownStores,
      identity,
      meta: this.#meta(this.storeId as StoreId),
      incarnation: incarnation ?? keeper.confirmedIncarnation ?? 0,
      timestampMs: adapter?.timestampMs ?? this.env.clock.wallMs(),
      features: clusterFeatures,
      historySinceMs: assembly.historySinceMs,
    }
  }

  #meta(storeId: StoreId): StoreMeta {
    const labels = { ...this.settings.labels, ...this.#nodeLabels, ...this.#grpc?.labels }
    return {
      storeId,
      address: this.address,
      statusAddress: this.statusAddress,
      labels,
      version: karstVersion(),
      state: 'up',
      startedAtWallMs: this.startedAtWallMs,
    }
  }

  /** Regions this store leads now. */
  get ledRegions(): readonly RegionId[] {
    return (this.store?.peers(0) ?? []).filter(peer => peer.leaderId === peer.peerId).map(peer => peer.region.regionId)
  }

  /**
   * Transfers leaders for at most `handOverMs`, and then closes everything. A node that is still waiting for PD stops at once. Idempotent.
   */
  stop(handOverMs = this.settings.shutdownMsMax): Promise<void> {
    this.#stopping ??= this.#stop(handOverMs)
    return this.#stopping
  }

  async #stop(handOverMs: number): Promise<void> {
    this.#wait.abort()
    const isUp = this.#state === 'serving'
    this.#state = 'stopping'
    if (!isUp)
      await this.#starting?.catch((error: unknown) => {
        ignore(error, 'start() tells its caller')
      })
    const { store } = this
    if (isUp && store !== undefined) {
      this.env.log('info', 'store.stopping', { leaders: store.stats().leaderCount, handOverMs })
      await new Promise<void>(resolve => {
        store.stop(handOverMs, resolve)
      })
    }
    this.#events?.onStopped()
    this.env.log('info', 'store.stopped', {})
    await this.#closers.run()
  }

  /** Stops abruptly, as SIGKILL would. For clusters inside one process. */
  abandon(): Promise<void> {
    this.#wait.abort()
    this.#state = 'stopping'
    this.#closeEnv()
    this.#stopping ??= this.#closers.run()
    return this.#stopping
  }
}
