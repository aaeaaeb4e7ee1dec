/** The commands of `karst cluster`. Each one surveys the hosts, plans, shows the plan and carries it out. */
import { CommandError, exitCodes } from '../output.js'
import { checkOwner, clockOffsetMsMax, Findings } from './checks.js'
import { Executor, forAll } from './executor.js'
import type { World } from './executor.js'
import { writeFiles } from './folder.js'
import type { ClusterFolder } from './folder.js'
import { instanceOf, slugOf } from './layout.js'
import type { Service } from './layout.js'
import type { Health } from './live-cluster.js'
import { configureStep, planDeployment, stateFor, tlsProblem } from './plan-deploy.js'
import { planRenewal, planRestart, planUpgrade } from './plan-rolling.js'
import type { RollingInput } from './plan-rolling.js'
import { isActive, parseFacts, probeScript, stateOf } from './probe.js'
import { dataDirsOf, hostFiles } from './render.js'
import type { DebianPackage } from './scripts.js'
import { mustState } from './state.js'
import type { State } from './state.js'
import { planLines, serviceNames } from './steps.js'
import type { Plan, Survey, Surveyed } from './steps.js'
import type { Host } from './topology.js'

export interface Session {
  readonly folder: ClusterFolder
  readonly world: World
  readonly timeoutMs: number
  readonly force: boolean
  /** Shows a plan. @returns whether to carry it out */
  readonly approve: (lines: readonly string[], warnings: readonly string[]) => Promise<boolean>
  /** Receives the problems that the cluster still has after a plan, none of which held it up. */
  readonly onDone?: (problems: readonly string[]) => void
}

export interface HostStatus {
  readonly address: string
  /** systemd's state of each service; `unknown` if the host is unreachable. */
  readonly services: Partial<Record<Service, string>>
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

const refused = (problems: readonly string[]): CommandError =>
  new CommandError('Refused', ['nothing was changed:', ...problems].join('\n  '), exitCodes.failed, { problems })

function messageOf(error: unknown): string {
  if (error instanceof CommandError) return error.message
  throw error
}

async function probe({ remote, nowMs }: World, host: Host, state: State | undefined): Promise<Surveyed> {
  const earlier = state?.hosts.find(({ address }) => address === host.address)?.disks ?? []
  const [disks, sentMs] = [[...new Set([...dataDirsOf(host), ...earlier])], nowMs()]
  const output = await remote.run(host, probeScript(host.address, disks))
  return { host, facts: parseFacts(output, disks, sentMs, nowMs()) }
}

async function liveView({ cluster }: World, { members }: Health): Promise<Survey['live']> {
  return members.some(member => member.isLeader) ? { members, nodes: await cluster.nodes() } : undefined
}

async function survey({ world, folder }: Session, wanted: readonly Host[]): Promise<Survey> {
  const { state } = folder
  world.say(`checking ${wanted.length} hosts`)
  const hosts = await forAll(wanted, host => probe(world, host, state)).catch((error: unknown) => {
    throw new CommandError(
      (error as CommandError).code,
      `nothing was changed:\n${messageOf(error)}`.replace(/\n(?=\S)/g, '\n  '),
    )
  })
  const mayServe =
    state !== undefined && (state.isFounded || hosts.some(({ host, facts }) => isActive(facts, host.address, 'pd')))
  const live = mayServe
    ? await world.cluster
        .health()
        .then(health => liveView(world, health))
        .catch(messageOf)
    : undefined
  return { hosts, live: typeof live === 'string' ? undefined : live }
}

interface Course {
  /** Runs after the approval. */
  readonly prepare?: () => void
  readonly awaitsHealth?: boolean
}

/** @returns whether the plan was carried out */
async function carryOut(session: Session, plan: Plan, { hosts }: Survey, course: Course = {}): Promise<boolean> {
  const { folder, world, timeoutMs, force } = session
  if (plan.problems.length > 0) throw refused(plan.problems)
  if (!(await session.approve(planLines(plan), plan.warnings))) return false
  if (course.prepare !== undefined) {
    course.prepare()
    folder.writeClientFiles()
    // A host whose clock is behind would find a new certificate not valid yet.
    await world.sleep(
      Math.min(2 * clockOffsetMsMax, Math.max(0, ...hosts.map(({ facts }) => -facts.clockOffsetMs.min))),
    )
  }
  const save = (state: State): void => folder.save(state)
  const executor = new Executor(world, plan, { timeoutMs, force, credentials: folder.credentials, save })
  try {
    await executor.run()
    const remaining = course.awaitsHealth === false ? [] : await executor.untilHealthy()
    session.onDone?.(remaining)
  } catch (error) {
    const advice = 'Halted. Fix the cause and run the same command again: it continues from here.'
    const message = `${messageOf(error)}\n${advice} \`karst cluster status\` shows each host.`
    throw new CommandError((error as CommandError).code, message)
  }
  return true
}

function checkSkipped({ topology, state }: ClusterFolder, skipped: readonly string[]): void {
  const unknown = skipped.filter(
    address => ![topology.hosts, state?.hosts ?? []].every(hosts => hosts.some(host => host.address === address)),
  )
  if (unknown.length > 0) throw refused([`--skip takes deployed hosts of the topology, not ${unknown.join(', ')}`])
}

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
  folder.issue()
  const found = await survey(
    session,
    topology.hosts.filter(host => !skipped.includes(host.address)),
  )
  const plan = planDeployment({ topology, state, survey: found, credentials: folder.credentials, release, force })
  return await carryOut(session, plan, found, { prepare: () => folder.issue(), awaitsHealth: skipped.length === 0 })
}

