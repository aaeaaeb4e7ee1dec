import { InFlightSet } from '../../common/flow/in-flight.js'
import { randomBytes } from 'node:crypto'
import { createHistogram, performance } from 'node:perf_hooks'
import type { Clock, Env, LogFields, LogLevel, Network, Random, Timer } from '../../common/env.js'
import type { Knobs } from '../../common/knobs.js'
import type { LogSink } from './logging.js'
import { realTime } from '../../common/real-time.js'

export interface RealEnvOptions {
  readonly name: string
  readonly log: LogSink
  /** The default is the process clock, which needs no addon. Nodes that hold leases pass `bootClock()`. */
  readonly clock?: Clock
  /** Creates the network for this Env. */
  readonly network: (env: Env) => Network
  readonly failpoint?: ((name: string) => void) | undefined
  readonly knobs?: Knobs | undefined
}

/** How late this process's timers have fired, in ns. */
export const timerDelays = createHistogram()

/** A rough timer of at least `fromMs` fires at the next multiple of `stepMs`, so that such timers share wake-ups. */
const coarse = [
  { fromMs: 1_000, stepMs: 250 },
  { fromMs: 500, stepMs: 100 },
] as const
/** A rough timer may fire this early, so that a one-second interval does not become 1.25 s. */
const earlyMsMax = 20
/** A timer with a longer delay is armed 1 ms late, so that it does not fire early and need rearming. */
const roughMs = 20
const longRoundMs = 2
/** Node's limit. A longer timer fires at once. */
const timeoutMsMax = 2 ** 31 - 1

/** The production Env: a real clock, Node's timers and randomness seeded by the kernel. */
export class RealEnv implements Env {
  readonly name: string
  readonly clock: Clock
  readonly random: Random
  readonly network: Network
  readonly knobs: Knobs | undefined
  readonly #log: LogSink
  readonly #failpoint: ((name: string) => void) | undefined
  readonly #timers = new InFlightSet<NodeJS.Timeout>()
  #deferred: (() => void)[] = []
  #isRunning = false
  #isDead = false

  constructor(options: RealEnvOptions) {
    this.name = options.name
    this.clock = options.clock ?? {
      monotonicMs: () => realTime.monotonicMs(),
      wallMs: realTime.wallMs,
      activeMs: () => performance.eventLoopUtilization().active,
    }
    this.random = new SeededRandom()
    this.knobs = options.knobs
    this.#log = options.log
    this.#failpoint = options.failpoint
    this.network = options.network(this)
  }

  setTimer(delayMs: number, run: () => void, isRough = false): Timer {
    if (this.#isDead) return { cancel: () => {} }
    const exactMs = this.clock.monotonicMs() + delayMs
    const stepMs = isRough ? coarse.find(({ fromMs }) => delayMs >= fromMs)?.stepMs : undefined
    const dueMs = stepMs === undefined ? exactMs : Math.ceil((exactMs - earlyMsMax) / stepMs) * stepMs
    const wait = (leftMs: number): NodeJS.Timeout => {
      const armed = realTime.setTimeout(
        () => {
          this.#timers.delete(armed)
          // Node counts whole milliseconds, so a timer can fire up to 1 ms early, and long delays are capped. Wait for the rest.
          const stillMs = dueMs - this.clock.monotonicMs()
          if (stillMs > 0) {
            timeout = wait(stillMs)
            return
          }
          timerDelays.record(1 + Math.round(-stillMs * 1e6))
          run()
        },
        Math.min(Math.max(0, Math.ceil(leftMs) + (leftMs > roughMs ? 1 : 0)), timeoutMsMax),
      )
      this.#timers.add(armed)
      return armed
    }
    let timeout = wait(dueMs - this.clock.monotonicMs())
    return {
      cancel: () => {
        this.#timers.delete(timeout)
        realTime.clearTimeout(timeout)
      },
    }
  }

  /** All calls deferred in a turn share one setImmediate, which runs after all I/O of this poll has been handled. */
  defer(run: () => void): void {
    if (this.#isDead) return
    if (this.#deferred.push(run) === 1 && !this.#isRunning) realTime.setImmediate(this.#runDeferred)
  }

  /**
   * Runs the deferred calls, and then one more round for those that they defer (e.g. the socket flush after a store's turn), which an I/O
   * poll would only delay. Later rounds, and any round after a long one, wait for the next poll, because no I/O is served meanwhile.
   */
  readonly #runDeferred = (): void => {
    this.#isRunning = true
    try {
      const startMs = this.clock.monotonicMs()
      this.#runRound()
      if (this.#deferred.length > 0 && this.clock.monotonicMs() - startMs < longRoundMs) this.#runRound()
    } finally {
      this.#isRunning = false
      if (this.#deferred.length > 0) realTime.setImmediate(this.#runDeferred)
    }
  }

  #runRound(): void {
    const due = this.#deferred
    this.#deferred = []
    for (let i = 0; i < due.length; i++) {
      if (this.#isDead) return
      due[i]!()
    }
  }

  log(level: LogLevel, event: string, fields?: LogFields): void {
    this.#log(this.name, level, event, fields)
  }

  failpoint(name: string): void {
    if (this.#failpoint !== undefined) this.#failpoint(name)
  }

  /** Cancels all timers and deferred calls. Connections are closed by their owners. */
  close(): void {
    this.#isDead = true
    this.#deferred = []
    for (const timeout of this.#timers) realTime.clearTimeout(timeout)
    this.#timers.clear()
  }
}

/** sfc32 seeded by the kernel, for timeouts and back-off. `float` and `below` are not for secrets. */
class SeededRandom implements Random {
  readonly #state = new Uint32Array(4)

  constructor() {
    this.#state.set(new Uint32Array(new Uint8Array(randomBytes(16)).buffer))
    for (let i = 0; i < 15; i++) this.#next()
  }

  #next(): number {
    const s = this.#state
    const result = (s[0]! + s[1]! + s[3]!) >>> 0
    s[3] = s[3]! + 1
    s[0] = s[1]! ^ (s[1]! >>> 9)
    s[1] = s[2]! + (s[2]! << 3)
    s[2] = ((s[2]! << 21) | (s[2]! >>> 11)) + result
    return result
  }

  float(): number {
    return this.#next() / 2 ** 32
  }
  below(bound: number): number {
    return Math.floor(this.float() * bound)
  }
  bytes(count: number): Uint8Array {
    return new Uint8Array(randomBytes(count))
  }
}
