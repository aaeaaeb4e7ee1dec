/**
 * Hosts and a cluster in memory, in virtual time. The model recognises the scripts of src/cli/cluster by their commands, and asserts
 * the rules of a safe stop. ssh.test.ts and `npm run check:cluster` run the scripts themselves.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { certificatesIn } from '../../src/deploy/certificates.js'
import { sha256Of } from '../../src/deploy/checks.js'
import type { World } from '../../src/deploy/executor.js'
import { isBelowFloor, isOlder } from '../../src/deploy/floor.js'
import { ClusterFolder, createFolder, topologyPath } from '../../src/deploy/folder.js'
import { configPathOf, hostPaths, instanceOf, services, unitOf, type Service } from '../../src/deploy/layout.js'
import type { LiveCluster, LiveGrant } from '../../src/deploy/live-cluster.js'
import type { DebianPackage } from '../../src/deploy/scripts.js'
import type { Session } from '../../src/deploy/session.js'
import type { State } from '../../src/deploy/state.js'
import { problemsAgainstStop } from '../../src/health/stop-problems.js'
import type { Problem } from '../../src/meta/problems.js'
import { readText } from '../../src/runtime/files/text-file.js'
import { readToml } from '../../src/config/toml.js'
import { CommandError } from '../../src/runtime/process/command-error.js'
import type { ClusterEvent } from '../../src/wire/event-messages.js'
import { tlsFilesChecksum } from '../../src/security/access-list.js'
import { X509Certificate } from 'node:crypto'

export const release = (version: string): DebianPackage => ({
  path: version,
  version,
  architecture: 'amd64',
  sha256: version,
})

export const hasAccessList = (version: string): boolean => !isOlder(version, '0.6.0')

export class ModelHost {
  version = ''
  stagedPd = ''
  stores = 1
  isInMaintenance = false
  isReachable = true
  clockOffsetMs = 0
  /** Lines of the probe's output that take precedence. */
  facts: string[] = []
  disk = 'empty 99000000 /mnt'
  readonly files = new Map<string, string>()
  /** The services that have data, and those of them that the cluster counts on. */
  readonly data = new Set<Service>()
  readonly joined = new Set<Service>()
  /** The services that systemd keeps starting, because they crash. */
  readonly crashing = new Set<Service>()
  /** The version and configuration with which each running service has started. */
  readonly running = new Map<Service, { readonly version: string; readonly config: string }>()

  constructor(readonly address: string) {}
}

const unquoted = (word: string): string => word.replace(/^'|'$/g, '').replaceAll("'\\''", "'")

export class Model {
  readonly hosts = new Map<string, ModelHost>()
  /** Every start of a service, such as `pd 10.0.0.1 0.8.0-1`. */
  readonly starts: string[] = []
  plan: readonly string[] = []
  warnings: readonly string[] = []
  state: State | undefined
  /** Problems that `ctl status` reports besides stopped services. */
  problems: Problem[] = []
  readonly history = new Map<number, ClusterEvent>()
  /** What the check of a host's start reports for its script; '' if the services would start. */
  startFailure: (address: string, script: string) => string = () => ''
  /** The command dies after this many more effects, as if it were killed. */
  effectsLeft = Infinity
  /** Whether a service with this version and configuration fails to start. */
  isBroken: (service: Service, version: string, config: string) => boolean = () => false
  force = false
  needsMaintenance = true
  /** The operator stops the whole cluster. */
  allowsOutage = false
  holdsLocks = true
  nowMs = Date.now()

  constructor(
    readonly path: string,
    count: number,
    tls = false,
  ) {
    createFolder(
      path,
      Array.from({ length: count }, (_, at) => `10.0.0.${at + 1}`),
    )
    this.edit(text => text.replace('tls = true', `tls = ${tls}`))
  }

  edit(change: (text: string) => string): void {
    writeFileSync(topologyPath(this.path), change(readText(topologyPath(this.path))))
  }

