/** Plans the commands that go from host to host: `restart`, `upgrade` and `renew-certificates`. */
import { checkClock, checkOwner, checkSerial, checkSystem, checkUnknownHosts, Findings } from './checks.js'
import { configPathOf, instanceOf, services as allServices } from './layout.js'
import type { Service } from './layout.js'
import { storesOn } from './live-cluster.js'
import { isActive, stateOf } from './probe.js'
import type { Credentials } from './render.js'
import type { DebianPackage } from './scripts.js'
import { addressesOf } from './state.js'
import type { State } from './state.js'
import { serviceNames } from './steps.js'
import type { Plan, Step, Stop, Survey, Surveyed } from './steps.js'

/** With fewer members or nodes, stopping one costs a majority. */
const redundantMin = 3

export interface RollingInput {
  readonly state: State
  readonly survey: Survey
  readonly credentials: Credentials
  /** Hosts that were not surveyed, and are left alone. */
  readonly skipped: readonly string[]
  /** Stop services even if that interrupts the cluster. */
  readonly force: boolean
}

export const runningOf = ({ host, facts }: Surveyed, services = host.services): Service[] =>
  services.filter(service => isActive(facts, host.address, service))
export const stopOf = (one: Surveyed, services: readonly Service[]): Stop => ({
  host: one.host,
  services,
  running: runningOf(one, services),
})

/** An interrupted host comes first, because no other may be safe to stop. PD's leader comes last, so that PD changes its leader once. */
export function rollingOrder({ state, survey }: Pick<RollingInput, 'state' | 'survey'>): Surveyed[] {
  const leader = survey.live?.members.find(member => member.isLeader)?.name
  const rank = ({ host: { address } }: Surveyed): number =>
    address === state.interrupted?.address ? 0 : instanceOf(address, 'pd') === leader ? 2 : 1
  return survey.hosts.toSorted((left, right) => rank(left) - rank(right))
}

/** Starts the wanted services that do not run. PD's founders wait for each other, while new members join one at a time. */
export function startStages(
  { state, survey }: Pick<RollingInput, 'state' | 'survey'>,
  isWanted: (address: string, service: Service) => boolean,
): Step[][] {
  const starts = (service: Service): Step[] =>
    survey.hosts
      .filter(({ host }) => host.services.includes(service) && isWanted(host.address, service))
      .filter(one => runningOf(one, [service]).length === 0)
      .map(({ host }) => ({ kind: 'start', host, service }))
  const isJoining = ({ host: { address } }: Step): boolean =>
    state.hosts.some(host => host.address === address && host.joins) &&
    survey.hosts.some(({ host, facts }) => host.address === address && !facts.hasPdData)
  const members = starts('pd')
  return [members.filter(step => !isJoining(step)), ...members.filter(isJoining).map(step => [step]), starts('node')]
}

const isStop = (step: Step): step is Step & Stop => 'services' in step

/** Completes a plan: it takes an interrupted host out of maintenance in time, and refuses stops that the cluster cannot survive. */
export function finishPlan(
  found: Findings,
  { state, force }: Pick<RollingInput, 'state' | 'force'>,
  before: readonly (readonly Step[])[],
  rolling: readonly Step[],
): Plan {
  const stops = [...before.flat(), ...rolling].filter(isStop)
  for (const service of force ? [] : allServices) {
    const { length } = addressesOf(state, service)
    if (length >= redundantMin || !stops.some(step => step.running.includes(service))) continue
    found.problems.push(
      `${serviceNames[service]} runs on ${length} of the ${redundantMin} hosts that a restart without an outage needs: ` +
        'add hosts, or accept the outage with --force',
    )
  }
  const address = state.interrupted?.address
  const resume: Step[] =
    address === undefined || stops[0]?.host.address === address ? [] : [{ kind: 'resume', host: { address } }]
  const stages = [...before, resume, ...rolling.map(step => [step])].filter(stage => stage.length > 0)
  return { problems: found.problems, warnings: found.warnings, state, stages }
}

/** These commands need the hosts as the last deployment left them. */
function checkDeployed({ state, survey, credentials, skipped }: RollingInput): Findings {
  const found = new Findings()
  checkUnknownHosts(found, state.hosts, survey)
  checkSerial(found, state, survey)
  for (const { address, services } of state.hosts.filter(host => !skipped.includes(host.address))) {
    const one = survey.hosts.find(({ host }) => host.address === address)
    if (one !== undefined) checkOwner(found, one, credentials)
    if (one?.host.services.join() !== services.join())
      found.refuse(
        address,
        'its services in the topology are not the deployed ones: run `karst cluster deploy`, or undo the edit',
      )
    else if (services.some(service => !one.facts.texts.has(configPathOf(address, service))))
      found.refuse(address, 'it has not been deployed completely: run `karst cluster deploy`')
  }
  return found
}

/** @param addresses  the hosts to restart. Empty: all, or those that an interrupted restart has left. */
export function planRestart(input: RollingInput, addresses: readonly string[]): Plan {
  const found = checkDeployed(input)
  const { hosts, pendingRestarts, isRestarting } = input.state
  for (const address of addresses)
    if (!hosts.some(host => host.address === address)) found.refuse(address, 'the cluster has no such host')
  const instances = hosts
    .filter(({ address }) => addresses.length === 0 || addresses.includes(address))
    .flatMap(({ address, services }) => services.map(service => instanceOf(address, service)))
  const wanted = isRestarting && addresses.length === 0 ? pendingRestarts : instances
  const state: State = {
    ...input.state,
    pendingRestarts: [...new Set([...pendingRestarts, ...wanted])],
    isRestarting: isRestarting || addresses.length === 0,
  }
  const isWanted = (address: string, service: Service): boolean => wanted.includes(instanceOf(address, service))
  const restarts = rollingOrder(input).flatMap((one): Step[] => {
    const services = runningOf(one).filter(service => isWanted(one.host.address, service))
    return services.length === 0 ? [] : [{ kind: 'restart', ...stopOf(one, services) }]
  })
  return finishPlan(found, { ...input, state }, startStages(input, isWanted), restarts)
}

