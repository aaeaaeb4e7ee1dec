/** Finds the hosts of a cluster from some of them, without its folder, and reads what each has. It changes nothing. */
import { parseJsonAs } from '../common/encoding/json-shape.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import { shellWord } from '../common/shell.js'
import { forAll } from './executor.js'
import { copyPaths, hostCopy, type HostCopy } from './host-copy.js'
import {
  addonCertificatePaths,
  configPathOf,
  hostPaths,
  instanceOf,
  ports,
  services,
  unitOf,
  withoutPort,
  withPort,
  type Service,
} from './layout.js'
import { isActive, parseFacts, probeScript } from './probe.js'
import { pdHostsOf, usesTls, type DeployedHost } from './recovered-topology.js'
import { messageOf, refused } from './session.js'
import type { Remote } from './ssh.js'
import { hostsMax, isHostAddress, parseTopology, type Host } from './topology.js'

export interface ReadHost extends DeployedHost {
  readonly version: string
  readonly serial: number
  readonly hasPdData: boolean
  /** Its secret, TLS files, copy of the topology and `serviceMarks`, by path. */
  readonly files: ReadonlyMap<string, string>
}

export interface Discovery {
  /** The newest one. */
  readonly copy: HostCopy | undefined
  /** The cluster's hosts that could be read. */
  readonly hosts: readonly ReadHost[]
  /** Its other hosts, with the services that are known of them. */
  readonly skipped: readonly { readonly address: string; readonly services: readonly Service[] }[]
  /** Whether PD has confirmed the list of hosts. */
  readonly isConfirmed: boolean
}

/** The stores' hosts and the members' names. */
type Membership = Readonly<Record<'stores' | 'members', readonly string[]>>

/** A host has one of these files while it has the service. */
export const serviceMarks = {
  tidb: '/etc/karst-tidb/tidb.toml',
  api: '/etc/karst-api/access.toml',
  monitor: '/etc/karst-prometheus/prometheus.yml',
  backup: '/etc/karst-backup/job.json',
} as const

const wantedFiles = [
  ...Object.values(serviceMarks),
  ...[hostPaths.secret, hostPaths.ca, hostPaths.cert, hostPaths.key, hostPaths.access, ...Object.values(copyPaths)],
  ...(['tidb', 'api', 'monitor', 'exporter'] as const)
    .map(addonCertificatePaths)
    .flatMap(({ cert, key }) => [cert, key]),
]
const readLines = `for file in ${wantedFiles.join(' ')}; do [ -s "$file" ] && echo "file $file $(base64 -w 0 "$file")"; done`

const bareHost = (address: string, ssh = address): Host => ({
  address,
  ssh,
  services: [],
  addons: [],
  labels: {},
  disks: [],
  settings: { pd: {}, node: {}, tidb: {} },
})

async function readHost(remote: Remote, host: Host): Promise<ReadHost> {
  const { address } = host
  const facts = parseFacts(await remote.run(host, probeScript(address, [], [readLines])), [], 0, 0)
  // A service that was removed leaves its file behind.
  const configs = services
    .filter(service => facts.enabledUnits.includes(unitOf(address, service)) || isActive(facts, address, service))
    .map(service => [service, facts.texts.get(configPathOf(address, service))] as const)
    .filter(([, text]) => text !== undefined)
  const files = facts
    .lines('file')
    .map(([path = '', text = '']) => [path, Buffer.from(text, 'base64').toString()] as const)
  return {
    address,
    configs: Object.fromEntries(configs),
    version: facts.version,
    serial: facts.serial,
    hasPdData: facts.hasPdData,
    files: new Map(files),
  }
}

