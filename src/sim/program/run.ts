import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError, LimitExceededError } from '../../client/errors.js'
import { simulatedQueries } from '../cluster/queries.js'
import type { ClusterPlan } from '../cluster/plan.js'
import { checkTiling } from '../cluster/checks/region-audit.js'
import { describeState, form } from '../cluster/run.js'
import { Warnings, type WarningCode } from '../../client/warnings.js'
import { processWarnings } from '../../client/connect/process-warnings.js'
import { ClusterWorld } from '../cluster/world.js'
import { drive } from '../drive.js'
import { OracleFailure, StoppedInMidst } from '../failure.js'
import { describePlan } from '../faults.js'
import { hashText, SimRandom } from '../random.js'
import { Guest } from './guest.js'
import type { Settings } from './options.js'
import { drawProgramPlan } from './plan.js'
import { cutRegions } from './region-cuts.js'
import type { Act, Scenario, SpawnedProcess, Stage } from './scenario.js'
import { Shield } from './shield.js'
import { Story } from './story.js'
import { twinsOf } from './twins.js'

const stepMs = 250
/** A healed cluster must serve all keys within this time. */
const recoverMsMax = 60_000
const spawnedMax = 1_000

/** Why a seed failed, and where: in an actor, `setup`, `check`, or karst itself. */
export interface Breach {
  readonly where: string
  readonly cause: unknown
}

export interface ProgramOutcome {
  readonly seed: number
  /** A hash of all events. Runs with different hashes behaved differently. */
  readonly hash: string
  readonly simulatedMs: number
  readonly faults: Readonly<Record<string, number>>
  readonly cluster: string
  readonly story: readonly string[]
  readonly breach: Breach | undefined
}

interface Seat {
  readonly guest: Guest
  readonly client: KarstClient
}

/** Runs a user's program for one seed. */
export class ProgramRun<S> {
  readonly #world: ClusterWorld
  readonly #story: Story
  readonly #shield: Shield
  /** The clients' warnings are emitted after the run, because a listener may use real time or I/O. */
  readonly #warned: [WarningCode, string][] = []
  readonly #warnings = new Warnings((code, text) => this.#warned.push([code, text]))
  #breach: Breach | undefined
  /** The names of the acts that are still running. */
  #open: ReadonlySet<string> = new Set()
  #spawned = 0