/**
 * Services reload their certificates, so nothing stops, and a cluster whose certificates have expired need not be
 * healthy first. A service cannot start with an expired certificate, so those that have failed are started afterwards.
 */
export function planRenewal(input: RollingInput): Plan {
  const found = checkDeployed(input)
  if (!input.state.tls) found.problems.push('the cluster has no TLS')
  for (const one of input.survey.hosts) checkClock(found, one)
  const { hosts } = input.survey
  const hasFailed = (address: string, service: Service): boolean =>
    hosts.some(({ host, facts }) => host.address === address && stateOf(facts, address, service) === 'failed')
  const stages = [
    ...hosts.map((one): Step[] => [{ kind: 'renew', host: one.host, running: runningOf(one) }]),
    ...startStages(input, hasFailed).filter(stage => stage.length > 0),
  ]
  return { problems: found.problems, warnings: found.warnings, state: input.state, stages }
}

/** A package's version without Debian's revision. */
const releaseOf = (version: string): string => version.replace(/-[^-]*$/, '')
export const isOlder = (left: string, right: string): boolean =>
  releaseOf(left).localeCompare(releaseOf(right), 'en', { numeric: true }) < 0

/**
 * All PD members get the new release before any store. The package's postinst restarts both services of a host, and a node must not
 * keep running on replaced files. So PD first runs from an unpacked copy, and the package is installed when the node's turn comes.
 */
export function planUpgrade(input: RollingInput, release: DebianPackage): Plan {
  const found = checkDeployed(input)
  const { version } = release
  const order = rollingOrder(input)
  for (const one of order) checkSystem(found, one, release)
  const hasNode = ({ host }: Surveyed): boolean => host.services.includes('node')
  const isInstalled = ({ facts }: Surveyed): boolean => facts.version === version && facts.isPackageWhole
  const isRollback = order.some(
    ({ facts }) => isOlder(version, facts.version) || isOlder(version, facts.stagedPdVersion),
  )
  // PD enables new formats once every store has the new release, so one node that has stayed behind proves that it has not.
  const { live } = input.survey
  const hasStores = (one: Surveyed): boolean =>
    hasNode(one) && (live === undefined || storesOn(live.nodes, one.host.address).length > 0)
  if (isRollback && !order.some(one => hasStores(one) && releaseOf(one.facts.version) === releaseOf(version))) {
    found.problems.push(
      `karst ${version} is older than the cluster's release. A rollback is possible only while a node still runs ` +
        `${releaseOf(version)}; restore a backup into a new cluster instead`,
    )
  }
  const upgrade = (one: Surveyed): Step => ({
    kind: 'upgrade',
    ...stopOf(one, isInstalled(one) ? ['pd'] : one.host.services),
    release,
    isInstalled: isInstalled(one),
  })
  const outdated = order.filter(one => !isInstalled(one) || one.facts.stagedPdVersion !== '')
  const isPdDone = order.every(
    one => !one.host.services.includes('pd') || isInstalled(one) || one.facts.stagedPdVersion === version,
  )
  // Otherwise another command has left the host stopped, and it starts with its old release.
  const isDue = ({ facts }: Surveyed): boolean => isPdDone || facts.stagedPdVersion !== ''
  // A host that an upgrade has left broken keeps the cluster unhealthy, so it cannot wait for its turn.
  const urgent = outdated.filter(
    one =>
      one.host.address === input.state.interrupted?.address &&
      (isRollback || !one.facts.isPackageWhole || (isDue(one) && runningOf(one).length < one.host.services.length)),
  )
  const rest = outdated.filter(one => !urgent.includes(one))
  const withNode = (one: Surveyed): boolean => hasNode(one) && !isInstalled(one)
  const ofPd = rest.flatMap((one): Step[] => {
    if (!withNode(one)) return [upgrade(one)]
    const isDone = !one.host.services.includes('pd') || one.facts.stagedPdVersion === version
    return isDone ? [] : [{ kind: 'switch-pd', ...stopOf(one, ['pd']), release }]
  })
  // If only PD was being switched, the order still holds: its node stays on the old release.
  const first = urgent.map(
    (one): Step =>
      !isRollback && one.facts.isPackageWhole && withNode(one) && runningOf(one).includes('node')
        ? { kind: 'switch-pd', ...stopOf(one, ['pd']), release }
        : upgrade(one),
  )
  const nodes = outdated.filter(
    one => withNode(one) && !first.some(step => step.kind === 'upgrade' && step.host === one.host),
  )
  // By its node's turn, a host's PD member runs.
  const ofNodes = nodes.map((one): Step => ({ ...upgrade(one), running: one.host.services }) as Step)
  const staging = outdated.filter(one => !isInstalled(one)).map(({ host }): Step => ({ kind: 'stage', host, release }))
  const isLeftStopped = (address: string): boolean =>
    address === input.state.interrupted?.address && urgent.length === 0
  return finishPlan(found, input, [staging, ...startStages(input, isLeftStopped)], [...first, ...ofPd, ...ofNodes])
}