  host(address: string | number): ModelHost {
    const name = typeof address === 'number' ? `10.0.0.${address}` : address
    if (!this.hosts.has(name)) this.hosts.set(name, new ModelHost(name))
    return this.hosts.get(name)!
  }

  /** Replaces the release of some hosts, by default all, as if they had been deployed with it. */
  setVersion(version: string, hosts = [...this.hosts.values()]): void {
    for (const host of hosts) {
      host.version = version
      for (const [service, { config }] of host.running) host.running.set(service, { config, version })
    }
  }

  /** A session as a new process would have it. The state stays in memory, which saves thousands of syncs. */
  get session(): Session {
    const folder = Object.defineProperties(new ClusterFolder(this.path), {
      state: { get: () => this.state },
      save: { value: (state: State) => this.#effect(() => (this.state = state)) },
      writeClientFiles: { value: () => {} },
    })
    const world: World = {
      remote: {
        run: async ({ address }, script) => this.#run(this.host(address), script),
        upload: async () => this.#effect(() => {}),
      },
      cluster: this.#cluster,
      holdsLocks: () => this.holdsLocks,
      author: 'alice@laptop',
      nowMs: () => this.nowMs,
      sleep: async ms => void (this.nowMs += ms),
      say: () => {},
    }
    const approve: Session['approve'] = async (plan, warnings) => {
      ;[this.plan, this.warnings] = [plan, warnings]
      return true
    }
    return { folder, world, timeoutMs: 30_000, force: this.force, approve }
  }

  #effect(apply: () => unknown): void {
    if (this.effectsLeft > 0) apply()
    if (--this.effectsLeft <= 0) throw new Error('killed')
  }

