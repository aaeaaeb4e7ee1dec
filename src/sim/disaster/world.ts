import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import type { Ts } from '../../common/ids.js'
import { PdRefusedError, PdUnavailableError } from '../../pd/api.js'
import { RecoveryRefusedError } from '../../recovery/unsafe-recovery.js'
import { connectFrom } from '../cluster/connect-from.js'
import { pause } from '../cluster/drill.js'
import type { ClusterPlan } from '../cluster/plan.js'
import { describeState } from '../cluster/run.js'
import { ClusterWorld } from '../cluster/world.js'
import type { RunUntil } from '../cut.js'
import { drive } from '../drive.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { Trace } from '../trace.js'

const file = 'sim/disaster/world.ts'
const commandMsMax = 60_000
const retryMs = 500
export const clientOptions = { timeoutMs: 4_000, pdTimeoutMs: 3_000 } as const

/** The keys of the workload. */
export const keys: readonly string[] = Array.from({ length: 10 }, (_, at) => `t${at}`)

export const isUnavailable = (error: unknown): boolean =>
  [KarstError, PdUnavailableError, PdRefusedError, RecoveryRefusedError].some(kind => error instanceof kind)

/** Thrown through the drill when the run reaches `--until`. */
export class RunCut extends Error {}

/** A cluster whose machines can be lost for good. The drill's script runs outside the simulation, and advances it step by step. */
export class DisasterWorld extends ClusterWorld {
  /** The machines that nothing may restart. */
  readonly stopped = new Set<SimNode>()
  /** No PD member has issued a timestamp beyond this wall time. */
  issuedUntilMs = 0
  readonly #terminal = this.addGuest('terminal')

  constructor(
    plan: ClusterPlan,
    random: SimRandom,
    trace: Trace,
    readonly untilMs = Infinity,
  ) {
    super(plan, random, trace)
    this.oracles.isOn = false
  }

  override get txnKeys(): readonly string[] {
    return keys
  }

  override restart(node: SimNode): void {
    if (!this.stopped.has(node)) super.restart(node)
  }

  override check(): void {
    super.check()
    for (const { pd } of this.pdHosts) this.issuedUntilMs = Math.max(this.issuedUntilMs, pd?.state.tsoBoundMs ?? 0)
  }

  get wallMs(): number {
    return this.#terminal.clock.wallMs()
  }

  note(kind: string, detail = ''): void {
    this.nemesis.count(kind)
    this.#terminal.note(kind, detail)
  }

  /** Cuts the power of the machines until `start`. */
  stop(nodes: readonly SimNode[]): void {
    this.check()
    for (const node of nodes) {
      this.stopped.add(node)
      node.kill('stopped', 'off')
      this.diskOf(node)?.crash(true)
    }
    for (const host of this.storeHosts) if (nodes.includes(host.node)) host.ended()
  }

  start(nodes: readonly SimNode[]): void {
    for (const node of nodes) if (this.stopped.delete(node)) this.restart(node)
  }

  /** Runs `work` in a new process on the machine, with a new client. */
  spawn(node: SimNode, work: (client: KarstClient, env: SimEnv) => Promise<void>): void {
    const env = node.boot()
    node.enter(env, () => {
      this.watch(node, env, work(connectFrom(env, this.pdAddresses, clientOptions), env))
    })
  }

  readonly runUntil: RunUntil = until => this.#drive(until, () => false)

  pass(ms: number): Promise<void> {
    return this.runUntil(this.scheduler.now + ms)
  }

  async #drive(until: number, isOver: () => boolean): Promise<void> {
    const { scheduler, untilMs } = this
    const afterEvent = (): void => {
      this.afterEvent()
    }
    await drive({ scheduler, until: Math.min(until, untilMs), hasPromises: true, afterEvent, isOver })
    if (scheduler.now >= untilMs) throw new RunCut()
  }

  /** Runs a command of the operator, and repeats it while the cluster cannot serve it. @throws OracleFailure if it never succeeds */
  async command<T>(what: string, run: (client: KarstClient, env: SimEnv) => Promise<T>): Promise<T> {
    const results: T[] = []
    let reason = 'no response'
    this.spawn(this.#terminal, async (client, env) => {
      while (results.length === 0) {
        try {
          results.push(await run(client, env))
        } catch (error) {
          if (!isUnavailable(error)) throw error
          reason = String(error)
          await pause(env, retryMs)
        }
      }
    })
    await this.#drive(this.scheduler.now + commandMsMax, () => results.length > 0)
    this.#terminal.kill('the command has ended')
    if (results.length > 0) return results[0]!
    throw new OracleFailure('a recovery procedure finishes', file, `${what}: ${reason}; ${describeState(this)}`)
  }

  now(): Promise<Ts> {
    return this.command('a timestamp', ({ pd }) => pd.tso(1))
  }
}
