import { join } from 'node:path'
import { ignore } from '../common/assert.js'
import type { ReadFrom } from '../client/arguments.js'
import { clientFields, type KarstClient } from '../client/client.js'
import type { Isolation } from '../client/txn/txn-options.js'
import { optionNames } from '../client/warnings.js'
import type { Labels } from '../meta/labels.js'
import type { Knobs } from '../common/knobs.js'
import type { Playground } from '../dashboard/api.js'
import { pdSchema, pdSettings } from '../config/pd-schema.js'
import { drawClusterSecret, openClusterSecret } from '../security/cluster-secret.js'
import { LiveConfig } from '../config/live.js'
import { mustLoadConfig } from '../config/load.js'
import { refuseAnyNameIfExposed } from '../config/any-name.js'
import { refusePlaintext } from '../config/plaintext.js'
import { tlsSettings } from '../config/security-fields.js'
import { storeSchema, storeSettings } from '../config/store-schema.js'
import { clientTls, openConnection, type Connection } from '../client/connect/connection.js'
import { noLog, redacting, type LogSink } from '../runtime/process/logging.js'
import { processWarnings } from '../client/connect/process-warnings.js'
import { loopbackPorts } from '../runtime/network/loopback-ports.js'
import { PdProcess } from './pd/pd-member.js'
import type { ClusterSecret } from '../transport/auth/handshake.js'
import type { TlsOptions } from '../transport/tls/credentials.js'
import { untilSettled } from './settled.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { MemoryLogDisk, MemoryStoreDisk, openLogOnDisk, openStoreOnDisk } from '../datadir/storage.js'
import type { StoreFaults } from './process/store-faults.js'
import { StoreNode } from './store/store-node.js'
import { realTime } from '../common/real-time.js'

export interface ClusterOptions {
  /** The number of stores. Default 3. With 0, only PD starts. */
  readonly stores?: number
  /** The number of PD members. Default 1. */
  readonly pd?: number
  /** The parent of the nodes' data directories. Default: all data is in memory, and is lost when the cluster closes. */
  readonly dataDir?: string
  /** Receives the log lines of all nodes. Default: no logging. */
  readonly log?: LogSink
  /** Configuration keys for every store, such as `{ 'raftstore.raft-base-tick-interval': '20ms' }`. */
  readonly storeConfig?: Readonly<Record<string, unknown>>
  readonly pdConfig?: Readonly<Record<string, unknown>>
  /**
   * Turns on mutual TLS with these PEM files. All nodes use the certificate, which must name 127.0.0.1, and so do clients by default.
   * Give roles to other certificates with the `security.*-cn` keys, in both `storeConfig` and `pdConfig`.
   */
  readonly tls?: { readonly caPath: string; readonly certPath: string; readonly keyPath: string }
  /** Preferred ports. If one is in use, a free port is chosen instead. */
  readonly ports?: {
    readonly pd?: readonly number[]
    readonly stores?: readonly number[]
    readonly status?: readonly number[]
  }
  /** The time limit for startup. Default 60 s. */
  readonly timeoutMs?: number
  /** Called when a node stops because of a disk failure or a bug. Default: throw an uncaught exception. */
  readonly onFatal?: (node: string, error: Error) => void
  /** For `karst playground --in-memory`: the handler of the dashboard's buttons, and the fault injector of each store. */
  readonly playground?: { readonly control: Playground; readonly faults: readonly StoreFaults[] }
}

export interface ClusterStore {
  /** The store's id; 0 until it has joined the cluster. */
  readonly storeId: number
  readonly address: string
  readonly statusAddress: string
  /** The extra gRPC address if `server.grpc-addr` is set, otherwise ''. */
  readonly grpcAddress: string
  /** The gRPC address that PD's client port gives to TiKV's clients; '' while the store is down. */
  readonly standardGrpcAddress: string
  readonly isUp: boolean
}

export interface ClientSettings {
  readonly keyspace?: number
  /** As in `connect`. */
  readonly allowV1Keys?: boolean
  readonly timeoutMs?: number
  readonly isolation?: Isolation
  readonly readFrom?: ReadFrom
  readonly labels?: Labels
  /** The client's TLS files. Default: the nodes' certificate, if the cluster has TLS. */
  readonly tls?: TlsOptions
}

