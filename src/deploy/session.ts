/** What all commands that change hosts have in common: the survey before the plan, and carrying the plan out. */
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { clockOffsetMsMax, Findings } from './checks.js'
import { Executor, forAll, messageOf, type World } from './executor.js'
import type { ExtensionPlan, Request } from './extension.js'
import { extensions } from './extensions.js'
import { floorProblems } from './floor.js'
import type { ClusterFolder } from './folder.js'
import type { Health } from './live-cluster.js'
import type { RollingInput } from './plan-rolling.js'
import { isActive, parseFacts, probeScript } from './probe.js'
import { dataDirsOf } from './render.js'
import { withSettledEdits } from './setting-events.js'
import { mustState, type State } from './state.js'
import { planLines, type Plan, type Survey, type Surveyed } from './steps.js'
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

export const refused = (problems: readonly string[]): CommandError =>
  new CommandError('Refused', ['nothing was changed:', ...problems].join('\n  '), exitCodes.failed, { problems })

export { messageOf }

export async function probe(
  { remote, nowMs }: World,
  host: Host,
  { state, topology }: Pick<ClusterFolder, 'state' | 'topology'>,
): Promise<Surveyed> {
  const earlier = state?.hosts.find(({ address }) => address === host.address)?.disks ?? []
  const disks = [...new Set([...dataDirsOf(host), ...earlier])]
  const sentMs = nowMs()
  const more = extensions.flatMap(extension => extension.probe?.(host, topology) ?? [])
  const output = await remote.run(host, probeScript(host.address, disks, more))
  return { host, facts: parseFacts(output, disks, sentMs, nowMs()) }
}

export async function liveView({ cluster }: World, { members, details }: Health): Promise<Survey['live']> {
  return members.some(member => member.isLeader)
    ? { members, nodes: await cluster.nodes(), problems: details }
    : undefined
}

export async function survey({ world, folder }: Session, wanted: readonly Host[]): Promise<Survey> {
  const { state, topology } = folder
  world.say(`checking ${wanted.length} hosts`)
  const hosts = await forAll(wanted, host => probe(world, host, { state, topology })).catch((error: unknown) => {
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

export interface Course {
  /** Without it, the extensions add no steps. */
  readonly request?: Request
  /** Runs after the approval. */
  readonly prepare?: () => Promise<void> | void
  readonly awaitsHealth?: boolean
  /** Whether the plan also works on hosts below the floor. */
  readonly allowsOldHosts?: boolean
}

async function extended(
  { folder, world, force }: Session,
  plan: Plan,
  surveyed: Survey,
  request: Request,
): Promise<Plan> {
  const found = new Findings()
  const input = { ...request, folder, world, state: plan.state, survey: surveyed, force, found }
  const parts: ExtensionPlan[] = []
  for (const extension of extensions) parts.push((await extension.plan?.(input)) ?? {})
  return {
    problems: [...plan.problems, ...found.problems],
    warnings: [...plan.warnings, ...found.warnings],
    state: plan.state,
    checks: plan.checks ?? [],
    stages: [...parts.flatMap(part => part.before ?? []), ...plan.stages],
    after: [...(plan.after ?? []), ...parts.flatMap(part => part.after ?? [])],
  }
}

/** @returns whether the plan was carried out */
export async function carryOut(session: Session, own: Plan, surveyed: Survey, course: Course = {}): Promise<boolean> {
  const { folder, world, timeoutMs, force } = session
  const { hosts } = surveyed
  const tooOld = course.allowsOldHosts ? [] : floorProblems(hosts)
  if (tooOld.length > 0) throw refused(tooOld)
  const plan = course.request === undefined ? own : await extended(session, own, surveyed, course.request)
  if (plan.problems.length > 0) throw refused(plan.problems)
  if (!(await session.approve(planLines(plan), plan.warnings))) return false
  if (course.prepare !== undefined) {
    await course.prepare()
    folder.writeClientFiles()
    // A host whose clock is behind would find a new certificate not valid yet.
    await world.sleep(
      Math.min(2 * clockOffsetMsMax, Math.max(0, ...hosts.map(({ facts }) => -facts.clockOffsetMs.min))),
    )
  }
  const save = (state: State): void => folder.save(state)
  const executor = new Executor(
    world,
    { ...plan, state: withSettledEdits(plan.state, surveyed) },
    { timeoutMs, force, credentials: folder.credentials, save },
  )
  try {
    await executor.run()
    const remaining = course.awaitsHealth === false ? [] : await executor.untilHealthy()
    if (course.request?.command !== 'stop') await executor.recordEvents()
    if (plan.after?.length) await executor.run(plan.after)
    session.onDone?.(remaining)
  } catch (error) {
    const advice = 'Halted. Fix the cause and run the same command again: it continues from here.'
    const message = `${messageOf(error)}\n${advice} \`karst cluster status\` shows each host.`
    // The change may be the cause, so the history should have it now.
    await executor.recordEvents()
    throw new CommandError((error as CommandError).code, message)
  }
  return true
}

export function checkSkipped({ topology, state }: ClusterFolder, skipped: readonly string[]): void {
  const unknown = skipped.filter(
    address => ![topology.hosts, state?.hosts ?? []].every(hosts => hosts.some(host => host.address === address)),
  )
  if (unknown.length > 0) throw refused([`--skip takes deployed hosts of the topology, not ${unknown.join(', ')}`])
}

/** Hosts that were only added to the topology are not part of the cluster yet. */
export async function rollingInput(session: Session, skipped: readonly string[] = []): Promise<RollingInput> {
  const { folder, force } = session
  const state = folder.state ?? mustState(folder.path)
  const hosts = folder.topology.hosts.filter(
    host => !skipped.includes(host.address) && state.hosts.some(({ address }) => address === host.address),
  )
  return { state, survey: await survey(session, hosts), credentials: folder.credentials, skipped, force }
}
