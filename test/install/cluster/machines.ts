/** Debian machines under systemd-nspawn, on a bridge in this process's network namespace. */
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'

export interface Result {
  readonly code: number
  /** Standard output, then standard error. */
  readonly text: string
}

export const run = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe', maxBuffer: 64 << 20 }).trim()

const bridge = 'hosts0'

/** The caller must be in a network and a mount namespace of its own, so that no address leads anywhere else. */
export function createNetwork(ownAddress: string): void {
  if (run('ip', 'route', 'show') !== '') throw new Error('this network namespace has routes')
  // systemd-nspawn leaves a folder here for each machine that is killed.
  run('mount', '--mkdir', '-t', 'tmpfs', 'tmpfs', '/run/systemd/nspawn')
  run('ip', 'link', 'set', 'lo', 'up')
  run('ip', 'link', 'add', bridge, 'type', 'bridge')
  run('ip', 'address', 'add', `${ownAddress}/24`, 'dev', bridge)
  run('ip', 'link', 'set', bridge, 'up')
}

/** This process's cgroups in the hierarchies that systemd manages. Each machine needs its own below them. */
function ownCgroups(): string[] {
  const isUnified = existsSync('/sys/fs/cgroup/cgroup.controllers')
  const roots: Record<string, string> = { '': isUnified ? '' : 'unified', 'name=systemd': 'systemd' }
  return readFileSync('/proc/self/cgroup', 'utf8')
    .split('\n')
    .flatMap(line => {
      const [, name, path] = line.split(':')
      return path !== undefined && name! in roots ? [join('/sys/fs/cgroup', roots[name!]!, path)] : []
    })
    .filter(existsSync)
}

function removeCgroup(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(path, entry.name))
  rmdirSync(path)
}

export class Machine {
  readonly root: string
  readonly #base: string
  readonly #folder: string
  readonly #name: string
  readonly #link: string
  readonly #network: string
  readonly #cgroups: string[]
  #nspawn: ChildProcess | undefined
  #usedSeconds = 0
  #isMounted = false

