/** The checks that come before a change: of each host, and of an edited topology against the running cluster. */
import { createHash } from 'node:crypto'
import { isIP, SocketAddress } from 'node:net'
import { bytesText } from '../dashboard/format.js'
import { dataDirsKey, storesKey } from '../config/node-schema.js'
import { readToml } from '../config/toml.js'
import {
  apiV2Ports,
  configPathOf,
  dataPathOf,
  hostPaths,
  instanceOf,
  ports,
  services,
  unitOf,
  type Service,
} from './layout.js'
import { nodeOn, storesOn } from './live-cluster.js'
import { stateOf } from './probe.js'
import { dataDirsOf, type Credentials } from './render.js'
import type { DebianPackage } from './scripts.js'
import type { HostRecord, State } from './state.js'
import { serviceNames, type Survey, type Surveyed } from './steps.js'
import type { Topology } from './topology.js'

/** Beyond this difference, stores stop trusting their own clock. */
export const clockOffsetMsMax = 2_000
const freeBytesMin = 1 << 30
const openFilesMin = 18_000

export const sha256Of = (text: string): string => createHash('sha256').update(text).digest('hex')

/** Collects the findings of a plan. */
export class Findings {
  readonly problems: string[] = []
  readonly warnings: string[] = []

  refuse(address: string, text: string): void {
    this.problems.push(`${address}: ${text}`)
  }

  warn(address: string, text: string): void {
    this.warnings.push(`${address}: ${text}`)
  }
}

/** A key's value in the text of a configuration file. */
export const configuredValue = (text: string | undefined, key: string): unknown =>
  readToml(text ?? '').entries.find(({ path }) => path.join('.') === key)?.value

/** A key's value in the node's configuration file on the host. */
const deployedValue = ({ host, facts }: Surveyed, key: string): unknown =>
  configuredValue(facts.texts.get(configPathOf(host.address, 'node')), key)

const deployedDisks = (one: Surveyed): string[] => [deployedValue(one, dataDirsKey) ?? []].flat().map(String)

/** The disks that the host's node does not use yet. Only these are ever created: any other that is missing has failed. */
export const newDisksOf = (one: Surveyed): readonly string[] =>
  one.host.services.includes('node') ? dataDirsOf(one.host).filter(disk => !deployedDisks(one).includes(disk)) : []

export function checkClock(found: Findings, { host, facts }: Surveyed): void {
  const { min, max } = facts.clockOffsetMs
  if (min <= clockOffsetMsMax && max >= -clockOffsetMsMax) return
  const offset = min > 0 ? `${(min / 1_000).toFixed(1)} s ahead of` : `${(-max / 1_000).toFixed(1)} s behind`
  found.refuse(
    host.address,
    `its clock is ${offset} this machine's, and the limit is ${clockOffsetMsMax / 1_000} s: run NTP on both`,
  )
}

export function checkSystem(found: Findings, { host, facts }: Surveyed, { architecture }: DebianPackage): void {
  if (!facts.hasSystemd || facts.architecture === '')
    found.refuse(host.address, 'it needs systemd and dpkg. For other systems, `karst cluster render` writes the files')
  else if (facts.architecture !== architecture)
    found.refuse(host.address, `it is ${facts.architecture}, but the package is for ${architecture}`)
}

/** The secret tells this cluster's hosts from others. A host with another one may only be taken over if it has never run karst. */
export function checkOwner(
  found: Findings,
  { host, facts }: Surveyed,
  { secret, pem, earlierCas = [] }: Credentials,
): void {
  const signs = [
    ...facts.dataFolders.map(name => `${hostPaths.data}/${name}`),
    ...[...facts.units].flatMap(([unit, state]) => (state === 'inactive' ? [] : unit)),
    ...facts.enabledUnits,
    ...[...facts.disks].flatMap(([disk, { content }]) => (content === 'node' ? disk : [])),
  ]
  if (signs.length === 0) return
  if (facts.hashes.get(hostPaths.secret) === sha256Of(secret)) {
    if (pem('ca') === '' || [undefined, sha256Of(pem('ca')), ...earlierCas].includes(facts.hashes.get(hostPaths.ca)))
      return
    return found.refuse(
      host.address,
      `its ${hostPaths.ca} is not this folder's, and replacing it would lock out all clients: restore the folder tls from your copy. ` +
        'If that is lost, run `karst cluster recover` with a new folder',
    )
  }
  found.refuse(
    host.address,
    `it has ${[...new Set(signs)].join(', ')}, but not this cluster's secret in ${hostPaths.secret}, so it may belong to another ` +
      "cluster. Check --cluster. If the host was reinstalled and has this cluster's data, copy cluster-secret there; " +
      'otherwise disable the units and move the data away',
  )
}

