/** The names, ports and paths that a deployed cluster uses on its hosts. */

export const services = ['pd', 'node'] as const
export type Service = (typeof services)[number]

export const ports = {
  pd: { client: 2379, peer: 2380, status: 3380 },
  /** Those of the first store. A node skips taken ports for its further stores. */
  node: { client: 20160, status: 20180, grpc: 21160, storeStatus: 22160 },
} as const

export const hostPaths = {
  secret: '/etc/karst/cluster-secret',
  ca: '/etc/karst/tls/ca.pem',
  cert: '/etc/karst/tls/node.pem',
  key: '/etc/karst/tls/node-key.pem',
  /** `State.serial` at the last change of the host's files. */
  serial: '/etc/karst/cluster-serial',
  data: '/var/lib/karst',
  /** Holds the uploaded package, and during an upgrade the unpacked release. */
  staging: '/opt/karst-staging',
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

/** The drop-in that gives a node its disks. */
export const disksDropInOf = (address: string): string =>
  `/etc/systemd/system/${unitOf(address, 'node')}.d/karst-disks.conf`
/** The drop-in that keeps PD's sole founder from starting without its data. */
export const founderDropInOf = (address: string): string =>
  `/etc/systemd/system/${unitOf(address, 'pd')}.d/karst-founder.conf`
/** The drop-in that runs a PD member from the unpacked release during an upgrade. */
export const upgradeDropInOf = (address: string): string =>
  `/etc/systemd/system/${unitOf(address, 'pd')}.d/karst-upgrade.conf`
