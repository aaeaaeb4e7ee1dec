/** Carries out a plan. It records in the state what a later command must finish if this one is interrupted. */
import { X509Certificate } from 'node:crypto'
import { pMapSettled } from 'p-map'
import { problemsAgainstStop } from '../health/stop-problems.js'
import { CommandError } from '../runtime/process/command-error.js'
import { reportedEventsMax } from '../wire/event-messages.js'
import { hostPaths, instanceOf, type Service } from './layout.js'
import { nodeOn } from './live-cluster.js'
import { certificateFiles, certificateOf, type Credentials, type RenderedFile } from './render.js'
import { isDead, outstanding, stillAway } from './restart-safety.js'
import {
  configureScript,
  disableScript,
  installScript,
  journalScript,
  stageScript,
  stopScript,
  switchPdScript,
  unitScript,
  upgradeScript,
  uploadCommand,
} from './scripts.js'
import { withEdit, withWritten } from './setting-events.js'
import type { State } from './state.js'
import { actionText, serviceNames, type Plan, type Step, type Stop } from './steps.js'
import type { Host } from './topology.js'
import type { World } from './world.js'

export type { StepContext, World } from './world.js'

export interface ExecutorOptions {
  /** The limit for each wait. */
  readonly timeoutMs: number
  readonly force: boolean
  readonly credentials: Credentials
  readonly save: (state: State) => void
}

const pollMs = 1_000
/** A wait reports its reason after this long, and then this often. */
const reportMs = 10_000
/** How long a command waits at its end for PD to add or move replicas. */
const repairMsMax = 120_000
/** More than `pdMembersMax`, because PD's founders must all start together. */
const parallelMax = 16

/** Runs `work` for every item, a limited number at a time. @throws CommandError with the failures of all items */
export async function forAll<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const outcomes = await pMapSettled(items, item => work(item), { concurrency: parallelMax })
  if (outcomes.every(one => one.status === 'fulfilled')) return outcomes.map(({ value }) => value)
  const errors = outcomes.filter(one => one.status === 'rejected').map(({ reason }): unknown => reason)
  if (!errors.every(error => error instanceof CommandError))
    throw errors.find(error => !(error instanceof CommandError))
  throw new CommandError(
    errors[0]!.code,
    errors
      .map(error => error.message)
      .sort()
      .join('\n'),
  )
}

export function messageOf(error: unknown): string {
  if (error instanceof CommandError) return error.message
  throw error
}

export class Executor {
  readonly #world: World
  readonly #options: ExecutorOptions
  readonly #plan: Plan
  /** The stores and PD members that must come back before another host stops. */
  readonly #restarted = new Set<number | string>()
  #state: State

  constructor(world: World, plan: Plan, options: ExecutorOptions) {
    this.#world = world
    this.#options = options
    this.#plan = plan
    this.#state = plan.state
  }

  async run(stages: Plan['stages'] = [this.#plan.checks ?? [], ...this.#plan.stages]): Promise<void> {
    this.#update({})
    for (const stage of stages) {
      await forAll(stage, async step => {
        this.#world.say(`${step.host.address}: ${actionText(step)}`)
        await this.#take(step)
      })
    }
  }

  /** Waits until `karst ctl status` finds no problem that a restart causes. @returns the other problems */
  async untilHealthy(): Promise<readonly string[]> {
    const { cluster, nowMs } = this.#world
    const patienceEndMs = nowMs() + Math.min(repairMsMax, this.#options.timeoutMs)
    let remaining: readonly string[] = []
    await this.#until('the cluster is not healthy', async () => {
      const { problems, details } = await cluster.health()
      const { failures, repairs } = outstanding(details)
      remaining = problems
      return nowMs() < patienceEndMs ? [...failures, ...repairs] : failures
    })
    return remaining
  }

  /** Sends PD the changes of settings that it lacks. If PD does not serve, they are left for a later command. */
  async recordEvents(): Promise<void> {
    for (;;) {
      const { unrecorded = [] } = this.#state
      const batch = unrecorded.filter(one => one.awaits === undefined).slice(0, reportedEventsMax)
      if (batch.length === 0) return
      try {
        await this.#world.cluster.record(batch.map(one => one.event))
      } catch (error) {
        if (!(error instanceof CommandError)) throw error
        return this.#world.say(`the next command adds the changed settings to the event history: ${error.message}`)
      }
      this.#update({ unrecorded: unrecorded.filter(one => !batch.includes(one)) })
    }
  }

  #update(change: Partial<State>): void {
    const state = { ...this.#state, ...change }
    this.#state = { ...state, isRestarting: state.isRestarting && state.pendingRestarts.length > 0 }
    this.#options.save(this.#state)
  }

