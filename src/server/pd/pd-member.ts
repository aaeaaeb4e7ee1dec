import { ignore } from '../../common/assert.js'
import type { Env, LogLevel } from '../../common/env.js'
import type { Playground } from '../../dashboard/api.js'
import { memberIdOf, parseInitialCluster, type PdMember } from '../../pd/config.js'
import { raisedValues } from '../../pd/member-settings.js'
import { OutdatedPdError, RemovedMemberError, type PdNode } from '../../pd/pd-node.js'
import { loadStoredState } from '../../pd/stored-state.js'
import type { HandlersOf, RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { probeIdentity } from '../../transport/auth/identity-probe.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import type { RpcServer } from '../../transport/incoming/rpc-server.js'
import { socketLibraryStatus, type SocketLibraryStatus } from '../../transport/sockets/server-library.js'
import type { Hello } from '../../wire/messages.js'
import { hostOf, portOf, secondPortStep, withoutScheme } from '../../runtime/network/advertise.js'
import { Closers } from '../../runtime/process/closers.js'
import { readSecretFile } from '../../security/cluster-secret.js'
import { encryptionSettings } from '../../config/encryption-fields.js'
import type { LiveConfig } from '../../config/live.js'
import type { PdSettings } from '../../config/pd-schema.js'
import { runtimeValues } from '../../config/runtime-keys.js'
import { openDashboard, withDashboard } from '../../http/dashboard-pages.js'
import type { TlsSettings } from '../../config/security-fields.js'
import { RecentLog } from '../../health/diagnostics/recent-log.js'
import { securityConditions } from '../../security/security-conditions.js'
import { withEncryption } from '../../security/encryption/encryption-handler.js'
import { warnIfExposed, type NodeTls } from '../../security/node-tls.js'
import { PdPorts } from '../network/pd-ports.js'
import { ProcessEvents, sendAsMember } from '../../health/events/process-events.js'
import { ExpiryWorker } from './expiry-worker.js'
import { GcWorker } from './gc-worker.js'
import { SweeperThread } from './sweeper-thread.js'
import type { Knobs } from '../../common/knobs.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { NodeMetrics } from '../../metrics/metrics.js'
import { openNodeEnv } from '../process/node-env.js'
import { checkOpenFiles, connectionLimits, openFilesMax } from '../../runtime/process/open-files.js'
import { lossConsentOf } from '../../datadir/loss-consent.js'
import { homeOf, machineNames } from './machine-names.js'
import { PdAssembly, type PageRequest } from './pd-assembly.js'
import { MemberBootstrap } from './member-bootstrap.js'
import { refuseOldNodes } from './old-nodes.js'
import { configureHandler } from './pd-config.js'
import { PdIdentityKeeper, type PdIdentity } from '../../datadir/pd-identity.js'
import { canStopPage } from '../../health/can-stop-page.js'
import { LeaderPages } from '../../http/leader-pages.js'
import { pdPages, type PdPageSource } from '../../http/pd-pages.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import { StatusServer, type NodeState } from '../../http/status-http.js'
import { startupErrorOf } from '../../runtime/files/folder-errors.js'
import type { LogStorage } from '../../datadir/storage.js'

export interface PdMemberOptions {
  readonly settings: PdSettings
  readonly log: LogSink
  /** For tests only. */
  readonly knobs?: Knobs | undefined
  readonly secret: ClusterSecret
  /** The TLS settings. Absent: plaintext. */
  readonly tls?: TlsSettings | undefined
  readonly openStorage: (env: Env) => Promise<LogStorage>
  /** Called on a failed invariant or a disk error. The process must exit; nothing has been closed. */
  readonly onFatal: (error: Error) => void
  readonly failpoints?: readonly string[]
  /** The member may start even if its folder is an earlier copy. */
  readonly acceptsDataLoss?: boolean | undefined
  /** Enables the dashboard's playground buttons. */
  readonly playground?: Playground | undefined
  /** Where `settings` came from. */
  readonly config?: LiveConfig
}

const handOverMsMax = 5_000
const logLevelCheckMs = 1_000

/** A running PD member, with its folder, log, listeners and status pages. */
export class PdProcess implements PdPageSource {
  readonly #options: PdMemberOptions
  readonly #closers = new Closers()
  readonly #closeEnv: () => void
  readonly #socketMetrics: () => Record<string, number>
  readonly #tls: NodeTls | undefined
  readonly env: Env
  readonly #assembly: PdAssembly
  readonly #ports: PdPorts
  readonly #events: ProcessEvents
  readonly #recentLog: RecentLog
  readonly startedAtWallMs: number
  /** The start time, on the monotonic clock, because the wall clock may step back. */
  readonly startedAtMs: number
  #state: NodeState = 'starting'
  #servers: RpcServer[] = []
  #clusterLogLevel: LogLevel | undefined
  #status: StatusServer | undefined
  #expiredRows = 0
  #starting: Promise<void> | undefined
  #stopping: Promise<void> | undefined

  constructor(options: PdMemberOptions) {
    this.#options = options
    const connections = connectionLimits(options.settings.connections, openFilesMax())
    const { sink: log } = (this.#recentLog = new RecentLog(options.log, () => options.config?.logLevel ?? 'info'))
    const { env, tls, metrics, close } = openNodeEnv({ ...options, log, name: options.settings.name, connections })
    this.#ports = new PdPorts(env, options.log, connections, tls)
    this.#tls = tls
    this.#socketMetrics = () => this.#ports.metrics(metrics())
    this.env = env
    this.#closeEnv = close
    this.#closers.add(close)
    this.#assembly = new PdAssembly({
      limitedNames:
        options.tls === undefined ? [] : [...options.tls.names['read-only'], ...options.tls.names['read-write']],
      env,
      secret: options.secret,
      budgets: options.settings.budgets,
      grantPolicy: tls,
      clientNetwork: this.#ports,
      hasEvents: true,
      onSuperseded: () => {
        options.onFatal(
          new StartupError(
            'memberRefused',
            `${this.name} has since been started from another copy of this folder: the ` +
              'other members now ignore this process. If this is the newest folder and that copy has exited, start this member ' +
              'again. Otherwise remove this folder',
          ),
        )
      },
    })
    this.#events = new ProcessEvents(
      env,
      'pd',
      options.config,
      async report => this.#state === 'serving' && (await sendAsMember(this.node, this.#assembly.events!, report)),
    )
    this.startedAtWallMs = env.clock.wallMs()
    this.startedAtMs = env.clock.monotonicMs()
  }

  get memberId(): number {
    return this.#assembly.memberId
  }
  get name(): string {
    return this.#options.settings.name
  }
  /** The WebSocket library of the peer port. A sole member does not open that port. */
  get sockets(): SocketLibraryStatus {
    const { join, connections } = this.#options.settings
    const hasPeerPort = join.length > 0 || membersOf(this.#options.settings).length > 1
    if (!hasPeerPort)
      return { library: 'ws', fallback: false, reason: "PD's client port always uses ws, and no peer port is open" }
    return socketLibraryStatus(connections.sockets)
  }
  get state(): NodeState {
    return this.#state
  }
  /** Latencies by kind of request, including `Tso`. */
  get timings(): PdAssembly['timings'] {
    return this.#assembly.timings
  }
  get #node(): PdNode | undefined {
    return this.#assembly.node
  }
  get handlers(): RpcHandlers {
    return this.#assembly.handlers
  }
  get node(): PdNode {
    return this.#node!
  }
  get clusterId(): bigint {
    return this.#assembly.clusterId
  }
  /** The advertised client addresses. */
  get clientAddresses(): readonly string[] {
    const { advertiseClientUrls } = this.#options.settings
    return advertiseClientUrls.length > 0
      ? advertiseClientUrls.map(withoutScheme)
      : this.#servers.map(server => server.address)
  }
  get statusAddress(): string {
    return this.#status?.address ?? ''
  }
  /** The advertised `--grpc-addr`; '': none. */
  get grpcAddress(): string {
    return this.#ports.extraAddress
  }
  readonly config: PdPageSource['config'] = () => {
    const raised = this.#node && raisedValues(this.#node.config, this.#tuning)
    return { ...this.#options.config?.all(), ...runtimeValues({ ...raised, ...this.#tuning }) }
  }
  get #tuning(): Parameters<typeof runtimeValues>[0] {
    return this.#node?.state.scheduling.tuning.settings ?? {}
  }
  attribute(sender: string): (() => void) | undefined {
    return this.#assembly.events?.attribute(sender)
  }
  noteFailure(reason: string): void {
    this.#events.onFailure(reason)
  }
  get grpcUrls(): PdPageSource['grpcUrls'] {
    return this.#ports.extraUrls?.all
  }
  get setLogLevel(): ((level: LogLevel | undefined) => void) | undefined {
    const { config } = this.#options
    return (
      config?.onLogChange &&
      (level => {
        config.setLogLevel(level)
      })
    )
  }

  /** Applies the `log.level` that was set for all members, or else this member's own. */
  applyClusterLogLevel(): void {
    this.#clusterLogLevel = this.#tuning['logLevel'] as LogLevel | undefined
    try {
      this.setLogLevel?.(this.#clusterLogLevel)
    } catch (error) {
      this.env.log('error', 'node.log-not-reopened', { reason: (error as Error).message })
    }
  }

  #followClusterLogLevel(): void {
    if (this.#tuning['logLevel'] !== this.#clusterLogLevel) this.applyClusterLogLevel()
    this.env.setTimer(
      logLevelCheckMs,
      () => {
        this.#followClusterLogLevel()
      },
      true,
    )
  }

  /** True once the group has a leader, so that requests can be served or redirected. */
  get isServing(): boolean {
    return this.#state === 'serving' && this.#leaderName !== undefined
  }
  get #leaderName(): string | undefined {
    return this.#node?.members().find(member => member.isLeader)?.name
  }
  /** The status line for `systemctl status`. */
  get statusLine(): string {
    if (this.#state === 'stopping') return 'stopping: transferring leadership, then closing the data'
    if (this.#state === 'starting')
      return this.#servers.length === 0 ? 'opening its data' : 'joining the other PD members'
    const { node } = this
    if (node.isLeader) return `PD leader at ${this.clientAddresses.join(', ')}: ${node.state.stores.size} stores`
    const leader = this.#leaderName
    return leader === undefined ? 'waiting for a leader: more than half of the members must run' : `following ${leader}`
  }

  /** @throws StartupError, after closing everything again */
  start(): Promise<void> {
    this.#starting = this.#assemble().catch(async (error: unknown) => {
      await this.#stopNode(0)
      await this.#closers.run().catch((after: unknown) => {
        ignore(after, 'the start failed before')
      })
      throw startupErrorOf(error, this.#options.settings.dataDir)
    })
    return this.#starting
  }

  /** Aborts the start if `stop` has been called. `start` then closes what was opened. */
  #goOn(): void {
    if (this.#state === 'stopping') throw new StartupError('stopped', `${this.name} was stopped while it started`)
  }

  async #assemble(): Promise<void> {
    const { env } = this
    const { settings, onFatal } = this.#options
    checkOpenFiles(env, settings.connections, openFilesMax())
    await this.#tls?.start()
    this.#tls?.awaitGrantsWhile(() => !this.isServing)
    const isJoining = settings.join.length > 0
    const configured = isJoining ? [] : membersOf(settings)
    const storage = await this.#options.openStorage(env)
    this.#closers.add(() => storage.close())
    this.#tls?.useDataFolder(storage.folder)
    this.#closers.add(() => this.#assembly.close())
    this.#followEncryption(storage)
    this.#goOn()
    const keeper = new PdIdentityKeeper(storage)
    const known = keeper.load({
      name: this.name,
      members: isJoining ? undefined : configured.map(member => member.name),
    })
    // A connection keeps the id of its Hello, so set it before listening.
    this.#assembly.memberId = known?.memberId ?? 0
    const bootstrap = new MemberBootstrap({
      env,
      name: this.name,
      keeper,
      isJoining,
      members: configured.map(member => member.name),
      peerUrls: settings.advertisePeerUrls,
      others: isJoining
        ? settings.join.map(withoutScheme)
        : configured.filter(member => member.name !== this.name).map(member => withoutScheme(member.peerUrls[0] ?? '')),
      clientUrls: () => this.#ownClientUrls(),
      isStopped: () => this.#state === 'stopping',
      openChannel: address => openChannel({ env, address, hello: this.#assembly.hello, secret: this.#options.secret }),
    })
    const join: RpcHandler<'JoinMember'> = (request, respond, context) => {
      const handler = this.#node?.server.handlers.JoinMember ?? bootstrap.handler
      handler(request, respond, context)
    }
    const [clients, peers] = [settings.clientUrls, settings.peerUrls].map(urls => urls.map(withoutScheme))
    if (!this.#tls) warnIfExposed(env, [...clients!, ...peers!, settings.statusAddress, settings.grpcAddress])
    const isGroup = isJoining || configured.length > 1
    for (const address of clients!) {
      this.#servers.push(
        await listening(this.#assembly[isGroup ? 'listen' : 'listenToAll'](address, { JoinMember: join })),
      )
    }
    if (isGroup)
      for (const address of peers!) await listening(this.#assembly.listenToPeers(address, { JoinMember: join }))
    // Every port is opened before the member takes an identity, so that a taken one leaves the folder and the group unchanged.
    const status = await this.#listenForStatus(isGroup)
    this.#closers.add(() => {
      this.#ports.close()
    })
    if (settings.grpcAddress !== '') await this.#ports.listenExtra(settings.grpcAddress, this.clientAddresses[0] ?? '')
    this.#goOn()
    const identity = known === undefined || known.memberId === 0 ? await bootstrap.run(known) : known
    this.#assembly.memberId = identity.memberId
    this.#goOn()
    const members = this.#membersFor(identity, configured)
    await this.#admit(storage, keeper, identity, members)
    this.#goOn()
    // With `join`, the configuration names no members, and a founder must not take itself for the only voter.
    const founderIds = identity.founderIds ?? (isJoining ? identity.members.map(memberIdOf) : [])
    const node = this.#assembly.create({
      name: this.name,
      memberId: this.memberId,
      raftLog: storage.raftLog,
      members,
      machineNames: [
        ...(storage.folder === undefined ? [] : [homeOf(storage.folder, this.clientAddresses)]),
        ...machineNames(),
      ],
      config: settings.config,
      detectConditions: () => securityConditions(storage.encryption?.findings, this.#tls, env.clock.wallMs()),
      onFatal: error => {
        const isRefused = error instanceof OutdatedPdError || error instanceof RemovedMemberError
        onFatal(isRefused ? new StartupError('memberRefused', error.message, { cause: error }) : error)
      },
      ...(founderIds.length > 0 && { founderIds }),
      origin: { name: this.name, token: identity.token ?? 0, tokens: new Map(Object.entries(identity.tokens ?? {})) },
    })
    this.#tls?.followGrants(this.#assembly.node!)
    this.#assembly.serve(this.#servePages(status, storage))
    const { name, clientAddresses } = this
    const { handlers } = this.#assembly
    const logFile = (): string => this.#options.config?.ownLogFile ?? ''
    const diagnosed = { folder: storage.folder, adminHosts: settings.adminHosts, recentLog: this.#recentLog, logFile }
    this.#ports.serve({ name, node, handlers, diagnosed, status, clientAddresses, tidbHosts: settings.tidbHosts })
    this.#collectVersions(node)
    this.#deleteExpiredRows(node)
    this.#followClusterLogLevel()
    this.#state = 'serving'
    this.#events.onStarted(storage.folder)
    env.log('info', 'pd.ready', {
      member: this.name,
      clients: this.clientAddresses.join(','),
      status: this.statusAddress,
      members: node.members().length,
    })
  }

  /**
   * Starts a new incarnation, so that only one process runs as this member. A copied folder has the original's addresses, and the copy
   * exits if the original responds there. If it is alive but unreachable, the other members accept the newer one and notify the older.
   */
  async #admit(
    { raftLog, folder }: LogStorage,
    keeper: PdIdentityKeeper,
    identity: PdIdentity,
    members: readonly PdMember[],
  ): Promise<void> {
    const { env } = this
    const { secret, acceptsDataLoss } = this.#options
    const state = loadStoredState(raftLog)
    await refuseOldNodes({ env, secret, memberId: this.memberId, members, state })
    const addresses = [...this.clientAddresses, ...this.#options.settings.advertisePeerUrls.map(withoutScheme)]
    const hello = (): Hello => ({ ...this.#assembly.hello(), nodeId: 0 })
    for (const address of identity.addresses ?? []) {
      if (addresses.includes(address)) continue
      const found = await probeIdentity({ env, address, secret, hello })
      if (found?.role !== 'pd' || found.nodeId !== identity.memberId || found.incarnation === undefined) continue
      throw new StartupError(
        'memberRefused',
        `${this.name} is running at ${address}, and this folder is a copy of its data: ` +
          'ids and timestamps would be allocated twice. To move it here, stop it there and copy the folder again',
      )
    }
    const lossConsent = lossConsentOf(folder, acceptsDataLoss === true)
    await this.#assembly.admit({ raftLog, keeper, identity: { ...identity, addresses }, members, state, lossConsent })
  }

  #followEncryption({ encryption }: LogStorage): void {
    const { config } = this.#options
    encryption?.start(this.env.log.bind(this.env))
    if (config !== undefined) config.onReload = values => encryption?.follow(encryptionSettings(values))
  }

  #ownClientUrls(): readonly string[] {
    return this.clientAddresses.map(this.#ports.urlOf)
  }

  /** The members' addresses according to the folder and the configuration. The replicated state has the rest. */
  #membersFor(identity: PdIdentity, configured: readonly PdMember[]): readonly PdMember[] {
    const { advertisePeerUrls: peerUrls } = this.#options.settings
    const own: PdMember = { name: this.name, memberId: identity.memberId, clientUrls: this.#ownClientUrls(), peerUrls }
    // A member that joined later has the ids from the group, but the configuration may have newer addresses.
    const others =
      identity.peers?.map(peer => ({
        ...peer,
        clientUrls: [],
        peerUrls: configured.find(member => member.name === peer.name)?.peerUrls ?? peer.peerUrls,
      })) ?? configured
    // A member that started alone serves HTTP at its peer URL, so joining members reach it at its client URL.
    const advertised =
      configured.length === 1
        ? own.clientUrls
        : configured.find(member => member.memberId === identity.memberId)?.peerUrls
    return [
      ...others.filter(member => member.memberId !== identity.memberId),
      { ...own, peerUrls: advertised ?? peerUrls },
    ].map(member =>
      this.#tls ? { ...member, peerUrls: member.peerUrls.map(withoutScheme).map(this.#ports.urlOf) } : member,
    )
  }

  #collectVersions(node: PdNode): void {
    const worker = new GcWorker({ env: this.env, node, openCleaner: this.#assembly.openLockCleaner })
    this.#closers.add(() => {
      worker.close()
    })
  }

  #deleteExpiredRows(node: PdNode): void {
    const worker = new ExpiryWorker(node, this.#assembly.registry!, () => {
      const data = { pdAddresses: this.clientAddresses, clusterId: this.clusterId, tls: this.#options.tls }
      return new SweeperThread(this.env, data, rows => (this.#expiredRows += rows))
    })
    this.#closers.add(() => {
      worker.close()
    })
  }

  #servePages(status: StatusServer, { folder, encryption }: LogStorage): HandlersOf<PageRequest> {
    const metrics = new NodeMetrics({ node: this.name })
    for (const server of this.#servers) metrics.add(() => server.metrics())
    metrics.add(() => this.#assembly.metrics())
    metrics.add(this.#socketMetrics)
    metrics.add(() => ({ pd_expired_rows_total: this.#expiredRows }))
    const dashboard = openDashboard(this.node, this.timings, {
      folder,
      channelTo: id => this.node.channelTo(id),
      events: (leadership, query) => this.#assembly.events!.list(leadership, query),
      logBackup: () => this.#assembly.logBackup,
    })
    this.#closers.add(() => {
      dashboard.close()
    })
    const pages = withDashboard(pdPages(this, metrics), dashboard, this.#options.playground)
    const { page, handler } = new LeaderPages(this.node, pages)
    const canStop = canStopPage(() => ({
      pdAddresses: this.clientAddresses,
      tls: this.#tls?.credentials,
      target: { member: this.name },
    }))
    status.serve({ ...pages, page, canStop })
    return {
      ForwardHttp: handler,
      Configure: withEncryption(encryption, configureHandler(this.node, page, this.config)),
    }
  }

  async #listenForStatus(isGroup: boolean): Promise<StatusServer> {
    const { settings } = this.#options
    const address = settings.statusAddress === '' ? defaultStatusAddress(settings, isGroup) : settings.statusAddress
    const token =
      settings.statusTokenFile === '' ? undefined : readSecretFile(settings.statusTokenFile, 'the status token')
    const tls = this.#tls?.acceptor
    const { tidbHosts, adminHosts } = settings
    const status = await StatusServer.listen(address, undefined, token, tidbHosts, tls, adminHosts).catch(
      (error: unknown) => {
        throw new StartupError(
          'addressInUse',
          `${(error as Error).message}. This is the HTTP listener: choose another --status-addr.`,
          { cause: error },
        )
      },
    )
    this.#status = status
    this.#closers.add(() => {
      status.close()
    })
    return status
  }

  /** Transfers leadership if another member can take it, and then closes everything. Idempotent. */
  stop(handOverMs = handOverMsMax): Promise<void> {
    this.#stopping ??= this.#stop(handOverMs)
    return this.#stopping
  }

  async #stop(handOverMs: number): Promise<void> {
    const isUp = this.#state === 'serving'
    this.#state = 'stopping'
    if (!isUp)
      await this.#starting?.catch((error: unknown) => {
        ignore(error, 'start() tells its caller')
      })
    this.env.log('info', 'pd.stopping', { member: this.name })
    if (isUp) await this.#stopNode(handOverMs)
    this.#events.onStopped()
    this.env.log('info', 'pd.stopped', { member: this.name })
    await this.#closers.run()
  }

  async #stopNode(handOverMs: number): Promise<void> {
    const node = this.#node
    if (node === undefined) return
    await new Promise<void>(resolve => {
      node.stop(handOverMs, resolve)
    })
  }

  /** Stops abruptly, as SIGKILL would. For clusters inside one process. */
  abandon(): Promise<void> {
    this.#state = 'stopping'
    this.#ports.close()
    this.#closeEnv()
    this.#stopping ??= this.#closers.run()
    return this.#stopping
  }
}

