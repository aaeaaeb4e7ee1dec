/** A cluster with TLS, roles and encryption. Each of its hosts is a PD member and a `karst node` with a folder for each disk. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildShim } from '../../bench/harness/fault-io.js'
import { metric } from '../../bench/harness/figures.js'
import { fetchPage } from '../../bench/harness/fetch-page.js'
import { emptyBytes, equalBytes } from '../../src/common/encoding/bytes.js'
import { connect, type KarstClient } from '../../src/index.js'
import { openConnection, type Connection, type ConnectOptions } from '../../src/client/connect/connection.js'
import { commandTls, tlsEnvironment } from '../../src/security/command-tls.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import type { StoreSummary } from '../../src/supervisor/node-pages.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { TidbProcess, tidbProgram } from '../../src/supervisor/tidb-process.js'
import type { TlsCredentials } from '../../src/transport/tls/credentials.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { RegionRoute } from '../../src/wire/messages.js'
import { encryptionSettings, type Run } from '../releases/nodes.js'
import { currentRoot, programOf } from '../releases/releases.js'

/** Caches and memtables must be full after the first quarter, or their filling would look like a leak. The Raft log has its defaults. */
const nodeSettings = {
  'storage.block-cache.capacity': '32MiB',
  'coprocessor.column-cache-capacity': '32MiB',
  'rocksdb.write-buffer-size': '16MiB',
  'import.staged-file-timeout': '1m',
  // Each store keeps a file of this size, which would hide the growth of its data.
  'storage.reserve-space': '4MiB',
  // PD would otherwise see how full the machine's disk is.
  'raftstore.capacity': '64GiB',
}
/** Each index build splits regions, so PD has to merge them within the run. */
const pdSettings = { 'schedule.split-merge-interval': '1m', 'schedule.max-merge-region-size': '1MiB' }
const commandMsMax = 600_000
const rebuildMsPerRegion = 300

export const nameOf = ({ kind, index }: NodeProcess): string => `${kind === 'pd' ? 'pd' : 'node'}-${index}`

export interface SiteShape {
  readonly hosts: number
  /** On each node. Each has one store. */
  readonly disks: number
  /** Those of `--regions`. */
  readonly regions?: number
}

export class Site {
  readonly admin: Connection
  readonly #tls: TlsCredentials | undefined
  readonly #shim: string
  readonly #servers = new Set<TidbProcess>()
  readonly #clients: KarstClient[] = []
  readonly #crashes: string[] = []
  /** By node: its stores when they were last listed, and how many stores a fault has killed since its start. */
  readonly #stores = new Map<NodeProcess, readonly StoreSummary[]>()
  readonly #storeKills = new Map<NodeProcess, number>()
  readonly #closing = new AbortController()
  #masterKeys = 0

