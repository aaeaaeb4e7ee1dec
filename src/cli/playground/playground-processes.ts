import { spawn, type ChildProcess } from 'node:child_process'
import { join, resolve as resolvePath } from 'node:path'
import { createInterface } from 'node:readline'
import { addonPath } from '#first-use'
import { programPath } from '#package'
import type { Playground } from '../../dashboard/api.js'
import { makePrivateFolder, tightenAll } from '../../runtime/files/private-files.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { createClusterSecretFile } from '../../security/cluster-secret.js'
import { loopbackPorts } from '../../runtime/network/loopback-ports.js'
import { threeZones } from '../../verify/zones/three-zones.js'
import type { ZoneNetwork } from '../../verify/zones/zone-network.js'
import type { FaultyStore } from './playground-control.js'
import { serveRequests, sendToChild } from './playground-link.js'

/** Whether a `key=value` setting belongs to PD rather than to the stores. */
export const isOfPd = (text: string): boolean => /^(schedule\.|replication\.|gc\.life-time=)/.test(text)

/** The JSON line that a child prints when it is ready. */
export interface ReadyLine {
  readonly pid: number
  readonly statusAddress: string
  readonly grpcAddress: string
  readonly standardGrpcAddress?: string
  readonly dataDir: string
  readonly storeId?: number
  readonly address?: string
  readonly name?: string
  readonly addresses?: readonly string[]
}

export interface PlaygroundPlan {
  readonly stores: number
  readonly pd: number
  readonly dataDir: string
  /** Preferred client port of the first PD member. 0 picks free ports for all nodes. */
  readonly pdPort: number
  readonly set: readonly string[]
  /** Whether to label the stores with three zones. */
  readonly hasZones: boolean
  /** With `--geo`: the relays that the nodes advertise. */
  readonly network?: ZoneNetwork | undefined
  /** TLS keys for every node. */
  readonly security: Readonly<Record<string, string>>
}

interface ChildPlan {
  readonly kind: 'pd' | 'store'
  readonly name: string
  /** The node's arguments, without the flags that only work under a playground parent. */
  readonly args: readonly string[]
  readonly site?: { readonly network: ZoneNetwork; readonly zone: string }
}

/** One process of the playground. */
export class Child {
  readonly #process: ChildProcess
  readonly #errors: string[] = []
  #pauser: ChildProcess | undefined
  /** Whether the playground killed it, in which case its exit is not reported. */
  isKilled = false
  readonly ready: Promise<ReadyLine>
  readonly gone: Promise<string>
  /** How the process ended; undefined while it runs. */
  end: string | undefined
  line: ReadyLine | undefined