/** A cluster that runs in this process. Stores and PD members are selected by their index, from 0. */
export interface Cluster {
  /** PD's addresses, for karst's clients and for TiKV's. */
  readonly pdAddresses: readonly string[]
  /** The HTTP address of each PD member. The dashboard is at `/`. */
  readonly pdStatusAddresses: readonly string[]
  /** The extra gRPC addresses if `grpc-addr` is set, otherwise ''. */
  readonly pdGrpcAddresses: readonly string[]
  readonly stores: readonly ClusterStore[]
  /** Opens a new client, which is closed with the cluster. */
  client(settings?: ClientSettings): KarstClient
  /** Opens a new Connection, which is closed with the cluster. */
  connection(settings?: ClientSettings): Connection
  /** Stops a store as SIGTERM does: it transfers its leaderships first. */
  stopStore(index: number): Promise<void>
  /** Stops a store as SIGKILL does. An in-memory store also loses the writes that it had not synced. */
  killStore(index: number): Promise<void>
  /** Restarts a store with its data, at the same address. */
  startStore(index: number): Promise<void>
  stopPd(index: number): Promise<void>
  startPd(index: number): Promise<void>
  /** Resolves when every region has a leader and all its replicas. */
  settled(timeoutMs?: number): Promise<void>
  /** Stops everything. Idempotent. */
  close(): Promise<void>
  /** For `await using`: calls `close`. */
  [Symbol.asyncDispose](): Promise<void>
}

type Part<Name extends keyof ClusterOptions> = NonNullable<ClusterOptions[Name]>
const names = {
  cluster: optionNames<ClusterOptions>('startCluster', {
    stores: true,
    pd: true,
    dataDir: true,
    log: true,
    storeConfig: true,
    pdConfig: true,
    tls: true,
    ports: true,
    timeoutMs: true,
    onFatal: true,
    playground: true,
  }),
  tls: optionNames<Part<'tls'>>('tls of startCluster', { caPath: true, certPath: true, keyPath: true }),
  ports: optionNames<Part<'ports'>>('ports of startCluster', { pd: true, stores: true, status: true }),
  playground: optionNames<Part<'playground'>>('playground of startCluster', { control: true, faults: true }),
  client: optionNames<ClientSettings>('cluster.client', { ...clientFields, tls: true }),
} as const

const startMsMax = 60_000
const portAttemptsMax = 5
/** The longest delay that a timer accepts. Longer ones would overflow. */
const timerMsMax = 2 ** 31 - 1

const preferred = (ports: readonly number[] | undefined, count: number): number[] =>
  Array.from({ length: count }, (_, at) => ports?.[at] ?? 0)

type KnobsOfNode = (node: string) => Knobs

/**
 * Starts PD and stores on loopback from the same code as `karst pd` and `karst store`; resolves when the cluster serves.
 * @param knobsOf  for karst's own tests; the package's `startCluster` does not have this parameter
 */
export async function startCluster(options: ClusterOptions = {}, knobsOf?: KnobsOfNode): Promise<Cluster> {
  processWarnings.checkOptions(names.cluster, options)
  for (const part of ['tls', 'ports', 'playground'] as const) processWarnings.checkOptions(names[part], options[part])
  const cluster = new LocalCluster(options, knobsOf)
  try {
    await cluster.start()
    return cluster
  } catch (error) {
    // The caller gets the startup error, even if closing fails too.
    await cluster.close().catch((after: unknown) => {
      ignore(after, 'the start failed before')
    })
    throw error
  }
}

class LocalCluster implements Cluster {
  readonly #options: ClusterOptions
  readonly #knobsOf: KnobsOfNode | undefined
  readonly #log: LogSink
  readonly #connections = new Set<Connection>()
  readonly #secret = drawClusterSecret()
  #pd: readonly PdSlot[] = []
  readonly #stores: StoreSlot[] = []
  #closing: Promise<void> | undefined

  constructor(options: ClusterOptions, knobsOf: KnobsOfNode | undefined) {
    this.#knobsOf = knobsOf
    this.#options = options
    this.#log = options.log ?? noLog
  }

