import { defaultTimeoutMs, type ClientOptions, type KarstClient } from '../../client/client.js'
import { InvalidArgumentError } from '../../client/errors.js'
import type { WarningSink } from '../../client/warnings.js'
import type { Timer } from '../../common/env.js'
import { connectFrom } from '../cluster/connect-from.js'
import type { ClusterWorld } from '../cluster/world.js'
import { type SimRandom, hashText } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { Dice, ProgramClock, Stage } from './scenario.js'

/** A simulated machine that runs one part of the user's program. */
export class Guest {
  readonly clock: ProgramClock
  readonly random: SimRandom
  readonly #node: SimNode
  readonly #env: SimEnv
  #pausedUntil = 0

  /** @param onThrow  receives exceptions that escape from the program's timer callbacks */
  constructor(
    readonly world: ClusterWorld,
    readonly name: string,
    readonly onThrow: (name: string, error: unknown) => void,
  ) {
    this.#node = world.addGuest(name)
    this.#env = this.#node.boot()
    const { clock } = this.#node
    this.clock = { now: () => clock.wallMs(), monotonic: () => clock.monotonicMs() }
    this.random = this.#node.random.fork('program')
  }

  after(ms: number, run: () => void): Timer {
    return this.#env.setTimer(ms, () => {
      try {
        run()
      } catch (error) {
        this.onThrow(this.name, error)
      }
    })
  }

  connect(options: ClientOptions, onWarning: WarningSink): KarstClient {
    return connectFrom(this.#env, this.world.pdAddresses, {
      pdTimeoutMs: options.timeoutMs ?? defaultTimeoutMs,
      ...options,
      onWarning,
    })
  }

  /** Of overlapping pauses, the one that ends last counts. */
  readonly pause = (ms: number): void => {
    checkDuration('pause', ms)
    const { scheduler } = this.world
    const until = scheduler.now + ms
    if (until <= this.#pausedUntil) return
    this.#pausedUntil = until
    this.#log(`is paused for ${Math.round(ms)} ms`)
    this.#node.pause()
    scheduler.after(ms, () => {
      if (this.#pausedUntil === until) this.#node.resume()
    })
  }

  kill(): void {
    if (this.#node.isAlive) this.#log('is killed')
    this.#node.kill('by the program')
  }

  readonly #log = (text: string): void => {
    const { scheduler, trace } = this.world
    trace.event({ time: scheduler.now, node: this.name, region: 0, kind: 'log', detail: text }, hashText(text))
  }

  stage<S>(client: KarstClient, state: S, spawn: Stage<S>['spawn']): Stage<S> {
    return {
      name: this.name,
      seed: this.random.seed,
      client,
      clock: this.clock,
      random: randomOf(this.random),
      state,
      sleep: ms => {
        checkDuration('sleep', ms)
        return new Promise(resolve => {
          this.after(ms, resolve)
        })
      },
      log: this.#log,
      pause: this.pause,
      spawn,
    }
  }
}

function checkDuration(call: string, ms: number): void {
  if (!(ms >= 0 && ms < Infinity))
    throw new InvalidArgumentError(`${call} takes a finite time of 0 ms or more, not ${String(ms)}`)
}

function randomOf(random: SimRandom): Dice {
  return Object.assign(() => random.float(), {
    below: (bound: number) => random.below(bound),
    chance: (probability: number) => random.chance(probability),
    pick: <T>(list: readonly T[]): T => {
      if (list.length === 0) throw new RangeError('cannot pick from an empty list')
      return random.pick(list) as T
    },
    shuffled: <T>(list: readonly T[]): T[] => random.shuffled(list),
  })
}
