/** topology.toml, the one file that an operator edits: its template, and its validation. */
import { loadConfig, mistakeText } from '../config/load.js'
import { shareOfMemory } from '../config/tikv-upstream.js'
import { readToml, type TomlEntry } from '../config/toml.js'
import { memoryLimitKey } from '../config/tuning-fields.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { readGrants, tenantsOf, type WantedGrant } from './topology-grants.js'
import { readEncryption } from './encryption-section.js'
import { addonCertificates, addons, hostPaths, services, slugOf, tlsPaths, type Addon, type Service } from './layout.js'
import {
  readApiCallers,
  readBackup,
  readMonitor,
  readTidbSettings,
  type ApiCallers,
  type BackupSection,
  type MonitorSection,
} from './services/sections.js'
import { expected, listOf, Reader, schemas, type Settings } from './topology-reader.js'

export { isHostAddress } from './topology-reader.js'
export type { Settings } from './topology-reader.js'

export interface Host {
  /** The IP address or DNS name at which the host's services listen. */
  readonly address: string
  /** The destination that `ssh` gets. */
  readonly ssh: string
  /** Empty if the host has only addons. */
  readonly services: readonly Service[]
  readonly addons: readonly Addon[]
  readonly labels: Readonly<Record<string, string>>
  /** The node's data directories. Empty: the folder of its systemd unit. */
  readonly disks: readonly string[]
  /** The cluster's settings, overridden by the host's own. */
  readonly settings: Readonly<Record<Service | 'tidb', Settings>>
}

export interface Topology {
  readonly tls: boolean
  /** PD and the stores also listen on the ports that serve TiKV's API V2. */
  readonly apiV2: boolean
  readonly ssh: { readonly user?: string; readonly port?: number; readonly config?: string }
  /** The names of the client certificates, by role. */
  readonly clients: Readonly<Record<'admin' | 'read-write' | 'read-only', readonly string[]>>
  /** The addresses that a client's certificate names, for a program that also serves with it. */
  readonly clientHosts: ReadonlyMap<string, readonly string[]>
  /** The grants of the certificates that are limited to keyspaces. */
  readonly grants: readonly WantedGrant[]
  /** The hosts on which the operator runs TiDB or its tools by hand. */
  readonly tidbHosts: readonly string[]
  /** The tidb-server to install, relative to the cluster's folder. Undefined: the pinned one. */
  readonly tidbProgram: string | undefined
  readonly apiCallers: ApiCallers
  readonly monitor: MonitorSection
  readonly backup: BackupSection | undefined
  /** The file on the PD hosts whose key encrypts the backups. Undefined: they are plaintext. */
  readonly backupKey: string | undefined
  /** `encryption.backup-key` is `false`. */
  readonly allowsPlaintextBackups: boolean
  readonly hosts: readonly Host[]
}

export const hostsWith = ({ hosts }: Topology, addon: Addon): Host[] =>
  hosts.filter(host => host.addons.includes(addon))

export const hostsMax = 1_000
export const pdMembersMax = 7

const cacheKey = 'storage.block-cache.capacity'

type Shared = Readonly<Record<Service, readonly TomlEntry[]>> & { readonly tidb: Settings; readonly tls: boolean }

/**
 * A node and TiDB would each size themselves for the whole host. So the node gets half, unless the operator has sized its memory, and
 * services/tidb.ts limits TiDB.
 */
const besideTidb = (settings: Settings): Settings =>
  cacheKey in settings ? settings : { [memoryLimitKey]: '50%', ...settings }

/** A percentage refers to the host's memory, not to this machine's. So it counts as unset here, and the host's start check validates it. */
const withoutShare = (entry: TomlEntry): TomlEntry =>
  [memoryLimitKey, cacheKey].includes(entry.path.join('.')) && shareOfMemory(entry.value, 0) !== undefined
    ? { ...entry, value: 0 }
    : entry

