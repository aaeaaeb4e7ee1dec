/** Plans `stop`, `start` and `reload`. */
import { isDeepStrictEqual } from 'node:util'
import { loadConfig } from '../config/load.js'
import { readToml } from '../config/toml.js'
import { CommandError } from '../runtime/process/command-error.js'
import { checkOwner, Findings } from './checks.js'
import type { StepContext } from './executor.js'
import { configPathOf, instanceOf, type Service } from './layout.js'
import { configureStep, planDeployment, type DeployInput } from './plan-deploy.js'
import {
  busyOf,
  checkDeployed,
  checkStarts,
  finishPlan,
  rollingOrder,
  runningOf,
  startStages,
  stopOf,
  type RollingInput,
} from './plan-rolling.js'
import { hostFiles, type RenderedFile } from './render.js'
import { barsStop } from './restart-safety.js'
import { reloadScript } from './scripts.js'
import { schemas } from './setting-events.js'
import { startCheckSteps } from './start-check.js'
import { serviceNames, type Plan, type Step, type Surveyed } from './steps.js'

/** How often `reload` polls a service for its new settings, once a second. */
const reloadPollsMax = 30

/** Stops the surveyed hosts. It needs no complete deployment, because it may be the way out of a halted one. */
export function planStop(input: RollingInput, isWhole: boolean): Plan {
  const { state, survey, credentials, skipped, force } = input
  const found = new Findings()
  for (const one of survey.hosts) checkOwner(found, one, credentials)
  const checks = force ? [] : survey.hosts.flatMap(one => startCheckSteps(one, { services: runningOf(one) }))
  if (!isWhole) {
    const stops = rollingOrder(input).filter(one => busyOf(one).length > 0)
    const stages = stops.map((one): Step[] => [{ kind: 'stop', ...stopOf(one, busyOf(one)) }])
    return { ...finishPlan(found, input, [], stages), checks }
  }
  for (const { address, services } of state.hosts.filter(host => !skipped.includes(host.address))) {
    const listed = survey.hosts.find(({ host }) => host.address === address)?.host.services ?? []
    if (!services.every(service => listed.includes(service)))
      found.refuse(address, 'the topology lacks a service that it has: undo the edit, so that it stops too')
  }
  for (const { text } of force ? [] : (survey.live?.problems ?? []).filter(barsStop))
    found.problems.push(`${text}. See \`karst ctl status\``)
  // Stores need PD while they stop.
  const stages = (['node', 'pd'] as const).map(service =>
    survey.hosts
      .filter(one => busyOf(one).includes(service))
      .map(({ host }): Step => ({ kind: 'stop', host, services: [service], running: [] })),
  )
  return { problems: found.problems, warnings: found.warnings, state, checks, stages }
}

/** Starts the services of the surveyed hosts, with the files that they have. */
export function planStart(input: RollingInput): Plan {
  const found = checkDeployed(input)
  checkStarts(found, input, () => true)
  return finishPlan(
    found,
    input,
    startStages(input, () => true),
    [],
  )
}

/** Sends SIGHUP. If that should apply all of the file's changes, it confirms that, and then the service needs no restart. */
function reloadStep(
  { host }: Surveyed,
  service: Service,
  expected: Readonly<Record<string, unknown>> | undefined,
): Step {
  const { address } = host
  const run = async ({ world, script, state, update }: StepContext): Promise<void> => {
    await script(host, reloadScript(address, service))
    if (expected === undefined) return
    let missing = Object.keys(expected)
    for (let polls = 0; polls < reloadPollsMax && missing.length > 0; polls++) {
      await world.sleep(polls === 0 ? 0 : 1_000)
      const values = await world.cluster.settings(address, service)
      missing = missing.filter(key => !isDeepStrictEqual(values[key], expected[key]))
    }
    if (missing.length > 0)
      throw new CommandError(
        'NotReloaded',
        `${address}: ${serviceNames[service]} has not applied ${missing.join(', ')}. See whether \`karst ctl config show\` has a value ` +
          'that was set online, or node.not-reloaded is in its log. `karst cluster deploy` restarts it',
      )
    update({ pendingRestarts: state().pendingRestarts.filter(name => name !== instanceOf(address, service)) })
  }
  return { kind: 'task', host, text: `reload ${serviceNames[service]}`, run }
}

/** The values that a service shows for these keys of its new file. */
function valuesIn(
  { path, text }: RenderedFile,
  service: Service,
  keys: readonly string[],
): Record<string, unknown> | undefined {
  const loaded = loadConfig(schemas[service], {
    files: [{ path, toml: readToml(text) }],
    flags: {},
    // The service has data, so a memory limit that is a percentage of this machine's memory cannot fail the load.
    exists: () => true,
  })
  return loaded.ok ? Object.fromEntries(keys.map(key => [key, loaded.values.all()[key]])) : undefined
}

/** Writes the files like `deploy`, with all its checks, but starts and stops nothing. */
export function planReload(input: DeployInput, rolling: RollingInput): Plan {
  const { topology, credentials, survey } = input
  const found = checkDeployed(rolling)
  const { problems, warnings, state } = planDeployment({ ...input, force: true })
  const checks = [] as Step[]
  const steps = [] as Step[]
  for (const one of survey.hosts) {
    const { address } = one.host
    const files = hostFiles(topology, state, one.host, credentials)
    const configure = configureStep(one, files)
    if (configure !== undefined) steps.push(configure)
    checks.push(...startCheckSteps(one, { services: configure?.outdates ?? [], files }))
    for (const service of runningOf(one)) {
      const path = configPathOf(address, service)
      const keys = (configure?.settings ?? []).flatMap(change => (change.service === service ? change.key : []))
      const waiting = [
        ...keys.filter(key => !schemas[service].fields.some(field => field.key === key && field.isLive !== undefined)),
        ...(configure?.files ?? []).flatMap(file => (file.service === service && file.path !== path ? file.path : [])),
        ...(state.pendingRestarts.includes(instanceOf(address, service)) ? ['earlier changes'] : []),
      ]
      if (waiting.length > 0)
        found.warn(
          address,
          `${serviceNames[service]} needs a restart for ${waiting.join(', ')}: \`karst cluster deploy\` does it`,
        )
      const isWhole = waiting.length === 0 && configure?.outdates.includes(service) === true
      steps.push(
        reloadStep(
          one,
          service,
          isWhole ? valuesIn(files.find(file => file.path === path)!, service, keys) : undefined,
        ),
      )
    }
  }
  return {
    problems: found.problems.length > 0 ? found.problems : problems,
    warnings: [...warnings, ...found.warnings],
    state,
    checks,
    stages: steps.map(step => [step]),
  }
}