  /** Its files are an overlay on `base`, and stay in `folder`. The caller's mount namespace must be its own. */
  constructor(
    readonly address: string,
    base: string,
    folder: string,
  ) {
    const number = address.split('.').at(-1)!
    this.#base = base
    this.#folder = join(folder, number)
    this.#name = `karst-check-${process.pid}-${number}`
    this.#link = `host${number}`
    this.#network = join(this.#folder, 'network')
    this.#cgroups = ownCgroups().map(path => join(path, this.#name))
    this.root = join(this.#folder, 'root')
    this.#mount()
    // The address exists before the machine boots, because its enabled units listen on it.
    writeFileSync(this.#network, '')
    run('unshare', `--net=${this.#network}`, 'true')
    run(
      'ip',
      'link',
      'add',
      this.#link,
      'master',
      bridge,
      'type',
      'veth',
      'peer',
      'name',
      'eth0',
      'netns',
      this.#network,
    )
    run(
      'nsenter',
      `--net=${this.#network}`,
      'sh',
      '-ec',
      `ip address add ${address}/24 dev eth0; ip link set eth0 up; ip link set lo up`,
    )
    this.connect(true)
  }

  #mount(): void {
    const upper = join(this.#folder, 'upper')
    const work = join(this.#folder, 'work')
    const isNew = !existsSync(upper)
    for (const path of [this.root, upper, work]) mkdirSync(path, { recursive: true })
    run(
      'mount',
      '-t',
      'overlay',
      'overlay',
      '-o',
      `lowerdir=${this.#base},upperdir=${upper},workdir=${work}`,
      this.root,
    )
    this.#isMounted = true
    if (isNew) this.write('/etc/machine-id', '')
    this.write('/etc/hostname', `${this.#link}\n`)
  }

  write(path: string, text: string | Buffer, mode = 0o644): void {
    mkdirSync(dirname(join(this.root, path)), { recursive: true })
    writeFileSync(join(this.root, path), text, { mode })
  }

  read(path: string): string {
    return readFileSync(join(this.root, path), 'utf8')
  }

  get #init(): string {
    const { pid } = this.#nspawn!
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim()
  }

  async boot(): Promise<void> {
    for (const path of this.#cgroups) mkdirSync(path)
    const enter = this.#cgroups.map(path => `echo $$ > '${path}/cgroup.procs'; `).join('')
    const flags = '--quiet --boot --register=no --keep-unit --console=passive --link-journal=no'
    const nspawn = `systemd-nspawn ${flags} --machine ${this.#name} --directory "$0" --network-namespace-path "$1"`
    this.#nspawn = spawn('sh', ['-ec', `${enter}exec ${nspawn}`, this.root, this.#network], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    await waitFor(`${this.address} boots`, patienceMs, () => this.must('systemctl is-active ssh.service'), 500)
  }

  connect(isConnected: boolean): void {
    run('ip', 'link', 'set', this.#link, isConnected ? 'up' : 'down')
  }

  /** Runs a script as root, in /root. @param onText  gets the output as it arrives */
  async shell(script: string, onText?: (text: string) => void): Promise<Result> {
    const enter = ['--all', '--root', '--wd', '--target', this.#init]
    const command = ['/usr/bin/env', '-i', 'PATH=/usr/sbin:/usr/bin', 'HOME=/root', 'sh', '-ec', `cd; ${script}`]
    return await new Promise(resolve => {
      const child = execFile('nsenter', [...enter, ...command], { maxBuffer: 64 << 20 }, (error, out, err) => {
        resolve({ code: error === null ? 0 : Number(error.code ?? 128), text: `${out}${err}`.trim() })
      })
      child.stdin!.end()
      if (onText) for (const stream of [child.stdout!, child.stderr!]) stream.on('data', onText)
    })
  }

  async must(script: string, onText?: (text: string) => void): Promise<string> {
    const { code, text } = await this.shell(script, onText)
    if (code !== 0) throw new Error(`${this.address}: exit code ${code} of: ${script}\n${text}`)
    return text
  }

  /** Boots the same system, also after `kill`. */
  async reboot(): Promise<void> {
    await this.kill()
    this.#mount()
    await this.boot()
  }

  /** Boots a new system that has the ssh keys of the old one. */
  async reinstall(): Promise<void> {
    const keys = ['/etc/ssh/ssh_host_ed25519_key', '/root/.ssh/authorized_keys'].map(
      path => [path, this.read(path)] as const,
    )
    await this.kill()
    for (const name of ['upper', 'work']) rmSync(join(this.#folder, name), { recursive: true })
    this.#mount()
    for (const [path, text] of keys) this.write(path, text, 0o600)
    await this.boot()
  }

  /** The CPU time of its services so far, without that of `shell`. It is 0 on a kernel without cgroup v2. */
  get cpuSeconds(): number {
    const path = this.#cgroups.map(cgroup => join(cgroup, 'cpu.stat')).find(existsSync)
    return (
      this.#usedSeconds +
      (path === undefined ? 0 : Number(/usage_usec (\d+)/.exec(readFileSync(path, 'utf8'))?.[1]) / 1e6)
    )
  }

  async kill(): Promise<void> {
    if (!this.#isMounted) return
    this.#isMounted = false
    const nspawn = this.#nspawn
    const usedSeconds = this.cpuSeconds
    if (nspawn?.exitCode === null && nspawn.signalCode === null) {
      const ended = once(nspawn, 'exit')
      // The kernel kills a machine's other processes with its first one.
      process.kill(Number(this.#init || nspawn.pid), 'SIGKILL')
      await ended
    }
    const removed = (): true => {
      this.#cgroups.filter(existsSync).forEach(removeCgroup)
      return true
    }
    await waitFor('the cgroups are empty', patienceMs, removed, 100)
    this.#usedSeconds = usedSeconds
    run('umount', '--lazy', this.root)
  }
}