function readHost(reader: Reader, index: string, shared: Shared): Host {
  const table = `host.${index}`
  if (!reader.keysUnder(table).includes('address')) reader.report(`host number ${Number(index) + 1} has no address`)
  const address = reader.take(`${table}.address`, expected.address) ?? ''
  const listed = reader.take(`${table}.services`, listOf(expected.service)) ?? ['node']
  if (listed.length === 0) reader.report(`host ${address} has no services`)
  const zone = reader.take(`${table}.zone`, expected.label)
  const labels = {
    ...(zone !== undefined && { zone }),
    ...(address !== '' && { host: slugOf(address) }),
    ...Object.fromEntries(
      reader
        .keysUnder(`${table}.labels`)
        .map(name => [name, reader.take(`${table}.labels.${name}`, expected.label) ?? '']),
    ),
  }
  const disks = reader.take(`${table}.disks`, listOf(expected.disk)) ?? []
  const inner = disks.find(disk => disks.some(other => disk.startsWith(`${other}/`)))
  if (inner !== undefined) reader.report(`host ${address}: the disk ${inner} is inside another one`)
  const settingsOf = (service: Service): Settings => {
    const entries = [...shared[service], ...reader.settings(`${table}.${service}`, service)]
    const loaded = loadConfig(schemas[service], {
      files: [{ path: reader.file, toml: { entries: entries.map(withoutShare), mistakes: [] } }],
      flags: {},
      keys: { ...(service === 'node' && { 'server.labels': labels }), ...(shared.tls && tlsPaths) },
      exists: () => false,
    })
    for (const mistake of loaded.ok ? [] : loaded.mistakes) {
      if (mistake.where.startsWith(reader.file)) reader.mistakes.add(mistakeText(mistake))
      else reader.report(`host ${address}: ${mistake.text}`)
    }
    return Object.fromEntries(entries.map(({ path, value }) => [path.join('.'), value]))
  }
  return {
    address,
    ssh: reader.take(`${table}.ssh`, expected.sshWord) ?? address,
    services: services.filter(service => listed.includes(service)),
    addons: addons.filter(addon => listed.includes(addon)),
    labels,
    disks,
    settings: {
      pd: settingsOf('pd'),
      node: listed.includes('node') && listed.includes('tidb') ? besideTidb(settingsOf('node')) : settingsOf('node'),
      tidb: { ...shared.tidb, ...readTidbSettings(reader, `${table}.tidb.config`) },
    },
  }
}

const repeated = (names: readonly string[]): string[] => names.filter((name, at) => names.indexOf(name) !== at)

/** @param file  the name for messages @throws CommandError that lists all mistakes */
export function parseTopology(file: string, source: string): Topology {
  const toml = readToml(source)
  const reader = new Reader(file, toml.entries)
  for (const { text: message, place } of toml.mistakes) reader.report(message, place)
  const { entries: encryption, backupKey, allowsPlaintextBackups } = readEncryption(reader)
  const tls = reader.take('tls', expected.boolean) ?? true
  const shared = {
    tls,
    pd: [...encryption, ...reader.settings('pd', 'pd')],
    node: [...encryption, ...reader.settings('node', 'node')],
    tidb: readTidbSettings(reader, 'tidb.config'),
  }
  const indexes = new Set(reader.keysUnder('host').flatMap(key => /^\d+(?=\.)/.exec(key) ?? []))
  if (indexes.size > hostsMax) reader.report(`there are ${indexes.size} hosts, and the limit is ${hostsMax}`)
  const hosts = [...indexes].slice(0, hostsMax).map(index => readHost(reader, index, shared))
  const names = (role: string, ...builtIn: string[]): string[] => [
    ...new Set([...builtIn, ...(reader.take(`certificates.${role}`, listOf(expected.client)) ?? [])]),
  ]
  const clients = {
    admin: names('admin', 'admin', 'tidb'),
    'read-write': names('read-write'),
    'read-only': names('read-only', 'monitor'),
  }
  const user = reader.take('ssh.user', expected.sshWord)
  const port = reader.take('ssh.port', expected.port)
  const config = reader.take('ssh.config', expected.file)
  const topology: Topology = {
    tls,
    apiV2: reader.take('api-v2', expected.boolean) ?? false,
    ssh: {
      ...(user !== undefined && { user }),
      ...(port !== undefined && { port }),
      ...(config !== undefined && { config }),
    },
    clients,
    grants: readGrants(reader, Object.values(clients).flat(), tls),
    clientHosts: new Map(
      Object.values(clients)
        .flat()
        .map(name => [name, reader.take(`certificates.hosts.${name}`, listOf(expected.address)) ?? []]),
    ),
    tidbHosts: reader.take('tidb.hosts', listOf(expected.address)) ?? [],
    tidbProgram: reader.take('tidb.program', expected.file),
    apiCallers: readApiCallers(reader),
    monitor: readMonitor(reader),
    backup: readBackup(reader),
    backupKey,
    allowsPlaintextBackups,
    hosts,
  }
  reader.reportUnknown()
  const clientNames = [...topology.clientHosts.keys(), ...tenantsOf(topology.grants)]
  for (const { name } of addonCertificates(topology).filter(one => clientNames.includes(one.name)))
    reader.report(`the certificate ${name} is that of a host's service: give the client another name`)
  for (const name of repeated(Object.values(clients).flat())) reader.report(`the certificate ${name} has two roles`)
  for (const address of repeated(hosts.map(host => host.address).filter(Boolean)))
    reader.report(`host ${address} is listed twice`)
  for (const { address } of hosts.filter(host => hosts.some(other => other.address === `${host.address}-key`)))
    reader.report(`the hosts ${address} and ${address}-key would share a certificate file: use another name for one`)
  const [members, nodes] = services.map(service => hosts.filter(host => host.services.includes(service)).length)
  if (members === 0 || members! > pdMembersMax)
    reader.report(`${members} hosts have the service "pd", but 1 to ${pdMembersMax} must have it`)
  const { location = '' } = topology.backup ?? {}
  const isInside = (inner: string, outer: string): boolean => `${inner}/`.startsWith(`${outer}/`)
  for (const { address } of hosts.filter(({ disks }) =>
    [...disks, hostPaths.data].some(disk => isInside(location, disk)),
  ))
    reader.report(`host ${address}: the backup location ${location} is in a data folder`)
  if (nodes === 0) reader.report('no host has the service "node"')
  if (reader.mistakes.size === 0) return topology
  const mistakes = [...reader.mistakes]
  throw new CommandError('config', ['the topology has errors:', ...mistakes].join('\n  '), exitCodes.usage, {
    mistakes,
  })
}