  constructor(
    readonly scenario: Scenario<S>,
    readonly settings: Settings,
    readonly seed: number,
    adjust: (drawn: ClusterPlan, random: SimRandom) => ClusterPlan = drawn => drawn,
  ) {
    const random = new SimRandom(seed, 'program')
    this.#story = new Story(settings.print)
    const plan = adjust(drawProgramPlan(random.fork('plan'), settings), random.fork('adjustments'))
    this.#world = new ClusterWorld(plan, random, this.#story)
    const twins = settings.globals === 'reported' ? {} : twinsOf(this.#guest('globals'))
    this.#shield = new Shield(twins, settings.stuckMs, error => {
      this.#fail('a promise that nobody handles', error)
    })
  }

  get world(): ClusterWorld {
    return this.#world
  }

  /** Moves the wall clocks of all PD members, and so the timestamps that follow them. */
  jumpPdClocks(byMs: number): void {
    const { pdHosts, trace, scheduler } = this.#world
    for (const { node } of pdHosts) node.clock.jumpWall(byMs)
    trace.event({ time: scheduler.now, node: 'nemesis', region: 0, kind: 'wallJump', detail: `PD ${byMs} ms` })
  }

  async play(): Promise<ProgramOutcome> {
    const world = this.#world
    try {
      await this.#acts()
    } catch (error) {
      this.#fail(error instanceof StoppedInMidst ? [...this.#open].join(', ') : 'karst', error)
    } finally {
      this.#shield.close()
      for (const [code, text] of this.#warned) processWarnings.warn(code, text)
    }
    const { plan } = world
    return {
      seed: this.seed,
      hash: this.#story.hash,
      simulatedMs: world.scheduler.now,
      faults: Object.fromEntries(world.nemesis.counts),
      cluster: `${plan.stores} stores, ${plan.pds} pd; ${describePlan(plan.faults)}`,
      story: this.#story.lines,
      breach: this.#verdict(),
    }
  }

  async #acts(): Promise<void> {
    const world = this.#world
    const { setup, actors, check } = this.scenario
    for (const host of world.storeHosts) host.queries = simulatedQueries
    world.boot()
    await form(world, this.#runUntil, () => this.#isOver)
    let state = undefined as S
    const prepare = async (stage: Stage): Promise<void> => {
      if (setup !== undefined) state = await setup(stage)
    }
    if (!(await this.#perform([this.#seat('setup')], [prepare], undefined))) return
    const seats = actors.map((act, at) => this.#seat(`${act.name === '' ? 'actor' : act.name}-${at + 1}`))
    if (
      !(await this.#perform(
        seats,
        actors.map(
          () =>
            ({ client }: Stage) =>
              client.warmUp(),
        ),
        undefined,
      ))
    )
      return
    this.#startFaults()
    if (!(await this.#perform(seats, actors, state))) return
    await this.#heal()
    if (check !== undefined) await this.#perform([this.#seat('check')], [check], state)
  }

  #guest(name: string): Guest {
    return new Guest(this.#world, name, (where, error) => {
      this.#fail(where, error)
    })
  }

  #seat(name: string): Seat {
    const guest = this.#guest(name)
    return { guest, client: guest.connect(this.settings.client, this.#warnings.warn) }
  }

  /** Runs the acts concurrently until all have finished. @returns false if the seed has failed */
  async #perform<T>(seats: readonly Seat[], acts: readonly Act<T>[], state: T): Promise<boolean> {
    const { scheduler } = this.#world
    const open = (this.#open = new Set(seats.map(({ guest }) => guest.name)))
    for (const [at, seat] of seats.entries()) this.#start(seat, acts[at]!, state, () => open.delete(seat.guest.name))
    const { timeoutMs } = this.settings
    await this.#runUntil(scheduler.now + timeoutMs, () => open.size === 0)
    if (open.size > 0 && !this.#isOver) {
      this.#fail(
        [...open].join(', '),
        new Error(`not done after ${timeoutMs} ms of simulated time (timeoutMs): check what it waits for`),
      )
    }
    return !this.#isOver
  }

  #start<T>({ guest, client }: Seat, act: Act<T>, state: T, onDone: () => void): void {
    const run = async (): Promise<void> => {
      await act(guest.stage(client, state, child => this.#spawn(guest, child, state)))
    }
    guest.after(0, () => {
      run().then(onDone, (error: unknown) => {
        this.#fail(guest.name, error)
      })
    })
  }

  #spawn<T>(parent: Guest, act: Act<T>, state: T): SpawnedProcess {
    if (typeof act !== 'function') throw new InvalidArgumentError('spawn takes a function')
    if (++this.#spawned > spawnedMax) throw new LimitExceededError('spawned processes', this.#spawned, spawnedMax)
    const seat = this.#seat(`${act.name === '' ? 'process' : act.name}-s${this.#spawned}`)
    let onDone: () => void
    // The parent's timer resolves it, so that a parent which is paused or killed does not continue.
    const done = new Promise<void>(resolve => (onDone = () => parent.after(0, resolve)))
    this.#start(seat, act, state, () => {
      void seat.client.close()
      onDone()
    })
    const kill = (): void => {
      seat.guest.kill()
      onDone()
    }
    return { done, kill, pause: seat.guest.pause }
  }

  readonly #runUntil = (until: number, isOver = (): boolean => false): Promise<void> =>
    drive({
      scheduler: this.#world.scheduler,
      until,
      hasPromises: true,
      guard: this.#shield,
      afterEvent: () => {
        this.#world.afterEvent()
      },
      isOver: () => this.#isOver || isOver(),
    })

  get #isOver(): boolean {
    return this.#breach !== undefined || this.#shield.escape !== undefined
  }

  #fail(where: string, cause: unknown): void {
    if (this.#breach !== undefined) return
    this.#breach = { where, cause }
    this.#story.mix(Math.round(this.#world.scheduler.now * 1_000))
    this.#story.mix(hashText(String(cause)))
  }

  /** An escape from the simulation fails the seed even if the program caught the error. */
  #verdict(): Breach | undefined {
    const { escape } = this.#shield
    return escape === undefined ? this.#breach : { where: this.#breach?.where ?? 'the program', cause: escape }
  }

  #startFaults(): void {
    const world = this.#world
    const { faults, faultsMs } = this.settings
    if (faults.size === 0) return
    world.startFaults()
    if (faults.has('regions')) cutRegions(world, world.random.fork('cuts'))
    world.scheduler.after(faultsMs, () => {
      if (!world.isHealed) world.heal()
    })
  }

  async #heal(): Promise<void> {
    const world = this.#world
    if (!world.isHealed) world.heal()
    const isWell = (): boolean =>
      world.storeHosts.every(host => host.store !== undefined) &&
      checkTiling(world.leaders().map(info => info.region)) === undefined
    const until = world.scheduler.now + recoverMsMax
    do {
      if (world.scheduler.now > until)
        throw new OracleFailure('a healed cluster serves', 'sim/program/run.ts', describeState(world))
      await this.#runUntil(world.scheduler.now + stepMs)
    } while (!isWell())
  }
}