/** An older copy of the folder would bring back old settings and certificates, and clients that were locked out. */
export function checkSerial(found: Findings, state: State, { hosts }: Survey): void {
  const ahead = hosts.filter(({ facts }) => facts.dataFolders.length > 0 && facts.serial > (state.serial ?? 0))
  if (ahead.length > 0)
    found.problems.push(
      `another copy of this folder has changed ${ahead.map(({ host }) => host.address).join(', ')} since: use that copy. ` +
        `If it is lost, delete ${hostPaths.serial} on those hosts, and read the plan carefully`,
    )
}

/** A copy of the folder that predates a host would leave that host out of an upgrade or a renewal. */
export function checkUnknownHosts(
  found: Findings,
  known: readonly { readonly address: string }[],
  { live }: Survey,
): void {
  const addresses = known.map(({ address }) => address)
  const unknown = [
    ...(live?.members ?? [])
      .filter(({ name, role }) => role !== 'leaving' && !addresses.some(address => instanceOf(address, 'pd') === name))
      .map(({ name }) => `the PD member ${name}`),
    ...(live?.nodes ?? [])
      .flatMap(node => node.stores)
      .filter(({ host, isOffline }) => !isOffline && !addresses.includes(host))
      .map(({ id, host }) => `store ${id} on ${host}`),
  ]
  if (unknown.length > 0)
    found.problems.push(
      `the cluster has ${unknown.join(', ')}, which this folder does not know. Use the newest copy of the folder, ` +
        'or remove what was added by hand',
    )
}

const canonical = (ip: string): string =>
  isIP(ip) === 6 ? new SocketAddress({ address: ip, family: 'ipv6' }).address : ip

function checkAddress(found: Findings, { host: { address }, facts }: Surveyed): void {
  const ip = canonical(isIP(address) ? address : facts.resolvedAddress)
  if (facts.ownAddresses.includes(ip)) return
  const meaning =
    ip === ''
      ? 'does not resolve on the host'
      : `${ip === address ? 'is' : `means ${ip} on the host, which is`} not its own`
  found.refuse(
    address,
    `this address ${meaning}. Use one of ${facts.ownAddresses.join(', ')}, and set \`ssh\` if ssh needs another`,
  )
}

export function checkNewDisks(found: Findings, one: Surveyed): void {
  const { host, facts } = one
  for (const disk of newDisksOf(one)) {
    const { content, freeBytes, mountPoint } = facts.disks.get(disk)!
    const isOwn = disk === dataPathOf(host.address, 'node')
    if (content === 'missing' && !isOwn)
      found.refuse(host.address, `the parent folder of ${disk} does not exist: mount the disk`)
    else if (content === 'other') found.refuse(host.address, `${disk} has other files: name a new or empty folder`)
    else if (freeBytes < freeBytesMin)
      found.refuse(
        host.address,
        `${disk} has ${bytesText(freeBytes)} free, and needs at least ${bytesText(freeBytesMin)}`,
      )
    else if (mountPoint === '/' && !isOwn)
      found.warn(host.address, `${disk} is on the root file system. Is its disk mounted?`)
  }
}

/** Whether a host can run its services. */
export function checkHost(found: Findings, one: Surveyed, { apiV2 }: Topology): void {
  const { host, facts } = one
  checkClock(found, one)
  checkAddress(found, one)
  checkNewDisks(found, one)
  for (const service of host.services) {
    if (!['inactive', 'failed'].includes(stateOf(facts, host.address, service))) continue
    const needed = [...Object.values(ports[service]), ...(apiV2 ? [apiV2Ports[service]] : [])]
    for (const port of needed.filter(port => facts.listeningPorts.includes(port)))
      found.refuse(host.address, `${serviceNames[service]} needs port ${port}, which is in use: see \`ss -ltnp\` there`)
  }
  if (facts.openFilesMax < openFilesMin)
    found.warn(
      host.address,
      `systemd may open ${facts.openFilesMax} files. Below ${openFilesMin}, karst accepts fewer connections`,
    )
}

/** Two entries for one machine would put two replicas of a region on it. */
export function checkDistinct(found: Findings, hosts: readonly Surveyed[]): void {
  const seen = new Map<string, string>()
  for (const { host, facts } of hosts) {
    const key = facts.ownAddresses.join()
    if (seen.has(key)) found.refuse(host.address, `it is the same machine as ${seen.get(key)}`)
    else seen.set(key, host.address)
  }
}