  async #take(step: Step): Promise<void> {
    const { remote } = this.#world
    const { address } = step.host
    switch (step.kind) {
      case 'task':
        return await step.run({
          world: this.#world,
          force: this.#options.force,
          state: () => this.#state,
          update: change => this.#update(change),
          script: async (host, script) => {
            this.#checkLocks()
            await this.#script(host, script)
          },
          configure: (host, files) => this.#configure(host, files, []),
          until: (what, attempt) => this.#until(what, attempt),
        })
      case 'install':
      case 'stage': {
        const { host, release } = step
        await remote.upload(host, uploadCommand(release), release.path)
        return await this.#script(
          host,
          step.kind === 'install' ? installScript(release) : stageScript(release, address, step.checked),
        )
      }
      case 'configure': {
        const outdated = step.outdates.map(service => instanceOf(address, service))
        const hasEvents = step.settings.length > 0
        this.#update({
          pendingRestarts: [...new Set([...this.#state.pendingRestarts, ...outdated])],
          ...(hasEvents && { unrecorded: withEdit(this.#state, step, this.#world.author, this.#world.nowMs()) }),
        })
        await this.#configure(step.host, step.files, step.newDisks)
        if (hasEvents) this.#update({ unrecorded: withWritten(this.#state, step) })
        return
      }
      case 'start': {
        // A service that is still starting may have read the old files. Otherwise it continues, as its recovery may be long.
        const isOutdated = this.#state.pendingRestarts.includes(instanceOf(address, step.service))
        return await this.#unit(isOutdated ? 'restart' : 'start', step.host, step.service, true)
      }
      case 'disable':
        return await this.#script(step.host, disableScript(address, step.service))
      case 'resume':
        return await this.#returnToService()
      case 'renew':
        return await this.#renew(step.host, step.running)
      case 'stop':
        return await this.#whileStopped(step, () => this.#script(step.host, stopScript(address, step.services)))
      case 'restart':
      case 'switch-pd':
      case 'upgrade':
        return await this.#whileStopped(step, () => this.#restart(step))
    }
  }

  async #restart(step: Step & Stop): Promise<void> {
    const { host, services, running } = step
    const { address } = host
    // A node is not ready with a failed disk, or while most others are down. A restart need not cure that.
    const wasReady =
      running.includes('node') &&
      (await this.#world.cluster.ready(address, 'node').then(
        () => true,
        (error: unknown) => (error as CommandError).code !== 'NotReady',
      ))
    if (step.kind === 'switch-pd') await this.#script(host, switchPdScript(step.release, address))
    if (step.kind === 'upgrade')
      await this.#script(host, upgradeScript(step.isInstalled ? undefined : step.release, address))
    // The package restarts only units that were running, and does not fail with them.
    for (const service of services)
      await this.#unit(step.kind === 'restart' ? 'restart' : 'start', host, service, service === 'pd' || wasReady)
  }