/** Hosts that were only added to the topology are not part of the cluster yet. */
async function rollingInput(session: Session, skipped: readonly string[] = []): Promise<RollingInput> {
  const { folder, force } = session
  const state = folder.state ?? mustState(folder.path)
  const hosts = folder.topology.hosts.filter(
    host => !skipped.includes(host.address) && state.hosts.some(({ address }) => address === host.address),
  )
  return { state, survey: await survey(session, hosts), credentials: folder.credentials, skipped, force }
}

/** A forced restart of some hosts is a repair, and other hosts may stay down. */
export const restartAwaitsHealth = (force: boolean, addresses: readonly string[]): boolean =>
  !force || addresses.length === 0

export async function restart(session: Session, addresses: readonly string[]): Promise<boolean> {
  const others = session.folder.topology.hosts.flatMap(({ address }) => (addresses.includes(address) ? [] : address))
  const input = await rollingInput(session, addresses.length === 0 ? [] : others)
  return await carryOut(session, planRestart(input, addresses), input.survey, {
    awaitsHealth: restartAwaitsHealth(session.force, addresses),
  })
}

export async function upgrade(session: Session, release: DebianPackage): Promise<boolean> {
  const input = await rollingInput(session)
  return await carryOut(session, planUpgrade(input, release), input.survey)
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
    awaitsHealth: skipped.length === 0,
    prepare: () => folder.issue({ renew: true, days }),
  })
}

/** Writes each host's files below `target`. @returns the hosts' folders */
export function render(folder: ClusterFolder, target: string): string[] {
  const { topology, state: before } = folder
  if (tlsProblem(topology, before).length > 0) throw refused(tlsProblem(topology, before))
  folder.issue()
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
  const [probes, health] = await Promise.all([
    forAll(topology.hosts, host => probe(world, host, state).catch(messageOf)),
    world.cluster
      .health()
      .catch((error: unknown): Health => ({ problems: [messageOf(error)], obstacles: [], members: [] })),
  ])
  const nodes = (await liveView(world, health).catch(() => undefined))?.nodes ?? []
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
      services: Object.fromEntries(states),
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
    problems: [...found.problems, ...health.problems],
    notes: found.warnings,
  }
}
