/**
 * Virtual time for tests of one module. Product code takes its clock, timers and randomness from an `Env`, so a test can run it without
 * waiting, and a seed repeats the run exactly. The fixtures for stores, PD, the transport and the transaction model all use this one
 * event queue. Whole clusters run on the simulator's scheduler instead (client/sim-cluster.ts).
 */
import type { Env, LogFields, LogLevel, Network, Timer } from '../src/common/env.js'
import type { Knobs } from '../src/common/knobs.js'
import type { DrawnKnobs } from '../src/sim/drawn-knobs.js'
import { seededRandom } from '../src/verify/random.js'
import { fixtureKnobs } from './knobs.js'

interface Event {
  readonly atMs: number
  readonly run: () => void
  isCancelled: boolean
}

/** Events run in order of time, then of registration. */
export class World {
  /** A test may add to it, as when a process was paused. The events in between then run late. */
  nowMs = 1_000
  readonly #events: Event[] = []
  /** What nodes have logged as errors. */
  readonly errors: string[] = []
  readonly random: () => number
  /** Called at each failpoint that a node passes. */
  onFailpoint: ((node: string, name: string) => void) | undefined

  /** @param knobs  from `drawKnobs`. Default: the usual values, unless the file calls `useDrawnKnobs`. */
  constructor(
    seed = 1,
    readonly knobs: DrawnKnobs | undefined = fixtureKnobs(),
  ) {
    this.random = seededRandom(seed)
  }

  below(bound: number): number {
    return Math.floor(this.random() * bound)
  }

  at(atMs: number, run: () => void): Timer {
    const event: Event = { atMs: Math.max(atMs, this.nowMs), run, isCancelled: false }
    let low = 0
    let high = this.#events.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#events[middle]!.atMs <= event.atMs) low = middle + 1
      else high = middle
    }
    this.#events.splice(low, 0, event)
    return {
      cancel: () => {
        event.isCancelled = true
      },
    }
  }

  after(delayMs: number, run: () => void): Timer {
    return this.at(this.nowMs + delayMs, run)
  }

  /** The number of events that have yet to run. */
  get pending(): number {
    return this.#events.filter(event => !event.isCancelled).length
  }

  /** Runs the next event. @returns false if none is due by `endMs` */
  step(endMs = Infinity): boolean {
    while (this.#events.length > 0 && this.#events[0]!.atMs <= endMs) {
      const event = this.#events.shift()!
      if (event.isCancelled) continue
      this.nowMs = Math.max(this.nowMs, event.atMs)
      event.run()
      return true
    }
    return false
  }

  runFor(ms: number): void {
    const endMs = this.nowMs + ms
    while (this.step(endMs)) continue
    this.nowMs = endMs
  }

  /** Runs until `condition`, at most `msMax`. */
  until(condition: () => boolean, msMax = 10_000): boolean {
    for (let waited = 0; waited <= msMax; waited += 1) {
      if (condition()) return true
      this.runFor(1)
    }
    return condition()
  }
}

async function runMicrotasks(): Promise<void> {
  for (let i = 0; i < 20; i++) await Promise.resolve()
}

/** The `Env` of one process. Without arguments, it has a world of its own. */
export class TestEnv implements Env {
  /** No timer runs once this is set. */
  isDead = false
  competesForCores = false
  readonly clockState = { wallOffsetMs: 1_700_000_000_000, rate: 1 }
  readonly knobs: Knobs | undefined
  #pause: { readonly atMs: number; readonly held: (() => void)[] } | undefined
  #missedMs = 0

  constructor(
    readonly world = new World(),
    readonly name = 'test',
  ) {
    this.knobs = world.knobs?.forNode(name)
  }

  readonly clock = {
    monotonicMs: (): number => (this.#pause?.atMs ?? this.world.nowMs) - this.#missedMs,
    wallMs: (): number => Math.floor(this.clock.monotonicMs() * this.clockState.rate + this.clockState.wallOffsetMs),
    competesForCores: (): boolean => this.competesForCores,
  }
  readonly random = {
    float: (): number => this.world.random(),
    below: (bound: number): number => this.world.below(bound),
    bytes: (count: number): Uint8Array => Uint8Array.from({ length: count }, () => this.world.below(256)),
  }
  get network(): Network {
    throw new Error('no network in this test')
  }
  setTimer(delayMs: number, run: () => void): Timer {
    const dueMs = this.clock.monotonicMs() + delayMs
    let missedMs = this.#missedMs
    let isCancelled = false
    const fire = (): void => {
      if (this.isDead || isCancelled) return
      if (this.#pause !== undefined) return this.whenRunning(fire)
      if (missedMs === this.#missedMs) return run()
      missedMs = this.#missedMs
      timer = this.world.at(dueMs + missedMs, fire)
    }
    let timer = this.world.after(delayMs, fire)
    return {
      cancel: () => {
        isCancelled = true
        timer.cancel()
      },
    }
  }
  /** Stops the clocks and the timers, as a hypervisor does. */
  pause(): void {
    this.#pause = { atMs: this.world.nowMs, held: [] }
  }
  /** The clocks continue without a gap. @param first  runs before the input that waited, like a request on a socket that is read first */
  resume(first?: () => void): void {
    const { atMs, held } = this.#pause!
    this.#missedMs += this.world.nowMs - atMs
    this.#pause = undefined
    first?.()
    for (const run of held) run()
  }
  /** Runs `run` now, or once the process resumes. */
  whenRunning(run: () => void): void {
    if (this.#pause === undefined) run()
    else this.#pause.held.push(run)
  }
  defer(run: () => void): void {
    this.setTimer(0, run)
  }
  log(level: LogLevel, event: string, fields?: LogFields): void {
    if (level === 'error') this.world.errors.push(`${this.name} ${event} ${JSON.stringify(fields)}`)
  }
  failpoint(name: string): void {
    this.world.onFailpoint?.(this.name, name)
  }

  get nowMs(): number {
    return this.world.nowMs
  }
  get timers(): number {
    return this.world.pending
  }

  /** `World.runFor` for code that uses promises: they continue between the events. */
  async advance(ms: number): Promise<void> {
    const endMs = this.nowMs + ms
    do await runMicrotasks()
    while (this.world.step(endMs))
    this.world.nowMs = endMs
    await runMicrotasks()
  }

  /** Advances until the promise settles. @throws Error if it is still pending after `withinMs` */
  async settle<T>(promise: Promise<T>, withinMs = 120_000): Promise<T> {
    const state = { isSettled: false }
    const end = (): void => {
      state.isSettled = true
    }
    promise.then(end, end)
    const endMs = this.nowMs + withinMs
    for (await this.advance(0); !state.isSettled; await this.advance(0))
      if (!this.world.step(endMs)) throw new Error(`not settled within ${withinMs} ms`)
    return await promise
  }
}
