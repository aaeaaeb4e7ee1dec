/** The commands of `karst cluster`. Each one surveys the hosts, plans, shows the plan and carries it out. */
import { checkOwner, Findings } from './checks.js'
import { forAll, type World } from './executor.js'
import { extensions } from './extensions.js'
import { floorProblems, isBelowFloor, packageProblems, versionsOf } from './floor.js'
import { writeFiles, type ClusterFolder } from './folder.js'
import { instanceOf, slugOf } from './layout.js'
import type { Health } from './live-cluster.js'
import { configureStep, planDeployment, stateFor, tlsProblem } from './plan-deploy.js'
import { withLossConsent } from './loss-consent.js'
import { planReload, planStart, planStop } from './plan-lifecycle.js'
import { planRenewal, planRestart } from './plan-rolling.js'
import { needsStoppedUpgrade, planStoppedUpgrade, runningProblems } from './plan-stopped-upgrade.js'
import { planUpgrade } from './plan-upgrade.js'
import { stateOf } from './probe.js'
import { hostFiles } from './render.js'
import type { DebianPackage } from './scripts.js'
import {
  carryOut,
  checkSkipped,
  liveView,
  messageOf,
  probe,
  refused,
  rollingInput,
  survey,
  type Session,
} from './session.js'
import { mustState } from './state.js'
import { serviceNames } from './steps.js'

export interface HostStatus {
  readonly address: string
  /** systemd's state of each service; `unknown` if the host is unreachable. */
  readonly services: Partial<Record<string, string>>
  readonly version: string
  readonly stores: readonly number[]
  readonly isPdLeader: boolean
}

export interface Status {
  readonly hosts: readonly HostStatus[]
  readonly certificatesExpireAt: string | null
  readonly problems: readonly string[]
  /** Work that a command would still do. It does not make the cluster unhealthy. */
  readonly notes: readonly string[]
}

/** As for the alert KarstCertificateExpiring. */
const expiryWarningMs = 14 * 24 * 3_600_000

/** @param skipped  hosts to leave alone, such as a lost one whose replacement is being added */
export async function deploy(
  session: Session,
  release: DebianPackage | undefined,
  skipped: readonly string[],
): Promise<boolean> {
  const { folder, force } = session
  const { topology, state } = folder
  checkSkipped(folder, skipped)
  if (state?.isFounded && tlsProblem(topology, state).length > 0) throw refused(tlsProblem(topology, state))
  await folder.issue()
  const found = await survey(
    session,
    topology.hosts.filter(host => !skipped.includes(host.address)),
  )
  const plan = planDeployment({ topology, state, survey: found, credentials: folder.credentials, release, force })
  return await carryOut(session, plan, found, {
    request: { command: 'deploy', release },
    prepare: () => folder.issue(),
    awaitsHealth: skipped.length === 0,
  })
}

/** A forced restart of some hosts is a repair, and other hosts may stay down. */
export const restartAwaitsHealth = (force: boolean, addresses: readonly string[]): boolean =>
  !force || addresses.length === 0

export async function restart(session: Session, addresses: readonly string[]): Promise<boolean> {
  const others = session.folder.topology.hosts.flatMap(({ address }) => (addresses.includes(address) ? [] : address))
  const input = await rollingInput(session, addresses.length === 0 ? [] : others)
  return await carryOut(session, planRestart(input, addresses), input.survey, {
    request: { command: 'restart' },
    awaitsHealth: restartAwaitsHealth(session.force, addresses),
  })
}

/** @param skipped  hosts that are down, and stay on their release */
export async function upgrade(
  session: Session,
  release: DebianPackage,
  skipped: readonly string[] = [],
): Promise<boolean> {
  const { folder } = session
  const unsupported = packageProblems(release.version)
  if (unsupported.length > 0) throw refused(unsupported)
  checkSkipped(folder, skipped)
  const input = await rollingInput(session, skipped)
  const course = { request: { command: 'upgrade', release }, awaitsHealth: skipped.length === 0 } as const
  if (!needsStoppedUpgrade(input.survey))
    return await carryOut(session, planUpgrade(input, release), input.survey, course)
  const problems = [...runningProblems(input.survey, release), ...tlsProblem(folder.topology, input.state)]
  if (problems.length > 0) throw refused(problems)
  await folder.issue()
  return await carryOut(session, planStoppedUpgrade(input, folder.topology, release), input.survey, {
    ...course,
    prepare: () => folder.issue(),
    allowsOldHosts: true,
  })
}

