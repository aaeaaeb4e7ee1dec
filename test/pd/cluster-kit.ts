import type { Test } from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { createPdClient } from '../../src/client/pd-client.js'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { nodeLabel } from '../../src/meta/nodes.js'
import type { LogFields, LogLevel, Network } from '../../src/common/env.js'
import type { Condition } from '../../src/meta/conditions.js'
import type { StoreId } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { PdClient } from '../../src/pd/api.js'
import type { PdConfig, PdMember } from '../../src/pd/config.js'
import type { PdNode } from '../../src/pd/pd-node.js'
import { clusterSecretOf } from '../../src/security/cluster-secret.js'
import { IdentityKeeper } from '../../src/datadir/store-identity.js'
import { LeaderPages } from '../../src/http/leader-pages.js'
import { PdApi } from '../../src/http/pd-api/api.js'
import { PdAssembly } from '../../src/server/pd/pd-assembly.js'
import { MemberBootstrap } from '../../src/server/pd/member-bootstrap.js'
import type { LossConsent } from '../../src/datadir/loss-consent.js'
import { loadStoredState } from '../../src/pd/stored-state.js'
import { PdIdentityKeeper } from '../../src/datadir/pd-identity.js'
import { surveyHandler } from '../../src/recovery/store-survey.js'
import { StoreAssembly } from '../../src/server/store/store-assembly.js'
import type { Txns } from '../../src/txn/txn-service.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import type { DrawnKnobs } from '../../src/sim/drawn-knobs.js'
import { drive } from '../../src/sim/drive.js'
import { NodeKilled } from '../../src/sim/failure.js'
import { Links } from '../../src/sim/links.js'
import { SimRandom } from '../../src/sim/random.js'
import { Scheduler } from '../../src/sim/scheduler.js'
import { SimDisk } from '../../src/sim/sim-disk.js'
import { SimNode, type SimEnv, type SimWorld } from '../../src/sim/sim-env.js'
import { SimNetwork } from '../../src/sim/sim-network.js'
import { Trace } from '../../src/sim/trace.js'
import type { LogBackupHost } from '../../src/logbackup/store/api.js'
import type { StoreApi, StoreConfig } from '../../src/store/api.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { ownFeatures, spoken } from '../../src/wire/features.js'
import type { Hello, RegionRoute } from '../../src/wire/messages.js'
import { fixtureKnobs } from '../knobs.js'

export const secret = clusterSecretOf('the secret of a scripted cluster')
const never = new AbortController().signal

export const engineKey = (key: string, mode = 'r'): Uint8Array => encodeBytes(utf8(`${mode}\0\0\0${key}`))

export interface Shape {
  readonly members: number
  readonly stores: number
  readonly seed?: number
  /** From `drawKnobs`. Default: the usual values, unless the file calls `useDrawnKnobs`. */
  readonly knobs?: DrawnKnobs
  /** Of virtual time; default an hour. */
  readonly msMax?: number
  /** Stores see how much of their disks is free. */
  readonly hasDiskSpace?: boolean
  /** The members keep the event history. */
  readonly hasEvents?: boolean
  /** Each store is a node of its own, named like it. */
  readonly hasNodes?: boolean
  readonly pd?: Partial<PdConfig>
  readonly store?: Partial<StoreConfig>
  /** The stores act as if they could have tenants. The simulated network is unchanged. */
  readonly hasTls?: boolean
  /** Absent: the stores take no part in log backup. */
  readonly logBackup?: (env: SimEnv, cluster: Cluster) => LogBackupHost
}

/** Machines pd-1 … and store-1 … with real nodes on the simulator's clock, wires and disks. Nothing fails but what a script breaks. */
export class Cluster implements SimWorld {
  readonly random: SimRandom
  readonly scheduler: Scheduler
  readonly trace = new Trace(
    process.argv.includes('--log')
      ? text => {
          console.error(text)
        }
      : undefined,
  )
  readonly links: Links
  readonly knobs: DrawnKnobs | undefined
  /** Those that run. */
  readonly members = new Map<string, PdNode>()
  readonly pages = new Map<string, LeaderPages>()
  readonly pdAssemblies = new Map<string, PdAssembly>()
  readonly storeAssemblies = new Map<string, StoreAssembly>()
  readonly stores = new Map<string, StoreApi>()
  readonly txns = new Map<string, Txns>()
  readonly figures = new Map<string, () => Readonly<Record<string, number>>>()
  readonly memberFigures = new Map<string, () => Readonly<Record<string, number>>>()
  readonly slowScores = new Map<string, () => number>()
  /** What the detectors of each store's or member's host report. */
  readonly hostConditions = new Map<string, readonly Condition[]>()
  readonly storeIds = new Map<string, StoreId>()
  /** `name: reason` of processes that ended by themselves. A script takes out what it expects. */
  readonly ended: string[] = []
  /** `name event` */
  readonly logged = new Set<string>()
  readonly slowLines: LogFields[] = []
  /** The next process that comes by this fail-point loses its power. */
  killAt: string | undefined
  /** Of an operator's tool that knows the cluster's secret. */
  readonly env: SimEnv
  readonly pd: PdClient
  readonly #network: SimNetwork
  readonly #machines = new Map<string, { readonly node: SimNode; readonly disk: SimDisk }>()
  readonly #channels = new Map<string, RpcChannel>()
  readonly #founders: readonly PdMember[]

