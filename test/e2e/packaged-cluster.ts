/** A host as the Debian package sets it up, under a temporary root and on free ports. Nodes run the `ExecStart` lines of their units. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import type { Test } from 'tap'
import { createClusterSecretFile } from '../../src/security/cluster-secret.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { CliSession, type Run } from '../cli/cli-session.js'
import { folder, patientElections } from '../cli/kit.js'
import { read } from '../docs/markdown.js'
import { startService, type Service } from '../releases/nodes.js'
import { currentRoot } from '../releases/releases.js'

export class PackagedCluster {
  readonly #cli: CliSession
  readonly #running = new Map<string, Service>()
  /** Each store's current id, by its name. */
  readonly storeIds = new Map<string, number>()
  /** The address that stands for each one in the example files, by node name and port. */
  readonly #addresses = new Map<string, string>()

  private constructor(
    readonly root: string,
    readonly members: readonly string[],
    readonly stores: readonly string[],
  ) {
    this.#cli = new CliSession(currentRoot, root)
  }

  /** With several members, each gets a copy of pd-1.toml with its own addresses and `initial-cluster`. */
  static async start(t: Test, members: readonly string[], stores: readonly string[]): Promise<PackagedCluster> {
    const cluster = new PackagedCluster(folder(t), members, stores)
    t.teardown(() => Promise.all([cluster.kill(...members, ...stores), cluster.#cli.close()]))
    await cluster.#install()
    await cluster.start(...members, ...stores)
    await cluster.untilHealthy()
    return cluster
  }

  path(text: string): string {
    return text.replace(/^\/(etc|var|backups)\b/, `${this.root}$&`)
  }
  dataDir(name: string): string {
    return this.path(`/var/lib/karst/${name}`)
  }
  storeAddress(name: string): string {
    return this.#addresses.get(`${name} 0`)!
  }
  get pdAddresses(): string[] {
    return this.members.map(name => this.#addresses.get(`${name} 0`)!)
  }

  async #install(): Promise<void> {
    const names = [...this.members, ...this.stores]
    const ports = await loopbackPorts(names.flatMap(() => [0, 0]))
    for (const name of names) for (const at of [0, 1]) this.#addresses.set(`${name} ${at}`, `127.0.0.1:${ports.pop()}`)
    for (const path of ['/etc/karst', '/var/lib/karst']) mkdirSync(this.path(path), { recursive: true })
    createClusterSecretFile(this.path('/etc/karst/cluster-secret'))
    const initialCluster = this.members.map(name => `${name}=http://${this.#addresses.get(`${name} 1`)}`).join()
    for (const name of names) {
      let at = 0
      let text = read(`packaging/systemd/example/${this.members.includes(name) ? 'pd-1' : name}.toml`)
        .replace(/^endpoints = .*/m, 'endpoints = PD')
        .replace(/127\.0\.0\.1:\d+/g, () => this.#addresses.get(`${name} ${at++}`)!)
        .replace('endpoints = PD', `endpoints = ${JSON.stringify(this.pdAddresses)}`)
      if (this.members.length > 1)
        text = text.replace(
          /^# initial-cluster = .*/m,
          `initial-cluster = "${initialCluster}"\nstatus-addr = "127.0.0.1:0"`,
        )
      writeFileSync(this.path(`/etc/karst/${name}.toml`), text)
    }
  }

  async start(...names: string[]): Promise<void> {
    await Promise.all(
      names.map(async name => {
        const isStore = this.stores.includes(name)
        const [, command] = /^ExecStart=\S+ (.*)/m.exec(
          read(`packaging/systemd/karst-${isStore ? 'store' : 'pd'}@.service`),
        )!
        const args = command!
          .replaceAll('%i', name)
          .split(' ')
          .map(word => this.path(word))
        // The default gRPC port, 1000 above the store's, may belong to another test.
        const flags = isStore
          ? [...patientElections, '--standard-grpc-addr', '127.0.0.1:0', '--set', 'storage.reserve-space=0B']
          : ['--set', `replication.max-replicas=${this.stores.length}`]
        const service = startService(currentRoot, this.root, [...args, ...flags])
        this.#running.set(name, service)
        const { storeId } = await service.ready
        if (isStore) this.storeIds.set(name, Number(storeId))
      }),
    )
  }

  async kill(...names: string[]): Promise<void> {
    await Promise.all(names.map(async name => await this.#running.get(name)?.stop('SIGKILL')))
  }
  async stop(name: string): Promise<void> {
    await this.#running.get(name)!.stop()
  }

  /** Kills the nodes and deletes their folders. */
  async lose(...names: string[]): Promise<void> {
    await this.kill(...names)
    for (const name of names) rmSync(this.dataDir(name), { recursive: true })
  }

  /** Runs a command line without its first word, with the connection flags that the manual omits. */
  run(command: string): Promise<Run> {
    const args = command
      .split(/[\s\\]+/)
      .filter(Boolean)
      .map(word => this.path(word))
    const secret = args[0] === 'kv' ? [] : ['--cluster-secret-file', this.path('/etc/karst/cluster-secret')]
    return this.#cli.run(
      args[1] === 'recover-pd' ? args : [...args, '--pd', this.pdAddresses.join(), ...secret, '--timeout', '20m'],
    )
  }

  /** @returns standard output @throws Error unless the exit code is 0 */
  async mustRun(command: string): Promise<string> {
    const { code, out, err } = await this.run(command)
    if (code !== 0) throw new Error(`karst ${command} exited with ${code}: ${out}${err}`)
    return out
  }

  /** For a command that changes nothing, or that may be repeated. */
  until(command: string): Promise<string> {
    return waitFor(`karst ${command}`, patienceMs, () => this.mustRun(command), 500)
  }

  async untilHealthy(): Promise<void> {
    await this.until('ctl status')
  }
}
