/** Reads a topology back from the hosts' configuration files: the inverse of render.ts, for hosts that no copy of it describes. */
import type { Role } from '../common/roles.js'
import { readToml } from '../config/toml.js'
import { dataPathOf, services, slugOf, withoutPort, type Service } from './layout.js'
import type { HostRecord } from './state.js'
import { derivedKey } from './topology-reader.js'
import type { Topology } from './topology.js'

export interface DeployedHost {
  readonly address: string
  /** The configuration file of each of its services. */
  readonly configs: Readonly<Partial<Record<Service, string>>>
}

const valueOf = (config: string | undefined, key: string): unknown =>
  readToml(config ?? '').entries.find(({ path }) => path.join('.') === key)?.value
const listOf = (config: string | undefined, key: string): string[] => [valueOf(config, key) ?? []].flat().map(String)
const configsOf = (hosts: readonly DeployedHost[]): string[] => hosts.flatMap(host => Object.values(host.configs))
const hostOfUrl = (url: string): string => withoutPort(url.replace(/^.*\/\//, ''))

export const usesTls = (hosts: readonly DeployedHost[]): boolean =>
  configsOf(hosts).some(config => valueOf(config, 'security.cert-path') !== undefined)

/** The hosts of PD's members, as far as this host knows them. */
export const pdHostsOf = ({ address, configs: { pd, node } }: DeployedHost): string[] => [
  ...new Set([
    ...(pd === undefined ? [] : [address]),
    ...[...listOf(node, 'pd.endpoints'), ...listOf(pd, 'join')].map(hostOfUrl),
  ]),
]

/** @returns undefined if all of these members have joined later */
export const foundersOf = (hosts: readonly DeployedHost[]): string[] | undefined =>
  hosts
    .flatMap(({ configs }) => listOf(configs.pd, 'initial-cluster'))[0]
    ?.split(',')
    .map(hostOfUrl)

/** Only a name that all hosts list, so that a client whose removal was under way stays out. */
export function namesOf(hosts: readonly DeployedHost[], role: Role): string[] {
  const [first = [], ...others] = configsOf(hosts).map(config => listOf(config, `security.${role}-cn`))
  return first.filter(name => others.every(list => list.includes(name)))
}

export const recordOf = ({ address, configs }: DeployedHost): HostRecord => ({
  address,
  services: services.filter(service => configs[service] !== undefined),
  disks: configs.node === undefined ? [dataPathOf(address, 'node')] : listOf(configs.node, 'storage.data-dir'),
  joins: valueOf(configs.pd, 'join') !== undefined,
})

/** The files have one line for each key. */
export const settingLines = (config: string | undefined): string[] =>
  (config ?? '').split('\n').filter(line => /^[^#].* = /.test(line) && !derivedKey.test(line.split(' = ')[0]!))

const assignment = (key: string, value: unknown): string[] =>
  value === undefined || (Array.isArray(value) && value.length === 0) ? [] : [`${key} = ${JSON.stringify(value)}`]

/** @param shared  the lines of `[pd]` and `[node]` */
export function hostSection(
  host: DeployedHost,
  record: HostRecord,
  shared: readonly (readonly string[])[] = [],
): string {
  const { address, configs } = host
  const labels = listOf(configs.node, 'server.labels')
    .flatMap(text => text.split(','))
    .filter(label => label !== '' && label !== `host=${slugOf(address)}`)
    .map(label => label.split('=') as [string, string])
  const lines = [
    '[[host]]',
    ...assignment('address', address),
    ...assignment('services', record.services),
    ...labels.flatMap(([name, value]) => assignment(name === 'zone' ? name : `labels.${JSON.stringify(name)}`, value)),
    ...assignment('disks', record.disks.join() === dataPathOf(address, 'node') ? [] : record.disks),
    ...services.flatMap((service, at) =>
      settingLines(configs[service]).flatMap(line => (shared[at]?.includes(line) ? [] : `${service}.${line}`)),
    ),
  ]
  return `\n${lines.join('\n')}\n`
}

/** A whole topology.toml. A setting that all hosts have goes into `[pd]` or `[node]`. */
export function topologyOf(
  hosts: readonly DeployedHost[],
  records: readonly HostRecord[],
  ssh: Topology['ssh'],
): string {
  const shared = services.map(service => {
    const [first = [], ...others] = hosts.flatMap(({ configs }) =>
      configs[service] ? [settingLines(configs[service])] : [],
    )
    return first.filter(line => others.every(lines => lines.includes(line)))
  })
  const isOwn = (name: string): boolean => !['admin', 'tidb', 'monitor'].includes(name) && !name.includes('@')
  const sections = {
    ssh: Object.entries(ssh).flatMap(([key, value]) => assignment(key, value)),
    certificates: (['admin', 'read-write', 'read-only'] as const).flatMap(role =>
      assignment(role, namesOf(hosts, role).filter(isOwn)),
    ),
    tidb: assignment('hosts', [...new Set(configsOf(hosts).flatMap(config => listOf(config, 'security.tidb-hosts')))]),
    pd: shared[0]!,
    node: shared[1]!,
  }
  return [
    `# Rebuilt from the hosts by \`karst cluster recover\`. After each edit, run \`karst cluster deploy\`.\n\ntls = ${usesTls(hosts)}\n`,
    ...Object.entries(sections).map(([name, lines]) => `\n${[`[${name}]`, ...lines].join('\n')}\n`),
    ...hosts.map((host, at) => hostSection(host, records[at]!, shared)),
  ].join('')
}
