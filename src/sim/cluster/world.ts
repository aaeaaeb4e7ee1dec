import type { RegionId, StoreId, Ts } from '../../common/ids.js'
import type { LogFields, LogLevel, Network } from '../../common/env.js'
import { sameEpoch } from '../../common/cluster/region.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import { StorageError } from '../../common/errors.js'
import { createPdClient } from '../../client/pd-client.js'
import type { PdMember } from '../../pd/config.js'
import type { PdClient } from '../../pd/api.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcChannel } from '../../transport/api.js'
import { defaultBudgets } from '../../transport/limits.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { clusterSecretOf } from '../../security/cluster-secret.js'
import { protocolVersion, type Hello, type Operator, type PeerInfo } from '../../wire/messages.js'
import { NodeKilled, OracleFailure } from '../failure.js'
import { type FaultTargets, Nemesis } from '../faults.js'
import type { DrawnKnobs } from '../drawn-knobs.js'
import { Geography } from '../geography.js'
import { SimHistory } from '../history.js'
import { Links } from '../links.js'
import { hashText, type SimRandom } from '../random.js'
import { Scheduler } from '../scheduler.js'
import { SimDisk } from '../sim-disk.js'
import { SimNode, type SimEnv, type SimWorld } from '../sim-env.js'
import { SimNetwork } from '../sim-network.js'
import type { Trace } from '../trace.js'
import { ClusterAdmin } from './admin.js'
import { Barriers } from './barriers.js'
import { ClientHost } from './client-host.js'
import { DiskFaults } from './faults/disk-faults.js'
import { Freezes } from './faults/freezes.js'
import { Hosts, nodeIdAt } from './hosts.js'
import { ClusterOracles } from './checks/oracles.js'
import { DelayedMessages } from './faults/delayed-messages.js'
import { Ingester } from './ingester.js'
import { MemberFaults } from './faults/member-faults.js'
import { MergeFaults } from './faults/merge-faults.js'
import { ExpiringValues } from './expiring-values.js'
import { PdHost, pdClientPort, pdMembers } from './pd-host.js'
import { PdAudit } from './checks/pd-audit.js'
import { PdMembers } from './pd-members.js'
import { PdProber } from './checks/pd-prober.js'
import { Placement, zoneAt } from './placement.js'
import type { ClusterPlan } from './plan.js'
import { Prober } from './checks/prober.js'
import { Schedulers } from './schedulers.js'
import { decodeLogRecord } from '../../store/replica/apply/state-records.js'
import { LogStateKind } from '../../engine/api.js'
import type { LogOp } from '../../engine/log-records.js'
import { checkTiling } from './checks/region-audit.js'
import { RegionChecker } from './checks/region-checker.js'
import { ReplicaProber } from './checks/replica-prober.js'
import type { Feeds, Gateway, Scene } from './scene.js'
import { SplitFaults } from './faults/split-faults.js'
import { StoreHost } from './store-host.js'
import { Times } from './times.js'
import { longestElectionMs } from './timings.js'
import { Transactions } from './transactions.js'
import { VersionBook, type LedRange } from './version-book.js'
import { WatchedIngests } from './watched-ingests.js'
import { Watcher } from './watcher.js'
import { ZoneActivity } from './zones.js'

const wallClocksAgreeMs = 1_000
const file = 'sim/cluster/world.ts'
const checkMs = 120
const sparePds = 2
/** Bounds that detect leaks. A cluster of this size needs a tenth of them. */
const pendingEventsMax = 200_000
const openStreamsMax = 2_000

/** Fail-points that are hit in every turn do not count as steps for `Nemesis.onStep`. */
const everyTurn = /^store\.(before|after)-(append|apply)$|^store\.durable$/
const everySync: readonly LogStateKind[] = [LogStateKind.SyncCount, LogStateKind.Witnessed]
const isStep = (op: LogOp): boolean =>
  op.kind === 'state' ? !everySync.includes(op.stateKind) : op.kind === 'reset' || op.kind === 'remove'
const stepOf = (op: LogOp, isPd: boolean): string => {
  const state =
    op.kind === 'state' && op.stateKind === LogStateKind.Region && !isPd ? decodeLogRecord(op.bytes)?.state : undefined
  return `${isPd ? 'pd' : 'store'} log ${op.kind} ${state ?? ''}`
}

