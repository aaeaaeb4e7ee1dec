import { randomInt } from 'node:crypto'
import { ignore } from '../../common/assert.js'
import type { Clock, Env, Random, Timer } from '../../common/env.js'
import { withEvents } from '../../pd/core/event-history.js'
import { reportedEventsMax, type ClusterEvent, type EventReport } from '../../wire/event-messages.js'
import { eventOf, type Draft } from './draft.js'

export interface ReporterEnv extends Pick<Env, 'setTimer'> {
  readonly clock: Pick<Clock, 'wallMs'>
  readonly random: Pick<Random, 'below'>
}

/** For `karst node` and commands, which have no Env. Its timers do not keep a process alive. */
export const plainEnv: ReporterEnv = {
  clock: { wallMs: () => Date.now() },
  random: { below: bound => randomInt(bound) },
  setTimer(delayMs, run) {
    const timer = setTimeout(run, delayMs).unref()
    return {
      cancel: () => {
        clearTimeout(timer)
      },
    }
  },
}

/** The first delay lets events that happen together share a report. */
const delayMs = { min: 100, max: 10_000 }

/** Sends PD the events that only this process knows of. They wait in memory while PD is unreachable, or too old for them. */
export class EventReporter {
  readonly #env: ReporterEnv
  readonly #send: (report: EventReport) => Promise<boolean>
  #waiting: readonly ClusterEvent[] = []
  /** Set until the report that it starts has ended. */
  #timer: Timer | undefined
  #isClosed = false

  /** @param send  resolves with true once PD has the events. Otherwise they are sent again. */
  constructor(env: ReporterEnv, send: (report: EventReport) => Promise<boolean>) {
    this.#env = env
    this.#send = send
  }

  add(draft: Draft | undefined, atMs = this.#env.clock.wallMs()): void {
    if (draft === undefined) return
    this.#waiting = withEvents(this.#waiting, [eventOf(draft, atMs, this.#env.random)], reportedEventsMax)
    this.#plan(delayMs.min)
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #plan(afterMs: number): void {
    if (this.#isClosed || this.#waiting.length === 0) return
    this.#timer ??= this.#env.setTimer(afterMs, () => void this.#report(afterMs))
  }

  async #report(waitedMs: number): Promise<void> {
    const events = this.#waiting
    const isTaken = await this.#send({ events, sentAtMs: this.#env.clock.wallMs(), isBySender: false }).catch(
      (error: unknown) => {
        ignore(error, 'the report is repeated')
        return false
      },
    )
    this.#timer = undefined
    if (isTaken) this.#waiting = this.#waiting.filter(event => !events.includes(event))
    this.#plan(isTaken ? delayMs.min : Math.min(delayMs.max, 2 * waitedMs))
  }
}