const listening = (server: Promise<RpcServer>): Promise<RpcServer> =>
  server.catch((error: unknown) => {
    throw new StartupError(
      'addressInUse',
      `${(error as Error).message}. If another PD runs here, give this one its own --client-urls ` + 'and --peer-urls.',
      { cause: error },
    )
  })

/** @throws StartupError('config') */
export function membersOf(settings: PdSettings): readonly PdMember[] {
  const { name, advertisePeerUrls: peerUrls, initialCluster } = settings
  const parsed = parseInitialCluster(
    initialCluster === '' ? `${name}=${peerUrls[0] ?? 'http://127.0.0.1:2380'}` : initialCluster,
  )
  if (!parsed.ok) throw new StartupError('config', parsed.error)
  if (parsed.value.some(member => member.name === name)) return parsed.value
  const names = parsed.value.map(member => member.name).join(', ')
  throw new StartupError(
    'config',
    `initial-cluster names ${names}, but this member is called ${name}: --name must be one of them`,
  )
}

/** A sole member uses its otherwise unused peer URL. In a group, the status port is at a fixed offset from the peer port. */
function defaultStatusAddress({ clientUrls, peerUrls }: PdSettings, isGroup: boolean): string {
  const client = withoutScheme(clientUrls[0]!)
  const peer = withoutScheme(peerUrls[0]!)
  if (!isGroup) return peer
  const port = portOf(peer)
  return `${hostOf(client)}:${port === 0 ? 0 : port + (port + secondPortStep <= 65_535 ? secondPortStep : -secondPortStep)}`
}