/** PD, stores and clients on simulated machines, and the network between them. */
export class ClusterWorld implements SimWorld, FaultTargets, Scene {
  readonly scheduler: Scheduler
  readonly knobs: DrawnKnobs | undefined
  readonly gateway: Gateway | undefined
  /** Set before `boot` in runs with consumers of the change feed. */
  feeds: Feeds | undefined
  readonly geography: Geography
  readonly links: Links
  readonly network: SimNetwork
  readonly history = new SimHistory()
  readonly times = new Times()
  readonly oracles: ClusterOracles
  readonly nemesis: Nemesis
  readonly admin: ClusterAdmin
  readonly #mergeFaults: MergeFaults
  readonly #memberFaults: MemberFaults
  readonly splitFaults: SplitFaults
  readonly diskFaults: DiskFaults
  readonly members: readonly PdMember[]
  readonly keys: readonly string[]
  readonly pdHosts: readonly PdHost[]
  readonly storeHosts: readonly StoreHost[]
  readonly clients: readonly ClientHost[]
  readonly nodes: readonly SimNode[]
  readonly #disks: readonly SimDisk[]
  readonly prober: Prober
  readonly #ingester: Ingester
  readonly pdProber: PdProber
  readonly replicaProber: ReplicaProber
  readonly expiringValues: ExpiringValues = new ExpiringValues(this)
  readonly transactions: Transactions
  /** The client that watches all commits. Present only in runs with transactions. */
  readonly watcher: Watcher | undefined
  readonly watchedIngests: WatchedIngests | undefined
  readonly zoneActivity: ZoneActivity | undefined
  readonly hosts: Hosts | undefined
  readonly freezes: Freezes | undefined
  readonly delayedMessages: DelayedMessages
  readonly delayedPdMessages: DelayedMessages
  readonly #operatorPd: PdClient
  readonly secret = clusterSecretOf('the secret of the simulated cluster')
  isHealed = true
  #healedAtMs = 0
  /** When a PD member was last seen to have a store marked as slow. */
  slowStoreAtMs: number | undefined
  /** Log lines above 'info'. */
  readonly complaints: string[] = []
  /** How often each event was logged. */
  readonly logged = new Map<string, number>()
  readonly #pdAudit = new PdAudit()
  readonly #guests: string[] = []
  readonly book = new VersionBook()
  readonly barriers: Barriers
  readonly placement: Placement
  readonly schedulers: Schedulers
  readonly pdMembers: PdMembers
  readonly #checker: RegionChecker
  #failure: unknown
  #value = 0
  /** The transactions start when both are true. */
  #isWatched = false
  #haveFaultsBegun = false

