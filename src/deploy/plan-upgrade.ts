/**
 * Plans a rolling upgrade or a rollback.
 *
 * All PD members get the new release before any store. The package's postinst restarts both services of a host, and a node must not keep
 * running on replaced files. So PD first runs from an unpacked copy, and the package is installed when the node's turn comes.
 *
 * The old release may be why a service is down, so none is started with it. In each of the two phases, the services that are down come
 * first: the others may not be safe to stop without them.
 */
import { checkSystem, type Findings } from './checks.js'
import { isOlder, releaseOf } from './floor.js'
import { instanceOf, type Service } from './layout.js'
import { storesOn } from './live-cluster.js'
import { configureStep } from './plan-deploy.js'
import {
  busyOf,
  checkDeployed,
  checkStarts,
  finishPlan,
  redundantMin,
  rollingOrder,
  runningOf,
  startStages,
  type RollingInput,
} from './plan-rolling.js'
import { plaintextDropIns } from './render.js'
import { stagedProgram, type DebianPackage } from './scripts.js'
import { startCheckSteps } from './start-check.js'
import { addressesOf } from './state.js'
import type { Plan, Step, Surveyed } from './steps.js'

const has = ({ host }: Surveyed, service: Service): boolean => host.services.includes(service)

const hasPackage = ({ facts }: Surveyed, { version }: DebianPackage): boolean =>
  facts.version === version && facts.isPackageWhole
export const isOutdated = (one: Surveyed, release: DebianPackage): boolean =>
  !hasPackage(one, release) || one.facts.stagedPdVersion !== ''

/** Whether the cluster serves nothing, so that no stop can make it worse. systemd decides: this machine may only be unable to reach PD. */
function isDown({ state, survey, skipped }: RollingInput): boolean {
  const running = (service: Service): number => survey.hosts.filter(one => runningOf(one).includes(service)).length
  const lacksPd = survey.live === undefined && 2 * running('pd') <= addressesOf(state, 'pd').length
  // A PD that serves can be upgraded one member at a time, so that a release which does not start leaves it its quorum.
  const canRollPd = survey.live !== undefined && addressesOf(state, 'pd').length >= redundantMin
  // With enough nodes, those that run can be upgraded safely once PD is back.
  return (
    skipped.length === 0 &&
    ((running('node') === 0 && !canRollPd) || (lacksPd && addressesOf(state, 'node').length < redundantMin))
  )
}

export function checkRelease(
  found: Findings,
  { survey: { hosts, live }, skipped }: RollingInput,
  release: DebianPackage,
): void {
  const { version } = release
  for (const one of hosts) checkSystem(found, one, release)
  for (const address of skipped)
    if (live?.members.some(({ name, answers }) => answers && name === instanceOf(address, 'pd')))
      found.refuse(address, 'its PD member runs, and must get the release before any store: do not skip it')
  const isRollback = hosts.some(
    ({ facts }) => isOlder(version, facts.version) || isOlder(version, facts.stagedPdVersion),
  )
  // PD enables new formats once every store has the new release, so one node that has stayed behind proves that it has not.
  const hasStores = (one: Surveyed): boolean =>
    has(one, 'node') && (live === undefined || storesOn(live.nodes, one.host.address).length > 0)
  if (isRollback && !hosts.some(one => hasStores(one) && releaseOf(one.facts.version) === releaseOf(version))) {
    found.problems.push(
      `karst ${version} is older than the cluster's release. A rollback is possible only while a node still runs ` +
        `${releaseOf(version)}; restore a backup into a new cluster instead`,
    )
  }
}

/** @param hasFiles  earlier steps bring all of the hosts' files up to date */
export function planUpgrade(input: RollingInput, release: DebianPackage, hasFiles = false): Plan {
  const found = checkDeployed(input)
  checkRelease(found, input, release)
  checkStarts(found, input, () => true)
  const order = rollingOrder(input)
  const isCold = isDown(input)
  const isInstalled = (one: Surveyed): boolean => hasPackage(one, release)
  const outdated = order.filter(one => isOutdated(one, release))
  const serving = (one: Surveyed): Service[] => (isCold ? [] : runningOf(one))
  const upgrade = (one: Surveyed, services: readonly Service[], running: readonly Service[]): Step => ({
    kind: 'upgrade',
    host: one.host,
    services,
    running,
    release,
    isInstalled: isInstalled(one),
  })

  const isSwitched = (one: Surveyed): boolean =>
    has(one, 'node') &&
    !isInstalled(one) &&
    one.facts.stagedPdVersion === release.version &&
    serving(one).includes('pd')
  const members = outdated.filter(one => has(one, 'pd') && !isSwitched(one))
  const ofPd = (one: Surveyed): Step => {
    const running = serving(one).filter(service => service === 'pd')
    if (isInstalled(one) || !has(one, 'node')) return upgrade(one, ['pd'], running)
    return { kind: 'switch-pd', host: one.host, services: ['pd'], running, release }
  }
  const nodes = outdated.filter(one => has(one, 'node') && !isInstalled(one))
  // By its node's turn, a host's PD member runs.
  const ofNode = (one: Surveyed): Step => {
    const running = one.host.services.filter(service => (service === 'pd' ? !isCold : serving(one).includes(service)))
    return upgrade(one, one.host.services, running)
  }
  // Of those that are down, PD's hosts come first, so that PD has restarted by the time that the cluster serves again.
  const rankOf = (one: Surveyed): number => (serving(one).includes('node') ? 2 : Number(!has(one, 'pd')))
  const ordered = nodes.toSorted((left, right) => rankOf(left) - rankOf(right))

  const staging = outdated
    .filter(one => !isInstalled(one))
    .map(({ host }): Step => ({ kind: 'stage', host, release, checked: host.services }))
  // The release that deployed a host may not have needed these.
  const consents = hasFiles
    ? []
    : order.flatMap(one => configureStep(one, plaintextDropIns(input.state.tls, one.host)) ?? [])
  const checks = outdated.flatMap(one =>
    // The check copies the units, which an interrupted installation may have removed.
    one.facts.isPackageWhole
      ? startCheckSteps(one, {
          services: one.host.services,
          ...(!isInstalled(one) && { program: stagedProgram(release) }),
        })
      : [],
  )
  // systemd would keep starting a service that crashes, and one that waits for PD would come up on the old release at any moment.
  const stops = outdated.flatMap((one): Step[] => {
    const services = busyOf(one).filter(
      service => !serving(one).includes(service) && (service === 'pd' ? members : nodes).includes(one),
    )
    return services.length === 0 ? [] : [{ kind: 'stop', host: one.host, services, running: [] }]
  })
  const [pdStarts = [], ...later] = startStages(
    input,
    (address, service) => !(service === 'pd' ? members : nodes).some(({ host }) => host.address === address),
  )
  const [down, up] = [false, true].map(runs => members.filter(one => serving(one).includes('pd') === runs).map(ofPd))
  const each = (steps: readonly Step[]): Step[][] => steps.map(step => [step])
  return finishPlan(
    found,
    input,
    // A member is ready only once PD has a leader, so those that are down start together.
    [staging, consents, checks, stops, [...pdStarts, ...down!]],
    [
      ...each(up!),
      ...each(ordered.filter(one => rankOf(one) < 2).map(ofNode)),
      ...later,
      ...each(ordered.filter(one => rankOf(one) === 2).map(ofNode)),
      outdated.filter(({ host }) => host.services.length === 0).map(one => upgrade(one, [], [])),
    ],
  )
}