  constructor(
    readonly plan: ChildPlan,
    readonly logDir: string,
  ) {
    const args = [
      ...plan.args,
      '--json',
      '--stop-with-stdin',
      '--in-playground',
      '--log-file',
      join(logDir, `${plan.name}.log`),
    ]
    // Use a separate process group, so that Ctrl-C reaches only the playground, which then stops the nodes in order.
    this.#process = spawn(process.execPath, [programPath, ...args], {
      stdio: ['pipe', 'pipe', 'pipe', 'ipc'],
      detached: true,
    })
    if (this.#process.pid !== undefined) plan.site?.network.place(this.#process.pid, plan.site.zone)
    this.#process.stdin?.on('error', () => {
      /* The child has exited, which `gone` reports. */
    })
    createInterface({ input: this.#process.stderr! }).on('line', line => {
      this.#errors.push(line)
      if (this.#errors.length > 20) this.#errors.shift()
    })
    this.gone = new Promise(resolve => {
      this.#process.once('error', error => {
        resolve((this.end = error.message))
      })
      this.#process.once('close', (code, signal) => {
        resolve((this.end = signal ?? `exit code ${code}`))
      })
    })
    this.ready = new Promise((resolve, reject) => {
      createInterface({ input: this.#process.stdout! }).on('line', line => {
        const logged = parseLine(line)
        if (logged.ready === true) resolve((this.line = logged as unknown as ReadyLine))
        else if (logged.error !== undefined) this.#errors.push(logged.error.message)
      })
      void this.gone.then(end => {
        const why = this.#errors.join('\n') || `see ${join(logDir, plan.name)}.log`
        reject(new CommandError('NodeFailed', `${plan.name} did not start (${end}): ${why}`))
      })
    })
    // The caller awaits all children together, so prevent an unhandled rejection here.
    this.ready.catch(() => {})
    void this.gone.then(() => {
      this.#resume()
    })
  }

  get pid(): number | undefined {
    return this.#process.pid
  }
  /** The errors that the child process has reported. */
  get errors(): readonly string[] {
    return this.#errors
  }

  stop(): void {
    if (this.plan.kind === 'store') this.suffer('none')
    this.#process.stdin?.end()
  }

  kill(): void {
    this.isKilled = true
    if (this.end === undefined) this.#process.kill('SIGKILL')
  }

  /** Answers the playground requests of a PD member. */
  serve(playground: Playground): void {
    serveRequests(this.#process, playground)
  }

  /** Injects a fault into a store, or heals it. */
  readonly suffer: FaultyStore['suffer'] = fault => {
    this.#resume()
    if (fault !== 'pause') return sendToChild(this.#process, fault)
    // A helper shell sends SIGCONT when its input closes, so no stopped process remains however the playground dies.
    const script = 'kill -STOP "$0"; read -r _; kill -CONT "$0"'
    this.#pauser = spawn('/bin/sh', ['-c', script, String(this.pid)], {
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    })
  }

  #resume(): void {
    this.#pauser?.stdin?.destroy()
  }
}

function parseLine(line: string): { readonly ready?: boolean; readonly error?: { readonly message: string } } {
  try {
    return JSON.parse(line) as { ready?: boolean; error?: { message: string } }
  } catch (error) {
    return { error: { message: `${line} (${(error as Error).message})` } }
  }
}

const secretFileOf = (dataDir: string): string => join(dataDir, 'cluster-secret')

/** Arguments of `karst` that add a store to a running playground. Its paths are absolute. */
export function extraStoreArgs(plan: PlaygroundPlan, pdAddresses: readonly string[]): readonly string[] {
  const dataDir = resolvePath(plan.dataDir)
  const anyPort = '127.0.0.1:0'
  const number = plan.stores + 1
  return [
    'store',
    '--addr',
    anyPort,
    '--status-addr',
    anyPort,
    '--grpc-addr',
    anyPort,
    '--pd',
    pdAddresses.join(','),
    '--data-dir',
    join(dataDir, `store-${number}`),
    '--cluster-secret-file',
    secretFileOf(dataDir),
    ...zoneLabels(plan, plan.stores),
    ...storeSets(plan),
  ]
}

/** Assigns PD members and stores to the zones round-robin. */
const zoneAt = (index: number): string => threeZones[index % threeZones.length]!
const zoneLabels = (plan: PlaygroundPlan, at: number): readonly string[] =>
  plan.hasZones ? ['--labels', `zone=${zoneAt(at)},host=host-${at + 1}`] : []
const setFlags = (plan: PlaygroundPlan, isWanted: (text: string) => boolean): readonly string[] =>
  [...Object.entries(plan.security).map(entry => entry.join('=')), ...plan.set.filter(isWanted)].flatMap(one => [
    '--set',
    one,
  ])
const storeSets = (plan: PlaygroundPlan): readonly string[] => setFlags(plan, one => !isOfPd(one))

const firstPorts = { store: 20_160, status: 20_180, grpc: 20_260, standardGrpc: 21_160 }

