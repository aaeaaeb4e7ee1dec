/** topology.toml, the one file that an operator edits: its template, and its validation. */
import { isIP } from 'node:net'
import { posix } from 'node:path'
import { nearest } from '../../common/did-you-mean.js'
import { show } from '../../server/config/fields.js'
import { loadConfig, mistakeText } from '../../server/config/load.js'
import { nodeSchema, storesKey } from '../../server/config/node-schema.js'
import { pdSchema } from '../../server/config/pd-schema.js'
import { readToml } from '../../server/config/toml.js'
import type { TomlEntry } from '../../server/config/toml.js'
import { CommandError, exitCodes } from '../output.js'
import { services, slugOf } from './layout.js'
import type { Service } from './layout.js'

export type Settings = Readonly<Record<string, unknown>>

export interface Host {
  /** The IP address or DNS name at which the host's services listen. */
  readonly address: string
  /** The destination that `ssh` gets. */
  readonly ssh: string
  readonly services: readonly Service[]
  readonly labels: Readonly<Record<string, string>>
  /** The node's data directories. Empty: the folder of its systemd unit. */
  readonly disks: readonly string[]
  /** The cluster's settings, overridden by the host's own. */
  readonly settings: Readonly<Record<Service, Settings>>
}

export interface Topology {
  readonly tls: boolean
  readonly ssh: { readonly user?: string; readonly port?: number; readonly config?: string }
  /** The names of the client certificates, by role. */
  readonly clients: Readonly<Record<'admin' | 'read-write' | 'read-only', readonly string[]>>
  readonly tidbHosts: readonly string[]
  readonly hosts: readonly Host[]
}

export const hostsMax = 1_000
export const pdMembersMax = 7

const schemas = { pd: pdSchema, node: nodeSchema }
/** Keys that follow from the topology, and so may not be set. */
const derivedKey = new RegExp(
  '^(name|data-dir|join|initial-cluster|(advertise-)?(client|peer)-urls|status-addr|storage\\.data-dir|pd\\.endpoints|' +
    'server\\.((advertise-)?(status-|standard-grpc-)?addr|labels(\\..*)?)|' +
    'security\\.((ca|cacert|cert|key)-path|[\\w-]+-cn|cluster-secret-file|tidb-hosts))$',
)
const dnsName = /^(?![\d.]+$)[a-z\d]([a-z\d.-]{0,198}[a-z\d])?$/
/** The units' sandbox hides or replaces the first of these folders, and the package or PD uses the others. */
const hiddenFolder =
  /^\/(home|root|tmp|var\/tmp|run|dev|proc|sys|(etc|opt|var\/log)\/karst|opt\/karst-staging)(\/|$)|^\/var\/lib\/karst($|\/pd-)/

export const isHostAddress = (text: string): boolean =>
  isIP(text) === 0 ? dnsName.test(text) : !/^(0\.0\.0\.0|::)$|%/.test(text)

/** A rule for one value: what is expected, and a test. */
type Expected<T> = readonly [string, (value: unknown) => value is T]
const text = (about: string, test: (value: string) => boolean): Expected<string> => [
  about,
  (value): value is string => typeof value === 'string' && test(value),
]
const listOf = <T>([about, test]: Expected<T>): Expected<T[]> => [
  `a list without repeats, each entry ${about}`,
  (value): value is T[] => Array.isArray(value) && value.every(test) && new Set(value).size === value.length,
]

const expected = {
  boolean: ['true or false', value => typeof value === 'boolean'] as Expected<boolean>,
  port: [
    'a port',
    (value): value is number => Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536,
  ] as Expected<number>,
  address: text('an IP address or a DNS name in lower case, without a port', isHostAddress),
  sshWord: text('a name of letters, digits and _ . : @ -', value => /^\w[\w.:@-]*$/.test(value)),
  file: text('a path', value => /^\P{Cc}+$/u.test(value)),
  label: text('a string', () => true),
  service: text('"pd" or "node"', value => value === 'pd' || value === 'node') as Expected<Service>,
  client: text(
    'a name of up to 64 lower-case letters, digits and - that is not "ca", does not start with "node" or end in "-key"',
    value => /^(?!ca$|node|.*-key$)[a-z\d][a-z\d-]{0,63}$/.test(value),
  ),
  disk: text(
    "an absolute path without a final slash, outside /home, /root, /tmp, /var/tmp, /run and the package's own folders",
    value => /^\/\P{Cc}*[^/\p{Cc}]$/u.test(value) && posix.normalize(value) === value && !hiddenFolder.test(value),
  ),
}

/** Splits inline tables and quoted dotted keys, so that every spelling of a key has the same path. */
function flatten({ path, value, place }: TomlEntry): TomlEntry[] {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || value instanceof Date)
    return [{ path: path.flatMap(part => part.split('.')), value, place }]
  return Object.entries(value).flatMap(([name, one]) => flatten({ path: [...path, name], value: one, place }))
}

/** Hands out a file's entries by key, and collects all mistakes with their lines. */
class Reader {
  readonly mistakes = new Set<string>()
  readonly #left: Map<string, TomlEntry>
  readonly #known = new Set<string>()

  constructor(
    readonly file: string,
    entries: readonly TomlEntry[],
  ) {
    this.#left = new Map(entries.flatMap(flatten).map(entry => [entry.path.join('.'), entry]))
  }

