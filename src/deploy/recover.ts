/**
 * `karst cluster recover`: rebuilds a lost folder from the hosts.
 *
 * The hosts have everything but the keys of the CA and of the clients, so a new CA must follow (trust-operations.ts). The state is
 * written last. Until then the folder counts as lost, and the command starts over when it is run again.
 */
import { existsSync, mkdtempSync, renameSync } from 'node:fs'
import { basename, isAbsolute, join, resolve } from 'node:path'
import { readFileIfThere } from '../runtime/files/files.js'
import { readText } from '../runtime/files/text-file.js'
import { parseAccessList, type AccessList } from '../security/access-list.js'
import { commonNameOf } from '../transport/tls/credentials.js'
import { floorRelease } from '../wire/features.js'
import { certificatesIn, writing } from './certificates.js'
import { sha256Of } from './checks.js'
import { isBelowFloor } from './floor.js'
import { topologyPath, writeFiles } from './folder.js'
import { addonCertificatePaths, addonCertificates, dataPathOf, hostPaths } from './layout.js'
import { recovered } from './migrations/shared-name.js'
import { discover, serviceMarks, type Discovery, type ReadHost } from './recover-survey.js'
import { foundersOf, hostSection, namesOf, recordOf, settingLines, topologyOf, usesTls } from './recovered-topology.js'
import { certificateOf, toml, type RenderedFile } from './render.js'
import { refused } from './session.js'
import type { Remote } from './ssh.js'
import { secretPath, statePath, tlsFolder, type HostRecord, type State } from './state.js'
import { parseTopology, type Topology } from './topology.js'
import { tenantsOf } from './topology-grants.js'
import { initialTrust, type Trust } from './trust.js'

export interface RecoveryInput {
  readonly path: string
  readonly remote: Remote
  /** How `remote` reaches the hosts. */
  readonly ssh: Topology['ssh']
  readonly seeds: readonly string[]
  readonly skipped: readonly string[]
}

export interface Recovery {
  readonly lines: readonly string[]
  readonly warnings: readonly string[]
  readonly write: () => void
}

const json = (value: unknown): string => `${JSON.stringify(value, null, 2)}\n`
const textsOf = (hosts: readonly ReadHost[], path: string): string[] => [
  ...new Set(hosts.flatMap(({ files }) => files.get(path) ?? [])),
]

/** A host's own files decide, because a halted `deploy` has changed them after the copy was written. */
function stateOf({ copy, hosts, skipped }: Discovery): State {
  const founders = foundersOf(hosts) ?? copy?.founders
  const copied = (address: string): HostRecord | undefined => copy?.hosts.find(host => host.address === address)
  const unread = skipped.map(({ address, services }): HostRecord => {
    // A founder that is taken for a joined member could take itself for PD's only voter.
    if (founders === undefined && services.includes('pd'))
      throw refused([
        `${address}: only this host can tell whether it has founded PD. Bring it back, or remove its member`,
      ])
    const disks = [dataPathOf(address, 'node')]
    const joins = founders?.includes(address) !== true
    return copied(address) ?? { address, services: services.length > 0 ? services : ['node'], disks, joins }
  })
  const read = hosts.flatMap((host): HostRecord[] => {
    const own = recordOf(host)
    const known = copied(host.address)
    if (known === undefined) return own.services.length > 0 ? [own] : []
    return [
      own.services.length > 0 && known.services.every(service => own.services.includes(service))
        ? { ...known, ...own }
        : known,
    ]
  })
  return {
    format: 1,
    serial: Math.max(...hosts.map(host => host.serial)),
    tls: usesTls(hosts),
    isFounded: true,
    founders: founders ?? [],
    hosts: [...read, ...unread],
    pendingRestarts: [],
    isRestarting: false,
    interrupted: null,
  }
}

function accessListOf(text: string): AccessList {
  try {
    return parseAccessList(text)
  } catch (error) {
    throw refused([`${hostPaths.access} is damaged on a host: ${(error as Error).message}. Copy it from another host`])
  }
}

