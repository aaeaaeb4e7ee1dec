import { spawn, type ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { addonPath } from '#first-use'
import { programPath } from '#package'
import { hostOf } from '../runtime/network/advertise.js'
import { freePorts } from './free-ports.js'
import type { Hosts } from './hosts.js'
import { Relays } from './relays.js'
import type { ZoneNetwork } from './zones/zone-network.js'

export interface NodeProcess {
  readonly kind: 'pd' | 'store'
  readonly index: number
  readonly address: string
  readonly statusAddress: string
  readonly dataDir: string
  readonly args: readonly string[]
  child: ChildProcess | undefined
  /** This process has ended the child or is about to, so its exit is not a crash. */
  isEnding: boolean
}

/** The zone of each PD member and of each store, by index. */
export interface ZonePlan {
  readonly network: ZoneNetwork
  readonly members: readonly string[]
  readonly stores: readonly string[]
}

export interface ProcessClusterOptions {
  /** The folder for the nodes' data and logs. */
  readonly folder: string
  readonly stores: number
  /** The number of PD members. Default 1. */
  readonly members?: number
  /** Nodes advertise the addresses of relays, which can partition them from each other. */
  readonly hasRelays?: boolean
  /** Runs each node on its own host instead of loopback. Cannot be combined with relays. */
  readonly hosts?: Hosts | undefined
  /** Puts the nodes behind the relays of a zone network, and labels the stores. Cannot be combined with relays or hosts. */
  readonly zones?: ZonePlan
  /** Extra flags for every store, and for PD. */
  readonly flags?: readonly string[]
  readonly pdFlags?: readonly string[]
  /** Encrypts the data of all nodes, under a master key in the folder and a new data key every second. */
  readonly isEncrypted?: boolean
  /** Environment variables for every process. `launch` can add more for one. */
  readonly environment?: Readonly<Record<string, string>>
  /** The `bin/karst.mjs` of another checkout, to run instead of this one. */
  readonly program?: string | undefined
  /** The Node.js binary that runs it. Default: that of this process. */
  readonly runtime?: string | undefined
  /** false: stack traces name the built files, as in the packages. Source maps cost each thread memory and start-up time. */
  readonly mapsSources?: boolean
}

/** Extra settings for one start of one process. */
export interface LaunchOptions {
  readonly flags?: readonly string[]
  readonly environment?: Readonly<Record<string, string>>
  /** The `bin/karst.mjs` to run instead of the cluster's, as in an upgrade. */
  readonly program?: string
}

/** A process that exited unexpectedly. */
export interface Crash {
  readonly node: NodeProcess
  readonly text: string
}

/**
 * A cluster of real processes that can be killed, paused and restarted on their data. It kills only processes that it started,
 * by pid, and they exit when this process does.
 */
export class ProcessCluster {
  readonly crashes: Crash[] = []
  readonly #endAll = (): void => {
    for (const node of this.nodes) if (isAlive(node)) node.child?.kill('SIGKILL')
  }

  private constructor(
    readonly folder: string,
    readonly members: readonly NodeProcess[],
    readonly stores: readonly NodeProcess[],
    readonly environment: Readonly<Record<string, string>>,
    readonly program: string,
    readonly relays: Relays,
    readonly hosts: Hosts | undefined,
    readonly zones: ZonePlan | undefined,
    /** The Node.js binary and its flags. */
    readonly runtime: readonly string[],
  ) {
    process.on('exit', this.#endAll)
  }

  static async start(options: ProcessClusterOptions): Promise<ProcessCluster> {
    const cluster = await ProcessCluster.prepare(options)
    for (const node of cluster.nodes) cluster.launch(node)
    return cluster
  }

  /** Assigns ports and folders without starting anything. */
  static async prepare(options: ProcessClusterOptions): Promise<ProcessCluster> {
    mkdirSync(options.folder, { recursive: true })
    const { members: memberCount = 1, hasRelays = false } = options
    const shared = options.isEncrypted === true ? encryptionFlags(options.folder) : []
    const nodeCount = memberCount + options.stores
    const ports = await freePorts(nodeCount * 3 + memberCount)
    const ips = await Promise.all(Array.from({ length: nodeCount }, async () => await options.hosts?.add()))
    const address = (at: number): string => `${ips[Math.floor(at / 3)] ?? '127.0.0.1'}:${ports[at]}`
    const node = (kind: 'pd' | 'store', index: number, at: number, args: readonly string[]): NodeProcess => {
      const dataDir = join(options.folder, `${kind}-${index}`)
      return {
        kind,
        index,
        address: address(at),
        statusAddress: address(at + 1),
        dataDir,
        child: undefined,
        isEnding: false,
        args: [kind, ...shared, ...args, '--data-dir', dataDir],
      }
    }
    const relays = new Relays()
    const group = await Promise.all(
      Array.from({ length: memberCount }, async (_, index) => {
        const relay = address(nodeCount * 3 + index)
        const own = address(index * 3 + 2)
        if (hasRelays) await relays.open(relay, own)
        return `pd-${index}=http://${hasRelays ? relay : own}`
      }),
    )
    const members = group.map((_, index) =>
      node('pd', index, index * 3, [
        '--name',
        `pd-${index}`,
        '--client-urls',
        `http://${address(index * 3)}`,
        '--peer-urls',
        `http://${address(index * 3 + 2)}`,
        '--status-addr',
        address(index * 3 + 1),
        ...(memberCount > 1 ? ['--initial-cluster', group.join()] : []),
        ...(options.pdFlags ?? []),
      ]),
    )
    const stores = await Promise.all(
      Array.from({ length: options.stores }, async (_, index) => {
        const at = memberCount * 3 + index * 3
        if (hasRelays) await relays.open(address(at), address(at + 2))
        const addr = hasRelays ? ['--addr', address(at + 2), '--advertise-addr', address(at)] : ['--addr', address(at)]
        return node('store', index, at, [
          ...addr,
          '--status-addr',
          address(at + 1),
          '--pd',
          members.map(member => member.address).join(),
          ...(options.flags ?? []),
        ])
      }),
    )
    // Compiled here if need be, where the progress is visible and no start-up deadline is running.
    addonPath()
    const program = options.program ?? programPath
    const { folder, environment = {}, hosts, zones } = options
    return new ProcessCluster(
      folder,
      await inZones(members, zones),
      await inZones(stores, zones),
      environment,
      program,
      relays,
      hosts,
      zones,
      [options.runtime ?? process.execPath, ...(options.mapsSources === false ? [] : ['--enable-source-maps'])],
    )
  }

  /** The first member of PD. */
  get pd(): NodeProcess {
    return this.members[0]!
  }
  get pdAddresses(): readonly string[] {
    return this.members.map(member => member.address)
  }
  get nodes(): readonly NodeProcess[] {
    return [...this.members, ...this.stores]
  }
  get dead(): readonly NodeProcess[] {
    return this.nodes.filter(node => !isAlive(node))
  }
  get pids(): readonly number[] {
    return this.nodes.flatMap(node => node.child?.pid ?? [])
  }

  logPath(node: NodeProcess): string {
    return join(this.folder, `${node.kind}-${node.index}.log`)
  }

  /** Starts a process on its data, unless it is running. */
  launch(node: NodeProcess, more: LaunchOptions = {}): void {
    if (isAlive(node)) return
    const log = openSync(this.logPath(node), 'a')
    // HOME is the cluster's folder, so the cluster gets its own secret and leaves nothing behind. The node exits when its
    // standard input closes, which happens however this process ends.
    const [command, ...args] = [
      ...(this.hosts?.enter(hostOf(node.address)) ?? []),
      ...this.runtime,
      more.program ?? this.program,
      ...node.args,
      '--stop-with-stdin',
      ...(more.flags ?? []),
    ]
    const child = spawn(command!, args, {
      stdio: ['pipe', log, log],
      // The hosts' network is a namespace that nobody else can reach.
      env: {
        ...process.env,
        HOME: this.folder,
        ...(this.hosts && { KARST_ALLOW_PLAINTEXT: '1' }),
        ...this.environment,
        ...more.environment,
      },
    })
    closeSync(log)
    if (child.pid !== undefined) this.zones?.network.place(child.pid, zoneOf(node, this.zones))
    node.child = child
    node.isEnding = false
    child.once('exit', (code, signal) => {
      if (node.child !== child || node.isEnding) return
      this.crashes.push({
        node,
        text: `${node.kind}-${node.index} crashed: ${signal ?? `exit code ${code}`}\n${this.tail(node)}`,
      })
    })
  }

  /** Sends SIGKILL, and resolves when the process has exited. @returns false if it was not running */
  async kill(node: NodeProcess): Promise<boolean> {
    if (!isAlive(node)) return false
    const gone = exitOf(node)
    node.isEnding = true
    node.child?.kill('SIGKILL')
    await gone
    return node.child?.signalCode === 'SIGKILL'
  }

  pause(node: NodeProcess): void {
    node.child?.kill('SIGSTOP')
  }
  resume(node: NodeProcess): void {
    node.child?.kill('SIGCONT')
  }

  /** Sends SIGTERM. @returns the exit code, or undefined if the process had to be killed after the timeout */
  async stop(node: NodeProcess, timeoutMs = 90_000): Promise<number | undefined> {
    if (!isAlive(node)) return node.child?.exitCode ?? undefined
    const gone = exitOf(node)
    node.isEnding = true
    node.child?.kill('SIGCONT')
    node.child?.kill('SIGTERM')
    const timer = setTimeout(() => node.child?.kill('SIGKILL'), timeoutMs)
    await gone
    clearTimeout(timer)
    return node.child?.exitCode ?? undefined
  }

  /** Kills all processes. They can be launched again on their data. */
  async stopAll(): Promise<void> {
    await Promise.all(this.nodes.map(node => this.kill(node)))
  }

  /** Kills all processes and closes the relays. Idempotent. */
  async close(): Promise<void> {
    await this.stopAll()
    this.relays.close()
    process.off('exit', this.#endAll)
  }

  /** Last lines of a node's log, for a report. */
  tail(node: NodeProcess, lines = 20): string {
    return readFileSync(this.logPath(node), 'utf8').trimEnd().split('\n').slice(-lines).join('\n')
  }
}

function encryptionFlags(folder: string): string[] {
  const path = join(folder, 'master.key')
  if (!existsSync(path)) writeFileSync(path, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  return [
    'data-encryption-method=aes256-ctr',
    'data-key-rotation-period=1s',
    'master-key.type=file',
    `master-key.path=${path}`,
  ].flatMap(setting => ['--set', `security.encryption.${setting}`])
}

const zoneOf = ({ kind, index }: NodeProcess, plan: ZonePlan): string =>
  (kind === 'pd' ? plan.members : plan.stores)[index]!

async function inZones(nodes: readonly NodeProcess[], plan: ZonePlan | undefined): Promise<readonly NodeProcess[]> {
  if (plan === undefined) return nodes
  const placed: NodeProcess[] = []
  for (const node of nodes) {
    const zone = zoneOf(node, plan)
    const more =
      node.kind === 'pd'
        ? []
        : [
            '--labels',
            `zone=${zone},host=host-${node.index}`,
            '--standard-grpc-addr',
            `127.0.0.1:${(await freePorts(1))[0]}`,
          ]
    placed.push({ ...node, args: await plan.network.enclose(zone, [...node.args, ...more]) })
  }
  return placed
}

/** Asks as a load balancer does. A node that does not respond within a second is not ready. */
export const isReady = ({ statusAddress }: NodeProcess): Promise<boolean> =>
  fetch(`http://${statusAddress}/ready`, { method: 'HEAD', signal: AbortSignal.timeout(1_000) }).then(
    ({ ok }) => ok,
    () => false,
  )

export function isAlive(node: NodeProcess): boolean {
  return node.child !== undefined && node.child.exitCode === null && node.child.signalCode === null
}

/** True if the process is in state `T` in /proc. Without /proc, it assumes that SIGSTOP has arrived. */
export function isPaused(node: NodeProcess): boolean {
  try {
    const stat = readFileSync(`/proc/${node.child?.pid}/stat`, 'utf8')
    return stat.slice(stat.lastIndexOf(')') + 2).startsWith('T')
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' && process.platform !== 'linux'
  }
}

export function exitOf(node: NodeProcess): Promise<void> {
  return new Promise(resolve => {
    if (isAlive(node)) node.child?.once('exit', () => resolve())
    else resolve()
  })
}
