/** Plans a deployment: the difference between the topology and what the hosts have. */
import {
  checkDistinct,
  checkHost,
  checkLostData,
  checkOwner,
  checkRemoval,
  checkSerial,
  checkShrinking,
  checkSystem,
  checkUnknownHosts,
  Findings,
  newDisksOf,
  sha256Of,
} from './checks.js'
import { checkFeasible } from './feasibility.js'
import { isOlder, packageProblems } from './floor.js'
import { configPathOf, dataPathOf, instanceOf, services as allServices, type Service } from './layout.js'
import { finishPlan, rollingOrder, runningOf, startStages, stopOf } from './plan-rolling.js'
import { dataDirsOf, hostFiles, type Credentials, type RenderedFile } from './render.js'
import type { DebianPackage } from './scripts.js'
import { settingChanges } from './setting-events.js'
import { startCheckSteps } from './start-check.js'
import { addressesOf, type HostRecord, type State } from './state.js'
import type { Plan, Step, Survey, Surveyed } from './steps.js'
import type { Topology } from './topology.js'

export interface DeployInput {
  readonly topology: Topology
  readonly state: State | undefined
  /** A host of the topology that is missing here is left alone. */
  readonly survey: Survey
  readonly credentials: Credentials
  /** Needed only for hosts that lack karst. */
  readonly release: DebianPackage | undefined
  readonly force: boolean
}

export const tlsProblem = ({ tls }: Topology, state: State | undefined): string[] =>
  state === undefined || state.tls === tls
    ? []
    : [
        `tls was ${state.tls} at the first deployment. A port serves either TLS or plaintext, so it cannot change host by host`,
      ]

/** The state for a topology. PD's first members are its founders, and all later ones join. */
export function stateFor(topology: Topology, before: State | undefined): State {
  const joins = (address: string): boolean =>
    before !== undefined &&
    (before.hosts.find(host => host.address === address && host.services.includes('pd'))?.joins ?? true)
  return {
    format: 1,
    tls: topology.tls,
    isFounded: false,
    founders: addressesOf(topology, 'pd'),
    pendingRestarts: [],
    isRestarting: false,
    interrupted: null,
    ...before,
    hosts: topology.hosts.map(host => ({
      address: host.address,
      services: host.services,
      ...(host.addons.length > 0 && { addons: host.addons }),
      disks: dataDirsOf(host),
      joins: joins(host.address),
    })),
  }
}

const linesOf = (text: string): string[] => text.split('\n').filter(line => line !== '' && !line.startsWith('#'))
/** A running service discovers PD's members, and needs their list only when it starts. */
const isSeedList = (line: string): boolean => /^[-+] (join|pd\.endpoints) = /.test(line)

/** The step that brings a host's files up to date, if they are not. */
export function configureStep(
  one: Surveyed,
  wanted: readonly RenderedFile[],
): (Step & { kind: 'configure' }) | undefined {
  const { host, facts } = one
  const files = wanted.filter(({ path, text }) => facts.hashes.get(path) !== sha256Of(text))
  if (files.length === 0) return undefined
  const difference = ({ path, text }: RenderedFile): string[] => {
    const before = linesOf(facts.texts.get(path) ?? '')
    const after = linesOf(text)
    return [
      ...before.filter(line => !after.includes(line)).map(line => `- ${line}`),
      ...after.filter(line => !before.includes(line)).map(line => `+ ${line}`),
    ]
  }
  return {
    kind: 'configure',
    host,
    files,
    newDisks: host.disks.length > 0 && files.some(file => file.service === 'node') ? newDisksOf(one) : [],
    settings: settingChanges(one, files),
    outdates: allServices.filter(
      service =>
        facts.texts.has(configPathOf(host.address, service)) &&
        files.some(file => file.service === service && !difference(file).every(isSeedList)),
    ),
    changes: files.filter(({ path }) => facts.texts.has(path)).flatMap(difference),
  }
}

