/** The queueing delay that bulk data may cause is a quarter of the round-trip time, within these bounds. */
const targetMs = { min: 15, max: 50 } as const
/** A delay counts as distance after this many rounds at the smallest window: any rounds if the sender is alone, else steady ones. */
const floorRoundsMax = { lone: 3, steady: 6 } as const
/** After this long at the smallest window, even a varying delay is not caused by senders that back off. */
const floorMsMax = 8_000

/** The rounds in a row that a sender has spent at its smallest window, without getting rid of the delay. */
interface Floor {
  readonly sinceMs: number
  lowestMs: number
  highestMs: number
  /** The latest `steadyRounds` rounds took about this long. */
  steadyMs: number
  steadyRounds: number
}

/**
 * Estimates a path's round-trip time without queues. It falls to any lower sample. It rises only on good evidence, because senders
 * that take each other's queue for distance make that queue grow without bound.
 */
export class BaseRtt {
  ms = Infinity
  latestMs = Infinity
  #fallenMs = 0
  #previousMs = Infinity
  #floor: Floor | undefined

  /** The queueing delay that bulk data may cause. */
  get targetMs(): number {
    return Math.min(Math.max(this.ms / 4, targetMs.min), targetMs.max)
  }

  observe(ms: number): void {
    const isFirst = this.ms === Infinity
    if (!isFirst) this.#fallenMs += Math.max(0, this.ms - ms)
    this.#previousMs = isFirst ? ms : this.latestMs
    this.latestMs = ms
    this.ms = Math.min(this.ms, ms)
  }

  /** Whether samples have shown that the estimate included a queue, since the last call that returned true. */
  takeFall(): boolean {
    if (this.#fallenMs <= this.targetMs / 2) return false
    this.#fallenMs = 0
    return true
  }

  /**
   * Follows a route that changed while the path was idle. A route gives the same delay twice, and a queue rarely does. Busy event
   * loops add noise, so a delay that several seconds of pings have all had counts too.
   */
  restart(isLone: boolean, pingRttMs: number): void {
    this.#fallenMs = 0
    if (isLone || Math.abs(this.latestMs - this.#previousMs) < this.targetMs / 2) this.ms = this.latestMs
    else if (pingRttMs > this.ms + this.targetMs) this.ms = Math.min(pingRttMs, this.latestMs)
  }

  leaveFloor(): void {
    this.#floor = undefined
  }

  /**
   * Records a round at the smallest window that was still delayed.
   * @returns by how much the delay varies, if it has lasted too long to wait for its end; otherwise 0
   */
  stayAtFloor(rttMs: number, isLone: boolean, nowMs: number): number {
    const floor = (this.#floor ??= {
      sinceMs: nowMs,
      lowestMs: rttMs,
      highestMs: rttMs,
      steadyMs: rttMs,
      steadyRounds: 0,
    })
    floor.lowestMs = Math.min(floor.lowestMs, rttMs)
    floor.highestMs = Math.max(floor.highestMs, rttMs)
    if (!isLone && Math.abs(rttMs - floor.steadyMs) > this.targetMs / 3) {
      floor.steadyMs = rttMs
      floor.steadyRounds = 0
    }
    if (++floor.steadyRounds >= (isLone ? floorRoundsMax.lone : floorRoundsMax.steady)) this.ms = rttMs
    else if (nowMs - floor.sinceMs > floorMsMax) {
      this.ms = floor.lowestMs
      return floor.highestMs - floor.lowestMs
    }
    return 0
  }
}
