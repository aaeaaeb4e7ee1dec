/** Carries out a plan. It records in the state what a later command must finish if this one is interrupted. */
import { X509Certificate } from 'node:crypto'
import { CommandError } from '../output.js'
import { hostPaths, instanceOf } from './layout.js'
import type { Service } from './layout.js'
import { nodeOn } from './live-cluster.js'
import type { LiveCluster } from './live-cluster.js'
import { certificateFiles, certificateOf } from './render.js'
import type { Credentials, RenderedFile } from './render.js'
import {
  configureScript,
  disableScript,
  installScript,
  stageScript,
  switchPdScript,
  unitScript,
  upgradeScript,
  uploadCommand,
} from './scripts.js'
import type { Remote } from './ssh.js'
import type { State } from './state.js'
import { actionText, serviceNames } from './steps.js'
import type { Plan, Step, Stop } from './steps.js'
import type { Host } from './topology.js'

/** Everything outside the cluster's folder that the commands touch. */
export interface World {
  readonly remote: Remote
  readonly cluster: LiveCluster
  /** Whether this command still excludes those of other operators (host-locks.ts). */
  readonly holdsLocks: () => boolean
  readonly nowMs: () => number
  readonly sleep: (ms: number) => Promise<void>
  /** Reports progress. */
  readonly say: (text: string) => void
}

export interface ExecutorOptions {
  /** The limit for each wait. */
  readonly timeoutMs: number
  readonly force: boolean
  readonly credentials: Credentials
  readonly save: (state: State) => void
}

/** What a `Task` may use. */
export interface StepContext {
  readonly world: World
  readonly force: boolean
  readonly state: () => State
  /** Saves a change of the state. */
  readonly update: (change: Partial<State>) => void
  /** Runs a script as root while this command holds its locks, and reports the output. */
  readonly script: (host: Host, script: string) => Promise<void>
  /** Replaces files on a host that has karst's package, and raises the serial. */
  readonly configure: (host: Host, files: readonly RenderedFile[]) => Promise<void>
  /** Repeats `attempt` until it neither returns a list of obstacles nor throws a CommandError, for at most --timeout. */
  readonly until: (what: string, attempt: () => Promise<unknown>) => Promise<void>
}

const pollMs = 1_000
/** A wait reports its reason after this long, and then this often. */
const reportMs = 10_000
/** More than `pdMembersMax`, because PD's founders must all start together. */
const parallelMax = 16