  get pdAddresses(): readonly string[] {
    return this.#pd.map(slot => slot.clientAddress)
  }
  get pdStatusAddresses(): readonly string[] {
    return this.#pd.map(slot => slot.node?.statusAddress ?? '')
  }
  get pdGrpcAddresses(): readonly string[] {
    return this.#pd.map(slot => slot.node?.grpcAddress ?? '')
  }
  get stores(): readonly ClusterStore[] {
    return this.#stores
  }

  get #tlsKeys(): Readonly<Record<string, string>> {
    const { tls } = this.#options
    return tls === undefined
      ? {}
      : { 'security.ca-path': tls.caPath, 'security.cert-path': tls.certPath, 'security.key-path': tls.keyPath }
  }

  async start(): Promise<void> {
    const { stores = 3, timeoutMs = startMsMax } = this.#options
    let timer: NodeJS.Timeout | undefined
    let step = 'PD has not started'
    const late = new Promise<never>((_resolve, reject) => {
      timer = realTime.setTimeout(
        () => {
          reject(
            new StartupError(
              'notSettled',
              `${step} after ${timeoutMs} ms: raise timeoutMs, or pass a log to see the cause`,
            ),
          )
        },
        Math.min(timeoutMs, timerMsMax),
      )
    })
    const run = async (): Promise<void> => {
      await this.#startMembers()
      step = 'the stores have not joined the cluster'
      await this.#startStores(stores)
      step = 'a region has no leader or too few replicas'
      this.#checkOpen()
      if (stores === 0) return
      await this.settled(timeoutMs)
    }
    await Promise.race([run(), late]).finally(() => {
      realTime.clearTimeout(timer!)
    })
  }

  /** Throws if the cluster is closing, so that a start that has timed out opens nothing more. */
  #checkOpen(): void {
    if (this.#closing !== undefined) throw new StartupError('stopped', 'the cluster was closed while it started')
  }

  async #startStores(stores: number): Promise<void> {
    const { ports = {} } = this.#options
    const storePorts = await loopbackPorts([...preferred(ports.stores, stores), ...preferred(undefined, stores)])
    this.#checkOpen()
    for (let at = 0; at < stores; at++) {
      this.#stores.push(
        new StoreSlot(
          `store-${at + 1}`,
          {
            'server.addr': `127.0.0.1:${storePorts[at] ?? 0}`,
            'server.status-addr': '127.0.0.1:0',
            'pd.endpoints': this.pdAddresses,
            'server.standard-grpc-addr': `127.0.0.1:${storePorts[stores + at] ?? 0}`,
            'pd.register-after': String(at),
            'pd.serve-after': String(stores),
            ...this.#tlsKeys,
            ...this.#options.storeConfig,
          },
          this.#folder(`store-${at + 1}`),
          this.#secret,
          this.#options.playground?.faults[at],
          this.#knobsOf?.(`store-${at + 1}`),
        ),
      )
    }
    await Promise.all(this.#stores.map(slot => slot.start(this.#log, this.#onFatal)))
  }

  /** Members must know each other's ports before they listen. Another process may take one in between, so the start is retried. */
  async #startMembers(): Promise<void> {
    const { pd = 1, ports = {} } = this.#options
    for (let attempt = 1; ; attempt++) {
      const found = await loopbackPorts([
        ...preferred(ports.pd, pd),
        ...preferred(undefined, pd),
        ...preferred(ports.status, pd),
      ])
      this.#checkOpen()
      const clients = found.slice(0, pd)
      const peers = found.slice(pd, 2 * pd)
      const pages = found.slice(2 * pd)
      const initialCluster = peers.map((port, at) => `pd-${at + 1}=http://127.0.0.1:${port}`).join(',')
      this.#pd = clients.map(
        (port, at) =>
          new PdSlot(
            `pd-${at + 1}`,
            {
              'client-urls': [`http://127.0.0.1:${port}`],
              'peer-urls': [`http://127.0.0.1:${peers[at]}`],
              'status-addr': `127.0.0.1:${pages[at]}`,
              'initial-cluster': initialCluster,
              ...this.#tlsKeys,
              ...this.#options.pdConfig,
            },
            this.#folder(`pd-${at + 1}`),
            this.#secret,
            this.#options.playground?.control,
            this.#knobsOf?.(`pd-${at + 1}`),
          ),
      )
      try {
        await Promise.all(this.#pd.map(slot => slot.start(this.#log, this.#onFatal)))
        return
      } catch (error) {
        await Promise.all(
          this.#pd.map(slot =>
            slot.stop(0).catch((after: unknown) => {
              ignore(after, 'the start failed before')
            }),
          ),
        )
        if (!(error instanceof StartupError && error.code === 'addressInUse') || attempt === portAttemptsMax)
          throw error
      }
    }
  }

  #folder(name: string): string | undefined {
    const { dataDir } = this.#options
    return dataDir === undefined ? undefined : join(dataDir, name)
  }

  readonly #onFatal = (name: string, error: Error): void => {
    this.#log(name, 'error', 'node.fatal', { reason: error.message })
    if (this.#options.onFatal === undefined)
      realTime.setImmediate(() => {
        throw error
      })
    else this.#options.onFatal(name, error)
  }

  connection(settings: ClientSettings = {}): Connection {
    processWarnings.checkOptions(names.client, settings)
    const tls = clientTls(settings.tls ?? processWarnings.knownOptions(names.tls, this.#options.tls))
    const connection = openConnection({
      name: 'client',
      log: this.#log,
      pdAddresses: this.pdAddresses,
      ...settings,
      tls,
      isTraced: true,
    })
    this.#connections.add(connection)
    return connection
  }

  client(settings: ClientSettings = {}): KarstClient {
    return this.connection(settings).client
  }

  #store(index: number): StoreSlot {
    const slot = this.#stores[index]
    if (slot === undefined) throw new RangeError(`no store has index ${index}: use 0 to ${this.#stores.length - 1}`)
    return slot
  }

  #member(index: number): PdSlot {
    const slot = this.#pd[index]
    if (slot === undefined) throw new RangeError(`no PD member has index ${index}: use 0 to ${this.#pd.length - 1}`)
    return slot
  }

  async stopStore(index: number): Promise<void> {
    await this.#store(index).stop()
  }
  async killStore(index: number): Promise<void> {
    await this.#store(index).kill()
  }
  async startStore(index: number): Promise<void> {
    await this.#store(index).start(this.#log, this.#onFatal)
  }
  async stopPd(index: number): Promise<void> {
    await this.#member(index).stop()
  }
  async startPd(index: number): Promise<void> {
    await this.#member(index).start(this.#log, this.#onFatal)
  }

  async settled(timeoutMs = startMsMax): Promise<void> {
    const connection = this.connection({ timeoutMs })
    const replicas = Math.min(this.#stores.filter(slot => slot.isUp).length, this.#pd[0]?.maxReplicas ?? 1)
    try {
      await untilSettled(connection.pd, replicas, timeoutMs)
    } finally {
      connection.close()
      this.#connections.delete(connection)
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    for (const connection of this.#connections) connection.close()
    // Skip the leader transfers, because no store remains to receive them.
    await Promise.all(this.#stores.map(slot => slot.stop(0)))
    await Promise.all(this.#pd.map(slot => slot.stop(0)))
  }
}

const secretOf = (
  { clusterSecretFile: file }: { readonly clusterSecretFile: string },
  shared: ClusterSecret,
): ClusterSecret => (file === '' ? shared : openClusterSecret(file))

type OnFatal = (name: string, error: Error) => void

/** One store of the cluster, running or stopped. It keeps the address and the in-memory disk between runs. */
class StoreSlot implements ClusterStore {
  #node: StoreNode | undefined
  #last = { storeId: 0, address: '', statusAddress: '' }
  readonly #disk = new MemoryStoreDisk()

  /** @param secret  used unless the configuration names a secret file */
  constructor(
    readonly name: string,
    readonly keys: Readonly<Record<string, unknown>>,
    readonly folder: string | undefined,
    readonly secret: ClusterSecret,
    readonly faults: StoreFaults | undefined,
    readonly knobs: Knobs | undefined,
  ) {}

  get isUp(): boolean {
    return this.#node !== undefined
  }
  get storeId(): number {
    return this.#node?.storeId ?? this.#last.storeId
  }
  get address(): string {
    return this.#node?.address ?? this.#last.address
  }
  get statusAddress(): string {
    return this.#node?.statusAddress ?? this.#last.statusAddress
  }
  get grpcAddress(): string {
    return this.#node?.grpcAddress ?? ''
  }
  get standardGrpcAddress(): string {
    return this.#node?.standardGrpcAddress ?? ''
  }

  async start(log: LogSink, onFatal: OnFatal): Promise<void> {
    if (this.#node !== undefined) return
    const { address } = this.#last
    const values = mustLoadConfig(storeSchema, {
      flags: {},
      keys: {
        ...this.keys,
        ...(this.folder !== undefined && { 'storage.data-dir': this.folder }),
        ...(address !== '' && { 'server.addr': address }),
      },
    })
    refusePlaintext(values)
    refuseAnyNameIfExposed(values)
    const settings = storeSettings(values)
    const node: StoreNode = new StoreNode({
      name: this.name,
      settings,
      log: redacting(log, () => settings.slowLog.isRedacted),
      secret: secretOf(settings, this.secret),
      config: new LiveConfig(values),
      faults: this.faults,
      knobs: this.knobs,
      tls: tlsSettings(values),
      openStorage: async (env, onDiskError) =>
        this.folder === undefined
          ? this.#disk.open(env)
          : await openStoreOnDisk(settings.dataDir, { ...settings, knobs: env.knobs }, onDiskError),
      onFatal: error => {
        if (this.#node === node) onFatal(this.name, error)
      },
    })
    this.#node = node
    try {
      await node.start()
    } catch (error) {
      if (this.#node === node) this.#node = undefined
      throw error
    }
  }

  async stop(handOverMs?: number): Promise<void> {
    const node = this.#leave()
    await node?.stop(handOverMs)
  }

  async kill(): Promise<void> {
    const node = this.#leave()
    if (node === undefined) return
    const gone = node.abandon()
    this.#disk.crash()
    await gone
  }

  #leave(): StoreNode | undefined {
    const node = this.#node
    if (node !== undefined)
      this.#last = { storeId: node.storeId, address: node.address, statusAddress: node.statusAddress }
    this.#node = undefined
    return node
  }
}

class PdSlot {
  node: PdProcess | undefined
  readonly #disk = new MemoryLogDisk()
  maxReplicas = 1

  constructor(
    readonly name: string,
    readonly keys: Readonly<Record<string, unknown>>,
    readonly folder: string | undefined,
    readonly secret: ClusterSecret,
    readonly playground: Playground | undefined,
    readonly knobs: Knobs | undefined,
  ) {}

  get clientAddress(): string {
    return String((this.keys['client-urls'] as readonly string[])[0]).replace('http://', '')
  }

  async start(log: LogSink, onFatal: OnFatal): Promise<void> {
    if (this.node !== undefined) return
    const values = mustLoadConfig(pdSchema, {
      flags: {},
      keys: { ...this.keys, name: this.name, ...(this.folder !== undefined && { 'data-dir': this.folder }) },
    })
    refusePlaintext(values)
    refuseAnyNameIfExposed(values)
    const settings = pdSettings(values)
    this.maxReplicas = settings.config.maxReplicas ?? 1
    const node: PdProcess = new PdProcess({
      settings,
      log: redacting(log, () => values.boolean('security.redact-info-log')),
      secret: secretOf(settings, this.secret),
      config: new LiveConfig(values),
      playground: this.playground,
      knobs: this.knobs,
      tls: tlsSettings(values),
      openStorage: async env =>
        this.folder === undefined
          ? this.#disk.open(env)
          : await openLogOnDisk('pd', settings.dataDir, { encryption: settings.encryption }),
      onFatal: error => {
        if (this.node === node) onFatal(this.name, error)
      },
    })
    this.node = node
    try {
      await node.start()
    } catch (error) {
      if (this.node === node) this.node = undefined
      throw error
    }
  }

  async stop(handOverMs?: number): Promise<void> {
    const { node } = this
    this.node = undefined
    await node?.stop(handOverMs)
  }
}
