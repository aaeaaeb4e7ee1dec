import { join } from 'node:path'
import { openConnection } from '../../src/client/connect/connection.js'
import { commandTls } from '../../src/security/command-tls.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import type { StoreSummary } from '../../src/supervisor/node-pages.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { untilSettled } from '../../src/server/settled.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import { fetchPage } from '../harness/fetch-page.js'
import { BenchError } from '../harness/figures.js'
import { temporaryFolder, until } from '../harness/processes.js'

const nodeCount = 3
const settleMsMax = 300_000

/** PD and three `karst node` processes on loopback, with mutual TLS. */
export class TlsNodes {
  readonly #data: { remove(): void }

  private constructor(
    readonly processes: ProcessCluster,
    readonly nodes: readonly NodeProcess[],
    readonly tls: CertificateFiles,
  ) {
    this.#data = temporaryFolder(processes.folder)
  }

  /** Resolves when every region has three replicas. @param settings  `key=value` for every node */
  static async start(folder: string, settings: readonly string[], signal: AbortSignal): Promise<TlsNodes> {
    const tls = new TestAuthority(join(folder, 'certificates')).create().issue('node')
    const tlsFlags = ['--ca-path', tls.caPath, '--cert-path', tls.certPath, '--key-path', tls.keyPath]
    const processes = await ProcessCluster.start({ folder, stores: 0, pdFlags: tlsFlags })
    const nodes = (await freePorts(nodeCount)).map((port, index): NodeProcess => {
      const [address, statusAddress, dataDir] = ['127.0.0.1:0', `127.0.0.1:${port}`, join(folder, `node-${index}`)]
      const args = [
        'node',
        '--pd',
        processes.pd.address,
        '--addr',
        address,
        '--status-addr',
        statusAddress,
        '--data-dir',
        dataDir,
        ...tlsFlags,
        ...settings.flatMap(setting => ['--set', setting]),
      ]
      return { kind: 'store', index, address, statusAddress, dataDir, args, child: undefined, isEnding: false }
    })
    const cluster = new TlsNodes(processes, nodes, tls)
    const connection = openConnection({
      name: 'soak',
      log: noLog,
      pdAddresses: processes.pdAddresses,
      tls: commandTls(tls),
    })
    try {
      for (const node of nodes) processes.launch(node)
      await until('the nodes are ready', async () => {
        signal.throwIfAborted()
        cluster.throwIfCrashed()
        return await Promise.all(nodes.map(node => cluster.page(node.statusAddress, '/ready'))).then(
          () => true,
          () => false,
        )
      })
      await untilSettled(connection.pd, nodeCount, settleMsMax)
    } catch (error) {
      await cluster.stop()
      throw error
    } finally {
      connection.close()
    }
    return cluster
  }

  async stores(): Promise<StoreSummary[]> {
    const pages = await Promise.all(this.nodes.map(node => this.page(node.statusAddress, '/status')))
    return pages.flatMap(page => (JSON.parse(page) as { readonly stores: StoreSummary[] }).stores)
  }

  /** @throws unless the status is 200 */
  page(address: string, path: string): Promise<string> {
    return fetchPage(address, path, commandTls(this.tls))
  }

  /** PD or a node. A node restarts its own stores. */
  throwIfCrashed(): void {
    const [crash] = this.processes.crashes
    if (crash !== undefined) throw new BenchError(crash.text)
  }

  async stop(): Promise<void> {
    // A node's stores exit with it.
    await Promise.all(this.nodes.map(node => this.processes.kill(node)))
    await this.processes.close()
    this.#data.remove()
  }
}
