/**
 * The files of `karst api` on a host. One certificate serves both its callers and its connections to the cluster.
 *
 * Applications get tokens, because this server does not read the cluster's list of withdrawn certificates. The only certificates that it
 * accepts are those of Prometheus, for its metrics, and they get new names after a withdrawal.
 */
import { X509Certificate } from 'node:crypto'
import { commonNameOf } from '../../transport/tls/credentials.js'
import { addonCertificateOf, addonCertificatePaths, addonNames, apiPort, withPort } from '../layout.js'
import { header, pdAddresses, type Credentials } from '../render.js'
import { hostsWith, type Host, type Topology } from '../topology.js'
import { certificateFilesOf, hostNode, ownFilesOnly, schemeOf, unitFileOf, type Daemon } from './daemon.js'

const folder = `/etc/${addonNames.api}`
export const apiAccessPath = `${folder}/access.toml`
const seedsPath = `${folder}/pd.env`

/** Without TLS, tokens must not leave the host. */
export const apiEndpointOf = ({ address }: Host, { tls }: Topology): string =>
  withPort(tls ? address : '127.0.0.1', apiPort)

function accessText(topology: Topology, { pem }: Credentials): string {
  const monitors = (topology.tls ? hostsWith(topology, 'monitor') : []).map(({ address }) =>
    commonNameOf(new X509Certificate(pem(addonCertificateOf(address, 'monitor')))),
  )
  // A caller of the topology cannot have a name with an underscore.
  const callers = { ...topology.apiCallers, ...(monitors.length > 0 && { karst_monitor: { certificates: monitors } }) }
  const lines = Object.entries(callers).flatMap(([name, lists]) =>
    Object.entries(lists).map(([key, list]) => `${name}.${key} = ${JSON.stringify(list)}`),
  )
  return [header, ...lines, ''].join('\n')
}

function serviceOf(host: Host, topology: Topology): string {
  const { ca, cert, key } = addonCertificatePaths('api')
  const tls = ` --ca-path ${ca} --cert-path ${cert} --key-path ${key} --https-cert ${cert} --https-key ${key} --https-client-ca ${ca}`
  const command = `${hostNode} /opt/karst/bin/karst.mjs api --pd \${PD} --access-file ${apiAccessPath}`
  return `EnvironmentFile=${seedsPath}
ExecStart=${command} --addr ${apiEndpointOf(host, topology)}${topology.tls ? tls : ''}
ExecReload=/bin/kill -HUP $MAINPID
TimeoutStopSec=60s
LimitNOFILE=65536
LimitCORE=0
${ownFilesOnly}`
}

export const api: Daemon = {
  kind: 'api',
  title: 'the HTTP API',
  runsOn: host => host.addons.includes('api'),
  ports: () => [apiPort],
  files: (host, topology, credentials) => [
    ...(topology.tls ? certificateFilesOf('api', host.address, credentials, 'reload') : []),
    { path: apiAccessPath, text: accessText(topology, credentials), needs: 'reload' },
    // A running server discovers PD's members.
    { path: seedsPath, text: `${header}\nPD=${pdAddresses(topology).join(',')}\n` },
    unitFileOf(api, serviceOf(host, topology)),
  ],
  readyUrl: (host, topology) => `${schemeOf(topology)}://${apiEndpointOf(host, topology)}/ready`,
}
