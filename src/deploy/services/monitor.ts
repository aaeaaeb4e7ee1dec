/**
 * Debian's Prometheus and node exporter, under units of their own.
 *
 * Debian starts both on every address as soon as they are installed, so their units are masked first. Neither can refuse a certificate
 * by its name, and a removed host keeps one that the CA has signed. So they trust a list of certificates in place of the CA.
 */
import { X509Certificate } from 'node:crypto'
import { isObject, parseJson } from '../../common/encoding/json.js'
import type { World } from '../executor.js'
import {
  addonCertificateOf,
  addonCertificatePaths,
  addonNames,
  tidbPorts,
  withoutPort,
  withPort,
  type AddonCertificateKind,
} from '../layout.js'
import { header, prometheusConfig, type Credentials } from '../render.js'
import { packageTools } from '../scripts.js'
import { hostsWith, type Host, type Topology } from '../topology.js'
import { apiEndpointOf } from './api.js'
import {
  certificateFilesOf,
  getCommand,
  ownFilesOnly,
  packagedText,
  schemeOf,
  unitFileOf,
  type Daemon,
  type ServiceFile,
} from './daemon.js'

/** Without TLS, nothing listens beyond loopback. */
const endpointOf = ({ address }: Host, { tls }: Topology, port: number): string =>
  withPort(tls ? address : '127.0.0.1', port)
const monitorCertificates = (topology: Topology): string[] =>
  hostsWith(topology, 'monitor').map(({ address }) => addonCertificateOf(address, 'monitor'))

/** A package that the operator has installed is left as it is. */
export const debianInstallScript = (name: string): string => `${packageTools}
if [ "$(dpkg-query --show --showformat '\${db:Status-Status}' ${name} 2>/dev/null)" != installed ]; then
  systemctl mask --quiet ${name}.service
  with_apt install ${name}
fi`

/**
 * The CAs, as certificates that expired in 1999. A server names the subjects of its list to a client, and browsers and Grafana send a
 * certificate only if its issuer is among them. Go does not check the signature of a listed certificate, but it does check its dates.
 */
export function expiredCopiesOf(bundle: string): string {
  const validity = /(\x17\x0d\d{12}Z)(?:(\x17\x0d)\d\d|(\x18\x0f)\d{4})\d{4}(?=\d{6}Z)/
  return (bundle.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [])
    .map(pem => new X509Certificate(pem).raw.toString('latin1'))
    .filter(der => validity.test(der))
    .map(der =>
      der.replace(
        validity,
        (_all, from: string, short?: string, long?: string) => `${from}${short ?? `${long!}19`}990101`,
      ),
    )
    .map(der => new X509Certificate(Buffer.from(der, 'latin1')).toString())
    .join('')
}

/** Another list needs a restart, which ends the connections of the clients that are no longer in it. */
function tlsFiles(
  kind: AddonCertificateKind,
  host: Host,
  credentials: Credentials,
  clients: readonly string[],
): ServiceFile[] {
  const [folder, { cert, key }] = [`/etc/${addonNames[kind]}`, addonCertificatePaths(kind)]
  const web = `${header}
tls_server_config:
  cert_file: ${cert}
  key_file: ${key}
  client_auth_type: RequireAndVerifyClientCert
  client_ca_file: ${folder}/clients.pem
`
  const listed = clients.map(credentials.pem).join('') + expiredCopiesOf(credentials.pem('ca'))
  return [
    ...certificateFilesOf(kind, host.address, credentials),
    { path: `${folder}/clients.pem`, text: listed, needs: 'restart' },
    { path: `${folder}/web.yml`, text: web, needs: 'restart' },
  ]
}

const webFlags = (kind: AddonCertificateKind, host: Host, topology: Topology, port: number): string =>
  `--web.listen-address=${endpointOf(host, topology, port)}${topology.tls ? ` --web.config.file=/etc/${addonNames[kind]}/web.yml` : ''}`

