/** PD and store processes of any release, started through its command line. */
import { randomBytes } from 'node:crypto'
import { realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karstProcess, serve, type Run } from '../cli/kit.js'
import { programOf } from './releases.js'

export type { Run }

const optionsOf = (root: string, home: string, env: NodeJS.ProcessEnv = {}) => ({
  program: programOf(root),
  cwd: home,
  env: { ...process.env, HOME: home, ...env },
})

/** Runs one command of a release to its end. `home` keeps the default cluster secret out of the real home folder. */
export function runCli(root: string, home: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Run> {
  return karstProcess(args, { ...optionsOf(root, home, env), msMax: 5 * patienceMs })
}

/** The Node that loads a release's addon for the pinned RocksDB. `buildPinnedAddon` creates it. */
export const pinnedNodeOf = (root: string): string => realpathSync(join(root, 'build/pinned/node'))

export interface Service {
  /** The first line of standard output, parsed. Rejects when the process exits before, or prints an error. */
  readonly ready: Promise<Record<string, unknown>>
  /** What it has printed so far, on both streams. */
  output(): string
  /** @returns the exit code; null after a signal that was not handled */
  stop(signal?: NodeJS.Signals): Promise<number | null>
}

/** The caller stops it. */
export function startService(root: string, home: string, args: readonly string[], node = process.execPath): Service {
  const service = serve({ teardown: () => {} }, [...args, '--json'], { ...optionsOf(root, home), node })
  return {
    ready: service.line.then(async line => {
      if (!('error' in line)) return line
      const { code, signal } = await service.ended
      throw new Error(
        `karst ${args.join(' ')} exited with ${code ?? signal}: ${service.text.out}${service.text.err.slice(-4_000)}`,
      )
    }),
    output: () => service.text.out + service.text.err,
    stop: async (signal = 'SIGTERM') => {
      service.signal(signal)
      return (await service.ended).code
    },
  }
}

/** A node keeps its folder and its addresses when it is restarted with another release. */
export class Node {
  #service: Service | undefined

  constructor(
    readonly name: string,
    readonly statusAddress: string,
    readonly home: string,
    readonly args: readonly string[],
    readonly node?: string,
  ) {}

  get dataDir(): string {
    return join(this.home, this.name)
  }
  get commandLine(): string[] {
    return [...this.args, '--status-addr', this.statusAddress, '--data-dir', this.dataDir]
  }
  /** Of its latest process. */
  get output(): string {
    return this.#service?.output() ?? ''
  }

  /** @returns its ready line */
  start(root: string, commandLine: readonly string[] = this.commandLine): Promise<Record<string, unknown>> {
    this.#service = startService(root, this.home, commandLine, this.node)
    return this.#service.ready
  }

  async stop(signal?: NodeJS.Signals): Promise<number | null | undefined> {
    return await this.#service?.stop(signal)
  }

  fetch(path: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://${this.statusAddress}${path}`, init)
  }

  async untilReady(): Promise<void> {
    await waitFor(`${this.name} is ready`, patienceMs, async () => (await this.fetch('/ready')).ok || undefined, 100)
  }
}

export const masterKeyPath = (home: string): string => join(home, 'master.key')

/** @returns its path */
export function writeMasterKey(home: string): string {
  writeFileSync(masterKeyPath(home), `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  return masterKeyPath(home)
}

/** Encryption at rest, from 30611a33 on. */
export const encryptionSettings = (keyPath: string): Record<string, string> => ({
  'security.encryption.data-encryption-method': 'aes256-ctr',
  'security.encryption.master-key.type': 'file',
  'security.encryption.master-key.path': keyPath,
})

export const setFlags = (settings: Readonly<Record<string, string>>): string[] =>
  Object.entries(settings).flatMap(([key, value]) => ['--set', `${key}=${value}`])

export interface Layout {
  readonly pd: number
  readonly stores: number
  /** Consecutive ports from this one are used where they are free. Default: any free ports. */
  readonly firstPort?: number
  readonly pdArgs?: readonly string[]
  readonly storeArgs?: readonly string[]
  /** Each store runs under a `karst node` of its own, whose data folder is node-1, node-2 and so on. */
  readonly hasNodes?: boolean
  /** The executable that runs the stores, and so decides their RocksDB. Default: that of this process. */
  readonly node?: string
}

export class Nodes {
  private constructor(
    readonly pdAddresses: readonly string[],
    readonly pd: readonly Node[],
    readonly stores: readonly Node[],
  ) {}

  /** Nothing is started yet. Data folders are `home`/pd-1, `home`/store-1 and so on. */
  static async plan(
    home: string,
    { pd, stores, firstPort, pdArgs = [], storeArgs = [], hasNodes = false, node }: Layout,
  ): Promise<Nodes> {
    const command = hasNodes ? ['node', '--stores', '1'] : ['store']
    const wanted = Array.from({ length: 3 * pd + 2 * stores }, (_, at) =>
      firstPort === undefined ? 0 : firstPort + at,
    )
    const addresses = (await loopbackPorts(wanted)).map(port => `127.0.0.1:${port}`)
    const clients = addresses.splice(0, pd)
    const peers = addresses.splice(0, pd)
    const members = peers.map((peer, at) => `pd-${at + 1}=http://${peer}`).join(',')
    return new Nodes(
      clients,
      clients.map(
        (client, at) =>
          new Node(`pd-${at + 1}`, addresses.pop()!, home, [
            'pd',
            '--name',
            `pd-${at + 1}`,
            '--client-urls',
            `http://${client}`,
            '--peer-urls',
            `http://${peers[at]}`,
            '--initial-cluster',
            members,
            ...pdArgs,
          ]),
      ),
      Array.from(
        { length: stores },
        (_, at) =>
          new Node(
            `${command[0]}-${at + 1}`,
            addresses.pop()!,
            home,
            [...command, '--addr', addresses.pop()!, '--pd', clients.join(','), ...storeArgs],
            node,
          ),
      ),
    )
  }

  get all(): readonly Node[] {
    return [...this.pd, ...this.stores]
  }

  /** @returns the ready lines, in the order of `all` */
  start(root: string): Promise<Record<string, unknown>[]> {
    return Promise.all(this.all.map(node => node.start(root)))
  }

  async kill(): Promise<void> {
    await Promise.all(this.all.map(node => node.stop('SIGKILL')))
  }

  /** Waits until PD knows at least `count` regions, each with a leader and a voter on every store. */
  async untilReplicated(count = 1): Promise<void> {
    interface Region {
      leader?: { id?: number } | null
      peers: { role_name: string }[]
    }
    await waitFor(
      'all regions are replicated',
      patienceMs,
      async () => {
        const { regions } = (await (await this.pd[0]!.fetch('/pd/api/v1/regions')).json()) as { regions: Region[] }
        return (
          (regions.length >= count &&
            regions.every(
              ({ leader, peers }) =>
                leader?.id !== undefined &&
                peers.filter(peer => peer.role_name === 'Voter').length === this.stores.length,
            )) ||
          undefined
        )
      },
      100,
    )
  }
}
