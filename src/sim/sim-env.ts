import type { Clock, Env, LogFields, LogLevel, Network, Timer } from '../common/env.js'
import type { Knobs } from '../common/knobs.js'
import type { DrawnKnobs } from './drawn-knobs.js'
import { NodeKilled } from './failure.js'
import type { SimRandom } from './random.js'
import type { Scheduler } from './scheduler.js'
import type { Trace } from './trace.js'

/** What a node's Env needs of the world around it. */
export interface SimWorld {
  readonly scheduler: Scheduler
  readonly trace: Trace
  readonly random: SimRandom
  /** Absent if all knobs have their usual values. */
  readonly knobs?: DrawnKnobs | undefined
  /** An exception escaped the node's code, which would end a real process. */
  onCrash(node: SimNode, error: unknown): void
  /** The node exited by itself, at a fail-point or on a disk error. */
  onEnded(node: SimNode): void
  /** Throws NodeKilled to end the node at this point, or does nothing. */
  onFailpoint(node: SimNode, name: string): void
  /** Called for each log line above debug level. */
  onLogged?(node: SimNode, event: string, level: LogLevel, fields?: LogFields): void
  networkOf(env: SimEnv): Network
}

/** The part of a slow iteration in which new events still run. As in Node, it covers the first deferred calls. */
const burstMs = 0.15

/** What happens to the packets for a frozen machine. TCP retransmits those that are lost, some time after the thaw. */
export type FrozenPackets = 'wait' | 'lost'

/**
 * A simulated machine. Its process can be killed, restarted (`boot`), paused and frozen. Its clocks survive restarts.
 * Callbacks that an earlier process scheduled never run.
 */
export class SimNode {
  readonly random: SimRandom
  readonly clock: SimClock
  #env: SimEnv | undefined
  #boots = 0
  #eventsRun = 0
  #paused: (() => void)[] | undefined
  #frozen: { readonly packets: FrozenPackets; readonly onThaw: (() => void)[] } | undefined
  /** If above 0, each iteration of the event loop takes this long: events wait, and then run in one burst. */
  iterationMs = 0
  #waiting: (() => void)[] = []
  #burstEndsAt = 0

  constructor(
    readonly world: SimWorld,
    readonly name: string,
  ) {
    this.random = world.random.fork(name)
    this.clock = new SimClock(world.scheduler, this.random)
  }

  get env(): SimEnv | undefined {
    return this.#env
  }
  get isAlive(): boolean {
    return this.#env !== undefined
  }
  get isPaused(): boolean {
    return this.#paused !== undefined || this.isFrozen
  }
  get isFrozen(): boolean {
    return this.#frozen !== undefined
  }
  get dropsPackets(): boolean {
    return this.#frozen?.packets === 'lost'
  }
  get boots(): number {
    return this.#boots
  }
  /** How often the node has run code, over all its processes. */
  get eventsRun(): number {
    return this.#eventsRun
  }
  /** True if the machine has power, and so refuses connections even when its process is dead. */
  isMachineUp = true

  /** The simulated time at which the process ended; undefined while it runs. */
  endedAt: number | undefined

