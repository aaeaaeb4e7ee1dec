import { createPdClient } from '../../client/pd-client.js'
import { addressOf } from '../../client/pd-leader.js'
import { LockCleaner } from '../../client/lock-cleaner.js'
import type { Env, Network } from '../../common/env.js'
import { mergeMetrics } from '../../common/metrics/merge-metrics.js'
import { err, ok } from '../../common/result.js'
import type { RaftLog } from '../../engine/api.js'
import { LogCoordinator } from '../../logbackup/pd/coordinator.js'
import { createPdNode, type PdNode } from '../../pd/pd-node.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import type { RaftLinks, HandlersOf, RpcChannel, RpcHandler, RpcHandlers } from '../../transport/api.js'
import { Incarnations } from '../../transport/auth/incarnations.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import type { ServerBudgets } from '../../transport/limits.js'
import { createRaftLinks } from '../../transport/peers/raft-links.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { listenRpc, type RpcServer } from '../../transport/incoming/rpc-server.js'
import { ownFeatures, spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import { Closers } from '../../runtime/process/closers.js'
import { EventService, type EventRequest } from '../../health/events/event-service.js'
import { BarrierQuota } from '../../tenancy/pd/barrier-quota.js'
import { pdEndpoint, pdPeerEndpoint, type Endpoint } from '../requests/pipeline.js'
import { SyncWitness } from '../reverts/sync-witness.js'
import { GcRequests } from './gc-requests.js'
import { MemberGuard, RevertedMemberError, type StartingFolder } from './member-guard.js'
import type { GrantPolicy } from '../../security/grant-checks.js'
import { grantHandlers } from '../../tenancy/pd/grant-service.js'
import { HandoverService } from '../../tenancy/pd/handover-service.js'
import { KeyspaceService } from '../../tenancy/pd/keyspace-service.js'
import { RegistryService } from '../../tenancy/pd/registry-service.js'
import { isDiscardable, tenantOfBarrier, withBarrierAge } from '../../tenancy/pd/tenant-gc.js'
import { RequestTimings } from '../../metrics/request-timings.js'
import type { ServedBy } from '../../wire/requests.js'
import { PdRestoreFence } from '../../tenancy/pd/restore-fence.js'
import { RestoreService } from '../../tenancy/pd/restore-service.js'
import { RequestAdmission } from '../requests/request-admission.js'

/** What a member needs from its host, which is a real process, a test or the simulator. */
export interface PdPlace {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly budgets?: ServerBudgets
  /** The names of the certificates below admin. */
  readonly limitedNames?: readonly string[]
  /** Absent: the member has no TLS. */
  readonly grantPolicy?: GrantPolicy | undefined
  /** Opens the client ports. Default: the network of `env`. */
  readonly clientNetwork?: Pick<Network, 'listen'>
  /** Lets the simulator add faults to the Raft links. */
  readonly worsen?: (links: RaftLinks) => RaftLinks
  /** Keeps the event history. The simulator's seeds run without it, because its timer and proposals would change them. */
  readonly hasEvents?: boolean
  /** Called when another process is using this member's id. */
  readonly onSuperseded?: () => void
}

/** The requests that go through the HTTP API, which only a real process has. */
export type PageRequest = 'ForwardHttp' | 'Configure'

type NodeOptions = Omit<Parameters<typeof createPdNode>[0], 'env' | 'peerLinks' | 'openChannel'>

const startingBackoffMs = 100

/** Assembles one PD member from its listeners and its node. Production and the simulator both use it. */
export class PdAssembly {
  readonly #place: PdPlace
  readonly #clients: Endpoint
  readonly #members: Endpoint
  readonly #incarnations = new Incarnations()
  readonly #closers = new Closers()
  #links: ReturnType<typeof createRaftLinks> | undefined
  #witness: SyncWitness | undefined
  #guard: MemberGuard | undefined
  readonly timings: RequestTimings
  readonly admission: RequestAdmission
  /** Set by `serve`, if the member keeps the event history. */
  events: EventService | undefined
  /** Set by `serve`. */
  registry: RegistryService | undefined
  /** This member's id; 0 until it has one. */
  memberId = 0
  /** Set by `admit`. */
  #incarnation: number | undefined
  node: PdNode | undefined
  #logBackup: LogCoordinator | undefined

  constructor(place: PdPlace) {
    this.#place = place
    this.timings = new RequestTimings(place.env.clock)
    this.admission = new RequestAdmission(place.env)
    this.#clients = pdEndpoint(this.admission, this.timings)
    this.#members = pdPeerEndpoint(this.timings)
  }

  get clusterId(): bigint {
    return this.node?.clusterId ?? 0n
  }
  get logBackup(): LogCoordinator['status'] {
    return this.#logBackup?.status
  }
  /** The handlers of the client ports. */
  get handlers(): RpcHandlers {
    return this.#clients.handlers
  }

  readonly hello = (): Hello => ({
    ...spoken,
    features: ownFeatures,
    clusterId: this.clusterId,
    role: 'pd',
    nodeId: this.memberId,
    incarnation: this.#incarnation,
    pdGeneration: this.node?.state.generation,
  })

  /** Listens for clients, stores and tools. Until `serve`, their requests get ServerIsBusy. */
  listen(address: string, more: RpcHandlers = {}): Promise<RpcServer> {
    return this.#listen({
      address,
      network: this.#place.clientNetwork,
      handlers: { ...this.#clients.handlers, ReportSynced: this.#onReport, ...more },
    })
  }

  /** Listens for clients and members at one address. */
  listenToAll(address: string, more: RpcHandlers = {}): Promise<RpcServer> {
    return this.listenToPeers(
      address,
      { ...this.#clients.handlers, ReportSynced: this.#onReport, ...more },
      this.#place.clientNetwork,
    )
  }

  /** Listens for the other members. */
  listenToPeers(address: string, more: RpcHandlers = {}, network?: PdPlace['clientNetwork']): Promise<RpcServer> {
    const handlers = { ...this.#members.handlers, ReportSynced: this.#onReport, ...more }
    return this.#listen({
      address,
      network,
      handlers,
      onRaft: envelope => {
        this.node?.onRaft(envelope)
      },
    })
  }

  async #listen(
    what: Pick<Parameters<typeof listenRpc>[0], 'address' | 'network' | 'handlers' | 'onRaft'>,
  ): Promise<RpcServer> {
    const { env, secret, budgets } = this.#place
    const server = await listenRpc({
      env,
      secret,
      hello: this.hello,
      incarnations: this.#incarnations,
      ...what,
      ...(budgets !== undefined && { budgets }),
      forwardsTo: to =>
        (this.node?.members() ?? []).some(
          ({ memberId, clientUrls }) => memberId !== this.memberId && clientUrls.some(url => addressOf(url) === to),
        ),
    })
    this.#closers.add(() => {
      server.close()
    })
    return server
  }

  /**
   * A member is a witness before it serves, because members that start together ask each other. The handshake admits any cluster
   * until the log is replayed, and clusters use the same node ids. So a foreign report would make a healthy node exit.
   */
  readonly #onReport: RpcHandler<'ReportSynced'> = (request, respond, context) => {
    const { clusterId = 0n, role } = context
    const own = this.clusterId === 0n ? this.#guard?.storedClusterId : this.clusterId
    if (this.#witness === undefined)
      return respond(err({ kind: 'ServerIsBusy', reason: 'this PD member is starting', backoffMs: startingBackoffMs }))
    if (clusterId !== 0n && clusterId !== own)
      return respond(err({ kind: 'InvalidArgument', reason: `this PD member does not know cluster ${clusterId}` }))
    const stores = role === 'pd' && this.#guard ? this.#guard.stores : []
    respond(ok({ ...this.#witness.exchange(request, context), stores }))
  }

  #openWitness(raftLog: RaftLog): void {
    if (this.#witness !== undefined) return
    const witness = (this.#witness = new SyncWitness(this.#place.env, raftLog))
    this.#closers.add(() => witness.close())
  }

  /**
   * Begins an incarnation, unless the folder is an earlier copy. Call it before `create`, once no other process runs as this member.
   * @throws RevertedMemberError
   */
  async admit(folder: StartingFolder): Promise<void> {
    const { env, secret } = this.#place
    this.memberId = folder.identity.memberId
    this.#openWitness(folder.raftLog)
    const guard = (this.#guard = new MemberGuard({ env, secret, hello: this.hello }, folder))
    this.#closers.add(() => guard.close())
    this.#incarnation = await guard.beginIncarnation(folder.lossConsent)
  }

  create(options: NodeOptions): PdNode {
    const { env, secret, worsen, onSuperseded } = this.#place
    const guard = this.#guard
    this.#openWitness(options.raftLog)
    const links = (this.#links = createRaftLinks({
      env,
      secret,
      hello: this.hello,
      incarnations: this.#incarnations,
      hold: guard && ((release, address) => guard.confirm(release, address)),
      addressOf: to => {
        const url = this.node?.directory.urlOf(to)
        return url === undefined ? undefined : withoutScheme(url)
      },
      onUp: (to, { features }) => {
        this.node?.onLinkUp(to, features ?? 0n)
      },
      onDown: to => {
        this.node?.onLinkDown(to)
      },
      ...(onSuperseded !== undefined && { onSuperseded }),
    }))
    this.#closers.add(() => {
      links.close()
    })
    this.memberId = options.memberId
    const node = (this.node = createPdNode({
      ...options,
      env,
      raftLog: guard?.log ?? options.raftLog,
      onSynced: work => guard?.onSynced(work),
      detectConditions: () => [...this.admission.poll(), ...(options.detectConditions?.() ?? [])],
      peerLinks: worsen?.(links) ?? links,
      openChannel: url => openChannel({ env, address: withoutScheme(url), hello: this.hello, secret }),
    }))
    guard?.start(node, {
      incarnation: this.#incarnation!,
      silence: () => {
        links.close()
        node.stop(0, () => {})
      },
      onReverted: evidence => options.onFatal(new RevertedMemberError(options.name, evidence)),
      onSuperseded: () => onSuperseded?.(),
    })
    return node
  }

  serve(more: Partial<HandlersOf<PageRequest>> = {}): void {
    this.node!.start()
    const gc = new GcRequests(this.node!, this.openLockCleaner)
    const { env, secret } = this.#place
    const registry = (this.registry = new RegistryService(
      this.node!,
      address => openChannel({ env, address, hello: this.hello, secret }),
      () => this.#logBackup?.storedRegistryTs,
    ))
    this.#closers.add(() => {
      gc.close()
      registry.close()
    })
    const { handlers } = this.node!.server
    const owners = (): readonly string[] => this.node!.leadership?.gc.owners ?? []
    const quota = new BarrierQuota(this.#place.limitedNames ?? [], owner => tenantOfBarrier(this.node!, owner))
    const setBarrier = withBarrierAge(this.node!, quota.guard(owners, handlers.SetGcBarrier))
    const SetGcBarrier: RpcHandler<'SetGcBarrier'> = (request, respond, context) => {
      setBarrier(
        { ...request, owner: context.identity?.barrierOwner(request.owner) ?? request.owner },
        respond,
        context,
      )
    }
    this.#logBackup = new LogCoordinator(this.node!)
    const logBackup = this.#logBackup.handlers(handlers.StoreHeartbeat)
    const handovers = new HandoverService(this.node!, registry)
    const own: HandlersOf<
      Exclude<ServedBy<'pd' | 'pdPeer'>, PageRequest | EventRequest | 'CheckRestore' | 'MarkRestore'>
    > = {
      ...handlers,
      ...logBackup,
      ...registry.handlers,
      ...grantHandlers({
        node: this.node!,
        registry,
        policy: this.#place.grantPolicy,
        open: address => openChannel({ env, address, hello: this.hello, secret }),
      }),
      ...handovers.handlers,
      ...new KeyspaceService(this.node!, registry, handovers).handlers,
      ...new RestoreService(this.node!, registry).handlers,
      ReportSynced: this.#onReport,
      RaiseSafePoint: gc.raise,
      SetGcBarrier,
    }
    const all = { ...own, ...new PdRestoreFence(this.node!, registry).handlers(own), ...more }
    if (this.#place.hasEvents === true) this.events = new EventService(this.node!, () => this.logBackup)
    this.#closers.add(() => {
      this.events?.close()
    })
    for (const one of [this.#clients, this.#members]) one.open(this.events?.extend(all) ?? all)
  }

  /** A client of this cluster that resolves locks. The caller closes it. */
  readonly openLockCleaner = (): LockCleaner => {
    const { env } = this.#place
    const hello = (): Hello => ({ ...spoken, clusterId: this.clusterId, role: 'client', nodeId: 0 })
    const open = (address: string): RpcChannel => openChannel({ env, address, hello })
    const addresses = this.node!.directory.describe(this.memberId).clientUrls
    const pd = createPdClient({ env, addresses, channelFor: open })
    return new LockCleaner({ env, openChannel: open, pd }, isDiscardable(this.node!))
  }

  metrics(): Record<string, number> {
    return mergeMetrics([
      this.#links?.metrics(),
      this.timings.metrics(),
      this.admission.metrics(),
      this.#logBackup?.metrics(),
    ])
  }
  close(): Promise<void> {
    return this.#closers.run()
  }
}