/** The deployed hosts that a command leaves alone. @param addresses  empty: all but the skipped ones */
function othersThan({ folder }: Session, addresses: readonly string[], skipped: readonly string[]): string[] {
  checkSkipped(folder, skipped)
  const deployed = (folder.state ?? mustState(folder.path)).hosts.map(({ address }) => address)
  const unknown = addresses.filter(
    address => !deployed.includes(address) || !folder.topology.hosts.some(host => host.address === address),
  )
  if (unknown.length > 0) throw refused(unknown.map(address => `${address}: the cluster has no such host`))
  return deployed.filter(address => skipped.includes(address) || (addresses.length > 0 && !addresses.includes(address)))
}

export async function stop(
  session: Session,
  addresses: readonly string[],
  skipped: readonly string[],
): Promise<boolean> {
  const input = await rollingInput(session, othersThan(session, addresses, skipped))
  // Hosts that are named beside skipped ones, which may be running, must be safe to stop.
  const isWhole = addresses.length === 0 || input.skipped.length === 0
  return await carryOut(session, planStop(input, isWhole), input.survey, {
    request: { command: 'stop' },
    awaitsHealth: false,
    // Only PD can tell whether some hosts are safe to stop.
    allowsOldHosts: isWhole || input.force || input.survey.live !== undefined,
  })
}

export async function start(
  session: Session,
  addresses: readonly string[],
  skipped: readonly string[],
  acceptsDataLoss = false,
): Promise<boolean> {
  const input = await rollingInput(session, othersThan(session, addresses, skipped))
  const { hosts } = input.survey
  // Until an upgrade has reached its first host, the old release can start again. Its health is not known.
  const versions = hosts.flatMap(({ host, facts }) => (host.services.length > 0 ? versionsOf(facts) : []))
  const tooOld = versions.every(isBelowFloor) ? floorProblems(hosts) : []
  const onDone: Session['onDone'] = problems => session.onDone?.([...tooOld, ...problems])
  const plan = acceptsDataLoss ? withLossConsent(planStart(input)) : planStart(input)
  return await carryOut({ ...session, onDone }, plan, input.survey, {
    request: { command: 'start' },
    awaitsHealth: input.skipped.length === 0 && tooOld.length === 0,
    allowsOldHosts: tooOld.length > 0,
  })
}

export async function reload(session: Session, skipped: readonly string[]): Promise<boolean> {
  const { folder } = session
  const { topology } = folder
  const input = await rollingInput(session, othersThan(session, [], skipped))
  const added = topology.hosts.filter(({ address }) => !input.state.hosts.some(host => host.address === address))
  const problems = [
    ...tlsProblem(topology, input.state),
    ...added.map(({ address }) => `${address}: it has not been deployed: run \`karst cluster deploy\``),
  ]
  if (problems.length > 0) throw refused(problems)
  await folder.issue()
  const plan = planReload({ ...input, topology, credentials: folder.credentials, release: undefined }, input)
  return await carryOut(session, plan, input.survey, {
    request: { command: 'reload' },
    prepare: () => folder.issue(),
    awaitsHealth: false,
  })
}

export async function renewCertificates(
  session: Session,
  days: number,
  skipped: readonly string[] = [],
): Promise<boolean> {
  const { folder } = session
  const problems = tlsProblem(folder.topology, folder.state)
  if (problems.length > 0) throw refused(problems)
  checkSkipped(folder, skipped)
  const input = await rollingInput(session, skipped)
  return await carryOut(session, planRenewal(input), input.survey, {
    request: { command: 'renew-certificates' },
    awaitsHealth: skipped.length === 0,
    prepare: () => folder.issue({ renew: true, days }),
  })
}

