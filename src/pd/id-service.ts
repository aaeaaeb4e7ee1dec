import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import { err, ok, type Result } from '../common/result.js'
import type { PdConfig } from './config.js'
import type { CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { IdAllocator } from './core/id-allocator.js'
import { WaitQueue } from './wait-queue.js'

export interface IdPorts {
  readonly env: Env
  readonly config: Pick<PdConfig, 'idWindowIds' | 'waitingMax'>
  readonly notLeader: () => ServerError
  /** How long a request may wait for a new window. */
  readonly waitMsMax: () => number
  /** `done` gets undefined if the outcome is unknown. */
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

type Done = (result: Result<number, ServerError>) => void

interface Waiting {
  readonly count: number
  readonly deadlineMs: number
  readonly done: Done
}

/** Serves ids during one leadership, from windows that it reserves through Raft. */
export class IdService {
  readonly #port: IdPorts
  readonly #ids: IdAllocator
  /** In deadline order. */
  readonly #waiting: WaitQueue<Waiting>
  #isOver = false

  constructor(port: IdPorts) {
    this.#port = port
    this.#ids = new IdAllocator(port.config.idWindowIds)
    this.#waiting = new WaitQueue('pd.ids', port.config.waitingMax)
  }

  /** Fails the requests whose deadline has passed, and retries the reservation for the others. */
  onTick(nowMs: number): void {
    for (let next = this.#waiting.peek(); next !== undefined && next.deadlineMs <= nowMs; next = this.#waiting.peek()) {
      this.#waiting.shift()
      next.done(err(this.#port.notLeader()))
    }
    if (this.#waiting.length > 0) this.reserve(0)
  }

  end(): void {
    this.#isOver = true
    const failure = err(this.#port.notLeader())
    for (let one = this.#waiting.shift(); one; one = this.#waiting.shift()) one.done(failure)
  }

  /** One id, if the current window has one. */
  take(): number | undefined {
    const id = this.#ids.take(1)
    this.reserve(1)
    return id
  }

  /** Calls `done` with the first of `count` consecutive ids. */
  allocate(count: number, done: Done): void {
    const first = this.#waiting.length === 0 ? this.#ids.take(count) : undefined
    const deadlineMs = this.#port.env.clock.monotonicMs() + this.#port.waitMsMax()
    if (first !== undefined) {
      done(ok(first))
    } else if (!this.#waiting.push({ count, deadlineMs, done })) {
      done(err({ kind: 'ServerIsBusy', reason: 'too many requests wait for ids', backoffMs: 50 }))
    }
    this.reserve(count)
  }

  /** Proposes the next window, if the current one is short of `wanted` ids or runs low. */
  reserve(wanted: number): void {
    if (this.#isOver) return
    const count = this.#ids.windowToRequest(Math.max(wanted, this.#waiting.peek()?.count ?? 0))
    if (count === undefined) return
    this.#port.propose({ kind: 'allocIds', count }, result => {
      if (result?.ok !== true) {
        this.#ids.failed()
        return
      }
      this.#ids.granted(result.value, count)
      this.#serve()
    })
  }

  #serve(): void {
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      const first = this.#ids.take(next.count)
      if (first === undefined) {
        this.reserve(next.count)
        return
      }
      this.#waiting.shift()
      next.done(ok(first))
    }
  }
}