/** A new host gets a version that the cluster runs. Only `upgrade` changes that of a host with data. */
function installSteps(found: Findings, { survey, release }: DeployInput): Step[] {
  const inUse = survey.hosts.filter(({ facts }) => facts.version !== '' && facts.dataFolders.length > 0)
  const versions = [...new Set(inUse.flatMap(({ facts }) => [facts.version, facts.stagedPdVersion || []].flat()))]
  const version = release?.version ?? versions[0] ?? survey.hosts[0]?.facts.version
  found.problems.push(...packageProblems(version ?? ''))
  const unfinished = `an upgrade is unfinished, and the hosts have karst ${versions.join(' and ')}: run \`karst cluster upgrade PACKAGE\``
  // An upgrade that has halted may need another setting or a replacement for a host, so it does not block a deployment.
  if (inUse.some(({ facts }) => !facts.isPackageWhole)) found.problems.push(unfinished)
  else if (versions.length > 1) found.warnings.push(unfinished)
  if (versions.length > 0 && !versions.some(other => other === version))
    found.problems.push(
      `the cluster runs karst ${versions.join(' and ')}, not ${version}: pass that package, or run \`karst cluster upgrade PACKAGE\``,
    )
  const olderPd = inUse
    .flatMap(({ facts }) => (facts.hasPdData ? facts.stagedPdVersion || facts.version : []))
    .find(other => version !== undefined && versions.includes(version) && isOlder(other, version))
  return survey.hosts.flatMap((one): Step[] => {
    if (inUse.includes(one)) return []
    if (olderPd !== undefined && one.host.services.includes('node'))
      found.refuse(one.host.address, `its stores must not be newer than PD: pass the package of karst ${olderPd}`)
    if (one.facts.isPackageWhole && one.facts.version === version) return []
    if (release !== undefined) return [{ kind: 'install', host: one.host, release }]
    found.refuse(
      one.host.address,
      `it needs karst${version ? ` ${version}` : ''}: run \`karst cluster deploy PACKAGE\``,
    )
    return []
  })
}

/**
 * A member that has lost its data must join the others: with `initial-cluster` it could found a second cluster. But a
 * founder that gets `join` and then finds its data again takes itself for the only voter. So a founder changes to `join`
 * only while PD serves, because `checkLostData` then requires that PD has given up the old member.
 */
function rejoinLostMembers(
  found: Findings,
  state: State,
  before: State | undefined,
  { hosts, live }: Survey,
): HostRecord[] {
  const members = hosts.filter(({ host }) => host.services.includes('pd'))
  const lost = members.filter(({ facts }) => state.isFounded && !facts.hasPdData).map(({ host }) => host.address)
  for (const { host, facts } of members) {
    if (before !== undefined && facts.hasPdData && !addressesOf(before, 'pd').includes(host.address))
      found.refuse(
        host.address,
        `a new PD member needs an empty ${dataPathOf(host.address, 'pd')}: move that folder away`,
      )
  }
  if (live !== undefined)
    return state.hosts.map(host => (lost.includes(host.address) ? { ...host, joins: true } : host))
  if (lost.length > 0 && lost.length === members.length) {
    found.problems.push(
      'no PD member has data. Mount the disks, rebuild PD with karst ctl recover-pd, or use a new folder for a new cluster',
    )
  }
  for (const { address } of state.hosts.filter(host => !host.joins && lost.includes(host.address)))
    found.refuse(
      address,
      'the data of the PD member is missing, and PD does not serve. Mount its disk, or start the other members',
    )
  return [...state.hosts]
}

