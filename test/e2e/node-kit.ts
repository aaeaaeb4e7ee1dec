/** PD and `karst node` commands as real processes, in a folder of their own. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Connection } from '../../src/client/connect/connection.js'
import type { StoreSummary } from '../../src/supervisor/node-pages.js'
import { connectTo } from '../../src/verify/cluster-access.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { waitFor } from '../../src/verify/waiting.js'
import { folder, karstProcess, serve, type Owner, type Run, type Service } from '../cli/kit.js'
import { operationMsMax, readyMsMax } from './kit.js'

export interface RunningNode extends Service {
  readonly nodeId: string
  readonly statusAddress: string
  /** When it became ready. */
  readonly stores: readonly StoreSummary[]
  get(path: string): Promise<Response>
  /** Waits until its stores are as wanted. */
  until(what: string, isWanted: (stores: readonly StoreSummary[]) => boolean): Promise<readonly StoreSummary[]>
}

/** False also for a zombie: the store of a killed node may have no parent that collects it. */
export function isLive(pid: number | null): boolean {
  try {
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

export const untilGone = (stores: readonly StoreSummary[]): Promise<true> =>
  waitFor('the end of the stores', readyMsMax, () => !stores.some(({ pid }) => isLive(pid)) || undefined)

export class NodeCluster {
  #pd: Service | undefined

  private constructor(
    readonly t: Owner,
    readonly home: string,
    readonly pdAddress: string,
    readonly pdStatusAddress: string,
    readonly connection: Connection,
    readonly pdFlags: readonly string[],
  ) {}

  static async start(t: Owner, pdFlags: readonly string[] = []): Promise<NodeCluster> {
    const [client, peer] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
    const cluster = new NodeCluster(t, folder(t), client, peer, connectTo([client], operationMsMax), pdFlags)
    t.teardown(() => {
      cluster.connection.close()
    })
    await cluster.#startPd()
    return cluster
  }

  async #startPd(): Promise<void> {
    const urls = ['--client-urls', `http://${this.pdAddress}`, '--peer-urls', `http://${this.pdStatusAddress}`]
    this.#pd = this.serve(['pd', ...urls, '--data-dir', 'pd', ...this.pdFlags])
    await this.#pd.line
  }

  async restartPd(signal: NodeJS.Signals): Promise<void> {
    this.#pd!.signal(signal)
    await this.#pd!.ended
    await this.#startPd()
  }

  path(...names: string[]): string {
    return join(this.home, ...names)
  }

  serve(args: readonly string[], env: NodeJS.ProcessEnv = {}): Service {
    return serve(this.t, [...args, '--json'], { cwd: this.home, env: { ...process.env, HOME: this.home, ...env } })
  }

  /** Runs a node that is expected to exit by itself. */
  refused(args: readonly string[]): Promise<Run> {
    return karstProcess(['node', '--pd', this.pdAddress, ...args], {
      cwd: this.home,
      env: { ...process.env, HOME: this.home },
    })
  }

  async node(args: readonly string[], env?: NodeJS.ProcessEnv): Promise<RunningNode> {
    const service = this.serve(['node', '--pd', this.pdAddress, ...args], env)
    const line = (await service.line) as unknown as Pick<RunningNode, 'nodeId' | 'statusAddress' | 'stores'>
    if (line.stores === undefined) throw new Error(`${JSON.stringify(line)}\n${service.text.err}`)
    const get = (path: string): Promise<Response> => fetch(`http://${line.statusAddress}${path}`)
    const until: RunningNode['until'] = (what, isWanted) =>
      waitFor(
        what,
        readyMsMax,
        async () => {
          const { stores } = (await (await get('/status')).json()) as Pick<RunningNode, 'stores'>
          return isWanted(stores) ? stores : undefined
        },
        100,
      ).catch((error: unknown) => {
        throw new Error(`${String(error)}\n${service.text.err.slice(-4_000)}`)
      })
    return { ...service, ...line, get, until }
  }
}