  boot(): SimEnv {
    this.kill('replaced')
    this.endedAt = undefined
    this.isMachineUp = true
    this.#boots++
    const env = new SimEnv(this, this.#boots)
    this.#env = env
    this.note('boot', `life ${this.#boots}`)
    return env
  }

  /** @param machine  'off' for a power loss */
  kill(reason: string, machine: 'on' | 'off' = 'on'): void {
    const env = this.#env
    if (machine === 'off') this.isMachineUp = false
    if (env === undefined) return
    this.note('kill', reason)
    this.#env = undefined
    this.#paused = this.#frozen = undefined
    this.clock.start()
    this.#waiting = []
    this.endedAt = this.world.scheduler.now
    env.end()
  }

  pause(): void {
    if (this.#env === undefined || this.#paused !== undefined) return
    this.note('pause', '')
    this.#paused = []
  }

  /** Runs the events that were held during the pause, in order. */
  resume(): void {
    const held = this.#paused
    if (held === undefined) return
    this.note('resume', `${held.length} events held`)
    this.#paused = undefined
    for (const run of held) run()
  }

  /**
   * Pauses the process together with its clocks, as a hypervisor pauses a guest. After `thaw` the process sees no gap in either
   * clock, and its timers are late by the length of the pause.
   */
  freeze(packets: FrozenPackets): void {
    if (this.#env === undefined || this.isFrozen) return
    this.note('freeze', `packets: ${packets}`)
    this.#frozen = { packets, onThaw: [] }
    this.clock.stop()
  }

  thaw(): void {
    const frozen = this.#frozen
    if (frozen === undefined) return
    this.note('thaw', `${this.#waiting.length} events held`)
    this.#frozen = undefined
    this.clock.start()
    for (const run of frozen.onThaw) this.world.scheduler.after(0, run)
  }

  /** Calls `run` now, or after the thaw if the node is frozen. */
  whenThawed(run: () => void): void {
    if (this.#frozen === undefined) run()
    else this.#frozen.onThaw.push(() => this.whenThawed(run))
  }

  /** Runs code of the node's current process, or holds it while the node is paused or frozen. */
  enter(env: SimEnv, run: () => void): void {
    if (env !== this.#env) return
    if (this.#paused !== undefined) {
      this.#paused.push(() => this.enter(env, run))
      return
    }
    const { now } = this.world.scheduler
    const isBusy = now < this.clock.busyUntil || (this.iterationMs > 0 && now >= this.#burstEndsAt)
    if (isBusy || this.isFrozen || this.#waiting.length > 0) this.#wait(env, run)
    else this.#run(run)
  }

  /** The running code takes this much CPU time. The node's clocks advance at once, and its other events wait. */
  charge(ms: number): void {
    this.clock.busyUntil = Math.max(this.clock.busyUntil, this.world.scheduler.now) + ms
    this.#burstEndsAt += this.iterationMs > 0 ? ms : 0
  }

  #wait(env: SimEnv, run: () => void): void {
    const { scheduler } = this.world
    if (this.#waiting.push(run) > 1) return
    // Each event is one of the scheduler, so that its promises settle before the next.
    const next = (): void => {
      if (env !== this.#env) return
      if (this.isFrozen) return this.whenThawed(next)
      if (scheduler.now < this.clock.busyUntil) return void scheduler.at(this.clock.busyUntil, next)
      const first = this.#waiting.shift()!
      if (this.#waiting.length > 0) scheduler.after(0.0001, next)
      this.#run(first)
    }
    if (this.iterationMs === 0 || scheduler.now < this.#burstEndsAt) return void scheduler.after(0, next)
    scheduler.after(this.iterationMs - (scheduler.now % this.iterationMs), () => {
      this.#burstEndsAt = scheduler.now + burstMs
      next()
    })
  }

  #run(run: () => void): void {
    this.#eventsRun++
    try {
      run()
    } catch (error) {
      if (!(error instanceof NodeKilled)) {
        this.world.onCrash(this, error)
        return
      }
      this.kill(error.message)
      this.world.onEnded(this)
    }
  }

  note(kind: string, detail: string | (() => string), region = 0): void {
    this.world.trace.event({ time: this.world.scheduler.now, node: this.name, region, kind, detail })
  }
}

/** A machine's two clocks. The monotonic one runs a little fast or slow; the wall clock may also jump. Both may stand still. */
export class SimClock implements Clock {
  competesForCores: Clock['competesForCores']
  /** The simulated time until which the machine runs code. That code sees this time, which is ahead of the scheduler's. */
  busyUntil = 0
  #rate = 1
  #monotonicBase: number
  #wallOffset: number
  #since: number
  /** The simulated times between which the clocks stood still. The last stop ends at Infinity while it lasts. */
  readonly #stops: { readonly from: number; until: number }[] = []
  readonly #scheduler: Scheduler

  constructor(scheduler: Scheduler, random: SimRandom) {
    this.#scheduler = scheduler
    this.#monotonicBase = 1_000 + random.below(1_000_000)
    this.#wallOffset = 1_700_000_000_000
    this.#since = scheduler.now
  }

  get rate(): number {
    return this.#rate
  }

  get #trueNow(): number {
    return Math.max(this.#scheduler.now, this.busyUntil)
  }

  /** The simulated time for which the clocks have run. */
  get #now(): number {
    if (this.#stops.length === 0) return this.#trueNow
    let now = this.#trueNow
    let stoppedMs = 0
    for (const { from, until } of this.#stops) {
      if (until === Infinity) now = from
      else stoppedMs += until - from
    }
    return now - stoppedMs
  }

  stop(): void {
    this.#stops.push({ from: this.#trueNow, until: Infinity })
  }

  start(): void {
    const last = this.#stops.at(-1)
    if (last?.until === Infinity) last.until = this.#trueNow
  }

  /** For how much of the simulated time since `atMs` the clocks stood still. */
  stoppedMsSince(atMs: number): number {
    let ms = 0
    for (const { from, until } of this.#stops) ms += Math.max(0, Math.min(until, this.#trueNow) - Math.max(from, atMs))
    return ms
  }

  /** The simulated time of the first stop within the last `localMs` of the monotonic clock, if there was one. */
  firstStopWithin(localMs: number): number | undefined {
    return this.#stops.find(({ from }) => this.#trueNow - from - this.stoppedMsSince(from) < this.trueMs(localMs))?.from
  }

  monotonicMs(): number {
    return this.#monotonicBase + (this.#now - this.#since) * this.#rate
  }

  wallMs(): number {
    return Math.floor(this.#wallOffset + this.#now)
  }

  /** From now on, the monotonic clock advances `rate` seconds per simulated second. */
  setRate(rate: number): void {
    this.#monotonicBase = this.monotonicMs()
    this.#since = this.#now
    this.#rate = rate
  }

  jumpWall(byMs: number): void {
    this.#wallOffset += byMs
  }

  /** Converts a duration on this clock to simulated time. */
  trueMs(localMs: number): number {
    return localMs / this.#rate
  }
}

/** The Env of one process on a node, from boot to kill. */
export class SimEnv implements Env {
  readonly name: string
  readonly clock: Clock
  readonly random: SimRandom
  readonly network: Network
  readonly knobs: Knobs | undefined
  #isDead = false
  #deferred: (() => void)[] = []
  readonly #endings: (() => void)[] = []

  constructor(
    readonly node: SimNode,
    readonly incarnation: number,
  ) {
    this.name = node.name
    this.clock = node.clock
    this.random = node.random.fork(`life-${incarnation}`)
    this.knobs = node.world.knobs?.forNode(node.name)
    this.network = node.world.networkOf(this)
  }

  get isDead(): boolean {
    return this.#isDead
  }

  /** Registers cleanup for when this process ends, e.g. for the network and disks. */
  onEnd(run: () => void): void {
    this.#endings.push(run)
  }

  end(): void {
    this.#isDead = true
    for (const run of this.#endings.splice(0)) run()
  }

  /** Runs node code after `delayMs` of simulated time, unless the process has ended. */
  post(delayMs: number, run: () => void): void {
    const { scheduler } = this.node.world
    scheduler.after(delayMs, () => {
      if (!this.#isDead) this.node.enter(this, run)
    })
  }

  setTimer(delayMs: number, run: () => void): Timer {
    const late = this.random.float() * 0.3
    const delay = Math.max(0, this.node.clock.trueMs(delayMs)) + late
    const state = { run: run as (() => void) | undefined }
    const fire = (): void => {
      const due = state.run
      state.run = undefined
      due?.()
    }
    const { node } = this
    const { scheduler } = node.world
    const setAt = scheduler.now
    const onDue = (): void => {
      if (this.#isDead || state.run === undefined) return
      if (node.isFrozen) return node.whenThawed(onDue)
      const dueAt = setAt + delay + node.clock.stoppedMsSince(setAt)
      if (dueAt > scheduler.now) event = scheduler.at(dueAt, onDue)
      else node.enter(this, fire)
    }
    let event = scheduler.after(delay, onDue)
    return {
      cancel: () => {
        state.run = undefined
        event.run = undefined
      },
    }
  }

  /** The next turn starts after a short delay, so messages that arrive meanwhile are handled first. */
  defer(run: () => void): void {
    this.#deferred.push(run)
    if (this.#deferred.length > 1) return
    this.post(0.01 + this.random.float() * 0.1, () => {
      const due = this.#deferred
      this.#deferred = []
      for (const one of due) {
        if (this.#isDead) return
        one()
      }
    })
  }

  log(level: LogLevel, event: string, fields?: LogFields): void {
    const region =
      typeof fields?.region === 'number' ? fields.region : typeof fields?.regionId === 'number' ? fields.regionId : 0
    if (!this.#isDead && level !== 'debug') this.node.world.onLogged?.(this.node, event, level, fields)
    this.node.note(
      event,
      () => `${level === 'info' || level === 'debug' ? '' : `${level} `}${describeFields(fields)}`,
      region,
    )
  }

  failpoint(name: string): void {
    if (!this.#isDead) this.node.world.onFailpoint(this.node, name)
  }
}

function describeFields(fields: LogFields | undefined): string {
  if (fields === undefined) return ''
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(' ')
}