  constructor(readonly shape: Shape) {
    this.knobs = shape.knobs ?? fixtureKnobs()
    this.random = new SimRandom(shape.seed ?? 1, 'script')
    this.scheduler = new Scheduler(this.random.fork('scheduler'))
    this.links = new Links(this.random.fork('links'))
    this.#network = new SimNetwork(this.links, this.random.fork('network'))
    this.#founders = Array.from({ length: shape.members }, (_, at) => ({
      name: `pd-${at + 1}`,
      memberId: at + 1,
      clientUrls: [],
      peerUrls: [`http://pd-${at + 1}:2380`],
    }))
    this.env = this.machine('tool').node.boot()
    this.pd = this.pdClient()
  }

  onCrash({ name }: SimNode, error: unknown): void {
    this.ended.push(`${name}: ${(error as Error).stack}`)
    this.kill(name)
  }
  onEnded({ name }: SimNode): void {
    this.kill(name)
  }
  onLogged({ name }: SimNode, event: string, _level: LogLevel, fields: LogFields = {}): void {
    this.logged.add(`${name} ${event}`)
    if (event === 'request.slow') this.slowLines.push(fields)
  }
  onFailpoint(_node: SimNode, name: string): void {
    if (name !== this.killAt) return
    this.killAt = undefined
    throw new NodeKilled(name)
  }
  networkOf(env: SimEnv): Network {
    env.onEnd(() => {
      this.#network.ended(env, false)
    })
    return this.#network.of(env)
  }

  get now(): number {
    return this.scheduler.now
  }
  get #pdAddresses(): string[] {
    return this.#founders.map(({ name }) => `${name}:2379`)
  }
  /** Of PD; '': nobody. */
  get leader(): string {
    return [...this.members].find(([, member]) => member.isLeader)?.[0] ?? ''
  }
  get followers(): string[] {
    return [...this.members.keys()].filter(name => name !== this.leader)
  }
  memberId(name: string): number {
    return this.members.get(name)!.memberId
  }
  nameOf(id: StoreId): string {
    return [...this.storeIds].find(([, other]) => other === id)![0]
  }

  machine(name: string): { readonly node: SimNode; readonly disk: SimDisk } {
    if (!this.#machines.has(name)) {
      const node = new SimNode(this, name)
      this.#network.know(node)
      this.#machines.set(name, { node, disk: new SimDisk(name, this.random.fork(`disk of ${name}`)) })
    }
    return this.#machines.get(name)!
  }

  readonly #open = (address: string, role: Hello['role'] = 'client'): RpcChannel => {
    const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId: 0n, role, nodeId: 0 })
    return openChannel({ env: this.env, address, hello, secret })
  }
  readonly channel = (address: string): RpcChannel => {
    if (!this.#channels.has(address)) this.#channels.set(address, this.#open(address, 'pd'))
    return this.#channels.get(address)!
  }
  pdClient(): PdClient {
    return createPdClient({ env: this.env, addresses: this.#pdAddresses, channelFor: this.#open })
  }
  client(): KarstClient {
    return connectFrom(this.env, this.#pdAddresses, { pdTimeoutMs: 10_000 })
  }

  #onFatal(node: SimNode): (error: Error) => void {
    return error => {
      if (error instanceof NodeKilled) this.onEnded(node)
      else this.onCrash(node, error)
    }
  }

  /** One that is no founder joins, by way of a follower if there is one. */
  async startMember(name: string, port = 2379, lossConsent?: LossConsent): Promise<PdNode> {
    const { node, disk } = this.machine(name)
    const env = node.boot()
    const onFatal = this.#onFatal(node)
    const raftLog = disk.openLog(env, onFatal)
    const onSuperseded = (): void => onFatal(new Error('superseded'))
    const assembly = new PdAssembly({ env, secret, hasEvents: this.shape.hasEvents === true, onSuperseded })
    const keeper = new PdIdentityKeeper({ raftLog, folder: undefined, close: () => raftLog.close() })
    const founder = this.#founders.find(one => one.name === name)
    assembly.memberId = founder?.memberId ?? keeper.load({ name, members: undefined })?.memberId ?? 0
    await assembly.listen(`${name}:${port}`)
    await assembly.listenToPeers(`${name}:${port + 1}`)
    const own = { name, clientUrls: [`http://${name}:${port}`], peerUrls: [`http://${name}:${port + 1}`] }
    const { memberId, peers = [] } = founder
      ? { ...founder, peers: this.#founders }
      : (keeper.load({ name, members: undefined }) ??
        (await new MemberBootstrap({
          ...own,
          env,
          keeper,
          members: [],
          others: [`${this.followers[0] ?? this.leader}:2379`],
          isJoining: true,
          clientUrls: () => own.clientUrls,
          isStopped: () => false,
          openChannel: address => openChannel({ env, address, hello: assembly.hello, secret }),
        }).run(undefined)))
    const members = [
      ...peers.filter(one => one.name !== name).map(one => ({ ...one, clientUrls: [] })),
      { ...own, memberId },
    ]
    const identity = keeper.load({ name, members: undefined }) ?? { format: 1, name, memberId, members: [] }
    await assembly.admit({ raftLog, keeper, identity, members, state: loadStoredState(raftLog), lossConsent })
    const founderIds = this.#founders.map(one => one.memberId)
    this.members.set(
      name,
      assembly.create({
        name,
        memberId,
        raftLog,
        members,
        founderIds,
        config: this.shape.pd ?? {},
        onFatal,
        detectConditions: () => this.hostConditions.get(name) ?? [],
      }),
    )
    const api = new PdApi({
      env,
      node: assembly.node!,
      handlers: assembly.handlers,
      startedAtWallMs: 0,
      attribute: sender => assembly.events?.attribute(sender),
      setLogLevel: level => {
        this.logged.add(`${name} level ${level}`)
      },
    })
    const pages = new LeaderPages(assembly.node!, { page: request => api.handle(request) })
    this.pages.set(name, pages)
    this.pdAssemblies.set(name, assembly)
    this.memberFigures.set(name, () => assembly.metrics())
    assembly.serve({ ForwardHttp: pages.handler })
    return assembly.node!
  }

  async startStore(name: string): Promise<void> {
    const { node, disk } = this.machine(name)
    const env = node.boot()
    const onFatal = this.#onFatal(node)
    const address = `${name}:20160`
    const raftLog = disk.openLog(env, onFatal)
    const engine = disk.openEngine(env)
    const assembly = new StoreAssembly({
      env,
      secret,
      pdAddresses: this.#pdAddresses,
      config: { ...defaultStoreConfig, ...this.shape.store },
      raftLog,
      engine,
      keeper: new IdentityKeeper({ raftLog, engine, folder: undefined }),
      logBackup: this.shape.logBackup?.(env, this),
      hasTls: this.shape.hasTls,
      detectConditions: () => this.hostConditions.get(name) ?? [],
      signal: never,
      onFatal,
      metaOf: storeId => ({
        storeId,
        address,
        statusAddress: '',
        labels: this.shape.hasNodes === true ? { [nodeLabel]: name } : {},
        version: 'test',
        state: 'up',
        startedAtWallMs: 0,
      }),
      onRefused: (_id, error) => {
        onFatal(error)
      },
      onSuperseded: () => {
        onFatal(new Error('superseded'))
      },
      ...(this.shape.hasDiskSpace === true && { diskSpace: () => disk.space(this.now) }),
    })
    await assembly.listen(address, { handlers: { SurveyStore: surveyHandler(() => assembly.surveyed()) } })
    await assembly.join()
    this.stores.set(name, assembly.store!)
    this.storeAssemblies.set(name, assembly)
    this.txns.set(name, assembly.txns!)
    this.figures.set(name, () => assembly.metrics())
    this.slowScores.set(name, () => assembly.slowScore)
    this.storeIds.set(name, assembly.identity!.storeId)
  }

  kill(name: string): void {
    const { node, disk } = this.machine(name)
    node.kill('by the script')
    disk.crash(true)
    this.members.delete(name)
    this.stores.delete(name)
  }

  /** As by SIGTERM. */
  async stop(name: string): Promise<void> {
    await new Promise<void>(resolve => {
      ;(this.members.get(name) ?? this.stores.get(name))!.stop(5_000, resolve)
    })
    await this.sleep(5)
    this.kill(name)
  }

  resetConnections(name: string): void {
    this.#network.reset(this.machine(name).node)
  }

  cut(name: string, others: Iterable<string>): void {
    for (const other of others) {
      this.links.cut(name, other)
      this.links.cut(other, name)
    }
  }

  readonly sleep = (ms: number): Promise<void> =>
    new Promise(resolve => {
      this.scheduler.after(ms, resolve)
    })

  /** @returns the ms that it took */
  async until(what: string, condition: () => boolean | Promise<boolean>, msMax = 120_000): Promise<number> {
    const from = this.now
    while (!(await condition())) {
      if (this.now - from > msMax) throw new Error(`waited in vain: ${what} ${this.ended.join()}`)
      await this.sleep(50)
    }
    return this.now - from
  }

  /** Calls `act` again and again. @returns ends that, and tells its failures and the longest that one call took */
  load(
    act: (round: number) => Promise<unknown>,
    pauseMs = 20,
  ): () => Promise<{ errors: string[]; longestMs: number; rounds: number }> {
    const seen = { errors: [] as string[], longestMs: 0, rounds: 0, isOver: false }
    const running = (async (): Promise<void> => {
      while (!seen.isOver) {
        const from = this.now
        await act(seen.rounds++).catch((error: unknown) => seen.errors.push(String(error)))
        seen.longestMs = Math.max(seen.longestMs, this.now - from)
        await this.sleep(pauseMs)
      }
    })()
    return async () => {
      seen.isOver = true
      await running
      return seen
    }
  }

  routes(): Promise<readonly RegionRoute[]> {
    return this.pd.scanRegions(emptyBytes, emptyBytes, 0)
  }

  /** Until each region has a leader and all the voters that it can have. */
  async whole(): Promise<void> {
    const wanted = Math.min(this.shape.pd?.maxReplicas ?? 3, this.stores.size)
    await this.until('whole regions', async () => {
      const routes = await this.routes()
      return (
        routes.length > 0 &&
        routes.every(
          ({ leader, region: { peers } }) =>
            leader !== undefined && peers.length === wanted && peers.every(peer => peer.role === 'voter'),
        )
      )
    })
  }

  /** @param keys  raw keys of keyspace 0, or engine keys */
  async split(...keys: readonly (string | Uint8Array)[]): Promise<void> {
    for (const key of keys.map(one => (typeof one === 'string' ? engineKey(one) : one))) {
      await this.until('a split', async () => {
        const { region, leader } = (await this.pd.getRegion(key)) ?? {}
        if (region === undefined || leader === undefined) return false
        if (Buffer.compare(region.startKey, key) === 0) return true
        const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 1_000 }
        await this.channel(`${this.nameOf(leader.storeId)}:20160`).call(
          'SplitRegion',
          { context, keys: [key] },
          context,
        )
        return false
      })
    }
  }
}

/** Runs a script against a cluster that has formed, in virtual time. No process may end that the script does not expect to. */
export async function play(t: Test, shape: Shape, script: (cluster: Cluster) => Promise<void>): Promise<void> {
  const cluster = new Cluster(shape)
  let end: { readonly error?: Error } | undefined
  const run = async (): Promise<void> => {
    for (let at = 1; at <= shape.members; at++) await cluster.startMember(`pd-${at}`)
    for (let at = 1; at <= shape.stores; at++) await cluster.startStore(`store-${at}`)
    await (shape.stores > 0 ? cluster.whole() : cluster.pd.tso(1))
    await script(cluster)
  }
  cluster.scheduler.after(0, () => {
    run().then(
      () => {
        end = {}
      },
      (error: unknown) => {
        end = { error: error as Error }
      },
    )
  })
  await drive({
    scheduler: cluster.scheduler,
    until: shape.msMax ?? 3_600_000,
    hasPromises: true,
    afterEvent: () => {},
    isOver: () => end !== undefined,
    guard: { run: slice => slice() },
  })
  t.same(cluster.ended, [], 'no process ended')
  if (end === undefined) throw new Error('the script did not end')
  if (end.error !== undefined) throw end.error
}

/** The message that it is rejected with; '' when it is not. */
export const refusalOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => '',
    (error: unknown) => (error as Error).message,
  )
