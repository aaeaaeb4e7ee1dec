/** Derives the files of each host, of TiDB and of Prometheus from the topology. */
import { X509Certificate } from 'node:crypto'
import { roles } from '../common/roles.js'
import { plaintextVariable } from '../config/plaintext.js'
import {
  addonCertificateOf,
  apiV2Ports,
  backupDropInOf,
  configPathOf,
  dataPathOf,
  disksDropInOf,
  founderDropInOf,
  hostPaths,
  instanceOf,
  plaintextDropInOf,
  ports,
  tlsPaths,
  withPort,
  type Service,
} from './layout.js'
import { addressesOf, type State } from './state.js'
import { hostsWith, type Host, type Settings, type Topology } from './topology.js'

export interface RenderedFile {
  readonly path: string
  readonly text: string
  /** Only the file's owner may read it. On a host that is the user `karst`. */
  readonly isPrivate?: true
  /** The service that reads the file when it starts. Absent for certificates, which are reloaded, and for the secret. */
  readonly service?: Service
}

/** The contents of the cluster's secret and PEM files. */
export interface Credentials {
  readonly secret: string
  readonly pem: (name: string) => string
  /** The text of the access list. */
  readonly access: string
  /** Names for the role lists, besides the topology's clients. */
  readonly listed?: Partial<Topology['clients']>
  /** The SHA-256 of the folder's earlier CA files. */
  readonly earlierCas?: readonly string[]
  /** Whether a withdrawn certificate has this common name, and a CA that is still trusted. */
  readonly hasWithdrawnTwin?: (commonName: string) => boolean
}

export const header = '# Written by `karst cluster` from topology.toml. Edit that file instead of this one.'

/** JSON's strings, numbers and arrays are valid TOML, except for a literal DEL. */
const tomlValue = (value: unknown): string => JSON.stringify(value).replaceAll('\x7f', '\\u007f')
const tomlKey = (key: string): string =>
  key
    .split('.')
    .map(part => (/^[\w-]+$/.test(part) ? part : tomlValue(part)))
    .join('.')
/** One line for each key, sorted, so that a plan can show a change as the lines that differ. */
export const toml = (settings: Settings): string =>
  [
    header,
    ...Object.keys(settings)
      .sort()
      .map(key => `${tomlKey(key)} = ${tomlValue(settings[key])}`),
    '',
  ].join('\n')

/** The name of a host's certificate in the cluster's folder. */
export const certificateOf = (address: string): string => instanceOf(address, 'node')
export const dataDirsOf = ({ address, disks }: Pick<Host, 'address' | 'disks'>): readonly string[] =>
  disks.length > 0 ? disks : [dataPathOf(address, 'node')]
export const pdAddresses = (topology: Topology): string[] =>
  addressesOf(topology, 'pd')
    .map(address => withPort(address, ports.pd.client))
    .sort()

function securitySettings({ tls, clients }: Topology, { listed }: Credentials): Settings {
  if (!tls) return {}
  return {
    ...tlsPaths,
    ...Object.fromEntries(roles.map(role => [`security.${role}-cn`, [...clients[role], ...(listed?.[role] ?? [])]])),
  }
}

function pdSettings(topology: Topology, state: State, { address }: Host): Settings {
  const url = (host: string, port: number): string => `${topology.tls ? 'https' : 'http'}://${withPort(host, port)}`
  const members = addressesOf(topology, 'pd').sort()
  // A member that has joined does not use `join` again, but needs a value even when it is the last one left.
  const others = members.length > 1 ? members.filter(member => member !== address) : members
  const joins = state.hosts.find(host => host.address === address)?.joins
  const tidbHosts = [...new Set([...topology.tidbHosts, ...hostsWith(topology, 'tidb').map(host => host.address)])]
  const founders = state.founders.map(founder => `${instanceOf(founder, 'pd')}=${url(founder, ports.pd.peer)}`)
  return {
    name: instanceOf(address, 'pd'),
    'client-urls': [url(address, ports.pd.client)],
    'peer-urls': [url(address, ports.pd.peer)],
    'status-addr': withPort(address, ports.pd.status),
    ...(joins ? { join: others.map(other => url(other, ports.pd.client)) } : { 'initial-cluster': founders.join(',') }),
    ...(!topology.tls && tidbHosts.length > 0 && { 'security.tidb-hosts': tidbHosts }),
  }
}