/** What any host has withdrawn stays withdrawn. */
function trustOf(hosts: readonly ReadHost[]): Trust {
  const lists = textsOf(hosts, hostPaths.access).map(accessListOf)
  const entries = lists.flatMap(list => Object.entries(list.withdrawn))
  const withdrawn = Object.fromEntries(entries.sort(([, left], [, right]) => Date.parse(left) - Date.parse(right)))
  const names = textsOf(hosts, hostPaths.cert)
    .flatMap(text => certificatesIn(text).slice(0, 1))
    .map(commonNameOf)
  const addons = (role: 'admin' | 'read-only'): string[] => namesOf(hosts, role).filter(name => name.includes('@'))
  return {
    ...initialTrust,
    ...recovered(names),
    listed: { admin: addons('admin'), 'read-only': addons('read-only') },
    withdrawn,
    withdrawnIssuers: [...new Set(lists.flatMap(list => list.withdrawnIssuers))],
    earlierCas: textsOf(hosts, hostPaths.ca).map(sha256Of),
  }
}

function tlsFiles(hosts: readonly ReadHost[], topology: Topology): RenderedFile[] {
  const trust = trustOf(hosts)
  // The hosts differ if the folder was lost during a change of the CA, or if one was skipped by it.
  const authorities = textsOf(hosts, hostPaths.ca)
    .flatMap(certificatesIn)
    .filter(({ subject }) => !trust.withdrawnIssuers.includes(subject.replaceAll('\n', ', ')))
  const pairs = [
    ...hosts.map(({ address }) => ({ address, name: certificateOf(address), paths: hostPaths })),
    ...addonCertificates(topology).map(one => ({ ...one, paths: addonCertificatePaths(one.kind) })),
  ]
  return [
    { path: 'tls/ca.pem', text: [...new Set(authorities.map(String))].join('') },
    { path: 'tls/trust.json', text: json(trust) },
    ...pairs.flatMap(({ address, name, paths }): RenderedFile[] => {
      const { files } = hosts.find(host => host.address === address) ?? {}
      const cert = files?.get(paths.cert)
      const key = files?.get(paths.key)
      if (cert === undefined || key === undefined) return []
      return [
        { path: `tls/${name}.pem`, text: cert },
        { path: `tls/${name}-key.pem`, text: key, isPrivate: true },
      ]
    }),
  ]
}

/** The operator's own topology, the hosts' copy, or one that is derived. Hosts that it lacks are appended. */
function topologyText({ path, ssh }: RecoveryInput, { copy, hosts }: Discovery, state: State): string {
  const deployed = state.hosts.map(
    ({ address }) => hosts.find(host => host.address === address) ?? { address, configs: {} },
  )
  const text = readFileIfThere(topologyPath(path)) ?? copy?.topology ?? topologyOf(deployed, state.hosts, ssh)
  const listed = parseTopology(topologyPath(path), text).hosts.map(host => host.address)
  return (
    text +
    deployed.map((host, at) => (listed.includes(host.address) ? '' : hostSection(host, state.hosts[at]!))).join('')
  )
}

/** `deploy` writes the copy last, so after a halt a host has more than the copy says. */
function lackedBy(topology: Topology, { address, configs, files }: ReadHost): string[] {
  const host = topology.hosts.find(one => one.address === address)!
  const keys = host.services.flatMap(service => {
    const wanted = settingLines(toml(host.settings[service]))
    return settingLines(configs[service]).flatMap(line =>
      wanted.includes(line) ? [] : `${service}.${line.split(' = ')[0]!}`,
    )
  })
  const listed: readonly string[] = [...host.addons, ...(topology.backup === undefined ? [] : ['backup'])]
  const unlisted = Object.entries(serviceMarks).filter(([name, path]) => files.has(path) && !listed.includes(name))
  return [...unlisted.map(([name]) => `the service ${name}`), ...keys]
}

/** The topology may name a file that was in the lost folder. */
function sshConfigFile({ path, ssh }: RecoveryInput, { ssh: { config } }: Topology): RenderedFile[] {
  if (config === undefined || existsSync(resolve(path, config))) return []
  if (ssh.config !== undefined && !isAbsolute(config) && basename(config) === config)
    return [{ path: config, text: readText(ssh.config), isPrivate: true }]
  throw refused([`the topology's ssh.config is ${resolve(path, config)}: create that file`])
}