export const exporter: Daemon = {
  kind: 'exporter',
  title: 'the node exporter',
  debianPackage: 'prometheus-node-exporter',
  runsOn: (host, topology) =>
    topology.tls ? hostsWith(topology, 'monitor').length > 0 : host.addons.includes('monitor'),
  ports: ({ monitor }) => [monitor.exporterPort],
  files: (host, topology, credentials) => [
    ...(topology.tls
      ? tlsFiles('exporter', host, credentials, [
          addonCertificateOf(host.address, 'exporter'),
          ...monitorCertificates(topology),
        ])
      : []),
    // With ProtectSystem, it would report the file systems as read-only.
    unitFileOf(
      exporter,
      `ExecStart=/usr/bin/prometheus-node-exporter ${webFlags('exporter', host, topology, topology.monitor.exporterPort)}`,
    ),
  ],
  readyUrl: (host, topology) => `${schemeOf(topology)}://${endpointOf(host, topology, topology.monitor.exporterPort)}/`,
}

function alertingConfig({ monitor }: Topology): string {
  const entries = monitor.alertmanagers.map(text => {
    const { protocol, host, pathname } = new URL(text)
    return `    - ${JSON.stringify({ scheme: protocol.slice(0, -1), path_prefix: pathname, static_configs: [{ targets: [host] }] })}\n`
  })
  return entries.length === 0 ? '' : `alerting:\n  alertmanagers:\n${entries.join('')}`
}

export const prometheusUrl = (host: Host, topology: Topology): string =>
  `${schemeOf(topology)}://${endpointOf(host, topology, topology.monitor.port)}`

export const prometheusConfigPath = `/etc/${addonNames.monitor}/prometheus.yml`

export const prometheus: Daemon = {
  kind: 'monitor',
  title: 'Prometheus',
  debianPackage: 'prometheus',
  runsOn: host => host.addons.includes('monitor'),
  ports: ({ monitor }) => [monitor.port],
  files: (host, topology, credentials) => {
    const { monitor, clients, hosts, tls } = topology
    // Without TLS, Prometheus has no certificate with which to read their metrics.
    const apis = (tls ? hostsWith(topology, 'api') : []).map(one => apiEndpointOf(one, topology))
    const jobs = {
      ...(apis.length > 0 && { 'karst-api': apis }),
      'karst-tidb': hostsWith(topology, 'tidb').map(({ address }) => withPort(address, tidbPorts.status)),
      'karst-host': (tls ? hosts : [host]).map(one => endpointOf(one, topology, monitor.exporterPort)),
    }
    const command =
      `/usr/bin/prometheus --config.file=${prometheusConfigPath} --storage.tsdb.path=/var/lib/${addonNames.monitor} ` +
      `--storage.tsdb.retention.time=${monitor.retention} ${webFlags('monitor', host, topology, monitor.port)}`
    return [
      ...(tls
        ? tlsFiles('monitor', host, credentials, [
            addonCertificateOf(host.address, 'monitor'),
            ...Object.values(clients).flat(),
          ])
        : []),
      {
        path: prometheusConfigPath,
        text: prometheusConfig(topology, addonCertificatePaths('monitor'), jobs) + alertingConfig(topology),
        needs: 'reload',
      },
      { path: `/etc/${addonNames.monitor}/alerts.yml`, text: packagedText('ops/alerts.yml'), needs: 'reload' },
      unitFileOf(
        prometheus,
        `ExecStart=${command}\nExecReload=/bin/kill -HUP $MAINPID\nLimitNOFILE=65536\n${ownFilesOnly}`,
      ),
    ]
  },
  readyUrl: (host, topology) => `${prometheusUrl(host, topology)}/-/ready`,
}

interface Target {
  readonly labels: { readonly instance: string }
  readonly health: string
  readonly lastError: string
}

/**
 * The services of some hosts that a Prometheus has not scraped with success.
 * @throws CommandError
 */
export async function unscraped(
  { remote }: World,
  monitor: Host,
  topology: Topology,
  hosts: readonly Host[],
): Promise<string[]> {
  const url = `${prometheusUrl(monitor, topology)}/api/v1/targets?state=active`
  const parsed = parseJson(await remote.run(monitor, getCommand('monitor', url)))
  const data = parsed.ok && isObject(parsed.value) ? parsed.value['data'] : undefined
  const targets = (isObject(data) ? data['activeTargets'] : []) as readonly Target[]
  return hosts.flatMap(host => {
    const own = targets.filter(({ labels }) => withoutPort(labels.instance) === host.address)
    const isScraped = topology.tls || host.services.length > 0 || host.addons.includes('tidb')
    if (own.length === 0) return isScraped ? [`${host.address} is not among its targets`] : []
    return own.flatMap(({ labels, health, lastError }) =>
      health === 'up' ? [] : `${labels.instance}: ${lastError || 'not scraped yet'}`,
    )
  })
}