/** Runs `work` for every item, a limited number at a time. @throws CommandError with the failures of all items */
export async function forAll<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const [results, errors, queue] = [[] as R[], [] as unknown[], items.entries()]
  const worker = async (): Promise<void> => {
    for (const [at, item] of queue)
      await work(item).then(
        result => (results[at] = result),
        (error: unknown) => errors.push(error),
      )
  }
  await Promise.all(Array.from({ length: parallelMax }, worker))
  if (errors.length === 0) return results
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
  #state: State

  constructor(world: World, plan: Plan, options: ExecutorOptions) {
    this.#world = world
    this.#options = options
    this.#plan = plan
    this.#state = plan.state
  }

  async run(stages = this.#plan.stages): Promise<void> {
    this.#update({})
    for (const stage of stages) {
      await forAll(stage, async step => {
        this.#world.say(`${step.host.address}: ${actionText(step)}`)
        await this.#take(step)
      })
    }
  }

  /** Waits until `karst ctl status` finds no problem that would hold up a restart. @returns the other problems */
  async untilHealthy(): Promise<readonly string[]> {
    let remaining: readonly string[] = []
    await this.#until('the cluster is not healthy', async () => {
      const { problems, obstacles } = await this.#world.cluster.health()
      remaining = problems
      return obstacles
    })
    return remaining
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
        const { kind, host, release } = step
        await remote.upload(host, uploadCommand(release), release.path)
        return await this.#script(
          host,
          kind === 'install' ? installScript(release) : stageScript(release, address, host.services),
        )
      }
      case 'configure': {
        const outdated = step.outdates.map(service => instanceOf(address, service))
        this.#update({ pendingRestarts: [...new Set([...this.#state.pendingRestarts, ...outdated])] })
        return await this.#configure(step.host, step.files, step.newDisks)
      }
      case 'start': {
        // A service that is still starting may have read the old files. Otherwise it continues, as its recovery may be long.
        const isOutdated = this.#state.pendingRestarts.includes(instanceOf(address, step.service))
        return await this.#unit(isOutdated ? 'restart' : 'start', step.host, step.service)
      }
      case 'disable':
        return await this.#script(step.host, disableScript(address, step.service))
      case 'resume':
        return await this.#returnToService()
      case 'renew':
        return await this.#renew(step.host, step.running)
      case 'restart':
        return await this.#whileStopped(step, async () => {
          for (const service of step.services) await this.#unit('restart', step.host, service)
        })
      case 'switch-pd':
      case 'upgrade':
        return await this.#whileStopped(step, async () => {
          const { host, release } = step
          if (step.kind === 'switch-pd') await this.#script(host, switchPdScript(release, address))
          else await this.#script(host, upgradeScript(step.isInstalled ? undefined : release, address))
          // The package restarts only units that were running, and does not fail with them.
          for (const service of step.services) await this.#unit('start', host, service)
        })
    }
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

  async #unit(action: 'start' | 'restart', host: Host, service: Service): Promise<void> {
    const { address } = host
    await this.#script(host, unitScript(action, address, service))
    const done = action === 'restart' ? instanceOf(address, service) : ''
    this.#update({
      pendingRestarts: this.#state.pendingRestarts.filter(name => name !== done),
      isFounded: this.#state.isFounded || service === 'pd',
    })
    await this.#until(`${address}: ${serviceNames[service]} is not ready`, () =>
      this.#world.cluster.ready(address, service),
    )
  }

  async #whileStopped({ host: { address }, running }: Stop, work: () => Promise<void>): Promise<void> {
    const { cluster } = this.#world
    const isChecked = running.length > 0 && !this.#options.force
    const [unsafe, before] = [`${address} is not safe to stop`, this.#state.interrupted]
    if (isChecked) await this.#until(unsafe, () => this.#obstacles(address, running, before !== null))
    this.#checkLocks()
    let maintenance = before?.maintenance ?? false
    if (isChecked && running.includes('node')) {
      await this.#until(unsafe, async () => {
        const node = nodeOn(await cluster.nodes(), address)
        if (node === undefined) return ['PD knows no store on this host']
        // Maintenance that the operator began is the operator's to end.
        maintenance ||= !node.isInMaintenance
        this.#update({ interrupted: { address, maintenance } })
        return await cluster.beginMaintenance(node.name)
      })
    }
    this.#checkLocks()
    this.#update({ interrupted: { address, maintenance } })
    await work()
    await this.#returnToService()
  }

  /** @param isResumed  the host may itself be what is wrong with the cluster, so only the quorums and its own keys count */
  async #obstacles(address: string, running: readonly Service[], isResumed: boolean): Promise<readonly string[]> {
    const { obstacles, members } = await this.#world.cluster.health()
    const voters = members.filter(({ role = 'voter' }) => role === 'voter')
    const others = voters.filter(({ name, answers }) => answers && name !== instanceOf(address, 'pd'))
    const losesQuorum = running.includes('pd') && others.length <= voters.length / 2
    // The node's stores are checked when its maintenance begins.
    const own = members.find(({ name }) => running.includes('pd') && name === instanceOf(address, 'pd'))
    return [...(isResumed ? (own?.stopBars ?? []) : obstacles), ...(losesQuorum ? ['PD would lose its quorum'] : [])]
  }

  async #returnToService(): Promise<void> {
    const { cluster } = this.#world
    const { interrupted } = this.#state
    if (interrupted?.maintenance) {
      await this.#until(`${interrupted.address} is still in maintenance`, async () => {
        const node = nodeOn(await cluster.nodes(), interrupted.address)
        if (node?.isInMaintenance) await cluster.endMaintenance(node.name)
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
        if (error instanceof CommandError) return [error.message]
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
