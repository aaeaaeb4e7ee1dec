/**
 * TiDB's files on a host.
 *
 * A new database has a root without a password. So the unit binds the SQL port to loopback until the file `open.env` exists, which
 * sql-password.ts writes after it has seen that root has one. If a TiDB with that file ever finds an empty cluster, `initialize.sql`
 * locks root before the port opens.
 */
import { addonCertificatePaths, addonNames, tidbPorts, withPort } from '../layout.js'
import { header, pdAddresses, tidbCallers, toml, type Credentials } from '../render.js'
import type { Host, Settings, Topology } from '../topology.js'
import {
  certificateFilesOf,
  hostNode,
  ownFilesOnly,
  packagedText,
  schemeOf,
  unitFileOf,
  type Daemon,
} from './daemon.js'

const name = addonNames.tidb

export const tidbPaths = {
  program: `/opt/${name}/tidb-server`,
  /** Says where the program came from. */
  origin: `/opt/${name}/origin`,
  admin: `/opt/${name}/tidb-admin.mjs`,
  config: `/etc/${name}/tidb.toml`,
  initialize: `/etc/${name}/initialize.sql`,
  seeds: `/etc/${name}/pd.env`,
  open: `/etc/${name}/open.env`,
  socket: `/run/${name}/tidb.sock`,
} as const

/** Takes the words of packaging/cluster/tidb-admin.mjs. */
export const adminCommand = `${hostNode} ${tidbPaths.admin} ${tidbPaths.socket} ${tidbPorts.sql}`

/** ALTER USER fails in this file, and TiDB only logs that. */
export const initializeSql = (user: string): string => `UPDATE mysql.user SET account_locked = 'Y' WHERE user = 'root';
FLUSH PRIVILEGES;
CREATE USER '${user}'@'localhost' IDENTIFIED WITH auth_socket;
GRANT ALL ON *.* TO '${user}'@'localhost';
`

function securitySettings(topology: Topology, credentials: Credentials): Settings {
  if (!topology.tls) return { 'security.auto-tls': true }
  const { ca, cert, key } = addonCertificatePaths('tidb')
  return {
    'security.cluster-ssl-ca': ca,
    'security.cluster-ssl-cert': cert,
    'security.cluster-ssl-key': key,
    'security.cluster-verify-cn': tidbCallers(topology, credentials),
    // With ssl-ca, TiDB would also require a certificate from every SQL client.
    'security.ssl-cert': cert,
    'security.ssl-key': key,
  }
}

const settingsOf = (host: Host, topology: Topology, credentials: Credentials): Settings => ({
  'temp-dir': `/var/lib/${name}/temp`,
  'tmp-storage-path': `/var/lib/${name}/spill`,
  ...Object.fromEntries(Object.entries(host.labels).map(([label, value]) => [`labels.${label}`, value])),
  ...host.settings.tidb,
  store: 'tikv',
  host: '127.0.0.1',
  'advertise-address': host.address,
  socket: tidbPaths.socket,
  'initialize-sql-file': tidbPaths.initialize,
  'status.status-host': host.address,
  ...securitySettings(topology, credentials),
})

const service = `Environment=SQL_HOST=127.0.0.1
EnvironmentFile=${tidbPaths.seeds}
EnvironmentFile=-${tidbPaths.open}
ExecStart=${tidbPaths.program} --config ${tidbPaths.config} --host \${SQL_HOST} -P ${tidbPorts.sql} --status ${tidbPorts.status} \
--path \${PD}
ExecReload=${adminCommand} reload-tls
WorkingDirectory=/var/lib/${name}
RuntimeDirectory=${name}
RuntimeDirectoryMode=0700
TimeoutStopSec=60s
LimitNOFILE=1048576
${ownFilesOnly}`

/** Beside a node, which has half of the memory. TiDB reads its cgroup's limit, and cancels queries at 80% of it. */
const memoryLimitOf = ({ services }: Host): string => (services.includes('node') ? '\nMemoryMax=40%' : '')

export const tidb: Daemon = {
  kind: 'tidb',
  title: 'TiDB',
  runsOn: host => host.addons.includes('tidb'),
  ports: () => Object.values(tidbPorts),
  files: (host, topology, credentials) => [
    ...(topology.tls ? certificateFilesOf('tidb', host.address, credentials, 'reload') : []),
    { path: tidbPaths.config, text: toml(settingsOf(host, topology, credentials)), needs: 'restart' },
    // A running TiDB discovers PD's members.
    { path: tidbPaths.seeds, text: `${header}\nPD=${pdAddresses(topology).join(',')}\n` },
    { path: tidbPaths.initialize, text: initializeSql(name) },
    { path: tidbPaths.admin, text: packagedText('packaging/cluster/tidb-admin.mjs') },
    unitFileOf(tidb, service + memoryLimitOf(host)),
  ],
  readyUrl: ({ address }, topology) => `${schemeOf(topology)}://${withPort(address, tidbPorts.status)}/status`,
}