/** A service that runs gets its file just before its restart, so that a bad setting reaches only one host. */
function hostSteps(
  { topology, survey, credentials }: DeployInput,
  state: State,
): { checks: Step[]; early: Step[]; rolling: Record<Service, Step[]> } {
  const checks = [] as Step[]
  const early = [] as Step[]
  const rolling = { pd: [] as Step[], node: [] as Step[] }
  for (const one of rollingOrder({ state, survey })) {
    const { host } = one
    const files = hostFiles(topology, state, host, credentials)
    const running = runningOf(one)
    const changed = configureStep(one, files)?.outdates ?? []
    const isOutdated = (service: Service): boolean =>
      changed.includes(service) || state.pendingRestarts.includes(instanceOf(host.address, service))
    const services = host.services.filter(service => !running.includes(service) || isOutdated(service))
    checks.push(...startCheckSteps(one, { services, files }))
    // The files that belong to no service are written with the first that do.
    const first = running.length === host.services.length ? rolling.pd : early
    const listOf = ({ service }: RenderedFile): Step[] =>
      service !== undefined && running.includes(service) ? rolling[service] : first
    for (const list of [early, rolling.pd, rolling.node]) {
      const configure = configureStep(
        one,
        files.filter(file => listOf(file) === list),
      )
      if (configure !== undefined) list.push(configure)
    }
    for (const service of running.filter(isOutdated))
      rolling[service].push({ kind: 'restart', ...stopOf(one, [service]) })
  }
  return { checks, early, rolling }
}

export function planDeployment(input: DeployInput): Plan {
  const { topology, survey, credentials, release, force } = input
  const found = new Findings()
  const surveyed = (address: string): Surveyed | undefined => survey.hosts.find(({ host }) => host.address === address)
  // Until a service has started, the topology may still change freely.
  const isBlank =
    input.state?.isFounded !== true &&
    survey.hosts.length === topology.hosts.length &&
    survey.hosts.every(({ facts }) => facts.dataFolders.length === 0)
  const before = isBlank ? undefined : input.state
  found.problems.push(...tlsProblem(topology, before))
  checkDistinct(found, survey.hosts)
  checkFeasible(found, topology, survey)
  if (input.state !== undefined) checkSerial(found, input.state, survey)
  checkUnknownHosts(found, [...topology.hosts, ...(before?.hosts ?? [])], survey)
  if (input.state === undefined && survey.hosts.some(({ facts }) => facts.hasPdData))
    found.problems.push(
      'the hosts have a cluster, but this folder has no state.json: restore your copy of the folder, or run `karst cluster recover`',
    )
  for (const one of survey.hosts) {
    if (release !== undefined) checkSystem(found, one, release)
    checkOwner(found, one, credentials)
    checkHost(found, one, topology)
    checkShrinking(found, one, survey)
    checkLostData(found, one, survey)
  }
  const disabling = (before?.hosts ?? []).flatMap((record): Step[] => {
    const kept = topology.hosts.find(host => host.address === record.address)?.services ?? []
    const removed = checkRemoval(found, record, kept, survey, before?.isFounded === true)
    const one = surveyed(record.address)
    return one === undefined ? [] : removed.map(service => ({ kind: 'disable', host: one.host, service }))
  })
  const next = { ...stateFor(topology, before), isFounded: before?.isFounded === true || survey.live !== undefined }
  const instances = next.hosts.flatMap(({ address, services }) => services.map(service => instanceOf(address, service)))
  const state: State = {
    ...next,
    // A host without data may have files from an earlier attempt.
    serial: Math.max(input.state?.serial ?? 0, ...survey.hosts.map(({ facts }) => facts.serial)),
    // A skipped host has not got its edits.
    hosts: rejoinLostMembers(found, next, before, survey).map(record =>
      surveyed(record.address) ? record : (before?.hosts.find(({ address }) => address === record.address) ?? record),
    ),
    pendingRestarts: next.pendingRestarts.filter(name => instances.includes(name)),
  }
  const installing = installSteps(found, input)
  const { checks, early, rolling } = hostSteps(input, state)
  const starting = startStages({ state, survey }, () => true)
  // PD's settings may be what keeps a node from starting or from being safe to stop, so PD has them before any node's turn.
  return finishPlan(
    found,
    { state, force },
    [installing, checks, disabling, early, ...starting.slice(0, -1)],
    [...rolling.pd.map(step => [step]), ...starting.slice(-1), ...rolling.node.map(step => [step])],
  )
}