  #run(host: ModelHost, script: string): string {
    if (!host.isReachable) throw new CommandError('Unreachable', `${host.address}: no route to host`)
    if (script.includes('echo clock')) return this.#probe(host, script)
    if (script.startsWith('journalctl')) return 'the last line of the log\n'
    if (script.includes('--start-check')) {
      const failure = this.startFailure(host.address, script)
      if (failure === '') return ''
      throw new CommandError('HostFailed', `${host.address}: ${failure}`)
    }
    this.#effect(() => {
      for (const [, action, name] of script.matchAll(/^systemctl (stop|reload) karst-(pd|node)@/gm)) {
        const service = name as Service
        const started = host.running.get(name as Service)
        host.crashing.delete(service)
        if (action === 'stop' && !this.allowsOutage) this.#assertSafeToStop(host, service)
        if (action === 'stop') host.running.delete(service)
        else host.running.set(service, { ...started!, config: host.files.get(configPathOf(host.address, service))! })
      }
      for (const [, text, path] of script.matchAll(/^printf %s ('(?:[^']|'\\'')*') > (\S+)\.new$/gm))
        host.files.set(path!, unquoted(text!))
      const staged = /# version ([\w.-]+)/.exec(script)?.[1]
      const installed = /with_apt install --reinstall \S+\/(\S+)\.deb/.exec(script)?.[1]
      if (staged !== undefined) host.stagedPd = staged
      if (script.includes('karst-upgrade.conf.old')) host.stagedPd = ''
      if (installed !== undefined) {
        assert.equal(host.crashing.size, 0, 'the package restarts only active units, so no other may be starting')
        host.version = installed
        for (const service of [...host.running.keys()].sort()) this.#start(host, service)
      }
      const [, action, service] = /systemctl (start|restart|disable).* karst-(pd|node)@/.exec(script) ?? []
      if (action === 'disable') host.running.delete(service as Service)
      else if (action === 'restart' || (action === 'start' && !host.running.has(service as Service))) {
        this.#start(host, service as Service)
        if (!host.running.has(service as Service)) throw new CommandError('HostFailed', `${host.address}: it exited`)
      }
    })
    return ''
  }

  /** Nothing is safe while PD has no quorum, so then only its own members may stop, and nodes that are too few to take turns. */
  #assertSafeToStop(host: ModelHost, service: Service): void {
    if (!host.running.has(service) || this.force) return
    if (!this.#hasMajority('pd') && (service === 'pd' || this.#having('node').length < 3)) return
    assert.ok(
      service === 'pd' || host.isInMaintenance || !this.needsMaintenance,
      `${host.address} stops outside maintenance`,
    )
    const down = this.#having(service).filter(other => !other.running.has(service))
    const spare = service === 'pd' ? Math.ceil(this.#having('pd').length / 2) - 2 : 0
    assert.ok(down.length <= Math.max(0, spare), `${host.address} stops while ${down[0]?.address} is down`)
  }

  #start(host: ModelHost, service: Service): void {
    this.#assertSafeToStop(host, service)
    host.crashing.delete(service)
    const version = (service === 'pd' && host.stagedPd) || host.version
    const config = host.files.get(configPathOf(host.address, service))
    assert.ok(version !== '' && config !== undefined, 'a service starts after its package and its file')
    for (const other of [...this.hosts.values()].flatMap(({ running }) => [...running.values()]))
      assert.ok(isBelowFloor(other.version) === isBelowFloor(version), `${version} starts beside ${other.version}`)
    host.running.delete(service)
    host.data.add(service)
    if (this.isBroken(service, version, config)) return
    host.running.set(service, { version, config })
    host.joined.add(service)
    this.starts.push(`${service} ${host.address} ${version}`)
  }

  #probe(host: ModelHost, script: string): string {
    const { address, files } = host
    const disk = (line: string): string =>
      `disk ${line.includes('/var/lib') && host.data.has('node') ? 'node 99000000 /' : host.disk}`
    return [
      ...host.facts,
      'systemd yes\narchitecture amd64\nfiles 1024 524288',
      `own ${address}\nclock ${this.nowMs + host.clockOffsetMs}`,
      host.version && `package installed ${host.version}`,
      `serial ${files.get(hostPaths.serial) ?? ''}`,
      host.stagedPd && `staged ${host.stagedPd}`,
      host.data.has('pd') ? 'pd yes' : '',
      ...[...host.data].map(service => `data ${instanceOf(address, service)}`),
      ...[...host.running.keys()].map(service => `unit ${unitOf(address, service)} loaded active running`),
      ...[...host.crashing].map(service => `unit ${unitOf(address, service)} loaded activating auto-restart`),
      ...[...files].map(([path, text]) => `hash ${sha256Of(text)} ${path}`),
      ...[...files].flatMap(([path, text]) => (/\.(toml|conf)$/.test(path) ? `text ${path} ${btoa(text)}` : [])),
      ...[...files].flatMap(([path, text]) => (script.includes('echo "file ') ? `file ${path} ${btoa(text)}` : [])),
      ...(script.match(/^disk .*/gm) ?? []).map(disk),
    ].join('\n')
  }

  #having(service: Service): ModelHost[] {
    return [...this.hosts.values()].filter(host => host.joined.has(service))
  }

  #hasMajority(service: Service): boolean {
    return this.#having(service).filter(host => host.running.has(service)).length > this.#having(service).length / 2
  }

  #storeIdsOf(host: ModelHost): number[] {
    return Array.from({ length: host.stores }, (_, slot) => 10 * (this.#having('node').indexOf(host) + 1) + slot)
  }

  /** The names of the keyspaces, by number. */
  readonly keyspaces = ['DEFAULT']
  readonly grants = new Map<string, LiveGrant>()

  readonly #cluster: LiveCluster = {
    health: async () => {
      const members = this.#having('pd')
      const up = members.filter(host => host.running.has('pd'))
      if (up.length <= members.length / 2) throw new CommandError('CtlFailed', 'PD is unavailable')
      if (up.some(host => isBelowFloor(host.running.get('pd')!.version)))
        throw new CommandError('CtlFailed', 'the client refuses PD as too old')
      const down = services.flatMap(service =>
        this.#having(service).flatMap((host): Problem[] => {
          const text = `${service} of ${host.address} is down`
          if (host.running.has(service)) return []
          if (service === 'pd') return [{ kind: 'pd-member-down', subject: instanceOf(host.address, 'pd'), text }]
          return this.#storeIdsOf(host).map(subject => ({
            kind: 'store-disconnected',
            subject,
            storeIds: [subject],
            text,
          }))
        }),
      )
      const versions = new Set(this.#having('node').flatMap(host => host.running.get('node')?.version ?? []))
      const mixed = versions.size > 1 ? [{ kind: 'versions', subject: 0, text: 'stores run different versions' }] : []
      const details = [...this.problems, ...down, ...mixed]
      return {
        problems: details.map(one => one.text),
        details,
        members: members.map(host => ({
          name: instanceOf(host.address, 'pd'),
          isLeader: host === up[0],
          answers: up.includes(host),
        })),
      }
    },
    nodes: async () =>
      this.#having('node').map(({ address, isInMaintenance, stores, running }, at) => ({
        name: address,
        isInMaintenance,
        stores: Array.from({ length: stores }, (_, slot) => ({
          id: 10 * (at + 1) + slot,
          host: address,
          isOffline: false,
          responds: running.has('node'),
        })),
      })),
    stopObstacles: async (node, member) => {
      const { details, members } = await this.#cluster.health()
      const storeIds = node === undefined ? [] : this.#storeIdsOf(this.host(node))
      const left = members.filter(({ name, answers }) => answers && name !== member)
      return [
        ...problemsAgainstStop(details, { storeIds, members: member === undefined ? [] : [member] }),
        ...(member === undefined || left.length > members.length / 2 ? [] : ['PD would lose its quorum']),
      ]
    },
    beginMaintenance: async name => {
      if (
        this.#having('node').some(host => host.address !== name && (host.isInMaintenance || !host.running.has('node')))
      )
        throw new CommandError('CtlFailed', 'a region would lose its quorum')
      this.#effect(() => (this.host(name).isInMaintenance = true))
    },
    endMaintenance: async name => this.#effect(() => (this.host(name).isInMaintenance = false)),
    ready: async (address, service) => {
      if (!this.host(address).running.has(service)) throw new CommandError('Unreachable', 'connection refused')
      if (!this.#hasMajority(service)) throw new CommandError('NotReady', 'there is no leader')
    },
    settings: async (address, service) =>
      Object.fromEntries(
        readToml(this.host(address).running.get(service)!.config).entries.map(({ path, value }) => [
          path.join('.'),
          value,
        ]),
      ),
    record: async events => {
      if (!this.#hasMajority('pd')) throw new CommandError('CtlFailed', 'PD is unavailable')
      this.#effect(() => events.map(event => this.history.set(event.id, event)))
    },
    metrics: async (address, service) => {
      const { files, running } = this.host(address)
      if (!hasAccessList(running.get(service)?.version ?? '')) return 'karst_tls_reload_failing 0'
      const certificates = certificatesIn(`${files.get(hostPaths.ca)}${files.get(hostPaths.cert)}`)
      const checksum = tlsFilesChecksum(certificates, files.get(hostPaths.access) ?? '')
      return `karst_tls_files_checksum ${checksum}\n`
    },
    grants: async () => {
      if (!this.#hasMajority('pd')) throw new CommandError('CtlFailed', 'PD is unavailable')
      return [...this.grants.values()]
    },
    keyspaceNames: async () => this.keyspaces,
    grant: async (name, named, access) => {
      if (typeof named === 'string' && !this.keyspaces.includes(named)) this.keyspaces.push(named)
      const keyspace = typeof named === 'string' ? this.keyspaces.indexOf(named) : named
      const key = `${name} ${keyspace}`
      const keyspaceName = this.keyspaces[keyspace] ?? null
      this.#effect(() =>
        access === undefined ? this.grants.delete(key) : this.grants.set(key, { name, keyspace, keyspaceName, access }),
      )
    },
    fingerprint: async address =>
      new X509Certificate(this.host(address).files.get('/etc/karst/tls/node.pem')!).fingerprint256,
  }
}
