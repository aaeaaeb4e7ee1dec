import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { owned, stopProcess } from '../harness/processes.js'
import { anyDiskUsage, asFlags, KarstCluster, tlsFlags, type ClusterPlan } from './karst-cluster.js'

export interface StoreProcess {
  readonly storeId: number
  readonly pid: number
  readonly statusAddress: string
}

export interface NodePlan extends Pick<ClusterPlan, 'settings' | 'pdSettings' | 'hasTls'> {
  /** Default: as many as a node chooses. */
  readonly storesPerNode?: number
  /** Otherwise the placement does not depend on how full the disk is, and the stores do not reserve 256 MiB each. */
  readonly keepsDiskLimits?: true
}

const firstNodes = 3

/** PD and three `karst node` processes with their stores, all on loopback. */
export class NodeCluster {
  readonly nodes: ChildProcess[] = []
  readonly stores: StoreProcess[] = []

  /** @param admin  has PD's process, and no stores of its own */
  private constructor(
    readonly admin: KarstCluster,
    readonly plan: NodePlan,
  ) {}

  static async start(bench: Bench, plan: NodePlan): Promise<NodeCluster> {
    const pdSettings = [...(plan.keepsDiskLimits ? [] : anyDiskUsage), ...(plan.pdSettings ?? [])]
    const cluster = new NodeCluster(await KarstCluster.prepare(bench, { ...plan, stores: 0, pdSettings }), plan)
    cluster.admin.launch()
    await Promise.all(Array.from({ length: firstNodes }, () => cluster.#addNode()))
    await cluster.admin.ready()
    await cluster.admin.replicated(firstNodes)
    return cluster
  }

  get pd(): NodeProcess {
    return this.admin.processes.pd
  }
  get pdPid(): number {
    return this.pd.child!.pid!
  }
  get storePids(): readonly number[] {
    return this.stores.map(store => store.pid)
  }

  /** A node restarts a store that has exited, and the new process would not be measured. @throws BenchError */
  checkStores(): void {
    const exited = this.stores.find(({ pid }) => !existsSync(`/proc/${pid}`))
    if (exited === undefined) return
    const reasons = this.nodes.flatMap((_node, at) =>
      readFileSync(join(this.admin.processes.folder, `node-${at}.log`), 'utf8')
        .split('\n')
        .filter(line => line.includes('node.store-exited')),
    )
    throw new BenchError([`store ${exited.storeId} exited during the benchmark`, ...reasons].join('\n'))
  }

  /** Resolves once its stores serve. */
  async #addNode(): Promise<void> {
    const [{ bench, processes, own }, { storesPerNode, keepsDiskLimits, settings = [] }] = [this.admin, this.plan]
    const dataDir = join(processes.folder, `node-${this.nodes.length}`)
    const log = openSync(`${dataDir}.log`, 'a')
    const args = [
      ...[processes.program, 'node', '--json', '--stop-with-stdin'],
      ...['--pd', this.pd.address, '--data-dir', dataDir, '--addr', '127.0.0.1:0'],
      ...(storesPerNode === undefined ? [] : ['--stores', String(storesPerNode)]),
      ...tlsFlags(own!.tls),
      ...asFlags([...(keepsDiskLimits ? [] : ['storage.reserve-space=0B']), ...settings, ...(bench.options.set ?? [])]),
    ]
    const node = spawn(process.execPath, args, {
      stdio: ['pipe', 'pipe', log],
      env: { ...process.env, HOME: processes.folder },
    })
    closeSync(log)
    // A node's stores exit with it.
    bench.teardown(() => stopProcess(node, 'SIGKILL'))
    this.nodes.push(owned(node))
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
  }
}