  private constructor(
    readonly processes: ProcessCluster,
    readonly nodes: readonly NodeProcess[],
    readonly ca: TestAuthority,
    readonly shape: SiteShape,
  ) {
    this.#tls = commandTls(ca.filesOf('admin'))
    this.#shim = buildShim(this.folder)
    const { pdAddresses } = processes
    this.admin = openConnection({ name: 'everything', log: noLog, pdAddresses, tls: this.#tls, timeoutMs: 30_000 })
    this.configure(this.newMasterKey())
  }

  /** Starts nothing yet. */
  static async prepare(folder: string, shape: SiteShape): Promise<Site> {
    const ca = await new TestAuthority(join(folder, 'tls')).create()
    for (const name of ['node', 'admin']) await ca.issue(name)
    const processes = await ProcessCluster.prepare({
      folder,
      members: shape.hosts,
      stores: 0,
      pdFlags: ['--config', join(folder, 'pd.toml')],
      mapsSources: false,
    })
    const nodes = (await freePorts(shape.hosts)).map((port, index): NodeProcess => {
      const address = '127.0.0.1:0'
      const statusAddress = `127.0.0.1:${port}`
      const dataDir = join(folder, `node-${index}`)
      const disks = Array.from({ length: shape.disks }, (_, disk) => join(dataDir, `disk-${disk}`))
      for (const disk of disks) mkdirSync(disk, { recursive: true })
      const args = [
        ...['node', '--config', join(folder, 'node.toml'), '--pd', processes.pdAddresses.join()],
        ...['--addr', address, '--status-addr', statusAddress, '--stores', String(shape.disks)],
        ...disks.flatMap(disk => ['--data-dir', disk]),
      ]
      return { kind: 'store', index, address, statusAddress, dataDir, args, child: undefined, isEnding: false }
    })
    return new Site(processes, nodes, ca, shape)
  }

  get folder(): string {
    return this.processes.folder
  }
  get all(): readonly NodeProcess[] {
    return [...this.processes.members, ...this.nodes]
  }
  /** How long PD may take to rebuild the replicas of a lost store. */
  get rebuildMsMax(): number {
    return patienceMs + rebuildMsPerRegion * (this.shape.regions ?? 0)
  }
  /** Of the stores as they were last listed. */
  get raftFolders(): string[] {
    return [...this.#stores.values()].flat().map(({ dataDir }) => join(dataDir, 'raft'))
  }
  get masterKeyPath(): string {
    return join(this.folder, `master-${this.#masterKeys}.key`)
  }

  /** @returns its path */
  newMasterKey(): string {
    this.#masterKeys++
    return writeKey(this.masterKeyPath)
  }

  /** Writes the configuration files of PD and the nodes. */
  configure(masterKey: string, previous?: string): void {
    const { caPath, certPath, keyPath } = this.ca.filesOf('node')
    const security = {
      'security.ca-path': caPath,
      'security.cert-path': certPath,
      'security.key-path': keyPath,
      'security.admin-cn': ['admin'],
      ...encryptionSettings(masterKey),
      'security.encryption.data-key-rotation-period': '2m',
      ...(previous !== undefined && {
        'security.encryption.previous-master-key.type': 'file',
        'security.encryption.previous-master-key.path': previous,
      }),
    }
    for (const [name, own] of Object.entries({ pd: pdSettings, node: nodeSettings })) {
      const lines = Object.entries({ ...security, ...own }).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`)
      writeFileSync(join(this.folder, `${name}.toml`), lines.join(''))
    }
  }

  async start(root = currentRoot): Promise<void> {
    for (const one of this.all) this.launch(one, root)
    await this.untilWhole()
  }

  launch(one: NodeProcess, root = currentRoot): void {
    this.#closing.signal.throwIfAborted()
    const shim = { LD_PRELOAD: this.#shim, KARST_SHIM_PATH: one.dataDir, KARST_SHIM_CONTROL: this.#controlOf(one) }
    this.#storeKills.set(one, 0)
    this.processes.launch(one, { program: programOf(root), environment: one.kind === 'pd' ? {} : shim })
  }

  /** Makes each sync of a node's files take this much longer. */
  delaySyncs(node: NodeProcess, ms: number): void {
    writeFileSync(this.#controlOf(node), `syncDelayMs ${ms}\n`)
  }

  #controlOf(node: NodeProcess): string {
    return join(this.folder, `faults-${node.index}`)
  }

  killStore(node: NodeProcess, { pid }: StoreSummary): void {
    this.#storeKills.set(node, this.#storeKills.get(node)! + 1)
    process.kill(pid!, 'SIGKILL')
  }

  /** @param isStandby  on TiDB's embedded store, instead of this cluster */
  async startTidb(isStandby = false): Promise<TidbProcess> {
    const tidb = await TidbProcess.spawn({
      program: await tidbProgram(),
      folder: join(this.folder, isStandby ? 'standby' : 'tidb'),
      // Its system tables would otherwise get some fifty regions, which PD merges again.
      settings: 'split-table = false\n',
      ...(!isStandby && { pd: this.processes.pdAddresses, tls: this.ca.filesOf('admin') }),
    })
    this.#servers.add(tidb)
    void tidb.exited.then(end => {
      if (this.#servers.has(tidb)) this.#crashes.push(`TiDB has exited (${end}); see ${tidb.logFile}`)
    })
    return await tidb.ready()
  }

  stopTidb(tidb: TidbProcess): Promise<void> {
    this.#servers.delete(tidb)
    return tidb.kill()
  }

  /** Creates a keyspace, and a certificate of the same name that may use only that keyspace. @returns its id */
  async addKeyspace(name: string): Promise<number> {
    const { keyspace } = await this.ctl<{ keyspace: { id: number } }>('keyspace', 'create', name)
    await this.ctl('grant', 'add', name, name)
    await this.ca.issue(name)
    return keyspace.id
  }

  /** A client with the certificate of this name. The site closes it. */
  async connect(name: string, options: Omit<ConnectOptions, 'pd' | 'tls'> = {}): Promise<KarstClient> {
    const client = await connect({ pd: this.processes.pdAddresses, tls: this.ca.filesOf(name), ...options })
    this.#clients.push(client)
    return client
  }

  /** Runs a command with the admin's certificate and `--json`. */
  run(args: readonly string[], root = currentRoot): Promise<Run> {
    const env = { ...process.env, HOME: this.folder, ...tlsEnvironment(this.ca.filesOf('admin')) }
    const options = { env, signal: this.#closing.signal, timeout: commandMsMax, killSignal: 'SIGKILL' as const }
    return new Promise(resolve => {
      const child = execFile(process.execPath, [programOf(root), ...args, '--json'], options, (_, out, err) => {
        resolve({ code: child.exitCode, out, err })
      })
    })
  }

  /** @returns its output @throws unless it exits with 0 */
  async karst<Output>(args: readonly string[], root = currentRoot): Promise<Output> {
    const { code, out, err } = await this.run(args, root)
    if (code !== 0)
      throw new Error(`karst ${args.join(' ')} exited with ${code}: ${`${err}${out}`.substring(0, 3_000)}`)
    return JSON.parse(out) as Output
  }

  get pdFlags(): string[] {
    return ['--pd', this.processes.pdAddresses.join(), '--timeout', '3m']
  }

  ctl<Output>(...args: string[]): Promise<Output> {
    return this.karst(['ctl', ...args, ...this.pdFlags])
  }

  page({ statusAddress }: { readonly statusAddress: string }, path: string): Promise<string> {
    return fetchPage(statusAddress, path, this.#tls)
  }

  async storesOf(node: NodeProcess): Promise<readonly StoreSummary[]> {
    const { stores } = JSON.parse(await this.page(node, '/status')) as { stores: StoreSummary[] }
    this.#stores.set(node, stores)
    return stores
  }

  /** One figure of each store. */
  async metrics(name: string): Promise<number[]> {
    const stores = [...this.#stores.values()].flat()
    return await Promise.all(stores.map(async store => metric(await this.page(store, '/metrics'), name, '') ?? NaN))
  }

  /** The processes of a host, as they were last listed. */
  pidsOf(host: number): number[] {
    const member = this.processes.members[host]!
    const node = this.nodes[host]!
    const stores = this.#stores.get(node) ?? []
    return [member.child, node.child, ...stores].flatMap(one => one?.pid ?? [])
  }

  regions(): Promise<readonly RegionRoute[]> {
    return this.admin.pd.scanRegions(emptyBytes, emptyBytes, 0)
  }

  async pdLeader(): Promise<NodeProcess> {
    const find = async (): Promise<NodeProcess | undefined> => {
      const leader = (await this.admin.pd.getMembers()).find(member => member.isLeader)
      return this.processes.members.find(member => nameOf(member) === leader?.name)
    }
    return await waitFor("PD's leader", patienceMs, find, 200)
  }

  assertRunning(): void {
    const [crash] = [...this.processes.crashes.map(({ text }) => text), ...this.#crashes]
    if (crash !== undefined) assert.fail(crash)
  }

  /** Waits until every process is ready, and every region has a leader and a voter on each node. @throws if anything has crashed */
  async untilWhole(): Promise<void> {
    const poll = async (): Promise<true> => {
      if (this.processes.crashes.length > 0) return true
      for (const one of this.all) await this.page(one, '/ready')
      const storesByNode = await Promise.all(this.nodes.map(node => this.storesOf(node)))
      for (const stores of storesByNode) assert.equal(stores.length, this.shape.disks, JSON.stringify(stores))
      let covered: Uint8Array | undefined
      for (const { region, leader } of await this.regions()) {
        const voters = region.peers.filter(({ role }) => role === 'voter').map(({ storeId }): number => storeId)
        const isSpread = storesByNode.every(stores => stores.some(({ storeId }) => voters.includes(storeId)))
        const isWhole = leader !== undefined && isSpread && voters.length === this.nodes.length
        assert.ok(isWhole, `region ${region.regionId} has voters on stores ${voters.join()}, led by ${leader?.storeId}`)
        assert.ok(equalBytes(region.startKey, covered ?? emptyBytes), `PD lacks the region before ${region.regionId}`)
        covered = region.endKey
      }
      assert.ok(covered?.length === 0, 'PD lacks the last region')
      return true
    }
    await waitFor('a whole cluster', this.rebuildMsMax, poll, 500)
    this.assertRunning()
    // A node restarts a store that has crashed, which would otherwise go unnoticed.
    for (const [node, stores] of this.#stores) {
      const restarts = stores.reduce((sum, store) => sum + store.restarts, 0)
      const kills = this.#storeKills.get(node)!
      this.#storeKills.set(node, restarts)
      assert.ok(restarts === kills, `${nameOf(node)} has restarted stores ${restarts} times, after ${kills} kills`)
    }
  }

  async close(): Promise<void> {
    this.#closing.abort()
    // The kernel kills a node's stores with it.
    await Promise.all([
      ...this.all.map(one => this.processes.kill(one)),
      ...[...this.#servers].map(tidb => this.stopTidb(tidb)),
    ])
    await this.processes.close()
    for (const client of [...this.#clients, this.admin]) client.close()
  }
}

/** @returns the path */
export function writeKey(path: string): string {
  writeFileSync(path, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  return path
}
