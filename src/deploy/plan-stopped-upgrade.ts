/**
 * Plans the upgrade of hosts that are stopped, which is the only one for hosts below the floor.
 *
 * The hosts get their files from the topology, because the new release may refuse a setting that they have, and `deploy` cannot remove it
 * without starting them.
 *
 * With a host below the floor, no service starts until every host has the package and its files. So an interruption leaves the hosts
 * stopped, or leaves only starts to do. Otherwise the hosts get their files first, and the package in the order of a rolling upgrade, which
 * keeps a rollback possible until the last node's turn.
 */
import { checkNewDisks, checkShrinking, Findings } from './checks.js'
import { floorProblems, hostsBelowFloor } from './floor.js'
import { configureStep } from './plan-deploy.js'
import {
  busyOf,
  checkDeployed,
  checkStarts,
  finishPlan,
  runningOf,
  startStages,
  type RollingInput,
} from './plan-rolling.js'
import { checkRelease, isOutdated, planUpgrade } from './plan-upgrade.js'
import { dataDirsOf, hostFiles } from './render.js'
import { stagedProgram, type DebianPackage } from './scripts.js'
import { deployedPart } from './services/daemons.js'
import { startCheckSteps } from './start-check.js'
import type { Plan, Step, Survey } from './steps.js'
import type { Topology } from './topology.js'

/** Whether an upgrade takes this plan instead of the rolling one. */
export const needsStoppedUpgrade = ({ hosts, live }: Survey): boolean =>
  hostsBelowFloor(hosts).length > 0 || (live === undefined && hosts.every(one => busyOf(one).length === 0))

/** Refuses while a host runs that does not have the release yet. */
export function runningProblems({ hosts }: Survey, release: DebianPackage): string[] {
  const outdated = hosts.filter(one => one.host.services.length > 0 && isOutdated(one, release))
  return outdated.some(one => busyOf(one).length > 0) ? floorProblems(hosts, outdated) : []
}

/** Installs the package on all hosts, writes their files, and only then starts PD and the nodes. */
function planAllAtOnce(input: RollingInput, release: DebianPackage, { checks, writing }: FileSteps): Plan {
  const found = checkDeployed(input)
  checkRelease(found, input, release)
  checkStarts(found, input, () => true)
  const outdated = input.survey.hosts.filter(one => isOutdated(one, release))
  const staging = outdated.map(({ host }): Step => ({ kind: 'stage', host, release, checked: [] }))
  const installing = outdated.map(
    ({ host }): Step => ({ kind: 'upgrade', host, services: [], running: [], release, isInstalled: false }),
  )
  return finishPlan(found, input, [staging, checks, installing, writing, ...startStages(input, () => true)], [])
}

interface FileSteps {
  readonly checks: Step[]
  readonly writing: Step[]
}

/** @param staged  the release that checks the files on the hosts that lack it. Default: the installed one checks those that change. */
function fileSteps(
  { state, survey, credentials }: RollingInput,
  topology: Topology,
  staged?: DebianPackage,
): FileSteps {
  const steps: FileSteps = { checks: [], writing: [] }
  for (const one of survey.hosts) {
    const files = hostFiles(topology, state, one.host, credentials)
    const running = runningOf(one)
    const configure = configureStep(one, files)
    // A service that is stopped reads the new files when it starts.
    if (configure !== undefined)
      steps.writing.push({ ...configure, outdates: configure.outdates.filter(service => running.includes(service)) })
    const program = staged !== undefined && isOutdated(one, staged) ? stagedProgram(staged) : undefined
    // The check copies the units, which an interrupted installation may have removed.
    if (!one.facts.isPackageWhole || (program ?? configure) === undefined) continue
    steps.checks.push(...startCheckSteps(one, { services: one.host.services, files, ...(program && { program }) }))
  }
  return steps
}

export function planStoppedUpgrade(surveyed: RollingInput, edited: Topology, release: DebianPackage): Plan {
  const { survey } = surveyed
  const topology = deployedPart(edited, surveyed.state)
  const found = new Findings()
  for (const one of survey.hosts) {
    checkNewDisks(found, one)
    checkShrinking(found, one, survey)
  }
  const hosts = surveyed.state.hosts.map(record => {
    const one = survey.hosts.find(({ host }) => host.address === record.address)
    return one === undefined ? record : { ...record, disks: dataDirsOf(one.host) }
  })
  const input: RollingInput = { ...surveyed, state: { ...surveyed.state, hosts } }
  // A host whose installation was interrupted may have no program that could check its files.
  const isAllAtOnce = hostsBelowFloor(survey.hosts).length > 0 || survey.hosts.some(one => !one.facts.isPackageWhole)
  const files = fileSteps(input, topology, isAllAtOnce ? release : undefined)
  const plan = isAllAtOnce ? planAllAtOnce(input, release, files) : planUpgrade(input, release, true)
  return {
    ...plan,
    problems: [...plan.problems, ...found.problems],
    warnings: [...plan.warnings, ...found.warnings],
    stages: [...(isAllAtOnce ? [] : [files.checks, files.writing]), ...plan.stages],
  }
}
