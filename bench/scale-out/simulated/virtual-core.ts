import type { Env, Network } from '../../../src/common/env.js'
import { SimNode, type SimEnv, type SimWorld } from '../../../src/sim/sim-env.js'
import { countsBy, type Charges, type Work } from './charges.js'

/** As in RealEnv: what the deferred calls defer runs in the same iteration, unless they have taken this long. */
const longRoundMs = 2

/**
 * A simulated machine with one core, which runs Node's event loop. An iteration handles the events that were waiting when it began, and
 * then the deferred calls. Events wait while the core works off its charges, so batches grow with the load as they do in a real process.
 * The fault simulator's machines instead run deferred calls after a random delay, which explores more orders.
 */
export class VirtualCore extends SimNode {
  /** The work that has been charged, and its time. */
  readonly counts = countsBy(() => 0)
  /** Called when work arrives for an idle event loop. */
  onWake: (() => void) | undefined
  #chargedMs = 0
  readonly #charges: Charges
  readonly #iterationMsMin: number
  #arrived: (() => void)[] = []
  #polled: (() => void)[] = []
  #nextPolled = 0
  #deferred: (() => void)[] = []
  #roundsLeft = 0
  #nextIterationAtMs = 0
  #isAwake = false

  /** @param iterationMsMin  iterations begin at least this far apart */
  constructor(world: SimWorld, name: string, charges: Charges, iterationMsMin = 0) {
    super(world, name)
    this.#charges = charges
    this.#iterationMsMin = iterationMsMin
  }

  /** The time for which the core has worked so far. */
  get busyMs(): number {
    return this.#chargedMs - Math.max(0, this.clock.busyUntil - this.world.scheduler.now)
  }

  spend(work: Work, count = 1): void {
    const ms = (count * this.#charges[work]) / 1_000
    this.counts[work] += count
    this.#chargedMs += ms
    this.charge(ms)
  }

  /** Starts the machine's process, which logs nothing. @param wrap  may observe its connections */
  start(wrap = (network: Network): Network => network): Env {
    const env = this.boot()
    return {
      name: this.name,
      clock: env.clock,
      random: env.random,
      network: wrap(env.network),
      setTimer: (delayMs, run) => env.setTimer(delayMs, run),
      defer: run => {
        this.#deferred.push(run)
        this.#wake()
      },
      log: () => {},
      failpoint: () => {},
    }
  }

  /** Delivers an event this long after the work that has been charged so far. */
  post(delayMs: number, run: () => void): void {
    this.env!.post(Math.max(0, this.clock.busyUntil - this.world.scheduler.now) + delayMs, run)
  }

  override enter(_env: SimEnv, run: () => void): void {
    this.#arrived.push(run)
    this.#wake()
  }

  #wake(): void {
    if (this.#isAwake) return
    this.#isAwake = true
    this.onWake?.()
    this.#stepAt(this.#nextIterationAtMs)
  }

  #stepAt(atMs: number): void {
    const { scheduler } = this.world
    scheduler.at(Math.max(atMs, scheduler.now, this.clock.busyUntil), this.#step)
  }

  /** Runs one event or one round of deferred calls. Each is an event of the scheduler, so that its promises settle before the next. */
  readonly #step = (): void => {
    const { now } = this.world.scheduler
    if (now < this.clock.busyUntil) return this.#stepAt(now)
    if (!this.#isInIteration) {
      if (this.#arrived.length + this.#deferred.length === 0) {
        this.#isAwake = false
        return
      }
      if (now < this.#nextIterationAtMs) return this.#stepAt(this.#nextIterationAtMs)
      this.#beginIteration(now)
    }
    if (this.#nextPolled < this.#polled.length) this.#polled[this.#nextPolled++]!()
    else this.#runRound(now)
    this.#stepAt(now)
  }

  get #isInIteration(): boolean {
    return this.#nextPolled < this.#polled.length || (this.#roundsLeft > 0 && this.#deferred.length > 0)
  }

  #beginIteration(nowMs: number): void {
    this.#polled = this.#arrived
    this.#arrived = []
    this.#nextPolled = 0
    this.#roundsLeft = 2
    this.#nextIterationAtMs = nowMs + this.#iterationMsMin
  }

  #runRound(nowMs: number): void {
    const due = this.#deferred
    this.#deferred = []
    for (const run of due) run()
    this.#roundsLeft = this.clock.busyUntil - nowMs < longRoundMs ? this.#roundsLeft - 1 : 0
  }
}