/** Writes each host's files below `target`. @returns the hosts' folders */
export async function render(folder: ClusterFolder, target: string): Promise<string[]> {
  const { topology, state: before } = folder
  if (tlsProblem(topology, before).length > 0) throw refused(tlsProblem(topology, before))
  await folder.issue()
  const state = stateFor(topology, before)
  // Only `deploy` can confirm with PD that a host or a service is gone, so the records of both are kept.
  const merged = state.hosts.map(host => {
    const known = before?.hosts.find(({ address }) => address === host.address)
    if (known === undefined) return host
    const services = (['pd', 'node'] as const).filter(service =>
      [...known.services, ...host.services].includes(service),
    )
    return { ...host, services, disks: [...new Set([...known.disks, ...host.disks])] }
  })
  const gone = (before?.hosts ?? []).filter(known => !merged.some(({ address }) => address === known.address))
  folder.save({ ...state, hosts: [...merged, ...gone] })
  folder.writeClientFiles()
  return topology.hosts.map(host => {
    const name = slugOf(host.address)
    // The files of an earlier `render` may be in use.
    const files = hostFiles(topology, { ...state, isFounded: before !== undefined }, host, folder.credentials)
    writeFiles(
      target,
      files.map(file => ({ ...file, path: `${name}${file.path}` })),
    )
    return name
  })
}

/** Changes nothing, and reports what it can reach. */
export async function status(folder: ClusterFolder, world: World): Promise<Status> {
  const { topology, credentials, expiresAtMs } = folder
  const state = folder.state ?? mustState(folder.path)
  const found = new Findings()
  const [probes, reported] = await Promise.all([
    forAll(topology.hosts, host => probe(world, host, { state, topology }).catch(messageOf)),
    world.cluster.health().catch(messageOf),
  ])
  const reached = probes.filter(one => typeof one !== 'string')
  const tooOld = floorProblems(reached)
  // The client's own refusal of an old PD would only repeat the remedy.
  const health: Health =
    typeof reported === 'string'
      ? { problems: tooOld.length > 0 ? [] : [reported], details: [], members: [] }
      : reported
  const nodes = (await liveView(world, health).catch(() => undefined))?.nodes ?? []
  const others = await forAll(
    extensions,
    async one => (await one.status?.({ folder, world, state, hosts: reached, found })) ?? [],
  )
  const hosts = topology.hosts.map((host, at): HostStatus => {
    const [{ address }, one] = [host, probes[at]!]
    const states = host.services.map(
      service => [service, typeof one === 'string' ? 'unknown' : stateOf(one.facts, address, service)] as const,
    )
    if (typeof one === 'string') found.problems.push(one)
    else {
      checkOwner(found, one, credentials)
      for (const [service, now] of states)
        if (now !== 'active') found.refuse(address, `${serviceNames[service]} is ${now}`)
      const isPending = host.services.some(service => state.pendingRestarts.includes(instanceOf(address, service)))
      if (configureStep(one, hostFiles(topology, stateFor(topology, state), host, credentials)) !== undefined)
        found.warn(address, 'its files differ from the topology: run `karst cluster deploy`')
      else if (isPending) found.warn(address, 'a restart is pending: `karst cluster deploy` does it')
    }
    const own = nodes.filter(node => node.stores.some(store => store.host === address))
    if (own.some(node => node.isInMaintenance)) found.warn(address, 'its node is in maintenance')
    const { version = '', stagedPdVersion = '' } = typeof one === 'string' ? {} : one.facts
    return {
      address,
      services: Object.fromEntries([
        ...states,
        ...others.flat().flatMap(other => (other.address === address ? [[other.service, other.state] as const] : [])),
      ]),
      version: stagedPdVersion === '' ? version : `${version} (PD ${stagedPdVersion})`,
      stores: own.flatMap(node => node.stores.flatMap(store => (store.host === address ? store.id : []))),
      isPdLeader: health.members.some(({ name, isLeader }) => isLeader && name === instanceOf(address, 'pd')),
    }
  })
  for (const { address } of state.hosts)
    if (!hosts.some(host => host.address === address))
      found.warn(address, 'it was deployed, but is not in the topology')
  if (state.interrupted !== null)
    found.warn(state.interrupted.address, 'a command is at this host, or was interrupted and must run again')
  if (new Set(hosts.map(host => host.version).filter(Boolean)).size > 1)
    found.warnings.push('the hosts have different versions: run `karst cluster upgrade PACKAGE`')
  if (expiresAtMs !== undefined && expiresAtMs < world.nowMs() + expiryWarningMs)
    found.problems.push('a certificate has less than 14 days left: run `karst cluster renew-certificates`')
  return {
    hosts,
    certificatesExpireAt: expiresAtMs === undefined ? null : new Date(expiresAtMs).toISOString(),
    problems: [...tooOld, ...found.problems, ...health.problems],
    // The notes advise commands that must wait for the upgrade.
    notes: tooOld.length > 0 ? [] : found.warnings,
  }
}