/** Reads the hosts, and changes nothing until `write` is called. @throws CommandError */
export async function planRecovery(input: RecoveryInput): Promise<Recovery> {
  const { path, remote, seeds, skipped } = input
  const own = readFileIfThere(topologyPath(path))
  const found = await discover(
    remote,
    seeds,
    skipped,
    own === undefined ? [] : parseTopology(topologyPath(path), own).hosts,
  )
  const { hosts, copy, isConfirmed } = found
  const secrets = textsOf(
    hosts.filter(host => Object.keys(host.configs).length > 0),
    hostPaths.secret,
  )
  if (secrets.length > 1)
    throw refused([
      `the hosts ${hosts.map(host => host.address).join(', ')} have different cluster secrets: name hosts of one cluster`,
    ])
  if (secrets.length === 0 || !hosts.some(host => host.hasPdData))
    throw refused([
      `no cluster of \`karst cluster\` was found from ${seeds.join(', ')}: name a PD host by its address in the topology`,
    ])
  const state = stateOf(found)
  const text = topologyText(input, found, state)
  const topology = parseTopology(topologyPath(path), text)
  if (topology.tls !== state.tls)
    throw refused([`the hosts have tls = ${state.tls}: correct or delete ${topologyPath(path)}`])
  // If only the state was lost, the CA need not change. Other keys, as from a `deploy` that was refused, are moved aside.
  const hasKey = existsSync(join(tlsFolder(path), 'ca-key.pem'))
  const keepsCa = hasKey && textsOf(hosts, hostPaths.ca).join() === readFileIfThere(join(tlsFolder(path), 'ca.pem'))
  // A new CA needs hosts that report their files, and their upgrade needs the CA.
  const old = state.tls && !keepsCa ? hosts.find(({ version }) => isBelowFloor(version)) : undefined
  if (old !== undefined)
    throw refused([
      `${old.address}: karst ${old.version} is older than ${floorRelease}. Recover the folder with the command of karst ` +
        `${floorRelease}, and then upgrade`,
    ])
  const foreign = [
    ...(hasKey && !keepsCa ? [tlsFolder(path)] : []),
    ...([undefined, secrets[0]].includes(readFileIfThere(secretPath(path))) ? [] : [secretPath(path)]),
  ]
  // `deploy` withdraws the grants of these names once they leave the topology. A halted one may have made grants that the copy lacks.
  const tenants = [...new Set([...(copy?.tenants ?? []), ...tenantsOf(topology.grants)])]
  const files: RenderedFile[] = [
    { path: 'topology.toml', text, isPrivate: true },
    ...sshConfigFile(input, topology),
    { path: 'cluster-secret', text: secrets[0]!, isPrivate: true },
    ...(state.tls ? tlsFiles(hosts, topology) : []),
    { path: basename(statePath(path)), text: json({ ...state, ...(tenants.length > 0 && { tenants }) }) },
  ]
  const isDerived = own === undefined && copy === undefined
  return {
    lines: [
      `rebuild ${path} for the hosts ${state.hosts.map(host => host.address).join(', ')}`,
      ...foreign.map(one => `move ${one}, which is not the hosts', into a folder before-recover-*`),
      ...(state.tls && !keepsCa
        ? ["trust a new CA beside the lost one, and issue the clients' certificates with it"]
        : []),
    ],
    warnings: [
      ...(isDerived
        ? [
            "the hosts have no copy of the topology, so it is derived from their files. Add tidb.hosts and each host's ssh again",
          ]
        : []),
      ...hosts.flatMap(host => {
        const lacked = state.hosts.some(({ address }) => address === host.address) ? lackedBy(topology, host) : []
        return lacked.length === 0
          ? []
          : `${host.address}: the topology lacks or differs in ${lacked.join(', ')}. ` +
              'Correct it before `deploy` or `replace-ca --finish`'
      }),
      ...(topology.hosts.some(host => host.addons.includes('tidb'))
        ? ["no host has root's SQL password. If it is lost too, run `karst cluster reset-sql-password`"]
        : []),
      ...(isConfirmed
        ? []
        : ['PD does not serve, so it cannot confirm that no host is missing. Name any other host in the command']),
      ...(isDerived
        ? skipped.map(
            address => `${address}: its labels, disks and settings are unknown. Add them before you deploy to it`,
          )
        : []),
    ],
    write: () => {
      writing(path, () => {
        const aside = foreign.length === 0 ? '' : mkdtempSync(join(path, 'before-recover-'))
        for (const one of foreign) renameSync(one, join(aside, basename(one)))
      })
      writeFiles(path, files)
    },
  }
}