/** Starts all nodes at once. The stores retry until PD responds. */
export async function spawnPlayground(
  plan: PlaygroundPlan,
): Promise<{ readonly pd: readonly Child[]; readonly stores: Child[] }> {
  // Compile the addon here if necessary, because the children's standard error is not shown.
  addonPath()
  const preferred = (count: number, first: number, step: number): number[] =>
    Array.from({ length: count }, (_, at) => (plan.pdPort === 0 ? 0 : first + at * step))
  const groups = [
    preferred(plan.pd, plan.pdPort, 10),
    preferred(plan.pd, plan.pdPort + 1, 10),
    Array.from({ length: plan.pd }, () => 0),
    preferred(plan.stores, firstPorts.store, 1),
    preferred(plan.stores, firstPorts.status, 1),
    preferred(plan.pd, plan.pdPort + 2, 10),
    preferred(plan.stores, firstPorts.grpc, 1),
    preferred(plan.stores, firstPorts.standardGrpc, 1),
  ]
  const ports = await loopbackPorts(groups.flat())
  const [
    clients = [],
    pages = [],
    peers = [],
    addresses = [],
    statuses = [],
    pdGrpcPorts = [],
    grpcPorts = [],
    standards = [],
  ] = groups.map(({ length }) => ports.splice(0, length))
  const local = (port: number | undefined): string => `127.0.0.1:${port}`
  // The extra gRPC servers cannot advertise a relay, so their clients would bypass the zones' network.
  const extraGrpc = (port: number | undefined): readonly string[] =>
    plan.network === undefined ? ['--grpc-addr', local(port)] : []
  const logDir = join(plan.dataDir, 'logs')
  makePrivateFolder(logDir)
  tightenAll(logDir)
  const secret = secretFileOf(plan.dataDir)
  createClusterSecretFile(secret)
  const cluster = peers.map((port, at) => `pd-${at + 1}=http://${local(port)}`).join(',')
  const pd = clients.map(
    (port, at): ChildPlan => ({
      kind: 'pd',
      name: `pd-${at + 1}`,
      args: [
        'pd',
        '--name',
        `pd-${at + 1}`,
        '--client-urls',
        `http://${local(port)}`,
        '--peer-urls',
        `http://${local(peers[at])}`,
        '--status-addr',
        local(pages[at]),
        ...extraGrpc(pdGrpcPorts[at]),
        '--initial-cluster',
        cluster,
        '--data-dir',
        join(plan.dataDir, `pd-${at + 1}`),
        '--cluster-secret-file',
        secret,
        ...setFlags(plan, isOfPd),
      ],
    }),
  )
  const stores = addresses.map(
    (port, at): ChildPlan => ({
      kind: 'store',
      name: `store-${at + 1}`,
      args: [
        'store',
        '--addr',
        local(port),
        '--status-addr',
        local(statuses[at]),
        ...extraGrpc(grpcPorts[at]),
        '--standard-grpc-addr',
        local(standards[at]),
        '--pd',
        clients.map(local).join(','),
        '--data-dir',
        join(plan.dataDir, `store-${at + 1}`),
        '--cluster-secret-file',
        secret,
        '--set',
        `pd.register-after=${at}`,
        '--set',
        `pd.serve-after=${plan.stores}`,
        ...zoneLabels(plan, at),
        ...storeSets(plan),
      ],
    }),
  )
  const pdPlans = await inZones(pd, plan.network)
  const storePlans = await inZones(stores, plan.network)
  return { pd: pdPlans.map(one => new Child(one, logDir)), stores: storePlans.map(one => new Child(one, logDir)) }
}

async function inZones(plans: readonly ChildPlan[], network: ZoneNetwork | undefined): Promise<readonly ChildPlan[]> {
  if (network === undefined) return plans
  const placed: ChildPlan[] = []
  for (const [at, plan] of plans.entries()) {
    placed.push({ ...plan, args: await network.enclose(zoneAt(at), plan.args), site: { network, zone: zoneAt(at) } })
  }
  return placed
}
