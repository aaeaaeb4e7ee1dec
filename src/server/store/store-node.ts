import { hasAddon } from '#first-use'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { RateBorrower } from '../../common/flow/shared-rate.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import { logCodec } from '../../engine/log-codec.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import type { StoreApi } from '../../store/api.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { probeIdentity } from '../../transport/auth/identity-probe.js'
import type { RpcServer } from '../../transport/incoming/rpc-server.js'
import type { StoreMeta } from '../../wire/messages.js'
import { advertised } from '../../runtime/network/advertise.js'
import { Closers } from '../../runtime/process/closers.js'
import type { TlsSettings } from '../../config/security-fields.js'
import { encryptionSettings } from '../../config/encryption-fields.js'
import type { LiveConfig } from '../../config/live.js'
import { updateStoreSettings, type StoreSettings } from '../../config/store-schema.js'
import { RecentLog } from '../../health/diagnostics/recent-log.js'
import { securityConditions } from '../../security/security-conditions.js'
import { ProcessEvents, sendAsStore } from '../../health/events/process-events.js'
import { storeStorages } from '../../backup/external/store-storages.js'
import { tidbHostsOf } from '../../backup/external/tidb-hosts.js'
import { warnIfExposed, type NodeTls } from '../../security/node-tls.js'
import { StoreGrpc } from '../network/store-grpc.js'
import { zstd } from '../../runtime/network/zstd.js'
import { lossConsentOf } from '../../datadir/loss-consent.js'
import { IdentityKeeper } from '../../datadir/store-identity.js'
import type { Knobs } from '../../common/knobs.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { NodeMetrics } from '../../metrics/metrics.js'
import { openNodeEnv } from '../process/node-env.js'
import { checkOpenFiles, connectionLimits, openFilesMax } from '../../runtime/process/open-files.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import { canStopPage } from '../../health/can-stop-page.js'
import { StatusServer, type NodeState, type StatusPages } from '../../http/status-http.js'
import { startupErrorOf } from '../../runtime/files/folder-errors.js'
import type { StoreStorage } from '../../datadir/storage.js'
import { gatedChanges } from '../../tenancy/store/keyspace-feeds.js'
import { BrGcPause } from '../../backup/export/gc-pause.js'
import { openProcessServices, type ProcessServices } from './process-services.js'
import { StoreAssembly } from './store-assembly.js'
import { onlineFileIn } from '../../config/store-config.js'
import type { StoreFaults } from '../process/store-faults.js'
import { storeDisk, type StoreDisk } from './store-disk.js'
import { supersededError, tombstoneError } from './store-join.js'
import { storePages, type StorePageSource } from '../../http/store-pages.js'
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
  /** The store's share of its node's snapshot rate. */
  readonly snapshotRate?: RateBorrower | undefined
  /** `karst node` has reported the end of the store's previous process to PD. */
  readonly isCrashReported?: boolean
  /** The store may start even if its folder is an earlier copy. */
  readonly acceptsDataLoss?: boolean | undefined
  /** The fault injector, which only a playground sets. */
  readonly faults?: StoreFaults | undefined
  /** For tests only. */
  readonly knobs?: Knobs | undefined
  /** Where `settings` came from. Absent: they cannot be shown or changed. */
  readonly config?: LiveConfig
  /** Aborts a start that is still waiting for PD. */
  readonly signal?: AbortSignal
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
  /** For error messages. */
  #folder: string | undefined
  #disk: StoreDisk | undefined
  #assembly: StoreAssembly | undefined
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
    return this.#assembly?.cluster.pdContactAtMs ?? Number.NEGATIVE_INFINITY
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
    return this.#disk?.space?.().availableBytes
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
      throw startupErrorOf(error, this.#folder ?? this.settings.dataDir)
    })
    return this.#starting
  }

  /** Aborts the start if `stop` has been called. `start` then closes what was opened. */
  #throwIfStopped(): void {
    if (this.#wait.signal.aborted) throw new StartupError('stopped', `${this.name} was stopped while it started`)
  }

  /** The steps of a start. The store listens before it joins, so that it finds an occupied address before it registers. */
  async #assemble(): Promise<void> {
    const { env, settings, config } = this
    const tls = this.#tls
    checkOpenFiles(env, settings.connections, openFilesMax())
    await tls?.start()
    const storage = await this.#openStorage()
    if (config !== undefined) this.#followConfig(config, storage)
    this.#throwIfStopped()
    const external = this.#externalStorages(storage)
    const { assembly, keeper } = this.#createAssembly(storage, external)
    const services = openProcessServices({
      env,
      settings,
      config,
      tls,
      storage,
      external,
      assembly,
      closers: this.#closers,
    })
    const server = await this.#listenRpc(assembly, services)
    const grpc = await this.#listenGrpc(assembly, services, storage, keeper)
    if (settings.statusAddress !== '') await this.#listenStatus(assembly, services, server, grpc)
    await this.#join(assembly)
    this.#reportReady(storage, grpc)
  }

  async #openStorage(): Promise<StoreStorage> {
    const { env } = this
    const storage = await this.#options.openStorage(env, this.#options.onFatal)
    this.#closers.add(() => storage.close())
    this.#folder = storage.folder
    this.#tls?.useDataFolder(storage.folder)
    storage.encryption?.start(env.log.bind(env))
    return storage
  }

  #externalStorages({ folder, encryption }: StoreStorage): ProcessServices['external'] {
    const tidbHosts = tidbHostsOf(this.env.clock, () => this.#assembly?.pd)
    return storeStorages(this.settings.backup, folder, tidbHosts, encryption?.ring)
  }

  async #join(assembly: StoreAssembly): Promise<void> {
    this.#closers.add(() => assembly.close())
    this.#throwIfStopped()
    this.#wait.signal.addEventListener(
      'abort',
      () => {
        if (this.#state === 'starting') assembly.giveUp()
      },
      { once: true },
    )
    await assembly.join()
  }

  #reportReady(storage: StoreStorage, grpc: StoreGrpc): void {
    this.#events?.onStarted(storage.folder, this.#options.isCrashReported)
    this.env.log('info', 'store.ready', {
      store: this.storeId,
      cluster: this.clusterId,
      addr: this.address,
      status: this.statusAddress,
      version: karstVersion(),
      grpc: this.standardGrpcAddress,
      grpcApi: grpc.view('standard'),
    })
  }

  #followConfig(config: LiveConfig, { folder, onlineFile, encryption }: StoreStorage): void {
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

  #createAssembly(
    storage: StoreStorage,
    external: ExternalStorages,
  ): { assembly: StoreAssembly; keeper: IdentityKeeper } {
    const { env, settings } = this
    const { secret, onFatal } = this.#options
    const { engine, checksum } = storage
    const raftLog = this.#options.faults?.raftLog(storage.raftLog, env) ?? storage.raftLog
    const keeper = new IdentityKeeper({ ...storage, raftLog })
    const otherStores = (): StoreMeta[] => assembly.cluster.stores.filter(store => store.storeId !== this.storeId)
    const disk = storeDisk(env, settings.nodeId, storage, otherStores)
    const assembly: StoreAssembly = new StoreAssembly({
      env,
      secret,
      pdAddresses: settings.pdAddresses,
      config: settings.raft,
      leaderLocks: settings.leaderLocks,
      watchBytes: settings.watchBytes,
      advanceMs: () => settings.advanceMs,
      hasTls: this.#tls !== undefined,
      keeper,
      lossConsent: lossConsentOf(storage.folder, this.#options.acceptsDataLoss === true),
      engine,
      raftLog,
      checksum,
      signal: this.#wait.signal,
      registerAfter: settings.registerAfter,
      serveAfter: settings.serveAfter,
      slowLog: settings.slowLog,
      raftQueueBytes: settings.raftQueueBytes,
      compression: settings.compressesZones && hasAddon() ? zstd : undefined,
      logBackup: {
        settings: () => settings.backup.log,
        codec: logCodec,
        openStorage: (location, retryMs) => external.open(location, retryMs),
        ciphers: () => external.logCiphers,
        isV1: () => this.#grpc!.view('standard') !== '2',
        load: () => import('../../logbackup/store/task-run.js'),
      },
      detectConditions: () => securityConditions(storage.encryption?.findings, this.#tls, env.clock.wallMs()),
      metaOf: storeId => this.#meta(storeId),
      onJoined: () => {
        this.#throwIfStopped()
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
        if (error.error.kind === 'InvalidArgument' && error.error.code === 'StoreTombstone')
          onFatal(tombstoneError(storeId, error))
        else
          onFatal(
            new StartupError('storeRefused', `PD no longer accepts store ${storeId}: ${error.message}`, {
              cause: error,
            }),
          )
      },
      diskSpace: disk.space,
      snapshotRate: this.#options.snapshotRate,
    })
    assembly.latencies.isOn = settings.isTimed
    this.#disk = disk
    this.#assembly = assembly
    return { assembly, keeper }
  }

  async #listenRpc(assembly: StoreAssembly, { handlers }: ProcessServices): Promise<RpcServer> {
    const { settings } = this
    if (this.#tls === undefined) this.#warnIfExposed()
    else this.#tls.followGrants(assembly.registry)
    const server = await assembly
      .listen(settings.address, { budgets: settings.budgets, handlers })
      .catch((error: unknown) => {
        throw new StartupError(
          'addressInUse',
          `${(error as Error).message}. If another store runs here, give this one its own --addr ` +
            '(port 0 takes any free one).',
          { cause: error },
        )
      })
    this.#server = server
    this.#closers.add(() => {
      assembly.witness.close()
      return server.close()
    })
    return server
  }

  async #listenGrpc(
    assembly: StoreAssembly,
    { scans, exports, external, consumers }: ProcessServices,
    { folder }: StoreStorage,
    keeper: IdentityKeeper,
  ): Promise<StoreGrpc> {
    const { settings } = this
    const grpc = (this.#grpc = new StoreGrpc(
      {
        env: this.env,
        handlers: assembly.handlers,
        admission: assembly.admission,
        storeId: () => this.storeId,
        slowScore: () => assembly.slowScore,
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
      keeper.standardView,
    ))
    this.#closers.add(() => {
      grpc.close()
    })
    await grpc.openExtra()
    return grpc
  }

  async #listenStatus(
    assembly: StoreAssembly,
    { coprocessor, exports, external, consumers }: ProcessServices,
    server: RpcServer,
    grpc: StoreGrpc,
  ): Promise<void> {
    const { settings } = this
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
    const pages = storePages(this, metrics, () => grpc.view('standard'), {
      gcPause: new BrGcPause(this.env, () => assembly.store && assembly.pd),
      isTidbHost: address => external.isTidbHost(address),
    })
    this.pages = pages
    const { statusAddress, adminHosts } = settings
    const canStop = canStopPage(() => ({
      pdAddresses: this.settings.pdAddresses,
      tls: this.#tls?.credentials,
      target: { store: this.storeId },
    }))
    const status = await StatusServer.listen(
      statusAddress,
      { ...pages, canStop },
      undefined,
      [],
      this.#tls?.acceptor,
      adminHosts,
    )
    this.#status = status
    this.#closers.add(() => {
      status.close()
    })
  }

  #warnIfExposed(): void {
    const { address, statusAddress, grpcAddress, standardGrpc } = this.settings
    warnIfExposed(this.env, [address, statusAddress, grpcAddress, standardGrpc.isEnabled ? standardGrpc.address : ''])
  }

  #meta(storeId: StoreId): StoreMeta {
    const labels = { ...this.settings.labels, ...this.#disk?.labels, ...this.#grpc?.labels }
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