const unconfirmed = 'PD does not serve, so it cannot confirm that this loses no data. Undo the edit until PD is back'

const unfounded =
  'PD has not served yet, but its members keep their first list. To choose others, stop the karst units on every host, ' +
  `and move the contents of ${hostPaths.data} away`

/** Refuses to drop a service that is still in the cluster. @returns the services that are no longer in the topology */
export function checkRemoval(
  found: Findings,
  record: HostRecord,
  kept: readonly Service[],
  { live }: Survey,
  isFounded: boolean,
): Service[] {
  const { address } = record
  const removed = services.filter(service => record.services.includes(service) && !kept.includes(service))
  for (const service of removed) {
    const member = instanceOf(address, 'pd')
    const node = nodeOn(live?.nodes ?? [], address)
    const own = node?.stores.filter(store => store.host === address) ?? []
    const commands =
      service === 'pd'
        ? (live?.members ?? []).flatMap(({ name }) => (name === member ? `member remove ${member}` : []))
        : own.length === node?.stores.length
          ? [`node remove ${node.name} --wait`]
          : own.map(store => `store remove ${store.id} --wait`)
    const what = `${serviceNames[service]} is no longer in the topology`
    if (live === undefined) found.refuse(address, `${what}. ${isFounded ? unconfirmed : unfounded}`)
    else if (commands.length > 0)
      found.refuse(
        address,
        `${what}, but still in the cluster. First run ${commands.map(text => `\`karst ctl ${text}\``).join(' and ')}`,
      )
    else if (kept.length === 0)
      found.warn(
        address,
        `${what}, and its data stays. On the host, run: systemctl disable --now ${unitOf(address, service)}`,
      )
  }
  return removed
}

/** A service without its data, as on a reinstalled host, can start only after PD has given up the old member or stores. */
export function checkLostData(found: Findings, { host, facts }: Surveyed, { live }: Survey): void {
  if (live === undefined) return
  const { address, services: wanted } = host
  const advice = (commands: readonly string[]): string =>
    `Mount its disk. If the data is lost for good, run ${commands.map(text => `\`karst ctl ${text}\``).join(' and ')}`
  const member = instanceOf(address, 'pd')
  const isVoter = live.members.some(({ name, role = 'voter' }) => name === member && role === 'voter')
  if (wanted.includes('pd') && isVoter && !facts.hasPdData)
    found.refuse(address, `the data of the PD member is missing. ${advice([`member replace ${member}`])}`)
  const stores = storesOn(live.nodes, address)
  if (wanted.includes('node') && stores.length > 0 && ![...facts.disks.values()].some(disk => disk.content === 'node'))
    found.refuse(address, `the data of the node is missing. ${advice(stores.map(({ id }) => `store offline ${id}`))}`)
}

/** Refuses the edits that would make a node drain and delete stores, or lose sight of them. */
export function checkShrinking(found: Findings, one: Surveyed, { live }: Survey): void {
  const { host, facts } = one
  if (!host.services.includes('node') || deployedDisks(one).length === 0) return
  const stores = storesOn(live?.nodes ?? [], host.address)
  for (const disk of deployedDisks(one).filter(disk => !dataDirsOf(host).includes(disk))) {
    // A disk that was not probed is one that this folder does not know. One that looks empty may only be unmounted.
    const hasData = (facts.disks.get(disk)?.content ?? 'node') === 'node'
    if (!hasData && live !== undefined && stores.every(store => store.responds)) continue
    found.refuse(
      host.address,
      `the node ${hasData ? 'has' : 'may have'} data in ${disk}, which is not in \`disks\`: list it there. To retire a disk, ` +
        'run `karst ctl store remove ID --wait` for each of its stores, and then move its folder away',
    )
  }
  const wanted = Number(host.settings.node[storesKey] ?? 0)
  if (wanted === 0 || wanted === Number(deployedValue(one, storesKey))) return
  const ids = stores.map(({ id }) => id)
  if (live === undefined && [...facts.disks.values()].some(disk => disk.content === 'node'))
    found.refuse(host.address, `${storesKey} has changed. ${unconfirmed}`)
  if (ids.length <= wanted) return
  const commands = ids.slice(wanted).map(id => `\`karst ctl store remove ${id} --wait\``)
  found.refuse(
    host.address,
    `${storesKey} is ${wanted}, but the node has ${ids.length} stores. First run ${commands.join(' and ')}`,
  )
}
