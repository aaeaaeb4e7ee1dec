/** Plans the commands that go from host to host: `restart` and `renew-certificates`, and what the other planners share with them. */
import { isMajority } from '../common/quorum.js'
import {
  checkClock,
  checkLostData,
  checkOwner,
  checkSerial,
  checkUnknownHosts,
  configuredValue,
  Findings,
} from './checks.js'
import { configPathOf, instanceOf, services as allServices, type Service } from './layout.js'
import { isActive, stateOf } from './probe.js'
import type { Credentials } from './render.js'
import { isAiling } from './restart-safety.js'
import { startCheckSteps } from './start-check.js'
import { addressesOf, type State } from './state.js'
import { serviceNames, type Plan, type Step, type Stop, type Survey, type Surveyed } from './steps.js'

/** With fewer members or nodes, stopping one costs a majority. */
export const redundantMin = 3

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
/** The services that run, or that systemd is starting or stopping. */
export const busyOf = ({ host, facts }: Surveyed): Service[] =>
  host.services.filter(service => !['inactive', 'failed'].includes(stateOf(facts, host.address, service)))
export const stopOf = (one: Surveyed, services: readonly Service[]): Stop => ({
  host: one.host,
  services,
  running: runningOf(one, services),
})

/**
 * An interrupted or ailing host comes first, because no other may be safe to stop. PD's leader comes last, so that PD changes its leader
 * once.
 */
export function rollingOrder({ state, survey }: Pick<RollingInput, 'state' | 'survey'>): Surveyed[] {
  const { members = [], nodes = [], problems = [] } = survey.live ?? {}
  const leader = members.find(member => member.isLeader)?.name
  const rank = ({ host: { address } }: Surveyed): number =>
    isAiling(problems, nodes, address)
      ? 0
      : address === state.interrupted?.address
        ? 1
        : instanceOf(address, 'pd') === leader
          ? 3
          : 2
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

/** Refuses to start a service that has lost its data. A PD member that does not join the others could found a second cluster. */
export function checkStarts(
  found: Findings,
  { state, survey }: RollingInput,
  isWanted: (address: string, service: Service) => boolean,
): void {
  const members = survey.hosts.filter(({ host }) => host.services.includes('pd'))
  if (survey.live === undefined && !isMajority(members.length, addressesOf(state, 'pd').length))
    found.warnings.push(
      'PD does not serve, and these hosts will wait for most of its members: `karst cluster start` starts all',
    )
  for (const one of survey.hosts) {
    const { host, facts } = one
    const services = host.services.filter(
      service => isWanted(host.address, service) && !runningOf(one).includes(service),
    )
    checkLostData(found, { host: { ...host, services }, facts }, survey)
    const joins = configuredValue(facts.texts.get(configPathOf(host.address, 'pd')), 'join') !== undefined
    if (services.includes('pd') && state.isFounded && !facts.hasPdData && !joins)
      found.refuse(host.address, 'PD has no data: mount its disk, or run `karst cluster deploy`')
  }
}

const isStop = (step: Step): step is Step & Stop => 'services' in step && step.running.length > 0

/** Completes a plan: it takes an interrupted host out of maintenance in time, and refuses stops that the cluster cannot survive. */
export function finishPlan(
  found: Findings,
  { state, force }: Pick<RollingInput, 'state' | 'force'>,
  before: readonly (readonly Step[])[],
  rolling: readonly (readonly Step[])[],
): Plan {
  const stops = [...before, ...rolling].flat().filter(isStop)
  for (const service of force ? [] : allServices) {
    const { length } = addressesOf(state, service)
    if (length >= redundantMin || !stops.some(step => step.running.includes(service))) continue
    found.problems.push(
      `${serviceNames[service]} runs on ${length} of the ${redundantMin} hosts that a stop without an outage needs: ` +
        'add hosts, or accept the outage with --force',
    )
  }
  const address = state.interrupted?.address
  const resume: Step[] =
    address === undefined || stops[0]?.host.address === address ? [] : [{ kind: 'resume', host: { address } }]
  const stages = [...before, resume, ...rolling].filter(stage => stage.length > 0)
  return { problems: found.problems, warnings: found.warnings, state, stages }
}

/** These commands need the hosts as the last deployment left them. */
export function checkDeployed({ state, survey, credentials, skipped }: RollingInput): Findings {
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
  checkStarts(found, input, isWanted)
  // A forced restart of a host is the last resort, as for a disk that hangs and would hang the check too.
  const checks = (input.force && addresses.length > 0 ? [] : input.survey.hosts).flatMap(one =>
    startCheckSteps(one, { services: runningOf(one).filter(service => isWanted(one.host.address, service)) }),
  )
  return {
    ...finishPlan(
      found,
      { ...input, state },
      startStages(input, isWanted),
      restarts.map(step => [step]),
    ),
    checks,
  }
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