/** The file that `karst cluster init` writes. The first three hosts run PD, or only the first if there are fewer. */
export function topologyTemplate(addresses: readonly string[]): string {
  const hosts = addresses.map((address, at) => {
    const hasPd = at < (addresses.length < 3 ? 1 : 3)
    const options = `# A host may also have the services "tidb", "api" and "monitor".
# zone = "a"                          # PD spreads the replicas of a region over the zones
# labels = { rack = "r1" }
# disks = ["/mnt/a/karst"]            # one folder on each disk; by default the node uses /var/lib/karst
# ssh = "admin@db-1"                  # if ssh reaches the host under another name
# node.stores = 8                     # any key of [node] or [pd], for this host only
`
    return `[[host]]\naddress = "${address}"\nservices = [${hasPd ? '"pd", ' : ''}"node"]\n${at === 0 ? options : ''}`
  })
  return `# The hosts and settings of a karst cluster. After each edit, run \`karst cluster deploy\`.

tls = true                            # mutual TLS on every port; fixed by the first deployment
# api-v2 = true                       # opens the ports on which TiKV's clients use keyspaces: 2381, and 23160 upwards

[ssh]                                 # anything that is not set here comes from your ssh configuration
# user = "admin"                      # root, or a user who may run sudo without a password
# port = 22
# config = "ssh_config"               # a file in place of ~/.ssh/config, relative to this folder

[certificates]                        # client certificates by role, besides admin, tidb and monitor
read-write = ["app"]
# read-only = ["reports"]
# admin = ["alice"]
# hosts.app = ["10.0.0.30"]           # addresses for a certificate whose program also serves with it

[grants]                              # client certificates that are limited to keyspaces
# shop-app = { read-write = ["shop"], read-only = ["catalog"] }

[tidb]                                # for the hosts with the service "tidb"
# program = "/opt/tidb-server"        # recommended: a release's, on this machine. Default: build a commit of TiDB's master
# config.log.level = "warn"           # any key of TiDB's configuration file
# hosts = ["10.0.0.21"]               # other hosts, on which you run TiDB by hand

[api]                                 # the callers of the hosts with the service "api"
# shop-web.read-write = ["shop"]      # \`karst api --new-token\` prints a token and its digest
# shop-web.token-sha256 = ["${'0'.repeat(64)}"]

[monitor]                             # for the hosts with the service "monitor"
# retention = "30d"
# alertmanagers = ["http://10.0.0.30:9093"]

[backup]                              # a location starts a continuous backup, with a daily base
# location = "s3://bucket/karst"      # or a directory that all hosts share
# keep = "14d"
# s3-region = "eu-west-1"
# s3-access-key-id = "ID"             # without keys, each host uses its own AWS credentials
# s3-secret-access-key = "SECRET"

[encryption]                          # at rest, for stores, PD and backups
# master-key = "/etc/karst/master.key" # 64 hex digits, which you put on each host

[pd]                                  # any key of \`karst pd --config-info json\`
# replication.isolation-level = "zone"

[node]                                # any key of \`karst node --config-info json\`
# stores = 4                          # by default one for two cores
# memory-usage-limit = "24GiB"        # by default the host's memory, or half of it beside TiDB

${hosts.join('\n')}`
}