  report(message: string, place?: TomlEntry['place']): void {
    this.mistakes.add(`${this.file}${place ? `:${place.line}:${place.column}` : ''}: ${message}`)
  }

  take<T>(key: string, [about, test]: Expected<T>): T | undefined {
    const entry = this.#left.get(key)
    this.#known.add(key)
    this.#left.delete(key)
    if (entry === undefined) return undefined
    if (test(entry.value)) return entry.value
    this.report(`${entry.path.at(-1)} must be ${about}, not ${show(entry.value)}`, entry.place)
    return undefined
  }

  keysUnder(table: string): string[] {
    return [...this.#left.keys()].filter(key => key.startsWith(`${table}.`)).map(key => key.substring(table.length + 1))
  }

  /** The settings of a service below `table`, with the paths that they have in the service's own file. */
  settings(table: string, service: Service): TomlEntry[] {
    return this.keysUnder(table).flatMap(name => {
      const entry = this.#left.get(`${table}.${name}`)!
      this.#left.delete(`${table}.${name}`)
      const { aliases } = schemas[service].upstream
      const key =
        service === 'node' && name === 'stores' ? storesKey : Object.hasOwn(aliases, name) ? aliases[name]! : name
      if (!derivedKey.test(key)) return [{ ...entry, path: key.split('.') }]
      this.report(`${name} follows from the hosts, labels, disks and certificates of this file: remove it`, entry.place)
      return []
    })
  }

  reportUnknown(): void {
    const withoutIndex = (key: string): string => key.replace(/^host\.\d+\./, 'host.')
    for (const [key, { place }] of this.#left) {
      const meant = nearest(withoutIndex(key), [...this.#known].map(withoutIndex))
      this.report(`unknown key ${withoutIndex(key)}${meant === undefined ? '' : `; did you mean ${meant}?`}`, place)
    }
  }
}

function readHost(reader: Reader, index: string, shared: Readonly<Record<Service, readonly TomlEntry[]>>): Host {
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
      files: [{ path: reader.file, toml: { entries, mistakes: [] } }],
      flags: {},
      keys: service === 'node' ? { 'server.labels': labels } : {},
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
    labels,
    disks,
    settings: { pd: settingsOf('pd'), node: settingsOf('node') },
  }
}

const repeated = (names: readonly string[]): string[] => names.filter((name, at) => names.indexOf(name) !== at)

/** @param file  the name for messages @throws CommandError that lists all mistakes */
export function parseTopology(file: string, source: string): Topology {
  const toml = readToml(source)
  const reader = new Reader(file, toml.entries)
  for (const { text: message, place } of toml.mistakes) reader.report(message, place)
  const shared = { pd: reader.settings('pd', 'pd'), node: reader.settings('node', 'node') }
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
  const [user, port, config] = [
    reader.take('ssh.user', expected.sshWord),
    reader.take('ssh.port', expected.port),
    reader.take('ssh.config', expected.file),
  ]
  const topology: Topology = {
    tls: reader.take('tls', expected.boolean) ?? true,
    ssh: {
      ...(user !== undefined && { user }),
      ...(port !== undefined && { port }),
      ...(config !== undefined && { config }),
    },
    clients,
    tidbHosts: reader.take('tidb.hosts', listOf(expected.address)) ?? [],
    hosts,
  }
  reader.reportUnknown()
  for (const name of repeated(Object.values(clients).flat())) reader.report(`the certificate ${name} has two roles`)
  for (const address of repeated(hosts.map(host => host.address).filter(Boolean)))
    reader.report(`host ${address} is listed twice`)
  for (const { address } of hosts.filter(host => hosts.some(other => other.address === `${host.address}-key`)))
    reader.report(`the hosts ${address} and ${address}-key would share a certificate file: use another name for one`)
  const [members, nodes] = services.map(service => hosts.filter(host => host.services.includes(service)).length)
  if (members === 0 || members! > pdMembersMax)
    reader.report(`${members} hosts have the service "pd", but 1 to ${pdMembersMax} must have it`)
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
    const options = `# zone = "a"                          # PD spreads the replicas of a region over the zones
# labels = { rack = "r1" }
# disks = ["/mnt/a/karst"]            # one folder on each disk; by default the node uses /var/lib/karst
# ssh = "admin@db-1"                  # if ssh reaches the host under another name
# node.stores = 8                     # any key of [node] or [pd], for this host only
`
    return `[[host]]\naddress = "${address}"\nservices = [${hasPd ? '"pd", ' : ''}"node"]\n${at === 0 ? options : ''}`
  })
  return `# The hosts and settings of a karst cluster. After each edit, run \`karst cluster deploy\`.

tls = true                            # mutual TLS on every port; fixed by the first deployment

[ssh]                                 # anything that is not set here comes from your ssh configuration
# user = "admin"                      # root, or a user who may run sudo without a password
# port = 22
# config = "ssh_config"               # a file in place of ~/.ssh/config, relative to this folder

[certificates]                        # client certificates by role, besides admin, tidb and monitor
read-write = ["app"]
# read-only = ["reports"]
# admin = ["alice"]

[tidb]
# hosts = ["10.0.0.21"]               # the hosts on which you run TiDB

[pd]                                  # any key of \`karst pd --config-info json\`
# replication.isolation-level = "zone"

[node]                                # any key of \`karst node --config-info json\`
# stores = 4                          # by default one for two cores
# storage.block-cache.capacity = "8GiB"

${hosts.join('\n')}`
}
