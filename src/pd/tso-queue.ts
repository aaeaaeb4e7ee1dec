import type { Env, Timer } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import { holderOf, overQuota, Quota, type Client, type Share } from '../common/flow/quota.js'
import { err, ok, type Result } from '../common/result.js'
import type { TsoBatch } from './core/tso.js'

type Done = (result: Result<TsoBatch, ServerError>) => void

export interface TsoQueuePorts {
  readonly env: Env
  readonly waitingMax: number
  readonly waitMsMax: () => number
  /** Issues timestamps; returns undefined if none can be issued now. */
  readonly issue: (count: number) => TsoBatch | undefined
  /** Whether requests wait only for time to pass, and not for the durable bound. */
  readonly waitsForClock: () => boolean
  readonly notLeader: () => ServerError
}

interface Waiting {
  readonly count: number
  readonly deadlineMs: number
  readonly share: Share
  readonly done: Done
}

/** The retry interval is below the least lead that the oracle allows, so that waiting loses no timestamps. */
const retryMs = 5
const throttled = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 50, code: 'Throttled' })

/** The timestamp requests that wait. Clients take turns, and a small request does not wait behind larger ones. */
export class TsoQueue {
  readonly #ports: TsoQueuePorts
  readonly #quota: Quota
  /** The queue of each client. The client that was served last comes last. */
  readonly #lines = new Map<string, Waiting[]>()
  /** The smallest count among the requests at the heads of the queues. */
  #leastCount = Infinity
  #timer: Timer | undefined
  #isServing = false

  constructor(ports: TsoQueuePorts) {
    this.#ports = ports
    this.#quota = new Quota(ports.waitingMax)
  }

  /** @returns whether the request has been answered with timestamps at once */
  // Hot path: measure changes with client-go transactions.
  add(count: number, client: Client, done: Done): boolean {
    const { env, issue, waitMsMax, waitingMax } = this.#ports
    const batch = count < this.#leastCount ? issue(count) : undefined
    if (batch !== undefined) {
      done(ok(batch))
      return true
    }
    const share = this.#quota.take(client)
    if (share === undefined) done(err(throttled(overQuota(client, 'requests wait for timestamps', waitingMax))))
    else {
      const line = this.#lines.get(holderOf(client)) ?? []
      if (line.push({ count, deadlineMs: env.clock.monotonicMs() + waitMsMax(), share, done }) === 1) {
        this.#lines.set(holderOf(client), line)
        this.#leastCount = Math.min(this.#leastCount, count)
      }
      this.#retryLater()
    }
    return false
  }

  /** Serves the requests that can get timestamps now, and fails those that have waited too long. */
  serve(): void {
    if (this.#isServing || this.#lines.size === 0) return
    this.#isServing = true
    const { env, issue } = this.#ports
    let failedCount = Infinity
    // The iteration also visits the queues that are inserted again during it.
    for (const [holder, line] of this.#lines) {
      const { count } = line[0]!
      const batch = count < failedCount ? issue(count) : undefined
      if (batch === undefined) failedCount = Math.min(failedCount, count)
      else this.#respond(holder, line, ok(batch))
    }
    const nowMs = env.clock.monotonicMs()
    for (const [holder, line] of this.#lines)
      if (line[0]!.deadlineMs <= nowMs) this.#respond(holder, line, err(this.#lateError()))
    this.#leastCount = Infinity
    for (const [first] of this.#lines.values()) this.#leastCount = Math.min(this.#leastCount, first!.count)
    this.#isServing = false
    this.#retryLater()
  }

  end(): void {
    this.#timer?.cancel()
    for (const [holder, line] of this.#lines) this.#respond(holder, line, err(this.#ports.notLeader()))
  }

  #lateError(): ServerError {
    return this.#ports.waitsForClock()
      ? throttled('timestamps are requested faster than 262,143 a millisecond: request fewer')
      : this.#ports.notLeader()
  }

  #respond(holder: string, line: Waiting[], result: Parameters<Done>[0]): void {
    const { share, done } = line.shift()!
    share.change(-1)
    this.#lines.delete(holder)
    if (line.length > 0) this.#lines.set(holder, line)
    done(result)
  }

  #retryLater(): void {
    if (this.#timer !== undefined || this.#lines.size === 0 || !this.#ports.waitsForClock()) return
    this.#timer = this.#ports.env.setTimer(retryMs, () => {
      this.#timer = undefined
      this.serve()
    })
  }
}