  /** @param chance  draws the faults, the network's delays and the order of events */
  constructor(
    readonly plan: ClusterPlan,
    readonly random: SimRandom,
    readonly trace: Trace,
    createGateway?: (world: Scene) => Gateway,
    chance = random,
  ) {
    this.knobs = plan.knobs
    this.gateway = createGateway?.(this)
    this.scheduler = new Scheduler(chance.fork('scheduler'))
    this.geography = new Geography(this.scheduler, random.fork('geography'))
    for (const path of plan.geo?.paths ?? []) this.geography.setPath(...path)
    this.links = new Links(chance.fork('links'), this.geography)
    this.network = new SimNetwork(this.links, random.fork('network'))
    this.oracles = new ClusterOracles({
      leaseMsOf: name =>
        (this.storeHosts.find(({ node }) => node.name === name) ?? this.pdHosts.find(({ node }) => node.name === name)!)
          .leaseMs,
      slackMs: longestElectionMs(plan),
      nowMs: () => this.scheduler.now,
      infosOf: id => this.infos(id),
      safePoint: () => this.latestSafePoint(),
      silentMs: id => this.#silentMs(id),
      hostOf: id => this.storeHosts.find(host => host.identity?.storeId === id && !host.isReverted),
      onLeader: host => {
        this.nemesis.onLeader(host.node)
      },
    })
    this.members = pdMembers(plan.pds + (plan.pdMembersMs > 0 ? sparePds : 0))
    this.keys = Array.from({ length: plan.keys }, (_, at) => `k${at}`)
    this.pdHosts = this.members.map(
      (member, at) =>
        new PdHost(
          this,
          this.#machine(member.name, zoneAt(at, plan.geo?.members)),
          this.#disk(member.name, true),
          member,
        ),
    )
    this.storeHosts = Array.from({ length: plan.stores }, (_, at) => {
      const zone = zoneAt(at, plan.geo?.stores)
      return new StoreHost(
        this,
        this.#machine(`store-${at + 1}`, zone),
        this.#disk(`store-${at + 1}`, false),
        zone,
        nodeIdAt(plan, at),
      )
    })
    this.nodes = [...this.storeHosts, ...this.pdHosts].map(host => host.node)
    this.#disks = [...this.storeHosts, ...this.pdHosts].map(host => host.disk)
    this.clients = Array.from(
      { length: plan.clients },
      (_, at) => new ClientHost(this, this.#machine(`client-${at + 1}`)),
    )
    this.#operatorPd = this.#openOperator()
    this.barriers = new Barriers(this, this.book, this.#operatorPd)
    this.placement = new Placement(
      this,
      this.#operatorPd,
      id => this.storeHosts.find(host => host.identity?.storeId === id)?.zone,
    )
    this.schedulers = new Schedulers(this, this.#operatorPd, () => this.leaders())
    this.transactions = new Transactions(this, name => this.#machine(name))
    this.watcher = this.transactions.hasAny ? new Watcher(this, this.#machine('watcher')) : undefined
    this.watchedIngests = WatchedIngests.draw(this, () => this.#machine('importer'))
    this.nemesis = new Nemesis(plan.faults, this, this.scheduler, chance.fork('nemesis'), (kind, detail) => {
      this.trace.event({ time: this.scheduler.now, node: 'nemesis', region: 0, kind, detail })
    })
    this.#mergeFaults = new MergeFaults(this)
    this.#memberFaults = new MemberFaults(this)
    this.splitFaults = new SplitFaults(this)
    this.admin = new ClusterAdmin(this, merge => {
      this.#mergeFaults.onMergeRequested(merge)
    })
    this.diskFaults = new DiskFaults(this, random.fork('disk-faults'))
    const prober = this.#machine('prober').boot()
    this.prober = new Prober(this, prober, plan.probeMs)
    this.#ingester = new Ingester(this, prober)
    this.pdProber = new PdProber(this, prober, plan.pdProbeMs)
    this.replicaProber = new ReplicaProber(this, prober, this.#operatorPd, () => this.infos())
    this.pdMembers = new PdMembers(this, this.#operatorPd, this.pdHosts)
    this.#checker = new RegionChecker(this, prober, this.book)
    this.hosts = plan.hosts && new Hosts(this, plan.hosts, this.storeHosts)
    this.freezes =
      plan.freezeMs === undefined ? undefined : new Freezes(this, plan.freezeMs, name => this.#machine(name))
    this.zoneActivity =
      plan.zoneEvents && new ZoneActivity(this, this.geography, plan.zoneEvents, this.#machine('large-client'))
    this.delayedMessages = new DelayedMessages(this, plan.oldMessagesMs, id =>
      this.storeHosts.find(host => host.identity?.storeId === id),
    )
    this.delayedPdMessages = new DelayedMessages(this, plan.oldMessagesMs, id =>
      this.pdHosts.find(host => host.memberId === id),
    )
  }

  get txnKeys(): readonly string[] {
    const { clients, keys } = this.plan.transactions
    return clients === 0 ? [] : Array.from({ length: keys }, (_, at) => `t${at}`)
  }
  get pdAddresses(): readonly string[] {
    return this.members.map(member => `${member.name}:${pdClientPort}`)
  }
  get bystanders(): readonly string[] {
    return [...this.clients.map(client => client.node.name), ...this.transactions.machines, 'watcher', ...this.#guests]
  }
  nextValue(): number {
    return ++this.#value
  }

  /** Adds a machine for an external client. Network partitions can affect it too. */
  addGuest(name: string, zone?: string): SimNode {
    this.#guests.push(name)
    return this.#machine(name, zone)
  }

  /** @param zone  by default, the machine's name selects one of the stores' zones */
  #machine(name: string, zone = zoneAt(hashText(name), this.plan.geo?.stores)): SimNode {
    const node = new SimNode(this, name)
    this.geography.place(name, zone)
    this.network.know(node)
    return node
  }

  #disk(name: string, isPd: boolean): SimDisk {
    const disk = new SimDisk(name, this.random.fork(`disk-${name}`))
    disk.previewer = (which, ops) => {
      this.guarded(() => {
        this.oracles.beforeLog(which, ops, isPd)
      })
    }
    disk.observer = (which, ops) => {
      this.guarded(() => {
        this.oracles.onLog(which, ops, isPd)
        if (!isPd) this.diskFaults.onLog(which, ops)
      })
      for (const op of ops)
        if (isStep(op)) this.nemesis.onStep(this.nodes.find(one => one.name === name)!, stepOf(op, isPd))
    }
    disk.quality = { ...disk.quality, inlineBytesMax: this.plan.disk.inlineBytesMax }
    disk.onPut = (cf, key, value) => {
      this.book.onPut(cf, key, value)
    }
    disk.onIngest = key => {
      this.guarded(() => {
        this.oracles.beforeIngest(disk, key)
      })
    }
    return disk
  }

  #openOperator(): PdClient {
    const env = this.#machine('operator').boot()
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const channelFor = (address: string): RpcChannel => openChannel({ env, address, hello })
    return createPdClient({ env, addresses: this.pdAddresses, deadlineMs: 2_000, channelFor })
  }

  /** Starts all machines, before the fault phase. */
  boot(): void {
    this.nemesis.duringBootstrap(this.plan.bootstrapKills)
    for (const host of [...this.pdHosts, ...this.storeHosts]) host.boot()
    this.#checkLater()
  }

  /** Starts the faults and the workloads. */
  startFaults(): void {
    this.isHealed = false
    const { stallChance, stallMeanMs, slowReadChance } = this.plan.disk
    for (const disk of this.#disks) disk.quality = { ...disk.quality, stallChance, stallMeanMs, slowReadChance }
    this.nemesis.start()
    this.admin.start()
    this.schedulers.start()
    this.diskFaults.start()
    this.pdMembers.start()
    this.#checker.start()
    this.#ingester.start()
    this.zoneActivity?.start()
    this.hosts?.start()
    this.freezes?.start()
    for (const one of [
      this.prober,
      this.pdProber,
      this.delayedMessages,
      this.delayedPdMessages,
      this.barriers,
      this.placement,
    ])
      one.start()
    for (const client of this.clients) client.start()
    if (this.freezes === undefined) this.startReaders()
    else if (this.#isWatched) this.transactions.start()
    this.#haveFaultsBegun = true
  }

  /** Starts the clients that follow the transactions. In a run with freezes, that comes before `startFaults`. */
  startReaders(): void {
    this.isHealed = false
    if (this.clients.length > 0) this.replicaProber.start()
    this.watchedIngests?.start()
    this.feeds?.start()
    this.watcher?.start(() => {
      this.scheduler.after(0, () => {
        this.#isWatched = true
        if (this.#haveFaultsBegun && !this.isHealed) this.transactions.start()
      })
    })
  }

  heal(): void {
    if (!this.isHealed) this.#healedAtMs = this.scheduler.now
    this.isHealed = true
    this.admin.stop()
    this.schedulers.stop()
    for (const one of [
      this.prober,
      this.pdProber,
      this.delayedMessages,
      this.delayedPdMessages,
      this.barriers,
      this.placement,
    ])
      one.stop()
    for (const client of this.clients) client.stop()
    this.transactions.stop()
    this.#ingester.stop()
    this.diskFaults.heal()
    this.zoneActivity?.heal()
    this.freezes?.heal()
    this.nemesis.heal()
  }

  /** Asks PD for its default schedulers, because the fault phase may have left some that move leaders for ever. */
  resetSchedulers(): void {
    const pd = this.pdHosts.find(host => host.node === this.leadingPd())?.pd
    if (pd !== undefined) this.schedulers.mistake(pd.state.scheduling)
  }

  #checkLater(): void {
    this.scheduler.after(checkMs, () => {
      this.check()
      this.#checkLater()
    })
  }

  /** The highest safe point, read from PD's members, because stores may run GC at it before the next periodic check records it. */
  latestSafePoint(): Ts {
    return this.pdHosts.reduce(
      (ts, { pd }) => (pd === undefined ? ts : laterTs(ts, pd.state.gc.safePoint)),
      this.book.safePoint,
    )
  }

  check(): void {
    this.book.safePoint = this.latestSafePoint()
    if (this.pdHosts.some(({ pd }) => pd?.state.scheduling.slowStore !== undefined))
      this.slowStoreAtMs = this.scheduler.now
    this.barriers.check()
    this.hosts?.check()
    for (const host of this.storeHosts) if (host.node.isAlive) this.oracles.check(host)
    for (const host of this.pdHosts) if (host.node.isAlive) this.#pdAudit.check(host)
    const { pending } = this.scheduler
    const { openStreams } = this.network
    if (pending <= pendingEventsMax && openStreams <= openStreamsMax) return
    throw new OracleFailure('what is under way has a bound', file, `${pending} events, ${openStreams} streams`)
  }

  // --- cluster state -----------------------------------------------------------------------------------------------

  /** The newest leader of each region, as the stores see it. */
  leaders(): readonly PeerInfo[] {
    const best = new Map<number, PeerInfo>()
    for (const { info } of this.infos()) {
      if (info.role !== 'leader') continue
      const known = best.get(info.region.regionId)
      if (known === undefined || known.term < info.term) best.set(info.region.regionId, info)
    }
    return [...best.values()]
  }

  /** The engine and range of each region's leader. */
  ledRanges(): readonly LedRange[] {
    return this.leaders().flatMap(({ region, peerId }) => {
      const host = this.infos().find(({ info }) => info.peerId === peerId)?.host
      return host === undefined ? [] : [{ engine: host.disk.engine, start: region.startKey, end: region.endKey }]
    })
  }

  infos(regionId: RegionId | 0 = 0): { readonly host: StoreHost; readonly info: PeerInfo }[] {
    return this.storeHosts.flatMap(host =>
      !host.node.isAlive || host.store === undefined ? [] : host.store.peers(regionId).map(info => ({ host, info })),
    )
  }

  infoOf(peerId: number): PeerInfo | undefined {
    return this.infos().find(({ info }) => info.peerId === peerId)?.info
  }
  storeIds(): readonly StoreId[] {
    return this.storeHosts.flatMap(host => (host.identity === undefined ? [] : [host.identity.storeId]))
  }

  onLeaderOf(regionId: RegionId, run: (store: StoreApi, info: PeerInfo, node: SimNode) => void): void {
    const found = this.infos()
      .filter(({ info }) => info.region.regionId === regionId && info.role === 'leader')
      .sort((left, right) => right.info.term - left.info.term)[0]
    if (found === undefined) return
    const { host, info } = found
    host.node.env?.post(this.random.exponential(1), () => {
      if (host.store !== undefined) run(host.store, info, host.node)
    })
  }

  addOperator(operator: Operator): void {
    this.#operatorPd.addOperator(operator).catch((error: unknown) => {
      this.trace.event({
        time: this.scheduler.now,
        node: 'operator',
        region: operator.regionId,
        kind: 'refused',
        detail: String(error),
      })
    })
  }

  // --- process exits -----------------------------------------------------------------------------------------------

  /** Treats a rejection of `work` as a fatal error of the node's process. */
  watch(node: SimNode, env: SimEnv, work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      if (env.isDead && !(error instanceof OracleFailure)) return
      this.fatal(node, env, error)
    })
  }

  /** The process exits on a fatal error. Its disk is left as after a kill, and it restarts later. */
  fatal(node: SimNode, env: SimEnv, error: unknown): void {
    if (env.isDead) return
    const isDisk =
      error instanceof StorageError &&
      (error.code === 'io' || (error.code === 'corruption' && this.diskOf(node)?.isLogDamaged === true))
    const isExpected = isDisk || error instanceof NodeKilled
    if (!isExpected) {
      this.guarded(() => {
        this.onCrash(node, error)
      })
      return
    }
    node.kill(error.message)
    this.scheduler.after(0, () => {
      this.onEnded(node)
    })
  }

  onCrash(node: SimNode, error: unknown): void {
    if (error instanceof OracleFailure) throw error
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
    throw new OracleFailure('no node ends by an exception', file, `${node.name}: ${text}`)
  }

  onEnded(node: SimNode): void {
    this.#storeHost(node)?.ended()
    this.nemesis.ended(node)
  }

  onLogged(node: SimNode, event: string, level: LogLevel, fields?: LogFields): void {
    this.logged.set(event, (this.logged.get(event) ?? 0) + 1)
    // Fail on a replica that is marked damaged without a disk fault. PD would replace it, and so hide the bug that lost its rows.
    if (event === 'peer.damaged' && this.plan.diskFaults.rot + this.plan.diskFaults.log === 0) {
      this.#failure ??= new OracleFailure(
        'no replica is damaged on a sound disk',
        file,
        node.name,
        this.oracles.safety.regionIds,
      )
    }
    // Fail on contained exceptions. The store survives them by failing one request, which would hide the bug.
    if (event === 'request.exception' || event === 'gateway.call-failed' || event === 'store.bad-record') {
      this.#failure ??= new OracleFailure(
        'no request fails by an exception or a bad record',
        file,
        `${node.name}: ${fields?.['reason']}`,
      )
    }
    if (level !== 'info' && !this.#outlastsFaults(event, fields)) this.complaints.push(`${node.name}: ${event}`)
    if (this.nodes.includes(node) && event !== 'request.slow') this.nemesis.onStep(node, event)
    this.#mergeFaults.onLogged(node, event)
    this.#memberFaults.onLogged(node, event, fields)
  }

  /** Whether a warning can be true in quiet times. */
  #outlastsFaults(event: string, fields: LogFields | undefined): boolean {
    // Healing does not correct wall clocks.
    if (event === 'store.clocks-disagree' || event === 'pd.tso.clock-jumped-forward')
      return wallClockSpreadMs(this.nodes) > wallClocksAgreeMs
    // A machine that loses power within a frame does not close the connection. The server checks such frames once a second.
    const isCutFrame =
      event === 'transport.damaged' && String(fields?.['reason']).startsWith('a frame is still incomplete')
    return isCutFrame && this.scheduler.now <= this.#healedAtMs + defaultBudgets.unfinishedMsMax + 1_000
  }

  onFailpoint(node: SimNode, name: string): void {
    if (!everyTurn.test(name)) this.nemesis.onStep(node, name)
    this.#ingester.onFailpoint(node, name)
    this.#memberFaults.onFailpoint(node, name)
    if (this.isHealed || this.plan.faults.failpointKill === 0) return
    if (this.random.chance(this.plan.faults.failpointKill)) throw new NodeKilled(`fail-point ${name}`)
  }

  networkOf(env: SimEnv): Network {
    env.onEnd(() => {
      this.network.ended(env, !env.node.isMachineUp)
    })
    return this.network.of(env)
  }

  #silentMs(id: StoreId): number {
    const host = this.storeHosts.find(one => one.identity?.storeId === id)
    return host?.node.endedAt === undefined ? 0 : this.scheduler.now - host.node.endedAt
  }

  // --- FaultTargets ------------------------------------------------------------------------------------------------

  #storeHost(node: SimNode): StoreHost | undefined {
    return this.storeHosts.find(host => host.node === node)
  }
  diskOf(node: SimNode): SimDisk | undefined {
    return [...this.storeHosts, ...this.pdHosts].find(host => host.node === node)?.disk
  }
  restart(node: SimNode): void {
    const host = this.#storeHost(node) ?? this.pdHosts.find(one => one.node === node)
    host?.boot()
  }
  resetConnections(node: SimNode): void {
    this.network.reset(node)
  }
  leading(): SimNode | undefined {
    const leaders = this.infos().filter(({ info }) => info.role === 'leader')
    return this.random.pick(leaders)?.host.node
  }

  leadingPd(): SimNode | undefined {
    return this.pdHosts.find(host => host.node.isAlive && host.pd?.isLeader === true)?.node
  }

  /** A disk may be wiped only while every region has at least three voters that are running, up to date and at the same epoch. */
  mayWipe(node: SimNode): boolean {
    if (
      this.#storeHost(node) === undefined ||
      this.storeHosts.some(host => !host.node.isAlive || host.store === undefined)
    )
      return false
    if (this.storeHosts.some(({ disk }) => disk.isLogDamaged || disk.rot?.isThere === true)) return false
    const infos = this.infos().map(({ info }) => info)
    const leaders = this.leaders()
    // Without a leader, a region's membership is unknown.
    if (checkTiling(leaders.map(({ region }) => region)) !== undefined) return false
    return leaders.every(
      ({ region }) =>
        region.peers.length >= 3 &&
        region.peers.every(peer => {
          const info = infos.find(one => one.peerId === peer.peerId)
          return (
            peer.role === 'voter' &&
            info !== undefined &&
            sameEpoch(info.region.epoch, region.epoch) &&
            info.lastIndex === info.applied
          )
        }),
    )
  }

  wipe(node: SimNode): void {
    this.#storeHost(node)?.wipe()
  }

  // --- verdicts ----------------------------------------------------------------------------------------------------

  afterEvent(): void {
    if (this.#failure === undefined) {
      this.oracles.afterEvent(this.scheduler.now, this.#disks, this.storeHosts)
      return
    }
    throw this.#failure as Error
  }

  /** Records an oracle's failure instead of throwing it, so that the code under test cannot catch it. */
  guarded(run: () => void): void {
    try {
      run()
    } catch (error) {
      this.#failure ??= error
    }
  }
}

function wallClockSpreadMs(nodes: readonly SimNode[]): number {
  const clocks = nodes.map(node => node.clock.wallMs())
  return Math.max(...clocks) - Math.min(...clocks)
}
