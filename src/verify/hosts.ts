import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { networkInterfaces } from 'node:os'

/** Network namespaces are not available on this machine or to this user. */
export class HostsError extends Error {}

/** A rule that drops packets from one IP address to another. */
export interface Cut {
  readonly from: string
  readonly to: string
  /** Drop only packets to this port, so that connections dialled in the other direction keep working. */
  readonly port?: number
}

const subnet = '10.0.0'
const needs =
  'verify hosts needs Linux with unshare, nsenter (util-linux), ip (iproute2) and nft (nftables), and root or user namespaces'

/** @throws HostsError */
function run([program, ...args]: readonly string[], input = ''): string {
  const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` }
  const { status, stdout, stderr, error } = spawnSync(program!, args, { input, env, encoding: 'utf8' })
  if (status !== 0)
    throw new HostsError(`${needs}. \`${program} ${args.join(' ')}\`: ${stderr?.trim() || error?.message}`)
  return stdout
}

/** Runs Node.js in a new, empty network namespace. @returns its exit code @throws HostsError */
export async function runInOwnNetwork(args: readonly string[]): Promise<number> {
  const flags = [...(process.getuid?.() === 0 ? [] : ['--map-root-user']), '--net']
  run(['unshare', ...flags, 'nft', 'list', 'ruleset'])
  const child = spawn('unshare', [...flags, process.execPath, ...args], { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => child.kill(signal))
  await once(child, 'exit')
  return child.exitCode ?? 1
}

/**
 * Network namespaces on one bridge, each with its own address and firewall. The bridge is in this process's namespace
 * (`runInOwnNetwork`). The namespaces are unnamed, so the kernel removes each with its last process, however that ends. The
 * machine's own network is never touched.
 */
export class Hosts {
  /** Per address, a process that keeps the namespace alive while its node is down. It exits when its standard input closes. */
  readonly #keepers = new Map<string, ChildProcess>()
  #filtering: readonly string[] = []

  /** @throws HostsError, as all methods do */
  constructor() {
    if (Object.keys(networkInterfaces()).length > 0)
      throw new HostsError('verify hosts must run in an empty network namespace')
    run(
      ['ip', '-batch', '-'],
      `link set lo up\nlink add hub type bridge\naddr add ${subnet}.1/24 dev hub\nlink set hub up\n`,
    )
  }

  /** Creates a host. @returns its IP address */
  async add(): Promise<string> {
    const number = this.#keepers.size + 2
    const host = `${subnet}.${number}`
    const keeper = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#keepers.set(host, keeper)
    await once(keeper.stdout, 'readable')
    run(
      ['ip', '-batch', '-'],
      `link add v${number} type veth peer name eth0 netns ${keeper.pid}\nlink set v${number} master hub up\n`,
    )
    run([...this.enter(host), 'ip', '-batch', '-'], `link set lo up\naddr add ${host}/24 dev eth0\nlink set eth0 up\n`)
    return host
  }

  /** The prefix that runs a command on a host. The command keeps the process id. */
  enter(host: string): readonly string[] {
    return ['nsenter', `--net=/proc/${this.#keepers.get(host)?.pid}/ns/net`]
  }

  /** Drops the packets at the receiver, so that the sender gets no error. */
  cut(cuts: readonly Cut[]): void {
    this.#filtering = [...new Set(cuts.map(({ to }) => to))]
    for (const host of this.#filtering) {
      const rules = cuts
        .filter(({ to }) => to === host)
        .map(({ from, port }) => `ip saddr ${from} ${port === undefined ? '' : `tcp dport ${port}`} counter drop;`)
      run([
        ...this.enter(host),
        'nft',
        `table ip karst { chain cuts { type filter hook input priority 0; ${rules.join(' ')} }; }`,
      ])
    }
  }

  /** @returns whether any packet was dropped */
  heal(): boolean {
    const tables = this.#filtering.map(host => run([...this.enter(host), 'nft', 'list table ip karst']))
    for (const host of this.#filtering) run([...this.enter(host), 'nft', 'delete table ip karst'])
    this.#filtering = []
    return tables.some(table => /counter packets [1-9]/.test(table))
  }

  close(): void {
    for (const keeper of this.#keepers.values()) keeper.kill()
  }
}
