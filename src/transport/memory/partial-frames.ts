import { bytesPerSecondMin, keptRateUntil } from '../../common/flow/minimum-rate.js'

/** A connection that has sent part of a frame. */
export interface Unfinished {
  /** Whether it is an authenticated node, whose frames are trusted and not counted. */
  readonly isPeer: boolean
  /** The connection's certificate is below admin. */
  readonly isLimited?: boolean
  /** Closes the connection, without waiting for the rest of the frame. */
  giveUp(reason: string): void
}

export interface UnfinishedLimits {
  /** The memory limit for the incomplete frames of all connections together. */
  readonly bytesMax: number
  /** How far a frame may fall behind the minimum rate. */
  readonly msMax: number
}

/**
 * Limits the memory that a server's clients hold in incomplete frames. Above the limit, the connection that is furthest
 * behind the minimum rate is closed. Sending faster earns no credit, so a client that stops is closed after `msMax`.
 */
export class UnfinishedFrames {
  readonly #limits: UnfinishedLimits
  /** For each incomplete frame, the time up to which it has kept the minimum rate. Oldest frame first. */
  readonly #sinceMs = new Map<Unfinished, number>()
  #bytes = 0

  constructor(limits: UnfinishedLimits) {
    this.#limits = limits
  }

  get bytes(): number {
    return this.#bytes
  }
  get count(): number {
    return this.#sinceMs.size
  }

  begin(one: Unfinished, nowMs: number): void {
    this.#sinceMs.set(one, nowMs)
  }

  advance(one: Unfinished, bytes: number, nowMs: number): void {
    const sinceMs = this.#sinceMs.get(one)
    if (sinceMs !== undefined) this.#sinceMs.set(one, keptRateUntil(sinceMs, bytes, nowMs))
  }

  change(bytes: number): void {
    this.#bytes += bytes
  }

  end(one: Unfinished, bytes: number): void {
    this.#sinceMs.delete(one)
    this.#bytes -= bytes
  }

  /** Closes connections until usage is within the limit, starting with those of non-admin certificates. */
  makeSpace(): void {
    while (this.#bytes > this.#limits.bytesMax) {
      const all = [...this.#sinceMs].sort(([, left], [, right]) => left - right).map(([one]) => one)
      const slowest = all.find(one => one.isLimited === true) ?? all[0]
      if (slowest === undefined) return
      slowest.giveUp('too many frames are incomplete, and this connection has the slowest')
    }
  }

  /** Closes the connections whose frame has timed out. Call it once a second while any is incomplete. */
  expire(nowMs: number): void {
    for (const [one, sinceMs] of this.#sinceMs) {
      if (nowMs - sinceMs < this.#limits.msMax) continue
      one.giveUp(
        `a frame is still incomplete, and ${this.#limits.msMax / 1_000} s behind the minimum rate of ` +
          `${bytesPerSecondMin} bytes per second`,
      )
    }
  }
}