const nodeSettings = (topology: Topology, host: Host): Settings => ({
  'server.addr': withPort(host.address, ports.node.client),
  'server.status-addr': withPort(host.address, ports.node.status),
  'server.labels': Object.entries(host.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(','),
  'storage.data-dir': dataDirsOf(host),
  'pd.endpoints': pdAddresses(topology),
})

/** The units of the file systems that a path may be on, named as by `systemd-escape --path`. */
function mountUnitsOf(path: string): string[] {
  const hex = (sign: string): string => Buffer.from(sign).toString('hex').replace(/../g, '\\x$&')
  const parts = path
    .substring(1)
    .replace(/^\.|[^\w:./]/gu, hex)
    .split('/')
  return parts.map((_, at) => `${parts.slice(0, at + 1).join('-')}.mount`)
}

/** A path for `ReadWritePaths`, which need not exist. */
export const unitPathWord = (path: string): string => `"-${path.replace(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`

export const backupDirectoryOf = ({ backup }: Topology): string | undefined =>
  backup?.location.startsWith('/') ? backup.location : undefined

/** The stores write a continuous backup themselves. */
function backupDropIn(topology: Topology, { address, services }: Host): RenderedFile[] {
  const directory = backupDirectoryOf(topology)
  if (directory === undefined || !services.includes('node')) return []
  const text = `${header}
[Unit]
After=${mountUnitsOf(directory).join(' ')}

[Service]
ReadWritePaths=${unitPathWord(directory)}
`
  return [{ path: backupDropInOf(address), text, service: 'node' }]
}

/** The packaged unit passes --data-dir, which would override the disks of the configuration file. */
function disksDropIn({ disks }: Host): string {
  return `${header}
[Unit]
After=${[...new Set(disks.flatMap(mountUnitsOf))].join(' ')}

[Service]
ExecStart=
ExecStart=/usr/bin/karst node --config /etc/karst/%i.toml --cluster-secret-file ${hostPaths.secret}
ReadWritePaths=${disks.map(unitPathWord).join(' ')}
`
}

/**
 * With an empty folder, as after a boot without its disk, a sole founder would found a second cluster beside the members
 * that have joined it. It cannot change to `join`, because they reach it at its client port, so systemd checks its folder.
 */
function founderGuard(topology: Topology, state: State, { address }: Host): RenderedFile[] {
  if (!state.isFounded || state.founders.join() !== address || addressesOf(topology, 'pd').length < 2) return []
  const isReplaced = state.hosts.some(host => host.address === address && host.joins)
  const text = `${header}\n[Unit]\nAssertDirectoryNotEmpty=${isReplaced ? '' : dataPathOf(address, 'pd')}\n`
  return [{ path: founderDropInOf(address), text }]
}

/**
 * The consent of `tls = false`. It is a variable, because a release that does not know the setting would refuse the configuration file
 * during an upgrade or a rollback. A service that runs needs no restart for it.
 */
export function plaintextDropIns(tls: boolean, { address, services }: Host): RenderedFile[] {
  const text = `${header}\n[Service]\nEnvironment=${plaintextVariable}=1\n`
  return tls ? [] : services.map(service => ({ path: plaintextDropInOf(address, service), text }))
}

export const certificateFiles = (address: string, { pem, access }: Credentials): RenderedFile[] => [
  { path: hostPaths.ca, text: pem('ca') },
  { path: hostPaths.cert, text: pem(certificateOf(address)) },
  { path: hostPaths.key, text: pem(`${certificateOf(address)}-key`), isPrivate: true },
  { path: hostPaths.access, text: access },
]

/** All files of one host, with absolute paths. */
export function hostFiles(topology: Topology, state: State, host: Host, credentials: Credentials): RenderedFile[] {
  const config = (service: Service): RenderedFile => ({
    path: configPathOf(host.address, service),
    text: toml({
      ...(topology.apiV2 && {
        [service === 'pd' ? 'grpc-addr' : 'server.grpc-addr']: withPort(host.address, apiV2Ports[service]),
      }),
      ...host.settings[service],
      ...securitySettings(topology, credentials),
      ...(service === 'pd' ? pdSettings(topology, state, host) : nodeSettings(topology, host)),
    }),
    service,
  })
  const hasDisks = host.services.includes('node') && host.disks.length > 0
  return [
    { path: hostPaths.secret, text: credentials.secret, isPrivate: true },
    ...(topology.tls ? certificateFiles(host.address, credentials) : []),
    ...plaintextDropIns(topology.tls, host),
    ...host.services.map(config),
    ...(host.services.includes('pd') ? founderGuard(topology, state, host) : []),
    ...(hasDisks ? [{ path: disksDropInOf(host.address), text: disksDropIn(host), service: 'node' } as const] : []),
    ...backupDropIn(topology, host),
  ]
}

/** @param moreJobs  the targets of further jobs, by name */
export function prometheusConfig(
  topology: Topology,
  { ca, cert, key } = { ca: 'ca.pem', cert: 'monitor.pem', key: 'monitor-key.pem' },
  moreJobs: Readonly<Record<string, readonly string[]>> = {},
): string {
  const tls = `    scheme: https
    tls_config: { ca_file: ${ca}, cert_file: ${cert}, key_file: ${key} }
`
  const targetsOf = (service: Service): string[] =>
    addressesOf(topology, service).map(address => withPort(address, ports[service].status))
  const jobs = Object.entries({ 'karst-pd': targetsOf('pd'), 'karst-store': targetsOf('node'), ...moreJobs }).map(
    ([name, targets]) => `  - job_name: ${name}
${topology.tls ? tls : ''}    static_configs:
      - targets: ${JSON.stringify(targets)}
`,
  )
  return `${header}
global:
  scrape_interval: 5s
  scrape_timeout: 4s
rule_files:
  - alerts.yml
scrape_configs:
${jobs.join('')}`
}

/**
 * The common names that TiDB's status port accepts. It gives data and control, and TiDB knows no roles. So of the read-only certificates
 * it accepts only those of the monitor hosts.
 *
 * TiDB knows no withdrawals either, so an admin whose name has one is left out. `tidb` and the addons get new names instead. `tidb` also
 * keeps the list from being empty, which would turn the check off.
 */
export function tidbCallers(topology: Topology, { pem, hasWithdrawnTwin }: Credentials): string[] {
  const admins = topology.clients.admin.filter(name => name === 'tidb' || hasWithdrawnTwin?.(name) !== true)
  const peers = (['tidb', 'monitor'] as const).flatMap(kind =>
    hostsWith(topology, kind).map(({ address }) => addonCertificateOf(address, kind)),
  )
  return [...admins, ...peers]
    .map(pem)
    .filter(Boolean)
    .flatMap(text => /^CN=(.*)$/m.exec(new X509Certificate(text).subject)?.[1] ?? [])
    .sort()
}

/** The folders `tidb` and `prometheus`, with relative paths. Each is complete, so it can be copied to the machine that needs it. */
export function clientFiles(topology: Topology, credentials: Credentials, alerts: string): RenderedFile[] {
  const { pem } = credentials
  const certificate = (folder: string, name: string): RenderedFile[] =>
    topology.tls
      ? [
          { path: `${folder}/ca.pem`, text: pem('ca') },
          { path: `${folder}/${name}.pem`, text: pem(name) },
          { path: `${folder}/${name}-key.pem`, text: pem(`${name}-key`), isPrivate: true },
        ]
      : []
  const tidb = {
    store: 'tikv',
    path: pdAddresses(topology).join(','),
    ...(topology.tls && {
      'security.cluster-ssl-ca': 'ca.pem',
      'security.cluster-ssl-cert': 'tidb.pem',
      'security.cluster-ssl-key': 'tidb-key.pem',
      'security.cluster-verify-cn': tidbCallers(topology, credentials),
    }),
  }
  return [
    { path: 'tidb/tidb.toml', text: toml(tidb) },
    ...certificate('tidb', 'tidb'),
    { path: 'prometheus/prometheus.yml', text: prometheusConfig(topology) },
    { path: 'prometheus/alerts.yml', text: alerts },
    ...certificate('prometheus', 'monitor'),
  ]
}
