/** The names, ports and paths that a deployed cluster uses on its hosts. */

export const services = ['pd', 'node'] as const
export type Service = (typeof services)[number]

/** The other services that a host may list. They hold none of the cluster's data, and services/ manages them. */
export const addons = ['tidb', 'api', 'monitor'] as const
export type Addon = (typeof addons)[number]

export const tidbPorts = { sql: 4000, status: 10080 } as const
export const apiPort = 2390

export const ports = {
  pd: { client: 2379, peer: 2380, status: 3380 },
  /** Those of the first store. A node skips taken ports for its further stores. */
  node: { client: 20160, status: 20180, grpc: 21160, storeStatus: 22160 },
} as const

/** With `api-v2` in the topology. */
export const apiV2Ports = { pd: 2381, node: 23160 } as const

export const hostPaths = {
  secret: '/etc/karst/cluster-secret',
  ca: '/etc/karst/tls/ca.pem',
  cert: '/etc/karst/tls/node.pem',
  key: '/etc/karst/tls/node-key.pem',
  access: '/etc/karst/tls/karst-access.json',
  /** `State.serial` at the last change of the host's files. */
  serial: '/etc/karst/cluster-serial',
  data: '/var/lib/karst',
  /** Holds the uploaded package, and during an upgrade the unpacked release. */
  staging: '/opt/karst-staging',
} as const

/** The settings that turn TLS on. */
export const tlsPaths = {
  'security.ca-path': hostPaths.ca,
  'security.cert-path': hostPaths.cert,
  'security.key-path': hostPaths.key,
} as const

/** An address as a part of a file name or label. */
export const slugOf = (address: string): string => address.replaceAll(':', '-').replace(/^-/, '0-').replace(/-$/, '-0')
export const withPort = (address: string, port: number): string =>
  address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`
export const withoutPort = (address: string): string => address.replace(/^\[|\]?:\d+$/g, '')

/** The name of a service's instance, which is also that of its PD member. It does not depend on the order of the hosts. */
export const instanceOf = (address: string, service: Service): string => `${service}-${slugOf(address)}`
export const unitOf = (address: string, service: Service): string =>
  `karst-${service}@${instanceOf(address, service)}.service`
export const configPathOf = (address: string, service: Service): string =>
  `/etc/karst/${instanceOf(address, service)}.toml`
export const dataPathOf = (address: string, service: Service): string =>
  `${hostPaths.data}/${instanceOf(address, service)}`

export const dropInFolderOf = (address: string, service: Service): string =>
  `/etc/systemd/system/${unitOf(address, service)}.d`
/** The drop-in that lets a service listen without TLS. */
export const plaintextDropInOf = (address: string, service: Service): string =>
  `${dropInFolderOf(address, service)}/karst-plaintext.conf`
/** The drop-in that gives a node its disks. */
export const disksDropInOf = (address: string): string => `${dropInFolderOf(address, 'node')}/karst-disks.conf`
/** The drop-in that keeps PD's sole founder from starting without its data. */
export const founderDropInOf = (address: string): string => `${dropInFolderOf(address, 'pd')}/karst-founder.conf`
/** The drop-in that runs a PD member from the unpacked release during an upgrade. */
export const upgradeDropInOf = (address: string): string => `${dropInFolderOf(address, 'pd')}/karst-upgrade.conf`
/** The drop-in that lets a node write to the directory of the backup. */
export const backupDropInOf = (address: string): string => `${dropInFolderOf(address, 'node')}/karst-backup.conf`

/** Every host runs an exporter as soon as one has the service `monitor`. */
export type AddonCertificateKind = Addon | 'exporter'

/** The name of each unit, of its user, and of its folders in /etc and /var/lib. */
export const addonNames = {
  tidb: 'karst-tidb',
  api: 'karst-api',
  monitor: 'karst-prometheus',
  exporter: 'karst-node-exporter',
} as const

export const addonCertificateOf = (address: string, kind: AddonCertificateKind): string => `${kind}-${slugOf(address)}`
export const addonCertificatePaths = (kind: AddonCertificateKind): Readonly<Record<'ca' | 'cert' | 'key', string>> => ({
  ca: `/etc/${addonNames[kind]}/ca.pem`,
  cert: `/etc/${addonNames[kind]}/cert.pem`,
  key: `/etc/${addonNames[kind]}/key.pem`,
})

export interface AddonCertificate {
  /** Its name in the cluster's folder. */
  readonly name: string
  readonly kind: AddonCertificateKind
  readonly address: string
  /** Its role in karst. An exporter has none. */
  readonly role: 'admin' | 'read-write' | 'read-only' | undefined
}

export function addonCertificates({
  hosts,
}: {
  readonly hosts: readonly { readonly address: string; readonly addons?: readonly Addon[] }[]
}): AddonCertificate[] {
  const roles = { tidb: 'admin', api: 'read-write', monitor: 'read-only', exporter: undefined } as const
  const exporters = hosts.some(host => host.addons?.includes('monitor')) ? (['exporter'] as const) : []
  return hosts.flatMap(({ address, addons: own = [] }) =>
    [...own, ...exporters].map(kind => ({ name: addonCertificateOf(address, kind), kind, address, role: roles[kind] })),
  )
}