  async #script(host: Host, script: string): Promise<void> {
    for (const line of (await this.#world.remote.run(host, script)).split('\n'))
      if (line !== '') this.#world.say(`${host.address}: ${line.replace(/^karst: /, '')}`)
  }

  #checkLocks(): void {
    if (!this.#options.force && !this.#world.holdsLocks())
      throw new CommandError('Busy', 'this command has no lock on most PD hosts, as after a lost connection')
  }

  async #configure(host: Host, files: readonly RenderedFile[], newDisks: readonly string[]): Promise<void> {
    this.#checkLocks()
    const serial = (this.#state.serial ?? 0) + 1
    this.#update({ serial })
    await this.#script(host, configureScript([{ path: hostPaths.serial, text: `${serial}\n` }, ...files], newDisks))
  }

  async #unit(action: 'start' | 'restart', host: Host, service: Service, awaitsReady: boolean): Promise<void> {
    const { address } = host
    await this.#script(host, unitScript(action, address, service))
    const done = action === 'restart' ? instanceOf(address, service) : ''
    this.#update({
      pendingRestarts: this.#state.pendingRestarts.filter(name => name !== done),
      isFounded: this.#state.isFounded || service === 'pd',
    })
    if (service === 'pd') this.#restarted.add(instanceOf(address, service))
    if (!awaitsReady) return
    const { cluster, remote } = this.#world
    await this.#until(`${address}: ${serviceNames[service]} is not ready`, () => cluster.ready(address, service)).catch(
      async (error: unknown) => {
        if (!(error instanceof CommandError)) throw error
        const log = await remote.run(host, journalScript(address, service)).catch(() => '')
        throw new CommandError(error.code, [error.message, ...log.split('\n').filter(Boolean)].join('\n    '))
      },
    )
  }

  async #whileStopped(step: Step & Stop, work: () => Promise<void>): Promise<void> {
    const { running } = step
    if (running.length === 0) {
      this.#checkLocks()
      return await work()
    }
    const stores = this.#options.force ? [] : await this.#untilSafe(step)
    this.#checkLocks()
    this.#update({
      interrupted: { address: step.host.address, maintenance: this.#state.interrupted?.maintenance ?? false },
    })
    await work()
    for (const id of step.kind === 'stop' ? [] : stores) this.#restarted.add(id)
    await this.#returnToService()
  }

  /** Waits until the services are safe to stop, and begins the node's maintenance. @returns the ids of its stores that respond */
  async #untilSafe({ host: { address }, running }: Stop): Promise<number[]> {
    const { cluster } = this.#world
    const unsafe = `${address} is not safe to stop`
    const stopsNode = running.includes('node')
    let stores: number[] = []
    await this.#until(unsafe, async () => {
      const [health, nodes] = await Promise.all([cluster.health(), stopsNode ? cluster.nodes() : []])
      const node = nodeOn(nodes, address)
      // A node whose stores are all dead is in no quorum, so only a problem such as a lost master key holds it up.
      const dead = node !== undefined && isDead(node, health.details) ? node.stores.map(store => store.id) : []
      const name = dead.length === 0 ? node?.name : undefined
      const own = instanceOf(address, 'pd')
      // A member that PD has removed, or has not admitted yet, is in no quorum.
      const member = running.includes('pd') && health.members.some(one => one.name === own) ? own : undefined
      const obstacles = [
        ...stillAway(health.details, this.#restarted),
        ...(dead.length === 0 ? [] : problemsAgainstStop(health.details, { storeIds: dead, members: [] })),
        ...((name ?? member) === undefined ? [] : await cluster.stopObstacles(name, member)),
      ]
      if (obstacles.length > 0 || node === undefined || name === undefined) return obstacles
      this.#checkLocks()
      stores = node.stores.filter(store => store.responds && !store.isOffline).map(store => store.id)
      // Maintenance that the operator began is the operator's to end.
      const maintenance = this.#state.interrupted?.maintenance === true || !node.isInMaintenance
      this.#update({ interrupted: { address, maintenance } })
      return await cluster.beginMaintenance(node.name, running.includes('pd'))
    })
    return stores
  }

  async #returnToService(): Promise<void> {
    const { cluster } = this.#world
    const { interrupted } = this.#state
    if (interrupted?.maintenance) {
      await this.#until(`${interrupted.address} is still in maintenance`, async () => {
        const node = nodeOn(await cluster.nodes(), interrupted.address)
        // A node that is being removed does not show its maintenance.
        if (node?.isInMaintenance || node?.stores.every(store => store.isOffline))
          await cluster.endMaintenance(node.name)
      })
    }
    this.#update({ interrupted: null })
  }

  async #renew(host: Host, running: readonly Service[]): Promise<void> {
    const { credentials } = this.#options
    await this.#configure(host, certificateFiles(host.address, credentials), [])
    const wanted = new X509Certificate(credentials.pem(certificateOf(host.address))).fingerprint256
    for (const service of running) {
      await this.#until(`${host.address}: ${serviceNames[service]} does not use the new certificate`, async () =>
        (await this.#world.cluster.fingerprint(host.address, service)) === wanted
          ? []
          : ['look for security.reload-failed in its log'],
      )
    }
  }

  /** Repeats `attempt` until it neither returns obstacles nor throws a CommandError. */
  async #until(what: string, attempt: () => Promise<unknown>): Promise<void> {
    const { nowMs, sleep, say } = this.#world
    const { timeoutMs } = this.#options
    for (let [endMs, reportAtMs] = [nowMs() + timeoutMs, nowMs() + reportMs]; ; await sleep(pollMs)) {
      const result = await attempt().catch((error: unknown) => {
        // Waiting does not bring lost locks back.
        if (error instanceof CommandError && error.code !== 'Busy') return [error.message]
        throw error
      })
      if (!Array.isArray(result) || result.length === 0) return
      const reasons = result.slice(0, 5).join('; ')
      if (nowMs() >= endMs) throw new CommandError('Timeout', `${what} after ${timeoutMs / 1_000} s: ${reasons}`)
      if (nowMs() < reportAtMs) continue
      say(`waiting, ${what}: ${reasons}`)
      reportAtMs = nowMs() + reportMs
    }
  }
}
