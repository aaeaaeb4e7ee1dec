import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { BenchError } from '../harness/figures.js'
import { stopProcess, temporaryFolder, until } from '../harness/processes.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { Clients } from './clients.js'

export interface StoreProcess {
  readonly storeId: number
  readonly pid: number
  readonly statusAddress: string
}

export interface NodePlan {
  readonly folder: string
  readonly storesPerNode: number
  /** `key=value` for every node. */
  readonly settings: readonly string[]
  readonly pdSettings?: readonly string[]
  readonly keyspace: number
  readonly clients: number
  readonly seed: number
  readonly valueBytes: number
  /** The `karst` command of another checkout, for PD and the nodes. */
  readonly program?: string | undefined
}

const firstNodes = 3
/**
 * PD balances less on a disk that is 70% full, and moves no replicas to one that is 80% full, however little the benchmark needs of it.
 * `raftstore.capacity` does not help, because a store reports at most its share of the disk's free space.
 */
const anyDiskUsage = ['schedule.low-space-ratio=1', 'schedule.high-space-ratio=1']
/** The reserve is a file of 256 MiB for each store. */
const noReserve = 'storage.reserve-space=0B'

const asFlags = (settings: readonly string[]): string[] => settings.flatMap(setting => ['--set', setting])

/** PD, three `karst node` processes with their stores, and client processes, all on loopback. */
export class NodeCluster {
  readonly stores: StoreProcess[] = []
  readonly clients: Clients
  readonly #plan: NodePlan
  readonly #pd: ProcessCluster
  readonly #nodes: ChildProcess[] = []
  readonly #data: { remove(): void }
  readonly #kill = (): void => {
    for (const node of this.#nodes) node.kill('SIGKILL')
  }
  #admin: KarstCluster | undefined

  private constructor(plan: NodePlan, pd: ProcessCluster) {
    this.#plan = plan
    this.#pd = pd
    this.#data = temporaryFolder(plan.folder)
    this.clients = new Clients(pd.pd.address, plan.clients, plan.seed, plan.valueBytes)
    process.prependListener('exit', this.#kill)
  }

  static async start(plan: NodePlan): Promise<NodeCluster> {
    const { folder, program, pdSettings = [] } = plan
    const pdFlags = asFlags([...anyDiskUsage, ...pdSettings])
    const cluster = new NodeCluster(plan, await ProcessCluster.start({ folder, stores: 0, program, pdFlags }))
    try {
      await Promise.all(Array.from({ length: firstNodes }, () => cluster.addNode()))
      cluster.#admin = await KarstCluster.open({
        pd: [cluster.pdAddress],
        folder: plan.folder,
        keyspace: plan.keyspace,
      })
      await until(
        'the first region has three replicas',
        async () => (await cluster.admin.route('', '')).voters.length === firstNodes,
      )
    } catch (error) {
      await cluster.stop()
      throw error
    }
    return cluster
  }

  get admin(): KarstCluster {
    return this.#admin!
  }
  get pdAddress(): string {
    return this.#pd.pd.address
  }
  get pdStatusAddress(): string {
    return this.#pd.pd.statusAddress
  }
  get pdPid(): number {
    return this.#pd.pd.child!.pid!
  }
  get storePids(): readonly number[] {
    return this.stores.map(store => store.pid)
  }

  /** A node restarts a store that has exited, and the new process would be neither measured nor capped. @throws BenchError */
  checkStores(): void {
    const exited = this.stores.find(({ pid }) => !existsSync(`/proc/${pid}`))
    if (exited === undefined) return
    const reasons = this.#nodes.flatMap((_node, at) =>
      readFileSync(join(this.#plan.folder, `node-${at}.log`), 'utf8')
        .split('\n')
        .filter(line => line.includes('node.store-exited')),
    )
    throw new BenchError([`store ${exited.storeId} exited during the benchmark`, ...reasons].join('\n'))
  }

  /** @returns its stores, once they serve */
  async addNode(): Promise<readonly StoreProcess[]> {
    const { folder, storesPerNode, settings } = this.#plan
    const dataDir = join(folder, `node-${this.#nodes.length}`)
    const log = openSync(`${dataDir}.log`, 'a')
    const node = spawn(
      process.execPath,
      [
        this.#pd.program,
        'node',
        '--pd',
        this.pdAddress,
        '--data-dir',
        dataDir,
        '--addr',
        '127.0.0.1:0',
        '--stores',
        String(storesPerNode),
        '--json',
        '--stop-with-stdin',
        ...asFlags([noReserve, ...settings]),
      ],
      { stdio: ['pipe', 'pipe', log], env: { ...process.env, HOME: folder } },
    )
    closeSync(log)
    this.#nodes.push(node)
    const line = await new Promise<string>((resolve, reject) => {
      createInterface(node.stdout!)
        .once('line', resolve)
        .once('close', () => {
          reject(
            new BenchError(
              `a node did not start; the end of its log:\n${readFileSync(`${dataDir}.log`, 'utf8').slice(-2_000)}`,
            ),
          )
        })
    })
    const { stores } = JSON.parse(line) as { readonly stores: readonly StoreProcess[] }
    this.stores.push(...stores)
    return stores
  }

  async stop(): Promise<void> {
    this.clients.close()
    await this.#admin?.stop({ isUnused: true })
    // A node's stores exit with it.
    await Promise.all(this.#nodes.map(node => stopProcess(node, 'SIGKILL')))
    await this.#pd.close()
    process.off('exit', this.#kill)
    this.#data.remove()
  }
}
