import type { KarstClient } from '../../client/client.js'

/** The seed's random number generator. Call it as you would `Math.random`. */
export interface Dice {
  (): number
  /** A whole number from 0 to `bound` - 1. */
  below(bound: number): number
  /** Returns true with this probability. */
  chance(probability: number): boolean
  /** A random element. @throws RangeError if the list is empty */
  pick<T>(list: readonly T[]): T
  /** A shuffled copy. */
  shuffled<T>(list: readonly T[]): T[]
}

/** A clock that shows simulated time. */
export interface ProgramClock {
  /** Like `Date.now`: milliseconds since 1970. */
  now(): number
  /** Like `performance.now`: fractional milliseconds from an arbitrary origin. */
  monotonic(): number
}

/** What simulated code uses instead of the real network, clock and randomness. */
export interface Stage<S = undefined> {
  /** The name of the simulated machine: `setup`, `check`, or the actor's function name and number, such as `teller-2`. */
  readonly name: string
  readonly seed: number
  /** An ordinary client, as `connect` returns it, on this machine. */
  readonly client: KarstClient
  readonly clock: ProgramClock
  readonly random: Dice
  /** Resolves after this many simulated milliseconds. */
  readonly sleep: (ms: number) => Promise<void>
  /** Adds a line to the event log that a failure reports. */
  readonly log: (text: string) => void
  /** The value that `setup` returned. */
  readonly state: S
  /**
   * Suspends this process for so many simulated milliseconds, as a long garbage collection or SIGSTOP would. The code runs on until it
   * waits for a timer or a response. Then nothing runs, not even the client's own timers, while the clocks advance.
   */
  readonly pause: (ms: number) => void
  /** Runs `act` on a new machine, with its own client and the same `state`. An exception from it fails the seed. At most 1,000 a seed. */
  readonly spawn: (act: Act<S>) => SpawnedProcess
}

/** A process that `spawn` has started. */
export interface SpawnedProcess {
  /** Resolves when its function has returned, or the process was killed. */
  readonly done: Promise<void>
  /** Ends the process as a crash would: its connections break, and nothing is rolled back or released. */
  kill(): void
  /** Like `pause` of its own Stage. */
  pause(ms: number): void
}

/** A function that runs under simulation. It fails the seed by throwing. Its return value is ignored. */
export type Act<S = undefined> = (stage: Stage<S>) => unknown

/** A program and its checks. All of it runs again for each seed, so keep the data of one run in `state`. */
export interface Scenario<S = undefined> {
  /** Runs first, alone, on a healthy cluster. Its result becomes `state` for the actors and `check`. */
  readonly setup?: (stage: Stage) => S | Promise<S>
  /** Run concurrently, each on its own machine, while faults are injected. A function may appear more than once. */
  readonly actors: readonly Act<S>[]
  /** Runs last, alone, after the cluster has recovered from all faults. Assert the program's invariants here. */
  readonly check?: Act<S>
}