/** Runs `karst ctl` on a host, because only the hosts still have a certificate. @returns undefined if PD does not serve it */
async function membershipOf(remote: Remote, host: Host, read: ReadHost): Promise<Membership | undefined> {
  const pd = shellWord(
    pdHostsOf(read)
      .map(address => withPort(address, ports.pd.client))
      .join(),
  )
  const tls = usesTls([read])
    ? ` --ca-path ${hostPaths.ca} --cert-path ${hostPaths.cert} --key-path ${hostPaths.key}`
    : ''
  const script = ['store', 'status']
    .map(name => `karst ctl ${name} --json --pd ${pd}${tls} 2>/dev/null | tr -d '\\n'; echo`)
    .join('\n')
  const pages = (await remote.run(host, script)).split('\n').map(parseJson)
  const listOf = (key: string, at: number): Record<string, unknown>[] => {
    const page = pages.filter(one => one.ok)[at]?.value
    return isObject(page) && Array.isArray(page[key]) ? page[key].filter(isObject) : []
  }
  const stores = listOf('stores', 0)
  const members = listOf('members', 1)
  if (stores.length === 0 || members.length === 0) return undefined
  return {
    stores: stores.filter(({ state }) => state !== 'tombstone').map(({ address }) => withoutPort(String(address))),
    members: members.filter(({ role }) => role !== 'leaving').map(({ name }) => String(name)),
  }
}

function newestCopy(hosts: readonly ReadHost[]): HostCopy | undefined {
  const serialOf = ({ files }: ReadHost): number => Number(files.get(copyPaths.serial)) || 0
  for (const { files } of hosts.toSorted((left, right) => serialOf(right) - serialOf(left))) {
    const parsed = parseJsonAs(hostCopy, files.get(copyPaths.content) ?? '')
    if (parsed.ok) return parsed.value
  }
  return undefined
}

/** @param known  the hosts of a topology that the operator still has, for their ssh destinations @throws CommandError */
export async function discover(
  remote: Remote,
  seeds: readonly string[],
  skipped: readonly string[],
  known: readonly Host[],
): Promise<Discovery> {
  const read = [] as ReadHost[]
  const failures = new Map<string, string>()
  const tried = new Set<string>()
  let copy = undefined as HostCopy | undefined
  let live = undefined as Membership | undefined
  let described = known
  const hostOf = (address: string): Host => bareHost(address, described.find(host => host.address === address)?.ssh)
  for (let next = seeds; next.length > 0 && tried.size <= 2 * hostsMax;) {
    for (const address of next) tried.add(address)
    const found: ReadHost[] = []
    await forAll(
      next.filter(address => !skipped.includes(address)),
      address =>
        readHost(remote, hostOf(address)).then(
          one => void found.push(one),
          (error: unknown) => void failures.set(address, messageOf(error)),
        ),
    )
    read.push(...found)
    copy = newestCopy(read)
    described = [...known, ...(copy === undefined ? [] : parseTopology(copyPaths.content, copy.topology).hosts)]
    for (const one of found.filter(host => pdHostsOf(host).length > 0).slice(0, 2))
      live ??= await membershipOf(remote, hostOf(one.address), one)
    const named = [
      ...(copy?.hosts ?? []).map(host => host.address),
      ...read.flatMap(pdHostsOf),
      ...(live?.stores ?? []),
    ]
    next = [...new Set(named)].filter(address => isHostAddress(address) && !tried.has(address))
  }
  const servicesOf = (address: string): Service[] => {
    const isMember = live?.members.includes(instanceOf(address, 'pd')) ?? read.flatMap(pdHostsOf).includes(address)
    return services.filter(service => (service === 'pd' ? isMember : live?.stores.includes(address)))
  }
  // A removed host still has its files, and may be named in those of others.
  const belongs = (address: string): boolean =>
    copy?.hosts.some(host => host.address === address) === true ||
    (live === undefined && copy === undefined) ||
    (live !== undefined && servicesOf(address).length > 0)
  const addresses = [...tried].filter(belongs).sort((left, right) => left.localeCompare(right, 'en', { numeric: true }))
  const missing = addresses.flatMap(address => failures.get(address) ?? [])
  if (missing.length > 0) throw refused([...missing, 'If a host is down, leave it out with --skip ADDRESS'])
  const unknown = skipped.filter(address => !addresses.includes(address))
  if (unknown.length > 0) throw refused([`--skip takes hosts of the cluster, not ${unknown.join(', ')}`])
  return {
    copy,
    hosts: addresses.flatMap(address => read.filter(host => host.address === address)),
    skipped: addresses
      .filter(address => skipped.includes(address))
      .map(address => ({ address, services: servicesOf(address) })),
    isConfirmed: live !== undefined,
  }
}
